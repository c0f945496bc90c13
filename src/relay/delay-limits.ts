import type { Clock } from "../base/environment.ts";
import { printDuration } from "../base/units.ts";
import type { Failure } from "../client-core/failure.ts";
import type { RowTiming } from "./outbox.ts";

/** A limit is tested again after this time, because it may have been raised. */
const VALID_MS = 30_000;

/** Remembers the `max-delay` of topics, so that the rows beyond it can wait in the table without being sent or rewritten. */
export class DelayLimits {
  readonly #clock: Clock;
  readonly #say: (message: string) => void;
  /** By topic: the latest `not_before` that it accepted at a time. */
  readonly #limits = new Map<string, { readonly latestUs: number; readonly atMs: number }>();

  constructor(clock: Clock, say: (message: string) => void) {
    this.#clock = clock;
    this.#say = say;
  }

  /** @param rows those of a refused request @returns all that exceed the limit, if that was the reason */
  learn<T extends RowTiming>(rows: readonly T[], { reason, metadata }: Failure): Set<T> {
    const named = rows[Number(metadata["recordNumber"])];
    if (reason !== "DELAY_TOO_LONG" || named === undefined) return new Set();
    const { topic, notBeforeUs } = named;
    const maxDelayMs = Number(metadata["maxDelayMs"]);
    const latestUs = Number(notBeforeUs) - 1_000 * (Number(metadata["delayMs"]) - maxDelayMs);
    if (!this.#limits.has(topic)) {
      const limit = printDuration(maxDelayMs);
      this.#say(
        `Rows for ${topic} wait in the table until they are due within its max-delay of ${limit}`,
      );
    }
    this.#limits.set(topic, { latestUs, atMs: this.#clock.monotonicMs() });
    return new Set(rows.filter((row) => row === named || Number(row.notBeforeUs) > latestUs));
  }

  isTooEarly({ topic, notBeforeUs, isDue }: RowTiming): boolean {
    const limit = this.#limits.get(topic);
    if (limit === undefined || isDue) return false;
    const ageMs = this.#clock.monotonicMs() - limit.atMs;
    return ageMs < VALID_MS && Number(notBeforeUs) > limit.latestUs + 1_000 * ageMs;
  }
}
