import type { Clock } from "../../base/environment.ts";
import { LogError } from "../log-error.ts";

/**
 * Ends the retries of one `transact` or `transaction` that an open transaction blocks. Under ordinary contention, each run
 * reads at a later offset, and the retries continue.
 */
export class ConflictTimeout {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #timeoutMs: number;
  /** The read offset of each partition's last conflict, and the time of the first conflict with that offset. */
  readonly #last = new Map<string, { readonly offset: string; readonly sinceMs: number }>();

  constructor(clock: Pick<Clock, "monotonicMs">, timeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** @throws {LogError} TRANSACTION_PENDING if the read offset has not advanced within the timeout */
  note(conflict: LogError): void {
    const { topic = "", unchangedSince: offset = "" } = conflict.metadata;
    const nowMs = this.#clock.monotonicMs();
    const last = this.#last.get(topic);
    if (last?.offset !== offset) this.#last.set(topic, { offset, sinceMs: nowMs });
    else if (nowMs - last.sinceMs >= this.#timeoutMs)
      throw new LogError(
        `Cannot use the keys of topic "${topic}" yet: an open transaction holds up the records from offset ${offset} on; try again`,
        {
          code: "unavailable",
          reason: "TRANSACTION_PENDING",
          metadata: { topic, stableOffset: offset },
          isRetryable: true,
          cause: conflict,
        },
      );
  }
}
