/* The commands of the catalogue that create, grow and delete topics. */

import { type CommandFormats, INTEGER, listOf, type OfKind, struct, TEXT } from "../base/codec.ts";
import { elementAt } from "../base/errors.ts";
import { type Generation, topicIdsOf } from "../base/generations.ts";
import {
  allPartitions,
  PARTITION_COUNT_MAX,
  parsePartitionName,
  partitionIdOf,
  partitionName,
} from "../base/partitions.ts";
import { isServerTopic } from "../base/topic-names.ts";
import { type Refusal, refuse } from "../topics/definitions/errors.ts";
import { DEFAULT_TOPIC_NAME, TRANSACTIONS_TOPIC_NAME } from "../topics/definitions/names.ts";
import { TOPIC_SETTING_TABLE } from "../topics/definitions/settings.ts";
import { withLayout } from "../topics/records/partitioning.ts";
import { type CatalogueEntry, FIRST_GROUPS, type TopicTable } from "./catalogue-topics.ts";
import { newPartition, type PartitionPlacement, PLACES, type WantedPlace } from "./members.ts";

/** See `COMMANDS` in `catalogue-commands.ts`, whose tags these share. */
export const TOPIC_COMMANDS = {
  create: [
    5,
    struct({
      name: TEXT,
      /** The leader's limit: it travels, since a setting of one node must not decide. */
      topicCountMax: INTEGER,
      settings: TOPIC_SETTING_TABLE,
      places: PLACES,
    }),
  ],
  /** Deletes a topic with all of its partitions. `topicId` 0: whichever has the name. */
  delete: [6, struct({ name: TEXT, topicId: INTEGER })],
  /** Creates a partitioned topic, with the places of each of its partitions. */
  createPartitioned: [
    14,
    struct({
      name: TEXT,
      topicCountMax: INTEGER,
      settings: TOPIC_SETTING_TABLE,
      partitions: listOf(PLACES),
      /** See {@link CatalogueEntry}. Empty unless a restore creates the topic. */
      restoreSource: TEXT,
    }),
  ],
  /** Adds partitions to the topic, if it still has this ID. They begin with these settings and groups. */
  grow: [
    18,
    struct({
      name: TEXT,
      topicId: INTEGER,
      topicCountMax: INTEGER,
      settings: TOPIC_SETTING_TABLE,
      groups: FIRST_GROUPS,
      partitions: listOf(PLACES),
    }),
  ],
  /**
   * Splits each partition, if the topic still has this ID. A child is placed as its parent is, and begins as a copy of it.
   * `placementSum` is the {@link placementSumOf} the partitions whose replicas were checked.
   */
  split: [
    28,
    struct({
      name: TEXT,
      topicId: INTEGER,
      topicCountMax: INTEGER,
      partitionCount: INTEGER,
      placementSum: INTEGER,
    }),
  ],
} as const satisfies CommandFormats;

type CommandOf<K extends keyof typeof TOPIC_COMMANDS> = OfKind<typeof TOPIC_COMMANDS, K>;
type Places = readonly WantedPlace[];

export type TopicsOutcome =
  | { readonly kind: "created"; readonly entry: CatalogueEntry }
  /** As it was. */
  | { readonly kind: "deleted"; readonly entry: CatalogueEntry }
  | { readonly kind: "createdPartitioned"; readonly entries: readonly CatalogueEntry[] }
  | { readonly kind: "deletedPartitioned"; readonly entries: readonly CatalogueEntry[] }
  /** All partitions of the topic. */
  | { readonly kind: "grown"; readonly entries: readonly CatalogueEntry[] }
  | Refusal;

/** What the commands use of the catalogue. */
export interface TopicHost {
  readonly topics: TopicTable;
  canHold(places: Places): boolean;
  /** Takes consecutive IDs. @returns the first of them, and the time of the command */
  giveIds(count: number): Pick<CatalogueEntry, "id" | "createTimeUs">;
  giveReplicaId(): number;
  topicsBefore(topicId: number): number;
}

