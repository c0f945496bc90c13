import { CommandError, EXIT, UsageError } from "../base/command-errors.ts";
import { forEachOf } from "../base/for-each.ts";
import {
  allPartitions,
  PARTITION_COUNT_MAX,
  parsePartitionName,
  partitionName,
} from "../base/partitions.ts";
import { integer } from "../base/setting-types.ts";
import { layoutOf, type PartitionLayout } from "../client-core/partitioned-reader.ts";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import {
  type GetTopicResponse,
  Partitioning,
  type Topic,
} from "../gen/proglog/v1/topic_service_pb.ts";
import { failureOf } from "./client/failure.ts";
import type { CommandInput } from "./command.ts";
import { itemsOf, type ServerConnection } from "./server-connection.ts";

/* How commands find out that a topic is partitioned, and how they select and name its partitions. */

const PARTITION = integer({ min: 0, max: PARTITION_COUNT_MAX - 1 });

/** The longest wait for partitions without a leader, where a command can report them and continue. */
const PARTITIONS_MS = 5_000;

/** Partitions that are asked at the same time. */
export const CALLS_AT_ONCE = 32;

/** A topic with several partitions. */
export interface Layout extends PartitionLayout {
  readonly topic: string;
}

interface TopicRequest {
  readonly topic: string;
  readonly consistency?: ReadConsistency;
}

/** What the error PARTITION_REQUIRED says about its topic. @throws any other error */
export function layoutIn(thrown: unknown): Layout {
  const { reason, metadata } = failureOf(thrown);
  if (reason !== "PARTITION_REQUIRED") throw thrown;
  return { topic: metadata["topic"] ?? "", ...layoutOf(metadata) };
}

/** The topic and the partition that a command names, with `--partition 3` or as `events~3`. @throws {UsageError} */
export function readPartition(
  input: CommandInput,
  name: string,
): { readonly topic: string; readonly partition: number | undefined } {
  const partition = input.read("partition", PARTITION);
  const named = parsePartitionName(name);
  if (named === undefined) return { topic: name, partition };
  if (partition === undefined || partition === named.partition) return named;
  throw new UsageError(`Cannot use --partition ${partition} with ${name}: specify only one`);
}

/** @param layout undefined for a topic with one partition @throws {CommandError} if the partition does not exist */
export function checkPartition(
  topic: string,
  layout: Pick<Layout, "partitionCount"> | undefined,
  partition: number | undefined,
): void {
  const count = layout?.partitionCount ?? 1;
  if (partition === undefined || partition < count) return;
  const has = count === 1 ? "only partition 0" : `partitions 0 to ${count - 1}`;
  throw new CommandError(`Cannot use partition ${partition} of topic ${topic}: it has ${has}`, {
    exitCode: EXIT.notFound,
  });
}

function layoutOfTopic({ id, name, settings }: Topic): Layout | undefined {
  const { partitions: partitionCount = 1, partitioning } = settings ?? {};
  if (partitionCount === 1 || parsePartitionName(name) !== undefined) return undefined;
  return {
    topic: name,
    topicId: Number(id),
    partitionCount,
    isByKey: partitioning !== Partitioning.CLIENT,
  };
}

/** Unlike GetTopic, ListTopics waits for no partition. @returns undefined unless it shows the topic as partitioned */
async function findListedLayout(
  { topics, callOptions }: ServerConnection,
  topic: string,
  timeoutMs = callOptions.timeoutMs,
): Promise<Layout | undefined> {
  if (parsePartitionName(topic) !== undefined) return undefined;
  const listed = await topics
    .listTopics({ namePrefix: topic, pageSize: 1 }, { ...callOptions, timeoutMs })
    .catch((thrown: unknown) => {
      if (failureOf(thrown).isRetryable) throw thrown;
      // GetTopic explains the same refusal with the topic's name.
      return undefined;
    });
  const [first] = listed?.topics ?? [];
  return first?.name === topic ? layoutOfTopic(first) : undefined;
}

/** The layout of a partitioned topic, or the settings and the status of another one. */
export async function findTopic(
  server: ServerConnection,
  request: TopicRequest,
): Promise<GetTopicResponse | Layout> {
  const listed = await findListedLayout(server, request.topic);
  if (listed !== undefined) return listed;
  const found = await server.topics.getTopic(request);
  return (found.topic && layoutOfTopic(found.topic)) ?? found;
}

/** The name by which requests address a partition, which for a topic with one partition is its own. */
export async function addressOf(
  server: ServerConnection,
  topic: string,
  partition: number | undefined,
): Promise<string> {
  if (partition === undefined) return topic;
  const request = { topic, consistency: ReadConsistency.COMMITTED };
  const found = await findTopic(server, request);
  const layout = "partitionCount" in found ? found : undefined;
  checkPartition(topic, layout, partition);
  return layout === undefined ? topic : partitionName(topic, partition);
}

/** GetTopic for a topic with any number of partitions. Only the call for a partitioned one has a shorter deadline. */
export async function getTopic(
  server: ServerConnection,
  request: TopicRequest,
  timeoutMs = server.callOptions.timeoutMs,
): Promise<GetTopicResponse> {
  const isPartitioned = (await findListedLayout(server, request.topic, timeoutMs)) !== undefined;
  const options = isPartitioned
    ? partitionsOptions(server, timeoutMs)
    : { ...server.callOptions, timeoutMs };
  return await server.topics.getTopic(request, options);
}

/** The consumer groups of a topic with any number of partitions. */
export async function listGroups(server: ServerConnection, topic: string): Promise<Group[]> {
  const options = partitionsOptions(server);
  return await itemsOf("groups", (page) =>
    server.groups.listGroups({ topic, includeActivity: true, ...page }, options),
  );
}

/** The server waits for the leaders of partitions until the deadline, and then reports the others. */
function partitionsOptions({ callOptions }: ServerConnection, timeoutMs = callOptions.timeoutMs) {
  return { ...callOptions, timeoutMs: Math.min(timeoutMs || PARTITIONS_MS, PARTITIONS_MS) };
}

/** Calls `work` for every partition, for several at a time. After an error it begins no more. */
export async function forEachPartition(
  partitionCount: number,
  work: (partition: number) => Promise<void>,
): Promise<void> {
  await forEachOf(allPartitions(partitionCount), CALLS_AT_ONCE, work);
}
