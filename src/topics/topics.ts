import type { Abortable } from "../base/abortable.ts";
import type { RecordSpans } from "../base/bytes.ts";
import type { Freshness } from "../base/freshness.ts";
import type { ArchivedBlock, CapturedPartition } from "../storage/record-block.ts";
import type { SummedRange } from "../storage/record-checksum.ts";
import type { CompactionProgress, TombstoneBounds } from "./cleanup/progress.ts";
import type {
  EffectiveGroupSettings,
  EffectiveSettings,
  GroupSettingName,
  GroupSettings,
  StoredSettingName,
  TopicSettings,
} from "./definitions/settings.ts";
import type {
  MemberCall,
  MoveOptions,
  MoveResult,
  ReceiveCall,
  ReceiveResult,
  SettleResult,
} from "./delivery/calls.ts";
import type { QuotaLimit } from "./delivery/quota.ts";
import type { PartitionDelays } from "./delivery/releaser.ts";
import type { KeyExpiry } from "./expiry/key-expiry.ts";
import type { GroupActivity } from "./groups/activity.ts";
import type { DeadLetter } from "./groups/dead-letters/listing.ts";
import type { Failure } from "./groups/failures.ts";
import type {
  CancelCall,
  Job,
  JobAddress,
  JobCaller,
  JobCounts,
  KeyJobsCall,
  RescheduleCall,
  SearchedJobs,
  SkipCall,
} from "./groups/jobs/job.ts";
import type { Lag } from "./groups/lag.ts";
import type { Halt, HeldRecords } from "./groups/state.ts";
import type { RunningDeletions } from "./jobs/running-deletions.ts";
import type { OffsetRange } from "./keys/key-query.ts";
import type { KeyWalk, OrderedQuery } from "./keys/ordered-keys.ts";
import type {
  DeduplicationStatus,
  DuplicateRecord,
  KafkaProducerBatch,
  ProducerBatch,
  RecordOptions,
  UnchangedKeys,
} from "./records/appends.ts";
import type { PartitionOfTopic } from "./records/partitioning.ts";
import type {
  KeyedRecords,
  KeySelector,
  PartitionView,
  ReadLimits,
  RecordRun,
  StoredRecord,
  Waiting,
} from "./records/reads.ts";
import type { PartitionChanges } from "./replica/changes.ts";
import type { SplitGate } from "./replica/split-gate.ts";
import type { Schedules } from "./schedules/schedules.ts";
import type { Enlistment } from "./transactions/commands.ts";
import type { TransactionTable } from "./transactions/table.ts";

/**
 * Topics as the API sees them: the contract between `service/` and what lies below.
 * `cluster/topic-registry.ts` implements {@link Topics}, `partition-handle.ts` implements {@link Partition}.
 *
 * Offsets, ids, epochs, sequences and tokens are safe integers, 0 or more. Times
 * named `*Us` are microseconds since 1970-01-01 UTC. Everything rejects (or, where
 * it returns no promise, throws) with ProglogError only; the reasons are named.
 */

/** A whole topic, or one of its partitions, as the catalogue knows it. */
export interface TopicInfo {
  readonly name: string;
  /** From 1; never given to another topic. */
  readonly id: number;
  readonly createTimeUs: number;
  /** The settings that were given for this topic. */
  readonly settings: TopicSettings;
  /** The settings that apply, including defaults. */
  readonly effectiveSettings: EffectiveSettings;
}

