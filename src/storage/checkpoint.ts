import {
  ByteReader,
  ByteWriter,
  bytesEqual,
  checkFits,
  concat,
  EMPTY_BYTES,
  MalformedBytesError,
  viewOf,
} from "../base/bytes.ts";
import { BYTES, type Codec, type Decoded, FLAG, INTEGER, struct } from "../base/codec.ts";
import { hasReason, ifThere, madeByNewer } from "../base/errors.ts";
import { MIB, toOffset, toPosition } from "../base/units.ts";
import { crc32 } from "../platform/crc32.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { readWhole, writeAtomically } from "./atomic-file.ts";
import { diskFailed, namingPlatformErrors } from "./errors.ts";
import { CHECKPOINT_NAME, CHECKPOINT_PENDING_NAME, joinPath, TRANSACTIONS_NAME } from "./layout.ts";
import {
  type CompactedExtent,
  emptyExtent,
  extentEnd,
  extentFrom,
  type LogExtent,
  NOT_COMPACTED,
  type SegmentExtent,
} from "./log-types.ts";

/** The part of a topic's replica that is synced. */
const HEAD = struct({
  partitionId: INTEGER,
  replicaId: INTEGER,
  /** Raft index and term of the last entry that is in it. */
  appliedIndex: INTEGER,
  appliedTerm: INTEGER,
  /** Raft's configuration at that entry; opaque here. */
  confState: BYTES,
  /** First offset that is kept; trims move it. */
  startOffset: INTEGER,
  nextOffset: INTEGER,
});
export type Checkpoint = Decoded<typeof HEAD> & {
  /** The log's files, synced. */
  readonly extent: LogExtent;
  /** The topic's small state: settings, producers, cursors; opaque here. */
  readonly state: Uint8Array;
};

const COMPACTED: Codec<CompactedExtent> = struct({
  cleanOffset: INTEGER,
  removedTombstonesEnd: INTEGER,
  tombstoneCount: INTEGER,
  removedRecords: INTEGER,
  freedBytes: INTEGER,
});

const DIVIDED = struct({ partitionCount: INTEGER, endOffset: INTEGER });

const BATCH_TOTALS = struct({ frames: INTEGER, decodedBytes: INTEGER, uncompressedBytes: INTEGER });

/**
 * The file:
 *
 *     0          8           12                      size-4     size
 *     +----------+-----------+-----------------------+----------+
 *     | "plogckpt" | version: u32 | fields, see HEAD   | crc32: u32 of all before |
 *     +----------+-----------+-----------------------+----------+
 */
const MAGIC = new TextEncoder().encode("plogckpt");
const VERSION = 1;
/** Of checkpoints of compacted logs, which exist since feature level 4. */
const VERSION_COMPACTED = 2;
/** Of checkpoints with the ID of an erasure, which exist since feature level 12. */
const VERSION_ERASED = 3;
/** Checkpoints of logs with batch frames, which exist since feature level 13. */
const VERSION_BATCHES = 4;
/** Checkpoints with the progress of the erasure of deleted keys, which exist since feature level 24. */
const VERSION_KEYS_ERASED = 5;
/** Checkpoints of logs with overwritten frames or the progress of a split, which exist since feature level 26. */
const VERSION_OVERWRITTEN = 6;
const VERSION_LATEST = VERSION_OVERWRITTEN;
const CRC_BYTES = 4;
const NO_ERASURE = 0;

/** What a step of {@link verifyCheckpoint} reads. */
const VERIFIED_BYTES = MIB;

/** A larger file is no checkpoint: states are bounded far below. */
const CHECKPOINT_BYTES_MAX = 256 * 1024 * 1024;

/**
 * Writes a topic's checkpoint; afterwards it is durable. One at a time a directory.
 *
 * @param name another one for a copy that is not adopted yet (`CHECKPOINT_PENDING_NAME`), and for a second one
 *   (`RESTORING_NAME`)
 * @throws DISK_FULL: the one before is still valid, try again. DISK_FAILED: the node must end
 */
export async function writeCheckpoint(
  fs: FileSystem,
  dir: string,
  checkpoint: Checkpoint,
  name = CHECKPOINT_NAME,
): Promise<void> {
  const bytes = partsOf(checkpoint);
  const what = `write a checkpoint in "${dir}"`;
  await namingPlatformErrors(what, () => writeAtomically(fs, { dir, name }, bytes));
}

