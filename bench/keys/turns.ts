/** What the parts of `npm run bench -- keys` share: servers take turns, and are idle before each. */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Settings } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { duration } from "../compare/generator.ts";
import { type Measurement, measurementOf, type Sample } from "../compare/results.ts";
import type { InstalledSystem } from "../compare/systems.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { cpuSecondsOf, memoryBytesOf } from "../rpc/servers.ts";

export interface Plan extends Settings {
  readonly bench: Bench;
  /** The seconds of load that proglog gets before each kind of read. */
  readonly warmUp: number;
  /** The selected rows. */
  readonly rows: readonly string[];
}

/** A server, and the number of its records. */
export interface Case {
  readonly system: InstalledSystem;
  readonly count: number;
}

/** The records of one run of the generator, which is limited in time. */
export const FILL_RECORDS = 2_000_000;

/** An idle server uses less in a second. */
const IDLE_CPU_PART = 0.1;
const IDLE_READ_BYTES = 1e6;

/** The bytes that read calls have returned, from the page cache or from the disk. */
export function readBytesOf(pid: number): number {
  return counterOf(pid, "rchar");
}

export function writtenBytesOf(pid: number): number {
  return counterOf(pid, "wchar");
}

function counterOf(pid: number, name: string): number {
  const counters = readFileSync(`/proc/${pid}/io`, "utf8");
  return Number(new RegExp(`^${name}: (\\d+)`, "m").exec(counters)?.[1]);
}

export const sumOf = ({ pids }: Deployment, of: (pid: number) => number) =>
  pids.reduce((sum, pid) => sum + of(pid), 0);

/** Waits for the end of merges, and of the check for corruption that begins ten minutes after a start. It gives up after 20 minutes. */
export async function whenIdle(deployment: Deployment, quietSeconds = 2): Promise<void> {
  const usedOf = (pid: number) =>
    cpuSecondsOf(pid) / IDLE_CPU_PART + readBytesOf(pid) / IDLE_READ_BYTES;
  const step = quietSeconds / 2;
  for (let idleCount = 0, left = 1_200; idleCount < 2 && left > 0; left -= step) {
    const before = sumOf(deployment, usedOf);
    await sleep(1_000 * step);
    const isIdle = sumOf(deployment, usedOf) - before < step * deployment.pids.length;
    idleCount = isIdle ? idleCount + 1 : 0;
  }
}

/** A turn of reads, of which round 0 is the warm-up. Reads leave no work behind, so a short wait suffices. */
export async function readTurn(
  { seconds, warmUp }: Plan,
  round: number,
  deployment: Deployment,
  read: (dur: string) => Promise<Sample>,
): Promise<Sample> {
  await whenIdle(deployment, 0.5);
  const before = sumOf(deployment, readBytesOf);
  const dur = duration(round === 0 && deployment.system.hasJit ? warmUp : seconds);
  const { count = Number.NaN, ...figures } = await read(dur);
  const readKib = (sumOf(deployment, readBytesOf) - before) / count / 1_024;
  const memoryMb = sumOf(deployment, (pid) => memoryBytesOf(pid, "RssAnon")) / 1e6;
  return { ...figures, readKib, memoryMb };
}

export class Samples {
  readonly #byName = new Map<string, { workload: string; system: string; all: Sample[] }>();

  add(workload: string, system: string, sample: Sample): void {
    const name = `${workload} ${system}`;
    const { all = [] } = this.#byName.get(name) ?? {};
    this.#byName.set(name, { workload, system, all: [...all, sample] });
    process.stderr.write(`${name}: ${JSON.stringify(sample)}\n`);
  }

  get measurements(): Measurement[] {
    return [...this.#byName.values()].map((one) =>
      measurementOf(one.workload, one.system, one.all),
    );
  }
}
