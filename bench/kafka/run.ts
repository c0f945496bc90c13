/** Measures Kafka's clients against proglog and against Kafka. bench/README.md describes the method. */

import { mkdirSync } from "node:fs";
import { resolve } from "node:path";
import { Comparison, type Settings } from "../compare/comparison.ts";
import { buildGenerator } from "../compare/generator.ts";
import { describeProglog, installKafka, type Program, runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import { BASELINE, formatNumber, type Results, type Run } from "../compare/results.ts";
import { checkMachine, settingsOf } from "../compare/setup.ts";
import { KAFKA, proglogSystem, type System } from "../compare/systems.ts";
import { type Bench, withBench } from "../rpc/bench-directory.ts";
import type { DefaultsOptions } from "./defaults.ts";
import { CLIENT, defaultsStage, KAFKA_DEFAULTS, SERVER_COUNTS } from "./defaults.ts";
import {
  choose,
  defaultsOptionsOf,
  isPublished,
  type Options,
  type PartName,
  parseOptions,
  partsOf,
  STEADY_ROUNDS,
  STEADY_SECONDS,
  steadyOptionsOf,
  USAGE,
} from "./options.ts";
import { publishedFiles, readPart, resultsPath } from "./publish.ts";
import { completedMeasurements, runStage, type Stage } from "./stage.ts";
import { KAFKA_STEADY, LEAD_IN_PART, steadyStage } from "./steady.ts";
import { syncedStage } from "./synced.ts";
import { allWorkloads } from "./synced-workloads.ts";
import {
  defaultsSections,
  serversLabel,
  steadySections,
  syncedSections,
  transactionSections,
} from "./tables.ts";
import { ToolRunner } from "./tool-runner.ts";
import { LIGHT_RATE, TRANSACTION_CODECS, TRANSACTION_TURNS } from "./transactions.ts";

interface Part {
  readonly name: PartName;
  readonly kafka: System;
  readonly settings: Settings;
  readonly notes: readonly string[];
  readonly stages: readonly Stage[];
  readonly sectionsOf: (results: Results) => Record<string, string>;
}

/** The parts in which Kafka has its defaults differ only in their turns and their tables. */
function besideDefaults(
  options: Options,
  own: DefaultsOptions,
  notesOf: (seconds: number) => string[],
  turns?: typeof TRANSACTION_TURNS,
) {
  const settings = settingsOf(options, { rounds: 3, seconds: 2 });
  const serverCounts = choose("number of servers", options.servers, SERVER_COUNTS);
  return {
    kafka: KAFKA_DEFAULTS,
    settings,
    notes: [
      ...notesOf(settings.seconds),
      warmUpNote(own.warmUpSeconds),
      ...(own.compressionType === ""
        ? []
        : [`Topics: \`compression.type=${own.compressionType}\``]),
    ],
    stages: serverCounts.map((count) => defaultsStage(count, own, turns)),
  };
}

function warmUpNote(seconds: number): string {
  return `Warm-up of each system: at least ${seconds} s on one server, and twice that on three`;
}

function rateNote(rate: number, seconds: number): string {
  return `Fixed rate: ${formatNumber(rate)} records/s, for ${seconds} s in each round`;
}

function defaultsPart(options: Options): Part {
  const own = defaultsOptionsOf(options);
  const notesOf = (seconds: number) => [
    ...(own.rate === 0 ? [] : [rateNote(own.rate, seconds / 2)]),
    `Reads of each topic: ${own.reads}`,
  ];
  return {
    name: "defaults",
    ...besideDefaults(options, own, notesOf),
    sectionsOf: defaultsSections,
  };
}

function transactionsPart(options: Options): Part {
  const own = defaultsOptionsOf({ codecs: TRANSACTION_CODECS.join(","), ...options });
  const notesOf = (seconds: number) => [rateNote(LIGHT_RATE, seconds)];
  return {
    name: "transactions",
    ...besideDefaults(options, own, notesOf, TRANSACTION_TURNS),
    sectionsOf: transactionSections,
  };
}

function steadyPart(options: Options): Part {
  const own = steadyOptionsOf(options);
  const settings = settingsOf(options, { rounds: STEADY_ROUNDS, seconds: STEADY_SECONDS }, 150);
  const serverCounts = choose("number of servers", options.servers, SERVER_COUNTS);
  return {
    name: "steady",
    kafka: KAFKA_STEADY,
    settings,
    notes: [
      ...serverCounts.map(
        (count) => `${serversLabel(count)}: ${formatNumber(own.rateOn(count))} records/s`,
      ),
      `Partitions whose records expire: ${own.expiring}`,
      `Load before each measurement: ${LEAD_IN_PART * settings.seconds} s`,
      warmUpNote(own.warmUpSeconds),
    ],
    stages: serverCounts.map((count) => steadyStage(count, own)),
    sectionsOf: steadySections,
  };
}

function syncedPart(options: Options, bench: Bench): Part {
  const settings = settingsOf(options, { rounds: 3, seconds: 2 });
  let runner: ToolRunner | undefined;
  const tools = () => {
    runner ??= new ToolRunner(installKafka(resolve(options["peers-dir"])).command);
    return runner;
  };
  bench.onEnd(async () => runner?.close());
  const pattern = new RegExp(options.run ?? "");
  const workloads = allWorkloads(tools, settings.scale).filter(({ id }) => pattern.test(id));
  if (workloads.length === 0) throw new Error(`No workload matches "${options.run}"`);
  const stages = [syncedStage(workloads)];
  return { name: "synced", kafka: KAFKA, settings, notes: [], stages, sectionsOf: syncedSections };
}

function buildProglog({ executable, sources, profile }: Options): Program {
  if (sources || profile !== undefined) {
    const [bun, main] = [resolve("node_modules/.bin/bun"), resolve("src/main.ts")];
    const flags =
      profile === undefined
        ? []
        : ["--cpu-prof", "--cpu-prof-md", `--cpu-prof-dir=${resolve(profile)}`];
    return { ...describeProglog(bun, main), command: [bun, ...flags, main] };
  }
  if (executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  return describeProglog(resolve(executable ?? "dist/proglog"));
}

function ownSystem(name: string, program: Program): System {
  const configuration = "Defaults, which include `--sync always`";
  return { ...proglogSystem(name, ""), client: "kafka", configuration, install: () => program };
}

async function measure(options: Options, bench: Bench): Promise<void> {
  const builders = {
    defaults: defaultsPart,
    synced: syncedPart,
    transactions: transactionsPart,
    steady: steadyPart,
  };
  const parts = partsOf(options).map((name) => builders[name](options, bench));
  const names = choose("system", options.systems, ["proglog", "kafka"]);
  const machine = checkMachine();
  mkdirSync(options["results-dir"], { recursive: true });

  process.stderr.write("Building\n");
  buildGenerator();
  buildGenerator(CLIENT);
  const own = names.includes("proglog") ? [ownSystem("proglog", buildProglog(options))] : [];
  if (options.baseline !== undefined)
    own.push(ownSystem(BASELINE, describeProglog(resolve(options.baseline))));

  const failures: string[] = [];
  for (const { name, kafka, settings, notes, stages, sectionsOf } of parts) {
    const systems = (names.includes("kafka") ? [...own, kafka] : own).map((system) => ({
      ...system,
      program: system.install(resolve(options["peers-dir"])),
    }));
    const infos = systems.map(({ name, title, configuration, program: { version } }) => {
      return { name, title, version, configuration };
    });
    const { rounds, seconds } = settings;
    const date = new Date().toISOString().slice(0, 10);
    const run: Run = { date, machine, rounds, seconds, notes, systems: infos };
    const path = resultsPath(options["results-dir"], name);
    const comparison = new Comparison(bench, systems, settings);
    const { measurements } = comparison;
    if (options.continue) measurements.push(...completedMeasurements(path, run));
    for (const stage of stages) await runStage(comparison, stage, run, path);
    const sections = Object.values(sectionsOf({ run, measurements })).filter(Boolean);
    process.stdout.write(`${sections.join("\n\n")}\n\n`);
    failures.push(...comparison.failures);
  }
  if (failures.length > 0) {
    throw new Error(
      [...failures, "To repeat only the failed workloads, add --continue."].join("\n"),
    );
  }
  publish(
    partsOf(options).filter((part) => isPublished(part, options)),
    options["results-dir"],
  );
}

function publish(parts: readonly PartName[], dir: string): void {
  for (const part of parts) writeFiles(publishedFiles(part, readPart(dir, part)));
}

try {
  const options = parseOptions();
  if (options.help) process.stdout.write(USAGE);
  else if (options.from !== undefined)
    publish(partsOf({ parts: "defaults", ...options }), options.from);
  else await withBench("kafka", (bench) => measure(options, bench));
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
