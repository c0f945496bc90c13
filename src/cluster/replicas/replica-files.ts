import { allOf } from "../../base/all-of.ts";
import { bytesEqual, MalformedBytesError, NewerFormatError } from "../../base/bytes.ts";
import type { Logger } from "../../base/environment.ts";
import { hasReason, isFatal, madeByNewer, ProglogError, platformCode } from "../../base/errors.ts";
import type { Journal } from "../../journal/journal.ts";
import { CATALOGUE_PARTITION_ID, type CatalogueState } from "../../metadata/catalogue-state.ts";
import { placeOn } from "../../metadata/members.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { type ConfState, confOf, decodeConfState, encodeConfState } from "../../raft/core.ts";
import type { ReplicaStart } from "../../raft/replica.ts";
import {
  adoptPendingCheckpoint,
  type Checkpoint,
  type CopiedExtent,
  dropPendingCheckpoint,
  encodeCheckpoint,
  isAdopted,
  isUnfinishedCopy,
  keepCopied,
  readCheckpoint,
  writeCheckpoint,
  writeFirstCheckpoint,
} from "../../storage/checkpoint.ts";
import { Dirty } from "../../storage/dirty.ts";
import { diskFailed, isUnreadable, namingPlatformErrors } from "../../storage/errors.ts";
import {
  CHECKPOINT_NAME,
  CHECKPOINT_PENDING_NAME,
  deletedTopicDir,
  JOURNAL_DIR,
  joinPath,
  parseTopicDirName,
  RESTORING_NAME,
  TOPICS_DIR,
  type TopicDirName,
  topicDir,
} from "../../storage/layout.ts";
import type { NodeContext } from "../context.ts";

/** Every partition begins at a virtual entry, so that every replica begins at a checkpoint. */
export const FIRST_INDEX = 1;
export const FIRST_TERM = 1;

interface Disk {
  readonly fs: FileSystem;
  readonly journal: Journal;
}

export type Place = Pick<ReplicaStart, "partitionId" | "replicaId">;

/** Where a replica begins. */
export type ReplicaBeginning = Pick<ReplicaStart, "appliedIndex" | "appliedTerm" | "conf">;

/** The beginning of a replica that is created with its partition: the virtual entry, with all first members. */
export function fromTheStart(
  voters: readonly number[],
  learners: readonly number[],
): ReplicaBeginning {
  return { appliedIndex: FIRST_INDEX, appliedTerm: FIRST_TERM, conf: confOf(voters, learners) };
}

/** The beginning of a replica that is added later: a leader's snapshot brings its state and the members. */
export const KNOWS_NOTHING: ReplicaBeginning = {
  appliedIndex: 0,
  appliedTerm: 0,
  conf: confOf([]),
};

/**
 * Makes a replica: its directory with a first checkpoint, then its place in the journal, which is durable on return. In
 * this order, so that only a power cut leaves one that the journal knows without a checkpoint.
 *
 * @param state of the machine before its first entry
 * @param inherited the records that the directory has from a split
 * @param isDirectorySynced false when the directory may get lost in a power cut, since its content is known without it. The
 *   journal keeps all of the replica until the next checkpoint, before which `Log.sync` syncs the directory's name. So a
 *   new replica needs no sync of its own
 * @throws DISK_FULL: it may be tried again; DISK_FAILED
 */
export async function addReplica(
  { fs, journal }: Disk,
  { partitionId, replicaId }: Place,
  { appliedIndex, appliedTerm, conf }: ReplicaBeginning,
  state: Uint8Array,
  isDirectorySynced: boolean,
  inherited?: Pick<Checkpoint, "startOffset" | "nextOffset" | "extent">,
): Promise<void> {
  const dir = topicDir(partitionId);
  await namingPlatformErrors(`create the directory "${dir}"`, () => fs.makeDir(dir));
  const checkpoint: Checkpoint = {
    partitionId,
    replicaId,
    appliedIndex,
    appliedTerm,
    confState: encodeConfState(conf),
    startOffset: 0,
    nextOffset: 0,
    extent: { segments: [] },
    ...inherited,
    state,
  };
  if (isDirectorySynced) {
    await allOf(writeCheckpoint(fs, dir, checkpoint), syncDirectory(fs, TOPICS_DIR));
  } else {
    await writeFirstCheckpoint(fs, dir, checkpoint);
  }
  await journal.addReplica({
    replicaId,
    partitionId,
    term: appliedTerm,
    vote: 0,
    commit: appliedIndex,
    snapshotIndex: appliedIndex,
    snapshotTerm: appliedTerm,
  });
}

