import { readU64, viewOf } from "../base/bytes.ts";
import type { Position } from "../base/units.ts";
import { crc32 } from "../platform/crc32.ts";
import type { File } from "../platform/file-system.ts";
import { diskFailed } from "../storage/errors.ts";
import type { EntryPlace, EntryTable } from "./entry-table.ts";
import { type FileSet, journalCorrupt } from "./file-set.ts";
import {
  BODY_AT,
  decodeFlushHeader,
  ENTRY_HEAD_BYTES,
  FIRST_FLUSH,
  FRAME_HEAD_BYTES,
  FrameType,
  flushBytes,
  frameBytesAt,
  HEADER_BYTES,
  REPLICA_AT,
  saltMask,
  TYPE_AT,
} from "./format.ts";
import type { JournalFile } from "./journal-file.ts";
import type { Replica, ReplicaSet } from "./replica-set.ts";
import type { ReplicaEntry, StoredEntry } from "./types.ts";

/** Most bytes of one read, unless a single entry is larger. */
const READ_BYTES_MAX = 1024 * 1024;

/** Entries of other replicas between two are read along when they are shorter than this. */
const SKIPPED_BYTES_MAX = 16 * 1024;

/** See `Journal.entries`. Entries that lie together are read at once. */
export async function* readEntries(
  files: Pick<FileSet, "file">,
  replica: Replica,
  fromIndex: number,
  endIndex = Number.POSITIVE_INFINITY,
): AsyncGenerator<StoredEntry> {
  const { record, entries } = replica;
  const lastIndex = Math.min(entries.isEmpty ? 0 : entries.lastIndex, endIndex - 1);
  let index = Math.max(fromIndex, record.snapshotIndex + 1);
  while (index <= lastIndex) {
    const places = run(entries, index, lastIndex);
    const [first] = places;
    const file = first === undefined ? undefined : files.file(first.file);
    if (first === undefined || file === undefined) return;
    const bytes = await readRun(file, places);
    for (const place of places) {
      const { file: now, position: at } = entries.at(place.index) ?? {};
      if (now === undefined) return;
      // Moved while it was read: what was read may be of the file's next use.
      if (now !== place.file || at !== place.position) break;
      const start = place.position - first.position;
      yield checkEntry(bytes.subarray(start, start + frameBytes(place)), { file, place, replica });
      index += 1;
    }
  }
}

/** Entries from `index` on that one read can get. */
function run(entries: EntryTable, index: number, lastIndex: number): EntryPlace[] {
  const places: EntryPlace[] = [];
  let first: EntryPlace | undefined;
  let end = 0;
  for (let next = index; next <= lastIndex; next += 1) {
    const place = entries.at(next);
    if (place === undefined) break;
    first ??= place;
    if (place !== first && !continuesRun(first, end, place)) break;
    places.push(place);
    end = place.position + frameBytes(place);
  }
  return places;
}

/** True if one read can get `place` together with the entries from `first` up to the position `end`. */
function continuesRun(first: EntryPlace, end: number, place: EntryPlace): boolean {
  const gap = place.position - end;
  const isNear = place.file === first.file && gap >= 0 && gap <= SKIPPED_BYTES_MAX;
  return isNear && place.position + frameBytes(place) - first.position <= READ_BYTES_MAX;
}

/** The entries of a replica from an index on. */
interface WantedEntries {
  readonly replica: Replica;
  readonly from: number;
}

interface Located {
  readonly replica: Replica;
  readonly place: EntryPlace;
  /** Undefined until it is read. */
  entry: ReplicaEntry | undefined;
}

type Found = Located & { readonly entry: ReplicaEntry };

/** The memory of one list of {@link readScattered}, and an estimate for the objects of each entry in it. */
const SCATTERED_BYTES_MAX = 4 * 1024 * 1024;
const ENTRY_OBJECT_BYTES = 256;

/**
 * Reads the entries of many replicas in the files up to `lastFile`, with one read for neighbours of any replica. They
 * come replica by replica, in the order of their indexes. Entries that are dropped or moved meanwhile are left out.
 */
