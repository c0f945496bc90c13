import { isBug } from "../base/bugs.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { InvariantError, isContainable, ProglogError, platformCode } from "../base/errors.ts";

/** Work is retried, so a bug that stops nothing is logged at most once in this time. */
const LOG_MS = 60_000;
const LOGGED_MAX = 16;

/**
 * What a failed assertion stops: this node's replica of the partition with that ID, the server, or only the attempt.
 * `"attempt"` is for work that only observes replicas, or that interprets data from an archive or a peer.
 */
export type BugScope = number | "server" | "attempt";

interface Options {
  readonly clock: Clock;
  readonly logger: Logger;
  /** False in tests, where every bug fails the node. */
  readonly containsBugs: boolean;
  readonly listener: { failed(error: unknown, partitionId?: number): void };
}

/**
 * Decides what follows from an error that no request receives (ADR 3).
 *
 * | error | consequence |
 * | --- | --- |
 * | a failed assertion | It stops its {@link BugScope}. One about shared state always stops the server. |
 * | another bug, such as a `TypeError` | It is logged as an error, and the work is retried. |
 * | any other error | The work is retried. |
 */
export class ErrorPolicy {
  readonly #options: Options;
  readonly #logged = new Set<string>();
  #clearedMs = Number.NEGATIVE_INFINITY;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Never throws. @returns false for an operating error, which is left to the caller */
  reportBug(error: unknown, scope: BugScope): boolean {
    if (!isBug(error)) return false;
    const { containsBugs, listener } = this.#options;
    const partitionId = typeof scope === "number" ? scope : undefined;
    const stops = error instanceof InvariantError && !(scope === "attempt" && isContainable(error));
    if (stops || !containsBugs) listener.failed(error, partitionId);
    else this.#log(error, scope);
    return true;
  }

  /** Returns a rejection handler for work that is repeated or optional. It ignores only known operating errors. */
  tolerate(scope: BugScope): (error: unknown) => undefined {
    return (error) => {
      if (error instanceof ProglogError || platformCode(error) !== undefined) return;
      if (error instanceof Error && error.name === "AbortError") return;
      if (!this.reportBug(error, scope)) this.#log(error, scope);
    };
  }

  /** Runs one partition's part of a pass over many, so that a bug in it does not affect the others. */
  isolate<T>(partitionId: number, work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      if (!this.reportBug(error, partitionId)) throw error;
      return undefined;
    }
  }

  /** Like {@link isolate}, for asynchronous work. */
  async isolateAsync(partitionId: number, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!this.reportBug(error, partitionId)) throw error;
    }
  }

  #log(error: unknown, scope: BugScope): void {
    const { clock, logger } = this.#options;
    if (clock.monotonicMs() - this.#clearedMs >= LOG_MS) {
      this.#clearedMs = clock.monotonicMs();
      this.#logged.clear();
    }
    if (this.#logged.has(`${error}`) || this.#logged.size === LOGGED_MAX) return;
    this.#logged.add(`${error}`);
    const fields = typeof scope === "number" ? { topicId: scope } : {};
    logger.error("Background work failed with an unexpected error", fields, error);
  }
}
