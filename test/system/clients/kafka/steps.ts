/** The steps that every client runs on one server and on three. They compare with what proglog's own API shows. */
import assert from "node:assert/strict";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { ReadConsistency, type RecordSchema } from "../../../../src/gen/proglog/v1/record_pb.ts";
import {
  Partitioning,
  type TopicSettingsSchema,
} from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { decompress } from "../../../../src/platform/codecs/decompress.ts";
import type { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import { eventually, succeeds } from "../../../support/eventually.ts";
import { runBuildStep } from "../support/test-client.ts";
import {
  type Codec,
  type ConsumedRecord,
  type Ending,
  type NewRecord,
  RESPONSE_MS_MAX,
  type Response,
} from "./driver.ts";
import type { Relays } from "./relay.ts";
import { SHARE_STEP } from "./share-steps.ts";
import { plainRecord, type Session, type Step } from "./step.ts";
import { committedOffsets, findLeaders } from "./tools/requests.ts";

type NativeRecord = MessageInitShape<typeof RecordSchema>;

/** The servers, as seen through proglog's own API and the relays. */
export class Servers {
  readonly cluster: ClusterProcesses;
  readonly relays: Relays;
  readonly node: ClusterNode;

  constructor(cluster: ClusterProcesses, relays: Relays) {
    this.cluster = cluster;
    this.relays = relays;
    this.node = cluster.nodes[0] as ClusterNode;
  }

  async create(
    topic: string,
    settings: MessageInitShape<typeof TopicSettingsSchema> = {},
  ): Promise<void> {
    await this.node.calls.topics.createTopic({ topic, settings });
    // A new topic needs an election, and some clients report a partition without a leader as an error.
    await eventually(
      `the lasting leaders of ${topic}`,
      succeeds(() => this.#settleLeaders(topic)),
    );
  }

  /**
   * The cluster would move a new topic to its preferred leader within ten seconds, and several clients do not repeat a
   * request that meets this move. So the move is made before they start.
   * @throws until no move is left, and all servers name the same leaders
   */
  async #settleLeaders(topic: string): Promise<void> {
    const views = await Promise.all(
      this.cluster.nodes.map(
        async ({ address }) => (await findLeaders(address, [topic])).partitions,
      ),
    );
    for (const leaders of views) {
      assert.ok(leaders.length > 0 && !leaders.includes(undefined), "A leader is unknown");
      assert.deepEqual(leaders, views[0]);
    }
    const { cluster } = this.node.calls;
    const { transfers } = await cluster.rebalance({ validateOnly: true });
    const own = transfers.filter((transfer) => transfer.topic.split("~")[0] === topic);
    for (const transfer of own) await cluster.transferLeadership(transfer);
    assert.deepEqual(own, []);
  }

  async append(topic: string, records: readonly NativeRecord[]): Promise<void> {
    await this.node.calls.log.produce({ topic, records: [...records] });
  }

  /** Returns all records of a topic or partition, as text. */
  async read(topic: string) {
    const { node } = this;
    const { status } = await node.calls.topics.getTopic({ topic });
    const all = [];
    for (let offset = 0n; offset < (status?.nextOffset ?? 0n);) {
      const start = { case: "offset", value: offset } as const;
      const page = await node.calls.log.consume({ topic, start });
      all.push(...page.records);
      offset = page.resumeOffset;
    }
    return all.map(({ offset, record }) => ({
      offset: Number(offset),
      key: text(record?.key),
      value: record?.deletion === true ? null : text(record?.value),
      headers: record?.headers.map(({ name, value }) => `${name}=${text(value)}`),
      timestamp: Number(record?.clientTimeUnixUs) / 1_000,
    }));
  }

  async values(topic: string): Promise<(string | null)[]> {
    return (await this.read(topic)).map(({ value }) => value);
  }
}

const bytes = (value: string): Uint8Array => Buffer.from(value);
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();
const numbers = (count: number, first = 0): string[] =>
  Array.from({ length: count }, (_, at) => `${first + at}`);

const TIME_IN_2009 = 1_234_567_890_123;
const TIME_IN_2025 = 1_750_000_000_456;
/** A server compacts the topics of the ten clients one after another. */
const COMPACTION_MS_MAX = 300_000;
const PARTITIONS = [0, 1, 2];
/** In the order of their numbers in a batch header, which start at 1. */
const CODECS: readonly Codec[] = ["gzip", "snappy", "lz4", "zstd"];

export const STEPS: readonly Step<Servers>[] = [
  { name: "produce", run: produceEdgeCases },
  ...CODECS.map((codec) => ({
    name: `codec ${codec}`,
    needs: codec === "gzip" ? undefined : codec,
    run: (session: Session, servers: Servers) => produceCompressed(session, servers, codec),
  })),
  { name: "idempotence", needs: "idempotence", run: retryLostResponse },
  { name: "large batch", run: produceLargeBatch },
  { name: "assign", run: readFromOffset },
  { name: "group", run: (session, servers) => commitAndResume(session, servers, "classic") },
  {
    name: "KIP-848",
    needs: "KIP-848",
    run: (session, servers) => commitAndResume(session, servers, "consumer"),
  },
  { name: "split", clients: ["java", "confluent-kafka"], run: followSplit },
  { name: "time", run: findOffsetsByTime },
  { name: "gaps", run: readCompactedTopic },
  { name: "delayed records", run: readDelayedRecords },
  { name: "curl", run: readRecordOfCurl },
  {
    name: "transaction",
    needs: "transactions",
    run: transact,
    knownFailures: { platformatic: /^The client failed before its last commit/ },
  },
  SHARE_STEP,
  // This step needs a prompt election, so it must not run while all drivers start.
  { name: "create", needs: "create", run: createAndProduce },
];

/** The client produces at once, when the partitions may not have leaders yet. */
async function createAndProduce(session: Session, servers: Servers): Promise<void> {
  await session.perform({ operation: "create", partitions: PARTITIONS.length });
  // The client chooses the partition, so the same key may go to all of them.
  const records = PARTITIONS.map((partition) => ({
    ...plainRecord(`${partition}`),
    partition,
    key: "key",
  }));
  await session.perform({ operation: "produce", records });
  for (const partition of PARTITIONS) {
    assert.deepEqual(await servers.values(`${session.name}~${partition}`), [`${partition}`]);
  }
}

async function produceEdgeCases(session: Session, servers: Servers): Promise<void> {
  const headers = [
    { name: "repeated", value: "1" },
    { name: "repeated", value: "2" },
    ...(session.has("null headers") ? [{ name: "null", value: null }] : []),
    { name: "empty", value: "" },
  ];
  // A batch stores differences from its first timestamp. They can be negative, and can need more than 32 bits.
  const first = session.has("distant timestamps") ? TIME_IN_2025 : TIME_IN_2009 + 1_000;
  const records: Required<NewRecord>[] = [
    { ...plainRecord("no key"), timestamp: first },
    { ...plainRecord(""), key: "", timestamp: first + 1 },
    { ...plainRecord(null), key: "no value", timestamp: first - 1 },
    { ...plainRecord("old"), key: "headers", headers, timestamp: TIME_IN_2009 },
  ];
  const comparable = <T extends object>(record: T): T =>
    session.has("timestamps") ? record : { ...record, timestamp: 0 };
  await servers.create(session.name);
  await servers.append(session.name, [{ value: bytes("earlier") }]);

  assert.equal((await session.perform({ operation: "produce", records })).offset, 1);
  const read = await session.perform({ operation: "assign", offset: 1, count: records.length });
  const asRead = (field: string | null) => (session.has("empty fields") ? field : field || null);
  assert.deepEqual(
    read.records?.map(comparable),
    records.map((record, at) =>
      comparable({
        ...record,
        offset: 1 + at,
        key: asRead(record.key),
        value: asRead(record.value),
        headers: record.headers.map(({ name, value }) => ({ name, value: asRead(value) })),
      }),
    ),
  );
  assert.deepEqual(
    (await servers.read(session.name)).slice(1).map(comparable),
    records.map(({ key, value, headers, timestamp }, at) =>
      comparable({
        offset: 1 + at,
        key: key ?? "",
        value,
        headers: headers.map(({ name, value }) => `${name}=${value ?? ""}`),
        timestamp,
      }),
    ),
  );
}

async function produceCompressed(session: Session, servers: Servers, codec: Codec): Promise<void> {
  // One batch of 200 kB spans several blocks of snappy and LZ4.
  const values = numbers(200).map((number) => `the quick brown fox ${number} `.repeat(45));
  await servers.create(session.name);
  const records = values.map(plainRecord);
  await session.perform({ operation: "produce", records, compression: codec, batching: "single" });
  assert.deepEqual(await servers.values(session.name), values);
  const used = new Set(
    servers.relays.batches(session.name).map((batch) => CODECS[batch.codec - 1]),
  );
  assert.deepEqual([...used], [codec]);
  for (const { body } of servers.relays.batches(session.name)) {
    const output = decompress(codec, body, { bytesMax: 1 << 20 });
    assert.ok(output?.isStandard, `The batch is not standard: ${body.toString("hex", 0, 20)}...`);
  }
}

async function retryLostResponse(session: Session, servers: Servers): Promise<void> {
  const values = numbers(600);
  await servers.create(session.name);
  servers.relays.loseResponse(session.name);
  const records = values.map(plainRecord);
  await session.perform({ operation: "produce", records, idempotent: true, batching: "small" });
  assert.deepEqual(await servers.values(session.name), values);
  const batches = servers.relays.batches(session.name);
  assert.ok(
    batches.every(({ producerId }) => producerId >= 0n),
    "The producer was not idempotent",
  );
  const sequences = new Set(batches.map(({ firstSequence }) => firstSequence));
  assert.ok(sequences.size < batches.length, "The producer did not send any batch twice");
}

/** proglog's own API accepts at most 10,000 records in a batch. */
async function produceLargeBatch(session: Session, servers: Servers): Promise<void> {
  const values = numbers(12_000);
  await servers.create(session.name);
  const records = values.map(plainRecord);
  await session.perform({ operation: "produce", records, batching: "single" });
  assert.deepEqual(await servers.values(session.name), values);
  const counts = servers.relays.batches(session.name).map(({ recordCount }) => recordCount);
  assert.ok(Math.max(...counts) > 10_000, `The batches had ${counts.join(", ")} records`);
}

/** The offset is in the middle of a batch. */
async function readFromOffset(session: Session, servers: Servers): Promise<void> {
  await servers.create(session.name);
  await servers.append(
    session.name,
    numbers(1_000).map((number) => ({ value: bytes(number) })),
  );
  const { records } = await session.perform({ operation: "assign", offset: 400, count: 600 });
  assert.deepEqual(
    records?.map(({ offset, key, value }) => [offset, key, value]),
    numbers(600, 400).map((number) => [Number(number), null, number]),
  );
}

async function commitAndResume(
  session: Session,
  servers: Servers,
  protocol: "classic" | "consumer",
): Promise<void> {
  const { name } = session;
  await servers.create(name, { partitions: PARTITIONS.length, partitioning: Partitioning.CLIENT });
  for (const values of [numbers(10), numbers(5, 10)]) {
    for (const partition of PARTITIONS) {
      const records = values.map((value) => ({ value: bytes(value) }));
      await servers.append(`${name}~${partition}`, records);
    }
    const expected = PARTITIONS.flatMap((partition) =>
      values.map((value) => [partition, Number(value), value]),
    );
    const count = expected.length;
    const { records } = await session.perform({ operation: "group", group: name, protocol, count });
    assert.deepEqual(
      records
        ?.toSorted((one, other) => one.partition - other.partition)
        .map(({ partition, offset, value }) => [partition, offset, value]),
      expected,
    );
  }
  const hasUsed = (api: "JoinGroup" | "ConsumerGroupHeartbeat") =>
    servers.relays.requests(name, api).length > 0;
  assert.deepEqual(
    { classic: hasUsed("JoinGroup"), consumer: hasUsed("ConsumerGroupHeartbeat") },
    { classic: protocol === "classic", consumer: protocol === "consumer" },
  );
}

/** A classic group reads a new partition long before its client would refresh the metadata by itself. */
async function followSplit(session: Session, servers: Servers): Promise<void> {
  const { name } = session;
  await servers.create(name);
  const group = { group: name, protocol: "classic", count: 1 } as const;
  const reading = session.perform({ operation: "group", ...group });
  const split = async () => {
    const findFetch = async () => servers.relays.requests(name, "Fetch")[0];
    await eventually("a fetch", findFetch, { deadlineMs: RESPONSE_MS_MAX });
    await eventually(
      "the split",
      succeeds(() => servers.node.calls.topics.addPartitions({ topic: name, partitions: 2 })),
    );
    await servers.append(`${name}~1`, [{ value: bytes("later") }]);
  };
  const [{ records }] = await Promise.all([reading, split()]).finally(() => reading);
  assert.deepEqual(
    records?.map(({ partition, value }) => [partition, value]),
    [[1, "later"]],
  );
}

/** The search uses the producer's times, which are years before the append times and not in order. */
async function findOffsetsByTime(session: Session, servers: Servers): Promise<void> {
  await servers.create(session.name);
  await servers.append(
    session.name,
    [10, 30, 20, 50, 60].map((ms) => ({ clientTimeUnixUs: BigInt(TIME_IN_2009 + ms) * 1_000n })),
  );
  const offsets = [];
  for (const ms of [20, 50]) {
    const { offset } = await session.perform({ operation: "time", timestamp: TIME_IN_2009 + ms });
    offsets.push(offset);
  }
  assert.deepEqual(offsets, [1, 3]);
}

/**
 * The log has a gap at its start, many small gaps, a long one, and a tombstone that has been removed. The remaining
 * records take more than one fetch, and the client must not lose its position between them.
 */
async function readCompactedTopic(session: Session, servers: Servers): Promise<void> {
  const { name } = session;
  const kept = (number: string) => ({ key: bytes(number), value: bytes(number.padEnd(10_000)) });
  const superseded = { key: bytes("superseded") };
  const appended: NativeRecord[] = [
    ...numbers(100).map(() => superseded),
    ...numbers(150).flatMap((number) => [kept(number), superseded]),
    ...numbers(5_000).map(() => superseded),
    { ...superseded, deletion: true },
    kept("last"),
  ];
  const offsets = appended.flatMap(({ value }, offset) => (value === undefined ? [] : [offset]));
  await servers.create(name, {
    compaction: true,
    eraseDeletedKeys: false,
    conflictWindowRecords: 1,
    compactionMaxLag: { seconds: 1n },
    deletionRetention: { seconds: 0n },
  });
  await servers.append(name, appended);
  for (const node of servers.cluster.nodes) {
    await eventually(
      `compaction on ${node.name}`,
      async () => {
        const { status } = await node.calls.topics.getTopic({
          topic: name,
          consistency: ReadConsistency.COMMITTED,
        });
        const removed = Number(status?.compaction?.removedRecords);
        return removed === appended.length - offsets.length ? true : undefined;
      },
      { deadlineMs: COMPACTION_MS_MAX },
    );
  }

  const range = { offset: 0, count: offsets.length + 1, endOffset: appended.length };
  const records = await readPastEnd(session, servers, range);
  assert.deepEqual(
    records.map(({ offset, key }) => [offset, key]),
    [...numbers(150), "last", "later"].map((key, at) => [offsets[at] ?? appended.length, key]),
  );
}

/**
 * When a delayed record is due, the server appends a copy that readers do not see. So partition 0 ends with a gap, which
 * the client meets in the same Fetch as the records. The group's last record is appended to the other partition.
 */
async function readDelayedRecords(session: Session, servers: Servers): Promise<void> {
  const { name } = session;
  const values = numbers(77);
  const endOffset = 2 * values.length;
  await servers.create(name, { partitions: 2, partitioning: Partitioning.CLIENT });
  await servers.node.calls.log.produce({
    topic: `${name}~0`,
    records: values.map((value) => ({ value: bytes(value) })),
    recordOptions: values.map((_, index) => ({
      index,
      due: { case: "delay", value: { nanos: 1e8 } },
    })),
  });
  await eventually(
    "the copies of the delayed records",
    async () => {
      const { status } = await servers.node.calls.topics.getTopic({ topic: `${name}~0` });
      return Number(status?.nextOffset) === endOffset ? true : undefined;
    },
    { deadlineMs: RESPONSE_MS_MAX },
  );

  const group = { group: name, protocol: "classic", count: values.length + 1 } as const;
  const reading = session.perform({ operation: "group", ...group });
  const records = await appendAtEnd(session, servers, reading, { topic: `${name}~1`, endOffset });
  assert.deepEqual(
    records.map(({ partition, offset }) => [partition, offset]),
    [...values.map((_, offset) => [0, offset]), [1, 0]],
  );
  const [committed] = await committedOffsets(servers.node.address, name, name, 1);
  assert.equal(committed, session.has("commits past markers") ? endOffset : values.length);
}

/**
 * Lets the client read `count` records. The last of them has the key `later`, and is appended only when the client has
 * moved its position to the end of the log.
 */
export async function readPastEnd(
  session: Session,
  servers: Servers,
  { offset, count, endOffset }: { offset: number; count: number; endOffset: number },
): Promise<readonly ConsumedRecord[]> {
  const reading = session.perform({ operation: "assign", offset, count });
  return await appendAtEnd(session, servers, reading, { topic: session.name, endOffset });
}

/** Appends a record to `topic` as soon as the client fetches from `endOffset`. @returns the records of `reading` */
async function appendAtEnd(
  session: Session,
  servers: Servers,
  reading: Promise<Response>,
  { topic, endOffset }: { topic: string; endOffset: number },
): Promise<readonly ConsumedRecord[]> {
  const end = Buffer.alloc(8);
  end.writeBigInt64BE(BigInt(endOffset));
  const append = async () => {
    await eventually(
      "a fetch at the end of the log",
      async () =>
        servers.relays.requests(session.name, "Fetch").find(({ bytes }) => bytes.includes(end)),
      { deadlineMs: RESPONSE_MS_MAX },
    );
    await servers.append(topic, [{ key: bytes("later") }]);
  };
  // The driver must be idle before the next step, even if this one fails.
  await Promise.all([reading, append()]).finally(() => reading);
  return (await reading).records ?? [];
}

async function readRecordOfCurl(session: Session, servers: Servers): Promise<void> {
  await servers.create(session.name);
  const url = `http://${servers.node.address}/streams/${session.name}/order-17`;
  await runBuildStep(["curl", "--silent", "--fail", "--noproxy", "*", "--data", "paid", url]);
  const { records } = await session.perform({ operation: "assign", offset: 0, count: 1 });
  assert.deepEqual(
    records?.map(({ key, value }) => [key, value]),
    [["order-17", "paid"]],
  );
}

/** The fenced producer leaves its transaction open, so the last record is visible only if its successor has aborted that. */
async function transact(session: Session, servers: Servers): Promise<void> {
  const topic = session.name;
  await servers.create(topic);
  const endings: Ending[] = session.has("aborts")
    ? ["commit", "abort", "commit", "fence"]
    : ["commit"];
  const transactions = { operation: "transaction", endings } as const;
  if (session.has("aborts"))
    await session.expectError(transactions, /fenced|old epoch|newer producer/i);
  else await session.perform(transactions);
  assert.ok(
    servers.relays.requests(session.name, "EndTxn").length >= endings.length,
    "The client failed before its last commit",
  );
  await servers.append(topic, [{ value: bytes("plain") }]);

  const expected = [...[...endings, "plain"].entries()].filter(
    ([, value]) => value === "commit" || value === "plain",
  );
  const count = expected.length;
  const { records } = await session.perform({
    operation: "assign",
    offset: 0,
    count,
    committed: true,
  });
  assert.deepEqual(
    records?.map(({ offset, value }) => [offset, value]),
    expected,
  );
}
