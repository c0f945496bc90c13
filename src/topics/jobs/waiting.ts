/*
 * Examines the jobs that a consumer group has not delivered yet, on the leader. The state does not know their keys, so
 * they are read from the log, within limits.
 */
import { elementAt, hasReason } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { type Lane, TOTAL_LANE } from "../groups/lane.ts";
import { laneReader } from "../groups/lane-reader.ts";
import type { LedGroups } from "../groups/led-groups.ts";
import { isFollower, WAITING } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import { ORDER_TOTAL } from "../settings.ts";
import { isCanceled, isUndelivered } from "./progress.ts";

/** The limits of one scan. */
const RECORDS_MAX = 10_000;
const BYTES_MAX = MIB;
/** A scan remembers at most this many lanes for the next one. */
const REMEMBERED_LANES_MAX = 1_000;

/** The jobs from the position to `end`, including canceled ones, at one revision of the state. */
export interface Upcoming {
  readonly revision: number;
  readonly end: number;
  /** It has only the lanes that can be blocked without another delivery. */
  readonly byLane: ReadonlyMap<Lane, number>;
  /** There are no others. */
  readonly isComplete: boolean;
}

/** As long as the revision is the same, a count continues where the last one has ended. */
const upcomingOf = new WeakMap<GroupState, Upcoming>();

/** All jobs in [from, end) belong to these lanes. */
interface Searched {
  readonly from: number;
  readonly end: number;
  readonly lanes: Set<Lane>;
}

/** As long as none of its lanes is free, a search continues where the last one has ended. */
const searchedOf = new WeakMap<GroupState, Searched>();

/**
 * Visits the jobs in [from, end) until `visit` returns true, a limit is reached or a record is corrupt.
 * @returns the offset of the first job that was not visited, or for which `visit` returned true
 */
async function scan(
  { reader, replica }: LedGroups,
  state: GroupState,
  [from, endOffset]: readonly [from: number, end: number],
  visit: (offset: number, lane: Lane, appendTimeUs: number) => boolean,
): Promise<number> {
  const laneAt = laneReader(state.settings.order);
  let next = from;
  // The first job usually ends the scan.
  for (let count = 0, bytes = 0, recordsMax = 1; ; recordsMax = RECORDS_MAX - count) {
    next = replica.state.skipHidden(Math.max(next, replica.state.startOffset), "originals");
    if (next >= endOffset || count >= RECORDS_MAX || bytes >= BYTES_MAX) return next;
    const limits = { recordsMax, bytesMax: BYTES_MAX, endOffset };
    const reading = replica.backlogMemory.inTurn(() => reader.readRun(next, limits));
    const run = await reading.catch((error: unknown) => {
      if (!hasReason(error, "STORE_CORRUPT") && next >= replica.state.startOffset) throw error;
    });
    if (run === undefined || run.resumeOffset <= next) return next;
    for (let at = 0; at < run.count; at += 1) {
      const offset = elementAt(run.offsets, at);
      if (offset >= endOffset) break;
      if (visit(offset, laneAt(run, at), elementAt(run.appendTimesUs, at))) return offset;
      bytes += elementAt(run.ends, at) - elementAt(run.starts, at);
    }
    count += Math.max(run.count, 1);
    next = run.resumeOffset;
  }
}

export async function readUpcoming(groups: LedGroups, state: GroupState): Promise<Upcoming> {
  const { stableOffset, compaction } = groups.replica.state;
  const { revision, position, lanes } = state;
  const last = upcomingOf.get(state);
  const continues = last?.revision === revision && compaction.endOffset <= position;
  const byLane = new Map(continues ? last.byLane : []);
  const range = [continues ? last.end : position, stableOffset] as const;
  const end = await scan(groups, state, range, (_, lane) => {
    const count = byLane.get(lane);
    if (count !== undefined) byLane.set(lane, count + 1);
    else if (lane !== 0 && (lanes.singles.find(lane) >= 0 || lanes.get(lane))) byLane.set(lane, 1);
    return false;
  });
  const upcoming = {
    revision,
    end: Math.max(position, Math.min(end, stableOffset)),
    byLane,
    isComplete: end >= stableOffset,
  };
  if (byLane.size <= REMEMBERED_LANES_MAX) upcomingOf.set(state, upcoming);
  else upcomingOf.delete(state);
  return upcoming;
}

/**
 * Returns the time since the oldest job that could start became due: see `GroupActivity.wait_ms` in group_service.proto.
 * @returns undefined if that job is corrupt, or lies beyond the limits of a scan
 */
export async function waitMsOf(groups: LedGroups, state: GroupState): Promise<number | undefined> {
  const search = new WaitSearch(groups, state);
  try {
    const isKnown = await search.run();
    return isKnown ? search.waitMs : undefined;
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT")) return undefined;
    throw error;
  }
}

class WaitSearch {
  waitMs = 0;
  readonly #groups: LedGroups;
  readonly #state: GroupState;
  /** The lanes in which the search has found a rescheduled job, which the later ones wait for. */
  readonly #rescheduled = new Set<Lane>();
  /** No later job of the log can have waited longer. */
  #isFound = false;

