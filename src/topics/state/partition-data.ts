/*
 * The fields of a topic's replicated state, and their encoding. `partition-state.ts` and `restore-commands.ts` change them.
 *
 * A new feature adds a field to `SectionData`. The compiler then requires its row in `SECTIONS`, its initial value in
 * `newPartitionData`, and its value after a restore in `restore-commands.ts`.
 */

import { ByteReader, concat, MalformedBytesError, NewerFormatError } from "../../base/bytes.ts";
import {
  BYTES,
  type Codec,
  codecOf,
  type Decoded,
  FLAG,
  INTEGER,
  listOf,
  struct,
} from "../../base/codec.ts";
import { PartsWriter, writeParts } from "../../base/parts-writer.ts";
import { needsKeyIndex, TOPIC_SETTING_TABLE, type TopicSettings } from "../definitions/settings.ts";
import { NO_ORPHAN_ERASURE, ORPHAN_ERASURE, type OrphanErasure } from "../delays/erasure.ts";
import { KeptJobs } from "../delays/kept-jobs.ts";
import { DelayTable } from "../delays/table.ts";
import { RecentRequests } from "../groups/jobs/commands.ts";
import { KafkaOffsetTable } from "../groups/kafka-offsets.ts";
import { GroupTable } from "../groups/table.ts";
import { EndedIds } from "../producers/ended-ids.ts";
import { ScopedTokens } from "../producers/fencing.ts";
import { KafkaProducerTable } from "../producers/kafka-producers.ts";
import { ProducerTable } from "../producers/producers.ts";
import { RecordIdTable } from "../producers/record-ids.ts";
import { OffsetRanges } from "../records/offset-ranges.ts";
import { ScheduleTable } from "../schedules/table.ts";
import { DecisionTable } from "../transactions/decisions.ts";
import { SplitTransactions } from "../transactions/split-transactions.ts";
import { StagedEffects } from "../transactions/staged.ts";
import { TransactionTable } from "../transactions/table.ts";
import { TransactionalIdTable } from "../transactions/transactional-ids.ts";
import { CanceledOriginals } from "./canceled-originals.ts";
import { DEADLINES, type Deadlines } from "./deadlines.ts";
import { KEY_ERASURE, type KeyErasure, NO_KEY_ERASURE } from "./erasure-point.ts";
import { isLeftoversUsed, LEFTOVERS, type Leftovers, NO_LEFTOVERS } from "./leftovers.ts";
import { RECORD_SIZES, type RecordSizes } from "./record-sizes.ts";
import { RESTORE_POINT, type RestorePoint } from "./restore-point.ts";
import { LINEAGE, type Lineage } from "./splits.ts";
import {
  NO_TOMBSTONE_REMOVAL,
  TOMBSTONE_REMOVAL,
  type TombstoneRemoval,
} from "./tombstone-removal.ts";

/**
 * How far a topic is to be compacted. This point and the records alone determine which records are removed:
 *
 * - below `endOffset`, the latest record of each key stays, and so does every record without a key;
 * - among these, the tombstones below `removedTombstonesEnd` are removed too.
 *
 * Replicas may therefore compact at different times and in steps of any size, and still end with the same records.
 */
const COMPACTION_POINT = struct({
  endOffset: INTEGER,
  /** The leader's clock when `endOffset` last rose, or 0 if it never has. */
  endTimeUs: INTEGER,
  /**
   * At `cleanTimeUs`, no replica had an older record of any key below this offset. A tombstone there has nothing left
   * to delete, so it may be removed once readers have had time to see it.
   */
  cleanOffset: INTEGER,
  cleanTimeUs: INTEGER,
  /** At most `cleanOffset`. */
  removedTombstonesEnd: INTEGER,
});

export type CompactionPoint = Decoded<typeof COMPACTION_POINT>;

export const NOT_COMPACTED: CompactionPoint = {
  endOffset: 0,
  endTimeUs: 0,
  cleanOffset: 0,
  cleanTimeUs: 0,
  removedTombstonesEnd: 0,
};

/**
 * The cluster's continuous archive has the records below `endOffset`, if it still is of that generation
 * (`metadata/archive-state.ts`). The offset falls when the archive has lost records.
 */
const ARCHIVED_POINT = struct({ generation: INTEGER, endOffset: INTEGER });

