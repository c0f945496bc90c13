// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { firstNotBefore } from "../../base/search.ts";
import { MIB } from "../../base/units.ts";
import { isSerial } from "../definitions/settings.ts";
import type { DeliverCommand, LanePick, SinglePicks } from "../groups/commands.ts";
import type { Lane } from "../groups/lane.ts";
import type { LaneTable } from "../groups/lane-table.ts";
import {
  awaitsRetry,
  DEAD_LETTER,
  type LaneState,
  type OpenRecord,
} from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { RecordRun } from "../records/reads.ts";
import type { ResponseMemory } from "./calls.ts";
import type { SuspectSelector } from "./isolation.ts";
import type { LaneIndex } from "./lane-index.ts";
import { SKIPPED } from "./lane-reader.ts";
import { findOldestLanes } from "./oldest-lanes.ts";
import type { PendingSettlements } from "./pending-settlements.ts";
import { placeOf } from "./received.ts";

/** A scan ends after it has passed this many records or bytes, and the position moves past them. */
const PASSED_MAX = 1_000;
const PASSED_BYTES_MAX = 8 * MIB;

/** To find the oldest passed records, this many lanes are compared for each record that the members want. */
const COMPARED_LANES = 8;

/** The limits on the number of records that one read for a scan asks for. */
const SCAN_RECORDS_MIN = 100;
const SCAN_RECORDS_MAX = 10_000;

/** The limit on the bytes of new records in one delivery. They stay in memory until it is applied. */
const BYTES_MAX = 8 * MIB;

/** A member that waits for records. */
export interface WaitingMember {
  readonly member: string;
  /** See `Recipient.sequence`. */
  readonly sequence: number;
  readonly recordsMax: number;
  readonly bytesMax: number;
  /**
   * The member is Kafka's. It gets one record of a lane at a time, because it cannot be told to leave the later ones after
   * a failure. See also `Recipient.countsExpiry`.
   */
  readonly takesOnePerLane?: boolean | undefined;
  /** New records are picked only if it has room. The size of the others is known only when they are read for the response. */
  readonly memory?: ResponseMemory | undefined;
}

/** What a delivery takes first: see `turns.ts`. In the turn of the first attempts, it takes no open records. */
export type Turn = "suspects" | "retries" | "firstAttempts";

/** How one delivery lets the lanes take turns: see `key-turns.ts`. */
export interface KeyTurn {
  /** This many of the oldest passed records need no turn. */
  readonly byAgeMax: number;
  /** New records go before the other passed ones. */
  readonly isScanFirst: boolean;
  /** If the scan only passes records, the last member may wait for the next one. */
  readonly mayWaitForScan: boolean;
  /** The scan passes the records of these lanes even if they are free, but those of at most `yieldingMax` lanes. */
  readonly served: Pick<ReadonlySet<Lane>, "has">;
  readonly yieldingMax: number;
}

/** Replaces the lane of a single pick that has become an {@link OpenPick}. */
const NO_LANE: Lane = -1;

/** The records that are picked for one member. */
class Portion {
  readonly waiting: WaitingMember;
  /** The index of the member among those that wait. */
  readonly number: number;
  readonly picks: OpenPick[] = [];
  /** See `SinglePicks`. */
  readonly lanes: Lane[] = [];
  readonly offsets: number[] = [];
  /** Some of the lanes are {@link NO_LANE}. */
  hasGrown = false;
  readonly unordered: number[] = [];
  /** Some of the unordered records are redeliveries, so the list is not sorted. */
  hasWaited = false;
  count = 0;
  bytes = 0;
  /** The member gets no further records. */
  isClosed = false;

  constructor(waiting: WaitingMember, number: number) {
    this.waiting = waiting;
    this.number = number;
  }

  get singles(): SinglePicks {
    const { lanes, offsets } = this;
    if (!this.hasGrown) return { lanes, offsets };
    return {
      lanes: lanes.filter((lane) => lane !== NO_LANE),
      offsets: offsets.filter((_, place) => lanes[place] !== NO_LANE),
    };
  }

