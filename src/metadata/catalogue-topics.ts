import { type ByteReader, ByteWriter } from "../base/bytes.ts";
import { type Codec, type Decoded, INTEGER, listOf, struct, TEXT } from "../base/codec.ts";
import { assertShared, elementAt } from "../base/errors.ts";
import { type Generation, hasSplit, topicIdsOf } from "../base/generations.ts";
import { parsePartitionName, partitionName, topicOfName } from "../base/partitions.ts";
import { firstNotBefore } from "../base/search.ts";
import { isServerTopic } from "../base/topic-names.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../topics/definitions/names.ts";
import { GROUP_SETTING_TABLE, TOPIC_SETTING_TABLE } from "../topics/definitions/settings.ts";
import { type PartitionedTopic, partitionOf } from "../topics/records/partitioning.ts";
import type { TopicFilter } from "../topics/topics.ts";
import { PLACEMENT } from "./members.ts";

const ENTRY_FIELDS = struct({
  name: TEXT,
  id: INTEGER,
  createTimeUs: INTEGER,
  /** Where its own state begins; what was set since is in that state. */
  settings: TOPIC_SETTING_TABLE,
  /** How many servers shall hold it: follows the topic's own setting. 0: the server's default. */
  replicationFactor: INTEGER,
  ...PLACEMENT,
});

/** The consumer groups with which added partitions begin. */
export const FIRST_GROUPS = listOf(
  struct({ name: TEXT, createTimeUs: INTEGER, settings: GROUP_SETTING_TABLE }),
);

const GENERATIONS = listOf(
  struct({
    id: INTEGER,
    partitionCount: INTEGER,
    createTimeUs: INTEGER,
    /** See `CatalogueState.topicsBefore`. */
    topicsBefore: INTEGER,
    groups: FIRST_GROUPS,
  }),
);

type StoredGenerations = readonly (Decoded<typeof GENERATIONS>[number] & Generation)[];

const NAMES = listOf(TEXT);

/** A topic with one partition, or one partition of a partitioned topic under a name such as `events~3`. */
export type CatalogueEntry = Decoded<typeof ENTRY_FIELDS> & {
  /** Identifies the archived topic, if a restore has created this partition. */
  readonly restoreSource?: string;
  /** Set if the topic has grown. All of its entries share the list, which is stored once. */
  readonly generations?: StoredGenerations;
  /** An operator has moved its replicas into one zone or onto one machine, so they are not moved apart automatically. */
  readonly isPinned?: boolean;
};

/** {@link ENTRY_FIELDS}, and for a partition `[restore source: text]`, which is empty if there is none. */
export const TOPIC_ENTRY: Codec<CatalogueEntry> = {
  write: (writer, entry) => {
    ENTRY_FIELDS.write(writer, entry);
    if (parsePartitionName(entry.name) !== undefined) writer.text(entry.restoreSource ?? "");
  },
  read: (reader) => {
    const entry = ENTRY_FIELDS.read(reader);
    const restoreSource = parsePartitionName(entry.name) === undefined ? "" : reader.text();
    return restoreSource === "" ? entry : { ...entry, restoreSource };
  },
};

/** Most bytes of a topic in the catalogue, with all names of the greatest length and as many places as may be, but without Kafka's configs. */
export const TOPIC_ENTRY_BYTES_MAX = 2_048;

/** Only its length is of interest. */
const MEASURED = new ByteWriter();

export class TopicTable {
  readonly #topics = new Map<string, CatalogueEntry>();
  readonly #namesById = new Map<number, string>();
  /** The keys of `#topics`, sorted so that a page is a slice. */
  readonly #names = new SortedNames();
  readonly #partitioned = new Map<string, PartitionedTopic>();
  /** The names of partitioned topics, by every ID that they have had. */
  readonly #partitionedNames = new Map<number, string>();
  /** By the name of a topic that has grown. */
  readonly #generations = new Map<string, StoredGenerations>();
  /** The names of the clients' topics, where a partitioned topic has one name. */
  readonly #topicNames = new SortedNames();
  /** By node: replicas that are wanted there. */
  readonly #replicaCounts = new Map<string, number>();
  /** The number of the clients' partitions with each replication factor. */
  readonly #factorCounts = new Map<number, number>();
  readonly #pinnedIds = new Set<number>();
  #encodedBytes = 0;
  /** See {@link all}; undefined after a change. */
  #all: readonly CatalogueEntry[] | undefined;
  /** See {@link partitionsOf}, which each partition of a topic may ask. It is emptied by a change. */
  readonly #partitions = new Map<string, readonly CatalogueEntry[]>();

