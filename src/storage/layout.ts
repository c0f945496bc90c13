import type { Offset } from "../base/units.ts";

/**
 * Names of files and directories in a data directory:
 *
 *     node.json                  which node this is
 *     LOCK                       which process uses the directory
 *     LOCK.held                  empty; the system has locked it for that process
 *     unsynced.json              there while the journal is written without syncing
 *     journal/                   the node's write-ahead log
 *     topics/17/                 the log of topic 17
 *       00000000000000000000.log   store of the segment that begins at offset 0
 *       00000000000000000000.idx   its index
 *       00000000000000000000-0.keys  which of 32,768 records have which keys; higher levels cover more
 *       00000000000000000000-0.ids   the same for the hashes of record IDs
 *       00000000000000000000.2.log a later generation of the same segment: see `storeName`
 *       00000000000000000000.log.quarantined-5-8  empty; see `quarantine.ts`
 *       checkpoint                 what of the topic is synced
 *       checkpoint.pending         the same for a copy that is not yet adopted
 *       copied.json                the index of the last snapshot that was installed
 *       differences.json           the replicas from which this one is known to differ
 *       erased.json                how far deleted keys are erased, in case the checkpoint is lost
 *       compaction.tmp             keys that compaction spills; unlinked as soon as it is open
 *       overwriting                the frames that are being written over others: see `redo-file.ts`
 *       restoring                  a second copy of the checkpoint while the topic is restored from an archive
 *       split                      empty; the records must not be used without the checkpoint, which says which are foreign
 *       transactions               empty; the records must not be used without the checkpoint, which has their outcomes
 *     topics/17.deleted/         a topic on its way out
 *     topics/17.kept/            what was there before topic 17 was made; nothing uses it
 *     topics/17.seed-8/          links to the files of topic 17 at its split into 8 partitions: see `seed.ts`
 *     topics/17.seed-8.by-52/    the same while replica 52 has not finished it
 *     topics/17.diverged-52/     replica 52 of topic 17, with records that the other replicas have lost
 *       diverged.json              which ones; it is written before the directory is renamed
 *       checkpoint.final           the state after all its records, if transactions have used it
 */
export const NODE_FILE_NAME = "node.json";
export const LOCK_NAME = "LOCK";
export const HELD_NAME = "LOCK.held";
export const UNSYNCED_NAME = "unsynced.json";
export const JOURNAL_DIR = "journal";
export const TOPICS_DIR = "topics";
export const CHECKPOINT_NAME = "checkpoint";
export const CHECKPOINT_PENDING_NAME = "checkpoint.pending";
export const RESTORING_NAME = "restoring";
export const CHECKPOINT_FINAL_NAME = "checkpoint.final";
export const TRANSACTIONS_NAME = "transactions";
export const SPLIT_NAME = "split";
export const DIVERGED_NAME = "diverged.json";
export const DIFFERENCES_NAME = "differences.json";
export const COPIED_NAME = "copied.json";
export const ERASED_NAME = "erased.json";
export const REDO_NAME = "overwriting";
export const SPILL_NAME = "compaction.tmp";

const DELETED_SUFFIX = ".deleted";
/** Digits of a base offset: enough for 2^64-1, as `%020d`. */
const BASE_DIGITS = 20;

/**
 * @param generation 0 for the format of proglog-rs, with one frame for each offset. Other segments are sparse. One that
 *   begins with a batch frame has generation 1, and each rewrite increases it
 */
export function storeName(base: Offset, generation = 0): string {
  return `${segmentName(base, generation)}.log`;
}

export function indexName(base: Offset, generation = 0): string {
  return `${segmentName(base, generation)}.idx`;
}

/** One of a segment's two files, as its name says. */
export interface SegmentFileName {
  readonly kind: "store" | "index";
  readonly generation: number;
  /** Not yet known to be an offset: may be above 2^53-1, and then rounded. */
  readonly base: number;
}

export function parseSegmentFileName(name: string): SegmentFileName | undefined {
  const found = /^(\d{20})(?:\.([1-9]\d{0,8}))?\.(log|idx)$/.exec(name);
  if (found === null) return undefined;
  const [, base, generation = "0", suffix] = found;
  const kind = suffix === "log" ? "store" : "index";
  return { kind, base: Number(base), generation: Number(generation) };
}

