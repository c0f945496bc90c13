/* What becomes of a record that comes back unfinished. Every replica applies these rules, so they must not change after a release. */
import { retryDelayMs } from "../../base/retries.ts";
import type { EffectiveGroupSettings } from "../definitions/settings.ts";
import type { OpenRecord } from "./open-record.ts";
import type { Suspicion } from "./suspects.ts";

/** A delay of at least this length postpones a record: see `GroupState.openCount`. */
export const POSTPONED_MS_MIN = 1_000;

/** Jitter lengthens a delay by less than this fraction. It never shortens one, so retries last as long as promised. */
const JITTER_FRACTION = 1 / 4;

/** The delay after a suspect's second expiry. It doubles with each further one. */
const SUSPECT_DELAY_MS = 1_000;

/** Why and how an unfinished record comes back from its member. */
export interface Return {
  readonly cause: "failed" | "expired" | "postponed" | "released";
  /** It is undefined if the settings determine the delay. */
  readonly delayMs: number | undefined;
  readonly reason: string;
}

export const LEASE_EXPIRY: Return = { cause: "expired", delayMs: 0, reason: "The lease ended" };

export const RELEASE: Return = { cause: "released", delayMs: 0, reason: "" };

export interface RetryDecision extends Pick<OpenRecord, "attempts" | "isPostponed" | "isOverdue"> {
  readonly isDeadLetter: boolean;
  readonly delayMs: number;
  /** It is undefined if no failure is stored. */
  readonly reason: string | undefined;
}

/** See `GroupState`. */
interface Rules {
  readonly settings: EffectiveGroupSettings;
  readonly hasQueueRules: boolean;
  readonly nowMs: number;
}

/** The rule for everything but the expiry of a suspect. A failure and an expiry count as failed attempts. */
export function decideRetry(
  { settings, hasQueueRules, nowMs }: Rules,
  record: Readonly<OpenRecord>,
  { cause, delayMs: askedMs, reason }: Return,
): RetryDecision {
  const counts = cause === "failed" || cause === "expired";
  const attempts = record.attempts + Number(counts);
  const usualMs = counts ? retryDelayMs(settings.retryDelayMs, attempts) : 0;
  const delayMs = askedMs ?? (hasQueueRules ? jittered(usualMs, record.offset, nowMs) : usualMs);
  return {
    attempts,
    isDeadLetter: counts && attempts >= settings.attemptsMax,
    delayMs,
    reason: counts || (hasQueueRules && reason !== "" && delayMs > 0) ? reason : undefined,
    isPostponed: cause === "postponed" || (hasQueueRules && delayMs >= POSTPONED_MS_MIN),
    isOverdue: cause === "expired",
  };
}

/** The rule for the expiry of a suspect. @param suspicion includes this expiry */
export function decideSuspectRetry(
  { settings: { attemptsMax, expiriesMax }, nowMs }: Rules,
  { attempts, deliveryId }: Readonly<OpenRecord>,
  { expiries, isolatedExpiries }: Suspicion,
): RetryDecision {
  const isDeadLetter = isolatedExpiries >= expiriesMax;
  // Handlers recognize a redelivery by its attempt, so an expiry counts, but it leaves the last attempts to the record.
  const counts =
    isDeadLetter || attempts < Math.max(1, attemptsMax - (isolatedExpiries > 0 ? 1 : 2));
  const usualMs = expiries > 1 ? retryDelayMs(SUSPECT_DELAY_MS, expiries - 1) : 0;
  return {
    attempts: attempts + Number(counts),
    isDeadLetter,
    // The records of a delivery return together, so that they can share one again.
    delayMs: jittered(usualMs, deliveryId, nowMs),
    reason: isDeadLetter
      ? `The lease ended ${expiries} times, also in isolation: the record probably crashes or freezes its worker`
      : LEASE_EXPIRY.reason,
    isPostponed: usualMs > 0,
    isOverdue: false,
  };
}

function jittered(delayMs: number, seed: number, nowMs: number): number {
  return delayMs + Math.floor(delayMs * JITTER_FRACTION * fractionOf(seed, nowMs));
}

/** Hashes two integers to a number in [0, 1), with the finalizer of MurmurHash3. */
export function fractionOf(first: number, second: number): number {
  let hash = Math.imul(first, 0x9e3779b1) ^ second;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32;
}
