import { SILENT_LOGGER } from "../../base/environment.ts";
import { hasReason, type ProglogError, platformCode } from "../../base/errors.ts";
import { type Offset, toOffset } from "../../base/units.ts";
import { FIRST_INDEX } from "../../cluster/replicas/replica-files.ts";
import { Recovery } from "../../journal/recovery.ts";
import type { JournalRecovery, ReplicaRecord } from "../../journal/types.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { NO_BLOCK_CACHE } from "../../storage/block-cache.ts";
import { type Checkpoint, readCheckpoint } from "../../storage/checkpoint.ts";
import { checkFrame } from "../../storage/frame.ts";
import {
  CHECKPOINT_NAME,
  CHECKPOINT_PENDING_NAME,
  JOURNAL_DIR,
  joinPath,
  parseKeyFileName,
  RESTORING_NAME,
  SPLIT_NAME,
  TRANSACTIONS_NAME,
  topicDir,
  UNSYNCED_NAME,
} from "../../storage/layout.ts";
import { Log } from "../../storage/log.ts";
import {
  extentEnd,
  extentFrom,
  type LogExtent,
  type LogRecovery,
} from "../../storage/log-types.ts";
import { readNodeFile } from "../../storage/node-file.ts";
import { showRedo } from "../../storage/recovery.ts";
import {
  type FrameCheck,
  HEADER_BYTES,
  type ScanResult,
  type ScanStop,
} from "../../storage/scan.ts";
import { Segment } from "../../storage/segment.ts";
import { listSegmentFiles } from "../../storage/segment-index.ts";
import { EMPTY, sizeOfExtent } from "../../storage/segment-size.ts";
import { DamagedRunError, ObsoleteRunError } from "../../storage/sorted-runs/run-format.ts";
import { SortedRun } from "../../storage/sorted-runs/sorted-run.ts";
import { labelOf } from "../../topics/keys/key-format.ts";
import { plural } from "../results.ts";
import { type DataDirectory, topicIds } from "./data-directory.ts";
import { type Finding, type Fix, STOPS, type VerifyCounts } from "./findings.ts";
import { verifySparse } from "./verify-sparse.ts";

interface VerifyLogOptions {
  readonly fs: FileSystem;
  readonly dir: string;
  /** Absent for raw logs: then only lengths and the index can be checked. */
  readonly check?: (data: Uint8Array, offset: Offset) => FrameCheck;
  /** The synced part of the log, according to its checkpoint; absent: all but the newest segment. */
  readonly extent?: LogExtent;
  /** Of raw logs: where the newest store is taken to end. What follows is a note. */
  readonly unvouchedFrom?: LogRecovery["unvouchedFrom"];
  readonly counts: VerifyCounts;
}

/** Reads every frame and every index entry of a log. Changes nothing. */
async function* verifyLog(options: VerifyLogOptions): AsyncGenerator<Finding> {
  const { fs, dir, extent } = options;
  const { stores, indexes, generations, hasRedo } = await listSegmentFiles(fs, dir);
  for (const base of indexes.filter((index) => !stores.includes(index))) {
    const { path } = new Segment({ fs, dir, isReadOnly: true }, base).index;
    yield { severity: "note", file: path, what: "the index has no segment file" };
  }
  for (const part of extent?.segments ?? []) {
    if (part.records === 0 || stores.includes(toOffset(part.base))) continue;
    const base = toOffset(part.base);
    const { path } = new Segment({ fs, dir, isReadOnly: true }, base, part.generation).store;
    const synced = sizeOfExtent(part);
    const place = { base, generation: part.generation ?? 0 };
    const fix = { kind: "rest", ...place, sound: { records: 0, bytes: 0 }, synced } as const;
    yield { severity: "damage", file: path, offset: base, what: "the file is missing", fix };
  }
  for (const [place, base] of stores.entries()) {
    // The files that the next start uses: compaction may have written others beside them.
    const part = extent?.segments.find((known) => known.base === base);
    const generation =
      part === undefined || part.records === 0 ? generations.get(base) : part.generation;
    const segment = new Segment({ fs, dir, isReadOnly: true }, base, generation);
    try {
      if (hasRedo) await showRedo(options, [segment]);
      const synced = extent && (part === undefined ? EMPTY : sizeOfExtent(part));
      yield* segment.generation > 0
        ? verifySparse(segment, { synced, nextBase: stores[place + 1] }, options.counts)
        : verifySegment(options, segment, stores[place + 1]);
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      yield { severity: "damage", file: segment.store.path, what: error.message };
    } finally {
      await segment.close();
    }
    options.counts.segments += 1;
  }
}

