import type { BufferPool } from "../../base/buffer-pool.ts";
import { isMalformed, spansOf } from "../../base/bytes.ts";
import { assert, elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { type HasLevel, LEVELS } from "../../base/features.ts";
import { MIB, toOffset } from "../../base/units.ts";
import {
  type AllocatePayload,
  crcOfPart,
  type HeldPayload,
  type PayloadSource,
} from "../../raft/payloads.ts";
import type {
  Captured,
  CopySource,
  DurableStateMachine,
  Loss,
  TrimmedCapture,
} from "../../raft/state-machine.ts";
import { compressFrames } from "../../storage/batches/batch-builder.ts";
import { withField } from "../../storage/batches/supplement.ts";
import { encodeBatch, encodeBatchFrame, encodeBatchHead } from "../../storage/frame.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import {
  emptyExtent,
  extentFrom,
  NOT_COMPACTED,
  type ScrubbedFiles,
  type ScrubVisitor,
} from "../../storage/log-types.ts";
import { endOfFrames } from "../../storage/peer-frames.ts";
import { framesOfBlock, type RecordBlock } from "../../storage/record-block.ts";
import { Cleaner } from "../cleanup/cleaner.ts";
import { newBytesOf } from "../cleanup/compaction-plan.ts";
import { Compactor } from "../cleanup/compactor.ts";
import { DIVIDING_DELAY_MS, Divider } from "../cleanup/divider.ts";
import type { CompactionProgress, TombstoneBounds } from "../cleanup/progress.ts";
import { isSegmentOld, type RetainedSegment, segmentBytesOf } from "../cleanup/retention.ts";
import { SizeMeter } from "../cleanup/size-meter.ts";
import { inTopic, outOfRange } from "../definitions/errors.ts";
import { segmentMsOf } from "../definitions/kafka-configs.ts";
import { type EffectiveSettings, effectiveSettings } from "../definitions/settings.ts";
import { AbortedEraser } from "../erasure/aborted-eraser.ts";
import { ErasedFilter } from "../erasure/erased-filter.ts";
import { KeyEraser } from "../erasure/key-eraser.ts";
import { OrphanEraser } from "../erasure/orphan-eraser.ts";
import { encodeProgress } from "../erasure/sent-progress.ts";
import { SupersededRecords } from "../erasure/superseded-records.ts";
import { TombstoneRule } from "../erasure/tombstone-rule.ts";
import { TrimmedEraser } from "../erasure/trimmed-eraser.ts";
import type { GroupCommand } from "../groups/commands.ts";
import { ConflictWindow } from "../keys/conflict-window.ts";
import { IdIndex } from "../keys/id-index.ts";
import type { KeyFiles } from "../keys/key-files.ts";
import { addRecord } from "../keys/key-format.ts";
import { KeyIndex } from "../keys/key-index.ts";
import { Tombstones } from "../keys/tombstones.ts";
import { dividedCountOf, ForeignFilter } from "../reading/foreign-filter.ts";
import { JobReader } from "../reading/job-reader.ts";
import { PartitionReader, type StoredPartition } from "../reading/reader.ts";
import type { RecentRecords } from "../reading/recent-records.ts";
import { ERASES_NOTHING } from "../records/erasing-mark.ts";
import type { PartitionStatus } from "../records/reads.ts";
import type { AppendCommand } from "../state/batches.ts";
import {
  canApplyEarly,
  canShare,
  encodeEntry,
  hasOnlyAppends,
  hasRestoredBlock,
  makesRoom,
  mayNeedKeys,
  type PartitionCommand,
  type ProposedCommand,
} from "../state/commands.ts";
import { hasTtlAt } from "../state/deadlines.ts";
import { EntryDecoder } from "../state/entry-decoder.ts";
import { repeatedFrom } from "../state/erasure-point.ts";
import { Fingerprints } from "../state/fingerprints.ts";
import { refusalOfCommand } from "../state/levels.ts";
import { decodePartitionData } from "../state/partition-data.ts";
import { type CommandOutcome, PartitionState } from "../state/partition-state.ts";
import { restoredTombstonesEnd } from "../state/restore-point.ts";
import { prunedCountOf, splitCountOf, splitOffsetOf } from "../state/splits.ts";
import { type ErasedTombstones, erasedBelow } from "../state/tombstone-removal.ts";
import { CutHooks } from "../transactions/cut-hooks.ts";
import { AcceptedRecords, type NewRecords } from "./accepted-records.ts";
import { BacklogMemory } from "./backlog-memory.ts";
import { PartitionChanges } from "./changes.ts";
import { COMPARED_OFFSETS_MAX, compareHistories, type History } from "./history.ts";
import { ReceivedCopy, type UnfinishedCopy } from "./received-copy.ts";
import type { SeedPause } from "./seed-pause.ts";
import { ServedCopies } from "./served-copies.ts";

/**
 * After a trim the kept records of the open segment move to a new one if they are at most this part of its records,
 * and at most so many bytes.
 */
const SPLIT_SHARE = 8;
const SPLIT_BYTES_MAX = 4 * MIB;
/**
 * Conditions over keys look back on at most so many bytes of records: a replica without their keys in memory reads them
 * before it applies the condition.
 */
export const CONFLICT_BYTES_MAX = 512 * MIB;

/** Smaller files are left as they are. */
const SPLIT_BYTES_MIN = MIB;