  get size(): number {
    return this.#topics.size;
  }

  /** The partitions of the clients' topics. */
  get partitionCount(): number {
    return this.#topics.size - Number(this.#topics.has(TRANSACTIONS_TOPIC_NAME));
  }

  get(name: string): CatalogueEntry | undefined {
    return this.#topics.get(name);
  }

  byId(topicId: number): CatalogueEntry | undefined {
    const name = this.#namesById.get(topicId);
    return name === undefined ? undefined : this.#topics.get(name);
  }

  partitioned(name: string): PartitionedTopic | undefined {
    return this.#partitioned.get(name);
  }

  /** The partitioned topic that has this ID, or had it before it grew. */
  partitionedById(topicId: number): PartitionedTopic | undefined {
    return this.#partitioned.get(this.#partitionedNames.get(topicId) ?? "");
  }

  /** The entries of a topic's partitions, in order. It is empty if there is no such topic. */
  partitionsOf(name: string): readonly CatalogueEntry[] {
    const length = this.#partitioned.get(name)?.partitionCount;
    const entriesOf = (names: string[]) => names.flatMap((one) => this.#topics.get(one) ?? []);
    if (length === undefined) return entriesOf([name]);
    const entries =
      this.#partitions.get(name) ??
      entriesOf(Array.from({ length }, (_, at) => partitionName(name, at)));
    this.#partitions.set(name, entries);
    return entries;
  }

  /** The number of topics, where a partitioned topic counts once. */
  get topicCount(): number {
    return this.#topicNames.size;
  }

  /** In name order. */
  topicNames(options: TopicFilter): string[] {
    return this.#topicNames.page(options);
  }

  /** What {@link TOPIC_ENTRY} writes for all topics. */
  get encodedBytes(): number {
    return this.#encodedBytes;
  }

  /** Replicas that are wanted on a node, of all topics. */
  replicaCount(nodeId: string): number {
    return this.#replicaCounts.get(nodeId) ?? 0;
  }

  /** In name order. */
  all(): readonly CatalogueEntry[] {
    this.#all ??= this.list({ limit: this.size });
    return this.#all;
  }

  /** In name order. */
  list(options: TopicFilter): CatalogueEntry[] {
    return this.#names.page(options).flatMap((name) => this.#topics.get(name) ?? []);
  }

  /** Adds a topic, or puts it in the place of the one of that name, which has its id. */
  set(entry: CatalogueEntry): void {
    const { name, id } = entry;
    const before = this.#topics.get(name);
    if (before === undefined) this.#addName(entry);
    else this.#count(before, -1);
    this.#count(entry, 1);
    this.#topics.set(name, entry);
    this.#namesById.set(id, name);
  }

  delete(entry: CatalogueEntry): void {
    const { name, id } = entry;
    assertShared(this.#topics.get(name) === entry, "A stale entry of topic %s was deleted", name);
    this.#count(entry, -1);
    this.#topics.delete(name);
    this.#namesById.delete(id);
    this.#names.delete(name);
    if (isServerTopic(name)) return;
    const partition = partitionOf(entry);
    if (partition !== undefined && partition.index > 0) return;
    this.#topicNames.delete(partition?.topic.name ?? name);
    if (partition === undefined) return;
    const { topic } = partition;
    this.#partitioned.delete(topic.name);
    this.#generations.delete(topic.name);
    for (const id of topicIdsOf(topic.id, topic.generations)) this.#partitionedNames.delete(id);
  }

  /** The replication factors that the clients' topics have. 0 stands for the default. */
  replicationFactors(): number[] {
    return [...this.#factorCounts].filter(([, count]) => count > 0).map(([factor]) => factor);
  }

  /** In ascending order. */
  pinnedIds(): number[] {
    return [...this.#pinnedIds].sort((left, right) => left - right);
  }

  setPinned(topicId: number, isPinned: boolean): void {
    const entry = this.byId(topicId);
    if (entry === undefined || this.#pinnedIds.has(topicId) === isPinned) return;
    const { isPinned: _, ...unpinned } = entry;
    this.set(isPinned ? { ...entry, isPinned } : unpinned);
  }

  get hasGenerations(): boolean {
    return this.#generations.size > 0;
  }

  /** Writes `[count varint]`, and `[name: text][see GENERATIONS]` for each topic that has grown. */
  writeGenerations(writer: ByteWriter): ByteWriter {
    writer.varint(this.#generations.size);
    for (const [topic, generations] of this.#generations)
      GENERATIONS.write(writer.text(topic), generations);
    return writer;
  }

  readGenerations(reader: ByteReader): void {
    for (let left = reader.varint(); left > 0; left -= 1)
      this.#generations.set(reader.text(), GENERATIONS.read(reader));
  }

  /** The names of the topics that have grown by splitting. */
  splitTopics(): string[] {
    return [...this.#generations].filter(([, all]) => hasSplit(all)).map(([topic]) => topic);
  }

  writeSplits(writer: ByteWriter): void {
    NAMES.write(writer, this.splitTopics());
  }

  /** The generations must have been read. */
  readSplits(reader: ByteReader): void {
    for (const topic of NAMES.read(reader)) {
      const generations = this.#generations.get(topic) ?? [];
      this.#generations.set(
        topic,
        generations.map((one, at) => (at === 0 ? one : { ...one, isSplit: true })),
      );
    }
  }

  /** Reads `[count varint]` and the entries. Their generations must have been read. */
  read(reader: ByteReader): void {
    for (let left = reader.varint(); left > 0; left -= 1) {
      const entry = TOPIC_ENTRY.read(reader);
      const generations = this.#generations.get(topicOfName(entry.name));
      this.set(generations === undefined ? entry : { ...entry, generations });
    }
  }

  /** The first partition stands for its topic. All partitions are deleted by one command. */
  #addName(entry: CatalogueEntry): void {
    this.#names.add(entry.name);
    if (isServerTopic(entry.name)) return;
    const partition = partitionOf(entry);
    if (partition !== undefined && partition.index > 0) return;
    this.#topicNames.add(partition?.topic.name ?? entry.name);
    if (partition === undefined) return;
    const { topic } = partition;
    this.#partitioned.set(topic.name, topic);
    if (entry.generations !== undefined) this.#generations.set(topic.name, entry.generations);
    for (const id of topicIdsOf(topic.id, topic.generations))
      this.#partitionedNames.set(id, topic.name);
  }

  #count(entry: CatalogueEntry, change: 1 | -1): void {
    this.#all = undefined;
    this.#partitions.clear();
    const { id, name, replicationFactor: factor } = entry;
    if (!isServerTopic(name))
      this.#factorCounts.set(factor, (this.#factorCounts.get(factor) ?? 0) + change);
    if (entry.isPinned && change > 0) this.#pinnedIds.add(id);
    else this.#pinnedIds.delete(id);
    TOPIC_ENTRY.write(MEASURED.reset(), entry);
    this.#encodedBytes += change * MEASURED.bytes.length;
    assertShared(this.#encodedBytes >= 0, "The topics have a negative encoded size");
    for (const { nodeId } of entry.replicas) {
      const count = this.replicaCount(nodeId) + change;
      assertShared(count >= 0, "Server %s has a negative number of replicas", nodeId);
      if (count === 0) this.#replicaCounts.delete(nodeId);
      else this.#replicaCounts.set(nodeId, count);
    }
  }
}

class SortedNames {
  readonly #names: string[] = [];

  get size(): number {
    return this.#names.length;
  }

  /** The name must be absent. */
  add(name: string): void {
    this.#names.splice(this.#placeOf(name), 0, name);
  }

  /** The name must be present. */
  delete(name: string): void {
    this.#names.splice(this.#placeOf(name), 1);
  }

  page({ prefix = "", after = "", limit, isShown }: TopicFilter): string[] {
    const result: string[] = [];
    let at = Math.max(this.#placeOf(prefix), this.#placeOf(after));
    if (after !== "" && this.#names[at] === after) at += 1;
    for (; result.length < limit; at += 1) {
      const name = this.#names[at];
      if (name === undefined || !name.startsWith(prefix)) break;
      if (isShown?.(name) !== false) result.push(name);
    }
    return result;
  }

  /** Place of the first name that is not before `name`. */
  #placeOf(name: string): number {
    const names = this.#names;
    return firstNotBefore(0, names.length, (at) => elementAt(names, at) < name);
  }
}