  /** See `PickedDelivery.hasHotKey`. */
  get hasHotKey(): boolean {
    const { recordsMax } = this.waiting;
    return this.picks.some(({ run, next }) => next >= 0 && 2 * run.length >= recordsMax);
  }

  /** Whether a record of this size fits. The first record always does. */
  fits(bytes: number): boolean {
    if (this.isClosed || this.count >= this.waiting.recordsMax) return false;
    return this.count === 0 || this.bytes + bytes <= this.waiting.bytesMax;
  }
}

interface OpenPick extends LanePick {
  readonly run: number[];
  next: number;
  readonly portion: Portion;
  /** No record may be added to the run. */
  isFull: boolean;
}

/** A lane that is behind, and whose next record need not wait for an open one. */
interface FreeLane {
  readonly lane: Lane;
  /** See `LaneState.next`. */
  readonly next: number;
}

/**
 * Picks the records of one delivery, and fills one waiting member after the other. It takes, in this order:
 *
 * 1. restricted suspects (`isolation.ts`), and other records that wait for redelivery, longest due first, as far as the
 *    {@link Turn} allows (in the constructor);
 * 2. passed records of lanes that are free now, oldest first (in the constructor);
 * 3. new records from the position on ({@link scan}), and passes those whose lanes are not free.
 *
 * With a {@link KeyTurn}, step 2 takes some lanes by age and the others in the order in which they became free, and step 3 also
 * passes the records of lanes that have had their turn. What is left of step 2 then follows in {@link finish}.
 *
 * The picker does not change the state. It does change the index, which must remain valid if the delivery is never
 * proposed. `invariants.ts` lists what the result must satisfy.
 */
export class Picker<M extends WaitingMember = WaitingMember> {
  /** The new position: the offset at which the scan continues. */
  to: number;
  readonly waiting: readonly M[];
  readonly turn: Turn;
  /** The members that have no memory for their first record, each with the size of that record. */
  readonly lacking = new Map<WaitingMember, number>();
  readonly #state: GroupState;
  /** The revision of the state from which the records are picked. */
  readonly #revision: number;
  readonly #index: LaneIndex;
  readonly #settling: PendingSettlements;
  readonly #nowMs: number;
  readonly #keyTurn: KeyTurn | undefined;
  /** The free lanes whose records the scan has passed, without a pick so far. Each has the portion that was being filled. */
  readonly #yielding = new Map<Lane, FreeLane & { readonly portion: Portion }>();
  /** The portions of the first waiting members. Each is created when its member's turn comes. */
  readonly #portions: Portion[] = [];
  /** The lanes of which exactly one new record is picked, each with its portion's number and its index there. */
  readonly #singles: LaneTable;
  /** All other picked lanes. Invariant: no lane is both here and in {@link #singles}. */
  readonly #picks = new Map<Lane, OpenPick>();
  /** The index of the member that is being filled. */
  #at = 0;
  /** How many more records may be opened, and how many more lanes may fall behind. */
  #room: number;
  #keysRoom: number;
  readonly #flightMax: number;
  #count = 0;
  #bytes = 0;
  /** The picked records that are open already. */
  #retryCount = 0;
  /** Those that were passed. */
  #behindCount = 0;
  readonly #byAge: LanePick[] = [];
  #hasSuspects = false;
  /** The number and the size of the new records that were passed. */
  #passedCount = 0;
  #passedBytes = 0;
  /** See `DeliverCommand.skippedCount`. */
  #skippedCount = 0;
  /** One of them waits for a dead letter or a retry. It counts as blocked only once the position has moved past it. */
  #hasPassedBlocked = false;
  /** A pick delivers nothing, but corrects where its lane continues. */
  #isTidying = false;
  /** The last attempt of an overdue record is in flight or picked: see {@link #mayGo}. */
  #hasOverdue = false;