export async function* readScattered(
  files: Pick<FileSet, "file">,
  wanted: readonly WantedEntries[],
  lastFile = Number.POSITIVE_INFINITY,
): AsyncGenerator<readonly Found[]> {
  let list: Located[] = [];
  let bytes = 0;
  for (const { replica, from } of wanted) {
    const { entries, record } = replica;
    const lastIndex = entries.isEmpty ? 0 : entries.lastIndex;
    for (let index = Math.max(from, record.snapshotIndex + 1); index <= lastIndex; index += 1) {
      const place = entries.at(index);
      if (place === undefined || place.file > lastFile) continue;
      list.push({ replica, place, entry: undefined });
      bytes += place.payloadBytes + ENTRY_OBJECT_BYTES;
      if (bytes < SCATTERED_BYTES_MAX) continue;
      yield await readLocated(files, list);
      list = [];
      bytes = 0;
    }
  }
  if (list.length > 0) yield await readLocated(files, list);
}

async function readLocated(
  files: Pick<FileSet, "file">,
  list: readonly Located[],
): Promise<Found[]> {
  const frames = new Uint8Array(list.reduce((sum, { place }) => sum + frameBytes(place), 0));
  let framesEnd = 0;
  let buffer = new Uint8Array(0);
  for (const { first, end, members } of runsOf(list)) {
    const file = files.file(first.file);
    // A file without live entries may be closed at any moment.
    if (file === undefined || !members.some(isInPlace)) continue;
    const size = end - first.position;
    if (buffer.length < size) buffer = new Uint8Array(Math.max(size, 2 * buffer.length));
    await readAt(file, buffer.subarray(0, size), first.position);
    for (const member of members.filter(isInPlace)) {
      const { replica, place } = member;
      const start = place.position - first.position;
      const frame = frames.subarray(framesEnd, framesEnd + frameBytes(place));
      frame.set(buffer.subarray(start, start + frame.length));
      framesEnd += frame.length;
      const { replicaId } = replica.record;
      member.entry = { replicaId, ...checkEntry(frame, { file, place, replica }) };
    }
  }
  return list.filter((one): one is Found => one.entry !== undefined);
}

function isInPlace({ replica, place }: Located): boolean {
  const now = replica.entries.at(place.index);
  return now?.file === place.file && now.position === place.position;
}

/** Groups the entries by the reads that get them. */
function runsOf(list: readonly Located[]) {
  const runs: { first: EntryPlace; end: number; members: Located[] }[] = [];
  const inFileOrder = list.toSorted(
    ({ place: a }, { place: b }) => a.file - b.file || a.position - b.position,
  );
  for (const member of inFileOrder) {
    const { place } = member;
    const end = place.position + frameBytes(place);
    const last = runs.at(-1);
    if (last !== undefined && continuesRun(last.first, last.end, place)) {
      last.end = end;
      last.members.push(member);
    } else runs.push({ first: place, end, members: [member] });
  }
  return runs;
}

async function readRun(file: JournalFile, places: readonly EntryPlace[]): Promise<Uint8Array> {
  const [first] = places;
  const last = places.at(-1);
  if (first === undefined || last === undefined) return new Uint8Array(0);
  const bytes = new Uint8Array(last.position + frameBytes(last) - first.position);
  await readAt(file, bytes, first.position);
  return bytes;
}

/** @throws {ProglogError} DISK_FAILED */
async function readAt(file: Pick<File, "read">, target: Uint8Array, at: number): Promise<number> {
  try {
    return await file.read(target, at as Position);
  } catch (error) {
    throw diskFailed("read the journal", error);
  }
}

function frameBytes(place: EntryPlace): number {
  return ENTRY_HEAD_BYTES + place.payloadBytes;
}

/**
 * Takes an entry from its frame, which must be what was journalled there in every part.
 * @throws {ProglogError} JOURNAL_CORRUPT
 */
function checkEntry(
  frame: Uint8Array,
  at: { readonly file: JournalFile; readonly place: EntryPlace; readonly replica: Replica },
): StoredEntry {
  const { file, place, replica } = at;
  const view = viewOf(frame);
  const type = view.getUint8(TYPE_AT);
  const crc = (crc32(frame.subarray(4)) ^ saltMask(file.salt)) >>> 0;
  const isIt =
    crc === view.getUint32(0, true) &&
    view.getUint32(4, true) === frame.length - FRAME_HEAD_BYTES &&
    (type === FrameType.entry || type === FrameType.copiedEntry) &&
    readU64(view, REPLICA_AT) === replica.record.replicaId &&
    readU64(view, BODY_AT) === place.index &&
    readU64(view, BODY_AT + 8) === place.term;
  if (!isIt) {
    throw journalCorrupt(`entry ${place.index} of replica ${replica.record.replicaId} is corrupt`, {
      sequence: file.sequence,
      position: place.position,
    });
  }
  const { index, term, kind } = place;
  return { index, term, kind, payload: frame.subarray(ENTRY_HEAD_BYTES) };
}

