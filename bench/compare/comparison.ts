import { execFileSync } from "node:child_process";
import type { Bench } from "../rpc/bench-directory.ts";
import { Deployment, type DeploymentOptions } from "./deployment.ts";
import { type Measurement, measurementOf, type Sample } from "./results.ts";
import type { InstalledSystem } from "./systems.ts";

export interface Settings {
  readonly rounds: number;
  /** The measured time of one turn. */
  readonly seconds: number;
  /** A factor for warm-ups, data sizes and waits. It is below 1 only in a quick run. */
  readonly scale: number;
}

type Step<Result> = (deployment: Deployment) => Promise<Result>;

/** Lets systems take turns, and collects their results. A failure of one does not stop the others. */
export class Comparison {
  readonly settings: Settings;
  readonly systems: readonly InstalledSystem[];
  readonly measurements: Measurement[] = [];
  readonly failures: string[] = [];
  readonly #bench: Bench;
  #isStopped = false;

  constructor(bench: Bench, systems: readonly InstalledSystem[], settings: Settings) {
    this.#bench = bench;
    this.systems = systems;
    this.settings = settings;
    bench.onEnd(async () => {
      this.#isStopped = true;
    });
  }

  /** Runs `body` with a new deployment of each system that supports the number of servers. */
  async deploy(
    options: DeploymentOptions & { readonly isProglogOnly?: true },
    body: (deployments: readonly Deployment[]) => Promise<void>,
  ): Promise<void> {
    const systems = this.systems
      .filter(({ findLeader }) => options.serverCount === 1 || findLeader !== undefined)
      .filter(({ client }) => !options.isProglogOnly || client === "proglog");
    const started = await Promise.all(
      systems.map((system) =>
        this.#attempt("start", system, () => Deployment.start(this.#bench, system, options)),
      ),
    );
    const deployments = started.filter((deployment) => deployment !== undefined);
    await body(deployments);
    for (const deployment of deployments) await deployment.discard();
  }

  /** Runs a step on one deployment after the other. @returns those on which it succeeded */
  async prepare(
    what: string,
    deployments: readonly Deployment[],
    step: Step<unknown>,
  ): Promise<Deployment[]> {
    const prepared: Deployment[] = [];
    for (const deployment of deployments) {
      await this.#attempt(what, deployment.system, async () => {
        await step(deployment);
        prepared.push(deployment);
      });
    }
    return prepared;
  }

  /** Measures a workload in rounds. A system that fails in any round has no result. */
  async measure(
    workload: string,
    deployments: readonly Deployment[],
    step: Step<Sample>,
    rounds = this.settings.rounds,
  ): Promise<void> {
    process.stderr.write(`Measuring ${workload}\n`);
    const samples = new Map(deployments.map((deployment) => [deployment, [] as Sample[]]));
    for (let round = 0; round < rounds; round += 1) {
      // The order rotates, so that no system is always the first.
      const first = round % deployments.length;
      for (const deployment of [...deployments.slice(first), ...deployments.slice(0, first)]) {
        if (!samples.has(deployment)) continue;
        const sample = await this.#attempt(workload, deployment.system, () => {
          this.flushDisk();
          return step(deployment);
        });
        if (sample === undefined) samples.delete(deployment);
        else samples.get(deployment)?.push(sample);
      }
    }
    for (const [deployment, own] of samples) this.record(workload, deployment, own);
  }

  record(workload: string, { system }: Deployment, samples: readonly Sample[]): void {
    this.measurements.push(measurementOf(workload, system.name, samples));
  }

  /** Writes out dirty pages, so that a turn does not pay for the writes of the previous one. */
  flushDisk(): void {
    execFileSync("sync", ["--file-system", this.#bench.dir]);
  }

  async #attempt<Result>(
    what: string,
    { title }: InstalledSystem,
    step: () => Promise<Result>,
  ): Promise<Result | undefined> {
    // After an interrupt, the process exits as soon as the servers are gone.
    if (this.#isStopped) await new Promise(() => {});
    try {
      return await step();
    } catch (error) {
      const failure = `${title} failed (${what}): ${(error as Error).message}`;
      if (!this.#isStopped) process.stderr.write(`${failure}\n`);
      this.failures.push(failure);
      return undefined;
    }
  }
}
