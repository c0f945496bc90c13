// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { type RecordSpans, spansOf } from "../base/bytes.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { assert, elementAt, hasReason, ProglogError, withOutcome } from "../base/errors.ts";
import type { HasLevel } from "../base/features.ts";
import { LEVELS, needLevel } from "../base/features.ts";
import type { Freshness } from "../base/freshness.ts";
import type { Generations } from "../base/generations.ts";
import { RELAY_PRODUCER_PREFIX } from "../base/job-identity.ts";
import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../base/setting-definitions.ts";
import { printNames } from "../base/text.ts";
import { MIB } from "../base/units.ts";
import type { Replica } from "../raft/replica.ts";
import type { ProposeOptions } from "../raft/state-machine.ts";
import { KeptBatch } from "../storage/batches/kept-batch.ts";
import { ENVELOPE_BYTES_MAX } from "../storage/frame.ts";
import { RECORD_BYTES_MAX } from "../storage/scan.ts";
import type { BatchFrames } from "../storage/sparse-reader.ts";
import { NO_BATCH_FRAMES } from "../storage/sparse-reader.ts";
import { ArchivedKafkaBatches, confirmRetry } from "./backup/restored-retries.ts";
import type { CompactionProgress, TombstoneBounds } from "./cleanup/progress.ts";
import { cannotLookBack, refusalError, refuse, topicRestoring } from "./definitions/errors.ts";
import { idBaseOf } from "./definitions/id-base.ts";
import { checkProducerId, isTemporaryProducerId } from "./definitions/names.ts";
import type { StoredSettingName, TopicSettings } from "./definitions/settings.ts";
import { TOPIC_SETTING_TABLE } from "./definitions/settings.ts";
import { checkRoomForCopies, DueTimes, refuseDelayedTombstones } from "./delays/due-times.ts";
import type { ErasureRange } from "./delays/erasure.ts";
import type { DeadLetterMemory } from "./delivery/dead-letter-planner.ts";
import type { GroupBugListener, OtherPartitions } from "./delivery/led-groups.ts";
import { LossCount } from "./delivery/loss-count.ts";
import { type DelayHost, Releaser } from "./delivery/releaser.ts";
import type { ExpiryHost } from "./expiry/host.ts";
import { KeyExpiry, noneWritten } from "./expiry/key-expiry.ts";
import { withKeyTtl } from "./expiry/key-ttl.ts";
import { GroupsHandle } from "./groups-handle.ts";
import { Keeper, type KeepingTrim } from "./jobs/keeper.ts";
import { RunningDeletions } from "./jobs/running-deletions.ts";
import { JobsHandle } from "./jobs-handle.ts";
import { mayHaveDeletedJobs, withoutDeletedJobs } from "./keys/deleted-jobs.ts";
import { IdLookups } from "./keys/id-lookups.ts";
import { type OffsetRange, UNKNOWN } from "./keys/key-query.ts";
import { PartitionKeyedRecords, type SearchedPartition } from "./keys/keyed-records.ts";
import { readLastRecords } from "./keys/last-records.ts";
import { type KeyWalk, OrderedKeys, type OrderedQuery } from "./keys/ordered-keys.ts";
import { StreamRecordsEnd } from "./keys/stream-records-end.ts";
import { errorOfMisrouted } from "./producers/misrouted-batches.ts";
import { clientIdOf, ownedId } from "./producers/producer-owners.ts";
import { type AppendedBatch, IN_FLIGHT_MAX } from "./producers/producers.ts";
import { RECORD_IDS_MAX } from "./producers/record-ids.ts";
import { TemporaryProducers } from "./producers/temporary-producers.ts";
import type { PartitionReader } from "./reading/reader.ts";
import type { DeduplicationStatus, KafkaProducerBatch, UnchangedKeys } from "./records/appends.ts";
import { movedIdsOf, NEVER_UNCHANGED } from "./records/appends.ts";
import { keptTombstonesOf, type MarkedRecords, markTombstones } from "./records/erasing-mark.ts";
import { deletedKeysOf } from "./records/id-hashes.ts";
import { hashOfKey, toNumber } from "./records/key-hash.ts";
import {
  ancestorsOf,
  checkKeyBelongs,
  checkRecordsBelong,
  type PartitionOfTopic,
  partitionOf,
  withLayout,
} from "./records/partitioning.ts";
import type {
  BatchReadLimits,
  KeyedRecords,
  KeySelector,
  PartitionStatus,
  PartitionView,
  ReadLimits,
  RecordRun,
  StartPlace,
  Waiting,
  WaitingReader,
} from "./records/reads.ts";
import {
  clientTimeBytesOf,
  encodeRecords,
  type RecordFields,
  SERVER_WRITER,
} from "./records/record.ts";
import { type AnnotatedBatch, annotateBatch } from "./records/server-headers.ts";
import { nameOfDeletionsKey } from "./records/stream-keys.ts";
import { findStreamRecords, refuseStreamRecords } from "./records/stream-records.ts";
import { countExpiring } from "./records/ttl.ts";
import { PartitionUsage } from "./records/usage.ts";
import type { PartitionChanges } from "./replica/changes.ts";
import type { PartitionMachine } from "./replica/partition-machine.ts";
import { SplitGate } from "./replica/split-gate.ts";
import { Schedules } from "./schedules/schedules.ts";
import type { UnchangedHashes } from "./state/batches.ts";
import type { CommandOf, ProposedAppend, ProposedCommand } from "./state/commands.ts";
import { mayHaveDeadlines } from "./state/deadlines.ts";
import {
  type ErasureStep,
  type PromisedErasure,
  waitingRangeOf,
  withPromise,
} from "./state/erasure-point.ts";
import { mayHaveLeftovers } from "./state/leftovers.ts";
import { withStorableKeyTtl } from "./state/levels.ts";
import type { CommandOutcome } from "./state/partition-state.ts";
import { hasArchivedName } from "./state/restore-point.ts";
import type { ErasedTombstones } from "./state/tombstone-removal.ts";
import type {
  Acknowledgement,
  Appending,
  Partition,
  ProduceBatch,
  TopicInfo,
  TrimResult,
} from "./topics.ts";

/** These limits exceed what any server can be configured to accept. */
const BATCH_BYTES_MAX = 1024 * MIB;
const BATCH_RECORDS_MAX = 1_000_000;
/** A larger entry would not fit into a message between servers, so it could never be committed. */
export const REPLICATED_BATCH_BYTES_MAX = 120 * MIB;

/** The memory that is accounted for a proposal and for each of its records, in addition to their bytes. */
const PROPOSAL_BYTES = 256;

/** A change of these settings can free disk space, so it is accepted while the disk is full. */
const SPACE_SETTINGS = ["retentionAgeMs", "retentionBytes", "replicationFactor"] as const;
const RECORD_OVERHEAD_BYTES = 64;

type Entry = Omit<TopicInfo, "effectiveSettings"> & { readonly generations?: Generations };