  constructor(groups: LedGroups, state: GroupState) {
    this.#groups = groups;
    this.#state = state;
  }

  /** @returns false if the result is unknown */
  async run(): Promise<boolean> {
    const { position, packed } = this.#state;
    const free = this.#freeLanes();
    const returned = Math.min(
      this.#noteOpen(),
      packed.letters.list("retried", 0, 1)[0]?.offset ?? Infinity,
    );
    if (returned < Infinity) {
      const timeUs = await this.#groups.replica.reader.appendTimeAt(toOffset(returned));
      // The time is 0 if the job has been trimmed meanwhile.
      if (timeUs > 0) this.#noteDue(timeUs);
    }
    if (!(await this.#searchPassed(free, position))) return false;
    return this.#isFound || (await this.#searchNew());
  }

  #note(waitMs: number): void {
    this.waitMs = Math.max(this.waitMs, Math.floor(waitMs), 1);
  }

  #noteDue(timeUs: number): void {
    this.#note((this.#groups.clock.wallUs() - timeUs) / 1_000);
  }

  /** Notes the overdue retries. @returns the first offset of those open records that could start and have no due time */
  #noteOpen(): number {
    const { nowMs } = this.#groups;
    const state = this.#state;
    let first = Infinity;
    for (const record of state.keptRecords()) {
      const { offset, readyMs, status, within } = record;
      if (status !== WAITING || readyMs > nowMs || isCanceled(state, offset)) continue;
      if (
        isFollower(record) &&
        within?.open.find((one) => !isCanceled(state, one.offset)) !== record
      )
        continue;
      if (readyMs > 0) this.#note(nowMs - readyMs);
      else first = Math.min(first, offset);
    }
    return first;
  }

  /** Whether the next undelivered job of the lane waits for an open record. */
  #isHeld(lane: Lane): boolean {
    const state = this.#state;
    if (lane === 0) return false;
    if (state.lanes.singles.find(lane) >= 0) return true;
    return state.lanes.get(lane)?.open.some(({ offset }) => !isCanceled(state, offset)) === true;
  }

  /** Returns the lanes whose first passed record waits for no other, each with its `LaneState.next`. */
  #freeLanes(): Map<Lane, number> {
    const { lanes, packed } = this.#state;
    const behind = [...lanes.behind(), ...packed.lanes.freed(RECORDS_MAX)];
    const free = behind.filter(({ lane, next }) => next >= 0 && !this.#isHeld(lane));
    return new Map(free.map(({ lane, next }) => [lane, next]));
  }

  /** Notes an undelivered job whose lane has no open record. @returns true if the search can end */
  #visit(offset: number, lane: Lane, appendTimeUs: number): boolean {
    if (this.#rescheduled.has(lane) || isCanceled(this.#state, offset)) return false;
    const dueMs = this.#state.jobs.deferred.get(offset)?.dueMs;
    if (dueMs === undefined) {
      this.#noteDue(appendTimeUs);
      this.#isFound = true;
      return true;
    }
    if (lane !== 0) this.#rescheduled.add(lane);
    if (dueMs * 1_000 <= this.#groups.clock.wallUs()) this.#noteDue(dueMs * 1_000);
    return false;
  }

  async #searchPassed(free: ReadonlyMap<Lane, number>, position: number): Promise<boolean> {
    let from = position;
    for (const next of free.values()) from = Math.min(from, next);
    const end = await scan(
      this.#groups,
      this.#state,
      [from, position],
      (offset, lane, timeUs) =>
        offset >= (free.get(lane) ?? position) && this.#visit(offset, lane, timeUs),
    );
    return this.#isFound || end >= position;
  }

  async #searchNew(): Promise<boolean> {
    const state = this.#state;
    const { position: from, settings } = state;
    const { stableOffset } = this.#groups.replica.state;
    if (settings.order === ORDER_TOTAL && this.#isHeld(TOTAL_LANE)) return true;
    const last = searchedOf.get(state);
    const continues =
      last !== undefined &&
      last.from <= from &&
      from < last.end &&
      [...last.lanes].every((lane) => this.#isHeld(lane));
    const lanes = new Set(continues ? last.lanes : []);
    const range = [continues ? last.end : from, stableOffset] as const;
    const end = await scan(this.#groups, state, range, (offset, lane, timeUs) => {
      // A job that was delivered during the read could start, although it now holds its lane.
      if (!this.#isHeld(lane) || !isUndelivered(state, offset, lane))
        return this.#visit(offset, lane, timeUs);
      lanes.add(lane);
      return false;
    });
    // A seek can undo a cancellation, and a rescheduled job becomes due without any change.
    if (lanes.size > 0 && lanes.size <= REMEMBERED_LANES_MAX && state.jobs.deferred.size === 0)
      searchedOf.set(state, { from, end, lanes });
    else searchedOf.delete(state);
    return this.#isFound || end >= stableOffset;
  }
}