interface ReplicaOptions extends StoredPartition {
  /** Values of the settings that the topic does not have itself. */
  readonly defaults: EffectiveSettings;
  readonly keyFiles: KeyFiles;
  /** Without it, a split leaves no seed. */
  readonly seedPause?: SeedPause;
  /** Called at the first search of the key index. */
  readonly onFirstKeyRead?: () => void;
  /** Called while an entry is applied that begins an erasure of keys, or the removal of foreign records. The cleaner may wait `delayMs`. */
  readonly onKeysErased?: (delayMs?: number) => void;
  /** Replaces {@link SPLIT_BYTES_MIN}. */
  readonly splitBytesMin?: number | undefined;
  /** Without it, consumer groups read nothing ahead. */
  readonly backlogMemory?: BacklogMemory;
  /** The pool for the frames of applied entries. */
  readonly buffers: BufferPool;
  readonly hasLevel: HasLevel;
  /** What the time may be if the wall clock is wrong, for something that expires after `lifetimeMs`. */
  readonly otherTimesUs?: (lifetimeMs: number) => readonly number[];
  /** What the log has of a copy that was interrupted before it was opened. */
  readonly unfinishedCopy?: UnfinishedCopy | undefined;
  /** Called before copied records are cut off. Afterwards nothing on disk refers to them. */
  readonly onCutOff: () => Promise<void>;
  /** Called when the next checkpoint would delete trimmed files, or leave the first evidence of transactions. */
  readonly onCheckpointDue: () => void;
}

interface OffsetRange {
  readonly firstOffset: number;
  readonly endOffset: number;
}

/**
 * One topic's state machine on this node: applies its entries to {@link PartitionState} and to its log, and serves its
 * readers. `raft/replica.ts` decides which entries.
 */
export class PartitionMachine implements DurableStateMachine<CommandOutcome, ProposedCommand> {
  readonly state: PartitionState;
  /** The last entry since the start that may have changed what a backup contains; 0: none. */
  changedIndex = 0;
  /** Rises with each change since the start after which the journal or the last checkpoint may have erased data. */
  erasureCount = 0;
  /** The size of the state in the last checkpoint since the start. */
  stateBytes = 0;
  effectiveSettings: EffectiveSettings;
  /** Called while a trim is applied, whoever has proposed it. The topic's consumer groups set it. */
  onTrimmed: (() => void) | undefined;
  /** The same, for the topic's readers. */
  onRecordsRemoved: (() => void) | undefined;
  /** Called after an entry has added delayed records, or ended a restore. It must not propose anything. */
  onDelayed: (() => void) | undefined;
  /** Called with new records, when the indexes have them. It must not propose anything. */
  onAppended: ((records: NewRecords) => void) | undefined;
  /** Called after each entry. It must not propose anything. */
  onApplied: (() => void) | undefined;
  readonly reader: PartitionReader;
  /** See `Partition.withKafkaOpen`. */
  readonly withKafkaOpen: PartitionReader;
  /** Also reads the records of open and aborted transactions. `test/architecture.test.ts` lists its users. */
  readonly uncommitted: PartitionReader;
  /** Also reads erased records while the files have them. It is only for the key index and the conflict window. */
  readonly unfiltered: PartitionReader;
  /** As {@link uncommitted} and {@link reader}, with the kept jobs below the first offset. */
  readonly jobReader: JobReader;
  readonly committedJobReader: JobReader;
  /** As {@link uncommitted} and {@link jobReader}, with foreign records. The files have those until `Lineage.isPruned`. */
  readonly withForeign: PartitionReader;
  readonly foreignJobReader: JobReader;
  readonly foreign: ForeignFilter;
  readonly changes = new PartitionChanges();
  readonly cutHooks = new CutHooks();
  readonly keys: KeyIndex;
  /** Undefined until the topic has record IDs. */
  idIndex: IdIndex | undefined;
  readonly tombstones: Tombstones;
  readonly superseded: SupersededRecords;
  readonly erased: ErasedFilter;
  readonly keyEraser: KeyEraser;
  readonly conflicts: ConflictWindow;
  readonly compactor: Compactor;
  readonly orphanEraser: OrphanEraser;
  readonly abortedEraser: AbortedEraser;
  readonly trimmedEraser: TrimmedEraser;
  readonly divider: Divider;
  readonly cleaner: Cleaner;
  readonly copies: ServedCopies;
  readonly fingerprints: Fingerprints;
  readonly sizes: SizeMeter;
  readonly backlogMemory: BacklogMemory;
  readonly seedPause: SeedPause | undefined;
  readonly #options: ReplicaOptions;
  /** Invariant: an entry is applied only while the log ends at `state.nextOffset`. Only a copy takes it further. */
  readonly #log: Log;
  readonly #recent: RecentRecords;
  /** Append times that retention has asked for, by offset. */
  readonly #times = new Map<number, number>();
  readonly #decoder = new EntryDecoder();
  /** Files that compaction had replaced, and what it had done, when the state was captured for a checkpoint. */
  #captured:
    | { readonly replaced: Log["replaced"]; readonly compacted: Log["compacted"] }
    | undefined;
  /** What the last durable checkpoint says of compaction. */
  #savedCompacted: Log["compacted"];
  /** The states that {@link prepare} has decoded. A second copy of a large one could exceed the memory limit. */
  readonly #prepared = new WeakMap<Captured, PartitionState>();
  readonly #received: ReceivedCopy;

