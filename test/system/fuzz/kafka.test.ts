// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import * as fc from "fast-check";
import { ProglogError } from "../../../src/base/errors.ts";
import * as messages from "../../../src/kafka/gen/messages.ts";
import { readBatch } from "../../../src/kafka/records/decode-batch.ts";
import { Decompressor } from "../../../src/kafka/records/decompress.ts";
import { type ApiSpec, type Field, NO_UUID } from "../../../src/kafka/wire/schema.ts";
import { convertRecords } from "../../../src/storage/batches/from-kafka.ts";
import { findRecordFault } from "../../../src/topics/records/record.ts";
import { batchOf, withChecksum } from "../../kafka/support/batches.ts";
import { startKafka } from "../../kafka/support/server.ts";
import {
  addPartitionsRequest,
  startProducer,
  TRANSACTIONAL,
} from "../../kafka/support/transactions.ts";
import { encodeRequest, WireClient } from "../../kafka/support/wire-client.ts";
import { changes, mutate } from "./support/mutations.ts";
import { runs } from "./support/runs.ts";

// Goal: nothing that a Kafka client sends ends the process or causes an internal error. Method: requests of every API
// and version get extreme values, and valid bytes are damaged.

const RECORDS = [
  { key: "k", value: "v".repeat(40), headers: [["a", null] as const, ["b", "c"] as const] },
  { key: null, value: null, timeMs: 5 },
];

/** A block of 20 bytes in each format: a literal and a match. */
const SNAPPY = Buffer.from("140c616263643e0400", "hex");
const LZ4 = Buffer.from("04224d18604082080000004c6162636404000000000000", "hex");

const BATCHES = [
  batchOf(RECORDS, { attributes: TRANSACTIONAL, producer: { id: 2 ** 62, sequence: 0 } }),
  batchOf(RECORDS, { producer: { id: 1, sequence: 0 } }),
  batchOf(RECORDS, { attributes: 1, compress: (body) => gzipSync(body) }),
  batchOf(RECORDS, { attributes: 2, compress: () => SNAPPY }),
  batchOf(RECORDS, { attributes: 3, compress: () => LZ4 }),
  batchOf(RECORDS, { attributes: 4, compress: (body) => zstdCompressSync(body) }),
];

test("a damaged batch with a valid checksum is refused, or gives well-formed records", async () => {
  const decompressor = new Decompressor();
  const property = fc.asyncProperty(fc.constantFrom(...BATCHES), changes(3), async (valid, all) => {
    const body = mutate(valid.subarray(57), all);
    const damaged = Buffer.concat([valid.subarray(0, 57), body]);
    damaged.writeInt32BE(damaged.length - 12, 8);
    try {
      const batch = readBatch(withChecksum(damaged));
      const { codec } = batch;
      const plain =
        codec === 0
          ? batch.body
          : await decompressor.decompress(codec, batch.body, 999, ({ bytes }) =>
              Buffer.from(bytes),
            );
      if (plain === undefined) return;
      const { bytes, ends, starts } = convertRecords(batch, plain, 999).records;
      for (const [at, start] of starts.entries())
        assert.match(findRecordFault(bytes, start, ends[at] ?? 0) ?? "UTF-8", /UTF-8/);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
    }
  });
  await fc.assert(property, runs(3_000));
});

const SCALARS = {
  bool: fc.boolean(),
  int8: fc.constantFrom(0, 1, 2, 4, -1, 127),
  int16: fc.constantFrom(0, 1, -1, 32_767),
  int32: fc.constantFrom(0, 0, 1, -1, -2, 10_000, 2 ** 31 - 1, -(2 ** 31)),
  int64: fc.constantFrom(0, 1, -1, -2, -3, 2 ** 53, 2 ** 63, -(2 ** 63)),
  uuid: fc.constantFrom(NO_UUID, "f".repeat(32)),
  string: fc.constantFrom(
    "default",
    "default",
    "consumer",
    "",
    "a~1",
    "_cluster",
    "__proto__",
    "\0\n",
    "é".repeat(9_000),
  ),
  bytes: fc.oneof(fc.constantFrom(...BATCHES), fc.uint8Array()),
};

function messageOf(fields: readonly Field[]): fc.Arbitrary<object> {
  const entries = fields.map(({ isList, name, nullableFrom, type }) => {
    const item: fc.Arbitrary<unknown> = typeof type === "string" ? SCALARS[type] : messageOf(type);
    const value = isList ? fc.array(item, { maxLength: 2 }) : item;
    return [name, nullableFrom === undefined ? value : fc.option(value)];
  });
  return fc.record(Object.fromEntries(entries));
}

test("no request causes an internal error", async (t) => {
  const { call, connect, lines, server } = await startKafka(t, () => ({ "topics-max": "20" }));
  // Random numbers would never get past the check of the producer. The other APIs would end its epoch.
  const { identity } = await startProducer(await connect(), "known");
  const { v3AndBelowTopics: _, ...ofAdding } = addPartitionsRequest(identity, "", []);
  const known = new Map<ApiSpec, object>([
    [messages.ADD_PARTITIONS_TO_TXN, ofAdding],
    [messages.TXN_OFFSET_COMMIT, { ...identity, generationIdOrMemberEpoch: -1 }],
  ]);
  const requests = Object.values<ApiSpec>(messages).map((spec) =>
    fc
      .tuple(
        messageOf(spec.request),
        fc.integer({ min: spec.first, max: spec.last }),
        fc.constantFrom(known.get(spec), {}),
      )
      .map(([request, version, valid]) => encodeRequest(spec, { ...request, ...valid }, version)),
  );
  const damages = fc.option(changes(2), { freq: 2 });
  const property = fc.asyncProperty(fc.oneof(...requests), damages, async (request, damage) => {
    const body = mutate(request.subarray(8), damage ?? []);
    const frame = Buffer.concat([request.subarray(0, 8), body]);
    frame.writeInt32BE(frame.length - 4);
    const client = await WireClient.connect(server.address);
    client.socket.write(frame);
    // Some requests rightly wait, or have no response.
    const waited = new Promise((resolve) => setTimeout(resolve, 10));
    await Promise.race([client.nextFrame().catch(() => {}), waited]);
    client.close();
    assert.deepEqual(
      lines.filter(
        (line) => line["reason"] === "INTERNAL" || /unexpected|Failed/.test(line.message),
      ),
      [],
    );
  });
  await fc.assert(property, { ...runs(1_500), endOnFailure: true });
  assert.equal((await call("TopicService/GetTopic", { topic: "default" })).outcome, "ok");
});
