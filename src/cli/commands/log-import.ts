import { realpath } from "node:fs/promises";
import { basename, join } from "node:path";
import { CommandError, EXIT } from "../../base/command-errors.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { printFirst } from "../../base/text.ts";
import { toOffset } from "../../base/units.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { type Checkpoint, readCheckpoint } from "../../storage/checkpoint.ts";
import type { DirectoryLock } from "../../storage/directory-lock.ts";
import { checkFrame, decodeRecord } from "../../storage/frame.ts";
import {
  CHECKPOINT_FINAL_NAME,
  parseDivergedDirName,
  parseSeedDirName,
  TOPICS_DIR,
} from "../../storage/layout.ts";
import { Log } from "../../storage/log.ts";
import type { LogRecord } from "../../storage/log-types.ts";
import { type FoundCopy, findAnyCopy } from "../../topics/delays/copies.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { isForeign } from "../../topics/state/splits.ts";
import { WriteError } from "../client/pipelined-writer.ts";
import { COUNT, type Command, type CommandInput, flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, InterruptedError, withFix } from "../errors.ts";
import { ErasedKeys, pendingErasureOf } from "../import/erased-keys.ts";
import { findAbsentHeirs } from "../import/foreign-records.ts";
import { decidedEndByJournal, decidedEndOf, describeUndecided } from "../import/outcomes.ts";
import type { ImportedRecord } from "../import/target.ts";
import { ImportTopic } from "../import/topic.ts";
import {
  type DataDirectory,
  dataDirectoryOf,
  openDirectory,
  readEntries,
  readState,
  takeDirectory,
  topicIds,
} from "../offline/data-directory.ts";
import { readJournal } from "../offline/verify-directory.ts";
import { plural, progressOf } from "../results.ts";
import { SERVER_FLAGS, type ServerConnection, withServer } from "../server-connection.ts";

/** Most streams or offsets that a message names. */
const NAMED_MAX = 10;

/** Frames that are read to find out which program has written the log. */
const PROBED_FRAMES = 100;

/** After this time a server has written acknowledged records to the files of the topic. */
const WRITTEN_MS = 250;

/** Most records that are tried one by one behind a damaged one, before the next segment is tried. */
const TRIED_MAX = 10_000;

const FINISH_SPLIT =
  "Start the server, so that it creates the new partitions, or use proglog backup --from-dir";

