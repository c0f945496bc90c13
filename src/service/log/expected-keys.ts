/* What `expected_keys` of Produce and `expectations` of Commit have in common. */
import { hasReason, ProglogError } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { KeyVersion } from "../../topics/records/appends.ts";
import { shownKey } from "../../topics/records/partitioning.ts";

/** See the message of the same name in log_service.proto. */
export interface ExpectedKey {
  readonly key: Uint8Array;
  /** Undefined requires that the key has no record, or ends with a tombstone. */
  readonly lastOffset: number | undefined;
}

/** How often a write is proposed while aborted records, or those of other keys with the same hash, refuse it. */
export const ATTEMPTS_MAX = 10;

/** @param name of a topic or a partition @returns OFFSET_MISMATCH, or undefined if the key has the expected version */
export function mismatchOf(
  name: string,
  { key, lastOffset }: ExpectedKey,
  keyNumber: number,
  found: KeyVersion | undefined,
): ProglogError | undefined {
  if (lastOffset === undefined ? (found?.isTombstone ?? true) : lastOffset === found?.offset)
    return undefined;
  const topic = topicOfName(name);
  const describe = (offset: number | undefined) =>
    offset === undefined ? "no record" : `a last record at offset ${offset}`;
  return new ProglogError(
    "OFFSET_MISMATCH",
    `Cannot make the change: key ${JSON.stringify(shownKey(key))} of topic "${topic}" has ${describe(found?.offset)}, but ${describe(lastOffset)} was expected`,
    { metadata: { topic, keyNumber, lastOffset: found?.offset } },
  );
}

/** Whether a condition over keys has refused a write. */
export function isConflict(thrown: unknown): boolean {
  const isRefused = hasReason(thrown, "KEY_CHANGED") || hasReason(thrown, "CONDITION_EXPIRED");
  return isRefused && thrown.metadata["outcome"] !== "unknown";
}

/** The error after {@link ATTEMPTS_MAX} attempts. It has no offset, which could be that of a key that the caller may not read. */
export function tooManyConflicts(name: string): ProglogError {
  const topic = topicOfName(name);
  return new ProglogError(
    "TRANSACTION_PENDING",
    `Cannot check the expected keys of topic "${topic}" yet: other writes have interfered ${ATTEMPTS_MAX} times; try again`,
    { metadata: { topic, outcome: "none" } },
  );
}