/** See `Journal.allEntries`. One pass over the files, so that a thousand replicas cost no more than one. */
export async function* scanEntries(
  files: FileSet,
  replicas: ReplicaSet,
  fromIndex: (replicaId: number) => number,
): AsyncGenerator<readonly ReplicaEntry[]> {
  const wanted = new Map<number, WantedEntries>();
  const outOfOrder: WantedEntries[] = [];
  for (const replica of replicas.all()) {
    const { replicaId } = replica.record;
    const one = { replica, from: fromIndex(replicaId) };
    // Entries that were copied forward stand behind younger ones.
    if (replica.entries.isInFileOrder()) wanted.set(replicaId, one);
    else outOfOrder.push(one);
  }
  for (const file of files.kept()) yield* scanFile(file, wanted);
  for await (const found of readScattered(files, outOfOrder)) yield found.map(({ entry }) => entry);
}

async function* scanFile(
  file: JournalFile,
  wanted: ReadonlyMap<number, WantedEntries>,
): AsyncGenerator<readonly ReplicaEntry[]> {
  const end = file.endPosition;
  const window = new ReadWindow(end, file);
  let position = FIRST_FLUSH;
  while (position < end) {
    const header = decodeFlushHeader(await window.get(position, HEADER_BYTES), file);
    if (typeof header === "string") {
      throw journalCorrupt("a flush is corrupt", { sequence: file.sequence, position });
    }
    // A copy: the window moves on while the caller still has the payloads.
    const bytes = (await window.get(position + HEADER_BYTES, header.frameBytes)).slice();
    const view = viewOf(bytes);
    const entries: ReplicaEntry[] = [];
    for (let at = 0; at < bytes.length; at += frameBytesAt(view, at)) {
      const replicaId = readU64(view, at + REPLICA_AT);
      const found = wanted.get(replicaId);
      if (found === undefined || at + BODY_AT + 8 > bytes.length) continue;
      const place = found.replica.entries.at(readU64(view, at + BODY_AT));
      const framePosition = position + HEADER_BYTES + at;
      const isLive = place?.file === file.sequence && place.position === framePosition;
      if (!isLive || place.index < found.from) continue;
      const frame = bytes.subarray(at, at + frameBytesAt(view, at));
      entries.push({ replicaId, ...checkEntry(frame, { file, place, replica: found.replica }) });
    }
    if (entries.length > 0) yield entries;
    position += flushBytes(header.frameBytes);
  }
}

const WINDOW_BYTES = 1024 * 1024;

/** Reads of a file that go forward mostly: one large read serves many small ones. */
export class ReadWindow {
  readonly #fileEnd: number;
  readonly #file: Pick<File, "read">;
  #bytes = new Uint8Array(0);
  #start = 0;
  #end = 0;
  /** The sum of all reads from the file. */
  readBytes = 0;

  /** @param fileEnd no more than what is before it is read ahead */
  constructor(fileEnd: number, file: Pick<File, "read">) {
    this.#fileEnd = fileEnd;
    this.#file = file;
  }

  /**
   * @returns a view of `count` bytes from `at` on, fewer at the end of the file; it is good until the
   *   next call
   * @throws {ProglogError} DISK_FAILED
   */
  async get(at: number, count: number): Promise<Uint8Array> {
    if (at < this.#start || at + count > this.#end) await this.#fill(at, count);
    const from = at - this.#start;
    return this.#bytes.subarray(from, Math.min(from + count, this.#end - this.#start));
  }

  async #fill(at: number, count: number): Promise<void> {
    const size = Math.max(count, Math.min(WINDOW_BYTES, this.#fileEnd - at));
    if (this.#bytes.length < size) this.#bytes = new Uint8Array(size);
    const got = await readAt(this.#file, this.#bytes.subarray(0, size), at);
    this.#start = at;
    this.#end = at + got;
    this.readBytes += got;
  }
}
