/** What the parts of `npm run bench -- keys` share: servers take turns, and are idle before each. */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Deployment } from "../compare/deployment.ts";
import { type Measurement, measurementOf, type Sample } from "../compare/results.ts";
import type { InstalledSystem } from "../compare/systems.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";

export interface Plan {
  readonly bench: Bench;
  readonly rounds: number;
  readonly seconds: number;
}

/** A server, and the number of its records. */
export interface Case {
  readonly system: InstalledSystem;
  readonly count: number;
}

/** The records of one run of the generator, which is limited in time. */
export const FILL_RECORDS = 2_000_000;

/** A turn that warms up the compilers lasts so many times as long as a measured one. */
export const WARM_UP = 3;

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
export async function whenIdle(deployment: Deployment): Promise<void> {
  const usedOf = (pid: number) =>
    cpuSecondsOf(pid) / IDLE_CPU_PART + readBytesOf(pid) / IDLE_READ_BYTES;
  for (let idleCount = 0, left = 1_200; idleCount < 2 && left > 0; left -= 1) {
    const before = sumOf(deployment, usedOf);
    await sleep(1_000);
    idleCount = sumOf(deployment, usedOf) - before < deployment.pids.length ? idleCount + 1 : 0;
  }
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