/** A record of a segment, by its number, and the byte at which it begins. */
interface Place {
  readonly record: number;
  readonly position: number;
}

/** Reads one segment, and goes on behind damage when the index or the frame says where. */
async function* verifySegment(
  { check, counts, extent, unvouchedFrom }: VerifyLogOptions,
  { store, index, base, generation }: Segment,
  nextBase: Offset | undefined,
): AsyncGenerator<Finding> {
  /** How many records it must have, since the next one begins after them; undefined for the newest. */
  const wanted = nextBase === undefined ? undefined : nextBase - base;
  const synced = extent?.segments.find((part) => part.base === base);
  const isWhole = extent === undefined && nextBase !== undefined;
  /** Bytes that must be there whole: what lies after them may be torn. */
  const syncedBytes = synced?.storeBytes ?? (isWhole ? Number.POSITIVE_INFINITY : 0);
  const fileBytes = await store.size();
  const unvouched = wanted === undefined ? unvouchedFrom : undefined;
  const size = unvouched?.position ?? fileBytes;
  let misfit: number | undefined;

  const finding = (severity: Finding["severity"], at: Place, what: string, fix?: Fix): Finding => {
    const place = { file: store.path, offset: base + at.record, position: at.position };
    return { severity, ...place, what, ...(fix === undefined ? {} : { fix }) };
  };
  const walk = async (from: Place): Promise<ScanResult> => {
    const scan = store.scan({
      size,
      base,
      from,
      ...(check === undefined ? {} : { check }),
      ...(wanted === undefined ? {} : { recordEnd: wanted }),
    });
    for (;;) {
      const step = await scan.next();
      if (step.done === true) return step.value;
      const { starts, record, end } = step.value;
      counts.records += starts.length;
      counts.bytes += end - (starts[0] ?? end);
      if (misfit === undefined && !(await index.matches(starts, record))) misfit = record;
    }
  };
  /** Where the next frame begins: as the index says, or, if only the content is bad, the frame. */
  const resume = async (at: Place, stopped: ScanStop): Promise<Place | undefined> => {
    const record = at.record + 1;
    const isLast = record === wanted;
    const byIndex = isLast ? undefined : await index.position(record);
    if (byIndex !== undefined && byIndex > at.position && byIndex <= size) {
      return { record, position: byIndex };
    }
    if (stopped === "check-failed" || stopped === "unsupported") {
      const frameBytes = await store.frameBytes(at.position, size);
      return frameBytes === undefined ? undefined : { record, position: at.position + frameBytes };
    }
    // The last one ends where the segment ends, as far as that is known.
    if (record === synced?.records) return { record, position: syncedBytes };
    return isLast ? { record, position: size } : undefined;
  };
  /** How to give up what follows, when a checkpoint says how much that is. */
  const restFrom = ({ record, position }: Place): Fix | undefined => {
    if (synced === undefined || synced.records <= record) return undefined;
    const sound = { records: record, bytes: position };
    const end = { records: synced.records, bytes: syncedBytes };
    return { kind: "rest", base, generation, sound, synced: end };
  };
  /** Behind the checkpoint it is a note: the next start writes the record anew. */
  const severityOf = (record: number): Finding["severity"] => {
    if (extent === undefined) return "damage";
    return record >= (synced?.records ?? extentEnd(extent) - base) ? "note" : "damage";
  };

  if (unvouched !== undefined) {
    const { offset, position } = unvouched;
    const count = Math.floor((fileBytes - position) / HEADER_BYTES);
    const what = `${plural(count, "empty record")} not listed in the index: probably zero padding at the end of the file`;
    yield { severity: "note", file: store.path, offset, position, what };
  }
  let at: Place = { record: 0, position: 0 };
  for (;;) {
    const { recordCount, validBytes, stopped } = await walk(at);
    at = { record: recordCount, position: validBytes };
    if (stopped === undefined) break;
    // Zeros behind a closed segment: proglog-rs extends its files so, and may leave them.
    if (recordCount === wanted && (await store.isZeroFrom(validBytes, size))) break;
    if (validBytes >= syncedBytes) {
      const what = `${plural(size - validBytes, "byte")} after the last complete record, which is normal after a crash`;
      const whole = { records: recordCount, bytes: validBytes };
      yield finding("note", at, what, { kind: "tail", base, generation, size: whole });
      break;
    }
    const canQuarantine = check !== undefined && stopped !== "unsupported";
    const next = await resume(at, stopped);
    if (next === undefined) {
      const what = `${STOPS[stopped]}, and the rest of this segment is unreadable`;
      yield finding("damage", at, what, canQuarantine ? restFrom(at) : undefined);
      return;
    }
    const place = { record: recordCount, start: validBytes, end: next.position, count: 1 };
    const fix = { kind: "frame", base, generation, ...place } as const;
    yield finding("damage", at, STOPS[stopped], canQuarantine ? fix : undefined);
    at = next;
  }
  if (wanted !== undefined && at.record < wanted) {
    const what = `records are missing: the next segment begins at offset ${base + wanted}`;
    yield finding(severityOf(at.record), at, what, restFrom(at));
  } else if (wanted === undefined && at.position < syncedBytes) {
    const what = `the file is shorter than the ${syncedBytes} bytes that were synced`;
    yield finding("damage", at, what, restFrom(at));
  }
  if (misfit !== undefined) {
    yield {
      severity: severityOf(misfit),
      file: index.path,
      offset: base + misfit,
      what: "the index does not match its segment; it can be rebuilt without data loss",
      fix: { kind: "index", base, generation, size: { records: at.record, bytes: at.position } },
    };
  }
}