/** Leaves evidence of transactions that outlasts the loss of the next checkpoint. @throws as {@link writeCheckpoint} */
export async function markTransactions(fs: FileSystem, dir: string): Promise<void> {
  const path = joinPath(dir, TRANSACTIONS_NAME);
  await namingPlatformErrors(`write "${path}"`, async () => {
    if (!(await fs.exists(path)))
      await writeAtomically(fs, { dir, name: TRANSACTIONS_NAME }, EMPTY_BYTES);
  });
}

/**
 * Writes the first checkpoint into a new directory, without a sync: after a power cut it may be missing or damaged. Only for a
 * state that is known without it.
 *
 * @throws DISK_FULL, DISK_FAILED
 */
export async function writeFirstCheckpoint(
  fs: FileSystem,
  dir: string,
  checkpoint: Checkpoint,
): Promise<void> {
  await namingPlatformErrors(`write a checkpoint in "${dir}"`, async () => {
    const file = await fs.open(joinPath(dir, CHECKPOINT_NAME), { mode: "create" });
    try {
      await file.write([encodeCheckpoint(checkpoint)], toPosition(0));
    } finally {
      await file.close();
    }
  });
}

/**
 * Reads a topic's checkpoint.
 *
 * @returns undefined when there is none, "damaged" when it is not what was written
 * @throws DATA_DIR_INVALID when a newer program wrote it; DISK_FAILED
 */
export async function readCheckpoint(
  fs: FileSystem,
  dir: string,
  name = CHECKPOINT_NAME,
): Promise<Checkpoint | undefined | "damaged"> {
  const path = joinPath(dir, name);
  const bytes = await namingPlatformErrors(`read "${path}"`, () =>
    readWhole(fs, path, CHECKPOINT_BYTES_MAX),
  );
  if (bytes === undefined) return undefined;
  return bytes === "too-large" ? "damaged" : decodeCheckpoint(bytes, path);
}

/** A step of {@link verifyCheckpoint}. */
export interface VerifiedWindow {
  readonly readBytes: number;
  /** Set in the last step. "replaced": another checkpoint was written between two steps. */
  readonly found?: Decoded<typeof HEAD> | "damaged" | "replaced";
}

/**
 * Verifies the checksum of a topic's checkpoint, one window in each step. The file is closed between the steps, so that
 * it can be replaced then. A missing file counts as damaged.
 *
 * @throws DISK_FAILED
 */
export async function* verifyCheckpoint(
  fs: FileSystem,
  dir: string,
): AsyncGenerator<VerifiedWindow, void, void> {
  const path = joinPath(dir, CHECKPOINT_NAME);
  const read = (at: number) =>
    namingPlatformErrors(`read "${path}"`, () => readWindow(fs, path, at));
  let window = await read(0);
  const head = window && headOf(window.bytes);
  if (window === undefined || head === undefined)
    return yield { readBytes: window?.readBytes ?? 0, found: "damaged" };
  const { bodyBytes, storedCrc } = window;
  for (let [at, crc] = [0, 0]; ;) {
    const { bytes, readBytes } = window;
    crc = crc32(bytes, crc);
    at += VERIFIED_BYTES;
    if (at >= bodyBytes) return yield { readBytes, found: crc === storedCrc ? head : "damaged" };
    yield { readBytes };
    window = await read(at);
    if (window === undefined) return yield { readBytes: 0, found: "damaged" };
    if (window.bodyBytes !== bodyBytes || window.storedCrc !== storedCrc)
      return yield { readBytes: window.readBytes, found: "replaced" };
  }
}

/** Reads a part of what the checksum covers, and the checksum. @returns undefined if the file cannot be a checkpoint */
async function readWindow(fs: FileSystem, path: string, at: number) {
  const file = await ifThere(fs.open(path, { mode: "read" }));
  if (file === undefined) return undefined;
  try {
    const size = await file.size();
    if (size < CRC_BYTES || size > CHECKPOINT_BYTES_MAX) return undefined;
    const bodyBytes = size - CRC_BYTES;
    const bytes = new Uint8Array(Math.max(0, Math.min(VERIFIED_BYTES, bodyBytes - at)));
    const crc = new Uint8Array(CRC_BYTES);
    const readBytes =
      (await file.read(bytes, toPosition(at))) + (await file.read(crc, toPosition(bodyBytes)));
    return { bytes, readBytes, bodyBytes, storedCrc: viewOf(crc).getUint32(0, true) };
  } finally {
    await file.close();
  }
}

