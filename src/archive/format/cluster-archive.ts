import { hasReason, ProglogError } from "../../base/errors.ts";
import { type Generations, hasSplit } from "../../base/generations.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { topicIdOf } from "../../topics/records/partitioning.ts";
import { type ArchiveStore, unlessRefused } from "../stores/store.ts";
import { damagedObject } from "./damaged-objects.ts";
import { directoryOf, Heads } from "./heads.ts";
import { lastReceipt, putReceipt, shouldHaveList } from "./list-receipts.ts";

interface ListedTopic {
  readonly name: string;
  readonly topicId: number;
  /** Only if the topic has split. Its partitions may not have been saved since, and then know no later ID. */
  readonly firstId?: number | undefined;
}

/** The topics of a cluster at one moment, and its tokens and grants. */
export interface ArchivedCluster {
  readonly clusterId: string;
  readonly timeUs: number;
  /** A partitioned topic is listed once, with its own name and the ID that it had then. */
  readonly topics: readonly ListedTopic[];
  /** As AccessService.CaptureAccess gives it, in base64; absent: who made the backup might not see it. */
  readonly access?: string | undefined;
  /** The last entry of the catalogue that the list includes. Only the servers of version 0.8.0 and later write it. */
  readonly raftIndex?: number | undefined;
}

type Entry = ListedTopic & { readonly generations?: Generations };

/** The topic that a partition belongs to, with its latest ID. Any other topic stands for itself. */
export function topicOf({ name, topicId, generations }: Entry): ListedTopic {
  const parsed = parsePartitionName(name);
  if (parsed === undefined) return { name, topicId };
  return {
    name: parsed.topic,
    topicId: generations?.at(-1)?.id ?? topicIdOf(topicId, parsed.partition),
    ...(hasSplit(generations) && { firstId: generations?.[0]?.id }),
  };
}

/** The topics that these topics and partitions belong to, each once. */
export function listedTopics(entries: readonly Entry[]): ListedTopic[] {
  return [...new Map(entries.map(topicOf).map((topic) => [topic.topicId, topic])).values()];
}

/**
 * The topics of a list that `proglog backup` saves. The server that has listed the topics may be behind, so a topic
 * leaves the list only if its deletion is confirmed, or if another topic has its name.
 *
 * @param before the topics of the newest list
 * @param present the topics that the server has listed, and that have a backup
 */
export function nextListedTopics(
  before: readonly ListedTopic[],
  present: readonly ListedTopic[],
  deletedIds: ReadonlySet<number>,
): ListedTopic[] {
  const topics = [...before, ...present].filter(({ topicId }) => !deletedIds.has(topicId));
  const byName = new Map(topics.map((topic) => [topic.name, topic]));
  return [...byName.values()].sort((left, right) => (left.name < right.name ? -1 : 1));
}

/** Attempts in a row that may fail because of other writers. */
const ATTEMPTS_MAX = 10;

/**
 * Saves what a cluster is now, unless nothing has changed but the time.
 *
 * @param capture is called after the newest one was read, so that nothing older takes its place
 * @param keepMs how long old ones are kept
 * @returns the sequence of the head that has the list
 * @throws ARCHIVE_DAMAGED, and what the store throws
 */
export async function backUpCluster(
  store: ArchiveStore,
  clusterId: string,
  keepMs: number,
  capture: (newest: ArchivedCluster | undefined) => Promise<ArchivedCluster>,
): Promise<number> {
  const heads = clusterHeadsOf(store, clusterId);
  const damage = await heads.refreshWhole(await lastReceipt(store, clusterId));
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
    const { newest } = heads;
    const cluster = await capture(newest);
    const isSaved = newest !== undefined && isSame(newest, cluster);
    const isNeeded = !isSaved || (damage !== undefined && attempt === 1);
    if (isNeeded && !(await heads.commit(cluster))) continue;
    await putReceipt(store, clusterId, heads.sequence, cluster.access !== undefined);
    if (!isNeeded) return heads.sequence;
    await unlessRefused(() => heads.thin(cluster.timeUs / 1_000, keepMs, ({ timeUs }) => timeUs));
    return heads.sequence;
  }
  throw new ProglogError(
    "ARCHIVE_UNAVAILABLE",
    `Cannot save the list of topics in ${store.name}: every attempt conflicted with another writer`,
  );
}

/** The sequence of the newest list; 0 if there is none. */
export async function lastClusterSequence(store: ArchiveStore, clusterId: string): Promise<number> {
  return (await clusterHeadsOf(store, clusterId).sequences()).at(-1) ?? 0;
}

export interface FoundList {
  /** The last intact list up to the requested time, if there is one. */
  readonly cluster: ArchivedCluster | undefined;
  /** Set if a damaged or missing list may have been the one to use. */
  readonly damage: ProglogError | undefined;
}

/** The cluster's lists from the newest to the oldest, with an error in place of each damaged one, and of a missing newest one. */
export async function* clusterLists(
  store: ArchiveStore,
  clusterId: string,
): AsyncGenerator<ArchivedCluster | ProglogError, void, void> {
  const heads = clusterHeadsOf(store, clusterId);
  const sequences = await heads.sequences(await lastReceipt(store, clusterId));
  if (sequences.length === 0 && (await shouldHaveList(store, clusterId)))
    yield damagedObject(store, `${directoryOf(clusterId, undefined)}heads/`);
  for (const [age, sequence] of sequences.toReversed().entries()) {
    // A backup may delete old heads meanwhile, but never the newest one.
    const found = await (age === 0 ? heads.at(sequence) : heads.find(sequence)).catch((error) => {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      return error;
    });
    if (found !== undefined) yield found;
  }
}

/** The list that a restore up to that time uses. */
export async function findList(
  store: ArchiveStore,
  clusterId: string,
  untilUs = Number.POSITIVE_INFINITY,
): Promise<FoundList> {
  let damage: ProglogError | undefined;
  for await (const found of clusterLists(store, clusterId)) {
    if (found instanceof Error) damage ??= found;
    else if (found.timeUs <= untilUs) return { cluster: found, damage };
    // The damaged lists so far are newer than this one, which is already too late.
    else damage = undefined;
  }
  return { cluster: undefined, damage };
}

export function clusterHeadsOf(store: ArchiveStore, clusterId: string): Heads<ArchivedCluster> {
  return new Heads(store, `${directoryOf(clusterId, undefined)}heads/`);
}

function isSame(left: ArchivedCluster, right: ArchivedCluster): boolean {
  const textOf = ({ clusterId, topics, access }: ArchivedCluster) =>
    JSON.stringify([clusterId, topics, access]);
  return textOf(left) === textOf(right);
}
