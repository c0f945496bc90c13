import { firstNotBefore } from "../../base/search.ts";
import { MIB } from "../../base/units.ts";
import type { RecordRun } from "../topics.ts";
import {
  type DeliverCommand,
  firstFrom,
  type Lane,
  type LanePick,
  OUTCOME_DONE,
  type Settlement,
  type SinglePicks,
} from "./commands.ts";
import type { LaneIndex } from "./lane-index.ts";
import type { LaneTable } from "./lane-table.ts";
import { placeOf } from "./received.ts";
import type { GroupState, OpenRecord } from "./state.ts";

/** An open record, as far as it matters here. */
interface DeliveredRecord {
  readonly offset: number;
  readonly deliveryId: number;
}

/**
 * Settlements that were proposed and are not applied yet. What is delivered next is applied after them: so the leader
 * takes their records for done, and a key goes on without waiting for another entry.
 */
export class PendingSettlements {
  /** Offsets that are done, rising, by delivery. */
  readonly #done = new Map<number, (readonly number[])[]>();
  /** Records in them. */
  count = 0;

  get isEmpty(): boolean {
    return this.#done.size === 0;
  }

  add(settlements: readonly Settlement[]): void {
    for (const { outcome, deliveryId, offsets } of settlements) {
      if (outcome !== OUTCOME_DONE) continue;
      this.count += offsets.length;
      const others = this.#done.get(deliveryId);
      if (others === undefined) this.#done.set(deliveryId, [offsets]);
      else others.push(offsets);
    }
  }

  /** They are applied, or refused. */
  delete(settlements: readonly Settlement[]): void {
    for (const { outcome, deliveryId, offsets } of settlements) {
      const all = outcome === OUTCOME_DONE ? this.#done.get(deliveryId) : undefined;
      if (all === undefined) continue;
      // Once: a repeated call may have added the same.
      const at = all.indexOf(offsets);
      if (at < 0) continue;
      all.splice(at, 1);
      this.count -= offsets.length;
      if (all.length === 0) this.#done.delete(deliveryId);
    }
  }

  includes(offset: number, deliveryId: number): boolean {
    if (this.#done.size === 0) return false;
    return (
      this.#done
        .get(deliveryId)
        ?.some((offsets) => offsets[firstFrom(offsets, offset)] === offset) === true
    );
  }

  /** Calls `visit` with each record that they count as done. */
  forEach(visit: (record: DeliveredRecord) => void): void {
    for (const [deliveryId, all] of this.#done) {
      for (const offsets of all) for (const offset of offsets) visit({ offset, deliveryId });
    }
  }
}

/** After so many records that cannot be delivered now, or so many bytes of them, the position moves past them. */
const PASSED_MAX = 1_000;
const PASSED_BYTES_MAX = 8 * MIB;

/** For each record that the members want, so many lanes that are behind are compared to find the oldest records. */
const COMPARED_LANES = 8;

/** Records that are looked at together. */
const SCAN_RECORDS_MIN = 100;
const SCAN_RECORDS_MAX = 10_000;

/** Bytes of new records in one delivery, for all members together: they are in memory until it is applied. */
const BYTES_MAX = 8 * MIB;

/** A member that waits for records. */
export interface WaitingMember {
  readonly member: string;
  /** See `Recipient.sequence`. */
  readonly sequence: number;
  readonly recordsMax: number;
  readonly bytesMax: number;
}

/** Of a single pick that has become an {@link OpenPick}. */
const NO_LANE: Lane = -1;

/** What a member is to get. */
class Portion {
  readonly waiting: WaitingMember;
  /** Its place among all. */
  readonly number: number;
  readonly picks: OpenPick[] = [];
  /** See `SinglePicks`. */
  readonly lanes: Lane[] = [];
  readonly offsets: number[] = [];
  /** Some of the lanes are {@link NO_LANE}. */
  hasGrown = false;
  readonly unordered: number[] = [];
  /** Some of these were delivered before, and are not in order. */
  hasWaited = false;
  count = 0;
  bytes = 0;
  /** It gets nothing more. */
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

  /** See `PickedDelivery.isCrowded`. */
  get isCrowded(): boolean {
    const { recordsMax } = this.waiting;
    return this.picks.some(({ run, next }) => next >= 0 && 2 * run.length >= recordsMax);
  }