const ANEW = "the server rebuilds it from the journal at the next start";

const OUTCOMES_LOST =
  "it held the outcomes of transactions, so the server does not rebuild it from the records: see docs/operations/corruption.md";

const SPLIT_LOST =
  "it said which records a split has left in this partition, so the server does not rebuild it from the records: see docs/operations/corruption.md";

interface JournalSummary extends JournalRecovery {
  /** Topics that the journal says are here. */
  readonly topicIds: readonly number[];
  /** `lastIndex` is that of the last entry; that of the checkpoint when there are none. */
  readonly replicas: readonly (ReplicaRecord & { readonly lastIndex: number })[];
}

/** Pause before damage is looked at again, which may be a write in progress. */
const LOOK_AGAIN_MS = 500;
const LOOKS_MAX = 4;

/**
 * As {@link verifyDirectory}, while a server uses the directory. Writes and removals in progress look like damage, so only
 * damage that is still there after several checks is reported. There are no notes, since a running server has already
 * repaired what a crash leaves.
 */
export async function* verifyLiveDirectory(
  directory: DataDirectory,
  counts: VerifyCounts,
): AsyncGenerator<Finding> {
  const look = async (seen: VerifyCounts, topics?: ReadonlySet<number>) => {
    const found: Finding[] = [];
    for await (const finding of verifyDirectory(directory, seen, topics)) {
      if (finding.severity === "damage") found.push(finding);
    }
    return found;
  };
  let suspected = await look(counts);
  for (let looks = 1; looks < LOOKS_MAX && suspected.length > 0; looks += 1) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_AGAIN_MS));
    const topics = new Set(suspected.flatMap(({ topicId }) => topicId ?? []));
    const again = await look({ segments: 0, records: 0, bytes: 0 }, topics);
    suspected = suspected.filter((one) => again.some((other) => isSame(one, other)));
  }
  yield* suspected;
}

