import { buffer } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { list } from "tar";

/** Reads a data directory that was packed by `tar -czf FILE -C DIRECTORY .`, as `SimFileSystem.dump` gives one. */
export async function readPackedDirectory(file: URL): Promise<Map<string, Uint8Array>> {
  const files: Promise<readonly [string, Uint8Array]>[] = [];
  await list({
    file: fileURLToPath(file),
    strict: true,
    onReadEntry: (entry) => {
      if (entry.type !== "File") return;
      const path = entry.path.replace(/^\.\//, "");
      files.push(buffer(entry).then((bytes) => [path, new Uint8Array(bytes)]));
    },
  });
  return new Map(await Promise.all(files));
}
