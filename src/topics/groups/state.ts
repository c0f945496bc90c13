// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { ByteReader } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { JobLedger } from "../jobs/ledger.ts";
import { type EffectiveGroupSettings, ORDER_TOTAL } from "../settings.ts";
import {
  type DeliverCommand,
  firstFrom,
  type LanePick,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_POSTPONED,
  OUTCOME_RENEWED,
  OUTCOME_SET_ASIDE,
  type Recipient,
  type SettleCommand,
  type Settlement,
  type SinglePicks,
} from "./commands.ts";
import type { PackedBytes, PackedLetters } from "./dead-letters/packed-letters.ts";
import { packLetters, unpackLetters } from "./dead-letters/packing.ts";
import { fitsLimits } from "./delivery-limits.ts";
import { type FailureContext, Reasons } from "./failures.ts";
import type { Lane } from "./lane.ts";
import { Lanes, type LaneView, ownLane } from "./lanes.ts";
import { Leases, readCounted } from "./leases.ts";
import { Members, NOTHING_SETTLED, type SettledCall } from "./members.ts";
import {
  ASIDE,
  awaitsRetry,
  DONE,
  IN_FLIGHT,
  isInFlight,
  isRising,
  type LaneState,
  newRecord,
  type OpenRecord,
  WAITING,
} from "./open-record.ts";
import { PassedTally } from "./passed-tally.ts";
import { judgeReturn, judgeSuspect, LEASE_EXPIRY, type Verdict } from "./retry-rules.ts";
import { RetryTimers } from "./retry-timers.ts";
import type { SavedRecord, SavedState } from "./state-format.ts";
import { bytesOf } from "./state-sections.ts";
import { Suspects } from "./suspects.ts";

/** A response lists at most this many lost offsets, and only counts the others. */
const LOST_MAX = 100;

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
}

const NO_SINGLES: SinglePicks = { lanes: [], offsets: [] };

/** Records of one delivery that are in flight. */
export interface HeldRecords {
  readonly deliveryId: number;
  /** The offsets rise. */
  readonly offsets: readonly number[];
}

/** The records that one member got from a delivery. */
export interface Delivered extends HeldRecords {
  /** The number of each record's attempt, starting at 1. */
  readonly attempts: readonly number[];
  /** When the lease expires, by the groups' clock. */
  readonly leaseEndMs: number;
  /** It is 0 unless the order is total. */
  readonly fencingToken: number;
  /** The number of records that were picked, but are canceled or postponed: see `jobs/changes.ts`. */
  readonly withheldCount?: number;
}

export interface Settled extends SettledCall {
  /** When the first of the renewed leases expires, by the groups' clock. */
  readonly leaseEndMs: number | undefined;
}

/** The reason for which a consumer group delivers no new records. */
export type Halt = "moving" | "paused" | "aside" | "open" | "keys";

/**
 * The replicated progress of one consumer group. It is deterministic, does no I/O, and has no clock of its own.
 * `lane.ts` defines lanes, and `open-record.ts` shows the states of a record. This class moves records between those
 * states, and keeps {@link Lanes} and {@link Leases} consistent with them.
 *
 * Invariant: every record below `position` is finished, open, or a passed record of a lane that is behind.
 *
 * The leader picks the records of a delivery (`picker.ts`), because that needs the log. Settlements and expired leases
 * can change the state before the delivery is applied, so {@link deliver} checks each lane again, and passes it if it is
 * no longer free. All other changes raise `revision`, which voids the delivery.
 */
