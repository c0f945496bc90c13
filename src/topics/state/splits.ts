/* The splits that a partition has come from, and which of its older records are still its own (ADR 109). */

import { encodeText, MalformedBytesError } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, struct } from "../../base/codec.ts";
import { partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import { type FoundCopy, findAnyCopy } from "../delays/copies.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { valueOfRecord } from "../records/record.ts";
import { idHeaderOf } from "../records/server-headers.ts";
import { streamOfEviction } from "../records/stream-keys.ts";

export const SPLIT = struct({
  /** The parent's next offset at the split. The records below it were divided. */
  offset: INTEGER,
  /** The topic's number of partitions before and after. The latter is a multiple of the former. */
  countBefore: INTEGER,
  count: INTEGER,
});

export type Split = Decoded<typeof SPLIT>;

export const LINEAGE = struct({
  /** The number of this partition. */
  partition: INTEGER,
  /** Of this partition and its ancestors, oldest first. There is at least one. */
  splits: listOf(SPLIT),
  /** The entry of the last split. A child's log begins after it. */
  raftIndex: INTEGER,
  raftTerm: INTEGER,
  /** The consumer groups and the delayed records no longer list foreign records, except for those in flight. */
  isPruned: FLAG,
});

export type Lineage = Decoded<typeof LINEAGE>;

/** A lineage decides which records are hidden and removed. @throws MalformedBytesError unless it fits the partition */
export function checkLineage({ partition, splits }: Lineage, index: number, count: number): void {
  const isChain = splits.every((split, at) => {
    const { offset = 0, count: countBefore = split.countBefore } = splits[at - 1] ?? {};
    const isMultiple = split.count > countBefore && split.count % countBefore === 0;
    return split.offset >= offset && split.countBefore === countBefore && isMultiple;
  });
  if (isChain && partition === index && splits.at(-1)?.count === count) return;
  throw new MalformedBytesError(`Its splits do not lead to partition ${index} of ${count}`);
}

/** No record from this offset on is foreign. */
export function splitOffsetOf(lineage: Lineage | undefined): number {
  return lineage?.splits.at(-1)?.offset ?? 0;
}

/** The number of partitions after the last split; 0 without one. It identifies that split. */
export function splitCountOf(lineage: Lineage | undefined): number {
  return lineage?.splits.at(-1)?.count ?? 0;
}

/** The {@link splitCountOf} of the last split whose foreign records a replica with this state may have removed. */
export function prunedCountOf(lineage: Lineage | undefined): number {
  return lineage?.splits.at(lineage.isPruned ? -1 : -2)?.count ?? 0;
}

/** The partition from which the last split has made this one. It is undefined if this one was the parent. */
export function parentOf({ partition, splits }: Lineage): number | undefined {
  const countBefore = splits.at(-1)?.countBefore ?? 1;
  return partition < countBefore ? undefined : partition % countBefore;
}

/** The split after which the partition that had appended the record at `offset` was divided first, if there is one. */
export function splitAfter<S extends Pick<Split, "offset">>(
  { splits }: { readonly splits: readonly S[] },
  offset: number,
): S | undefined {
  return splits.find((split) => offset < split.offset);
}

/** The partition to which the record at `offset` was appended. It is a part of the ID of a job. */
export function originOf(lineage: Lineage, offset: number): number {
  const { partition } = lineage;
  return partition % (splitAfter(lineage, offset)?.countBefore ?? partition + 1);
}

/** Whether `heir` may have records that `partition`, or its ancestor, had before this split. */
export function isHeir(
  heir: number,
  partition: number,
  split: Pick<Split, "countBefore">,
): boolean {
  return heir % split.countBefore === partition % split.countBefore;
}

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/**
 * Whether a split has given the stored record in [start, end) to another partition. A record goes where an append would now
 * send it, by its key or else by its ID. If that is no child of its partition, or it has neither, it stays in the parent. A copy
 * goes with its original, and one without a record, such as a cancellation, stays in all. The evicted producer of an HTTP
 * stream goes with that stream. The other bookkeeping records that name no stream in their keys stay in all, until their leaders delete them.
 */
export function isForeign(
  { partition, splits }: Lineage,
  bytes: Uint8Array,
  start: number,
  end: number,
  offset: number,
): boolean {
  const from = findAnyCopy(bytes, start, end, copy) ? copy.start : start;
  if (from === end && from !== start) return false;
  const hasKey = findKey(bytes, from, end, key);
  const id = hasKey ? undefined : idHeaderOf(bytes, from, end);
  for (const { offset: splitOffset, countBefore, count } of splits) {
    if (offset >= splitOffset) continue;
    let hashed = hasKey
      ? partitionOfKey(bytes, count, key.start, key.end)
      : id && partitionOfId(decoder.decode(id), count);
    if (hasKey && hashed === undefined) {
      const stream = streamOfEviction(valueOfRecord(bytes, from, end));
      if (stream === undefined) return false;
      hashed = partitionOfKey(encodeText(stream), count);
    }
    const parent = partition % countBefore;
    const heir = hashed !== undefined && hashed % countBefore === parent ? hashed : parent;
    if (heir !== partition % count) return true;
  }
  return false;
}
