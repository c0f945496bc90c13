import { Backoff, NO_JITTER } from "../base/backoff.ts";
import { Histogram } from "../base/environment.ts";
import {
  assert,
  assertShared,
  isNoSpace,
  type ProglogError,
  platformCode,
} from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import { diskFailed, diskFull } from "../storage/errors.ts";
import { appendFailed, FileSet } from "./file-set.ts";
import {
  applyFlush,
  Batch,
  BatchQueue,
  buildFlush,
  type Flush,
  type FlushChain,
  flushBytesMax,
  isEmpty,
  type PendingMark,
  type PendingWrite,
} from "./flush.ts";
import { FlushMeter } from "./flush-meter.ts";
import type { JournalFile } from "./journal-file.ts";
import type { Queued, Replica, ReplicaSet } from "./replica-set.ts";
import { SyncLatency } from "./sync-latency.ts";
import type { HardState, JournalSettings, NewEntry, RaftWrite } from "./types.ts";

/**
 * The next flush waits for at most so many callbacks of the last one. They may append writes for it, so waiting for
 * some is worth it; but the work of many callbacks should overlap with the disk's.
 */
const CALLBACKS_BEFORE_FLUSH = 32;

const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 1000;
/** Each attempt writes up to the size of the reserve. */
const REFILL_MS_MAX = 8000;

/** Group commit: while one flush is being written, new writes are collected for the next one. */
export class JournalWriter {
  readonly written = {
    bytes: 0,
    /** Each is one sync unless sync is "none". */
    flushes: 0,
    /** Writes of replicas that they had. */
    writes: 0,
    /** How long each flush took, in seconds. */
    durations: new Histogram(),
  };
  readonly files: FileSet;
  readonly latency = new SyncLatency();
  readonly meter: FlushMeter;
  readonly #options: JournalSettings;
  readonly #replicas: ReplicaSet;
  readonly #queue: BatchQueue;
  /** By replica. Kept until they are durable. */
  readonly #marks = new Map<number, PendingMark>();
  /** Callbacks before the next flush; see {@link beforeFlush}. */
  #fills: (() => void)[] = [];
  /** The last flush that was written. Invariant: flush numbers rise by one, and `syncedThrough <= number`. */
  #chain: FlushChain;
  /**
   * The last flush, until its callers have been told that it is durable. Invariant: they are told before the next flush
   * finishes, so writes are acknowledged in order, and with `sync: "always"` only after their flush is synced.
   */
  #unacknowledged: Batch | undefined;
  /** The flush that is being written. Invariant: there is at most one. */
  #inFlight: Flush | undefined;
  #running: Promise<void> | undefined;
  isDiskFull = false;
  /** True until there is room for the reserve again. Only urgent writes are accepted until then. */
  #isReserveSpent = false;
  #isClosing = false;
  failure: Error | undefined;
  /** Ends a wait for room. */
  #wake = () => {};

  /** @param chain the end of the journal */
  constructor(
    options: JournalSettings,
    replicas: ReplicaSet,
    files: readonly JournalFile[],
    chain: FlushChain,
  ) {
    this.#options = options;
    this.#replicas = replicas;
    this.files = new FileSet(options, replicas.counts, files, this, this.latency);
    this.#chain = chain;
    this.meter = new FlushMeter(options.clock);
    this.#queue = new BatchQueue(options.flushBytesMax);
  }

