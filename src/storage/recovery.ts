import { SILENT_LOGGER } from "../base/environment.ts";
import { hasReason, ProglogError, platformCode } from "../base/errors.ts";
import { toOffset, toPosition } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { ifSound, storeCorrupt } from "./errors.ts";
import { checkFrame, type DecodedRecord, decodeRecord, newEnvelope, readHead } from "./frame.ts";
import type { SegmentFileName } from "./layout.ts";
import {
  assertExtent,
  emptyExtent,
  type LogExtent,
  type LogOptions,
  type LogRecovery,
  type SegmentExtent,
} from "./log-types.ts";
import { finishRedo, readRedo } from "./redo-file.ts";
import { HEADER_BYTES } from "./scan.ts";
import { orClosed, Segment } from "./segment.ts";
import {
  ENTRY_BYTES,
  listOrMake,
  listSegmentFiles,
  removeSegments,
  type SegmentListing,
  type StoreSize,
} from "./segment-index.ts";
import {
  type ClosedSize,
  endByIndex,
  endOfScan,
  isStoreSound,
  measureClosed,
  rebuildIndex,
} from "./segment-repair.ts";
import { sizeOfExtent } from "./segment-size.ts";
import { lastIndexedFrame, measureStored } from "./sparse-walk.ts";

/** A log's segments, oldest first and at least one, and the result of the recovery. */
export interface LoadedLog {
  readonly segments: Segment[];
  readonly recovery: LogRecovery;
  /** The directory's own name may not be synced. */
  readonly isNew: boolean;
}

export const NOTHING_FOUND: LogRecovery = {
  cutBytes: 0,
  stopped: undefined,
  rebuiltIndexes: 0,
  removedFiles: 0,
  damaged: [],
  unvouchedFrom: undefined,
};

/**
 * Opens a log at an extent that was synced, without a scan. Cuts off everything after it, and deletes newer and older
 * segments. This needs no sync: opening at the same extent does it again.
 *
 * @param beforeGap older segments that `extent` does not follow
 * @throws STORE_CORRUPT when a store of the extent is missing or shorter; all files are kept
 */
export async function loadExtent(
  options: LogOptions,
  extent: LogExtent,
  beforeGap: LogExtent = { segments: [] },
): Promise<LoadedLog> {
  assertExtent(extent);
  assertExtent(beforeGap);
  const { fs, dir } = options;
  const files = await listOrMake(fs, dir);
  if (files.hasRedo) await finishRedo(fs, dir);
  const known = [...beforeGap.segments, ...extent.segments];
  const wanted = known.length > 0 ? known : emptyExtent(toOffset(0)).segments;
  const segments: Segment[] = [];
  return await orClosed(segments, async () => {
    let cutBytes = 0;
    for (const part of wanted) {
      const [base, generation] = [toOffset(part.base), part.generation ?? 0];
      const segment =
        part.batches === undefined
          ? new Segment(options, base, generation)
          : Segment.withBatches(options, base, generation);
      segments.push(segment);
      const isOwn = (name: SegmentFileName) => name.base === base && name.generation === generation;
      if (part.records === 0 && !files.names.some((name) => isOwn(name) && name.kind === "store"))
        continue;
      const fileBytes = await sizeOf(segment, part);
      const indexBytes = segment.generation > 0 ? await segment.index.sizeIfThere() : 0;
      segment.found(sizeOfExtent(part), indexBytes);
      segment.foundDead(part.deadBytes ?? 0);
      // Only of the last one: a closed segment may have zeros after its records.
      cutBytes = fileBytes - part.storeBytes;
      await segment.rest();
    }
    const removedFiles = await removeOthers(options, files, segments);
    const last = segments.at(-1);
    const isRebuilt = last?.isCreated === true && (await cutLast(last, cutBytes > 0));
    await last?.rest();
    return {
      segments,
      recovery: { ...NOTHING_FOUND, cutBytes, rebuiltIndexes: isRebuilt ? 1 : 0, removedFiles },
      isNew: !wanted.some(({ records }) => records > 0),
    };
  });
}

