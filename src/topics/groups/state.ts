import { type EffectiveGroupSettings, ORDER_TOTAL } from "../settings.ts";
import {
  type DeliverCommand,
  firstFrom,
  type Lane,
  type LanePick,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RENEWED,
  OUTCOME_SET_ASIDE,
  type SettleCommand,
  type Settlement,
  type SinglePicks,
} from "./commands.ts";
import { LaneTable } from "./lane-table.ts";

/** Members with records in flight, and others whose last calls are remembered. */
const MEMBERS_MAX = 1_000;
/** Offsets that an answer lists as lost; of more there is only the count. */
const LOST_MAX = 100;
/** Longest delay that grows by itself. */
const RETRY_DELAY_MS_MAX = 600_000;

/** Of an open record. */
export const IN_FLIGHT = 0;
export const WAITING = 1;
export const ASIDE = 2;
const DONE = 3;

const LEASE_ENDED = "The lease ended";

/** What the groups of one topic have in common. */
export interface GroupCounters {
  /** Their clock: see `GroupTable`. */
  nowMs: number;
  lastDeliveryId: number;
  lastFencingToken: number;
}

/** A record that was delivered and is neither done nor skipped. */
export interface OpenRecord {
  readonly offset: number;
  lane: Lane;
  /** Failed attempts. */
  attempts: number;
  /** The last delivery that it was part of. */
  deliveryId: number;
  status: typeof IN_FLIGHT | typeof WAITING | typeof ASIDE | typeof DONE;
  /** Of one that waits: when it may be delivered. */
  readyMs: number;
  /** Where it has its place in the order. Undefined without a lane, and when it is set aside and lets its key go on. */
  within: LaneState | undefined;
  reason: string;
  /** Its last attempt ended with its lease. Not saved: only the leader asks, to choose who gets it next. */
  isOverdue: boolean;
}

interface LaneState {
  readonly lane: Lane;
  /** The open records that close the lane or come next in it, offsets rising. */
  readonly open: OpenRecord[];
  /** How many of them are in flight or set aside: then nothing else of the lane is delivered. */
  busy: number;
  /** No record of the lane between the open ones and this offset is unfinished. -1: nor any below the position. */
  next: number;
  /** It is in `GroupState.ready`. */
  isReady: boolean;
}

interface Delivery {
  readonly member: string;
  endsMs: number;
  /**
   * Records that were the only ones of their lanes, offsets rising; those that are still in `singles` of the group count.
   * `lanes` is empty when none of them has a key: then each is in its {@link ownLane}.
   */
  readonly singles: SinglePicks;
  /** The others, offsets rising; those that still name this delivery and are in flight count. */
  readonly records: OpenRecord[];
  inFlight: number;
}

/** The answer to a member's last call that settled. */
export interface SettledCall {
  readonly sequence: number;
  readonly lost: readonly number[];
  readonly lostCount: number;
}

interface Member {
  /** Records that it has. */
  inFlight: number;
  /** Its last Receive that got records. */
  receivedSequence: number;
  deliveryId: number;
  fencingToken: number;
  /** By Receive and by Settle: their sequences are independent. */
  settledByReceive: SettledCall;
  settledBySettle: SettledCall;
}

const NO_SINGLES: SinglePicks = { lanes: [], offsets: [] };

export const NOTHING_SETTLED: SettledCall = { sequence: 0, lost: [], lostCount: 0 };

/** What a member got. */
export interface Delivered {
  readonly deliveryId: number;
  /** Rising. */
  readonly offsets: readonly number[];
  /** Of each: 1 for the first attempt. */
  readonly attempts: readonly number[];
  /** By the groups' clock. */
  readonly leaseEndMs: number;
  /** 0 unless the order is total. */
  readonly fencingToken: number;
}

export interface Settled extends SettledCall {
  /** Earliest end of the leases that were renewed, by the groups' clock. */
  readonly leaseEndMs: number | undefined;
}

/** A {@link GroupState} without what can be derived from it. */
export interface SavedState {
  readonly position: number;
  readonly revision: number;
  readonly overtaken: number;
  /** Records below it were removed. */
  readonly firstKept: number;
  readonly tokenHolder: string;
  /** -1: the group does not move. */
  readonly moveTo: number;
  /** The one idle for longest first. */
  readonly members: readonly SavedMember[];
  readonly deliveries: readonly SavedDelivery[];
  /** By rising offset. */
  readonly records: readonly SavedRecord[];
  /** By rising lane. */
  readonly behind: readonly Pick<LaneState, "lane" | "next">[];
}

export interface SavedMember extends Readonly<Omit<Member, "inFlight">> {
  readonly name: string;
}

interface SavedDelivery extends Readonly<Pick<Delivery, "member" | "endsMs">> {
  readonly id: number;
}

/** An open record. */
export interface SavedRecord extends Readonly<Omit<OpenRecord, "within" | "isOverdue">> {
  /** It has a place in the order of its lane. */
  readonly isOrdered: boolean;
}

/** Where the passed records of a group were at one time, for counting them while the group continues. */
export interface PassedRange {
  readonly startOffset: number;
  readonly endOffset: number;
  /** Of each lane that is behind: its records from this offset on count. */
  readonly firstOffsets: ReadonlyMap<Lane, number>;
  /** False when the count is of no use any more. */
  isValid(): boolean;
  /** Takes the count. What was passed and delivered meanwhile is added. */
  report(count: number): void;
}

/** The records that a group still has to process. Those that are set aside are not among them. */
export interface Lag {
  /** While `blockedRecords` is unknown, each lane that is behind counts as one record. */
  readonly lagRecords: number;
  /** Those of them that wait for an earlier record of their lane; undefined until they are counted. */
  readonly blockedRecords: number | undefined;
}

