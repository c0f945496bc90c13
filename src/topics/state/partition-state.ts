import { assert, InvariantError } from "../../base/errors.ts";
import { hasKafkaSchedule } from "../../base/kafka-schedule.ts";
import { ERASE_AUTO, TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import {
  KEY_INDEX_OFF,
  needsKeyIndex,
  TOPIC_SETTING_TABLE,
  type TopicSettings,
} from "../definitions/settings.ts";
import { type OrphanErasure, orphanErasureAfter } from "../delays/erasure.ts";
import type { KeptJobs } from "../delays/kept-jobs.ts";
import { type DelayTable, TOO_MANY_DELAYED, WAITING_RECORDS_MAX } from "../delays/table.ts";
import type { GroupCommand } from "../groups/commands.ts";
import type { JobEffects, RecentRequests } from "../groups/jobs/commands.ts";
import type { KafkaOffsetTable } from "../groups/kafka-offsets.ts";
import { OwnJobs } from "../groups/own-jobs.ts";
import type { GroupOutcome, GroupTable, LeaderClock } from "../groups/table.ts";
import { type Deletion, EndedIds } from "../producers/ended-ids.ts";
import { latestTimeUs } from "../producers/id-clock.ts";
import { KafkaProducerTable, refusalOfPlainBatch } from "../producers/kafka-producers.ts";
import { KeyLives } from "../producers/key-lives.ts";
import { clientIdOf } from "../producers/producer-owners.ts";
import { type AppendedBatch, ProducerTable } from "../producers/producers.ts";
import type { RecordIdTable } from "../producers/record-ids.ts";
import { forEachAppended } from "../records/annotations.ts";
import type { DeduplicationStatus, DuplicateRecord, ProducerBatch } from "../records/appends.ts";
import type { KeyHash } from "../records/key-hash.ts";
import type { OffsetRanges } from "../records/offset-ranges.ts";
import type { ScheduleOutcome, ScheduleTable } from "../schedules/table.ts";
import type { DecisionTable } from "../transactions/decisions.ts";
import type { SplitTransactions } from "../transactions/split-transactions.ts";
import type { StagedEffects } from "../transactions/staged.ts";
import type { TransactionTable } from "../transactions/table.ts";
import type { TransactionalIdTable } from "../transactions/transactional-ids.ts";
import type { AppendCommand, UnchangedHashes } from "./batches.ts";
import type { CanceledOriginals } from "./canceled-originals.ts";
import type { CommandOf, PartitionCommand } from "./commands.ts";
import { type Deadlines, withTtlFrom } from "./deadlines.ts";
import { type KeyErasure, keyErasureAfter, withoutPromise, withPromise } from "./erasure-point.ts";
import { type Leftovers, withNote, withTrimmedErased } from "./leftovers.ts";
import {
  type ArchivedPoint,
  type CompactionPoint,
  decodePartitionData,
  type EncodingPurpose,
  encodePartitionData,
  NOT_COMPACTED,
  newPartitionData,
  type PartitionData,
  type PartitionExtent,
  raiseStartOffset,
  removableEndOf,
} from "./partition-data.ts";
import { isForeignSchedule, NOT_PRUNED, precedesPruning, prune } from "./prune-commands.ts";
import type { RecordSizes } from "./record-sizes.ts";
import { endRestore, restoreBlock, restoreStatePiece } from "./restore-commands.ts";
import type { RestoredOutcome, RestorePoint } from "./restore-point.ts";
import { childOf, concernsCuts, type SplitOutcome, split } from "./split-commands.ts";
import { type Lineage, splitOffsetOf } from "./splits.ts";
import { type TombstoneRemoval, withErased, withRemoved } from "./tombstone-removal.ts";
import { refusalOfIds, stageAnnotations } from "./transaction-effects.ts";
import {
  applyTransactionCommand,
  refusalOfAppend,
  type TransactionOutcome,
} from "./transaction-rules.ts";

/** The outcome of a command: for its proposer, and for the `PartitionMachine` that changes the files. */
export type CommandOutcome =
  | AppendedOutcome
  | { readonly kind: "opened"; readonly epoch: number }
  /** `delayedCount` is the number of waiting records that it has removed. */
  | { readonly kind: "trimmed"; readonly firstOffset: number; readonly delayedCount?: number }
  | DueOutcome
  | { readonly kind: "settings"; readonly settings: TopicSettings }
  | { readonly kind: "clock" }
  | GroupOutcome
  | { readonly kind: "compacted" }
  | { readonly kind: "forgotten" }
  | { readonly kind: "archived" }
  | { readonly kind: "sizes" }
  | { readonly kind: "index-keys" }
  | TransactionOutcome
  | ScheduleOutcome
  | RestoredOutcome
  | SplitOutcome
  | { readonly kind: "pruned" }
  | Refusal;

/** If it is no duplicate, the command's records are written at `firstOffset`, except for `duplicates`. */
interface AppendedOutcome extends AppendedBatch {
  readonly kind: "appended";
  readonly duplicate: boolean;
  /** The records that repeat an ID. They do not count in `recordCount`. Absent if there is none. */
  readonly duplicates?: readonly DuplicateRecord[] | undefined;
}

/** The outcome of a release, or of `keep-jobs`. The copies are written at `firstOffset`; there are none if it was ignored. */
interface DueOutcome {
  readonly kind: "due";
  readonly copies: readonly Uint8Array[];
  readonly firstOffset: number;
  readonly appendTimeUs: number;
  readonly lostCount: number;
}

type Losses = CommandOf<"trim-counted">["losses"];
type KeptFrom = ReadonlyMap<string, number>;

/** With more resets, append times stay ahead of the clock: one more would not repair so many wrong clocks. */
export const TIME_RESETS_MAX = 64;

/** The known part of a topic's state when its records remain but the state was lost. */
interface KnownExtent extends PartitionExtent {
  /** See {@link PartitionState.timeResets}. */
  readonly timeResets?: readonly number[];
  /** See {@link PartitionState.conflictWindowStart}. */
  readonly conflictFloor?: number;
  /** Compaction was there, and may have removed tombstones below this offset. */
  readonly compactedTo?: number;
  readonly keyErasure?: KeyErasure;
  readonly tombstoneRemoval?: TombstoneRemoval;
  readonly deletionsEnd?: number;
  readonly delays?: DelayTable;
  /** See `Deadlines.firstOffset`. */
  readonly firstTtlOffset?: number | undefined;
}

/** The last records of the topic by the hashes of their keys: of each one that {@link PartitionState} asks for. */
export interface LatestKeys {
  /** The offset of the latest record with this hash at or after `since`, if there is one. */
  latest(hash: KeyHash, since: number, isTombstone?: boolean): number | undefined;
}

/** For a caller that applies no condition over keys. Without the records, such a condition cannot be decided. */
export const UNKNOWN_KEYS: LatestKeys = {
  latest: () => {
    throw new InvariantError("A condition over keys was applied without the topic's records");
  },
};

/** Shared by all calls, which are synchronous. */
const keyHash: KeyHash = { high: 0, low: 0 };

/**
 * The state of one topic and its rules. Deterministic: outcome and new state depend only on the old state, the
 * command, its Raft index and, for conditions over keys, the topic's last records; the leader's clock is part of the
 * command. So every replica, and every restart, comes to the same result. It does no I/O: the records are written by
 * `PartitionMachine`.
 */
export class PartitionState {
  #data: PartitionData;
  #ownJobs: { readonly of: Lineage["splits"]; readonly jobs: OwnJobs } | undefined;

  constructor(known: KnownExtent) {
    const data = newPartitionData(known);
    this.#data = data;
    data.timeResets = known.timeResets ?? [];
    data.conflictFloor = known.conflictFloor ?? 0;
    data.delays = known.delays ?? data.delays;
    data.keyErasure = known.keyErasure ?? data.keyErasure;
    data.tombstoneRemoval = known.tombstoneRemoval ?? data.tombstoneRemoval;
    data.deletionsEnd = known.deletionsEnd ?? 0;
    if (known.firstTtlOffset !== undefined)
      data.deadlines = withTtlFrom(undefined, known.firstTtlOffset);
    // A compacted segment may extend beyond the point, which never passes a waiting record.
    const end = Math.min(known.compactedTo ?? 0, data.delays.waiting.oldestOffset);
    if (end === 0) return;
    data.compaction = {
      ...NOT_COMPACTED,
      endOffset: end,
      cleanOffset: end,
      removedTombstonesEnd: end,
    };
  }

  /** The state of a new topic. */
  static empty(settings: TopicSettings): PartitionState {
    return new PartitionState({
      settings,
      startOffset: 0,
      nextOffset: 0,
      lastAppendTimeUs: undefined,
    });
  }

  /** The state of a partition that a restore has created. It is unavailable before it has its first block. */
  static awaitingRestore(settings: TopicSettings): PartitionState {
    const state = PartitionState.empty(settings);
    state.#data.restore = { source: "", isDone: false, epochFloor: 0, gapEnd: 0 };
    return state;
  }

  get settings(): TopicSettings {
    return this.#data.settings;
  }

  /** First offset that is kept. */
  get startOffset(): number {
    return this.#data.startOffset;
  }

  /** Offset that the next record gets. */
  get nextOffset(): number {
    return this.#data.nextOffset;
  }

  /** The first offset of an open transaction, or else the next offset. Every record below it is committed or aborted. */
  get stableOffset(): number {
    const { startOffset, nextOffset, transactions } = this.#data;
    return Math.max(startOffset, Math.min(nextOffset, transactions.firstOpenOffset));
  }

  /**
   * The number of records from `offset` on that a consumer group will get, including those behind an open transaction. A
   * delayed record counts by its copy. The foreign records are subtracted by {@link ownJobs}.
   */
  countDeliverable(offset: number): number {
    const foreignCount = this.ownJobs?.countForeign(offset) ?? 0;
    return Math.max(0, this.#countJobs(offset, this.#data.nextOffset) - foreignCount);
  }

  #countJobs(from: number, end: number): number {
    const committedCount = this.#data.transactions.countCommitted(from, end);
    return Math.max(0, committedCount - this.#countUndeliverable(from, end));
  }

  /** It is undefined without a split. */
  get ownJobs(): OwnJobs | undefined {
    const splits = this.#data.lineage?.splits;
    const last = splits?.at(-1);
    if (splits === undefined || last === undefined) return undefined;
    if (this.#ownJobs?.of !== splits) {
      const countAll = (from: number, end: number) => this.#countJobs(from, end);
      const jobs = new OwnJobs(last.offset, last.countBefore / last.count, countAll);
      this.#ownJobs = { of: splits, jobs };
    }
    return this.#ownJobs.jobs;
  }

  /** Whether the jobs of a consumer group at this position are known not to include foreign ones. */
  isCountedFrom(position: number): boolean {
    const { lineage } = this.#data;
    return lineage === undefined || (lineage.isPruned && this.ownJobs?.covers(position) === true);
  }

  /** The committed records in [from, end) that no consumer group gets. */
  #countUndeliverable(from: number, end: number): number {
    const { delays, streamRecords } = this.#data;
    return delays.originals.countBetween(from, end) + streamRecords.countBetween(from, end);
  }

  /** The first offset from `offset` on that is neither aborted, nor known to be in {@link streamRecords} or that set of `DelayTable`. With "originals", it also skips foreign jobs. */
  skipHidden(offset: number, hidden: "originals" | "copies"): number {
    const { delays, streamRecords, transactions } = this.#data;
    for (let at = offset; ;) {
      const own = hidden === "originals" ? (this.ownJobs?.skip(at) ?? at) : at;
      const next = transactions.aborted.skip(streamRecords.skip(delays[hidden].skip(own)));
      if (next === at) return at;
      at = next;
    }
  }

  /** The number of records that readers cannot get until an open transaction has ended. */
  get heldBackRecords(): number {
    return this.#data.nextOffset - this.stableOffset;
  }

  get transactions(): TransactionTable {
    return this.#data.transactions;
  }

  get staged(): StagedEffects {
    return this.#data.staged;
  }

  get splitTransactions(): SplitTransactions {
    return this.#data.splitTransactions;
  }

  get decisions(): DecisionTable {
    return this.#data.decisions;
  }

  get transactionalIds(): TransactionalIdTable {
    return this.#data.transactionalIds;
  }

  /** Append time of the last record, or of the reset after it: the next record has no earlier one. */
  get lastAppendTimeUs(): number | undefined {
    return this.#data.lastAppendTimeUs;
  }

  /**
   * Offsets, rising, at which append times were set back because a clock had been ahead. Between them append times
   * never fall.
   */
  get timeResets(): readonly number[] {
    return this.#data.timeResets;
  }

  get compaction(): CompactionPoint {
    return this.#data.compaction;
  }

  get archived(): ArchivedPoint {
    return this.#data.archived;
  }

  /** Offsets below this one may lack a record, because it was compacted, erased or split off, or the archive of a restore lacked it. */
  get gapEnd(): number {
    const { compaction, keyErasure, lineage, restore, transactions } = this.#data;
    const erasedEnd = Math.max(transactions.abortedErasedEnd, keyErasure.recordsEnd);
    return Math.max(compaction.endOffset, restore?.gapEnd ?? 0, erasedEnd, splitOffsetOf(lineage));
  }

  /** A restore has written no record from this offset on. It is the end of the restore, or a later offset. */
  get restoredEndMax(): number {
    return this.#data.restore === undefined ? 0 : this.#data.conflictFloor;
  }

  /** The recorded sizes. `SizeMeter` brings them up to date. */
  get sizes(): RecordSizes {
    return this.#data.sizes;
  }

  /** Whether every replica is to keep the key index. */
  get isReadByKey(): boolean {
    return this.#data.isReadByKey;
  }

  get orphanErasure(): OrphanErasure {
    return this.#data.orphanErasure;
  }

  get keyErasure(): KeyErasure {
    return this.#data.keyErasure;
  }

  get leftovers(): Leftovers {
    return this.#data.leftovers;
  }

  get tombstoneRemoval(): TombstoneRemoval {
    return this.#data.tombstoneRemoval;
  }

  /** See `ErasingState.deletionsEnd`. */
  get deletionsEnd(): number {
    return this.#data.deletionsEnd;
  }

  get deadlines(): Deadlines | undefined {
    return this.#data.deadlines;
  }

  get lineage(): Lineage | undefined {
    return this.#data.lineage;
  }

  get isSplitUnfinished(): boolean {
    const { finishedSplitCount, lineage } = this.#data;
    return lineage?.splits.at(-1)?.count !== finishedSplitCount && lineage !== undefined;
  }

  get producerCount(): number {
    return this.#data.producers.count;
  }

  get knownProducers(): ProducerTable["known"] {
    return this.#data.producers.known;
  }

  /** The highest epoch of a known producer; 0 when there is none. */
  get highestEpoch(): number {
    return this.#data.producers.highestEpoch;
  }

  get ids(): RecordIdTable {
    return this.#data.ids;
  }

  get endedIds(): EndedIds {
    return this.#data.endedIds;
  }

  /** Whether a deletion could end a record ID, counting those of open transactions. */
  get hasIds(): boolean {
    return this.#data.ids.hasAny || this.#data.staged.idCount > 0;
  }

  /** Undefined if the topic has no record IDs and has evicted none. */
  deduplicationAt(nowUs: number): DeduplicationStatus | undefined {
    return this.#data.ids.status(nowUs, idWindowMsOf(this.#data.settings));
  }

  /** 0 if the topic has no record IDs. */
  get newestIdTimeUs(): number {
    return this.#data.ids.newestTimeUs;
  }

  /** Whether an append with the key and the ID of this record may be a duplicate of it. */
  hasIdAt(offset: number): boolean {
    return this.#data.ids.hasAt(offset);
  }

  /** Whether the record's ID must outlast a cancellation. A relay uses an ID again only to repeat an append. */
  keepsIdAt(offset: number): boolean {
    return this.#data.ids.isOfRelayAt(offset);
  }

  get jobRequests(): RecentRequests {
    return this.#data.jobRequests;
  }

  get groups(): GroupTable {
    return this.#data.groups;
  }

  get kafkaProducers(): KafkaProducerTable {
    return this.#data.kafkaProducers;
  }

  /** Only for an archived state, before it is sent to be restored. */
  forgetKafkaProducers(): void {
    this.#data.kafkaProducers = new KafkaProducerTable();
  }

  get kafkaOffsets(): KafkaOffsetTable {
    return this.#data.kafkaOffsets;
  }

  /** True if it has taken part in a transaction, or coordinated one. One that it has refused does not count. */
  get usesTransactions(): boolean {
    const { transactions, decisions, transactionalIds } = this.#data;
    return transactions.lastUseUs > 0 || !decisions.isUnused || !transactionalIds.isUnused;
  }

  get schedules(): ScheduleTable {
    return this.#data.schedules;
  }

  get delays(): DelayTable {
    return this.#data.delays;
  }

  get kept(): KeptJobs {
    return this.#data.kept;
  }

  get canceled(): CanceledOriginals {
    return this.#data.canceled;
  }

  get streamRecords(): OffsetRanges {
    return this.#data.streamRecords;
  }

  /** Undefined: the topic was not restored. */
  get restore(): RestorePoint | undefined {
    return this.#data.restore;
  }

  /** True while a restore is in progress: the topic has only some of its records, and refuses all other commands. */
  get isRestoring(): boolean {
    return this.#data.restore?.isDone === false;
  }

  /**
   * Conditions over keys can look back to this offset, which never falls. So records from here on, as it was at the
   * last checkpoint, decide how later entries come out when they are applied again: they may not be changed.
   */
  get conflictWindowStart(): number {
    const data = this.#data;
    const start = data.nextOffset - windowRecordsOf(data.settings);
    const removedEnd = data.tombstoneRemoval.removed.before;
    return Math.max(data.startOffset, data.conflictFloor, removedEnd, start);
  }

  /**
   * Applies a command of the entry at `raftIndex`, which has that term. Commands come in order, each once.
   * @param keys the keys of the records before this command
   */
  apply(
    command: PartitionCommand,
    raftIndex: number,
    term: number,
    keys: LatestKeys,
  ): CommandOutcome {
    const data = this.#data;
    const { startOffset, nextOffset } = data;
    const { stableOffset } = this;
    const outcome = this.#apply(command, raftIndex, term, keys);
    assert(this.stableOffset >= stableOffset, "A topic's stable offset went back");
    assert(data.startOffset >= startOffset, "A topic's first offset went back");
    assert(data.nextOffset >= nextOffset, "A topic's next offset went back");
    assert(data.startOffset <= data.nextOffset, "A topic's first offset is beyond its end");
    const { removedTombstonesEnd, cleanOffset, endOffset } = data.compaction;
    assert(
      removedTombstonesEnd <= cleanOffset,
      "Tombstones would be removed before their keys are clean",
    );
    assert(cleanOffset <= endOffset, "A topic is clean beyond the end of its compaction");
    assert(endOffset <= data.nextOffset, "A compaction ends beyond the end of its topic");
    return outcome;
  }

  #apply(
    command: PartitionCommand,
    raftIndex: number,
    term: number,
    keys: LatestKeys,
  ): CommandOutcome {
    const data = this.#data;
    switch (command.kind) {
      case "restore":
        return restoreBlock(data, command);
      case "restore-state":
        return restoreStatePiece(data, command, raftIndex);
      case "end-restore":
      case "end-restore-above":
      case "end-restore-exact":
        return endRestore(data, command);
      case "sizes":
        data.sizes = command.sizes;
        return { kind: "sizes" };
      case "transaction":
        return applyTransactionCommand(data, command.command, command.clockUs, term);
    }
    if (this.isRestoring) return refuse("TOPIC_RESTORING", {});
    // It changes nothing else, because no upload follows it.
    if (command.kind === "archived") return this.#setArchived(command);
    if (data.ids.count > 0) data.ids.expire(command, idWindowMsOf(data.settings));
    if (!data.endedIds.isUnused && !this.hasIds) data.endedIds = new EndedIds();
    switch (command.kind) {
      case "append":
        return this.#append(command, keys);
      case "open":
        return this.#open(command.producerId, 0, raftIndex);
      case "open-above":
        return this.#open(command.producerId, command.idBase, raftIndex);
      case "trim":
        return this.#trim(command.beforeOffset, []);
      case "trim-counted":
        return this.#trim(command.beforeOffset, command.losses);
      case "trim-keeping":
        return this.#trimKeeping(command);
      case "keep-jobs":
        return this.#keepJobs(command);
      case "settings":
      case "settings-promising": {
        const settings = TOPIC_SETTING_TABLE.change(
          data.settings,
          command.changes,
          command.cleared,
        );
        if (command.kind === "settings-promising") data.keyErasure = withPromise(this, settings);
        this.#changeSettings(settings);
        return { kind: "settings", settings: data.settings };
      }
      case "end-promise":
        data.keyErasure = withoutPromise(data.keyErasure, command);
        return { kind: "compacted" };
      case "walked-deadlines": {
        const { beforeUs, endOffset } = command;
        data.deadlines = { firstOffset: data.deadlines?.firstOffset, beforeUs, endOffset };
        return { kind: "compacted" };
      }
      case "clock":
        this.#resetTime(command.clockUs);
        return { kind: "clock" };
      case "reset-id-times":
        data.ids.resetTime(command.clockUs);
        return { kind: "clock" };
      case "group": {
        const { atMs, clockUs, command: change } = command;
        const clock = { term, atMs };
        const isHeld = data.lineage?.isPruned === false && !precedesPruning(change, data);
        if (isHeld && change.kind !== "deliver") return NOT_PRUNED;
        const isLate =
          change.kind === "deliver" &&
          (isHeld ||
            (change.isEarly &&
              (change.to !== data.nextOffset || change.to !== removableEndOf(data))));
        if (!isLate) return this.#changeGroups(change, clock, clockUs);
        data.groups.apply({ ...change, kind: "tick" }, clock, clockUs, data.staged, data.ids);
        return { kind: "delivered", delivered: undefined };
      }
      case "compact":
        return this.#compact(command);
      case "erase-copies":
        data.orphanErasure = orphanErasureAfter(this, command, raftIndex);
        return { kind: "compacted" };
      case "erase-keys":
      case "erase-marked-keys":
      case "erase-keys-except":
        if (command.endOffset > removableEndOf(data))
          return refuse("OFFSET_OUT_OF_RANGE", { offset: command.endOffset });
        data.keyErasure = keyErasureAfter(data.keyErasure, command, data.delays.copies.end);
        return { kind: "compacted" };
      case "note-deletion":
        data.leftovers = withNote(data.leftovers, command.clockUs);
        return { kind: "compacted" };
      case "erase-trimmed":
        data.leftovers = withTrimmedErased(data.leftovers, data, command.clockUs);
        return { kind: "compacted" };
      case "note-erased":
        if (command.before > data.keyErasure.endOffset)
          return refuse("OFFSET_OUT_OF_RANGE", { offset: command.before });
        data.tombstoneRemoval = withErased(data.tombstoneRemoval, command);
        return { kind: "compacted" };
      case "remove-tombstones":
        data.tombstoneRemoval = withRemoved(data.tombstoneRemoval, command.mark);
        return { kind: "compacted" };
      case "split":
        return split(data, command, raftIndex, term);
      case "finish-split":
        data.finishedSplitCount = Math.max(data.finishedSplitCount ?? 0, command.count);
        return { kind: "compacted" };
      case "prune":
        return prune(data, command);
      case "release":
        return this.#release(command);
      case "change-delayed":
      case "cancel-delayed": {
        const outcome = this.#release({ ...command, kind: "release", lost: [] });
        if (command.kind === "cancel-delayed") data.canceled.note(outcome.copies);
        if (outcome.copies.length === command.copies.length) this.#jobChanged(command.effects);
        for (const { state } of data.groups.all()) state.jobs.wasChanged ||= state.jobs.isStarted;
        return outcome;
      }
      case "index-keys":
        data.isReadByKey = data.settings.keyIndex !== KEY_INDEX_OFF;
        return { kind: "index-keys" };
      case "forget-kafka-producers":
        data.kafkaProducers.forgetIdle(command.beforeUs, data.transactions);
        return { kind: "forgotten" };
      case "register-schedule":
        if (isForeignSchedule(data.lineage, command.name)) return NOT_PRUNED;
        return data.schedules.register(command);
      case "delete-schedule":
        if (isForeignSchedule(data.lineage, command.name)) return NOT_PRUNED;
        return data.schedules.delete(command.name);
      case "kafka-offset": {
        const verdict = data.kafkaOffsets.apply(command, command.clockUs);
        if (verdict === "done") data.transactions.supersede(command);
        return { kind: command.kind, verdict };
      }
    }
  }

  #setArchived({ generation, endOffset }: ArchivedPoint): CommandOutcome {
    this.#data.archived = { generation, endOffset: Math.min(endOffset, this.#data.nextOffset) };
    return { kind: "archived" };
  }

  #changeGroups(change: GroupCommand, clock: LeaderClock, clockUs: number): GroupOutcome {
    const data = this.#data;
    const effects = change.kind === "change-job" ? change.effects : undefined;
    if (data.jobRequests.has(effects?.requestHash))
      return { kind: "job-changed", isChanged: false };
    const { aborted } = data.transactions;
    const hidesAny = !data.delays.isUnused || data.streamRecords.end > 0 || aborted.rangeCount > 0;
    const isSkipping = change.kind === "deliver" && (hidesAny || data.lineage !== undefined);
    const state = isSkipping ? data.groups.get(change.group)?.state : undefined;
    const from = state?.position ?? 0;
    const outcome = data.groups.apply(
      withinRecords(change, data.kept),
      clock,
      clockUs,
      data.staged,
      data.ids,
    );
    state?.passed.skipped(this.#countUndeliverable(from, state.position));
    state?.passed.skipped(aborted.countBetween(from, state.position));
    const own = state?.lanes.hasPassed ? this.ownJobs : undefined;
    if (own?.covers(from, state?.position) === false) state?.passed.reset();
    else state?.passed.skipped(own?.countForeign(from, state.position) ?? 0);
    if (outcome.kind === "group-changed" && concernsCuts(change, data.transactions.lastUseUs > 0))
      data.transactions.lastUseUs = clockUs;
    if (effects && outcome.kind === "job-changed" && outcome.isChanged) this.#jobChanged(effects);
    return outcome;
  }

  #jobChanged({ forgetsIdAt, requestHash }: JobEffects): void {
    if (forgetsIdAt !== undefined) this.#data.ids.forgetAt(forgetsIdAt);
    if (requestHash !== undefined) this.#data.jobRequests.add(requestHash);
  }

  /** Whether it is ignored does not depend on the waiting records, which a lost checkpoint may have changed. */
  #release({ seenOffset, lost, copies, clockUs }: CommandOf<"release">): DueOutcome {
    const data = this.#data;
    // An erasure that the leader has not seen would miss the copies of its records.
    const isOutdated = Math.max(data.delays.copies.end, data.keyErasure.endOffset) > seenOffset;
    if (isOutdated || data.lineage?.isPruned === false) return this.#appendCopies([], clockUs);
    const outcome = this.#appendCopies(copies, clockUs);
    const lostCount = data.delays.drop(lost);
    if (lostCount > 0) for (const { state } of data.groups.all()) state.loseDelayed(lostCount);
    return { ...outcome, lostCount };
  }

  #keepJobs({ seenOffset, copies, clockUs }: CommandOf<"keep-jobs">): DueOutcome {
    const { keyErasure, lineage } = this.#data;
    const isOutdated = keyErasure.endOffset > seenOffset || lineage?.isPruned === false;
    return this.#appendCopies(isOutdated ? [] : copies, clockUs);
  }

  #appendCopies(copies: readonly Uint8Array[], clockUs: number): DueOutcome {
    const data = this.#data;
    const firstOffset = data.nextOffset;
    const appendTimeUs = Math.max(clockUs, data.lastAppendTimeUs ?? 0);
    for (const [at, copy] of copies.entries()) {
      data.delays.note(copy, 0, copy.length, firstOffset + at);
      data.kept.note(copy, 0, copy.length, firstOffset + at);
    }
    data.nextOffset += copies.length;
    if (copies.length > 0) data.lastAppendTimeUs = appendTimeUs;
    return { kind: "due", firstOffset, appendTimeUs, copies, lostCount: 0 };
  }

  /** The entry's index makes the epoch higher than all earlier ones, also those of forgotten producers. */
  #open(producerId: string, idBase: number, raftIndex: number): CommandOutcome {
    const epoch = Math.max(idBase, this.#data.restore?.epochFloor ?? 0) + raftIndex;
    this.#data.producers.open(producerId, epoch);
    return { kind: "opened", epoch };
  }

  /**
   * Retries are recognized first, so that they get the first response whatever has changed since. Then fencing token,
   * producer, expected offset and unchanged keys are checked, in this order. A refused batch changes nothing, its
   * fencing token included. A batch whose records all repeat an ID is a retry too, but must fit its producer's sequence.
   */
  #append(command: AppendCommand, keys: LatestKeys): CommandOutcome {
    const data = this.#data;
    const { kafkaProducer, producer, recordCount, transaction } = command;
    const ofTransaction = transaction
      ? refusalOfAppend(data, transaction)
      : kafkaProducer && refusalOfPlainBatch(kafkaProducer, data.transactions);
    if (ofTransaction !== undefined) return ofTransaction;
    if (kafkaProducer !== undefined) {
      const { answer, refusal } = data.kafkaProducers.judge(
        kafkaProducer,
        recordCount,
        command.clockUs,
      );
      if (answer !== undefined) return { kind: "appended", ...answer, duplicate: true };
      if (refusal !== undefined) return refusal;
    }
    if (producer !== undefined) {
      const { answer, refusal } = data.producers.judge(producer, data.restore?.epochFloor);
      if (answer !== undefined) return this.#answerRetry(command, producer, answer);
      if (refusal?.reason === "SEQUENCE_TOO_OLD") return refusal;
      if (refusal !== undefined) return this.#fenced(command) ?? refusal;
    }
    // This precedes the record IDs, because those of another partition's keys may have ended there.
    const partitionCount = data.lineage && (data.settings.partitions ?? 1);
    if (command.partitionCount !== partitionCount) return refuse("PARTITION_REQUIRED", {});
    const ofIds =
      command.annotations &&
      refusalOfIds(data.staged, command.annotations, transaction !== undefined);
    if (ofIds !== undefined) return ofIds;
    // The service retries after this reason, and the leader then looks the IDs up again.
    if (data.ids.isOutdated(command)) return refuse("NOT_LEADER", {});
    const lives = command.annotations && KeyLives.of(data.endedIds, command, data.nextOffset);
    const duplicates = this.#duplicatesIn(command, data.nextOffset, lives);
    if (lives?.isUndecided) return refuse("NOT_LEADER", {});
    if (duplicates?.length === recordCount) return this.#acceptRepeat(command, duplicates);
    const refusal = this.#refusal(command, keys) ?? this.#refuseDelays(command, duplicates);
    if (refusal !== undefined) return refusal;
    const outcome = this.#accept(command, duplicates);
    if (command.deletedKeys !== undefined) this.#endIds(command, outcome);
    return outcome;
  }

  #endIds({ deletedKeys = [], transaction }: AppendCommand, appended: AppendedOutcome): void {
    if (!this.hasIds) return;
    const { endedIds } = this.#data;
    const deletions: Deletion[] = [];
    forEachAppended(deletedKeys, appended.firstOffset, appended.duplicates, ({ hash }, offset) =>
      deletions.push({ hash, offset }),
    );
    if (transaction !== undefined) endedIds.stage(transaction.key, deletions);
    else for (const deletion of deletions) endedIds.add(deletion);
  }

  #refuseDelays({ annotations }: AppendCommand, duplicates: DuplicateRecord[] | undefined) {
    if (annotations === undefined || annotations.dueTimes.length === 0) return undefined;
    let count = this.#data.delays.waiting.count + this.#data.staged.delayCount;
    forEachAppended(annotations.dueTimes, 0, duplicates, () => {
      count += 1;
    });
    return count > WAITING_RECORDS_MAX ? TOO_MANY_DELAYED : undefined;
  }

  #duplicatesIn(command: AppendCommand, firstOffset: number, lives: KeyLives | undefined) {
    if (command.annotations === undefined) return undefined;
    const { ids, settings } = this.#data;
    const duplicates = ids.duplicatesIn(command, firstOffset, idWindowMsOf(settings), lives);
    return duplicates.length === 0 ? undefined : duplicates;
  }

  /** The producers' answers do not list duplicates, whose number has no small bound. They are looked up again. */
  #answerRetry(command: AppendCommand, { id, sequence }: ProducerBatch, answer: AppendedBatch) {
    const outcome = { kind: "appended", ...answer, duplicate: true } as const;
    const duplicateCount = command.recordCount - answer.recordCount;
    if (command.annotations === undefined || duplicateCount <= 0) return outcome;
    const lives = KeyLives.of(this.#data.endedIds, command, answer.firstOffset);
    const duplicates = this.#duplicatesIn(command, answer.firstOffset, lives);
    if (duplicates?.length === duplicateCount) return { ...outcome, duplicates };
    return refuse("SEQUENCE_TOO_OLD", { producerId: clientIdOf(id), sequence });
  }

  #fenced({ fencingToken, fencingScope }: AppendCommand): Refusal | undefined {
    if (fencingToken === undefined) return undefined;
    const lowestToken =
      fencingScope === undefined
        ? this.#data.fencingToken
        : this.#data.scopedTokens.lowest(fencingScope);
    if (fencingToken >= (lowestToken ?? 0)) return undefined;
    return refuse("FENCED", { fencingToken, currentFencingToken: lowestToken, fencingScope });
  }

  /** The reason why a batch that its producer may append is not appended, if there is one. */
  #refusal(command: AppendCommand, keys: LatestKeys): Refusal | undefined {
    const { expectedNextOffset, unchanged, annotations } = command;
    const fenced = this.#fenced(command);
    if (fenced !== undefined) return fenced;
    // A new leader can propose a batch before it has applied these settings. The service retries after this reason.
    if (this.#data.settings.stampWriter === 1 && !annotations?.isStamped)
      return refuse("NOT_LEADER", {});
    if (command.tombstones?.isUnmarked && this.#data.settings.eraseDeletedKeys === ERASE_AUTO)
      return refuse("NOT_LEADER", {});
    if (this.#data.settings.keyTtlMs && !command.hasTtl) return refuse("NOT_LEADER", {});
    if (expectedNextOffset !== undefined && !this.#endsAt(expectedNextOffset)) {
      return refuse("OFFSET_MISMATCH", { expectedNextOffset, nextOffset: this.#data.nextOffset });
    }
    return unchanged && this.conflict(unchanged, keys);
  }

  /** Whether the log ends at `offset`, or has only records that readers skip from there on. */
  #endsAt(offset: number): boolean {
    const data = this.#data;
    if (offset >= data.nextOffset) return offset === data.nextOffset;
    return this.skipHidden(offset, "copies") === data.nextOffset;
  }

  /** Why a condition over keys does not hold; undefined if it does. */
  conflict(
    { since, hashes, endsWithDeletions }: UnchangedHashes,
    keys: LatestKeys,
  ): Refusal | undefined {
    const windowStart = this.conflictWindowStart;
    const nextOffset = this.#data.nextOffset;
    if (since < windowStart || since > nextOffset) {
      return refuse("CONDITION_EXPIRED", { unchangedSince: since, windowStart, nextOffset });
    }
    for (const [keyNumber, hash] of hashes.entries()) {
      keyHash.high = Math.floor(hash / 2 ** 32);
      keyHash.low = hash | 0;
      const isTombstone = endsWithDeletions && keyNumber === hashes.length - 1;
      const offset = keys.latest(keyHash, since, isTombstone);
      if (offset === undefined) continue;
      return refuse("KEY_CHANGED", { unchangedSince: since, keyNumber, offset });
    }
    return undefined;
  }

  #accept(command: AppendCommand, duplicates: DuplicateRecord[] | undefined): AppendedOutcome {
    const data = this.#data;
    const { kafkaProducer, producer, annotations } = command;
    const recordCount = command.recordCount - (duplicates?.length ?? 0);
    const firstOffset = data.nextOffset;
    const appendTimeUs = Math.max(command.clockUs, data.lastAppendTimeUs ?? 0);
    data.nextOffset += recordCount;
    data.lastAppendTimeUs = appendTimeUs;
    if (command.tombstones?.isErasing) data.deletionsEnd = data.nextOffset;
    if (command.hasTtl) data.deadlines = withTtlFrom(data.deadlines, firstOffset);
    this.#useToken(command);
    if (command.transaction !== undefined)
      data.transactions.appended(
        command.transaction,
        firstOffset,
        data.nextOffset,
        command.clockUs,
      );
    if (producer !== undefined) {
      data.producers.appended(producer, { firstOffset, recordCount, appendTimeUs });
    }
    if (kafkaProducer !== undefined) {
      data.kafkaProducers.appended(
        kafkaProducer,
        { firstOffset, recordCount, appendTimeUs },
        data.transactions,
      );
    }
    const outcome: AppendedOutcome = {
      kind: "appended",
      firstOffset,
      recordCount,
      appendTimeUs,
      duplicate: false,
    };
    if (command.streamRecords !== undefined)
      forEachAppended(command.streamRecords, firstOffset, duplicates, (_, offset) =>
        data.streamRecords.add(offset),
      );
    if (annotations === undefined) return outcome;
    const timeUs = Math.max(appendTimeUs, latestTimeUs(command));
    if (command.lookup !== undefined) data.ids.beginLookups(command.lookup.tableSize, firstOffset);
    if (command.transaction === undefined) {
      forEachAppended(annotations.ids, firstOffset, duplicates, ({ hash }, offset) =>
        data.ids.add(hash, { offset, timeUs, owner: annotations.owner }),
      );
      forEachAppended(annotations.dueTimes, firstOffset, duplicates, ({ dueUs }, offset) =>
        data.delays.add(offset, dueUs),
      );
    } else
      stageAnnotations(data.staged, command.transaction.key, {
        annotations,
        firstOffset,
        duplicates,
        timeUs,
      });
    return duplicates === undefined ? outcome : { ...outcome, duplicates };
  }

  /** Acknowledges a batch whose records all repeat an ID. It uses up its sequence number, and raises the fencing token. */
  #acceptRepeat(command: AppendCommand, duplicates: DuplicateRecord[]): AppendedOutcome {
    const { producer, annotations, lookup, movedIds } = command;
    const [first] = annotations?.ids ?? [];
    const remembered = first && this.#data.ids.find(first.hash);
    const isFirst = ({ index }: { readonly index: number }) => index === 0;
    const found = movedIds?.find(isFirst) ?? remembered ?? lookup?.found.find(isFirst);
    const appendTimeUs = found?.timeUs ?? 0;
    const answer = { firstOffset: this.#data.nextOffset, recordCount: 0, appendTimeUs };
    if (this.#fenced(command) === undefined) this.#useToken(command);
    if (producer !== undefined) this.#data.producers.appended(producer, answer);
    return { kind: "appended", ...answer, duplicate: true, duplicates };
  }

  #useToken({ fencingToken, fencingScope }: AppendCommand): void {
    if (fencingToken === undefined) return;
    if (fencingScope === undefined) this.#data.fencingToken = fencingToken;
    else this.#data.scopedTokens.use(fencingScope, fencingToken);
  }

  /** A larger window begins where the smaller one did: compaction may have removed what is before that. */
  #changeSettings(settings: TopicSettings): void {
    const data = this.#data;
    const before = windowRecordsOf(data.settings);
    if (windowRecordsOf(settings) > before) {
      data.conflictFloor = Math.max(data.conflictFloor, data.nextOffset - before);
    }
    // A compaction that was planned by Kafka's schedule may still follow, and reach into the window.
    if (hasKafkaSchedule(data.settings) && !hasKafkaSchedule(settings))
      data.conflictFloor = data.nextOffset;
    if (needsKeyIndex(settings)) data.isReadByKey = true;
    if (settings.keyIndex === KEY_INDEX_OFF) data.isReadByKey = false;
    data.settings = settings;
  }

  #trimKeeping({ beforeOffset, losses, holders }: CommandOf<"trim-keeping">): CommandOutcome {
    const { groups, startOffset } = this.#data;
    const hasMoved = holders.some(({ group }) => {
      const state = groups.get(group)?.state;
      return state !== undefined && (state.isMoving || state.position < beforeOffset);
    });
    if (hasMoved) return { kind: "trimmed", firstOffset: startOffset };
    const keptFrom = new Map(holders.map((one) => [one.group, one.keptFrom]));
    return this.#trim(beforeOffset, losses, keptFrom);
  }

  /** @param keptFrom see `GroupTable.trim` */
  #trim(beforeOffset: number, losses: Losses, keptFrom?: KeptFrom): CommandOutcome {
    const data = this.#data;
    const [firstOffset, nextOffset] = [data.startOffset, removableEndOf(data)];
    if (beforeOffset > nextOffset) {
      return refuse("OFFSET_OUT_OF_RANGE", { offset: beforeOffset, firstOffset, nextOffset });
    }
    // The foreign jobs would count as lost.
    if (data.lineage?.isPruned === false && !(data.groups.isEmpty && data.delays.isUnused))
      return NOT_PRUNED;
    this.trimTo(beforeOffset);
    // Not in `trimTo`: entries between a capture and its trim are applied again, and must find the groups as they were.
    const delayedCount = this.#trimGroups(beforeOffset, losses, keptFrom);
    if (keptFrom === undefined) data.kept.trim(beforeOffset);
    else data.kept.trimKeeping(beforeOffset, Math.min(beforeOffset, ...keptFrom.values()));
    data.transactions.forgetAborted(beforeOffset);
    data.streamRecords.trim(beforeOffset);
    const outcome = { kind: "trimmed", firstOffset: data.startOffset } as const;
    return delayedCount === 0 ? outcome : { ...outcome, delayedCount };
  }

  /** Every consumer group also loses the delayed records that wait, but no other originals. @returns the number of waiting ones */
  #trimGroups(beforeOffset: number, losses: Losses, keptFrom?: KeptFrom): number {
    const { delays, groups, transactions } = this.#data;
    const totals = new Map(losses.map(({ group, total }) => [group, total]));
    for (const { name, state } of groups.all()) {
      // The group's own count is exact then, whereas a seek may have outdated the leader's. Only that one omits tombstones
      // and foreign records.
      const mayHaveOthers =
        state.settings.skipsTombstones === 1 || state.position < splitOffsetOf(this.#data.lineage);
      if (!state.lanes.hasPassed && !(mayHaveOthers && state.position < beforeOffset))
        totals.delete(name);
      if (totals.has(name)) continue;
      state.discountHidden(this.#countUndeliverable(state.position, beforeOffset));
      state.discountHidden(transactions.aborted.countBetween(state.position, beforeOffset));
    }
    groups.trim(beforeOffset, totals, keptFrom);
    this.#data.canceled.trim(beforeOffset);
    const count = delays.isUnused ? 0 : delays.trim(beforeOffset);
    for (const { state } of groups.all()) state.loseDelayed(count);
    return count;
  }

  #resetTime(clockUs: number): void {
    const data = this.#data;
    if (clockUs >= (data.lastAppendTimeUs ?? 0)) return;
    if (data.timeResets.at(-1) !== data.nextOffset) {
      if (data.timeResets.length >= TIME_RESETS_MAX) return;
      data.timeResets = [...data.timeResets, data.nextOffset];
    }
    data.lastAppendTimeUs = clockUs;
    data.ids.resetTime(clockUs);
  }

  /** Raises the point. No part of it ever falls. */
  #compact(command: CommandOf<"compact">): CommandOutcome {
    const data = this.#data;
    const { clockUs, endOffset, cleanOffset, removedTombstonesEnd } = command;
    const point = data.compaction;
    const fitsPoint = cleanOffset <= point.endOffset && removedTombstonesEnd <= point.cleanOffset;
    if (endOffset > removableEndOf(data) || !fitsPoint) {
      return refuse("OFFSET_OUT_OF_RANGE", { offset: endOffset });
    }
    if (hasKafkaSchedule(data.settings) && endOffset > this.conflictWindowStart)
      data.conflictFloor = endOffset;
    data.compaction = {
      ...point,
      ...(endOffset > point.endOffset && { endOffset, endTimeUs: clockUs }),
      ...(cleanOffset > point.cleanOffset && { cleanOffset, cleanTimeUs: clockUs }),
      removedTombstonesEnd: Math.max(point.removedTombstonesEnd, removedTombstonesEnd),
    };
    return { kind: "compacted" };
  }

  /** Raises the first offset to `offset`, which is at most the next offset. */
  trimTo(offset: number): void {
    raiseStartOffset(this.#data, offset);
  }

  /** Turns a copy of a parent's state at its split into the first state of a child. */
  becomeChild(partition: number): void {
    this.#data = childOf(this.#data, partition);
  }

  /** Replaces this state with that of a leader's snapshot. `other` must not be used afterwards. */
  become(other: PartitionState): void {
    this.#data = other.#data;
  }

  /** Returns the state as a checkpoint holds it: see {@link encodePartitionData}. */
  encode(purpose: EncodingPurpose = "replica", settings = this.#data.settings): Uint8Array {
    return encodePartitionData({ ...this.#data, settings }, purpose);
  }

  /** Reads what {@link encode} wrote. @throws MalformedBytesError; NewerFormatError for an unknown version */
  static decode(bytes: Uint8Array): PartitionState {
    const data = decodePartitionData(bytes);
    const state = PartitionState.empty(data.settings);
    state.#data = data;
    return state;
  }

  /**
   * Returns an encoded state without its producers and its large sections. It covers no offsets, so a restore with it
   * takes all record IDs and delays from the records.
   * @throws as {@link decode}
   */
  static outline(bytes: Uint8Array): Uint8Array {
    const data = decodePartitionData(bytes, { skipsLargeSections: true });
    data.producers = new ProducerTable();
    data.startOffset = 0;
    data.nextOffset = 0;
    return encodePartitionData(data, "replica");
  }
}

/** A trim can overtake a seek. A group that it has spared would then move to records that are gone. */
function withinRecords(change: GroupCommand, { trimmedBefore }: KeptJobs): GroupCommand {
  const isSeek = change.kind === "move-group" || change.kind === "rewind-group";
  return isSeek && change.offset < trimmedBefore ? { ...change, offset: trimmedBefore } : change;
}

/** The setting, or its fallback: never a server's own default, since every replica must come to the same outcome. */
function windowRecordsOf({ conflictWindowRecords }: TopicSettings): number {
  return conflictWindowRecords ?? TOPIC_SETTINGS.conflictWindowRecords.fallback;
}

/** As {@link windowRecordsOf}. */
function idWindowMsOf({ deduplicationWindowMs }: TopicSettings): number {
  return deduplicationWindowMs ?? TOPIC_SETTINGS.deduplicationWindowMs.fallback;
}