  /**
   * @param nowMs the time by the groups' clock
   * @param countMax the limit on the records of all members together
   */
  constructor(
    state: GroupState,
    index: LaneIndex,
    settling: PendingSettlements,
    nowMs: number,
    waiting: readonly M[],
    selectSuspects?: SuspectSelector,
    countMax = Number.POSITIVE_INFINITY,
    turn: Turn = "suspects",
    keyTurn?: KeyTurn,
  ) {
    this.#state = state;
    this.#revision = state.revision;
    this.#index = index;
    this.#settling = settling;
    this.#nowMs = nowMs;
    this.#keyTurn = keyTurn;
    this.waiting = waiting;
    this.turn = turn;
    this.to = state.position;
    this.#singles = index.picked;
    this.#singles.clear();
    this.#room = Math.min(state.settings.openMax - state.openCount + settling.count, countMax);
    this.#keysRoom = state.settings.keysBehindMax - state.limitedBehind;
    this.#flightMax = Math.min(state.settings.openMax - state.inFlight + settling.count, countMax);
    if (turn === "suspects" && selectSuspects) this.#pickSuspects(selectSuspects);
    if (turn !== "firstAttempts" && state.waiting > 0) this.#pickRetries();
    if (turn === "retries" && selectSuspects) this.#pickSuspects(selectSuspects);
    if (state.behind === 0) return;
    if (isSerial(state.settings)) {
      // No later record may start while the log is searched for the oldest one.
      if (!this.#pickByAge(1)) this.#room = 0;
      return;
    }
    if (keyTurn !== undefined) this.#pickByAge(keyTurn.byAgeMax);
    if (keyTurn?.isScanFirst !== true) this.#pickPassed();
  }

  /** Whether the state's revision has changed since the picking began, so that the delivery would be ignored. */
  get isStale(): boolean {
    return this.#state.revision !== this.#revision;
  }

  /** The portion of the first member that can still take a record. */
  get #portion(): Portion | undefined {
    for (; this.#at < this.waiting.length; this.#at += 1) {
      const portion = this.#portions[this.#at] ?? this.#begin();
      if (portion?.fits(0) === true) return portion;
    }
    return undefined;
  }

  #begin(): Portion | undefined {
    const waiting = this.waiting[this.#portions.length];
    if (waiting === undefined) return undefined;
    const portion = new Portion(waiting, this.#portions.length);
    this.#portions.push(portion);
    return portion;
  }

  get #isFull(): boolean {
    return this.#portion === undefined;
  }

