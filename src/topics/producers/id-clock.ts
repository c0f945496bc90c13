import { TIME_AHEAD_US_MAX } from "../records/append-times.ts";

/** The times by which a command measures the age of record IDs (ADR 76). They are part of its entry. */
export interface IdClock {
  /** The leader's wall clock. */
  readonly clockUs: number;
  /** What the time may be instead, if the leader had a reason to doubt its clock. */
  readonly otherTimesUs?: readonly number[];
}

/** IDs are removed by this time. */
export function earliestTimeUs({ clockUs, otherTimesUs }: IdClock): number {
  return otherTimesUs?.reduce((min, one) => Math.min(min, one), clockUs) ?? clockUs;
}

/** A new ID gets at least this time, so that it does not seem old to a leader whose clock is right. */
export function latestTimeUs({ clockUs, otherTimesUs }: IdClock): number {
  return otherTimesUs?.reduce((max, one) => Math.max(max, one), clockUs) ?? clockUs;
}

/**
 * Decides which of the remaining IDs have expired while the clock is in doubt. An ID whose time is in the future of one
 * clock got it from another, so its age is measured by the earliest clock that has reached its time. Without this, a
 * doubt would stretch a window of ten seconds to an hour.
 *
 * @returns undefined if the clock is not in doubt
 */
export function expiryInDoubt(
  { clockUs, otherTimesUs }: IdClock,
  windowMs: number,
): ((timeUs: number) => boolean) | undefined {
  if (otherTimesUs === undefined) return undefined;
  const clocksUs = [clockUs, ...otherTimesUs].sort((left, right) => left - right);
  return (timeUs) => {
    const nowUs = clocksUs.find((one) => timeUs <= one + TIME_AHEAD_US_MAX) ?? 0;
    return timeUs < nowUs - windowMs * 1_000;
  };
}