/** Records to append, all or none, and the conditions for that. */
export interface ProduceBatch {
  /** False saves the search for them. */
  readonly mayHaveTombstones?: boolean | undefined;
  /** False saves the search for the field `ttl`. */
  readonly mayHaveTtl?: boolean | undefined;
  /** The server has made its records. They may exceed `maxRecordBytes`, because a key must expire even if its tombstone does. */
  readonly isOwn?: boolean;
  /** Its tombstones are null values of a Kafka producer. */
  readonly isFromKafka?: boolean | undefined;
  /**
   * Bytes of valid `proglog.v1.Record` messages, one by one or in one buffer. They must not change until the call has
   * settled. One buffer is cheaper, since it needs no object for each record. A topic with compression stores a
   * `KeptBatch` as its producer has sent it, unless the server adds headers.
   */
  readonly records: readonly Uint8Array[] | RecordSpans;
  /** Append only if this is the topic's next offset. */
  readonly expectedNextOffset?: number | undefined;
  readonly producer?: ProducerBatch | undefined;
  /** A batch that has it has no other conditions and no options. */
  readonly kafkaProducer?: KafkaProducerBatch | undefined;
  /** Append only if no higher token was used on this topic in this scope. */
  readonly fencingToken?: number | undefined;
  /** Absent: the topic's own. */
  readonly fencingScope?: string | undefined;
  readonly unchanged?: UnchangedKeys | undefined;
  /** In ascending order of `index`. */
  readonly options?: readonly RecordOptions[] | undefined;
  /** Only `cluster/transactions/` sets it, and such a batch has no options. */
  readonly transaction?: Enlistment | undefined;
}

/** The durability of an acknowledged batch; see `Durability` in record.proto. */
type Durability = "not-synced" | "synced-one" | "synced-quorum";

export interface Acknowledgement {
  readonly firstOffset: number;
  readonly lastOffset: number;
  /** Append time of all records of the batch. */
  readonly appendTimeUs: number;
  readonly durability: Durability;
  /** True when nothing was appended: the batch is a producer's retry, or all of its records are `duplicates`. */
  readonly duplicate: boolean;
  /** The offsets above are those of the other records, if there are any. Absent if no record repeats an ID. */
  readonly duplicates?: readonly DuplicateRecord[] | undefined;
  /** Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
  /** See `ProduceResponse.has_limited_group`. */
  readonly hasLimitedGroup?: boolean | undefined;
}

export interface TopicPage {
  readonly topics: readonly TopicInfo[];
  /** True when there are topics after the last one of this page. */
  readonly more: boolean;
}

export interface DeletedTopic {
  /** The names of the partitions whose last changes the continuous archive may lack. */
  readonly unarchivedPartitions: string[];
}

export interface Appending extends Waiting {
  /** The source of the batch. Its `writer` is read only when it is needed, and is undefined if it is not known. */
  readonly sender?:
    | { readonly writer: string | undefined; readonly usesStreamRecords?: boolean }
    | undefined;
  /** The owner of the producer's ID (`producers/producer-owners.ts`); undefined for the IDs that callers with `produce` share. */
  readonly owner?: string | undefined;
  /** The batch has only the server's own tombstones. Their erasure frees space, so they may use the headroom (ADR 101). */
  readonly usesHeadroom?: boolean;
  /** The number of partitions by which the batch was routed; by default the present one. After a split, it can only be a retry. */
  readonly partitionCount?: number | undefined;
}

/** See `AddPartitionsRequest` in topic_service.proto. */
export interface Growth {
  readonly partitionCount: number;
  /** The caller has chosen partitioning by client. Only a topic with one partition can change its rule. */
  readonly isByClient: boolean;
  /** The same for partitioning by key. */
  readonly isByKey?: boolean;
  readonly validateOnly: boolean;
  /** Returns the Kafka groups whose members read the topic. Only the service can interpret their stored form. */
  readonly findKafkaGroups?: () => readonly string[];
}

