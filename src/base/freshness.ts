/** Whether a server or a replica may be missing changes that a majority has committed (ADR 81). */
export interface Freshness {
  readonly isStale: boolean;
  /** Calls `listener` after each change of {@link isStale}. It must not throw. @returns a function that unsubscribes */
  subscribe(listener: () => void): () => void;
}

/** A freshness that its owner sets. It is fresh at first. */
export class FreshnessState implements Freshness {
  #isStale = false;
  #listeners: Set<() => void> | undefined;

  get isStale(): boolean {
    return this.#isStale;
  }

  subscribe(listener: () => void): () => void {
    this.#listeners ??= new Set();
    this.#listeners.add(listener);
    return () => void this.#listeners?.delete(listener);
  }

  setStale(isStale: boolean): void {
    if (isStale === this.#isStale) return;
    this.#isStale = isStale;
    for (const listener of [...(this.#listeners ?? [])]) listener();
  }
}
