import { checkFits, readU64, U32_MAX, viewOf, writeU64 } from "../base/bytes.ts";
import { crc32, crc32Range } from "../platform/crc32.ts";
import type { ReplicaRecord } from "./types.ts";

/**
 * The journal's format: files, flushes, headers. `flush.ts` encodes the frames inside a flush.
 * docs/adr/0002-journal-format.md has the reasons.
 *
 *     file:   0         4096             8192 ...
 *             +---------+----------------+----------------
 *             | head,   | flush          | flush
 *             | zeros   | header frames  | ...
 *             |         | zeros          |
 *             +---------+----------------+----------------
 *
 * Head and flushes begin at multiples of 4096 and are padded up to the next one,
 * so a torn write of a flush cannot touch the one before it. All integers are
 * little-endian; u64 hold at most 2^53-1.
 */
export const BLOCK_BYTES = 4096;

/** Bytes of a file's head and of a flush's header. */
export const HEADER_BYTES = 64;

/** Position of a file's first flush. */
export const FIRST_FLUSH = BLOCK_BYTES;

/** A reader of another version must refuse the directory, never cut it. */
export const FORMAT_VERSION = 1;

/**
 * "PLJH" and "PLJF" as they stand in a file. In every version of the format the magic, the version,
 * sequence and salt, and the CRC of the first 60 bytes stay where they are.
 */
const FILE_MAGIC = 0x484a4c50;
const FLUSH_MAGIC = 0x464a4c50;
const VERSION_AT = 4;
const CRC_AT = HEADER_BYTES - 4;

/**
 * First block of a file, synced before the file gets its name.
 *
 *     0      4        8           16     24      60
 *     +------+--------+-----------+------+-------+-----+
 *     | PLJH | version| sequence  | salt | zeros | crc |
 *     | u32  | u32    | u64       | u64  |       | u32 |
 *     +------+--------+-----------+------+-------+-----+
 */
export interface FileHead {
  /** The file's place in the journal, from 1; also its name. Never used twice. */
  readonly sequence: number;
  /** Random; all checksums depend on it, so what a recycled file still holds is never valid. */
  readonly salt: number;
}

/**
 * What one sync covers.
 *
 *     0      4        8           16     24      32              40
 *     +------+--------+-----------+------+-------+---------------+---
 *     | PLJF | version| sequence  | salt | number| synced through|
 *     | u32  | u32    | u64       | u64  | u64   | u64           |
 *     +------+--------+-----------+------+-------+---------------+---
 *     40           44           48          52            56     60
 *     +------------+------------+-----------+-------------+------+-----+
 *     | frame bytes| frame count| frames crc| previous crc| zeros| crc |
 *     | u32        | u32        | u32       | u32         | u32  | u32 |
 *     +------------+------------+-----------+-------------+------+-----+
 */
export interface FlushHeader extends FileHead {
  /** Counted from 1 through all files, without gaps. */
  readonly number: number;
  /** Flushes up to this number were synced before this one was written. */
  readonly syncedThrough: number;
  readonly frameBytes: number;
  readonly frameCount: number;
  /** Over the first 8 bytes (crc, length) of each frame, in order, XOR the salt; they cover the rest. */
  readonly framesCrc: number;
  /** Own CRC of the header of flush `number - 1`; 0 for flush 1. */
  readonly previousCrc: number;
}

export interface DecodedFlushHeader extends FlushHeader {
  /** Own CRC, that of the 60 bytes before it. */
  readonly headerCrc: number;
}

/** What a checksum is XORed with: CRCs of the same bytes in two files then differ. */
export function saltMask(salt: number): number {
  return salt >>> 0;
}

/** Bytes that a flush takes in a file. */
export function flushBytes(frameBytes: number): number {
  return Math.ceil((HEADER_BYTES + frameBytes) / BLOCK_BYTES) * BLOCK_BYTES;
}

/** A whole first block. */
export function encodeFileHead(head: FileHead): Uint8Array {
  const block = new Uint8Array(BLOCK_BYTES);
  const view = viewOf(block);
  writeStart(view, FILE_MAGIC, head);
  view.setUint32(CRC_AT, crc32(block.subarray(0, CRC_AT)), true);
  return block;
}

/** "unsupported": written by another version of this format, undamaged. */
export function decodeFileHead(bytes: Uint8Array): FileHead | "damaged" | "unsupported" {
  const checked = checkStart(bytes, FILE_MAGIC);
  if (checked !== "valid") return checked;
  return readStart(viewOf(bytes));
}

