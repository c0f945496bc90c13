// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { gzipSync, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { API_VERSIONS, CREATE_TOPICS, FETCH } from "../../src/kafka/gen/messages.ts";
import { BATCH, ZSTD } from "../../src/storage/batches/kafka-format.ts";
import { KeptBatch } from "../../src/storage/batches/kept-batch.ts";
import { AcceptedRecords } from "../../src/topics/replica/accepted-records.ts";
import { eventually } from "../support/eventually.ts";
import { readsOf } from "../support/store-reads.ts";
import {
  batchOf,
  fetchFrom,
  produce,
  readBatches,
  TEST_TIME_MS,
  type TestRecord,
  withChecksum,
} from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import type { WireClient } from "./support/wire-client.ts";

const TOPIC = "events";
const COUNT = 20;
const WITH_ZSTD = { attributes: ZSTD, compress: (records: Buffer) => zstdCompressSync(records) };

function recordsAt(first: number, fields: Partial<TestRecord> = {}) {
  return Array.from({ length: COUNT }, (_, at) => ({
    offset: first + at,
    key: `key ${at}`,
    value: `${first + at}`.padEnd(300),
    timeMs: TEST_TIME_MS + (at % 7),
    headers: [["name", null] as const],
    ...fields,
  }));
}

async function start(t: TestContext, configs: { name: string; value: string }[] = []) {
  const kafka = await startKafka(t, () => ({ "retention-interval": "1s" }));
  const [known, other] = [await kafka.connect(), await kafka.connect()];
  await known.call(API_VERSIONS, { clientSoftwareName: "kgo", clientSoftwareVersion: "1" }, 3);
  await known.call(CREATE_TOPICS, {
    topics: [{ name: TOPIC, numPartitions: 1, replicationFactor: 1, configs }],
  });
  const send = async (batch: Uint8Array) =>
    assert.equal((await produce(known, TOPIC, batch)).errorCode, 0);
  const run = async (line: string, input = "") => {
    const { code, stderr, stdout } = await kafka.server.run(line.split(" "), input);
    assert.equal(code, 0, stderr);
    return stdout.toString();
  };
  return { ...kafka, known, other, run, send };
}

/** The batches of one Fetch, as they were sent. */
async function fetchBatches(
  client: WireClient,
  fetchOffset: number,
  { version = 12, partitionMaxBytes = 1 << 20 } = {},
) {
  const topics = [{ topic: TOPIC, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes }] }];
  const { responses } = await client.call(FETCH, { topics }, version);
  const batches: Buffer[] = [];
  for (let rest = Buffer.from(responses[0]?.partitions[0]?.records ?? []); rest.length > 0;) {
    const size = BATCH.leaderEpochAt + rest.readInt32BE(BATCH.lengthAt);
    batches.push(rest.subarray(0, size));
    rest = rest.subarray(size);
  }
  return batches;
}

const codecOf = (batch: Buffer) => batch.readInt16BE(BATCH.attributesAt);
const bodyOf = (batch: Buffer) => batch.subarray(BATCH.recordsAt);

function recordsOf(batch: Buffer) {
  assert.deepEqual(withChecksum(Buffer.from(batch)), batch);
  const body = codecOf(batch) === ZSTD ? zstdDecompressSync(bodyOf(batch)) : bodyOf(batch);
  const plain = Buffer.concat([batch.subarray(0, BATCH.recordsAt), body]);
  plain.writeInt32BE(plain.length - BATCH.leaderEpochAt, BATCH.lengthAt);
  plain.writeInt16BE(0, BATCH.attributesAt);
  return readBatches(withChecksum(plain)).records;
}

