/**
 * Simulates whole clusters from seeds: machines that crash, disks and links that fail, clients that write down what
 * they are told, and checks of all of it. A run is a function of its seed, the sources and the runtime: Node and Bun
 * give different ones.
 *
 *   npm run suite -- sim --seed 17
 *   npm run suite -- sim --seed 17 --trace /tmp/17.txt --log
 *   npm run suite -- sim --seeds 200
 *   npm run suite -- sim --minutes 30
 *   npm run suite -- sim --product --minutes 30
 *   npm run suite -- sim --replicas --minutes 30
 *
 *   --replicas    runs the narrow simulation of one partition's replicas (test/system/sim/replicas/); it takes --seed,
 *                 --seeds, --minutes, --log and --mutant, with the mutants of that directory
 *   --focus NAME  with --replicas, makes some rare events frequent (test/system/sim/replicas/focus.ts)
 *   --release V   with --replicas, runs at the feature level of that release, and compares each entry with its state machine
 *   --product     runs the model of the whole product (test/system/sim/product/) instead of that of replication
 *   --kafka       runs only the part of that model that tests Kafka's clients, with more faults
 *   --growth      runs only the part of that model that adds partitions to topics that are partitioned by client
 *   --split       runs only the part of that model that splits partitions
 *   --keys        runs only the part of that model that tests prefixes, lists and erasure, with corrupt and new replicas
 *   --ttl         runs only the part of that model in which keys expire, with clocks that jump
 *   --queues      runs only the part of that model in which jobs fail, crash their workers or cannot be decoded
 *   --settings    runs only the part of that model that draws all settings, and checks retention and compaction
 *   --transactions  runs only the part of that model that tests transactions, with faults at their steps
 *   --archive     runs only the part of that model that attacks the archive
 *   --attack NAME with --archive, uses only this attack (test/system/sim/product/archive/attacks.ts); may be repeated
 *   --minority    runs only the part of that model in which a minority stays faulty, and all clients must make progress
 *   --fault NAME  with --minority, uses only this fault (test/system/sim/product/minority/faults.ts); may be repeated
 *   --check NAME  with --minority, runs only this check (test/system/sim/product/minority/features.ts); may be repeated
 *   --episodes N  with --minority, how often faults begin and are repaired in each run; default 2
 *   --overload    runs only the part of that model in which an import saturates disks or links, and nothing else may fail
 *   --boundary B  with --product, --kafka or --transactions, starts the counters just below 2^B; needs Node.js
 *   --truncate NAME  with --boundary, cuts a counter to 32 bits (test/system/sim/product/boundaries/truncations.ts)
 *   --sizes       with that model or a part of it, each server draws the sizes of its caches and its journal
 *   --seconds S   the simulated time for which the clients of that model work under faults; default 60
 *   --seed N      the first seed; default: one that nobody had before
 *   --seeds K     so many, one after the other; default 1
 *   --minutes M   as many as begin within that time
 *   --trace FILE  everything that happens in the (last) run, one line each
 *   --log         what the servers log
 *   --mutant NAME breaks a rule (test/system/sim/mutants.ts), by a part of its name: to see that it is found
 */
import { parseArgs } from "node:util";
import type { LogFields, Logger } from "../../src/base/environment.ts";
import { startBelow } from "../../test/system/sim/product/boundaries/start.ts";
import { TRUNCATIONS } from "../../test/system/sim/product/boundaries/truncations.ts";
import type { SeedOptions, SeedResult } from "../../test/system/sim/sim.ts";

const VIOLATIONS_SHOWN = 10;

const { values: options } = parseArgs({
  options: {
    replicas: { type: "boolean" },
    focus: { type: "string" },
    release: { type: "string" },
    product: { type: "boolean" },
    settings: { type: "boolean" },
    keys: { type: "boolean" },
    ttl: { type: "boolean" },
    queues: { type: "boolean" },
    growth: { type: "boolean" },
    split: { type: "boolean" },
    transactions: { type: "boolean" },
    kafka: { type: "boolean" },
    archive: { type: "boolean" },
    attack: { type: "string", multiple: true },
    minority: { type: "boolean" },
    overload: { type: "boolean" },
    fault: { type: "string", multiple: true },
    check: { type: "string", multiple: true },
    episodes: { type: "string" },
    boundary: { type: "string" },
    truncate: { type: "string", multiple: true },
    sizes: { type: "boolean" },
    seconds: { type: "string" },
    seed: { type: "string" },
    seeds: { type: "string" },
    minutes: { type: "string" },
    trace: { type: "string" },
    log: { type: "boolean" },
    mutant: { type: "string" },
  },
});

