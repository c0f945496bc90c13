import type { ProglogError } from "./errors.ts";

/**
 * An operation that may be aborted, such as a call. Unlike an AbortSignal it costs nothing until a
 * listener is added: to make a signal, listen and stop listening takes 2 to 3 us on Bun 1.4.
 */
export interface Abortable {
  /** Why it was aborted; undefined when it was not. */
  readonly reason: ProglogError | undefined;
  /**
   * Calls `listener` when it is aborted, at once when it was.
   * @returns a function after which `listener` is not called
   */
  whenAborted(listener: () => void): () => void;
}

/** Calls `listener` when `signal` is aborted, at once when it was. @returns a function that ends it */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) listener();
  else signal.addEventListener("abort", listener, { once: true });
  return () => signal.removeEventListener("abort", listener);
}

const followers = new WeakMap<AbortSignal, AbortSource>();

/** For a lasting signal to which many short calls listen. Its reason must be a ProglogError. */
export function abortableOf(signal: AbortSignal): Abortable {
  const known = followers.get(signal);
  if (known !== undefined) return known;
  const source = new AbortSource();
  followers.set(signal, source);
  onAbort(signal, () => source.abort(signal.reason));
  return source;
}

/** An {@link Abortable} that its owner aborts. */
export class AbortSource implements Abortable {
  readonly #listeners = new Set<() => void>();
  #reason: ProglogError | undefined;

  get reason(): ProglogError | undefined {
    return this.#reason;
  }

  whenAborted(listener: () => void): () => void {
    if (this.#reason === undefined) this.#listeners.add(listener);
    else listener();
    return () => this.#listeners.delete(listener);
  }

  /** Does nothing when it was aborted before. */
  abort(reason: ProglogError): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    const listeners = [...this.#listeners];
    this.#listeners.clear();
    for (const listener of listeners) listener();
  }
}