function isSame(one: Finding, other: Finding): boolean {
  const keys = ["file", "position", "offset", "what"] as const;
  return keys.every((key) => one[key] === other[key]);
}

/** Reads everything in the directory. Changes nothing. @param topics only the records of these; undefined: of all */
export async function* verifyDirectory(
  directory: DataDirectory,
  counts: VerifyCounts,
  topics?: ReadonlySet<number>,
): AsyncGenerator<Finding> {
  if (directory.kind === "raw") {
    const { fs } = directory;
    const log = await Log.openReadOnly({ fs, dir: "" });
    const { unvouchedFrom } = log.recovery;
    await log.close();
    yield* verifyLog({ fs, dir: "", counts, unvouchedFrom });
    return;
  }
  yield* verifyNodeFile(directory);
  const present = await topicIds(directory);
  // Before the journal is read, since a running server writes to the journal first.
  const proven = await provenEntries(directory, present);
  const journal = yield* verifyJournal(directory, present);
  if (journal?.isAlwaysSynced === true) yield* judgeJournalEnd(proven, journal);
  for (const topicId of present.filter((id) => topics?.has(id) !== false)) {
    try {
      yield* verifyTopic(directory.fs, topicId, journal, counts);
    } catch (error) {
      // A running server removes old segments, and topics, at any time.
      if (platformCode(error) !== "ENOENT") throw error;
      const what = "a file or the directory disappeared while it was being read";
      yield { severity: "damage", file: topicDir(topicId), what, topicId };
    }
  }
  yield* compareTopics(present, journal);
}

/** Reads the journal; undefined when there is none. @throws JOURNAL_CORRUPT, DATA_DIR_INVALID */
export async function readJournal(directory: DataDirectory): Promise<JournalSummary | undefined> {
  if (!(await directory.fs.exists(JOURNAL_DIR))) return undefined;
  const recovery = new Recovery(directory.fs, SILENT_LOGGER, "read");
  await recovery.run();
  await recovery.closeAll();
  const records = recovery.replicas.all().map(({ record, entries }) => {
    return { ...record, lastIndex: entries.isEmpty ? record.snapshotIndex : entries.lastIndex };
  });
  return {
    ...recovery.info,
    topicIds: records.map(({ partitionId }) => partitionId),
    replicas: records,
  };
}

async function* verifyNodeFile({ fs }: DataDirectory): AsyncGenerator<Finding> {
  try {
    if ((await readNodeFile(fs)) !== undefined) return;
    yield { severity: "damage", file: "node.json", what: "the file is missing" };
  } catch (error) {
    if (!hasReason(error, "DATA_DIR_INVALID")) throw error;
    yield { severity: "damage", file: "node.json", what: error.message };
  }
}

async function* verifyJournal(
  directory: DataDirectory,
  present: readonly number[],
): AsyncGenerator<Finding, JournalSummary | undefined> {
  let journal: JournalSummary | undefined;
  try {
    journal = await readJournal(directory);
  } catch (error) {
    if (!hasReason(error, "JOURNAL_CORRUPT") && !hasReason(error, "DATA_DIR_INVALID")) throw error;
    yield journalDamage(error);
    return undefined;
  }
  // The same rule as at a start: only a node that has never held anything may have no journal.
  const isKnown = journal?.topicIds.includes(CATALOGUE_PARTITION_ID) === true;
  if (!isKnown && ((journal?.topicIds.length ?? 0) > 0 || (await isUsed(directory, present)))) {
    const state =
      journal === undefined
        ? "the journal directory is missing"
        : "the journal has no cluster metadata";
    const what = `${state}, but topics exist: the server cannot start without the journal that belongs to them`;
    yield { severity: "damage", file: JOURNAL_DIR, what };
  }
  if (journal?.isTorn === true) {
    yield {
      severity: "note",
      file: `${JOURNAL_DIR}/${journal.endFile}`,
      position: journal.endPosition,
      what: `an incomplete write that was never acknowledged, which is normal after a crash (${journal.endReason})`,
    };
  }
  return journal;
}

