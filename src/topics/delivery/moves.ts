/* Decides on the leader what a move of a consumer group does with the unfinished jobs before its target, and counts them. */
import { pause } from "../../base/pause.ts";
import { isCanceled, isUndelivered } from "../groups/jobs/progress.ts";
import { countNew } from "../groups/lag.ts";
import { DEAD_LETTER } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import type { MoveOptions } from "./calls.ts";
import type { LedGroups } from "./led-groups.ts";
import { countOwnJobs } from "./own-job-counter.ts";
import { countPassed } from "./passed-counter.ts";
import { findTombstonesBelow } from "./skipped-tombstones.ts";

/** The response to a move waits no longer than this for the log to be read. */
const COUNT_MS_MAX = 3_000;

const LETTERS_AT_ONCE = 10_000;

/**
 * Whether a move to `to` keeps the unfinished jobs before it. A move to the position does, because it may be the retry of
 * a move back. The exception is a move to the end, which is never such a retry, and which is meant to skip the backlog.
 */
export function keepsJobs(
  { replica }: LedGroups,
  { position, skippingTo }: GroupState,
  to: number,
  { skipsUnfinished = false, isToTime = false }: MoveOptions,
): boolean {
  // A move replaces one that waits for running jobs, and must not revive what that has skipped.
  if (skipsUnfinished || to > position || to <= skippingTo) return false;
  return to < position || isToTime || to < replica.state.stableOffset;
}

/** Prepares {@link countSkipped} if the backlog has skipped tombstones or foreign records. @returns false if it cannot be read in time */
export async function readBacklog(groups: LedGroups, group: Group, to: number): Promise<boolean> {
  const endMs = groups.clock.monotonicMs() + COUNT_MS_MAX;
  const isOver = () => groups.clock.monotonicMs() >= endMs;
  try {
    await countOwnJobs(groups, isOver);
    if (!groups.replica.state.isCountedFrom(group.state.position)) return false;
    return await findTombstonesBelow(groups, group, to, isOver);
  } catch (error) {
    return groups.attemptFailed(error) ?? false;
  }
}

/**
 * Counts the unfinished jobs below `to`, except dead letters, as of the start of the call. It never rejects.
 * @returns undefined if the log cannot be read in time. A move is the way past a corrupt record, so it must not fail then.
 */
export async function countSkipped(
  groups: LedGroups,
  state: GroupState,
  to: number,
): Promise<number | undefined> {
  const { position, passed } = state;
  let count = countNew(state, groups.replica.state, to);
  for (const { offset, status } of state.openRecords())
    if (offset < to && status !== DEAD_LETTER && !isCanceled(state, offset)) count += 1;
  count += countLetters(state, "retried", to);
  for (const [offset, { lane, dueMs }] of state.jobs.deferred) {
    if (offset >= to || dueMs !== undefined) continue;
    if (isUndelivered(state, offset, lane) || state.packed.letters.find(offset)?.isRetried)
      count -= 1;
  }
  const passedCount =
    (to >= position ? passed.count : undefined) ??
    (await readPassed(groups, state, Math.min(position, to)));
  return passedCount === undefined ? undefined : Math.max(0, count + passedCount);
}

/** Counts the packed dead letters below `to`. */
export function countLetters(
  { packed, position }: GroupState,
  kind: "dead" | "retried",
  to: number,
): number {
  if (to >= position) return kind === "dead" ? packed.deadCount : packed.retriedCount;
  for (let [from, count] = [0, 0]; ;) {
    const letters = packed.letters.list(kind, from, LETTERS_AT_ONCE);
    const below = letters.filter(({ offset }) => offset < to);
    count += below.length;
    if (below.length < LETTERS_AT_ONCE) return count;
    from = (below.at(-1)?.offset ?? to) + 1;
  }
}

async function readPassed(groups: LedGroups, state: GroupState, endOffset: number) {
  const { clock, reader } = groups;
  const endMs = clock.monotonicMs() + COUNT_MS_MAX;
  const range = state.passed.rangeBelow(endOffset);
  let total = 0;
  try {
    for await (const { count, shouldPause } of countPassed(reader, state, range)) {
      total += count;
      if (!shouldPause) continue;
      if (clock.monotonicMs() >= endMs) return undefined;
      await pause(clock, 0);
    }
    return total;
  } catch (error) {
    return groups.attemptFailed(error);
  }
}
