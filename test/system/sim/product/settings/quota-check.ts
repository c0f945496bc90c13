import type { ActorContext } from "../actor-context.ts";
import type { GroupValues } from "./draw.ts";

const JOB_MS = 10;

/** Checks a group's concurrency and rate where its handlers start. */
export class QuotaCheck {
  readonly #world: ActorContext;
  readonly #settings: GroupValues;
  readonly #lateMax: number;
  readonly #running = new Set<{ readonly signal: AbortSignal }>();
  #startsMs: number[] = [];

  /** @param lateMax the number of responses that a fault can delay into a later period */
  constructor(world: ActorContext, settings: GroupValues, lateMax: number) {
    this.#world = world;
    this.#settings = settings;
    this.#lateMax = lateMax;
  }

  /** Counts a job, and keeps it running long enough to overlap with others. */
  async run(job: { readonly signal: AbortSignal }): Promise<void> {
    const world = this.#world;
    const { concurrencyMax, rateMax, ratePeriodMs } = this.#settings;
    if (rateMax > 0) {
      const nowMs = world.cluster.clock.monotonicMs();
      this.#startsMs = [...this.#startsMs.filter((atMs) => atMs > nowMs - ratePeriodMs), nowMs];
      if (this.#startsMs.length > rateMax + this.#lateMax)
        world.report(`${this.#startsMs.length} jobs have started at a rate of ${rateMax}`);
    }
    if (concurrencyMax === 0) return;
    this.#running.add(job);
    const { length } = [...this.#running].filter(({ signal }) => !signal.aborted);
    if (length > concurrencyMax)
      world.report(`${length} jobs run at a concurrency of ${concurrencyMax}`);
    await world.sleep(JOB_MS);
    this.#running.delete(job);
  }
}
