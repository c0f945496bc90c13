import type { ProglogError } from "./errors.ts";
import { RingMember } from "./ring.ts";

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

class Subscription extends RingMember {
  readonly listener: (() => void) | undefined;

  constructor(listener?: () => void) {
    super();
    this.listener = listener;
  }
}

/** An {@link Abortable} that its owner aborts. */
export class AbortSource implements Abortable {
  /** The end of the ring of listeners. A `Set` would keep finished calls in memory: see `IndexedSet`. */
  readonly #end = new Subscription();
  #reason: ProglogError | undefined;

  get reason(): ProglogError | undefined {
    return this.#reason;
  }

  whenAborted(listener: () => void): () => void {
    const subscription = new Subscription(listener);
    if (this.#reason === undefined) subscription.linkBefore(this.#end);
    else listener();
    return () => subscription.unlink();
  }

  /** Does nothing when it was aborted before. */
  abort(reason: ProglogError): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    const subscriptions: Subscription[] = [];
    for (let oldest = this.#end.newer; oldest !== this.#end; oldest = this.#end.newer) {
      oldest.unlink();
      subscriptions.push(oldest);
    }
    for (const { listener } of subscriptions) listener?.();
  }
}