  /** Whether a record of so many bytes fits; the first one always does. */
  fits(bytes: number): boolean {
    if (this.isClosed || this.count >= this.waiting.recordsMax) return false;
    return this.count === 0 || this.bytes + bytes <= this.waiting.bytesMax;
  }
}

interface OpenPick extends LanePick {
  readonly run: number[];
  next: number;
  readonly portion: Portion;
  /** Nothing may be added behind the run. */
  isFull: boolean;
}

/** A lane that is behind, and has no open record that its next one must wait for. */
interface FreeLane {
  readonly lane: Lane;
  /** As in the state. */
  readonly next: number;
}

/**
 * Chooses what the members that wait get next: first what was left behind, then new records. The state is changed
 * when the command is applied. The index is changed at once, and must stay true if the command is never proposed.
 */
export class Picker {
  /** Where to go on reading. */
  to: number;
  readonly #state: GroupState;
  /** Of the state for which the picks hold. */
  readonly #revision: number;
  readonly #index: LaneIndex;
  readonly #settling: PendingSettlements;
  readonly #nowMs: number;
  readonly #waiting: readonly WaitingMember[];
  /** Of the first members that wait: made when it is their turn. */
  readonly #portions: Portion[] = [];
  /** Nearly all picks: number of the portion, and the place there, of the only new record of a lane. */
  readonly #singles: LaneTable;
  /** The others. */
  readonly #picks = new Map<Lane, OpenPick>();
  #at = 0;
  #room: number;
  #keysRoom: number;
  #count = 0;
  #bytes = 0;
  /** New records that wait for earlier ones of their lanes. */
  #passedCount = 0;
  #passedBytes = 0;
  #isTidying = false;
  /** A record is in flight, or picked, that others have to wait for: see {@link #mayGo}. */
  #hasSuspect = false;

  /**
   * @param nowMs by the groups' clock
   */
  constructor(
    state: GroupState,
    index: LaneIndex,
    settling: PendingSettlements,
    nowMs: number,
    waiting: readonly WaitingMember[],
  ) {
    this.#state = state;
    this.#revision = state.revision;
    this.#index = index;
    this.#settling = settling;
    this.#nowMs = nowMs;
    this.#waiting = waiting;
    this.to = state.position;
    this.#singles = index.picked;
    this.#singles.clear();
    this.#room = state.settings.openMax - state.inFlight - state.waiting + settling.count;
    this.#keysRoom = state.settings.keysBehindMax - state.behind;
    this.#pickUnordered();
    if (state.ready.size > 0 || state.behind > 0) this.#pickLanes();
  }

  /** The group was moved or trimmed since the picking began: the command would be refused. */
  get isStale(): boolean {
    return this.#state.revision !== this.#revision;
  }

  /** The first member that can still get something. */
  get #portion(): Portion | undefined {
    for (; this.#at < this.#waiting.length; this.#at += 1) {
      const portion = this.#portions[this.#at] ?? this.#begin();
      if (portion?.fits(0) === true) return portion;
    }
    return undefined;
  }

  #begin(): Portion | undefined {
    const waiting = this.#waiting[this.#portions.length];
    if (waiting === undefined) return undefined;
    const portion = new Portion(waiting, this.#portions.length);
    this.#portions.push(portion);
    return portion;
  }