async function sizeOf(segment: Segment, extent: SegmentExtent): Promise<number> {
  const { path } = segment.store;
  const fileBytes = await segment.store.size();
  if (fileBytes >= extent.storeBytes) return fileBytes;
  throw storeCorrupt(
    `Cannot open "${path}": it has ${fileBytes} bytes, but ${extent.storeBytes} were synced to disk`,
    { file: path, offset: extent.base, position: fileBytes },
  );
}

/**
 * Deletes the newer segments from back to front, then the older ones from front to back: a crash in between leaves no
 * new gap. Also other generations of those that are wanted: compaction had replaced them, or not yet written them.
 */
async function removeOthers(
  { fs, dir }: LogOptions,
  { names }: SegmentListing,
  segments: readonly Segment[],
): Promise<number> {
  const first = segments[0]?.base ?? 0;
  const wanted = new Map<number, number>(segments.map((one) => [one.base, one.generation]));
  const found = new Map(
    names
      .filter(({ base, generation }) => wanted.get(base) !== generation)
      .map(({ base, generation }) => [
        `${base} ${generation}`,
        { base: toOffset(base), generation },
      ]),
  );
  const others = [...found.values()].sort((left, right) => left.base - right.base);
  const newer = others.filter(({ base }) => base >= first).reverse();
  const older = others.filter(({ base }) => base < first);
  return await removeSegments(fs, dir, [...newer, ...older]);
}

/** Cuts the files off at the end of the extent. @returns true when the index had to be rebuilt */
async function cutLast(segment: Segment, isLonger: boolean): Promise<boolean> {
  const { store, index } = segment;
  const size = segment.written;
  // The reader of a sparse segment corrects its index.
  const isIndexSound =
    size.batches !== undefined ||
    (await endByIndex(segment, size.records, size.bytes)) === size.bytes;
  if (!isIndexSound) {
    if (!(await isStoreSound(segment, size))) {
      throw storeCorrupt(
        `Cannot open "${store.path}": its first ${size.bytes} bytes do not contain exactly ${size.records} complete records`,
        { file: store.path, offset: segment.base },
      );
    }
    await rebuildIndex(segment, size);
  }
  await index.ensure();
  await index.cutAfter(size.batches?.frames ?? size.records);
  if (isLonger) await store.write((file) => file.truncate(size.bytes));
  if (isLonger || !isIndexSound) segment.markDirty();
  return !isIndexSound;
}

/** What `Log.openReadOnly` needs of the options. */
export type ReadOnlyOptions = Pick<LogOptions, "fs" | "dir" | "check" | "batchCache"> & {
  /** The log is known to reach this offset, so damage below it is not the end of its newest sparse segment. */
  readonly syncedEnd?: number;
};

/** Options that a log does not need for reading. */
export const READ_ONLY_DEFAULTS = {
  logger: SILENT_LOGGER,
  clock: { monotonicMs: () => 0, wallUs: () => 0, schedule: () => () => undefined },
  segmentBytesMax: 1,
  segmentRecordsMax: 1,
};

/**
 * Opens a log for tools: writes nothing, cuts off nothing, and reports what does not fit.
 *
 * @throws DATA_DIR_INVALID when there is no such directory
 */
