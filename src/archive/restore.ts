import { EMPTY_BYTES, MalformedBytesError } from "../base/bytes.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import { encodeBlock, sliceBlock } from "../storage/record-block.ts";
import { hasArchivedName, SAME_NAME_SUFFIX } from "../topics/restore.ts";
import { TopicState } from "../topics/topic-state.ts";
import type { ArchivedState } from "./heads.ts";
import { type RestorePlan, RestorePlanner, readSlices, type SlicedBlock } from "./restore-plan.ts";
import type { ArchiveStore } from "./store.ts";
import { type ArchivedTopic, TopicArchive } from "./topic-archive.ts";

/** How far a restore is, as the target knows. */
export interface TargetProgress {
  readonly nextOffset: number;
  readonly isDone: boolean;
}

/** A topic or a partition that is being restored. All methods may be repeated. */
export interface RestoreSteps {
  /** Takes a block if it is the next one, in the order of the calls. @param source names what is restored */
  restore(source: string, block: Uint8Array): Promise<TargetProgress>;
  end(source: string, endOffset: number, state: ArchivedState): Promise<void>;
}

/** Where a topic with one partition is restored to. */
export interface RestoreTarget extends RestoreSteps {
  /** Makes the topic, unless there is one of that name. */
  begin(name: string, state: ArchivedState): Promise<void>;
}

export interface RestoreOptions {
  /** Of the new topic; default: the archived one. */
  readonly name?: string | undefined;
  /** Only records that were appended up to this time, in microseconds since 1970. */
  readonly untilUs?: number | undefined;
  /** Restores what there is when the archive lacks records of that time. */
  readonly mayBeInexact?: boolean;
  readonly onProgress?: (progress: RestoredTopic) => void;
}

/** What is sent to one topic or partition. */
export interface PlannedRestore {
  /** Of the target. */
  readonly name: string;
  readonly archive: TopicArchive;
  readonly plan: RestorePlan;
  /** When the last backup was captured. */
  readonly newestTimeUs: number;
}

export interface RestoredTopic {
  readonly name: string;
  readonly startOffset: number;
  /** Where the topic began at that time. It is below `startOffset` only in an inexact restore. */
  readonly savedStartOffset: number;
  readonly nextOffset: number;
  /** An earlier run has restored it: nothing was changed. */
  readonly wasRestored: boolean;
  /** When the backup was captured that gave the consumer groups and settings. */
  readonly stateTimeUs: number;
  /** When the last backup was captured. */
  readonly newestTimeUs: number;
  /** Why the topic may differ from what it was at that time; only with `mayBeInexact`. */
  readonly flaw: string | undefined;
  readonly restoredRecords: number;
  readonly restoredBytes: number;
}

/** Most blocks in flight. */
const SENT_MAX = 4;

/** Ids of the clusters whose topics are in an archive. Others may keep something beside them. */
export async function archivedClusters(store: ArchiveStore): Promise<readonly string[]> {
  const clusters: string[] = [];
  for (const name of await directoriesIn(store, "")) {
    const below = await directoriesIn(store, `${name}/`);
    if (below.includes("cluster") || below.includes("topics")) clusters.push(name);
  }
  return clusters;
}

/** The topics of a cluster, by their ids, also those that were deleted since. */
export async function archivedTopics(
  store: ArchiveStore,
  clusterId: string,
): Promise<readonly ArchivedTopic[]> {
  const found: ArchivedTopic[] = [];
  for (const topicId of await archivedTopicIds(store, clusterId)) {
    const topic = await TopicArchive.describe(store, clusterId, topicId);
    if (topic !== undefined) found.push(topic);
  }
  return found;
}

/** The ids of a cluster's topics that have objects in the archive, rising. */
export async function archivedTopicIds(
  store: ArchiveStore,
  clusterId: string,
): Promise<readonly number[]> {
  const names = await directoriesIn(store, `${clusterId}/topics/`);
  const ids = names.filter((name) => /^\d{1,16}$/.test(name));
  return ids.map(Number).sort((left, right) => left - right);
}

/** The names of the directories directly below `parent`, sorted. */
async function directoriesIn(store: ArchiveStore, parent: string): Promise<readonly string[]> {
  const names = new Set<string>();
  for await (const { key } of store.list(parent, true)) {
    const end = key.indexOf("/", parent.length);
    if (end >= 0) names.add(key.slice(parent.length, end));
  }
  return [...names].sort();
}

/**
 * Restores an archived topic. Until all of it is there, the new topic cannot be used; a restore that was interrupted
 * goes on where it has ended.
 *
 * @throws ARCHIVE_INCOMPLETE when the first backup has not ended; ARCHIVE_INEXACT, before the target is changed;
 *   ARCHIVE_DAMAGED; what store and target throw
 */
export async function restoreTopic(
  store: ArchiveStore,
  topic: Pick<ArchivedTopic, "clusterId" | "topicId" | "name">,
  target: RestoreTarget,
  options: RestoreOptions = {},
): Promise<RestoredTopic> {
  const { name = topic.name, untilUs, mayBeInexact = false, onProgress } = options;
  const archive = await TopicArchive.open(store, topic.clusterId, topic.topicId);
  const planner = RestorePlanner.of(archive);
  if (planner === undefined) throw incomplete(store, topic.name);
  const plan = await planner.plan(untilUs);
  const { source, endOffset, flaw } = plan;
  const state = name === topic.name ? plan.state : forAnotherName(plan.state);
  if (flaw !== undefined && !mayBeInexact) throw await planner.refusal(flaw, untilUs);
  await target.begin(name, state);
  const planned = { name, archive, plan, newestTimeUs: planner.newestUs };
  const steps = name === topic.name ? underSameName(target, state) : target;
  const restored = await sendRecords(planned, steps, onProgress);
  if (!restored.wasRestored) await steps.end(source, endOffset, state);
  return restored;
}