const first =
  options.seed === undefined ? Date.now() % 1_000_000_000 : integer(options.seed, "seed");
const count = integer(options.seeds ?? (options.minutes === undefined ? "1" : "1000000"), "seeds");
const endMs = performance.now() + integer(options.minutes ?? "1000000", "minutes") * 60_000;

if (options.replicas === true) {
  const { simulateReplicas } = await import("../../test/system/sim/replicas/command-line.ts");
  const status = await simulateReplicas({ ...options, first, count, endMs });
  process.stdout.write("", () => process.exit(status));
  await new Promise(() => {});
}

const truncations = (options.truncate ?? [])
  .map((name) => TRUNCATIONS[name])
  .filter((one) => !!one);
const crossings =
  options.boundary === undefined
    ? []
    : startBelow(integer(options.boundary, "boundary"), truncations);

// These must be loaded after the counters have been moved.
const { MUTANTS } = await import("../../test/system/sim/mutants.ts");
const { ATTACKS } = await import("../../test/system/sim/product/archive/attacks.ts");
const { LASTING_FAULTS } = await import("../../test/system/sim/product/minority/faults.ts");
const { CHECKS } = await import("../../test/system/sim/product/minority/features.ts");
const { runProduct, serverCountOf } = await import("../../test/system/sim/product/run.ts");
const { describeScenario } = await import("../../test/system/sim/scenario.ts");
const { runSeed } = await import("../../test/system/sim/sim.ts");

const isKafkaOnly = options.kafka === true;
const isGrowthOnly = options.growth === true;
const isSplitOnly = options.split === true;
const isKeysOnly = options.keys === true;
const isTtlOnly = options.ttl === true;
const isQueuesOnly = options.queues === true;
const isSettingsOnly = options.settings === true;
const isTransactionsOnly = options.transactions === true;
const attacks = options.attack ?? (options.archive === true ? Object.keys(ATTACKS) : undefined);
/** The longest wait of each kind of client in all runs. */
const waitsMs = new Map<string, number>();
const minority =
  (options.minority ?? options.fault ?? options.check)
    ? {
        faults: options.fault,
        checks: options.check,
        episodeCount:
          options.episodes === undefined ? undefined : integer(options.episodes, "episodes"),
        onWait: (kind: string, ms: number) =>
          waitsMs.set(kind, Math.max(ms, waitsMs.get(kind) ?? 0)),
      }
    : undefined;
const overload = options.overload ? {} : undefined;
const isProduct =
  overload !== undefined ||
  minority !== undefined ||
  options.product === true ||
  isKafkaOnly ||
  isGrowthOnly ||
  isSplitOnly ||
  isKeysOnly ||
  isTtlOnly ||
  isQueuesOnly ||
  isSettingsOnly ||
  isTransactionsOnly ||
  attacks !== undefined;

function integer(text: string, flag: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value >= 0) return value;
  process.stderr.write(`Cannot read "${text}" as --${flag}: write a whole number\n`);
  process.exit(2);
}

function mutantOf(part: string): SeedOptions["mutate"] {
  const found = Object.entries(MUTANTS).find(([name]) => name.includes(part))?.[1];
  if (found !== undefined) return found;
  process.stderr.write(`No such mutant: there are\n  ${Object.keys(MUTANTS).join("\n  ")}\n`);
  process.exit(2);
}

function loggerOf(machine: string): Logger {
  const say = (level: string) => (message: string, fields?: LogFields, cause?: unknown) => {
    const more = fields === undefined ? "" : ` ${JSON.stringify(fields)}`;
    process.stdout.write(`  ${machine} ${level} ${message}${more}${cause ? ` ${cause}` : ""}\n`);
  };
  return { debug: () => {}, info: say("info"), warn: say("warn"), error: say("error") };
}