/** Why a topic is trimmed, for the server's log. */
export type TrimCause =
  | { readonly reason: "request" }
  | { readonly reason: "retention-age"; readonly retentionAgeMs: number }
  | {
      readonly reason: "retention-bytes";
      readonly retentionBytes: number;
      readonly sizeBytes: number;
    };

interface PartitionHandleOptions {
  readonly entry: Entry;
  readonly replica: PartitionMachine;
  readonly raft: Replica<CommandOutcome, ProposedCommand>;
  /** Whether records are synced before they are acknowledged: see `--sync`. */
  readonly isSynced: boolean;
  /** The usage of all topics together. */
  readonly usage: PartitionUsage;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hasLevel: HasLevel;
  /** The number of topics that the cluster created before this one. */
  readonly topicsBefore: number;
  readonly onGroupBug: GroupBugListener;
  readonly otherPartitions: OtherPartitions;
  readonly deadLetterMemory: DeadLetterMemory;
  readonly delayHost: DelayHost;
  readonly expiryHost: ExpiryHost;
  /** See `ScheduleHost.admit`. */
  readonly admitSchedule: (bytes: number) => void;
  /** Reserves the memory of a deferred change of a job, if there is any. */
  readonly admitJobChange: () => boolean;
  /** Replaces {@link RECORD_IDS_MAX}. */
  readonly idTableSize?: number | undefined;
}

/** The API of one topic. It turns calls into commands, and their outcomes into responses. */
export class PartitionHandle implements Partition {
  readonly usage: PartitionUsage;
  readonly groups: GroupsHandle;
  readonly jobs: JobsHandle;
  readonly keeper: Keeper;
  readonly deletions: RunningDeletions;
  readonly expiry: KeyExpiry;
  readonly changes: PartitionChanges;
  /** See `definitions/id-base.ts`. */
  readonly idBase: number;
  partition: PartitionOfTopic | undefined;
  isGrowing = false;
  /** A Kafka producer has sent a batch to this replica since it was opened. The state knows only the idempotent ones. */
  hasKafkaBatches = false;
  readonly splitGate: SplitGate;
  #entry: Entry;
  readonly #replica: PartitionMachine;
  readonly #raft: Replica<CommandOutcome, ProposedCommand>;
  readonly #isSynced: boolean;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #delayHost: DelayHost;
  readonly #dueTimes: DueTimes;
  readonly delays: Releaser;
  readonly schedules: Schedules;
  readonly #hasLevel: HasLevel;
  readonly #idTableSize: number;
  readonly #streamRecordsEnd: StreamRecordsEnd;
  #idLookups: IdLookups | undefined;
  #temporaryProducers: TemporaryProducers | undefined;
  /** Set while records are read for a condition or a comparison: all appends wait, so that they keep their order. */
  #held: Promise<unknown> | undefined;
  #archivedBatches: ArchivedKafkaBatches | undefined;
  #gone: ProglogError | undefined;
  #withKafkaOpen: PartitionView | undefined;
  #uncommitted: PartitionView | undefined;
  /** Proposed updates that turn on `stampWriter`. The appends that follow them are stamped already. */
  #stampingUpdates = 0;
  /** The same for `keyTtlMs`. The appends that follow them are not refused for lack of it. */
  #keyTtlUpdates = 0;

  constructor(options: PartitionHandleOptions) {
    const { entry, replica, raft, isSynced, usage, clock, hasLevel, topicsBefore, delayHost } =
      options;
    this.#delayHost = delayHost;
    this.#hasLevel = hasLevel;
    this.#idTableSize = options.idTableSize ?? RECORD_IDS_MAX;
    this.delays = new Releaser(replica, raft, clock, delayHost, hasLevel);
    this.schedules = new Schedules({
      clock,
      table: () => {
        this.#checkReadable();
        return replica.state.schedules;
      },
      term: () => raft.term,
      admit: options.admitSchedule,
      propose: (command) => this.#propose(command, "schedule"),
    });
    this.#dueTimes = new DueTimes(entry.name);
    this.#streamRecordsEnd = new StreamRecordsEnd(replica.state, replica.keys);
    replica.onDelayed = () => this.delays.update();
    replica.onRecordsRemoved = () => {
      for (const list of this.usage.liveLists) list.checkTopic();
    };
    this.changes = replica.changes;
    raft.freshness.subscribe(() => this.changes.note());
    this.#clock = clock;
    this.#logger = options.logger;
    this.usage = new PartitionUsage(usage);
    this.#entry = entry;
    this.partition = partitionOf(entry);
    this.splitGate = new SplitGate(this, replica.state);
    this.#replica = replica;
    this.#raft = raft;
    this.#isSynced = isSynced;
    const idBase = idBaseOf(entry.createTimeUs, topicsBefore);
    this.idBase = idBase;
    this.groups = new GroupsHandle({
      topic: entry.name,
      replica,
      raft,
      clock,
      hasLevel,
      topicsBefore,
      idBase,
      onBug: options.onGroupBug,
      otherPartitions: options.otherPartitions,
      layout: () => ({
        index: this.partition?.index ?? 0,
        partitionCount: this.partition?.topic.partitionCount ?? 1,
        generations: this.#entry.generations,
      }),
      logger: options.logger,
      deadLetterMemory: options.deadLetterMemory,
    });
    this.jobs = new JobsHandle(this.groups, this.delays, options.admitJobChange);
    this.keeper = new Keeper(this.groups.led, raft);
    this.deletions = new RunningDeletions(clock);
    this.expiry = new KeyExpiry({
      partitionIds: ancestorsOf(entry),
      replica,
      raft,
      clock,
      hasLevel,
      host: options.expiryHost,
      append: (records, unchanged) => this.#appendOwn(records, unchanged),
      expired: (keyCount) => this.usage.expired(keyCount),
    });
  }

