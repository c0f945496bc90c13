import { FairLimiter } from "../base/fair-limiter.ts";

/** A segment as this sees it. */
interface OpenSegment {
  readonly isOpen: boolean;
  /** Bytes that wait to be written to it. */
  readonly unwrittenBytes?: number;
  /** Closes what is synced. */
  rest(): Promise<void>;
}

interface WaitingWrite {
  readonly segment: OpenSegment;
  readonly start: () => void;
}

/** Makes a segment durable. Rejects when its log has failed, which the log has reported. */
type Sync = () => Promise<void>;

/** For a log that shares this with no other one. */
const OPEN_MAX_DEFAULT = 16;

/** Writes that open their segment at the same time. By so many segments they can exceed the limit. */
const OPENING_MAX = 16;

/** One in so many turns goes to the segment with the most unwritten bytes, whose appends would soon have to wait. */
const TURNS_PER_LARGEST = 8;

/** As {@link OPENING_MAX}, for reads. With few descriptors, it is at most half of the limit. */
const OPENING_READS_MAX = 32;

/**
 * Segments whose files are open, of all logs that share this. When there are too many, the least recently used ones are
 * synced and closed. They are synced first because the system reports a failed write-back only to processes that have had
 * the file open since.
 *
 * @see https://wiki.postgresql.org/wiki/Fsync_Errors
 */
export class OpenSegments {
  readonly #max: number;
  /** The one that was used last is the last. */
  readonly #segments = new Map<OpenSegment, Sync>();
  #shrinking: Promise<void> | undefined;
  readonly #openingReads: FairLimiter;
  #openingCount = 0;
  /** Writes that wait for their turn to open a segment, in order of arrival. */
  readonly #waiting = new Set<WaitingWrite>();
  #turnCount = 0;
  /** Those that are to be synced soon. */
  readonly #due = new Set<OpenSegment>();
  #syncing: Promise<void> | undefined;

  /** @param max segments with open files: up to two each, and for a moment a few more while they are read */
  constructor(max: number = OPEN_MAX_DEFAULT) {
    this.#max = max;
    this.#openingReads = new FairLimiter(Math.min(OPENING_READS_MAX, Math.ceil(max / 2)));
  }

  /** `segment` has been used: its files are open. */
  touch(segment: OpenSegment, sync: Sync): void {
    this.#segments.delete(segment);
    this.#segments.set(segment, sync);
    if (this.#segments.size <= this.#max) return;
    this.#shrinking ??= this.shrink().finally(() => {
      this.#shrinking = undefined;
    });
  }

  /** Syncs `segment` soon, one after the other: the journal needs the disk too. */
  syncSoon(segment: OpenSegment): void {
    this.#due.add(segment);
    this.#syncing ??= this.#syncAll().finally(() => {
      this.#syncing = undefined;
    });
  }

  async #syncAll(): Promise<void> {
    // Finds those that come meanwhile, too.
    for (const segment of this.#due) {
      this.#due.delete(segment);
      // Its log reports a sync that fails. One that could not begin is left to the checkpoint.
      await this.#segments
        .get(segment)?.()
        .catch(() => {});
    }
  }

  /**
   * Runs a write. Writes to segments that are not open take turns, and wait while too many are open: thousands of logs
   * would otherwise open their files at the same moment, and outrun the syncs.
   *
   * @param write must {@link touch} the segment
   */
  async withRoom(segment: OpenSegment, write: () => Promise<void>): Promise<void> {
    const isOpening = !this.#segments.has(segment);
    if (isOpening) {
      if (this.#openingCount < OPENING_MAX) this.#openingCount += 1;
      else await new Promise<void>((start) => this.#waiting.add({ segment, start }));
    }
    try {
      if (isOpening) await this.#shrinking;
      await write();
    } finally {
      if (isOpening) this.#passTurn();
    }
  }

  /**
   * Runs a read. Reads of closed segments take turns, and do not outrun the closing of others. Many readers of a slow
   * disk would otherwise take the descriptors that the journal needs.
   *
   * @param read must {@link touch} the segment
   */
  read<T>(dir: string, segment: OpenSegment, read: () => Promise<T>): Promise<T> {
    if (segment.isOpen) return read();
    return this.#openingReads.run(dir, async () => {
      if (this.#segments.size > this.#max + OPENING_MAX) await this.#shrinking;
      return await read();
    });
  }

  #passTurn(): void {
    this.#turnCount += 1;
    let [next] = this.#waiting;
    if (this.#turnCount % TURNS_PER_LARGEST === 0) {
      for (const write of this.#waiting)
        if ((write.segment.unwrittenBytes ?? 0) > (next?.segment.unwrittenBytes ?? 0)) next = write;
    }
    if (next === undefined) this.#openingCount -= 1;
    else {
      this.#waiting.delete(next);
      next.start();
    }
  }

  /** The owner closes `segment`. */
  forget(segment: OpenSegment): void {
    this.#segments.delete(segment);
  }

  /** Closes segments until not too many are open. Several calls work side by side. */
  async shrink(): Promise<void> {
    // Those that are written to all the time stay open: each is tried once.
    let left = this.#segments.size;
    for (const [segment, sync] of this.#segments) {
      if (this.#segments.size <= this.#max || left === 0) return;
      left -= 1;
      this.#segments.delete(segment);
      const isSynced = await sync().then(
        () => true,
        () => false,
      );
      await segment.rest();
      if (isSynced && segment.isOpen && !this.#segments.has(segment)) {
        this.#segments.set(segment, sync);
      }
    }
  }
}