function show(result: SeedResult, seconds: string): void {
  const { scenario, violations, summary, digest } = result;
  const verdict = violations.length === 0 ? "ok" : "FAILED";
  const counts = Object.entries(summary).map(([name, count]) => `${name} ${count}`);
  process.stdout.write(
    `seed ${scenario.seed}: ${verdict} (${seconds} s, ${digest.slice(0, 12)}; ${counts.join(", ")})\n`,
  );
  if (violations.length === 0) return;
  process.stdout.write(`  ${describeScenario(scenario)}\n`);
  for (const text of violations.slice(0, VIOLATIONS_SHOWN)) process.stdout.write(`  ${text}\n`);
  const more = violations.length - VIOLATIONS_SHOWN;
  if (more > 0) process.stdout.write(`  ... and ${more} more\n`);
}

/** Sums of what the runs of the product have done. */
const totals = new Map<string, number>();

/** Runs one seed and prints the result. @returns the violations */
async function runAndShow(seed: number): Promise<readonly string[]> {
  const began = performance.now();
  const seconds = () => ((performance.now() - began) / 1000).toFixed(1);
  if (!isProduct) {
    const result = await runSeed(seed, run);
    show(result, seconds());
    return result.violations;
  }
  const { violations, counts, digest } = await runProduct(seed, {
    ...run,
    hasDrawnSizes: options.sizes === true,
    isKafkaOnly,
    isGrowthOnly,
    isSplitOnly,
    isKeysOnly,
    isTtlOnly,
    isQueuesOnly,
    isSettingsOnly,
    isTransactionsOnly,
    attacks,
    minority,
    overload,
    ...(options.seconds && { workMs: 1_000 * integer(options.seconds, "seconds") }),
  });
  for (const [name, times] of counts) totals.set(name, (totals.get(name) ?? 0) + times);
  const verdict = violations.length === 0 ? "ok" : "FAILED";
  const facts = `${seconds()} s, ${digest.slice(0, 12)}; servers ${serverCountOf(seed, { isKafkaOnly, isSettingsOnly, minority, overload })}`;
  process.stdout.write(`seed ${seed}: ${verdict} (${facts})\n`);
  for (const text of violations.slice(0, VIOLATIONS_SHOWN)) process.stdout.write(`  ${text}\n`);
  return violations;
}

if (isProduct && options.mutant !== undefined) {
  process.stderr.write(
    "Cannot use --mutant with --product, --kafka, --growth, --split, --keys, --ttl, --queues, --settings, --transactions, --minority, --overload or --archive: mutants belong to the model of replication\n",
  );
  process.exit(2);
}
const hasBoundary =
  options.boundary !== undefined && (options.product || isKafkaOnly || isTransactionsOnly);
if ((options.boundary ?? options.truncate) !== undefined && !hasBoundary) {
  process.stderr.write(
    "--truncate needs --boundary, which needs --product, --kafka or --transactions\n",
  );
  process.exit(2);
}
for (const [flag, known] of [
  ["attack", ATTACKS],
  ["fault", LASTING_FAULTS],
  ["check", CHECKS],
  ["truncate", TRUNCATIONS],
] as const) {
  if ((options[flag] ?? []).every((name) => Object.hasOwn(known, name))) continue;
  process.stderr.write(`No such ${flag}: there are\n  ${Object.keys(known).join("\n  ")}\n`);
  process.exit(2);
}
const run: SeedOptions = {
  ...(options.trace === undefined ? {} : { tracePath: options.trace }),
  ...(options.log === true ? { logger: loggerOf } : {}),
  ...(options.mutant === undefined ? {} : { mutate: mutantOf(options.mutant) }),
};
let passed = 0;
let failed = 0;
for (let seed = first; seed < first + count && performance.now() < endMs; seed += 1) {
  if ((await runAndShow(seed)).length === 0) passed += 1;
  else failed += 1;
}
for (const name of [...totals.keys()].sort()) process.stdout.write(`${totals.get(name)} ${name}\n`);
for (const [name, times] of crossings) process.stdout.write(`${times} crossings: ${name}\n`);
for (const [kind, ms] of [...waitsMs].sort())
  process.stdout.write(`longest wait: ${kind}, ${(ms / 1_000).toFixed(1)} s\n`);
process.stdout.write(`${passed} passed, ${failed} failed\n`);
process.exitCode = failed === 0 ? 0 : 1;