export const logImportCommand: Command = {
  words: ["log", "import"],
  summary: "Append the records in a log directory to a topic on a running server.",
  examples: {
    "proglog log import ./proglog-rs-data orders":
      "Import all records of a proglog-rs log, in order.",
    "proglog log import ./old-data/topics/ID orders --server other:8400":
      "Recover a topic, with keys and headers, from a server that has lost its journal or cluster metadata.",
  },
  arguments: [
    { name: "DIR", help: "Directory that contains the log's segment files, NNN.log and NNN.idx." },
    {
      name: "TOPIC",
      help: "Topic to append to, or one partition such as events~3. It must exist.",
    },
  ],
  flags: [
    flag("--offset N", "Import only the records from this offset of the log onward."),
    flag(
      "--raw",
      "Import each frame as a raw value, even if proglog wrote it. This includes aborted records, and erased ones that the files still have.",
    ),
    flag(
      "--skip-damaged",
      "Skip corrupt records and continue. The command reports the missing offsets and exits with code 1.",
    ),
    flag(
      "--include-undecided",
      "Also import the records for which the topic's checkpoint does not show whether their transactions were committed. Some of them may have been aborted.",
    ),
    ...SERVER_FLAGS,
  ],
  details: [
    "From a proglog topic directory, each record is imported with its key, value, headers and client time. Records that were removed, trimmed or aborted, the histories of deleted keys, and canceled delayed records are not imported. To find out which directory belongs to which topic, run `proglog log inspect DATA-DIR`; it shows topic names if the cluster metadata is intact.",
    "From a log in the proglog-rs format, each record becomes the value of a new record. Trailing empty records that are not in the index are ignored, because proglog-rs pads its files with zeros, which look like empty records.",
    "In a topic that is partitioned by key, each record goes to the partition of its key, and records without a key are spread over all partitions. If the topic is partitioned by client, name a partition. Each partition of a source topic has its own directory, so import them one after another.",
    "Unless you set --skip-damaged, the import stops at the first corrupt record, after appending the records before it.",
    "Imported records get new offsets and append times, but keys that expire keep their deadlines. Settings, consumer groups, producers, fencing tokens and the headers proglog-id and proglog-writer are not imported. To preserve all of these, use `proglog backup --from-dir` and `proglog restore` instead.",
    "HTTP streams keep their data, their closed state and their producers, but get new offsets. No other client may append to TOPIC while streams are being imported.",
    "You can import a corrupt topic while its server is running. If the server appends to the directory during the import, the command exits with code 1. To copy a topic that is in service, use `proglog consume` and `proglog produce`.",
  ],
  async run(input, context) {
    const name = input.argument("DIR");
    const offset = input.read("offset", COUNT) ?? 0;
    const directory = await openDirectory(name);
    if (directory.kind === "data") {
      const example =
        (await topicIds(directory)).find((id) => id !== CATALOGUE_PARTITION_ID) ?? "ID";
      throw new CommandError(
        `Cannot import ${name}: it is a server's data directory. Specify the directory of one topic, such as ${join(name, TOPICS_DIR, `${example}`)}. To keep offsets, consumer groups and settings, run proglog backup TARGET --from-dir ${name}`,
      );
    }
    const ownName = basename(await realpath(name));
    if (parseSeedDirName(ownName) !== undefined) {
      throw new CommandError(
        `Cannot import ${name}: it is a temporary copy for the split of a partition. ${FINISH_SPLIT}`,
      );
    }
    // No server writes to the directory of a diverged replica.
    const isKept = parseDivergedDirName(ownName) !== undefined;
    const data = isKept ? undefined : await dataDirectoryOf(directory);
    const lock = data === undefined ? undefined : await keepSource(data, context);
    let log: Log | undefined;
    try {
      const source = await openSource(directory.fs, input.has("raw"));
      log = source.log;
      if (offset > source.end) {
        throw new CommandError(
          `Cannot import from offset ${offset}: the next offset of ${name} is ${source.end}`,
          { exitCode: EXIT.notFound },
        );
      }
      if (source.kind === "records") {
        context.say(`${name} is a proglog topic: importing its records with keys and headers`);
        if (data !== undefined)
          source.decidedEnd = await decidedEndByJournal(data, directory, source);
      }
      if (data !== undefined && lock !== "taken") await warnOfCrash(data, directory, context);
      await withServer(input, context, (server) =>
        importTo(server, source, offset, input, context),
      );
      await warnOfPartitions(data, directory, source, context);
      if (lock === "taken") await refuseGrown(directory, source, input);
    } finally {
      await log?.close();
      if (lock !== "taken") await lock?.release();
    }
  },
};

/**
 * Locks the data directory of the log against a start of its server. A running server may be the one to import to: it does
 * not use the files of a damaged topic, which are imported into another one.
 *
 * @returns "taken" when a server runs; undefined when the disk is read-only
 */
async function keepSource(
  data: DataDirectory,
  context: CommandContext,
): Promise<DirectoryLock | "taken" | undefined> {
  try {
    return await takeDirectory(data);
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    if (!hasReason(error, "DATA_DIR_LOCKED")) return undefined;
    context.say(
      `Warning: a server is using ${data.name}, so records that it appends or trims during the import may be missing`,
    );
    return "taken";
  }
}

/** After a crash of its server the newest entries of a topic may only be in the journal. */
async function warnOfCrash(
  data: DataDirectory,
  { fs, name }: DataDirectory,
  context: CommandContext,
): Promise<void> {
  const checkpoint = await readCheckpoint(fs, "");
  if (typeof checkpoint !== "object") return;
  // Without a journal the topic's files are all there is.
  const journal = await readJournal(data).catch(() => undefined);
  const replica = journal?.replicas.find(({ replicaId }) => replicaId === checkpoint.replicaId);
  if (replica === undefined || replica.lastIndex <= checkpoint.appliedIndex) return;
  context.say(
    `Warning: the server of ${name} was not stopped cleanly, so the last records may be missing. If the server can still start, start and stop it before you import`,
  );
}

/**
 * Only the catalogue has the current count. A partition's own settings have the count at its creation or its last split.
 * @throws {CommandError} if foreign records were left out, and the data directory lacks their partitions
 */