  get info(): TopicInfo {
    const { name, id, createTimeUs, generations } = this.#entry;
    return {
      name,
      id,
      createTimeUs,
      settings: withLayout(this.#replica.state.settings, generations),
      effectiveSettings: withLayout(this.#replica.effectiveSettings, generations),
    };
  }

  /** The topic has got more partitions. The readers and members that wait here may have to use those too. */
  grown(entry: Entry): void {
    if (this.partition === undefined) this.groups.endPolls();
    this.#entry = entry;
    this.partition = partitionOf(entry);
    for (const tail of this.usage.tails) tail.checkTopic();
    if (!this.splitGate.hasSplit) return;
    for (const waiting of this.#waitingReaders) waiting.interrupt(this.splitGate.error());
  }

  get #waitingReaders() {
    const { keys, reader, uncommitted, withKafkaOpen } = this.#replica;
    return [reader.waiting, withKafkaOpen.waiting, uncommitted.waiting, keys.waiters];
  }

  /** Divides this partition, whose topic now has `count` of them. */
  async split(count: number): Promise<void> {
    const partition = this.partition?.index ?? 0;
    await this.#propose({ kind: "split", partition, count }, "split", { headroomBytes: 0 });
  }

  get tombstoneBounds(): TombstoneBounds {
    return this.#replica.tombstoneBounds;
  }

  get compaction(): CompactionProgress | undefined {
    return this.#replica.compaction;
  }

  get hasTrimmedIds(): boolean {
    const { ids, startOffset } = this.#replica.state;
    return ids.oldestOffset < startOffset;
  }

  get deduplication(): DeduplicationStatus | undefined {
    return this.#replica.state.deduplicationAt(this.#clock.wallUs());
  }

  status(): PartitionStatus {
    this.#checkReadable();
    return this.#replica.status;
  }

  get hasArchivedName(): boolean {
    return hasArchivedName(this.#replica.state.restore);
  }

  produce(batch: ProduceBatch, given: Appending = {}): Promise<Acknowledgement> {
    // The batch may wait below, and a split may pass meanwhile.
    const { partitionCount } = this.splitGate;
    const options = given.partitionCount === undefined ? { ...given, partitionCount } : given;
    if (this.#held !== undefined) return this.#held.then(() => this.produce(batch, options));
    if (!mayHaveDeadlines(this.#replica.state)) return this.#producePassed(batch, options);
    const { isLeaderReady, leaderReplicaId, replicaId } = this.#raft;
    // A new leader does not know all deadlines yet.
    if (!isLeaderReady && leaderReplicaId === replicaId) {
      const confirming = noneWritten(this.#raft.readIndex(options.caller));
      return this.#holdUntil(confirming, () => this.produce(batch, options));
    }
    if (this.splitGate.hasSplit && this.#misroutingOf(batch, options))
      return this.#producePassed(batch, options);
    const passing = this.expiry.passBatch(recordsOf(batch), batch.unchanged?.keys, options.caller);
    if (passing === undefined) return this.#producePassed(batch, options);
    return this.#holdUntil(passing, () => this.#producePassed(batch, options));
  }

  /** See `ExpiringPartition.append`. */
  async #appendOwn(fields: readonly RecordFields[], unchanged: UnchangedKeys): Promise<boolean> {
    const { since } = unchanged;
    // Reading the keys would have to wait for the held appends.
    if (this.#replica.isFarBack(since) || !this.#replica.conflicts.isKnown(since)) return false;
    const batch = { records: encodeRecords(fields), unchanged, mayHaveTtl: false, isOwn: true };
    const sender = { writer: SERVER_WRITER, usesStreamRecords: true };
    try {
      await this.#append(batch, undefined, { sender, usesHeadroom: true });
      return true;
    } catch (thrown) {
      if (hasReason(thrown, "KEY_CHANGED") || hasReason(thrown, "CONDITION_EXPIRED")) return false;
      throw thrown;
    }
  }

  /** Appends a batch whose keys are not overdue. */
  #producePassed(given: ProduceBatch, options: Appending): Promise<Acknowledgement> {
    const { keyTtlMs } = this.#replica.state.settings;
    const batch = keyTtlMs
      ? {
          ...given,
          records: withKeyTtl(recordsOf(given), keyTtlMs, given.mayHaveTtl),
          mayHaveTtl: true,
        }
      : given;
    const kafkaProducer = ownedBy(options.owner, batch.kafkaProducer);
    return kafkaProducer === undefined || this.#replica.state.restore === undefined
      ? this.#append(batch, kafkaProducer, options)
      : this.#appendAfterRestore(batch, kafkaProducer, options);
  }

  /**
   * Appends the batch of a Kafka producer to a restored topic. The producers of the archive do not judge it. They only
   * locate the records with which it is compared, if it would be the producer's first one here or is out of sequence.
   */
  async #appendAfterRestore(
    batch: ProduceBatch,
    producer: KafkaProducerBatch,
    options: Appending,
  ): Promise<Acknowledgement> {
    // The end of the restore may have been proposed already, and would bring the archived producers.
    this.#checkReadable();
    const { kafkaProducers, restore } = this.#replica.state;
    const id = kafkaProducers.idAfterRestore(producer.id, restore?.epochFloor ?? 0);
    const sent = this.#marked(batch)?.records ?? recordsOf(batch);
    this.#archivedBatches ??= new ArchivedKafkaBatches();
    const batches = this.#archivedBatches;
    const classify = (archived: AppendedBatch) =>
      batches.classify(this.uncommitted, sent, archived);
    const findArchived = () =>
      kafkaProducers.findArchived(batches.archivedNumbersOf(producer), sent.count);
    const mayBeFirst = !kafkaProducers.has(id) && (producer.sequence === 0 || producer.mayResume);
    const archived = mayBeFirst ? findArchived() : undefined;
    const append = () => this.#append(batch, { ...producer, id }, options);
    if (archived !== undefined) {
      return await this.#holdUntil(classify(archived), (kind) => {
        if (kind === "new") return append();
        if (kind === "retry") return this.#acknowledgement({ ...archived, duplicate: true });
        return Promise.reject(batches.refuse(this.info.name, producer, sent, archived));
      });
    }
    try {
      return await append();
    } catch (thrown) {
      if (!hasReason(thrown, "PRODUCER_UNKNOWN") && !hasReason(thrown, "SEQUENCE_GAP"))
        throw thrown;
      const original = findArchived();
      if (original === undefined || (await classify(original)) !== "retry") throw thrown;
      return this.#acknowledgement({ ...original, duplicate: true });
    }
  }

  /** Makes all appends wait until `work` has ended. `next` or `onFailure` runs before any of them continues. */
  #holdUntil<T>(
    work: Promise<T>,
    next: (result: T) => Acknowledgement | Promise<Acknowledgement>,
    onFailure: (error: unknown) => Promise<Acknowledgement> = (error) => Promise.reject(error),
  ): Promise<Acknowledgement> {
    const resuming = work.then(
      (result) => () => next(result),
      (error) => () => onFailure(error),
    );
    this.#held = resuming;
    // The first to wait, so it is the first to continue.
    return resuming.then((resume) => {
      this.#held = undefined;
      return resume();
    });
  }

  /** @param kafkaProducer with the ID under which it is stored */
  #append(
    batch: ProduceBatch,
    kafkaProducer: KafkaProducerBatch | undefined,
    options: Appending,
  ): Promise<Acknowledgement> {
    const { expectedNextOffset, producer, fencingToken, fencingScope, unchanged } = batch;
    if (batch.isFromKafka) this.hasKafkaBatches = true;
    const keptTombstones = this.#keptTombstonesOf(batch);
    const marked = keptTombstones ? undefined : this.#marked(batch);
    const sent = marked?.records ?? recordsOf(batch);
    let tombstones: ProposedAppend["tombstones"];
    let annotated: AnnotatedBatch | undefined;
    let recordBytes: number;
    let streamRecords: ProposedAppend["streamRecords"];
    const { splitGate } = this;
    const { partitionCount } = splitGate;
    const misrouted = this.#misroutingOf(batch, options);
    const hasProducer = (producer ?? kafkaProducer) !== undefined;
    try {
      if (misrouted && !(hasProducer && splitGate.hasSplit && !splitGate.isClosed)) throw misrouted;
      tombstones = marked && this.#factsOf(marked);
      streamRecords = this.#streamRecordsOf(sent, batch, options);
      annotated = this.#annotate(sent, batch, options.sender);
      recordBytes = this.#check(annotated?.records ?? sent, sent, batch.isOwn);
      if (producer !== undefined) checkProducerId(producer.id);
      if (unchanged !== undefined && misrouted === undefined) {
        const { since } = unchanged;
        if (this.#replica.isFarBack(since)) return this.#produceExpired(batch, since, options);
        if (this.#raft.isLeaderReady && !this.#replica.conflicts.isKnown(since)) {
          return this.#produceAfterReading(batch, since, options);
        }
      }
    } catch (error) {
      return Promise.reject(error);
    }
    const records = annotated?.records ?? sent;
    const bytes = recordBytes + records.count * RECORD_OVERHEAD_BYTES + PROPOSAL_BYTES;
    const deletedKeys = this.#deletedKeysOf(batch, sent, annotated);
    const isKept = records instanceof KeptBatch && this.#replica.state.settings.compression === 1;
    if (isKept) records.dropRecords();
    const command: ProposedAppend = {
      kind: "append",
      expectedNextOffset,
      producer: ownedBy(options.owner, producer),
      fencingToken,
      fencingScope,
      unchanged: unchanged && !misrouted ? this.#conditionOf(unchanged) : undefined,
      annotations: annotated?.annotations,
      movedIds: movedIdsOf(batch.options),
      tombstones,
      deletedKeys,
      streamRecords,
      kafkaProducer,
      transaction: batch.transaction,
      stored: isKept ? records.stored : undefined,
      keptTombstones,
      hasTtl: this.#hasTtl(batch, sent),
      partitionCount: misrouted ? 0 : splitGate.hasSplit ? partitionCount : undefined,
      records,
    };
    const startMs = this.#clock.monotonicMs();
    const proposed = this.#proposeInTurn(command, bytes, options);
    const acknowledge = (outcome: CommandOutcome): Acknowledgement => {
      if (outcome.kind !== "appended") {
        const refusal = this.#refused(outcome);
        if (misrouted) throw errorOfMisrouted(refusal, misrouted, hasProducer);
        throw refusal.reason === "PARTITION_REQUIRED"
          ? splitGate.refusalOf(partitionCount)
          : refusal;
      }
      const { recordCount, duplicate, duplicates } = outcome;
      if (!duplicate) {
        const seconds = (this.#clock.monotonicMs() - startMs) / 1_000;
        this.usage.appended(recordCount, recordBytes, seconds);
      }
      const answer = this.#acknowledgement(outcome);
      if (duplicates === undefined) return answer;
      this.usage.deduplicated(duplicates.length);
      if (recordCount > 0) return { ...answer, duplicates };
      const [first = 0, last = 0] = [duplicates[0]?.offset, duplicates.at(-1)?.offset];
      return { ...answer, firstOffset: first, lastOffset: last, duplicates };
    };
    return proposed.then((outcome) => {
      const epochFloor = this.#replica.state.restore?.epochFloor ?? 0;
      if (producer === undefined || producer.epoch >= epochFloor) return acknowledge(outcome);
      return confirmRetry(this.uncommitted, producer, sent, outcome).then(acknowledge);
    });
  }

  /** Why the batch does not belong to this partition, if it does not. */
  #misroutingOf(batch: ProduceBatch, options: Appending): ProglogError | undefined {
    const { partition, splitGate } = this;
    const { partitionCount = splitGate.partitionCount } = options;
    if (splitGate.isSplitSince(partitionCount)) return splitGate.refusalOf(partitionCount);
    if (partition === undefined) return undefined;
    try {
      checkRecordsBelong(partition, recordsOf(batch));
      for (const key of batch.unchanged?.keys ?? []) checkKeyBelongs(partition, key);
      return undefined;
    } catch (thrown) {
      if (hasReason(thrown, "WRONG_PARTITION")) return thrown;
      throw thrown;
    }
  }

  /** Says in each tombstone whether it erases its key. @returns undefined if the batch has none, or they need no look */
  #marked(batch: ProduceBatch): MarkedRecords | undefined {
    if (batch.mayHaveTombstones === false) return undefined;
    const mode = this.#replica.state.settings.eraseDeletedKeys;
    if (batch.isFromKafka)
      return mode === ERASE_AUTO ? markTombstones(recordsOf(batch), false) : undefined;
    const erases = mode === ERASE_AUTO || mode === ERASE_ON;
    return markTombstones(recordsOf(batch), erases ? true : undefined);
  }

  /** The null values that the replicas mark in place of {@link #marked}, so that their batch stays compressed. */
  #keptTombstonesOf(batch: ProduceBatch): ProposedAppend["keptTombstones"] {
    if (!batch.isFromKafka || batch.mayHaveTombstones === false) return undefined;
    const { compression, eraseDeletedKeys } = this.#replica.state.settings;
    const isKept = compression === 1 && batch.options === undefined && !this.#isStamped;
    if (!isKept || eraseDeletedKeys !== ERASE_AUTO || !this.#hasLevel(LEVELS.keptTombstones))
      return undefined;
    const { maxRecordBytes } = this.#replica.effectiveSettings;
    return keptTombstonesOf(recordsOf(batch), maxRecordBytes - ENVELOPE_BYTES_MAX);
  }

  #hasTtl({ mayHaveTtl }: ProduceBatch, sent: RecordSpans): true | undefined {
    if (this.#replica.state.settings.keyTtlMs || this.#keyTtlUpdates > 0) return true;
    if (mayHaveTtl === false || sent instanceof KeptBatch) return undefined;
    // Below the feature level, even a `ttl` of 0 is refused.
    const isRefused = mayHaveTtl && !this.#hasLevel(LEVELS.keyExpiry);
    return isRefused || countExpiring(sent, 1) > 0 ? true : undefined;
  }

  get #isStamped(): boolean {
    return this.#replica.state.settings.stampWriter === 1 || this.#stampingUpdates > 0;
  }

  /** What the replicas must know about the tombstones of a batch, if anything. */
  #factsOf({ isErasing, isUnmarked }: MarkedRecords): ProposedAppend["tombstones"] {
    const mayLackSetting = isUnmarked && !this.#raft.isLeaderReady;
    return isErasing || mayLackSetting ? { isErasing, isUnmarked: mayLackSetting } : undefined;
  }

