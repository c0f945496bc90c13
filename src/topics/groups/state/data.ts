import type { EffectiveGroupSettings } from "../../definitions/settings.ts";
import { Outcomes } from "../activity.ts";
import { CancelRequests } from "../cancel-requests.ts";
import { firstFrom, type SinglePicks } from "../commands.ts";
import type { PackedLetters } from "../dead-letters/packed-letters.ts";
import { type FailureContext, Reasons } from "../failures.ts";
import type { Handover } from "../handover.ts";
import { JobLedger } from "../jobs/ledger.ts";
import type { Lane } from "../lane.ts";
import { Lanes, ownLane } from "../lanes.ts";
import { Leases } from "../leases.ts";
import { Members } from "../members.ts";
import {
  DEAD_LETTER,
  DONE,
  IN_FLIGHT,
  isInFlight,
  isRising,
  type LaneState,
  newRecord,
  type OpenRecord,
  WAITING,
} from "../open-record.ts";
import { PassedTally } from "../passed-tally.ts";
import { RetryTimers } from "../retry-timers.ts";
import { Suspects } from "../suspects.ts";
import type { TombstoneTally } from "../tombstone-tally.ts";

/** Postponed records are exempt from the limit on open records, up to this multiple of it and up to this number. */
const POSTPONED_FACTOR = 10;
export const POSTPONED_MAX = 10_000;

/** From feature level 18, that number is at least a share of this one, which all groups and partitions of a topic divide. */
export const SHARED_POSTPONED_MAX = 50_000;

/** The counters that all consumer groups of one topic share. */
export interface GroupCounters {
  /** The groups' clock: see `GroupTable`. */
  nowMs: number;
  lastDeliveryId: number;
  lastFencingToken: number;
  /** The rules of feature level 18 apply. The first command with this flag sets it for good, and it is saved. */
  hasQueueRules?: boolean;
  /** It is set by each command, and is not saved. */
  failures?: FailureContext | undefined;
  /** The number of the topic's partitions times that of its consumer groups. It is set like `failures`. */
  sharerCount?: number;
  /** The rule of feature level 22 applies in `GroupData.isRenewable`. It is set like `failures`. */
  renewsBatches?: boolean;
  /** Tells which records stay in flight until a transaction ends (ADR 75). It is set like `failures`. */
  holds?: { isHeld(offset: number, deliveryId: number): boolean } | undefined;
  /** Makes the topic forget the ID of a running record that ends as canceled. It is set like `failures`. */
  ids?: { forgetAt(offset: number): void } | undefined;
  /** See `GroupTable.deferredCount`. */
  readonly countDeferred?: () => number;
}

export const NO_SINGLES: SinglePicks = { lanes: [], offsets: [] };

/**
 * The mutable data behind `GroupState`, which documents its figures. Only that class and this directory use it. The methods
 * move a record between the states in `open-record.ts`, and keep the counts, lanes, leases and indexes consistent with it.
 */
export class GroupData {
  settings: EffectiveGroupSettings;
  position: number;
  revision = 0;
  /** The seeks that this object has completed. It is not replicated, so no command may depend on it. */
  seekCount = 0;
  overtaken = 0;
  inFlight = 0;
  waiting = 0;
  /** The dead letters that are not packed. */
  readonly unpackedLetters = new Set<OpenRecord>();
  /** For the leader's log, and not saved: the latest dead letter, and how many the last trim has removed. */
  lastLetter: OpenRecord | undefined;
  lastTrimmedLetters = 0;
  /** The number of waiting records that are postponed. */
  postponed = 0;
  readonly members: Members;
  readonly jobs = new JobLedger();
  readonly counters: GroupCounters;
  readonly leases: Leases;
  readonly lanes = new Lanes((record) => this.isParked(record));
  readonly suspects = new Suspects();
  readonly cancelRequests = new CancelRequests();
  readonly timers = new RetryTimers();
  readonly reasons = new Reasons(() => this.handover?.reasonsLength ?? 0);
  /** It is not replicated, so no command may depend on it. */
  readonly passed = new PassedTally(this.lanes);
  /** It is created on first use. */
  tombstones: TombstoneTally | undefined;
  readonly outcomes = new Outcomes();
  /** Retention has removed the records below this offset. */
  firstKept = 0;
  /** The member that has the current fencing token. It is empty if the next delivery needs a new token. */
  tokenHolder = "";
  /** The target of a seek that waits until nothing is in flight, or -1. */
  moveTo = -1;
  /** That seek keeps the unfinished records below its target. */
  isRewind = false;
  /** Converts the groups' clock to milliseconds since 1970. It is defined if that seek keeps the times of jobs. */
  clockStartMs: number | undefined;
  lastRunUs: number | undefined;
  handover: Handover | undefined;
  /** The waiting records and the dead letters, by offset. Records in flight are in their deliveries. */
  readonly kept = new Map<number, OpenRecord>();
  /** A cached list of ones for `Delivered.attempts`. Most deliveries have the same size, and only first attempts. */
  firstAttempts: readonly number[] = [];
  readonly unordered = new Set<OpenRecord>();
  readonly readyUnordered = new Set<OpenRecord>();