async function warnOfPartitions(
  data: DataDirectory | undefined,
  { name }: DataDirectory,
  { state, foreignCount }: ImportSource,
  context: CommandContext,
): Promise<void> {
  // This command also recovers topics from servers whose catalogue is unreadable.
  const entries = data && (await readEntries(data.fs).catch(() => undefined));
  const entry = entries?.get(Number(basename(await realpath(name))));
  const listed = entry && partitionOf(entry)?.topic.partitionCount;
  const count = listed ?? state?.settings.partitions ?? 1;
  if (foreignCount > 0) {
    const foreign = `${plural(foreignCount, "record")} that a split has given to other partitions`;
    const isKnown = data && entries && entry && state?.lineage;
    const absent = isKnown && (await findAbsentHeirs(data, entries.values(), entry, state.lineage));
    if (absent)
      throw new CommandError(
        `Cannot import ${foreign}: ${data.name} has no copy of ${absent}. ${FINISH_SPLIT}`,
      );
    context.say(`Left out ${foreign}`);
  }
  if (count <= 1) return;
  context.say(
    `Warning: the source is one of the ${count} partitions of its topic. Import the directories of the others too`,
  );
}

/** Not all records were imported if a server has written more to the log since. @throws {CommandError} */
async function refuseGrown(
  { fs, name }: DataDirectory,
  { log }: ImportSource,
  input: CommandInput,
): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, WRITTEN_MS));
  const now = await openSource(fs, input.has("raw"));
  await now.log.close();
  if (now.log.nextOffset === log.nextOffset) return;
  throw new CommandError(
    `Cannot import the records from offset ${log.nextOffset} onward: a server is appending to ${name}. To copy a topic that is in service, use proglog consume and proglog produce`,
  );
}

/** A log whose records can be appended elsewhere. */
interface ImportSource {
  readonly log: Log;
  /** "values": each frame is a record's value. "records": a topic of this program, with keys and headers. */
  readonly kind: "values" | "records";
  /** First offset to take. */
  readonly start: number;
  /** Offset before which to stop. */
  readonly end: number;
  /** See {@link decidedEndOf}. */
  decidedEnd: number;
  /** Offset at which the log must begin at the latest; its files are missing when it begins later. */
  readonly syncedStart: number;
  /** Offset at which the log must end at least; it is damaged when it ends before. */
  readonly syncedEnd: number;
  /** The topic's state at its checkpoint; undefined when there is none that can be read. */
  readonly state: PartitionState | undefined;
  /** The number of copies of delayed records that {@link decode} has skipped, and whose originals were trimmed. */
  orphanCount: number;
  /** The number of records that {@link decode} has skipped although they are not erased: see `ErasedKeys.drops`. */
  droppedCount: number;
  /** The number of records that {@link decode} has skipped because they belong to other partitions. */
  foreignCount: number;
  /**
   * @returns undefined for a record that was removed, erased or aborted, or is foreign
   * @throws STORE_CORRUPT
   */
  decode(record: LogRecord): ImportedRecord | undefined;
}

/**
 * Opens the one log in a directory. One valid checksum proves that it is a topic of this
 * program, since the frames of proglog-rs have none.
 *
 * @param isRaw take frames as values whatever they are
 */
async function openSource(fs: FileSystem, isRaw: boolean): Promise<ImportSource> {
  const checkpoint = isRaw
    ? undefined
    : ((await readCheckpoint(fs, "", CHECKPOINT_FINAL_NAME)) ?? (await readCheckpoint(fs, "")));
  const isOwn = !isRaw && (checkpoint !== undefined || (await hasEnvelopes(fs)));
  return isOwn ? await openTopicLog(fs, checkpoint) : await openValues(fs);
}

async function openValues(fs: FileSystem): Promise<ImportSource> {
  const log = await Log.openReadOnly({ fs, dir: "" });
  return {
    log,
    kind: "values",
    start: log.firstOffset,
    end: log.recovery.unvouchedFrom?.offset ?? log.nextOffset,
    syncedStart: log.firstOffset,
    syncedEnd: 0,
    decidedEnd: Number.POSITIVE_INFINITY,
    state: undefined,
    orphanCount: 0,
    droppedCount: 0,
    foreignCount: 0,
    decode: ({ data }) => ({ value: data }),
  };
}

