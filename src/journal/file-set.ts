import { assertShared, elementAt, ifThere, madeByNewer, ProglogError } from "../base/errors.ts";
import { KIB, type Position } from "../base/units.ts";
import { JOURNAL_DIR } from "../storage/layout.ts";
import { Allocator } from "./allocator.ts";
import type { LiveCounts } from "./entry-table.ts";
import { type FileJob, FileJobs, type FilesOwner, isHeldFile } from "./file-jobs.ts";
import { BLOCK_BYTES, encodeFileHead, FIRST_FLUSH } from "./format.ts";
import { DIGITS, JournalFile, journalPath, synced, walName } from "./journal-file.ts";
import type { SyncLatency } from "./sync-latency.ts";
import type { JournalSettings } from "./types.ts";

/** Zeros in the first file of a new journal: fewer, so that a new node starts quickly. */
const FIRST_ALLOCATION_BYTES = 256 * KIB;

/** Room at the end of each file for votes and trims when no other file can be had. */
const RESERVE_BYTES = 256 * KIB;

/** So many free files are always kept for later use. */
const FREE_FILES_KEPT = 2;

/** Further ones are deleted when the load has not needed that many during a period of this length. */
const PERIOD_MS = 15_000;

/** The time after which a file that could not be renamed or deleted is tried again. */
const HELD_RETRY_MS = 1_000;

/** The zeros that replace its older content are synced only when it is used again. */
type FreeFile = Pick<JournalFile, "sequence" | "contentFrom">;

/**
 * The journal's files: makes the next one before it is needed, fills files with
 * zeros ahead of the flushes, and reuses files without live entries.
 *
 * All of that is done by one job at a time, most of it while flushes continue.
 */
export class FileSet {
  readonly #options: JournalSettings;
  readonly #counts: LiveCounts;
  readonly #reserveBytes: number;
  /** From the oldest kept to the current one; the current one is the last. */
  readonly #files: JournalFile[];
  #next: JournalFile | undefined;
  /** The oldest is used or deleted first, so that none keeps erased records for long. */
  readonly #free: FreeFile[] = [];
  /** Names of free files that will not be used again, and are not deleted yet. */
  readonly #unwanted = new Set<string>();
  /** Set while the next attempt at a held file waits. */
  #cancelHeldRetry: (() => void) | undefined;
  #isHeldWarned = false;
  /** The lowest number of free files in this period, and its end. */
  #period = { freeCountMin: 0, endMs: 0 };
  /** The number of free files that the last period did not need, and that are not deleted yet. */
  #unneededCount = 0;
  /** The disk space that free files beyond {@link FREE_FILES_KEPT} may take. */
  #spareBytesMax = 0;
  readonly #allocator: Allocator;
  /** Free, as soon as its new name is durable. */
  #renamed: JournalFile | undefined;
  readonly #jobs: FileJobs;
  #isBackgroundJobWaiting = false;
  /** The files up to this sequence are deleted instead of being reused: see {@link retire}. */
  retiredThrough = 0;