export function createTopic(host: TopicHost, command: CommandOf<"create">): TopicsOutcome {
  const { name, settings, places } = command;
  const refusal = refusalOfName(host, name) ?? refusalOfPlaces(host, command, [places]);
  if (refusal !== undefined) return refusal;
  return { kind: "created", entry: addEntry(host, { name, ...host.giveIds(1), settings }, places) };
}

export function createPartitioned(
  host: TopicHost,
  command: CommandOf<"createPartitioned">,
): TopicsOutcome {
  const { name, settings, partitions, restoreSource } = command;
  if (partitions.length < 2 || partitions.length !== settings.partitions)
    return refuse("FIELD_INVALID", { field: "partitions" });
  const refusal = refusalOfName(host, name) ?? refusalOfPlaces(host, command, partitions);
  if (refusal !== undefined) return refusal;
  // The topic has an ID of its own, so that it is never mistaken for its first partition.
  const topic = {
    name,
    ...host.giveIds(1 + partitions.length),
    settings,
    ...(restoreSource !== "" && { restoreSource }),
  };
  return { kind: "createdPartitioned", entries: addPartitions(host, topic, 0, partitions) };
}

export function growTopic(host: TopicHost, command: CommandOf<"grow">): TopicsOutcome {
  if (host.topics.partitioned(command.name)?.isByKey && hasId(host, command))
    return refuse("FIELD_INVALID", { field: "partitions" });
  return addGeneration(host, command);
}

/** It rises whenever the replicas of one of these partitions change. */
export function placementSumOf(partitions: readonly CatalogueEntry[]): number {
  return partitions.reduce((sum, { placementVersion }) => sum + placementVersion, 0);
}

export function splitTopic(host: TopicHost, command: CommandOf<"split">): TopicsOutcome {
  const { name, partitionCount } = command;
  const parents = host.topics.partitionsOf(name);
  const [first] = parents;
  // A replica that is leaving may be the only one that would have the children's records.
  const isMoving = parents.some(({ leaving }) => leaving.length > 0);
  // New voters would keep the children from electing leaders until they have copied the parent and a child.
  const isStale = !hasId(host, command) || placementSumOf(parents) !== command.placementSum;
  if (!first || isMoving || isStale) return refuse("PLACEMENT_STALE", { topic: name });
  const isByClient = host.topics.partitioned(name)?.isByKey === false;
  if (isByClient || partitionCount % parents.length !== 0 || partitionCount > PARTITION_COUNT_MAX)
    return refuse("FIELD_INVALID", { field: "partitions" });
  const partitions = allPartitions(partitionCount)
    .slice(parents.length)
    .map((child) => elementAt(parents, child % parents.length).replicas)
    .map((replicas) => replicas.map(({ nodeId, role }) => ({ nodeId, role })));
  const { replicationFactor } = first;
  const settings = { ...first.settings, ...(replicationFactor > 0 && { replicationFactor }) };
  return addGeneration(host, { ...command, settings, groups: [], partitions }, { isSplit: true });
}

function hasId({ topics }: TopicHost, { name, topicId }: { name: string; topicId: number }) {
  return (topics.partitioned(name) ?? topics.get(name))?.id === topicId;
}