/** Replicas whose records prove which entries the journal must have; see `provenEntry`. */
async function provenEntries(
  { fs }: DataDirectory,
  present: readonly number[],
): Promise<readonly (Checkpoint & { readonly provenIndex: number })[]> {
  if (await fs.exists(UNSYNCED_NAME)) return [];
  const { provenEntry } = await import("../../cluster/replicas/open-partition.ts");
  const proven: (Checkpoint & { readonly provenIndex: number })[] = [];
  for (const topicId of present) {
    const dir = topicDir(topicId);
    const checkpoint = await readCheckpoint(fs, dir);
    if (typeof checkpoint !== "object") continue;
    if (await fs.exists(joinPath(dir, CHECKPOINT_PENDING_NAME))) continue;
    const provenIndex = await provenEntry(fs, checkpoint);
    if (provenIndex !== undefined) proven.push({ ...checkpoint, provenIndex });
  }
  return proven;
}

function* judgeJournalEnd(
  proven: Awaited<ReturnType<typeof provenEntries>>,
  { endFile, endPosition, replicas }: JournalSummary,
): Generator<Finding> {
  for (const { partitionId: topicId, replicaId, appliedIndex, provenIndex } of proven) {
    const lastIndex = replicas.find((replica) => replica.replicaId === replicaId)?.lastIndex;
    if (lastIndex === undefined || provenIndex <= Math.max(lastIndex, appliedIndex)) continue;
    const what = `the journal ends at entry ${lastIndex} of topic ${topicId}, but the topic has records up to entry ${provenIndex}: the end of the journal is corrupt or missing. To save the records, run "proglog log import DATA-DIR/${topicDir(topicId)} OTHER-TOPIC"`;
    const file = `${JOURNAL_DIR}/${endFile}`;
    yield { severity: "damage", file, position: endPosition, what, topicId };
  }
}

/** True when the directory has more than an interrupted first start leaves. */
async function isUsed({ fs }: DataDirectory, present: readonly number[]): Promise<boolean> {
  if (present.some((topicId) => topicId !== CATALOGUE_PARTITION_ID)) return true;
  const catalogue = await readCheckpoint(fs, topicDir(CATALOGUE_PARTITION_ID));
  return typeof catalogue === "object" && catalogue.appliedIndex > FIRST_INDEX;
}

function journalDamage(error: ProglogError): Finding {
  const position = Number(error.metadata["position"]);
  return {
    severity: "damage",
    file: error.metadata["file"] ?? JOURNAL_DIR,
    what: error.message,
    ...(Number.isSafeInteger(position) ? { position } : {}),
  };
}

async function* verifyTopic(
  fs: FileSystem,
  topicId: number,
  journal: JournalSummary | undefined,
  counts: VerifyCounts,
): AsyncGenerator<Finding> {
  const dir = topicDir(topicId);
  const first = await readCheckpoint(fs, dir);
  // A topic that is being restored has two checkpoints, and opens with either.
  const isFirst = first !== undefined && first !== "damaged";
  const checkpoint = isFirst ? first : ((await readCheckpoint(fs, dir, RESTORING_NAME)) ?? first);
  const isKnown = checkpoint !== undefined && checkpoint !== "damaged";
  const replica = journal?.replicas.find((record) => record.partitionId === topicId);
  // The creation of the topic was cut short: `compareTopics` reports the directory.
  const isUnused = journal !== undefined && journal.topicIds.length > 0 && replica === undefined;
  const hasSplit = await fs.exists(joinPath(dir, SPLIT_NAME));
  // The child of a split may have only some of its links then.
  if (isUnused && hasSplit) return;
  if (!isKnown) {
    const usesTransactions = await fs.exists(joinPath(dir, TRANSACTIONS_NAME));
    const what = `the checkpoint is ${checkpoint === undefined ? "missing" : "corrupt"}; ${usesTransactions ? OUTCOMES_LOST : withoutCheckpoint(topicId, replica, hasSplit)}`;
    const file = `${dir}/${CHECKPOINT_NAME}`;
    // A power cut can leave a new topic like this.
    const severity =
      topicId !== CATALOGUE_PARTITION_ID && isAllJournalled(replica) && !usesTransactions
        ? "note"
        : "damage";
    if (!isUnused) yield { severity, file, what, topicId };
  }
  const start = isKnown ? toOffset(checkpoint.startOffset) : toOffset(0);
  const extent = isKnown ? { extent: extentFrom(checkpoint.extent, start) } : {};
  for await (const finding of verifyLog({ fs, dir, check: checkFrame, counts, ...extent })) {
    yield { ...finding, topicId };
  }
  for await (const finding of verifyKeyFiles(fs, dir, topicId)) yield { ...finding, topicId };
}

