import type { Clock, LogFields, Logger } from "../../base/environment.ts";

const INTERVAL_MS = 10_000;

/** Logs why a server waits for others. A short wait is normal, so only the later lines are warnings. */
export class WaitLog {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #message: string;
  #loggedMs: number | undefined;

  constructor(
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
    message: string,
  ) {
    this.#clock = clock;
    this.#logger = logger;
    this.#message = message;
  }

  /** Call this after each failed attempt. */
  report(fields: LogFields): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#loggedMs !== undefined && nowMs - this.#loggedMs < INTERVAL_MS) return;
    this.#logger[this.#loggedMs === undefined ? "info" : "warn"](this.#message, fields);
    this.#loggedMs = nowMs;
  }
}
