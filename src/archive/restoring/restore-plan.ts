import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { printTime } from "../../base/units.ts";
import { splitCountOf, splitOffsetOf } from "../../topics/state/splits.ts";
import type { ExactRanges } from "../../topics/transactions/ranges.ts";
import { firstRemoved, orderOf } from "../format/compacted-ranges.ts";
import { lineageUpTo } from "../format/divisions.ts";
import { type ArchivedState, type ArchiveHead, type StoredHead, stateOf } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import { emptyBlock, type PartReader, type Slice, within } from "../format/slices.ts";
import { withLaterErasure } from "./later-erasure.ts";
import { RecordTimes } from "./record-times.ts";
import { continued, joined, type RecordView, viewOf, wholeFrom } from "./record-views.ts";
import { sourceOf } from "./restore-source.ts";
import { lineageOf, type RestoredLayout, SplitFamily } from "./split-family.ts";
import {
  AT_CUT,
  cutAt,
  cutBetween,
  describeHeld,
  type TransactionCut,
} from "./transaction-cuts.ts";

/** Which records and which state a restore gives to the new topic. */
export interface RestorePlan {
  /** Names the plan, so that two restores are not mixed. */
  readonly source: string;
  /** The life of the topic that its records are from; absent if it has none. */
  readonly life?: number;
  readonly slices: readonly Slice[];
  readonly state: ArchivedState;
  /** Where the topic began at that time. */
  readonly savedStartOffset: number;
  readonly startOffset: number;
  readonly endOffset: number;
  /** Why the result may differ from the topic at that time; undefined: it is exact. */
  readonly flaw: string | undefined;
  /** It ends with the last backup. The archive does not show whether more records had been appended by that time. */
  readonly isAtEnd: boolean;
  /** See `RestoredPartition`. */
  readonly notes: readonly string[];
  readonly cut: TransactionCut;
  /** See {@link RestorePlanner.planPartition}: it ends at the time of {@link state}. */
  readonly isEarlier?: true;
  /** The records of transactions that a consistent cut excludes. */
  readonly omitted?: ExactRanges | undefined;
  /** Set if a consistent cut excludes archived records, which are in this range. */
  readonly newerOffsets?: { readonly first: number; readonly end: number } | undefined;
}

/** A state, and the records to restore with it. */
type PlanEnd = Pick<RestorePlan, "state" | "endOffset" | "omitted">;

/** When a topic was created, relative to a time; "earlier" includes that time. */
export type Creation = "earlier" | "later" | "unknown";

interface PlannerOptions {
  /**
   * "heads" plans as if all records were removed, except those next to a gap or a reset of append times. That suffices at the
   * time of a backup, whose end is known. For compacted records it assumes the worst.
   */
  readonly depth?: "records" | "heads";
  /** The restore also needs the records of the keys that were deleted later. */
  readonly undoesDeletions?: boolean | undefined;
  /** See `SplitFamily.of`. */
  readonly layout?: RestoredLayout;
}

/** The flaw of a plan whose state `SplitFamily.fits` refuses. Even an inexact restore cannot use it. */
export const MISFIT =
  "its state of that time was saved after a split that the other states precede";

const WITHOUT_RECORDS: PartReader = {
  readPart: async ({ first, end }) => [emptyBlock(first, end)],
};

/** A creation time that is further after the topic's first backup comes from a wrong clock. */
const CLOCK_SKEW_US = 60_000_000;

/** Backups that are tried in the search for one that is exact in all partitions. */
const TRIED_BACKUPS_MAX = 4;

/** A complete backup, and the head that describes it. */
interface Backup {
  readonly head: StoredHead;
  readonly state: ArchivedState;
  readonly life: number;
  /** The time of its capture, or that of its last record if that is later. */
  readonly timeUs: number;
  /** See `orderOf`. */
  readonly lastAppendTimeUs: number | undefined;
  readonly timeResets: readonly number[];
}

/** The backups next to a time, as far as their heads are still there. */
interface Neighbours {
  /** The life of the topic that is restored. */
  readonly life: number;
  /** The last one up to that time, which may be of an earlier life. */
  readonly before: Backup | undefined;
  /** The first later one of that life. */
  readonly after: Backup | undefined;
  /** Set if a head between the two is damaged. */
  readonly damage?: ProglogError | undefined;
}

/**
 * Finds the records that a topic had at a time, and proves that the archive has all of them.
 *
 * A topic is restored exactly when the result has every record from the topic's first offset at the last backup by then
 * to the last one that was appended by then, except for records that other restored ones supersede, and those of erased keys.
 * That is impossible when retention, a trim or compaction removed such records before a backup read them, or when they have expired
 * in the archive.
 *
 * The end is found by the append times of the records alone. The time of a head only selects the state: a record that is
 * not in a head may have an earlier time than the head, because it was in flight, or because a clock was ahead.
 *
 * The backups of a parent from before a split count as the earliest ones of each child.
 */
