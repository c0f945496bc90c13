/* The coordinator's view of what a native transaction does in one partition. */

import type { UnchangedKeys } from "../../topics/records/appends.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import type { CommittedPart, TransactionPart } from "./cluster-transactions.ts";

export const EMPTY_RANGE = { firstOffset: 1, lastOffset: 0 } as const;

export function hasRecords({ firstOffset, lastOffset }: CommittedPart): boolean {
  return firstOffset <= lastOffset;
}

/** See `TransactionPart.readOnly`. */
export function readOnlyOf({
  conditions,
  records,
}: Pick<TransactionPart, "conditions" | "records">): UnchangedKeys[] {
  if (conditions.length === 0) return [];
  const textOf = (key: Uint8Array | undefined) => key && Buffer.from(key).toString("latin1");
  const written = new Set(records.map((record) => textOf(keyOf(record))));
  return conditions
    .map(({ since, keys }) => ({ since, keys: keys.filter((key) => !written.has(textOf(key))) }))
    .filter(({ keys }) => keys.length > 0);
}

/** A record that repeats an ID is not appended, so it does not lock its key, which must be validated instead. */
export function withoutDuplicates(
  part: TransactionPart,
  indexes: readonly number[],
): TransactionPart {
  if (indexes.length === 0) return part;
  const { conditions, partitionId } = part;
  const duplicates = new Set(indexes);
  const records = part.records.filter((_, index) => !duplicates.has(index));
  return { partitionId, conditions, records, readOnly: readOnlyOf({ conditions, records }) };
}

export function keyOf(record: Uint8Array): Uint8Array | undefined {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const hasKey = findKey(record, 0, record.length, key) && key.end > key.start;
  return hasKey ? record.subarray(key.start, key.end) : undefined;
}
