import type { LocalReplica } from "../replicas/reconciler.ts";

export const OVERDUE_CHECK_MS = 60_000;
/** Work is overdue after this time without progress, in addition to the intervals at which it runs. */
const OVERDUE_MS = 15 * OVERDUE_CHECK_MS;
const TOPICS_NAMED_MAX = 5;

/** A leader trims, plans compactions and erasures, and forgets aborted records. Every replica deletes, compacts, purges, compresses and splits its own files. */
const STEPS = {
  trim: "retention",
  delete: "retention",
  plan: "compaction",
  compact: "compaction",
  erase: "erasure of deleted keys",
  purge: "erasure of deleted keys",
  compress: "compression",
  forget: "erasure of aborted records",
  fork: "split",
  divide: "clean-up after the split",
} as const;

const WAITS_FOR_SERVER =
  ", because a replica's server is down: start or replace it, or transactions will fail with TRANSACTION_LIMIT";

export type MaintenanceStep = keyof typeof STEPS;

/** Undefined if the step has nothing to do in this replica. Otherwise a number whose change counts as progress. */
export type PositionOf = (step: MaintenanceStep, replica: LocalReplica) => number | undefined;

interface Stall {
  readonly position: number;
  /** Checks are counted instead of the time, so that a pause of the whole server does not count. */
  readonly checkCount: number;
  readonly topic: string;
}

/**
 * Finds maintenance that makes no progress. It relies on signs of progress, not on errors, so it also finds work that is
 * skipped or that hangs.
 */
export class OverdueMaintenance {
  /** By step and topic ID. */
  readonly #stalls = new Map<MaintenanceStep, Map<number, Stall>>();
  readonly #checkCountMax: number;

  /** @param intervalsMs the time for which work may wait for its next turn */
  constructor(intervalsMs: number) {
    this.#checkCountMax = Math.ceil((OVERDUE_MS + intervalsMs) / OVERDUE_CHECK_MS);
  }

  /** The step has made progress in this topic, or has found nothing to do. */
  advanced(step: MaintenanceStep, topicId: number): void {
    this.#stalls.get(step)?.delete(topicId);
  }

  /** Call it every {@link OVERDUE_CHECK_MS}. */
  check(replicas: readonly LocalReplica[], positionOf: PositionOf): void {
    for (const step of Object.keys(STEPS) as MaintenanceStep[]) {
      const stalls = new Map<number, Stall>();
      for (const replica of replicas) {
        const position = positionOf(step, replica);
        if (position === undefined) continue;
        const { id, name: topic } = replica.entry;
        const known = this.#stalls.get(step)?.get(id);
        const checkCount = known?.position === position ? known.checkCount + 1 : 0;
        stalls.set(id, { position, checkCount, topic });
      }
      this.#stalls.set(step, stalls);
    }
  }

  /** The number of replicas with overdue work. */
  get replicaCount(): number {
    return new Set(this.#overdue().map(({ topic }) => topic)).size;
  }

  /** One sentence for each kind of overdue work, without its subject, which is the server. */
  describe(): string[] {
    return Array.from(
      Map.groupBy(this.#overdue(), ({ work }) => work),
      ([work, stalls]) => {
        const topics = [...new Set(stalls.map(({ topic }) => topic))];
        const named = topics.slice(0, TOPICS_NAMED_MAX).map((topic) => `"${topic}"`);
        const more = topics.length - named.length;
        const checkCount = stalls.reduce((most, one) => Math.max(most, one.checkCount), 0);
        const minutes = (checkCount * OVERDUE_CHECK_MS) / 60_000;
        const list = `${named.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
        return `has made no progress with the ${work} of ${list} for ${minutes} minutes${work === STEPS.forget ? WAITS_FOR_SERVER : ""}`;
      },
    );
  }

  #overdue() {
    return [...this.#stalls].flatMap(([step, stalls]) =>
      [...stalls.values()]
        // Requests wait for the first step of a split.
        .filter(({ checkCount }) => checkCount >= (step === "fork" ? 2 : this.#checkCountMax))
        .map((stall) => ({ ...stall, work: STEPS[step] })),
    );
  }
}
