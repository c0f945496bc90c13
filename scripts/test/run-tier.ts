/** Runs the selected steps of a tier, and reports what passed, what failed and what was left out. */
import { mkdirSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import type { Tier } from "../../test/support/tier.ts";
import type { Count } from "./counts.ts";
import type { CpuLedger } from "./cpu-time.ts";
import { environmentOf } from "./environment.ts";
import type { History } from "./history.ts";
import type { ProgramName } from "./programs.ts";
import { runInPhases } from "./schedule.ts";
import type { Step } from "./step.ts";
import { type StepResult, StepRunner } from "./step-runner.ts";

const STEP_MINUTES_MAX = { fast: 15, ci: 25, release: 90 };
const COSTS_PRINTED = 10;

export interface TierRun {
  readonly tier: Tier;
  readonly steps: readonly Step[];
  /** The programs that this machine lacks. */
  readonly missing: readonly ProgramName[];
  /** Whether a step fails if it needs a missing program. Otherwise it is left out. */
  readonly isStrict: boolean;
  /** What the selection of `steps` has left out, as phrases for the end of the output. */
  readonly leftOut: readonly string[];
  readonly history: History;
  readonly outputDir: string;
  /** Kills the running steps. */
  readonly signal?: AbortSignal;
  readonly print: (line: string) => void;
}

/** @returns the exit code */
export async function runTier(run: TierRun): Promise<number> {
  const { tier, outputDir, history, print } = run;
  const minutesMax = STEP_MINUTES_MAX[tier];
  const runner = new StepRunner({ outputDir, env: environmentOf(tier), minutesMax });
  run.signal?.addEventListener("abort", () => runner.killAll());
  const lacksOf = (step: Step) => step.needs.filter((name) => run.missing.includes(name));
  const { runnable = [], blocked = [] } = Object.groupBy(run.steps, (step) =>
    lacksOf(step).length === 0 ? "runnable" : "blocked",
  );

  const beganMs = performance.now();
  const byStep = new Map<Step, StepResult>();
  await runInPhases(runnable, availableParallelism(), async (step, yields) => {
    const result = await runner.run(step, yields);
    byStep.set(step, result);
    history.record(step.name, result.failed === 0);
    print(`${step.name}: ${describeCount(result)} (${describeTimes(result)})`);
    return result.failed === 0;
  });
  print(`\nThe ${tier} tier took ${((performance.now() - beganMs) / 1000).toFixed(0)} s.`);
  const results = [...byStep.values()];
  writeDurations(byStep, outputDir);
  reportCosts(runner.cpu, run);
  for (const failure of results.flatMap(({ failures }) => failures)) print(`\n${failure}`);

  const sum = (key: keyof Count) => results.reduce((total, result) => total + result[key], 0);
  const [passed, skipped] = [sum("passed"), sum("skipped")];
  const failed = sum("failed") + (run.isStrict ? blocked.length : 0);
  print("");
  for (const line of results.flatMap(({ knownFailures }) => knownFailures)) print(line);
  for (const step of blocked) {
    const verdict = run.isStrict ? "Failed" : "Left out";
    print(`${verdict}: ${step.name}, which needs ${lacksOf(step).join(", ")}.`);
  }
  if (blocked.length > 0) print(`Run "npm run test:setup -- ${tier}" to install what is missing.`);
  if (results.length < runnable.length) print("Left out: all tests, because the build failed.");
  if (skipped > 0)
    print(`Left out: ${skipped} tests for a later tier, or another runtime or system.`);
  for (const phrase of run.leftOut) print(`Left out: ${phrase}.`);
  print(describeCount({ passed, failed, skipped }));
  return failed === 0 ? 0 : 1;
}

function describeCount({ passed, failed, skipped }: Count): string {
  return `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`;
}

function describeTimes({ seconds, cpuSeconds }: StepResult): string {
  const cost = cpuSeconds === undefined ? "" : `, ${cpuSeconds.toFixed(1)} s of CPU time`;
  return `${seconds.toFixed(1)} s${cost}`;
}

/** Writes a line for each step, the longest first. */
function writeDurations(byStep: ReadonlyMap<Step, StepResult>, outputDir: string): void {
  const lines = [...byStep]
    .toSorted(([, left], [, right]) => right.seconds - left.seconds)
    .map(([{ name, schedule }, result]) => `${name} (${schedule}): ${describeTimes(result)}\n`);
  mkdirSync(outputDir, { recursive: true });
  writeFileSync(join(outputDir, "durations.txt"), lines.join(""));
}

function reportCosts(cpu: CpuLedger, { outputDir, print }: TierRun): void {
  const lines = cpu.lines();
  if (lines.length === 0) return;
  const file = join(outputDir, "cpu-time.txt");
  writeFileSync(file, `${lines.join("\n")}\n`);
  print(
    `It used ${cpu.totalSeconds.toFixed(0)} s of CPU time. The most expensive files (${file} has all):`,
  );
  for (const line of lines.slice(0, COSTS_PRINTED)) print(line);
}