/** @returns undefined unless the bytes begin as a checkpoint of a known version does */
function headOf(bytes: Uint8Array): Decoded<typeof HEAD> | undefined {
  if (!bytesEqual(bytes.subarray(0, MAGIC.length), MAGIC)) return undefined;
  try {
    const reader = new ByteReader(bytes.subarray(MAGIC.length));
    const version = reader.u32();
    return version >= VERSION && version <= VERSION_LATEST ? HEAD.read(reader) : undefined;
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

/** What the journal says of a replica's last snapshot, its own or one that a leader sent. */
interface SnapshotMark {
  readonly replicaId: number;
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
}

/**
 * True at start for a pending checkpoint that takes the place of the checkpoint: it holds a leader's snapshot, which
 * counts from the moment on at which the journal has its mark.
 *
 * False also when it is damaged: should the journal count on it, then the checkpoint that is in its place is
 * older than the journal allows, which the owner finds.
 *
 * @param mark of the topic's replica; undefined when the journal does not know it
 */
export function isAdopted(
  pending: Checkpoint | "damaged",
  mark: SnapshotMark | undefined,
): boolean {
  return (
    pending !== "damaged" &&
    pending.replicaId === mark?.replicaId &&
    pending.appliedIndex === mark.snapshotIndex &&
    pending.appliedTerm === mark.snapshotTerm
  );
}

/**
 * Puts the pending checkpoint in the place of the checkpoint; durable on return. The log is opened at its
 * extent afterwards: until then it must not be used.
 *
 * @throws DISK_FULL: nothing has changed; DISK_FAILED
 */
export async function adoptPendingCheckpoint(fs: FileSystem, dir: string): Promise<void> {
  const from = joinPath(dir, CHECKPOINT_PENDING_NAME);
  await namingPlatformErrors(`adopt "${from}"`, () =>
    fs.rename(from, joinPath(dir, CHECKPOINT_NAME)),
  );
  await syncDir(fs, dir);
}

/**
 * Deletes the pending checkpoint, or the one of that name; durable on return, also when there was none. A pending one
 * must be gone before the log is appended to or cut, since it describes the files as they were.
 *
 * @throws DISK_FAILED
 */
export async function dropPendingCheckpoint(
  fs: FileSystem,
  dir: string,
  name = CHECKPOINT_PENDING_NAME,
): Promise<void> {
  const path = joinPath(dir, name);
  await namingPlatformErrors(`delete "${path}"`, () => fs.remove(path));
  await syncDir(fs, dir);
}

/** Every error is DISK_FAILED, also one about space: a second sync does not restore what the first one has lost. */
async function syncDir(fs: FileSystem, dir: string): Promise<void> {
  try {
    await fs.syncDir(dir);
  } catch (cause) {
    throw diskFailed(`sync the directory "${dir}"`, cause);
  }
}

/** Bytes of the file; see above. */
export function encodeCheckpoint(checkpoint: Checkpoint): Uint8Array {
  return concat(partsOf(checkpoint));
}

/** The state can be large, so it is not copied. */
function partsOf(checkpoint: Checkpoint): Uint8Array[] {
  const { segments, compacted } = checkpoint.extent;
  const version = versionOf(checkpoint.extent);
  const writer = new ByteWriter().raw(MAGIC).u32(version);
  HEAD.write(writer, checkpoint);
  writer.varint(segments.length);
  for (const { base, records, storeBytes, generation = 0, batches, deadBytes = 0 } of segments) {
    writer.varint(base).varint(records).varint(storeBytes);
    if (version >= VERSION_COMPACTED) writer.varint(generation);
    if (version >= VERSION_BATCHES) FLAG.write(writer, batches !== undefined);
    if (batches !== undefined) BATCH_TOTALS.write(writer, batches);
    if (version >= VERSION_OVERWRITTEN) writer.varint(deadBytes);
  }
  // If a log was copied in part, only its generations are known.
  if (version >= VERSION_COMPACTED) COMPACTED.write(writer, compacted ?? NOT_COMPACTED);
  if (version >= VERSION_ERASED) writer.varint(compacted?.orphanErasureId ?? NO_ERASURE);
  const keysErasedOffset = compacted?.keysErasedOffset;
  if (version >= VERSION_OVERWRITTEN) FLAG.write(writer, keysErasedOffset !== undefined);
  if (keysErasedOffset !== undefined) writer.varint(keysErasedOffset);
  if (version >= VERSION_OVERWRITTEN) writer.varint(compacted?.tombstonesMark ?? 0);
  if (version >= VERSION_OVERWRITTEN) FLAG.write(writer, compacted?.divided !== undefined);
  if (compacted?.divided !== undefined) DIVIDED.write(writer, compacted.divided);
  const { state } = checkpoint;
  const head = writer.varint(state.length).bytes;
  // A checkpoint that is too large to be read must not replace the one before.
  checkFits(head.length + state.length + CRC_BYTES, CHECKPOINT_BYTES_MAX);
  const body = state.length === 0 ? [head] : [head, state];
  const crc = body.reduce((seed, part) => crc32(part, seed), 0);
  return [...body, new ByteWriter(CRC_BYTES).u32(crc).bytes];
}

/** The oldest version that can describe the extent. */
function versionOf({ compacted, segments }: LogExtent): number {
  if (segments.some(({ deadBytes }) => deadBytes)) return VERSION_OVERWRITTEN;
  if (compacted?.tombstonesMark !== undefined || compacted?.divided !== undefined)
    return VERSION_OVERWRITTEN;
  if (compacted?.keysErasedOffset !== undefined) return VERSION_KEYS_ERASED;
  if (segments.some(({ batches }) => batches !== undefined)) return VERSION_BATCHES;
  if (compacted?.orphanErasureId !== undefined) return VERSION_ERASED;
  const isCompacted = compacted !== undefined || segments.some(({ generation }) => generation);
  return isCompacted ? VERSION_COMPACTED : VERSION;
}

/** @param path for messages */
export function decodeCheckpoint(bytes: Uint8Array, path: string): Checkpoint | "damaged" {
  const crcAt = bytes.length - CRC_BYTES;
  if (crcAt < MAGIC.length || !bytesEqual(bytes.subarray(0, MAGIC.length), MAGIC)) return "damaged";
  const body = bytes.subarray(0, crcAt);
  if (viewOf(bytes).getUint32(crcAt, true) !== crc32(body)) return "damaged";
  try {
    const reader = new ByteReader(body.subarray(MAGIC.length));
    const version = reader.u32();
    if (version > VERSION_LATEST) {
      throw madeByNewer(`"${path}"`, { metadata: { file: path, version } });
    }
    if (version < VERSION) return "damaged";
    return decodeFields(reader, version);
  } catch (error) {
    if (error instanceof MalformedBytesError) return "damaged";
    throw error;
  }
}

function decodeFields(reader: ByteReader, version: number): Checkpoint {
  const isCompacted = version >= VERSION_COMPACTED;
  const head = HEAD.read(reader);
  const segments: SegmentExtent[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const [base, records, storeBytes] = [reader.varint(), reader.varint(), reader.varint()];
    const generation = isCompacted ? reader.varint() : 0;
    const batches = version >= VERSION_BATCHES && FLAG.read(reader) && BATCH_TOTALS.read(reader);
    const deadBytes = version >= VERSION_OVERWRITTEN ? reader.varint() : 0;
    segments.push({
      base,
      records,
      storeBytes,
      ...(generation > 0 && { generation }),
      ...(batches && { batches }),
      ...(deadBytes > 0 && { deadBytes }),
    });
  }
  const progress = isCompacted && COMPACTED.read(reader);
  const orphanErasureId = version >= VERSION_ERASED ? reader.varint() : NO_ERASURE;
  const hasErasedKeys =
    version >= VERSION_OVERWRITTEN ? FLAG.read(reader) : version >= VERSION_KEYS_ERASED;
  const keysErasedOffset = hasErasedKeys ? reader.varint() : undefined;
  const tombstonesMark = version >= VERSION_OVERWRITTEN ? reader.varint() : 0;
  const divided = version >= VERSION_OVERWRITTEN && FLAG.read(reader) && DIVIDED.read(reader);
  const compacted = progress && {
    ...progress,
    ...(divided && { divided }),
    ...(orphanErasureId !== NO_ERASURE && { orphanErasureId }),
    ...(keysErasedOffset !== undefined && { keysErasedOffset }),
    ...(tombstonesMark > 0 && { tombstonesMark }),
  };
  const state = BYTES.read(reader);
  if (reader.remaining > 0) throw new MalformedBytesError("The checkpoint has trailing bytes");
  return { ...head, extent: { segments, ...(compacted && { compacted }) }, state };
}

/**
 * In place of a replica id: tells the extent of an unfinished copy from the checkpoint of a finished one, which is written
 * to the same file. An older program deletes the file, and copies again.
 */
const NO_REPLICA = 0;

/** The files of a replica, with the beginning of a copy. */
export interface CopiedExtent {
  readonly partitionId: number;
  /** The newest snapshot for which records were copied. Versions before 0.19.0 wrote 0. */
  readonly snapshotIndex: number;
  readonly extent: LogExtent;
}

/**
 * Writes how much of a copy from a peer is verified and synced, so that the copy continues there after a restart. Durable
 * on return.
 *
 * @throws DISK_FULL, DISK_FAILED
 */
export async function writeCopiedExtent(
  fs: FileSystem,
  dir: string,
  { partitionId, snapshotIndex, extent }: CopiedExtent,
): Promise<void> {
  const checkpoint: Checkpoint = {
    partitionId,
    replicaId: NO_REPLICA,
    appliedIndex: snapshotIndex,
    appliedTerm: 0,
    confState: EMPTY_BYTES,
    startOffset: extent.segments[0]?.base ?? 0,
    nextOffset: extentEnd(extent),
    extent,
    state: EMPTY_BYTES,
  };
  await writeCheckpoint(fs, dir, checkpoint, CHECKPOINT_PENDING_NAME);
}

/**
 * Replaces a pending checkpoint that will not be adopted by the extent of its records. Without room for that it deletes the
 * pending checkpoint all the same: the journal may reach its index in another way, and the next start would adopt it.
 *
 * @throws DISK_FAILED
 */
export async function keepCopied(fs: FileSystem, dir: string, copied: CopiedExtent): Promise<void> {
  try {
    if (copied.extent.segments.length > 0) {
      await writeCopiedExtent(fs, dir, copied);
      return;
    }
  } catch (error) {
    if (!hasReason(error, "DISK_FULL")) throw error;
  }
  await dropPendingCheckpoint(fs, dir);
}

/** True if {@link writeCopiedExtent} wrote this pending checkpoint. */
export function isUnfinishedCopy({ replicaId }: Checkpoint): boolean {
  return replicaId === NO_REPLICA;
}

/** The extent at which a log is opened that has a part of a copy. */
interface ExtentWithCopy {
  readonly extent: LogExtent;
  /** The checkpoint's extent. Nothing can be appended before the copy is finished or cut back to it. */
  readonly before: LogExtent;
  /** The copy begins further on, because all records between were trimmed. */
  readonly hasGap: boolean;
}

/**
 * The extent of a checkpoint and of a copy that continues it, without segments that were trimmed since.
 * @returns undefined when the checkpoint has all of it, or the two do not fit together
 */
export function withCopy(
  checkpoint: Pick<Checkpoint, "extent" | "startOffset">,
  copied: LogExtent,
): ExtentWithCopy | undefined {
  const { startOffset } = checkpoint;
  const known =
    checkpoint.extent.segments.length > 0 ? checkpoint.extent : emptyExtent(toOffset(0));
  const end = extentEnd(known);
  if (extentEnd(copied) <= Math.max(end, startOffset)) return undefined;
  const { segments } = extentFrom(copied, toOffset(startOffset));
  const first = segments[0]?.base ?? 0;
  const { compacted } = known;
  const files = compacted === undefined ? {} : { compacted };
  if (first > end) return { extent: { segments, ...files }, before: known, hasGap: true };
  const older = known.segments.filter(({ base }) => base < first);
  if (older.length > 0 && extentEnd({ segments: older }) !== first) return undefined;
  const all = [...older, ...segments];
  // A checkpoint that was rewritten for a trim may end inside a segment that it does not name.
  if (!all.some(({ base }) => base === known.segments.at(-1)?.base)) return undefined;
  return { extent: { segments: all, ...files }, before: known, hasGap: false };
}