  /** Whether it is useful to {@link scan} more records. */
  get wantsMore(): boolean {
    if (this.#room <= 0 || this.#keysRoom <= 0 || this.#isFull) return false;
    if (this.#bytes >= BYTES_MAX || this.hasPassedEnough) return false;
    if (this.#skippedCount >= PASSED_MAX) return false;
    return this.#count > 0 || this.to - this.#state.position < PASSED_MAX;
  }

  /** Ends the scan, so that other members do not wait while the whole backlog is read for one that gets nothing. */
  get hasPassedEnough(): boolean {
    return this.#passedCount >= PASSED_MAX || this.#passedBytes >= PASSED_BYTES_MAX;
  }

  /** How many records to {@link scan} next. Most records can be delivered, so this is about what the members want. */
  get scanRecords(): number {
    let wanted = 0;
    for (let at = this.#at; at < this.waiting.length && wanted < SCAN_RECORDS_MAX; at += 1) {
      wanted += (this.waiting[at]?.recordsMax ?? 0) - (this.#portions[at]?.count ?? 0);
    }
    return Math.max(Math.min(wanted, this.#room, SCAN_RECORDS_MAX), SCAN_RECORDS_MIN);
  }

  /**
   * Where an expiry counts as a failed attempt (below feature level 18, and for Kafka's members), an overdue record may
   * have crashed a process with several members. Its last attempt waits until no other such attempt is in flight.
   */
  #mayGo(record: OpenRecord): boolean {
    const isOverdue = (one: OpenRecord) => one.isOverdue && this.#state.isLastAttempt(one);
    if (!isOverdue(record)) return true;
    const isThere = (one: OpenRecord) =>
      isOverdue(one) && !this.#settling.includes(one.offset, one.deliveryId);
    this.#hasOverdue ||= this.#state.hasInFlight(isThere);
    if (this.#hasOverdue) return false;
    this.#hasOverdue = true;
    return true;
  }

  /** Reserves the portion of a member that has nothing yet, for a record that must be delivered alone. */
  #takeWhole(): Portion | undefined {
    const portion = this.#portions.find((one) => one.count === 0 && !one.isClosed) ?? this.#begin();
    if (portion === undefined) return undefined;
    portion.isClosed = true;
    return portion;
  }

  #add(portion: Portion, bytes: number): void {
    portion.count += 1;
    portion.bytes += bytes;
    this.#bytes += bytes;
    this.#count += 1;
  }

  #isReady(record: OpenRecord): boolean {
    return record.readyMs <= this.#nowMs && !this.#state.suspects.isRestricted(record);
  }

  /** How many more records may be in flight. Postponed records are exempt from `openMax` only while they wait. */
  get #flightRoom(): number {
    return this.#flightMax - this.#count;
  }

  /** Adds a record that is open already. */
  #addWaiting(portion: Portion): void {
    this.#add(portion, 0);
    this.#retryCount += 1;
    this.#room = Math.min(this.#room, this.#flightRoom);
  }

  #addUnordered(portion: Portion, { offset }: Readonly<OpenRecord>): void {
    portion.unordered.push(offset);
    portion.hasWaited = true;
    this.#addWaiting(portion);
  }

  /** A member that gets restricted suspects gets nothing else. */
  #pickSuspects(select: SuspectSelector): void {
    for (let at = 0; at < this.waiting.length; at += 1) {
      const portion = this.#portions[at] ?? this.#begin();
      if (portion === undefined || portion.count > 0 || portion.isClosed) continue;
      const { member, recordsMax, takesOnePerLane } = portion.waiting;
      const countMax = Math.min(recordsMax, this.#flightRoom);
      for (const records of select(member, countMax, takesOnePerLane ? 1 : countMax)) {
        portion.isClosed = true;
        this.#hasSuspects = true;
        const first = records[0]!;
        if (first.within === undefined) {
          this.#addUnordered(portion, first);
          continue;
        }
        const run = records.map(({ offset }) => offset);
        this.#keep({ lane: first.lane, run, next: first.within.next, portion, isFull: true });
        for (const _ of run) this.#addWaiting(portion);
      }
    }
  }

  /** Picks the due records that have no lane, and the free lanes that begin with a due record. */
  #pickRetries(): void {
    for (const record of dueRecords(this.#state, this.#nowMs)) {
      if (this.#isFull || this.#flightRoom <= 0) return;
      const { within } = record;
      if (within !== undefined) {
        if (within.busy === 0 && within.open[0] === record) this.#pickWaiting(within.lane);
      } else if (this.#isReady(record) && this.#mayGo(record)) {
        const portion = this.#state.isLastAttempt(record) ? this.#takeWhole() : this.#portion;
        if (portion !== undefined) this.#addUnordered(portion, record);
      }
    }
  }

  /** Whether the record has failed or was postponed. It may well be again, so the rest of its lane does not go with it. */
  #isDoubtful(record: OpenRecord): boolean {
    if (record.isPostponed && record.readyMs > 0) return true;
    return record.attempts > 0 && !record.isOverdue && !this.#state.suspects.has(record);
  }

