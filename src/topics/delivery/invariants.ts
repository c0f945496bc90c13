// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * The invariants of a delivery. The leader asserts them, and replicas do not: a failed assertion while an entry is
 * applied would stop every replica, again after each restart. The checks share no logic with the picker.
 *
 *   invariant                                                             asserted by        when
 *   1. The position never moves back, and only past records that exist.   assertPicks        before the proposal
 *   2. A delivery gives a lane to at most one member.                     assertPicks        before the proposal
 *   3. The offsets of a lane rise, and lie below the new position.        assertPicks        before the proposal
 *   4. Each record that the position moves past is delivered in its own   assertPicks        before the proposal
 *      lane, or that lane is left behind at or before the record, or it
 *      is a tombstone that the consumer group skips.
 *   5. No member gets a lane of which another record is in flight or      assertLanesFree    before the proposal
 *      is a dead letter.
 *   6. The open records of a lane are delivered first, without a gap.     assertLanesFree    before the proposal
 *   7. A finished record is not delivered again.                          assertLanesFree    before the proposal
 *   8. A passed record is delivered in its own lane.                      assertPassedLanes  before the response
 *
 * Invariant 8 needs the record's key, which the leader reads only for the response.
 */
import { InvariantError } from "../../base/errors.ts";
import { type DeliverCommand, firstFrom, type LanePick } from "../groups/commands.ts";
import type { Lane } from "../groups/lane.ts";
import { LaneTable } from "../groups/lane-table.ts";
import { type OpenRecord, WAITING } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { RecordRun } from "../records/reads.ts";
import type { RunPart } from "./calls.ts";
import { type LaneReader, SKIPPED } from "./lane-reader.ts";
import type { PendingSettlements } from "./pending-settlements.ts";
import { placeOf } from "./received.ts";

/** Unlike `assert`, this builds no message while the invariant holds. The checks run for every record. */
function broken(message: string): never {
  throw new InvariantError(message);
}

/**
 * The lanes of the delivery that is being checked. The holder is the index of the lane's pick, or {@link SINGLE} with
 * the offset as the place. All calls share the table, which is safe because they are synchronous.
 */
const lanesSeen = new LaneTable();
const SINGLE = -1;

/**
 * Asserts invariants 1 to 4. They hold as long as the state has the revision from which the delivery was picked.
 * @param runs the records from the position to the new position. They may overlap, and extend beyond both ends.
 * @returns the lane of each passed record in the delivery, by offset, for {@link assertPassedLanes}
 * @throws InvariantError
 */
export function assertPicks(
  command: DeliverCommand,
  state: GroupState,
  runs: readonly RecordRun[],
  laneAt: LaneReader,
): ReadonlyMap<number, Lane> {
  const { revision, to, recipients } = command;
  const { position } = state;
  if (revision !== state.revision) broken(`Revision ${revision} is not ${state.revision}`);
  const endOffset = Math.max(position, runs.at(-1)?.resumeOffset ?? 0);
  if (to < position || to > endOffset) {
    broken(`The new position ${to} is not between ${position} and ${endOffset}`);
  }
  // A gap in stored records is due to compaction or retention. A gap before an append has records that were not read.
  if (command.isEarly && runs[0]?.offsets[0] !== position) {
    broken(`An early delivery skips the records from offset ${position} on`);
  }

  lanesSeen.clear();
  const ordered: LanePick[] = [];
  const unordered: (readonly number[])[] = [];
  const passedLanes = new Map<number, Lane>();
  let newCount = 0;
  for (const { picks, singles } of recipients) {
    const { lanes = [], offsets = [] } = singles ?? {};
    for (let at = 0; at < lanes.length; at += 1) see(lanes[at]!, SINGLE, offsets[at]!);
    newCount += lanes.length;
    for (const pick of picks) {
      const { lane, run } = pick;
      assertRising(pick, to);
      const firstNew = firstFrom(run, position);
      newCount += run.length - firstNew;
      if (lane === 0) {
        unordered.push(run);
        continue;
      }
      see(lane, ordered.length, 0);
      ordered.push(pick);
      const next = state.lanes.get(lane)?.next ?? -1;
      for (let at = next < 0 ? firstNew : firstFrom(run, next); at < firstNew; at += 1) {
        passedLanes.set(run[at]!, lane);
      }
    }
  }

  const foundCount = countPicked(runs, laneAt, state, to, ordered, unordered);
  if (foundCount !== newCount) {
    broken(`${newCount} new records are picked, but only ${foundCount} of them are in their lanes`);
  }
  return passedLanes;
}

function see(lane: Lane, holder: number, place: number): void {
  if (!lanesSeen.add(lane, holder, place)) broken(`Lane ${lane} is picked twice`);
}

function assertRising({ lane, run, next }: LanePick, to: number): void {
  let last = -1;
  for (const offset of run) {
    if (offset <= last) broken(`Offset ${offset} follows ${last} in lane ${lane}`);
    last = offset;
  }
  if (next >= 0 && next <= last) broken(`Lane ${lane} continues at ${next}, not after ${last}`);
  if (Math.max(last, next) >= to) broken(`Lane ${lane} reaches the new position ${to}`);
}

