/* `npm run suite -- sim --replicas`. It loads none of the other simulations, and the product only after a mutant has edited it. */
import { editSources } from "../../../support/edited-sources.ts";
import type { FocusName } from "./focus.ts";
import { RELEASE_MUTANTS, REPLICA_MUTANTS } from "./mutants.ts";

const VIOLATIONS_SHOWN = 5;
const MUTANTS = { ...REPLICA_MUTANTS, ...RELEASE_MUTANTS };

interface Options {
  readonly first: number;
  readonly count: number;
  readonly endMs: number;
  readonly log?: boolean;
  /** A part of its name. The first seed that finds it is the last one. */
  readonly mutant?: string;
  /** Default: that of the mutant. */
  readonly focus?: string;
  /** The version of a release whose state machine applies every entry too. */
  readonly release?: string;
}

/** @returns the exit code */
export async function simulateReplicas(options: Options): Promise<number> {
  const { first, count, endMs, log, mutant } = options;
  const print = (line: string) => process.stdout.write(`${line}\n`);
  const [, found] = Object.entries(MUTANTS).find(([name]) => mutant && name.includes(mutant)) ?? [];
  if (mutant !== undefined) {
    if (found === undefined) {
      const names = Object.keys(MUTANTS).join("\n  ");
      process.stderr.write(`No such mutant: there are\n  ${names}\n`);
      return 2;
    }
    editSources(found.edits);
  }
  const { FOCUSES } = await import("./focus.ts");
  const { focus = found?.focus } = options;
  if (focus !== undefined && !Object.hasOwn(FOCUSES, focus)) {
    process.stderr.write(`No such focus: there are\n  ${Object.keys(FOCUSES).join("\n  ")}\n`);
    return 2;
  }
  const { runReplicas } = await import("./run.ts");
  const { loadRelease } = await import("./released-replica.ts");
  const release = options.release === undefined ? undefined : await loadRelease(options.release);
  const totals = new Map<string, number>();
  let [passed, failed] = [0, 0];
  for (let seed = first; seed < first + count && performance.now() < endMs; seed += 1) {
    const { violations, counts, digest } = await runReplicas(seed, {
      print: log ? print : undefined,
      release,
      focus: focus as FocusName | undefined,
    });
    for (const [name, times] of counts) totals.set(name, (totals.get(name) ?? 0) + times);
    print(`seed ${seed}: ${violations.length === 0 ? "ok" : "FAILED"} (${digest})`);
    for (const text of violations.slice(0, VIOLATIONS_SHOWN)) print(`  ${text}`);
    if (violations.length === 0) passed += 1;
    else failed += 1;
    if (violations.slice(0, VIOLATIONS_SHOWN).some((text) => found?.violation.test(text))) break;
  }
  for (const name of [...totals.keys()].sort()) print(`${totals.get(name)} ${name}`);
  print(`${passed} passed, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}
