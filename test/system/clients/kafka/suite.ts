/** What `scripts/suites/kafka.ts` runs. */

export interface SuiteRun {
  /** The number of servers: 1 or 3. */
  readonly size: number;
  /** How long a suite that injects faults does so. */
  readonly faultSeconds: number;
  /** Whether the command line selects the check with this name. */
  isSelected(name: string): boolean;
  /**
   * Runs a check if it is selected, and reports its result. The check fails by throwing. Never rejects.
   * @param knownFailure matches the failure of a client that lacks a workaround from docs/guides/kafka.md. Such a failure is
   *   reported, but counts as neither passed nor failed
   */
  check(name: string, run: () => Promise<void>, knownFailure?: RegExp): Promise<void>;
}

/** Starts the checks in order, so that at most `count` of them run at the same time. */
export async function checkConcurrently(
  run: SuiteRun,
  count: number,
  checks: readonly Check[],
): Promise<void> {
  const queue = checks.values();
  const work = async () => {
    for (const check of queue) await run.check(...check);
  };
  await Promise.all(Array.from({ length: count }, work));
}

export type Check = Parameters<SuiteRun["check"]>;

export interface Suite {
  /** The numbers of servers on which it runs. */
  readonly sizes: readonly number[];
  /** Installs what it needs, starts its servers and runs its checks. A rejection counts as one failure. */
  run(run: SuiteRun): Promise<void>;
}
