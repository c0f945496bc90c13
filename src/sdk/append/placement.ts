/** Finds the partition of a record in its encoding. */
import { partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import type { RoutedRecord } from "../../client-core/append/record-router.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import { FieldCursor } from "../../client-core/wire.ts";
import { RECORD_KEY_TAG, RECORD_OPTIONS_ID_TAG } from "../../gen/fields.ts";
import {
  noSuchPartition,
  type Placed,
  partitionRequired,
  wrongPartition,
} from "../partition-errors.ts";

export interface EncodedRecord {
  /** A batch of one record. */
  readonly bytes: Uint8Array;
  readonly options?: Uint8Array | undefined;
}

/** Shared by all calls, which are synchronous. */
const field = new FieldCursor();
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** The partition of a record's key, or else that of its ID. Undefined if it has neither. */
export function placeOf({ bytes, options }: EncodedRecord, count: number): Placed | undefined {
  field.reset(bytes);
  field.next();
  field.reset(bytes, field.start, field.end);
  // The client writes the key and the ID as the first fields of their messages.
  if (field.next() && field.tag === RECORD_KEY_TAG) {
    return placeOfKey(bytes.subarray(field.start, field.end), count);
  }
  if (options === undefined) return undefined;
  field.reset(options);
  if (!field.next() || field.tag !== RECORD_OPTIONS_ID_TAG) return undefined;
  const selector = UTF8.decode(options.subarray(field.start, field.end));
  return { selector, partition: partitionOfId(selector, count) };
}

function placeOfKey(selector: Uint8Array, count: number): Placed | undefined {
  const partition = partitionOfKey(selector, count);
  return partition === undefined ? undefined : { selector, partition };
}

/** Why a topic with this layout cannot take the record, if it cannot. */
export function refusalOf(name: string, layout: PartitionLayout, one: RoutedRecord) {
  const { partitionCount, isByKey } = layout;
  const { partition } = one;
  if (partition === undefined) {
    if (one.nextOffset === undefined || partitionCount === 1) return undefined;
    return partitionRequired(name, layout, "append with ifNextOffset");
  }
  if (partition >= partitionCount) return noSuchPartition(name, partition, partitionCount);
  const placed = isByKey ? placeOf(one, partitionCount) : undefined;
  // The server would refuse the whole batch, with the records of other callers.
  const isWrong = placed?.selector instanceof Uint8Array && placed.partition !== partition;
  return isWrong ? wrongPartition(name, placed, partition) : undefined;
}
