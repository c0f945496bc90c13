import { readU64, viewOf } from "../base/bytes.ts";
import type { Logger } from "../base/environment.ts";
import type { Position } from "../base/units.ts";
import type { File, FileSystem } from "../platform/file-system.ts";
import { JOURNAL_DIR } from "../storage/layout.ts";
import { journalCorrupt, journalUnsupported, parseJournalFileName } from "./file-set.ts";
import type { FlushChain } from "./flush.ts";
import {
  BLOCK_BYTES,
  checkFrames,
  type DecodedFlushHeader,
  decodeFileHead,
  decodeFlushHeader,
  FIRST_FLUSH,
  FrameType,
  flushBytes,
  frameBytesAt,
  HEADER_BYTES,
  REPLICA_AT,
  TYPE_AT,
} from "./format.ts";
import { JournalFile, journalPath, synced, walName } from "./journal-file.ts";
import { ReadWindow, readEntries } from "./reader.ts";
import { ReplicaSet } from "./replica-set.ts";
import type { JournalRecovery, StoredEntry } from "./types.ts";

/** Where and why no further flush was found. */
interface Stop {
  readonly sequence: number;
  readonly position: number;
  /** For a person. */
  readonly why: string;
  /** True when there is a header of this file: a flush was begun here. */
  readonly isBegun: boolean;
}

/** Reads a journal, and repairs it before it is written to. */
export class Recovery {
  readonly replicas = new ReplicaSet();
  /** Files with flushes, from the oldest to the current one; empty: there is no journal yet. */
  readonly files: RecoveredFile[] = [];
  readonly #fs: FileSystem;
  readonly #logger: Logger;
  readonly #mode: "read" | "write";
  /** Names of files that were made ahead and hold nothing, the newest first. */
  readonly #unusedNames: string[] = [];
  readonly #freeNames: string[] = [];
  /** Undefined while it is not known which flush is the first one here. */
  #last: LastFlush | undefined;
  #stop: Stop | undefined;
  /** The file after the end, in which the next flush is not the first thing either. */
  #beyond: Stop | undefined;
  /** Flushes of which no later one says that they are synced, oldest first. */
  readonly #unsynced: { sequence: number; position: number; number: number }[] = [];
  /** In the last file: where headers of flushes begin that do not count. */
  readonly #stalePositions: number[] = [];
  readonly #counts = { flushCount: 0, entryCount: 0, flushBytes: 0 };
  #isCleanStop = true;
  #isAlwaysSynced = true;

  /** @param mode "read" for tools that only look; the files cannot be repaired then */
  constructor(fs: FileSystem, logger: Logger, mode: "read" | "write" = "write") {
    this.#fs = fs;
    this.#logger = logger;
    this.#mode = mode;
  }

  /**
   * Reads all files. Changes nothing on the disk.
   * @throws {ProglogError} JOURNAL_CORRUPT, DATA_DIR_INVALID, DISK_FAILED; all files are closed then
   */
  async run(): Promise<void> {
    try {
      const sequences = await this.#list();
      for (const sequence of sequences) {
        await this.#openFile(sequence, sequence === sequences.at(-1));
      }
      await this.#readFlushes();
      await this.#judgeEnd();
      await this.#setUnusedAside();
    } catch (error) {
      await this.closeAll();
      throw error;
    }
  }

  /** Reads the entries of a partition after its checkpoint, for a tool that does not open the journal. */
  async *entriesOf(partitionId: number): AsyncGenerator<StoredEntry> {
    const file = (sequence: number) => {
      const found = this.files.find((one) => one.sequence === sequence);
      return found && new JournalFile(found, found.file, found.sizeBytes, found.endPosition);
    };
    for (const replica of this.replicas.values())
      if (replica.record.partitionId === partitionId) yield* readEntries({ file }, replica, 0);
  }

  async closeAll(): Promise<void> {
    for (const { file } of this.files) await file.close();
  }

  /** The end of the journal, which the next flush follows. All is synced after {@link repair}. */
  get chain(): FlushChain {
    const { number, headerCrc } = this.#last ?? NO_FLUSH;
    return { number, headerCrc, syncedThrough: number };
  }

