import { elementAt } from "../../base/errors.ts";
import type { OpenRecord } from "./open-record.ts";

/**
 * The waiting records of one consumer group whose delays have not ended, in a binary heap by `readyMs`. It spares each
 * command a scan of all waiting records. It is an index, so no command may depend on its order.
 */
export class RetryTimers {
  readonly #heap: OpenRecord[] = [];
  readonly #places = new Map<Readonly<OpenRecord>, number>();
  /** The end of the last delay that {@link takeDue} has removed. */
  #takenMs = Number.NEGATIVE_INFINITY;

  has(record: Readonly<OpenRecord>): boolean {
    return this.#places.has(record);
  }

  add(record: OpenRecord): void {
    this.#sift(record, this.#heap.push(record) - 1);
  }

  /** Removes the record if it is present. Its `readyMs` may have changed just before. */
  delete(record: OpenRecord): void {
    const at = this.#places.get(record);
    if (at === undefined) return;
    this.#places.delete(record);
    const last = this.#heap.pop();
    if (last !== undefined && last !== record) this.#sift(last, at);
  }

  /** Removes and returns the first record if its delay has ended. */
  takeDue(nowMs: number): OpenRecord | undefined {
    if (this.#timeAt(0) > nowMs) return undefined;
    const record = elementAt(this.#heap, 0);
    this.#takenMs = record.readyMs;
    this.delete(record);
    return record;
  }

  /** Yields the records whose delays have ended, and keeps them. The leader's time is ahead of the last command's. */
  *due(nowMs: number): Generator<OpenRecord, void, void> {
    const places = [0];
    for (const at of places) {
      if (this.#timeAt(at) > nowMs) continue;
      yield elementAt(this.#heap, at);
      places.push(2 * at + 1, 2 * at + 2);
    }
  }

  /** Returns the first end of a delay after `afterMs`. If several of those are in the past, it may return any of them. */
  soonestAfter(afterMs: number): number {
    return this.#takenMs > afterMs ? this.#takenMs : this.#soonestBelow(0, afterMs);
  }

  #soonestBelow(at: number, afterMs: number): number {
    const timeMs = this.#timeAt(at);
    if (timeMs > afterMs) return timeMs;
    return Math.min(
      this.#soonestBelow(2 * at + 1, afterMs),
      this.#soonestBelow(2 * at + 2, afterMs),
    );
  }

  #timeAt(at: number): number {
    return this.#heap[at]?.readyMs ?? Number.POSITIVE_INFINITY;
  }

  /** Moves the free place `from` up or down until the record fits, and puts it there. */
  #sift(record: OpenRecord, from: number): void {
    let at = from;
    for (;;) {
      const parent = (at - 1) >> 1;
      const child = 2 * at + (this.#timeAt(2 * at + 2) < this.#timeAt(2 * at + 1) ? 2 : 1);
      const rises = at > 0 && this.#timeAt(parent) > record.readyMs;
      if (!rises && this.#timeAt(child) >= record.readyMs) break;
      const next = rises ? parent : child;
      this.#put(elementAt(this.#heap, next), at);
      at = next;
    }
    this.#put(record, at);
  }

  #put(record: OpenRecord, at: number): void {
    this.#heap[at] = record;
    this.#places.set(record, at);
  }
}
