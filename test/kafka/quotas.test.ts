import assert from "node:assert/strict";
import { test } from "node:test";
import { METADATA } from "../../src/kafka/gen/messages.ts";
import { secretOf, startKafka } from "./support/server.ts";

test("a caller that has exceeded its quota", async (t) => {
  const { connect, token } = await startKafka(t);
  const limited = async (name: string, limits: object) =>
    (await token(name, { limits })) as { authorization: string };

  await t.test("can authenticate", async () => {
    const header = await limited("slow", { bytesPerSecond: 1 });
    await (await connect(header)).call(METADATA, { topics: [{ name: "x".repeat(3_600) }] }, 12);
    assert.equal((await (await connect()).authenticate(secretOf(header))).errorCode, 0);
  });
});
