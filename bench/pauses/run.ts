/** Measures how long clients pause while one of three servers is faulty. */
import { writeFileSync } from "node:fs";
import { loadavg } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { ClusterNetwork } from "../../test/support/child-process/cluster-network.ts";
import { buildGenerator } from "../compare/generator.ts";
import { describeProglog, runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import { checkMachine, select } from "../compare/setup.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { DISK_PROGRAM } from "./disk.ts";
import { measureElections } from "./elections.ts";
import { FAULTS } from "./faults.ts";
import { measureColdReaders, measureSlowDisk } from "./latency.ts";
import { measurePauses, WATCH_SECONDS_MIN } from "./pauses.ts";
import {
  encodeResults,
  type Figures,
  publishedFiles,
  RESULTS_PATH,
  type Result,
  ROWS,
  readResults,
  SYSTEMS,
  sectionsOf,
} from "./report.ts";
import { jetStreamSubject, kafkaSubject, proglogSubject, type Subject } from "./subjects.ts";
import { Testbed } from "./testbed.ts";

const USAGE = `Usage: npm run bench -- pauses [OPTIONS]

Starts three servers for each row, makes the leader faulty, and prints the longest pause of each
client. It needs root on Linux, iproute2, Go, Maven, Java and Python.

  --rows LIST        default ${[...FAULTS.keys()]};
                     also slow-disk-latency, cold-readers, full-load
  --systems LIST     default proglog; also kafka and nats, which have the first four rows
  --watch SECONDS    the shortest time for which a fault is watched (default ${WATCH_SECONDS_MIN})
  --limit SECONDS    how long to wait for the clients to recover (default 120)
  --minutes N        the duration of full-load (default 10)
  --publish          save proglog's pauses in ${RESULTS_PATH}, and remove those of other builds
  --from FILE        publish these raw results, without measuring
  --output DIR       receives results.jsonl and the logs of each row (default dist/pauses)
  --executable FILE  measure this executable instead of building one
  --peers-dir DIR    where the other systems are installed (default dist/peers)

LIBRDKAFKA_DEBUG=broker,cgrp adds those messages of librdkafka to the logs.
`;

function parseOptions() {
  const { values } = parseArgs({
    options: {
      rows: { type: "string", default: [...FAULTS.keys()].join(",") },
      systems: { type: "string", default: "proglog" },
      watch: { type: "string", default: `${WATCH_SECONDS_MIN}` },
      limit: { type: "string", default: "120" },
      minutes: { type: "string", default: "10" },
      publish: { type: "boolean", default: false },
      from: { type: "string" },
      output: { type: "string", default: "dist/pauses" },
      executable: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  const numberOf = (name: "watch" | "limit" | "minutes", min: number, max: number) => {
    const value = Number(values[name]);
    if (value >= min && value <= max) return value;
    throw new Error(`--${name} must be from ${min} to ${max}, not "${values[name]}"`);
  };
  const byName = (names: readonly string[]) => new Map(names.map((name) => [name, name]));
  const secondsMin = numberOf("watch", WATCH_SECONDS_MIN, 900);
  return {
    ...values,
    rows: select("row", values.rows, byName(ROWS)),
    systems: select("system", values.systems, byName([...SYSTEMS.keys()])),
    watch: { secondsMin, secondsMax: numberOf("limit", secondsMin, 900) },
    minutes: numberOf("minutes", 0.1, 120),
  };
}

type Options = ReturnType<typeof parseOptions>;
type MeasureRow = (row: string, testbed: Testbed) => Promise<Figures>;

function install(system: string, { executable, minutes, watch, ...options }: Options): MeasureRow {
  const peersDir = resolve(options["peers-dir"]);
  const pausesOf =
    (subject: Subject): MeasureRow =>
    async (row, testbed) => {
      const fault = FAULTS.get(row);
      if (fault === undefined) throw new Error(`Unknown fault "${row}"`);
      return {
        versions: subject.versions,
        pauses: await measurePauses(testbed, subject, fault, watch),
      };
    };
  if (system === "kafka") return pausesOf(kafkaSubject(peersDir));
  if (system === "nats") return pausesOf(jetStreamSubject(peersDir));

  if (executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  buildGenerator(DISK_PROGRAM);
  const program = describeProglog(resolve(executable ?? "dist/proglog"));
  const versions = program.version;
  let subject: Subject | undefined;
  return async (row, testbed) => {
    switch (row) {
      case "slow-disk-latency":
        return { versions, latencies: await measureSlowDisk(testbed, program) };
      case "cold-readers":
        return { versions, latencies: await measureColdReaders(testbed, program) };
      case "full-load":
        return { versions, elections: await measureElections(testbed, program, minutes) };
      default:
        subject ??= proglogSubject(program, peersDir);
        return await pausesOf(subject)(row, testbed);
    }
  };
}

async function measure(options: Options): Promise<void> {
  const obstacle = ClusterNetwork.whyNot();
  if (obstacle !== undefined) throw new Error(`The benchmark ${obstacle}`);
  const run = { date: new Date().toISOString().slice(0, 10), machine: checkMachine() };
  const plan = options.systems.flatMap((system) => {
    const rows = options.rows.filter((row) => system === "proglog" || FAULTS.get(row)?.isCompared);
    if (rows.length === 0) throw new Error(`None of these rows is measured for ${system}`);
    const measureRow = install(system, options);
    return rows.map((row) => ({ system, row, measureRow }));
  });
  const path = join(options.output, "results.jsonl");
  const results: Result[] = [];
  await withBench("pauses", async (bench) => {
    let isEnded = false;
    bench.onEnd(async () => {
      isEnded = true;
    });
    for (const { system, row, measureRow } of plan) {
      if (isEnded) return;
      process.stderr.write(`Measuring ${system}: ${row}\n`);
      const testbed = new Testbed(resolve(options.output, `${system}-${row}`));
      bench.onEnd(() => testbed.close());
      try {
        const figures = await measureRow(row, testbed);
        results.push({
          row,
          system,
          ...run,
          loadAverage: Number(loadavg()[0]?.toFixed(1)),
          ...figures,
        });
      } catch (error) {
        process.stderr.write(`${(error as Error).message}\nThe logs are in ${testbed.dir}\n`);
      }
      await testbed.close();
      writeFileSync(path, encodeResults(results));
    }
  });
  const sections = Object.values(sectionsOf(results)).filter((section) => section !== "");
  process.stdout.write(`${sections.join("\n\n")}\n`);
  if (results.length < plan.length) {
    throw new Error(`Some rows failed. To publish the others, run with --from ${path}`);
  }
  if (options.publish) publish(results);
}

function publish(results: readonly Result[]): void {
  writeFiles(publishedFiles([...readResults(RESULTS_PATH), ...results]));
}

try {
  const options = parseOptions();
  if (options.help) process.stdout.write(USAGE);
  else if (options.from === undefined) await measure(options);
  else publish(readResults(options.from));
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