  get info(): JournalRecovery {
    const stop = this.#stop;
    return {
      ...this.#counts,
      isCleanStop: this.#isCleanStop,
      isAlwaysSynced: this.#isAlwaysSynced,
      fileCount: this.files.length,
      endFile: stop === undefined ? "" : walName(stop.sequence),
      endPosition: stop?.position ?? 0,
      endReason: stop?.why ?? "there is no journal yet",
      isTorn: stop?.isBegun === true || this.#stalePositions.length > 0,
    };
  }

  /** @returns the places in the journal of its files, ascending */
  async #list(): Promise<readonly number[]> {
    const sequences: number[] = [];
    for (const name of await this.#fs.list(JOURNAL_DIR)) {
      const parsed = parseJournalFileName(name);
      if (parsed?.kind === "wal") sequences.push(parsed.sequence);
      else if (parsed?.kind === "free") this.#freeNames.push(name);
      else this.#logger.warn("Ignoring an unknown file in the journal directory", { name });
    }
    for (const [at, sequence] of sequences.entries()) {
      const before = sequences[at - 1];
      if (before === undefined || sequence === before + 1) continue;
      const missing = { sequence: before + 1, position: 0 };
      throw journalCorrupt("a file is missing from the sequence", missing);
    }
    return sequences;
  }

  async #openFile(sequence: number, isLast: boolean): Promise<void> {
    const file = await this.#fs.open(journalPath(walName(sequence)), { mode: this.#mode });
    const found = new RecoveredFile(sequence, file, await file.size());
    // Before it is judged, so that it is closed when the judgement is bad.
    this.files.push(found);
    if (await found.readHead()) return;
    // A first file that is not file 1 had others before it, which went only when it held the list.
    let isBegun = !isLast || (this.files.length === 1 && sequence > 1);
    await found.headers(FIRST_FLUSH, undefined, () => {
      isBegun = true;
      return true;
    });
    if (isBegun) throw journalCorrupt("a file header is corrupt", { sequence, position: 0 });
    // Heads are synced before files get their names, so this is damage too, of a file without content.
    this.files.pop();
    await file.close();
    this.#unusedNames.push(walName(sequence));
  }

  async #readFlushes(): Promise<void> {
    for (const [at, file] of this.files.entries()) {
      if (file.sequence === 1) this.#last = NO_FLUSH;
      const stop = await this.#readFile(file);
      // A file in which the next flush is not the first thing was not begun: the journal ends before it.
      if (stop.position === FIRST_FLUSH && at > 0) {
        this.#beyond = stop;
        return;
      }
      this.#stop = stop;
      if (stop.position === FIRST_FLUSH) return;
    }
  }

  async #readFile(file: RecoveredFile): Promise<Stop> {
    for (;;) {
      const found = await file.nextFlush(this.#last);
      if ("why" in found) return found;
      const { header, frames } = found;
      const { sequence, endPosition: position } = file;
      this.#apply(frames, { file: sequence, position });
      while ((this.#unsynced[0]?.number ?? Infinity) <= header.syncedThrough)
        this.#unsynced.shift();
      this.#unsynced.push({ sequence, position, number: header.number });
      if (header.syncedThrough < header.number - 1) this.#isAlwaysSynced = false;
      this.#last = header;
      this.#counts.flushCount += 1;
      this.#counts.flushBytes += flushBytes(header.frameBytes);
      file.endPosition += flushBytes(header.frameBytes);
    }
  }

  #apply(frames: DataView, flush: { readonly file: number; readonly position: number }): void {
    this.#isCleanStop = false;
    if (flush.position === FIRST_FLUSH) {
      const listed = new Set<number>();
      visitFrames(frames, (at, type) => {
        if (type === FrameType.replicaListed) listed.add(readU64(frames, at + REPLICA_AT));
      });
      this.replicas.keepOnly(listed);
    }
    visitFrames(frames, (at, type) => {
      const position = flush.position + HEADER_BYTES + at;
      const fault = this.replicas.apply(frames, at, { file: flush.file, position });
      if (fault !== undefined) throw journalCorrupt(fault, { sequence: flush.file, position });
      if (type === FrameType.entry || type === FrameType.copiedEntry) this.#counts.entryCount += 1;
      this.#isCleanStop = type === FrameType.closeMark;
    });
  }

  /**
   * The journal ends where the next flush is not valid, unless something behind that place says that
   * it was synced: then it is damage.
   */
  async #judgeEnd(): Promise<void> {
    const stop = this.#stop;
    if (stop === undefined) return;
    const number = this.#last && this.#last.number + 1;
    // Every file's first flush is synced before a second one: any later header covers it.
    const isClaim = (syncedThrough: number) => number === undefined || syncedThrough >= number;
    const damage = (claim: string, { why, ...place }: Stop = stop) =>
      journalCorrupt(
        `flush ${number ?? "(unknown)"} is corrupt (${why}), although it was synced: ${claim}`,
        place,
      );
    for (const file of this.files) {
      if (file.sequence < stop.sequence) continue;
      const isEndFile = file.sequence === stop.sequence;
      // The first flush of all says nothing about itself.
      const from = number === undefined ? FIRST_FLUSH + BLOCK_BYTES : file.endPosition;
      await file.headers(from, file.salt, (header, position) => {
        if (isClaim(header.syncedThrough)) {
          const place = `${walName(file.sequence)} at byte ${position}`;
          const claim = `flush ${header.number} in ${place} confirms the sync`;
          // Nothing was begun at the end of one file, so it was the first of the next.
          const isFirst = file.sequence === this.#beyond?.sequence && position > FIRST_FLUSH;
          throw damage(claim, isFirst && !stop.isBegun ? this.#beyond : stop);
        }
        if (isEndFile) this.#stalePositions.push(position);
        return false;
      });
    }
    if (number === undefined) throw damage("an earlier file has already been recycled");
    const gap = this.replicas.gap();
    if (gap !== undefined) throw journalCorrupt(gap, stop);
  }

  /** Files behind the end were made ahead, and no flush was completed in them. */
  async #setUnusedAside(): Promise<void> {
    const end = this.#stop?.sequence ?? 0;
    for (;;) {
      const last = this.files.at(-1);
      if (last === undefined || last.sequence <= end) return;
      this.files.pop();
      await last.file.close();
      this.#unusedNames.push(walName(last.sequence));
    }
  }

  /**
   * Makes the files on the disk equal to what was read, before anything depends on it.
   *
   * 1. Writes again all flushes that no later one says were synced. They were read from the page
   *    cache, which may show what the disk never got: after a failed sync, or when the process before
   *    was killed between write and sync.
   * 2. Clears what follows the last flush. Only a block that begins with a valid header of this very
   *    file (sequence and salt fit) could ever be mistaken for a flush, at the end or in the search for
   *    one that claims more. All such blocks behind the end are known from that search; they and the block
   *    where the next flush goes are overwritten with zeros. Bytes between them cannot become a header
   *    by being left alone, and flushes begin and end at whole blocks, so a later flush that is
   *    torn cannot complete half of an old header either.
   * 3. Deletes files that were made ahead, and free ones. They could be used again, but the directory as
   *    the page cache shows it may lie as well: a file renamed twice, of which the disk knows only one
   *    time, would have two names.
   *
   * A crash at any place in here is recovered by doing it again.
   */
  async repair(): Promise<void> {
    const [unsynced] = this.#unsynced;
    for (const file of this.files) {
      if (unsynced === undefined || file.sequence < unsynced.sequence) continue;
      await file.rewrite(file.sequence === unsynced.sequence ? unsynced.position : BLOCK_BYTES);
    }
    await this.files.at(-1)?.clear(this.#stalePositions);
    // The newest first, each one durably: a gap in the sequence would be damage.
    for (const name of [...this.#unusedNames, ...this.#freeNames]) {
      await this.#fs.remove(journalPath(name));
      await synced(this.#fs.syncDir(JOURNAL_DIR));
    }
  }
}

function visitFrames(frames: DataView, visit: (at: number, type: number) => void): void {
  let at = 0;
  while (at < frames.byteLength) {
    visit(at, frames.getUint8(at + TYPE_AT));
    at += frameBytesAt(frames, at);
  }
}

/** The flush that the next one must follow. */
type LastFlush = Pick<FlushChain, "number" | "headerCrc">;

const NO_FLUSH: LastFlush = { number: 0, headerCrc: 0 };

interface FoundFlush {
  readonly header: DecodedFlushHeader;
  /** A view, good until the next read. */
  readonly frames: DataView;
}

/** Written again at a time. */
const CHUNK_BYTES = 1024 * 1024;

/** One file of a journal that is being recovered or scrubbed. */
export class RecoveredFile {
  readonly sequence: number;
  readonly file: File;
  readonly sizeBytes: number;
  salt = 0;
  /** Where its valid flushes end. */
  endPosition = FIRST_FLUSH;
  readonly #window: ReadWindow;

  constructor(sequence: number, file: File, sizeBytes: number) {
    this.sequence = sequence;
    this.file = file;
    this.sizeBytes = sizeBytes;
    this.#window = new ReadWindow(sizeBytes, file);
  }

  /** What has been read of it, also ahead and repeatedly. */
  get readBytes(): number {
    return this.#window.readBytes;
  }

  /**
   * @returns false when the head is damaged, or is not that of the file of this name
   * @throws {ProglogError} DATA_DIR_INVALID for another version
   */
  async readHead(): Promise<boolean> {
    const head = decodeFileHead(await this.#window.get(0, HEADER_BYTES));
    if (head === "unsupported") throw journalUnsupported(this.#place(0));
    if (head === "damaged" || head.sequence !== this.sequence) return false;
    this.salt = head.salt;
    return true;
  }

  /**
   * Reads and checks the flush at {@link endPosition}.
   * @param last undefined: any may be there
   * @throws {ProglogError} DATA_DIR_INVALID for a valid flush of another version
   */
  async nextFlush(last: LastFlush | undefined): Promise<FoundFlush | Stop> {
    const place = this.#place(this.endPosition);
    const stop = (why: string, isBegun = true): Stop => ({ ...place, why, isBegun });
    const header = decodeFlushHeader(await this.#window.get(place.position, HEADER_BYTES), this);
    if (header === "unsupported") throw journalUnsupported(place);
    if (header === "none") return stop("no flush header was found", false);
    if (last !== undefined && header.number !== last.number + 1) {
      return stop(`expected flush ${last.number + 1}, got ${header.number}`);
    }
    if (last !== undefined && header.previousCrc !== last.headerCrc) {
      return stop("it does not continue the previous flush");
    }
    const start = place.position + HEADER_BYTES;
    // Before memory is taken for it: a header can be whole and its flush cut off.
    if (start + header.frameBytes > this.sizeBytes) return stop("the flush is truncated");
    const frames = await this.#window.get(start, header.frameBytes);
    const checked = checkFrames(frames, header);
    if (checked === "unsupported") throw journalUnsupported(place);
    return checked === "valid" ? { header, frames: viewOf(frames) } : stop(checked);
  }

  /**
   * Calls `visit` with all headers of this file from `from` on, wherever a flush can begin, whether
   * its frames are whole or not: a header alone proves that what it claims was synced.
   *
   * @param salt undefined: any
   * @param visit ends the search by returning true
   * @throws {ProglogError} DATA_DIR_INVALID for another version
   */
  async headers(
    from: number,
    salt: number | undefined,
    visit: (header: DecodedFlushHeader, position: number) => boolean,
  ): Promise<void> {
    const file = { sequence: this.sequence, salt };
    for (let at = Math.max(from, FIRST_FLUSH); at < this.sizeBytes; at += BLOCK_BYTES) {
      const header = decodeFlushHeader(await this.#window.get(at, HEADER_BYTES), file);
      if (header === "unsupported") throw journalUnsupported(this.#place(at));
      if (header !== "none" && visit(header, at)) return;
    }
  }

  /** Writes what is there from `from` to the last flush's end, and syncs it. */
  async rewrite(from: number): Promise<void> {
    const { file, endPosition } = this;
    for (let at = from; at < endPosition; at += CHUNK_BYTES) {
      // Zeros where the file ends inside of the last flush's padding.
      const chunk = new Uint8Array(Math.min(CHUNK_BYTES, endPosition - at));
      await file.read(chunk, at as Position);
      await file.write([chunk], at as Position);
    }
    if (from < endPosition) await synced(file.sync());
  }

  /** Puts zeros over the blocks at the end and at `stalePositions`. */
  async clear(stalePositions: readonly number[]): Promise<void> {
    for (const at of new Set([this.endPosition, ...stalePositions])) {
      // Never longer than it was: a full disk must not keep the node from starting.
      const count = Math.min(BLOCK_BYTES, this.sizeBytes - at);
      if (count > 0) await this.file.write([new Uint8Array(count)], at as Position);
    }
    await synced(this.file.sync());
  }

  #place(position: number): { readonly sequence: number; readonly position: number } {
    return { sequence: this.sequence, position };
  }
}