async function openTopicLog(
  fs: FileSystem,
  checkpoint: Checkpoint | undefined | "damaged",
): Promise<ImportSource> {
  const known = typeof checkpoint === "object" ? checkpoint : undefined;
  const state = known && readState(known.state);
  const decidedEnd = await decidedEndOf(fs, state);
  const log = await openPastDamage(fs, known?.nextOffset ?? 0);
  const found: FoundCopy = { originalOffset: 0, start: 0 };
  const start = Math.max(log.firstOffset, known?.startOffset ?? 0);
  const erased = await ErasedKeys.read(log, {
    ...(await pendingErasureOf(fs, state, known?.extent.compacted)),
    start,
    decidedEnd,
    state,
    isAborted: (offset) => state?.transactions.aborted.has(offset) === true,
    nextReadable: (from, end) => nextReadable(log, from, end),
  });
  return {
    log,
    kind: "records",
    start,
    end: log.nextOffset,
    syncedStart: known?.startOffset ?? log.firstOffset,
    syncedEnd: known?.nextOffset ?? 0,
    state,
    decidedEnd,
    orphanCount: 0,
    droppedCount: 0,
    foreignCount: 0,
    decode(this: ImportSource, { offset, data }) {
      if (state?.transactions.aborted.has(offset)) return undefined;
      const record = decodeRecord(data, offset);
      if (record.kind === "removed" || erased.erases(record.body, offset)) return undefined;
      if (state?.lineage && isForeign(state.lineage, record.body, 0, record.body.length, offset)) {
        this.foreignCount += 1;
        return undefined;
      }
      if (erased.drops(record.body, offset)) {
        this.droppedCount += 1;
        return undefined;
      }
      const { body, appendTimeUs } = record;
      if (!findAnyCopy(body, 0, body.length, found))
        return { body: erased.deadlines.translate(body, offset, appendTimeUs), appendTimeUs };
      // The target makes its own copies of delayed records.
      if (found.start < record.body.length && found.originalOffset < this.start)
        this.orphanCount += 1;
      return undefined;
    },
  };
}

/**
 * The newest segment of a log ends at its first damaged frame, as after an interrupted write. Frames that were synced are
 * not the end, though: those behind them can be imported. Each frame is verified when it is decoded.
 */
async function openPastDamage(fs: FileSystem, syncedEnd: number): Promise<Log> {
  const log = await Log.openReadOnly({ fs, dir: "", check: checkFrame });
  const damagedOffset = log.nextOffset;
  if (damagedOffset >= syncedEnd) return log;
  await log.close();
  const check: typeof checkFrame = (data, offset) =>
    offset >= damagedOffset && offset < syncedEnd ? "valid" : checkFrame(data, offset);
  return await Log.openReadOnly({ fs, dir: "", check, syncedEnd });
}

async function hasEnvelopes(fs: FileSystem): Promise<boolean> {
  const log = await Log.openReadOnly({ fs, dir: "" });
  try {
    if (log.firstOffset === log.nextOffset) return false;
    for await (const { offset, data } of log.scan(log.firstOffset)) {
      if (checkFrame(data, offset) !== "damaged") return true;
      if (offset - log.firstOffset >= toOffset(PROBED_FRAMES)) return false;
    }
  } catch (error) {
    // The import will find and report it.
    if (!hasReason(error, "STORE_CORRUPT")) throw error;
  } finally {
    await log.close();
  }
  return false;
}

async function importTo(
  server: ServerConnection,
  source: ImportSource,
  offset: number,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const start = Math.max(source.start, offset);
  const abandoned = new AbortController();
  const topic = await ImportTopic.open(server, input.argument("TOPIC"), abandoned.signal);
  const progress = progressOf("records appended");
  const endProgress = context.showProgress("none", () => {
    const records = topic.recordCount;
    return progress(records, records / Math.max(1, source.end - start));
  });
  try {
    await copy(source, start, topic, input, context);
  } catch (thrown) {
    throw thrown instanceof WriteError ? explain(thrown, topic) : thrown;
  } finally {
    endProgress();
    abandoned.abort();
  }
}

