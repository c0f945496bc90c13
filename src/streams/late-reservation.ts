/** Ends an attempt that must wait for memory. */
const MEMORY_NEEDED = new Error("A write must wait for the memory of its messages");

/**
 * The memory for the messages of a write, which is reserved only when the state of the stream is known. Finding the state
 * can wait long for a leader or a key index, and other topics need that memory meanwhile.
 *
 * A write that finds no room starts again when there is some. If it waited in its turn, it could wait for the writes behind it.
 */
export class LateReservation {
  #reserve: (() => Promise<void> | undefined) | undefined;
  #waiting: Promise<void> | undefined;

  /** @param reserve returns undefined if the memory is there at once */
  constructor(reserve: () => Promise<void> | undefined) {
    this.#reserve = reserve;
  }

  /** Runs `write`, which must call {@link require} before it parses a message or changes anything. */
  async run<T>(write: () => Promise<T>): Promise<T> {
    try {
      return await write();
    } catch (thrown) {
      if (thrown !== MEMORY_NEEDED) throw thrown;
    }
    await this.#waiting;
    this.#waiting = undefined;
    return await write();
  }

  /** Returns only if the memory is reserved. */
  require(): void {
    this.#waiting ??= this.#reserve?.();
    this.#reserve = undefined;
    if (this.#waiting === undefined) return;
    this.#waiting.catch(() => {}); // `run` gets the error
    throw MEMORY_NEEDED;
  }
}
