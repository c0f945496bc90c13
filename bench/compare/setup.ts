/** Reads, checks and describes the settings and the machine of a comparison. */
import { mkdirSync, statfsSync } from "node:fs";
import { cpus } from "node:os";
import { spaceOf } from "../../src/platform/disk-space.ts";
import { describeMachine } from "../support/banner.ts";
import type { Settings } from "./comparison.ts";
import type { Run } from "./results.ts";
import type { InstalledSystem } from "./systems.ts";

const FREE_BYTES_MIN = 20e9;
const WARM_UP_SECONDS_MAX = 120;
const LOAD_SAMPLE_MS = 3_000;

/** Reads the options `--quick`, `--rounds` and `--seconds`. */
export function settingsOf(
  { quick, rounds, seconds }: { quick: boolean; rounds?: string; seconds?: string },
  defaults: Omit<Settings, "scale">,
  secondsMax = 30,
): Settings {
  const settings = {
    rounds: Number(rounds ?? (quick ? 1 : defaults.rounds)),
    seconds: Number(seconds ?? (quick ? 0.3 : defaults.seconds)),
    scale: quick ? 0.05 : 1,
  };
  if (!Number.isInteger(settings.rounds) || settings.rounds < 1) {
    throw new Error("--rounds must be a positive integer");
  }
  if (!(settings.seconds > 0 && settings.seconds <= secondsMax)) {
    throw new Error(`--seconds must be above 0 and at most ${secondsMax}`);
  }
  return settings;
}

/** Reads the option `--warm-up`. @returns seconds */
export function warmUpOf(option: string | undefined, fallback: number): number {
  const seconds = Number(option ?? fallback);
  if (seconds > 0 && seconds <= WARM_UP_SECONDS_MAX) return seconds;
  throw new Error(`--warm-up must be above 0 and at most ${WARM_UP_SECONDS_MAX}`);
}

/** Reads an option whose value is a list of names, separated by commas. */
export function select<Item>(kind: string, list: string, known: ReadonlyMap<string, Item>): Item[] {
  return [...new Set(list.split(","))].map((name) => {
    const item = known.get(name);
    if (item !== undefined) return item;
    throw new Error(`Unknown ${kind} "${name}". Choose from ${[...known.keys()].join(", ")}`);
  });
}

/** The share of all cores that other programs use now. A load average would include the benchmark, or the previous one. */
function sampleLoad(): number {
  const read = () => {
    const times = cpus().map((cpu) => cpu.times);
    const sum = (values: number[]) => values.reduce((total, value) => total + value);
    return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap(Object.values)) };
  };
  const before = read();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOAD_SAMPLE_MS);
  const after = read();
  return 1 - (after.idle - before.idle) / (after.all - before.all);
}

/** Call it before a run. @returns a description of the machine and its load. @throws if a comparison cannot run on it */
export function checkMachine(): string {
  if (process.platform !== "linux") throw new Error("The comparison runs on Linux only");
  mkdirSync("dist", { recursive: true });
  const machine = describeMachine("dist");
  if (spaceOf(statfsSync("dist")).freeBytes < FREE_BYTES_MIN)
    throw new Error("The comparison needs 20 GB of free disk");
  return `${machine}, load before the run ${Math.round(100 * sampleLoad())}%`;
}

/** Describes a run that has just ended. */
export function describeRun(
  machine: string,
  { rounds, seconds }: Omit<Settings, "scale">,
  systems: readonly InstalledSystem[],
  notes: readonly string[],
): Run {
  return {
    date: new Date().toISOString().slice(0, 10),
    machine,
    rounds,
    seconds,
    notes,
    systems: systems.map(({ name, title, configuration, program: { version } }) => {
      return { name, title, configuration, version };
    }),
  };
}