function addGeneration(
  host: TopicHost,
  command: Omit<CommandOf<"grow">, "kind">,
  kind: Pick<Generation, "isSplit"> = {},
): TopicsOutcome {
  const { topics } = host;
  const { name, topicId, groups, partitions } = command;
  const existing = topics.partitionsOf(name);
  const [first] = existing;
  if (first === undefined || !hasId(host, command))
    return refuse("PLACEMENT_STALE", { topic: name });
  if (isReserved(name) || name.includes("~")) return refuse("FIELD_INVALID", { field: "name" });
  const partitionCount = existing.length + partitions.length;
  if (partitions.length === 0 || partitionCount > PARTITION_COUNT_MAX)
    return refuse("FIELD_INVALID", { field: "partitions" });
  const refusal = refusalOfPlaces(host, command, partitions);
  if (refusal !== undefined) return refusal;
  const original = {
    id: topicId,
    partitionCount: existing.length,
    createTimeUs: first.createTimeUs,
    topicsBefore: host.topicsBefore(topicId),
    groups: [],
  };
  const given = host.giveIds(1 + partitionCount);
  const topicsBefore = host.topicsBefore(given.id);
  const added = { ...given, ...kind, partitionCount, topicsBefore, groups };
  const generations = [...(first.generations ?? [original]), added];
  for (const [partition, entry] of existing.entries()) {
    topics.delete(entry);
    topics.set({ ...entry, name: partitionName(name, partition), generations });
  }
  const settings = withLayout(command.settings, generations);
  addPartitions(host, { name, ...given, settings, generations }, existing.length, partitions);
  return { kind: "grown", entries: topics.partitionsOf(name) };
}

export function deleteTopic(
  topics: TopicTable,
  { name, topicId }: CommandOf<"delete">,
): TopicsOutcome {
  const isCoordinator = name === TRANSACTIONS_TOPIC_NAME && topicId !== 0;
  if (isReserved(name) && !isCoordinator) return refuse("TOPIC_RESERVED", { topic: name });
  if (parsePartitionName(name) !== undefined) return refuse("FIELD_INVALID", { field: "name" });
  const entries = topics.partitionsOf(name);
  const [entry] = entries;
  if (entry === undefined) return refuse("TOPIC_NOT_FOUND", { topic: name });
  const partitioned = topics.partitioned(name);
  const { id } = partitioned ?? entry;
  if (topicId !== 0 && !topicIdsOf(id, entry.generations).includes(topicId))
    return refuse("TOPIC_REPLACED", { topic: name, topicId: id });
  for (const one of entries) topics.delete(one);
  return partitioned === undefined
    ? { kind: "deleted", entry }
    : { kind: "deletedPartitioned", entries };
}

/** Such a topic can neither grow nor be deleted. */
export function isReserved(name: string): boolean {
  return name === DEFAULT_TOPIC_NAME || isServerTopic(name);
}

function refusalOfName({ topics }: TopicHost, name: string): Refusal | undefined {
  if (name.includes("~")) return refuse("FIELD_INVALID", { field: "name" });
  return topics.partitionsOf(name).length > 0 ? refuse("TOPIC_EXISTS", { topic: name }) : undefined;
}

function refusalOfPlaces(
  host: TopicHost,
  { name, topicCountMax }: Pick<CommandOf<"create">, "name" | "topicCountMax">,
  partitions: readonly Places[],
): Refusal | undefined {
  if (host.topics.partitionCount + partitions.length > topicCountMax)
    return refuse("TOPIC_LIMIT", { topicCountMax });
  if (partitions.every((places) => host.canHold(places))) return undefined;
  return refuse("PLACEMENT_STALE", { topic: name });
}

type NewEntry = Omit<CatalogueEntry, keyof PartitionPlacement | "replicationFactor">;

/** @param first the number of the first new partition */
function addPartitions(
  host: TopicHost,
  topic: NewEntry,
  first: number,
  partitions: readonly Places[],
): CatalogueEntry[] {
  return partitions.map((places, at) => {
    const [name, id] = [partitionName(topic.name, first + at), partitionIdOf(topic.id, first + at)];
    return addEntry(host, { ...topic, name, id }, places);
  });
}

function addEntry(host: TopicHost, fields: NewEntry, places: Places): CatalogueEntry {
  const replicationFactor = fields.settings.replicationFactor ?? 0;
  const entry = { ...fields, replicationFactor, ...newPartition(places, host.giveReplicaId) };
  host.topics.set(entry);
  return entry;
}
