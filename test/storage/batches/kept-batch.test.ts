// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { POISON, poisoningPool } from "../../../src/base/buffer-pool.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { readBatch } from "../../../src/kafka/records/decode-batch.ts";
import { checkRecords, convertRecords } from "../../../src/storage/batches/from-kafka.ts";
import { HEADROOM_BYTES, KeptBatch, keepBatch } from "../../../src/storage/batches/kept-batch.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import {
  findRecordFault,
  isValidHeaderName,
  valueOfRecord,
} from "../../../src/topics/records/record.ts";
import { batchOf } from "../../kafka/support/batches.ts";
import { makeRandom } from "../../support/prng.ts";
import { type Life, startNode, textOf } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";

/** A batch as the front end receives it. The caller holds the buffer. */
function receive(values: readonly string[]) {
  const sent = batchOf(values, { producer: { id: 7, sequence: 0 } });
  const buffer = poisoningPool().take(HEADROOM_BYTES + sent.length) ?? assert.fail();
  buffer.bytes.set(sent, HEADROOM_BYTES);
  const batch = readBatch(buffer.bytes.subarray(HEADROOM_BYTES));
  const checked = checkRecords(batch, batch.body, MIB, isValidHeaderName);
  const records = keepBatch({ ...batch, buffer, bodyBytes: batch.body.length }, checked);
  return { buffer, records: records ?? assert.fail() };
}

async function valuesOf(node: Life["node"]): Promise<string[]> {
  const records = await readToEnd(node.topics.topic("events"), 0, { recordsMax: 9, bytesMax: MIB });
  return records.map(({ body }) => textOf(valueOfRecord(body)));
}

test("the journal and the segment are written from the buffer that received the batch, which is then free", async () => {
  const values = ["a", "b"].map((letter) => letter.repeat(20 * KIB));
  const { buffer, records } = receive(values);
  const memory = buffer.bytes;
  Object.defineProperty(records, "bytes", { get: () => assert.fail("It was converted") });
  const fs = new SimFileSystem(makeRandom(1));
  const writtenTo: string[] = [];
  const open = fs.open.bind(fs);
  fs.open = async (path, options) => {
    const file = await open(path, options);
    const write = file.write.bind(file);
    file.write = (parts, at) => {
      if (parts.some((part) => part.buffer === memory.buffer))
        writtenTo.push(path.replace(/\/.*/, ""));
      return write(parts, at);
    };
    return file;
  };
  const { clock, node } = await startNode({ fs });
  await node.topics.create("events", { compression: 1 });
  await node.topics.topic("events").produce({ records, mayHaveTombstones: false });
  buffer.release();
  assert.deepEqual(await valuesOf(node), values);
  await clock.advance(1_000);
  assert.deepEqual(writtenTo, ["journal", "topics"]);
  assert.ok(memory.every((byte) => byte === POISON));
  fs.crash(0);
  const restarted = await startNode({ fs: fs.reopen(), seed: 2 });
  assert.deepEqual(await valuesOf(restarted.node), values);
});

test("the replaced header has a correct checksum, and no producer", () => {
  const { records } = receive(["a".repeat(5 * KIB)]);
  assert.equal(readBatch(records.stored.kafka).producer, undefined);
});

test("only one entry may use the headroom, and only if it fits", () => {
  const { buffer, records } = receive(["a".repeat(5 * KIB)]);
  const { length } = buffer.bytes;
  assert.equal(new KeptBatch(records.stored, records, buffer).claimHeadroom(length + 1), undefined);
  assert.equal(records.claimHeadroom(length), buffer);
  assert.equal(records.claimHeadroom(length), undefined);
});

test("checking damaged records gives the result of converting and then checking them", () => {
  const random = makeRandom(1);
  const batch = readBatch(
    batchOf([
      {
        key: "k",
        value: "v".repeat(130),
        headers: [
          ["proglog_id", null],
          ["", "x"],
        ],
      },
      { key: "", value: null, timeMs: 5, headers: [["\xc3\xa9", ""]] },
      "",
    ]),
  );
  const outcomeOf = (run: () => ReturnType<typeof checkRecords>) => {
    try {
      const { records, ...rest } = run();
      return { ...rest, starts: records.starts, ends: records.ends };
    } catch (error) {
      return `${error}`;
    }
  };
  const seen = new Set<unknown>();
  for (let round = 0; round < 5_000; round += 1) {
    const body = Uint8Array.from(batch.body);
    body[Math.floor(random() * body.length)] = Math.floor(random() * 256);
    const expected = outcomeOf(() => {
      const converted = convertRecords(batch, body, MIB);
      const { bytes, ends, starts } = converted.records;
      const isValid = starts.every((start, at) => !findRecordFault(bytes, start, ends[at] ?? 0));
      return {
        ...converted,
        recordBytes: bytes.length,
        isStandard: converted.isStandard && isValid,
      };
    });
    assert.deepEqual(
      outcomeOf(() => checkRecords(batch, body, MIB, isValidHeaderName)),
      expected,
    );
    seen.add(typeof expected === "string" ? "refused" : expected.isStandard);
  }
  assert.equal(seen.size, 3);
});