/**
 * Reads a replica's checkpoint, or the second one if that is lost, and sees to it that it is durable when the journal does
 * not count on it yet: a process that was killed may have got no further than renaming it,
 * and the journal must not let entries go for what a power cut could still take back.
 */
export async function loadCheckpoint(
  { fs, journal }: Disk,
  { partitionId, replicaId }: Place,
): Promise<Checkpoint | undefined | "damaged"> {
  const dir = topicDir(partitionId);
  const first = await readCheckpoint(fs, dir);
  const checkpoint =
    typeof first === "object" ? first : ((await readCheckpoint(fs, dir, RESTORING_NAME)) ?? first);
  if (typeof checkpoint !== "object") return checkpoint;
  if (checkpoint.appliedIndex >= journal.firstIndex(replicaId)) {
    await syncDirectory(fs, dir);
  }
  return checkpoint;
}

/**
 * Before a replica is opened at `checkpoint`: durably empties a second checkpoint that differs from it. A crash between the
 * two writes leaves the second one ahead, and opening cuts off the files that it describes. The empty file still shows
 * that the records are not the whole topic, and needs no disk space.
 *
 * @returns true if there is such a file
 */
export async function settleSecond(fs: FileSystem, checkpoint: Checkpoint): Promise<boolean> {
  const dir = topicDir(checkpoint.partitionId);
  const path = joinPath(dir, RESTORING_NAME);
  const second = await readCheckpoint(fs, dir, RESTORING_NAME).catch((error: unknown) => {
    if (!isUnreadable(error)) throw error;
    return "damaged" as const;
  });
  if (second === undefined) return false;
  // An empty one too: the previous start may have been killed before its sync.
  if (second === "damaged" || !bytesEqual(encodeCheckpoint(second), encodeCheckpoint(checkpoint))) {
    await namingPlatformErrors(`empty "${path}"`, async () => {
      const file = await fs.open(path, { mode: "write" });
      try {
        await file.truncate(0);
        await file.sync();
      } finally {
        await file.close();
      }
    });
  }
  await syncDirectory(fs, dir);
  return true;
}

/**
 * Before a replica is opened: notes that its entries up to `index` were committed, as its files prove. A crash can lose the
 * commit index, and a leader that has lost those entries would then replace them unnoticed (ADR 66).
 */
export async function restoreCommit(
  journal: Journal,
  replicaId: number,
  index: number,
): Promise<void> {
  const { commit = index } = journal.replica(replicaId) ?? {};
  if (index <= commit) return;
  await journal.setCommit(replicaId, index).catch((error) => {
    if (!hasReason(error, "DISK_FULL")) throw error;
  });
}

/**
 * Before a replica is opened: a snapshot whose mark the journal has becomes its checkpoint. Of any other one that was
 * on its way only the records are of use.
 *
 * @returns what is there of them
 */
export async function settlePending(
  { fs, journal }: Disk,
  { partitionId, replicaId }: Place,
): Promise<CopiedExtent | undefined> {
  const dir = topicDir(partitionId);
  const pending = await readCheckpoint(fs, dir, CHECKPOINT_PENDING_NAME);
  if (pending === undefined) return undefined;
  if (isAdopted(pending, journal.replica(replicaId))) {
    await adoptPendingCheckpoint(fs, dir);
    return undefined;
  }
  if (pending === "damaged" || (pending.replicaId !== replicaId && !isUnfinishedCopy(pending))) {
    await dropPendingCheckpoint(fs, dir);
    return undefined;
  }
  const copied = { partitionId, snapshotIndex: pending.appliedIndex, extent: pending.extent };
  if (!isUnfinishedCopy(pending)) await keepCopied(fs, dir, copied);
  return copied;
}

/**
 * Removes a replica that is closed, or finishes doing so: its place in the journal, then its directory.
 * The directory is renamed first, so that a half deleted one is never taken for a whole one.
 */
export async function removeReplica(
  { fs, journal }: Disk,
  { partitionId, replicaId }: Place,
): Promise<void> {
  if (journal.replica(replicaId) !== undefined) await journal.removeReplica(replicaId);
  await removeDirectory(fs, partitionId);
}