/** All topics of this server. */
export interface Topics {
  /**
   * A topic by name. Cheap: to be asked for each call. With `topicId`, only that one.
   * @throws TOPIC_NAME_INVALID, TOPIC_NOT_FOUND, TOPIC_REPLACED
   */
  topic(name: string, topicId?: number): Partition;
  /**
   * Creates a topic; resolves when records can be appended.
   * @throws TOPIC_NAME_INVALID, SETTING_INVALID, TOPIC_EXISTS, TOPIC_LIMIT, DISK_FULL, DRAINING
   */
  create(name: string, settings: TopicSettings): Promise<TopicInfo>;
  /**
   * Sets what is in `changes`, puts the settings in `cleared` back to their defaults.
   * @throws TOPIC_NAME_INVALID, TOPIC_NOT_FOUND, SETTING_INVALID, DISK_FULL, DRAINING
   */
  update(
    name: string,
    changes: TopicSettings,
    cleared: readonly StoredSettingName[],
  ): Promise<TopicInfo>;
  /**
   * Raises the number of a topic's partitions. To be called at the leader of its first partition, with that one's name.
   * @returns the number that it had before
   * @throws TOPIC_NOT_FOUND, TOPIC_RESERVED, SETTING_INVALID, TOPIC_LIMIT, NOT_LEADER, NO_QUORUM
   */
  grow(name: string, growth: Growth, waiting: Waiting): Promise<number>;
  /**
   * Deletes a topic with its records; resolves when that is durable and the name is free.
   * @param uploadMsMax the longest wait for the topic's last upload to the continuous archive
   * @throws TOPIC_NAME_INVALID, TOPIC_NOT_FOUND, TOPIC_REPLACED, TOPIC_RESERVED, DRAINING
   */
  delete(name: string, topicId?: number, uploadMsMax?: number): Promise<DeletedTopic>;
  /**
   * Waits up to `uploadMsMax` for the continuous archive to get the records below the offset, if a consistent cut may need them,
   * and for the erasures that need tombstones there.
   * @throws ERASURE_PENDING
   */
  beforeTrim(name: string, beforeOffset: number, uploadMsMax: number): Promise<void>;
  /** Topics in name order, at most `limit`. */
  list(options: TopicFilter): TopicPage;
  /** What backups and restores need of topics. */
  readonly backups: TopicBackups;
}

/** How far a restore is. */
export interface RestoreProgress {
  /** Of the next block. */
  readonly nextOffset: number;
  /** The topic can be used. */
  readonly isDone: boolean;
}

/** How a restore ends; see `topics/state/commands.ts`. */
export interface RestoreEnd {
  /** Earlier records are trimmed. */
  readonly startOffset?: number | undefined;
  readonly endOffset: number;
  readonly keepsRecords: boolean;
  /** Empty: it has come in pieces. */
  readonly state: Uint8Array;
  /** See `CapturedPartition`. */
  readonly sizes?: Uint8Array | undefined;
}

export interface EndedRestore extends RestoreProgress {
  /** The size of the topic as retention counts it. */
  readonly countedBytes: number;
}

/** See {@link TopicBackups.check}. */
export interface RangeVerdict {
  /** The restore has ended, so nothing was compared. */
  readonly isDone: boolean;
  readonly isEqual: boolean;
  /** The stored records of the range that are not ignored. */
  readonly recordCount: number;
  /** The first offset of the topic. */
  readonly startOffset: number;
}

/** See GetRestoreResponse. */
export interface RecordedRestore {
  readonly clusterId: string;
  readonly topicId: number;
  readonly source: string;
  readonly isRestoring: boolean;
}

/** A piece of an archived state; see `topics/state/commands.ts`. */
export interface StatePiece {
  readonly stateId: string;
  readonly totalBytes: number;
  readonly position: number;
  readonly piece: Uint8Array;
}