  /**
   * Picks from the `count` free lanes with the oldest passed records. Unlike {@link #pickPassed}, it compares all lanes.
   * @returns false if one of these records must be searched for first
   */
  #pickByAge(count: number): boolean {
    if (count <= 0 || this.#room <= 0) return true;
    const isFree = ({ lane, open }: Readonly<LaneState>) =>
      (open.length === 0 || this.#isSettling(open)) && !this.#isPicked(lane);
    let isKnown = true;
    for (const { lane, next } of findOldestLanes(this.#state, this.#index, count, isFree)) {
      const portion = this.#portion;
      if (portion === undefined || this.#room <= 0) break;
      const pick: OpenPick = { lane, run: [], next, portion, isFull: true };
      this.#pickBehind([pick]);
      if (pick.run.length > 0) this.#byAge.push(pick);
      if (pick.next === next) isKnown = false;
      else this.#keep(pick);
    }
    return isKnown;
  }

  /** Picks from the free lanes that begin with a passed record. */
  #pickPassed(): void {
    const free = new Map<Lane, FreeLane>();
    const freeMax = COMPARED_LANES * this.waiting.reduce((sum, one) => sum + one.recordsMax, 0);
    for (const lane of this.#state.lanes.readyPassed) {
      if (this.#isFull || this.#flightRoom <= 0 || free.size >= freeMax) break;
      const known = this.#state.lanes.get(lane);
      if (known !== undefined && !this.#isPicked(lane)) free.set(lane, known);
    }
    this.#settling.forEach(({ offset, deliveryId }) => {
      const lane = this.#state.recordAt(offset, deliveryId)?.lane ?? 0;
      const isNew = lane !== 0 && !this.#isPicked(lane) && !free.has(lane);
      const known = isNew ? this.#state.lanes.get(lane) : undefined;
      if (known === undefined || known.next < 0) return;
      if (this.#isSettling(known.open)) free.set(lane, known);
    });
    const lanes = [...free.values()];
    if (this.#keyTurn === undefined) lanes.sort((left, right) => left.next - right.next);
    this.#pickOldest(lanes);
  }

  #isPicked(lane: Lane): boolean {
    return this.#picks.has(lane) || this.#singles.find(lane) >= 0;
  }

  /**
   * Gives the lanes that are behind, or fall behind now, what the scan has left.
   * @param waitsForScan keeps a member and its part of the quota for the next scan
   */
  #pickAfterScan({ isScanFirst }: KeyTurn, waitsForScan: boolean): void {
    if (waitsForScan) this.#room = Math.min(this.#room, this.waiting.length - this.#at) - 1;
    if (isScanFirst && this.#room > 0) this.#pickPassed();
    if (this.#room > 0) this.#pickOldest([...this.#yielding.values()]);
    for (const { lane, next, portion } of this.#yielding.values())
      if (!this.#picks.has(lane)) this.#keep({ lane, run: [], next, portion, isFull: true });
  }

  /** Picks from a lane whose open records wait for redelivery. */
  #pickWaiting(lane: Lane): void {
    const known = this.#state.lanes.get(lane);
    const [first] = known?.open ?? [];
    if (known === undefined || first === undefined) return;
    if (!this.#isReady(first) || !this.#mayGo(first)) return;
    const isAlone = this.#state.isLastAttempt(first);
    const portion = isAlone ? this.#takeWhole() : this.#portion;
    if (portion === undefined) return;
    const run: number[] = [];
    const mayAdd = !isAlone && !this.#isDoubtful(first) && portion.waiting.takesOnePerLane !== true;
    for (const record of known.open) {
      const isNext = run.length === 0 || (mayAdd && !this.#state.isLastAttempt(record));
      if (!isNext || !this.#isReady(record) || (!isAlone && !portion.fits(0))) break;
      run.push(record.offset);
      this.#addWaiting(portion);
      if (this.#flightRoom <= 0) break;
    }
    const pick: OpenPick = { lane, run, next: known.next, portion, isFull: true };
    if (run.length === known.open.length && mayAdd) this.#pickBehind([pick]);
    if (run.length > 0 || pick.next !== known.next) this.#keep(pick);
  }

  /**
   * Gives each member the oldest records of its share of the lanes. They lie close together in the log, whereas the
   * records of a single lane are as far apart as there are keys, and would need one read each.
   * @param free is in the order in which the lanes are served
   */
  #pickOldest(free: FreeLane[]): void {
    for (let portion = this.#portion; portion !== undefined; portion = this.#portion) {
      const share = free.splice(0, this.#laneShare(portion));
      if (share.length === 0) return;
      const picks = share.map(({ lane, next }): OpenPick => {
        return { lane, run: [], next, portion, isFull: true };
      });
      this.#pickBehind(picks);
      const unserved: FreeLane[] = [];
      for (const [at, pick] of picks.entries()) {
        const known = share[at] ?? pick;
        if (pick.run.length === 0 && pick.next >= 0 && !portion.fits(0)) unserved.push(known);
        else if (pick.run.length > 0 || pick.next !== known.next) this.#keep(pick);
      }
      if (this.#room <= 0) return;
      free.unshift(...unserved);
    }
  }

  /** How many of the lanes that are behind a member may take, so that the other members have work too. */
  #laneShare({ waiting: { recordsMax } }: Portion): number {
    const { limitedBehind, members, settings } = this.#state;
    const busyMax = Math.ceil(settings.openMax / recordsMax);
    const memberCount = Math.min(members.activeCount + this.waiting.length, busyMax);
    return Math.min(Math.ceil(Math.max(limitedBehind, 1) / memberCount), recordsMax);
  }

  #isSettling(records: readonly OpenRecord[]): boolean {
    if (this.#settling.isEmpty) return false;
    return records.every(({ offset, deliveryId }) => this.#settling.includes(offset, deliveryId));
  }

  /** Adds records that were passed, the oldest first, to picks of one portion, and finds where their lanes continue. */
  #pickBehind(picks: readonly OpenPick[]): void {
    // The queue ends with the oldest record.
    const queue = picks.filter((pick) => this.#advance(pick));
    queue.sort((left, right) => right.next - left.next);
    for (let pick = queue.pop(); pick !== undefined; pick = queue.pop()) {
      if (this.#room <= 0 || !pick.portion.fits(0)) return;
      pick.run.push(pick.next);
      this.#add(pick.portion, 0);
      this.#behindCount += 1;
      this.#room -= 1;
      // A lower bound is enough.
      pick.next += 1;
      if (!this.#advance(pick) || pick.portion.waiting.takesOnePerLane) continue;
      const { next } = pick;
      const place = firstNotBefore(0, queue.length, (at) => (queue[at]?.next ?? 0) > next);
      queue.splice(place, 0, pick);
    }
  }

  /** Moves `next` to the lane's next passed record. @returns false if there is none, or the index does not know it */
  #advance(pick: OpenPick): boolean {
    const { lane } = pick;
    const next = pick.next < 0 ? -1 : this.#index.next(lane, pick.next, this.to);
    if (next === "unknown") return false;
    pick.next = next;
    if (next >= 0) return true;
    this.#index.forget(lane);
    pick.isFull = false;
    return false;
  }

  #keep(pick: OpenPick): void {
    if (pick.run.length === 0) this.#isTidying = true;
    this.#picks.set(pick.lane, pick);
    pick.portion.picks.push(pick);
  }

  /** Picks or passes the records of `run` from {@link to} on, until a limit is reached. */
  scan(run: RecordRun, laneAt: (run: RecordRun, at: number) => Lane): void {
    const { offsets, starts, ends, count } = run;
    let at = placeOf(run, this.to);
    let portion = this.#portion;
    for (; at < count && this.#room > 0 && this.#keysRoom > 0; at += 1) {
      const offset = offsets[at]!;
      const lane = laneAt(run, at);
      if (lane === SKIPPED) {
        this.#skippedCount += 1;
        this.to = offset + 1;
        continue;
      }
      const bytes = ends[at]! - starts[at]!;
      while (portion !== undefined && !(portion.fits(bytes) && this.#reserve(portion, bytes))) {
        portion.isClosed = true;
        portion = this.#portion;
      }
      this.to = offset;
      if (portion === undefined) return;
      this.#offer(offset, bytes, lane, portion);
      this.to = offset + 1;
    }
    if (at === count) this.to = Math.max(this.to, run.resumeOffset);
  }

  #reserve({ bytes, count, waiting }: Portion, moreBytes: number): boolean {
    if (waiting.memory?.reserve(bytes + moreBytes) !== false) return true;
    if (count === 0) this.lacking.set(waiting, moreBytes);
    return false;
  }

  #offer(offset: number, bytes: number, lane: Lane, portion: Portion): void {
    if (lane === 0) {
      portion.unordered.push(offset);
      this.#add(portion, bytes);
      this.#room -= 1;
      return;
    }
    let pick = this.#pickOf(lane);
    if (pick === undefined) {
      const { singles } = this.#state.lanes;
      const slot = singles.find(lane);
      const known = slot < 0 ? this.#state.lanes.get(lane) : undefined;
      const first = known?.open[0];
      if (first !== undefined)
        this.#hasPassedBlocked ||= first.status === DEAD_LETTER || awaitsRetry(first, this.#nowMs);
      const isYielding = this.#yielding.size > 0 && this.#yielding.has(lane);
      if (isYielding || (known !== undefined && known.next >= 0)) {
        this.#pass(lane, offset, bytes, false);
        return;
      }
      // Room is reserved in any case, because the lane may no longer be free when the delivery is applied.
      this.#keysRoom -= 1;
      const isFree =
        slot < 0
          ? known === undefined || this.#isSettling(known.open)
          : this.#settling.includes(singles.placeAt(slot), singles.holderAt(slot));
      if (isFree && this.#hasHadTurn(lane)) {
        this.#yielding.set(lane, { lane, next: offset, portion });
        this.#pass(lane, offset, bytes, true);
        return;
      }
      if (isFree) {
        this.#singles.add(lane, portion.number, portion.lanes.length);
        portion.lanes.push(lane);
        portion.offsets.push(offset);
        this.#add(portion, bytes);
        this.#room -= 1;
        return;
      }
      pick = { lane, run: [], next: -1, portion, isFull: true };
      this.#picks.set(lane, pick);
      portion.picks.push(pick);
    } else if (pick.next < 0 && (pick.run.at(-1) ?? -1) < this.#state.position) {
      this.#keysRoom -= 1;
    }
    const mayAdd = pick.run.length === 0 || portion.waiting.takesOnePerLane !== true;
    if (!pick.isFull && pick.portion === portion && mayAdd) {
      pick.run.push(offset);
      this.#add(portion, bytes);
      this.#room -= 1;
      return;
    }
    pick.isFull = true;
    this.#pass(lane, offset, bytes, pick.next < 0);
    if (pick.next < 0) pick.next = offset;
  }

  #hasHadTurn(lane: Lane): boolean {
    const turn = this.#keyTurn;
    return turn !== undefined && this.#yielding.size < turn.yieldingMax && turn.served.has(lane);
  }

  /** @param isFirst whether this is the lane's first passed record */
  #pass(lane: Lane, offset: number, bytes: number, isFirst: boolean): void {
    this.#index.passed(lane, offset, isFirst);
    this.#passedCount += 1;
    this.#passedBytes += bytes;
  }

  /** Returns the lane's pick so that another record can be added. A single pick becomes an {@link OpenPick}. */
  #pickOf(lane: Lane): OpenPick | undefined {
    const slot = this.#singles.find(lane);
    if (slot < 0) return this.#picks.size === 0 ? undefined : this.#picks.get(lane);
    const portion = this.#portions[this.#singles.holderAt(slot)];
    const place = this.#singles.placeAt(slot);
    this.#singles.removeAt(slot);
    if (portion === undefined) return undefined;
    const run = [portion.offsets[place]!];
    portion.lanes[place] = NO_LANE;
    portion.hasGrown = true;
    const pick = { lane, run, next: -1, portion, isFull: false };
    this.#picks.set(lane, pick);
    portion.picks.push(pick);
    return pick;
  }

  /**
   * Returns the delivery, or undefined if it is not worth an entry.
   * @param endOffset where a further scan would end
   */
  finish(group: string, endOffset = this.to): PickedDelivery<M> | undefined {
    const { position } = this.#state;
    const hasPassed =
      this.hasPassedEnough || this.to - position >= (this.#keysRoom <= 0 ? 1 : PASSED_MAX);
    const keyTurn = this.#keyTurn;
    const mayWait = keyTurn?.mayWaitForScan === true && keyTurn.yieldingMax > this.#yielding.size;
    const waitsForScan =
      mayWait && hasPassed && this.to < endOffset && this.#room > 0 && !this.#isFull;
    if (keyTurn !== undefined) this.#pickAfterScan(keyTurn, waitsForScan);
    const isOptional = this.#count === 0 && !this.#isTidying && !hasPassed;
    const skippedCount = this.#skippedCount;
    const changesCounts =
      this.#hasPassedBlocked || skippedCount > 0 || (this.#state.isQuiet && this.to > position);
    if (isOptional && !changesCounts) return undefined;
    const used = this.#portions.filter(
      ({ picks, lanes, unordered }) => picks.length + lanes.length + unordered.length > 0,
    );
    const recipients = used.map((portion) => {
      const { waiting, picks, unordered, singles, hasWaited } = portion;
      const { member, sequence } = waiting;
      const countsExpiry = this.#state.hasQueueRules && waiting.takesOnePerLane === true;
      if (unordered.length === 0) return { member, sequence, picks, singles, countsExpiry };
      if (hasWaited) unordered.sort((left, right) => left - right);
      const all = [...picks, { lane: 0, run: unordered, next: -1 }];
      return { member, sequence, picks: all, singles, countsExpiry };
    });
    return {
      command: {
        kind: "deliver",
        group,
        revision: this.#revision,
        to: this.to,
        ...(skippedCount > 0 && { skippedCount }),
        recipients,
      },
      recipients: used.map(({ waiting }) => waiting as M),
      turn: this.turn,
      recordCount: this.#count,
      retryCount: this.#retryCount,
      behindCount: this.#behindCount,
      byAge: this.#byAge,
      waitsForScan,
      hasSuspects: this.#hasSuspects,
      hasHotKey: used.some(({ hasHotKey }) => hasHotKey),
      isOptional,
    };
  }
}

/** Yields the waiting records whose delays have ended, roughly in that order. Those of busy lanes may be among them. */
function* dueRecords(state: GroupState, nowMs: number): Generator<OpenRecord, void, void> {
  const unordered = state.readyUnordered.values();
  let other = unordered.next().value;
  for (const lane of state.lanes.readyOpen) {
    const first = state.lanes.get(lane)!.open[0]!;
    for (; other && other.readyMs <= first.readyMs; other = unordered.next().value) yield other;
    yield first;
  }
  for (; other; other = unordered.next().value) yield other;
  yield* state.timers.due(nowMs);
}

export interface PickedDelivery<M extends WaitingMember> {
  readonly command: DeliverCommand;
  /** The members in the order of the command's recipients. */
  readonly recipients: readonly M[];
  readonly turn: Turn;
  readonly recordCount: number;
  /** How many of the records were delivered before, and whether any of them is a restricted suspect. */
  readonly retryCount: number;
  readonly hasSuspects: boolean;
  /** How many of the records had been passed. */
  readonly behindCount: number;
  /** The picks of those among them that needed no turn. */
  readonly byAge: readonly LanePick[];
  /** A member gets nothing, because the next scan may find a lane that has not had its turn. */
  readonly waitsForScan: boolean;
  /** One lane fills at least half of a member's portion, and is still behind. */
  readonly hasHotKey: boolean;
  /** The delivery only passes records that cannot be delivered yet, so no member depends on its success. */
  readonly isOptional: boolean;
}