/** Why no new records are delivered. */
export type Halt = "moving" | "aside" | "open" | "keys";

/**
 * The progress of one group: deterministic, no I/O, no clock of its own. Everything below `position` is finished,
 * except for the open records, and for what the lanes say is behind.
 *
 * Records that are to be kept in order with one another share a lane. A run of a lane's records goes to one member;
 * when one of them fails, those behind it come back too.
 */
export class GroupState {
  settings: EffectiveGroupSettings;
  position = 0;
  /** Rises when picks that were made before are of no use. */
  revision = 0;
  /** Records that retention removed before they were finished; of lanes behind, at least one each. */
  overtaken = 0;
  inFlight = 0;
  waiting = 0;
  aside = 0;
  /** Lanes with `next`. */
  behind = 0;
  readonly #counters: GroupCounters;
  /** See {@link passedRecords}. Not saved, and no command depends on it. Replaced when the count is void. */
  #passed = { count: 0, isKnown: true };
  /** Records below it were removed. */
  #firstKept = 0;
  #tokenHolder = "";
  /** No lease ends before this; derived. */
  #soonestMs = Number.POSITIVE_INFINITY;
  /** A move that waits until nothing is in flight. */
  #moveTo = -1;
  /** Open records that wait or are set aside, by offset. Those in flight are in their deliveries. */
  readonly #kept = new Map<number, OpenRecord>();
  readonly #lanes = new Map<Lane, LaneState>();
  /**
   * Nearly all lanes: those with one open record, which is in flight for the first time, and nothing behind. The table
   * has its delivery and its offset. It gets an {@link OpenRecord} and a {@link LaneState} when something else happens
   * than that it is done. A record without order is here too, in a lane of its own: see {@link ownLane}.
   */
  readonly singles = new LaneTable();
  readonly #deliveries = new Map<number, Delivery>();
  /** Of the last delivery that had nothing else: deliveries are mostly of the same size. */
  #firstAttempts: readonly number[] = [];
  /** In the order of their last calls. */
  readonly #members = new Map<string, Member>();
  /** Derived, for the leader: lanes with something to deliver, and waiting records without order. */
  readonly ready = new Set<Lane>();
  readonly unordered = new Set<OpenRecord>();

  constructor(settings: EffectiveGroupSettings, position: number, counters: GroupCounters) {
    this.settings = settings;
    this.position = position;
    this.#counters = counters;
  }

  get isMoving(): boolean {
    return this.#moveTo >= 0;
  }

  /** True while the clock matters: leases run, or records wait for their time. */
  get needsClock(): boolean {
    return this.inFlight > 0 || this.waiting > 0;
  }

  /** No lease ends before. */
  get soonestLeaseEndMs(): number {
    return this.#soonestMs;
  }

  /** When the next delay of a record ends after that time. */
  soonestReadyMs(afterMs: number): number {
    let soonest = Number.POSITIVE_INFINITY;
    if (this.waiting === 0) return soonest;
    for (const { status, readyMs } of this.#kept.values()) {
      if (status === WAITING && readyMs > afterMs && readyMs < soonest) soonest = readyMs;
    }
    return soonest;
  }

  get halt(): Halt | undefined {
    const { openMax, asideMax, keysBehindMax } = this.settings;
    if (this.isMoving) return "moving";
    if (this.aside >= asideMax) return "aside";
    if (this.inFlight + this.waiting >= openMax) return "open";
    return this.behind >= keysBehindMax ? "keys" : undefined;
  }

  /**
   * Records below the position that were not delivered yet, because their lanes are behind. Undefined after a restore,
   * and after retention has removed some of them, until they are counted in the log: see {@link passedRange}.
   */
  get passedRecords(): number | undefined {
    const { count, isKnown } = this.#passed;
    // A count in the log omits compacted records, which the leader may still pick afterwards.
    return isKnown && count >= 0 ? count : undefined;
  }

  passedRange(): PassedRange {
    const passed = this.#passed;
    const countBefore = passed.count;
    const firstOffsets = new Map<Lane, number>();
    let startOffset = this.position;
    for (const { lane, next } of this.#lanes.values()) {
      if (next < 0) continue;
      firstOffsets.set(lane, next);
      startOffset = Math.min(startOffset, next);
    }
    return {
      ...{ startOffset, endOffset: this.position, firstOffsets },
      isValid: () => this.#passed === passed,
      report: (count) => {
        passed.count += count - countBefore;
        passed.isKnown = true;
      },
    };
  }

