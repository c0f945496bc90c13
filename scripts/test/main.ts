/** The command line of `npm test`, `npm run suite -- ci` and `npm run suite -- release`, which pass their tier as `--tier`. */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { parseTier, TIERS } from "../../test/support/tier.ts";
import { findOverrides } from "./environment.ts";
import { findRevision, History } from "./history.ts";
import { findMissing, isOptional, lacksOptional } from "./programs.ts";
import { runTier } from "./run-tier.ts";
import { parseShard, stepsOfShard } from "./schedule.ts";
import type { Step } from "./step.ts";
import { stepsOf } from "./steps.ts";

const USAGE = `Usage: npm test -- [OPTIONS WORD...]
       npm run suite -- ci|release [OPTIONS WORD...]

  WORD...     Run only the steps that have one of these words in their name.
  --shard N/M Run only the Nth of M parts, which together have every step.
  --status    Run nothing, and list the steps with the commit at which each last passed.
  --resume    Leave out the steps that have passed at this revision.
  --no-build  Use the executable and the packages in dist/. The results are not recorded.`;

const COMMANDS = {
  fast: "npm test --",
  ci: "npm run suite -- ci",
  release: "npm run suite -- release",
};

const LATER_TIERS = {
  fast: [`lint, types, browsers, other languages and the slower tests ("${COMMANDS.ci}")`],
  ci: [`the longest runs ("${COMMANDS.release}")`],
  release: [],
};

const print = (line: string) => void process.stdout.write(`${line}\n`);

function refuse(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}

function parseCommandLine() {
  const flag = { type: "boolean", default: false } as const;
  const flags = { help: flag, status: flag, resume: flag, "no-build": flag };
  try {
    const { values, positionals } = parseArgs({
      options: {
        ...flags,
        tier: { type: "string", default: "fast" },
        shard: { type: "string", default: "1/1" },
      },
      allowPositionals: true,
    });
    return {
      ...values,
      tier: parseTier(values.tier),
      shard: parseShard(values.shard),
      words: positionals,
    };
  } catch (error) {
    return refuse(`${(error as Error).message}\n\n${USAGE}`);
  }
}

const { tier, shard, words, ...options } = parseCommandLine();
const outputDir = join("dist/test-output", tier);
const overrides = findOverrides();
// Without a build, the files in dist/ may come from any revision.
const isRecorded = !options["no-build"] && overrides.length === 0;
const revision = isRecorded || options.status ? findRevision() : undefined;
const history = new History(join(outputDir, "history.json"), revision, findRevision);

const isNamed = (step: Step, word: string) => `:${step.name}:`.includes(`:${word}:`);

function selectNamed(steps: readonly Step[]): readonly Step[] {
  for (const word of words.filter((one) => !steps.some((step) => isNamed(step, one)))) {
    const other = TIERS.find(
      (one) => one !== tier && stepsOf(one).some((step) => isNamed(step, word)),
    );
    const advice =
      other === undefined ? `${COMMANDS[tier]} --status` : `${COMMANDS[other]} ${word}`;
    refuse(`No step of the ${tier} tier is named ${word}. Try "${advice}".`);
  }
  return steps.filter((step) => words.length === 0 || words.some((word) => isNamed(step, word)));
}

/** Returns the optional steps whose program is missing. One that a word selects on its own is required instead. */
function findUnavailable(steps: readonly Step[]): Step[] {
  const required = words
    .map((word) => steps.filter((step) => isNamed(step, word)))
    .filter((matches) => matches.length === 1)
    .flat();
  return steps.filter((step) => lacksOptional(step) && !required.includes(step));
}

function describeOptional({ needs }: Step): string {
  return `optional and needs ${needs.filter(isOptional).join(", ")}`;
}

/** @returns the exit code, which is 0 if all steps that would run have passed at this revision */
function showStatus(steps: readonly Step[]): number {
  const width = Math.max(...steps.map(({ name }) => name.length));
  for (const step of steps) {
    const note = step.needs.some(isOptional) ? ` (${describeOptional(step)})` : "";
    print(`${step.name.padEnd(width)}  ${history.describe(step.name)}${note}`);
  }
  const unavailable = findUnavailable(steps);
  const due = steps.filter((step) => !unavailable.includes(step));
  const passed = due.filter(({ name }) => history.hasPassed(name)).length;
  for (const step of unavailable)
    print(`Left out: ${step.name}, which is ${describeOptional(step)}.`);
  print(`${passed} of ${due.length} steps have passed at ${revision ?? "this revision"}.`);
  return passed === due.length ? 0 : 1;
}

/** @returns the exit code */
function run(all: readonly Step[]): Promise<number> {
  const { builds = [], tests = [] } = Object.groupBy(all, ({ schedule }) =>
    schedule === "build" ? "builds" : "tests",
  );
  const own = stepsOfShard(tests, shard);
  const named = selectNamed(all).filter((step) => own.includes(step));
  const pending = named.filter(({ name }) => !(options.resume && history.hasPassed(name)));
  const unavailable = findUnavailable(named);
  const due = pending.filter((step) => !unavailable.includes(step));
  const leftOut: string[] = [...LATER_TIERS[tier]];
  const [unnamed, resumed] = [own.length - named.length, named.length - pending.length];
  for (const step of unavailable) leftOut.push(`${step.name}, which is ${describeOptional(step)}`);
  if (own.length < tests.length) leftOut.push(`${tests.length - own.length} steps of other shards`);
  if (unnamed > 0) leftOut.push(`${unnamed} steps that were not named`);
  if (resumed > 0) leftOut.push(`${resumed} steps that have already passed at ${revision}`);
  for (const name of overrides) leftOut.push(`what ${name} overrides, so no result was recorded`);

  const interruption = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.once(signal, () => {
      interruption.abort();
      process.stderr.write(`\nInterrupted. To continue, run "${COMMANDS[tier]} --resume".\n`);
      process.exit(1);
    });
  }
  return runTier({
    ...{ tier, leftOut, history, outputDir, print, signal: interruption.signal },
    steps: options["no-build"] ? due : [...builds, ...due],
    missing: findMissing(due.flatMap(({ needs }) => needs)),
    isStrict: tier === "release" || (process.env["CI"] ?? "") !== "" || words.length > 0,
  });
}

if (options.help) print(USAGE);
else if (options.status) process.exitCode = showStatus(selectNamed(stepsOf(tier)));
else process.exitCode = await run(stepsOf(tier));