export class GroupState {
  settings: EffectiveGroupSettings;
  #position: number;
  #revision = 0;
  #overtaken = 0;
  #inFlight = 0;
  #waiting = 0;
  /** The dead letters that are not packed. */
  readonly #aside = new Set<OpenRecord>();
  /** For the leader's log, and not saved: the latest dead letter, and how many the last trim has removed. */
  #lastLetter: OpenRecord | undefined;
  lastTrimmedLetters = 0;
  /** The number of waiting records that are postponed. */
  #postponed = 0;
  readonly members: Members;
  readonly jobs = new JobLedger();
  readonly #counters: GroupCounters;
  readonly #leases: Leases;
  readonly #lanes = new Lanes((record) => this.#isParked(record));
  readonly suspects = new Suspects();
  readonly timers = new RetryTimers();
  readonly #reasons = new Reasons();
  /** It is not replicated, so no command may depend on it. */
  readonly passed = new PassedTally(this.#lanes);
  /** Retention has removed the records below this offset. */
  #firstKept = 0;
  /** The member that has the current fencing token. It is empty if the next delivery needs a new token. */
  #tokenHolder = "";
  /** The target of a seek that waits until nothing is in flight, or -1. */
  #moveTo = -1;
  /** The waiting records and the dead letters, by offset. Records in flight are in their deliveries. */
  readonly #kept = new Map<number, OpenRecord>();
  /** A cached list of ones for `Delivered.attempts`. Most deliveries have the same size, and only first attempts. */
  #firstAttempts: readonly number[] = [];
  readonly #unordered = new Set<OpenRecord>();
  readonly #readyUnordered = new Set<OpenRecord>();

  constructor(
    settings: EffectiveGroupSettings,
    position: number,
    counters: GroupCounters,
    members = new Members(),
  ) {
    this.members = members;
    this.settings = settings;
    this.#position = position;
    this.#counters = counters;
    this.#leases = new Leases(members);
  }

  /** The first offset that has been neither delivered nor passed. */
  get position(): number {
    return this.#position;
  }

  /** Rises with each change that voids earlier picks: a delivery, a seek, a trim, or leaving records behind. */
  get revision(): number {
    return this.#revision;
  }

  /** The number of records that retention removed unfinished. The passed records of a lane count as one. */
  get overtaken(): number {
    return this.#overtaken;
  }

  /** The number of open records that are in flight. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** The number of open records that wait for a delivery. */
  get waiting(): number {
    return this.#waiting;
  }

  get postponed(): number {
    return this.#postponed;
  }

  /** The number of dead letters. */
  get aside(): number {
    return this.#aside.size + this.packed.deadCount;
  }

  /** The dead letters that are open records. */
  get unpackedLetters(): ReadonlySet<Readonly<OpenRecord>> {
    return this.#aside;
  }

  /** The other dead letters. They and their lanes count in no figure of this class but {@link aside}. */
  get packed(): PackedLetters {
    return this.#lanes.packed;
  }

  get lastBlockingLetter(): Readonly<OpenRecord> | undefined {
    return this.#lastLetter?.status === ASIDE && this.#lastLetter.within
      ? this.#lastLetter
      : undefined;
  }

  /** The number of lanes that are behind. */
  get behind(): number {
    return this.#lanes.behindCount;
  }

  get lanes(): LaneView {
    return this.#lanes;
  }

  /** An index for the picker: the waiting records without a lane. */
  get unordered(): ReadonlySet<OpenRecord> {
    return this.#unordered;
  }

  /** See `GroupCounters`. */
  get hasQueueRules(): boolean {
    return this.#counters.hasQueueRules === true;
  }

  get isMoving(): boolean {
    return this.#moveTo >= 0;
  }

  /** Those of {@link unordered} that waited for nothing but a member at the last command. */
  get readyUnordered(): ReadonlySet<OpenRecord> {
    return this.#readyUnordered;
  }

  /** The time of the last command, by the groups' clock. */
  get nowMs(): number {
    return this.#counters.nowMs;
  }

  /** How many postponed records are exempt from `openMax`. */
  get exemptMax(): number {
    const share = Math.floor(SHARED_POSTPONED_MAX / (this.#counters.sharerCount ?? 1));
    const countMax = Math.max(POSTPONED_MAX, this.hasQueueRules ? share : 0);
    return Math.min(POSTPONED_FACTOR * this.settings.openMax, countMax);
  }

  /** The records that count against `openMax`. Late retries must not stop the other lanes. */
  get openCount(): number {
    return this.#inFlight + this.#waiting - Math.min(this.#postponed, this.exemptMax);
  }

  /** The lanes that count against `keysBehindMax`. Each of the others has a postponed record, which bounds their number. */
  get limitedBehind(): number {
    return this.behind - (this.hasQueueRules ? this.#lanes.postponedBehindCount : 0);
  }

  /** A batch can fail as a whole. The last attempt is delivered alone, so that it does not fail because of another record. */
  isLastAttempt({ attempts }: Readonly<OpenRecord>): boolean {
    const { attemptsMax } = this.settings;
    return attemptsMax > 1 && attempts === attemptsMax - 1;
  }

  /** Returns the member that holds a delivery, or "" if it has ended. */
  memberOf(deliveryId: number): string {
    return this.#leases.get(deliveryId)?.member ?? "";
  }

  /** Whether a lease or a retry delay may be running. */
  get needsClock(): boolean {
    return this.#inFlight > 0 || this.#waiting > 0;
  }

  /** No lease expires before this time. */
  get soonestLeaseEndMs(): number {
    return this.#leases.soonestEndMs;
  }

  /** Returns the first end of a retry delay after `afterMs`. */
  soonestReadyMs(afterMs: number): number {
    return this.timers.soonestAfter(afterMs);
  }

  get halt(): Halt | undefined {
    const { openMax, asideMax, keysBehindMax } = this.settings;
    if (this.isMoving) return "moving";
    if (this.settings.paused === 1) return "paused";
    if (this.aside >= asideMax) return "aside";
    if (this.openCount >= openMax) return "open";
    return this.limitedBehind >= keysBehindMax ? "keys" : undefined;
  }

  /** Finds an open record. The search for a record in flight is faster with its `deliveryId`. */
  recordAt(offset: number, deliveryId?: number): Readonly<OpenRecord> | undefined {
    const kept = this.#kept.get(offset);
    if (kept !== undefined) return kept;
    for (const id of deliveryId === undefined ? this.#leases.all.keys() : [deliveryId]) {
      const slot = this.#singleAt(offset, id);
      if (slot >= 0) return newRecord(offset, this.#lanes.singles.laneAt(slot), undefined, id);
      const record = this.#leases.recordAt(offset, id);
      if (record !== undefined) return record;
    }
    return deliveryId === undefined ? this.packed.recordAt(offset) : undefined;
  }

  /** Returns the record's slot in `Lanes.singles`, or -1 if it is not a single. */
  #singleAt(offset: number, deliveryId: number): number {
    const { lanes, offsets } = this.#leases.get(deliveryId)?.singles ?? NO_SINGLES;
    const place = firstFrom(offsets, offset);
    if (offsets[place] !== offset) return -1;
    return this.#lanes.slotOf(lanes[place] ?? ownLane(offset), deliveryId, offset);
  }

  /** Whether a record that has failed before, and that `matches`, is in flight. */
  hasInFlight(matches: (record: Readonly<OpenRecord>) => boolean): boolean {
    for (const { records } of this.#leases.all.values()) {
      for (const record of records) {
        if (record.status === IN_FLIGHT && record.attempts > 0 && matches(record)) return true;
      }
    }
    return false;
  }

  leaseOf(deliveryId: number): { readonly member: string; readonly endsMs: number } | undefined {
    return this.#leases.get(deliveryId);
  }

  /** Whether the record is among the {@link keptRecords}. */
  isKept(offset: number): boolean {
    return this.#kept.has(offset);
  }

  /** Returns the waiting records and the dead letters. */
  keptRecords(): Iterable<Readonly<OpenRecord>> {
    return this.#kept.values();
  }

  /** Returns all open records, in no particular order. */
  openRecords(): Readonly<OpenRecord>[] {
    const found = [...this.#kept.values()];
    for (const id of this.#leases.all.keys()) found.push(...this.#inFlightOf(id));
    return found;
  }

  /** Returns the dead letters that are not packed, by rising offset. */
  asideRecords(): Readonly<OpenRecord>[] {
    return [...this.#aside].sort((left, right) => left.offset - right.offset);
  }

  /** Returns the records of the member's last successful Receive that it still holds. */
  lastDelivery(name: string): Delivered | undefined {
    const member = this.members.get(name);
    return member && this.#delivered(member.deliveryId, member.fencingToken);
  }

  /** Returns what a member holds, by delivery. */
  heldBy(name: string): HeldRecords[] {
    const found: HeldRecords[] = [];
    if (!this.members.get(name)?.inFlight) return found;
    for (const [deliveryId, { member, singles, records, inFlight }] of this.#leases.all) {
      if (member !== name) continue;
      const isUntouched = records.length === 0 && inFlight === singles.offsets.length;
      const offsets = isUntouched
        ? singles.offsets
        : this.#inFlightOf(deliveryId).map(({ offset }) => offset);
      found.push({ deliveryId, offsets });
    }
    return found;
  }

  /** Updates the indexes for the delays that have ended. It must be called before each command. */
  endDelays(): void {
    const { timers, nowMs } = this;
    for (let one = timers.takeDue(nowMs); one; one = timers.takeDue(nowMs)) this.#index(one);
  }

  /** Whether the picker finds a waiting record through {@link timers} or {@link suspects}, and in no other index. */
  #isParked(record: OpenRecord): boolean {
    return this.timers.has(record) || this.suspects.isRestricted(record);
  }

  /** Updates the picker's indexes after a change of the record. */
  #index(record: OpenRecord): void {
    if (record.within !== undefined) this.#lanes.update(record.within);
    else if (record.lane === 0) {
      const isWaiting = record.status === WAITING;
      if (isWaiting) this.#unordered.add(record);
      else this.#unordered.delete(record);
      if (isWaiting && !this.#isParked(record)) this.#readyUnordered.add(record);
      else this.#readyUnordered.delete(record);
    }
  }

  /** Takes back the records whose leases have expired. It must be called before each command. */
  endLeases(): void {
    const { nowMs } = this.#counters;
    if (nowMs < this.#leases.soonestEndMs) return;
    this.#leases.expire(nowMs, (id, { singles, countsExpiry }) => {
      for (const offset of singles.offsets) this.#openSingle(this.#singleAt(offset, id));
      const records = this.#inFlightOf(id);
      // With one attempt, a record that may have been processed is never delivered again.
      const areSuspects = this.hasQueueRules && !countsExpiry && this.settings.attemptsMax > 1;
      for (const record of records) {
        if (areSuspects) this.suspects.expired(record);
        else this.suspects.clear(record);
      }
      for (const record of records) {
        // It may have come back already, together with an earlier record of its lane.
        if (record.status !== IN_FLIGHT) continue;
        const verdict = areSuspects
          ? judgeSuspect(this, record, this.suspects.of(record))
          : judgeReturn(this, record, LEASE_EXPIRY);
        this.#takeBack(record, verdict);
      }
    });
    this.moveIfIdle();
  }

  /** Returns a delivery's records in flight, by rising offset. The records of singles are temporary copies. */
  #inFlightOf(id: number): OpenRecord[] {
    const { records = [], singles = NO_SINGLES } = this.#leases.get(id) ?? {};
    const found = records.filter((record) => isInFlight(record, id));
    for (const [place, offset] of singles.offsets.entries()) {
      const lane = singles.lanes[place] ?? ownLane(offset);
      if (this.#lanes.slotOf(lane, id, offset) >= 0)
        found.push(newRecord(offset, lane, undefined, id));
    }
    return isRising(found) ? found : found.sort((left, right) => left.offset - right.offset);
  }

  #delivered(id: number, fencingToken: number): Delivered {
    const records = this.#inFlightOf(id);
    return {
      deliveryId: id,
      offsets: records.map(({ offset }) => offset),
      attempts: records.map(({ attempts }) => attempts + 1),
      leaseEndMs: this.#leases.get(id)?.endsMs ?? 0,
      fencingToken,
    };
  }

  /** Applies a call's settlements, unless it is a retry. @returns undefined if the member has made a later call */
  settle({ member: name, sequence, isReceive, settlements }: SettleCommand): Settled | undefined {
    const member = this.members.get(name);
    const last =
      (isReceive ? member?.settledByReceive : member?.settledBySettle) ?? NOTHING_SETTLED;
    if (sequence !== 0 && sequence < last.sequence) return undefined;
    const isRepeated = sequence !== 0 && sequence === last.sequence;
    const settled = isRepeated ? last : this.#settleAll(sequence, settlements);
    if (!isRepeated && sequence !== 0) this.#remember(name, isReceive, settled);
    return { ...settled, leaseEndMs: this.#leases.renewedEnd(settlements) };
  }

  #settleAll(sequence: number, settlements: readonly Settlement[]): SettledCall {
    const lost: number[] = [];
    for (const settlement of settlements) {
      if (settlement.outcome === OUTCOME_RENEWED) {
        this.#leases.renew(settlement.deliveryId, this.#counters.nowMs + this.settings.leaseMs);
      }
      if (settlement.outcome === OUTCOME_DONE) this.#finishAll(settlement, lost);
      else {
        for (const offset of settlement.offsets) {
          if (!this.#settleOne(offset, settlement)) lost.push(offset);
        }
      }
    }
    const lostCount = lost.length;
    if (lostCount > 0) lost.sort((left, right) => left - right);
    return { sequence, lost: lostCount > LOST_MAX ? lost.slice(0, LOST_MAX) : lost, lostCount };
  }

  /** Finishes records that are done, and adds those that come too late to `lost`. This is the hot path. */
  #finishAll({ deliveryId, offsets }: Settlement, lost: number[]): void {
    const { records = [], singles = NO_SINGLES } = this.#leases.get(deliveryId) ?? {};
    let atSingle = 0;
    let at = 0;
    let count = 0;
    for (const offset of offsets) {
      // The three lists are sorted, so one pass merges them.
      while ((singles.offsets[atSingle] ?? offset) < offset) atSingle += 1;
      if (singles.offsets[atSingle] === offset) {
        const lane = singles.lanes[atSingle] ?? ownLane(offset);
        const slot = this.#lanes.slotOf(lane, deliveryId, offset);
        if (slot >= 0) {
          this.#lanes.singles.removeAt(slot);
          count += 1;
          continue;
        }
      }
      while ((records[at]?.offset ?? offset) < offset) at += 1;
      let record = records[at];
      const isOwn = record?.offset === offset && record.deliveryId === deliveryId;
      if (!isOwn || record?.status !== IN_FLIGHT) record = this.#kept.get(offset);
      const lane = record?.within;
      const isEarly = lane !== undefined && lane.open[0] !== record;
      if (record === undefined || record.deliveryId !== deliveryId || isEarly) {
        lost.push(offset);
      } else if (record.status === IN_FLIGHT) {
        this.suspects.clear(record);
        // With this status it no longer counts in its delivery.
        record.status = DONE;
        count += 1;
        if (lane === undefined) continue;
        lane.open.shift();
        lane.busy -= 1;
        this.#lanes.update(lane);
      } else this.#finish(record);
    }
    this.#leaveDelivery(deliveryId, count);
  }

  #remember(name: string, isReceive: boolean, settled: SettledCall): void {
    // If there is no room for the member, a retry of this call counts as a new call.
    const member = this.members.touch(name);
    if (member === undefined) return;
    if (isReceive) member.settledByReceive = settled;
    else member.settledBySettle = settled;
  }

  /** Applies any outcome but done to one record. @returns false if it comes too late */
  #settleOne(offset: number, settlement: Settlement): boolean {
    const { deliveryId, outcome, delayMs, reason } = settlement;
    const slot = this.#singleAt(offset, deliveryId);
    if (slot >= 0 && outcome === OUTCOME_RENEWED) return true;
    this.#openSingle(slot);
    const record = this.#kept.get(offset) ?? this.#leases.recordAt(offset, deliveryId);
    if (record === undefined || record.deliveryId !== deliveryId) return false;
    const isHeld = record.status === IN_FLIGHT;
    if (outcome === OUTCOME_RENEWED) return isHeld;
    const first = record.within?.open[0];
    // While an earlier record of its lane is open, this one must be delivered again after it.
    const isEarly = first !== undefined && first !== record;
    if (outcome === OUTCOME_SET_ASIDE) {
      if (isEarly) return false;
      if (record.status !== ASIDE) this.#setAside(record, reason);
    } else if (isHeld) {
      // An early record was not attempted, so it has not failed. The attempt of an expired one is already counted.
      const hasFailed = outcome === OUTCOME_FAILED && !isEarly;
      const otherCause = outcome === OUTCOME_POSTPONED ? "postponed" : "released";
      if (hasFailed) this.suspects.clear(record);
      const cause = hasFailed ? "failed" : otherCause;
      this.#takeBack(record, judgeReturn(this, record, { cause, delayMs, reason }));
    }
    return true;
  }

  /**
   * Delivers what the leader has picked.
   * @returns undefined if the picks are stale. Nothing has changed then, and the leader picks again.
   */
  deliver({ revision, to, recipients }: DeliverCommand): Delivered[] | undefined {
    if (this.isMoving || revision !== this.#revision || this.aside >= this.settings.asideMax) {
      return undefined;
    }
    if (this.settings.paused === 1 || !fitsLimits(this, this.#kept, recipients)) return undefined;
    const result: Delivered[] = [];
    const openBefore = this.#inFlight + this.#waiting;
    for (const recipient of recipients) {
      const { picks, singles } = recipient;
      const id = this.#counters.lastDeliveryId + 1;
      const taken: OpenRecord[] = [];
      let alone = singles === undefined ? NO_SINGLES : this.#takeSingles(singles, id, taken);
      for (const pick of picks) {
        if (pick.lane === 0) {
          alone = merged(alone, this.#takeUnordered(pick.run, id, taken));
          continue;
        }
        const state = this.#laneAt(pick.lane);
        if (pick.run.length > 0 && !this.#isFree(pick, state)) this.#pass(pick);
        else if (state === undefined) this.#takeNew(pick, id, taken);
        else this.#take(pick, state, id, taken);
      }
      result.push(this.#begin(recipient, id, alone, taken));
    }
    const openedCount = this.#inFlight + this.#waiting - openBefore;
    if (!this.#lanes.hasPassed) this.passed.reset();
    else this.passed.add(to - this.#position - openedCount);
    this.#position = to;
    this.#revision += 1;
    return result;
  }

  #begin(
    { member: name, sequence, countsExpiry = false }: Recipient,
    id: number,
    singles: SinglePicks,
    taken: OpenRecord[],
  ): Delivered {
    const counters = this.#counters;
    const leaseEndMs = counters.nowMs + this.settings.leaseMs;
    const count = singles.offsets.length + taken.length;
    if (count === 0) {
      return { deliveryId: 0, offsets: [], attempts: [], leaseEndMs, fencingToken: 0 };
    }
    counters.lastDeliveryId = id;
    if (!isRising(taken)) taken.sort((left, right) => left.offset - right.offset);
    const fencingToken = this.#tokenFor(name);
    // The member must be known before its lease begins, which counts its records.
    const member = this.members.touch(name);
    this.#leases.begin(id, {
      member: name,
      endsMs: leaseEndMs,
      singles,
      records: taken,
      inFlight: count,
      countsExpiry,
    });
    if (member !== undefined && sequence !== 0) {
      member.receivedSequence = sequence;
      member.deliveryId = id;
      member.fencingToken = fencingToken;
    }
    if (taken.length > 0) return this.#delivered(id, fencingToken);
    if (this.#firstAttempts.length !== count) this.#firstAttempts = new Array(count).fill(1);
    const attempts = this.#firstAttempts;
    return { deliveryId: id, offsets: singles.offsets, attempts, leaseEndMs, fencingToken };
  }

  /** Whether the lane is free, and still starts with the picked records. */
  #isFree({ run }: LanePick, state: LaneState | undefined): boolean {
    // A run rises, so its first offset decides.
    if (state === undefined) return elementAt(run, 0) >= this.#position;
    if (state.busy > 0) return false;
    const { open, next } = state;
    return run.every((offset, at) => {
      const record = open[at];
      if (record !== undefined) return record.offset === offset && this.#isReady(record);
      return offset >= this.#position || (next >= 0 && offset >= next);
    });
  }

  /** @returns the picks that became singles. The others are added to `taken`, or passed. */
  #takeSingles(picks: SinglePicks, id: number, taken: OpenRecord[]): SinglePicks {
    const { lanes, offsets } = picks;
    const others = new Set<number>();
    let last = this.#position - 1;
    for (let at = 0; at < lanes.length; at += 1) {
      const lane = lanes[at]!;
      const offset = offsets[at]!;
      const isNew = offset > last && this.#lanes.get(lane) === undefined;
      if (isNew && this.#lanes.singles.add(lane, id, offset)) {
        last = offset;
        continue;
      }
      others.add(at);
      const state = this.#laneAt(lane);
      const pick = { lane, run: [offset], next: -1 };
      if (!this.#isFree(pick, state)) this.#pass(pick);
      else if (state === undefined) this.#takeNew(pick, id, taken);
      else this.#take(pick, state, id, taken);
    }
    this.#inFlight += lanes.length - others.size;
    if (others.size === 0) return picks;
    const isAlone = (_: number, at: number) => !others.has(at);
    return { lanes: lanes.filter(isAlone), offsets: offsets.filter(isAlone) };
  }

  /** Takes a pick of a lane that has no state yet. */
  #takeNew({ lane, run, next }: LanePick, id: number, taken: OpenRecord[]): void {
    const state = this.#lanes.add(lane);
    for (const offset of run) taken.push(this.#open(offset, lane, state, id));
    if (run.length === 0 || next >= 0) this.#lanes.setNext(state, next);
  }

  #take({ run, next }: LanePick, state: LaneState, id: number, taken: OpenRecord[]): void {
    for (const offset of run) taken.push(this.#hold(offset, state, id));
    this.#lanes.setNext(state, next);
  }

  /**
   * Takes the records without a lane that are new or still waiting.
   * @returns the new records, which became singles. The others are added to `taken`.
   */
  #takeUnordered(run: readonly number[], id: number, taken: OpenRecord[]): SinglePicks {
    const others = new Set<number>();
    let last = this.#position - 1;
    for (const offset of run) {
      const record = this.#kept.size === 0 ? undefined : this.#kept.get(offset);
      const isNew = record === undefined && offset > last;
      if (isNew && this.#lanes.singles.add(ownLane(offset), id, offset)) {
        last = offset;
        continue;
      }
      others.add(offset);
      const isFree = record === undefined ? offset >= this.#position : this.#isReady(record);
      if (isFree) taken.push(this.#hold(offset, undefined, id));
    }
    const offsets = others.size === 0 ? run : run.filter((offset) => !others.has(offset));
    this.#inFlight += offsets.length;
    return { lanes: [], offsets };
  }

  #isReady({ status, readyMs }: OpenRecord): boolean {
    return status === WAITING && readyMs <= this.#counters.nowMs;
  }

  /** Puts a waiting or new record in flight. @param within is undefined for a record without a lane */
  #hold(offset: number, within: LaneState | undefined, deliveryId: number): OpenRecord {
    const known = this.#kept.get(offset);
    if (known !== undefined) {
      known.deliveryId = deliveryId;
      this.#reasons.clear(known);
      this.#setStatus(known, IN_FLIGHT);
      return known;
    }
    return this.#open(offset, within?.lane ?? 0, within, deliveryId);
  }

  #open(offset: number, lane: Lane, within: LaneState | undefined, deliveryId: number): OpenRecord {
    const record = newRecord(offset, lane, within, deliveryId);
    this.#inFlight += 1;
    if (within !== undefined) {
      within.open.push(record);
      within.busy += 1;
    }
    return record;
  }

  /** Passes the new records of a pick whose lane turned out not to be free. */
  #pass({ lane, run, next }: LanePick): void {
    const from = this.#position;
    const first = run.find((offset) => offset >= from) ?? next;
    if (first >= from && !this.#lanes.isBehind(lane))
      this.#lanes.setNext(this.#laneFor(lane), first);
  }

  #tokenFor(name: string): number {
    if (this.settings.order !== ORDER_TOTAL) return 0;
    if (this.#tokenHolder !== name) this.#counters.lastFencingToken += 1;
    this.#tokenHolder = name;
    return this.#counters.lastFencingToken;
  }

  /** Takes an unfinished record back from its member, together with the later records of its lane. */
  #takeBack(record: OpenRecord, verdict: Verdict): void {
    record.attempts = verdict.attempts;
    record.isOverdue = verdict.isOverdue;
    if (verdict.isDeadLetter) {
      this.#setAside(record, verdict.reason ?? "");
      return;
    }
    if (verdict.reason !== undefined) this.#storeReason(record, verdict.reason, false);
    record.readyMs = this.#counters.nowMs + verdict.delayMs;
    this.#setStatus(record, WAITING, verdict.isPostponed);
    this.#takeBackBehind(record);
  }

  #storeReason(record: OpenRecord, reason: string, isDeadLetter: boolean): void {
    const member = this.memberOf(record.deliveryId);
    this.#reasons.store(record, { reason, member }, isDeadLetter, this.#counters.failures);
  }

  #takeBackBehind({ lane, offset, isPostponed }: OpenRecord): void {
    // Another member may get the next records, and needs a higher fencing token.
    this.#tokenHolder = "";
    // The list is copied, because a record that retention has removed leaves it at once.
    for (const later of [...(this.#lanes.get(lane)?.open ?? [])]) {
      const joins =
        this.hasQueueRules && isPostponed && later.status === WAITING && !later.isPostponed;
      if (later.offset <= offset || (later.status !== IN_FLIGHT && !joins)) continue;
      if (!joins) later.readyMs = 0;
      this.#setStatus(later, WAITING, isPostponed);
    }
  }

  #setAside(record: OpenRecord, reason: string): void {
    this.suspects.clear(record);
    this.#storeReason(record, reason, true);
    this.#setStatus(record, ASIDE);
    this.#takeBackBehind(record);
    if (this.settings.continuesPastAside === 1) this.#lanes.leave(record);
    if (record.within !== undefined) this.#lastLetter = record;
  }

  /** Packs the dead letters, and then keeps the packed ones within these limits. */
  pack(limits: PackedBytes): void {
    const continues = this.settings.continuesPastAside === 1;
    this.passed.add(
      packLetters(this.asideRecords(), this.#lanes, continues, (one) => this.#finish(one)),
    );
    this.packed.limit(limits);
    this.#revision += 1;
  }

  unpack(count: number): void {
    for (const record of unpackLetters(this.#lanes, count)) {
      this.#count(record, 1);
      this.#setStatus(record, WAITING);
    }
    this.#revision += 1;
  }

  /** Whether every record below the position is finished, is a dead letter, or waits for a dead letter. */
  get isQuiet(): boolean {
    if (this.packed.pendingCount > 0) return false;
    return this.#inFlight === 0 && !this.#lanes.hasFree && this.#unordered.size === 0;
  }

  /** How many records {@link leaveBehind} would close. */
  get strandedCount(): number {
    return this.#strandedRuns().reduce((sum, { records }) => sum + records.length, 0);
  }

  /**
   * Turns the records that wait behind dead letters or postponed records into passed records. They no longer count
   * against the limit on open records, which leaves room for other lanes.
   */
  leaveBehind(): void {
    for (const { lane, records } of this.#strandedRuns()) {
      this.#lanes.setNext(lane, records[0]?.offset ?? lane.next);
      for (const record of records) this.#finish(record);
      this.passed.add(records.length);
    }
    this.#revision += 1;
  }

  /** Selects the records to leave behind, oldest dead letter first, without reaching the limit on lanes behind. */
  #strandedRuns(): { readonly lane: LaneState; readonly records: OpenRecord[] }[] {
    const runs = [];
    let keysRoom = this.settings.keysBehindMax - this.limitedBehind - 1;
    for (const lane of this.#lanes.stalled()) {
      const isDead = lane.open[0]?.status === ASIDE;
      if (!isDead && !this.hasQueueRules) continue;
      // Failed attempts must not be forgotten, nor delays and suspicions.
      const mustStay = (one: OpenRecord, at: number) =>
        at === 0 || one.status !== WAITING || one.attempts > 0 || (!isDead && this.#isParked(one));
      const kept = lane.open.findLastIndex(mustStay);
      const takesRoom = isDead && lane.next < 0;
      if (kept === lane.open.length - 1 || (takesRoom && keysRoom <= 0)) continue;
      if (takesRoom) keysRoom -= 1;
      runs.push({ lane, records: lane.open.slice(kept + 1) });
    }
    return runs;
  }

  /**
   * Retries dead letters if `again` is true, and otherwise skips them.
   * @param includesRetrying does the same with records that await a retry
   * @returns how many of the offsets were such records
   */
  release(offsets: readonly number[], again: boolean, includesRetrying = false): number {
    let count = this.packed.release(offsets, again, (one) => this.jobs.end(one, "canceled"));
    for (const offset of offsets) {
      const record = this.#kept.get(offset);
      if (record === undefined) continue;
      const isRetrying = includesRetrying && awaitsRetry(record, this.#counters.nowMs);
      if (record.status !== ASIDE && !isRetrying) continue;
      count += 1;
      this.jobs.defer(offset, undefined);
      if (!again) this.cancel(offset, 0);
      else if (isRetrying) {
        record.readyMs = 0;
        this.#setStatus(record, WAITING, record.isPostponed);
      } else this.#retry(record);
    }
    return count;
  }

  /** Finishes a record that is kept, or is in flight with this delivery, as canceled. */
  cancel(offset: number, deliveryId: number): void {
    const record = this.#changeable(offset, deliveryId);
    if (record === undefined) return;
    this.#finish(record);
    this.jobs.end(offset, "canceled");
  }

  /** Sets the delay of a record that waits, or is in flight with this delivery. It keeps its attempts and its reason. */
  postpone(offset: number, deliveryId: number, delayMs: number): void {
    const record = this.#changeable(offset, deliveryId);
    if (record === undefined) return;
    record.readyMs = this.#counters.nowMs + delayMs;
    this.#setStatus(record, WAITING, record.isPostponed || delayMs > 0);
    this.#takeBackBehind(record);
  }

  #changeable(offset: number, deliveryId: number): OpenRecord | undefined {
    this.#openSingle(this.#singleAt(offset, deliveryId));
    return this.#kept.get(offset) ?? this.#leases.recordAt(offset, deliveryId);
  }

  #retry(record: OpenRecord): void {
    // Its lane has continued without it, so it is no longer ordered.
    if (record.within === undefined) record.lane = 0;
    record.attempts = 0;
    record.readyMs = 0;
    this.#reasons.clear(record);
    this.#setStatus(record, WAITING);
  }

  /** Closes an open record, which may free its lane. */
  #finish(record: OpenRecord): void {
    this.suspects.clear(record);
    this.#count(record, -1);
    this.#reasons.clear(record);
    this.#kept.delete(record.offset);
    this.#lanes.leave(record);
    record.status = DONE;
    this.#index(record);
  }

  #setStatus(record: OpenRecord, status: OpenRecord["status"], isPostponed = false): void {
    if (status !== IN_FLIGHT && record.offset < this.#firstKept) {
      // Retention removed the record while it was in flight, so it cannot be delivered again.
      this.#overtaken += 1;
      this.#finish(record);
      return;
    }
    const lane = record.within;
    if (lane !== undefined) {
      lane.busy += Number(status !== WAITING) - Number(record.status !== WAITING);
    }
    this.#count(record, -1);
    record.status = status;
    record.isPostponed = isPostponed;
    this.#count(record, 1);
    if (status === IN_FLIGHT) this.#kept.delete(record.offset);
    else this.#kept.set(record.offset, record);
    this.#index(record);
  }