export async function loadReadOnly(options: ReadOnlyOptions): Promise<LoadedLog> {
  const { check, syncedEnd = 0 } = options;
  const home = { ...options, isReadOnly: true };
  const { stores, generations, hasRedo } = await listStores(options);
  const segments = stores.map((base) => new Segment(home, base, generations.get(base)));
  if (hasRedo) await showRedo(options, segments);
  const damaged: ProglogError[] = [];
  let rebuiltIndexes = 0;
  for (const [at, segment] of segments.slice(0, -1).entries()) {
    const records = (segments[at + 1]?.base ?? 0) - segment.base;
    const { size, doesIndexFit } = await measureOrReport(segment, records, { check, damaged });
    if (!doesIndexFit) rebuiltIndexes += 1;
    segment.found(size, segment.generation > 0 ? await segment.index.sizeIfThere() : 0);
    await segment.close();
  }
  const newest = segments.at(-1);
  let recovery: LogRecovery = { ...NOTHING_FOUND, damaged };
  if (newest === undefined) {
    segments.push(new Segment(home, toOffset(0)));
  } else if (newest.generation > 0) {
    let size = await measureStored(newest);
    const last =
      newest.base + size.records < syncedEnd ? await lastIndexedFrame(newest) : undefined;
    if (last !== undefined && last.position > size.bytes)
      size = {
        records: last.firstOffset + last.count - newest.base,
        bytes: last.position + last.bytes.length,
      };
    newest.found(size, await newest.index.sizeIfThere());
    const cutBytes = (await newest.store.size()) - size.bytes;
    if (cutBytes > 0) recovery = { ...recovery, cutBytes, stopped: "check-failed" };
  } else {
    const look = await lookAtNewest(newest, check);
    if (!look.doesIndexFit) rebuiltIndexes += 1;
    const { cutBytes, stopped, unvouchedFrom } = look;
    recovery = { ...recovery, cutBytes, stopped, unvouchedFrom };
  }
  return { segments, recovery: { ...recovery, rebuiltIndexes }, isNew: false };
}

/** Lets a reader that changes nothing see the segments as the next start will leave them. */
export async function showRedo(
  { fs, dir }: Pick<LogOptions, "fs" | "dir">,
  segments: readonly Segment[],
): Promise<void> {
  const redo = await readRedo(fs, dir);
  for (const { base, generation, store } of segments)
    if (base === redo?.base && generation === redo.generation) store.patches = redo.patches;
}

async function listStores({ fs, dir }: ReadOnlyOptions): Promise<SegmentListing> {
  try {
    return await listSegmentFiles(fs, dir);
  } catch (cause) {
    if (platformCode(cause) !== "ENOENT" && platformCode(cause) !== "ENOTDIR") throw cause;
    const message = `Cannot open the log in "${dir}": the directory does not exist`;
    throw new ProglogError("DATA_DIR_INVALID", message, { cause });
  }
}

/** A damaged segment stays in the list: its readable records can be read. */
async function measureOrReport(
  segment: Segment,
  records: number,
  { check, damaged }: Pick<LogOptions, "check"> & { readonly damaged: ProglogError[] },
): Promise<ClosedSize> {
  if (segment.generation > 0) {
    return { size: { records, bytes: await segment.store.size() }, doesIndexFit: true };
  }
  try {
    return await measureClosed(segment, records);
  } catch (error) {
    if (!hasReason(error, "STORE_CORRUPT")) throw error;
    const size = await sizeBeforeMoved(segment, records, check);
    if (size !== undefined) return { size, doesIndexFit: true };
    damaged.push(error);
    return { size: { records, bytes: await segment.store.size() }, doesIndexFit: false };
  }
}

/**
 * The size of a segment that is followed by records of the next one: a server that ended while it moved them there
 * (`Log.splitAt`) has left them in both. Undefined when something else follows.
 */
async function sizeBeforeMoved(
  { store, base }: Segment,
  records: number,
  check: LogOptions["check"],
): Promise<StoreSize | undefined> {
  if (check === undefined) return undefined;
  const size = (await ifSound(store.size())) ?? 0;
  const own = await ifSound(endOfScan(store.scan({ size, base, recordEnd: records })));
  if (own?.recordCount !== records) return undefined;
  const from = { record: records, position: own.validBytes };
  const next = store.scan({ size, base, from, recordEnd: records + 1, check });
  const moved = await ifSound(endOfScan(next));
  return moved?.recordCount === records + 1 ? { records, bytes: own.validBytes } : undefined;
}

interface Look extends Pick<LogRecovery, "cutBytes" | "stopped" | "unvouchedFrom"> {
  readonly doesIndexFit: boolean;
}