export class RestorePlanner {
  readonly archive: PartitionArchive;
  /** Undefined unless the topic has split. */
  readonly family: SplitFamily | undefined;
  readonly #head: ArchiveHead;
  readonly #newest: Backup;
  readonly #options: PlannerOptions;
  /** That of the head of {@link #newest}, or of a later damaged one. */
  #lastSequence: number;
  #ancestor: Promise<RestorePlanner | undefined> | undefined;
  readonly #times: RecordTimes;
  /** Reads the records that show whether, and to when, append times were set back. */
  readonly #resetTimes: RecordTimes;
  /** By offset: the first time from there on, or infinity. */
  readonly #timesAfterTrims = new Map<number, number>();

  private constructor(
    archive: PartitionArchive,
    head: ArchiveHead,
    newest: Backup,
    options: PlannerOptions,
  ) {
    const { depth = "records", layout } = options;
    this.archive = archive;
    this.family = SplitFamily.of(archive, layout);
    this.#lastSequence = archive.heads.sequence;
    this.#head = head;
    this.#newest = newest;
    this.#options = options;
    this.#resetTimes = new RecordTimes(archive);
    this.#times = depth === "records" ? this.#resetTimes : new RecordTimes(WITHOUT_RECORDS);
  }

  /** @returns undefined when the topic's first backup is incomplete */
  static of(archive: PartitionArchive, options: PlannerOptions = {}): RestorePlanner | undefined {
    const { head, heads } = archive;
    const newest = heads.newest && backupOf(heads.newest);
    return head && newest && new RestorePlanner(archive, head, newest, options);
  }

