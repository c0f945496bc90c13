import type { ServerConnection } from "../../../../src/cli/server-connection.ts";
import type { ProduceResponse } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import type { ActorContext } from "./actor-context.ts";
import { topicsBeingCreated } from "./boundaries/start.ts";
import type { TopicHistory } from "./history.ts";
import type { Sent } from "./ledger.ts";

const seconds = (count: number) => ({ seconds: BigInt(count) });

/** Small segments, so that a few records fill several. */
const SEGMENTS = { maxSegmentRecords: 16 };

const COMPACTED = {
  compaction: true,
  conflictWindowRecords: 4,
  compactionMaxLag: seconds(2),
  deletionRetention: seconds(1),
};

/** The topics that applications use, with their settings. Each is created again or restored after it was deleted. */
const STANDING = {
  orders: { ...SEGMENTS, stampWriter: true },
  accounts: { ...SEGMENTS, ...COMPACTED },
  events: { ...SEGMENTS, retentionAge: seconds(8) },
  chats: SEGMENTS,
};

/** Each creation picks one, so clients see the count of a name change. */
const PARTITION_COUNTS = [1, 1, 2, 3];

/** The only topic that may be partitioned by client. The others have users that rely on the routing of keys. */
export const BY_CLIENT_TOPIC = "events";

export const STANDING_TOPICS = Object.keys(STANDING);
/** Those that get records from producers, with more weight on the compacted one. */
export const RECORD_TOPICS = ["orders", "accounts", "accounts", "events"];
export const STREAM_TOPIC = "chats";

export const KEYS = ["a", "b", "c", "d", "e", "f", "g", "h"];

/** Registers up to `countMax` records, most with a key and some of those as tombstones. */
export function newRecords(
  world: ActorContext,
  topic: string,
  countMax: number,
  keys = world.keys,
  tombstonePart = 0.25,
): Sent[] {
  return Array.from({ length: world.integer(1, countMax) }, () => {
    const key = world.chance(0.1) ? "" : world.pick(keys);
    return world.ledger.add(topic, key, key !== "" && world.chance(tombstonePart));
  });
}

/**
 * Chooses the name for an atomic request, which is the topic's or a partition's, and the keys that it may use. They belong
 * to one partition, except now and then.
 */
export function pickTarget(
  world: ActorContext,
  topic: string,
): { address: string; keys: readonly string[] } {
  const candidates = world.witness
    .usableNamed(topic)
    .filter((one) => world.keys.some((key) => one.mayHold(key)));
  if (candidates.length === 0) return { address: topic, keys: world.keys };
  const one = world.pick(candidates);
  return {
    address: !one.whole.isByKey || world.chance(0.3) ? one.name : topic,
    keys: world.chance(0.15) ? world.keys : world.keys.filter((key) => one.mayHold(key)),
  };
}

/** Creates a topic unless it exists. @param like the standing topic whose settings it gets */
export async function createTopic(
  world: ActorContext,
  { topics }: ServerConnection,
  topic: string,
  like = topic,
): Promise<void> {
  const partitions = world.pick(PARTITION_COUNTS);
  const isByClient = topic === BY_CLIENT_TOPIC && partitions > 1 && world.chance(0.6);
  // Only a cluster that began at the current feature level has compression.
  const showsAppendTime = like === "accounts";
  const kafkaConfigs = showsAppendTime ? ["message.timestamp.type=LogAppendTime"] : [];
  const settings = {
    ...STANDING[like as keyof typeof STANDING],
    ...(world.drawKeySettings && {
      ...world.drawKeySettings(),
      compactionMaxLag: seconds(2),
      deletionRetention: seconds(1),
    }),
    ...(world.chance(0.5) && { compression: true }),
    ...(partitions > 1 && { partitions }),
    ...(isByClient && { partitioning: Partitioning.CLIENT }),
  };
  topicsBeingCreated.add(topic);
  await world.insist(`create topic ${topic}`, async () => {
    const { failure } = await world.attempt(() =>
      topics.createTopic({ topic, settings, kafkaConfigs }),
    );
    return failure?.reason === "TOPIC_EXISTS" ? undefined : failure?.message;
  });
  topicsBeingCreated.delete(topic);
}

/** Deletes the topic with all of its partitions. */
export async function deleteTopic(
  world: ActorContext,
  { topics }: ServerConnection,
  topic: TopicHistory,
): Promise<void> {
  const request = { topic: topic.whole.name, topicId: BigInt(topic.whole.id) };
  for (const one of topic.siblings) one.deletingUs = Math.min(one.deletingUs, world.nowUs);
  await world.insist(`delete ${topic}`, async () => {
    const { failure } = await world.attempt(() => topics.deleteTopic(request));
    return failure?.reason === "TOPIC_NOT_FOUND" ? undefined : failure?.message;
  });
  for (const one of topic.siblings) one.deletedUs = world.nowUs;
  world.trace(`deleted ${topic}`);
}

/** Deletes copies and unfinished restores, and creates the standing topics that are missing. */
export async function tidyTopics(world: ActorContext, admin: ServerConnection): Promise<void> {
  for (const topic of world.witness.topics) {
    const isStanding = STANDING_TOPICS.includes(topic.whole.name) && !topic.isRestoring;
    if (topic.isDeleted || isStanding || topic.name === "default") continue;
    await deleteTopic(world, admin, topic);
  }
  const names = world.witness.usable.map(({ whole }) => whole.name);
  for (const name of STANDING_TOPICS)
    if (!names.includes(name)) await createTopic(world, admin, name);
}

/** The offset and the partition of a record of a batch in which none repeats an ID. */
export function positionIn(response: ProduceResponse, index: number): [number, number | undefined] {
  const own = response.records[index];
  if (own !== undefined) return [Number(own.offset), own.partition];
  return [Number(response.firstOffset) + index, response.partition];
}
