import assert from "node:assert/strict";
import type { Log, LogRecord } from "proglog";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { ReadConsistency } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import { findDifference, isSame, latestByKey } from "../compare.ts";
import { describe, type Entry, fromClient, fromWire, type TopicHistory } from "../history.ts";
import { LEFT_TOMBSTONE_MISSED } from "../keys/counts.ts";
import { findOverdue, lastOf } from "../keys/deadlines.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** Reads topics from the start, from an offset or a cursor, by key and as they grow, and compares them with their histories. */
export const READERS: Feature = {
  counts: [
    ...[
      "read from the start",
      "read with compacted gaps",
      "read after retention",
      "read resumed at an offset",
    ],
    ...[
      "read refused with DELETIONS_MISSED",
      "restored topic refused with DELETIONS_MISSED",
      LEFT_TOMBSTONE_MISSED,
      "latest values read",
      "record followed",
    ],
    ...[
      "read of one key",
      "merged read",
      "record merged by the server",
      "merged read resumed from a cursor",
      "read of one partition",
    ],
    ...["record of a partition followed", "latest values searched in all partitions"],
  ],
  create(world) {
    const host = world.cluster.addHost("reader");
    const log = host.connect(world.cluster.administratorToken);
    const services = host.services(world.cluster.administratorToken);
    const checks = [
      (topic: TopicHistory) => readAll(world, log, services, topic.siblings, {}),
      (topic: TopicHistory) =>
        world.chance(0.5)
          ? readAll(world, log, services, topic.siblings, { key: world.pick(world.keys) })
          : readAll(world, log, services, [topic], { partition: topic.partition ?? 0 }),
      (topic: TopicHistory) => readLatest(world, log, topic),
      // Only some offsets show a missing tombstone, so this check runs more often.
      ...Array.from({ length: 3 }, () => (topic: TopicHistory) => resume(world, services, topic)),
    ];
    return {
      async run() {
        for (const name of new Set(RECORD_TOPICS)) void follow(world, log, name);
        await world.repeat(200, 1_500, async () => {
          const { usable } = world.witness;
          if (usable.length > 0) await world.pick(checks)(world.pick(usable));
        });
      },
      async inspect(topic) {
        // The first check covers all partitions.
        for (const check of checks.slice(topic.isFirst ? 0 : 1)) {
          if (world.isEnding) await world.insist(`read ${topic}`, () => check(topic));
          else await check(topic);
        }
      },
    };
  },
};

const UNSTABLE = "the topic has changed during the read";

interface Selection {
  readonly key?: string;
  readonly partition?: number;
}

/**
 * Reads from the start. Now and then it stops, and begins another read at the cursor of the last record. Each of these
 * reads uses either the library or one call of Consume or ConsumeStream.
 * This and the next three return why the read could not be judged.
 * @param topics the partitions that the selection covers
 */
async function readAll(
  world: ActorContext,
  log: Log,
  services: ServerConnection,
  topics: readonly TopicHistory[],
  selection: Selection,
): Promise<string | undefined> {
  const { name, partitionCount } = topics[0]?.whole ?? assert.fail();
  const { key } = selection;
  const keys = key === undefined ? undefined : [key];
  const moments = topics.map((topic) => ({
    firstOffset: topic.now.firstOffset,
    committedEnd: topic.committedEnd(keys),
    defaultEnd: topic.defaultEnd(keys),
  }));
  /** The consistency of the last call determines how far the read must get. */
  let isLinearizable = true;
  const read: { readonly partition: number | undefined; readonly entry: Entry }[] = [];
  let stopCount = 0;
  const consumeFrom = async (from: string): Promise<void> => {
    const isStream = world.chance(0.3);
    isLinearizable = isStream || world.chance(0.5);
    const request = {
      topic: selection.partition === undefined ? name : (topics[0]?.name ?? ""),
      key: Buffer.from(key ?? ""),
      cursor: from === "start" ? "" : from,
      consistency: isLinearizable ? ReadConsistency.LINEARIZABLE : ReadConsistency.UNSPECIFIED,
    };
    const responses = isStream
      ? services.log.consumeStream(request)
      : [await services.log.consume({ ...request, maxRecords: world.pick([20, 1_000]) })];
    let cursor = "";
    let partition: number | undefined;
    for await (const response of responses) {
      partition ??= response.partition;
      for (const one of response.records) {
        const entry = fromWire(one.offset, one.appendTimeUnixUs, one.record);
        read.push({ partition: one.partition ?? partition, entry });
        if (one.partition !== undefined) world.count("record merged by the server");
      }
      if (response.atEnd) return;
      ({ cursor } = response);
    }
    await readFrom(cursor);
  };
  const readFrom = async (from: string): Promise<void> => {
    if (world.chance(0.4)) return await consumeFrom(from);
    isLinearizable = true;
    let cursor: string | undefined;
    for await (const record of log.topic(name).read({ ...selection, from })) {
      read.push({ partition: record.partition, entry: fromClient(record) });
      if (stopCount === 2 || !world.chance(0.1)) continue;
      cursor = record.cursor;
      stopCount += 1;
      break;
    }
    if (cursor !== undefined) await readFrom(cursor);
  };
  const result = await world.whileStable(topics, () => world.attempt(() => readFrom("start")));
  if (result === undefined || result.failure) return result?.failure.message ?? UNSTABLE;
  const stray = read.find((one) => !topics.some(({ partition }) => partition === one.partition));
  if (stray !== undefined)
    world.report(`A read of [${topics}] has a record of partition ${stray.partition}`);
  for (const [at, topic] of topics.entries()) {
    const { firstOffset, committedEnd, defaultEnd } = moments[at] ?? assert.fail();
    const nextOffset = isLinearizable ? committedEnd : defaultEnd;
    const records = read.flatMap(({ partition, entry }) =>
      partition === topic.partition ? [entry] : [],
    );
    const endOffset = Math.max(nextOffset, (records.at(-1)?.offset ?? -1) + 1);
    const range = { firstOffset, endOffset, compactedTo: topic.now.nextOffset, key };
    const difference = findDifference(topic, records, range);
    if (difference !== undefined)
      world.report(`A read of ${topic} with ${JSON.stringify(selection)} is wrong: ${difference}`);
    if (key !== undefined) continue;
    if (records.length > 0) world.count("read from the start");
    if (records.length < endOffset - firstOffset) world.count("read with compacted gaps");
    if (topic.retentionMs > 0 && firstOffset > topic.trimmedTo) world.count("read after retention");
  }
  if (read.length === 0 || partitionCount === 1) return undefined;
  if (key !== undefined) world.count("read of one key");
  else if (topics.length === 1) world.count("read of one partition");
  else world.count(stopCount > 0 ? "merged read resumed from a cursor" : "merged read");
  return undefined;
}