/** Topics as backups and restores see them. `topicId` 0: whichever has the name. */
export interface TopicBackups {
  /** To be called at the topic's leader. @throws TOPIC_RESTORING and as {@link RecordSource.confirm} */
  capture(topic: string, topicId: number, waiting: Waiting): Promise<CapturedPartition>;
  /**
   * Some of the records from `firstOffset` on, all below `endOffset`, as a block (`storage/record-block.ts`).
   * @throws as {@link RecordSource.readRun}
   */
  read(
    topic: Pick<Partition, "readStored" | "tombstoneBounds" | "compaction" | "status" | "info">,
    firstOffset: number,
    endOffset: number,
  ): Promise<ArchivedBlock>;
  /** Those of the topics that this cluster has created and deleted; none when it is not the cluster `clusterId`. */
  findDeleted(clusterId: string, topicIds: readonly number[]): readonly number[];
  /** To be called at the topic's leader. @throws as {@link RecordSource.confirm} */
  findRestore(topic: string, waiting: Waiting): Promise<RecordedRestore>;
  /**
   * Makes the topic, unless there is one of that name. To be called at the leader of the catalogue.
   * @param state archived: the new topic gets its settings
   * @param topicsMade of the archived cluster: later ids are above those that it has given since
   * @param source identifies an archived topic that is partitioned. All of its partitions are created unavailable
   * @returns the ID of the topic
   * @throws FIELD_INVALID when `state` cannot be read; FEATURE_LEVEL_LOW; as {@link Topics.create}; TOPIC_NOT_EMPTY if
   *   either topic is partitioned, and the existing one was not created for this source
   */
  begin(
    topic: string,
    state: Uint8Array,
    topicsMade: number,
    waiting: Waiting,
    source?: string,
  ): Promise<number>;
  /**
   * Appends a block if it is the next one. Safe to repeat. To be called at the topic's
   * leader, as is {@link end}.
   *
   * @param source names the archived topic: all blocks must be of the same one
   * @throws TOPIC_NOT_EMPTY; FIELD_INVALID when the block is damaged; as {@link Partition.trim}
   */
  restore(
    topic: string,
    topicId: number,
    source: string,
    block: Uint8Array,
    waiting: Waiting,
  ): Promise<RestoreProgress>;
  /**
   * Takes a piece of the archived state if it is the next one. Safe to repeat.
   * @returns how many bytes of this state are there
   * @throws as {@link restore}
   */
  restoreState(
    topic: string,
    topicId: number,
    source: string,
    piece: StatePiece,
    waiting: Waiting,
  ): Promise<number>;
  /**
   * Reads restored records from the log, and compares their checksum with the expected one.
   * @throws TOPIC_NOT_EMPTY for another source; OFFSET_OUT_OF_RANGE; FIELD_INVALID; as {@link capture}
   */
  check(
    topic: string,
    topicId: number,
    source: string,
    range: SummedRange,
    waiting: Waiting,
  ): Promise<RangeVerdict>;
  /** Ends the restore: the topic can be used. Safe to repeat. @throws OFFSET_MISMATCH while records are missing */
  end(
    topic: string,
    topicId: number,
    source: string,
    end: RestoreEnd,
    waiting: Waiting,
  ): Promise<EndedRestore>;
}

/** Which topics to list. */
export interface TopicFilter {
  /** Begins their names. */
  readonly prefix?: string;
  /** Only those behind this name. */
  readonly after?: string;
  readonly limit: number;
  /** Only those for which it says true; default: all. */
  readonly isShown?: (name: string) => boolean;
}

