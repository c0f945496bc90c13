/** Records, idempotent producers, and the offsets of a partition. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { gzipSync } from "node:zlib";
import { DAY_MS, MIB } from "../../../../../src/base/units.ts";
import { FETCH, INIT_PRODUCER_ID, PRODUCE } from "../../../../../src/kafka/gen/messages.ts";
import { readBatches, type TestRecord } from "../../../../kafka/support/batches.ts";
import { ConnectionClosed } from "../../../../kafka/support/wire-client.ts";
import {
  EARLIEST,
  HIGHEST_TIME,
  LATEST,
  outcome,
  recentBatch,
  type Scenario,
  type ServerUnderTest,
  settled,
} from "./scenario.ts";

const GZIP = { attributes: 1, compress: (body: Buffer) => gzipSync(body) };
const ATTRIBUTES_AT = 21;
const SEQUENCE_MAX = 2 ** 31 - 1;

export const RECORD_SCENARIOS: readonly Scenario[] = [
  { name: "fields of records", run: storeFields },
  { name: "sizes of records", run: produceLargeRecords },
  { name: "sizes of requests", run: produceLargeRequests },
  { name: "invalid batches", run: produceInvalidBatches },
  { name: "idempotence", run: repeatBatches },
  { name: "fetching", run: fetchAtEdges },
  { name: "offsets by time", run: searchByTime },
  { name: "deleting records", run: deleteRecords },
];

async function storeFields(server: ServerUnderTest): Promise<void> {
  const cases: Record<string, Partial<TestRecord>> = {
    "a null key and a null value": { key: null, value: null },
    "an empty key and an empty value": { key: "", value: "" },
    "a binary key and value": { key: "\0\xff\x80", value: "\xc3\x28\0" },
    "null, empty and repeated headers": {
      headers: [
        ["a", null],
        ["a", ""],
        ["", "no name"],
      ],
    },
    "a key of 200 kB and 5,000 headers": {
      key: "k".repeat(200_000),
      headers: Array.from({ length: 5_000 }, (_, at) => [`h${at}`, `${at}`]),
    },
    "the header `proglog-id`": { headers: [["proglog-id", "7"]] },
    "the header `proglog-other`": { headers: [["proglog-other", "7"]] },
    "the timestamp 0": { timeMs: 0 },
    "the timestamp -1": { timeMs: -1 },
    "a timestamp one day ahead": { timeMs: Date.now() + DAY_MS },
  };
  const topic = await server.create("fields", { "retention.ms": "-1" });
  for (const [name, fields] of Object.entries(cases)) {
    const sent = { key: "key", value: "value", headers: [], timeMs: Date.now(), ...fields };
    const result = await server.tryProduce(topic, recentBatch([sent]));
    const stored = (await server.read(topic)).at(-1);
    const changed = (["key", "value", "headers", "timeMs"] as const)
      .filter((field) => !isDeepStrictEqual(stored?.[field], sent[field]))
      .map((field) => (field === "timeMs" ? "timestamp" : field));
    const kept = changed.length === 0 ? "unchanged" : `${changed.join(" and ")} changed`;
    server.note(`A record with ${name}`, result === "accepted" ? kept : result);
  }

  const compacted = await server.create("fields-compacted", { "cleanup.policy": "compact" });
  for (const [name, key] of [
    ["null", null],
    ["empty", ""],
  ] as const) {
    const result = await server.tryProduce(compacted, recentBatch([{ key }]));
    server.note(`A record whose key is ${name}, in a compacted topic`, result);
  }

  const compressed = await server.create("fields-compressed");
  await server.produce(compressed, recentBatch(["text ".repeat(100)], GZIP));
  const batch = Buffer.from((await server.fetch(compressed, 0)).records ?? []);
  const isCompressed = (batch.readInt16BE(ATTRIBUTES_AT) & 7) !== 0;
  server.note("A compressed batch of 500 bytes is fetched compressed", isCompressed);
}

async function produceLargeRecords(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("sizes");
  const sized = (size: number, count = 1) => Array<string>(count).fill("x".repeat(size));
  const batches = {
    "A record of 1,048,000 bytes": recentBatch(sized(1_048_000)),
    "A record of 1,049,000 bytes": recentBatch(sized(1_049_000)),
    "A record of 20 MB": recentBatch(sized(20e6)),
    "A record of 2 MB that gzip shrinks to 2 kB": recentBatch(sized(2e6), GZIP),
    "A batch of 2 MB with small records": recentBatch(sized(1_000, 2_000)),
    "A batch of 5 MB that gzip shrinks to 30 kB": recentBatch(sized(1_000, 5_000), GZIP),
    "A batch of 20 MB that gzip shrinks to 120 kB": recentBatch(sized(1_000, 20_000), GZIP),
    "A batch of 100,000 empty records": recentBatch(sized(0, 100_000)),
  };
  for (const [name, batch] of Object.entries(batches)) {
    server.note(name, await server.tryProduce(topic, batch));
  }
}

/** How full the requests of a real client get depends on timing. These have a full batch for each partition. */
async function produceLargeRequests(server: ServerUnderTest): Promise<void> {
  const name = await server.create("requests", {}, 110);
  const records = recentBatch(Array(1_000).fill("x".repeat(990)));
  for (const length of [12, 60, 110]) {
    const partitionData = Array.from({ length }, (_, index) => ({ index, records }));
    const fields = { acks: -1, timeoutMs: 30_000, topicData: [{ name, partitionData }] };
    const result = await server.call(PRODUCE, fields, 12).then(
      ({ responses }) =>
        [...new Set(responses[0]?.partitionResponses.map((one) => outcome(one)))].join(", "),
      (error) => (error instanceof ConnectionClosed ? "connection closed" : Promise.reject(error)),
    );
    server.note(`A Produce with batches of 1 MB for ${length} partitions`, result);
    const endOfLast = await server.offsetAt(name, LATEST, length - 1);
    assert.equal(endOfLast, result === "accepted" ? "1000" : "0");
  }
}

