/* Sends the records of one topic or partition to the target of a restore, and has them checked (`restore-check.ts`). */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { elementAt, type ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { sliceBlock } from "../../storage/record-block.ts";
import type { SummedRange } from "../../storage/record-checksum.ts";
import type { Lineage } from "../../topics/state/splits.ts";
import type { RangeVerdict, RestoreProgress } from "../../topics/topics.ts";
import type { ArchivedState } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import type { PartitionSource } from "../format/partition-source.ts";
import {
  emptyBlock,
  joinEmpty,
  type LostRange,
  type SlicedBlock,
  withoutRanges,
} from "../format/slices.ts";
import { readJoined } from "./joined-slices.ts";
import { type DeletionLimits, LaterDeletions } from "./later-deletions.ts";
import { type ProgressListener, type RestoreStep, SliceMeter } from "./progress.ts";
import {
  compareAvailable,
  type ExpectedRange,
  ExpectedRecords,
  mismatch,
  type RecordCheck,
  rangeMismatch,
} from "./restore-check.ts";
import type { RestorePlan } from "./restore-plan.ts";
import { lineageOf, type SplitFamily } from "./split-family.ts";
import { withoutForeign } from "./split-plans.ts";

/** A topic or a partition that is being restored. All methods may be repeated. */
export interface RestoreSteps {
  /** Takes a block if it is the next one, in the order of the calls. @param source names what is restored */
  restore(source: string, block: Uint8Array): Promise<RestoreProgress>;
  /** See `TopicBackups.check`. Without it, the topic is compared when it is available. */
  check?(source: string, range: SummedRange): Promise<RangeVerdict>;
  /** @param startOffset see `RestoreEnd` */
  end(source: string, endOffset: number, state: ArchivedState, startOffset?: number): Promise<void>;
  /** The topic when it is available. @returns undefined if the caller may not read it */
  open?(): Promise<PartitionSource | undefined>;
}

/** What is sent to one topic or partition. */
export interface PlannedRestore {
  /** Of the target. */
  readonly name: string;
  readonly archive: PartitionArchive;
  readonly plan: RestorePlan;
  /** That of `archive`, if its topic has split. */
  readonly family?: SplitFamily | undefined;
  /** When the last backup was captured. */
  readonly newestTimeUs: number;
}

export interface TransferOptions {
  /** Only records that were appended up to this time, in microseconds since 1970. */
  readonly untilUs?: number | undefined;
  /** Also restores the records of the keys that were deleted after that time, or after the cut. */
  readonly undoesDeletions?: boolean | undefined;
  /** As `TombstoneSearch.openSuccessors`, for the archived partition with that ID. */
  readonly openSuccessors?: ((topicId: number) => Promise<PartitionArchive[]>) | undefined;
  /** Replaces the default. */
  readonly deletionLimits?: DeletionLimits | undefined;
  /** Restores what there is when the archive lacks records of that time, or is damaged. */
  readonly mayBeInexact?: boolean | undefined;
  readonly progress?: ProgressListener<RestoreStep> | undefined;
}

export interface RestoredPartition
  extends Pick<RestorePlan, "savedStartOffset" | "flaw" | "isAtEnd" | "cut" | "newerOffsets"> {
  readonly name: string;
  /** The ID of the topic or partition in the archive. */
  readonly archivedId: number;
  readonly startOffset: number;
  readonly nextOffset: number;
  /** An earlier run has restored it: nothing was changed. */
  readonly wasRestored: boolean;
  /** When the backup was captured that gave the consumer groups and settings. */
  readonly stateTimeUs: number;
  /** When the last backup was captured. */
  readonly newestTimeUs: number;
  /** What this run has sent. */
  readonly restoredRecords: number;
  readonly restoredBytes: number;
  /** What was left out because of later deletions. Both are 0 if {@link wasRestored}. */
  readonly deletedKeys: number;
  readonly deletedRecords: number;
  /** Undefined if the stored records could not be read back. */
  readonly check: RecordCheck | undefined;
  /** Rising; only with `mayBeInexact`. */
  readonly lost: readonly LostRange[];
  /** What the user should know, although no record is missing. Each completes a sentence that begins with the topic. */
  readonly notes: readonly string[];
}

/** Most calls in flight. */
const SENT_MAX = 4;

interface SentBlock {
  readonly bytes: Uint8Array;
  readonly endOffset: number;
  readonly count: number;
}

/** The restore of one topic or partition, after it was created. Call {@link send}, {@link end} and {@link finish}. */
export class RecordTransfer {
  readonly #planned: PlannedRestore;
  readonly #target: RestoreSteps;
  readonly #options: TransferOptions;
  readonly #lost = new Map<number, LostRange>();
  readonly #notes: string[];
  readonly #meter: SliceMeter;
  readonly #lineage: Lineage | undefined;
  readonly #deletions: LaterDeletions | undefined;
  #nextOffset = 0;
  #wasRestored = false;
  #restoredRecords = 0;
  #restoredBytes = 0;
  /** False once the server cannot compare ranges. */
  #isChecking = true;
  #check: RecordCheck | undefined;

  constructor(planned: PlannedRestore, target: RestoreSteps, options: TransferOptions) {
    this.#planned = planned;
    this.#target = target;
    this.#options = options;
    this.#notes = [...planned.plan.notes];
    this.#meter = new SliceMeter(planned.plan.slices);
    this.#lineage = lineageOf(planned.plan.state);
    if (options.undoesDeletions) return;
    const noteDoubt = (why: string) => {
      const note = `may have records of keys that were deleted later, because ${why}`;
      if (!this.#notes.includes(note)) this.#notes.push(note);
    };
    const noteDamage = ({ metadata }: ProglogError) => noteDoubt(`"${metadata["key"]}" is corrupt`);
    const { untilUs, mayBeInexact, deletionLimits } = options;
    const openSuccessors = async () =>
      (await options.openSuccessors?.(planned.archive.topicId)) ?? [];
    const search = {
      ...planned,
      untilUs,
      openSuccessors,
      onDamage: mayBeInexact ? noteDamage : undefined,
      onMissed: () => noteDoubt("compaction removed tombstones before a backup read them"),
    };
    const read = (from: number, to: number) => this.#readPlanned(from, to);
    this.#deletions = new LaterDeletions(search, read, deletionLimits);
  }

  /**
   * Sends the records that the target does not have yet, and compares all of them. The topic stays unavailable.
   * @throws RESTORE_MISMATCH; ARCHIVE_DAMAGED; what store and target throw
   */
  async send(): Promise<void> {
    const { name, plan } = this.#planned;
    const { source, startOffset, endOffset } = plan;
    // Says where the topic begins, and asks how far an earlier attempt has come.
    const { nextOffset, isDone } = await this.#target.restore(source, emptyBlock(startOffset));
    this.#nextOffset = nextOffset;
    this.#wasRestored = isDone;
    if (isDone) return this.#report("verified", endOffset);
    if (nextOffset > endOffset) throw this.#wrongEnd();
    const nothing = { firstOffset: nextOffset, endOffset: nextOffset, checksum: 0 };
    const begun = await this.#compare({ ...nothing, ignored: EMPTY_BYTES });
    const storedStart = begun?.startOffset ?? startOffset;
    if (storedStart > startOffset)
      throw mismatch(name, `it begins at offset ${storedStart} instead of ${startOffset}`);
    await this.#deletions?.load();
    const expected = new ExpectedRecords(startOffset, nextOffset);
    for await (const sliced of this.#read(startOffset, nextOffset)) {
      expected.add(sliced);
      await this.#compareAll(expected.take());
      this.#report("resumed", sliced.end, expected.total.count, nextOffset);
    }
    this.#report("restored", nextOffset, 0);
    await this.#sendRest(expected);
    if (this.#nextOffset < endOffset) throw this.#wrongEnd();
    expected.close();
    this.#deletions?.release();
    await this.#verifyRest(expected);
    if (this.#isChecking) this.#check = { ...expected.total, removedCount: 0 };
  }

  /** Makes the topic available. */
  async end(state: ArchivedState): Promise<void> {
    const { source, startOffset, endOffset } = this.#planned.plan;
    if (this.#wasRestored) return;
    await this.#target.end(
      source,
      endOffset,
      this.#deletions?.stateAfter(state) ?? state,
      startOffset,
    );
  }

  /** Compares the available topic if {@link send} could not. @throws as {@link send} */
  async finish(): Promise<RestoredPartition> {
    const { name, plan } = this.#planned;
    if (this.#nextOffset < plan.endOffset) throw this.#wrongEnd();
    const stored = this.#check === undefined ? await this.#target.open?.() : undefined;
    if (stored !== undefined) {
      await this.#deletions?.load();
      const archived = this.#read(plan.startOffset, plan.endOffset);
      this.#check = await compareAvailable(name, stored, archived, plan.endOffset, (end, count) =>
        this.#report("compared", end, count),
      );
      this.#deletions?.release();
    }
    return this.#result();
  }

  /** @param offset the step is done up to here, and ends at `end` */
  #report(step: RestoreStep, offset: number, count?: number, end?: number): void {
    const { name } = this.#planned;
    this.#options.progress?.report(name, step, this.#meter.shareAt(offset, end), count);
  }

  #result(): RestoredPartition {
    const { name, archive, plan, newestTimeUs } = this.#planned;
    const { startOffset, savedStartOffset, flaw, isAtEnd, state } = plan;
    const isWhole = flaw === undefined && this.#lost.size === 0;
    const deletions = this.#wasRestored ? undefined : this.#deletions;
    return {
      name,
      archivedId: archive.topicId,
      newerOffsets: plan.newerOffsets,
      startOffset,
      savedStartOffset,
      flaw,
      isAtEnd,
      newestTimeUs,
      stateTimeUs: state.timeUs,
      nextOffset: this.#nextOffset,
      wasRestored: this.#wasRestored,
      restoredRecords: this.#restoredRecords,
      restoredBytes: this.#restoredBytes,
      deletedKeys: deletions?.keyCount ?? 0,
      deletedRecords: deletions?.recordCount ?? 0,
      check: this.#check,
      lost: [...this.#lost.values()].sort((left, right) => left.first - right.first),
      notes: this.#notes,
      cut: isWhole ? plan.cut : { ...plan.cut, completeUs: 0 },
    };
  }

  async *#read(from: number, to: number): AsyncGenerator<SlicedBlock, void, void> {
    for await (const sliced of this.#readPlanned(from, to))
      yield (await this.#deletions?.filter(sliced)) ?? sliced;
  }

  async *#readPlanned(from: number, to: number): AsyncGenerator<SlicedBlock, void, void> {
    const { archive, plan } = this.#planned;
    const onLost = (lost: LostRange) => {
      // A part may be read more than once, and from several offsets.
      if (!this.#lost.has(lost.end)) this.#lost.set(lost.end, lost);
    };
    const { mayBeInexact } = this.#options;
    const blocks = readJoined(archive, plan.slices, from, to, mayBeInexact ? onLost : undefined);
    for await (const archived of blocks) {
      const own = withoutForeign(archived, this.#lineage);
      yield plan.omitted ? withoutRanges(own, plan.omitted) : own;
    }
  }

  async #sendRest(expected: ExpectedRecords): Promise<void> {
    const { source, endOffset } = this.#planned.plan;
    const sent: { readonly block: SentBlock; readonly taken: Promise<RestoreProgress> }[] = [];
    /** @returns false when the oldest block was not the next one: one before it came later */
    const settleOldest = async (): Promise<boolean> => {
      const { block, taken } = elementAt(sent.splice(0, 1), 0);
      this.#nextOffset = Math.max(this.#nextOffset, (await taken).nextOffset);
      if (this.#nextOffset < block.endOffset) return false;
      this.#restoredRecords += block.count;
      this.#restoredBytes += block.bytes.length;
      this.#report("restored", this.#nextOffset, this.#restoredRecords);
      return true;
    };
    const sendFrom = async (from: number): Promise<void> => {
      for await (const sliced of joinEmpty(this.#read(from, endOffset))) {
        expected.add(sliced);
        const block = toSent(sliced);
        const taken = this.#target.restore(source, block.bytes);
        taken.catch(() => {}); // it is thrown when its turn comes
        sent.push({ block, taken });
        if (sent.length === SENT_MAX && !(await settleOldest())) return;
      }
    };
    for (let from = -1; from < this.#nextOffset && this.#nextOffset < endOffset;) {
      from = this.#nextOffset;
      await sendFrom(from);
      while (sent.length > 0) await settleOldest();
      // Another run of the same restore may have sent records that this one has not read.
      const unread = this.#isChecking ? Math.min(this.#nextOffset, endOffset) : 0;
      for await (const sliced of this.#read(expected.endOffset, unread)) expected.add(sliced);
    }
  }

  /** @returns undefined if another run has made the topic available */
  async #compare(range: SummedRange): Promise<RangeVerdict | undefined> {
    if (!this.#isChecking) return undefined;
    const verdict = await this.#target.check?.(this.#planned.plan.source, range);
    if (verdict?.isDone === false) return verdict;
    this.#isChecking = false;
    return undefined;
  }

  async #compareAll(
    ranges: ExpectedRange[],
    onEqual?: (range: ExpectedRange) => void,
  ): Promise<void> {
    await forEachOf(ranges, SENT_MAX, async (range) => {
      const verdict = await this.#compare(range);
      if (verdict === undefined) return;
      if (!verdict.isEqual || verdict.recordCount !== range.count)
        throw rangeMismatch(this.#planned.name, range, verdict.recordCount);
      onEqual?.(range);
    });
  }

  /** Compares the ranges that are left when all records have been sent. */
  async #verifyRest(expected: ExpectedRecords): Promise<void> {
    const { endOffset } = this.#planned.plan;
    const ranges = expected.take();
    let offset = ranges[0]?.firstOffset ?? endOffset;
    let count = ranges.reduce((rest, range) => rest - range.count, expected.total.count);
    if (this.#isChecking) this.#report("verified", offset, count);
    await this.#compareAll(ranges, (range) => {
      offset = Math.max(offset, range.endOffset);
      count += range.count;
      this.#report("verified", offset, count);
    });
  }

  #wrongEnd() {
    const { name, plan } = this.#planned;
    const [nextOffset, { endOffset }] = [this.#nextOffset, plan];
    if (nextOffset > endOffset)
      return mismatch(name, `it ends at offset ${nextOffset} instead of ${endOffset}`);
    const why = this.#wasRestored
      ? "which were archived after it was restored"
      : "and the archive no longer has those that would continue the interrupted restore";
    return mismatch(
      name,
      `it lacks the records at offsets ${nextOffset} to ${endOffset - 1}, ${why}`,
    );
  }
}

function toSent({ bytes, block, first, end }: SlicedBlock): SentBlock {
  const isWhole = first === block.firstOffset && end === block.endOffset;
  return {
    ...(isWhole ? { bytes, count: block.count } : sliceBlock(block, first, end)),
    endOffset: end,
  };
}
