/* Finds the oldest job of a consumer group that could start, on the leader. */
import { hasReason } from "../../base/errors.ts";
import { ORDER_TOTAL } from "../definitions/settings.ts";
import { RECORDS_MAX, ScanPacer, scan } from "../delivery/job-scan.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import { isCanceled, isUndelivered } from "../groups/jobs/progress.ts";
import { type Lane, TOTAL_LANE } from "../groups/lane.ts";
import { isFollower, WAITING } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";

/** Each job from the position to `end` is canceled or rescheduled, or waits for an earlier one of its lane. */
interface Searched {
  end: number;
  readonly seekCount: number;
  /** It stands for the packed ones of those lanes. */
  readonly packedRevision: number;
  /** The others. Each has an open record, so the limits of the state also bound this set. */
  readonly lanes: Set<Lane>;
  /** The lanes of the rescheduled jobs, by offset. */
  readonly rescheduled: Map<number, Lane>;
}

/** As long as none of its lanes is free, a search continues where the last one has ended. */
const searchedOf = new WeakMap<GroupState, Searched>();
const pacers = new WeakMap<GroupState, ScanPacer>();

/**
 * Returns the time since the oldest job that could start became due: see `GroupActivity.wait_ms` in group_service.proto.
 * @returns undefined if that job is corrupt, or has not been found yet
 */
export async function waitMsOf(groups: LedGroups, group: Group): Promise<number | undefined> {
  const { state } = group;
  const pacer = pacers.get(state) ?? new ScanPacer();
  pacers.set(state, pacer);
  let waitMs: number | undefined;
  try {
    await pacer.run(groups, group, async () => {
      const search = new WaitSearch(groups, state);
      waitMs = (await search.run()) ? search.waitMs : undefined;
      return search.hasMore;
    });
  } catch (error) {
    if (!hasReason(error, "STORE_CORRUPT")) throw error;
  }
  return waitMs;
}

class WaitSearch {
  waitMs = 0;
  /** The result is unknown, and another search would get further. */
  hasMore = false;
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
      const timeUs = await this.#groups.replica.committedJobReader.appendTimeAt(returned);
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

  /** Returns the last search if its result still holds, and otherwise begins another one. */
  #searched(): Searched {
    const state = this.#state;
    const { position, seekCount, jobs } = state;
    const packedRevision = state.packed.lanes.revision;
    const last = searchedOf.get(state);
    const continues =
      last?.seekCount === seekCount &&
      last.packedRevision === packedRevision &&
      position < last.end &&
      [...last.lanes].every((lane) => this.#isHeld(lane)) &&
      [...last.rescheduled.keys()].every(
        (offset) => offset >= position && jobs.deferred.get(offset)?.dueMs !== undefined,
      );
    if (continues) return last;
    return { end: position, seekCount, packedRevision, lanes: new Set(), rescheduled: new Map() };
  }

  async #searchNew(): Promise<boolean> {
    const state = this.#state;
    const { stableOffset } = this.#groups.replica.state;
    if (state.settings.order === ORDER_TOTAL && this.#isHeld(TOTAL_LANE)) return true;
    const searched = this.#searched();
    const { end: from, lanes, rescheduled } = searched;
    searchedOf.set(state, searched);
    // They become due without any change of the state.
    for (const [offset, lane] of rescheduled) if (!this.#isHeld(lane)) this.#visit(offset, lane, 0);
    searched.end = await scan(this.#groups, state, [from, stableOffset], (offset, lane, timeUs) => {
      // A job that was delivered during the read could start, although it now holds its lane.
      if (this.#isHeld(lane) && isUndelivered(state, offset, lane)) {
        if (state.packed.lanes.get(lane) === undefined) lanes.add(lane);
        return false;
      }
      if (state.jobs.deferred.get(offset)?.dueMs !== undefined) rescheduled.set(offset, lane);
      return this.#visit(offset, lane, timeUs);
    });
    const isKnown = this.#isFound || searched.end >= stableOffset;
    this.hasMore = !isKnown && searched.end > from;
    return isKnown;
  }
}
