/*
 * A *seed* is a directory with a partition's checkpoint at the entry of a split, and hard links to the files that belong to it
 * (ADR 109). The children on this server are linked from it. It lies beside the parent's directory, so it outlasts the parent's
 * removal.
 *
 * The checkpoint is written first. Only then may a file get a second name, because a start truncates files to the checkpoint.
 * A start that finds the checkpoint at that entry writes the seed if it is missing.
 */

import { ifThere, platformCode } from "../base/errors.ts";
import { forEachOf } from "../base/for-each.ts";
import { MIB, toOffset, toPosition } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { lacksHardLinks } from "../platform/platform-errors.ts";
import { type Checkpoint, readCheckpoint } from "./checkpoint.ts";
import { namingPlatformErrors, storeCorrupt } from "./errors.ts";
import {
  CHECKPOINT_NAME,
  COPIED_NAME,
  ERASED_NAME,
  indexName,
  joinPath,
  parentOf,
  parseKeyFileName,
  parseSegmentFileName,
  type SeedName,
  SPLIT_NAME,
  seedDir,
  storeName,
  TOPICS_DIR,
  TRANSACTIONS_NAME,
  topicDir,
} from "./layout.ts";

const UNSHARING_NAME = "unsharing.tmp";
const LINKS_SIDE_BY_SIDE = 8;

/** These are replaced as a whole, and hold for the children too. */
const SHARED_NAMES = [CHECKPOINT_NAME, COPIED_NAME, ERASED_NAME, TRANSACTIONS_NAME];

/** Leaves evidence of a split that outlasts the loss of the next checkpoint. It is durable with that. @throws DISK_FULL, DISK_FAILED */
export async function markSplit(fs: FileSystem, dir: string): Promise<void> {
  const path = joinPath(dir, SPLIT_NAME);
  await namingPlatformErrors(`write "${path}"`, async () => {
    if (!(await fs.exists(path))) await (await fs.open(path, { mode: "create" })).close();
  });
}

export function hasSeed(fs: FileSystem, seed: SeedName): Promise<boolean> {
  const dir = seedDir(seed);
  return namingPlatformErrors(`access "${dir}"`, () => fs.exists(dir));
}

/**
 * Call it when `checkpoint` is durable, and before another is written. The seed is durable on return.
 * @param isResumed the replica may have written key files since the split. They would lack the children's keys, so none is linked
 * @throws DISK_FULL, DISK_FAILED. It may be repeated
 */
export async function writeSeed(
  fs: FileSystem,
  checkpoint: Checkpoint,
  { count, isResumed }: { readonly count: number; readonly isResumed: boolean },
): Promise<void> {
  const { partitionId, replicaId } = checkpoint;
  const from = topicDir(partitionId);
  const unfinished = seedDir({ partitionId, replicaId, count });
  const complete = seedDir({ partitionId, count });
  await namingPlatformErrors(`link the files of "${from}" for a split`, async () => {
    // An earlier replica, or one that has lost its checkpoint since, has made an equal seed.
    if (!(await fs.exists(complete))) {
      await fs.makeDir(unfinished);
      for (const name of await fs.list(unfinished)) await fs.remove(joinPath(unfinished, name));
      const names = (await fs.list(from)).filter(isInherited(checkpoint, !isResumed));
      await linkAll(fs, from, unfinished, names);
      await fs.syncDir(unfinished);
      await fs.rename(unfinished, complete);
    }
    await fs.syncDir(TOPICS_DIR);
  });
}

/** Selects the files that get no more appends. The names of a segment's quarantine begin with that of its store. */
function isInherited({ extent }: Checkpoint, withKeys: boolean): (name: string) => boolean {
  const closed = extent.segments.filter(({ records }) => records > 0);
  const names = new Set([
    ...SHARED_NAMES,
    ...closed.flatMap(({ base, generation }) =>
      [storeName, indexName].map((nameOf) => nameOf(toOffset(base), generation)),
    ),
  ]);
  return (name) =>
    names.has(name.replace(/(?<=\.log)\..+/, "")) ||
    (withKeys && parseKeyFileName(name) !== undefined);
}

