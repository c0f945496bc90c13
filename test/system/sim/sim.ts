import type { Logger } from "../../../src/base/environment.ts";
import { seededCore } from "../../../src/testing/open-server.ts";
import type { ServerParts } from "../../../src/testing/sim-machine.ts";
import { openNode } from "./node-server.ts";
import { checkLinearizable } from "./porcupine.ts";
import { type Scenario, scenarioOf } from "./scenario.ts";
import { type RunResult, simulate } from "./simulation.ts";

/** How long Porcupine may take for each topic. */
const CHECK_SECONDS_MAX = 120;

export interface SeedOptions {
  /** Parts of the seed's scenario to be set otherwise. */
  readonly scenario?: Partial<Scenario>;
  readonly mutate?: ((parts: ServerParts) => ServerParts) | undefined;
  readonly tracePath?: string;
  readonly logger?: (machine: string) => Logger;
}

export interface SeedResult extends RunResult {
  readonly scenario: Scenario;
}

/** Runs what a seed stands for, and judges it by all checks. */
export async function runSeed(seed: number, options: SeedOptions = {}): Promise<SeedResult> {
  const { scenario: changes, ...rest } = options;
  const scenario = { ...scenarioOf(seed), ...changes };
  const result = await simulate({
    scenario,
    openServer: openNode,
    core: await seededCore(seed),
    ...rest,
  });
  return { ...result, scenario, violations: judge(result) };
}

/** Returns the violations of a run. A history that Porcupine cannot check in time is one of them. */
export function judge(
  { violations, history }: Pick<RunResult, "violations" | "history">,
  secondsMax = CHECK_SECONDS_MAX,
): readonly string[] {
  // A violated invariant explains more than its effect on the clients does.
  if (violations.length > 0) return violations;
  const { verdict, text } = checkLinearizable(history, secondsMax);
  if (verdict === "ok") return [];
  return [verdict === "violation" ? text : `The history was not checked: ${text}`];
}
