// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * A key file is a sorted run (`storage/sorted-runs/run-format.ts`) whose values are offsets. The first byte of each of its keys says
 * what is listed:
 *
 *     [0][offset f64]  the copies, cancellations and kept copies of the record that was appended at that offset
 *     [1][key]         the records of a key. Tombstones are marked
 *     [2][key]         the tombstones of a key
 *     [3]              all tombstones
 *     [4][key], [5]    as 2 and 3, for the tombstones that are marked as erasing
 *     [6][key]         only in the files of 0.22.0: the states of HTTP streams that expire. Their tombstones are marked
 *     [10]...          the records that have a deadline: see `deadline-format.ts`
 *     [7][key], [8]    as 4 and 5, for those of them that `DeleteKeys` has appended
 */

import { ByteReader, ByteWriter, EMPTY_BYTES, type RecordSpans, viewOf } from "../../base/bytes.ts";
import { type Decoded, INTEGER, struct } from "../../base/codec.ts";
import { sha256 } from "../../platform/sha256.ts";
import { DamagedRunError, KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { RunWriter } from "../../storage/sorted-runs/run-writer.ts";
import type { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import type { SortedRun } from "../../storage/sorted-runs/sorted-run.ts";
import { type FoundCopy, findAnyCopy } from "../delays/copies.ts";
import { deadlineUsOf, NEVER } from "../records/deadlines.ts";
import { CAUSE_DELETE_KEYS, causeOf } from "../records/deletion-cause.ts";
import { markOf } from "../records/erasing-mark.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { WalkedDeadlines } from "../state/deadlines.ts";
import { DeadlinePruner, RECORDS } from "./deadline-format.ts";

const COPIES = 0;

/** The two listings of one kind of tombstones. */
export interface TombstoneListing {
  readonly ofKey: number;
  readonly all: KeyRange;
}

const TOMBSTONES = 3;
const MARKED_TOMBSTONES = 5;
const REQUESTED_TOMBSTONES = 8;

export const EVERY_TOMBSTONE: TombstoneListing = {
  ofKey: 2,
  all: rangeOf(TOMBSTONES, EMPTY_BYTES),
};
export const MARKED_TOMBSTONE: TombstoneListing = {
  ofKey: 4,
  all: rangeOf(MARKED_TOMBSTONES, EMPTY_BYTES),
};
export const REQUESTED_TOMBSTONE: TombstoneListing = {
  ofKey: 7,
  all: rangeOf(REQUESTED_TOMBSTONES, EMPTY_BYTES),
};

const STREAM_TIMERS = 6;

/** A longer key is listed by this many bytes, and the beginning of its SHA-256. */
export const INDEXED_KEY_BYTES_MAX = 240;
const DIGEST_BYTES = 16;

const LABEL = struct({
  topicId: INTEGER,
  /** The file covers the offsets in [first, end). */
  first: INTEGER,
  end: INTEGER,
  /** The append time of the last record that the range had, or 0 if it had none: see `last-record.ts`. */
  lastTimeUs: INTEGER,
  /** See `Basis` in `removals.ts`. */
  decidedEnd: INTEGER,
  compactionMark: INTEGER,
});

/** These fields follow if the replica has removed tombstones. See `Basis`. */
const RENEWAL = struct({ tombstonesMark: INTEGER, madeUs: INTEGER });

/** See `Basis`. It follows {@link RENEWAL}, which may then be zeros. */
const SPLIT = struct({ splitCount: INTEGER });

export type KeyLabel = Decoded<typeof LABEL> &
  Partial<Decoded<typeof RENEWAL> & Decoded<typeof SPLIT>>;

/** @param walked undefined if the topic has no deadlines */
export function writerOf(label: KeyLabel, walked?: WalkedDeadlines): RunWriter {
  const writer = new ByteWriter();
  LABEL.write(writer, label);
  const { tombstonesMark = 0, madeUs, splitCount } = label;
  if (madeUs !== undefined || splitCount !== undefined)
    RENEWAL.write(writer, { tombstonesMark, madeUs: madeUs ?? 0 });
  if (splitCount !== undefined) SPLIT.write(writer, { splitCount });
  if (walked !== undefined) return new DeadlinePruner(label, writer.finish(), walked);
  return new RunWriter(label.first, writer.finish());
}

/**
 * @param inheritedEnd a file that ends by this offset may be that of a partition from which this one was split
 * @throws DamagedRunError
 */
export function labelOf(run: SortedRun, topicId: number, inheritedEnd: number): KeyLabel {
  const reader = new ByteReader(run.label);
  const label = LABEL.read(reader);
  if (label.topicId !== topicId && label.end > inheritedEnd)
    throw new DamagedRunError("it belongs to another topic");
  const renewal = reader.remaining > 0 ? RENEWAL.read(reader) : undefined;
  const split = reader.remaining > 0 && SPLIT.read(reader);
  return { ...label, ...(renewal?.madeUs !== 0 && renewal), ...split };
}

/** Shared by all calls, which are synchronous. */
const found: RecordKey = { start: 0, end: 0, isDeletion: false };
const copy: FoundCopy = { originalOffset: 0, start: 0 };
const offsetBytes = new Uint8Array(8);
const offsetView = viewOf(offsetBytes);

/** Lists the record in [start, end), which has that append time. @returns the deadline of the first entry that it has added, or `NEVER` */
export type AddRecord = (
  buffer: SortedBuffer,
  bytes: Uint8Array,
  start: number,
  end: number,
  offset: number,
  timeUs: number,
) => number;

/** Hot. See {@link AddRecord}. @param hasTtl see `deadlineUsOf` */
export function addRecord(
  buffer: SortedBuffer,
  bytes: Uint8Array,
  start: number,
  end: number,
  offset: number,
  timeUs: number,
  hasTtl: boolean,
): number {
  if (findKey(bytes, start, end, found)) {
    const isLong = found.end - found.start > INDEXED_KEY_BYTES_MAX;
    const key = isLong ? shortened(bytes.subarray(found.start, found.end)) : bytes;
    const keyStart = isLong ? 0 : found.start;
    const keyEnd = isLong ? key.length : found.end;
    buffer.add(RECORDS, key, keyStart, keyEnd, offset, found.isDeletion);
    if (!found.isDeletion) return deadlineUsOf(bytes, start, end, found, timeUs, hasTtl);
    buffer.add(EVERY_TOMBSTONE.ofKey, key, keyStart, keyEnd, offset);
    buffer.add(TOMBSTONES, key, 0, 0, offset);
    if (markOf(bytes, start, end) !== true) return NEVER;
    buffer.add(MARKED_TOMBSTONE.ofKey, key, keyStart, keyEnd, offset);
    buffer.add(MARKED_TOMBSTONES, key, 0, 0, offset);
    if (causeOf(bytes, start, end) !== CAUSE_DELETE_KEYS) return NEVER;
    buffer.add(REQUESTED_TOMBSTONE.ofKey, key, keyStart, keyEnd, offset);
    buffer.add(REQUESTED_TOMBSTONES, key, 0, 0, offset);
  } else if (findAnyCopy(bytes, start, end, copy)) {
    offsetView.setFloat64(0, copy.originalOffset);
    buffer.add(COPIES, offsetBytes, 0, offsetBytes.length, offset);
  }
  return NEVER;
}

export const OLD_STREAM_TIMERS = rangeOf(STREAM_TIMERS, EMPTY_BYTES, true);

export function recordsOfKey(key: Uint8Array): KeyRange {
  return rangeOf(RECORDS, shortened(key));
}

/** For a long prefix, the range has other keys too. */
export function recordsOfPrefix(prefix: Uint8Array): KeyRange {
  return rangeOf(RECORDS, prefix.subarray(0, INDEXED_KEY_BYTES_MAX), true);
}

/** The first bytes of a key that is listed in {@link recordsOfPrefix}. They are the whole key unless it is long. */
export function stemOf({ bytes, start, end }: KeyRange): Uint8Array {
  return bytes.subarray(start + 1, Math.min(end, start + 1 + INDEXED_KEY_BYTES_MAX));
}

/** {@link tombstonesOfKey} for a key that is listed in {@link recordsOfPrefix}. */
export function tombstonesOfListed({ bytes, start, end }: KeyRange): KeyRange {
  return rangeOf(EVERY_TOMBSTONE.ofKey, bytes.subarray(start + 1, end));
}

export function tombstonesOfKey(key: Uint8Array, listing = EVERY_TOMBSTONE): KeyRange {
  return rangeOf(listing.ofKey, shortened(key));
}

/** As {@link tombstonesOfKey}, for many keys. */
export function tombstonesOfKeys(
  { bytes, starts, ends, count }: RecordSpans,
  listing = EVERY_TOMBSTONE,
): KeyRange[] {
  let size = count;
  for (let at = 0; at < count; at += 1)
    size += Math.min(ends[at]! - starts[at]!, INDEXED_KEY_BYTES_MAX);
  const all = new Uint8Array(size);
  const ranges = [] as KeyRange[];
  for (let at = 0, to = 0; at < count; at += 1) {
    const start = starts[at]!;
    const end = ends[at]!;
    const first = to;
    if (end - start > INDEXED_KEY_BYTES_MAX)
      ranges.push(tombstonesOfKey(bytes.subarray(start, end), listing));
    else {
      all[to] = listing.ofKey;
      to += 1;
      for (let from = start; from < end; from += 1, to += 1) all[to] = bytes[from]!;
      ranges.push(new KeyRange(all, false, first, to));
    }
  }
  return ranges;
}

export const ALL_COPIES = rangeOf(COPIES, EMPTY_BYTES, true);

/** It sorts before {@link ALL_COPIES}. */
export const BEFORE_COPIES = rangeOf(COPIES, EMPTY_BYTES);

/** The reverse of {@link copiesOf}. */
export function originalOffsetOf({ bytes, start }: KeyRange): number {
  return viewOf(bytes).getFloat64(start + 1);
}

/** A copy has no key. This finds a job by the offset that its producer got. */
export function copiesOf(originalOffset: number): KeyRange {
  offsetView.setFloat64(0, originalOffset);
  return rangeOf(COPIES, offsetBytes);
}

function rangeOf(head: number, key: Uint8Array, isPrefix = false): KeyRange {
  const bytes = new Uint8Array(1 + key.length);
  bytes[0] = head;
  bytes.set(key, 1);
  return new KeyRange(bytes, isPrefix);
}

function shortened(key: Uint8Array): Uint8Array {
  if (key.length <= INDEXED_KEY_BYTES_MAX) return key;
  const result = new Uint8Array(INDEXED_KEY_BYTES_MAX + DIGEST_BYTES);
  result.set(key.subarray(0, INDEXED_KEY_BYTES_MAX));
  result.set(sha256(key).subarray(0, DIGEST_BYTES), INDEXED_KEY_BYTES_MAX);
  return result;
}