  /** The erasing tombstones of a batch, unless the topic is known to have no record IDs that they could end. */
  #deletedKeysOf(batch: ProduceBatch, sent: RecordSpans, annotated: AnnotatedBatch | undefined) {
    if (batch.mayHaveTombstones === false) return undefined;
    const { state } = this.#replica;
    const { eraseDeletedKeys: mode = ERASE_OFF } = state.settings;
    if (mode === ERASE_OFF || (batch.isFromKafka && mode !== ERASE_ON)) return undefined;
    const mayHaveIds =
      state.hasIds ||
      this.#idLookups !== undefined ||
      !this.#raft.isLeaderReady ||
      Boolean(annotated?.annotations.ids.length);
    if (!mayHaveIds || !this.#hasLevel(LEVELS.endedIds)) return undefined;
    return deletedKeysOf(sent, mode === ERASE_ON);
  }

  /** The positions of a batch's states and closing marks. @throws RECORD_INVALID */
  #streamRecordsOf(sent: RecordSpans, { transaction }: ProduceBatch, { sender }: Appending) {
    // A batch that may have one is never kept.
    const indexes = sent instanceof KeptBatch ? undefined : findStreamRecords(sent);
    if (indexes === undefined) return undefined;
    if (sender !== undefined && sender.usesStreamRecords !== true)
      refuseStreamRecords(sent, indexes);
    // An aborted record would be subtracted from a lag twice.
    if (transaction !== undefined) return undefined;
    return indexes.map((index) => ({ index }));
  }

  #proposeInTurn(command: ProposedAppend, bytes: number, options: Appending) {
    const ids = command.annotations?.ids ?? NO_IDS;
    if (ids.length === 0 && this.#idLookups?.isIdle !== false)
      return this.#proposeAppend(command, bytes, options);
    this.#idLookups ??= new IdLookups({
      replica: this.#replica,
      raft: this.#raft,
      hasLevel: this.#hasLevel,
      tableSize: this.#idTableSize,
    });
    const batch = { ids, records: command.records };
    return this.#idLookups.inTurn(batch, options.caller, async ({ failure, ...lookups }) => {
      const outcome = await this.#proposeAppend({ ...command, ...lookups }, bytes, options);
      const isOutdated = outcome.kind === "refused" && outcome.reason === "NOT_LEADER";
      if (!isOutdated || failure === undefined) return outcome;
      throw failure instanceof ProglogError ? withOutcome(this.#gone ?? failure, "none") : failure;
    });
  }

  #proposeAppend(command: ProposedAppend, bytes: number, options: Appending) {
    const { caller, span, usesHeadroom } = options;
    const headroomBytes = usesHeadroom ? bytes : undefined;
    const proposed = this.#raft.propose(command, { bytes, caller, span, headroomBytes });
    // A delivery that a consumer group proposes now can share the append's entry, if the records are deliverable at once.
    if (!command.annotations?.dueTimes.length && command.transaction === undefined)
      this.groups.appending(command.records);
    return proposed;
  }

  #conditionOf({ since, keys }: UnchangedKeys): UnchangedHashes {
    const name = nameOfDeletionsKey(keys.at(-1));
    if (name === undefined) return hashesOf({ since, keys });
    return { ...hashesOf({ since, keys: keys.with(-1, name) }), endsWithDeletions: true };
  }

  /** The durability that an acknowledged batch has. */
  get durability(): Acknowledgement["durability"] {
    const synced = this.#raft.conf.voters.length > 1 ? "synced-quorum" : "synced-one";
    return this.#isSynced ? synced : "not-synced";
  }

  #acknowledgement(batch: AppendedBatch & { readonly duplicate: boolean }): Acknowledgement {
    const { firstOffset, recordCount, appendTimeUs, duplicate } = batch;
    const { durability } = this;
    const lastOffset = firstOffset + recordCount - 1;
    const appended = { firstOffset, lastOffset, appendTimeUs, durability, duplicate } as const;
    const { partition } = this;
    if (partition === undefined) return appended;
    const placed = { ...appended, partition: partition.index };
    return this.#replica.state.groups.hasQuota ? { ...placed, hasLimitedGroup: true } : placed;
  }

  /** Adds the server's headers to the records. @returns undefined if they get none */
  #annotate(
    sent: RecordSpans,
    { options, producer }: Pick<ProduceBatch, "options" | "producer">,
    sender: Appending["sender"],
  ): AnnotatedBatch | undefined {
    const isStamped = this.#isStamped;
    if (options === undefined && !isStamped) return undefined;
    const writer = sender?.writer;
    if (isStamped && writer === undefined) throw this.#refused(refuse("WRITER_UNKNOWN", {}));
    if (options === undefined) return annotateBatch(sent, { options: [], writer, isStamped });
    const { maxDelayMs, maxRecordBytes } = this.#replica.effectiveSettings;
    const now = { wallUs: this.#clock.wallUs(), aheadUs: this.#delayHost.clusterAheadUs() };
    const resolved = this.#dueTimes.resolve(options, now, maxDelayMs);
    const isRelay = clientIdOf(producer?.id ?? "").startsWith(RELAY_PRODUCER_PREFIX);
    const annotated = annotateBatch(sent, { options: resolved, writer, isRelay, isStamped });
    checkRoomForCopies(annotated, maxRecordBytes);
    refuseDelayedTombstones(annotated);
    return annotated;
  }

  /**
   * Reads the keys that a condition needs before it is proposed. So applying it does not have to wait for them, and a
   * damaged record refuses the batch instead of stopping the replica.
   */
  #produceAfterReading(
    batch: ProduceBatch,
    since: number,
    options: Appending,
  ): Promise<Acknowledgement> {
    return this.#holdUntil(
      this.#replica.conflicts.read(since),
      // The wait for overdue keys searches the index, which could evict these keys again.
      () => this.#producePassed(batch, options),
      (error) => {
        if (!hasReason(error, "STORE_CORRUPT")) throw error;
        return this.#produceExpired(batch, since, options);
      },
    );
  }

  /**
   * Proposes a batch whose condition cannot be judged, so that it is refused when its turn comes. Refused here, a retry
   * of a batch that was appended would look like one that was not.
   */
  async #produceExpired(
    batch: ProduceBatch,
    since: number,
    options: Appending,
  ): Promise<Acknowledgement> {
    try {
      return await this.produce({ ...batch, unchanged: NEVER_UNCHANGED }, options);
    } catch (error) {
      if (!hasReason(error, "CONDITION_EXPIRED")) throw error;
      throw cannotLookBack(this.#entry.name, since, this.#replica.state.nextOffset);
    }
  }

  async openProducer(producerId: string, { caller, owner }: Appending = {}) {
    checkProducerId(producerId);
    const open = async (id: string) => {
      const { epoch } = await this.#propose(this.#opening(ownedId(owner, id)), "opened", {
        caller,
      });
      return { epoch, maxInFlight: IN_FLIGHT_MAX };
    };
    if (!isTemporaryProducerId(producerId)) return await open(producerId);
    this.#temporaryProducers ??= new TemporaryProducers();
    const { knownProducers } = this.#replica.state;
    return await this.#temporaryProducers.open(knownProducers, owner, producerId, async (id) => ({
      ...(await open(id)),
      producerId: id,
    }));
  }

  #opening(producerId: string): ProposedCommand {
    const { state } = this.#replica;
    const floor = state.restore?.epochFloor ?? 0;
    // With the floor in it, the entry gives the same epoch when it is replayed without a checkpoint.
    return { kind: "open-above", producerId, idBase: Math.max(this.idBase, floor) };
  }

  get freshness(): Freshness {
    return this.#raft.freshness;
  }

  async confirm({ caller }: Waiting = {}): Promise<void> {
    if (this.#gone !== undefined) throw this.#gone;
    await this.#raft.readIndex(caller);
  }

  /** @param isDue is asked just before the proposal, because counting the losses takes time */
  async trim(
    wanted: number,
    { caller }: Waiting = {},
    cause: TrimCause = { reason: "request" },
    isDue = () => true,
    holders: KeepingTrim["holders"] = [],
  ): Promise<TrimResult> {
    const beforeOffset = this.#trimEndOf(wanted);
    const spared = holders.map(({ group }) => group);
    const lossCount = new LossCount(this.groups.led, beforeOffset, spared);
    if (lossCount.needsRead) await lossCount.read(caller);
    const isCounted = this.#raft.isLeaderReady && !lossCount.needsRead;
    const losses = lossCount.end();
    const lostBefore = Array.from(
      this.#replica.state.groups.all(),
      ({ state }) => [state, state.overtaken] as const,
    );
    const fromOffset = this.#replica.state.startOffset;
    if (!isDue()) return { firstOffset: fromOffset, droppedJobs: 0 };
    const options = { caller, makesRoom: true };
    let command: ProposedCommand = { kind: "trim", beforeOffset };
    if (holders.length > 0) command = { kind: "trim-keeping", beforeOffset, losses, holders };
    else if (losses.length > 0) command = { kind: "trim-counted", beforeOffset, losses };
    const { firstOffset, delayedCount = 0 } = await this.#propose(command, "trimmed", options);
    const lostCount = lostBefore.reduce((sum, [state, was]) => sum + state.overtaken - was, 0);
    // An earlier attempt of the same call may have dropped jobs.
    const mayRepeat = wanted > 0 && wanted <= fromOffset && lostBefore.some(([, was]) => was > 0);
    const droppedJobs = isCounted && !mayRepeat ? lostCount : undefined;
    if (beforeOffset > fromOffset && firstOffset >= beforeOffset)
      this.#logger.info("Trimmed a topic", {
        topic: this.#entry.name,
        fromOffset,
        beforeOffset,
        ...cause,
        ...(lostCount > 0 && { droppedJobs: lostCount }),
        ...(losses.length > 0 && {
          undeliveredRecords: printNames(
            losses.map(({ group, count }) => ({ name: `${group}: ${count}` })),
          ),
        }),
      });
    if (delayedCount > 0) this.#delayHost.removed(delayedCount, "trimmed");
    return { firstOffset, droppedJobs };
  }

  /** A trim that removes no record must not drop the jobs that are kept below the first offset either. */
  #trimEndOf(beforeOffset: number): number {
    const { kept, startOffset } = this.#replica.state;
    return beforeOffset <= startOffset && kept.isUsed ? 0 : beforeOffset;
  }

  async previewTrim(beforeOffset: number, { caller }: Waiting = {}): Promise<TrimResult> {
    await this.confirm({ caller });
    const lossCount = new LossCount(this.groups.led, this.#trimEndOf(beforeOffset));
    if (lossCount.needsRead) await lossCount.read(caller);
    lossCount.end();
    const isCounted = this.#raft.isLeaderReady && !lossCount.needsRead;
    const droppedJobs = isCounted ? lossCount.countJobs() : undefined;
    return { firstOffset: this.#replica.state.startOffset, droppedJobs };
  }

  /** Sets the append time back to the leader's clock, if it is ahead. */
  async resetTime(): Promise<void> {
    await this.#propose({ kind: "clock" }, "clock");
  }

  /** As {@link resetTime}, for the times of record IDs alone. */
  async resetIdTimes(): Promise<void> {
    await this.#propose({ kind: "reset-id-times" }, "clock");
  }

  /** Raises the point up to which all replicas compact their files. */
  async compact(point: Omit<CommandOf<"compact">, "kind" | "clockUs">): Promise<void> {
    await this.#propose({ kind: "compact", ...point }, "compacted");
  }

  /** Replaces the sizes that retention uses. */
  async recordSizes(sizes: CommandOf<"sizes">["sizes"], { caller }: Waiting = {}): Promise<void> {
    await this.#propose({ kind: "sizes", sizes }, "sizes", { caller });
  }

  /** Makes all replicas keep the key index. */
  async indexKeys({ caller }: Waiting = {}): Promise<void> {
    await this.#propose({ kind: "index-keys" }, "index-keys", { caller });
  }

  /** Makes the tombstones of the step erase the earlier records of their keys. */
  async eraseKeys(step: ErasureStep): Promise<void> {
    const { endOffset, isAll, deferredFrom = endOffset, postponed, released } = step;
    const command: ProposedCommand =
      postponed.length + released.length > 0 || deferredFrom < endOffset
        ? { kind: "erase-keys-except", ...step }
        : { kind: isAll ? "erase-keys" : "erase-marked-keys", endOffset };
    await this.#propose(command, "compacted", { headroomBytes: 0 });
  }

  /** Begins the retention of these tombstones. */
  async noteErased(erased: ErasedTombstones): Promise<void> {
    await this.#propose({ kind: "note-erased", ...erased }, "compacted");
  }

  async removeTombstones(mark: number): Promise<void> {
    await this.#propose({ kind: "remove-tombstones", mark }, "compacted");
  }

  async noteDeletion({ caller }: Waiting = {}): Promise<void> {
    const { state } = this.#replica;
    const isNeeded = state.leftovers.notedUs === undefined && mayHaveLeftovers(state);
    if (isNeeded && this.#hasLevel(LEVELS.deletionCause))
      await this.#propose({ kind: "note-deletion" }, "compacted", { caller, makesRoom: true });
  }

  /** Makes all replicas erase the trimmed records that they still have. */
  async eraseTrimmed(): Promise<void> {
    await this.#propose({ kind: "erase-trimmed" }, "compacted", { makesRoom: true });
  }

  /** Notes that no tombstone of this promise is waiting any more. */
  async endPromise(promised: PromisedErasure): Promise<void> {
    await this.#propose({ kind: "end-promise", ...promised }, "compacted");
  }

  /** Makes all replicas erase copies of delayed records. */
  async eraseCopies(range: ErasureRange): Promise<void> {
    await this.#propose({ kind: "erase-copies", ...range }, "compacted");
  }

  /** Changes settings, which the caller has checked; see `Topics.update`. */
  async update(given: TopicSettings, names: readonly StoredSettingName[]): Promise<TopicInfo> {
    // A server may learn of the level late, and must then not ignore a change of a stored value.
    if (this.#replica.state.settings.keyTtlMs !== undefined)
      needLevel(this.#hasLevel, LEVELS.keyExpiry, "change a topic with key-ttl");
    const changes = withStorableKeyTtl(this.#hasLevel, given);
    const cleared = names.filter((name) => name !== "keyTtlMs" || this.#hasLevel(LEVELS.keyExpiry));
    const [stamping, expiring] = [changes.stampWriter ?? 0, changes.keyTtlMs ? 1 : 0];
    this.#keyTtlUpdates += expiring;
    this.#stampingUpdates += stamping;
    try {
      const isNamed = (name: keyof TopicSettings & StoredSettingName) =>
        changes[name] !== undefined || cleared.includes(name);
      const { state } = this.#replica;
      if (
        withPromise(state, TOPIC_SETTING_TABLE.change(state.settings, changes, cleared)) !==
        state.keyErasure
      )
        needLevel(
          this.#hasLevel,
          LEVELS.heldErasure,
          "weaken erase-deleted-keys while tombstones may be waiting",
        );
      const promises = isNamed("eraseDeletedKeys") && this.#hasLevel(LEVELS.heldErasure);
      const kind = promises ? "settings-promising" : "settings";
      const makesRoom = SPACE_SETTINGS.some(isNamed);
      await this.#propose({ kind, changes, cleared }, "settings", { makesRoom });
    } finally {
      this.#stampingUpdates -= stamping;
      this.#keyTtlUpdates -= expiring;
    }
    return this.info;
  }

  /** @throws why the command is refused */
  async #propose<K extends CommandOutcome["kind"]>(
    command: ProposedCommand,
    kind: K,
    options: Pick<ProposeOptions, "caller" | "makesRoom" | "headroomBytes"> = {},
  ): Promise<Extract<CommandOutcome, { readonly kind: K }>> {
    const outcome = await this.#raft.propose(command, { bytes: PROPOSAL_BYTES, ...options });
    if (outcome.kind !== kind) throw this.#refused(outcome);
    return outcome as Extract<CommandOutcome, { readonly kind: K }>;
  }

  async resolve(start: StartPlace): Promise<number> {
    return await this.#reading(start.at === "offset" ? start.offset : undefined, (reader) =>
      this.#resolve(reader, start),
    );
  }

  #resolve(reader: PartitionReader, start: StartPlace): Promise<number> {
    if (start.at !== "last" || start.count === 0) return reader.resolve(start);
    return this.#streamRecordsEnd.find().then((end) => reader.resolve(start, end));
  }

  /** A stored batch is sent without being decoded, so it must have no record that readers skip. */
  async #readBatches(reader: PartitionReader, offset: number, limits: BatchReadLimits) {
    if (offset < this.#replica.state.streamRecords.end) return NO_BATCH_FRAMES;
    const found = await reader.readBatches(offset, limits);
    if (found.frames.length === 0) return found;
    let isVisible = false;
    try {
      isVisible = offset >= (await this.#streamRecordsEnd.find());
    } finally {
      if (!isVisible) found.giveBack?.();
    }
    return isVisible ? found : NO_BATCH_FRAMES;
  }

  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    return this.#readTail(this.#replica.reader, offset, limits);
  }

  #readTail(reader: PartitionReader, offset: number, limits: ReadLimits): RecordRun | undefined {
    this.#checkReadable();
    const run = reader.readVisibleTail(offset, limits);
    return run && mayHaveDeletedJobs(this.#replica.state, run) ? undefined : run;
  }

  #readRun(reader: PartitionReader, offset: number, limits: ReadLimits): Promise<RecordRun> {
    const replica = this.#replica;
    const read = reader.readVisible(offset, limits);
    return replica.state.delays.isUnused
      ? read
      : read.then((run) => withoutDeletedJobs(replica, run));
  }

  async readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return await this.#reading(offset, (reader) => this.#readRun(reader, offset, limits));
  }

  async readStored(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return await this.#reading(offset, (reader) => reader.readRun(offset, limits));
  }

  async readBatches(offset: number, limits: BatchReadLimits): Promise<BatchFrames> {
    return await this.#reading(offset, (reader) => this.#readBatches(reader, offset, limits));
  }

  mayHaveFrom(offset: number): boolean {
    return offset < this.#replica.reader.endOffset;
  }

  whenAppended(offset: number, reader: WaitingReader): () => void {
    return this.#replica.reader.waiting.whenAppended(offset, reader);
  }

  ofKey(key: Uint8Array, showsStreamRecords = false): KeyedRecords {
    checkKeyBelongs(this.partition, key);
    const selector = { key, showsStreamRecords };
    return new PartitionKeyedRecords(this, this.#searched(this.#replica.reader), selector);
  }

  select(selector: KeySelector): KeyedRecords {
    const { key, isPrefix } = selector;
    const searched = this.#searched(this.#replica.reader);
    if (!isPrefix && key.length > 0) checkKeyBelongs(this.partition, key);
    return new PartitionKeyedRecords(this, { ...searched, history: this.#replica }, selector);
  }

  async readLast(keys: readonly Uint8Array[], before: number, bytesMax: number) {
    for (const key of keys) checkKeyBelongs(this.partition, key);
    const { decodedBytes, firstOffset, logEndOffset, nextOffset } = this.status();
    const count = 1 + Math.ceil((bytesMax * (logEndOffset - firstOffset)) / (decodedBytes || 1));
    const range = { from: firstOffset, before: Math.min(before, nextOffset) };
    try {
      return await readLastRecords(this.#replica, keys.slice(0, count), range, bytesMax);
    } catch (error) {
      this.status(); // throws when the topic was deleted
      throw error;
    }
  }

  walkKeys(query: OrderedQuery): KeyWalk {
    if (!query.isPrefix) checkKeyBelongs(this.partition, query.key);
    const walk = new OrderedKeys(this.#replica, query);
    return { next: (...step) => this.#reading(undefined, () => walk.next(...step)) };
  }

  async lastTombstoneOf(key: Uint8Array, range: OffsetRange): Promise<number | undefined> {
    const found = await this.#reading(undefined, () => this.#replica.tombstones.lastOf(key, range));
    assert(found !== UNKNOWN, "A search that waits for the index has given up");
    return found;
  }

  #searched(reader: PartitionReader): SearchedPartition {
    return { reader, index: this.#replica.keys, clock: this.#clock };
  }

  get erasedKeysOffset(): number {
    return this.#replica.state.keyErasure.endOffset;
  }

  get mayHideHistories(): boolean {
    return waitingRangeOf(this.#replica.state) !== undefined;
  }

  get deferrableFrom(): number {
    const waiting = this.#hasLevel(LEVELS.deletionCause) && waitingRangeOf(this.#replica.state);
    return waiting ? waiting.from : Number.POSITIVE_INFINITY;
  }

  async findDeletedSince(keys: readonly Uint8Array[], offset: number): Promise<boolean[]> {
    const waiting = waitingRangeOf(this.#replica.state);
    if (waiting === undefined) return keys.map(() => false);
    const range = { ...waiting, from: Math.max(waiting.from, offset) };
    const afters = keys.map(() => offset - 1);
    return await this.#reading(undefined, () =>
      this.#replica.tombstones.follow(spansOf(keys), afters, range),
    );
  }

  get outcomes(): Partition["outcomes"] {
    return this.#replica.state.transactions;
  }

  findConflict(
    key: Uint8Array,
    range: { readonly since: number; readonly before: number },
    { caller }: Waiting = {},
  ): Promise<number | "none" | "unknown"> {
    return this.#reading(undefined, () => this.#replica.conflicts.findRecord(key, range, caller));
  }

  get withKafkaOpen(): PartitionView {
    this.#withKafkaOpen ??= this.#viewOf(this.#replica.withKafkaOpen);
    return this.#withKafkaOpen;
  }

  get uncommitted(): PartitionView {
    this.#uncommitted ??= this.#viewOf(this.#replica.uncommitted);
    return this.#uncommitted;
  }

  #viewOf(reader: PartitionReader): PartitionView {
    const view: PartitionView = {
      usage: this.usage,
      status: () => ({ ...this.status(), nextOffset: reader.endOffset }),
      confirm: (options) => this.confirm(options),
      resolve: (start) => this.#reading(undefined, () => this.#resolve(reader, start)),
      readTail: (offset, limits) => this.#readTail(reader, offset, limits),
      readRun: (offset, limits) =>
        this.#reading(offset, () => this.#readRun(reader, offset, limits)),
      readBatches: (offset, limits) =>
        this.#reading(offset, () => this.#readBatches(reader, offset, limits)),
      mayHaveFrom: (offset) => offset < reader.endOffset,
      whenAppended: (offset, waiting) => reader.waiting.whenAppended(offset, waiting),
      ofKey: (key, showsStreamRecords) => {
        checkKeyBelongs(this.partition, key);
        return new PartitionKeyedRecords(view, this.#searched(reader), { key, showsStreamRecords });
      },
    };
    return view;
  }

  /** Reports that this server may have gained or lost the topic's leadership, or that a restore has ended. */
  leaderChanged(): void {
    this.changes.note();
    this.groups.leaderChanged();
    this.jobs.endPolls();
    this.delays.update();
  }

  /** The topic was deleted, or the server stops: all calls that wait, and later ones, fail with `reason`. */
  end(reason: ProglogError): void {
    this.#gone ??= reason;
    this.changes.note();
    this.groups.end(this.#gone);
    this.jobs.endPolls();
    this.delays.close();
    this.expiry.stop();
    for (const waiting of this.#waitingReaders) waiting.close(this.#gone);
  }

  /**
   * @param sent the records without the server's headers
   * @returns bytes of the records
   */
  #check(records: RecordSpans, sent: RecordSpans, isOwn = false): number {
    if (this.#gone !== undefined) throw this.#gone;
    const { starts, ends, count } = records;
    if (count === 0) {
      throw new ProglogError("BATCH_EMPTY", "Cannot append: the batch has no records");
    }
    const maxRecordBytes = isOwn
      ? RECORD_BYTES_MAX
      : this.#replica.effectiveSettings.maxRecordBytes;
    const bodyBytesMax = maxRecordBytes - ENVELOPE_BYTES_MAX;
    let bytes = 0;
    let largest = 0;
    for (let record = 0; record < count; record += 1) {
      const length = ends[record]! - starts[record]!;
      bytes += length;
      if (length > largest) largest = length;
    }
    if (largest > bodyBytesMax) checkRecordSizes(records, sent, maxRecordBytes);
    if (count > BATCH_RECORDS_MAX || bytes > BATCH_BYTES_MAX) throw batchTooLarge(count, bytes);
    if (bytes > REPLICATED_BATCH_BYTES_MAX) {
      const { voters, learners } = this.#raft.conf;
      if (voters.length + learners.length > 1)
        throw batchTooLarge(count, bytes, REPLICATED_BATCH_BYTES_MAX);
    }
    return bytes;
  }

  /** A reader may have found the topic while it was empty, before a restore into it began. */
  #checkReadable(): void {
    if (this.#gone !== undefined) throw this.#gone;
    if (this.#replica.state.isRestoring) throw topicRestoring(this.#entry.name);
  }

  async #reading<T>(
    offset: number | undefined,
    read: (reader: PartitionReader) => Promise<T>,
  ): Promise<T> {
    this.#checkReadable();
    // The record may have been acknowledged before a restart, and not be applied again yet: then it is not out of
    // range.
    if (this.#raft.isRecovering && (offset ?? 0) > this.#replica.state.nextOffset) {
      const { name } = this.#entry;
      throw new ProglogError(
        "DISK_FULL",
        `Cannot read topic "${name}" at this offset: the disk has no space to recover the topic's records from the journal`,
        { metadata: { topic: name } },
      );
    }
    try {
      return await read(this.#replica.reader);
    } catch (error) {
      throw this.#gone ?? error;
    }
  }

  #refused(outcome: CommandOutcome): ProglogError {
    const { name } = this.#entry;
    if (outcome.kind === "refused") return refusalError(outcome, name);
    return new ProglogError(
      "INTERNAL",
      `A command on topic "${name}" returned an unexpected outcome`,
    );
  }
}

const NO_IDS = [] as const;

function recordsOf({ records }: ProduceBatch): RecordSpans {
  return "count" in records ? records : spansOf(records);
}

/** A batch's producer, with the ID under which it is stored. */
function ownedBy<Producer extends { readonly id: string }>(
  owner: string | undefined,
  producer: Producer | undefined,
): Producer | undefined {
  if (owner === undefined || producer === undefined) return producer;
  return { ...producer, id: ownedId(owner, producer.id) };
}

export function hashesOf({ since, keys }: UnchangedKeys): UnchangedHashes {
  return { since, hashes: keys.map((key) => toNumber(hashOfKey(key))) };
}

/**
 * The client time does not count. Kafka's clients get a time with every record, and must be able to produce it again.
 * @throws RECORD_TOO_LARGE
 */
function checkRecordSizes(records: RecordSpans, sent: RecordSpans, maxRecordBytes: number): void {
  for (let number = 0; number < records.count; number += 1) {
    const record = records.bytes.subarray(records.starts[number], records.ends[number]);
    const bytes = record.length + ENVELOPE_BYTES_MAX;
    if (bytes <= maxRecordBytes) continue;
    if (bytes <= Math.min(maxRecordBytes + clientTimeBytesOf(record), RECORD_BYTES_MAX)) continue;
    const addedBytes = bytes - (elementAt(sent.ends, number) - elementAt(sent.starts, number));
    const added = addedBytes > ENVELOPE_BYTES_MAX ? " and proglog- headers" : "";
    throw new ProglogError(
      "RECORD_TOO_LARGE",
      `Cannot append record ${number}: its size is ${bytes} bytes, including ${addedBytes} bytes of server overhead${added}, and the limit is ${maxRecordBytes}`,
      { metadata: { recordNumber: number, recordBytes: bytes, recordBytesMax: maxRecordBytes } },
    );
  }
}

function batchTooLarge(
  recordCount: number,
  batchBytes: number,
  batchBytesMax = BATCH_BYTES_MAX,
): ProglogError {
  return new ProglogError(
    "BATCH_TOO_LARGE",
    `Cannot append a batch of ${recordCount} records and ${batchBytes} bytes: the limit is ${BATCH_RECORDS_MAX} records and ${batchBytesMax} bytes`,
    {
      metadata: {
        recordCount,
        recordCountMax: BATCH_RECORDS_MAX,
        batchBytes,
        batchBytesMax,
      },
    },
  );
}