/** A topic with one partition, or one partition of a partitioned topic. After it was deleted everything answers TOPIC_NOT_FOUND. */
export interface Partition extends PartitionView {
  /** Whether the replica on this server may be missing committed records. */
  readonly freshness: Freshness;
  readonly changes: PartitionChanges;
  /**
   * The topic itself shows only committed records below the stable offset. This view also has the records of open and
   * aborted transactions, and ends where the log does. `test/architecture.test.ts` lists its users.
   */
  readonly uncommitted: PartitionView;
  /**
   * What Kafka's `read_uncommitted` returns: also the records of Kafka's open transactions. It omits aborted records, and ends at
   * the first open native transaction, for which an abort is the routine result of a conflict.
   */
  readonly withKafkaOpen: PartitionView;
  /** What is known about the records from the stable offset on. */
  readonly outcomes: Pick<
    TransactionTable,
    | "aborted"
    | "countCommitted"
    | "mayHaveCommitted"
    | "firstKafkaOffset"
    | "firstOpenOffset"
    | "firstOpenOffsetSince"
    | "firstOpenUs"
  >;
  /** As it is now: ask again after an update. */
  readonly info: TopicInfo;
  /** Undefined unless it is a partition of a partitioned topic. */
  readonly partition?: PartitionOfTopic | undefined;
  /** Its settings and consumer groups are being copied to new partitions, and must not change meanwhile. */
  readonly isGrowing?: boolean;
  readonly splitGate?: SplitGate;
  readonly tombstoneBounds: TombstoneBounds;
  /** Undefined: compaction was never on. */
  readonly compaction: CompactionProgress | undefined;
  /** See `KeyErasure.endOffset`. */
  readonly erasedKeysOffset: number;
  /** False if no tombstone waits to erase its key, not even in an open transaction. */
  readonly mayHideHistories: boolean;
  /** From this offset on, tombstones may wait for a deadline that one of `DeleteKeys` would not have. It may be infinite. */
  readonly deferrableFrom: number;
  readonly deletions: Pick<RunningDeletions, "begin" | "end" | "leaveToErasure">;
  /** Has the trimmed and aborted records erased by the deadline of a deletion, because no list shows their keys. */
  noteDeletion(waiting?: Waiting): Promise<void>;
  /** Whether a tombstone from `offset` on waits to erase each of the keys. */
  findDeletedSince(keys: readonly Uint8Array[], offset: number): Promise<readonly boolean[]>;
  /**
   * The records that a caller gets for a key or a prefix. Unlike in {@link PartitionView.ofKey}, those of each key begin
   * with its last erasing tombstone.
   * @throws WRONG_PARTITION
   */
  select(selector: KeySelector): KeyedRecords;
  /**
   * Reads the last record below `before` of each of the first keys, about `bytesMax` of them, without waiting for the index
   * or a repair.
   * @returns for each key a run with one record or none; undefined if {@link PartitionView.ofKey} must be asked
   * @throws WRONG_PARTITION
   */
  readLast(
    keys: readonly Uint8Array[],
    before: number,
    bytesMax: number,
  ): Promise<(RecordRun | undefined)[]>;
  /** The latest record of each selected key, as {@link select} has it, in the order of the keys. @throws WRONG_PARTITION */
  walkKeys(query: OrderedQuery): KeyWalk;
  /** The offset of the last committed tombstone of a key in the range, whether or not it erases. It waits for the index. */
  lastTombstoneOf(key: Uint8Array, range: OffsetRange): Promise<number | undefined>;
  /** Undefined if the topic has no record IDs and has evicted none. */
  readonly deduplication: DeduplicationStatus | undefined;
  /** Whether the topic remembers the ID of a record that retention or a trim has removed. */
  readonly hasTrimmedIds?: boolean;
  readonly expiry: Pick<KeyExpiry, "pass">;
  readonly groups: PartitionGroups;
  readonly delays: PartitionDelays;
  readonly jobs: PartitionJobs;
  readonly schedules: Schedules;
  /**
   * Appends a batch, all or none, and resolves when it is durable and applied. Batches that a caller sends without
   * waiting are appended in the order of the calls.
   *
   * When it rejects, nothing was appended, unless the metadata has `outcome: unknown`. While too many bytes are in
   * flight, calls wait in order until their callers give up; when too many wait, further ones are RATE_LIMITED.
   *
   * @throws NOT_LEADER, NO_QUORUM, BATCH_EMPTY, BATCH_TOO_LARGE, RECORD_TOO_LARGE, OFFSET_MISMATCH, PRODUCER_UNKNOWN,
   *   PRODUCER_FENCED, SEQUENCE_GAP, SEQUENCE_TOO_OLD, FENCED, KEY_CHANGED, CONDITION_EXPIRED,
   *   DISK_FULL, RATE_LIMITED, DRAINING, TOPIC_NOT_FOUND, CANCELED, DEADLINE_EXCEEDED, DISK_FAILED, WRITER_UNKNOWN,
   *   WRONG_PARTITION
   */
  produce(batch: ProduceBatch, options?: Appending): Promise<Acknowledgement>;
  /** Whether a refusal with KEY_CHANGED was due to this key, and not to another with its hash: see `ConflictWindow.findRecord`. */
  findConflict(
    key: Uint8Array,
    range: { readonly since: number; readonly before: number },
    options?: Waiting,
  ): Promise<number | "none" | "unknown">;
  /**
   * Begins a new epoch of a producer.
   * @returns for a temporary producer, also the ID that was opened
   * @throws FIELD_INVALID, DISK_FULL, RATE_LIMITED, DRAINING, ...
   */
  openProducer(
    producerId: string,
    options?: Appending,
  ): Promise<{
    readonly epoch: number;
    readonly maxInFlight: number;
    readonly producerId?: string;
  }>;
  /** Removes the records below an offset. @throws OFFSET_OUT_OF_RANGE when it is above the next one */
  trim(beforeOffset: number, options?: Waiting): Promise<TrimResult>;
  /** Counts the jobs that {@link trim} would drop, and changes nothing. */
  previewTrim(beforeOffset: number, options?: Waiting): Promise<TrimResult>;
  /** As {@link RecordSource.readRun}, but with the copies of delayed records and the states of streams: for backups. */
  readStored(offset: number, limits: ReadLimits): Promise<RecordRun>;
}