/**
 * The steps of a restore that keeps the topic's name. They record this in the source, unless the archived topic may itself
 * be a copy under another name. A restore that an earlier version has begun continues with the source that it has.
 */
export function underSameName(steps: RestoreSteps, archived: ArchivedState): RestoreSteps {
  const point = decodeIfKnown(archived)?.restore;
  if (point !== undefined && !hasArchivedName(point)) return steps;
  let suffix: string | undefined;
  return {
    async restore(source, block) {
      if (suffix !== undefined) return await steps.restore(source + suffix, block);
      try {
        const progress = await steps.restore(source + SAME_NAME_SUFFIX, block);
        suffix = SAME_NAME_SUFFIX;
        return progress;
      } catch (thrown) {
        if (!hasReason(thrown, "TOPIC_NOT_EMPTY")) throw thrown;
        suffix = "";
        return await steps.restore(source, block);
      }
    },
    end: (source, endOffset, state) => steps.end(source + (suffix ?? ""), endOffset, state),
  };
}

/**
 * The state of a topic that is restored under another name. Kafka's producers count their records for each name, so no
 * batch that they send to it repeats an archived one, even if it has the same records.
 */
export function forAnotherName(archived: ArchivedState): ArchivedState {
  const state = decodeIfKnown(archived);
  if (state === undefined || state.kafkaProducers.isEmpty) return archived;
  state.forgetKafkaProducers();
  return { ...archived, bytes: state.encode() };
}

/** Undefined for a state of a newer version. A newer server may be able to read it, and an older one refuses it. */
function decodeIfKnown({ bytes }: ArchivedState): TopicState | undefined {
  try {
    return TopicState.decode(bytes);
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

/** Sends the records that the target does not have yet. It stays unavailable until the restore is ended. */
export async function sendRecords(
  { name, archive, plan, newestTimeUs }: PlannedRestore,
  target: RestoreSteps,
  onProgress: (progress: RestoredTopic) => void = () => {},
): Promise<RestoredTopic> {
  const { source, state, savedStartOffset, startOffset, endOffset, flaw } = plan;
  // Says where the topic begins, and asks how far an earlier attempt has come.
  const begun = await target.restore(source, emptyBlock(startOffset));
  let { nextOffset } = begun;
  let restoredRecords = 0;
  let restoredBytes = 0;
  const wasRestored = begun.isDone;
  const times = { stateTimeUs: state.timeUs, newestTimeUs };
  const place = { name, startOffset, savedStartOffset, wasRestored, flaw, ...times };
  const progress = () => ({ ...place, nextOffset, restoredRecords, restoredBytes });
  if (wasRestored) return progress();

  const sent: { readonly block: RestoredBlock; readonly taken: Promise<TargetProgress> }[] = [];
  /** @returns false when the oldest block was not the next one: one before it came later */
  const settleOldest = async (): Promise<boolean> => {
    const [oldest] = sent.splice(0, 1);
    if (oldest === undefined) return true;
    const { block, taken } = oldest;
    nextOffset = Math.max(nextOffset, (await taken).nextOffset);
    if (nextOffset < block.endOffset) return false;
    restoredRecords += block.count;
    restoredBytes += block.bytes.length;
    onProgress(progress());
    return true;
  };
  for (let from = -1; from < nextOffset; ) {
    from = nextOffset;
    for await (const sliced of readSlices(archive, plan.slices, nextOffset, endOffset)) {
      const block = cut(sliced);
      const taken = target.restore(source, block.bytes);
      taken.catch(() => {}); // it is thrown when its turn comes
      sent.push({ block, taken });
      if (sent.length === SENT_MAX && !(await settleOldest())) break;
    }
    while (sent.length > 0) await settleOldest();
    if (nextOffset >= endOffset) break;
  }
  return progress();
}

function incomplete({ name }: ArchiveStore, topic: string): ProglogError {
  return new ProglogError(
    "ARCHIVE_INCOMPLETE",
    `Cannot restore topic "${topic}" from ${name}: its first backup is incomplete. Run the backup again; it resumes where it stopped`,
    { metadata: { topic } },
  );
}

interface RestoredBlock {
  readonly bytes: Uint8Array;
  readonly endOffset: number;
  readonly count: number;
}

function cut({ bytes, block, first: firstOffset, end: endOffset }: SlicedBlock): RestoredBlock {
  const isWhole = firstOffset === block.firstOffset && endOffset === block.endOffset;
  const sliced = isWhole
    ? { bytes, count: block.count }
    : sliceBlock(block, firstOffset, endOffset);
  return { ...sliced, endOffset };
}

export function emptyBlock(offset: number): Uint8Array {
  const [places, numbers] = [new Uint32Array(0), new Float64Array(0)];
  const records = { starts: places, ends: places, offsets: numbers, appendTimesUs: numbers };
  return encodeBlock({
    ...{ bytes: EMPTY_BYTES, ...records, count: 0 },
    ...{ firstOffset: offset, endOffset: offset },
  });
}