  constructor(options: ReplicaOptions) {
    const { log, state, recent, keyFiles } = options;
    this.#options = options;
    this.#log = log;
    this.state = state;
    this.#recent = recent;
    this.seedPause = options.seedPause;
    this.#received = new ReceivedCopy(log, options.unfinishedCopy, options.onCutOff);
    this.erased = new ErasedFilter(log, state, this);
    this.foreign = new ForeignFilter(log, state);
    const { erased, foreign } = this;
    this.reader = new PartitionReader(options, { erased, foreign });
    this.withKafkaOpen = new PartitionReader(options, { erased, foreign }, "with-kafka-open");
    this.uncommitted = new PartitionReader(options, { erased, foreign }, "uncommitted");
    this.unfiltered = new PartitionReader(options, { foreign }, "uncommitted");
    this.withForeign = new PartitionReader(options, { erased }, "uncommitted");
    this.foreignJobReader = new JobReader(state, this.withForeign, this.withForeign);
    this.jobReader = new JobReader(state, this.uncommitted, this.uncommitted);
    this.committedJobReader = new JobReader(state, this.reader, this.uncommitted);
    this.keys = new KeyIndex({
      log,
      clock: options.clock,
      files: keyFiles,
      reader: this.unfiltered,
      state,
      addRecord: (buffer, bytes, start, end, offset, timeUs) =>
        addRecord(buffer, bytes, start, end, offset, timeUs, hasTtlAt(state.deadlines, offset)),
      onFirstRead: options.onFirstKeyRead,
      hasErasedRecords: () => this.erased.isActive,
    });
    this.tombstones = new Tombstones(this.keys, this.unfiltered, state);
    this.conflicts = new ConflictWindow(this.unfiltered, state, keyFiles.memory);
    this.superseded = new SupersededRecords(this.keys, log, state);
    this.copies = new ServedCopies(log, options.clock);
    this.keyEraser = new KeyEraser(options, this);
    this.compactor = new Compactor(options);
    this.orphanEraser = new OrphanEraser(options);
    this.abortedEraser = new AbortedEraser(state);
    this.trimmedEraser = new TrimmedEraser(options, this.copies);
    this.divider = new Divider(options);
    this.cleaner = new Cleaner(
      options,
      [
        this.keyEraser,
        this.compactor,
        this.orphanEraser,
        this.abortedEraser,
        this.trimmedEraser,
        new TombstoneRule(options, this),
        this.divider,
      ],
      {
        mayReplace: () => this.mayReplaceFiles,
        mayOverwrite: () => options.hasLevel(LEVELS.overwriting),
        foreign,
        settings: () => this.effectiveSettings,
        onRemoved: (removed) => this.keys.noteErased(removed),
      },
    );
    this.backlogMemory = options.backlogMemory ?? new BacklogMemory(0, options.clock);
    this.fingerprints = new Fingerprints(state);
    this.sizes = new SizeMeter(options);
    this.#savedCompacted = log.compacted;
    this.effectiveSettings = this.#configure();
    this.#followIds();
  }

  get indexes(): readonly KeyIndex[] {
    return this.idIndex === undefined ? [this.keys] : [this.keys, this.idIndex.index];
  }

