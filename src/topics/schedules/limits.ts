/* The limits and the order of schedules, which front ends need too. */

/** These limits decide the outcome of commands, so they never change. */
export const SCHEDULE_LIMITS = {
  /** For each partition. */
  count: 1_000,
  nameLength: 200,
  cronLength: 1_000,
  timeZoneLength: 100,
  nextTimes: 2,
  /** Two occurrences can be waiting if a scheduler's clock is ahead, and the one before them is the last run. */
  occurrences: 3,
  replaced: 8,
  deleted: 100,
} as const;

export function byName(left: { readonly name: string }, right: { readonly name: string }): number {
  return left.name < right.name ? -1 : 1;
}
