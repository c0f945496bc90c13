import { rethrowBug } from "../../base/bugs.ts";
import { ProglogError } from "../../base/errors.ts";
import type { Captured } from "../../raft/state-machine.ts";

/**
 * The time from the entry of a split until the seed of the children is durable (ADR 109). Meanwhile the replica applies no
 * entry and keeps its files as they are, so that every replica's seed has the same state and records.
 */
export class SeedPause {
  /** Called when a pause has ended, also by {@link close}. */
  onEnd: (() => void) | undefined;
  /** True between two attempts to save the seed. */
  isDiskFull = false;
  #onBegin: (() => void) | undefined;
  #current:
    | (PromiseWithResolvers<void> & { readonly count: number; readonly isResumed: boolean })
    | undefined;

  /** @param onBegin starts the checkpoint that saves the seed */
  constructor(onBegin: () => void) {
    this.#onBegin = onBegin;
  }

  /** Undefined outside a pause. It rejects if the replica is closed first. */
  get ended(): Promise<void> | undefined {
    return this.#current?.promise;
  }

  get seed(): Captured["seed"] {
    if (this.#current === undefined) return undefined;
    const { count, isResumed } = this.#current;
    return { count, isResumed, onSaved: () => this.#end() };
  }

  /**
   * @param count the topic's new number of partitions
   * @param isResumed the entry was applied before the replica was opened
   */
  begin(count: number, { isResumed = false } = {}): void {
    if (this.#onBegin === undefined) return;
    this.#current = { ...Promise.withResolvers<void>(), count, isResumed };
    // Nothing may be waiting when the replica is closed.
    this.#current.promise.catch(rethrowBug);
    this.#onBegin();
  }

  /** Later splits leave no seed. */
  disable(): void {
    this.#onBegin = undefined;
  }

  #end(): void {
    const current = this.#current;
    if (current === undefined) return;
    this.#current = undefined;
    this.isDiskFull = false;
    current.resolve();
    this.onEnd?.();
  }

  close(): void {
    if (this.#current === undefined) return;
    this.#current.reject(
      new ProglogError("DRAINING", "Cannot finish a split: the topic is closed"),
    );
    this.onEnd?.();
  }
}
