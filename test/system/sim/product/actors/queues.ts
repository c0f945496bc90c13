import type { Log } from "proglog";
import { type Admin, createAdmin } from "proglog/admin";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { checkEnding, ENDING_COUNTS } from "../queues/ending.ts";
import { GROUP, Jobs, type Kind, LEASE_MS, type Plan, TOPIC } from "../queues/jobs.ts";
import { STATE_COUNTS, States } from "../queues/states.ts";
import { STYLES, WORKER_COUNTS, Worker } from "../queues/worker.ts";

const KEY_COUNT = 60;
/** This many dead letters in one partition make the group pack them. */
const FLOOD = 150;
const BAD_KINDS = ["failing", "failing", "rejected", "rejected", "unknown", "malformed"] as const;
const GOOD_KINDS = [...Array<Kind>(12).fill("healthy"), "new", "flaky"] as const;
/** All workers are new after this time, which is also the queue's `decodeGrace`. */
const DEPLOYMENT_MS = 45_000;

/**
 * A job that fails, crashes its worker or cannot be decoded delays only its own key, and healthy jobs finish without an
 * operator. Meanwhile the workers are replaced, the queue is paused, and jobs are inspected, canceled and rescheduled.
 */
export const QUEUES: Feature = {
  counts: [...WORKER_COUNTS, ...STATE_COUNTS, ...ENDING_COUNTS, "job appended during a pause"],
  create: (world) => new Application(world),
};

function drawPlan(world: ActorContext): Plan {
  return {
    partitions: world.pick([1, 3]),
    afterDeadLetter: world.chance(0.7) ? "continue" : "block",
    hasShortRetries: world.chance(0.5),
  };
}

class Application implements Actor {
  readonly #world: ActorContext;
  readonly #jobs: Jobs;
  readonly #states: States;
  readonly #log: Log;
  readonly #admin: Admin;

  constructor(world: ActorContext) {
    this.#world = world;
    this.#jobs = new Jobs(world, drawPlan(world));
    this.#states = new States(world, this.#jobs);
    this.#log = world.cluster.addHost("application").connect(world.cluster.administratorToken);
    this.#admin = createAdmin(this.#log);
  }

  async prepare(): Promise<void> {
    const { hasShortRetries, ...plan } = this.#jobs.plan;
    this.#world.trace(`the plan is ${JSON.stringify(this.#jobs.plan)}`);
    const options = { ...plan, lease: LEASE_MS, decodeGrace: DEPLOYMENT_MS };
    await this.#insist("create the queue", () => this.#log.createQueue(TOPIC, GROUP, options));
    if (hasShortRetries) await this.#update({ maxAttempts: 6, retryDelay: 100 });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const deploy = async (style: (typeof STYLES)[number]) => {
      const worker = new Worker(world, this.#jobs, this.#states, style);
      world.spawn(worker.supervise());
      await world.sleep(5_000, DEPLOYMENT_MS);
      worker.upgrade();
    };
    const appendCrashing = async () => {
      await world.sleep(0, 40_000);
      await Promise.all([this.#appendSome(), this.#append("crashing"), this.#appendSome()]);
    };
    await Promise.all([
      ...STYLES.map(deploy),
      ...Array.from({ length: world.integer(1, 3) }, appendCrashing),
      this.#appendFlood(),
      world.repeat(500, 3_000, () => this.#states.checkCounts()),
      world.repeat(100, 1_500, () => this.#appendSome()),
      world.repeat(50, 500, () => this.#useJob()),
      world.repeat(10_000, 25_000, () => this.#pause()),
    ]);
  }

  finish(): Promise<void> {
    return checkEnding(this.#world, this.#jobs, this.#states, this.#admin);
  }

  async #appendSome(): Promise<void> {
    const world = this.#world;
    const append = () => this.#append(world.pick(world.chance(0.06) ? BAD_KINDS : GOOD_KINDS));
    await Promise.all(Array.from({ length: world.integer(1, 12) }, append));
  }

  async #appendFlood(): Promise<void> {
    if (this.#jobs.plan.partitions > 1) return;
    await this.#world.sleep(0, 30_000);
    const keys = Array.from({ length: FLOOD }, (_, at) => `flood${at}`);
    await Promise.all(keys.map((key) => this.#append("rejected", { key })));
    await this.#world.sleep(0, 10_000);
    await Promise.all(keys.slice(0, FLOOD / 3).map((key) => this.#append("healthy", { key })));
  }

  /** The keys are skewed, and some jobs have none. */
  #drawKey(): string {
    const world = this.#world;
    return world.chance(0.1) ? "" : `k${world.integer(1, world.integer(1, KEY_COUNT))}`;
  }

  async #append(kind: Kind, { key = this.#drawKey(), isPaused = false } = {}): Promise<void> {
    const world = this.#world;
    const job = this.#jobs.add(kind, key);
    const delay = world.chance(0.1) ? world.integer(500, 6_000) : 0;
    job.notBeforeUs = world.nowUs + delay * 1_000;
    job.isPaused = isPaused;
    const { value } = await world.attempt(() =>
      this.#log.topic(TOPIC).append({ key, value: job.value }, delay > 0 ? { delay } : {}),
    );
    if (value !== undefined && value.offset !== Number(job.stored?.offset))
      world.report(`Offset ${value.offset} was acknowledged for ${job}, which is not stored there`);
  }

  /** Prefers recent and unfinished jobs, whose states are changing. */
  async #useJob(): Promise<void> {
    const world = this.#world;
    const { stored } = this.#jobs;
    const unfinished = stored.filter((job) => !job.hasSucceeded && job.reportedEnd !== "CANCELED");
    const candidates = world.pick([stored, stored.slice(-8), unfinished, unfinished.slice(-8)]);
    if (candidates.length === 0) return;
    const job = world.pick(candidates);
    if (job.kind !== "crashing" && world.chance(0.15)) await this.#states.cancel(job);
    // A dead letter that is retried would run out of order.
    else if (!this.#jobs.isDoomed(job) && world.chance(0.25))
      await this.#states.reschedule(job, world.pick([0, world.integer(1, 5_000)]));
    else await this.#states.get(job, world.chance(0.1) ? 1 : 0);
  }

  async #pause(): Promise<void> {
    await this.#update({ paused: true });
    await this.#append("healthy", { isPaused: true });
    await this.#world.sleep(500, 3_000);
    if (this.#jobs.stored.some(({ isPaused }) => isPaused))
      this.#world.count("job appended during a pause");
    for (const job of this.#jobs.all) job.isPaused = false;
    await this.#update({ paused: false });
  }

  #update(changes: Parameters<Admin["updateGroup"]>[2]): Promise<void> {
    return this.#insist(`set ${JSON.stringify(changes)}`, () =>
      this.#admin.updateGroup(TOPIC, GROUP, changes),
    );
  }

  async #insist(what: string, call: () => Promise<unknown>): Promise<void> {
    const world = this.#world;
    await world.insist(what, async () => (await world.attempt(call)).failure?.message);
    world.trace(`done: ${what}`);
  }
}