/** Appends what can be read, then says what could not. @throws {WriteError}, {@link CommandError} */
async function copy(
  source: ImportSource,
  start: number,
  topic: ImportTopic,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const { log } = source;
  const skipsDamaged = input.has("skip-damaged");
  const undecided = Math.max(start, source.decidedEnd);
  const end = input.has("include-undecided") ? source.end : Math.min(source.end, undecided);
  const missing: { readonly from: number; readonly to: number }[] = [];
  let fault: unknown;
  let at = start;
  while (at < end && fault === undefined && !context.interrupted.aborted) {
    try {
      for await (const frame of log.scan(toOffset(at))) {
        if (frame.offset >= end || context.interrupted.aborted) break;
        at = frame.offset;
        const record = source.decode(frame);
        if (record !== undefined) {
          const target = topic.targetOf(at, record);
          while (!target.add(at, record)) await target.send();
        }
        at = frame.offset + 1;
      }
      break;
    } catch (thrown) {
      if (thrown instanceof WriteError) throw thrown;
      if (skipsDamaged && hasReason(thrown, "STORE_CORRUPT")) {
        const next = await nextReadable(log, at + 1, end);
        const from = missing.at(-1)?.to === at - 1 ? (missing.pop()?.from ?? at) : at;
        missing.push({ from, to: next - 1 });
        at = next;
      } else fault = thrown;
    }
  }
  const isRead = fault === undefined && !context.interrupted.aborted;
  const expiredCount = await topic.finish(isRead ? Date.now() * 1_000 : undefined);
  context.say(
    `Imported ${plural(topic.recordCount - expiredCount, "record")} to ${topic.name}${placeOf(topic)}`,
  );
  if (expiredCount > 0)
    context.say(`Added ${plural(expiredCount, "record")} to delete expired streams`);
  if (source.droppedCount > 0)
    context.say(
      `Left out ${plural(source.droppedCount, "record")} of deleted keys and canceled jobs`,
    );
  if (topic.headers.notice !== undefined) context.say(topic.headers.notice);
  for (const warning of warningsOf(source, topic)) context.say(`Warning: ${warning}`);
  for (const { from, to } of missing) {
    context.say(`Missing: the records from offset ${from} to ${to} are corrupt`);
  }
  const count = missing.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  const failures = count > 0 ? [`Cannot import ${plural(count, "corrupt record")}`] : [];
  if (isRead) failures.push(...leftOut(source, context));
  if (isRead && end < source.end) failures.push(describeUndecided(undecided, false));
  if (at > undecided) context.say(describeUndecided(undecided, true));
  const withStreams = topic.targets.filter(({ streams }) => streams.hasAny);
  if (withStreams.length > 0 && (failures.length > 0 || !isRead)) {
    context.say("Streams may be incomplete or out of date, because not all records were imported");
  }
  if (withStreams.some(({ isInterleaved }) => isInterleaved)) {
    failures.push(
      `Cannot import the streams: another client appended to ${topic.name} during the import, so the streams may be incomplete. Import them again while no other client is appending`,
    );
  }
  if (fault !== undefined) throw fault;
  if (failures.length > 0) throw new CommandError(failures.join("\n"));
  if (context.interrupted.aborted) throw new InterruptedError();
}

/** Where the records were appended, as the end of a sentence. */
function placeOf({ targets }: ImportTopic): string {
  const used = targets.map(({ writer }) => writer.summary).filter(({ records }) => records > 0);
  if (targets.length > 1) return `, in ${used.length} of its ${targets.length} partitions`;
  const { firstOffset, lastOffset } = used[0] ?? {};
  return firstOffset === undefined ? "" : `, offsets ${firstOffset}-${lastOffset}`;
}

/** How the target differs from the imported topic, besides offsets and append times. */
function warningsOf(
  { kind, state, orphanCount }: ImportSource,
  { name: topic, targets }: ImportTopic,
): readonly string[] {
  const isCompacted = targets.some((target) => target.isCompacted);
  const replacedStreams = targets.flatMap((target) => [...target.replacedStreams]);
  const hiddenKeys = targets.flatMap((target) => target.hiddenKeys);
  const [lookupFailure] = targets.flatMap((target) => target.lookupFailure ?? []);
  const warnings: string[] = [];
  if (kind === "records" && state === undefined) {
    warnings.push(
      "the topic's checkpoint is unreadable, so trimmed records may have been imported too",
    );
  }
  if (state?.isRestoring === true) {
    warnings.push("the topic was being restored, and has only some of its records");
  }
  if (state?.groups.isEmpty === false) warnings.push("consumer groups are not imported");
  if ((state?.schedules.count ?? 0) > 0)
    warnings.push("the definitions of schedules are not imported");
  if ((state?.kafkaOffsets.count ?? 0) > 0)
    warnings.push("the committed offsets of Kafka's consumer groups are not imported");
  if (orphanCount > 0) {
    warnings.push(
      `skipped ${plural(orphanCount, "job")} that only consumer groups could still receive`,
    );
  }
  const wasCompacted = state === undefined ? isCompacted : state.settings.compaction === 1;
  if (wasCompacted && !isCompacted) {
    warnings.push(
      `the source topic was compacted but ${topic} is not, so tombstones will not remove records there`,
    );
  } else if (isCompacted && !wasCompacted) {
    warnings.push(
      `${topic} is compacted, so only the latest record of each key or stream will be kept`,
    );
  }
  if (replacedStreams.length > 0) {
    const list = listOf(replacedStreams);
    warnings.push(`imported streams have replaced those of the same name in ${topic}: ${list}`);
  }
  if (hiddenKeys.length > 0) {
    warnings.push(
      `the streams of these keys are closed, deleted or expired in ${topic}, so HTTP does not return their imported records: ${listOf(hiddenKeys)}`,
    );
  }
  if (lookupFailure !== undefined) {
    warnings.push(
      `streams in ${topic} may have been replaced, or may hide imported records of their keys: ${lookupFailure}`,
    );
  }
  return warnings;
}