async function produceInvalidBatches(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("invalid");
  const valid = recentBatch(["value"]);
  const batches = {
    "A batch with a wrong checksum": Buffer.from(valid).fill(
      "X",
      valid.length - 3,
      valid.length - 2,
    ),
    "A batch that is cut short": valid.subarray(0, -3),
    "A batch without records": recentBatch([]),
    "Two batches for one partition in a Produce": Buffer.concat([valid, valid]),
    "A batch that is not valid gzip": recentBatch(["value"], { attributes: 1 }),
    "A control batch from a client": recentBatch(["value"], { attributes: 32 }),
  };
  for (const [name, batch] of Object.entries(batches)) {
    server.note(name, await server.tryProduce(topic, batch));
  }
  server.note("Produce with `acks=2`", await server.tryProduce(topic, valid, { acks: 2 }));
  server.note(
    "Produce to a missing partition",
    await server.tryProduce(topic, valid, { index: 1 }),
  );
  server.note("Produce to a missing topic", await server.tryProduce("invalid-missing", valid));
  server.note("The end offset after invalid batches", await server.offsetAt(topic, LATEST));
}

async function repeatBatches(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("idempotence");
  const newProducer = async () => {
    let id = -1;
    // Kafka is not ready for the first request, at which it reserves IDs.
    await settled(0, async () => {
      const response = await server.call(INIT_PRODUCER_ID, { transactionalId: null }, 4);
      id = response.producerId;
      return response.errorCode;
    });
    assert.ok(id >= 0, "InitProducerId failed");
    return (sequence: number, epoch = 0) =>
      server.produce(topic, recentBatch(["a", "b"], { producer: { id, epoch, sequence } }));
  };
  const send = await newProducer();
  server.note("The first batch of a producer", await send(0));
  server.note("A repeat of the last batch", await send(0));
  server.note("A batch after a gap in the sequence", await send(5));
  for (let sequence = 2; sequence <= 10; sequence += 2) await send(sequence);
  server.note("A repeat of the fifth last batch", await send(2));
  server.note("A repeat of the sixth last batch", await send(0));
  server.note("A new epoch that does not begin at sequence number 0", await send(12, 1));
  server.note("A new epoch that begins at sequence number 0", await send(0, 1));
  server.note("A batch of an old epoch", await send(12, 0));
  await server.deleteRecords(topic, LATEST);
  server.note("A repeat of a batch after DeleteRecords", await send(0, 1));
  server.note("The next batch after DeleteRecords", await send(2, 1));

  const late = await newProducer();
  const withoutOffset = (result: string) => result.replace(/^offset \d+$/, "accepted");
  server.note(
    "The first batch of a producer does not have sequence number 0",
    withoutOffset(await late(SEQUENCE_MAX - 1)),
  );
  server.note("The retry of that batch", await late(SEQUENCE_MAX - 1));
  server.note("The sequence number wraps around", await late(0));
}

