import { assertShared, isNoSpace, platformCode } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { diskFailed, diskFull } from "../storage/errors.ts";
import { JOURNAL_DIR, parentOf } from "../storage/layout.ts";
import type { FileSet } from "./file-set.ts";
import type { PendingWrite } from "./flush.ts";
import { BLOCK_BYTES, ENTRY_HEAD_BYTES, FrameType } from "./format.ts";
import { JournalFile, synced } from "./journal-file.ts";
import { readEntries, readScattered, scanEntries } from "./reader.ts";
import { Recovery } from "./recovery.ts";
import type { Replica, ReplicaSet } from "./replica-set.ts";
import { findDamagedFile, type JournalDamage } from "./scrub.ts";
import type {
  AppendDone,
  EntryFacts,
  HardState,
  JournalOptions,
  JournalRecovery,
  JournalSettings,
  JournalUsage,
  RaftWrite,
  ReplicaEntry,
  ReplicaRecord,
  StoredEntry,
} from "./types.ts";
import { checkVote, checkWrite, JournalWriter, queuedOf } from "./writer.ts";

/** After a clean stop the next start reads at most so many bytes. */
const CLOSED_BYTES_MAX = MIB;

const FILE_BYTES = 64 * MIB;
const FILE_BYTES_MIN = 4 * BLOCK_BYTES;
const FLUSH_BYTES_MAX = 8 * MIB;

/** Copies in one flush. More would noticeably delay the appends that share it. */
const COPIED_COUNT_MAX = 1_024;

/**
 * The node's write-ahead log: entries and hard states of all replicas in one
 * sequence of flushes, one sync each. `format.ts` has the format.
 */
export class Journal {
  readonly recovery: JournalRecovery;
  readonly #replicas: ReplicaSet;
  readonly #writer: JournalWriter;
  readonly #files: FileSet;
  #closing: Promise<void> | undefined;
  /** Rises with each removal of a replica, whose entries stay in the files. It begins at 1 if they may have such entries. */
  removalCount = 0;
  /** The journal was closed with all writes synced. */
  isStoppedCleanly = false;

  private constructor(recovery: JournalRecovery, replicas: ReplicaSet, writer: JournalWriter) {
    this.recovery = recovery;
    this.#replicas = replicas;
    this.#writer = writer;
    this.#files = writer.files;
  }

  /**
   * Recovers the journal, or begins one. It cuts off only writes that were certainly never acknowledged.
   *
   * @throws {ProglogError} JOURNAL_CORRUPT (metadata `file`, `position`); DATA_DIR_INVALID for a format of another
   *   version; DISK_FULL when a new journal finds no room; DISK_FAILED
   */
  static async open(options: JournalOptions): Promise<Journal> {
    const settings = { fileBytes: FILE_BYTES, flushBytesMax: FLUSH_BYTES_MAX, ...options };
    const { fileBytes } = settings;
    assertShared(
      fileBytes % BLOCK_BYTES === 0 && fileBytes >= FILE_BYTES_MIN,
      `A journal file cannot have ${fileBytes} bytes`,
    );
    try {
      return await Journal.#open(settings);
    } catch (error) {
      if (isNoSpace(error)) throw diskFull("open the journal", error);
      throw platformCode(error) === undefined ? error : diskFailed("open the journal", error);
    }
  }

