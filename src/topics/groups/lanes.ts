import { PackedLetters } from "./dead-letters/packed-letters.ts";
import type { Lane } from "./lane.ts";
import { LaneTable } from "./lane-table.ts";
import { DEAD_LETTER, type LaneState, newRecord, type OpenRecord, WAITING } from "./open-record.ts";

/** What code outside `GroupState` may know about the lanes. */
export interface LaneView {
  readonly singles: Pick<LaneTable, "find" | "holderAt" | "placeAt">;
  /** An index for the picker: the free lanes that begin with a waiting record that is not parked, longest waiting first. */
  readonly readyOpen: ReadonlySet<Lane>;
  /** Likewise, the free lanes that begin with a passed record. */
  readonly readyPassed: ReadonlySet<Lane>;
  /** Whether any lane is free and has waiting or passed records. */
  readonly hasFree: boolean;
  /** The number of open records that wait behind a dead letter or a postponed record. */
  readonly stalledCount: number;
  /** Only {@link get}, {@link isBehind} and {@link hasPassed} include its lanes. */
  readonly packed: PackedLetters;
  readonly behindCount: number;
  /** Whether any lane is behind. */
  readonly hasPassed: boolean;
  /** Returns the state of a lane. A lane in {@link singles} has none, and one in {@link packed} has a temporary copy. */
  get(lane: Lane): Readonly<LaneState> | undefined;
  /** Returns the lanes that have open records or are behind, except those in {@link singles}. */
  all(): Iterable<Readonly<LaneState>>;
  behind(): Readonly<LaneState>[];
  isBehind(lane: Lane): boolean;
}

/** The lanes of one consumer group that have unfinished records: a part of `GroupState`. `lane.ts` defines lanes. */
export class Lanes implements LaneView {
  /** Invariant: each of these lanes has open records or is behind, and none of them is in {@link singles}. */
  readonly #states = new Map<Lane, LaneState>();
  /**
   * The compact form of the usual case. A *single* is a record that is in flight for the first time, and is the only
   * unfinished one of its lane. The table has its delivery ID as the holder, and its offset as the place. It gets an
   * {@link OpenRecord} and a {@link LaneState} only if something happens to it other than a renewal or being done. A
   * record without a lane is stored under its {@link ownLane}.
   *
   * Without this form, a server takes about a third more CPU time per record when members receive 1,000 at a time.
   */
  readonly singles = new LaneTable();
  readonly readyOpen = new Set<Lane>();
  readonly readyPassed = new Set<Lane>();
  readonly packed = new PackedLetters();
  /** The free lanes whose first record is parked. */
  readonly #parked = new Set<LaneState>();
  /** The lanes that count in {@link stalledCount}, each with its part of it. */
  readonly #stalled = new Map<LaneState, number>();
  readonly #postponedBehind = new Set<LaneState>();
  readonly #isParked: (record: OpenRecord) => boolean;
  #stalledCount = 0;
  #behindCount = 0;

  /** @param isParked tells whether a waiting record has a running delay, or is a restricted suspect */
  constructor(isParked: (record: OpenRecord) => boolean) {
    this.#isParked = isParked;
  }

  get hasFree(): boolean {
    return this.readyOpen.size > 0 || this.readyPassed.size > 0 || this.#parked.size > 0;
  }

  get stalledCount(): number {
    return this.#stalledCount;
  }

  /** The number of lanes that are behind, and whose first record is postponed. */
  get postponedBehindCount(): number {
    return this.#postponedBehind.size;
  }