/** See `TrimTopicResponse` in topic_service.proto. */
export interface TrimResult {
  readonly firstOffset: number;
  readonly droppedJobs: number | undefined;
}

/** A group and how far it is. */
export interface GroupInfo {
  /** It is present only on request. */
  readonly activity?: GroupActivity;
  readonly name: string;
  readonly createTimeUs: number;
  readonly settings: GroupSettings;
  readonly effectiveSettings: EffectiveGroupSettings;
  readonly status: GroupProgress;
}

export interface GroupMember {
  readonly name: string;
  readonly inFlightRecords: number;
}

/** See `GroupStatus` in group_service.proto. */
export interface GroupProgress extends Lag {
  /** It is undefined while the blocked records are being counted. */
  readonly jobCounts: JobCounts | undefined;
  readonly position: number;
  /** The topic's next offset when nothing is open. */
  readonly oldestOpenOffset: number;
  readonly oldestOpenTimeUs: number | undefined;
  readonly inFlightRecords: number;
  readonly waitingRecords: number;
  readonly deadLetters: number;
  readonly blockingDeadLetters: number;
  readonly discardedDeadLetters: number;
  readonly keysBehind: number;
  readonly activeMembers: number;
  readonly overtakenRecords: number;
  /** The records of the topic that are not due yet. They do not count in the lag. */
  readonly delayedRecords: number;
  /** The records from the first offset of an open transaction on. */
  readonly heldBackRecords: number;
  /** The counts may include the jobs of other partitions, or be estimates. */
  readonly isDividing?: true;
  /** The leader delivers nothing, because an invariant is broken. Unlike `halt`, this is not replicated. */
  readonly isFailed: boolean;
  /** Why no new records are delivered. */
  readonly halt: Halt | undefined;
  readonly reachedQuota?: QuotaLimit | undefined;
  /** The record that has to be settled, retried or skipped first. */
  readonly blockingOffset: number | undefined;
  /** The identity of that job, if it is known. */
  readonly blockingJob?: string | undefined;
}

/** A record whose last attempt has failed. */
export interface FailedRecord extends Failure {
  readonly offset: number;
  readonly attempts: number;
}

/** A record that awaits a retry. */
export interface RetryingRecord extends FailedRecord {
  readonly dueTimeUs: number;
}

/** The records of one topic as jobs. The methods of `GroupService` with the same names state the rules and the errors. */
export interface PartitionJobs {
  /** Waits up to `waitMs` for the end of the job. */
  get(job: JobAddress, waitMs: number, caller: JobCaller, draining: AbortSignal): Promise<Job>;
  cancel(call: CancelCall, caller: JobCaller): Promise<Job>;
  /** As {@link PartitionGroups.skipDeadLetters} and {@link PartitionDelays.cancel}, but these also free the record IDs. */
  skip(call: SkipCall, caller: JobCaller): Promise<number>;
  cancelDelayed(offsets: readonly number[], caller: JobCaller): Promise<number>;
  /**
   * Takes one step in canceling the unfinished jobs that a tombstone of their key follows, in all consumer groups.
   * @returns the `from` of the next step, or undefined if there are no more such jobs
   */
  cancelOfKeys(call: KeyJobsCall, caller: JobCaller): Promise<number | undefined>;
  reschedule(call: RescheduleCall, caller: JobCaller): Promise<Job>;
  listQueued(group: string, fromOffset: number, limit: number): Promise<SearchedJobs>;
  listRunning(group: string, fromOffset: number, limit: number): readonly Job[];
  listBlocking(group: string, fromOffset: number, limit: number): Promise<readonly Job[]>;
  /** Returns the identity of the job that consumer groups know by this offset, unless it is an unreadable copy. */
  identityAt(offset: number): Promise<string | undefined>;
  /** @returns undefined if the record was removed, is corrupt or is not committed */
  readRecord(offset: number): Promise<StoredRecord | undefined>;
}

/**
 * The groups of one topic. Only its leader knows how far they are: elsewhere everything throws NOT_LEADER. Methods that
 * name a group throw GROUP_NOT_FOUND; those that change one throw what {@link Partition.trim} throws.
 */