export type ArchivedPoint = Decoded<typeof ARCHIVED_POINT>;

const NOT_ARCHIVED: ArchivedPoint = { generation: 0, endOffset: 0 };

/** Every append of a stream's producer adds a range, so this set keeps fewer than those of delayed records. */
const STREAM_RANGES_MAX = 1_024;

/** The fields that have no initial value. */
export interface PartitionExtent {
  settings: TopicSettings;
  /** Invariant: `startOffset <= nextOffset`, and no command lowers either. */
  startOffset: number;
  /** Invariant: offsets are dense, so an accepted batch begins here. `PartitionMachine` asserts this against the log. */
  nextOffset: number;
  lastAppendTimeUs: number | undefined;
}

/** The fields that are stored in a section each. */
interface SectionData {
  conflictFloor: number;
  scopedTokens: ScopedTokens;
  groups: GroupTable;
  /** Invariant: `removedTombstonesEnd <= cleanOffset <= endOffset <= nextOffset`. */
  compaction: CompactionPoint;
  restore: RestorePoint | undefined;
  ids: RecordIdTable;
  endedIds: EndedIds;
  delays: DelayTable;
  canceled: CanceledOriginals;
  kafkaProducers: KafkaProducerTable;
  kafkaOffsets: KafkaOffsetTable;
  archived: ArchivedPoint;
  orphanErasure: OrphanErasure;
  transactions: TransactionTable;
  decisions: DecisionTable;
  /** Only the coordinator of Kafka's transactions has any. */
  transactionalIds: TransactionalIdTable;
  /** As the leader has last recorded them. A trim does not change them. */
  sizes: RecordSizes;
  jobRequests: RecentRequests;
  schedules: ScheduleTable;
  staged: StagedEffects;
  splitTransactions: SplitTransactions;
  /** No outcome depends on it. A read by key sets it, unless the settings `keyIndex` and `prefixDelimiter` decide it. */
  isReadByKey: boolean;
  /** Invariant: `endOffset <= recordsEnd <= nextOffset`. */
  keyErasure: KeyErasure;
  /** See `ErasingState.deletionsEnd`. */
  deletionsEnd: number;
  /** The offsets of the states and closing marks of HTTP streams that were appended since feature level 25. */
  streamRecords: OffsetRanges;
  kept: KeptJobs;
  leftovers: Leftovers;
  /** Undefined until a key has had a deadline. */
  deadlines: Deadlines | undefined;
  /** Invariant: `removed.before <= erased.before <= keyErasure.endOffset`. */
  tombstoneRemoval: TombstoneRemoval;
  /** Undefined unless the partition has been split, or has come from a split. */
  lineage: Lineage | undefined;
  /** The number of partitions after the last split that has finished in all replicas. */
  finishedSplitCount: number | undefined;
}

/** The fields outside {@link SectionData} precede the sections in the encoding, and their list is final. */
export interface PartitionData extends PartitionExtent, SectionData {
  fencingToken: number | undefined;
  producers: ProducerTable;
  timeResets: readonly number[];
}

/** Returns the data of a topic that has used no feature. */
export function newPartitionData(extent: PartitionExtent): PartitionData {
  return {
    settings: extent.settings,
    startOffset: extent.startOffset,
    nextOffset: extent.nextOffset,
    lastAppendTimeUs: extent.lastAppendTimeUs,
    fencingToken: undefined,
    producers: new ProducerTable(),
    timeResets: [],
    conflictFloor: 0,
    scopedTokens: new ScopedTokens(),
    groups: new GroupTable(),
    compaction: NOT_COMPACTED,
    restore: undefined,
    ids: new RecordIdTable(),
    endedIds: new EndedIds(),
    delays: new DelayTable(),
    canceled: new CanceledOriginals(),
    kafkaProducers: new KafkaProducerTable(),
    kafkaOffsets: new KafkaOffsetTable(),
    archived: NOT_ARCHIVED,
    orphanErasure: NO_ORPHAN_ERASURE,
    transactions: new TransactionTable(),
    decisions: new DecisionTable(),
    transactionalIds: new TransactionalIdTable(),
    sizes: [],
    jobRequests: new RecentRequests(),
    schedules: new ScheduleTable(),
    staged: new StagedEffects(),
    splitTransactions: new SplitTransactions(),
    isReadByKey: needsKeyIndex(extent.settings),
    keyErasure: NO_KEY_ERASURE,
    deletionsEnd: 0,
    streamRecords: new OffsetRanges(STREAM_RANGES_MAX),
    kept: new KeptJobs(),
    leftovers: NO_LEFTOVERS,
    deadlines: undefined,
    tombstoneRemoval: NO_TOMBSTONE_REMOVAL,
    lineage: undefined,
    finishedSplitCount: undefined,
  };
}

