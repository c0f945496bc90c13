import { readFile } from "node:fs/promises";
import { entries } from "tar";

/** Reads a data directory that was packed by `tar -czf FILE -C DIRECTORY .`, as `SimFileSystem.dump` gives one. */
export async function readPackedDirectory(file: URL): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>();
  for await (const entry of entries(await readFile(file), { strict: true })) {
    if (entry.type === "File") files.set(entry.path.replace(/^\.\//, ""), await entry.bytes());
  }
  return files;
}