function isAllJournalled(replica: ReplicaRecord | undefined): boolean {
  return replica !== undefined && replica.snapshotIndex <= FIRST_INDEX;
}

function withoutCheckpoint(
  topicId: number,
  replica: ReplicaRecord | undefined,
  hasSplit: boolean,
): string {
  if (isAllJournalled(replica)) return ANEW;
  if (hasSplit) return SPLIT_LOST;
  if (topicId === CATALOGUE_PARTITION_ID) {
    return "the server cannot start without it. Restore it from a backup, or import the topic directories into a new server";
  }
  return "at the next start, the server reads the records instead. It quarantines the topic if batches in the journal depend on the lost state (producers, consumer groups, fencing token, settings and trims)";
}

function* compareTopics(
  present: readonly number[],
  journal: JournalSummary | undefined,
): Generator<Finding> {
  // Without the catalogue the journal is of another directory or new, which `verifyJournal` reports.
  if (journal?.topicIds.includes(CATALOGUE_PARTITION_ID) !== true) return;
  for (const topicId of journal.topicIds.filter((id) => !present.includes(id))) {
    const isWhole = isAllJournalled(
      journal.replicas.find((record) => record.partitionId === topicId),
    );
    const what = isWhole ? ANEW : "the journal says that this server has a replica of the topic";
    const severity = isWhole && topicId !== CATALOGUE_PARTITION_ID ? "note" : "damage";
    const file = topicDir(topicId);
    yield { severity, file, what: `the directory is missing; ${what}`, topicId };
  }
  for (const topicId of present.filter((id) => !journal.topicIds.includes(id))) {
    const what = "the journal does not refer to this directory, so it is unused";
    yield { severity: "note", file: topicDir(topicId), what, topicId };
  }
}

/** Reads every key file of a topic. Damage is only worth a note: nothing is lost with them. */
export async function* verifyKeyFiles(
  fs: FileSystem,
  dir: string,
  topicId: number,
): AsyncGenerator<Finding> {
  const names = await fs.list(dir);
  for (const name of names) {
    if (parseKeyFileName(name) === undefined) continue;
    const path = joinPath(dir, name);
    const what = await faultOf(fs, path, topicId, names.includes(SPLIT_NAME));
    if (what === undefined) continue;
    yield {
      severity: "note",
      file: path,
      what: `a key file is corrupt: ${what}; it will be rebuilt when it is needed`,
    };
  }
}

async function faultOf(
  fs: FileSystem,
  path: string,
  topicId: number,
  hasSplit: boolean,
): Promise<string | undefined> {
  try {
    const file = await SortedRun.open(await fs.open(path, { mode: "read" }), NO_BLOCK_CACHE);
    try {
      // A partition may have the files of its ancestors.
      labelOf(file, topicId, hasSplit ? Number.POSITIVE_INFINITY : 0);
      await file.check();
    } finally {
      await file.close();
    }
  } catch (error) {
    if (error instanceof ObsoleteRunError) return undefined;
    if (error instanceof DamagedRunError) return error.message;
    // A running server merges and removes them at any time.
    if (platformCode(error) !== "ENOENT") throw error;
  }
  return undefined;
}
