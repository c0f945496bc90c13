import { onAbort } from "./abortable.ts";

/** A wait that any of several events can end. Unlike `Promise.race` it leaves nothing behind on the others. */
export class Wakeup {
  #isSet = false;
  #resolve: () => void = () => {};

  /** Ends the present wait, or else the next one at once. */
  readonly wake = (): void => {
    if (this.#isSet) return; // resolving a promise again is expensive
    this.#isSet = true;
    this.#resolve();
  };

  /** Resolves after a {@link wake} that came since the last wait ended. */
  async wait(): Promise<void> {
    if (!this.#isSet) {
      await new Promise<void>((resolve) => {
        this.#resolve = resolve;
      });
    }
    this.#isSet = false;
  }
}

/** The items of `source` until `signal` is aborted; then it throws the signal's reason. */
export async function* untilAborted<T>(
  source: AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T> {
  const items = source[Symbol.asyncIterator]();
  // A race with one promise for all items would keep each item until the end.
  let stop: (reason: unknown) => void = () => {};
  const unsubscribe = onAbort(signal, () => stop(signal.reason));
  try {
    for (;;) {
      signal.throwIfAborted();
      const item = await new Promise<IteratorResult<T>>((resolve, reject) => {
        stop = reject;
        items.next().then(resolve, reject);
      });
      if (item.done === true) return;
      yield item.value;
    }
  } finally {
    unsubscribe();
  }
}
