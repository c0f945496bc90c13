/*
 * The redo file of a log has the frames that are about to be written over others. It is synced before the first of them is
 * written, and deleted when all are synced, so a start can complete a frame that a crash has torn.
 *
 *     ["plogredo"][version u32][base of the segment varint][generation varint][count varint]
 *     per frame: [position varint][size varint][length varint][its first bytes; zeros follow]
 *     [CRC-32 of all before: u32]
 */
import { ByteReader, ByteWriter, bytesEqual, MalformedBytesError, readU32 } from "../base/bytes.ts";
import { ifThere, isFatal, madeByNewer } from "../base/errors.ts";
import { MIB, type Offset, toOffset, toPosition } from "../base/units.ts";
import { crc32 } from "../platform/crc32.ts";
import type { File, FileSystem } from "../platform/file-system.ts";
import { readWhole } from "./atomic-file.ts";
import { CRC_BYTES, HEAD_BYTES_MAX, mayOverwrite } from "./frame.ts";
import { joinPath, REDO_NAME, storeName } from "./layout.ts";
import { bytesOfPatch, type Patch } from "./patches.ts";

interface Redo {
  readonly base: Offset;
  readonly generation: number;
  /** In the order of their positions. */
  readonly patches: readonly Patch[];
}

const MAGIC = new TextEncoder().encode("plogredo");
const VERSION = 1;

/** A larger file is not ours. */
const REDO_BYTES_MAX = 32 * MIB;

/** Writes and syncs the file, but not its directory. It rejects with the platform's errors. */
export async function writeRedo(fs: FileSystem, dir: string, redo: Redo): Promise<void> {
  const writer = new ByteWriter().raw(MAGIC).u32(VERSION);
  writer.varint(redo.base).varint(redo.generation).varint(redo.patches.length);
  for (const { position, sizeBytes, head } of redo.patches)
    writer.varint(position).varint(sizeBytes).sized(head);
  const { bytes } = writer.u32(crc32(writer.bytes));
  await closing(await fs.open(joinPath(dir, REDO_NAME), { mode: "create" }), async (file) => {
    await file.truncate(0);
    await file.write([bytes], toPosition(0));
    await file.sync();
  });
}

/**
 * Reads the redo file, without the frames that its store has no place for.
 * @returns undefined if there is none, or if it is torn: then nothing was overwritten yet
 * @throws DATA_DIR_INVALID when a newer program wrote it
 */
export async function readRedo(fs: FileSystem, dir: string): Promise<Redo | undefined> {
  const path = joinPath(dir, REDO_NAME);
  const bytes = await readWhole(fs, path, REDO_BYTES_MAX);
  const redo = bytes instanceof Uint8Array ? decodeRedo(bytes, path) : undefined;
  const store = redo && (await ifThere(fs.open(storePathOf(dir, redo), { mode: "read" })));
  if (redo === undefined || store === undefined) return undefined;
  return await closing(store, async (file) => {
    const fileBytes = await file.size();
    const present = new Uint8Array(HEAD_BYTES_MAX);
    const patches: Patch[] = [];
    for (const patch of redo.patches) {
      if (patch.position + patch.sizeBytes > fileBytes) break;
      await file.read(present, toPosition(patch.position));
      if (mayOverwrite(present, bytesOfPatch(patch))) patches.push(patch);
    }
    return { ...redo, patches };
  });
}

/** Completes what a crash has interrupted, and deletes the redo file. It must precede any other change of the log's files. */
export async function finishRedo(fs: FileSystem, dir: string): Promise<void> {
  const path = joinPath(dir, REDO_NAME);
  const redo = await readRedo(fs, dir);
  if (redo !== undefined) {
    // The process that wrote it may have been killed before it synced it.
    await closing(await fs.open(path, { mode: "write" }), (file) => file.sync());
    await fs.syncDir(dir);
    await closing(await fs.open(storePathOf(dir, redo), { mode: "write" }), async (file) => {
      for (const patch of redo.patches)
        await file.write([bytesOfPatch(patch)], toPosition(patch.position));
      await file.sync();
    });
  }
  await removeRedo(fs, dir);
  await fs.syncDir(dir);
}

/** Deletes the file, but does not sync its directory. If another program prevents that, as one can on Windows, it empties it. */
export async function removeRedo(fs: FileSystem, dir: string): Promise<void> {
  const path = joinPath(dir, REDO_NAME);
  try {
    await fs.remove(path);
  } catch (error) {
    if (isFatal(error)) throw error;
    const held = await ifThere(fs.open(path, { mode: "write" }));
    if (held === undefined) return;
    await closing(held, async (file) => {
      await file.truncate(0);
      await file.sync();
    });
  }
}

function decodeRedo(bytes: Uint8Array, path: string): Redo | undefined {
  const crcAt = bytes.length - CRC_BYTES;
  if (crcAt < MAGIC.length || !bytesEqual(bytes.subarray(0, MAGIC.length), MAGIC)) return undefined;
  if (readU32(bytes, crcAt) !== crc32(bytes.subarray(0, crcAt))) return undefined;
  try {
    const reader = new ByteReader(bytes.subarray(MAGIC.length, crcAt));
    const version = reader.u32();
    if (version !== VERSION) throw madeByNewer(`"${path}"`, { metadata: { file: path, version } });
    const [base, generation] = [toOffset(reader.varint()), reader.varint()];
    const patches: Patch[] = [];
    for (let left = reader.varint(); left > 0; left -= 1)
      patches.push({ position: reader.varint(), sizeBytes: reader.varint(), head: reader.sized() });
    return { base, generation, patches };
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

function storePathOf(dir: string, { base, generation }: Redo): string {
  return joinPath(dir, storeName(base, generation));
}

async function closing<T>(file: File, work: (file: File) => Promise<T>): Promise<T> {
  try {
    return await work(file);
  } finally {
    await file.close();
  }
}
