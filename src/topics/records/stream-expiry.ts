/* When an HTTP stream expires. The front end and the leader, which then deletes the stream, must agree on it. */
import { bytesEqual, encodeText } from "../../base/bytes.ts";
import { parseJson } from "./stream-keys.ts";

/** A read writes the state again only when this part of the time-to-live is over. Streams live longer by it. */
export const TTL_SLACK = 0.1;

export interface Lifetime {
  /** Seconds after the last use until it expires. */
  readonly ttl?: number | undefined;
  /** When it expires, as it was given. */
  readonly expires?: string | undefined;
}

/** @param writeTimeUs of the stream's last record or state @returns infinity if it never expires */
export function expiryUsOf({ expires, ttl }: Lifetime, writeTimeUs: number): number {
  const fixedUs = 1_000 * Date.parse(expires ?? "");
  const idleUs = (ttl ?? Number.POSITIVE_INFINITY) * 1_000_000 * (1 + TTL_SLACK);
  return Math.min(Number.isNaN(fixedUs) ? Number.POSITIVE_INFINITY : fixedUs, writeTimeUs + idleUs);
}

/** The states of expiring streams begin with this field, so the key index parses no others. */
const TIMED = encodeText('{"timed":true,');

/** Whether a state asks the leader to delete its stream when that expires. None from before feature level 25 does. */
function isTimedState(value: Uint8Array): boolean {
  return bytesEqual(value.subarray(0, TIMED.length), TIMED);
}

/** The value of a timer record: see `timerKeyOf`. */
export function timerValueOf(deadlineUs: number): Uint8Array {
  const expires = new Date(deadlineUs / 1_000).toISOString();
  return encodeText(JSON.stringify({ timed: true, expires }));
}

export interface TimedState extends Lifetime {
  /** The ID of the topic to which it was written. */
  readonly topic?: unknown;
}

/** @returns undefined unless {@link isTimedState} holds and the fields are valid */
export function decodeTimedState(value: Uint8Array): TimedState | undefined {
  if (!isTimedState(value)) return undefined;
  const { expires, topic, ttl } = (parseJson(value) ?? {}) as Record<keyof TimedState, unknown>;
  if (typeof ttl === "number" && ttl >= 0) return { ttl, topic };
  return typeof expires === "string" ? { expires, topic } : undefined;
}