/** Removes a topic's directory, of which the journal knows nothing. */
export async function removeDirectory(fs: FileSystem, partitionId: number): Promise<void> {
  const dir = topicDir(partitionId);
  const deleted = deletedTopicDir(partitionId);
  await namingPlatformErrors(`delete the directory "${dir}"`, async () => {
    if (await isRenamed(fs, dir, deleted)) return;
    // What is left of a removal before this one may be in the way.
    await fs.removeDir(deleted);
    await fs.rename(dir, deleted);
  });
  // Also when it had been renamed before: that may not have been durable.
  await syncDirectory(fs, TOPICS_DIR);
  await deleteDirectory(fs, deletedTopicDir(partitionId));
}

/** @returns false when it could not be renamed now */
async function isRenamed(fs: FileSystem, dir: string, deleted: string): Promise<boolean> {
  try {
    await fs.rename(dir, deleted);
    return true;
  } catch (error) {
    const code = platformCode(error);
    // A directory that came with an image's layer, or is a mount, has to stay where it is.
    if (code === "EXDEV") await deleteInPlace(fs, dir);
    return code === "EXDEV" || code === "ENOENT";
  }
}

/** The checkpoint last: while it is there, the remains are known to be of this replica when the topic's next one is made here. */
async function deleteInPlace(fs: FileSystem, dir: string): Promise<void> {
  for (const name of await fs.list(dir)) {
    if (name !== CHECKPOINT_NAME) await fs.remove(joinPath(dir, name));
  }
  await fs.syncDir(dir);
  await fs.removeDir(dir);
}

async function deleteDirectory(fs: FileSystem, dir: string): Promise<void> {
  await namingPlatformErrors(`delete the directory "${dir}"`, () => fs.removeDir(dir));
  await syncDirectory(fs, TOPICS_DIR);
}

/** The directory of all topics, by file system: many change it at a time, and one sync serves them. */
const topicsDirs = new WeakMap<FileSystem, Dirty>();

function syncTopicsDir(fs: FileSystem): Promise<void> {
  const names = topicsDirs.get(fs) ?? new Dirty();
  topicsDirs.set(fs, names);
  names.mark();
  return names.clean(() => fs.syncDir(TOPICS_DIR));
}

/** The error of a failed sync of a directory, by file system. It ends the process, and until then every other sync fails, too. */
const failedSyncs = new WeakMap<FileSystem, unknown>();

/**
 * Makes what changed in a directory durable.
 * @throws DISK_FAILED for every error, also one about space: what a failed sync has lost a second one does not bring back
 */
export async function syncDirectory(fs: FileSystem, dir: string): Promise<void> {
  try {
    await (dir === TOPICS_DIR ? syncTopicsDir(fs) : fs.syncDir(dir));
    // One that failed meanwhile may have lost what this one was for.
    if (failedSyncs.has(fs)) throw failedSyncs.get(fs);
  } catch (cause) {
    // Else no sync was tried, as when the directory could not be opened.
    if (isFatal(cause)) failedSyncs.set(fs, cause);
    throw platformCode(cause) === undefined
      ? cause
      : diskFailed(`sync the directory "${dir}"`, cause);
  }
}

/** The membership in a checkpoint. @throws as {@link readSaved} */
export function confIn(bytes: Uint8Array): ConfState {
  return readSaved("a checkpoint", () => decodeConfState(bytes));
}

/**
 * Reads a part of a checkpoint. Its checksum was right, so what cannot be read is of another program.
 * @throws DATA_DIR_INVALID
 */
export function readSaved<T>(what: string, read: () => T, metadata = {}): T {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof MalformedBytesError)) throw cause;
    if (cause instanceof NewerFormatError) throw madeByNewer(what, { metadata, cause });
    const message = `Cannot read ${what}: ${cause.message}. The data is not in a format that proglog writes`;
    throw new ProglogError("DATA_DIR_INVALID", message, { metadata, cause });
  }
}

/** Raft id of this node's replica of the catalogue; undefined when the journal knows of none. */
export function catalogueReplica(journal: Journal): number | undefined {
  return journal.replicas().find(({ partitionId }) => partitionId === CATALOGUE_PARTITION_ID)
    ?.replicaId;
}

/**
 * To be called when the journal knows no replica of the catalogue: makes sure that this is so because there
 * never was one.
 *
 * @throws JOURNAL_CORRUPT when there was, so that the journal must have been lost: a replica that has forgotten
 *   what it promised must not come back under its old id
 */
