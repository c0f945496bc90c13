// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * The records with which HTTP streams manage themselves (ADR 33): those whose key begins with `$stream/`, and the mark of a
 * closed stream's end. Readers and consumer groups skip them. They are recognized by their content, because releases before
 * 0.22.0 stored nothing else about them.
 */
import { ByteWriter, encodeText, type RecordSpans } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { STREAM_STATE_PREFIX } from "../../base/partitions.ts";
import { HEADER_NAME_TAG, RECORD_HEADERS_TAG, RECORD_KEY_TAG } from "../../gen/fields.ts";
import { findKey } from "./key-hash.ts";
import type { RecordRun } from "./reads.ts";
import { HIDDEN, type Select, select } from "./runs.ts";

export const STATE_PREFIX_BYTES = encodeText(STREAM_STATE_PREFIX);

/** The header of a closing mark. It has no value, and neither has its record. */
const CLOSED_HEADER = "stream-closed";
const CLOSED_NAME = encodeText(CLOSED_HEADER);

const CLOSED_FIELD = new ByteWriter()
  .u8(RECORD_HEADERS_TAG)
  .sized(new ByteWriter().u8(HEADER_NAME_TAG).text(CLOSED_HEADER).finish())
  .finish();

function beginsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  if (bytes[start] !== prefix[0] || end - start < prefix.length) return false;
  for (let at = 1; at < prefix.length; at += 1) if (bytes[start + at] !== prefix[at]) return false;
  return true;
}

/** Whether [start, end) is the name of a closing mark's header. */
export function isClosedHeader(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start === CLOSED_NAME.length && beginsWith(bytes, start, end, CLOSED_NAME);
}

/** Whether the key in [start, end) is that of a state, or of other bookkeeping. */
export function isStreamKey(bytes: Uint8Array, start: number, end: number): boolean {
  return beginsWith(bytes, start, end, STATE_PREFIX_BYTES);
}

/** Whether a key or prefix selects only the states of streams. */
export function namesStates(key: Uint8Array): boolean {
  return isStreamKey(key, 0, key.length);
}

/**
 * Whether the record in [start, end) is a state or a closing mark. Hot: it looks at a few bytes, and so relies on the order
 * of fields that the server and all protobuf libraries write.
 */
export function isStreamRecord(bytes: Uint8Array, start: number, end: number): boolean {
  if (bytes[start] !== RECORD_KEY_TAG) return false;
  const low = bytes[start + 1]!;
  // The length of a stream's name takes at most two bytes.
  if (low >= 128 && bytes[start + 2]! >= 128) return false;
  const keyStart = start + (low < 128 ? 2 : 3);
  const keyEnd = keyStart + (low < 128 ? low : (low & 127) + 128 * bytes[start + 2]!);
  if (keyEnd > end || keyEnd === keyStart) return false;
  return (
    beginsWith(bytes, keyStart, keyEnd, STATE_PREFIX_BYTES) ||
    beginsWith(bytes, keyEnd, end, CLOSED_FIELD)
  );
}

/** The indexes of the states and closing marks among `records`; undefined if there is none. */
export function findStreamRecords(records: RecordSpans): number[] | undefined {
  const { bytes, starts, ends, count } = records;
  let indexes: number[] | undefined;
  for (let at = 0; at < count; at += 1) {
    if (!isStreamRecord(bytes, starts[at]!, ends[at]!)) continue;
    indexes ??= [];
    indexes.push(at);
  }
  return indexes;
}

/**
 * Refuses the records of a client that nobody could read. The tombstone of a state has nothing to read.
 * @param indexes from {@link findStreamRecords}
 * @throws RECORD_INVALID
 */
export function refuseStreamRecords(
  { bytes, starts, ends }: RecordSpans,
  indexes: readonly number[],
): void {
  const key = { start: 0, end: 0, isDeletion: false };
  for (const recordNumber of indexes) {
    findKey(bytes, starts[recordNumber]!, ends[recordNumber]!, key);
    if (key.isDeletion && namesStates(bytes.subarray(key.start, key.end))) continue;
    const fault = `keys that begin with "${STREAM_STATE_PREFIX}", and empty records with the header "${CLOSED_HEADER}", are reserved for HTTP streams`;
    throw new ProglogError(
      "RECORD_INVALID",
      `Cannot append record ${recordNumber}: ${fault}. To copy streams, use a backup or "proglog log import"`,
      { metadata: { recordNumber, fault } },
    );
  }
}

const forClients: Select = (bytes, start, end) =>
  isStreamRecord(bytes, start, end) ? HIDDEN : start;

/** Readers at the same offset share a run from memory, and must share its view too: see `RecordRun`. */
const sharedViews = new WeakMap<RecordRun, RecordRun>();

/** Searching fewer records again costs less than remembering that they are all visible. */
const REMEMBERED_COUNT_MIN = 32;

/** Returns `run` itself if it has no states or closing marks. */
export function withoutStreamRecords(run: RecordRun): RecordRun {
  if (run.count < REMEMBERED_COUNT_MIN && findStreamRecords(run) === undefined) return run;
  const known = sharedViews.get(run);
  if (known !== undefined) return known;
  const view = findStreamRecords(run) === undefined ? run : select(run, forClients);
  if (run.isOwn !== true) sharedViews.set(run, view);
  return view;
}