  constructor(
    settings: EffectiveGroupSettings,
    position: number,
    counters: GroupCounters,
    members = new Members(),
  ) {
    this.members = members;
    this.settings = settings;
    this.position = position;
    this.counters = counters;
    this.leases = new Leases(members);
  }

  get deadLetterCount(): number {
    return this.unpackedLetters.size + this.packed.deadCount;
  }

  get packed(): PackedLetters {
    return this.lanes.packed;
  }

  get hasQueueRules(): boolean {
    return this.counters.hasQueueRules === true;
  }

  get isMoving(): boolean {
    return this.moveTo >= 0;
  }

  get nowMs(): number {
    return this.counters.nowMs;
  }

  get exemptMax(): number {
    const share = Math.floor(SHARED_POSTPONED_MAX / (this.counters.sharerCount ?? 1));
    const countMax = Math.max(POSTPONED_MAX, this.hasQueueRules ? share : 0);
    return Math.min(POSTPONED_FACTOR * this.settings.openMax, countMax);
  }

  get openCount(): number {
    return this.inFlight + this.waiting - Math.min(this.postponed, this.exemptMax);
  }

  get limitedBehind(): number {
    return this.lanes.behindCount - (this.hasQueueRules ? this.lanes.postponedBehindCount : 0);
  }

  recordAt(offset: number, deliveryId?: number): Readonly<OpenRecord> | undefined {
    const kept = this.kept.get(offset);
    if (kept !== undefined) return kept;
    for (const id of deliveryId === undefined ? this.leases.all.keys() : [deliveryId]) {
      const slot = this.singleAt(offset, id);
      if (slot >= 0) return newRecord(offset, this.lanes.singles.laneAt(slot), undefined, id);
      const record = this.leases.recordAt(offset, id);
      if (record !== undefined) return record;
    }
    return deliveryId === undefined ? this.packed.recordAt(offset) : undefined;
  }

  /** Returns the record's slot in `Lanes.singles`, or -1 if it is not a single. */
  singleAt(offset: number, deliveryId: number): number {
    const { lanes, offsets } = this.leases.get(deliveryId)?.singles ?? NO_SINGLES;
    const place = firstFrom(offsets, offset);
    if (offsets[place] !== offset) return -1;
    return this.lanes.slotOf(lanes[place] ?? ownLane(offset), deliveryId, offset);
  }

  openRecords(): Readonly<OpenRecord>[] {
    const found = [...this.kept.values()];
    for (const id of this.leases.all.keys()) found.push(...this.inFlightOf(id));
    return found;
  }

  /** Returns a delivery's records in flight, by rising offset. The records of singles are temporary copies. */
  inFlightOf(id: number): OpenRecord[] {
    const { records = [], singles = NO_SINGLES } = this.leases.get(id) ?? {};
    const found = records.filter((record) => isInFlight(record, id));
    for (const [place, offset] of singles.offsets.entries()) {
      const lane = singles.lanes[place] ?? ownLane(offset);
      if (this.lanes.slotOf(lane, id, offset) >= 0)
        found.push(newRecord(offset, lane, undefined, id));
    }
    return isRising(found) ? found : found.sort((left, right) => left.offset - right.offset);
  }