/** In a topic that is partitioned by client, the latest record of a key may be in any partition. */
async function searchLatest(
  world: ActorContext,
  log: Log,
  { siblings, whole }: TopicHistory,
): Promise<string | undefined> {
  const key = world.pick(world.keys);
  const ofKey = (topic: TopicHistory) =>
    topic.between(topic.now.firstOffset, topic.now.nextOffset).filter((one) => one.key === key);
  const before = siblings.flatMap((topic) => ofKey(topic).map((entry) => ({ topic, entry })));
  const result = await world.whileStable(siblings, () =>
    world.attempt(() => log.topic(whole.name).latest([key])),
  );
  if (result?.value === undefined) return result?.failure.message ?? UNSTABLE;
  const [record] = result.value;
  const holder = siblings.find(({ partition }) => partition === record?.partition);
  const found = record && holder && ofKey(holder).find((one) => isSame(fromClient(record), one));
  const isGone = (topic: TopicHistory, entry: Entry) =>
    topic.mayHaveLeft(lastOf(topic, key, topic.leftToMax) ?? entry) &&
    entry.offset < topic.leftToMax;
  // An expiry ends the key only in its own partition.
  const hasExpired = (topic: TopicHistory, entry: Entry) =>
    found !== undefined &&
    topic !== holder &&
    ofKey(topic).some(({ cause, offset }) => cause === "expiry" && offset >= entry.offset);
  const newer = before.find(
    ({ topic, entry }) =>
      entry.timeUs > (found?.timeUs ?? 0) && !isGone(topic, entry) && !hasExpired(topic, entry),
  )?.entry;
  if (newer !== undefined || (record !== undefined && found === undefined)) {
    const got = record && describe(fromClient(record));
    world.report(
      `The latest record of key ${key} in ${whole.name} is ${got}, expected ${newer && describe(newer)}`,
    );
  } else if (found !== undefined) world.count("latest values searched in all partitions");
  return undefined;
}

async function readLatest(
  world: ActorContext,
  log: Log,
  topic: TopicHistory,
): Promise<string | undefined> {
  if (!topic.whole.isByKey) return await searchLatest(world, log, topic);
  const keys = world.keys.filter((key) => topic.mayHold(key));
  if (keys.length === 0) return undefined;
  const [{ firstOffset }, nextOffset] = [topic.now, topic.committedEnd(keys)];
  const sinceUs = world.nowUs;
  const result = await world.whileStable([topic], () =>
    world.attempt(() => log.topic(topic.whole.name).latest(keys)),
  );
  if (result?.value === undefined) return result?.failure.message ?? UNSTABLE;
  const records = result.value.map((record) => record && fromClient(record));
  const overdue = findOverdue(topic, records, sinceUs);
  if (overdue !== undefined) world.report(`A look-up in ${topic} ${overdue}`);
  // All keys are read at one moment during the call.
  for (let end = nextOffset; end <= topic.now.nextOffset; end += 1) {
    const latest = latestByKey(topic.between(firstOffset, end));
    const fits = (record: Entry | undefined, at: number) => {
      const expected = latest.get(keys[at] ?? "");
      if (record !== undefined) return isSame(record, expected);
      return expected === undefined || topic.mayHaveLeft(expected);
    };
    if (!records.every(fits)) continue;
    if (latest.size > 0) world.count("latest values read");
    return undefined;
  }
  const got = records.flatMap((record) => (record ? [describe(record)] : [])).join(", ");
  world.report(
    `The latest records of ${topic} are those of no moment since offset ${nextOffset}: ${got}`,
  );
  return undefined;
}