export async function refuseLostJournal(
  { fs, journal }: Disk,
  { nodeId, clusterId }: { readonly nodeId: string; readonly clusterId: string },
): Promise<void> {
  const catalogue = await readCheckpoint(fs, topicDir(CATALOGUE_PARTITION_ID));
  const hasTopics = (await topicDirs(fs)).some((dir) => dir.partitionId !== CATALOGUE_PARTITION_ID);
  const isUsed = typeof catalogue === "object" && catalogue.appliedIndex > FIRST_INDEX;
  if (!hasTopics && !isUsed && journal.replicas().length === 0 && clusterId === "") return;
  throw new ProglogError(
    "JOURNAL_CORRUPT",
    `Cannot start: this is server ${nodeId}${clusterId === "" ? "" : ` of cluster ${clusterId}`}, but its journal is missing. ` +
      "The journal held the most recently acknowledged records, so restore it together with the topics. Other servers have all the data if " +
      "proglog cluster status shows that every topic has a leader. In that case, move this directory aside, " +
      "start with an empty data directory and --join as a new server, then remove the old server",
    { metadata: { file: JOURNAL_DIR, position: "0" } },
  );
}

export async function makeTopicsDir(fs: FileSystem): Promise<void> {
  await namingPlatformErrors(`create the directory "${TOPICS_DIR}"`, () => fs.makeDir(TOPICS_DIR));
  await syncDirectory(fs, "");
}

/**
 * Compares the directories and the journal with a catalogue that is known to be up to date: removes replicas that it lists no more,
 * finishes deletions, keeps and reports what nobody knows.
 *
 * @throws JOURNAL_CORRUPT when the journal has a replica that the catalogue never made
 */
export async function inspectDirectories(
  { server, fs, journal, logger }: NodeContext,
  catalogue: CatalogueState,
  isHere: (partitionId: number) => boolean,
): Promise<void> {
  const listedId = (partitionId: number): number | undefined => {
    const partition = catalogue.partition(partitionId);
    return partition === undefined ? undefined : placeOn(partition, server.nodeId)?.replicaId;
  };
  for (const { replicaId, partitionId } of journal.replicas()) {
    if (partitionId === CATALOGUE_PARTITION_ID || listedId(partitionId) === replicaId) continue;
    // Those that are open are closed first: the reconciler does that.
    if (isHere(partitionId)) continue;
    if (replicaId >= catalogue.nextReplicaId || partitionId >= catalogue.nextTopicId) {
      throw new ProglogError(
        "JOURNAL_CORRUPT",
        `Cannot start: the journal contains replica ${replicaId} of topic ${partitionId}, which is not in the cluster metadata`,
        { metadata: { replicaId, topicId: partitionId } },
      );
    }
    // Its id was given, and is given to no other one: it is wanted no more.
    await orNextTime(logger, partitionId, () =>
      removeReplica({ fs, journal }, { partitionId, replicaId }),
    );
  }
  for (const { partitionId, isDeleted, name } of await topicDirs(fs)) {
    const dir = joinPath(TOPICS_DIR, name);
    if (isDeleted) await orNextTime(logger, partitionId, () => deleteDirectory(fs, dir));
    else if (partitionId === CATALOGUE_PARTITION_ID || isHere(partitionId)) continue;
    else if (listedId(partitionId) === undefined) {
      if (catalogue.wasGiven(partitionId)) {
        await orNextTime(logger, partitionId, () => removeDirectory(fs, partitionId));
      } else
        logger.warn(
          "Found a topic directory that is not in the cluster metadata; leaving it in place",
          { dir },
        );
    }
  }
}

/** An unneeded replica that cannot be deleted does not keep the server from starting: the next start tries again. */
async function orNextTime(
  logger: Logger,
  partitionId: number,
  remove: () => Promise<void>,
): Promise<void> {
  try {
    await remove();
  } catch (error) {
    if (isFatal(error)) throw error;
    logger.warn("Failed to delete the files of a removed replica", { topicId: partitionId }, error);
  }
}

async function topicDirs(fs: FileSystem): Promise<(TopicDirName & { readonly name: string })[]> {
  const names = (await fs.exists(TOPICS_DIR)) ? await fs.list(TOPICS_DIR) : [];
  return names.flatMap((name) => {
    const parsed = parseTopicDirName(name);
    return parsed === undefined ? [] : [{ ...parsed, name }];
  });
}