/** Raises the first offset to `offset`, which is at most the next offset. */
export function raiseStartOffset(data: PartitionData, offset: number): void {
  data.startOffset = Math.max(data.startOffset, offset);
  if (data.timeResets.length === 0) return;
  data.timeResets = data.timeResets.filter((reset) => reset > data.startOffset);
}

/**
 * No command removes a record from this offset on. It is the stable offset, except that it does not depend on the first
 * offset, which `PartitionMachine.captureTrim` may have raised before the command is applied again.
 */
export function removableEndOf({ nextOffset, transactions }: PartitionData): number {
  return Math.min(nextOffset, transactions.firstOpenOffset);
}

interface Section<T> {
  /** A tag is never changed or reused. */
  readonly tag: number;
  readonly codec: Codec<NonNullable<T>>;
  /** An unused feature has no section. */
  readonly isUsed: (value: NonNullable<T>) => boolean;
  /** The section grows with the use of the topic. */
  readonly isLarge?: true;
  /** The decoded value does not refer to the section's bytes, so they need not be copied. */
  readonly keepsNoView?: true;
  /** A backup omits the section, and a restored topic has its own. */
  readonly isOmittedFromBackups?: true;
  /** Replaces the codec's `write` in a backup. */
  readonly writeBackup?: Codec<NonNullable<T>>["write"];
}

type SectionName = keyof SectionData;

const OF_TRANSACTIONS = {
  isUsed: (table: { readonly isUnused: boolean }) => !table.isUnused,
  isLarge: true,
  isOmittedFromBackups: true,
} as const;

