import type { ArchivedCluster } from "./cluster-archive.ts";
import { RestorePlanner } from "./restore-plan.ts";
import type { ArchiveStore } from "./store.ts";
import { type ArchivedTopic, TopicArchive } from "./topic-archive.ts";

/**
 * Decides which archived topics a restore means. A name may have belonged to several topics, and the cluster's list of
 * topics may be a whole backup interval older than the time of the restore.
 */
export class TopicChoice {
  readonly #store: ArchiveStore;
  readonly #topics: readonly ArchivedTopic[];
  readonly #cluster: ArchivedCluster | undefined;
  readonly #untilUs: number | undefined;

  /**
   * @param topics of one cluster, by rising id
   * @param cluster its last list up to `untilUs`, if there is one
   */
  constructor(
    store: ArchiveStore,
    topics: readonly ArchivedTopic[],
    cluster: ArchivedCluster | undefined,
    untilUs: number | undefined,
  ) {
    this.#store = store;
    this.#topics = topics;
    this.#cluster = cluster;
    this.#untilUs = untilUs;
  }

  /** The names for a restore of all topics. @throws ARCHIVE_DAMAGED, and what the store throws, as all methods */
  async names(): Promise<readonly string[]> {
    const names = new Set((this.#cluster?.topics ?? this.#topics).map(({ name }) => name));
    for (const topic of this.#topics) {
      if (!names.has(topic.name) && (await this.#isUnlisted(topic))) names.add(topic.name);
    }
    return [...names];
  }

  /** The topic that had the name at that time. Without a time: the listed one when all are restored, else the last. */
  async topicNamed(name: string, isOneOfAll: boolean): Promise<ArchivedTopic | undefined> {
    const untilUs = this.#untilUs;
    const named = this.#topics.filter((topic) => topic.name === name);
    const id = this.#cluster?.topics.find((topic) => topic.name === name)?.topicId;
    const listed = named.find(({ topicId }) => topicId === id);
    if (untilUs === undefined) return (isOneOfAll ? listed : undefined) ?? named.at(-1);
    // No topic after this one had the name by then.
    const surviving = named.find(({ state }) => state !== undefined && state.timeUs >= untilUs);
    const possible = named.filter(({ topicId }) => topicId <= (surviving?.topicId ?? topicId));
    if (possible.length === 1) return possible[0];
    for (const topic of possible.toReversed()) {
      if (topic === listed || (await this.#existedAt(topic, untilUs))) return topic;
    }
    return possible[0];
  }

  /** True for a topic that was created between the list and the time of the restore. */
  async #isUnlisted(topic: ArchivedTopic): Promise<boolean> {
    if (this.#untilUs === undefined || this.#cluster === undefined) return false;
    const isLater = (topic.state?.timeUs ?? 0) > this.#cluster.timeUs;
    const isNew = this.#cluster.topics.every(({ topicId }) => topicId < topic.topicId);
    return isLater && isNew && (await this.#existedAt(topic, this.#untilUs));
  }

  async #existedAt({ clusterId, topicId }: ArchivedTopic, timeUs: number): Promise<boolean> {
    const archive = await TopicArchive.open(this.#store, clusterId, topicId);
    return (await RestorePlanner.of(archive)?.existedAt(timeUs)) === true;
  }
}
