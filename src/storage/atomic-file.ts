import { ifThere } from "../base/errors.ts";
import { toPosition } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { namingPlatformErrors } from "./errors.ts";
import { joinPath } from "./layout.ts";

/** Added to a name while the file is being written; what is found under it is left from a crash. */
const TEMPORARY_SUFFIX = ".tmp";

/** A larger JSON file is not ours. */
const JSON_BYTES_MAX = 64 * 1024;

/**
 * Replaces the file `name` in `dir` as a whole: after a crash there is the old one or the
 * new one. Durable on return. One writer at a time.
 *
 * Rejects with the platform's errors; the old file is then still there.
 */
export async function writeAtomically(
  fs: FileSystem,
  place: { readonly dir: string; readonly name: string },
  content: Uint8Array | readonly Uint8Array[],
): Promise<void> {
  const path = joinPath(place.dir, place.name);
  const temporary = path + TEMPORARY_SUFFIX;
  const file = await fs.open(temporary, { mode: "create" });
  try {
    await file.truncate(0);
    await file.write([content].flat(), toPosition(0));
    await file.sync();
  } finally {
    await file.close();
  }
  await fs.rename(temporary, path);
  await fs.syncDir(place.dir);
}

/**
 * Reads a small file.
 * @returns undefined when it is not there; "too-large" when it is over `bytesMax`
 */
export async function readWhole(
  fs: FileSystem,
  path: string,
  bytesMax: number,
): Promise<Uint8Array | undefined | "too-large"> {
  const file = await ifThere(fs.open(path, { mode: "read" }));
  if (file === undefined) return undefined;
  try {
    const size = await file.size();
    if (size > bytesMax) return "too-large";
    const bytes = new Uint8Array(size);
    return bytes.subarray(0, await file.read(bytes, toPosition(0)));
  } finally {
    await file.close();
  }
}

type JsonFields = { readonly [name in string]?: unknown };

/**
 * Reads a file of the data directory that holds a JSON object.
 * @returns undefined when it is not there; "invalid" when it holds something else
 * @throws DISK_FAILED
 */
export async function readJson(
  fs: FileSystem,
  name: string,
): Promise<JsonFields | undefined | "invalid"> {
  const bytes = await namingPlatformErrors(`read "${name}"`, () =>
    readWhole(fs, name, JSON_BYTES_MAX),
  );
  if (bytes === undefined) return undefined;
  if (bytes === "too-large") return "invalid";
  try {
    const value: unknown = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    return typeof value === "object" && value !== null ? value : "invalid";
  } catch {
    return "invalid";
  }
}

/** Writes such a file; durable on return. @throws DISK_FULL, DISK_FAILED */
export async function writeJson(
  fs: FileSystem,
  name: string,
  content: JsonFields,
  indent = 2,
  dir = "",
): Promise<void> {
  const bytes = new TextEncoder().encode(`${JSON.stringify(content, undefined, indent)}\n`);
  await namingPlatformErrors(`write "${joinPath(dir, name)}"`, () =>
    writeAtomically(fs, { dir, name }, bytes),
  );
}