/** A flush's header is built here, because a new view for each flush costs more than copying the header. */
const SCRATCH = new Uint8Array(HEADER_BYTES);
const SCRATCH_VIEW = viewOf(SCRATCH);

/**
 * Writes a header into the first 64 bytes of `target`.
 * @returns its own CRC, which the next flush must name
 */
export function encodeFlushHeader(target: Uint8Array, header: FlushHeader): number {
  checkFits(header.frameBytes, U32_MAX);
  checkFits(header.frameCount, U32_MAX);
  const view = SCRATCH_VIEW;
  writeStart(view, FLUSH_MAGIC, header);
  writeU64(view, 24, header.number);
  writeU64(view, 32, header.syncedThrough);
  view.setUint32(40, header.frameBytes, true);
  view.setUint32(44, header.frameCount, true);
  view.setUint32(48, header.framesCrc, true);
  view.setUint32(52, header.previousCrc, true);
  view.setUint32(56, 0, true);
  const crc = crc32Range(SCRATCH, 0, CRC_AT);
  view.setUint32(CRC_AT, crc, true);
  target.set(SCRATCH);
  return crc;
}

/**
 * Reads a header and checks that it belongs to `file`; says nothing about the frames.
 *
 * "unsupported" is one of another version. It is that only when sequence and salt fit: an older
 * use of a recycled file may have been by a newer program.
 *
 * @param bytes at least 64
 * @param file without a salt any will do
 */
export function decodeFlushHeader(
  bytes: Uint8Array,
  file: Omit<FileHead, "salt"> & { readonly salt?: number | undefined },
): DecodedFlushHeader | "none" | "unsupported" {
  const checked = checkStart(bytes, FLUSH_MAGIC);
  if (checked === "damaged") return "none";
  const view = viewOf(bytes);
  const start = readStart(view);
  if (start.sequence !== file.sequence) return "none";
  if (file.salt !== undefined && start.salt !== file.salt) return "none";
  if (checked === "unsupported") return "unsupported";
  return {
    ...start,
    number: readU64(view, 24),
    syncedThrough: readU64(view, 32),
    frameBytes: view.getUint32(40, true),
    frameCount: view.getUint32(44, true),
    framesCrc: view.getUint32(48, true),
    previousCrc: view.getUint32(52, true),
    headerCrc: view.getUint32(CRC_AT, true),
  };
}

function writeStart(view: DataView, magic: number, { sequence, salt }: FileHead): void {
  view.setUint32(0, magic, true);
  view.setUint32(VERSION_AT, FORMAT_VERSION, true);
  writeU64(view, 8, sequence);
  // Any 64 bits, which nobody counts with.
  view.setBigUint64(16, BigInt(salt), true);
}

function readStart(view: DataView): FileHead {
  return { sequence: readU64(view, 8), salt: readU64(view, 16) };
}

function checkStart(bytes: Uint8Array, magic: number): "valid" | "damaged" | "unsupported" {
  if (bytes.length < HEADER_BYTES) return "damaged";
  const view = viewOf(bytes);
  if (view.getUint32(0, true) !== magic) return "damaged";
  if (view.getUint32(CRC_AT, true) !== crc32(bytes.subarray(0, CRC_AT))) return "damaged";
  return view.getUint32(VERSION_AT, true) === FORMAT_VERSION ? "valid" : "unsupported";
}

/**
 * Frames: what a flush says, one after the other, without gaps.
 *
 *     0     4        8      9           17
 *     +-----+--------+------+-----------+------
 *     | crc | length | type | replica id| body
 *     | u32 | u32    | u8   | u64       |
 *     +-----+--------+------+-----------+------
 *
 * `length` counts what follows it. `crc` is that of all that follows it, XOR the
 * low 32 bits of the file's salt.
 *
 *     body of entry, copied entry       index u64, term u64, kind u8, payload
 *             hard state                term u64, vote u64, commit u64
 *             snapshot mark             index u64, term u64
 *             snapshot installed        index u64, term u64
 *             replica added, listed     topic id, term, vote, commit, snapshot index and term, u64 each
 *             replica removed           nothing
 *             close mark                nothing; the replica id is 0
 */