function listOf(names: readonly (string | number)[]): string {
  const named = names.slice(0, NAMED_MAX).map((name) => JSON.stringify(name));
  return printFirst(named, names.length);
}

/** Where reading can go on behind damage; `end` when nothing before it can be read. */
async function nextReadable(log: Log, from: number, end: number): Promise<number> {
  let until = from;
  for (let tried = 0; tried < TRIED_MAX && until < end; tried += 1) {
    if (await isReadable(log, until)) return until;
    until = (await log.frameAt(toOffset(until))).end;
  }
  for (const { base } of log.segments()) {
    if (base >= until && base < end && (await isReadable(log, base))) return base;
  }
  return end;
}

async function isReadable(log: Log, offset: number): Promise<boolean> {
  try {
    await log.read(toOffset(offset));
    return true;
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT") || hasReason(error, "OFFSET_OUT_OF_RANGE")) return false;
    throw error;
  }
}

/** Reports bytes that were not imported. @returns a message for each range of records that the log lacks */
function leftOut(source: ImportSource, context: CommandContext): readonly string[] {
  const { log, start, end, syncedStart, syncedEnd } = source;
  const failures: string[] = [];
  if (start > syncedStart) {
    failures.push(
      `Cannot import the records from offset ${syncedStart} to ${start - 1}: their files are missing`,
    );
  }
  const { cutBytes } = log.recovery;
  if (cutBytes > 0)
    context.say(`Ignored ${plural(cutBytes, "byte")} after the last complete record`);
  if (end < syncedEnd) {
    failures.push(
      `Cannot import the records from offset ${end} to ${syncedEnd - 1}: they are corrupt. For details, run proglog log verify`,
    );
  } else if (end < log.nextOffset) {
    context.say(
      `Ignored ${plural(log.nextOffset - end, "empty record")} from offset ${end} onward: not listed in the index, so probably zero padding at the end of the file`,
    );
  }
  return failures;
}

function explain(thrown: WriteError, topic: ImportTopic): CommandError {
  const { failure, refused } = thrown;
  const [target, ...others] = topic.targets;
  if (target === undefined || others.length > 0) return explainPartitioned(thrown, topic);
  const { writer, positions } = target;
  const { records } = writer.summary;
  const place =
    refused === undefined ? "" : ` the records from offset ${positions.offsetAt(records)} onward`;
  const lines = withFix(`Cannot append${place}: ${failure.message}`, failure.reason);
  const done = `Imported ${plural(records, "record")}, up to offset ${positions.offsetAt(records - 1)} of the source log`;
  const message = [...lines, records === 0 ? "Imported nothing" : done].join("\n");
  return new CommandError(message, { exitCode: exitCodeOf(failure), cause: thrown });
}

/** The partitions have stopped at different offsets of the source log. */
function explainPartitioned(
  thrown: WriteError,
  { targets, recordCount }: ImportTopic,
): CommandError {
  const { failure } = thrown;
  const openOffsets = targets.flatMap(({ writer: { summary }, positions }) => {
    return summary.records < positions.count ? [positions.offsetAt(summary.records)] : [];
  });
  const upTo =
    openOffsets.length === 0
      ? ""
      : `: all before offset ${Math.min(...openOffsets)} of the source log, and possibly later ones`;
  const lines = withFix(`Cannot append: ${failure.message}`, failure.reason);
  const message = [...lines, `Imported at least ${plural(recordCount, "record")}${upTo}`].join(
    "\n",
  );
  return new CommandError(message, { exitCode: exitCodeOf(failure), cause: thrown });
}
