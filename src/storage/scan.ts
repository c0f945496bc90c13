import { EMPTY_BYTES, readU64, viewOf } from "../base/bytes.ts";
import { type Offset, toOffset } from "../base/units.ts";

/** Size of the length prefix: an unsigned 64-bit little-endian integer. */
export const HEADER_BYTES = 8;

/** A longer record can only be a damaged length; the recovery of proglog-rs stops there too. */
export const RECORD_BYTES_MAX = 100 * 1024 * 1024;

/** Why a scan ended before the bytes did. */
export type ScanStop =
  | "torn-header"
  | "torn-record"
  | "length-over-limit"
  /** The owner's check says that `data` is not what was written there. */
  | "check-failed"
  /** The owner's check says: valid, but of a version or kind that this program does not know. */
  | "unsupported";

/** "damaged": not what was written there. "unsupported": written there by a newer program. */
export type FrameCheck = "valid" | "damaged" | "unsupported";

export interface ScanOptions {
  /** Offset of the first frame; default 0. */
  readonly base?: Offset | undefined;
  /** Frames to walk at most; default all. */
  readonly recordsMax?: number | undefined;
  /** The owner's check of what a frame holds. Absent: any data will do. */
  readonly check?: ((data: Uint8Array, offset: Offset) => FrameCheck) | undefined;
  /** Gets the position of each whole frame. */
  readonly starts?: number[] | undefined;
}

export interface ScanResult {
  /** Bytes from the start that hold whole, checked frames. */
  readonly validBytes: number;
  readonly recordCount: number;
  /** Undefined when the frames reach to the end, or when there are `recordsMax`. */
  readonly stopped: ScanStop | undefined;
}

/**
 * Walks a store's frames from the front and says where they end.
 *
 * Layout of a store, by the README of proglog-rs ("Storage Format"):
 *
 *     0         8          8+n
 *     +---------+-----------+---------+----
 *     | n: u64  | n bytes   | n: u64  | ...
 *     +---------+-----------+---------+----
 *
 * Without a check eight zero bytes are a valid empty frame, so a run of zeros is
 * a run of empty records: the format alone cannot tell. With the envelope's check
 * (`frame.ts`) zeros are never a record.
 *
 * Pure: it neither reads nor cuts files, so that a test can hand it every prefix.
 */
export function scanFrames(bytes: Uint8Array, options: ScanOptions = {}): ScanResult {
  const { base = toOffset(0), recordsMax = Number.POSITIVE_INFINITY, check, starts } = options;
  const view = viewOf(bytes);
  let position = 0;
  let recordCount = 0;
  const stop = (stopped: ScanStop): ScanResult => ({ validBytes: position, recordCount, stopped });
  while (position < bytes.length && recordCount < recordsMax) {
    const dataStart = position + HEADER_BYTES;
    if (dataStart > bytes.length) return stop("torn-header");
    const length = readU64(view, position);
    // First the limit: a damaged length must not make the caller read on for the rest of the record.
    if (length > RECORD_BYTES_MAX) return stop("length-over-limit");
    if (dataStart + length > bytes.length) return stop("torn-record");
    if (check !== undefined) {
      const data = bytes.subarray(dataStart, dataStart + length);
      const found = check(data, (base + recordCount) as Offset);
      if (found !== "valid") return stop(found === "damaged" ? "check-failed" : "unsupported");
    }
    starts?.push(position);
    position = dataStart + length;
    recordCount += 1;
  }
  return { validBytes: position, recordCount, stopped: undefined };
}

/** Bytes of the frame that begins with `header`, which is included. */
export function frameBytesOf(header: Uint8Array): number {
  return HEADER_BYTES + readU64(viewOf(header), 0);
}

const WINDOW_BYTES = 1024 * 1024;

/** Gets the size of each read from a file. */
export type OnRead = (bytes: number) => void;

export interface FileScanOptions {
  readonly size: number;
  /** Offset of the file's first frame. */
  readonly base: Offset;
  /** Frame at which to begin: its number in the file and its position. Default the first. */
  readonly from?: { readonly record: number; readonly position: number } | undefined;
  /** Stop before the frame of this number. Default: no such frame. */
  readonly recordEnd?: number | undefined;
  /** The owner's check; a frame that is not checked need not be read. */
  readonly check?: ((data: Uint8Array, offset: Offset) => FrameCheck) | undefined;
  /** Bytes held at a time, unless a checked frame is larger; default 1 MiB, at least a header. */
  readonly windowBytes?: number | undefined;
  readonly onRead?: OnRead | undefined;
}

/** Frames that follow each other. */
export interface ScannedFrames {
  /** Number of the first one in the file, from 0. */
  readonly record: number;
  readonly starts: readonly number[];
  /** Where the last one ends. */
  readonly end: number;
}

/** Yields the frames in order; returns what `scanFrames` would say of the whole file. */
export type FileScan = AsyncGenerator<ScannedFrames, ScanResult, void>;

/**
 * Walks a file's frames as {@link scanFrames} does, a window at a time: memory does
 * not grow with the file.
 *
 * @param read fills `target` from `at` on, as `File.read`
 */
export async function* scanFile(
  read: (target: Uint8Array, at: number) => Promise<number>,
  options: FileScanOptions,
): FileScan {
  const { base, check, recordEnd = Number.POSITIVE_INFINITY } = options;
  const { windowBytes = WINDOW_BYTES } = options;
  let size = options.size;
  let record = options.from?.record ?? 0;
  let position = options.from?.position ?? 0;
  let wanted = windowBytes;
  let buffer: Uint8Array = EMPTY_BYTES;
  while (position < size && record < recordEnd) {
    const count = Math.min(wanted, size - position);
    if (buffer.length < count) buffer = new Uint8Array(count);
    const got = await read(buffer.subarray(0, count), position);
    options.onRead?.(got);
    // Cut since its size was asked for: what is left decides.
    if (got < count) size = position + got;
    const window = buffer.subarray(0, got);
    const starts: number[] = [];
    const frames = { base: toOffset(base + record), recordsMax: recordEnd - record, check, starts };
    let { validBytes, stopped } = scanFrames(window, frames);
    wanted = windowBytes;
    const isTorn = stopped === "torn-header" || stopped === "torn-record";
    if (isTorn && got < size - position) {
      // Only the window ended here. A frame that begins in it is read with the next one.
      stopped = undefined;
      const frameBytes = starts.length > 0 ? 0 : frameBytesOf(window);
      if (frameBytes > size - position) stopped = "torn-record";
      else if (check !== undefined) wanted = Math.max(windowBytes, frameBytes);
      else if (frameBytes > 0) {
        starts.push(0);
        validBytes = frameBytes;
      }
    }
    if (starts.length > 0) {
      const start = position;
      position += validBytes;
      yield { record, starts: starts.map((at) => start + at), end: position };
      record += starts.length;
    }
    if (stopped !== undefined) return { validBytes: position, recordCount: record, stopped };
    if (wanted === windowBytes && buffer.length > windowBytes) buffer = EMPTY_BYTES;
  }
  return { validBytes: position, recordCount: record, stopped: undefined };
}
