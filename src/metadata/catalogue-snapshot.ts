import { AccessState } from "../access/access-state.ts";
import { ByteReader, ByteWriter, MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import { INTEGER, listOf } from "../base/codec.ts";
import { ArchiveState } from "./archive-state.ts";
import { TOPIC_ENTRY, TopicTable } from "./catalogue-topics.ts";
import { KafkaState } from "./kafka-state.ts";
import { MemberAddresses } from "./member-addresses.ts";
import {
  MEMBER_STATE,
  type Member,
  PARTITION,
  type PartitionPlacement,
  placeOn,
  SERVER,
} from "./members.ts";
import { SERVER_RETENTION, type ServerRetention } from "./retention-defaults.ts";
import { readSkipped, type SkippedIds, writeSkipped } from "./skipped-ids.ts";
import { STORED_LEVELS } from "./stored-levels.ts";

const NOWHERE: PartitionPlacement = { initial: [], replicas: [], leaving: [], placementVersion: 0 };

/** The replicated fields of the catalogue. `CatalogueState` changes them. */
export class CatalogueData {
  clusterId = "";
  featureLevel: number = STORED_LEVELS.initial;
  readonly members = new Map<string, Member>();
  /** The IDs of removed members, which cannot join again. */
  readonly removed = new Set<string>();
  cluster = NOWHERE;
  readonly topics = new TopicTable();
  readonly access = new AccessState();
  kafka = new KafkaState();
  readonly externalAddresses = new MemberAddresses();
  archive = new ArchiveState();
  /** By node ID, of the members that have a default limit. */
  readonly retentions = new Map<string, ServerRetention>();
  skippedIds: SkippedIds = [];
  lastTimeUs = 0;
  nextTopicId: number;
  nextReplicaId: number;

  constructor(nextTopicId: number, nextReplicaId: number) {
    this.nextTopicId = nextTopicId;
    this.nextReplicaId = nextReplicaId;
  }
}

export function sortedMembers({ members }: CatalogueData): Member[] {
  return [...members.values()].sort((left, right) => (left.nodeId < right.nodeId ? -1 : 1));
}

/** Sections have no tags: a snapshot has all sections up to its version, which is the lowest that holds the state. */
interface Section {
  readonly version: number;
  /** The feature level from which the state needs the section, or may need it if there is an `isUsed`. */
  readonly level: number;
  isUsed?(data: CatalogueData): boolean;
  write(writer: ByteWriter, data: CatalogueData): void;
  /** @param pinnedIds collects the partitions to pin once the topics have been read */
  read(reader: ByteReader, data: CatalogueData, pinnedIds: number[]): void;
}

const PINNED_IDS = listOf(INTEGER);
const RETENTIONS = listOf(SERVER_RETENTION);

/** In the order of their bytes. */
const SECTIONS: readonly Section[] = [
  {
    version: 3,
    level: STORED_LEVELS.versionGuard,
    write: (writer, data) => writer.varint(data.featureLevel),
    read: (reader, data) => {
      data.featureLevel = reader.varint();
    },
  },
  { version: 2, level: STORED_LEVELS.initial, write: writeCluster, read: readCluster },
  {
    version: 4,
    level: STORED_LEVELS.access,
    write: (writer, { access }) => access.write(writer),
    read: (reader, { access }) => access.become(AccessState.read(reader)),
  },
  {
    version: 5,
    level: STORED_LEVELS.tickets,
    write: (writer, { access }) => access.writeTicketKeys(writer),
    read: (reader, { access }) => access.readTicketKeys(reader),
  },
  {
    version: 6,
    level: STORED_LEVELS.kafka,
    write: (writer, { kafka }) => kafka.write(writer),
    read: (reader, data) => {
      data.kafka = KafkaState.read(reader);
    },
  },
  {
    version: 7,
    level: STORED_LEVELS.archiveState,
    write: (writer, { archive }) => archive.write(writer),
    read: (reader, data) => {
      data.archive = ArchiveState.read(reader);
    },
  },
  {
    version: 9,
    level: STORED_LEVELS.retention,
    isUsed: ({ retentions }) => retentions.size > 0,
    write: (writer, { retentions }) => RETENTIONS.write(writer, [...retentions.values()]),
    read: (reader, { retentions }) => {
      for (const one of RETENTIONS.read(reader)) retentions.set(one.nodeId, one);
    },
  },
  {
    version: 10,
    level: STORED_LEVELS.pinnedPlacement,
    isUsed: ({ topics }) => topics.pinnedIds().length > 0,
    write: (writer, { topics }) => PINNED_IDS.write(writer, topics.pinnedIds()),
    read: (reader, _data, pinnedIds) => {
      for (const id of PINNED_IDS.read(reader)) pinnedIds.push(id);
    },
  },
  {
    version: 11,
    level: STORED_LEVELS.externalAddress,
    isUsed: ({ externalAddresses }) => externalAddresses.size > 0,
    write: (writer, { externalAddresses }) => externalAddresses.write(writer),
    read: (reader, { externalAddresses }) => externalAddresses.read(reader),
  },
  {
    version: 8,
    level: STORED_LEVELS.growth,
    isUsed: ({ topics }) => topics.hasGenerations,
    write: (writer, { topics }) => topics.writeGenerations(writer),
    read: (reader, { topics }) => topics.readGenerations(reader),
  },
  {
    version: 12,
    level: STORED_LEVELS.splits,
    isUsed: ({ topics }) => topics.splitTopics().length > 0,
    write: (writer, { topics }) => topics.writeSplits(writer),
    read: (reader, { topics }) => topics.readSplits(reader),
  },
];

/**
 * Encodes the catalogue for a checkpoint:
 *
 *     [version u8][the sections of that version: see SECTIONS]
 *     [topic count varint] and the topics by name: see TOPIC_ENTRY
 *     [skipped topic IDs, from feature level 8 on: see writeSkipped]
 */
export function encodeSnapshot(data: CatalogueData): Uint8Array {
  const writer = writeHead(data);
  for (const entry of data.topics.all()) TOPIC_ENTRY.write(writer, entry);
  return writeSkipped(writer, data.skippedIds).finish();
}

/** Returns the length of a snapshot without visiting every topic. */
export function snapshotBytes(data: CatalogueData): number {
  return writeSkipped(writeHead(data), data.skippedIds).bytes.length + data.topics.encodedBytes;
}

function writeHead(data: CatalogueData): ByteWriter {
  const needed = SECTIONS.filter((one) => one.isUsed?.(data) ?? data.featureLevel >= one.level);
  const version = Math.max(...needed.map((section) => section.version));
  const writer = new ByteWriter().u8(version);
  for (const section of SECTIONS) if (section.version <= version) section.write(writer, data);
  return writer.varint(data.topics.size);
}

/** @throws MalformedBytesError; NewerFormatError for an unknown version */
export function decodeSnapshot(bytes: Uint8Array): CatalogueData {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (!SECTIONS.some((section) => section.version === version)) {
    throw new NewerFormatError(`The cluster metadata has the unknown version ${version}`);
  }
  const data = new CatalogueData(0, 0);
  const pinnedIds: number[] = [];
  for (const section of SECTIONS)
    if (section.version <= version) section.read(reader, data, pinnedIds);
  data.topics.read(reader);
  for (const id of pinnedIds) data.topics.setPinned(id, true);
  if (data.featureLevel >= STORED_LEVELS.skippedIds) data.skippedIds = readSkipped(reader);
  if (reader.remaining > 0) {
    throw new MalformedBytesError(`The cluster metadata has ${reader.remaining} trailing bytes`);
  }
  return data;
}

/**
 *     [next topic ID varint][next replica ID varint][last time varint]
 *     [cluster ID: length varint, UTF-8][placement of _cluster: see PARTITION]
 *     [member count varint] and per member, by ID: [server: see SERVER][state u8]
 *     [count varint] and the removed IDs
 */
function writeCluster(writer: ByteWriter, data: CatalogueData): void {
  writer.varint(data.nextTopicId).varint(data.nextReplicaId).varint(data.lastTimeUs);
  PARTITION.write(writer.text(data.clusterId), data.cluster);
  writer.varint(data.members.size);
  for (const member of sortedMembers(data)) {
    SERVER.write(writer, member);
    MEMBER_STATE.write(writer, member.state);
  }
  writer.varint(data.removed.size);
  for (const nodeId of data.removed) writer.text(nodeId);
}

function readCluster(reader: ByteReader, data: CatalogueData): void {
  data.nextTopicId = reader.varint();
  data.nextReplicaId = reader.varint();
  data.lastTimeUs = reader.varint();
  data.clusterId = reader.text();
  data.cluster = PARTITION.read(reader);
  for (let left = reader.varint(); left > 0; left -= 1) {
    const server = SERVER.read(reader);
    const place = placeOn(data.cluster, server.nodeId);
    if (place === undefined) {
      throw new MalformedBytesError(
        `Member ${server.nodeId} has no replica of the cluster metadata`,
      );
    }
    const state = MEMBER_STATE.read(reader);
    data.members.set(server.nodeId, { ...server, state, clusterReplicaId: place.replicaId });
  }
  for (let left = reader.varint(); left > 0; left -= 1) data.removed.add(reader.text());
}
