import type { OffsetRange } from "./read-types.ts";
import type { Segment } from "./segment.ts";

/** Whether some of the offsets [first, end) are meant. */
type HasAny = (first: number, end: number) => boolean;

interface OpenCopy {
  next: number;
  readonly end: number;
  /** Those that it has yet to read, which it has leased. */
  readonly segments: Segment[];
}

interface WaitingRemoval {
  readonly copies: readonly OpenCopy[];
  readonly hasAny: HasAny;
  readonly resolve: () => void;
}

/** The readers of `Log.stored`, which get the records that the log had when they began. */
export class OpenCopies {
  readonly #copies = new Set<OpenCopy>();
  readonly #waiting = new Set<WaitingRemoval>();

  /** Keeps the files of `segments`. @returns a function to call with the offset that the copy has reached, or none at its end */
  open({ first, end }: OffsetRange, segments: Segment[]): (offset?: number) => void {
    const copy = { next: first, end, segments };
    for (const segment of segments) segment.lease();
    this.#copies.add(copy);
    return (offset) => this.#advance(copy, offset);
  }

  /** Resolves when the copies that are open now have passed these offsets, or have ended. */
  async passed(hasAny: HasAny): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#waiting.add({ copies: [...this.#copies], hasAny, resolve });
    this.#wake();
    await promise;
  }

  /** Whether {@link passed} waits for some of these offsets. */
  isAwaited(first: number, end: number): boolean {
    return [...this.#waiting].some(({ hasAny }) => hasAny(first, end));
  }

  endAll(): void {
    for (const copy of this.#copies) this.#advance(copy);
  }

  #advance(copy: OpenCopy, offset = Number.POSITIVE_INFINITY): void {
    const { segments } = copy;
    copy.next = Math.max(copy.next, offset);
    while (segments[0] !== undefined && segments[0].nextOffset <= offset)
      segments.shift()?.release();
    if (segments.length === 0) this.#copies.delete(copy);
    this.#wake();
  }

  #wake(): void {
    for (const removal of this.#waiting) {
      if (removal.copies.some(({ next, end }) => next < end && removal.hasAny(next, end))) continue;
      this.#waiting.delete(removal);
      removal.resolve();
    }
  }
}