  add(item: PendingWrite): void {
    if (this.failure !== undefined) {
      const error = appendFailed(this.failure, "none");
      queueMicrotask(() => item.done(error));
      return;
    }
    if (this.refuses(item)) {
      queueMicrotask(this.#refuse([item]));
      return;
    }
    if (isEmpty(item)) {
      this.#piggyback(item);
      return;
    }
    noteQueued(this.#replicas, item);
    this.#queue.add(item);
    // A writer that waits for room must see this write, if only to refuse it.
    this.#wake();
    this.#start();
  }

  /** True when {@link add} would refuse it. */
  refuses(item: PendingWrite): boolean {
    if (this.failure !== undefined || (this.isDiskFull && !item.isUrgent)) return true;
    const replica = item.write && this.#replicas.get(item.write.replicaId);
    return replica !== undefined && replica.refusedCount > 0;
  }

  /** See `Journal.beforeFlush`. */
  beforeFlush(fill: () => void): void {
    if (this.failure !== undefined) {
      queueMicrotask(fill);
      return;
    }
    this.#fills.push(fill);
    this.#wake();
    this.#start();
  }

  mark(replicaId: number, mark: PendingMark): void {
    this.#marks.set(replicaId, mark);
    // While the disk is full, this mark may free a file. Otherwise the next flush includes it.
    if (!this.files.isOutOfSpace || this.failure !== undefined) return;
    this.#wake();
    this.#start();
  }

  get hasTombstones(): boolean {
    return this.#marks.size > 0;
  }

  pendingMark(replicaId: number): PendingMark | undefined {
    return this.#marks.get(replicaId);
  }

  /** Nothing more will be added for that replica. */
  forget(replicaId: number): void {
    this.#marks.delete(replicaId);
  }

  /** There is room again. */
  onRoom(): void {
    // After the refusals that are not delivered yet: their entries have lower indexes.
    queueMicrotask(() => {
      this.isDiskFull = this.#isReserveSpent;
    });
    this.#wake();
  }

  /** Resolves when nothing waits or is written, also after a failure. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  /** As {@link idle}, but writes that find no room are refused instead of waiting. */
  async drain(): Promise<void> {
    this.#isClosing = true;
    this.#wake();
    await this.idle();
  }

  /** Stops because of `cause`: all writes in progress fail, then the owner is told. */
  fail(cause: unknown): void {
    if (this.failure !== undefined) return;
    const isOwn = cause instanceof Error && platformCode(cause) === undefined;
    this.failure = isOwn ? cause : diskFailed("write the journal", cause);
    this.#wake();
    this.#drop(cause, appendFailed(cause, "none"));
    this.#options.onFailure(this.failure);
    this.#fill();
  }

  /** Nothing is written any more. @param error for what was not begun */
  #drop(cause: unknown, error: ProglogError): void {
    const lost = this.#inFlight?.batch;
    this.#inFlight = undefined;
    this.#tell();
    lost?.tell(appendFailed(cause, "unknown"));
    for (const item of this.#queue.filter(() => false)) item.done(error);
  }

  #start(): void {
    this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    // Everything that is appended in the same turn of the event loop goes into the same flush. The partitions of a
    // Kafka Produce arrive many promises apart.
    await this.#options.clock.endOfTurn?.();
    try {
      while (this.failure === undefined) {
        this.#fill();
        if (!this.#hasWork()) {
          if (this.#unacknowledged === undefined) break;
          this.#tell(CALLBACKS_BEFORE_FLUSH);
          await undefined;
        } else if (this.files.canWrite(this.#nextBytes(), this.#isNextUrgent())) {
          await this.#flush();
        } else {
          this.#tell();
          await this.#makeRoom();
        }
      }
    } catch (error) {
      this.fail(error);
    } finally {
      this.#running = undefined;
    }
  }

  /** Writes that are appended here go into the next flush, or are refused like others. */
  #fill(): void {
    while (this.#fills.length > 0) {
      const fills = this.#fills;
      this.#fills = [];
      for (const fill of fills) fill();
    }
  }

  #hasWork(): boolean {
    if (this.failure !== undefined) return false;
    if (this.#queue.first !== undefined || this.#fills.length > 0) return true;
    return this.#marks.size > 0 && this.files.isOutOfSpace;
  }

  #isNextUrgent(): boolean {
    return this.#queue.first?.isUrgent ?? true;
  }

  #nextBytes(): number {
    const input = { replicas: this.#replicas, marks: this.#marks, file: this.files.current };
    return flushBytesMax(input, this.#queue.first);
  }

  async #makeRoom(): Promise<void> {
    const { clock } = this.#options;
    // A disk can also stall while it allocates a file.
    this.meter.begin(clock.monotonicMs(), 0);
    const hasRoom = await this.files
      .prepare(() => this.#nextBytes(), this.#isNextUrgent())
      .finally(() => this.meter.end(clock.monotonicMs()));
    if (hasRoom || !this.files.isOutOfSpace) return;
    if (!this.#isNextUrgent()) this.#refuseWaiting();
    else if (this.#isClosing) this.#giveUp();
    else
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
  }

  async #flush(): Promise<void> {
    assertShared(this.#inFlight === undefined, "Two flushes are in flight");
    const file = this.files.current;
    // Without room for the next file, a probe would use up the space for urgent writes.
    const isProbe = this.latency.needsProbe && !this.files.isOutOfSpace;
    this.latency.needsProbe = isProbe;
    const batch =
      (isProbe ? undefined : this.#queue.takeFirst()) ?? new Batch(this.#queue.buffer());
    // The first flush of a file has the list of replicas and is always synced: after it, older files can be freed.
    const isSynced = this.#options.sync === "always" || batch.isSynced || file.isUnused;
    const input = { batch, replicas: this.#replicas, marks: this.#marks, file };
    const flush = buildFlush(input, this.#chain);
    this.#inFlight = flush;
    const startMs = this.#options.clock.monotonicMs();
    this.meter.begin(startMs, flush.bytes);
    const writing = file.writeFlush(flush.parts, flush.bytes, isSynced).then(
      () => this.#onWritten(flush, startMs),
      (error: unknown) => this.#writeAgain(flush, isSynced, error),
    );
    // The callbacks of the previous flush run while the disk works.
    this.#tell();
    await writing;
    // Not when another failure came meanwhile, or the disk was full when the owner stopped.
    if (this.#inFlight === flush) this.#finish(flush, isSynced);
  }

  #finish(flush: Flush, isSynced: boolean): void {
    const { number, headerCrc } = flush;
    assertShared(number === this.#chain.number + 1, "A flush does not follow the previous one");
    assertShared(this.#unacknowledged === undefined, "A flush overtook the previous one's callers");
    const replicas = this.#replicas;
    const syncedThrough = isSynced ? number : this.#chain.syncedThrough;
    this.#chain = { number, headerCrc, syncedThrough };
    applyFlush(flush, replicas);
    for (const [replicaId, mark] of this.#marks) {
      // The mark is durable, or a snapshot with a higher index was installed while it waited.
      const { snapshotIndex = Number.POSITIVE_INFINITY } = replicas.get(replicaId)?.record ?? {};
      if (mark.index <= snapshotIndex) this.#marks.delete(replicaId);
    }
    this.#inFlight = undefined;
    this.written.bytes += flush.bytes;
    this.written.flushes += 1;
    this.written.writes += flush.batch.items.length;
    this.#unacknowledged = flush.batch;
    this.#queue.recycle(flush.batch.frames);
    this.files.lookAhead();
  }

  /** Tells the callers of the last flush that it is durable. */
  #tell(countMax?: number): void {
    const batch = this.#unacknowledged;
    if (batch === undefined) return;
    const isSynced = this.#chain.syncedThrough === this.#chain.number;
    const needsSync = this.#options.sync === "always" || batch.isSynced;
    assertShared(isSynced || !needsSync, "A flush would be acknowledged before it is synced");
    if (batch.tell(undefined, countMax)) this.#unacknowledged = undefined;
  }

  #onWritten({ file, position, bytes }: Flush, startMs: number): void {
    file.endPosition = position + bytes;
    const nowMs = this.#options.clock.monotonicMs();
    this.meter.end(nowMs);
    this.latency.flushed(bytes, nowMs - startMs, nowMs);
    this.written.durations.add((nowMs - startMs) / 1_000);
    if (!this.files.isOutOfSpace) this.isDiskFull = this.#isReserveSpent;
  }

  /** Repeats a write at the same position for as long as the disk is full. @throws any other error */
  async #writeAgain(flush: Flush, isSynced: boolean, firstError: unknown): Promise<void> {
    // A full disk is not a slow one.
    this.meter.end(this.#options.clock.monotonicMs());
    let error = firstError;
    const backoff = new Backoff(NO_JITTER, RETRY_MS_MIN, RETRY_MS_MAX);
    while (isNoSpace(error)) {
      const delayMs = backoff.nextDelayMs();
      this.#refuseWaiting();
      if (!(await this.#spendReserve())) {
        if (!this.#isClosing) await this.#waitForRetry(delayMs);
        if (this.failure !== undefined) return;
        if (this.#isClosing) return this.#giveUp();
      }
      const startMs = this.#options.clock.monotonicMs();
      try {
        await flush.file.writeFlush(flush.parts, flush.bytes, isSynced);
        return this.#onWritten(flush, startMs);
      } catch (thrown) {
        error = thrown;
      }
    }
    throw error;
  }

  /**
   * Makes room for the blocked flush, and for urgent writes after it. Files are allocated in advance, so this happens
   * only on copy-on-write file systems. @returns false when there is no reserve left
   */
  async #spendReserve(): Promise<boolean> {
    if (!(await this.#options.reserve?.spend())) return false;
    if (!this.#isReserveSpent)
      this.#refillLater(new Backoff(NO_JITTER, RETRY_MS_MAX, REFILL_MS_MAX));
    this.#isReserveSpent = true;
    return true;
  }

  #refillLater(backoff: Backoff): void {
    const { reserve, clock } = this.#options;
    const refill = async () => {
      if (this.#isClosing || this.failure !== undefined) return;
      if (this.#inFlight !== undefined || !(await reserve?.fill())) {
        this.#refillLater(backoff);
        return;
      }
      this.#isReserveSpent = false;
      if (!this.files.isOutOfSpace) this.onRoom();
    };
    clock.schedule(
      backoff.nextDelayMs(),
      () => void refill().catch((error: unknown) => this.fail(error)),
    );
  }

  #waitForRetry(delayMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = () => {
      if (this.#isClosing || this.failure !== undefined) resolve();
    };
    return waitFor(this.#options.clock, delayMs, promise);
  }

  /**
   * Refuses ordinary writes that wait, and whatever comes after them of the same replica: an urgent entry would leave a
   * gap, a commit index would lead. Nothing of them is written.
   */
  #refuseWaiting(): void {
    this.isDiskFull = true;
    this.#fill();
    const gone = new Set<number>();
    const refused = this.#queue.filter(({ write, isUrgent }) => {
      const id = write?.replicaId;
      if (isUrgent && (id === undefined || !gone.has(id))) return true;
      if (id !== undefined) gone.add(id);
      return false;
    });
    for (const replica of this.#replicas.values()) replica.queued = undefined;
    for (const item of this.#inFlight?.batch.items ?? []) noteQueued(this.#replicas, item);
    for (const item of this.#queue.items()) noteQueued(this.#replicas, item);
    this.#refuse(refused)();
  }

  /**
   * Refuses writes. Until their callers are told, nothing is taken of the same replicas, whose owners do not know of the
   * gap.
   * @returns tells the callers
   */
  #refuse(items: readonly PendingWrite[]): () => void {
    const replicas = items.map(({ write }) => write && this.#replicas.get(write.replicaId));
    for (const replica of replicas) if (replica !== undefined) replica.refusedCount += 1;
    return () => {
      for (const [at, item] of items.entries()) {
        const replica = replicas[at];
        if (replica !== undefined) replica.refusedCount -= 1;
        item.done(diskFull("append to the journal"));
      }
    };
  }

  /** The journal is closed while there is no room: nothing more is written. */
  #giveUp(): void {
    const error = diskFull("write the journal");
    this.failure = error;
    this.#drop(error, error);
    this.#fill();
  }

  /** What has nothing to write is told when all before it are. */
  #piggyback(item: PendingWrite): void {
    const batch = this.#queue.last ?? this.#inFlight?.batch ?? this.#unacknowledged;
    if (batch === undefined) queueMicrotask(() => item.done());
    else batch.piggyback(item);
  }
}

/** Notes that `item` was taken, so that the next one can be judged. */
function noteQueued(replicas: ReplicaSet, { write }: PendingWrite): void {
  if (write === undefined) return;
  const replica = replicas.get(write.replicaId);
  if (replica === undefined) return;
  replica.queued ??= queuedOf(replica);
  const { queued } = replica;
  const { snapshot, hardState } = write;
  if (snapshot !== undefined) {
    queued.snapshotIndex = snapshot.index;
  }
  const last = write.entries.at(-1) ?? snapshot;
  if (last !== undefined) {
    queued.lastIndex = last.index;
    queued.lastTerm = last.term;
  }
  if (hardState === undefined) return;
  queued.term = hardState.term;
  queued.vote = hardState.vote;
}

/**
 * Says what of `write` is to be journalled, and whether it must be synced in any case.
 * Breaks when it is not what a replica may write next.
 * @param markIndex of the replica's checkpoint that is not durable in the journal yet; 0 for none
 */
export function checkWrite(
  replica: Replica,
  write: RaftWrite,
  markIndex: number,
): { readonly write: RaftWrite; readonly isSynced: boolean } {
  const { record, isLeaving } = replica;
  const queued = queuedOf(replica);
  const { snapshot, hardState } = write;
  const id = record.replicaId;
  assertShared(!isLeaving, "A write of replica %s, which is being removed", id);
  let kept = Math.max(queued.snapshotIndex, record.snapshotIndex, markIndex);
  let last = Math.max(queued.lastIndex, record.snapshotIndex, markIndex);
  if (snapshot !== undefined) {
    assertShared(
      snapshot.index >= kept,
      "A snapshot of replica %s is below its checkpoint %s",
      id,
      kept,
    );
    kept = snapshot.index;
    last = snapshot.index;
  }
  const entries = entriesAbove(write.entries, kept);
  // The first one may replace an entry.
  last = Math.min(last, (entries[0]?.index ?? last + 1) - 1);
  // Before a replaced entry, or at a checkpoint, the term is not known here.
  let lastTerm = snapshot?.term ?? (last === queued.lastIndex && last > kept ? queued.lastTerm : 0);
  for (const { index, term } of entries) {
    assertShared(
      index === last + 1,
      "Entry %s of replica %s leaves a gap after %s",
      index,
      id,
      last,
    );
    assert(term >= lastTerm, "Entry %s of replica %s has a lower term than the last", index, id);
    last = index;
    lastTerm = term;
  }
  const isOther = hardState?.term !== queued.term || hardState.vote !== queued.vote;
  if (hardState !== undefined) {
    const { commit } = hardState;
    checkVote(replica, hardState);
    assertShared(commit <= last, "Commit %s of replica %s is above %s", commit, id, last);
  }
  const isSynced = snapshot !== undefined || (hardState !== undefined && isOther);
  const checked = entries === write.entries ? write : { ...write, entries };
  return { write: checked, isSynced: isSynced || write.mustSync === true };
}

/** Asserts that the term does not fall below the queued one, and that a vote stays for the rest of its term. */
export function checkVote(replica: Replica, { term, vote }: HardState): void {
  const queued = queuedOf(replica);
  const id = replica.record.replicaId;
  assertShared(term >= queued.term, "Term of replica %s goes back to %s", id, term);
  const isFreeToVote = term > queued.term || queued.vote === 0;
  assert(isFreeToVote || vote === queued.vote, "Replica %s changes its vote in term %s", id, term);
}

function entriesAbove(entries: readonly NewEntry[], index: number): readonly NewEntry[] {
  const [first] = entries;
  if (first === undefined || first.index > index) return entries;
  return entries.filter((entry) => entry.index > index);
}

export function queuedOf({ queued, record, entries }: Replica): Queued {
  if (queued !== undefined) return queued;
  const lastIndex = entries.isEmpty ? record.snapshotIndex : entries.lastIndex;
  const lastTerm = entries.termAt(lastIndex) ?? record.snapshotTerm;
  return { lastIndex, lastTerm, snapshotIndex: 0, term: record.term, vote: record.vote };
}