  #followIds(): void {
    if (this.idIndex !== undefined) this.idIndex.followState();
    else if (this.state.ids.evicted !== undefined) {
      const files = this.#options.keyFiles.ofKind("ids");
      const { log, clock, state } = this.#options;
      this.idIndex = new IdIndex({ files, log, clock, state, reader: this.unfiltered });
    }
  }

  /** Forgets all that the indexes have, because they may lack records. */
  async discardIndexes(): Promise<void> {
    await Promise.all(this.indexes.map((index) => index.discard()));
  }

  get status(): PartitionStatus {
    const { startOffset, stableOffset, nextOffset, lastAppendTimeUs } = this.state;
    const { decodedBytes, diskBytes } = this.#log;
    return {
      firstOffset: startOffset,
      nextOffset: stableOffset,
      logEndOffset: nextOffset,
      diskBytes,
      decodedBytes,
      lastAppendTimeUs,
    };
  }

  get tombstoneBounds(): TombstoneBounds {
    const { compaction, restore, tombstoneRemoval } = this.state;
    const { erased, removed } = tombstoneRemoval;
    const removedTombstonesEnd = Math.max(
      compaction.removedTombstonesEnd,
      restoredTombstonesEnd(restore),
      removed.before,
    );
    const cleanOffset = Math.max(
      removedTombstonesEnd,
      this.compactor.done.cleanOffset,
      erased.mark,
    );
    const isRepeated = removed.mark > removedTombstonesEnd;
    return {
      cleanOffset,
      removedTombstonesEnd,
      ...(isRepeated && { cleanOffsetMin: removed.mark }),
    };
  }

  get compaction(): CompactionProgress | undefined {
    const { endOffset } = this.state.compaction;
    if (this.effectiveSettings.compaction === 0 && endOffset === 0) return undefined;
    const isErasing = this.orphanEraser.isDue;
    return { ...this.compactor.done, endOffset, pendingBytes: newBytesOf(this), isErasing };
  }

  /** Whether the files lag behind the compaction that the leader has planned. */
  get isCompacting(): boolean {
    return this.mayReplaceFiles && (this.compactor.isDue || this.orphanEraser.isDue);
  }

  /** Name of the file that takes the appends, when it was deleted or moved. */
  lostFile(): Promise<string | undefined> {
    return this.#log.lostFile();
  }

  get isDiskFull(): boolean {
    return this.#log.isDiskFull || this.seedPause?.isDiskFull === true;
  }

  get whenSeeded(): Promise<void> | undefined {
    return this.seedPause?.ended;
  }

  encode(
    commands: readonly ProposedCommand[],
    clockUs: number,
    allocate?: AllocatePayload,
  ): Uint8Array {
    const { clock, otherTimesUs } = this.#options;
    const timesUs = otherTimesUs?.(this.effectiveSettings.deduplicationWindowMs);
    return encodeEntry(commands, clockUs, clock.monotonicMs(), allocate, timesUs);
  }

  keepsNoView(payload: Uint8Array): boolean {
    return hasOnlyAppends(payload) || hasRestoredBlock(payload);
  }

  makesRoom(payload: Uint8Array): boolean {
    return makesRoom(payload);
  }

  levelRefusal(command: ProposedCommand): ProglogError | undefined {
    return refusalOfCommand(this.#options.hasLevel, command);
  }

  canShare(command: ProposedCommand): boolean {
    return canShare(command);
  }

  apply(
    payload: Uint8Array,
    index: number,
    term = 0,
    source?: PayloadSource,
  ): readonly CommandOutcome[] {
    assert(this.canCapture, "An entry would be applied to the records of an unfinished copy");
    this.cutHooks.beforeChange();
    const { commands, records } = this.#decoder.take(payload);
    this.fingerprints.beforeEntry(index);
    if (commands[0]?.kind !== "archived") this.changedIndex = index;
    const outcomes: CommandOutcome[] = [];
    const accepted = new AcceptedRecords(records, this.#options.buffers);
    const conflicts = this.conflicts;
    const waitingCount = this.state.delays.waiting.count;
    const { keyErasure, deadlines, deletionsEnd, lineage } = this.state;
    const wasPlain = this.state.transactions.lastUseUs === 0;
    for (const command of commands) {
      if (command.kind === "append" && command.unchanged !== undefined)
        for (const part of accepted.parts) conflicts.add(part);
      const outcome = this.state.apply(command, index, term, conflicts);
      outcomes.push(outcome);
      if (command.kind === "group" && cancelsErased(command.command, this.state))
        this.erasureCount += 1;
      if (command.kind === "append") {
        accepted.judged(command, outcome);
        if (command.annotations?.ids.length) this.#noteOccurrences(command, outcome, accepted);
      } else if (outcome.kind === "restored")
        this.#restored(outcome.block, index, command.kind === "restore" && command.usesRuns);
      else if (plansRemoval(command)) this.#removalPlanned(command, index);
      else if (outcome.kind !== "due") this.#carryOut(outcome);
      else if (outcome.copies.length > 0)
        this.#append([{ ...outcome, ...spansOf(outcome.copies) }], index);
    }
    const held = source?.buffer?.isWorthHolding(accepted.storedBytes)
      ? { payload, crc: source.crc, buffer: source.buffer }
      : undefined;
    if (accepted.parts.length > 0) this.#append(accepted.parts, index, held);
    accepted.release();
    if (lineage?.raftIndex !== this.state.lineage?.raftIndex) this.#hideForeign(index);
    if (lineage !== this.state.lineage && this.divider.isDue)
      this.#options.onKeysErased?.(DIVIDING_DELAY_MS);
    this.#followIds();
    if (keyErasure !== this.state.keyErasure) {
      this.keyEraser.followErasure(keyErasure);
      this.keys.followState();
    }
    if (deletionsEnd === 0 && this.state.deletionsEnd > 0) this.keys.followState();
    if (deadlines === undefined && this.state.deadlines !== undefined) this.keys.followState();
    this.fingerprints.afterEntry(index, outcomes);
    this.#wakeReaders();
    this.onApplied?.();
    if (waitingCount < this.state.delays.waiting.count) this.onDelayed?.();
    if (wasPlain && this.state.transactions.lastUseUs > 0) this.#options.onCheckpointDue();
    return outcomes;
  }

  /** The entry at `index` has split the partition. Later conditions must not depend on what this replica had in memory. */
  #hideForeign(index: number): void {
    this.copies.removalPlanned(index);
    this.cleaner.dropFromMemory(this.state.nextOffset);
    this.conflicts.evict();
  }

  #removalPlanned({ kind }: PartitionCommand, index: number): void {
    this.copies.removalPlanned(index);
    if (!KEY_ERASURES.includes(kind)) return;
    this.#options.onKeysErased?.();
    this.erasureCount += 1;
    this.cleaner.dropFromMemory(this.state.keyErasure.recordsEnd);
  }

  /** An occurrence has an ID, so other appends cost nothing. It is never in a transaction, which could abort. */
  #noteOccurrences(
    command: AppendCommand,
    outcome: CommandOutcome,
    { parts }: AcceptedRecords,
  ): void {
    const { schedules } = this.state;
    if (schedules.count === 0 || command.transaction !== undefined) return;
    if (outcome.kind !== "appended" || outcome.duplicate) return;
    schedules.noteAppended(elementAt(parts, parts.length - 1), outcome.firstOffset);
  }

  /** The log must have all records of the state. */
  #wakeReaders(): void {
    this.changes.note();
    this.reader.waiting.advance(this.reader.endOffset);
    this.withKafkaOpen.waiting.advance(this.withKafkaOpen.endOffset);
    this.uncommitted.waiting.advance(this.uncommitted.endOffset);
  }

  /** Appends the accepted records of an entry. @param held if it is set, stored batches are written from its buffer */
  #append(parts: readonly NewRecords[], raftIndex: number, held?: HeldPayload): void {
    const last = elementAt(parts, parts.length - 1);
    const endOffset = last.firstOffset + last.count;
    assert(endOffset === this.state.nextOffset, "An entry's records do not end at the next offset");
    for (const part of parts) this.#write(part, raftIndex, part === last, held);
    for (const part of parts) {
      this.keys.appended(part, part.firstOffset, part.appendTimeUs);
      this.idIndex?.index.appended(part, part.firstOffset, part.appendTimeUs);
      this.conflicts.add(part);
      this.onAppended?.(part);
    }
    this.conflicts.dropOld();
  }

  #write(records: NewRecords, raftIndex: number, lastOfEntry: boolean, held?: HeldPayload): void {
    const { appendTimeUs, stored, keptTombstones } = records;
    const { buffers } = this.#options;
    const firstOffset = toOffset(records.firstOffset);
    if (stored === undefined) {
      const batch = encodeBatch(
        { firstOffset, raftIndex, appendTimeUs, records, isContinued: !lastOfEntry },
        buffers,
      );
      this.#log.append(batch);
      this.#recent.add(batch, appendTimeUs);
      batch.buffer?.release();
    } else {
      const mark = { offset: firstOffset, raftIndex, appendTimeUs, lastOfEntry };
      const marked = keptTombstones && withField(stored, mark, keptTombstones, ERASES_NOTHING);
      const source = marked ? undefined : held;
      source?.buffer?.retain();
      const frame =
        source === undefined
          ? encodeBatchFrame(mark, marked ?? stored, buffers)
          : {
              ...encodeBatchHead(mark, stored, crcOfPart(source, stored.bytes)),
              buffer: source.buffer,
            };
      this.#log.append(frame);
      // The recent records have no gaps. Readers get this batch from the log, which decodes it once for all of them.
      this.#recent.clear();
      frame.buffer?.release();
    }
  }

  /** Nobody reads the topic until the restore is done. */
  #restored(block: RecordBlock | undefined, raftIndex: number, usesRuns = false): void {
    const log = this.#log;
    const firstOffset = block?.firstOffset ?? this.state.startOffset;
    if (log.nextOffset < firstOffset) log.beginAt(toOffset(firstOffset));
    if (block !== undefined) {
      const frames = framesOfBlock(
        block,
        raftIndex,
        usesRuns,
        block.isCompressed ? undefined : this.#options.buffers,
      );
      // The restored topic must not need several times the space of its original until it is compressed.
      for (const part of block.isCompressed ? compressFrames(frames) : [frames]) log.append(part);
      frames.buffer?.release();
    } else if (!this.state.isRestoring) {
      this.effectiveSettings = this.#configure();
      this.keys.reset();
      this.keys.followState();
      this.conflicts.evict();
      this.onDelayed?.();
    }
  }

  #carryOut(outcome: CommandOutcome): void {
    if (outcome.kind === "trimmed") {
      const [oldest] = this.#log.segments();
      const isTrimmed = oldest !== undefined && oldest.nextOffset <= outcome.firstOffset;
      const isInFiles = isTrimmed && oldest.nextOffset > oldest.base;
      if (isInFiles || this.#isMostlyTrimmed) this.#options.onCheckpointDue();
      this.copies.trimmed();
      this.onTrimmed?.();
      this.onRecordsRemoved?.();
    } else if (outcome.kind === "settings") {
      this.effectiveSettings = this.#configure();
      // A restart from an older checkpoint would delete the index again.
      if (this.keys.followState()) this.#options.onCheckpointDue();
    } else if (outcome.kind === "split") {
      if (!outcome.isRepeated) this.seedPause?.begin(this.state.settings.partitions ?? 1);
    } else if (outcome.kind === "index-keys") {
      this.keys.followState();
    }
  }

  canApply(): boolean {
    return this.mayReplaceFiles && this.#log.hasRoom();
  }

  async whenCanApply(): Promise<void> {
    if (this.whenSeeded !== undefined) await this.whenSeeded;
    await this.#cutOffCopy();
    await this.#log.whenRoom();
  }

  async #cutOffCopy(): Promise<void> {
    if (!this.#received.isUnfinished) return;
    await this.#received.cutOff();
    this.#configure();
  }

  /** True when more records were appended since then than a replica could read soon after a restart. */
  isFarBack(since: number): boolean {
    const { nextOffset } = this.state;
    if ((nextOffset - since) * this.effectiveSettings.maxRecordBytes <= CONFLICT_BYTES_MAX)
      return false;
    if (since < this.#log.firstOffset) return false; // it is refused when it is applied
    return this.#log.bytesFrom(toOffset(since)) > CONFLICT_BYTES_MAX;
  }

  /** About how many bytes of records there are from `offset` on. */
  bytesFrom(offset: number): number {
    return this.#log.bytesFrom(toOffset(offset));
  }

  /** An unfinished copy or seed counts here too, because {@link canApply} is not asked for entries that this replica has proposed. */
  isReadyFor(payload: Uint8Array): boolean {
    if (!this.mayReplaceFiles) return false;
    return !mayNeedKeys(payload) || this.#unknownSince(payload) === undefined;
  }

  async whenReadyFor(payload: Uint8Array): Promise<void> {
    if (this.whenSeeded !== undefined) await this.whenSeeded;
    await this.#cutOffCopy();
    const since = this.#unknownSince(payload);
    if (since !== undefined) await this.conflicts.read(since);
  }

  #unknownSince(payload: Uint8Array): number | undefined {
    try {
      return this.conflicts.unknownSince(this.#decoder.peek(payload).commands);
    } catch (error) {
      if (isMalformed(error)) return undefined; // applying it says so
      throw error;
    }
  }

  canApplyEarly(command: ProposedCommand): boolean {
    return canApplyEarly(command);
  }

  holdWrites(index: number): void {
    this.#log.holdWrites(index);
  }

  releaseWrites(index: number): void {
    this.#log.releaseWrites(index);
  }

  buffered(): Promise<void> {
    return this.#log.buffered();
  }

  written(): Promise<void> {
    return this.#log.written();
  }

  /** True when only a small part of the open segment is kept, and its files are large enough to split it. */
  get #isMostlyTrimmed(): boolean {
    const open = this.#log.segments().at(-1);
    const { startOffset } = this.state;
    const { splitBytesMin = SPLIT_BYTES_MIN } = this.#options;
    if (open === undefined || open.storeBytes < splitBytesMin) return false;
    const keptCount = open.nextOffset - startOffset;
    return keptCount > 0 && keptCount * SPLIT_SHARE <= open.nextOffset - open.base;
  }

  async splitTrimmed(): Promise<void> {
    if (!this.#isMostlyTrimmed || !this.canCapture) return;
    try {
      await this.#log.splitAt(toOffset(this.state.startOffset), SPLIT_BYTES_MAX);
    } catch (error) {
      // Nothing has changed. Damage is repaired, or reported, when the record is read.
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
    }
  }

  capture(): Captured {
    const { startOffset, nextOffset } = this.state;
    const seed = this.seedPause?.seed;
    // A topic without records needs no file, and the files of a seed must get no more appends.
    if (startOffset === nextOffset || seed !== undefined) this.#log.roll();
    const extent = extentFrom(this.#log.extent(), toOffset(startOffset));
    this.#captured = { replaced: this.#log.replaced, compacted: this.#log.compacted };
    const [state, isPart] = [this.state.encode(), this.state.isRestoring];
    this.stateBytes = state.length;
    return { startOffset, nextOffset, extent, state, isPart, seed, ...repeatedOf(this.state) };
  }

  get usesTransactions(): boolean {
    return this.state.usesTransactions;
  }

  /** True when compaction has done something that no checkpoint has. */
  get hasNewFiles(): boolean {
    return this.#log.compacted !== this.#savedCompacted || this.#log.replaced.length > 0;
  }

  /** Below this offset each key has one record at most, also after a power cut. */
  get savedCleanOffset(): number {
    return this.#savedCompacted?.cleanOffset ?? 0;
  }

  /** The files lack what the tombstones below this offset erase, also after a power cut. */
  get savedKeysErasedOffset(): number {
    const offsets = [this.#savedCompacted, this.#log.compacted].map((one) => one?.keysErasedOffset);
    return Math.min(...offsets.map((offset) => offset ?? 0));
  }

  /** The `dividedCountOf` of the files, also after a power cut. */
  get savedDividedCount(): number {
    return dividedCountOf({ compacted: this.#savedCompacted }, this.state.lineage);
  }

  /** The tombstones that have nothing left to erase in the files, also after a power cut. */
  get erasedTombstones(): ErasedTombstones {
    return erasedBelow(this.state.keyErasure, this.savedKeysErasedOffset);
  }

  /**
   * Stored frames of [firstOffset, endOffset) for a peer; see `Log.stored`. Damage that it finds is repaired in the
   * background, if possible.
   */
  async *stored({ firstOffset, endOffset }: OffsetRange): AsyncGenerator<StoredFrames, void, void> {
    const { nextOffset } = this.state;
    if (endOffset > nextOffset) {
      const { startOffset } = this.state;
      throw outOfRange(this.#options.name, endOffset, { firstOffset: startOffset, nextOffset });
    }
    const { keysErasedOffset = 0 } = this.compactor.done;
    const { keyErasure: point, lineage } = this.state;
    const [prunedCount, dividedCount] = [
      prunedCountOf(lineage),
      dividedCountOf(this.#log, lineage),
    ];
    const progress = encodeProgress({ prunedCount, dividedCount, keysErasedOffset, point });
    let next = firstOffset;
    try {
      for await (const piece of this.#log.stored({ firstOffset, endOffset })) {
        yield progress ? { ...piece, progress } : piece;
        next = endOfFrames(piece);
      }
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) void this.#options.repair?.repair(next);
      throw inTopic(error, this.#options.name);
    }
  }

  /** The children get their records only from the replicas that apply the split. */
  requiredEntryIn(bytes: Uint8Array) {
    try {
      const { lineage } = decodePartitionData(bytes, { skipsLargeSections: true });
      return lineage && { index: lineage.raftIndex, term: lineage.raftTerm };
    } catch (error) {
      // The installation reports it.
      if (isMalformed(error)) return undefined;
      throw error;
    }
  }

  snapshotSent(index: number): void {
    this.copies.offered(index);
  }

  /** Tries to have the damaged record at `offset` repaired. @returns true when it is to be read again */
  async repair(offset: number): Promise<boolean> {
    return (await this.#options.repair?.repair(offset)) ?? false;
  }

  /** See `Log.scrubFiles`. It checks nothing during a copy, whose records may be cut off again. */
  async scrubFiles(offset: number, visit: ScrubVisitor): Promise<ScrubbedFiles | undefined> {
    if (!this.mayReplaceFiles || !this.canCapture) return undefined;
    return await this.#log.scrubFiles(toOffset(offset), visit);
  }

  /** See `RecordRepair.quarantineGaps`. */
  async repairGaps(piece: StoredFrames): Promise<void> {
    if (!(await this.#options.repair?.quarantineGaps(piece))) return;
    // These keys were collected without the missing records.
    this.conflicts.evict();
    await this.discardIndexes();
  }

  get quarantine(): Log["quarantine"] {
    return this.#log.quarantine;
  }

  /** False while a copy is unfinished, whose notes describe the present files, or while a seed needs them as they are. */
  get mayReplaceFiles(): boolean {
    return !this.#received.isUnfinished && this.whenSeeded === undefined;
  }

  get canCapture(): boolean {
    return this.#log.nextOffset === this.state.nextOffset;
  }

  /** Includes the records of an unfinished copy. */
  get history(): History {
    const log = this.#log;
    return {
      firstOffset: Math.max(this.state.startOffset, log.firstOffset, this.#received.firstOffset),
      nextOffset: log.nextOffset,
      frames: (firstOffset, endOffset) => log.stored({ firstOffset, endOffset }),
    };
  }

  async lostIn(bytes: Uint8Array, frames: History["frames"]): Promise<Loss | undefined> {
    if (this.#log.nextOffset === 0) return undefined;
    const { startOffset: firstOffset, nextOffset } = decodePartitionData(bytes, {
      skipsLargeSections: true,
    });
    const other = { firstOffset, nextOffset, frames };
    let differentOffset = await findDifference(this.history, other);
    if (differentOffset !== undefined && this.#received.isUnfinished) {
      // The copied records may be those of another history.
      await this.#cutOffCopy();
      differentOffset = await findDifference(this.history, other);
    }
    if (differentOffset !== undefined)
      return { what: `the record at offset ${differentOffset}`, differentOffset };
    const isShorter = nextOffset < this.state.nextOffset;
    return isShorter ? { what: `the records from offset ${nextOffset} on` } : undefined;
  }

  async prepare(bytes: Uint8Array, source: CopySource): Promise<Captured> {
    const state = PartitionState.decode(bytes);
    const { startOffset, nextOffset, settings } = state;
    // Should the copy be given up, the last checkpoint must find its files.
    if (this.#log.replaced.length > 0) throw compactionUnsaved(this.#options.name);
    this.#captured = undefined;
    // Retention removes whole segments, so the copy must already have the topic's segment size.
    this.#configure(settings);
    const received = await this.#received.receive(state, source);
    const { compacted = NOT_COMPACTED } = received;
    const ownOffset = compacted.keysErasedOffset ?? 0;
    const keysErasedOffset = Math.max(
      Math.min(ownOffset, repeatedFrom(this.state.keyErasure, state.keyErasure)),
      this.#received.keysErasedOffset,
    );
    const divided = {
      partitionCount: splitCountOf(state.lineage),
      endOffset: splitOffsetOf(state.lineage),
    };
    const isDivided =
      divided.endOffset > 0 && this.#received.dividedCount === divided.partitionCount;
    const progress = {
      ...(keysErasedOffset !== ownOffset && { keysErasedOffset }),
      ...(isDivided && { divided }),
    };
    const extent =
      keysErasedOffset === ownOffset && !isDivided
        ? received
        : { ...received, compacted: { ...compacted, ...progress } };
    const captured = { startOffset, nextOffset, extent, state: bytes, ...repeatedOf(state) };
    this.#prepared.set(captured, state);
    return captured;
  }

  adopt(captured: Captured): void {
    this.cutHooks.beforeChange();
    this.#received.adopt();
    const { keyErasure } = this.state;
    this.state.become(this.#prepared.get(captured) ?? PartitionState.decode(captured.state));
    this.keyEraser.followErasure(keyErasure);
    if (this.#received.keysErasedOffset > 0 || this.#received.dividedCount > 0) {
      this.#log.compacted = captured.extent.compacted;
      this.#savedCompacted = captured.extent.compacted;
    }
    if (this.state.keyErasure.endOffset > 0) this.erasureCount += 1;
    this.effectiveSettings = this.#configure();
    this.copies.stateReplaced();
    this.fingerprints.reset();
    this.#times.clear();
    this.sizes.reset();
    this.#recent.clear();
    for (const index of this.indexes) index.reset();
    this.#followIds();
    this.keys.followState();
    this.conflicts.evict();
    this.#wakeReaders();
  }

  captureTrim(last: Captured): TrimmedCapture | undefined {
    const { startOffset: trimmed, nextOffset } = this.state;
    if (trimmed === nextOffset) this.#log.roll();
    const state = PartitionState.decode(last.state);
    // What came after `last` is applied again after a crash, and must find the keys that it found before.
    const trimmedBefore = this.conflicts.wasUsed
      ? Math.min(trimmed, state.conflictWindowStart)
      : trimmed;
    // The last checkpoint still needs the files that compaction has replaced.
    this.#captured = undefined;
    const startOffset = Math.min(trimmedBefore, last.nextOffset);
    const isAllTrimmed = startOffset === last.nextOffset;
    const extent = isAllTrimmed
      ? emptyExtent(toOffset(startOffset))
      : extentFrom(last.extent, toOffset(startOffset));
    // A file stays if records were moved from it: the new file may not be written yet.
    const freeBefore = isAllTrimmed ? trimmedBefore : (extent.segments[0]?.base ?? 0);
    const [oldest] = this.#log.segments();
    if (oldest === undefined || oldest.isOpen || oldest.nextOffset > freeBefore) return undefined;
    state.trimTo(startOffset);
    const captured = { startOffset, nextOffset: last.nextOffset, extent, state: state.encode() };
    return { captured, freeBefore };
  }

  async sync(): Promise<void> {
    if (this.whenSeeded !== undefined) await this.#log.whenFramesStay();
    await this.#log.sync();
  }

  async freeBefore(offset: number): Promise<void> {
    for (const at of this.#times.keys()) if (at < offset) this.#times.delete(at);
    const captured = this.#captured;
    this.#captured = undefined;
    if (captured !== undefined) {
      this.#savedCompacted = captured.compacted;
      await this.#log.deleteReplaced(captured.replaced);
    }
    await this.#log.trimBefore(toOffset(Math.min(offset, this.#received.deletableEnd)));
    await this.keys.freeBefore(offset);
    await this.idIndex?.index.freeBefore(this.idIndex.startOffset);
  }

  async close({ discard = false }: { readonly discard?: boolean } = {}): Promise<void> {
    this.#recent.clear();
    this.seedPause?.close();
    this.#options.repair?.close();
    await Promise.all(this.indexes.map((index) => index.close()));
    await this.#log.close({ discardPending: discard });
  }

  /** The first offset of the oldest segment whose files should be gone, because it was trimmed or replaced. */
  get undeletedOffset(): number | undefined {
    const [oldest] = this.#log.segments();
    const isTrimmed =
      oldest?.isOpen === false &&
      oldest.storeBytes > 0 &&
      oldest.nextOffset <= this.state.startOffset;
    return this.#log.leavingOffset ?? (isTrimmed ? oldest.base : undefined);
  }

  /** Oldest first, as retention judges them. */
  segments(): RetainedSegment[] {
    return this.#log.segments().map(({ base, nextOffset, storeBytes, indexBytes, isOpen }) => {
      return { base, nextOffset, diskBytes: storeBytes + indexBytes, isOpen };
    });
  }

  /** The append time of the record at `offset`, which is read once. */
  async timeAt(offset: number): Promise<number> {
    const known = this.#times.get(offset);
    if (known !== undefined) return known;
    const timeUs = await this.reader.appendTimeAt(toOffset(offset));
    this.#times.set(offset, timeUs);
    return timeUs;
  }

  /** Closes the open segment when it is old enough, so that retention by age can remove it in time. */
  async closeOldSegment(nowUs: number): Promise<void> {
    const { retentionAgeMs } = this.effectiveSettings;
    const open = retentionAgeMs === 0 ? undefined : this.#log.segments().at(-1);
    if (open === undefined || open.nextOffset === open.base) return;
    const ages = { retentionAgeMs, nowUs, segmentMs: segmentMsOf(this.effectiveSettings) };
    const isOld = isSegmentOld(await this.timeAt(open.base), ages);
    if (isOld && this.#log.segments().at(-1)?.base === open.base) this.#log.roll();
  }

  /** The log follows the topic's settings. @returns those that apply */
  #configure(own = this.state.settings): EffectiveSettings {
    const settings = effectiveSettings(own, this.#options.defaults);
    const { maxSegmentRecords: segmentRecordsMax } = settings;
    this.#log.configure({ segmentBytesMax: segmentBytesOf(settings), segmentRecordsMax });
    return settings;
  }
}

/** Records that are corrupt, or were trimmed meanwhile, must not keep a replica from catching up. */
async function findDifference(own: History, other: History): Promise<number | undefined> {
  try {
    return (await compareHistories(own, other, COMPARED_OFFSETS_MAX)).differentOffset;
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT") || hasReason(error, "OFFSET_OUT_OF_RANGE"))
      return undefined;
    throw error;
  }
}

const KEY_ERASURES = ["erase-keys", "erase-marked-keys", "erase-keys-except", "erase-trimmed"];

/** Whether the command lets compaction or erasure remove more records. */
function plansRemoval(command: PartitionCommand): boolean {
  if (command.kind === "transaction") return command.command.kind === "erase-aborted";
  return ["compact", "erase-copies", "remove-tombstones", ...KEY_ERASURES].includes(command.kind);
}

/** Whether the command may be one of `ErasedJobs`. The reason why such a job failed may quote its record. */
function cancelsErased(command: GroupCommand, { keyErasure }: PartitionState): boolean {
  return command.kind === "skip-failed" && command.offsets.some((at) => at < keyErasure.recordsEnd);
}

/** The error for a snapshot that comes while the disk has no room for a checkpoint of compacted files. */
function compactionUnsaved(topic: string): ProglogError {
  return new ProglogError(
    "DISK_FULL",
    `Cannot install a snapshot of topic "${topic}": its compacted files have not been checkpointed yet`,
    { metadata: { topic } },
  );
}

/** What is saved outside the checkpoint too, for the case that it is lost. */
function repeatedOf(state: PartitionState) {
  const { usesTransactions, keyErasure, compaction } = state;
  const { before: tombstonesBefore } = state.tombstoneRemoval.removed;
  const { isRepeated, promised, ...offsets } = keyErasure;
  const erased = {
    ...offsets,
    compactedTo: compaction.endOffset,
    ...(tombstonesBefore > 0 && { tombstonesBefore }),
  };
  const hasSplit = state.lineage !== undefined;
  return { usesTransactions, hasSplit, ...(keyErasure.endOffset > 0 && { erased }) };
}
