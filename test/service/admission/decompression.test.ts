import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { KIB, MIB } from "../../../src/base/units.ts";
import { Pacer } from "../../../src/service/admission/pacer.ts";
import { ZSTD } from "../../../src/storage/batches/kafka-format.ts";
import { batchOf, produce } from "../../kafka/support/batches.ts";
import { startKafka } from "../../kafka/support/server.ts";

const VALUE = "x".repeat(100 * KIB);

/** Checks that `send` charges its turn with the size of a valid input, and with the largest size for a damaged one. */
async function checkCosts(t: TestContext, send: (cutBytes: number) => Promise<boolean>) {
  const run = t.mock.method(Pacer.prototype, "run");
  assert.deepEqual([await send(0), await send(1)], [true, false]);
  const [valid = 0, damaged = 0] = run.mock.calls.map(({ arguments: [costOf] }) => costOf?.());
  assert.equal(Math.floor(valid / KIB), VALUE.length / KIB);
  assert.ok(damaged >= MIB, `${damaged}`);
}

test("a compressed RPC message counts in its turn with its decompressed size", async (t) => {
  const { url } = await startKafka(t);
  const body = gzipSync(JSON.stringify({ topic: "default", records: [{ value: VALUE }] }));
  await checkCosts(t, async (cutBytes) => {
    const response = await fetch(`${url}/proglog.v1.LogService/Produce`, {
      method: "POST",
      headers: { "content-type": "application/json", "content-encoding": "gzip" },
      body: body.subarray(0, body.length - cutBytes),
    });
    await response.arrayBuffer();
    return response.ok;
  });
});

test("a compressed Kafka batch counts in its turn with its decompressed size", async (t) => {
  const client = await (await startKafka(t)).connect();
  await checkCosts(t, async (cutBytes) => {
    const compress = (records: Buffer) => zstdCompressSync(records).subarray(cutBytes);
    const batch = batchOf([{ value: VALUE }], { attributes: ZSTD, compress });
    return (await produce(client, "default", batch)).errorCode === 0;
  });
});