  /** Plans with the backups that the nearest ancestor of a partition has from before the split. Undefined if none has any. */
  static async ofAncestor(
    family: SplitFamily | undefined,
    options: PlannerOptions,
  ): Promise<RestorePlanner | undefined> {
    for (let parent = family?.parent; parent !== undefined; parent = parent.parent) {
      const [layout, archive] = [parent, await parent.open()];
      const whole = RestorePlanner.of(archive, { ...options, layout });
      if (whole === undefined) continue;
      const sequences = await whole.#sequences();
      const { before, later } = await whole.#bisect(sequences, ({ state }) => layout.fits(state));
      if (before === undefined) continue;
      const planner = new RestorePlanner(archive, whole.#head, before, whole.#options);
      planner.#lastSequence = elementAt(sequences, later - 1);
      return planner;
    }
    return undefined;
  }

  get topic(): Pick<ArchiveHead, "topicId" | "name" | "state" | "generations"> {
    const generations = this.family?.generations;
    return { ...this.#head, state: this.#newest.state, ...(generations && { generations }) };
  }

  /** Whether a restore to that time needs more than this number of partitions, because of this one's records or state. */
  async isSplitAt(untilUs: number, partitionCount: number): Promise<boolean> {
    const { before, after } = await this.#neighbours(untilUs);
    const isRestored = (this.family?.partition ?? 0) < partitionCount;
    const { state } = before ?? (isRestored ? after : undefined) ?? {};
    if (splitCountOf(lineageOf(state)) > partitionCount) return true;
    const { life, state: newest } = this.#newest;
    const from = this.#offsetOfSplitAbove(partitionCount);
    const slices = this.#presentSlices(life);
    return (await this.#resetTimes.firstTime(slices, from, newest.nextOffset)) <= untilUs;
  }

  /** Infinite if the partition has not split beyond this number of partitions. */
  #offsetOfSplitAbove(partitionCount: number): number {
    const split = lineageOf(this.#head.state)?.splits.find(({ count }) => count > partitionCount);
    return split?.offset ?? Number.POSITIVE_INFINITY;
  }

  /** Below this offset, the restored partition has gaps for the records of other partitions. */
  get #splitOffset(): number {
    const count = this.family?.partitionCount ?? Number.POSITIVE_INFINITY;
    return splitOffsetOf(lineageUpTo(lineageOf(this.#head.state), count));
  }

  #findAncestor(): Promise<RestorePlanner | undefined> {
    this.#ancestor ??= RestorePlanner.ofAncestor(this.family, this.#options);
    return this.#ancestor;
  }

  /** When the last backup was captured. The archive knows nothing of later times. */
  get newestUs(): number {
    return this.#newest.state.timeUs;
  }

  /**
   * An exact plan if there is one, otherwise the nearest one, with its flaw.
   * @param untilUs undefined: the last backup
   * @param passesDamage returns a plan although it needs a damaged head or part
   * @throws ARCHIVE_DAMAGED, and what the store throws, as all methods
   */
  async plan(untilUs: number | undefined, passesDamage = false): Promise<RestorePlan> {
    return await this.#withState(await this.#planRecords(untilUs, passesDamage, false), untilUs);
  }

  /** As {@link plan}, for an end that a consistent cut has chosen. `untilUs` only names the plan. */
  async planTo(
    end: PlanEnd,
    untilUs: number | undefined,
    passesDamage: boolean,
  ): Promise<RestorePlan> {
    const { startOffset: first, timeUs } = end.state;
    const { endOffset, omitted } = end;
    const neighbours = await this.#neighbours(timeUs);
    const { sizes } = (neighbours.after ?? this.#newest).state;
    const savedStartOffset = Math.min(first, endOffset);
    const newer = {
      first: Math.min(endOffset, omitted?.nextFrom(0) ?? endOffset),
      end: this.#newest.state.nextOffset,
    };
    const planWith = async (view: RecordView): Promise<RestorePlan> => {
      const { slices, marksBefore } = view;
      const startOffset = Math.max(savedStartOffset, wholeFrom(slices, endOffset));
      const flaw =
        startOffset > savedStartOffset
          ? `the archive lacks the records before offset ${startOffset}, and the topic may have begun at offset ${savedStartOffset}`
          : ((await this.#findCompacted(view, startOffset, endOffset, newer.first)) ??
            (await this.#findReplaced(view, end)) ??
            (this.family?.fits(end.state) === false ? MISFIT : undefined));
      return {
        ...end,
        state: { ...(sizes && { sizes }), ...end.state },
        source: sourceOf(this.#head, marksBefore, neighbours.life, untilUs, flaw),
        life: neighbours.life,
        slices,
        savedStartOffset,
        startOffset,
        flaw,
        isAtEnd: false,
        notes: [],
        cut: AT_CUT,
        newerOffsets: newer.first < newer.end ? newer : undefined,
      };
    };
    const plan = await this.#bestPlan(neighbours, planWith, untilUs, passesDamage);
    return await this.#withState(plan, untilUs);
  }

  /** The lowest offset at which the topic may have begun, at a time before all of its remaining backups. */
  startOffsetMin(untilUs = Number.POSITIVE_INFINITY): number {
    const { origin } = this.#head;
    return origin !== undefined && origin.timeUs <= untilUs ? origin.startOffset : 0;
  }

  /** The states of the last early backup and of the first other one. All early backups must precede the others. */
  async findBackups(
    isEarly: (state: ArchivedState) => boolean,
  ): Promise<Record<"before" | "after", ArchivedState | undefined>> {
    if (isEarly(this.#newest.state)) return { before: this.#newest.state, after: undefined };
    const { before, after } = await this.#bisect(await this.#sequences(), ({ state }) =>
      isEarly(state),
    );
    const inherited = before ? undefined : await (await this.#findAncestor())?.findBackups(isEarly);
    return { before: before?.state ?? inherited?.before, after: (after ?? this.#newest).state };
  }

  /** With `--sync none`, a topic can lose records between a cut and their upload, and get others at their offsets. */
  async #findReplaced(
    { slices }: RecordView,
    { state, endOffset }: PlanEnd,
  ): Promise<string | undefined> {
    const { lastAppendTimeUs, timeResets } = orderOf(state.bytes, state.nextOffset);
    const end = Math.min(endOffset, state.nextOffset);
    if (!lastAppendTimeUs || timeResets.length > 0 || end <= state.startOffset) return undefined;
    const { timeUs = 0 } = (await this.#times.firstRecord(slices, end - 1, end)) ?? {};
    return timeUs > lastAppendTimeUs
      ? "the topic lost its newest records before they were archived"
      : undefined;
  }

  /** Completes the state of a plan, and adds the erasures that may have happened by that time. */
  async #withState(records: RestorePlan, untilUs = Number.POSITIVE_INFINITY): Promise<RestorePlan> {
    const plan = await this.#withWholeState(records);
    const { bytes, nextOffset } = this.#newest.state;
    if (orderOf(bytes, nextOffset).keyErasure.endOffset === 0) return plan;
    const { life, before, after } = await this.#neighbours(untilUs);
    const own = before?.life === life ? before : undefined;
    const later = own?.timeUs === untilUs ? own : (after ?? own);
    if (later === undefined) return plan;
    return { ...plan, state: withLaterErasure(plan.state, later.state, plan.endOffset) };
  }

  /** If the objects of a large state are damaged, the records can still be restored with its outline. */
  async #withWholeState(plan: RestorePlan): Promise<RestorePlan> {
    try {
      const { states } = await this.#archiveOf(plan.state);
      return { ...plan, state: await states.load(plan.state) };
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      const lost = `its consumer groups, producers and fencing tokens are lost, because "${error.metadata["key"]}" is corrupt`;
      if (plan.flaw !== undefined) return { ...plan, flaw: `${plan.flaw}, and ${lost}` };
      return { ...plan, source: `${plan.source}?`, flaw: lost };
    }
  }

  /** The archive that has the objects of a state: that of an ancestor if the partition did not exist yet. */
  async #archiveOf(state: ArchivedState): Promise<PartitionArchive> {
    const { family, archive } = this;
    if (family?.parent === undefined) return archive;
    const first = elementAt(family.generations, 0).partitionCount;
    const partition = family.partition % Math.max(first, splitCountOf(lineageOf(state)));
    return partition === family.partition ? archive : await family.open(partition);
  }

  /** @param isSnapshot ends with the backup at that time, also if records were in flight at its capture */
  async #planRecords(
    untilUs: number | undefined,
    passesDamage: boolean,
    isSnapshot: boolean,
  ): Promise<RestorePlan> {
    const neighbours = await this.#neighbours(untilUs ?? Number.POSITIVE_INFINITY);
    const planWith = (view: RecordView) => this.#planWith(view, neighbours, untilUs, isSnapshot);
    return await this.#bestPlan(neighbours, planWith, untilUs, passesDamage);
  }

  /** Tries the views until one gives an exact plan. */
  async #bestPlan(
    neighbours: Neighbours,
    planWith: (view: RecordView) => Promise<RestorePlan>,
    untilUs: number | undefined,
    passesDamage: boolean,
  ): Promise<RestorePlan> {
    let nearest: RestorePlan | undefined;
    let damage: ProglogError | undefined;
    for (const load of this.#views(neighbours)) {
      try {
        const own = await load();
        if (own === undefined) continue;
        const { family } = this;
        const view = family
          ? await joined(own, family, this.#offsetOfSplitAbove(family.partitionCount))
          : own;
        this.#times.lost = [];
        const plan = await planWith(this.#withoutErasures(view, neighbours));
        if (nearest === undefined || offsetsOf(plan) > offsetsOf(nearest)) nearest = plan;
        const { slices, startOffset, endOffset, flaw } = plan;
        const lost = this.#times.lost.find(
          ({ first, end }) => flaw !== undefined || (first < endOffset && end > startOffset),
        );
        if (lost !== undefined) throw lost.damage;
        if (flaw !== undefined) continue;
        await this.archive.checkParts(
          within(slices, startOffset, endOffset).map(({ part }) => part),
        );
        return plan;
      } catch (error) {
        if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
        damage ??= error;
      }
    }
    if (nearest === undefined) throw damage;
    if (passesDamage) return nearest;
    if (this.#needsDamagedHead(nearest.isAtEnd, untilUs)) throw await this.#headRefusal();
    if (damage !== undefined) throw damage;
    return nearest;
  }

  /** A restore omits the records of erased keys anyway, so it does not matter if they were erased before a backup read them. */
  #withoutErasures(view: RecordView, { life, before }: Neighbours): RecordView {
    const { bytes, nextOffset } = this.#head.state ?? this.#newest.state;
    const orders = [orderOf(bytes, nextOffset), ...(view.heirOrders ?? [])];
    const hasErased = orders.some(({ keyErasure }) => keyErasure.endOffset > 0);
    if (this.#options.undoesDeletions || !hasErased || life !== this.#newest.life) return view;
    if ((before?.state.startOffset ?? 0) < (view.uncomparedEnd ?? 0)) return view;
    const erasedFrom = Math.max(
      ...orders.flatMap(({ compactedTo, inherited }) => [compactedTo, inherited?.end ?? 0]),
    );
    const compacted = view.compacted
      .filter(([first]) => first < erasedFrom)
      .map(([first, end]) => [first, end < Infinity ? Math.min(end, erasedFrom) : end] as const);
    return { ...view, compacted, erasedFrom };
  }

  /** Whether the newest head is damaged, and may have had more records of that time than the last intact one. */
  #needsDamagedHead(isAtEnd: boolean, untilUs: number | undefined): boolean {
    return this.archive.damage !== undefined && isAtEnd && untilUs !== this.newestUs;
  }

  async #headRefusal(): Promise<ProglogError> {
    const { metadata = {} } = (await headDamageOf(this.archive)) ?? {};
    const earlierTime = printTime(this.newestUs);
    const message = `${this.archive.damage}. The last intact backup of topic "${this.#head.name}" is from ${earlierTime}`;
    return new ProglogError("ARCHIVE_DAMAGED", message, { metadata: { ...metadata, earlierTime } });
  }

  /**
   * As {@link plan}, for a partition. A backup saves the last partition after all others, so the time of its snapshot stands
   * for the whole backup. If this partition is not exact at such a time, the plan is that of its own, earlier snapshot.
   * Otherwise no backup of a compacted topic but the newest could be restored.
   */
  async planPartition(
    untilUs: number | undefined,
    last: RestorePlanner,
    passesDamage = false,
  ): Promise<RestorePlan> {
    const plan = await this.plan(untilUs, passesDamage);
    if (plan.flaw === undefined || untilUs === undefined) return plan;
    if ((await last.#neighbours(untilUs)).before?.state.timeUs !== untilUs) return plan;
    const { before } = await this.#neighbours(untilUs);
    const earlier =
      before &&
      (await this.#withWholeState(await this.#planRecords(before.timeUs, passesDamage, true)));
    return earlier === undefined || earlier.flaw !== undefined
      ? plan
      : { ...earlier, isEarlier: true };
  }

  /**
   * The error for a plan with a flaw. It names the nearest backups that can be restored exactly.
   * @param siblings all partitions that are restored, in order, if this is one of them
   */
  async refusal(
    flaw: string,
    untilUs: number | undefined,
    siblings: readonly RestorePlanner[] = [],
  ): Promise<ProglogError> {
    const { name: topic } = this.#head;
    const atUs = untilUs ?? this.newestUs;
    const earlierUs = await this.#nearestExactWith(siblings, atUs, -1);
    const laterUs = await this.#nearestExactWith(siblings, atUs, 1);
    const [earlierTime, laterTime] = [earlierUs, laterUs].map((timeUs) => {
      return timeUs === undefined ? undefined : printTime(timeUs);
    });
    const times = [earlierTime, laterTime].filter((time) => time !== undefined);
    const offer =
      times.length === 0
        ? "No backup in the archive can be restored exactly"
        : `It can be restored exactly as it was at ${times.join(" or ")}`;
    return new ProglogError(
      "ARCHIVE_INEXACT",
      `Cannot restore topic "${topic}" as it was at ${printTime(atUs)}: ${flaw}. ${offer}`,
      { metadata: { topic, earlierTime, laterTime } },
    );
  }

  /** Whether the topic had been created at that time. */
  async creationAt(timeUs: number): Promise<Creation> {
    const { createTimeUs, origin } = this.#head;
    if (createTimeUs !== undefined && createTimeUs <= timeUs) return "earlier";
    // Backups and records count even against the creation time, which is by the clock of another server.
    const { before, after } = await this.#neighbours(timeUs);
    const { bytes, startOffset, nextOffset, timeUs: savedUs } = (after ?? this.#newest).state;
    const firstSavedUs = origin?.timeUs ?? savedUs;
    if (before !== undefined || firstSavedUs <= timeUs) return "earlier";
    if (!orderOf(bytes, nextOffset).isRestored) {
      const { slices } = viewOf(this.#head, nextOffset);
      if ((await this.#times.firstTime(slices, startOffset, nextOffset)) <= timeUs)
        return "earlier";
    }
    const isCredible = createTimeUs !== undefined && createTimeUs <= firstSavedUs + CLOCK_SKEW_US;
    return isCredible ? "later" : "unknown";
  }

  /** How many topics the cluster had created at the first backup from that time on; undefined when there is none. */
  async topicsMadeMax(timeUs: number): Promise<number | undefined> {
    return (await this.#neighbours(timeUs - 1)).after?.state.topicsMade;
  }

  /** As {@link #nearestExact}, for a backup of the last partition at which the siblings are exact too. */
  async #nearestExactWith(
    siblings: readonly RestorePlanner[],
    atUs: number,
    direction: -1 | 1,
  ): Promise<number | undefined> {
    const last = siblings.at(-1) ?? this;
    let fromUs = atUs;
    for (let tried = 0; tried < TRIED_BACKUPS_MAX; tried += 1) {
      const timeUs = await last.#nearestExact(fromUs, direction);
      if (timeUs === undefined) return undefined;
      let isExact = true;
      for (const sibling of siblings) isExact &&= await sibling.#isExact(timeUs, last);
      if (isExact) return timeUs;
      fromUs = direction < 0 ? timeUs - 1 : timeUs;
    }
    return undefined;
  }

  /** The time of the nearest backup in that direction that can be restored exactly. */
  async #nearestExact(atUs: number, direction: -1 | 1): Promise<number | undefined> {
    const sequences = await this.#sequences();
    const { later } = await this.#bisect(sequences, ({ timeUs }) => timeUs <= atUs);
    const found = direction < 0 ? sequences.slice(0, later).reverse() : sequences.slice(later);
    // Every step doubles the distance: each attempt may have to read parts.
    for (let at = 0; at < found.length; at = 2 * at + 1) {
      const timeUs = (await this.#find(elementAt(found, at))).head?.state?.timeUs;
      if (timeUs !== undefined && (await this.#isExact(timeUs))) return timeUs;
    }
    const isLeft = direction > 0 && this.newestUs > atUs;
    return isLeft && (await this.#isExact(this.newestUs)) ? this.newestUs : undefined;
  }

  async #isExact(untilUs: number, last?: RestorePlanner): Promise<boolean> {
    try {
      const plan = last === undefined ? this.plan(untilUs) : this.planPartition(untilUs, last);
      return (await plan).flaw === undefined;
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      return false;
    }
  }

  async #neighbours(untilUs: number): Promise<Neighbours> {
    const newest = this.#newest;
    if (newest.timeUs <= untilUs) {
      return { life: newest.life, before: newest, after: undefined };
    }
    const { life = 0 } = this.#head.earlier.find(({ timeUs }) => untilUs <= timeUs) ?? newest;
    const { before, after, damage } = await this.#bisect(await this.#sequences(), (backup) => {
      return backup.life < life || (backup.life === life && backup.timeUs <= untilUs);
    });
    return {
      life,
      before: before ?? (await this.#inheritedBackup(untilUs)),
      damage,
      after: [after, newest].find((backup) => backup?.life === life),
    };
  }

  /** The last backup of an ancestor by that time. */
  async #inheritedBackup(untilUs: number): Promise<Backup | undefined> {
    const ancestor = await this.#findAncestor();
    const { before } = ancestor === undefined ? {} : await ancestor.#neighbours(untilUs);
    return before && { ...before, life: 0 };
  }

  /** Without the heads that were written since the archive was opened: their records are unknown here. */
  async #sequences(): Promise<number[]> {
    return (await this.archive.heads.sequences()).filter((one) => one <= this.#lastSequence);
  }

  async #find(sequence: number): Promise<{ head?: StoredHead | undefined; damage?: ProglogError }> {
    try {
      return { head: await this.archive.heads.find(sequence) };
    } catch (damage) {
      if (!hasReason(damage, "ARCHIVE_DAMAGED")) throw damage;
      return { damage };
    }
  }

  /**
   * Finds the last early backup and the first other one, which is at the index `later`.
   * @param sequences those of heads that are damaged, or were deleted meanwhile, are removed from it
   */
  async #bisect(sequences: number[], isEarly: (backup: Backup) => boolean) {
    let before: Backup | undefined;
    let after: Backup | undefined;
    const damaged = new Map<number, ProglogError>();
    let [low, high] = [0, sequences.length];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const sequence = elementAt(sequences, middle);
      const { head, damage } = await this.#find(sequence);
      if (damage !== undefined) damaged.set(sequence, damage);
      const backup = head && backupOf(head);
      if (head === undefined) {
        sequences.splice(middle, 1);
        high -= 1;
      } else if (backup === undefined || isEarly(backup)) {
        before = backup ?? before;
        low = middle + 1;
      } else {
        after = backup;
        high = middle;
      }
    }
    const [from = 0, to = 0] = [sequences[low - 1], sequences[low]];
    const [, damage] = [...damaged].find(([sequence]) => from < sequence && sequence < to) ?? [];
    return { before, after, damage, later: low };
  }

  /** The views that may have the records of that time, the most promising one first. */
  #views({ life, before, after }: Neighbours): (() => Promise<RecordView | undefined>)[] {
    const archive = this.archive;
    const head = this.#head;
    const present = async () => viewOf(head, this.#newest.state.nextOffset);
    const replaced = head.earlier
      .filter((records) => (records.life ?? 0) === life)
      .filter(({ timeUs }) => timeUs >= (before?.state.timeUs ?? 0))
      .map((records) => async () => {
        const { nextOffset } = records;
        return viewOf(await archive.partsOf(records, () => nextOffset), nextOffset);
      });
    const generations = head.life === life ? [...replaced, present] : replaced;
    const views = generations.map((load, at) => async () => {
      if (load === present) return await load();
      return continued(await load(), await generations[at + 1]?.());
    });
    // Nothing but a trim can be missing from records that were neither compacted nor divided.
    const isWhole = head.compacted.length === 0 && head.divisions === undefined;
    if (head.life === life && isWhole) views.unshift(...views.splice(-1));
    if (before === this.#newest && this.#lastSequence === archive.heads.sequence) return views;
    // Release 0.2.0 did not keep replaced records, but the parts that older heads list may still be there.
    const ofHeads = [[after], [before, after]].map(([older, newer]) => async () => {
      if (older?.life !== life) return undefined;
      try {
        const view = continued(await this.#viewAt(older), newer && (await this.#viewAt(newer)));
        await archive.checkParts(view.slices.map(({ part }) => part));
        return view;
      } catch (error) {
        if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
        return undefined;
      }
    });
    return [...views, ...ofHeads];
  }

  async #viewAt({ head, state }: Backup): Promise<RecordView> {
    return viewOf(await this.archive.recordsOf(head), state.nextOffset);
  }

  async #planWith(
    view: RecordView,
    neighbours: Neighbours,
    untilUs: number | undefined,
    isSnapshot: boolean,
  ): Promise<RestorePlan> {
    const { life, before, after, damage } = neighbours;
    const known = before?.life === life ? before.state : undefined;
    const { state } = (known === undefined ? (after ?? before) : before) ?? this.#newest;
    const firstOffset = before?.state.startOffset ?? this.startOffsetMin(untilUs);
    const resets = untilUs === undefined ? [] : await this.#resetsOf(neighbours);
    /** @param last the backup after which the plan knows no records */
    const planUpTo = async (
      endOffset: number,
      last: ArchivedState | undefined,
      doubt?: string,
    ): Promise<RestorePlan> => {
      const held = last && describeHeld(last, untilUs);
      const lacking = untilUs === undefined ? undefined : held && `the archive lacks ${held}`;
      const savedStartOffset = Math.min(firstOffset, endOffset);
      const startOffset = Math.max(savedStartOffset, wholeFrom(view.slices, endOffset));
      const isAtEnd = life === this.#newest.life && endOffset === this.#newest.state.nextOffset;
      const lostHead = this.#needsDamagedHead(isAtEnd, untilUs)
        ? `its newest backup is damaged, so it has the records of the one at ${printTime(this.newestUs)}`
        : undefined;
      const flaw =
        startOffset > savedStartOffset
          ? `the archive lacks the records before offset ${startOffset}, and the topic may have begun at offset ${savedStartOffset}`
          : (doubt ??
            (await this.#findCompacted(view, startOffset, endOffset)) ??
            lostHead ??
            lacking);
      const source = sourceOf(this.#head, view.marksBefore, life, untilUs, flaw);
      const { slices } = view;
      const notes = await this.#times.findLateRecords(
        slices,
        resets,
        startOffset,
        endOffset,
        untilUs,
      );
      if (damage !== undefined) {
        notes.push(
          `has its first offset, settings and consumer groups as of ${printTime(state.timeUs)}, because a backup near that time is damaged: ${damage.metadata["key"]}`,
        );
      }
      if (held !== undefined && untilUs === undefined) notes.push(`lacks ${held}`);
      const isBetween = untilUs !== undefined && after !== undefined;
      const cut = isBetween ? cutBetween(known, after.state, untilUs, endOffset) : cutAt(state);
      return {
        source,
        life,
        slices,
        state,
        savedStartOffset,
        startOffset,
        endOffset,
        flaw,
        isAtEnd,
        notes,
        cut,
      };
    };
    if (untilUs === undefined || before === this.#newest)
      return await planUpTo(state.nextOffset, state);
    const { endOffset, doubt } = await this.#findEnd(view, neighbours, resets, untilUs);
    const last = [this.#newest, after, before].find(
      (one) => one?.life === life && one.state.nextOffset === this.#endOfLife(life),
    );
    const plan = await planUpTo(
      endOffset,
      last?.state,
      this.#findLostEnd(neighbours, untilUs) ?? doubt,
    );
    // At the very time of a backup its end is known, whatever happened to the records after it, unless the archive shows
    // that one of those is of that time too.
    const isBackup = plan.flaw !== undefined && known?.timeUs === untilUs;
    const endsThere =
      isBackup &&
      (isSnapshot || endOffset <= (known.transactions?.logEndOffset ?? known.nextOffset));
    return endsThere ? await planUpTo(known.nextOffset, known) : plan;
  }

  /** The offsets at which append times were set back, rising, as far as the backups from `before` on know them. */
  async #resetsOf({ life, before, after }: Neighbours): Promise<number[]> {
    const newest = this.#newest;
    const backups = [before, after, newest].flatMap((one) => (one?.life === life ? [one] : []));
    const forgotten: number[] = [];
    // A state forgets the resets before its first offset, so each next backup must begin where the previous one ends.
    for (let known = after; known !== undefined;) {
      const previous = known;
      const { nextOffset } = previous.state;
      if (newest.life === life && newest.state.startOffset < nextOffset) break;
      const found = await this.#bisect(await this.#sequences(), (one) => {
        const isTouching = one.state.startOffset < nextOffset || one.state.nextOffset <= nextOffset;
        return one.life < life || (one.life === life && isTouching);
      });
      known = [found.before, found.after].find(
        (one) => one?.life === life && one.state.nextOffset > nextOffset,
      );
      if (known === undefined) break;
      backups.push(known);
      if (await this.#hasForgottenReset(previous, known)) forgotten.push(nextOffset);
    }
    const resets = new Set([...forgotten, ...backups.flatMap(({ timeResets }) => timeResets)]);
    return [...resets].sort((left, right) => left - right);
  }

  /** Whether times fall between two backups, although a trim has removed that reset from the state of the second. */
  async #hasForgottenReset(previous: Backup, next: Backup): Promise<boolean> {
    const { nextOffset } = previous.state;
    if (next.state.startOffset < nextOffset) return false;
    let firstUs = this.#timesAfterTrims.get(nextOffset);
    if (firstUs === undefined) {
      const slices = this.#presentSlices(next.life);
      firstUs = await this.#resetTimes.firstTime(slices, nextOffset, this.#endOfLife(next.life));
      this.#timesAfterTrims.set(nextOffset, firstUs);
    }
    const laterUs = Math.min(firstUs, next.lastAppendTimeUs ?? firstUs);
    return laterUs < (previous.lastAppendTimeUs ?? 0);
  }

  /** Between the last backup of one life and the first one of the next, the topic may have had the records of either. */
  #findLostEnd({ life, before }: Neighbours, untilUs: number): string | undefined {
    if (life === 0 || before?.life === life) return undefined;
    const { replacedUs = Number.POSITIVE_INFINITY } =
      this.#head.earlier.findLast((records) => (records.life ?? 0) < life) ?? {};
    if (replacedUs <= untilUs) return undefined;
    return "the topic lost its newest records shortly before or after that time";
  }

  /** The offset after the last record that was appended by then, and why there may have been more. */
  async #findEnd(
    view: RecordView,
    { life, before, after }: Neighbours,
    resets: readonly number[],
    untilUs: number,
  ) {
    const { slices } = view;
    const lifeEnd = this.#endOfLife(life);
    const { lastAppendTimeUs } = after ?? {};
    const afterEnd = after?.state.nextOffset ?? lifeEnd;
    // The records of a backup precede its last one, even if a clock that was ahead gave them later times.
    let from = before?.life === life ? before.state.nextOffset : 0;
    if (lastAppendTimeUs !== undefined && lastAppendTimeUs <= untilUs) from = afterEnd;
    // Likewise, the records before a reset precede those that follow it.
    let unknownReset: number | undefined;
    for (const reset of resets.filter((offset) => offset >= from && offset < lifeEnd).reverse()) {
      const first =
        (await this.#resetTimes.firstRecord(slices, reset, lifeEnd)) ??
        (await this.#resetTimes.firstRecord(this.#presentSlices(life), reset, lifeEnd));
      if (first !== undefined && first.timeUs <= untilUs) {
        from = reset;
        break;
      }
      if (first === undefined || this.#mayLack(view, reset, first.offset)) unknownReset ??= reset;
    }
    const isBounded = from < afterEnd && (lastAppendTimeUs ?? 0) > untilUs;
    const nextReset = resets.find((reset) => reset > from) ?? lifeEnd;
    const nextSplit = this.#offsetOfSplitAbove(this.family?.partitionCount ?? Infinity);
    const limit = Math.min(isBounded ? afterEnd : lifeEnd, nextReset, nextSplit);
    const { endOffset, lateOffset } = await this.#times.findEnd(slices, from, limit, untilUs);
    const unknown = this.#mayLack(view, endOffset, lateOffset)
      ? `at offsets ${endOffset} to ${lateOffset - 1}`
      : unknownReset !== undefined &&
        `from offset ${unknownReset} on, where append times were set back,`;
    // All heirs of a partition end at the same offset, so that none reuses the offsets of another's records.
    const sharedEnd = Math.max(endOffset, Math.min(lateOffset, this.#splitOffset));
    if (!unknown) return { endOffset: sharedEnd, doubt: undefined };
    const doubt = `the records ${unknown} may have been appended by then, but are not in the archive`;
    return { endOffset, doubt };
  }

  /** Whether a range without archived records may have had any that are needed. If a backup read it uncompacted, they were aborted, erased or foreign. */
  #mayLack(
    { slices, compacted, erasedFrom = Infinity }: RecordView,
    from: number,
    to: number,
  ): boolean {
    if (from >= to) return false;
    const isExplained =
      this.#newest.state.transactions !== undefined ||
      from >= erasedFrom ||
      to <= this.#splitOffset;
    if (!isExplained || wholeFrom(slices, to) > from) return true;
    const lost = this.#times.lost.map(({ first, end }) => [first, end] as const);
    return [...compacted, ...lost].some(([first, end]) => first < to && end > from);
  }

  /** The next offset of the last backup of a life. */
  #endOfLife(life: number): number {
    if (life === this.#newest.life) return this.#newest.state.nextOffset;
    const replaced = this.#head.earlier.filter((records) => (records.life ?? 0) === life);
    return Math.max(0, ...replaced.map(({ nextOffset }) => nextOffset));
  }

  #presentSlices(life: number): readonly Slice[] {
    return this.#head.life === life ? viewOf(this.#head, this.#endOfLife(life)).slices : [];
  }

  /** Looks for a removed record that an excluded record, from `firstExcluded` on, may have superseded. */
  async #findCompacted(
    view: RecordView,
    startOffset: number,
    endOffset: number,
    firstExcluded = endOffset,
  ) {
    for (const [rangeFirst, rangeEnd] of view.compacted) {
      if (firstExcluded >= rangeEnd) continue;
      const from = Math.max(rangeFirst, startOffset);
      const blocks = this.#times.read(view.slices, from, endOffset);
      for await (const { block, first, end } of blocks) {
        const offset = firstRemoved(block, first);
        if (offset >= end) continue;
        const { bytes, nextOffset } = this.#newest.state;
        const hasErased = orderOf(bytes, nextOffset).keyErasure.endOffset > 0;
        return `the archive lacks records that ${hasErased ? "were erased or compacted" : "compaction removed"} and that the topic may still have had at that time, such as the one at offset ${offset}`;
      }
    }
    return undefined;
  }
}

/** The error for the newest head of an archive that was opened with an older one. */
export async function headDamageOf({
  damage,
  heads,
}: PartitionArchive): Promise<ProglogError | undefined> {
  try {
    if (damage !== undefined) await heads.at(heads.sequence);
    return undefined;
  } catch (error) {
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    return error;
  }
}

function backupOf(head: StoredHead): Backup | undefined {
  const state = stateOf(head);
  if (state === undefined) return undefined;
  const { lastAppendTimeUs, timeResets } = orderOf(state.bytes, state.nextOffset);
  const timeUs = Math.max(state.timeUs, lastAppendTimeUs ?? 0);
  return { head, state, life: head.life ?? 0, timeUs, lastAppendTimeUs, timeResets };
}

function offsetsOf({ startOffset, endOffset }: RestorePlan): number {
  return endOffset - startOffset;
}
