import { ProglogError } from "../../base/errors.ts";
import { hasSplit, topicIdsOf } from "../../base/generations.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { printTime } from "../../base/units.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { ArchivedCluster } from "../format/cluster-archive.ts";
import { clusterLists } from "../format/cluster-archive.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import { directoryOf } from "../format/heads.ts";
import { type ArchivedTopic, PartitionArchive } from "../format/partition-archive.ts";
import { beforeGrowth, membersOf, type WholeTopic } from "../format/partitioned-topics.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { type Creation, RestorePlanner } from "./restore-plan.ts";
import { asSplitAt } from "./split-choice.ts";
import { lineageOf } from "./split-family.ts";

export interface ChosenTopic extends WholeTopic {
  /** Why it may be the wrong one; only with `mayBeInexact`. */
  readonly doubt?: string;
  /** The later topics with its name. */
  readonly later?: readonly WholeTopic[];
}

/** Opens the archives of the partitions that have replaced this one of `chosen` through a restore. */
export async function openSuccessors(
  store: ArchiveStore,
  chosen: ChosenTopic,
  partitionId: number,
): Promise<PartitionArchive[]> {
  const own = membersOf(chosen).find(({ topicId }) => topicId === partitionId);
  const successors = (chosen.later ?? [])
    .flatMap((later) =>
      membersOf(later).filter((one) => own && sharesKeys(own, one, chosen, later)),
    )
    .filter(({ state }) => state && orderOf(state.bytes, state.nextOffset).isRestored);
  return await Promise.all(
    successors.map((one) => PartitionArchive.openToRestore(store, one.clusterId, one.topicId)),
  );
}

/** Whether partitions of two topics may have the same keys. Because of splits, the topics may have different numbers of them. */
function sharesKeys(
  left: ArchivedTopic,
  right: ArchivedTopic,
  ...topics: readonly WholeTopic[]
): boolean {
  if (!topics.some(({ generations, state }) => hasSplit(generations) || lineageOf(state)))
    return left.name === right.name;
  let [divisor = 1, rest = 1] = topics.map(({ partitionCount = 1 }) => partitionCount);
  while (rest > 0) [divisor, rest] = [rest, divisor % rest];
  const numberOf = ({ name }: ArchivedTopic) => parsePartitionName(name)?.partition ?? 0;
  return numberOf(left) % divisor === numberOf(right) % divisor;
}

/** An archived topic that a restore of everything leaves out. */
export interface OmittedTopic extends WholeTopic {
  readonly why: "deleted" | "created later";
}

/** From here on the count of topics in a backup wraps around. */
const EXACT_COUNT_MAX = 2 ** 31;

/** What the archive of one topic says about the time of the restore. */
interface Evidence {
  readonly creation: Creation;
  /** The cluster had created at most this many topics by then. */
  readonly topicsMadeMax: number;
}

/**
 * Decides which archived topics a restore means. A name may have belonged to several topics, and the cluster's list of
 * topics may be a whole backup interval older than the time of the restore.
 */
export class TopicChoice {
  readonly #store: ArchiveStore;
  readonly #topics: readonly WholeTopic[];
  /** Also those that {@link without} has left out. */
  #allTopics: readonly WholeTopic[];
  readonly #cluster: ArchivedCluster | undefined;
  readonly #untilUs: number | undefined;
  readonly #evidence = new Map<number, Evidence>();
  #onceListed: Promise<ReadonlySet<number>> | undefined;

  /**
   * @param topics of one cluster, by rising id
   * @param cluster its last list up to `untilUs`, if there is one
   */
  constructor(
    store: ArchiveStore,
    topics: readonly WholeTopic[],
    cluster: ArchivedCluster | undefined,
    untilUs: number | undefined,
  ) {
    this.#store = store;
    this.#topics = topics;
    this.#allTopics = topics;
    this.#cluster = cluster;
    this.#untilUs = untilUs;
  }

