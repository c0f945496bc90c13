/** A worker process that is restarted after each crash, and replaced once by a newer version. */
import { type LogRecord, PermanentError } from "proglog";
import { z } from "zod";
import type { Session } from "../../../../../src/sdk/session.ts";
import type { ActorContext } from "../actor-context.ts";
import { GROUP, type Job, type Jobs, TOPIC } from "./jobs.ts";
import type { States } from "./states.ts";

/** One job may crash workers this often, among up to 512 suspects (ADR 86). */
const CRASHES_MAX = 7;

const OLD_KINDS = ["healthy", "flaky", "failing", "rejected", "crashing"];

export const WORKER_COUNTS = [
  "worker crashed",
  "worker replaced",
  "new job refused by an old worker",
  "new job done",
  "batch failed as a whole",
  "job of a batch failed",
];

/** A handler takes single jobs, or batches that it fails as a whole, or batches whose jobs it fails one by one. */
export const STYLES = ["single", "throwing", "selective"] as const;
type Style = (typeof STYLES)[number];

/** Runs a job. It resolves with the error of one that fails, and never if the process is killed. */
type Perform = (record: LogRecord) => Promise<Error | undefined>;

export class Worker {
  readonly #world: ActorContext;
  readonly #jobs: Jobs;
  readonly #states: States;
  readonly #style: Style;
  #isNew = false;
  #stop = new AbortController();

  constructor(world: ActorContext, jobs: Jobs, states: States, style: Style) {
    this.#world = world;
    this.#jobs = jobs;
    this.#states = states;
    this.#style = style;
  }

  /** Never resolves. @throws if the library ends a worker */
  async supervise(): Promise<void> {
    for (let life = 1; ; life += 1) {
      await this.#runProcess(`${this.#style}-worker-${life}`);
      await this.#world.sleep(100, 1_000);
    }
  }

  upgrade(): void {
    this.#isNew = true;
    this.#stop.abort();
    this.#world.count("worker replaced");
  }

  async #runProcess(name: string): Promise<void> {
    const world = this.#world;
    const { host, kill } = world.cluster.addProcess(name);
    const crashed = Promise.withResolvers<void>();
    const perform: Perform = async (record) => {
      const never = new Promise<never>(() => {});
      if (host.port.isOver) return await never;
      const job = this.#jobs.withValue(record.text());
      world.trace(`${name} runs ${job}`);
      this.#jobs.start(job);
      if (world.chance(0.03)) await this.#states.checkRunning(job);
      else if (job.kind !== "crashing" && world.chance(0.04)) await this.#states.cancelRunning(job);
      else await world.sleep(0, world.chance(0.05) ? 500 : 5);
      if (host.port.isOver) return await never;
      if (job.kind !== "crashing") return this.#outcomeOf(job);
      if (job.runCount > CRASHES_MAX) world.report(`Workers crash ${job.runCount} times on ${job}`);
      world.count("worker crashed");
      kill();
      crashed.resolve();
      return await never;
    };
    const trace = (text: string) => world.trace(`${name} logs ${text.split("\n")[0]}`);
    const logger = { warn: trace, error: trace };
    const log = host.connect(world.cluster.administratorToken, { logger, waitForServer: true });
    // The server isolates suspects by process, which the library names only outside simulations.
    (log as unknown as Session).host.process = () => ({ host: name, pid: 1 });
    const group = log.topic(TOPIC, { schema: this.#schema() }).group(GROUP);
    this.#stop = new AbortController();
    const options = { concurrency: world.integer(1, 4), signal: this.#stop.signal };
    const working =
      this.#style === "single"
        ? group.run((record, context) => this.#handle([{ record }], context, perform), options)
        : group.runBatches((batch, context) => this.#handle(batch, context, perform), {
            ...options,
            batchSize: 8,
          });
    await Promise.race([working, crashed.promise]);
    if (!host.port.isOver && !options.signal.aborted) world.report(`${name} has ended by itself`);
    kill();
  }

  #schema() {
    const isNew = this.#isNew;
    const isKnown = (kind: string) => {
      if (kind === "new" && !isNew) this.#world.count("new job refused by an old worker");
      return kind === "new" ? isNew : OLD_KINDS.includes(kind);
    };
    return z.object({ kind: z.string().refine(isKnown) });
  }

  async #handle(
    batch: readonly { record: LogRecord; fail?: (error: unknown) => void }[],
    context: { readonly signal: AbortSignal },
    perform: Perform,
  ): Promise<void> {
    const failedKeys = new Set<string>();
    for (const { record, fail } of batch) {
      const { key } = this.#jobs.withValue(record.text());
      const error = failedKeys.has(key) ? undefined : await perform(record);
      // A handler that looks at its signal is treated differently from one that does not.
      if (this.#world.chance(0.3) && context.signal.aborted) return;
      if (error === undefined) continue;
      if (this.#style !== "selective") {
        if (batch.length > 1) this.#world.count("batch failed as a whole");
        throw error;
      }
      fail?.(error);
      this.#world.count("job of a batch failed");
      if (key !== "") failedKeys.add(key);
    }
  }

  #outcomeOf(job: Job): Error | undefined {
    const message = `Job ${job.id} fails`;
    if (job.kind === "rejected") return new PermanentError(message);
    if (!job.isGood || (job.kind === "flaky" && job.runCount === 1)) return new Error(message);
    job.hasSucceeded = true;
    if (job.kind === "new") this.#world.count("new job done");
    return undefined;
  }
}
