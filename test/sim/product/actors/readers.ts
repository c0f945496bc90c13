import type { Log } from "proglog";
import type { ServerConnection } from "../../../../src/cli/server-connection.ts";
import { ReadConsistency } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { collect } from "../collect.ts";
import { findDifference, isSame, latestByKey } from "../compare.ts";
import { describe, type Entry, fromClient, fromWire, type TopicHistory } from "../history.ts";
import { KEYS, RECORD_TOPICS } from "../topics.ts";
import type { Feature, World } from "../world.ts";

/** Reads topics from the start, from an offset, by key and as they grow, and compares them with their histories. */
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
      "latest values read",
      "record followed",
    ],
  ],
  create(world) {
    const host = world.cluster.addHost("reader");
    const log = host.connect(world.cluster.administratorToken);
    const services = host.services(world.cluster.administratorToken);
    const checks = [
      (topic: TopicHistory) => readAll(world, log, topic),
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
        for (const check of checks) {
          if (world.isEnding) await world.insist(`read ${topic}`, () => check(topic));
          else await check(topic);
        }
      },
    };
  },
};

const UNSTABLE = "the topic has changed during the read";

/** This and the next two return why the read could not be judged. */
async function readAll(world: World, log: Log, topic: TopicHistory): Promise<string | undefined> {
  const { firstOffset, nextOffset } = topic.now;
  const result = await world.whileStable(topic, () =>
    world.attempt(() => collect(log.topic(topic.name).read())),
  );
  if (result?.value === undefined) return result?.failure.message ?? UNSTABLE;
  const records = result.value.map(fromClient);
  const endOffset = Math.max(nextOffset, (records.at(-1)?.offset ?? -1) + 1);
  const range = { firstOffset, endOffset, compactedTo: topic.now.nextOffset };
  const difference = findDifference(topic, records, range);
  if (difference !== undefined) world.report(`A read of ${topic} is wrong: ${difference}`);
  if (records.length > 0) world.count("read from the start");
  if (records.length < endOffset - firstOffset) world.count("read with compacted gaps");
  if (topic.retentionMs > 0 && firstOffset > topic.trimmedTo) world.count("read after retention");
  return undefined;
}

async function readLatest(
  world: World,
  log: Log,
  topic: TopicHistory,
): Promise<string | undefined> {
  const { firstOffset, nextOffset } = topic.now;
  const result = await world.whileStable(topic, () =>
    world.attempt(() => log.topic(topic.name).latest(KEYS)),
  );
  if (result?.value === undefined) return result?.failure.message ?? UNSTABLE;
  const records = result.value.map((record) => record && fromClient(record));
  // All keys are read at one moment during the call.
  for (let end = nextOffset; end <= topic.now.nextOffset; end += 1) {
    const latest = latestByKey(topic.between(firstOffset, end));
    const fits = (record: Entry | undefined, at: number) => {
      const expected = latest.get(KEYS[at] ?? "");
      if (record !== undefined) return isSame(record, expected);
      return expected === undefined || (expected.isDeletion && topic.isCompacted);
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
  world: World,
  { log }: ServerConnection,
  topic: TopicHistory,
): Promise<string | undefined> {
  const { firstOffset: heldFrom, nextOffset } = topic.now;
  const firstOffset = world.integer(heldFrom, nextOffset);
  const records: Entry[] = [];
  let [endOffset, cleanOffset] = [firstOffset, 0n];
  const result = await world.whileStable(topic, () =>
    world.attempt(async () => {
      do {
        const response = await log.consume({
          ...{ topic: topic.name, topicId: BigInt(topic.id), cleanOffset },
          ...{ maxRecords: world.pick([20, 1_000]), consistency: ReadConsistency.LINEARIZABLE },
          start: { case: "offset", value: BigInt(endOffset) },
        });
        for (const one of response.records)
          records.push(fromWire(one.offset, one.appendTimeUnixUs, one.record));
        [endOffset, cleanOffset] = [Number(response.resumeOffset), response.cleanOffset];
      } while (endOffset < nextOffset);
    }),
  );
  if (result === undefined) return UNSTABLE;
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

/** One loop yields the records of one topic, in order and without a gap. When it fails, another begins at the end. */
async function follow(world: World, log: Log, name: string): Promise<void> {
  await world.repeat(100, 1_000, async () => {
    let topics: TopicHistory[] | undefined;
    let last: Entry | undefined;
    const sinceUs = world.nowUs;
    await world.attempt(async () => {
      for await (const record of log.topic(name).read({ from: "end", follow: true })) {
        const entry = fromClient(record);
        const range = {
          firstOffset: (last?.offset ?? entry.offset - 1) + 1,
          endOffset: entry.offset + 1,
        };
        const differenceIn = (topic: TopicHistory) =>
          findDifference(topic, [entry], { ...range, compactedTo: topic.now.nextOffset });
        const before = topics ?? world.witness.named(name, sinceUs);
        topics = before.filter((topic) => differenceIn(topic) === undefined);
        if (topics.length === 0)
          world.report(`Following ${name} is wrong: ${before.map(differenceIn).join("; ")}`);
        if (topics.length === 0) return;
        last = entry;
        world.count("record followed");
      }
    });
  });
}