  get #isFull(): boolean {
    return this.#portion === undefined;
  }

  /** True when it makes sense to {@link scan} more records. */
  get wantsMore(): boolean {
    if (this.#room <= 0 || this.#keysRoom <= 0 || this.#isFull) return false;
    if (this.#bytes >= BYTES_MAX || this.#hasPassedEnough) return false;
    return this.#count > 0 || this.to - this.#state.position < PASSED_MAX;
  }

  /** A member that gets nothing must not keep the others waiting while the whole backlog is read for it. */
  get #hasPassedEnough(): boolean {
    return this.#passedCount >= PASSED_MAX || this.#passedBytes >= PASSED_BYTES_MAX;
  }

  /** How many records to {@link scan} next: most of them can be delivered, so that more would be read in vain. */
  get scanRecords(): number {
    let wanted = 0;
    for (let at = this.#at; at < this.#waiting.length && wanted < SCAN_RECORDS_MAX; at += 1) {
      wanted += (this.#waiting[at]?.recordsMax ?? 0) - (this.#portions[at]?.count ?? 0);
    }
    return Math.min(Math.max(wanted, SCAN_RECORDS_MIN), this.#room, SCAN_RECORDS_MAX);
  }

  /**
   * When a member dies, all records that it has count as failed. So the last attempt of a record is delivered alone:
   * no record is set aside because of another one.
   */
  #isLastAttempt(record: OpenRecord): boolean {
    const { attemptsMax } = this.#state.settings;
    return attemptsMax > 1 && record.attempts === attemptsMax - 1;
  }

  /**
   * A record whose leases have ended may be what ended the process of its members, and with that the leases of others in
   * the same process. So its last attempt waits until no other such record is in flight.
   */
  #mayGo(record: OpenRecord): boolean {
    const isSuspect = (one: OpenRecord) => one.isOverdue && this.#isLastAttempt(one);
    if (!isSuspect(record)) return true;
    const isThere = (one: OpenRecord) =>
      isSuspect(one) && !this.#settling.includes(one.offset, one.deliveryId);
    this.#hasSuspect ||= this.#state.hasInFlight(isThere);
    if (this.#hasSuspect) return false;
    this.#hasSuspect = true;
    return true;
  }

  /** For a record that is to be alone: a member that has nothing yet. */
  #takeWhole(): Portion | undefined {
    const present = this.#portion;
    const portion = present === undefined || present.count === 0 ? present : this.#begin();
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

  #isReady({ readyMs }: OpenRecord): boolean {
    return readyMs <= this.#nowMs;
  }

  #pickUnordered(): void {
    for (const record of this.#state.unordered) {
      if (!this.#isReady(record) || !this.#mayGo(record)) continue;
      const portion = this.#isLastAttempt(record) ? this.#takeWhole() : this.#portion;
      if (portion === undefined) {
        if (this.#isFull) return;
        continue;
      }
      portion.unordered.push(record.offset);
      portion.hasWaited = true;
      this.#add(portion, 0);
    }
  }

  /** Picks records below the position: those that wait for another attempt, then those that were passed. */
  #pickLanes(): void {
    const free = new Map<Lane, FreeLane>();
    const freeMax = COMPARED_LANES * this.#waiting.reduce((sum, one) => sum + one.recordsMax, 0);
    for (const lane of this.#state.ready) {
      if (this.#isFull || free.size >= freeMax) break;
      const known = this.#state.laneOf(lane);
      if (known?.open.length === 0) free.set(lane, known);
      else this.#pickWaiting(lane);
    }
    if (this.#state.behind === 0) return;
    this.#settling.forEach(({ offset, deliveryId }) => {
      const lane = this.#state.recordAt(offset, deliveryId)?.lane ?? 0;
      const isNew = lane !== 0 && !this.#picks.has(lane) && !free.has(lane);
      const known = isNew ? this.#state.laneOf(lane) : undefined;
      if (known === undefined || known.next < 0) return;
      if (this.#isSettling(known.open)) free.set(lane, known);
    });
    this.#pickOldest([...free.values()].sort((left, right) => left.next - right.next));
  }

  /** A lane with open records that wait. */
  #pickWaiting(lane: Lane): void {
    const known = this.#state.laneOf(lane);
    const [first] = known?.open ?? [];
    if (known === undefined || first === undefined) return;
    if (!this.#isReady(first) || !this.#mayGo(first)) return;
    const isAlone = this.#isLastAttempt(first);
    const portion = isAlone ? this.#takeWhole() : this.#portion;
    if (portion === undefined) return;
    const run: number[] = [];
    for (const record of known.open) {
      const isNext = run.length === 0 || (!isAlone && !this.#isLastAttempt(record));
      if (!isNext || !this.#isReady(record) || (!isAlone && !portion.fits(0))) break;
      run.push(record.offset);
      this.#add(portion, 0);
    }
    const pick: OpenPick = { lane, run, next: known.next, portion, isFull: true };
    if (run.length === known.open.length && !isAlone) this.#pickBehind([pick]);
    if (run.length > 0 || pick.next !== known.next) this.#keep(pick);
  }

  /**
   * Gives each member the oldest records of its share of the lanes. They lie close together in the log, whereas the
   * records of a single lane are as far apart as there are keys, and would need one read each.
   * @param free by rising `next`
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
    const { behind, activeMembers, settings } = this.#state;
    const busyMax = Math.ceil(settings.openMax / recordsMax);
    const members = Math.min(activeMembers + this.#waiting.length, busyMax);
    return Math.min(Math.ceil(behind / members), recordsMax);
  }

  #isSettling(records: readonly OpenRecord[]): boolean {
    if (this.#settling.isEmpty) return false;
    return records.every(({ offset, deliveryId }) => this.#settling.includes(offset, deliveryId));
  }

  /** Adds records that were passed, the oldest first, to picks of one portion, and finds where their lanes continue. */
  #pickBehind(picks: readonly OpenPick[]): void {
    // The oldest is last.
    const queue = picks.filter((pick) => this.#advance(pick));
    queue.sort((left, right) => right.next - left.next);
    for (let pick = queue.pop(); pick !== undefined; pick = queue.pop()) {
      if (this.#room <= 0 || !pick.portion.fits(0)) return;
      pick.run.push(pick.next);
      this.#add(pick.portion, 0);
      this.#room -= 1;
      // A lower bound is enough.
      pick.next += 1;
      if (!this.#advance(pick)) continue;
      const { next } = pick;
      const place = firstNotBefore(0, queue.length, (at) => (queue[at]?.next ?? 0) > next);
      queue.splice(place, 0, pick);
    }
  }

  /** Moves `next` to the lane's next record below the position. @returns false when there is none, or it is unknown */
  #advance(pick: OpenPick): boolean {
    const { lane } = pick;
    const next = pick.next < 0 ? -1 : this.#index.next(lane, pick.next, this.#state.position);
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

  /** Takes new records: those of `run` from {@link to} on. */
  scan(run: RecordRun, laneAt: (run: RecordRun, at: number) => Lane): void {
    const { offsets, starts, ends, count } = run;
    let at = placeOf(run, this.to);
    let portion = this.#portion;
    for (; at < count && this.#room > 0 && this.#keysRoom > 0; at += 1) {
      const offset = offsets[at] ?? 0;
      const bytes = (ends[at] ?? 0) - (starts[at] ?? 0);
      if (portion?.fits(bytes) === false) {
        portion.isClosed = true;
        portion = this.#portion;
      }
      this.to = offset;
      if (portion === undefined) return;
      this.#offer(offset, bytes, laneAt(run, at), portion);
      this.to = offset + 1;
    }
    if (at === count) this.to = Math.max(this.to, run.resumeOffset);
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
      const { singles } = this.#state;
      const slot = singles.find(lane);
      const known = slot < 0 ? this.#state.laneOf(lane) : undefined;
      if (known !== undefined && known.next >= 0) {
        this.#pass(lane, offset, bytes, false);
        return;
      }
      // If it turns out that the lane is not free, it is left behind.
      this.#keysRoom -= 1;
      const isFree =
        slot < 0
          ? known === undefined || this.#isSettling(known.open)
          : this.#settling.includes(singles.placeAt(slot), singles.holderAt(slot));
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
    if (!pick.isFull && pick.portion === portion) {
      pick.run.push(offset);
      this.#add(portion, bytes);
      this.#room -= 1;
      return;
    }
    pick.isFull = true;
    this.#pass(lane, offset, bytes, pick.next < 0);
    if (pick.next < 0) pick.next = offset;
  }

  /** @param isFirst no earlier record of the lane is behind */
  #pass(lane: Lane, offset: number, bytes: number, isFirst: boolean): void {
    this.#index.passed(lane, offset, isFirst);
    this.#passedCount += 1;
    this.#passedBytes += bytes;
  }

  /** What was picked of the lane, of which another record comes now. */
  #pickOf(lane: Lane): OpenPick | undefined {
    const slot = this.#singles.find(lane);
    if (slot < 0) return this.#picks.size === 0 ? undefined : this.#picks.get(lane);
    const portion = this.#portions[this.#singles.holderAt(slot)];
    const place = this.#singles.placeAt(slot);
    this.#singles.removeAt(slot);
    if (portion === undefined) return undefined;
    const run = [portion.offsets[place] ?? 0];
    portion.lanes[place] = NO_LANE;
    portion.hasGrown = true;
    const pick = { lane, run, next: -1, portion, isFull: false };
    this.#picks.set(lane, pick);
    portion.picks.push(pick);
    return pick;
  }

  /** The command, and who its recipients are; undefined when it would not be worth an entry. */
  finish(group: string): PickedDelivery | undefined {
    const { position } = this.#state;
    const hasPassed =
      this.#hasPassedEnough || this.to - position >= (this.#keysRoom <= 0 ? 1 : PASSED_MAX);
    const isOptional = this.#count === 0 && !this.#isTidying && !hasPassed;
    if (isOptional && !(this.#state.isQuiet && this.to > position)) return undefined;
    const used = this.#portions.filter(
      ({ picks, lanes, unordered }) => picks.length + lanes.length + unordered.length > 0,
    );
    const recipients = used.map((portion) => {
      const { waiting, picks, unordered, singles, hasWaited } = portion;
      const { member, sequence } = waiting;
      if (unordered.length === 0) return { member, sequence, picks, singles };
      if (hasWaited) unordered.sort((left, right) => left - right);
      const all = [...picks, { lane: 0, run: unordered, next: -1 }];
      return { member, sequence, picks: all, singles };
    });
    return {
      command: { kind: "deliver", group, revision: this.#revision, to: this.to, recipients },
      recipients: used.map(({ waiting }) => waiting),
      recordCount: this.#count,
      isCrowded: used.some(({ isCrowded }) => isCrowded),
      isOptional,
    };
  }
}

export interface PickedDelivery {
  readonly command: DeliverCommand;
  /** Of the command, in order. */
  readonly recipients: readonly WaitingMember[];
  readonly recordCount: number;
  /** One lane has half of what a member takes, and more is left of it: each pause would leave it further behind. */
  readonly isCrowded: boolean;
  /** It only passes records that wait for those that are set aside. That may take days, and need not succeed. */
  readonly isOptional: boolean;
}