  #count(record: OpenRecord, change: 1 | -1): void {
    this.suspects.count(record, change);
    if (change < 0) this.timers.delete(record);
    else if (record.status === WAITING && record.readyMs > this.nowMs) this.timers.add(record);
    if (record.isPostponed) this.#postponed += change;
    if (record.status === WAITING) this.#waiting += change;
    else if (record.status === ASIDE) this.#aside[change > 0 ? "add" : "delete"](record);
    else {
      if (change > 0) this.#inFlight += 1;
      // A new delivery counts its own records, in `#begin`.
      if (change < 0) this.#leaveDelivery(record.deliveryId, 1);
    }
  }

  /** Notes that `count` records of a delivery are no longer in flight. */
  #leaveDelivery(id: number, count: number): void {
    this.#inFlight -= count;
    this.#leases.release(id, count);
  }

  #laneFor(lane: Lane): LaneState {
    return this.#laneAt(lane) ?? this.#lanes.add(lane);
  }

  /** Returns the state of a lane, and creates it if the lane has a single. */
  #laneAt(lane: Lane): LaneState | undefined {
    this.#openSingle(this.#lanes.singles.find(lane));
    return this.#lanes.get(lane);
  }

  /** Converts the single in `slot` to an open record. It does nothing if `slot` is -1. */
  #openSingle(slot: number): void {
    if (slot >= 0) this.#leases.insert(this.#lanes.openSingle(slot));
  }

  /** Seeks to `offset` as soon as nothing is in flight. */
  move(offset: number): void {
    this.#moveTo = offset;
    this.#revision += 1;
  }

  /** Completes a seek, which keeps only the dead letters below its target. It must be called after each command. */
  moveIfIdle(): void {
    if (this.#moveTo < 0 || this.#inFlight > 0) return;
    const to = Math.max(this.#moveTo, this.#firstKept);
    const { startOffset } = this.passed.rangeBelow(this.#position);
    const [retried] = this.packed.letters.list("retried", 0, 1);
    const waiting = [...this.#kept.values()].filter(({ status }) => status === WAITING);
    this.jobs.moved(to, Math.min(startOffset, retried?.offset ?? to), waiting);
    this.#moveTo = -1;
    this.#position = to;
    this.#revision += 1;
    for (const record of [...this.#kept.values()]) {
      if (record.status === WAITING || record.offset >= to) this.#finish(record);
    }
    for (const state of [...this.#lanes.all()]) this.#lanes.setNext(state, -1);
    this.packed.seek(to);
    this.passed.reset();
  }

  /** Notes that `count` delayed records were removed before they were due. */
  loseDelayed(count: number): void {
    this.#overtaken += count;
  }

  /**
   * Must precede a {@link trim}, which counts every offset from the position on as overtaken.
   * @param count those of them that a consumer group never gets: aborted records, and originals of delayed records
   */
  discountHidden(count: number): void {
    this.#overtaken -= count;
  }

  /** Notes that retention has removed the records below `before`. */
  trim(before: number): void {
    this.lastTrimmedLetters = 0;
    if (before <= this.#firstKept) return;
    const { aside } = this;
    const { letterCount, laneCount } = this.packed.trim(before, this.#position);
    this.#overtaken += letterCount + laneCount;
    if (laneCount > 0) this.passed.reset();
    this.#firstKept = before;
    this.jobs.trim(before);
    this.#revision += 1;
    for (const record of [...this.#kept.values()]) {
      if (record.offset >= before || record.status === IN_FLIGHT) continue;
      this.#overtaken += 1;
      this.#finish(record);
    }
    for (const state of [...this.#lanes.all()]) {
      if (state.next < 0 || state.next >= before) continue;
      this.#overtaken += 1;
      // Only the log knows where the lane continues. The leader searches it, and may find nothing.
      this.#lanes.setNext(state, before < this.#position ? before : -1);
      this.passed.reset();
    }
    this.lastTrimmedLetters = aside - this.aside;
    if (this.#position >= before) return;
    this.#overtaken += before - this.#position;
    this.#position = before;
  }

  /** Returns everything that later commands depend on, in an order that is the same on every replica. */
  save(): SavedState {
    const records = this.openRecords().sort((left, right) => left.offset - right.offset);
    return {
      position: this.#position,
      revision: this.#revision,
      overtaken: this.#overtaken,
      firstKept: this.#firstKept,
      tokenHolder: this.#tokenHolder,
      moveTo: this.#moveTo,
      members: Array.from(this.members, ([name, member]) => ({ name, ...member })),
      deliveries: Array.from(this.#leases.all, ([id, { member, endsMs }]) => {
        return { id, member, endsMs };
      }),
      records: records.map(({ within, isOverdue: _, ...record }) => {
        const isOrdered = within !== undefined || (record.status === IN_FLIGHT && record.lane > 0);
        return { ...record, isOrdered };
      }),
      behind: this.#lanes.behind().sort((left, right) => left.lane - right.lane),
      sections: {
        jobs: this.jobs.save(),
        suspects: this.suspects.save(),
        countedLeases: this.#leases.saveCounted(),
        deadLetters: this.packed.isUnused ? undefined : this.packed.encode(),
      },
    };
  }

  static restore(
    saved: SavedState,
    settings: EffectiveGroupSettings,
    counters: GroupCounters,
  ): GroupState {
    const members = new Members(
      saved.members.map(({ name, ...member }) => [name, { ...member, inFlight: 0 }]),
    );
    const state = new GroupState(settings, saved.position, counters, members);
    state.#revision = saved.revision;
    state.#overtaken = saved.overtaken;
    state.#firstKept = saved.firstKept;
    state.#tokenHolder = saved.tokenHolder;
    state.#moveTo = saved.moveTo;
    state.jobs.load(saved.sections?.jobs && bytesOf(saved.sections.jobs));
    const { suspects, countedLeases, deadLetters } = saved.sections ?? {};
    state.suspects.restore(suspects && bytesOf(suspects), saved.records);
    const counted = readCounted(countedLeases && bytesOf(countedLeases));
    const recordsOf = state.#restoreRecords(saved.records);
    for (const { id, member, endsMs } of saved.deliveries) {
      const records = recordsOf.get(id) ?? [];
      const inFlight = records.length;
      state.#leases.begin(id, {
        member,
        endsMs,
        singles: NO_SINGLES,
        records,
        inFlight,
        countsExpiry: counted.has(id),
      });
    }
    for (const { lane, next } of saved.behind) state.#lanes.setNext(state.#laneFor(lane), next);
    for (const lane of [...state.#lanes.all()]) state.#lanes.update(lane);
    if (deadLetters !== undefined) state.packed.read(new ByteReader(bytesOf(deadLetters)));
    state.passed.reset();
    return state;
  }

  /** @returns the records in flight by delivery */
  #restoreRecords(saved: readonly SavedRecord[]): ReadonlyMap<number, OpenRecord[]> {
    const recordsOf = new Map<number, OpenRecord[]>();
    for (const { isOrdered, ...fields } of saved) {
      const within = isOrdered ? this.#laneFor(fields.lane) : undefined;
      const record: OpenRecord = { ...fields, within, isOverdue: false };
      const { deliveryId, lane, offset, status } = record;
      this.#count(record, 1);
      this.#reasons.add(record);
      if (within !== undefined) {
        within.open.push(record);
        within.busy += Number(status !== WAITING);
      }
      if (lane === 0) this.#index(record);
      if (status !== IN_FLIGHT) {
        this.#kept.set(offset, record);
        continue;
      }
      const others = recordsOf.get(deliveryId);
      if (others === undefined) recordsOf.set(deliveryId, [record]);
      else others.push(record);
    }
    return recordsOf;
  }
}

/** Merges two lists that are sorted by offset. */
function merged(left: SinglePicks, right: SinglePicks): SinglePicks {
  if (left.offsets.length === 0) return right;
  if (right.offsets.length === 0) return left;
  const lanes: Lane[] = [];
  const offsets: number[] = [];
  let at = 0;
  const take = ({ lanes: own, offsets: from }: SinglePicks, place: number) => {
    const offset = from[place]!;
    lanes.push(own[place] ?? ownLane(offset));
    offsets.push(offset);
  };
  for (const [place, offset] of right.offsets.entries()) {
    for (; (left.offsets[at] ?? offset) < offset; at += 1) take(left, at);
    take(right, place);
  }
  for (; at < left.offsets.length; at += 1) take(left, at);
  return { lanes, offsets };
}
