import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { METADATA, PRODUCE } from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { batchOf, fetchFrom, produce } from "./support/batches.ts";
import { secretOf, startKafka } from "./support/server.ts";
import { ConnectionClosed, encodeRequest, type WireClient } from "./support/wire-client.ts";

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
    await eventually("the log entry", () => logged().length > 0);
    assert.deepEqual(logged(), ["Delayed a Kafka request"]);
    assert.doesNotMatch(await metrics(), /RATE_LIMITED|RESOURCE_EXHAUSTED/);
    assert.match(await metrics(), /calls_active\{rpc_method="kafka\/Produce"\} 0/);

    // A request that is dropped because its client has left is a failure.
    client.close();
    await eventually("the log entry", () => logged().includes("Closed a Kafka connection"));
    assert.match(await metrics(), /errors_total\{reason="RATE_LIMITED"\} 1/);
  });
});

test("one Produce cannot outrun a rate limit", async (t) => {
  const flags = () => ({ "batch-bytes-max": "2MiB" });
  const { admin: headers, connect, lines, token, url } = await startKafka(t, flags);
  const metrics = async () => (await fetch(`${url}/metrics`, { headers })).text();
  const admin = await connect((await token("unlimited")) as { authorization: string });
  const storedCount = async () => (await fetchFrom(admin, "default", 0)).highWatermark;
  const gzipped = { attributes: 1, compress: (body: Buffer) => gzipSync(body) };
  // One batch uses the quota of an hour.
  const growing = batchOf(["x".repeat(900_000)], gzipped);
  const limited = async (name: string, limits: object = { bytesPerSecond: 250 }) =>
    (await token(name, { limits })) as { authorization: string };
  const send = async (client: WireClient, batches: readonly Uint8Array[]) => {
    const partitionData = batches.map((records) => ({ records }));
    const request = { acks: -1, topicData: [{ name: "default", partitionData }] };
    return (await client.call(PRODUCE, request, 12)).responses[0]?.partitionResponses ?? [];
  };
  const codesOf = (results: readonly { errorCode: number }[]) =>
    results.map((one) => one.errorCode);

  await t.test(
    "the batches beyond it get a retriable error, and nothing overtakes them",
    async () => {
      const client = await connect(await limited("bytes"));
      const sending = send(client, Array(5).fill(growing));
      const later = assert.rejects(send(client, [batchOf(["later"])]), ConnectionClosed);
      const results = await sending;
      assert.deepEqual(codesOf(results), [
        0,
        0,
        0,
        CODES.REQUEST_TIMED_OUT,
        CODES.REQUEST_TIMED_OUT,
      ]);
      assert.match(results[4]?.errorMessage ?? "", /"bytes" has exceeded its rate limit/);
      await later;
      assert.equal(await storedCount(), 3);
      assert.ok(lines.some(({ message }) => message === "Delayed a Kafka request"));
    },
  );

  await t.test("the limit on records counts too", async () => {
    const client = await connect(await limited("records", { recordsPerSecond: 1 }));
    const batch = batchOf(Array(3_600).fill("x".repeat(500)), gzipped);
    assert.deepEqual(codesOf(await send(client, [batch, batch, batch])), [
      0,
      0,
      CODES.REQUEST_TIMED_OUT,
    ]);
  });

  await t.test("a request that does not grow passes whole, and delays the next one", async () => {
    const client = await connect(await limited("burst"));
    const partitionData = Array(4).fill({ records: batchOf(["x".repeat(900_000)]) });
    const request = { acks: -1, topicData: [{ name: "default", partitionData }] };
    const { responses, throttleTimeMs } = await client.call(PRODUCE, request, 12);
    assert.deepEqual(codesOf(responses[0]?.partitionResponses ?? []), [0, 0, 0, 0]);
    assert.ok(throttleTimeMs > 3 * 3_600_000);
  });

  await t.test("a batch that fails counts with what it has cost", async () => {
    const tooLarge = batchOf(Array(3).fill("x".repeat(1_000_000)), gzipped);
    const client = await connect(await limited("failing", { bytesPerSecond: 20_000 }));
    assert.deepEqual(codesOf(await send(client, [tooLarge, tooLarge, tooLarge])), [
      CODES.MESSAGE_TOO_LARGE,
      CODES.MESSAGE_TOO_LARGE,
      CODES.REQUEST_TIMED_OUT,
    ]);
  });

  await t.test("many connections get no more than one", async () => {
    const header = await limited("parallel", { bytesPerSecond: 10_000 });
    const clients = await Promise.all(Array.from({ length: 5 }, () => connect(header)));
    const before = await storedCount();
    // All requests are admitted before the first batch is complete.
    const request = {
      acks: -1,
      topicData: [{ name: "default", partitionData: [{ records: growing }] }],
    };
    const frame = encodeRequest(PRODUCE, request, 12);
    for (const { socket } of clients) socket.write(frame.subarray(0, -100));
    await eventually("five active Produce requests", async () =>
      /calls_active\{rpc_method="kafka\/Produce"\} 5/.test(await metrics()),
    );
    for (const { socket } of clients) socket.write(frame.subarray(-100));
    await Promise.all(clients.map((client) => client.nextFrame()));
    assert.equal(await storedCount(), before + 1);
  });

  await t.test("a request that was delayed beyond its timeout is not stored", async () => {
    const client = await connect(await limited("late", { recordsPerSecond: 1_000 }));
    const before = await storedCount();
    const topicData = [{ name: "default", partitionData: [{ records: batchOf(["late"]) }] }];
    const sending = send(client, [batchOf(Array(2_000).fill("x"))]);
    const { responses } = await client.call(PRODUCE, { acks: -1, timeoutMs: 50, topicData }, 12);
    assert.deepEqual(codesOf(await sending), [0]);
    const [late] = responses[0]?.partitionResponses ?? [];
    assert.equal(late?.errorCode, CODES.REQUEST_TIMED_OUT);
    assert.match(late?.errorMessage ?? "", /longer than its timeout of 50 ms/);
    assert.equal(await storedCount(), before + 2_000);
  });

  await t.test("a short wait between batches fails none", async () => {
    const client = await connect(await limited("patient", { recordsPerSecond: 2_000 }));
    const batch = batchOf(Array(1_100).fill("x".repeat(1_500)), gzipped);
    assert.deepEqual(codesOf(await send(client, [batch, batch, batchOf(["x"])])), [0, 0, 0]);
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
  await eventually("the log entry", () =>
    lines.some(({ message }) => message === "Delayed a Kafka request"),
  );
  await server.stop();
  await Promise.all([first.closed, second.closed]);
});
