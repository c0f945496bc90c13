import { realpath, stat } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { MalformedBytesError } from "../../base/bytes.ts";
import { ifThere, ProglogError } from "../../base/errors.ts";
import { CATALOGUE_PARTITION_ID, CatalogueState } from "../../metadata/catalogue-state.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { diskFileSystem } from "../../platform/disk-file-system.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { isAlive, processIdentity } from "../../platform/process.ts";
import { readCheckpoint } from "../../storage/checkpoint.ts";
import { type DirectoryLock, holderOf, lockDirectory } from "../../storage/directory-lock.ts";
import {
  JOURNAL_DIR,
  joinPath,
  NODE_FILE_NAME,
  parseSegmentFileName,
  parseTopicDirName,
  TOPICS_DIR,
  topicDir,
} from "../../storage/layout.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import type { ArgumentSpec } from "../command.ts";
import type { CommandContext } from "../context.ts";

export const DIR_ARGUMENT: ArgumentSpec = {
  name: "DIR",
  help: "A server's data directory, or a directory that contains a single log in the proglog-rs format.",
};

export interface DataDirectory {
  readonly fs: FileSystem;
  /** As the user wrote it. */
  readonly name: string;
  /** "data": a server's; "raw": one log in the format of proglog-rs, by whatever program. */
  readonly kind: "data" | "raw";
}

/** @throws DATA_DIR_INVALID when it is neither */
export async function openDirectory(name: string): Promise<DataDirectory> {
  const found = await ifThere(stat(name));
  if (found?.isDirectory() !== true) throw invalid(name, "no such directory");
  const fs = diskFileSystem(resolve(name));
  const names = await fs.list("");
  const isData = [NODE_FILE_NAME, JOURNAL_DIR, TOPICS_DIR].some((known) => names.includes(known));
  if (isData) return { fs, name, kind: "data" };
  const isRaw = names.some((file) => parseSegmentFileName(file) !== undefined);
  if (isRaw) return { fs, name, kind: "raw" };
  throw invalid(name, "the directory contains neither server data nor log segments");
}

/** Takes the directory for this process. @throws DATA_DIR_LOCKED naming who has it */
export function takeDirectory({ fs }: DataDirectory): Promise<DirectoryLock> {
  return lockDirectory(fs, processIdentity(), isAlive);
}

/** Whether a server uses the directory, or the one that the topic's directory is in. */
export async function isInUse(directory: DataDirectory): Promise<boolean> {
  const data = directory.kind === "data" ? directory : await dataDirectoryOf(directory);
  return data !== undefined && (await holderOf(data.fs, isAlive)) !== undefined;
}

/** Warns when a process uses the directory, since what it writes meanwhile may look torn. */
export async function warnOfHolder(context: CommandContext, { fs }: DataDirectory): Promise<void> {
  const holder = await holderOf(fs, isAlive);
  if (holder === undefined) return;
  const who = holder.pid === undefined ? "another process" : `process ${holder.pid}`;
  context.say(
    `Warning: ${who} is using the directory, so writes in progress may appear incomplete`,
  );
}

/** The server's directory that a topic's directory is in; undefined for any other log. */
export async function dataDirectoryOf({ name }: DataDirectory): Promise<DataDirectory | undefined> {
  const parent = dirname(await realpath(name));
  if (basename(parent) !== TOPICS_DIR) return undefined;
  const root = dirname(parent);
  const fs = diskFileSystem(root);
  return (await fs.exists(NODE_FILE_NAME)) ? { fs, name: root, kind: "data" } : undefined;
}

/** Bytes of all stores in the directory. Files that are removed meanwhile are left out. */
export async function storeBytes(directory: DataDirectory): Promise<number> {
  const { fs, kind } = directory;
  const dirs = kind === "raw" ? [""] : (await topicIds(directory)).map(topicDir);
  let sum = 0;
  for (const dir of dirs) {
    const names = await fs.list(dir).catch(() => []);
    for (const name of names.filter((one) => parseSegmentFileName(one)?.kind === "store")) {
      const file = await fs.open(joinPath(dir, name), { mode: "read" }).catch(() => undefined);
      sum += (await file?.size()) ?? 0;
      await file?.close();
    }
  }
  return sum;
}

/** Ids of the topics that have a directory, ascending. */
export async function topicIds({ fs }: DataDirectory): Promise<readonly number[]> {
  if (!(await fs.exists(TOPICS_DIR))) return [];
  const names = await fs.list(TOPICS_DIR);
  return names
    .map(parseTopicDirName)
    .flatMap((parsed) => (parsed === undefined || parsed.isDeleted ? [] : [parsed.partitionId]))
    .sort((left, right) => left - right);
}

function invalid(name: string, state: string): ProglogError {
  return new ProglogError("DATA_DIR_INVALID", `Cannot read "${name}": ${state}`);
}

/** The catalogue's entries at its checkpoint, by ID. Empty if the checkpoint is missing or damaged. */
export async function readEntries(fs: FileSystem): Promise<Map<number, CatalogueEntry>> {
  const checkpoint = await readCheckpoint(fs, topicDir(CATALOGUE_PARTITION_ID));
  if (checkpoint === undefined || checkpoint === "damaged") return new Map();
  const topics = CatalogueState.decode(checkpoint.state).entries();
  return new Map(topics.map((entry) => [entry.id, entry]));
}

/** The state in a topic's checkpoint; undefined if this version cannot read it. */
export function readState(bytes: Uint8Array): PartitionState | undefined {
  try {
    return PartitionState.decode(bytes);
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return undefined;
  }
}
