/** The offsets of one block are read together, and take a bit each. */
export const BLOCK_OFFSETS = 8_192;

interface Block {
  readonly bits: Uint8Array;
  readonly count: number;
}

/** Counts the jobs in [from, end) as if the partition had never been split. */
type CountAll = (from: number, end: number) => number;

/**
 * Which of the offsets from before a split are jobs of this partition. Only the log tells, so the leader reads the backlog once
 * (`delivery/own-job-counter.ts`). It is not replicated, so no command may depend on it.
 */
export class OwnJobs {
  /** The offset of the split. */
  readonly end: number;
  readonly #share: number;
  readonly #countAll: CountAll;
  /** By their first offsets. */
  readonly #blocks = new Map<number, Block>();

  /** @param share the expected part of the jobs that is not foreign */
  constructor(end: number, share: number, countAll: CountAll) {
    this.end = end;
    this.#share = share;
    this.#countAll = countAll;
  }

  /** Returns the first offset of the first block that has a part of [from, end), and has not been read. */
  firstUnread(from: number, end = this.end): number | undefined {
    const last = Math.min(end, this.end);
    for (let start = startOf(from); from < last && start < last; start += BLOCK_OFFSETS)
      if (!this.#blocks.has(start)) return start;
    return undefined;
  }

  covers(from: number, end = this.end): boolean {
    return this.firstUnread(from, end) === undefined;
  }

  /** @param offsets those of all jobs in the block that begins at `start` */
  add(start: number, offsets: readonly number[]): void {
    const bits = new Uint8Array(BLOCK_OFFSETS / 8);
    for (const offset of offsets) {
      const at = offset - start;
      bits[at >> 3] = (bits[at >> 3] ?? 0) | (1 << (at & 7));
    }
    this.#blocks.set(start, { bits, count: offsets.length });
  }

  forgetBefore(offset: number): void {
    for (const start of this.#blocks.keys())
      if (Math.min(start + BLOCK_OFFSETS, this.end) <= offset) this.#blocks.delete(start);
  }

  /** Counts the foreign jobs in [from, end). An estimate for unread blocks leaves at least one own job in each that has any job. */
  countForeign(from: number, end = this.end): number {
    const last = Math.min(end, this.end);
    if (from >= last) return 0;
    let ownCount = 0;
    for (let start = startOf(from); start < last; start += BLOCK_OFFSETS) {
      const block = this.#blocks.get(start);
      const [first, after] = [Math.max(from, start), Math.min(last, start + BLOCK_OFFSETS)];
      if (block === undefined) ownCount += Math.ceil(this.#countAll(first, after) * this.#share);
      else if (after - first === BLOCK_OFFSETS) ownCount += block.count;
      else for (let at = first - start; at < after - start; at += 1) ownCount += bitAt(block, at);
    }
    return Math.max(0, this.#countAll(from, last) - ownCount);
  }

  /** Returns the first offset from `offset` on that is not known to lack an own job. */
  skip(offset: number): number {
    let next = offset;
    for (; next < this.end; next += 1) {
      const block = this.#blocks.get(startOf(next));
      if (block === undefined || bitAt(block, next % BLOCK_OFFSETS) === 1) break;
      if (block.count === 0) next = Math.min(startOf(next) + BLOCK_OFFSETS, this.end) - 1;
    }
    return next;
  }
}

function startOf(offset: number): number {
  return offset - (offset % BLOCK_OFFSETS);
}

function bitAt({ bits }: Block, at: number): number {
  return ((bits[at >> 3] ?? 0) >> (at & 7)) & 1;
}