/** Counts the records from the position to `to` that are picked, and asserts that all others are left behind. */
function countPicked(
  runs: readonly RecordRun[],
  laneAt: LaneReader,
  state: GroupState,
  to: number,
  ordered: readonly LanePick[],
  unordered: readonly (readonly number[])[],
): number {
  let from = state.position;
  let count = 0;
  // Members get new records one member after the other, so the search for one without a lane never goes back.
  let member = 0;
  for (const run of runs) {
    for (let at = placeOf(run, from); at < run.count; at += 1) {
      const offset = run.offsets[at] ?? to;
      if (offset >= to) break;
      const lane = laneAt(run, at);
      if (lane === SKIPPED) continue;
      if (lane === 0) {
        while (member < unordered.length && !includes(unordered[member] ?? [], offset)) member += 1;
        if (member === unordered.length) broken(`Offset ${offset} is skipped`);
        count += 1;
      } else if (isPicked(offset, lane, state, ordered)) count += 1;
    }
    from = Math.max(from, run.resumeOffset);
  }
  return count;
}

/** @returns false if the record is left behind @throws InvariantError if it is neither picked nor left behind */
function isPicked(
  offset: number,
  lane: Lane,
  state: GroupState,
  ordered: readonly LanePick[],
): boolean {
  const slot = lanesSeen.find(lane);
  if (slot < 0) {
    if (state.lanes.isBehind(lane)) return false;
  } else if (lanesSeen.holderAt(slot) === SINGLE) {
    if (lanesSeen.placeAt(slot) === offset) return true;
  } else {
    const { run = [], next = -1 } = ordered[lanesSeen.holderAt(slot)] ?? {};
    if (includes(run, offset)) return true;
    if (next >= 0 && next <= offset) return false;
  }
  return broken(`Offset ${offset} of lane ${lane} is skipped`);
}

function includes(rising: readonly number[], offset: number): boolean {
  return rising[firstFrom(rising, offset)] === offset;
}

/**
 * Asserts invariants 5 to 7. They hold only as long as neither `state` nor `settling` has changed since the picking.
 * @throws InvariantError
 */
export function assertLanesFree(
  { recipients }: DeliverCommand,
  state: GroupState,
  settling: PendingSettlements,
): void {
  const isSettling = ({ offset, deliveryId }: OpenRecord) => settling.includes(offset, deliveryId);

  const assertNotInFlight = (lane: Lane): void => {
    const slot = state.lanes.singles.find(lane);
    if (slot < 0) return;
    const offset = state.lanes.singles.placeAt(slot);
    if (settling.includes(offset, state.lanes.singles.holderAt(slot))) return;
    broken(`Lane ${lane} is picked while its offset ${offset} is in flight`);
  };

  const assertFree = (lane: Lane, run: readonly number[]): void => {
    const { open = [], next = -1 } = state.lanes.get(lane) ?? {};
    let at = 0;
    while (open[at]?.status === WAITING && open[at]?.offset === run[at]) at += 1;
    const following = run[at];
    if (following === undefined) return;
    if (at < open.length && !open.every(isSettling)) {
      broken(`Offset ${following} of lane ${lane} is picked while ${open[at]?.offset} is open`);
    }
    if (following < (next < 0 ? state.position : next)) {
      broken(`Offset ${following} of lane ${lane} is finished, and is picked again`);
    }
  };

  for (const { picks, singles } of recipients) {
    const { lanes = [], offsets = [] } = singles ?? {};
    for (let at = 0; at < lanes.length; at += 1) {
      const lane = lanes[at]!;
      assertNotInFlight(lane);
      if (state.lanes.get(lane) === undefined) continue;
      if (state.lanes.isBehind(lane))
        broken(`Offset ${offsets[at]} overtakes passed records of lane ${lane}`);
      assertFree(lane, [offsets[at]!]);
    }
    for (const { lane, run } of picks) {
      if (lane === 0 || run.length === 0) continue;
      assertNotInFlight(lane);
      assertFree(lane, run);
    }
  }
}

/**
 * Asserts invariant 8 for the records of one response.
 * @param passedLanes the result of {@link assertPicks}
 * @throws InvariantError
 */
export function assertPassedLanes(
  parts: readonly RunPart[],
  passedLanes: ReadonlyMap<number, Lane>,
  laneAt: LaneReader,
): void {
  if (passedLanes.size === 0) return;
  for (const { run, first, end } of parts) {
    for (let at = first; at < end; at += 1) {
      const offset = run.offsets[at]!;
      const lane = passedLanes.get(offset);
      if (lane === undefined || lane === laneAt(run, at)) continue;
      broken(`Offset ${offset} of lane ${laneAt(run, at)} was delivered in lane ${lane}`);
    }
  }
}
