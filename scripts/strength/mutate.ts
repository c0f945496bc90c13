import { parseArgs } from "node:util";
import {
  measureTests,
  OPTIONS,
  OPTIONS_HELP,
  readTargets,
  runCommand,
  wholeNumber,
} from "./command-line.ts";
import { drawSample, MutantRunner, mutantsOf } from "./mutants.ts";
import { describeSite } from "./sources.ts";
import { overlaps } from "./targets.ts";

const HELP = `Usage: npm run suite -- mutate [OPTION]... [PATH]...

Makes the condition of one "if" after another false, in memory, and runs the related tests.
Exits with 1 unless a test fails for each of them.

  --count N       Draw N conditions (default: 40).
  --seed N        The same seed draws the same conditions from the same sources (default: 1).
${OPTIONS_HELP}`;

await runCommand(async () => {
  const { values, positionals } = parseArgs({
    options: {
      ...OPTIONS,
      count: { type: "string", default: "40" },
      seed: { type: "string", default: "1" },
    },
    allowPositionals: true,
  });
  if (values.help) {
    process.stdout.write(HELP);
    return true;
  }
  const [count, seed] = [wholeNumber("count", values.count), wholeNumber("seed", values.seed)];
  const { targets, sources } = await readTargets(positionals, values);
  const mutants = sources
    .flatMap(mutantsOf)
    .filter(({ source, site }) => targets.some((target) => overlaps(target, source.path, site)));
  if (mutants.length === 0 && positionals.length > 0)
    throw new Error(`There is no condition of an "if" in ${positionals.join(", ")}.`);
  const sample = drawSample(mutants, count, seed);
  const runner = new MutantRunner(sample.length > 0 ? measureTests(sources, values) : []);
  const counts = { caught: 0, survived: 0, "never true": 0, "timed out": 0 };
  for (const mutant of sample) {
    const verdict = runner.run(mutant);
    counts[verdict.outcome] += 1;
    const site = describeSite(mutant.source, mutant.site);
    const test = "test" in verdict ? `  (${verdict.test})` : "";
    process.stdout.write(`${verdict.outcome.padEnd(12)}${site}${test}\n`);
  }
  const totals = Object.entries(counts).map(([outcome, total]) => `${total} ${outcome}`);
  process.stdout.write(
    `${totals.join(", ")} (${sample.length} of ${mutants.length} conditions, seed ${seed})\n`,
  );
  return counts.caught === sample.length;
});
