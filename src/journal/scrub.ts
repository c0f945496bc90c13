/* Reads the files of a running journal as the next start would. */

import { ifThere } from "../base/errors.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { isUnreadable } from "../storage/errors.ts";
import type { FileSet } from "./file-set.ts";
import { flushBytes } from "./format.ts";
import { type JournalFile, journalPath, walName } from "./journal-file.ts";
import { RecoveredFile } from "./recovery.ts";

export interface JournalDamage {
  readonly sequence: number;
  readonly file: string;
  readonly position: number;
  readonly why: string;
}

/** Called with the bytes of each read. It may pause, or end the work by throwing. */
type Pace = (bytes: number) => Promise<void>;

/** Finds the newest damaged file. Files are freed from the oldest on, so its repair includes all older ones. */
export async function findDamagedFile(
  fs: FileSystem,
  files: Pick<FileSet, "file" | "kept">,
  pace: Pace,
): Promise<JournalDamage | undefined> {
  for (const file of files.kept().toReversed()) {
    const damage = await damageIn(fs, file, pace);
    // A file that was freed meanwhile may have been overwritten.
    if (damage !== undefined && files.file(file.sequence) === file) return damage;
  }
  return undefined;
}

/** Only the flushes that are complete at the call are read. `Journal.lostFile` reports a missing file. */
async function damageIn(
  fs: FileSystem,
  { sequence, endPosition }: JournalFile,
  pace: Pace,
): Promise<JournalDamage | undefined> {
  const file = journalPath(walName(sequence));
  const opened = await ifThere(fs.open(file, { mode: "read" }));
  if (opened === undefined) return undefined;
  const reader = new RecoveredFile(sequence, opened, endPosition);
  const damage = (why: string, position = reader.endPosition) => ({
    sequence,
    file,
    position,
    why,
  });
  let pacedBytes = 0;
  const paced = async <T>(read: Promise<T>): Promise<T> => {
    const result = await read;
    const bytes = reader.readBytes - pacedBytes;
    pacedBytes += bytes;
    if (bytes > 0) await pace(bytes);
    return result;
  };
  try {
    if (!(await paced(reader.readHead()))) return damage("the file header is corrupt", 0);
    let last: Parameters<RecoveredFile["nextFlush"]>[0];
    while (reader.endPosition < endPosition) {
      const found = await paced(reader.nextFlush(last));
      if ("why" in found) return damage(found.why);
      last = found.header;
      reader.endPosition += flushBytes(found.header.frameBytes);
    }
    return undefined;
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    return damage("the disk reports EIO");
  } finally {
    await opened.close();
  }
}
