import type { ProglogError } from "../../base/errors.ts";
import type { WaitingReader } from "../records/reads.ts";
import { NOTHING_TO_END } from "./key-waiters.ts";

interface Wait {
  readonly offset: number;
  readonly reader: WaitingReader;
}

/**
 * The readers of one topic that wait for new records.
 *
 * Nothing polls: {@link WaitingReaders.advance} wakes the readers whose record has been appended. It is called for
 * every applied entry, but wakes once for all entries that are applied together: a thousand tails cost one pass for
 * a flush of a thousand batches.
 */
export class WaitingReaders {
  readonly #waits = new Set<Wait>();
  #nextOffset: number;
  #wakesSoon = false;
  #closed: ProglogError | undefined;

  constructor(nextOffset: number) {
    this.#nextOffset = nextOffset;
  }

  get count(): number {
    return this.#waits.size;
  }

  /** All records below `nextOffset` can be read. */
  advance(nextOffset: number): void {
    if (nextOffset === this.#nextOffset) return;
    this.#nextOffset = nextOffset;
    if (this.#wakesSoon || this.#waits.size === 0) return;
    this.#wakesSoon = true;
    queueMicrotask(() => {
      this.#wakesSoon = false;
      this.#wake();
    });
  }

  /** See `Topic.whenAppended`. Fails, now or later, with the error of {@link close}. */
  whenAppended(offset: number, reader: WaitingReader): () => void {
    if (this.#closed !== undefined) {
      reader.fail(this.#closed);
      return NOTHING_TO_END;
    }
    if (this.#nextOffset > offset) {
      reader.wake();
      return NOTHING_TO_END;
    }
    const wait = { offset, reader };
    this.#waits.add(wait);
    return () => {
      this.#waits.delete(wait);
    };
  }

  /** Fails all readers that wait, now and later, with `error`. */
  close(error: ProglogError): void {
    this.#closed ??= error;
    this.interrupt(error);
  }

  /** Fails the readers that wait now. */
  interrupt(error: ProglogError): void {
    for (const wait of [...this.#waits]) {
      if (this.#waits.delete(wait)) wait.reader.fail(error);
    }
  }

  /** A reader that waits again as soon as it is woken is added to the end of the set, and is checked in this pass too. */
  #wake(): void {
    for (const wait of this.#waits) {
      if (wait.offset >= this.#nextOffset) continue;
      this.#waits.delete(wait);
      wait.reader.wake();
    }
  }
}
