/* Reads the jobs that a consumer group has not delivered yet, on the leader. The state does not know their keys. */
import { elementAt, hasReason } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { Serial } from "../../base/serial.ts";
import { MIB } from "../../base/units.ts";
import type { Lane } from "../groups/lane.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { jobLanes, SKIPPED } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";

/** The limits of one scan. */
export const RECORDS_MAX = 10_000;
const BYTES_MAX = MIB;

/** Scanning in the background takes 1 % of the time, after a first allowance of this length. */
const PAUSE_FACTOR = 100;
const ALLOWANCE_MS = 2_000;

/**
 * Visits the jobs in [from, end) until `visit` returns true, a limit is reached or a record is corrupt.
 * @param noteSkipped gets the tombstones that the consumer group skips
 * @returns the offset of the first job that was not visited, or for which `visit` returned true
 */
export async function scan(
  { reader, replica }: LedGroups,
  state: GroupState,
  [from, endOffset]: readonly [from: number, end: number],
  visit: (offset: number, lane: Lane, appendTimeUs: number) => boolean,
  noteSkipped?: (offset: number) => void,
): Promise<number> {
  const laneAt = jobLanes(state.settings);
  let next = from;
  // The first job usually ends the scan.
  for (let count = 0, bytes = 0, recordsMax = 1; ; recordsMax = RECORDS_MAX - count) {
    next = replica.state.skipHidden(
      Math.max(next, replica.committedJobReader.firstOffset),
      "originals",
    );
    if (next >= endOffset || count >= RECORDS_MAX || bytes >= BYTES_MAX) return next;
    const limits = { recordsMax, bytesMax: BYTES_MAX, endOffset };
    const reading = replica.backlogMemory.inTurn(() => reader.readRun(next, limits));
    const run = await reading.catch((error: unknown) => {
      if (!hasReason(error, "STORE_CORRUPT") && next >= replica.committedJobReader.firstOffset)
        throw error;
    });
    if (run === undefined || run.resumeOffset <= next) return next;
    for (let at = 0; at < run.count; at += 1) {
      const offset = elementAt(run.offsets, at);
      if (offset >= endOffset) break;
      const lane = laneAt(run, at);
      if (lane === SKIPPED) noteSkipped?.(offset);
      else if (visit(offset, lane, elementAt(run.appendTimesUs, at))) return offset;
      bytes += elementAt(run.ends, at) - elementAt(run.starts, at);
    }
    count += Math.max(run.count, 1);
    next = run.resumeOffset;
  }
}

/** Takes the steps of a long scan one at a time: one for each call, and the others in the background. */
export class ScanPacer {
  readonly #steps = new Serial();
  #isContinuing = false;
  #resumeMs = Number.NEGATIVE_INFINITY;

  get isContinuing(): boolean {
    return this.#isContinuing;
  }

  /** Whether earlier scans have used up their time. */
  isPaused({ clock }: LedGroups): boolean {
    return clock.monotonicMs() < this.#resumeMs;
  }

  /** Resolves after one step. @param step returns true if it has made progress, and there is more to read */
  async run(groups: LedGroups, group: Group, step: () => Promise<boolean>): Promise<void> {
    const hasMore = await this.#steps.run(step);
    if (hasMore && !this.#isContinuing && !this.isPaused(groups))
      void this.#continue(groups, group, step);
  }

  /** Never rejects. */
  async #continue(groups: LedGroups, { name, state }: Group, step: () => Promise<boolean>) {
    const { clock } = groups;
    const startMs = clock.monotonicMs();
    this.#isContinuing = true;
    try {
      // Reads from memory do not yield.
      do await pause(clock, 0);
      while (groups.isLed && groups.isCurrent(name, state) && (await this.#steps.run(step)));
    } catch (error) {
      groups.attemptFailed(error);
    }
    this.#isContinuing = false;
    const fromMs = Math.max(this.#resumeMs, startMs - PAUSE_FACTOR * ALLOWANCE_MS);
    this.#resumeMs = fromMs + PAUSE_FACTOR * (clock.monotonicMs() - startMs);
  }
}