async function lookAtNewest(segment: Segment, check: LogOptions["check"]): Promise<Look> {
  const { store, index, base } = segment;
  const size = await store.size();
  const scan = store.scan({ size, base, check });
  let doesIndexFit = true;
  /** First of the frames without data that reach up to here. */
  let zeros = { record: 0, position: 0 };
  let step = await scan.next();
  while (step.done !== true) {
    const { starts, record, end } = step.value;
    doesIndexFit = doesIndexFit && (await index.matches(starts, record));
    for (const [at, start] of starts.entries()) {
      const next = starts[at + 1] ?? end;
      if (next - start > HEADER_BYTES) zeros = { record: record + at + 1, position: next };
    }
    step = await scan.next();
  }
  const found = step.value;
  segment.found({ records: found.recordCount, bytes: found.validBytes });
  let unvouchedFrom: LogRecovery["unvouchedFrom"];
  const isWhole = found.stopped === undefined || found.stopped === "torn-header";
  // Only the zeros of an incomplete header may follow the last frame.
  if (check === undefined && isWhole && (await store.isZeroFrom(found.validBytes, size))) {
    const vouched = await vouchedRecords(segment, zeros, found.recordCount);
    if (zeros.record + vouched < found.recordCount) {
      unvouchedFrom = {
        offset: toOffset(base + zeros.record + vouched),
        position: toPosition(zeros.position + vouched * HEADER_BYTES),
      };
    }
  }
  return { cutBytes: size - found.validBytes, stopped: found.stopped, doesIndexFit, unvouchedFrom };
}

/** How many of the frames without data, from the first on, have an entry in the index. */
async function vouchedRecords(
  segment: Segment,
  zeros: { readonly record: number; readonly position: number },
  recordCount: number,
): Promise<number> {
  const { index, base } = segment;
  const count = recordCount - zeros.record;
  let vouched = 0;
  while (vouched < count) {
    const position = await index.position(zeros.record + vouched);
    if (position !== zeros.position + vouched * HEADER_BYTES) break;
    vouched += 1;
  }
  // The entry of offset 0 at byte 0 is all zeros: in an index that was extended with zeros it says nothing.
  const isFirstOnly = base === 0 && zeros.record === 0 && vouched === 1;
  return isFirstOnly && (await index.sizeIfThere()) > ENTRY_BYTES ? 0 : vouched;
}

/**
 * Reads the last record of a topic's files after `extent`, to which the newest index points. Changes nothing.
 *
 * @returns undefined when there is none, or when it is damaged
 */
export async function lastRecordBehind(
  fs: FileSystem,
  dir: string,
  { segments }: LogExtent,
): Promise<LastRecord | undefined> {
  const { stores, generations } = await listSegmentFiles(fs, dir);
  const end = segments.at(-1);
  for (const base of [...stores].reverse()) {
    if (base < (end?.base ?? 0)) return undefined;
    const segment = new Segment({ fs, dir, isReadOnly: true }, base, generations.get(base));
    try {
      const size = await segment.store.size();
      if (base === end?.base && size <= end.storeBytes) return undefined;
      // A new segment without records.
      if (size > 0) return await lastOf(segment, size);
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      return undefined;
    } finally {
      await segment.close();
    }
  }
  return undefined;
}

type LastRecord = Pick<DecodedRecord, "kind" | "raftIndex">;

async function lastOf(segment: Segment, size: number): Promise<LastRecord | undefined> {
  const { base, generation, store, index } = segment;
  if (generation > 0) {
    const frame = await lastIndexedFrame(segment);
    if (frame === undefined) return undefined;
    const envelope = newEnvelope();
    readHead(frame.bytes, HEADER_BYTES, frame.bytes.length, envelope);
    return {
      kind: envelope.isRecord || envelope.isBatch ? "record" : "removed",
      raftIndex: envelope.raftIndex,
    };
  }
  const record = Math.floor((await index.sizeIfThere()) / ENTRY_BYTES) - 1;
  const start = record < 0 ? undefined : await index.position(record);
  if (start === undefined) return undefined;
  const frameBytes = await store.frameBytes(start, size);
  if (frameBytes === undefined) return undefined;
  const data = await store.readRange(start + HEADER_BYTES, start + frameBytes);
  const offset = toOffset(base + record);
  return checkFrame(data, offset) === "valid" ? decodeRecord(data, offset) : undefined;
}
