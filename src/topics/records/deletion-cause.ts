/*
 * The field `deletion_cause` of a tombstone (ADR 107). Only the server's own appends have it, from feature level 26 on.
 * `checkAppend` drops it from the records of clients.
 */

import { RECORD_DELETION_CAUSE_NUMBER } from "../../gen/fields.ts";
import { field, readField, varintValue } from "../../storage/record-fields.ts";

/** The values of `proglog.v1.DeletionCause`. */
export const CAUSE_DELETE_KEYS = 1;
export const CAUSE_EXPIRY = 2;

export type DeletionCause = typeof CAUSE_DELETE_KEYS | typeof CAUSE_EXPIRY;

/** A varint has the wire type 0. */
export const RECORD_DELETION_CAUSE_TAG = RECORD_DELETION_CAUSE_NUMBER * 8;

/** The field of the valid record in [start, end); 0 if it is absent. */
export function causeOf(bytes: Uint8Array, start = 0, end = bytes.length): number {
  let cause = 0;
  for (let at = start; at >= 0 && at < end;) {
    at = readField(bytes, at, end);
    if (at >= 0 && field.tag === RECORD_DELETION_CAUSE_TAG)
      cause = varintValue(bytes, field.start, at);
  }
  return cause;
}