/** A reader has the records below a random offset and continues there. It catches up correctly, or is refused. */
async function resume(
  world: ActorContext,
  { log }: ServerConnection,
  topic: TopicHistory,
): Promise<string | undefined> {
  const { firstOffset: heldFrom, nextOffset } = topic.now;
  const firstOffset = world.integer(heldFrom, nextOffset);
  const records: Entry[] = [];
  let [endOffset, cleanOffset] = [firstOffset, 0n];
  const result = await world.whileStable([topic], () =>
    world.attempt(async () => {
      do {
        const response = await log.consume({
          topic: topic.name,
          topicId: BigInt(topic.id),
          cleanOffset,
          maxRecords: world.pick([20, 1_000]),
          consistency: ReadConsistency.LINEARIZABLE,
          start: { case: "offset", value: BigInt(endOffset) },
        });
        for (const one of response.records)
          records.push(fromWire(one.offset, one.appendTimeUnixUs, one.record));
        [endOffset, cleanOffset] = [Number(response.resumeOffset), response.cleanOffset];
      } while (endOffset < nextOffset);
    }),
  );
  if (result === undefined) return UNSTABLE;
  if (result.failure?.reason === "DELETIONS_MISSED" && !topic.isCompacted && topic.leftToMax > 0) {
    world.count(LEFT_TOMBSTONE_MISSED);
    return undefined;
  }
  if (result.failure?.reason === "DELETIONS_MISSED" && topic.isCompacted) {
    const isRestored = firstOffset < (topic.moments[0]?.nextOffset ?? 0);
    world.count(
      isRestored
        ? "restored topic refused with DELETIONS_MISSED"
        : "read refused with DELETIONS_MISSED",
    );
    return undefined;
  }
  if (result.failure !== undefined) return result.failure.message;
  const range = { heldFrom, firstOffset, endOffset, compactedTo: topic.now.nextOffset };
  const difference = findDifference(topic, records, range);
  if (difference !== undefined)
    world.report(`A read of ${topic} from offset ${firstOffset} is wrong: ${difference}`);
  if (records.length > 0) world.count("read resumed at an offset");
  return undefined;
}

/**
 * A topic that a follower may be reading, with its next offset in each partition. Until a partition has yielded a record,
 * that is only an upper bound.
 */
type Candidate = Map<TopicHistory, { readonly offset: number; readonly isExact: boolean }>;

/**
 * One loop yields the records of one topic, in order and without a gap in each partition. Now and then it continues with
 * a new read from its cursor. When it fails, another begins at the end.
 */
async function follow(world: ActorContext, log: Log, name: string): Promise<void> {
  await world.repeat(100, 1_000, async () => {
    let candidates: Candidate[] | undefined;
    const sinceUs = world.nowUs;
    const check = (record: LogRecord) => {
      // The read has begun by the time of its first record.
      const before =
        candidates ??
        world.witness
          .named(name, sinceUs)
          .filter(({ isFirst }) => isFirst)
          .map(
            ({ siblings }) =>
              new Map(siblings.map((one) => [one, { offset: endBoundOf(one), isExact: false }])),
          );
      const differences = before.map((candidate) => advance(candidate, record));
      candidates = before.filter((_, at) => differences[at] === undefined);
      if (candidates.length === 0)
        world.report(`Following ${name} is wrong: ${differences.join("; ")}`);
      world.count(
        record.partition === undefined ? "record followed" : "record of a partition followed",
      );
    };
    await world.attempt(async () => {
      for (let from = "end", isStopped = true; isStopped;) {
        isStopped = false;
        for await (const record of log.topic(name).read({ from, follow: true })) {
          check(record);
          isStopped = world.chance(0.03);
          if (!isStopped) continue;
          from = record.cursor;
          break;
        }
        await world.sleep(0, 500);
      }
    });
  });
}

/** A read from the end of a partition that is being restored begins at its restored end, which is not known yet. */
function endBoundOf({ isRestoring, now }: TopicHistory): number {
  return isRestoring ? Number.POSITIVE_INFINITY : now.nextOffset;
}

/** Moves a follower's position behind a record. @returns why the record cannot be the next one of this topic */
function advance(candidate: Candidate, record: LogRecord): string | undefined {
  const found = [...candidate].find(([{ partition }]) => partition === record.partition);
  if (found === undefined) return `there is no partition ${record.partition}`;
  const [topic, { offset, isExact }] = found;
  const entry = fromClient(record);
  const endOffset = entry.offset + 1;
  candidate.set(topic, { offset: endOffset, isExact: true });
  const firstOffset = isExact ? offset : Math.min(offset, entry.offset);
  const range = { firstOffset, endOffset, compactedTo: topic.now.nextOffset };
  const difference = findDifference(topic, [entry], range);
  return difference && `${topic}: ${difference}`;
}
