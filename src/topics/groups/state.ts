import { type EffectiveGroupSettings, hasLongRatePeriod } from "../definitions/settings.ts";
import type { Outcomes } from "./activity.ts";
import type { CancelRequests } from "./cancel-requests.ts";
import type { DeliverCommand, SettleCommand } from "./commands.ts";
import type { PackedBytes, PackedLetters } from "./dead-letters/packed-letters.ts";
import { packLetters, unpackLetters } from "./dead-letters/packing.ts";
import type { Handover, JobOutcome } from "./handover.ts";
import type { JobLedger } from "./jobs/ledger.ts";
import type { LaneView } from "./lanes.ts";
import type { Members } from "./members.ts";
import { DEAD_LETTER, IN_FLIGHT, type OpenRecord, WAITING } from "./open-record.ts";
import type { PassedTally } from "./passed-tally.ts";
import type { RetryTimers } from "./retry-timers.ts";
import { type GroupCounters, GroupData } from "./state/data.ts";
import {
  type Delivered,
  deliver,
  deliveredOf,
  type HeldRecords,
  heldBy,
  resume,
} from "./state/deliveries.ts";
import { becomeChild, beginHandover } from "./state/handing-over.ts";
import { cancel, postpone, release, requestCancel } from "./state/interventions.ts";
import { moveIfIdle, trim } from "./state/positions.ts";
import { type Pruning, prune } from "./state/pruning.ts";
import { endLeases } from "./state/returns.ts";
import { restore, save } from "./state/saving.ts";
import { type Settled, settle } from "./state/settlements.ts";
import { leaveBehind, strandedRuns } from "./state/stranded.ts";
import { takeOver } from "./state/taking-over.ts";
import { truncated } from "./state/truncation.ts";
import type { SavedState } from "./state-format.ts";
import type { Suspects } from "./suspects.ts";
import { TombstoneTally } from "./tombstone-tally.ts";

export type { Delivered, GroupCounters, HeldRecords, Pruning, Settled };

/** The reason for which a consumer group delivers no new records. */
export type Halt = "moving" | "paused" | "dead-letters" | "open" | "keys";

/**
 * The replicated progress of one consumer group. It is deterministic, does no I/O, and has no clock of its own.
 * `lane.ts` defines lanes, and `open-record.ts` shows the states of a record. This class is the interface for all other
 * code. The data and the changes to it are in `state/`.
 *
 * Invariant: every record below `position` is finished, open, or a passed record of a lane that is behind.
 *
 * The leader picks the records of a delivery (`delivery/picker.ts`), because that needs the log. Settlements and expired leases
 * can change the state before the delivery is applied, so {@link deliver} checks each lane again, and passes it if it is
 * no longer free. All other changes raise `revision`, which voids the delivery.
 */
export class GroupState {
  readonly #data: GroupData;

  private constructor(data: GroupData) {
    this.#data = data;
  }

  static create(
    settings: EffectiveGroupSettings,
    position: number,
    counters: GroupCounters,
  ): GroupState {
    return new GroupState(new GroupData(settings, position, counters));
  }

  static restore(
    saved: SavedState,
    settings: EffectiveGroupSettings,
    counters: GroupCounters,
  ): GroupState {
    return new GroupState(restore(saved, settings, counters));
  }

  get settings(): EffectiveGroupSettings {
    return this.#data.settings;
  }

  set settings(settings: EffectiveGroupSettings) {
    const data = this.#data;
    // The picks in flight and the passed records are those of the old setting.
    if (settings.skipsTombstones !== data.settings.skipsTombstones) {
      data.revision += 1;
      data.passed.reset();
    }
    data.settings = settings;
  }

  /** It is undefined unless the consumer group skips tombstones. */
  get tombstones(): TombstoneTally | undefined {
    if (this.settings.skipsTombstones !== 1) return undefined;
    this.#data.tombstones ??= new TombstoneTally();
    return this.#data.tombstones;
  }

  get members(): Members {
    return this.#data.members;
  }

  get jobs(): JobLedger {
    return this.#data.jobs;
  }

  get suspects(): Pick<Suspects, "of" | "has" | "isRestricted" | "waiting" | "deliveries"> {
    return this.#data.suspects;
  }

  get cancelRequests(): Pick<CancelRequests, "size" | "has" | "offsetsIn"> {
    return this.#data.cancelRequests;
  }