  /** Forgets the number of passed records. Without lanes that are behind it is known to be 0. */
  #resetPassed(): void {
    this.#passed = { count: 0, isKnown: this.behind === 0 };
  }

  /** @param nextOffset of the topic */
  lag(nextOffset: number): Lag {
    const { passedRecords } = this;
    const others = nextOffset - this.position + this.inFlight + this.waiting;
    if (passedRecords === undefined) {
      return { lagRecords: others + this.behind, blockedRecords: undefined };
    }
    let blockedRecords = passedRecords;
    for (const record of this.#kept.values()) {
      const isFirst = (record.within?.open[0] ?? record) === record;
      if (record.status === WAITING && !isFirst) blockedRecords += 1;
    }
    return { lagRecords: others + passedRecords, blockedRecords };
  }

  /** The first record that is not finished; undefined when there is none below the position. */
  get oldestOpen(): number | undefined {
    return this.#oldestOf(this.#all());
  }

  /** The first record that counts in {@link lag}; the position when there is none below it. */
  get oldestLagging(): number {
    return this.#oldestOf(this.#all().filter(({ status }) => status !== ASIDE)) ?? this.position;
  }

  /** Of these records, and of those that were passed. */
  #oldestOf(records: readonly OpenRecord[]): number | undefined {
    let oldest = Number.POSITIVE_INFINITY;
    for (const { offset } of records) if (offset < oldest) oldest = offset;
    for (const { next } of this.#lanes.values()) if (next >= 0 && next < oldest) oldest = next;
    return oldest === Number.POSITIVE_INFINITY ? undefined : oldest;
  }

  /** The record that has to be settled, retried or skipped before new ones are delivered, if that is so. */
  get blockingOffset(): number | undefined {
    const { halt } = this;
    if (halt === undefined || halt === "keys") return halt && this.oldestOpen;
    let oldest = Number.POSITIVE_INFINITY;
    for (const record of this.#all()) {
      if ((record.status === ASIDE) !== (halt === "aside")) continue;
      // Nothing can be done about one that waits behind a record that is set aside.
      oldest = Math.min(oldest, (record.within?.open[0] ?? record).offset);
    }
    return oldest === Number.POSITIVE_INFINITY ? undefined : oldest;
  }

  get activeMembers(): number {
    let count = 0;
    for (const { inFlight } of this.#members.values()) if (inFlight > 0) count += 1;
    return count;
  }

  /** An open record. One that is in flight is found sooner when its delivery is named. */
  recordAt(offset: number, deliveryId?: number): Readonly<OpenRecord> | undefined {
    const kept = this.#kept.get(offset);
    if (kept !== undefined) return kept;
    for (const id of deliveryId === undefined ? this.#deliveries.keys() : [deliveryId]) {
      const slot = this.#singleAt(offset, id);
      if (slot >= 0) return newRecord(offset, this.singles.laneAt(slot), undefined, id);
      const record = this.#inFlightAt(offset, id);
      if (record !== undefined) return record;
    }
    return undefined;
  }

  /** Slot in {@link singles}; -1: the record is none of them. */
  #singleAt(offset: number, deliveryId: number): number {
    const { lanes, offsets } = this.#deliveries.get(deliveryId)?.singles ?? NO_SINGLES;
    const place = firstFrom(offsets, offset);
    if (offsets[place] !== offset) return -1;
    return this.#slotOf(lanes[place] ?? ownLane(offset), deliveryId, offset);
  }

  #slotOf(lane: Lane, deliveryId: number, offset: number): number {
    const slot = this.singles.find(lane);
    if (slot < 0 || this.singles.placeAt(slot) !== offset) return -1;
    return this.singles.holderAt(slot) === deliveryId ? slot : -1;
  }

  #inFlightAt(offset: number, deliveryId: number): OpenRecord | undefined {
    const records = this.#deliveries.get(deliveryId)?.records ?? [];
    const record = records[indexOfOffset(records, offset)];
    if (record === undefined || record.offset !== offset) return undefined;
    return isInFlight(record, deliveryId) ? record : undefined;
  }

  /** A member has a record that `matches`, and that was delivered before. */
  hasInFlight(matches: (record: Readonly<OpenRecord>) => boolean): boolean {
    for (const { records } of this.#deliveries.values()) {
      for (const record of records) {
        if (record.status === IN_FLIGHT && record.attempts > 0 && matches(record)) return true;
      }
    }
    return false;
  }

  /** All open records. */
  #all(): OpenRecord[] {
    const found = [...this.#kept.values()];
    for (const id of this.#deliveries.keys()) found.push(...this.#inFlightOf(id));
    return found;
  }

  /** A lane, if it is none of {@link singles}. */
  laneOf(lane: Lane): Readonly<LaneState> | undefined {
    return this.#lanes.size === 0 ? undefined : this.#lanes.get(lane);
  }

  isBehind(lane: Lane): boolean {
    return (this.#lanes.get(lane)?.next ?? -1) >= 0;
  }

  /** In order. */
  asideRecords(): Readonly<OpenRecord>[] {
    const found: OpenRecord[] = [];
    if (this.aside === 0) return found;
    for (const record of this.#kept.values()) if (record.status === ASIDE) found.push(record);
    return found.sort((left, right) => left.offset - right.offset);
  }

  /** True when the member may get records: it has some, or there is room for one more that has. */
  hasRoomFor(name: string): boolean {
    const { size } = this.#members;
    return size < MEMBERS_MAX || this.#members.has(name) || this.activeMembers < MEMBERS_MAX;
  }

  /**
   * Those for which there is room together, in order. Applying a delivery asks for each member by itself, so the leader
   * must serve no more.
   */
  withRoom<M extends { readonly member: string }>(waiting: Iterable<M>): readonly M[] {
    const all = [...waiting];
    if (this.#deliveries.size + all.length <= MEMBERS_MAX) return all;
    let room = MEMBERS_MAX - this.activeMembers;
    return all.filter(({ member }) => {
      if ((this.#members.get(member)?.inFlight ?? 0) > 0) return true;
      room -= 1;
      return room >= 0;
    });
  }

  /** Sequence of the member's last Receive that got records. */
  receivedSequence(name: string): number {
    return this.#members.get(name)?.receivedSequence ?? 0;
  }

  /** What the member's last successful Receive has delivered, less what it has no more. */
  lastDelivery(name: string): Delivered | undefined {
    const member = this.#members.get(name);
    return member && this.#delivered(member.deliveryId, member.fencingToken);
  }

  /** Ends the leases that are over. To be called before each command. */
  endLeases(): void {
    const { nowMs } = this.#counters;
    if (nowMs < this.#soonestMs) return;
    for (const [id, { endsMs, singles }] of this.#deliveries) {
      if (endsMs > nowMs) continue;
      for (const offset of singles.offsets) this.#openSingle(this.#singleAt(offset, id));
      for (const record of this.#inFlightOf(id)) {
        // One before it in its lane may have taken it back already.
        if (record.status === IN_FLIGHT) this.#takeBack(record, true, 0, LEASE_ENDED);
      }
    }
    this.#soonestMs = this.#findSoonest();
    this.moveIfIdle();
  }

  #findSoonest(): number {
    let soonest = Number.POSITIVE_INFINITY;
    for (const { endsMs } of this.#deliveries.values()) if (endsMs < soonest) soonest = endsMs;
    return soonest;
  }

  /** Offsets rising. Those of {@link singles} are made for the caller: changes of them are lost. */
  #inFlightOf(id: number): OpenRecord[] {
    const { records = [], singles = NO_SINGLES } = this.#deliveries.get(id) ?? {};
    const found = records.filter((record) => isInFlight(record, id));
    for (const [place, offset] of singles.offsets.entries()) {
      const lane = singles.lanes[place] ?? ownLane(offset);
      if (this.#slotOf(lane, id, offset) >= 0) found.push(newRecord(offset, lane, undefined, id));
    }
    return isRising(found) ? found : found.sort((left, right) => left.offset - right.offset);
  }

  #delivered(id: number, fencingToken: number): Delivered {
    const records = this.#inFlightOf(id);
    return {
      deliveryId: id,
      offsets: records.map(({ offset }) => offset),
      attempts: records.map(({ attempts }) => attempts + 1),
      leaseEndMs: this.#deliveries.get(id)?.endsMs ?? 0,
      fencingToken,
    };
  }

  /** @returns undefined when the member has made a later call */
  settle({ member: name, sequence, isReceive, settlements }: SettleCommand): Settled | undefined {
    const member = this.#members.get(name);
    const last =
      (isReceive ? member?.settledByReceive : member?.settledBySettle) ?? NOTHING_SETTLED;
    if (sequence !== 0 && sequence < last.sequence) return undefined;
    const isRepeated = sequence !== 0 && sequence === last.sequence;
    const settled = isRepeated ? last : this.#settleAll(sequence, settlements);
    if (!isRepeated && sequence !== 0) this.#remember(name, isReceive, settled);
    return { ...settled, leaseEndMs: this.#renewedEnd(settlements) };
  }

  #settleAll(sequence: number, settlements: readonly Settlement[]): SettledCall {
    const lost: number[] = [];
    for (const settlement of settlements) {
      if (settlement.outcome === OUTCOME_RENEWED) this.#renew(settlement.deliveryId);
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

  /** Nearly all settlements: many records are done, which the member still has. Adds to `lost` what comes too late. */
  #finishAll({ deliveryId, offsets }: Settlement, lost: number[]): void {
    const { records = [], singles = NO_SINGLES } = this.#deliveries.get(deliveryId) ?? {};
    let atSingle = 0;
    let at = 0;
    let count = 0;
    for (const offset of offsets) {
      // All of them rise.
      while ((singles.offsets[atSingle] ?? offset) < offset) atSingle += 1;
      if (singles.offsets[atSingle] === offset) {
        const lane = singles.lanes[atSingle] ?? ownLane(offset);
        const slot = this.#slotOf(lane, deliveryId, offset);
        if (slot >= 0) {
          this.singles.removeAt(slot);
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
        // So it does not count any more in its delivery.
        record.status = DONE;
        count += 1;
        if (lane === undefined) continue;
        lane.open.shift();
        lane.busy -= 1;
        this.#updateLane(lane);
      } else this.#finish(record);
    }
    this.#leaveDelivery(deliveryId, count);
  }

  #remember(name: string, isReceive: boolean, settled: SettledCall): void {
    // When all members have records in flight, the repetition of this call counts as a new one.
    const member = this.#memberOf(name);
    if (member === undefined) return;
    if (isReceive) member.settledByReceive = settled;
    else member.settledBySettle = settled;
  }

  /** When the first of the leases ends that a call has renewed, now or at its first try. */
  #renewedEnd(settlements: readonly Settlement[]): number | undefined {
    let end: number | undefined;
    for (const { outcome, deliveryId } of settlements) {
      const endsMs = this.#deliveries.get(deliveryId)?.endsMs;
      if (outcome !== OUTCOME_RENEWED || endsMs === undefined) continue;
      end = Math.min(end ?? endsMs, endsMs);
    }
    return end;
  }

  #renew(deliveryId: number): void {
    const delivery = this.#deliveries.get(deliveryId);
    if (delivery !== undefined) delivery.endsMs = this.#counters.nowMs + this.settings.leaseMs;
  }

  /** @returns false when it comes too late */
  #settleOne(offset: number, settlement: Settlement): boolean {
    const { deliveryId, outcome, delayMs, reason } = settlement;
    const slot = this.#singleAt(offset, deliveryId);
    if (slot >= 0 && outcome === OUTCOME_RENEWED) return true;
    this.#openSingle(slot);
    const record = this.#kept.get(offset) ?? this.#inFlightAt(offset, deliveryId);
    if (record === undefined || record.deliveryId !== deliveryId) return false;
    const isHeld = record.status === IN_FLIGHT;
    if (outcome === OUTCOME_RENEWED) return isHeld;
    const first = record.within?.open[0];
    // An earlier one of its key is open, maybe again: this one must come after it, once more.
    const isEarly = first !== undefined && first !== record;
    if (outcome === OUTCOME_SET_ASIDE) {
      if (isEarly) return false;
      if (record.status !== ASIDE) this.#setAside(record, reason);
    } else if (isHeld) {
      // An early one has not been begun. A late one was given back by the end of its lease, which has counted.
      this.#takeBack(record, outcome === OUTCOME_FAILED && !isEarly, delayMs, reason);
    }
    return true;
  }

  /**
   * Delivers what the leader has picked. @returns undefined when the picks are stale: nothing has changed, and the
   * leader picks anew
   */
  deliver({ revision, to, recipients }: DeliverCommand): Delivered[] | undefined {
    if (this.isMoving || revision !== this.revision || this.aside >= this.settings.asideMax) {
      return undefined;
    }
    if (!this.#fits(recipients)) return undefined;
    const result: Delivered[] = [];
    const openBefore = this.inFlight + this.waiting;
    for (const { member: name, sequence, picks, singles } of recipients) {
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
      result.push(this.#begin(name, sequence, id, alone, taken));
    }
    const openedCount = this.inFlight + this.waiting - openBefore;
    if (this.behind === 0) this.#resetPassed();
    else this.#passed.count += to - this.position - openedCount;
    this.position = to;
    this.revision += 1;
    return result;
  }

  /** Whether the limits and the members have room for all of it. */
  #fits(recipients: DeliverCommand["recipients"]): boolean {
    const { openMax, keysBehindMax } = this.settings;
    let records = 0;
    let lanes = 0;
    for (const { member, sequence, picks, singles } of recipients) {
      const isKnown = sequence !== 0 && sequence <= this.receivedSequence(member);
      if (isKnown || !this.hasRoomFor(member)) return false;
      const singleCount = singles?.lanes.length ?? 0;
      lanes += picks.length + singleCount;
      records += singleCount;
      for (const { run } of picks) records += run.length;
    }
    // Mostly there is room even if all of them were new.
    if (this.inFlight + this.waiting + records > openMax) {
      const added = this.#countNew(recipients);
      if (added > 0 && this.inFlight + this.waiting + added > openMax) return false;
    }
    if (this.behind + lanes <= keysBehindMax) return true;
    const newBehind = this.#countNewBehind(recipients);
    return newBehind === 0 || this.behind + newBehind <= keysBehindMax;
  }

  #countNew(recipients: DeliverCommand["recipients"]): number {
    let count = 0;
    for (const { picks, singles } of recipients) {
      for (const offset of singles?.offsets ?? []) if (!this.#kept.has(offset)) count += 1;
      for (const { run } of picks) {
        for (const offset of run) if (!this.#kept.has(offset)) count += 1;
      }
    }
    return count;
  }

  /** If it turns out that a lane is not free, all of it is left behind. */
  #countNewBehind(recipients: DeliverCommand["recipients"]): number {
    let count = 0;
    for (const { picks, singles } of recipients) {
      for (const [at, lane] of singles?.lanes.entries() ?? []) {
        const isNew = (singles?.offsets[at] ?? -1) >= this.position;
        if (isNew && !this.isBehind(lane)) count += 1;
      }
      for (const { lane, run, next } of picks) {
        const isNew = lane > 0 && Math.max(next, run.at(-1) ?? -1) >= this.position;
        if (isNew && !this.isBehind(lane)) count += 1;
      }
    }
    return count;
  }

  #begin(
    name: string,
    sequence: number,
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
    if (leaseEndMs < this.#soonestMs) this.#soonestMs = leaseEndMs;
    const delivery = { member: name, endsMs: leaseEndMs, singles, records: taken, inFlight: count };
    this.#deliveries.set(id, delivery);
    const fencingToken = this.#tokenFor(name);
    const member = this.#memberOf(name);
    if (member !== undefined) {
      member.inFlight += count;
      if (sequence !== 0) {
        member.receivedSequence = sequence;
        member.deliveryId = id;
        member.fencingToken = fencingToken;
      }
    }
    if (taken.length > 0) return this.#delivered(id, fencingToken);
    if (this.#firstAttempts.length !== count) this.#firstAttempts = new Array(count).fill(1);
    const attempts = this.#firstAttempts;
    return { deliveryId: id, offsets: singles.offsets, attempts, leaseEndMs, fencingToken };
  }

  /** True if the lane still begins as when it was picked. Only settlements and retries came since. */
  #isFree({ run }: LanePick, state: LaneState | undefined): boolean {
    // Runs rise.
    if (state === undefined) return (run[0] ?? 0) >= this.position;
    if (state.busy > 0) return false;
    const { open, next } = state;
    return run.every((offset, at) => {
      const record = open[at];
      if (record !== undefined) return record.offset === offset && this.#isReady(record);
      return offset >= this.position || (next >= 0 && offset >= next);
    });
  }

  /** @returns those that are in {@link singles} now; others are added to `taken`, or left behind */
  #takeSingles(picks: SinglePicks, id: number, taken: OpenRecord[]): SinglePicks {
    const { lanes, offsets } = picks;
    const others = new Set<number>();
    let last = this.position - 1;
    for (let at = 0; at < lanes.length; at += 1) {
      const lane = lanes[at] ?? 0;
      const offset = offsets[at] ?? 0;
      const isNew = offset > last && (this.#lanes.size === 0 || !this.#lanes.has(lane));
      if (isNew && this.singles.add(lane, id, offset)) {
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
    this.inFlight += lanes.length - others.size;
    if (others.size === 0) return picks;
    const isAlone = (_: number, at: number) => !others.has(at);
    return { lanes: lanes.filter(isAlone), offsets: offsets.filter(isAlone) };
  }

  /** Nothing of the lane is open. */
  #takeNew({ lane, run, next }: LanePick, id: number, taken: OpenRecord[]): void {
    const state = this.#addLane(lane);
    for (const offset of run) taken.push(this.#open(offset, lane, state, id));
    if (run.length === 0 || next >= 0) this.#setNext(state, next);
  }

  #take({ run, next }: LanePick, state: LaneState, id: number, taken: OpenRecord[]): void {
    for (const offset of run) taken.push(this.#hold(offset, state, id));
    this.#setNext(state, next);
  }

  /**
   * Records without order are judged one by one: each is new, or still waits.
   * @returns the new ones, which are in {@link singles} now; others are added to `taken`
   */
  #takeUnordered(run: readonly number[], id: number, taken: OpenRecord[]): SinglePicks {
    const others = new Set<number>();
    let last = this.position - 1;
    for (const offset of run) {
      const record = this.#kept.size === 0 ? undefined : this.#kept.get(offset);
      const isNew = record === undefined && offset > last;
      if (isNew && this.singles.add(ownLane(offset), id, offset)) {
        last = offset;
        continue;
      }
      others.add(offset);
      const isFree = record === undefined ? offset >= this.position : this.#isReady(record);
      if (isFree) taken.push(this.#hold(offset, undefined, id));
    }
    const offsets = others.size === 0 ? run : run.filter((offset) => !others.has(offset));
    this.inFlight += offsets.length;
    return { lanes: [], offsets };
  }

  #isReady({ status, readyMs }: OpenRecord): boolean {
    return status === WAITING && readyMs <= this.#counters.nowMs;
  }

  /** @param within undefined for a record without order */
  #hold(offset: number, within: LaneState | undefined, deliveryId: number): OpenRecord {
    const known = this.#kept.get(offset);
    if (known !== undefined) {
      known.deliveryId = deliveryId;
      this.#setStatus(known, IN_FLIGHT);
      return known;
    }
    return this.#open(offset, within?.lane ?? 0, within, deliveryId);
  }

  #open(offset: number, lane: Lane, within: LaneState | undefined, deliveryId: number): OpenRecord {
    const record = newRecord(offset, lane, within, deliveryId);
    this.inFlight += 1;
    if (within !== undefined) {
      within.open.push(record);
      within.busy += 1;
    }
    return record;
  }

  /** The lane is not free after all: remembers where it goes on, now that the position moves past. */
  #pass({ lane, run, next }: LanePick): void {
    const from = this.position;
    const first = run.find((offset) => offset >= from) ?? next;
    if (first >= from && !this.isBehind(lane)) this.#setNext(this.#laneFor(lane), first);
  }

  #tokenFor(name: string): number {
    if (this.settings.order !== ORDER_TOTAL) return 0;
    if (this.#tokenHolder !== name) this.#counters.lastFencingToken += 1;
    this.#tokenHolder = name;
    return this.#counters.lastFencingToken;
  }

  /**
   * The record leaves the member unfinished, and with it those behind it in its lane.
   * @param counts as a failed attempt
   * @param delayMs undefined: by the settings
   */
  #takeBack(
    record: OpenRecord,
    counts: boolean,
    delayMs: number | undefined,
    reason: string,
  ): void {
    if (counts) record.attempts += 1;
    record.isOverdue = counts && reason === LEASE_ENDED;
    if (counts && record.attempts >= this.settings.attemptsMax) {
      this.#setAside(record, reason);
      return;
    }
    record.readyMs = this.#counters.nowMs + (delayMs ?? (counts ? this.#retryDelayMs(record) : 0));
    this.#setStatus(record, WAITING);
    this.#takeBackBehind(record);
  }

  #retryDelayMs({ attempts }: OpenRecord): number {
    const factor = 2 ** Math.min(attempts - 1, 20);
    return Math.min(this.settings.retryDelayMs * factor, RETRY_DELAY_MS_MAX);
  }

  #takeBackBehind({ lane, offset }: OpenRecord): void {
    // Another member may get what comes next: it needs a higher token.
    this.#tokenHolder = "";
    // A copy: what was removed by retention leaves the lane at once.
    for (const later of [...(this.#lanes.get(lane)?.open ?? [])]) {
      if (later.offset <= offset || later.status !== IN_FLIGHT) continue;
      later.readyMs = 0;
      this.#setStatus(later, WAITING);
    }
  }

  #setAside(record: OpenRecord, reason: string): void {
    record.reason = reason;
    this.#setStatus(record, ASIDE);
    this.#takeBackBehind(record);
    if (this.settings.continuesPastAside === 1) this.#leaveLane(record);
  }

  /** Every record below the position is done, set aside, or behind one of its key that is set aside. */
  get isQuiet(): boolean {
    return this.inFlight === 0 && this.ready.size === 0 && this.unordered.size === 0;
  }

  /** How many records {@link leaveBehind} would close. */
  get strandedCount(): number {
    return this.#strandedRuns().reduce((sum, { records }) => sum + records.length, 0);
  }

  /**
   * Records that wait behind one that is set aside are not open any more, so that they leave room for other keys. Their
   * lanes are behind instead, from the first of them on.
   */
  leaveBehind(): void {
    for (const { lane, records } of this.#strandedRuns()) {
      this.#setNext(lane, records[0]?.offset ?? lane.next);
      for (const record of records) this.#finish(record);
      this.#passed.count += records.length;
    }
    this.revision += 1;
  }

  /** By the offsets of the records that are set aside, as far as the group does not stop for its keys behind then. */
  #strandedRuns(): { readonly lane: LaneState; readonly records: OpenRecord[] }[] {
    const runs = [];
    let keysRoom = this.settings.keysBehindMax - this.behind - 1;
    for (const { within: lane } of this.asideRecords()) {
      if (lane === undefined || lane.open.length === 1) continue;
      // Failed attempts must not be forgotten.
      const kept = lane.open.findLastIndex((one) => one.status !== WAITING || one.attempts > 0);
      if (kept === lane.open.length - 1 || (lane.next < 0 && keysRoom <= 0)) continue;
      if (lane.next < 0) keysRoom -= 1;
      runs.push({ lane, records: lane.open.slice(kept + 1) });
    }
    return runs;
  }

  /** Delivers records again that are set aside, or counts them as done. @returns how many there were */
  release(offsets: readonly number[], again: boolean): number {
    let count = 0;
    for (const offset of offsets) {
      const record = this.#kept.get(offset);
      if (record?.status !== ASIDE) continue;
      count += 1;
      if (again) this.#retry(record);
      else this.#finish(record);
    }
    return count;
  }

  #retry(record: OpenRecord): void {
    // Its key went on without it: it has no place in the order any more.
    if (record.within === undefined) record.lane = 0;
    record.attempts = 0;
    record.readyMs = 0;
    record.reason = "";
    this.#setStatus(record, WAITING);
  }

  /** Everything that waited for this to be finished may go on. */
  #finish(record: OpenRecord): void {
    this.#count(record, -1);
    this.#kept.delete(record.offset);
    if (record.lane === 0) this.unordered.delete(record);
    else this.#leaveLane(record);
    record.status = DONE;
  }

  #setStatus(record: OpenRecord, status: OpenRecord["status"]): void {
    if (status !== IN_FLIGHT && record.offset < this.#firstKept) {
      // It was removed while it was in flight, and cannot be read again.
      this.overtaken += 1;
      this.#finish(record);
      return;
    }
    const lane = record.within;
    if (lane !== undefined) {
      lane.busy += Number(status !== WAITING) - Number(record.status !== WAITING);
    }
    this.#count(record, -1);
    record.status = status;
    this.#count(record, 1);
    if (status === IN_FLIGHT) this.#kept.delete(record.offset);
    else this.#kept.set(record.offset, record);
    if (lane !== undefined) this.#updateLane(lane);
    else if (record.lane > 0) return;
    else if (status === WAITING) this.unordered.add(record);
    else this.unordered.delete(record);
  }

  #count(record: OpenRecord, change: 1 | -1): void {
    if (record.status === WAITING) this.waiting += change;
    else if (record.status === ASIDE) this.aside += change;
    else {
      if (change > 0) this.inFlight += 1;
      // A delivery that is being made counts its records itself.
      if (change < 0) this.#leaveDelivery(record.deliveryId, 1);
    }
  }

  /** So many of its records are not in flight any more. */
  #leaveDelivery(id: number, count: number): void {
    this.inFlight -= count;
    const delivery = this.#deliveries.get(id);
    if (delivery === undefined) return;
    const member = this.#members.get(delivery.member);
    if (member !== undefined) member.inFlight -= count;
    delivery.inFlight -= count;
    if (delivery.inFlight === 0) this.#deliveries.delete(id);
  }

  #laneFor(lane: Lane): LaneState {
    return this.#laneAt(lane) ?? this.#addLane(lane);
  }

  /** The lane, also of {@link singles}: from now on it has a state of its own. */
  #laneAt(lane: Lane): LaneState | undefined {
    this.#openSingle(this.singles.find(lane));
    return this.#lanes.size === 0 ? undefined : this.#lanes.get(lane);
  }

  /** @param slot in {@link singles}; -1: nothing happens */
  #openSingle(slot: number): void {
    if (slot < 0) return;
    const lane = this.singles.laneAt(slot);
    const deliveryId = this.singles.holderAt(slot);
    const offset = this.singles.placeAt(slot);
    this.singles.removeAt(slot);
    const state = lane > 0 ? this.#addLane(lane) : undefined;
    const record = newRecord(offset, lane, state, deliveryId);
    state?.open.push(record);
    if (state !== undefined) state.busy = 1;
    const records = this.#deliveries.get(deliveryId)?.records;
    records?.splice(indexOfOffset(records, offset), 0, record);
  }

  #addLane(lane: Lane): LaneState {
    const made: LaneState = { lane, open: [], busy: 0, next: -1, isReady: false };
    this.#lanes.set(lane, made);
    return made;
  }

  #setNext(state: LaneState, next: number): void {
    this.behind += Number(next >= 0) - Number(state.next >= 0);
    state.next = next;
    this.#updateLane(state);
  }

  #leaveLane(record: OpenRecord): void {
    const state = record.within;
    if (state === undefined) return;
    record.within = undefined;
    // Nearly always the first.
    state.open.splice(state.open.indexOf(record), 1);
    if (record.status !== WAITING) state.busy -= 1;
    this.#updateLane(state);
  }

  /** Forgets a lane that is not behind, and keeps `ready` right. */
  #updateLane(state: LaneState): void {
    const isEmpty = state.open.length === 0 && state.next < 0;
    if (isEmpty) this.#lanes.delete(state.lane);
    const isReady = state.busy === 0 && !isEmpty;
    if (isReady === state.isReady) return;
    state.isReady = isReady;
    if (isReady) this.ready.add(state.lane);
    else this.ready.delete(state.lane);
  }

  /** The group goes on at `offset` as soon as nothing is in flight. */
  move(offset: number): void {
    this.#moveTo = offset;
    this.revision += 1;
  }

  /** Records that are set aside below the new position stay so; all else begins there. To be called after each command. */
  moveIfIdle(): void {
    if (this.#moveTo < 0 || this.inFlight > 0) return;
    const to = Math.max(this.#moveTo, this.#firstKept);
    this.#moveTo = -1;
    this.position = to;
    this.revision += 1;
    for (const record of [...this.#kept.values()]) {
      if (record.status === WAITING || record.offset >= to) this.#finish(record);
    }
    for (const state of [...this.#lanes.values()]) this.#setNext(state, -1);
    this.#resetPassed();
  }

  /** Records below `before` were removed. */
  trim(before: number): void {
    if (before <= this.#firstKept) return;
    this.#firstKept = before;
    this.revision += 1;
    for (const record of [...this.#kept.values()]) {
      if (record.offset >= before || record.status === IN_FLIGHT) continue;
      this.overtaken += 1;
      this.#finish(record);
    }
    for (const state of [...this.#lanes.values()]) {
      if (state.next < 0 || state.next >= before) continue;
      this.overtaken += 1;
      // Where the lane goes on stands in files: the leader looks, and may find nothing.
      this.#setNext(state, before < this.position ? before : -1);
      this.#resetPassed();
    }
    if (this.position >= before) return;
    this.overtaken += before - this.position;
    this.position = before;
  }

  /** The member, as the one heard of last. Undefined: there are too many with records in flight. */
  #memberOf(name: string): Member | undefined {
    const known = this.#members.get(name);
    this.#members.delete(name);
    if (known === undefined && this.#members.size >= MEMBERS_MAX) {
      let idle: string | undefined;
      for (const [other, { inFlight }] of this.#members) {
        if (inFlight > 0) continue;
        idle = other;
        break;
      }
      if (idle === undefined) return undefined;
      this.#members.delete(idle);
    }
    const member = known ?? {
      inFlight: 0,
      receivedSequence: 0,
      deliveryId: 0,
      fencingToken: 0,
      settledByReceive: NOTHING_SETTLED,
      settledBySettle: NOTHING_SETTLED,
    };
    this.#members.set(name, member);
    return member;
  }

  /** All that the next commands depend on, in an order that is the same on every replica. */
  save(): SavedState {
    const records = this.#all().sort((left, right) => left.offset - right.offset);
    const behind = [...this.#lanes.values()].filter(({ next }) => next >= 0);
    return {
      position: this.position,
      revision: this.revision,
      overtaken: this.overtaken,
      firstKept: this.#firstKept,
      tokenHolder: this.#tokenHolder,
      moveTo: this.#moveTo,
      members: Array.from(this.#members, ([name, member]) => ({ name, ...member })),
      deliveries: Array.from(this.#deliveries, ([id, { member, endsMs }]) => {
        return { id, member, endsMs };
      }),
      records: records.map(({ within, isOverdue: _, ...record }) => {
        const isOrdered = within !== undefined || (record.status === IN_FLIGHT && record.lane > 0);
        return { ...record, isOrdered };
      }),
      behind: behind.sort((left, right) => left.lane - right.lane),
    };
  }

  static restore(
    saved: SavedState,
    settings: EffectiveGroupSettings,
    counters: GroupCounters,
  ): GroupState {
    const state = new GroupState(settings, saved.position, counters);
    state.revision = saved.revision;
    state.overtaken = saved.overtaken;
    state.#firstKept = saved.firstKept;
    state.#tokenHolder = saved.tokenHolder;
    state.#moveTo = saved.moveTo;
    for (const { name, ...member } of saved.members) {
      state.#members.set(name, { ...member, inFlight: 0 });
    }
    const recordsOf = state.#restoreRecords(saved.records);
    for (const { id, member, endsMs } of saved.deliveries) {
      const records = recordsOf.get(id) ?? [];
      const inFlight = records.length;
      state.#deliveries.set(id, { member, endsMs, singles: NO_SINGLES, records, inFlight });
      const known = state.#members.get(member);
      if (known !== undefined) known.inFlight += inFlight;
    }
    for (const { lane, next } of saved.behind) state.#setNext(state.#laneFor(lane), next);
    for (const lane of [...state.#lanes.values()]) state.#updateLane(lane);
    state.#soonestMs = state.#findSoonest();
    state.#resetPassed();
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
      if (within !== undefined) {
        within.open.push(record);
        within.busy += Number(status !== WAITING);
      }
      if (lane === 0 && status === WAITING) this.unordered.add(record);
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

/** In {@link GroupState.singles}, for a record without order: no other record has this lane. */
function ownLane(offset: number): Lane {
  return -1 - offset;
}

/** Both, offsets rising, as they do in each. */
function merged(left: SinglePicks, right: SinglePicks): SinglePicks {
  if (left.offsets.length === 0) return right;
  if (right.offsets.length === 0) return left;
  const lanes: Lane[] = [];
  const offsets: number[] = [];
  let at = 0;
  const take = ({ lanes: own, offsets: from }: SinglePicks, place: number) => {
    const offset = from[place] ?? 0;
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

/** A record that is delivered for the first time. */
function newRecord(
  offset: number,
  lane: Lane,
  within: LaneState | undefined,
  deliveryId: number,
): OpenRecord {
  const status = IN_FLIGHT;
  const open = { offset, lane: Math.max(lane, 0), within, deliveryId, status } as const;
  return { ...open, attempts: 0, readyMs: 0, reason: "", isOverdue: false };
}

function isInFlight({ status, deliveryId }: OpenRecord, id: number): boolean {
  return status === IN_FLIGHT && deliveryId === id;
}

/** Index of the first record at or after `offset`. */
function indexOfOffset(records: readonly OpenRecord[], offset: number): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((records[middle]?.offset ?? 0) < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

function isRising(records: readonly OpenRecord[]): boolean {
  let last = -1;
  for (const { offset } of records) {
    if (offset < last) return false;
    last = offset;
  }
  return true;
}