export interface PartitionGroups {
  /** Takes the error of a call that no request awaits, and logs it if it is a bug. */
  attemptFailed(error: unknown): void;
  /** Consumer groups of Kafka's protocol have committed offsets here. They are not among these groups. */
  readonly hasKafkaGroups: boolean;
  /** @throws GROUP_EXISTS, GROUP_LIMIT, SETTING_INVALID */
  create(group: string, offset: number, settings: GroupSettings): Promise<GroupInfo>;
  get(group: string): Promise<GroupInfo>;
  /** Names of up to `limit` groups behind the name `after`, in order. */
  list(after: string | undefined, limit: number): readonly string[];
  /** @throws GROUP_LIMIT, SETTING_INVALID */
  update(
    group: string,
    changes: GroupSettings,
    cleared: readonly GroupSettingName[],
  ): Promise<GroupInfo>;
  delete(group: string): Promise<void>;
  /**
   * Settles, and then delivers records, or none after `waitMs`.
   * @param draining ends the wait: the answer has no records
   * @throws CALL_SUPERSEDED, GROUP_ASIDE_FULL, GROUP_MEMBERS_FULL
   */
  receive(call: ReceiveCall, caller: Abortable, draining: AbortSignal): Promise<ReceiveResult>;
  /** Whether {@link receive} has no records for this call now. @throws CALL_SUPERSEDED */
  hasNothingFor(call: ReceiveCall): boolean;
  /** Whether records have been delivered to this call, or to the one that it repeats. */
  hasDelivered(call: ReceiveCall): boolean;
  /** Whether a Receive with this nonzero sequence number is in progress, or it or a later one has got records. */
  hasSeen(group: string, member: string, sequence: number): boolean;
  /** See `Received.allSettled`. */
  isSettled(group: string): boolean;
  /** The highest delivery ID of all consumer groups. */
  readonly lastDeliveryId: number;
  /** The size of a record for which a recent call had no memory. The next call should wait for that much. */
  neededBytes(group: string): number;
  /** Whether any record is leased to a member. */
  holdsAny(group: string, member: string): boolean;
  /** The records that are leased to a member. Another one may work on those that are shareable at the same time. */
  heldBy(group: string, member: string, only?: "shareable"): readonly HeldRecords[];
  /** Whether a call of {@link receive} may get records now, or would report that the consumer group has stopped. */
  isReady(group: string): boolean;

  /** Whether a Receive of the member's worker would report a cancellation. {@link whenReady} also waits for this. */
  hasCancellationFor(group: string, member: string): boolean;
  /**
   * Calls `listener` once, when {@link isReady} may have become true or may throw, but never during this call.
   * @returns a function that ends the wait
   */
  whenReady(group: string, listener: () => void): () => void;
  /** Only settles. @throws CALL_SUPERSEDED */
  settle(call: MemberCall): Promise<SettleResult>;
  /** The group continues at `offset` as soon as nothing is in flight. @throws FEATURE_LEVEL_LOW */
  move(group: string, offset: number, options?: MoveOptions): Promise<MoveResult>;
  /** Up to `limit` dead letters, from `fromOffset` on. */
  listDeadLetters(group: string, fromOffset: number, limit: number): readonly DeadLetter[];
  listRetrying(group: string, fromOffset: number, limit: number): readonly RetryingRecord[];
  /** Returns undefined if this replica does not have the consumer group. It never throws. */
  settingsOf(group: string): EffectiveGroupSettings | undefined;
  /** Reads a record as a member would get it. @returns undefined if it was removed or is corrupt */
  readRecord(offset: number): Promise<StoredRecord | undefined>;
  /** Notes that a worker has asked whether records are ready. @param member is empty if it has no name */
  noteCaller(group: string, member: string): void;
  activity(group: string): Promise<GroupActivity>;
  /** The live members, those with the most records first. */
  members(group: string): readonly GroupMember[];
  /** @param offsets none: all. @returns how many are delivered again */
  retryDeadLetters(
    group: string,
    offsets: readonly number[],
    includesRetrying?: boolean,
  ): Promise<number>;
  /** @returns how many count as done now */
  skipDeadLetters(
    group: string,
    offsets: readonly number[],
    includesRetrying?: boolean,
  ): Promise<number>;
}
