import { EXIT } from "../../base/command-errors.ts";
import { hasReason, platformCode } from "../../base/errors.ts";
import { toOffset, toPosition } from "../../base/units.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import {
  checkFrame,
  type DecodedRecord,
  decodeRecord,
  encodeRemoved,
  encodeRun,
  type RemovedRun,
} from "../../storage/frame.ts";
import { compareIndex } from "../../storage/index-check.ts";
import { joinPath, REDO_NAME, SPLIT_NAME, storeName, topicDir } from "../../storage/layout.ts";
import { Log } from "../../storage/log.ts";
import { writeMarker } from "../../storage/quarantine.ts";
import { finishRedo } from "../../storage/redo-file.ts";
import { HEADER_BYTES, RECORD_BYTES_MAX } from "../../storage/scan.ts";
import { unshare } from "../../storage/seed.ts";
import { Segment } from "../../storage/segment.ts";
import { ENTRY_BYTES, listSegmentFiles, type StoreSize } from "../../storage/segment-index.ts";
import { rebuildIndex } from "../../storage/segment-repair.ts";
import { type Command, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import {
  type DataDirectory,
  DIR_ARGUMENT,
  isInUse,
  openDirectory,
  storeBytes,
  takeDirectory,
  topicIds,
} from "../offline/data-directory.ts";
import type { Finding, Fix } from "../offline/findings.ts";
import { verifyDirectory, verifyLiveDirectory } from "../offline/verify-directory.ts";
import { plural, progressOf } from "../results.ts";

export const logVerifyCommand: Command = {
  words: ["log", "verify"],
  summary: "Check a data directory for corruption.",
  examples: {
    "proglog log verify ./data":
      "Check the directory, and exit with code 1 if anything is corrupt.",
    "proglog log verify ./data -o json": "Print one JSON object per finding.",
  },
  arguments: [DIR_ARGUMENT],
  flags: [OUTPUT_FLAG],
  details: [
    "Verifies the checksum of every frame (a stored record), the continuity of offsets, every index entry, the checkpoints, and the journal (the write-ahead log). Nothing is modified.",
    "If a server is using the directory, suspected corruption is checked again, because it may be a write in progress. Notes are not reported in that case.",
    "A finding marked `damage` is corruption. A finding marked `note` is a normal result of a crash, which the server repairs the next time it starts.",
  ],
  async run(input, context) {
    const directory = await openDirectory(input.argument("DIR"));
    const isLive = await isInUse(directory);
    const counts = { segments: 0, records: 0, bytes: 0 };
    const found = { damage: 0, note: 0 };
    const progress = progressOf("records checked");
    const totalBytes = Math.max(1, await storeBytes(directory));
    // Findings are printed at the end, so standard output is free.
    const endProgress = context.showProgress("none", () =>
      progress(counts.records, counts.bytes / totalBytes),
    );
    try {
      const findings = isLive
        ? verifyLiveDirectory(directory, counts)
        : verifyDirectory(directory, counts);
      for await (const finding of findings) {
        found[finding.severity] += 1;
        const text = `${finding.severity}: ${describe(finding)}\n`;
        context.print(JSON.stringify(toJson(finding)), text);
      }
    } finally {
      endProgress();
    }
    const { segments, records, bytes } = counts;
    context.say(
      `Checked ${plural(records, "record")} in ${plural(segments, "segment")}, ${plural(bytes, "byte")}`,
    );
    context.say(`${plural(found.damage, "problem")}, ${plural(found.note, "note")}`);
    if (found.damage > 0) context.exitCode = EXIT.failed;
  },
};

export const logRepairCommand: Command = {
  words: ["log", "repair"],
  summary: "Repair a data directory without discarding records.",
  examples: {
    "proglog log repair ./data": "Repair the directory, after confirmation.",
    "proglog log repair ./data --yes": "Repair it without a prompt.",
    "proglog log repair ./data --quarantine":
      "Also discard corrupt records, so that the records after them can be read.",
  },
  arguments: [DIR_ARGUMENT],
  flags: [
    flag(
      "--quarantine",
      "Quarantine corrupt records: move their bytes to separate files next to the segment. Readers then skip them, unless another replica has them.",
    ),
    YES_FLAG,
    OUTPUT_FLAG,
  ],
  details: [
    "Rebuilds indexes, and truncates any partial write that a crash left after the last complete record. Corrupt records and a corrupt journal are left unchanged, and the command exits with code 1 if any remain. Stop the server before you run it.",
    "With --quarantine, the server fetches the corrupt and missing records from the other replicas when it starts. Those that no replica has are permanently lost, and all other records keep their offsets. The corrupt bytes are saved in NNN.log.damaged-POSITION. Recover from a backup instead if you can. See docs/operations/corruption.md.",
  ],
  async run(input, context) {
    const directory = await openDirectory(input.argument("DIR"));
    const doesQuarantine = input.has("quarantine");
    const loss = doesQuarantine ? "and discard corrupt records " : "";
    const what = `Modify files ${loss}in ${directory.name}`;
    await context.confirm(what, input.has("yes"));
    const lock = await takeDirectory(directory);
    let mended = 0;
    let left = 0;
    let hasQuarantined = false;
    try {
      for await (const { finding, done } of repairDirectory(directory, doesQuarantine)) {
        if (done !== undefined) mended += 1;
        else if (finding.severity === "damage") left += 1;
        const kind = finding.fix?.kind;
        hasQuarantined ||= done !== undefined && (kind === "frame" || kind === "rest");
        const text = `${describe(finding)}: ${done ?? "not repaired"}\n`;
        context.print(JSON.stringify({ ...toJson(finding), done }), text);
      }
      if (hasQuarantined)
        context.say(
          "If other replicas have the quarantined records, the server fetches them when it starts",
        );
      context.say(`Repaired ${plural(mended, "finding")}, ${plural(left, "problem")} left`);
    } finally {
      await lock.release();
    }
    if (left > 0) context.exitCode = EXIT.failed;
  },
};

/** One line: `topics/1/0….log at byte 29, offset 2: a frame's checksum does not match`. */
function describe({ file, position, offset, what }: Finding): string {
  const place = position === undefined ? "" : ` at byte ${position}`;
  return `${file}${place}${offset === undefined ? "" : `, offset ${offset}`}: ${what}`;
}

function toJson({ severity, topicId, file, position, offset, what }: Finding) {
  return { severity, topicId, file, position, offset, what };
}

interface LogDirectory {
  readonly fs: FileSystem;
  readonly dir: string;
}

type FrameFix = Extract<Fix, { kind: "frame" }>;
type RestFix = Extract<Fix, { kind: "rest" }>;
type LosslessFix = Exclude<Fix, FrameFix | RestFix>;

/**
 * Mends what can be mended without losing a record: makes indexes anew, cuts what
 * a crash left behind the last whole record. The caller holds the lock of the directory.
 *
 * @param doesQuarantine also put damaged records aside, so that those after them can be read. They are lost.
 * @returns each finding with what was done; undefined when it was left as it is
 */
export async function* repairDirectory(
  directory: DataDirectory,
  doesQuarantine: boolean,
): AsyncGenerator<{ readonly finding: Finding; readonly done: string | undefined }> {
  const { fs } = directory;
  // The next start would otherwise write its frames into files that have changed.
  for (const dir of (await topicIds(directory)).map(topicDir))
    if (await fs.exists(joinPath(dir, REDO_NAME))) await finishRedo(fs, dir);
  // All findings first: the log must not change while it is read.
  const findings: Finding[] = [];
  const counts = { segments: 0, records: 0, bytes: 0 };
  for await (const finding of verifyDirectory(directory, counts)) findings.push(finding);
  const unshared = new Set<string>();
  for (const finding of findings) {
    const { fix, topicId } = finding;
    const log = { fs, dir: topicId === undefined ? "" : topicDir(topicId) };
    if (doesQuarantine && (fix?.kind === "frame" || fix?.kind === "rest"))
      await unshareSegment(log, fix, unshared);
    let done: string | undefined;
    if (fix?.kind === "index" || fix?.kind === "tail") done = await mend(log, directory.kind, fix);
    else if (fix?.kind === "frame" && doesQuarantine) done = await quarantineFrame(log, fix);
    else if (fix?.kind === "rest" && doesQuarantine) done = await quarantineRest(log, fix);
    yield { finding, done };
  }
}

/** Another partition or a seed that shared the files would get the removed records without their quarantine. */
async function unshareSegment(
  log: LogDirectory,
  { base, generation }: FrameFix | RestFix,
  unshared: Set<string>,
): Promise<void> {
  const { store, index } = new Segment(log, base, generation);
  if (unshared.has(store.path) || !(await log.fs.exists(joinPath(log.dir, SPLIT_NAME)))) return;
  unshared.add(store.path);
  for (const { path } of [store, index]) await unshare(log.fs, path);
}

async function mend(
  log: LogDirectory,
  kind: DataDirectory["kind"],
  fix: LosslessFix,
): Promise<string> {
  const { fs, dir } = log;
  const segment = new Segment({ fs, dir }, fix.base, fix.generation);
  const { store } = segment;
  let vouched = fix.size;
  try {
    if (fix.kind === "tail") {
      await store.write((file) => file.truncate(fix.size.bytes));
      await store.sync();
    }
    if (kind === "raw") vouched = await vouchedSize(log, fix);
    await remakeIndex(log, segment, vouched);
  } finally {
    await segment.close();
  }
  const done =
    fix.kind === "tail"
      ? `truncated the file after ${plural(fix.size.records, "complete record")}`
      : fix.generation > 0
        ? "rebuilt the index"
        : `rebuilt the index with ${plural(vouched.records, "entry", "entries")}`;
  const left = fix.size.records - vouched.records;
  return left === 0
    ? done
    : `${done}; omitted ${plural(left, "trailing empty record")} from the index`;
}

/** Writes the index anew out of this much of the store. */
async function remakeIndex(
  { fs, dir }: LogDirectory,
  segment: Segment,
  size: StoreSize,
): Promise<void> {
  if (segment.generation === 0) {
    await rebuildIndex(segment, size);
    await segment.index.ensure();
    await segment.index.cutAfter(size.records);
  } else {
    await segment.index.ensure();
    let [frameCount, end] = [0, 0];
    for await (const { firstFrame, entries, endPosition } of compareIndex(segment, size.bytes)) {
      await segment.index.writeEntries(firstFrame, entries);
      [frameCount, end] = [firstFrame + entries.length / ENTRY_BYTES, endPosition];
    }
    // Only the old entries lead past a damaged frame.
    if (end === size.bytes) await segment.index.cutAfter(frameCount);
  }
  await segment.index.sync();
  await fs.syncDir(dir);
}

/**
 * How much of a raw log's segment the new index may cover: proglog-rs extends files with zeros, which would become
 * empty records.
 */
async function vouchedSize(
  { fs, dir }: LogDirectory,
  { base, size }: LosslessFix,
): Promise<StoreSize> {
  const log = await Log.openReadOnly({ fs, dir });
  const { unvouchedFrom } = log.recovery;
  await log.close();
  if (unvouchedFrom === undefined || unvouchedFrom.offset >= base + size.records) return size;
  // It lies in the newest segment; this one is older.
  if (unvouchedFrom.offset < base || log.segments().at(-1)?.base !== base) return size;
  return { records: unvouchedFrom.offset - base, bytes: unvouchedFrom.position };
}

/**
 * Copies a damaged frame to a file of its own beside the store, then puts a removed
 * record in its place. No offset changes. See `storage/quarantine.ts`.
 *
 * @returns what was done; undefined when a removed record does not fit there
 */
async function quarantineFrame(log: LogDirectory, fix: FrameFix): Promise<string | undefined> {
  const { fs, dir } = log;
  const segment = new Segment({ fs, dir }, fix.base, fix.generation);
  const { store } = segment;
  try {
    const damaged = await store.readRange(fix.start, fix.end);
    const before = await neighbour(segment, fix.record - 1);
    const { count } = fix;
    const after = await neighbour(segment, fix.record + count);
    const known = before ?? after ?? { raftIndex: 0, appendTimeUs: 0 };
    const record = {
      offset: toOffset(fix.base + fix.record),
      raftIndex: known.raftIndex,
      appendTimeUs: known.appendTimeUs,
      // Whether it ended its batch is as good as known: the next record is of another one.
      lastOfEntry: after?.raftIndex !== known.raftIndex,
    };
    const removed = encodePadded({ ...record, count }, damaged.length);
    if (removed === undefined) return undefined;
    const name = `${storeName(fix.base, fix.generation)}.damaged-${fix.start}`;
    await saveDamaged(log, name, damaged);
    await writeMarker(fs, segment, "quarantined", {
      first: record.offset,
      end: record.offset + count,
    });
    await store.write((file) => file.write([removed], toPosition(fix.start)));
    await store.sync();
    const what =
      count === 1
        ? "the record and saved its"
        : `offsets ${record.offset} to ${record.offset + count - 1} and saved their`;
    return `quarantined ${what} bytes in ${joinPath(dir, name)}`;
  } finally {
    await segment.close();
  }
}

/**
 * Puts a removed record in the place of each one that a store has lost at its end, so that the log can be opened
 * where its checkpoint says that it ends. What the store has instead is copied to a file of its own.
 *
 * @returns what was done; undefined when removed records do not fit there
 */
async function quarantineRest(
  log: LogDirectory,
  { base, generation, sound, synced }: RestFix,
): Promise<string | undefined> {
  const { fs, dir } = log;
  const segment = new Segment({ fs, dir }, base, generation);
  const { store } = segment;
  try {
    const before = await recordBefore(log, segment, sound.records);
    const { raftIndex, appendTimeUs } = before ?? { raftIndex: 0, appendTimeUs: 0 };
    await store.ensure();
    const count = await missingFrameCount(segment, sound, synced);
    if (count === undefined) return undefined;
    const frameBytes = Math.floor((synced.bytes - sound.bytes) / count);
    const fileBytes = await store.size();
    const name = `${storeName(base, generation)}.damaged-${sound.bytes}`;
    const isLeft = fileBytes > sound.bytes;
    if (isLeft) await saveDamaged(log, name, await store.readRange(sound.bytes, fileBytes));
    await writeMarker(fs, segment, "quarantined", {
      first: base + sound.records,
      end: base + synced.records,
    });
    let at = sound.bytes;
    for (let record = sound.records; record < sound.records + count; record += 1) {
      const isLast = record === sound.records + count - 1;
      const offset = toOffset(base + record);
      const run = {
        offset,
        raftIndex,
        appendTimeUs,
        lastOfEntry: isLast,
        count: isLast ? synced.records - record : 1,
      };
      const removed = encodePadded(run, isLast ? synced.bytes - at : frameBytes);
      if (removed === undefined) return undefined;
      const position = toPosition(at);
      await store.write((file) => file.write([removed], position));
      at += removed.length;
    }
    await store.sync();
    await remakeIndex(log, segment, synced);
    const last = base + synced.records - 1;
    const gone = `the records at offsets ${base + sound.records} to ${last} are lost`;
    return isLeft ? `${gone}; the remaining bytes were saved in ${joinPath(dir, name)}` : gone;
  } finally {
    await segment.close();
  }
}

/** A frame of exactly `frameBytes` for removed records; undefined if they need more. */
function encodePadded(run: RemovedRun, frameBytes: number): Uint8Array | undefined {
  const encode = run.count === 1 ? encodeRemoved : encodeRun;
  // A restore writes removed records without an append time, so that of a neighbor may not fit in their place.
  const frame = encode(run, frameBytes);
  const fitted =
    frame?.length === frameBytes ? frame : encode({ ...run, appendTimeUs: 0 }, frameBytes);
  return fitted?.length === frameBytes ? fitted : undefined;
}

/** How many frames must follow the sound part of a store, so that it matches its checkpoint. */
async function missingFrameCount(
  segment: Segment,
  sound: StoreSize,
  synced: StoreSize,
): Promise<number | undefined> {
  const offsetCount = synced.records - sound.records;
  if (segment.generation === 0) return offsetCount;
  if (synced.batches === undefined)
    return Math.min(offsetCount, Math.ceil((synced.bytes - sound.bytes) / RECORD_BYTES_MAX));
  let [frameCount, end] = [0, 0];
  for await (const { stored, endPosition } of compareIndex(segment, sound.bytes))
    [frameCount, end] = [frameCount + stored.ends.length, endPosition];
  return end === sound.bytes ? synced.batches.frames - frameCount : undefined;
}

/** The record before number `record` of the segment, also when that is in the segment before. */
async function recordBefore(
  { fs, dir }: LogDirectory,
  segment: Segment,
  record: number,
): Promise<DecodedRecord | undefined> {
  if (record > 0) return neighbour(segment, record - 1);
  const { stores, generations } = await listSegmentFiles(fs, dir);
  const base = stores.findLast((other) => other < segment.base);
  if (base === undefined) return undefined;
  const previous = new Segment({ fs, dir, isReadOnly: true }, base, generations.get(base));
  try {
    return await neighbour(previous, segment.base - base - 1);
  } finally {
    await previous.close();
  }
}

/** A copy that is there already came from a repair that was cut short: it is kept. */
async function saveDamaged(
  { fs, dir }: LogDirectory,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  try {
    const file = await fs.open(joinPath(dir, name), { mode: "create-new" });
    try {
      await file.write([bytes], toPosition(0));
      await file.sync();
    } finally {
      await file.close();
    }
  } catch (error) {
    if (platformCode(error) !== "EEXIST") throw error;
  }
  await fs.syncDir(dir);
}

/** The record beside the damaged one, as far as the index leads there and it is sound itself. */
async function neighbour(segment: Segment, record: number): Promise<DecodedRecord | undefined> {
  const { store, index, base, generation } = segment;
  const size = await store.size();
  if (generation > 0) return await sparseNeighbour(segment, size, record);
  const start = record < 0 ? undefined : await index.position(record);
  if (start === undefined) return undefined;
  const frameBytes = await store.frameBytes(start, size);
  if (frameBytes === undefined) return undefined;
  try {
    const data = await store.readRange(start + HEADER_BYTES, start + frameBytes);
    const offset = toOffset(base + record);
    return checkFrame(data, offset) === "valid" ? decodeRecord(data, offset) : undefined;
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT")) return undefined;
    throw error;
  }
}

/** The same in a sparse segment. */
async function sparseNeighbour(
  segment: Segment,
  sizeBytes: number,
  record: number,
): Promise<DecodedRecord | undefined> {
  if (record < 0) return undefined;
  segment.found({ records: record + 1, bytes: sizeBytes });
  const offset = toOffset(segment.base + record);
  try {
    const { bytes, ends } = await segment.read(offset, { bytesMax: 1, recordsMax: 1 });
    return decodeRecord(bytes.subarray(HEADER_BYTES, ends[0]), offset);
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT")) return undefined;
    throw error;
  }
}
