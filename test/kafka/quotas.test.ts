import assert from "node:assert/strict";
import { test } from "node:test";
import { METADATA, PRODUCE } from "../../src/kafka/gen/messages.ts";
import { batchOf, produce } from "./support/batches.ts";
import { secretOf, startKafka, until } from "./support/server.ts";

test("a caller that has exceeded its quota", async (t) => {
  const { admin, connect, lines, token, url } = await startKafka(t);
  const limited = async (name: string, limits: object) =>
    (await token(name, { limits })) as { authorization: string };

  await t.test("can authenticate", async () => {
    const header = await limited("slow", { bytesPerSecond: 1 });
    await (await connect(header)).call(METADATA, { topics: [{ name: "x".repeat(3_600) }] }, 12);
    assert.equal((await (await connect()).authenticate(secretOf(header))).errorCode, 0);
  });

  await t.test("is reported as delayed, and not as refused", async () => {
    const header = await limited("busy", { recordsPerSecond: 1 });
    await produce(await connect(header), "default", batchOf(Array(3_600).fill("x")));
    const client = await connect(header);
    client.send(PRODUCE, { acks: 0 }, 12);
    const logged = () =>
      lines.filter((line) => line["reason"] === "RATE_LIMITED").map(({ message }) => message);
    const metrics = async () => (await fetch(`${url}/metrics`, { headers: admin })).text();
    await until(async () => logged().length > 0);
    assert.deepEqual(logged(), ["Delayed a Kafka request"]);
    assert.doesNotMatch(await metrics(), /RATE_LIMITED|RESOURCE_EXHAUSTED/);
    assert.match(await metrics(), /calls_active\{rpc_method="kafka\/Produce"\} 0/);

    // A request that is dropped because its client has left is a failure.
    client.close();
    await until(async () => logged().includes("Closed a Kafka connection"));
    assert.match(await metrics(), /errors_total\{reason="RATE_LIMITED"\} 1/);
  });
});

test("a server that stops does not wait for delayed requests", async (t) => {
  const { connect, lines, server, token } = await startKafka(t, () => ({ "drain-timeout": "1h" }));
  const header = (await token("busy", { limits: { recordsPerSecond: 1 } })) as {
    authorization: string;
  };
  const [first, second] = [await connect(header), await connect(header)];
  await produce(first, "default", batchOf(Array(3_600).fill("x")));
  for (const client of [first, second]) client.send(PRODUCE, { acks: -1 }, 12);
  await until(async () => lines.some(({ message }) => message === "Delayed a Kafka request"));
  await server.stop();
  await Promise.all([first.closed, second.closed]);
});
