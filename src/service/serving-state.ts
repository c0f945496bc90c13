import { ProglogError } from "../base/errors.ts";
import type { Freshness } from "../base/freshness.ts";

/**
 * Whether this server accepts calls: what it waits for after the start, and whether it is draining. The server
 * changes it; health, /readyz and streams follow it.
 */
export class ServingState {
  readonly #waits = new Set<string>();
  readonly #drain = new AbortController();
  isDraining = false;
  /** Set if the server drains although it is not stopping. */
  refusal: ProglogError | undefined;
  /** A problem that does not prevent calls, in one line; undefined: none is known. */
  fault = (): string | undefined => undefined;
  #freshness: Freshness | undefined;
  readonly #listeners = new Set<() => void>();

  /** What the server waits for before it accepts calls, such as "recovery", the longest wait first. */
  get waitingFor(): readonly string[] {
    return [...this.#waits];
  }

  get isServing(): boolean {
    return this.#waits.size === 0 && !this.isDraining && !this.isStale;
  }

  /** A stale server still accepts calls, but health checks send clients to other servers. */
  get isStale(): boolean {
    return this.#freshness?.isStale === true;
  }

  /** Call it once, when the node is open. */
  follow(freshness: Freshness): void {
    this.#freshness = freshness;
    freshness.subscribe(() => this.#tell());
  }

  /** Aborted from the first moment of a drain; the reason is the ProglogError to end calls with. */
  get draining(): AbortSignal {
    return this.#drain.signal;
  }

  /** Not serving until the returned function is called. */
  waitFor(what: string): () => void {
    this.#waits.add(what);
    this.#tell();
    return () => {
      if (this.#waits.delete(what)) this.#tell();
    };
  }

  /**
   * Ends streams with DRAINING and refuses new calls; calls in progress finish. Cannot be undone.
   * @param refusal says why, if the server is not stopping
   */
  drain(refusal?: ProglogError): void {
    if (this.isDraining) return;
    this.isDraining = true;
    this.refusal = refusal;
    this.#drain.abort(refusal ?? new ProglogError("DRAINING", "This server is stopping"));
    this.#tell();
  }

  /** Calls `listener` after every change. @returns a function that ends it. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }

  #tell(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}
