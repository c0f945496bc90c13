/*
 * Decides which replicas of a node may copy records now (ADR 40). Each copy has a connection, a window and buffers of its own,
 * and a returning server may need one for every partition.
 *
 * The most urgent replica goes first, and equally urgent ones take turns, so that a large or slow copy does not stop the others.
 * A turn ends only between two pieces, which can take long. One turn is therefore kept from each source, for the other sources.
 */
import { MIB } from "../base/units.ts";

/** The memory of a running copy, if its window has grown for a distant server. */
export const COPY_BYTES = 8 * MIB;

/** The part of the budget for the snapshots that wait. */
const WAITING_PART = 1 / 4;

export interface QueuedCopy {
  /** The voters that its partition can still lose without this replica. The lowest number is the most urgent. */
  readonly spareVoters: number;
  /** The node from which it copies. */
  readonly source: string;
  /** Called when it has got a turn after waiting. Must not throw. */
  onTurn(): void;
}

interface QueueOptions {
  readonly bytesMax: number;
  /** How long a copy may run while an equally urgent one waits. */
  readonly turnTicks: number;
  tick(): number;
}

export class CopyQueue {
  readonly bytesMax: number;
  readonly #options: QueueOptions;
  readonly #runningMax: number;
  /** The tick at which each turn began. */
  readonly #running = new Map<QueuedCopy, number>();
  /** In the order of arrival, with the bytes of the snapshot that each one keeps. */
  readonly #waiting = new Map<QueuedCopy, number>();
  #waitingBytes = 0;
  #isGranting = false;

  constructor(options: QueueOptions) {
    this.bytesMax = options.bytesMax;
    this.#options = options;
    this.#runningMax = Math.max(1, Math.floor((this.bytesMax * (1 - WAITING_PART)) / COPY_BYTES));
  }

  get bytes(): number {
    return this.#running.size * COPY_BYTES + this.#waitingBytes;
  }

  /** @returns true if the copy has a turn now, which lasts until {@link leave} */
  tryBegin(copy: QueuedCopy): boolean {
    if (this.#running.has(copy)) return true;
    if (this.#running.size >= this.#runningMax || copy.source === this.#busySource()) return false;
    this.#begin(copy);
    return true;
  }

  /**
   * Adds a copy that could not begin. One that waits already keeps its place.
   * @returns false if there is no room to keep its snapshot meanwhile
   */
  wait(copy: QueuedCopy, snapshotBytes: number): boolean {
    const otherBytes = this.#waitingBytes - (this.#waiting.get(copy) ?? 0);
    const fits = otherBytes + snapshotBytes <= this.bytesMax * WAITING_PART;
    const keptBytes = fits ? snapshotBytes : 0;
    this.#waiting.set(copy, keptBytes);
    this.#waitingBytes = otherBytes + keptBytes;
    return fits;
  }

  /** True if a running copy should give way to one that waits. */
  isTurnOver(copy: QueuedCopy): boolean {
    const sinceTick = this.#running.get(copy);
    const next = this.#next(copy);
    if (sinceTick === undefined || next === undefined) return false;
    if (next.spareVoters !== copy.spareVoters) return next.spareVoters < copy.spareVoters;
    return this.#options.tick() - sinceTick >= this.#options.turnTicks;
  }

  /** Ends the turn or the wait of a copy, if it has one. */
  leave(copy: QueuedCopy): void {
    this.#stopWaiting(copy);
    if (!this.#running.delete(copy) || this.#isGranting) return;
    // A copy that is no longer needed leaves within `onTurn`, and thousands may do so in a row.
    this.#isGranting = true;
    try {
      while (this.#running.size < this.#runningMax) {
        const next = this.#next();
        if (next === undefined) return;
        this.#begin(next);
        next.onTurn();
      }
    } finally {
      this.#isGranting = false;
    }
  }

  #begin(copy: QueuedCopy): void {
    this.#stopWaiting(copy);
    this.#running.set(copy, this.#options.tick());
  }

  #stopWaiting(copy: QueuedCopy): void {
    this.#waitingBytes -= this.#waiting.get(copy) ?? 0;
    this.#waiting.delete(copy);
  }

  /** The copy that gets the next turn. @param leaving a running copy that does not count */
  #next(leaving?: QueuedCopy): QueuedCopy | undefined {
    const busySource = this.#busySource(leaving);
    let next: QueuedCopy | undefined;
    for (const copy of this.#waiting.keys()) {
      if (copy.source === busySource) continue;
      if (next === undefined || copy.spareVoters < next.spareVoters) next = copy;
    }
    return next;
  }

  /** The source that has all turns but one, if there is such a source. */
  #busySource(leaving?: QueuedCopy): string | undefined {
    const others = [...this.#running.keys()].filter((copy) => copy !== leaving);
    const source = others[0]?.source;
    const isBusy = others.length >= this.#runningMax - 1;
    return isBusy && others.every((copy) => copy.source === source) ? source : undefined;
  }
}