test("a consumer gets the producer's bytes if it has the codec, and the same records otherwise", async (t) => {
  const { known, other, run, send } = await start(t);
  const first = batchOf(recordsAt(0), { ...WITH_ZSTD, producer: { id: 7, sequence: 0 } });
  // The server trusts neither the highest timestamp nor the flag for broker timestamps.
  first.writeBigInt64BE(-1n, BATCH.maxTimeAt);
  first.writeInt16BE(ZSTD | 8, BATCH.attributesAt);
  const sent = [
    withChecksum(first),
    batchOf(recordsAt(20), { attributes: 1, compress: (bytes) => gzipSync(bytes) }),
    batchOf(recordsAt(40)),
  ];
  for (const batch of [first, ...sent]) await send(batch);

  const fetched = await fetchBatches(known, 0);
  assert.deepEqual(fetched.map(bodyOf), sent.map(bodyOf));
  assert.deepEqual(fetched.map(codecOf), [ZSTD, 1, 0]);
  assert.deepEqual(
    fetched.map((batch) =>
      [BATCH.baseOffsetAt, BATCH.maxTimeAt, BATCH.producerIdAt].map((at) =>
        Number(batch.readBigInt64BE(at)),
      ),
    ),
    [0, 20, 40].map((offset) => [offset, TEST_TIME_MS + 6, -1]),
  );
  assert.deepEqual((await fetchBatches(known, 0, { version: 9 })).map(codecOf), [0, 1, 0]);
  const decompressed = await fetchBatches(other, 0);
  const expected = [0, 20, 40].flatMap((offset) => recordsAt(offset));
  assert.deepEqual(decompressed.map(codecOf), [0, 0, 0]);
  assert.deepEqual(decompressed.flatMap(recordsOf), expected);
  await other.call(
    API_VERSIONS,
    { clientSoftwareName: "librdkafka", clientSoftwareVersion: "2" },
    3,
  );
  assert.deepEqual((await fetchBatches(other, 0)).map(codecOf), [0, 0, 0]);
  assert.equal(await run(`consume ${TOPIC}`), expected.map(({ value }) => `${value}\n`).join(""));
});

test("a batch with null values is kept, and its tombstones erase nothing", async (t) => {
  const { call, known, other, run, send } = await start(t);
  // A segment that a checkpoint has found empty takes no batch frames.
  await send(batchOf(recordsAt(0), WITH_ZSTD));
  await run(`topic update ${TOPIC} --key-index on`);
  await run(`latest ${TOPIC} --key-prefix row`);
  const nullKeys = new Map([
    [3, "row"],
    [5, ""],
    [7, null],
    [19, "last"],
  ]);
  const records = recordsAt(COUNT, { key: "row", value: "".padEnd(1_000) }).map((record, at) =>
    nullKeys.has(at) ? { ...record, key: nullKeys.get(at) ?? null, value: null } : record,
  );
  const batch = batchOf(records, WITH_ZSTD);
  await send(batch);
  assert.deepEqual((await fetchBatches(known, COUNT)).map(bodyOf), [bodyOf(batch)]);
  assert.deepEqual((await fetchBatches(other, COUNT)).flatMap(recordsOf), records);

  const marksOf = async (key: string) => {
    const request = { topic: TOPIC, offset: COUNT, key: btoa(key) || undefined };
    const { body } = await call("LogService/Consume", request);
    return (body["records"] as { record: { erases?: boolean } }[]).map(
      ({ record }) => record.erases,
    );
  };
  assert.deepEqual(
    await marksOf(""),
    records.map(({ key, value }) => (key && value === null ? false : undefined)),
  );
  assert.deepEqual(await marksOf("last"), [false]);
  assert.equal((await marksOf("row")).length, 17);
});

for (const type of ["CreateTime", "LogAppendTime"])
  test(`large batches reach concurrent consumers intact with ${type}, before and after their write`, async (t) => {
    const { connect, send } = await start(t, [{ name: "message.timestamp.type", value: type }]);
    const sent = Array.from({ length: 40 }, (_, at) =>
      recordsAt(at * COUNT, { value: `${at}`.padEnd(8_000 + 1_000 * at, "abc") }),
    );
    const expected = sent.flat().map(({ offset, value }) => ({ offset, value }));
    const consume = async (partitionMaxBytes: number) => {
      const client = await connect();
      for (let next = 0; next < expected.length;) {
        const { records } = await fetchFrom(client, TOPIC, next, {
          maxWaitMs: 500,
          partitionMaxBytes,
        });
        for (const { offset, timeMs, value } of records) {
          assert.deepEqual({ offset, value }, expected[next++]);
          assert.equal(timeMs < TEST_TIME_MS + 7, type === "CreateTime");
        }
      }
    };
    const tails = [consume(1 << 20), consume(1 << 20)];
    await Promise.all([...tails, ...sent.map((records) => send(batchOf(records)))]);
    // The socket cannot take such a response at once.
    await consume(16 << 20);
  });

test("a batch that would be stored as it is has its header names checked", async (t) => {
  const { known } = await start(t);
  for (const options of [{}, WITH_ZSTD]) {
    const send = (name: string) =>
      produce(
        known,
        TOPIC,
        batchOf(
          [
            ...recordsAt(0),
            {
              headers: [
                ["a", ""],
                [name, "b"],
              ],
            },
          ],
          options,
        ),
      );
    assert.match(
      `${(await send("proglog-other")).errorMessage}`,
      /record 20: a header name begins/,
    );
    assert.match(`${(await send("\xff")).errorMessage}`, /not valid UTF-8/);
    const { baseOffset } = await send("Proglog-Writer");
    const { records } = await fetchFrom(known, TOPIC, baseOffset);
    assert.deepEqual(records.at(-1)?.headers, [["a", ""]]);
  }
});