export const FrameType = {
  /** Drops, for its replica, this index and everything above, then stands for it. */
  entry: 1,
  hardState: 2,
  /** Everything up to this index is in the replica's checkpoint: drops it. */
  snapshotMark: 3,
  replicaAdded: 4,
  replicaRemoved: 5,
  /** An entry that is live here, written again so that an older file can go; drops nothing. */
  copiedEntry: 6,
  /** First in each file: one for each live replica, with its state. Replicas that are not listed were removed. */
  replicaListed: 7,
  /** Clean stop. */
  closeMark: 8,
  /** A snapshot that a leader sent: as a snapshot mark, but drops all entries of the replica. */
  snapshotInstalled: 9,
} as const;

export type FrameType = (typeof FrameType)[keyof typeof FrameType];

const TYPE_MAX = FrameType.snapshotInstalled;

/** The crc and the length. */
export const FRAME_HEAD_BYTES = 8;
export const TYPE_AT = FRAME_HEAD_BYTES;
export const REPLICA_AT = TYPE_AT + 1;
export const BODY_AT = REPLICA_AT + 8;

/** Bytes before an entry's payload. */
export const ENTRY_HEAD_BYTES = BODY_AT + 17;
export const KIND_AT = BODY_AT + 16;

/** Bytes of the bodies that have one size. */
export const BODY_BYTES: Readonly<Record<FrameType, number>> = {
  [FrameType.entry]: 17,
  [FrameType.copiedEntry]: 17,
  [FrameType.hardState]: 24,
  [FrameType.snapshotMark]: 16,
  [FrameType.replicaAdded]: 48,
  [FrameType.replicaListed]: 48,
  [FrameType.replicaRemoved]: 0,
  [FrameType.closeMark]: 0,
  [FrameType.snapshotInstalled]: 16,
};

/** Bytes of a frame with the head, from its `length` field. */
export function frameBytesAt(view: DataView, at: number): number {
  return FRAME_HEAD_BYTES + view.getUint32(at + 4, true);
}

/** @param at of the frame */
export function readRecord(view: DataView, at: number): ReplicaRecord {
  const body = at + BODY_AT;
  return {
    replicaId: readU64(view, at + REPLICA_AT),
    partitionId: readU64(view, body),
    term: readU64(view, body + 8),
    vote: readU64(view, body + 16),
    commit: readU64(view, body + 24),
    snapshotIndex: readU64(view, body + 32),
    snapshotTerm: readU64(view, body + 40),
  };
}

/**
 * Says whether `bytes` (all frames of a flush) are what its header says.
 *
 * @returns "valid"; or "unsupported" when they are, but a frame's type is unknown here; else
 *   what is wrong, for a person
 */
export function checkFrames(bytes: Uint8Array, header: FlushHeader): string {
  if (bytes.length !== header.frameBytes) return "the flush is truncated";
  const view = viewOf(bytes);
  const mask = saltMask(header.salt);
  // A frame has at least the 17 bytes of its head, type and replica id.
  if (header.frameCount > bytes.length / BODY_AT) return "the frame count is invalid";
  const heads = new Uint8Array(header.frameCount * FRAME_HEAD_BYTES);
  let isSupported = true;
  let at = 0;
  for (let frame = 0; frame < header.frameCount; frame += 1) {
    if (at + BODY_AT > bytes.length) return "the frames are truncated";
    const end = at + frameBytesAt(view, at);
    if (end < at + BODY_AT || end > bytes.length) return "a frame's length is invalid";
    const crc = (crc32(bytes.subarray(at + 4, end)) ^ mask) >>> 0;
    if (crc !== view.getUint32(at, true)) return "a frame's checksum does not match";
    heads.set(bytes.subarray(at, at + FRAME_HEAD_BYTES), frame * FRAME_HEAD_BYTES);
    isSupported &&= isKnown(view, at, end);
    at = end;
  }
  if (at !== bytes.length) return "there are trailing bytes after the last frame";
  if ((crc32(heads) ^ mask) >>> 0 !== header.framesCrc)
    return "the frames' checksum does not match";
  return isSupported ? "valid" : "unsupported";
}

function isKnown(view: DataView, at: number, end: number): boolean {
  const type = view.getUint8(at + TYPE_AT);
  if (type < 1 || type > TYPE_MAX) return false;
  const bodyBytes = end - at - BODY_AT;
  const wanted = BODY_BYTES[type as FrameType];
  if (type === FrameType.entry || type === FrameType.copiedEntry) return bodyBytes >= wanted;
  return bodyBytes === wanted;
}