  /** @param files from the oldest to the current one; empty for a new journal, see {@link begin} */
  constructor(
    options: JournalSettings,
    counts: LiveCounts,
    files: readonly JournalFile[],
    owner: FilesOwner,
    latency: SyncLatency,
  ) {
    this.#allocator = new Allocator(options.clock, latency);
    this.#options = options;
    this.#counts = counts;
    this.#reserveBytes = Math.min(
      RESERVE_BYTES,
      Math.floor(options.fileBytes / 4 / BLOCK_BYTES) * BLOCK_BYTES,
    );
    this.#files = [...files];
    this.#jobs = new FileJobs(options, owner);
  }

  /** Makes the first file of a new journal. Rejects with the platform's error. */
  async begin(): Promise<void> {
    assertShared(this.#files.length === 0, "The journal has begun");
    const bytes = Math.min(FIRST_ALLOCATION_BYTES, this.#options.fileBytes) + this.#reserveBytes;
    this.#files.push(await this.#make(1, bytes));
  }

  get current(): JournalFile {
    const current = this.#files.at(-1);
    assertShared(current !== undefined, "The journal has no file");
    return current;
  }

  get oldest(): JournalFile {
    return this.#files[0] ?? this.current;
  }

  /** Bytes of all flushes in the files kept. */
  get usedBytes(): number {
    let total = 0;
    for (const file of this.#files) total += file.endPosition - FIRST_FLUSH;
    return total;
  }

  /** From the oldest to the current one. */
  kept(): readonly JournalFile[] {
    return [...this.#files];
  }

  /** Undefined when that file is not kept any more. */
  file(sequence: number): JournalFile | undefined {
    return this.#files[sequence - this.oldest.sequence];
  }

  /**
   * Makes room for the next flush, in the current file or by going on to the next one.
   *
   * @param bytesOf says how large the flush is; larger when it opens a file, because of the list
   * @param isUrgent true to use the reserve when there is no other room
   * @returns true when {@link canWrite}; false when the disk is full: then `onRoom` is called when
   *   that has changed
   */
  async prepare(bytesOf: () => number, isUrgent: boolean): Promise<boolean> {
    for (;;) {
      const bytes = bytesOf();
      if (this.canWrite(bytes, isUrgent)) return true;
      const isFitting = this.#fitsCurrent(bytes);
      const job = isFitting ? this.#growTo(this.#end(bytes) + this.#reserveBytes) : this.#makeNext;
      if (!(await this.#jobs.attempt(job))) return this.canWrite(bytesOf(), isUrgent);
      if (!isFitting) await this.#roll();
    }
  }

  /** True when a flush of `bytes` can be written now. Only an urgent one may leave less than the reserve. */
  canWrite(bytes: number, isUrgent: boolean): boolean {
    const { allocatedBytes } = this.current;
    const isFitting = this.#fitsCurrent(bytes);
    if (isUrgent && this.#end(bytes) <= allocatedBytes) return isFitting || this.isOutOfSpace;
    return isFitting && this.#end(bytes) + this.#reserveBytes <= allocatedBytes;
  }

  /** The disk space for a new file and its first growth. */
  get newFileBytes(): number {
    return 2 * Math.min(this.#allocator.aheadBytes, this.#options.fileBytes);
  }

  get hasSpareReserve(): boolean {
    return this.#end(this.#reserveBytes / 2) <= this.current.allocatedBytes;
  }

  /** Does in the background what will be needed soon. Called after each flush; cheap when nothing is. */
  lookAhead(): void {
    if (this.#isBackgroundJobWaiting || this.#jobs.isStopped) return;
    if (this.#soon() === undefined) return;
    this.#isBackgroundJobWaiting = true;
    this.#jobs.start(async () => {
      this.#isBackgroundJobWaiting = false;
      await this.#soon()?.();
    });
  }

  /**
   * Sets the disk space for further free files, and deletes those that exceed it or were not needed lately. Call it
   * regularly, also while nothing is written.
   */
  limitFreeFiles(bytesMax: number): void {
    this.#spareBytesMax = bytesMax;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs >= this.#period.endMs) {
      this.#unneededCount = Math.max(0, this.#period.freeCountMin - FREE_FILES_KEPT);
      this.#period = { freeCountMin: this.#free.length, endMs: nowMs + PERIOD_MS };
    }
    if (this.#hasSurplus) this.lookAhead();
  }

  /** True while something found no room and waits to be tried again. */
  get isOutOfSpace(): boolean {
    return this.#jobs.isOutOfSpace;
  }

  /** Goes on in the next file though the current one has room. @returns false when the disk is full */
  async goOn(): Promise<boolean> {
    if (!(await this.#jobs.attempt(this.#makeNext))) return false;
    await this.#roll();
    return true;
  }

  /** Frees all files without live entries, so that they are reused or deleted. */
  async release(): Promise<void> {
    if (this.#isReleasable()) await this.#jobs.run(this.#release);
  }

  /**
   * Ends the use of all files that exist now, because they may contain records that must not remain. A reused file has
   * old content behind its last flush, so this includes the file that was made ahead, and deletes the free ones.
   * @returns false if it must be called again
   */
  retire(): Promise<boolean> {
    return this.#jobs.run(async () => {
      this.retiredThrough = (this.#next ?? this.current).sequence;
      while (this.#free.length > 0) this.#giveUpOldestFree();
      await this.#unlessHeld(() => this.#deleteRetiredFree());
    });
  }

  /** Deletes the retired files that have no live entries. @returns true if all of them are gone, also after a power cut */
  async deleteRetired(): Promise<boolean> {
    let isGone = false;
    await this.#jobs.run(async () => {
      await this.#release();
      const isDeleted = await this.#unlessHeld(() => this.#deleteRetiredFree());
      isGone = isDeleted && !this.#renamed && this.oldest.sequence > this.retiredThrough;
    });
    return isGone;
  }

  /** Whether the ordinary reuse of files has left nothing that was written up to this sequence, also after a power cut. */
  async hasOverwritten(sequence: number): Promise<boolean> {
    let isGone = false;
    await this.#jobs.attempt(async () => {
      const files = [...this.#files, ...this.#free, this.#next ?? this.current];
      if (files.some(({ contentFrom }) => contentFrom <= sequence)) return;
      if (this.#renamed !== undefined || this.#unwanted.size > 0) return;
      // Some files may have been deleted instead.
      await synced(this.#options.fs.syncDir(JOURNAL_DIR));
      isGone = true;
    });
    return isGone;
  }

  /**
   * Name of a kept file that another program has deleted, moved or replaced; undefined when all are there. Rejects when
   * that cannot be found out now.
   */
  async lost(): Promise<string | undefined> {
    // Not while a job renames files.
    return await this.#jobs.between(async () => {
      for (const file of this.#files) {
        const path = journalPath(walName(file.sequence));
        if (!(await file.isAt(this.#options.fs, path))) return path;
      }
      return undefined;
    });
  }

  /** Resolves when no job runs or waits. */
  settled(): Promise<void> {
    return this.#jobs.settled();
  }

  /** Stops retrying, waits for the work in progress, and closes all files. */
  async close(): Promise<void> {
    await this.#jobs.stop();
    this.#cancelHeldRetry?.();
    for (const file of this.#files) await file.close();
    await this.#next?.close();
    await this.#renamed?.close();
  }

  #end(bytes: number): number {
    return this.current.endPosition + bytes;
  }

  /** A flush larger than a file makes a file of its own size. */
  #fitsCurrent(bytes: number): boolean {
    const { isDamaged, isUnused, sequence } = this.current;
    const isEnded = isDamaged || sequence <= this.retiredThrough;
    return isUnused || (!isEnded && this.#end(bytes) <= this.#options.fileBytes);
  }

  #soon(): FileJob | undefined {
    const hasUnused = this.#isReleasable() || this.#hasSurplus || this.#unwanted.size > 0;
    if ((hasUnused || this.#renamed) && !this.#cancelHeldRetry) return this.#release;
    if (this.isOutOfSpace) return undefined;
    const { allocatedBytes, endPosition } = this.current;
    const wanted = this.#options.fileBytes + this.#reserveBytes;
    const { aheadBytes } = this.#allocator;
    const isShort = allocatedBytes - endPosition < aheadBytes / 2 + this.#reserveBytes;
    if (isShort && allocatedBytes < wanted) {
      return this.#growTo(Math.min(wanted, allocatedBytes + aheadBytes));
    }
    if (this.#next === undefined && endPosition > this.#options.fileBytes / 2)
      return this.#makeNext;
    return undefined;
  }

  #growTo(bytes: number): FileJob {
    const file = this.current;
    return async () => {
      const wanted = this.#options.fileBytes + this.#reserveBytes;
      const ahead = Math.min(wanted, file.allocatedBytes + this.#allocator.aheadBytes);
      if (file.allocatedBytes < bytes) await this.#allocator.fill(file, Math.max(bytes, ahead));
    };
  }

  readonly #makeNext: FileJob = async () => {
    const { fileBytes } = this.#options;
    const bytes = Math.min(this.#allocator.aheadBytes, fileBytes + this.#reserveBytes);
    const sequence = this.current.sequence + 1;
    while (this.#next === undefined) {
      try {
        this.#next = await this.#make(sequence, bytes);
      } catch (error) {
        const isReused = (this.#free[0]?.sequence ?? sequence) !== sequence;
        if (!isReused || !isHeldFile(error)) throw error;
        this.#giveUpOldestFree();
      }
    }
  };

  /**
   * Makes a file, from a free one if there is one. It is renamed when its new head is durable. The head has a new salt, so
   * the old content of the file is not valid any more.
   */
  async #make(sequence: number, bytes: number): Promise<JournalFile> {
    const { fs, random, sync } = this.#options;
    if (this.#free.length === 0) this.#free.push({ sequence, contentFrom: sequence });
    const formerSequence = elementAt(this.#free, 0).sequence;
    const name = freeName(formerSequence);
    const salt = random.safeInteger();
    const plain = await fs.open(journalPath(name), { mode: "create" });
    try {
      const size = await plain.size();
      await plain.write([encodeFileHead({ sequence, salt })], 0 as Position);
      const file = new JournalFile({ sequence, salt }, plain, Math.max(size, BLOCK_BYTES));
      await this.#allocator.fill(file, bytes);
      file.contentFrom = formerSequence;
      await fs.rename(journalPath(name), journalPath(walName(sequence)));
      this.#dropOldestFree();
      await synced(fs.syncDir(JOURNAL_DIR));
      if (sync === "always") await file.openDurable(fs);
      return file;
    } catch (error) {
      await plain.close();
      throw error;
    }
  }

  async #roll(): Promise<void> {
    const next = this.#next;
    assertShared(next !== undefined, "There is no next file");
    // The first flush of the next file will say that all before it is synced.
    if (this.#options.sync === "none") await synced(this.current.sync());
    await this.current.finish();
    this.#files.push(next);
    this.#next = undefined;
    this.#options.logger.debug("Switched to the next journal file", { sequence: next.sequence });
  }

  /** Only front to back, so that the sequence never has a gap. */
  #isReleasable(): boolean {
    const { oldest, current } = this;
    if (oldest === current || current.isUnused) return false;
    return this.#counts.of(oldest.sequence) === 0 && !oldest.isRead;
  }

  get #hasSurplus(): boolean {
    const spareBytes = (this.#free.length - FREE_FILES_KEPT) * this.#options.fileBytes;
    return spareBytes > (this.#unneededCount > 0 ? 0 : this.#spareBytesMax);
  }

  #dropOldestFree(): void {
    this.#free.shift();
    this.#unneededCount = Math.max(0, this.#unneededCount - 1);
    this.#period.freeCountMin = Math.min(this.#period.freeCountMin, this.#free.length);
  }

  #giveUpOldestFree(): void {
    this.#unwanted.add(freeName(elementAt(this.#free, 0).sequence));
    this.#dropOldestFree();
  }

  /**
   * Runs work that gets rid of files. The journal needs none of them to continue, so a held file is no lack of space.
   * @returns false if the work has met such a file. Files are then released again later
   */
  async #unlessHeld(work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      if (!isHeldFile(error)) throw error;
      const { clock, logger } = this.#options;
      const message =
        "Cannot remove an old journal file, which another program may have open; the journal grows until it can";
      if (!this.#isHeldWarned) logger.warn(message, {}, error);
      this.#isHeldWarned = true;
      this.#cancelHeldRetry ??= clock.schedule(HELD_RETRY_MS, () => {
        this.#cancelHeldRetry = undefined;
        this.lookAhead();
      });
      return false;
    }
  }

  /** It lists the directory, which also has the files whose deletion has failed. */
  async #deleteRetiredFree(): Promise<void> {
    const { fs } = this.#options;
    for (const name of await fs.list(JOURNAL_DIR)) {
      const parsed = parseJournalFileName(name);
      if (parsed?.kind !== "free" || parsed.sequence > this.retiredThrough) continue;
      if (parsed.sequence === this.#renamed?.sequence) continue;
      await ifThere(fs.remove(journalPath(name)));
      this.#unwanted.delete(name);
    }
    await synced(fs.syncDir(JOURNAL_DIR));
  }

  readonly #release: FileJob = async () => {
    const isFreed = await this.#unlessHeld(() => this.#freeUnused());
    while (this.#hasSurplus) this.#giveUpOldestFree();
    await this.#deleteUnwanted();
    if (isFreed && this.#unwanted.size === 0) this.#isHeldWarned = false;
    // Without waiting for the next attempt: there may be room now.
    this.#jobs.retry();
  };

  async #deleteUnwanted(): Promise<void> {
    for (const name of this.#unwanted) {
      await this.#unlessHeld(async () => {
        await ifThere(this.#options.fs.remove(journalPath(name)));
        this.#unwanted.delete(name);
      });
    }
  }

  async #freeUnused(): Promise<void> {
    const { fs, sync, fileBytes } = this.#options;
    while (this.#renamed !== undefined || this.#isReleasable()) {
      const file = this.#renamed ?? this.oldest;
      const name = freeName(file.sequence);
      if (file !== this.#renamed) {
        // Later flushes say that its entries are not needed: these must be durable first.
        if (sync === "none") await synced(this.current.sync());
        // It does not matter if another program has deleted the file.
        await ifThere(fs.rename(journalPath(walName(file.sequence)), journalPath(name)));
        this.#files.shift();
        this.#counts.forget(file.sequence);
        this.#renamed = file;
      }
      await synced(fs.syncDir(JOURNAL_DIR));
      const isUsual = file.allocatedBytes <= fileBytes + this.#reserveBytes;
      const isKept = isUsual && file.sequence > this.retiredThrough && (await file.clearRest());
      this.#renamed = undefined;
      await file.close();
      if (isKept) this.#free.push({ sequence: file.sequence, contentFrom: file.contentFrom });
      else this.#unwanted.add(name);
      // On a full disk, the next rename may need this space.
      await this.#deleteUnwanted();
    }
  }
}

/**
 * Names in `journal/`:
 *
 *     00000000000000000007.wal    file 7 of the journal: its head and flushes count
 *     00000000000000000003.free   space for a later file, once file 3: its content does not count
 */
interface JournalFileName {
  readonly kind: "wal" | "free";
  readonly sequence: number;
}

function freeName(sequence: number): string {
  return `${`${sequence}`.padStart(DIGITS, "0")}.free`;
}

/** Undefined when `name` is not that of a journal's file. */
export function parseJournalFileName(name: string): JournalFileName | undefined {
  const found = /^(\d{20})\.(wal|free)$/.exec(name);
  if (found === null) return undefined;
  const sequence = Number(found[1]);
  if (!Number.isSafeInteger(sequence) || sequence < 1) return undefined;
  return { kind: found[2] === "wal" ? "wal" : "free", sequence };
}

/** What is known of an append after the disk has failed. */
type Outcome = "none" | "unknown";

/**
 * Damage of what was synced. Files are kept as they are.
 *
 * @param message the present state, as in "Cannot open the journal: <message>"
 */
export function journalCorrupt(
  message: string,
  place: { readonly sequence: number; readonly position: number },
): ProglogError {
  const file = walName(place.sequence);
  return new ProglogError(
    "JOURNAL_CORRUPT",
    `Cannot use the journal: ${message} (${file} at byte ${place.position}). ` +
      "Data that was synced to disk is corrupt or missing",
    { metadata: { file, position: place.position } },
  );
}

export function journalUnsupported(place: {
  readonly sequence: number;
  readonly position: number;
}): ProglogError {
  const file = walName(place.sequence);
  return madeByNewer(`the journal, ${file} at byte ${place.position}`, {
    metadata: { file, position: place.position },
  });
}

/** The error of an append or a hard state when the disk has failed. */
export function appendFailed(cause: unknown, outcome: Outcome): ProglogError {
  const known = outcome === "none" ? "was not written" : "may or may not have been written";
  return new ProglogError(
    "DISK_FAILED",
    `Cannot append to the journal: the disk failed, and the data ${known}`,
    { metadata: { outcome }, cause },
  );
}
