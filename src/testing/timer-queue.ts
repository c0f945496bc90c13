interface Timer {
  readonly atMs: number;
  readonly sequence: number;
  readonly callback: () => void;
  /** Its place in the heap. */
  index: number;
}

/** Timers in order of time and then of addition. It is a binary heap, because a large cluster has tens of thousands. */
export class TimerQueue {
  readonly #heap: Timer[] = [];
  #addedCount = 0;

  get size(): number {
    return this.#heap.length;
  }

  get first(): Timer | undefined {
    return this.#heap[0];
  }

  add(atMs: number, callback: () => void): Timer {
    this.#addedCount += 1;
    const timer = { atMs, sequence: this.#addedCount, callback, index: 0 };
    this.#place(timer, this.#heap.length);
    return timer;
  }

  /** Does nothing if the timer was removed before. */
  remove(timer: Timer): void {
    if (this.#heap[timer.index] !== timer) return;
    const last = this.#heap.pop();
    if (last !== undefined && last !== timer) this.#place(last, timer.index);
  }

  /** Moves the free place at `index` up or down until the timer belongs there. */
  #place(timer: Timer, index: number): void {
    let free = index;
    for (let next = this.#due(timer, free); next !== undefined; next = this.#due(timer, free)) {
      const left = next.index;
      this.#put(next, free);
      free = left;
    }
    this.#put(timer, free);
  }

  /** The parent or child that must take the free place instead of `timer`. */
  #due(timer: Timer, free: number): Timer | undefined {
    const heap = this.#heap;
    const parent = free === 0 ? undefined : heap[(free - 1) >> 1];
    if (parent !== undefined && isBefore(timer, parent)) return parent;
    const [left, right] = [heap[2 * free + 1], heap[2 * free + 2]];
    const child = left && right && isBefore(right, left) ? right : left;
    return child !== undefined && isBefore(child, timer) ? child : undefined;
  }

  #put(timer: Timer, index: number): void {
    this.#heap[index] = timer;
    timer.index = index;
  }
}

function isBefore(one: Timer, other: Timer): boolean {
  return one.atMs === other.atMs ? one.sequence < other.sequence : one.atMs < other.atMs;
}
