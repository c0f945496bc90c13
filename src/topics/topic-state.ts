import { ByteReader, ByteWriter, MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import { BYTES, type Decoded, INTEGER, listOf, struct } from "../base/codec.ts";
import { assert } from "../base/errors.ts";
import type { AppendCommand, UnchangedHashes } from "./batches.ts";
import type { CommandOf, TopicCommand } from "./commands.ts";
import {
  ERASURE,
  type Erasure,
  erasureAfter,
  NO_ERASURE,
  restoredErasure,
} from "./delays/erasure.ts";
import { DelayTable, WAITING_RECORDS_MAX } from "./delays/table.ts";
import { type Refusal, refuse } from "./errors.ts";
import { ScopedTokens } from "./fencing.ts";
import type { GroupCommand } from "./groups/commands.ts";
import { type GroupOutcome, GroupTable, type LeaderClock } from "./groups/table.ts";
import { idBaseAfter } from "./id-base.ts";
import { expiryInDoubt, latestTimeUs } from "./id-clock.ts";
import { hasKafkaSchedule } from "./kafka-configs.ts";
import { KafkaOffsetTable, type KafkaOffsetVerdict } from "./kafka-offsets.ts";
import { KafkaProducerTable } from "./kafka-producers.ts";
import type { KeyHash } from "./keys/hash.ts";
import { forEachAppended } from "./marks.ts";
import { clientIdOf } from "./producer-owners.ts";
import { type AppendedBatch, ProducerTable } from "./producers.ts";
import { RecordIdTable } from "./record-ids.ts";
import {
  epochFloorAfter,
  RESTORE_POINT,
  type RestoredOutcome,
  type RestorePoint,
  wholeState,
  withPiece,
} from "./restore.ts";
import { storedIdsOf } from "./server-headers.ts";
import { TOPIC_SETTING_TABLE, TOPIC_SETTINGS, type TopicSettings } from "./settings.ts";
import type { DeduplicationStatus, DuplicateRecord, ProducerBatch } from "./topics.ts";

/**
 * How far a topic is to be compacted: part of its state, the same on all replicas. Which records are gone follows from
 * it and from the records alone:
 *
 * - below `endOffset` the latest record of each key stays, and every record without a key;
 * - of these, deletion marks below `marksBefore` are gone too.
 *
 * So replicas may do it at different times, in steps of any size, and end with the same records.
 */
const COMPACTION_POINT = struct({
  endOffset: INTEGER,
  /** The leader's clock when `endOffset` rose last; 0: never. */
  endTimeUs: INTEGER,
  /**
   * Below this offset no replica had an older record of any key left, at `cleanTimeUs`. What a deletion mark there
   * deletes is gone for good, so that the mark may go when readers have had time to see it.
   */
  cleanOffset: INTEGER,
  cleanTimeUs: INTEGER,
  /** At most `cleanOffset`. */
  marksBefore: INTEGER,
});

export type CompactionPoint = Decoded<typeof COMPACTION_POINT>;

const NOT_COMPACTED: CompactionPoint = {
  endOffset: 0,
  endTimeUs: 0,
  cleanOffset: 0,
  cleanTimeUs: 0,
  marksBefore: 0,
};

/**
 * The cluster's continuous archive has the records below `endOffset`, if it still is of that generation
 * (`metadata/archive-state.ts`). The offset falls when the archive has lost records.
 */
const ARCHIVED_POINT = struct({ generation: INTEGER, endOffset: INTEGER });

type ArchivedPoint = Decoded<typeof ARCHIVED_POINT>;

const NOT_ARCHIVED: ArchivedPoint = { generation: 0, endOffset: 0 };

/** The outcome of a command: for its proposer, and for the `TopicReplica` that changes the files. */
export type TopicOutcome =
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
  | { readonly kind: "kafka-offset"; readonly verdict: KafkaOffsetVerdict }
  | RestoredOutcome
  | Refusal;

/** If it is no duplicate, the command's records are written at `firstOffset`, except for `duplicates`. */
interface AppendedOutcome extends AppendedBatch {
  readonly kind: "appended";
  readonly duplicate: boolean;
  /** The records that repeat an ID. They do not count in `recordCount`. Absent if there is none. */
  readonly duplicates?: readonly DuplicateRecord[] | undefined;
}

/** The outcome of a release. The copies are written at `firstOffset`; there are none if it was ignored. */
interface DueOutcome {
  readonly kind: "due";
  readonly copies: readonly Uint8Array[];
  readonly firstOffset: number;
  readonly appendTimeUs: number;
  readonly lostCount: number;
}

type EndRestoreCommand = CommandOf<"end-restore" | "end-restore-above" | "end-restore-exact">;

const SNAPSHOT_VERSION = 1;
/** Version of states with time resets, which exist since feature level 2. */
const SNAPSHOT_VERSION_RESETS = 2;
/** Version of states with sections, which exist since feature level 4. */
const SNAPSHOT_VERSION_SECTIONS = 3;

/** What a state has in front, as bits. */
const HAS_APPEND_TIME = 1;
const HAS_FENCING_TOKEN = 2;

const TIME_RESETS = listOf(INTEGER);
const SECTIONS = listOf(struct({ tag: INTEGER, bytes: BYTES }));
type Sections = Decoded<typeof SECTIONS>;

/** Tags of the sections: never changed, never used again. */
const SECTION_CONFLICT_WINDOW = 1;
const SECTION_FENCING_SCOPES = 2;
const SECTION_GROUPS = 3;
const SECTION_COMPACTION = 4;
/** Since feature level 5. */
const SECTION_RESTORE = 5;
/** Since feature level 9. */
const SECTION_RECORD_IDS = 6;
const SECTION_DELAYS = 7;
/** Since feature level 10. */
const SECTION_KAFKA_PRODUCERS = 8;
const SECTION_KAFKA_OFFSETS = 9;
/** Since feature level 12. */
const SECTION_ARCHIVED = 10;

/** The sections that grow with the use of a topic. */
const LARGE_SECTIONS: ReadonlySet<number> = new Set([
  SECTION_FENCING_SCOPES,
  SECTION_GROUPS,
  SECTION_RECORD_IDS,
  SECTION_DELAYS,
  SECTION_KAFKA_PRODUCERS,
  SECTION_KAFKA_OFFSETS,
]);
/** Since feature level 12. */
const SECTION_ERASURE = 11;

const TOO_MANY_DELAYED = refuse("DELAYED_RECORDS_FULL", { recordCountMax: WAITING_RECORDS_MAX });

/** With more resets, append times stay ahead of the clock: one more would not repair so many wrong clocks. */
export const TIME_RESETS_MAX = 64;

/** The known part of a topic's state when its records remain but the state was lost. */
interface KnownExtent {
  readonly settings: TopicSettings;
  readonly startOffset: number;
  readonly nextOffset: number;
  readonly lastAppendTimeUs: number | undefined;
  /** See {@link TopicState.timeResets}. */
  readonly timeResets?: readonly number[];
  /** See {@link TopicState.conflictWindowStart}. */
  readonly conflictFloor?: number;
  /** Compaction was there, and may have removed deletion marks below this offset. */
  readonly compactedTo?: number;
  readonly delays?: DelayTable;
}

/** The last records of the topic by the hashes of their keys: of each one that {@link TopicState} asks for. */
export interface LatestKeys {
  /** The offset of the latest record with this hash at or after `since`, if there is one. */
  latest(hash: KeyHash, since: number): number | undefined;
}

const NO_RECORDS: LatestKeys = { latest: () => undefined };

/** Shared by all calls, which are synchronous. */
const keyHash: KeyHash = { high: 0, low: 0 };

/**
 * The state of one topic and its rules. Deterministic: outcome and new state depend only on the old state, the
 * command, its Raft index and, for conditions over keys, the topic's last records; the leader's clock is part of the
 * command. So every replica, and every restart, comes to the same result. It does no I/O: the records are written by
 * `TopicReplica`.
 */
export class TopicState {
  #settings: TopicSettings;
  /** Invariant: `#startOffset <= #nextOffset`, and no command lowers either. */
  #startOffset: number;
  /** Invariant: offsets are dense, so an accepted batch begins here. `TopicReplica` asserts this against the log. */
  #nextOffset: number;
  #lastAppendTimeUs: number | undefined;
  #timeResets: readonly number[];
  #fencingToken: number | undefined;
  #scopedTokens = new ScopedTokens();
  #conflictFloor: number;
  /** Invariant: `marksBefore <= cleanOffset <= endOffset <= #nextOffset`. */
  #compaction = NOT_COMPACTED;
  #archived = NOT_ARCHIVED;
  #erasure = NO_ERASURE;
  #producers = new ProducerTable();
  #kafkaProducers = new KafkaProducerTable();
  #kafkaOffsets = new KafkaOffsetTable();
  #ids = new RecordIdTable();
  #groups = new GroupTable();
  #restore: RestorePoint | undefined;
  #delays: DelayTable;

  constructor(known: KnownExtent) {
    this.#settings = known.settings;
    this.#startOffset = known.startOffset;
    this.#nextOffset = known.nextOffset;
    this.#lastAppendTimeUs = known.lastAppendTimeUs;
    this.#timeResets = known.timeResets ?? [];
    this.#conflictFloor = known.conflictFloor ?? 0;
    this.#delays = known.delays ?? new DelayTable();
    // A compacted segment may extend beyond the point, which never passes a waiting record.
    const compactedTo = Math.min(known.compactedTo ?? 0, this.#delays.waiting.oldestOffset);
    if (compactedTo === 0) return;
    const parts = { endOffset: compactedTo, cleanOffset: compactedTo, marksBefore: compactedTo };
    this.#compaction = { ...NOT_COMPACTED, ...parts };
  }

  /** The state of a new topic. */
  static empty(settings: TopicSettings): TopicState {
    return new TopicState({
      settings,
      startOffset: 0,
      nextOffset: 0,
      lastAppendTimeUs: undefined,
    });
  }

  /** The state of a partition that a restore has created. It is unavailable before it has its first block. */
  static awaitingRestore(settings: TopicSettings): TopicState {
    const state = TopicState.empty(settings);
    state.#restore = { source: "", isDone: false, epochFloor: 0, gapEnd: 0 };
    return state;
  }

  get settings(): TopicSettings {
    return this.#settings;
  }

  /** First offset that is kept. */
  get startOffset(): number {
    return this.#startOffset;
  }

  /** Offset that the next record gets. */
  get nextOffset(): number {
    return this.#nextOffset;
  }

  /** Append time of the last record, or of the reset after it: the next record has no earlier one. */
  get lastAppendTimeUs(): number | undefined {
    return this.#lastAppendTimeUs;
  }

  /**
   * Offsets, rising, at which append times were set back because a clock had been ahead. Between them append times
   * never fall.
   */
  get timeResets(): readonly number[] {
    return this.#timeResets;
  }

  get compaction(): CompactionPoint {
    return this.#compaction;
  }

  get archived(): ArchivedPoint {
    return this.#archived;
  }

  /** Offsets below this one may lack a record, because of compaction or because the archive of a restore lacked it. */
  get gapEnd(): number {
    return Math.max(this.#compaction.endOffset, this.#restore?.gapEnd ?? 0);
  }

  /** A restore has written no record from this offset on. It is the end of the restore, or a later offset. */
  get restoredEndMax(): number {
    return this.#restore === undefined ? 0 : this.#conflictFloor;
  }

  get erasure(): Erasure {
    return this.#erasure;
  }

  get producerCount(): number {
    return this.#producers.count;
  }

  /** The highest epoch of a known producer; 0 when there is none. */
  get highestEpoch(): number {
    return this.#producers.highestEpoch;
  }

  /** Undefined if the topic has no record IDs and has evicted none. */
  deduplicationAt(nowUs: number): DeduplicationStatus | undefined {
    return this.#ids.isUnused ? undefined : this.#ids.status(nowUs, idWindowMsOf(this.#settings));
  }

  /** 0 if the topic has no record IDs. */
  get newestIdTimeUs(): number {
    return this.#ids.newestTimeUs;
  }

  get groups(): GroupTable {
    return this.#groups;
  }

  get kafkaProducers(): KafkaProducerTable {
    return this.#kafkaProducers;
  }

  /** Only for an archived state, before it is sent to be restored. */
  forgetKafkaProducers(): void {
    this.#kafkaProducers = new KafkaProducerTable();
  }

  get kafkaOffsets(): KafkaOffsetTable {
    return this.#kafkaOffsets;
  }

  /** True if it has a section that only feature level 10 knows. */
  get usesKafka(): boolean {
    return !this.#kafkaProducers.isEmpty || !this.#kafkaOffsets.isUnused;
  }

  get delays(): DelayTable {
    return this.#delays;
  }

  /** Undefined: the topic was not restored. */
  get restore(): RestorePoint | undefined {
    return this.#restore;
  }

  /** True while a restore is under way: the topic has a part of its records, and nobody else may use it. */
  get isRestoring(): boolean {
    return this.#restore?.isDone === false;
  }

  /**
   * Conditions over keys can look back to this offset, which never falls. So records from here on, as it was at the
   * last checkpoint, decide how later entries come out when they are applied again: they may not be changed.
   */
  get conflictWindowStart(): number {
    const start = this.#nextOffset - windowRecordsOf(this.#settings);
    return Math.max(this.#startOffset, this.#conflictFloor, start);
  }

  /**
   * Applies a command of the entry at `raftIndex`, which has that term. Commands come in order, each once.
   * @param keys of the records before this command
   */
  apply(
    command: TopicCommand,
    raftIndex: number,
    term = 0,
    keys: LatestKeys = NO_RECORDS,
  ): TopicOutcome {
    const startOffset = this.#startOffset;
    const nextOffset = this.#nextOffset;
    const outcome = this.#apply(command, raftIndex, term, keys);
    assert(this.#startOffset >= startOffset, "A topic's first offset went back");
    assert(this.#nextOffset >= nextOffset, "A topic's next offset went back");
    assert(this.#startOffset <= this.#nextOffset, "A topic's first offset is beyond its end");
    const { marksBefore, cleanOffset, endOffset } = this.#compaction;
    assert(marksBefore <= cleanOffset, "Tombstones would be removed before their keys are clean");
    assert(cleanOffset <= endOffset, "A topic is clean beyond the end of its compaction");
    assert(endOffset <= this.#nextOffset, "A compaction ends beyond the end of its topic");
    return outcome;
  }

  #apply(command: TopicCommand, raftIndex: number, term: number, keys: LatestKeys): TopicOutcome {
    if (command.kind === "restore") return this.#restoreBlock(command);
    if (command.kind === "restore-state") return this.#restoreState(command, raftIndex);
    if ("source" in command) return this.#endRestore(command);
    if (this.isRestoring) return refuse("TOPIC_RESTORING", {});
    // It changes nothing else, because no upload follows it.
    if (command.kind === "archived") return this.#setArchived(command);
    if (this.#ids.count > 0) this.#ids.expire(command, idWindowMsOf(this.#settings));
    switch (command.kind) {
      case "append":
        return this.#append(command, keys);
      case "open":
        return this.#open(command.producerId, 0, raftIndex);
      case "open-above":
        return this.#open(command.producerId, command.idBase, raftIndex);
      case "trim":
        return this.#trim(command.beforeOffset);
      case "settings":
        this.#changeSettings(
          TOPIC_SETTING_TABLE.change(this.#settings, command.changes, command.cleared),
        );
        return { kind: "settings", settings: this.#settings };
      case "clock":
        this.#resetTime(command.clockUs);
        return { kind: "clock" };
      case "reset-id-times":
        this.#ids.resetTime(command.clockUs);
        return { kind: "clock" };
      case "group": {
        const { atMs, clockUs, command: change } = command;
        const clock = { term, atMs };
        const isLate =
          change.kind === "deliver" && change.isEarly && change.to !== this.#nextOffset;
        if (!isLate) return this.#changeGroups(change, clock, clockUs);
        this.#groups.apply({ kind: "tick" }, clock, clockUs);
        return { kind: "delivered", delivered: undefined };
      }
      case "compact":
        return this.#compact(command);
      case "erase-copies":
        this.#erasure = erasureAfter(this, command, raftIndex);
        return { kind: "compacted" };
      case "release":
        return this.#release(command);
      case "forget-kafka-producers":
        this.#kafkaProducers.forgetIdle(command.beforeUs);
        return { kind: "forgotten" };
      case "kafka-offset":
        return { kind: command.kind, verdict: this.#kafkaOffsets.apply(command, command.clockUs) };
    }
  }

  #setArchived({ generation, endOffset }: ArchivedPoint): TopicOutcome {
    this.#archived = { generation, endOffset: Math.min(endOffset, this.#nextOffset) };
    return { kind: "archived" };
  }

  #changeGroups(change: GroupCommand, clock: LeaderClock, clockUs: number): GroupOutcome {
    const isSkipping = change.kind === "deliver" && !this.#delays.isUnused;
    const state = isSkipping ? this.#groups.get(change.group)?.state : undefined;
    const from = state?.position ?? 0;
    const outcome = this.#groups.apply(change, clock, clockUs);
    state?.skipped(this.#delays.originals.countBetween(from, state.position));
    return outcome;
  }

  /** Whether it is ignored does not depend on the waiting records, which a lost checkpoint may have changed. */
  #release({ seenOffset, lost, copies, clockUs }: CommandOf<"release">): DueOutcome {
    const firstOffset = this.#nextOffset;
    const appendTimeUs = Math.max(clockUs, this.#lastAppendTimeUs ?? 0);
    const outcome = { kind: "due", firstOffset, appendTimeUs } as const;
    if (this.#delays.copies.end > seenOffset) return { ...outcome, copies: [], lostCount: 0 };
    for (const [at, copy] of copies.entries()) {
      this.#delays.note(copy, 0, copy.length, firstOffset + at);
    }
    this.#nextOffset += copies.length;
    if (copies.length > 0) this.#lastAppendTimeUs = appendTimeUs;
    const lostCount = this.#delays.drop(lost);
    if (lostCount > 0) for (const { state } of this.#groups.all()) state.overtaken += lostCount;
    return { ...outcome, copies, lostCount };
  }

  /** The entry's index makes the epoch higher than all earlier ones, also those of forgotten producers. */
  #open(producerId: string, idBase: number, raftIndex: number): TopicOutcome {
    const epoch = Math.max(idBase, this.#restore?.epochFloor ?? 0) + raftIndex;
    this.#producers.open(producerId, epoch);
    return { kind: "opened", epoch };
  }

  /**
   * Retries are recognized first, so that they get the first answer whatever has changed since. Then fencing token,
   * producer, expected offset and unchanged keys are checked, in this order. A refused batch changes nothing, its
   * fencing token included. A batch whose records all repeat an ID is a retry too, but must fit its producer's sequence.
   */
  #append(command: AppendCommand, keys: LatestKeys): TopicOutcome {
    const { kafkaProducer, producer, recordCount } = command;
    if (kafkaProducer !== undefined) {
      const { answer, refusal } = this.#kafkaProducers.judge(kafkaProducer, recordCount);
      if (answer !== undefined) return { kind: "appended", ...answer, duplicate: true };
      if (refusal !== undefined) return refusal;
    }
    if (producer !== undefined) {
      const { answer, refusal } = this.#producers.judge(producer, this.#restore?.epochFloor);
      if (answer !== undefined) return this.#answerRetry(command, producer, answer);
      if (refusal?.reason === "SEQUENCE_TOO_OLD") return refusal;
      if (refusal !== undefined) return this.#fenced(command) ?? refusal;
    }
    const duplicates = this.#duplicatesIn(command, this.#nextOffset);
    if (duplicates?.length === recordCount) return this.#acceptRepeat(command, duplicates);
    const refusal = this.#refusal(command, keys) ?? this.#refuseDelays(command, duplicates);
    return refusal ?? this.#accept(command, duplicates);
  }

  #refuseDelays({ marks }: AppendCommand, duplicates: DuplicateRecord[] | undefined) {
    if (marks === undefined || marks.dueTimes.length === 0) return undefined;
    let count = this.#delays.waiting.count;
    forEachAppended(marks.dueTimes, 0, duplicates, () => {
      count += 1;
    });
    return count > WAITING_RECORDS_MAX ? TOO_MANY_DELAYED : undefined;
  }

  #duplicatesIn(command: AppendCommand, firstOffset: number): DuplicateRecord[] | undefined {
    const { marks } = command;
    if (marks === undefined) return undefined;
    const isExpired = expiryInDoubt(command, idWindowMsOf(this.#settings));
    const duplicates = this.#ids.duplicatesIn(marks.ids, firstOffset, isExpired);
    return duplicates.length === 0 ? undefined : duplicates;
  }

  /** The producers' answers do not list duplicates, whose number has no small bound. They are looked up again. */
  #answerRetry(command: AppendCommand, { id, sequence }: ProducerBatch, answer: AppendedBatch) {
    const outcome = { kind: "appended", ...answer, duplicate: true } as const;
    const duplicateCount = command.recordCount - answer.recordCount;
    if (command.marks === undefined || duplicateCount <= 0) return outcome;
    const duplicates = this.#duplicatesIn(command, answer.firstOffset);
    if (duplicates?.length === duplicateCount) return { ...outcome, duplicates };
    return refuse("SEQUENCE_TOO_OLD", { producerId: clientIdOf(id), sequence });
  }

  #fenced({ fencingToken, fencingScope }: AppendCommand): Refusal | undefined {
    if (fencingToken === undefined) return undefined;
    const lowestToken =
      fencingScope === undefined ? this.#fencingToken : this.#scopedTokens.lowest(fencingScope);
    if (fencingToken >= (lowestToken ?? 0)) return undefined;
    return refuse("FENCED", { fencingToken, currentFencingToken: lowestToken, fencingScope });
  }

  /** The reason why a batch that its producer may append is not appended, if there is one. */
  #refusal(command: AppendCommand, keys: LatestKeys): Refusal | undefined {
    const { expectedNextOffset, unchanged, marks } = command;
    const fenced = this.#fenced(command);
    if (fenced !== undefined) return fenced;
    // A new leader can propose a batch before it has applied the setting. The service retries after this reason.
    if (this.#settings.stampWriter === 1 && !marks?.isStamped) return refuse("NOT_LEADER", {});
    if (expectedNextOffset !== undefined && !this.#endsAt(expectedNextOffset)) {
      return refuse("OFFSET_MISMATCH", { expectedNextOffset, nextOffset: this.#nextOffset });
    }
    return unchanged && this.#conflict(unchanged, keys);
  }

  /** Whether readers see no record from `offset` on because the topic ends there, or has only copies after it. */
  #endsAt(offset: number): boolean {
    if (offset >= this.#nextOffset) return offset === this.#nextOffset;
    return this.#delays.copies.skip(offset) === this.#nextOffset;
  }

  #conflict({ since, hashes }: UnchangedHashes, keys: LatestKeys): Refusal | undefined {
    const windowStart = this.conflictWindowStart;
    const nextOffset = this.#nextOffset;
    if (since < windowStart || since > nextOffset) {
      return refuse("CONDITION_EXPIRED", { unchangedSince: since, windowStart, nextOffset });
    }
    for (const [keyNumber, hash] of hashes.entries()) {
      keyHash.high = Math.floor(hash / 2 ** 32);
      keyHash.low = hash | 0;
      const offset = keys.latest(keyHash, since);
      if (offset === undefined) continue;
      return refuse("KEY_CHANGED", { unchangedSince: since, keyNumber, offset });
    }
    return undefined;
  }

  #accept(command: AppendCommand, duplicates: DuplicateRecord[] | undefined): AppendedOutcome {
    const { kafkaProducer, producer, marks } = command;
    const recordCount = command.recordCount - (duplicates?.length ?? 0);
    const firstOffset = this.#nextOffset;
    const appendTimeUs = Math.max(command.clockUs, this.#lastAppendTimeUs ?? 0);
    this.#nextOffset += recordCount;
    this.#lastAppendTimeUs = appendTimeUs;
    this.#useToken(command);
    if (producer !== undefined) {
      this.#producers.appended(producer, { firstOffset, recordCount, appendTimeUs });
    }
    if (kafkaProducer !== undefined) {
      this.#kafkaProducers.appended(kafkaProducer, { firstOffset, recordCount, appendTimeUs });
    }
    const outcome: AppendedOutcome = {
      kind: "appended",
      firstOffset,
      recordCount,
      appendTimeUs,
      duplicate: false,
    };
    if (marks === undefined) return outcome;
    const timeUs = Math.max(appendTimeUs, latestTimeUs(command));
    forEachAppended(marks.ids, firstOffset, duplicates, ({ hash }, offset) =>
      this.#ids.add(hash, { offset, timeUs, owner: marks.owner }),
    );
    forEachAppended(marks.dueTimes, firstOffset, duplicates, ({ dueUs }, offset) =>
      this.#delays.add(offset, dueUs),
    );
    return duplicates === undefined ? outcome : { ...outcome, duplicates };
  }

  /** Acknowledges a batch whose records all repeat an ID. It uses up its sequence number, and raises the fencing token. */
  #acceptRepeat(command: AppendCommand, duplicates: DuplicateRecord[]): AppendedOutcome {
    const { producer, marks } = command;
    const [first] = marks?.ids ?? [];
    const appendTimeUs = (first && this.#ids.find(first.hash))?.timeUs ?? 0;
    const answer = { firstOffset: this.#nextOffset, recordCount: 0, appendTimeUs };
    if (this.#fenced(command) === undefined) this.#useToken(command);
    if (producer !== undefined) this.#producers.appended(producer, answer);
    return { kind: "appended", ...answer, duplicate: true, duplicates };
  }

  #useToken({ fencingToken, fencingScope }: AppendCommand): void {
    if (fencingToken === undefined) return;
    if (fencingScope === undefined) this.#fencingToken = fencingToken;
    else this.#scopedTokens.use(fencingScope, fencingToken);
  }

  /** A larger window begins where the smaller one did: compaction may have removed what is before that. */
  #changeSettings(settings: TopicSettings): void {
    const before = windowRecordsOf(this.#settings);
    if (windowRecordsOf(settings) > before) {
      this.#conflictFloor = Math.max(this.#conflictFloor, this.#nextOffset - before);
    }
    // A compaction that was planned by Kafka's schedule may still follow, and reach into the window.
    if (hasKafkaSchedule(this.#settings) && !hasKafkaSchedule(settings))
      this.#conflictFloor = this.#nextOffset;
    this.#settings = settings;
  }

  #trim(beforeOffset: number): TopicOutcome {
    const [firstOffset, nextOffset] = [this.#startOffset, this.#nextOffset];
    if (beforeOffset > nextOffset) {
      return refuse("OFFSET_OUT_OF_RANGE", { offset: beforeOffset, firstOffset, nextOffset });
    }
    this.trimTo(beforeOffset);
    // Not in `trimTo`: entries between a capture and its trim are applied again, and must find the groups as they were.
    const delayedCount = this.#delays.isUnused ? 0 : this.#trimDelays(beforeOffset);
    this.#groups.trim(beforeOffset);
    const outcome = { kind: "trimmed", firstOffset: this.#startOffset } as const;
    return delayedCount === 0 ? outcome : { ...outcome, delayedCount };
  }

  /** Every consumer group loses the waiting records, and no other originals. @returns the number of waiting ones */
  #trimDelays(beforeOffset: number): number {
    const states = Array.from(this.#groups.all(), ({ state }) => state);
    for (const state of states) {
      // The trim of the consumer groups counts all offsets from the position on.
      state.overtaken -= this.#delays.originals.countBetween(state.position, beforeOffset);
    }
    const count = this.#delays.trim(beforeOffset);
    for (const state of states) state.overtaken += count;
    return count;
  }

  #resetTime(clockUs: number): void {
    if (clockUs >= (this.#lastAppendTimeUs ?? 0)) return;
    if (this.#timeResets.at(-1) !== this.#nextOffset) {
      if (this.#timeResets.length >= TIME_RESETS_MAX) return;
      this.#timeResets = [...this.#timeResets, this.#nextOffset];
    }
    this.#lastAppendTimeUs = clockUs;
    this.#ids.resetTime(clockUs);
  }

  /** Raises the point. No part of it ever falls. */
  #compact(command: CommandOf<"compact">): TopicOutcome {
    const { clockUs, endOffset, cleanOffset, marksBefore } = command;
    const point = this.#compaction;
    const fitsPoint = cleanOffset <= point.endOffset && marksBefore <= point.cleanOffset;
    if (endOffset > this.#nextOffset || !fitsPoint) {
      return refuse("OFFSET_OUT_OF_RANGE", { offset: endOffset });
    }
    if (hasKafkaSchedule(this.#settings) && endOffset > this.conflictWindowStart)
      this.#conflictFloor = endOffset;
    this.#compaction = {
      ...point,
      ...(endOffset > point.endOffset && { endOffset, endTimeUs: clockUs }),
      ...(cleanOffset > point.cleanOffset && { cleanOffset, cleanTimeUs: clockUs }),
      marksBefore: Math.max(point.marksBefore, marksBefore),
    };
    return { kind: "compacted" };
  }

  /** Only a topic that never had anything takes the first block, and then only those that follow. */
  #restoreBlock({ source, block }: CommandOf<"restore">): TopicOutcome {
    const { firstOffset, endOffset, count, appendTimesUs } = block;
    if (this.#restore === undefined || this.#restore.source === "") {
      const isUnused = this.#producers.count === 0 && this.#groups.isUnused;
      if (this.#nextOffset > 0 || !isUnused) return refuse("TOPIC_NOT_EMPTY", {});
      this.#restore = { source, isDone: false, epochFloor: 0, gapEnd: 0 };
      this.#startOffset = firstOffset;
      this.#nextOffset = firstOffset;
    }
    const { isDone } = this.#restore;
    if (this.#restore.source !== source) return refuse("TOPIC_NOT_EMPTY", {});
    if (isDone || firstOffset !== this.#nextOffset || endOffset === firstOffset) {
      return { kind: "restored", nextOffset: this.#nextOffset, isDone };
    }
    if (this.#delays.waiting.count > WAITING_RECORDS_MAX) return TOO_MANY_DELAYED;
    const { bytes, starts, ends, offsets } = block;
    for (let at = 0; at < count; at += 1) {
      this.#delays.note(bytes, starts[at] ?? 0, ends[at] ?? 0, offsets[at] ?? 0);
    }
    this.#nextOffset = endOffset;
    this.#lastAppendTimeUs = appendTimesUs[count - 1] ?? this.#lastAppendTimeUs;
    // The archived state may be older than the last of these records.
    for (const { index, hash } of storedIdsOf(block)) {
      const [offset = 0, timeUs = 0] = [block.offsets[index], appendTimesUs[index]];
      this.#ids.add(hash, { offset, timeUs, owner: 0 });
    }
    const hasGap = count < endOffset - firstOffset;
    if (hasGap) this.#restore = { ...this.#restore, gapEnd: endOffset };
    return { kind: "restored", nextOffset: endOffset, isDone, block };
  }

  #restoreState(command: CommandOf<"restore-state">, index: number): TopicOutcome {
    const point = this.#restore;
    if (point?.source !== command.source) return refuse("TOPIC_NOT_EMPTY", {});
    const { isDone } = point;
    const partialState = isDone ? undefined : withPiece(point.partialState, command, index);
    this.#restore = { ...point, partialState };
    const stateBytes = partialState?.id === command.stateId ? partialState.bytes : 0;
    return { kind: "restored", nextOffset: this.#nextOffset, isDone, stateBytes };
  }

  #endRestore(command: EndRestoreCommand): TopicOutcome {
    const { source, endOffset, clockUs } = command;
    const point = this.#restore;
    if (point?.source !== source) return refuse("TOPIC_NOT_EMPTY", {});
    const nextOffset = this.#nextOffset;
    if (point.isDone) return { kind: "restored", nextOffset, isDone: true };
    if (endOffset !== nextOffset) {
      return refuse("OFFSET_MISMATCH", { expectedNextOffset: endOffset, nextOffset });
    }
    const isInPieces = command.state.length === 0;
    // Another restore may have sent its own pieces since the leader has read these.
    if (isInPieces && point.partialState?.index !== command.stateIndex) {
      return refuse("TOPIC_NOT_EMPTY", {});
    }
    const archived = TopicState.decode(isInPieces ? wholeState(point) : command.state);
    const idBase = "idBase" in command ? Math.max(command.idBase, clockUs) : undefined;
    const archivedEpoch = Math.max(archived.highestEpoch, archived.restore?.epochFloor ?? 0);
    const epochFloor =
      idBase === undefined
        ? epochFloorAfter(archived.restore, clockUs)
        : idBaseAfter(archivedEpoch, idBase);
    this.#takeOver(archived, command, idBase);
    this.#restore = { ...point, isDone: true, epochFloor, partialState: undefined };
    return { kind: "restored", nextOffset, isDone: true };
  }

  /**
   * Takes from an archived state what is not in the records. It may be older than the last ones, or newer when the
   * restore ends at an earlier time: then what it knows of later records is left out.
   */
  #takeOver(archived: TopicState, command: EndRestoreCommand, idBase: number | undefined): void {
    const { topicsBefore, keepsRecords, clockUs } = command;
    const nextOffset = this.#nextOffset;
    this.#settings = keepsRecords
      ? { ...archived.#settings, retentionAgeMs: 0, retentionBytes: 0 }
      : archived.#settings;
    const isNewer = archived.#nextOffset > nextOffset;
    if (!isNewer) this.#producers = archived.#producers;
    this.#kafkaProducers = archived.#kafkaProducers.restored(nextOffset);
    this.#kafkaOffsets = archived.#kafkaOffsets.restored(nextOffset, clockUs);
    archived.#ids.restored(Math.min(archived.#nextOffset, nextOffset), this.#ids);
    this.#ids = archived.#ids;
    this.#fencingToken = archived.#fencingToken;
    this.#scopedTokens = archived.#scopedTokens;
    this.#lastAppendTimeUs ??= isNewer ? undefined : archived.#lastAppendTimeUs;
    this.#timeResets = archived.#timeResets.filter(
      (offset) => offset > this.#startOffset && offset < nextOffset,
    );
    // Compaction may have removed records that conditions would look at.
    this.#conflictFloor = nextOffset;
    if (!isNewer) this.#delays.restored(archived.#delays, archived.#nextOffset);
    const isExact = command.kind === "end-restore-exact";
    if (isExact && command.startOffset > this.#startOffset) {
      // The original was trimmed while the restore was interrupted.
      this.trimTo(Math.min(command.startOffset, nextOffset));
      this.#delays.trim(this.#startOffset);
    }
    // Each replica compacts again, since the archive may have records that the original had removed.
    const { endOffset, endTimeUs } = archived.#compaction;
    const reached = Math.min(endOffset, nextOffset);
    // A newer state may have been compacted after the time of the restore.
    const exact = isNewer ? 0 : reached;
    const compactable = isExact ? exact : Math.max(reached, this.#restore?.gapEnd ?? 0);
    // `gapEnd` is the end of a block, which may have waiting records after its last gap.
    const compactedTo = Math.min(compactable, this.#delays.waiting.oldestOffset);
    if (compactedTo > 0) {
      this.#compaction = { ...NOT_COMPACTED, endOffset: compactedTo, endTimeUs };
    }
    if (!isNewer)
      this.#erasure = restoredErasure(
        archived.#erasure,
        this.#startOffset,
        this.#compaction.endOffset,
      );
    this.#groups = archived.#groups;
    this.#groups.restored(topicsBefore, nextOffset, idBase);
    this.#groups.trim(this.#startOffset);
  }

  /** Moves the start, never back, to `offset`, which is at most the next one. */
  trimTo(offset: number): void {
    this.#startOffset = Math.max(this.#startOffset, offset);
    if (this.#timeResets.length === 0) return;
    this.#timeResets = this.#timeResets.filter((reset) => reset > this.#startOffset);
  }

  /**
   * Takes over the state of `other`, which must not be used afterwards: a leader's snapshot replaces the state here.
   */
  become(other: TopicState): void {
    this.#settings = other.#settings;
    this.#startOffset = other.#startOffset;
    this.#nextOffset = other.#nextOffset;
    this.#lastAppendTimeUs = other.#lastAppendTimeUs;
    this.#timeResets = other.#timeResets;
    this.#fencingToken = other.#fencingToken;
    this.#scopedTokens = other.#scopedTokens;
    this.#conflictFloor = other.#conflictFloor;
    this.#compaction = other.#compaction;
    this.#archived = other.#archived;
    this.#erasure = other.#erasure;
    this.#producers = other.#producers;
    this.#kafkaProducers = other.#kafkaProducers;
    this.#kafkaOffsets = other.#kafkaOffsets;
    this.#ids = other.#ids;
    this.#groups = other.#groups;
    this.#restore = other.#restore;
    this.#delays = other.#delays;
  }

  /**
   * The state as a checkpoint holds it:
   *
   *     [version u8: 1; 2 with time resets; 3 with sections][present u8: 1 append time, 2 fencing token]
   *     [start offset varint][next offset varint]
   *     [last append time varint]? [fencing token varint]?
   *     [settings: see TOPIC_SETTING_TABLE.write][producers: see ProducerTable.encode]
   *     [time reset count varint][offset varint] per time reset, from version 2 on
   *     [section count varint][tag varint][length varint][bytes] per section, by rising tag, with version 3 only
   *
   * The same state gives the same bytes on every replica.
   *
   * @param purpose a backup leaves out how far the topic is archived, which is not true of a restored copy
   */
  encode(purpose: "replica" | "backup" = "replica"): Uint8Array {
    const present =
      (this.#lastAppendTimeUs === undefined ? 0 : HAS_APPEND_TIME) |
      (this.#fencingToken === undefined ? 0 : HAS_FENCING_TOKEN);
    const resets = this.#timeResets;
    const sections = this.#encodeSections().filter(
      ({ tag }) => purpose === "replica" || tag !== SECTION_ARCHIVED,
    );
    const olderVersion = resets.length > 0 ? SNAPSHOT_VERSION_RESETS : SNAPSHOT_VERSION;
    const version = sections.length > 0 ? SNAPSHOT_VERSION_SECTIONS : olderVersion;
    const writer = new ByteWriter().u8(version).u8(present);
    writer.varint(this.#startOffset).varint(this.#nextOffset);
    if (this.#lastAppendTimeUs !== undefined) writer.varint(this.#lastAppendTimeUs);
    if (this.#fencingToken !== undefined) writer.varint(this.#fencingToken);
    TOPIC_SETTING_TABLE.write(writer, this.#settings);
    this.#producers.encode(writer);
    if (version >= SNAPSHOT_VERSION_RESETS) TIME_RESETS.write(writer, resets);
    if (version >= SNAPSHOT_VERSION_SECTIONS) SECTIONS.write(writer, sections);
    return writer.finish();
  }

  /** What the state has of newer features, by rising tag. A feature that is not used has no section. */
  #encodeSections(): Sections {
    const sections: Sections[number][] = [];
    const add = (tag: number, write: (writer: ByteWriter) => void) => {
      const writer = new ByteWriter();
      write(writer);
      sections.push({ tag, bytes: writer.finish() });
    };
    if (this.#conflictFloor > 0) {
      add(SECTION_CONFLICT_WINDOW, (writer) => writer.varint(this.#conflictFloor));
    }
    if (!this.#scopedTokens.isEmpty) {
      add(SECTION_FENCING_SCOPES, (writer) => this.#scopedTokens.encode(writer));
    }
    if (!this.#groups.isUnused) add(SECTION_GROUPS, (writer) => this.#groups.encode(writer));
    if (this.#compaction !== NOT_COMPACTED) {
      add(SECTION_COMPACTION, (writer) => COMPACTION_POINT.write(writer, this.#compaction));
    }
    const restore = this.#restore;
    if (restore !== undefined)
      add(SECTION_RESTORE, (writer) => RESTORE_POINT.write(writer, restore));
    if (!this.#ids.isUnused) add(SECTION_RECORD_IDS, (writer) => this.#ids.encode(writer));
    if (!this.#delays.isUnused) add(SECTION_DELAYS, (writer) => this.#delays.encode(writer));
    if (!this.#kafkaProducers.isEmpty)
      add(SECTION_KAFKA_PRODUCERS, (writer) => this.#kafkaProducers.encode(writer));
    if (!this.#kafkaOffsets.isUnused)
      add(SECTION_KAFKA_OFFSETS, (writer) => this.#kafkaOffsets.encode(writer));
    if (this.#archived !== NOT_ARCHIVED)
      add(SECTION_ARCHIVED, (writer) => ARCHIVED_POINT.write(writer, this.#archived));
    if (this.#erasure.id > 0)
      add(SECTION_ERASURE, (writer) => ERASURE.write(writer, this.#erasure));
    return sections;
  }

  #decodeSection(tag: number, bytes: Uint8Array): void {
    const reader = new ByteReader(bytes);
    switch (tag) {
      case SECTION_CONFLICT_WINDOW:
        this.#conflictFloor = reader.varint();
        break;
      case SECTION_FENCING_SCOPES:
        this.#scopedTokens = ScopedTokens.decode(reader);
        break;
      case SECTION_GROUPS:
        this.#groups = GroupTable.decode(reader);
        break;
      case SECTION_COMPACTION:
        this.#compaction = COMPACTION_POINT.read(reader);
        break;
      case SECTION_RESTORE:
        this.#restore = RESTORE_POINT.read(reader);
        break;
      case SECTION_RECORD_IDS:
        this.#ids = RecordIdTable.decode(reader);
        break;
      case SECTION_DELAYS:
        this.#delays = DelayTable.decode(reader);
        break;
      case SECTION_KAFKA_PRODUCERS:
        this.#kafkaProducers = KafkaProducerTable.decode(reader);
        break;
      case SECTION_KAFKA_OFFSETS:
        this.#kafkaOffsets = KafkaOffsetTable.decode(reader);
        break;
      case SECTION_ARCHIVED:
        this.#archived = ARCHIVED_POINT.read(reader);
        break;
      case SECTION_ERASURE:
        this.#erasure = ERASURE.read(reader);
        break;
      default:
        throw new NewerFormatError(`A topic's state has the unknown section ${tag}`);
    }
    if (reader.remaining > 0) {
      throw new MalformedBytesError(`Section ${tag} of a topic's state has trailing bytes`);
    }
  }

  /**
   * An encoded state without its producers and its large sections. It covers no offsets, so a restore with it takes all
   * record IDs and delays from the records.
   * @throws as {@link decode}
   */
  static outline(bytes: Uint8Array): Uint8Array {
    const state = TopicState.decode(bytes, LARGE_SECTIONS);
    state.#producers = new ProducerTable();
    state.#startOffset = 0;
    state.#nextOffset = 0;
    return state.encode();
  }

  /** Reads what {@link encode} wrote. @throws MalformedBytesError; NewerFormatError for an unknown version */
  static decode(bytes: Uint8Array, skippedSections?: ReadonlySet<number>): TopicState {
    const reader = new ByteReader(bytes);
    const version = reader.u8();
    if (version < SNAPSHOT_VERSION || version > SNAPSHOT_VERSION_SECTIONS) {
      throw new NewerFormatError(`A topic's state has the unknown version ${version}`);
    }
    const present = reader.u8();
    const startOffset = reader.varint();
    const nextOffset = reader.varint();
    const lastAppendTimeUs = present & HAS_APPEND_TIME ? reader.varint() : undefined;
    const fencingToken = present & HAS_FENCING_TOKEN ? reader.varint() : undefined;
    const settings = TOPIC_SETTING_TABLE.read(reader);
    const state = new TopicState({ settings, startOffset, nextOffset, lastAppendTimeUs });
    state.#fencingToken = fencingToken;
    state.#producers = ProducerTable.decode(reader);
    if (version >= SNAPSHOT_VERSION_RESETS) state.#timeResets = TIME_RESETS.read(reader);
    if (version >= SNAPSHOT_VERSION_SECTIONS) {
      for (const { tag, bytes: section } of SECTIONS.read(reader)) {
        if (!skippedSections?.has(tag)) state.#decodeSection(tag, section);
      }
    }
    if (reader.remaining > 0) {
      throw new MalformedBytesError(`A topic's state has ${reader.remaining} trailing bytes`);
    }
    return state;
  }
}

/** The setting, or its fallback: never a server's own default, since every replica must come to the same outcome. */
function windowRecordsOf({ conflictWindowRecords }: TopicSettings): number {
  return conflictWindowRecords ?? TOPIC_SETTINGS.conflictWindowRecords.fallback;
}

/** As {@link windowRecordsOf}. */
function idWindowMsOf({ deduplicationWindowMs }: TopicSettings): number {
  return deduplicationWindowMs ?? TOPIC_SETTINGS.deduplicationWindowMs.fallback;
}
