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
    if (place !== first) {
      const gap = place.position - end;
      const isNear = place.file === first.file && gap >= 0 && gap <= SKIPPED_BYTES_MAX;
      if (!isNear || place.position + frameBytes(place) - first.position > READ_BYTES_MAX) break;
    }
    places.push(place);
    end = place.position + frameBytes(place);
  }
  return places;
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
  const wanted = new Map<number, { replica: Replica; from: number }>();
  const outOfOrder: Replica[] = [];
  for (const replica of replicas.all()) {
    const { replicaId } = replica.record;
    // Entries that were copied forward stand behind younger ones.
    if (!replica.entries.isInFileOrder()) outOfOrder.push(replica);
    else wanted.set(replicaId, { replica, from: fromIndex(replicaId) });
  }
  for (const file of files.kept()) yield* scanFile(file, wanted);
  for (const replica of outOfOrder) {
    const { replicaId } = replica.record;
    for await (const entry of readEntries(files, replica, fromIndex(replicaId))) {
      yield [{ replicaId, ...entry }];
    }
  }
}

async function* scanFile(
  file: JournalFile,
  wanted: ReadonlyMap<number, { readonly replica: Replica; readonly from: number }>,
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
  }
}
