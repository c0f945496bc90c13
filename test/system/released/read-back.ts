import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { toJson } from "@bufbuild/protobuf";
import { createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import {
  AccessService,
  type Action,
  ActionSchema,
  type Grant,
} from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { ClusterService } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { type ConsumedRecord, ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { TopicService, TopicSettingsSchema } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { failsWith } from "../../support/in-process/api.ts";
import { callAsMember, compareGroups, workOff } from "./read-groups.ts";
import {
  type Attempt,
  microsecondsOf,
  microsecondsOfTimestamp,
  type ReleasedAccess,
  type ReleasedCompaction,
  type ReleasedFolder,
  type ReleasedRecord,
  type ReleasedTopic,
} from "./released-folder.ts";

/** What is appended by {@link goOn} to each topic. */
const ADDED = "a later version goes on";

const POLL_MS = 100;
const POLLS_MAX = 600;

const UTF8 = new TextEncoder();

function clientsOf(transport: Transport) {
  return {
    log: createClient(LogService, transport),
    groups: createClient(GroupService, transport),
    topics: createClient(TopicService, transport),
    cluster: createClient(ClusterService, transport),
    access: createClient(AccessService, transport),
  };
}

/** Calls the server at `address` as its administrator, or with the credentials that a call has itself. */
export async function openTransport(address: string, dataDir: string): Promise<Transport> {
  const [, secret] = (await readFile(join(dataDir, "admin-token"), "utf8")).split("\n");
  return createGrpcTransport({
    baseUrl: `http://${address}`,
    interceptors: [
      (next) => (request) => {
        const { header } = request;
        if (!header.has("authorization")) header.set("authorization", `Bearer ${secret}`);
        return next(request);
      },
    ],
  });
}

type Clients = ReturnType<typeof clientsOf>;

/** Reads everything of a directory that nobody has written to since, and compares it. */
export async function readBack(transport: Transport, directory: ReleasedFolder): Promise<void> {
  const clients = clientsOf(transport);
  const { featureLevel } = await clients.cluster.getStatus({});
  assert.equal(featureLevel, Math.max(directory.featureLevel, LEVEL_FLOOR));
  const found = await clients.topics.listTopics({ pageSize: 100 });
  const { restoringTopics = [] } = directory;
  const names = [...directory.topics.map(({ name }) => name), ...restoringTopics].sort();
  assert.deepEqual(
    found.topics.map(({ name }) => name),
    names,
  );
  for (const topic of directory.topics) {
    await compareTopic(clients, topic);
    assert.deepEqual(await readAll(clients, topic), wantedOf(topic), topic.name);
    await readByKey(clients, topic);
    if (topic.compaction !== undefined) await compareCompaction(clients, topic, topic.compaction);
    await compareGroups(clients.groups, topic);
  }
  for (const topic of restoringTopics) {
    await failsWith(clients.log.consume({ topic }), "TOPIC_RESTORING");
  }
  for (const topic of directory.deletedTopics) {
    await failsWith(clients.topics.getTopic({ topic }), "TOPIC_NOT_FOUND");
  }
  await compareAccess(clients, directory.access);
}

async function readByKey({ log }: Clients, topic: ReleasedTopic): Promise<void> {
  const wanted = Map.groupBy(wantedOf(topic).reverse(), ({ key }) => key);
  for (const [key, records] of wanted) {
    if (key === "" || key.length > 2 * 1024) continue;
    const request = {
      topic: topic.name,
      key: Buffer.from(key, "hex"),
      direction: ReadDirection.NEWEST_FIRST,
    };
    let page = await log.consume({ ...request, maxRecords: records.length });
    const found = [...page.records];
    // A page can be empty while the key index is rebuilt.
    while (found.length < records.length && page.resumeOffset > 0n) {
      const start = { case: "offset", value: page.resumeOffset } as const;
      page = await log.consume({ ...request, start, maxRecords: records.length - found.length });
      found.push(...page.records);
    }
    assert.deepEqual(found.map(plain), records);
  }
}

async function compareCompaction(
  { log, topics }: Clients,
  { name: topic }: ReleasedTopic,
  { cleanOffset, removedRecords, deletionMarks, marksBefore = 0 }: ReleasedCompaction,
): Promise<void> {
  const found = (await topics.getTopic({ topic })).status?.compaction;
  assert.deepEqual(
    [found?.cleanOffset, found?.removedRecords, found?.deletionMarks],
    [cleanOffset, removedRecords, deletionMarks].map(BigInt),
    topic,
  );
  const readFrom = (offset: number) =>
    log.consume({ topic, start: { case: "offset", value: BigInt(offset) } });
  await readFrom(marksBefore);
  if (marksBefore > 0) await failsWith(readFrom(marksBefore - 1), "DELETIONS_MISSED");
}

/**
 * Finds out what else the server remembers, ends the upgrade, and appends to every topic.
 * @returns the feature level from then on
 */
export async function goOn(transport: Transport, directory: ReleasedFolder): Promise<number> {
  const clients = clientsOf(transport);
  for (const attempt of directory.attempts) await make(clients, directory, attempt);
  for (const call of directory.calls ?? []) await callAsMember(clients.groups, call);
  const { featureLevel } = await clients.cluster.raiseFeatureLevel({});
  const { topic } = await clients.topics.createTopic({ topic: "new" });
  assert.equal(topic?.id, directory.nextTopicId);
  for (const { name, id, firstOffset = 0, windowStart = firstOffset } of directory.topics) {
    const addSince = (offset: number) =>
      clients.log.produce({
        ...{ topic: name, topicId: id, records: [{ value: UTF8.encode(ADDED) }] },
        ...{ unchangedKeys: [UTF8.encode("added")], unchangedSince: BigInt(offset) },
      });
    if (windowStart > 0) await failsWith(addSince(windowStart - 1), "CONDITION_EXPIRED");
    // Looks back on all that the older version has written.
    await addSince(windowStart);
  }
  return featureLevel;
}

/**
 * Reads everything again: what was there, what {@link goOn} appended, and nothing else. Then works off what is left for
 * the groups.
 */
export async function readOn(
  transport: Transport,
  directory: ReleasedFolder,
  featureLevel: number,
): Promise<void> {
  const clients = clientsOf(transport);
  assert.equal((await clients.cluster.getStatus({})).featureLevel, featureLevel);
  for (const topic of directory.topics) {
    const accepted = directory.attempts
      .filter(({ topic: name }) => name === topic.name)
      .filter(({ outcome }) => typeof outcome === "object" && outcome.duplicateOf === undefined)
      .flatMap(({ values }) => values);
    const records = await readAll(clients, topic);
    const wanted = wantedOf(topic);
    assert.deepEqual(records.slice(0, wanted.length), wanted, topic.name);
    const first = nextOffsetOf(topic);
    assert.deepEqual(
      records.slice(wanted.length).map(({ offset, value }) => [offset, value]),
      [...accepted, ADDED].map((value, at) => [BigInt(first + at), hex(value)]),
    );
    for (const group of topic.groups ?? []) await workOff(clients.groups, topic, group);
  }
}

/** Does what the older version had decided to compact, and then compacts what was appended since. */
export async function compactOn(transport: Transport, { topics }: ReleasedFolder): Promise<void> {
  const clients = clientsOf(transport);
  await Promise.all(
    topics.map(async (topic) => {
      if (topic.compaction !== undefined) await compactTopic(clients, topic, topic.compaction);
    }),
  );
}

async function compactTopic(
  clients: Clients,
  topic: ReleasedTopic,
  { cleanOffset, decidedTo = cleanOffset }: ReleasedCompaction,
): Promise<void> {
  await whenClean(clients, topic, decidedTo);
  const records = await readAll(clients, topic);
  // The last one is in the conflict window, and stays.
  const last = records.at(-1)?.offset ?? 0n;
  const settings = { compactionMaxLag: { seconds: 1n, nanos: 0 } };
  await clients.topics.updateTopic({ topic: topic.name, settings });
  await whenClean(clients, topic, Number(last));
  const latest = new Map(
    records.filter(({ offset }) => offset < last).map(({ key, offset }) => [key, offset]),
  );
  const isKept = ({ key, offset }: PlainRecord) =>
    key === "" || offset === last || offset === latest.get(key);
  // Deletion marks may have gone.
  const isRecord = ({ deletion }: PlainRecord) => !deletion;
  assert.deepEqual(
    (await readAll(clients, topic)).filter(isRecord),
    records.filter(isKept).filter(isRecord),
    topic.name,
  );
}

async function whenClean(
  { topics }: Clients,
  { name: topic }: ReleasedTopic,
  offset: number,
): Promise<void> {
  for (let left = POLLS_MAX; left > 0; left -= 1) {
    const { status } = await topics.getTopic({ topic });
    if (Number(status?.compaction?.cleanOffset) >= offset) return;
    await setTimeout(POLL_MS);
  }
  assert.fail(`${topic} is not compacted up to ${offset}`);
}

async function compareAccess({ access }: Clients, wanted?: ReleasedAccess): Promise<void> {
  const { tokens = [], revoked = [], names = {} } = wanted ?? {};
  const { tokens: found } = await access.listTokens({});
  assert.deepEqual(
    found.map(({ name, grants }) => [name, textOf(grants)]),
    tokens.map(({ name, may }) => [name, may]),
  );
  const as = (secret: string) => ({ headers: { authorization: `Bearer ${secret}` } });
  for (const { name, secret, may } of tokens) {
    const caller = await access.whoAmI({}, as(secret));
    assert.deepEqual([caller.name, textOf(caller.grants)], [name, may]);
  }
  for (const secret of revoked) {
    await failsWith(access.whoAmI({}, as(secret)), "CREDENTIALS_INVALID");
  }
  const { names: granted } = await access.listAccess({});
  assert.deepEqual(
    Object.fromEntries(granted.map(({ name, grants }) => [name, textOf(grants)])),
    names,
  );
}

/** In the form of {@link ReleasedAccess}, without the `delete` that an old grant of `produce` gains. */
function textOf(grants: readonly Grant[]): string[] {
  const wordOf = (action: Action) => ActionSchema.value[action]?.localName.toLowerCase();
  const wordsOf = ({ actions }: Grant) =>
    actions
      .map(wordOf)
      .join(",")
      .replace(/^(produce.*),delete$/, "$1");
  return grants.map((grant) => `${wordsOf(grant)} ${grant.topic}`);
}

async function compareTopic({ log, topics }: Clients, wanted: ReleasedTopic): Promise<void> {
  const { name, id, createTime, settings, firstOffset = 0, since = [] } = wanted;
  const { topic, status } = await topics.getTopic({ topic: name });
  assert.ok(topic?.settings !== undefined);
  assert.equal(topic.id, id, name);
  assert.equal(microsecondsOfTimestamp(topic.createTime), microsecondsOf(createTime), name);
  assert.deepEqual(toJson(TopicSettingsSchema, topic.settings), settings, name);
  assert.equal(status?.firstOffset, BigInt(firstOffset), name);
  assert.equal(status.nextOffset, BigInt(nextOffsetOf(wanted)), name);
  for (const [time, offset] of since) {
    const start = { case: "appendTimeUnixUs", value: BigInt(microsecondsOf(time)) } as const;
    const { records, resumeOffset } = await log.consume({ topic: name, start, maxRecords: 1 });
    assert.equal(records[0]?.offset ?? resumeOffset, BigInt(offset), time);
  }
}

/** A record in one comparable form; bytes are in hex. */
interface PlainRecord {
  readonly offset: bigint;
  readonly appendTimeUnixUs: bigint;
  readonly key: string;
  readonly value: string;
  readonly headers: readonly string[];
  readonly clientTimeUnixUs: bigint | undefined;
  readonly deletion: boolean;
}

async function readAll(
  { log }: Clients,
  { name: topic, firstOffset = 0 }: ReleasedTopic,
): Promise<PlainRecord[]> {
  const records: PlainRecord[] = [];
  let offset = BigInt(firstOffset);
  let cleanOffset = 0n;
  for (;;) {
    const start = { case: "offset", value: offset } as const;
    const page = await log.consume({ topic, start, cleanOffset });
    records.push(...page.records.map(plain));
    ({ resumeOffset: offset, cleanOffset } = page);
    if (offset === page.highWatermark) return records;
  }
}

function plain({ offset, appendTimeUnixUs, record }: ConsumedRecord): PlainRecord {
  assert.ok(record !== undefined);
  const { key, value, headers, clientTimeUnixUs, deletion } = record;
  return {
    ...{ offset, appendTimeUnixUs, clientTimeUnixUs, deletion },
    ...{ key: hex(key), value: hex(value) },
    headers: headers.map((header) => `${header.name}=${hex(header.value)}`),
  };
}

function wantedOf({ firstOffset = 0, batches }: ReleasedTopic): PlainRecord[] {
  const wanted: PlainRecord[] = [];
  let next = firstOffset;
  for (const { at, from = next, records } of batches) {
    for (const [index, record] of records.entries()) {
      const { key = "", value, headers = [], clientTimeUnixUs, deletion } = fieldsOf(record);
      wanted.push({
        offset: BigInt(from + index),
        appendTimeUnixUs: BigInt(microsecondsOf(at)),
        clientTimeUnixUs,
        ...{ key: hex(key), value: hex(value) },
        headers: headers.map(([name, text]) => `${name}=${hex(text)}`),
        deletion: deletion === true,
      });
    }
    next = from + records.length;
  }
  return wanted;
}

/** Compaction never removes the last record. */
function nextOffsetOf(topic: ReleasedTopic): number {
  const last = wantedOf(topic).at(-1);
  return last === undefined ? (topic.firstOffset ?? 0) : Number(last.offset) + 1;
}

function fieldsOf(record: ReleasedRecord): Exclude<ReleasedRecord, string> {
  return typeof record === "string" ? { value: record } : record;
}

async function make({ log }: Clients, directory: ReleasedFolder, attempt: Attempt): Promise<void> {
  const { topic, values, producer, fencingToken, fencingScope = "", outcome } = attempt;
  const { expectedNextOffset, unchanged } = attempt;
  const [unchangedSince, ...keys] = unchanged ?? [];
  const call = log.produce({
    ...{ topic, records: values.map((value) => ({ value: UTF8.encode(value) })) },
    ...(producer !== undefined && {
      producer: { id: producer[0], epoch: producer[1], sequence: producer[2] },
    }),
    ...(fencingToken !== undefined && { fencingToken, fencingScope }),
    ...(expectedNextOffset !== undefined && { expectedNextOffset }),
    ...(unchangedSince !== undefined && {
      topicId: directory.topics.find(({ name }) => name === topic)?.id ?? 0n,
      ...{ unchangedKeys: keys.map((key) => UTF8.encode(key)), unchangedSince },
    }),
  });
  if (typeof outcome === "string") {
    await failsWith(call, outcome);
    return;
  }
  const { firstOffset, lastOffset, duplicate, appendTimeUnixUs } = await call;
  const { duplicateOf } = outcome;
  assert.deepEqual(
    { firstOffset, lastOffset, duplicate },
    {
      firstOffset: outcome.firstOffset,
      lastOffset: outcome.firstOffset + BigInt(values.length - 1),
      duplicate: duplicateOf !== undefined,
    },
  );
  if (duplicateOf === undefined) return;
  assert.equal(appendTimeUnixUs, BigInt(microsecondsOf(duplicateOf)));
}

function hex(value: string | Uint8Array): string {
  return Buffer.from(value).toString("hex");
}