  /**
   * The names for a restore of all topics, including those that may not have existed yet: {@link topicNamed} refuses them.
   * @throws ARCHIVE_DAMAGED, and what the store throws, as all methods
   */
  async names(): Promise<readonly string[]> {
    const untilUs = this.#untilUs;
    const names = new Set(this.#cluster?.topics.map(({ name }) => name));
    for (const topic of this.#topics) {
      if (names.has(topic.name) || (await this.#wasDeleted(topic))) continue;
      const isLater = untilUs !== undefined && (await this.#creationOf(topic, untilUs)) === "later";
      if (!isLater) names.add(topic.name);
    }
    return [...names];
  }

  /** The archived topics that have none of these {@link names}. */
  async omitted(names: readonly string[]): Promise<readonly OmittedTopic[]> {
    const restored = new Set(names);
    const omitted: OmittedTopic[] = [];
    for (const topic of this.#topics.filter(({ name }) => !restored.has(name))) {
      omitted.push({
        ...topic,
        why: (await this.#wasDeleted(topic)) ? "deleted" : "created later",
      });
    }
    return omitted;
  }

  /** The ID that the cluster's list has for a name, or the first ID of that topic if the archive knows that it has grown. */
  listedId(name: string): number | undefined {
    const { topicId: listed, firstId } =
      this.#cluster?.topics.find((topic) => topic.name === name) ?? {};
    const grown = this.#topics.find(
      ({ topicId, generations }) =>
        topicId === firstId || generations?.some(({ id }) => id === listed),
    );
    return grown?.topicId ?? listed;
  }

  /**
   * The topic that had the name at that time. Without a time, it is the last one.
   * @param mayBeInexact chooses the oldest topic that is possible when the archive does not decide it
   * @returns undefined if the archive lacks that topic
   * @throws ARCHIVE_INEXACT
   */
  async topicNamed(
    name: string,
    isOneOfAll: boolean,
    mayBeInexact = false,
  ): Promise<ChosenTopic | undefined> {
    const whole = await this.#choose(name, isOneOfAll, mayBeInexact);
    const chosen = whole && (await this.#asChosen(whole));
    const id = this.listedId(name);
    if (chosen === undefined || id === undefined) return chosen;
    if (this.#topics.some(({ topicId }) => topicId === id)) return chosen;
    // Another topic of that name can take the place of the listed one only if it has replaced it by then.
    const untilUs = this.#untilUs;
    const isLater = untilUs !== undefined && (await this.isCreatedAfter(chosen, untilUs));
    if (chosen.topicId > id && !isLater) return chosen;
    const doubt = `the topic that had this name, with ID ${id}, is not in the archive`;
    return mayBeInexact && !isLater ? { ...chosen, doubt } : undefined;
  }

  async #asChosen(topic: ChosenTopic): Promise<ChosenTopic> {
    const later = this.#allTopics.filter(
      ({ name, topicId }) => name === topic.name && topicId > topic.topicId,
    );
    return { ...(await this.#withoutLaterPartitions(topic)), ...(later.length > 0 && { later }) };
  }

  /** Omits the partitions of which the archive shows that they were added after that time. */
  async #withoutLaterPartitions(topic: ChosenTopic): Promise<ChosenTopic> {
    const untilUs = this.#untilUs;
    if (hasSplit(topic.generations)) return await asSplitAt(this.#store, topic, untilUs);
    if (untilUs === undefined) return topic;
    let then = topic;
    const generations = topic.generations?.toReversed() ?? [];
    for (const [age, { createTimeUs }] of generations.entries()) {
      const countBefore = generations[age + 1]?.partitionCount;
      if (countBefore === undefined || createTimeUs <= untilUs) break;
      // The time of the growth is by another clock than those of the records.
      for (const added of then.partitions?.slice(countBefore) ?? []) {
        if (added !== undefined && !(await this.isCreatedAfter(added, untilUs))) return then;
      }
      then = beforeGrowth(topic, countBefore);
    }
    return then;
  }

  async #choose(
    name: string,
    isOneOfAll: boolean,
    mayBeInexact: boolean,
  ): Promise<ChosenTopic | undefined> {
    const untilUs = this.#untilUs;
    const named = this.topicsNamed(name);
    const id = this.listedId(name);
    const listed = named.find(({ topicId }) => topicId === id);
    if (untilUs === undefined) return named.at(-1);
    // No topic after this one had the name by then.
    const surviving = named.find(({ state }) => state !== undefined && state.timeUs >= untilUs);
    const possible: WholeTopic[] = [];
    for (const topic of named.filter(({ topicId }) => topicId <= (surviving?.topicId ?? topicId))) {
      if (!isOneOfAll || id !== undefined || !(await this.#wasDeleted(topic))) possible.push(topic);
    }
    if (possible.length === 1 && !isOneOfAll) return possible[0];
    let chosen: WholeTopic | undefined;
    let uncertain: WholeTopic | undefined;
    for (const topic of possible.toReversed()) {
      const creation = topic === listed ? "earlier" : await this.#creationOf(topic, untilUs);
      if (creation === "later") continue;
      chosen = topic;
      if (creation === "earlier") break;
      uncertain ??= topic;
    }
    if (chosen === undefined) return possible[0];
    // A caller who names a topic means the only one that can have had the name.
    if (uncertain === undefined || (uncertain === chosen && !isOneOfAll)) return chosen;
    const doubt = `the archive does not show whether the topic with this name and ID ${uncertain.topicId} had been created by then`;
    if (mayBeInexact) return { ...chosen, doubt };
    const planner = await this.#plannerOf(uncertain);
    if (planner !== undefined) throw await planner.refusal(doubt, untilUs);
    const message = `Cannot restore topic "${name}" as it was at ${printTime(untilUs)}: ${doubt}, and its first backup is incomplete`;
    throw new ProglogError("ARCHIVE_INEXACT", message, { metadata: { topic: name } });
  }

  /** The topics that have had this name, by rising ID. */
  topicsNamed(name: string): readonly WholeTopic[] {
    return this.#topics.filter((topic) => topic.name === name);
  }

  /** The ID of the newest topic with this name that is listed or archived; 0 if there is none. */
  lastId(name: string): number {
    return Math.max(this.listedId(name) ?? 0, this.topicsNamed(name).at(-1)?.topicId ?? 0);
  }

  /** @param id any ID that the topic has had, or that of one of its partitions */
  async topicWithId(id: number): Promise<ChosenTopic | undefined> {
    const topic = this.#topics.find(
      (one) =>
        topicIdsOf(one.topicId, one.generations).includes(id) ||
        membersOf(one).some(({ topicId }) => topicId === id),
    );
    return topic && (await this.#asChosen(topic));
  }

  /** The choice as if the topic with this ID had never existed. */
  without(id: number | undefined): TopicChoice {
    if (id === undefined) return this;
    const isOther = ({ topicId }: { readonly topicId: number }) => topicId !== id;
    const listed = this.#cluster;
    const cluster = listed && { ...listed, topics: listed.topics.filter(isOther) };
    const choice = new TopicChoice(
      this.#store,
      this.#topics.filter(isOther),
      cluster,
      this.#untilUs,
    );
    choice.#allTopics = this.#allTopics;
    return choice;
  }

  /** Whether the archive shows that the topic had been deleted by that time. */
  async isDeleted(topic: WholeTopic): Promise<boolean> {
    return this.listedId(topic.name) !== topic.topicId && (await this.#wasDeleted(topic));
  }

  /** True when the archive shows that the topic did not exist yet. @param untilUs that of the constructor */
  async isCreatedAfter(topic: WholeTopic, untilUs: number): Promise<boolean> {
    return (await this.#evidenceOf(topic, untilUs)).creation === "later";
  }

  /**
   * Whether the archive shows that a topic which is not in the cluster's list had been deleted by that time. Its absence is
   * no proof: the list may be older than the topic, or may have been collected before the topic's first backup.
   */
  async #wasDeleted(topic: WholeTopic): Promise<boolean> {
    const { clusterId, topicId, state, createTimeUs = 0, newestPartition = topic } = topic;
    const savedUs = state?.timeUs ?? createTimeUs;
    const cluster = this.#cluster;
    if (cluster !== undefined && savedUs <= cluster.timeUs) {
      if (cluster.topics.some((listed) => listed.topicId > topicId)) return true;
      this.#onceListed ??= listedBefore(this.#store, cluster);
      const onceListed = await this.#onceListed;
      if (topicIdsOf(topicId, topic.generations).some((id) => onceListed.has(id))) return true;
    }
    const deletedUs = await deletionTimeUs(this.#store, clusterId, newestPartition.topicId);
    // A topic that was saved later has returned, as with a snapshot of a server's disk.
    return (
      deletedUs !== undefined && savedUs <= deletedUs && deletedUs <= (this.#untilUs ?? deletedUs)
    );
  }

  /** Where a topic's own archive does not decide it, those of the others may: ids count up from that of `default`. */
  async #creationOf(topic: WholeTopic, timeUs: number): Promise<Creation> {
    const { creation } = await this.#evidenceOf(topic, timeUs);
    if (creation !== "unknown") return creation;
    if (topic.name === DEFAULT_TOPIC_NAME) return "earlier";
    const firstId = this.#topics.find(({ name }) => name === DEFAULT_TOPIC_NAME)?.topicId;
    const topicsBefore = topic.topicId - (firstId ?? topic.topicId);
    for (const other of this.#topics) {
      const evidence = await this.#evidenceOf(other, timeUs);
      const decisive = other.topicId < topic.topicId ? "later" : "earlier";
      if (evidence.creation === decisive) return decisive;
      if (evidence.topicsMadeMax <= topicsBefore && topicsBefore < EXACT_COUNT_MAX) return "later";
    }
    return "unknown";
  }

  async #evidenceOf(topic: WholeTopic, timeUs: number): Promise<Evidence> {
    const known = this.#evidence.get(topic.topicId);
    if (known !== undefined) return known;
    const planner = await this.#plannerOf(topic);
    const { createTimeUs } = topic;
    const recorded = (createTimeUs ?? 0) <= timeUs ? "earlier" : "later";
    const creation =
      (await planner?.creationAt(timeUs)) ?? (createTimeUs === undefined ? "unknown" : recorded);
    const isEarlier = creation === "earlier" || (await this.#hasEarlierPartition(topic, timeUs));
    const evidence: Evidence = {
      creation: isEarlier ? "earlier" : creation,
      topicsMadeMax: (await planner?.topicsMadeMax(timeUs)) ?? Number.POSITIVE_INFINITY,
    };
    this.#evidence.set(topic.topicId, evidence);
    return evidence;
  }

  /** The partitions have different leaders, and the one that was saved last may be that with a clock that is ahead. */
  async #hasEarlierPartition(topic: WholeTopic, timeUs: number): Promise<boolean> {
    for (const partition of topic.partitions ?? []) {
      const planner = partition && (await this.#plannerOf(partition));
      if ((await planner?.creationAt(timeUs)) === "earlier") return true;
    }
    return false;
  }

  async #plannerOf(topic: WholeTopic): Promise<RestorePlanner | undefined> {
    const { clusterId, topicId } = topic.newestPartition ?? topic;
    return RestorePlanner.of(await PartitionArchive.openToRestore(this.#store, clusterId, topicId));
  }
}

/** The IDs in the intact lists that precede this one. */
async function listedBefore(
  store: ArchiveStore,
  { clusterId, timeUs }: ArchivedCluster,
): Promise<ReadonlySet<number>> {
  const ids = new Set<number>();
  for await (const list of clusterLists(store, clusterId)) {
    if (list instanceof Error || list.timeUs > timeUs) continue;
    for (const { topicId } of list.topics) ids.add(topicId);
  }
  return ids;
}

/** When the cluster last confirmed the deletion of a topic, by the names of the markers of `writing/purge.ts`. */
export async function deletionTimeUs(
  store: ArchiveStore,
  clusterId: string,
  topicId: number,
): Promise<number | undefined> {
  let timeUs: number | undefined;
  for await (const { key } of store.list(`${directoryOf(clusterId, topicId)}deleted/`)) {
    const [, timeMs] = /\/(?:recorded|expired)-(\d{16})$/.exec(key) ?? [];
    // The name has whole milliseconds.
    if (timeMs !== undefined) timeUs = Math.max(timeUs ?? 0, Number(timeMs) * 1_000 + 999);
  }
  return timeUs;
}