  /** Returns the lanes that count in {@link stalledCount}, by the offset of their first record. */
  stalled(): LaneState[] {
    const firstOf = ({ open }: LaneState) => open[0]?.offset ?? 0;
    return [...this.#stalled.keys()].sort((left, right) => firstOf(left) - firstOf(right));
  }

  get hasPassed(): boolean {
    return this.#behindCount > 0 || this.packed.lanes.totals.behindCount > 0;
  }

  get behindCount(): number {
    return this.#behindCount;
  }

  get(lane: Lane): LaneState | undefined {
    return (
      (this.#states.size === 0 ? undefined : this.#states.get(lane)) ?? this.packed.laneAt(lane)
    );
  }

  all(): Iterable<LaneState> {
    return this.#states.values();
  }

  behind(): LaneState[] {
    return [...this.#states.values()].filter(({ next }) => next >= 0);
  }

  isBehind(lane: Lane): boolean {
    return ((this.#states.get(lane) ?? this.packed.lanes.get(lane))?.next ?? -1) >= 0;
  }

  /** Adds a lane that has no state yet. */
  add(lane: Lane): LaneState {
    const state: LaneState = { lane, open: [], busy: 0, next: -1, readyIn: undefined };
    this.#states.set(lane, state);
    return state;
  }

  /** Sets where the lane's passed records start. With -1, the lane is not behind. */
  setNext(state: LaneState, next: number): void {
    const blocked = this.packed.lanes.get(state.lane);
    if (blocked !== undefined) {
      this.packed.lanes.set({ ...blocked, next });
      return;
    }
    this.#behindCount += Number(next >= 0) - Number(state.next >= 0);
    state.next = next;
    this.update(state);
  }

  /** Removes a record from the lane that lists it, if there is one. */
  leave(record: OpenRecord): void {
    const state = record.within;
    if (state === undefined) return;
    record.within = undefined;
    // It is nearly always the first.
    state.open.splice(state.open.indexOf(record), 1);
    if (record.status !== WAITING) state.busy -= 1;
    this.update(state);
  }

  /** Removes the lane if it has no unfinished records, and updates the indexes. */
  update(state: LaneState): void {
    const isEmpty = state.open.length === 0 && state.next < 0;
    if (isEmpty) this.#states.delete(state.lane);
    const first = state.open[0];
    const isParked = state.busy === 0 && first !== undefined && this.#isParked(first);
    setMember(this.#parked, state, isParked);
    setMember(this.#postponedBehind, state, state.next >= 0 && first?.isPostponed === true);
    this.#setStalled(
      state,
      first?.isPostponed || first?.status === DEAD_LETTER ? state.open.length - 1 : 0,
    );
    const index = first === undefined ? this.readyPassed : this.readyOpen;
    const readyIn = state.busy === 0 && !isEmpty && !isParked ? index : undefined;
    if (readyIn === state.readyIn) return;
    state.readyIn?.delete(state.lane);
    state.readyIn = readyIn?.add(state.lane);
  }

  #setStalled(state: LaneState, count: number): void {
    if (count === 0 && this.#stalledCount === 0) return;
    this.#stalledCount += count - (this.#stalled.get(state) ?? 0);
    if (count > 0) this.#stalled.set(state, count);
    else this.#stalled.delete(state);
  }

  /** Returns the record's slot in {@link singles}, or -1 if it is not a single of that delivery. */
  slotOf(lane: Lane, deliveryId: number, offset: number): number {
    const slot = this.singles.find(lane);
    if (slot < 0 || this.singles.placeAt(slot) !== offset) return -1;
    return this.singles.holderAt(slot) === deliveryId ? slot : -1;
  }

  /** Converts the single in `slot` to an open record. */
  openSingle(slot: number): OpenRecord {
    const lane = this.singles.laneAt(slot);
    const deliveryId = this.singles.holderAt(slot);
    const offset = this.singles.placeAt(slot);
    this.singles.removeAt(slot);
    const state = lane > 0 ? this.add(lane) : undefined;
    const record = newRecord(offset, lane, state, deliveryId);
    state?.open.push(record);
    if (state !== undefined) state.busy = 1;
    return record;
  }
}

/** Returns the key in {@link Lanes.singles} of a record without a lane. No other record has this key. */
export function ownLane(offset: number): Lane {
  return -1 - offset;
}

function setMember<T>(set: Set<T>, item: T, isMember: boolean): void {
  if (isMember) set.add(item);
  else if (set.size > 0) set.delete(item);
}