  get timers(): Pick<RetryTimers, "due"> {
    return this.#data.timers;
  }

  get passed(): PassedTally {
    return this.#data.passed;
  }

  /** They are not replicated, and a new leader resets them. */
  get outcomes(): Outcomes {
    return this.#data.outcomes;
  }

  get lastTrimmedLetters(): number {
    return this.#data.lastTrimmedLetters;
  }

  /** The group has lost or finished every job below this offset. It is below the topic's first offset if a trim has spared jobs. */
  get firstKept(): number {
    return this.#data.firstKept;
  }

  /** The first offset that has been neither delivered nor passed. */
  get position(): number {
    return this.#data.position;
  }

  /** Rises with each change that voids earlier picks: a delivery, a seek, a trim, or leaving records behind. */
  get revision(): number {
    return this.#data.revision;
  }

  /** Rises with each completed seek. It differs between replicas. */
  get seekCount(): number {
    return this.#data.seekCount;
  }

  /** The number of records that retention removed unfinished. See {@link trim}. */
  get overtaken(): number {
    return this.#data.overtaken;
  }

  /** The number of open records that are in flight. */
  get inFlight(): number {
    return this.#data.inFlight;
  }

  /** As {@link inFlight}, without the foreign records, which count in their own partitions. */
  get running(): number {
    return this.#data.inFlight - (this.#data.handover?.foreignCount ?? 0);
  }

  /** It is undefined unless jobs were running at a split, and not all children have their outcomes. */
  get handover(): Handover | undefined {
    return this.#data.handover;
  }

  /** The number of open records that wait for a delivery. */
  get waiting(): number {
    return this.#data.waiting;
  }

  get postponed(): number {
    return this.#data.postponed;
  }

  /** The number of dead letters. */
  get deadLetterCount(): number {
    return this.#data.deadLetterCount;
  }

  /** The dead letters that are open records. */
  get unpackedLetters(): ReadonlySet<Readonly<OpenRecord>> {
    return this.#data.unpackedLetters;
  }

  /** The other dead letters. They and their lanes count in no figure of this class but {@link deadLetterCount}. */
  get packed(): PackedLetters {
    return this.#data.packed;
  }

  get lastBlockingLetter(): Readonly<OpenRecord> | undefined {
    return this.#data.lastLetter?.status === DEAD_LETTER && this.#data.lastLetter.within
      ? this.#data.lastLetter
      : undefined;
  }

  /** The number of lanes that are behind. */
  get behind(): number {
    return this.#data.lanes.behindCount;
  }

  get lanes(): LaneView {
    return this.#data.lanes;
  }

  /** An index for the picker: the waiting records without a lane. */
  get unordered(): ReadonlySet<OpenRecord> {
    return this.#data.unordered;
  }

  /** Those of {@link unordered} that waited for nothing but a member at the last command. */
  get readyUnordered(): ReadonlySet<OpenRecord> {
    return this.#data.readyUnordered;
  }

  /** See `GroupCounters`. */
  get hasQueueRules(): boolean {
    return this.#data.hasQueueRules;
  }

  get isMoving(): boolean {
    return this.#data.isMoving;
  }

  /** The pending seek will skip the unfinished records below this offset. It is -1 without such a seek. */
  get skippingTo(): number {
    return this.#data.isRewind ? -1 : this.#data.moveTo;
  }

  /** The time of the last command, by the groups' clock. */
  get nowMs(): number {
    return this.#data.nowMs;
  }

  /**
   * Unless records are in flight, none has been since this time, by the leaders' wall clocks. It tells a new leader how much of
   * the rate is left (`delivery/quota.ts`), and is kept only for a long period.
   */
  get lastRunUs(): number | undefined {
    return this.#data.lastRunUs;
  }

  /** How many postponed records are exempt from `openMax`. */
  get exemptMax(): number {
    return this.#data.exemptMax;
  }

  /** The records that count against `openMax`. Late retries must not stop the other lanes. */
  get openCount(): number {
    return this.#data.openCount;
  }

  /** The lanes that count against `keysBehindMax`. Each of the others has a postponed record, which bounds their number. */
  get limitedBehind(): number {
    return this.#data.limitedBehind;
  }

  /** A batch can fail as a whole. The last attempt is delivered alone, so that it does not fail because of another record. */
  isLastAttempt({ attempts }: Readonly<OpenRecord>): boolean {
    const { attemptsMax } = this.settings;
    return attemptsMax > 1 && attempts === attemptsMax - 1;
  }

