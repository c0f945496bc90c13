/*
 * `erased.json` repeats how far a topic has erased deleted keys, for the case that its checkpoint is lost. The segments may
 * still have erased records, which would then return. Nor do they show whether an erasure or compaction has left a gap.
 */

import type { FileSystem } from "../platform/file-system.ts";
import { readJson, writeJson } from "./atomic-file.ts";
import { ERASED_NAME, joinPath } from "./layout.ts";

export type ErasedOffsets = {
  /** See `KeyErasure`. */
  readonly endOffset: number;
  readonly recordsEnd: number;
  readonly markedFrom?: number | undefined;
  readonly deferredFrom?: number | undefined;
  readonly repeatedCount?: number | undefined;
  /** Tombstones below this offset have been removed without compaction. */
  readonly tombstonesBefore?: number | undefined;
  readonly postponed?: readonly number[] | undefined;
  /** The end of the topic's compaction; 0 if it was never compacted. */
  readonly compactedTo: number;
};

const OPTIONAL_FIELDS = [
  "markedFrom",
  "deferredFrom",
  "repeatedCount",
  "tombstonesBefore",
] as const;
const FIELDS = ["endOffset", "recordsEnd", "postponed", "compactedTo", ...OPTIONAL_FIELDS] as const;

/** Call it before the checkpoint with these offsets is written. @throws DISK_FULL, DISK_FAILED */
export async function saveErased(
  fs: FileSystem,
  dir: string,
  offsets: ErasedOffsets,
): Promise<void> {
  const saved = await readErased(fs, dir);
  const isSaved =
    typeof saved === "object" && FIELDS.every((name) => `${saved[name]}` === `${offsets[name]}`);
  if (isSaved) return;
  await writeJson(fs, ERASED_NAME, offsets, 2, dir);
}

/** @returns undefined if the topic has erased no key @throws DISK_FAILED */
export async function readErased(
  fs: FileSystem,
  dir: string,
): Promise<ErasedOffsets | undefined | "invalid"> {
  const file = await readJson(fs, joinPath(dir, ERASED_NAME));
  if (typeof file !== "object") return file;
  const { endOffset, recordsEnd, postponed, compactedTo } = file;
  const present = OPTIONAL_FIELDS.filter((name) => file[name] !== undefined);
  const isValid = isOffset(endOffset) && isOffset(recordsEnd) && isOffset(compactedTo);
  if (!isValid || !present.every((name) => isOffset(file[name]))) return "invalid";
  if (postponed !== undefined && !(Array.isArray(postponed) && postponed.every(isOffset)))
    return "invalid";
  return {
    endOffset,
    recordsEnd,
    ...Object.fromEntries(present.map((name) => [name, file[name]])),
    ...(postponed !== undefined && { postponed }),
    compactedTo,
  };
}

function isOffset(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