/** @throws STORE_CORRUPT, DISK_FAILED */
export async function readSeed(fs: FileSystem, seed: SeedName): Promise<Checkpoint> {
  const dir = seedDir(seed);
  const checkpoint = await readCheckpoint(fs, dir);
  if (typeof checkpoint === "object" && checkpoint.partitionId === seed.partitionId)
    return checkpoint;
  const file = joinPath(dir, CHECKPOINT_NAME);
  throw storeCorrupt(`Cannot create a new partition: "${file}" is missing or corrupt`, { file });
}

/**
 * Fills the directory of a child, except for its checkpoint. The links are durable with that.
 * @throws DISK_FULL, DISK_FAILED
 */
export async function linkFromSeed(fs: FileSystem, seed: SeedName, dir: string): Promise<void> {
  const from = seedDir(seed);
  await namingPlatformErrors(`link the files of "${from}" into "${dir}"`, async () => {
    await fs.makeDir(dir);
    await markSplit(fs, dir);
    // Links without the mark would be kept as the records of an unknown topic.
    await fs.syncDir(dir);
    const names = (await fs.list(from)).filter((name) => name !== CHECKPOINT_NAME);
    await linkAll(fs, from, dir, names);
  });
}

/** Deletes all segments without changing their content, which other partitions may share. @throws DISK_FAILED */
export async function unlinkSegments(fs: FileSystem, dir: string): Promise<void> {
  await namingPlatformErrors(`delete the segments in "${dir}"`, async () => {
    for (const name of await fs.list(dir))
      if (parseSegmentFileName(name) !== undefined) await fs.remove(joinPath(dir, name));
    await fs.syncDir(dir);
  });
}

/** Replaces a file, which other partitions may share, by a copy; durable on return. A missing one stays missing. */
export async function unshare(fs: FileSystem, path: string): Promise<void> {
  if (!(await fs.exists(path))) return;
  const dir = parentOf(path);
  const temporary = joinPath(dir, UNSHARING_NAME);
  await fs.remove(temporary);
  await copy(fs, path, temporary);
  await fs.rename(temporary, path);
  await fs.syncDir(dir);
}

/** Whether the data directory supports hard links. Without them, a split copies the records while appends wait. */
export async function hasHardLinks(fs: FileSystem): Promise<boolean> {
  const path = joinPath(topicDir(0), CHECKPOINT_NAME);
  const probe = joinPath(TOPICS_DIR, "link.tmp");
  return await namingPlatformErrors(`link "${path}"`, async () => {
    try {
      await fs.link(path, probe);
    } catch (error) {
      if (cannotLink(error)) return false;
      // Another check, or one that was interrupted, has succeeded.
      if (platformCode(error) !== "EEXIST") throw error;
    }
    await fs.remove(probe);
    return true;
  });
}

/** A key file may be merged into another at any time, and is then made again. */
async function linkAll(fs: FileSystem, from: string, to: string, names: readonly string[]) {
  await forEachOf(names, LINKS_SIDE_BY_SIDE, (name) => {
    const linking = linkOrCopy(fs, joinPath(from, name), joinPath(to, name));
    return parseKeyFileName(name) === undefined ? linking : ifThere(linking);
  });
}

/** The other name may be on another mount, and NTFS allows only 1,023 links. */
function cannotLink(error: unknown): boolean {
  const code = platformCode(error);
  return lacksHardLinks(error) || code === "EXDEV" || code === "EMLINK";
}

/** A split that has begun cannot be refused any more. */
async function linkOrCopy(fs: FileSystem, from: string, to: string): Promise<void> {
  try {
    return await fs.link(from, to);
  } catch (error) {
    if (!cannotLink(error)) throw error;
  }
  await copy(fs, from, to);
}

async function copy(fs: FileSystem, from: string, to: string): Promise<void> {
  const source = await fs.open(from, { mode: "read" });
  try {
    const target = await fs.open(to, { mode: "create-new" });
    try {
      const size = await source.size();
      const piece = new Uint8Array(Math.min(size, MIB));
      for (let at = 0; at < size; at += piece.length) {
        const count = await source.read(piece, toPosition(at));
        await target.write([piece.subarray(0, count)], toPosition(at));
      }
      await target.sync();
    } finally {
      await target.close();
    }
  } finally {
    await source.close();
  }
}