async function fetchAtEdges(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("fetching");
  await server.append(topic, ["a", "b", "c"]);
  const offsetsFrom = async (...[name, offset, options]: Parameters<typeof server.fetch>) => {
    const fetched = await server.fetch(name, offset, options);
    // Kafka returns whole batches, and clients drop the records before their offset.
    const records = readBatches(fetched.records).records.filter((one) => one.offset >= offset);
    const offsets = records.map((record) => record.offset).join(", ");
    return outcome(fetched, `offsets ${offsets || "none"} of ${fetched.highWatermark}`);
  };
  server.note("Fetch within a batch", await offsetsFrom(topic, 1));
  server.note("Fetch at the end", await offsetsFrom(topic, 3));
  server.note("Fetch beyond the end", await offsetsFrom(topic, 4));
  server.note("Fetch at a negative offset", await offsetsFrom(topic, -5));
  server.note("Fetch from a missing partition", await offsetsFrom(topic, 0, { partition: 1 }));
  server.note("Fetch from a missing topic", await offsetsFrom("fetching-missing", 0));
  const { records } = readBatches((await server.fetch(topic, 0, { bytesMax: 1 })).records);
  server.note("Records that a Fetch of 1 byte returns from a batch of 3", records.length);

  const topics = [{ topic, partitions: [{ partitionMaxBytes: MIB }] }];
  const { sessionId } = await server.call(FETCH, { sessionEpoch: 0, topics }, 12);
  server.note("A Fetch can open a session", sessionId !== 0);
  server.note(
    "The leader epoch in Metadata",
    (await server.describe(topic)).partitions[0]?.leaderEpoch,
  );
}

async function searchByTime(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("times");
  const baseMs = Date.now() - 60_000;
  const queries = {
    "the start": EARLIEST,
    "the end": LATEST,
    "the highest timestamp": HIGHEST_TIME,
    "the time 0": 0,
    "a time between unordered timestamps": baseMs + 20,
    "an exact time": baseMs + 50,
    "a time after all records": baseMs + 51,
  };
  const search = async (state: string) => {
    for (const [name, timestamp] of Object.entries(queries)) {
      server.note(`ListOffsets for ${name}, ${state}`, await server.offsetAt(topic, timestamp));
    }
  };
  await search("in a new partition");
  for (const times of [
    [10, 30, 20],
    [50, 40],
  ]) {
    await server.append(
      topic,
      times.map((ms) => ({ timeMs: baseMs + ms })),
    );
  }
  await search("with records");
  await server.deleteRecords(topic, 2);
  await search("after some records were deleted");
  await server.deleteRecords(topic, LATEST);
  await search("after all records were deleted");
  server.note("ListOffsets for a missing partition", await server.offsetAt(topic, LATEST, 1));
}

async function deleteRecords(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("trimmed");
  await server.append(topic, ["a", "b", "c", "d"]);
  server.note("DeleteRecords within a batch", await server.deleteRecords(topic, 2));
  server.note("DeleteRecords below the start", await server.deleteRecords(topic, 1));
  server.note("DeleteRecords beyond the end", await server.deleteRecords(topic, 5));
  server.note("DeleteRecords at a negative offset", await server.deleteRecords(topic, -5));
  server.note("Fetch below the start", outcome(await server.fetch(topic, 1)));
  server.note("The start offset in a Fetch", (await server.fetch(topic, 2)).logStartOffset);
  for (const policy of ["compact", "compact,delete"]) {
    const name = `trimmed-${policy.replace(",", "-")}`;
    await server.append(await server.create(name, { "cleanup.policy": policy }), [{ key: "a" }]);
    server.note(
      `DeleteRecords with \`cleanup.policy=${policy}\``,
      await server.deleteRecords(name, 1),
    );
  }
}
