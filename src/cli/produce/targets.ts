import { CommandError, EXIT } from "../../base/command-errors.ts";
import { allPartitions, partitionName, partitionOfKey } from "../../base/partitions.ts";
import type { Failure } from "../../client-core/failure.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import type { UnchangedKeys } from "../../client-core/produce-request.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import type { GetTopicResponse, Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { ENVELOPE_BYTES_MAX } from "../../storage/frame.ts";
import { failureOf } from "../client/failure.ts";
import type { WriteTarget } from "../client/pipelined-writer.ts";
import { newProducerId, openProducer } from "../client/producers.ts";
import { printKey } from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { checkPartition, findTopic, type Layout } from "../partitions.ts";
import { lossReport, type ServerConnection } from "../server-connection.ts";
import { GrowingWriter } from "./growing-writer.ts";
import { describeAppended } from "./reports.ts";
import type { BatchLimits } from "./topic-writer.ts";

/** How long `produce` waits to learn the settings and the leaders of partitions, which it can do without. */
const PARTITIONS_MS = 2_000;

/**
 * The time limit of the first attempt to open a partition's producer. It doubles up to `--timeout`, so that a partition
 * without a leader is named early, and a slow one still succeeds.
 */
const OPEN_MS_MIN = 5_000;

/** What the flags of `produce` say about where and how it appends. */
export interface TargetFlags {
  readonly topic: string;
  readonly partition: number | undefined;
  /** The key of all records; empty if they have none, or each has its own. */
  readonly key: Uint8Array;
  readonly limits: BatchLimits;
  /** The user has chosen those limits, and may rely on the batches. */
  readonly hasLimits: boolean;
  /** How long to try again. */
  readonly retryMs: number;
  readonly producerId: string | undefined;
  readonly unchanged: UnchangedKeys | undefined;
  /** Whether the rest of the input goes to a topic that replaces this one. */
  readonly followsReplacement: boolean;
}

/** An existing topic, and the writer that appends to it. */
export interface Target {
  readonly writer: GrowingWriter;
  /** As it was at the start. Undefined if no replica has responded. */
  readonly found: Topic | undefined;
  /** Largest encoded record that the topic takes. */
  readonly recordBytesMax: number;
  hasProducer(): boolean;
  /**
   * Asks for the topic again before a record is refused, because it may have been changed or replaced.
   * @returns the present {@link recordBytesMax}
   * @throws {CommandError} if the rest of the input cannot go to the topic that now has this name
   */
  refresh(): Promise<number>;
  /** Says what has been appended so far. */
  describe(): string;
}

/** Finds the topic, so that a wrong name fails before anything is read. @param onFailed called when an append has failed */
export async function openTarget(
  server: ServerConnection,
  context: CommandContext,
  flags: TargetFlags,
  onFailed: () => void,
): Promise<Target> {
  const { topic, limits, unchanged } = flags;
  const found = await findTopic(server, { topic });
  const isPartitioned = "partitionCount" in found;
  checkPartition(topic, isPartitioned ? found : undefined, flags.partition);
  let layout = layoutOfFound(found);
  let wasReplaced = false;
  const partition = isPartitioned ? partitionOfAll(flags, found) : 0;
  if (partition === undefined) layout = await withGroupHint(server, topic, layout);
  const inspected = isPartitioned ? await inspect(server, topic, partition) : found;
  // These runs promise to append even a single batch exactly once, and a condition must not fail because of the run's own
  // records. Other runs open a producer only for a second batch, and can do without it.
  const isRepeated = isPartitioned || server.names.length > 1 || unchanged !== undefined;
  const needsProducer = isRepeated || flags.producerId !== undefined;
  let hasProducer = needsProducer;
  const nameOf = (own: number) => (layout.partitionCount > 1 ? partitionName(topic, own) : topic);
  // The producer of a topic's only partition is opened before any input is read.
  const opened =
    needsProducer && !isPartitioned
      ? await openProducer(server, topic, flags.producerId ?? newProducerId(true))
      : undefined;
  const optionsOf = (own: number) => {
    let attempts = 0;
    // A run that has outlasted its temporary producer is not short, and would only lose the next one too.
    let isTemporary = true;
    const openOwn = async () => {
      const timeoutMs = Math.min(server.callOptions.timeoutMs, OPEN_MS_MIN * 2 ** attempts++);
      const id = flags.producerId ?? newProducerId(isTemporary);
      // Without the signal of the interrupt, after which what was read is still appended.
      const producer = await openProducer(server, nameOf(own), id, { timeoutMs });
      hasProducer = true;
      return producer;
    };
    const isOnly = layout.partitionCount === 1;
    const isOptional = isOnly && !needsProducer;
    const open = async (): Promise<WriteTarget> => ({
      topicId: layout.topicId,
      ...(!isOptional && { producer: await openOwn() }),
    });
    const reopen = async () => {
      const next = layoutOfFound(await findTopic(server, { topic }));
      // The records that wait for this partition would belong to others.
      if (next.partitionCount !== layout.partitionCount) return;
      if (next.topicId !== layout.topicId) {
        if (!flags.followsReplacement || next.isByKey !== layout.isByKey) return;
        context.say(`Topic ${topic} was restored or created again: appending to the new one`);
        layout = next;
        wasReplaced = true;
      }
      isTemporary = false;
      return await open();
    };
    const address = {
      ...server.toWrite(nameOf(own)),
      topic: nameOf(own),
      coversTopic: !layout.isByKey && flags.partition === undefined,
    };
    const opening = isOptional
      ? { openLater: openOwn }
      : isOnly && opened
        ? { producer: opened }
        : { open };
    const { topicId } = layout;
    return { ...writerOptions(server, flags), ...address, ...opening, topicId, reopen };
  };
  const common = {
    clock: new SystemClock(),
    limits,
    optionsOf,
    isOneBatch: unchanged !== undefined,
  };
  const regrow = (next: PartitionLayout) => {
    const placement = { layout: next, spread: spreadOf(next) };
    const own = partitionAfterGrowth(flags, next);
    if (own === "none") return undefined;
    layout = next;
    context.say(`Topic ${topic} has grown to ${next.partitionCount} partitions`);
    return { ...common, ...placement, partition: own, ...partitionLossReport(topic, context) };
  };
  const first = {
    ...common,
    layout,
    partition,
    spread: isPartitioned ? spreadOf(found, inspected) : [0],
    ...(isPartitioned ? partitionLossReport(topic, context) : lossReport(server, context)),
  };
  const writer = new GrowingWriter(first, regrow, onFailed);
  const recordBytesMax = recordBytesMaxOf(inspected);
  // If no server can tell, what was known at the start decides.
  const refresh = () =>
    refreshed(server, flags, layout).catch((thrown: unknown) => {
      if (thrown instanceof CommandError) throw thrown;
      return recordBytesMax;
    });
  return {
    writer,
    found: inspected?.topic,
    hasProducer: () => hasProducer,
    recordBytesMax,
    refresh,
    describe: () => describeAppended(topic, writer.summaries, wasReplaced),
  };
}

function partitionLossReport(topic: string, context: CommandContext) {
  return {
    onLost: ({ message }: Failure, lost: number) =>
      context.say(`Cannot reach partition ${lost} of ${topic}: ${message}; retrying`),
    onResumed: () => context.say(`Reached all partitions of ${topic} again`),
  };
}

/** See {@link Target.refresh}. @param before the layout in use */
async function refreshed(
  server: ServerConnection,
  { topic, followsReplacement }: TargetFlags,
  before: PartitionLayout,
): Promise<number> {
  const found = await findTopic(server, { topic });
  const now = layoutOfFound(found);
  const isAlike = now.partitionCount === before.partitionCount && now.isByKey === before.isByKey;
  if (now.topicId !== before.topicId && !(isAlike && followsReplacement)) {
    const how = isAlike ? "" : " with other partitions, or has grown";
    const message = `Cannot produce to ${topic}: the topic was restored or created again${how}. Run the command again with the remaining lines`;
    throw new CommandError(message, { exitCode: EXIT.notFound });
  }
  return recordBytesMaxOf("partitionCount" in found ? await inspect(server, topic, 0) : found);
}

function layoutOfFound(found: GetTopicResponse | Layout): PartitionLayout {
  if ("partitionCount" in found) return found;
  return { topicId: Number(found.topic?.id ?? 0n), partitionCount: 1, isByKey: true };
}

/** The partition that the flags select for all records, if any. @throws {CommandError} if they contradict each other */
function partitionOfAll(flags: TargetFlags, layout: PartitionLayout): number | undefined {
  const { topic, key, partition, unchanged } = flags;
  const refused = (why: string) =>
    new CommandError(`Cannot append to topic ${topic}: ${why}`, { exitCode: EXIT.usage });
  if (!layout.isByKey && partition !== undefined) return partition;
  if (!layout.isByKey && unchanged !== undefined) {
    throw refused(
      "it is partitioned by client, and a condition applies to one partition. Add --partition N",
    );
  }
  const keys = [key, ...(unchanged?.keys ?? [])].flatMap((one) => {
    const own = one.length === 0 ? undefined : partitionOfKey(one, layout.partitionCount);
    return own === undefined ? [] : [{ name: printKey(one), own }];
  });
  const selected = partition ?? keys[0]?.own;
  const other = keys.find(({ own }) => own !== selected);
  if (other === undefined) return selected;
  throw refused(
    partition === undefined
      ? `the keys ${keys[0]?.name} and ${other.name} belong to partitions ${selected} and ${other.own}, and a condition applies to one partition`
      : `the key ${other.name} belongs to partition ${other.own}, not to partition ${partition}. Omit --partition`,
  );
}

/** As {@link partitionOfAll}, but "none" if no partition fits the flags any longer. The refusal of the append then ends the run. */
function partitionAfterGrowth(flags: TargetFlags, layout: PartitionLayout) {
  try {
    return partitionOfAll(flags, layout);
  } catch (thrown) {
    if (thrown instanceof CommandError) return "none";
    throw thrown;
  }
}

/** Only the refusal of a producer for a whole topic says whether a consumer group needs small bulks to be spread (ADR 27). */
function withGroupHint(server: ServerConnection, topic: string, layout: PartitionLayout) {
  return openProducer(server, topic, newProducerId(true)).then(
    () => layout,
    (thrown: unknown): PartitionLayout =>
      failureOf(thrown).metadata["mayHaveGroups"] ? { ...layout, mayHaveGroups: true } : layout,
  );
}

/** Asks any replicas about one partition or all. Undefined if they do not respond: then only the appends can tell more. */
async function inspect(
  { topics, callOptions }: ServerConnection,
  topic: string,
  partition: number | undefined,
): Promise<GetTopicResponse | undefined> {
  const request = {
    topic: partition === undefined ? topic : partitionName(topic, partition),
    consistency: ReadConsistency.COMMITTED,
  };
  const options = { ...callOptions, timeoutMs: PARTITIONS_MS };
  return await topics.getTopic(request, options).catch((thrown: unknown) => {
    if (!failureOf(thrown).isRetryable) throw thrown;
    return undefined;
  });
}

/** The partitions that have a leader, or else all. Short runs must not all begin with the same one. */
function spreadOf({ partitionCount }: PartitionLayout, found?: GetTopicResponse): number[] {
  const led = found?.partitions.flatMap((one) => (one.status?.leader ? [one.partition] : [])) ?? [];
  const all = led.length > 0 ? led : allPartitions(partitionCount);
  const first = WEB_RANDOM.safeInteger() % all.length;
  return [...all.slice(first), ...all.slice(0, first)];
}

function recordBytesMaxOf(found: GetTopicResponse | undefined): number {
  const max = found?.topic?.effectiveSettings?.maxRecordBytes;
  return max === undefined ? Number.POSITIVE_INFINITY : max - ENVELOPE_BYTES_MAX;
}

function writerOptions(server: ServerConnection, flags: TargetFlags) {
  const { hasLimits, producerId, retryMs, unchanged } = flags;
  return {
    unchanged,
    keepsBatches: hasLimits || unchanged !== undefined,
    hasGeneratedId: producerId === undefined,
    clock: new SystemClock(),
    random: WEB_RANDOM,
    answerMs: server.callOptions.timeoutMs,
    retryMs,
    // An interrupt ends the input; what was read is still sent and acknowledged.
    signal: new AbortController().signal,
  };
}