  /** Whether a lease or a retry delay may be running. */
  get needsClock(): boolean {
    return this.#data.inFlight > 0 || this.#data.waiting > 0;
  }

  /** No lease expires before this time. */
  get soonestLeaseEndMs(): number {
    return this.#data.leases.soonestEndMs;
  }

  /** Returns the first end of a retry delay after `afterMs`. */
  soonestReadyMs(afterMs: number): number {
    return this.#data.timers.soonestAfter(afterMs);
  }

  get halt(): Halt | undefined {
    const { openMax, deadLettersMax, keysBehindMax } = this.settings;
    if (this.isMoving) return "moving";
    if (this.settings.paused === 1) return "paused";
    if (this.deadLetterCount >= deadLettersMax) return "dead-letters";
    if (this.openCount >= openMax) return "open";
    return this.limitedBehind >= keysBehindMax ? "keys" : undefined;
  }

  /** Whether every record below the position is finished, is a dead letter, or waits for a dead letter. */
  get isQuiet(): boolean {
    if (this.packed.pendingCount > 0) return false;
    return (
      this.#data.inFlight === 0 && !this.#data.lanes.hasFree && this.#data.unordered.size === 0
    );
  }

  /** How many records {@link leaveBehind} would close. */
  get strandedCount(): number {
    return strandedRuns(this.#data).reduce((sum, { records }) => sum + records.length, 0);
  }

  /** Finds an open record. The search for a record in flight is faster with its `deliveryId`. */
  recordAt(offset: number, deliveryId?: number): Readonly<OpenRecord> | undefined {
    return this.#data.recordAt(offset, deliveryId);
  }

  /** Whether a record that has failed before, and that `matches`, is in flight. */
  hasInFlight(matches: (record: Readonly<OpenRecord>) => boolean): boolean {
    for (const { records } of this.#data.leases.all.values()) {
      for (const record of records) {
        if (record.status === IN_FLIGHT && record.attempts > 0 && matches(record)) return true;
      }
    }
    return false;
  }

  leaseOf(deliveryId: number): { readonly member: string; readonly endsMs: number } | undefined {
    return this.#data.leases.get(deliveryId);
  }

  /** Whether the record is among the {@link keptRecords}. */
  isKept(offset: number): boolean {
    return this.#data.kept.has(offset);
  }

  /** Returns the waiting records and the dead letters. */
  keptRecords(): Iterable<Readonly<OpenRecord>> {
    return this.#data.kept.values();
  }

  /** Returns all open records, in no particular order. */
  openRecords(): Readonly<OpenRecord>[] {
    return this.#data.openRecords();
  }

  /** Returns the dead letters that are not packed, by rising offset. */
  deadLetters(): Readonly<OpenRecord>[] {
    return [...this.#data.unpackedLetters].sort((left, right) => left.offset - right.offset);
  }

  /** Returns the records of the member's last successful Receive that it still holds. */
  lastDelivery(name: string): Delivered | undefined {
    const member = this.members.get(name);
    return member && deliveredOf(this.#data, member.deliveryId, member.fencingToken);
  }

  /** Returns what a member holds, by delivery. */
  heldBy(name: string): HeldRecords[] {
    return heldBy(this.#data, name);
  }

  /** Updates the indexes for the delays that have ended. It must be called before each command. */
  endDelays(): void {
    this.#data.endDelays();
  }

  /** Updates {@link lastRunUs}. It must be called before and after each command. */
  noteTime(timeUs: number, mayHaveRun = this.inFlight > 0): void {
    const data = this.#data;
    if (!hasLongRatePeriod(data.settings)) data.lastRunUs = undefined;
    else if (mayHaveRun || data.lastRunUs === undefined) data.lastRunUs = timeUs;
  }

  /** Takes back the records whose leases have expired. It must be called before each command. */
  endLeases(): void {
    endLeases(this.#data);
  }

  /** Puts those records of a delivery in flight again that have come back. `planHold` must have accepted them. */
  resume(records: HeldRecords): void {
    resume(this.#data, records);
  }

  /** Applies a call's settlements, unless it is a retry. @returns undefined if the member has made a later call */
  settle(command: SettleCommand): Settled | undefined {
    return settle(this.#data, command);
  }

  /**
   * Delivers what the leader has picked.
   * @returns undefined if the picks are stale. Nothing has changed then, and the leader picks again.
   */
  deliver(command: DeliverCommand): Delivered[] | undefined {
    return deliver(this.#data, command);
  }

  /** Packs the dead letters, and then keeps the packed ones within these limits. */
  pack(limits: PackedBytes): void {
    const continues = this.settings.continuesPastDeadLetters === 1;
    this.passed.add(
      packLetters(this.deadLetters(), this.#data.lanes, continues, (one) => this.#data.finish(one)),
    );
    this.packed.limit(limits);
    this.#data.revision += 1;
  }

  unpack(count: number): void {
    for (const record of unpackLetters(this.#data.lanes, count)) {
      this.#data.count(record, 1);
      this.#data.setStatus(record, WAITING);
    }
    this.#data.revision += 1;
  }

  /**
   * Turns the records that wait behind dead letters or postponed records into passed records. They no longer count
   * against the limit on open records, which leaves room for other lanes.
   */
  leaveBehind(): void {
    leaveBehind(this.#data);
  }

  /**
   * Retries dead letters if `again` is true, and otherwise skips them.
   * @param includesRetrying does the same with records that await a retry
   * @returns how many of the offsets were such records
   */
  release(offsets: readonly number[], again: boolean, includesRetrying = false): number {
    return release(this.#data, offsets, again, includesRetrying);
  }

  /** Cancels a record that is kept, or is in flight with this delivery. A follower waits with a deferred cancellation. */
  cancel(offset: number, deliveryId: number): void {
    cancel(this.#data, offset, deliveryId);
  }

  isRenewable(deliveryId: number): boolean {
    return this.#data.isRenewable(deliveryId);
  }

  /** Requests the cancellation of a record in flight: see `cancel-requests.ts`. */
  requestCancel(record: Readonly<OpenRecord>, forgetsIdAt: number): void {
    requestCancel(this.#data, record, forgetsIdAt);
  }

  /** Sets the delay of a record that waits, or is in flight with this delivery. It keeps its attempts and its reason. */
  postpone(offset: number, deliveryId: number, delayMs: number): void {
    postpone(this.#data, offset, deliveryId, delayMs);
  }

  /**
   * Seeks to `offset` as soon as nothing is in flight.
   * @param isRewind keeps the unfinished records below it
   * @param clockUs the leader's wall clock, if the jobs from `offset` on are to keep their times
   */
  move(offset: number, isRewind = false, clockUs?: number): void {
    this.#data.clockStartMs =
      clockUs === undefined ? undefined : Math.max(0, Math.floor(clockUs / 1_000) - this.nowMs);
    this.#data.moveTo = offset;
    this.#data.isRewind = isRewind;
    this.#data.revision += 1;
  }

  /** Completes a seek. It must be called after each command. */
  moveIfIdle(): void {
    moveIfIdle(this.#data);
  }

  /** Notes that `count` delayed records were removed before they were due. */
  loseDelayed(count: number): void {
    this.#data.overtaken += count;
  }

  /**
   * Must precede a {@link trim} without a total, which counts every offset from the position on as overtaken.
   * @param count those of them that a consumer group never gets: aborted records, originals of delayed records, and states of streams
   */
  discountHidden(count: number): void {
    this.#data.overtaken -= count;
  }

  /**
   * Notes that retention has removed the records below `before`.
   * @param total {@link overtaken} with the undelivered ones (`delivery/loss-count.ts`). Without it, the passed records of a lane count as one.
   */
  trim(before: number, total?: number): void {
    trim(this.#data, before, total);
  }

  split(): void {
    beginHandover(this.#data);
  }

  becomeChild(): void {
    becomeChild(this.#data);
  }

  prune(pruning: Pruning): void {
    prune(this.#data, pruning);
  }

  takeOver(outcomes: readonly JobOutcome[]): void {
    takeOver(this.#data, outcomes);
  }

  /** Forgets the outcomes, which all children have. */
  endHandover(): void {
    if (this.#data.handover?.running.size === 0) this.#data.handover = undefined;
  }

  /** Returns a copy without the records from `end` on, which must be below the position. */
  truncated(end: number): GroupState {
    return new GroupState(truncated(this.#data, end));
  }

  /** Returns everything that later commands depend on, in an order that is the same on every replica. */
  save(): SavedState {
    return save(this.#data);
  }
}