  endDelays(): void {
    const { timers, nowMs } = this;
    for (let one = timers.takeDue(nowMs); one; one = timers.takeDue(nowMs)) this.index(one);
  }

  /** Whether the picker finds a waiting record through {@link timers} or {@link suspects}, and in no other index. */
  isParked(record: OpenRecord): boolean {
    return this.timers.has(record) || this.suspects.isRestricted(record);
  }

  isInTransaction({ offset, deliveryId }: OpenRecord): boolean {
    return this.counters.holds?.isHeld(offset, deliveryId) === true;
  }

  /**
   * A lease is not renewed if all of its records are being canceled. Below feature level 22, one such record is enough,
   * unless the group allows only one attempt.
   */
  isRenewable(deliveryId: number): boolean {
    const count = this.cancelRequests.countIn(deliveryId);
    if (count === 0) return true;
    const sparesOthers = this.counters.renewsBatches === true || this.settings.attemptsMax === 1;
    return sparesOthers && count < (this.leases.get(deliveryId)?.inFlight ?? 0);
  }

  /** Updates the picker's indexes after a change of the record. */
  index(record: OpenRecord): void {
    if (record.within !== undefined) this.lanes.update(record.within);
    else if (record.lane === 0) {
      const isWaiting = record.status === WAITING;
      if (isWaiting) this.unordered.add(record);
      else this.unordered.delete(record);
      if (isWaiting && !this.isParked(record)) this.readyUnordered.add(record);
      else this.readyUnordered.delete(record);
    }
  }

  /** Closes an open record, which may free its lane. */
  finish(record: OpenRecord): void {
    this.suspects.clear(record);
    this.count(record, -1);
    this.reasons.clear(record);
    this.kept.delete(record.offset);
    this.lanes.leave(record);
    record.status = DONE;
    this.index(record);
  }

  /** As {@link finish}, and drops the changes that were requested for the record. */
  forget(record: OpenRecord): void {
    this.cancelRequests.take(record);
    this.jobs.defer(record.offset, undefined);
    this.finish(record);
  }

  setStatus(record: OpenRecord, status: OpenRecord["status"], isPostponed = false): void {
    const isRemoved = status !== IN_FLIGHT && record.offset < this.firstKept;
    if (isRemoved && this.handover?.running.get(record.offset)?.foreign === undefined) {
      // Retention removed the record while it was in flight, so it cannot be delivered again.
      this.overtaken += 1;
      this.finish(record);
      return;
    }
    const lane = record.within;
    if (lane !== undefined) {
      lane.busy += Number(status !== WAITING) - Number(record.status !== WAITING);
    }
    this.count(record, -1);
    record.status = status;
    record.isPostponed = isPostponed;
    this.count(record, 1);
    if (status === IN_FLIGHT) this.kept.delete(record.offset);
    else this.kept.set(record.offset, record);
    this.index(record);
  }

  count(record: OpenRecord, change: 1 | -1): void {
    this.suspects.updateIndexes(record, change);
    if (change < 0) this.timers.delete(record);
    else if (record.status === WAITING && record.readyMs > this.nowMs) this.timers.add(record);
    if (record.isPostponed) this.postponed += change;
    if (record.status === WAITING) this.waiting += change;
    else if (record.status === DEAD_LETTER)
      this.unpackedLetters[change > 0 ? "add" : "delete"](record);
    else {
      if (change > 0) this.inFlight += 1;
      // A new delivery counts its own records, in `beginLease`.
      if (change < 0) this.leaveDelivery(record.deliveryId, 1);
    }
  }

  /** Notes that `count` records of a delivery are no longer in flight. */
  leaveDelivery(id: number, count: number): void {
    this.inFlight -= count;
    this.leases.release(id, count);
  }

  laneFor(lane: Lane): LaneState {
    return this.laneAt(lane) ?? this.lanes.add(lane);
  }

  /** Returns the state of a lane, and creates it if the lane has a single. */
  laneAt(lane: Lane): LaneState | undefined {
    this.openSingle(this.lanes.singles.find(lane));
    return this.lanes.get(lane);
  }

  /** Converts the single in `slot` to an open record. It does nothing if `slot` is -1. */
  openSingle(slot: number): void {
    if (slot >= 0) this.leases.insert(this.lanes.openSingle(slot));
  }
}