test("the checks of a batch's keys do not decompress it again", async (t) => {
  const { connect, known, run, token } = await start(t);
  const original = Object.getOwnPropertyDescriptor(KeptBatch.prototype, "bytes") ?? assert.fail();
  t.after(() => void Object.defineProperty(KeptBatch.prototype, "bytes", original));
  let readCount = 0;
  Object.defineProperty(KeptBatch.prototype, "bytes", {
    // The compressed form is unreadable while the records are read.
    get(this: KeptBatch) {
      readCount += 1;
      this.stored.kafka.reverse();
      const bytes = original.get?.call(this);
      this.stored.kafka.reverse();
      return bytes;
    },
  });
  const send = async (client: WireClient, topic: string, key: string | null) =>
    (await produce(client, topic, batchOf(recordsAt(0, { key }), WITH_ZSTD))).errorCode;
  await run("topic create keyed --partitions 2 --partitioning key --compression on");
  assert.equal(await send(known, "keyed", null), 0);
  const grants = [{ actions: ["ACTION_APPEND"], topic: TOPIC, key: "mine" }];
  const narrow = await connect(await token("narrow", { grants }));
  assert.equal(await send(narrow, TOPIC, "mine"), 0);
  assert.notEqual(await send(narrow, TOPIC, "other"), 0);
  assert.ok(readCount >= 3);
});

test("a replica decodes an applied batch only if the topic has a key index", async (t) => {
  const { run, send } = await start(t);
  const { release } = AcceptedRecords.prototype;
  t.after(() => {
    AcceptedRecords.prototype.release = release;
  });
  let wasDecoded: boolean | undefined;
  AcceptedRecords.prototype.release = function (this: AcceptedRecords) {
    // Decoded records of this size have a pooled buffer.
    for (const part of this.parts) if ("buffer" in part) wasDecoded = part.buffer !== undefined;
    release.call(this);
  };
  const isDecoded = async () => {
    wasDecoded = undefined;
    await send(batchOf(recordsAt(0, { value: "v".repeat(1_000) }), WITH_ZSTD));
    return wasDecoded;
  };
  assert.deepEqual([await isDecoded(), await isDecoded()], [false, false]);
  await run(`topic update ${TOPIC} --key-index on`);
  await eventually("the index follows the appends", isDecoded);
});

test("a batch is sent in part after a trim inside it, and if it exceeds the consumer's limit", async (t) => {
  const { known, other, run, send } = await start(t);
  for (const offset of [0, 20]) await send(batchOf(recordsAt(offset), WITH_ZSTD));
  await run(`topic trim ${TOPIC} --before 13 --yes`);
  const fetched = await fetchBatches(known, 13);
  assert.deepEqual(fetched.map(codecOf), [0, ZSTD]);
  assert.deepEqual(fetched.flatMap(recordsOf), [...recordsAt(0).slice(13), ...recordsAt(20)]);
  assert.equal((await fetchFrom(known, TOPIC, 0)).errorCode, 1);
  const limited = async (client: WireClient, partitionMaxBytes: number) =>
    (await fetchBatches(client, 20, { partitionMaxBytes })).flatMap(recordsOf);
  assert.deepEqual(await limited(known, 1), recordsAt(20).slice(0, 1));
  assert.deepEqual(await limited(known, 900), recordsAt(20));
  assert.deepEqual(await limited(other, 900), recordsAt(20).slice(0, 2));
});

test("a batch is converted if consumers could read something from it that the server does not store", async (t) => {
  const { known, run, send } = await start(t);
  let offset = 0;
  const converted = async (batch: Buffer) => {
    await send(batch);
    const fetched = await fetchBatches(known, offset);
    assert.deepEqual(fetched.map(codecOf), [0]);
    offset += COUNT;
    return fetched.flatMap(recordsOf);
  };
  const edited = (first: number, compress: (records: Buffer) => Uint8Array) =>
    batchOf(recordsAt(first), { attributes: ZSTD, compress });
  const forged = batchOf(recordsAt(0, { headers: [["proglog-writer", "admin"]] }), WITH_ZSTD);
  assert.deepEqual(await converted(forged), recordsAt(0, { headers: [] }));
  // The fifth byte is the offset delta of the first record.
  assert.deepEqual(
    await converted(edited(20, (records) => zstdCompressSync(records.fill(90, 4, 5)))),
    recordsAt(20),
  );
  const twoMembers = (records: Buffer) =>
    Buffer.concat([gzipSync(records.subarray(0, 99)), gzipSync(records.subarray(99))]);
  assert.deepEqual(
    await converted(batchOf(recordsAt(40), { attributes: 1, compress: twoMembers })),
    recordsAt(40),
  );
  const [untimed] = await converted(batchOf(recordsAt(60, { timeMs: -1 }), WITH_ZSTD));
  assert.ok((untimed?.timeMs ?? 0) > TEST_TIME_MS);
  await run(`topic update ${TOPIC} --stamp-writer on`);
  const [stamped] = await converted(batchOf(recordsAt(80), WITH_ZSTD));
  assert.equal(stamped?.headers.at(-1)?.[0], "proglog-writer");
});

