import type { Clock } from "../../src/base/environment.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { UNDECIDED } from "../../src/service/access/request-access.ts";
import type { ReadingContext } from "../../src/service/context.ts";
import type { RequestLimits } from "../../src/service/limits.ts";
import { REQUEST_LIMITS } from "../../src/service/limits.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

/** The context of a request that may be aborted, with no channel behind it. */
export class FakeCall implements ReadingContext {
  readonly server: ReadingContext["server"] & { readonly limits: RequestLimits };
  readonly origin = { isForwarded: false };
  readonly access = UNDECIDED;
  readonly budgets = {};
  readonly items = { reserve: () => undefined, release() {}, suspend() {}, resume() {} };
  reason: ProglogError | undefined;
  readonly #listeners = new Set<() => void>();

  constructor(
    clock: Clock = new SimClock(),
    draining = new AbortController().signal,
    limits: RequestLimits = REQUEST_LIMITS,
  ) {
    this.server = { clock, draining, limits };
  }

  get listenerCount(): number {
    return this.#listeners.size;
  }

  whenAborted(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** No memory is counted. */
  retain(): undefined {}

  free(): void {}

  unreserved<T>(wait: Promise<T>): Promise<T> {
    return wait;
  }

  releaseBody(): void {}

  /** No message is in a pooled buffer. */
  claim(): undefined {}

  abort(reason = new ProglogError("CANCELED", "Gave up")): void {
    this.reason ??= reason;
    for (const listener of [...this.#listeners]) listener();
  }
}