const SECTIONS: { readonly [Name in SectionName]: Section<SectionData[Name]> } = {
  conflictFloor: {
    tag: 1,
    codec: INTEGER,
    isUsed: (floor) => floor > 0,
  },
  scopedTokens: {
    tag: 2,
    codec: codecOf(ScopedTokens),
    isUsed: (tokens) => !tokens.isEmpty,
    isLarge: true,
  },
  groups: {
    tag: 3,
    codec: codecOf(GroupTable),
    keepsNoView: true,
    writeBackup: (writer, table) => table.encode(writer, true),
    isUsed: (table) => !table.isUnused,
    isLarge: true,
  },
  compaction: {
    tag: 4,
    codec: COMPACTION_POINT,
    isUsed: (point) => point !== NOT_COMPACTED,
  },
  restore: {
    tag: 5,
    codec: RESTORE_POINT,
    isUsed: () => true,
  },
  ids: {
    tag: 6,
    codec: codecOf(RecordIdTable),
    isUsed: (table) => !table.isUnused,
    isLarge: true,
  },
  delays: {
    tag: 7,
    codec: codecOf(DelayTable),
    isUsed: (table) => !table.isUnused,
    isLarge: true,
  },
  kafkaProducers: {
    tag: 8,
    codec: codecOf(KafkaProducerTable),
    writeBackup: (writer, table) => table.encodeUnpacked(writer),
    isUsed: (table) => !table.isEmpty,
    isLarge: true,
  },
  kafkaOffsets: {
    tag: 9,
    codec: codecOf(KafkaOffsetTable),
    isUsed: (table) => !table.isUnused,
    isLarge: true,
  },
  archived: {
    tag: 10,
    codec: ARCHIVED_POINT,
    isUsed: (point) => point !== NOT_ARCHIVED,
    isOmittedFromBackups: true,
  },
  orphanErasure: {
    tag: 11,
    codec: ORPHAN_ERASURE,
    isUsed: ({ id }) => id > 0,
  },
  transactions: {
    tag: 12,
    codec: codecOf(TransactionTable),
    ...OF_TRANSACTIONS,
  },
  decisions: {
    tag: 13,
    codec: codecOf(DecisionTable),
    ...OF_TRANSACTIONS,
  },
  transactionalIds: {
    tag: 14,
    codec: codecOf(TransactionalIdTable),
    ...OF_TRANSACTIONS,
  },
  // A backup has the sizes beside the state.
  sizes: {
    tag: 15,
    codec: RECORD_SIZES,
    isUsed: ({ length }) => length > 0,
    isOmittedFromBackups: true,
  },
  jobRequests: {
    tag: 16,
    codec: codecOf(RecentRequests),
    isUsed: ({ isEmpty }) => !isEmpty,
    isOmittedFromBackups: true,
  },
  schedules: {
    tag: 20,
    codec: codecOf(ScheduleTable),
    isUsed: ({ isUsed }) => isUsed,
    isLarge: true,
  },
  staged: {
    tag: 25,
    codec: codecOf(StagedEffects),
    ...OF_TRANSACTIONS,
  },
  splitTransactions: {
    tag: 45,
    codec: codecOf(SplitTransactions),
    ...OF_TRANSACTIONS,
  },
  isReadByKey: {
    tag: 26,
    codec: FLAG,
    isUsed: (isRead) => isRead,
  },
  streamRecords: {
    tag: 29,
    codec: {
      ...codecOf(OffsetRanges),
      read: (reader) => OffsetRanges.decode(reader, STREAM_RANGES_MAX),
    },
    isUsed: ({ end }) => end > 0,
    isLarge: true,
  },
  keyErasure: {
    tag: 27,
    codec: KEY_ERASURE,
    isUsed: ({ endOffset, promised }) => endOffset > 0 || promised !== undefined,
  },
  deletionsEnd: {
    tag: 30,
    codec: INTEGER,
    isUsed: (end) => end > 0,
  },
  endedIds: {
    tag: 31,
    codec: codecOf(EndedIds),
    isUsed: (table) => !table.isUnused,
    isLarge: true,
  },
  canceled: {
    tag: 32,
    codec: codecOf(CanceledOriginals),
    isUsed: (originals) => !originals.isUnused,
    isLarge: true,
  },
  leftovers: {
    tag: 36,
    codec: LEFTOVERS,
    isUsed: isLeftoversUsed,
    isOmittedFromBackups: true,
  },
  tombstoneRemoval: {
    tag: 38,
    codec: TOMBSTONE_REMOVAL,
    isUsed: ({ erased }) => erased.mark > 0,
  },
  deadlines: {
    tag: 39,
    codec: DEADLINES,
    isUsed: () => true,
  },
  finishedSplitCount: {
    tag: 46,
    codec: INTEGER,
    isUsed: () => true,
  },
  lineage: {
    tag: 41,
    codec: LINEAGE,
    isUsed: () => true,
  },
  // A restore takes the runs from the records.
  kept: {
    tag: 35,
    codec: codecOf(KeptJobs),
    writeBackup: (writer, table) => table.encode(writer, true),
    isUsed: ({ isUsed }) => isUsed,
  },
};

/** By rising tag. */
const SECTION_NAMES = (Object.keys(SECTIONS) as SectionName[]).sort(
  (left, right) => SECTIONS[left].tag - SECTIONS[right].tag,
);

const VERSION_PLAIN = 1;
/** The version of states with time resets, which exist since feature level 2. */
const VERSION_RESETS = 2;
/** The version of states with sections, which exist since feature level 4. */
const VERSION_SECTIONS = 3;

/** The bits that say which optional fields are present. */
const HAS_APPEND_TIME = 1;
const HAS_FENCING_TOKEN = 2;

const TIME_RESETS = listOf(INTEGER);
const VIEW: Codec<Uint8Array> = { ...BYTES, read: (reader) => reader.sized() };
const ENCODED_SECTION = struct({ tag: INTEGER, bytes: VIEW });
const ENCODED_SECTIONS = listOf(ENCODED_SECTION);

interface EncodedSection {
  readonly tag: number;
  readonly parts: readonly Uint8Array[];
}

export type EncodingPurpose = "replica" | "backup";

/**
 * Encodes a topic's state. The same state gives the same bytes on every replica.
 *
 *     [version u8: 1; 2 with time resets; 3 with sections][present u8: 1 append time, 2 fencing token]
 *     [start offset varint][next offset varint]
 *     [last append time varint]? [fencing token varint]?
 *     [settings: see TOPIC_SETTING_TABLE.write][producers: see ProducerTable.encode]
 *     [time reset count varint][offset varint] per time reset, from version 2 on
 *     [section count varint][tag varint][length varint][bytes] per section, by rising tag, with version 3 only
 */
