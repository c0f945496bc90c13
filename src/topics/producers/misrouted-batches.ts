/* A batch that was routed before its topic grew is not appended. If it is a retry, it gets its first response (ADR 109). */

import { hasReason, type ProglogError, withMetadata } from "../../base/errors.ts";

/** These follow the check for a retry, or show that the producer has not got so far. */
const REASONS_OF_NEW_BATCHES = [
  "PARTITION_REQUIRED",
  "SEQUENCE_GAP",
  "OFFSET_MISMATCH",
  "CONDITION_EXPIRED",
] as const;

/**
 * The error for a batch that was proposed only to find out whether it is a retry. With a producer, the refusal proves that no
 * attempt has been appended, and says so.
 * @param thrown why the partition has refused it
 * @param misrouted why it cannot be appended
 */
export function errorOfMisrouted(
  thrown: unknown,
  misrouted: ProglogError,
  hasProducer: boolean,
): unknown {
  if (!REASONS_OF_NEW_BATCHES.some((reason) => hasReason(thrown, reason))) return thrown;
  const isProven = hasProducer && misrouted.reason !== "NOT_LEADER";
  return isProven ? withMetadata(misrouted, { stored: "no" }) : misrouted;
}
