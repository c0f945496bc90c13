import type { KafkaCodeName } from "../../../../../src/base/kafka-errors.ts";
import { OFFSET_COMMIT, OFFSET_FETCH } from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext } from "../actor-context.ts";
import { historyOf, type KafkaClient, type Place } from "./client.ts";
import type { Commits } from "./commits.ts";
import { CoordinatorClient } from "./coordinator-client.ts";
import { type Cursor, Reader } from "./reader.ts";

/** These say that the sender is not a current member, so its request has had no effect. */
export const FENCED: readonly KafkaCodeName[] = [
  "UNKNOWN_MEMBER_ID",
  "ILLEGAL_GENERATION",
  "REBALANCE_IN_PROGRESS",
  "STALE_MEMBER_EPOCH",
  "FENCED_MEMBER_EPOCH",
  "FENCED_INSTANCE_ID",
];

const TOPIC_MISSING: readonly KafkaCodeName[] = ["UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID"];

/** Longer than the timeouts of both protocols. */
const PAUSE_MS = 7_500;

export interface Group {
  readonly id: string;
  readonly topics: readonly string[];
  readonly commits: Commits;
}

/** A member as its commits identify it. */
export interface Membership {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly generation: number;
}

/** A partition that a member owns. */
export interface Owned extends Place {
  /** See `Commit.tenure`. */
  readonly tenure: number;
}

interface Position extends Cursor {
  /** The committed offset at which the member began. */
  readonly start: number | undefined;
  readonly tenure: number;
  committed?: number | undefined;
}

/** What both group protocols share: finding the coordinator, and consuming from committed offsets. */
export class GroupClient extends CoordinatorClient {
  readonly group: Group;
  readonly #world: ActorContext;
  readonly #reader: Reader;
  readonly #cursors = new Map<string, Position>();

  constructor(client: KafkaClient, group: Group) {
    super(client, group.id);
    this.group = group;
    this.#world = client.world;
    this.#reader = new Reader(client, "start");
  }

  /** The partitions of the group's topics. */
  get places(): Place[] {
    return this.group.topics.flatMap((name) => this.client.placesOf(name));
  }

  protected get positions(): Position[] {
    return [...this.#cursors.values()];
  }

  /** Forgets the positions in the partitions that it no longer owns. */
  keepOnly(isOwned: (place: Place) => boolean): void {
    for (const [key, { place }] of this.#cursors) if (!isOwned(place)) this.#cursors.delete(key);
  }

  /** Fetches from the partitions once. A partition that is new to it begins at the committed offset. */
  async poll(places: readonly Owned[]): Promise<void> {
    this.keepOnly((place) => places.some((one) => keyOf(one) === keyOf(place)));
    const added = places.filter((place) => !this.#cursors.has(keyOf(place)));
    for (const [place, offset] of await this.fetchOffsets(added)) {
      const topic = historyOf(this.#world, place);
      if (topic !== undefined) this.group.commits.acquired(topic, place.tenure);
      this.#cursors.set(keyOf(place), { place, offset, start: offset, tenure: place.tenure });
    }
    for (const place of places) Object.assign(this.#cursors.get(keyOf(place)) ?? {}, { place });
    await this.#reader.poll(this.positions, 100);
  }

  /** Now and then stops for so long that the member loses its partitions. */
  async pauseByChance(probability: number): Promise<void> {
    if (this.#world.isEnding || !this.#world.chance(probability)) return;
    await this.#world.sleep(PAUSE_MS);
    this.forgetCommits();
  }

  /** Makes its next commit include all its partitions. */
  forgetCommits(): void {
    for (const cursor of this.#cursors.values()) cursor.committed = undefined;
  }

  /** Commits the positions that have changed, and some others. */
  async commit({ generation, ...member }: Membership): Promise<void> {
    const { commits, id: groupId } = this.group;
    const sent = this.positions.flatMap((cursor) => {
      const { offset, committed, place, tenure } = cursor;
      const topic = historyOf(this.#world, place);
      if (offset === undefined || topic === undefined) return [];
      if (offset === committed && !this.#world.chance(0.2)) return [];
      return [{ cursor, place, commit: commits.add({ topic, offset, tenure }) }];
    });
    if (sent.length === 0) return;
    const topics = byTopic(sent).map(([topicId, some]) => ({
      topicId,
      partitions: some.map(({ place, commit: { offset, id } }) => {
        return { partitionIndex: place.index, committedOffset: offset, committedMetadata: id };
      }),
    }));
    const request = { ...member, groupId, generationIdOrMemberEpoch: generation, topics };
    const response = await this.call(OFFSET_COMMIT, request);
    for (const { cursor, place, commit } of response === undefined ? [] : sent) {
      const what = `OffsetCommit ${commit.id} of ${commit.topic} by ${member.memberId} (${generation})`;
      const expected = [...FENCED, ...TOPIC_MISSING, "REQUEST_TIMED_OUT"] as const;
      const code = this.judge(what, resultOf(response, place), expected);
      const isRefused = code !== "retry" && FENCED.includes(code);
      commits.answered(
        commit,
        code === "NONE" ? "acknowledged" : isRefused ? "refused" : "unknown",
      );
      if (code !== "NONE") continue;
      cursor.committed = commit.offset;
      this.#world.count("Kafka: commit acknowledged");
    }
  }

  /** Returns the checked offsets of the partitions for which the request has succeeded; undefined: none is committed. */
  async fetchOffsets<P extends Place>(places: readonly P[]): Promise<Map<P, number | undefined>> {
    const offsets = new Map<P, number | undefined>();
    if (places.length === 0) return offsets;
    const sinceUs = this.#world.nowUs;
    const topics = byTopic(places.map((place) => ({ place }))).map(([topicId, some]) => {
      return { topicId, partitionIndexes: some.map(({ place }) => place.index) };
    });
    const request = { groups: [{ groupId: this.group.id, topics }], requireStable: true };
    const response = (await this.call(OFFSET_FETCH, request))?.groups[0];
    if (this.judge("OffsetFetch", response) !== "NONE") return offsets;
    for (const place of places) {
      const found = resultOf(response, place);
      const topic = historyOf(this.#world, place);
      const what = `OffsetFetch of ${topic} (${found?.metadata})`;
      const code = this.judge(what, found, [...TOPIC_MISSING, "UNSTABLE_OFFSET_COMMIT"]);
      if (code !== "NONE" || found === undefined) continue;
      const { committedOffset: offset, metadata } = found;
      offsets.set(place, offset === -1 ? undefined : offset);
      // The offsets of a topic are deleted with it.
      if (topic !== undefined && !(topic.isDeleting && offset === -1))
        this.group.commits.fetched(topic, offset, metadata ?? "", sinceUs);
    }
    return offsets;
  }
}

export function keyOf({ topicId, index }: Pick<Place, "topicId" | "index">): string {
  return `${topicId} ${index}`;
}

function byTopic<Item extends { readonly place: Place }>(items: readonly Item[]) {
  return [...Map.groupBy(items, ({ place }) => place.topicId)];
}

function resultOf<Result extends { readonly partitionIndex: number }>(
  response:
    | { readonly topics: readonly { topicId: string; partitions: readonly Result[] }[] }
    | undefined,
  { topicId, index }: Place,
): Result | undefined {
  const topic = response?.topics.find((one) => one.topicId === topicId);
  return topic?.partitions.find(({ partitionIndex }) => partitionIndex === index);
}