/** What an index lists: the keys of records, or their IDs. */
export type IndexKind = "keys" | "ids";

/**
 * Name of the key file that begins at `first`. The level says how many records it covers.
 * @param count set for a file that covers only so many of them
 */
export function keyFileName(
  first: number,
  level: number,
  kind: IndexKind = "keys",
  count?: number,
): string {
  const size = count === undefined ? level : `${level}.part-${count}`;
  return `${`${first}`.padStart(BASE_DIGITS, "0")}-${size}.${kind}`;
}

export function parseKeyFileName(
  name: string,
): { readonly first: number; readonly level: number; readonly count?: number } | undefined {
  const found = /^(\d{20})-(\d)(?:\.part-([1-9]\d{0,9}))?\.(?:keys|ids)$/.exec(name);
  if (found === null) return undefined;
  const [first, level] = [Number(found[1]), Number(found[2])];
  return found[3] === undefined ? { first, level } : { first, level, count: Number(found[3]) };
}

/** Also true for unfinished key files, and for the further indexes of 0.21.0. */
export function isOfKeyIndex(name: string, kind: IndexKind): boolean {
  return /^\d{20}-\d(?:\.[a-z\d-]+)?\.(keys|ids)(?:\.tmp)?$/.exec(name)?.[1] === kind;
}

export function topicDir(partitionId: number): string {
  return `${TOPICS_DIR}/${partitionId}`;
}

/** Where a topic's directory is renamed to before it is deleted. */
export function deletedTopicDir(partitionId: number): string {
  return `${topicDir(partitionId)}${DELETED_SUFFIX}`;
}

/** Where a directory is renamed to that is in the way of a new topic. */
export function keptTopicDir(partitionId: number): string {
  return `${topicDir(partitionId)}.kept`;
}

/** Where the directory of a replica is kept that has records which the other replicas have lost. */
export function divergedTopicDir(partitionId: number, replicaId: number): string {
  return `${topicDir(partitionId)}.diverged-${replicaId}`;
}

export function parseDivergedDirName(
  name: string,
): { readonly partitionId: number; readonly replicaId: number } | undefined {
  const found = /^(\d+)\.diverged-(\d+)$/.exec(name);
  return found === null
    ? undefined
    : { partitionId: Number(found[1]), replicaId: Number(found[2]) };
}

/** Identifies the directory from which the children of a split partition are made. */
export interface SeedName {
  /** Of the parent. */
  readonly partitionId: number;
  /** The topic's number of partitions after the split. */
  readonly count: number;
  /** The replica that has yet to finish it. Absent when it is complete. */
  readonly replicaId?: number | undefined;
}

export function seedDir({ partitionId, count, replicaId }: SeedName): string {
  const complete = `${topicDir(partitionId)}.seed-${count}`;
  return replicaId === undefined ? complete : `${complete}.by-${replicaId}`;
}

export function parseSeedDirName(name: string): SeedName | undefined {
  const [, partitionId, count, replicaId] = /^(\d+)\.seed-(\d+)(?:\.by-(\d+))?$/.exec(name) ?? [];
  if (partitionId === undefined) return undefined;
  const complete = { partitionId: Number(partitionId), count: Number(count) };
  return replicaId === undefined ? complete : { ...complete, replicaId: Number(replicaId) };
}

/** What a name in `topics/` stands for. */
export interface TopicDirName {
  readonly partitionId: number;
  readonly isDeleted: boolean;
}

export function parseTopicDirName(name: string): TopicDirName | undefined {
  const found = /^(0|[1-9]\d*)(\.deleted)?$/.exec(name);
  if (found === null) return undefined;
  const partitionId = Number(found[1]);
  if (!Number.isSafeInteger(partitionId)) return undefined;
  return { partitionId, isDeleted: found[2] !== undefined };
}

/** Joins a directory and a name; the root is "". */
export function joinPath(dir: string, name: string): string {
  return dir === "" ? name : `${dir}/${name}`;
}

/** The directory that `path` is in; "" for the root and what is in it. */
export function parentOf(path: string): string {
  const end = path.lastIndexOf("/");
  return end < 0 ? "" : path.slice(0, end);
}

function segmentName(base: Offset, generation: number): string {
  const name = `${base}`.padStart(BASE_DIGITS, "0");
  return generation === 0 ? name : `${name}.${generation}`;
}