for (const [type, codec] of [
  ["producer", 0],
  ["zstd", ZSTD],
] as const) {
  test(`native records keep their fields when they are compressed, with compression.type=${type}`, async (t) => {
    const { known, other, run, send } = await start(t, [{ name: "compression.type", value: type }]);
    const status = async () => JSON.parse(await run(`topic get ${TOPIC} -o json`)).status;
    const lines = recordsAt(0)
      .map(({ value }) => `${value}\n`)
      .join("");
    await run(`topic update ${TOPIC} --max-segment-records 22`);
    await run(`group create ${TOPIC} workers --offset start`);
    await run(`produce ${TOPIC} --key late --id 1 --delay 1ms -m delayed`);
    await eventually(
      "the copy of the delayed record",
      async () => (await status()).nextOffset === "2",
    );
    for (let left = 3; left > 0; left -= 1) await run(`produce ${TOPIC} --key one`, lines);
    // After a stored batch, earlier records are no longer read from memory.
    await send(batchOf(recordsAt(0), WITH_ZSTD));
    await eventually("the compression", async () => Number((await status()).diskBytes) < 4_000);

    const fetched = await fetchBatches(known, 0);
    // The first batch has the copy, which only consumer groups may see.
    assert.deepEqual(fetched.map(codecOf), [0, codec, ZSTD]);
    const records = fetched.flatMap(recordsOf);
    const all = `delayed\n${lines.repeat(4)}`;
    assert.equal(records.map(({ value }) => `${value}\n`).join(""), all);
    assert.deepEqual(records[0]?.headers.map(([name]) => name).sort(), [
      "proglog-id",
      "proglog-not-before",
    ]);
    assert.deepEqual((await fetchFrom(other, TOPIC, 0)).records, records);
    assert.equal(await run(`consume ${TOPIC}`), all);
    assert.deepEqual(
      (await run(`consume ${TOPIC} --group workers`)).split("\n").sort(),
      all.split("\n").sort(),
    );
  });
}

test("a Fetch does not read more large records at once than its response can hold", async (t) => {
  const known = await (await startKafka(t, () => ({ "retention-interval": "1h" }))).connect();
  const names = Array.from({ length: 4 }, (_, at) => `large${at}`);
  const configs = [{ name: "max.message.bytes", value: "8000000" }];
  await known.call(CREATE_TOPICS, {
    topics: names.map((name) => ({ name, numPartitions: 1, replicationFactor: 1, configs })),
  });
  const batches = [batchOf(["x".repeat(5_000_000)]), batchOf(recordsAt(0), WITH_ZSTD)];
  for (const name of names)
    for (const batch of batches) assert.equal((await produce(known, name, batch)).errorCode, 0);
  for (const name of names)
    await eventually(
      "the write",
      async () => (await readsOf(() => fetchFrom(known, name, 1))).count > 0,
    );
  const topics = names.map((topic) => ({
    topic,
    partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 << 20 }],
  }));
  const { bytes } = await readsOf(() => known.call(FETCH, { topics, maxBytes: 8 << 20 }, 12));
  assert.ok(bytes > 5e6 && bytes < 15e6, `${bytes} bytes were read`);
});

test("a Fetch that decompresses reads little more than it sends", async (t) => {
  const { other, send } = await start(t);
  const batch = batchOf(recordsAt(0), WITH_ZSTD);
  for (let left = 30; left > 0; left -= 1) await send(batch);
  await eventually(
    "the write",
    async () => (await readsOf(() => fetchBatches(other, 29 * COUNT))).count > 0,
  );
  const { bytes } = await readsOf(async () =>
    assert.equal((await fetchBatches(other, 0, { partitionMaxBytes: 21_000 })).length, 3),
  );
  assert.ok(bytes < 6 * batch.length, `${bytes} bytes were read`);
});