  /** Recovers the journal's files, repairs them on disk, and continues after their end. */
  static async #open(settings: JournalSettings): Promise<Journal> {
    const { fs, logger, sync } = settings;
    await fs.makeDir(JOURNAL_DIR);
    await synced(fs.syncDir(parentOf(JOURNAL_DIR)));
    const recovery = new Recovery(fs, logger);
    await recovery.run();
    try {
      await recovery.repair();
      const files = recovery.files.map((found) => {
        // The last flush is written whole again, its padding too.
        const sizeBytes = Math.max(found.sizeBytes, found.endPosition);
        return new JournalFile(found, found.file, sizeBytes, found.endPosition);
      });
      // Only the last one is written to.
      if (sync === "always") await files.at(-1)?.openDurable(fs);
      const writer = new JournalWriter(settings, recovery.replicas, files, recovery.chain);
      if (files.length === 0) await writer.files.begin();
      writer.files.lookAhead();
      const journal = new Journal(recovery.info, recovery.replicas, writer);
      // A file that recorded a removal may be gone, while a reused one still has that replica's entries.
      if (recovery.replicas.hasRemoved || writer.files.oldest.sequence > 1)
        journal.removalCount = 1;
      return journal;
    } catch (error) {
      await recovery.closeAll();
      throw error;
    }
  }

  /** Live replicas, as far as the journal is durable, in the order of their ids. */
  replicas(): readonly ReplicaRecord[] {
    return this.#replicas.all().map(({ record }) => record);
  }

  /** As {@link replicas}; undefined when there is no such replica. */
  replica(replicaId: number): ReplicaRecord | undefined {
    return this.#replicas.get(replicaId)?.record;
  }

  /** Index of the first entry that is still needed: one above the index of the last {@link setCheckpoint}. */
  firstIndex(replicaId: number): number {
    const { snapshotIndex } = this.#known(replicaId).record;
    return Math.max(snapshotIndex, this.#mark(replicaId)) + 1;
  }

  /** Index of the last durable entry; the checkpoint's index when there is none above it. */
  lastIndex(replicaId: number): number {
    const { record, entries } = this.#known(replicaId);
    const last = entries.isEmpty ? record.snapshotIndex : entries.lastIndex;
    return Math.max(last, this.#mark(replicaId));
  }

  /** Term of a durable entry or of the checkpoint's index; undefined for any other index. */
  termAt(replicaId: number, index: number): number | undefined {
    const { record, entries } = this.#known(replicaId);
    const mark = this.#writer.pendingMark(replicaId);
    if (index === mark?.index) return mark.term;
    return index === record.snapshotIndex ? record.snapshotTerm : entries.termAt(index);
  }

  /**
   * The replica's durable entries without their payloads, from memory. Always as the journal is now, until the
   * replica is removed. It may still have some entries before the checkpoint.
   */
  entryTable(replicaId: number): EntryFacts {
    return this.#known(replicaId).entries;
  }

  /**
   * Reads durable entries and verifies their checksums, from `fromIndex` (or the first one held, if that is higher)
   * to before `endIndex` (default: to the last one at the time of the call). Ends early at an entry that was dropped
   * meanwhile.
   *
   * @throws {ProglogError} JOURNAL_CORRUPT, DISK_FAILED
   */
  entries(replicaId: number, fromIndex: number, endIndex?: number): AsyncGenerator<StoredEntry> {
    return readEntries(this.#files, this.#known(replicaId), fromIndex, endIndex);
  }

  /**
   * Reads the durable entries of all replicas in one pass, many at a time: for a start, before anything is appended.
   * The entries of each replica come in the order of their indexes.
   *
   * @param fromIndex returns the first entry that is wanted of a replica
   * @throws {ProglogError} JOURNAL_CORRUPT, DISK_FAILED
   */
  allEntries(fromIndex: (replicaId: number) => number): AsyncGenerator<readonly ReplicaEntry[]> {
    return scanEntries(this.#files, this.#replicas, fromIndex);
  }

  /**
   * Appends the entries and the hard state of one replica, all in one flush. Returns at once. `done` is called, never
   * before this returns, when they are durable (with sync "none": written). The writes of one replica become durable
   * in the order of the calls. An empty write is done when the earlier ones are, and causes no sync.
   *
   * If the write fails, `done` gets an error: DISK_FULL, nothing was written; DISK_FAILED, with metadata `outcome`:
   * "none" or "unknown".
   *
   * While the disk is full, writes that are not urgent are refused (DISK_FULL), and so are all later ones of the same
   * replica, urgent or not, until the `done` of the refused one was called. The owner then appends them again in the
   * same order, or not at all.
   */
  appendRaft(write: RaftWrite, done: AppendDone): void {
    const { replicaId, entries, isUrgent = entries.length === 0 } = write;
    const item = { write, done, isUrgent, isSynced: write.mustSync === true };
    // A write that will be refused need not follow the last entry.
    if (!this.#writer.refuses(item)) {
      const checked = checkWrite(this.#known(replicaId), write, this.#mark(replicaId));
      item.write = checked.write;
      item.isSynced = checked.isSynced;
    }
    this.#add(item);
  }

  /**
   * Calls `fill` once, never before this returns: just before the next flush is built, or when the disk is full or
   * has failed. Writes that it appends synchronously go into that flush, so an owner can collect them until then.
   */
  beforeFlush(fill: () => void): void {
    this.#writer.beforeFlush(fill);
  }

  /**
   * Resolves when it is synced, even with sync "none". Waits while the disk is full and the reserve is used up. Hard
   * states and appends become durable in the order of the calls.
   *
   * @throws {ProglogError} DISK_FAILED; DISK_FULL when the journal is closed meanwhile, or after refused entries of
   *   the same replica
   */
  setHardState(replicaId: number, state: HardState): Promise<void> {
    checkVote(this.#known(replicaId), state);
    return this.#synced({ write: { replicaId, entries: [], hardState: state } });
  }

  /**
   * As {@link setHardState}, with the term and the vote of the last queued write. Those of the Raft core may be newer, and
   * must not overtake its writes that wait for disk space.
   */
  setCommit(replicaId: number, commit: number): Promise<void> {
    const { term, vote } = queuedOf(this.#known(replicaId));
    return this.setHardState(replicaId, { term, vote, commit });
  }

  /**
   * As {@link setHardState}. A replica id is never used again. Entries may be appended for the replica when this has
   * resolved.
   */
  addReplica(record: ReplicaRecord): Promise<void> {
    const { replicaId } = record;
    assertShared(replicaId > 0, "Replica ids begin at 1");
    assertShared(this.#replicas.get(replicaId) === undefined, `Replica ${replicaId} exists`);
    return this.#synced({
      encode: (frames) => frames.addReplica(FrameType.replicaAdded, record),
    });
  }

  /** As {@link setHardState}. After this call nothing may be appended for the replica. */
  async removeReplica(replicaId: number): Promise<void> {
    this.#known(replicaId).isLeaving = true;
    this.#writer.forget(replicaId);
    await this.#synced({
      encode: (frames) => frames.addMark(FrameType.replicaRemoved, replicaId),
    });
    this.removalCount += 1;
  }

  /** No later file than this one gets an entry that has been dropped by now. */
  get currentFile(): number {
    return this.#files.current.sequence;
  }

  /** See {@link FileSet.hasOverwritten}. @throws {ProglogError} DISK_FAILED */
  hasOverwritten(sequence: number): Promise<boolean> {
    return this.#orFail(this.#files.hasOverwritten(sequence));
  }

  /**
   * Ends the use of all present files. After {@link deleteRetiredFiles}, no file has an entry that was dropped before
   * this call. @returns false if it must be called again @throws {ProglogError} DISK_FAILED
   */
  retireFiles(): Promise<boolean> {
    return this.#orFail(this.#files.retire());
  }

  /**
   * Continues in a new file, copies the entries of these replicas into it, and deletes the retired files.
   * @returns false if a retired file remains, because it is being read or another replica needs it
   * @throws {ProglogError} as {@link copyForward}
   */
  async deleteRetiredFiles(replicaIds: readonly number[]): Promise<boolean> {
    const { retiredThrough } = this.#files;
    await this.#writeBeyond(retiredThrough);
    await this.copyForward(replicaIds, retiredThrough);
    if (this.#writer.hasTombstones) await this.#synced({});
    return await this.#orFail(this.#files.deleteRetired());
  }

  /** The disk space that {@link deleteRetiredFiles} needs until it has deleted the files. */
  replacementBytes(replicaIds: readonly number[]): number {
    return replicaIds.reduce((sum, id) => sum + this.liveBytes(id), this.#files.newFileBytes);
  }

  async #orFail(job: Promise<boolean>): Promise<boolean> {
    try {
      return await job;
    } catch (error) {
      this.#writer.fail(error);
      throw this.#writer.failure;
    }
  }

  /**
   * Tells the journal that a durable checkpoint includes everything up to `index`, so that it can drop those entries.
   * This is journalled with the next flush; afterwards files without needed entries are reused. An index below the
   * last one is ignored. One above the last entry is allowed: the checkpoint may include entries that the journal has
   * lost, and the next entry follows it.
   */
  setCheckpoint(replicaId: number, index: number, term: number): void {
    if (this.#known(replicaId).isLeaving || index < this.firstIndex(replicaId)) return;
    this.#writer.mark(replicaId, { index, term });
  }

  /** Bytes of all flushes from the oldest file to the end: a restart reads them. */
  get usedBytes(): number {
    return this.#files.usedBytes;
  }

  /** What was written since the journal was opened. */
  get written(): JournalWriter["written"] {
    return this.#writer.written;
  }

  get meter(): JournalWriter["meter"] {
    return this.#writer.meter;
  }

  /** What a sync takes whatever its size: see `sync-latency.ts`. */
  get syncLatencyMs(): number {
    return this.#writer.latency.ms;
  }

  /** See {@link FileSet.limitFreeFiles}. */
  limitFreeFiles(bytesMax: number): void {
    this.#files.limitFreeFiles(bytesMax);
  }

  /** Writes a flush without frames, so that {@link meter} measures an idle disk. It is refused like an entry. */
  probe(done: AppendDone): void {
    this.#add({ done, isUrgent: false, isSynced: false });
  }

  /** Replicas whose entries are still needed from the oldest file; empty when that is the current one. */
  laggingReplicas(): readonly number[] {
    const { oldest, current } = this.#files;
    if (oldest === current) return [];
    const lagging = ({ entries }: Replica) => entries.hasEntryIn(oldest.sequence);
    return this.#replicas
      .all()
      .filter(lagging)
      .map(({ record }) => record.replicaId);
  }

  /** Bytes of the replica's entries after its checkpoint; 0 if there is no such replica. */
  liveBytes(replicaId: number): number {
    let total = 0;
    this.#forEachLive(replicaId, (_, payloadBytes) => {
      total += ENTRY_HEAD_BYTES + payloadBytes;
    });
    return total;
  }

  /** Describes the files that copying could free: those before the current one, and before any entry that is not movable. */
  usage(isMovable: (replicaId: number) => boolean): JournalUsage {
    const replicaIds = [...this.#replicas.values()].map(({ record }) => record.replicaId);
    const first = this.#files.oldest.sequence;
    let end = this.#files.current.sequence;
    for (const replicaId of replicaIds.filter((id) => !isMovable(id))) {
      this.#forEachLive(replicaId, (sequence) => {
        end = Math.min(end, sequence);
      });
    }
    const files = this.#files
      .kept()
      .slice(0, end - first)
      .map(({ sequence, endPosition }) => ({ sequence, bytes: endPosition, liveBytes: 0 }));
    const replicas = replicaIds.map((replicaId) => ({ replicaId, liveBytes: 0 }));
    for (const replica of replicas) {
      this.#forEachLive(replica.replicaId, (sequence, payloadBytes) => {
        const file = files[sequence - first];
        if (file === undefined) return;
        file.liveBytes += ENTRY_HEAD_BYTES + payloadBytes;
        replica.liveBytes += ENTRY_HEAD_BYTES + payloadBytes;
      });
    }
    return { files, replicas: replicas.filter(({ liveBytes }) => liveBytes > 0) };
  }

  #forEachLive(replicaId: number, visit: (file: number, payloadBytes: number) => void): void {
    this.#replicas.get(replicaId)?.entries.forEachFrom(this.firstIndex(replicaId), visit);
  }

  /**
   * Copies the replicas' entries out of old files to the end of the journal, so that the files can be freed. The replicas
   * share the reads and the flushes.
   *
   * @param throughFile sequence of the last such file; by default the oldest one
   * @throws {ProglogError} DISK_FULL, DISK_FAILED, JOURNAL_CORRUPT: only some entries may have been copied
   */
  async copyForward(
    replicaIds: readonly number[],
    throughFile = this.#files.oldest.sequence,
  ): Promise<void> {
    const lastFile = Math.min(throughFile, this.#files.current.sequence - 1);
    const wanted = replicaIds.flatMap((replicaId) => {
      const replica = this.#replicas.get(replicaId);
      return replica === undefined ? [] : [{ replica, from: this.firstIndex(replicaId) }];
    });
    for await (const found of readScattered(this.#files, wanted, lastFile)) {
      for (let at = 0; at < found.length; at += COPIED_COUNT_MAX) {
        const copies = found.slice(at, at + COPIED_COUNT_MAX).map(({ entry, place }) => ({
          entry: { ...entry, payload: [entry.payload] },
          file: place.file,
          position: place.position,
        }));
        await this.#journalled({ copies, isUrgent: false, isSynced: false });
      }
    }
  }

  /** Writes the marks of {@link setCheckpoint} now, and waits until the files without needed entries are freed. */
  async freeFiles(): Promise<void> {
    if (this.#writer.hasTombstones) await this.#synced({});
    this.#files.lookAhead();
    await this.#files.settled();
  }

  /** True while entries are refused for want of space. */
  get isDiskFull(): boolean {
    return this.#writer.isDiskFull;
  }

  get isOutOfSpace(): boolean {
    return this.#files.isOutOfSpace;
  }

  get hasSpareReserve(): boolean {
    return this.#files.hasSpareReserve;
  }

  /** Name of a file of the journal that another program has deleted; undefined when all are there. */
  lostFile(): Promise<string | undefined> {
    return this.#files.lost();
  }

  /** See {@link findDamagedFile}. @param fs that of the journal */
  findDamage(
    fs: FileSystem,
    pace: (bytes: number) => Promise<void>,
  ): Promise<JournalDamage | undefined> {
    return findDamagedFile(fs, this.#files, pace);
  }

  /** Continues in a later file than a damaged one, which can then be freed. @throws {ProglogError} DISK_FULL, DISK_FAILED */
  async leaveFile(sequence: number): Promise<void> {
    const file = this.#files.file(sequence);
    if (file === undefined) return;
    file.isDamaged = true;
    await this.#writeBeyond(sequence);
  }

  /** Writes flushes until a later file than this one has one. The files up to it must take no more. */
  async #writeBeyond(sequence: number): Promise<void> {
    while (this.#files.current.sequence <= sequence || this.#files.current.isUnused)
      await this.#journalled({ isUrgent: false, isSynced: true });
  }

  /** Whether the next start would read that file. */
  keepsFile(sequence: number): boolean {
    return this.#files.file(sequence) !== undefined;
  }

  /** Resolves when no write waits, and no file is being made or freed. */
  async idle(): Promise<void> {
    await this.#writer.idle();
    await this.#files.settled();
  }

  /**
   * Writes everything that waits and a closing flush, then closes the files. A second call waits for the first. After
   * a failure, or when the disk is full, it only closes the files. A failure meanwhile goes to `onFailure`.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#writer.drain();
    try {
      if (this.#writer.failure === undefined) await this.#stopCleanly();
    } catch (error) {
      this.#writer.fail(error);
    }
    await this.#files.close();
  }

  async #stopCleanly(): Promise<void> {
    // Begins a new file when the present ones are long: the next start then reads only that one.
    if (this.usedBytes > CLOSED_BYTES_MAX) await this.#files.goOn();
    await new Promise<void>((resolve) => {
      this.#writer.add({
        encode: (frames) => frames.addMark(FrameType.closeMark, 0),
        // Without this mark the next start recovers as after a crash.
        done: (error) => {
          this.isStoppedCleanly = error === undefined;
          resolve();
        },
        isUrgent: true,
        isSynced: true,
      });
    });
    await this.#writer.idle();
    await this.#files.release();
  }

  #add(item: PendingWrite): void {
    assertShared(this.#closing === undefined, "The journal is closed");
    this.#writer.add(item);
  }

  #synced(what: Pick<PendingWrite, "encode" | "write">): Promise<void> {
    return this.#journalled({ ...what, isUrgent: true, isSynced: true });
  }

  #journalled(item: Omit<PendingWrite, "done">): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#add({ ...item, done: (error) => (error === undefined ? resolve() : reject(error)) });
    return promise;
  }

  /** Index of the checkpoint that is not durable in the journal yet; 0 for none. */
  #mark(replicaId: number): number {
    return this.#writer.pendingMark(replicaId)?.index ?? 0;
  }

  #known(replicaId: number): Replica {
    const replica = this.#replicas.get(replicaId);
    assertShared(replica !== undefined, "There is no replica %s", replicaId);
    return replica;
  }
}