export function encodePartitionData(data: PartitionData, purpose: EncodingPurpose): Uint8Array {
  const { lastAppendTimeUs, fencingToken, timeResets } = data;
  const present =
    (lastAppendTimeUs === undefined ? 0 : HAS_APPEND_TIME) |
    (fencingToken === undefined ? 0 : HAS_FENCING_TOKEN);
  const sections = SECTION_NAMES.flatMap((name) => encodeSection(data, name, purpose) ?? []);
  const olderVersion = timeResets.length > 0 ? VERSION_RESETS : VERSION_PLAIN;
  const version = sections.length > 0 ? VERSION_SECTIONS : olderVersion;
  const writer = new PartsWriter().u8(version).u8(present);
  writer.varint(data.startOffset).varint(data.nextOffset);
  if (lastAppendTimeUs !== undefined) writer.varint(lastAppendTimeUs);
  if (fencingToken !== undefined) writer.varint(fencingToken);
  TOPIC_SETTING_TABLE.write(writer, data.settings);
  data.producers.encode(writer);
  if (version >= VERSION_RESETS) TIME_RESETS.write(writer, timeResets);
  if (version >= VERSION_SECTIONS) writer.varint(sections.length);
  for (const { tag, parts } of sections) writeParts(writer.varint(tag), parts);
  return concat(writer.parts);
}

function encodeSection<Name extends SectionName>(
  data: SectionData,
  name: Name,
  purpose: EncodingPurpose,
): EncodedSection | undefined {
  const { tag, codec, isUsed, isOmittedFromBackups, writeBackup } = SECTIONS[name];
  const value = data[name];
  if (value === undefined || !isUsed(value)) return undefined;
  if (purpose === "backup" && isOmittedFromBackups) return undefined;
  const writer = new PartsWriter();
  if (purpose === "backup" && writeBackup) writeBackup(writer, value);
  else codec.write(writer, value);
  return { tag, parts: writer.parts };
}

/** Reads what {@link encodePartitionData} wrote. @throws MalformedBytesError; NewerFormatError for an unknown version or section */
export function decodePartitionData(
  bytes: Uint8Array,
  { skipsLargeSections = false } = {},
): PartitionData {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version < VERSION_PLAIN || version > VERSION_SECTIONS) {
    throw new NewerFormatError(`A topic's state has the unknown version ${version}`);
  }
  const present = reader.u8();
  const startOffset = reader.varint();
  const nextOffset = reader.varint();
  const lastAppendTimeUs = present & HAS_APPEND_TIME ? reader.varint() : undefined;
  const fencingToken = present & HAS_FENCING_TOKEN ? reader.varint() : undefined;
  const settings = TOPIC_SETTING_TABLE.read(reader);
  const data = newPartitionData({ settings, startOffset, nextOffset, lastAppendTimeUs });
  data.fencingToken = fencingToken;
  data.producers = ProducerTable.decode(reader);
  if (version >= VERSION_RESETS) data.timeResets = TIME_RESETS.read(reader);
  const sections = version >= VERSION_SECTIONS ? ENCODED_SECTIONS.read(reader) : [];
  for (const { tag, bytes: section } of sections) {
    const name = SECTION_NAMES.find((one) => SECTIONS[one].tag === tag);
    if (name === undefined)
      throw new NewerFormatError(`A topic's state has the unknown section ${tag}`);
    if (!(skipsLargeSections && SECTIONS[name].isLarge)) decodeSection(data, name, section);
  }
  if (reader.remaining > 0) {
    throw new MalformedBytesError(`A topic's state has ${reader.remaining} trailing bytes`);
  }
  return data;
}

function decodeSection<Name extends SectionName>(
  data: SectionData,
  name: Name,
  bytes: Uint8Array,
): void {
  const { tag, codec, keepsNoView } = SECTIONS[name];
  const reader = new ByteReader(keepsNoView ? bytes : new Uint8Array(bytes));
  data[name] = codec.read(reader);
  if (reader.remaining > 0) {
    throw new MalformedBytesError(`Section ${tag} of a topic's state has trailing bytes`);
  }
}
