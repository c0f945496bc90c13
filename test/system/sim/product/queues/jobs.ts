/** What the model knows of each job, and the rules for when it may run. */
import type { ActorContext } from "../actor-context.ts";
import type { Entry, TopicHistory } from "../history.ts";

export const TOPIC = "jobs";
export const GROUP = "workers";
/** It outlasts a single fault, so that few leases expire without a crash. */
export const LEASE_MS = 10_000;

/** How each kind of job ends. An exhausted one becomes a dead letter only if the queue's retries are short. */
const ENDINGS = {
  healthy: "done",
  /** It fails once. */
  flaky: "done",
  /** Only new workers can decode it. */
  new: "done",
  failing: "exhausted",
  /** No worker can decode it. */
  unknown: "exhausted",
  /** Its handler reports a permanent error. */
  rejected: "dead",
  /** It is not JSON. */
  malformed: "dead",
  crashing: "dead",
} as const;

export type Kind = keyof typeof ENDINGS;

export interface Plan {
  readonly partitions: number;
  readonly afterDeadLetter: "continue" | "block";
  /** Otherwise they last a day, and so outlast the run. */
  readonly hasShortRetries: boolean;
}

export class Job {
  readonly id: number;
  readonly kind: Kind;
  readonly key: string;
  /** The partition and the offset of its append. */
  stored: { readonly topic: string; readonly offset: bigint } | undefined;
  /** The offset with which workers receive it. A delayed job has none until it is due. */
  offset: number | undefined;
  /** The jobs before it in the order of its key. */
  earlier: readonly Job[] = [];
  runCount = 0;
  hasSucceeded = false;
  mayBeCanceled = false;
  /** A server has confirmed the request to cancel it while it was running. */
  isStopping = false;
  notBeforeUs = 0;
  /** It was appended to a paused queue, which nobody has resumed yet. */
  isPaused = false;
  /** The final state that a server has reported. */
  reportedEnd: "DONE" | "CANCELED" | "DEAD_LETTER" | undefined;

  constructor(id: number, kind: Kind, key: string) {
    this.id = id;
    this.kind = kind;
    this.key = key;
  }

  get isGood(): boolean {
    return ENDINGS[this.kind] === "done";
  }

  get value(): string {
    const { id, kind } = this;
    return kind === "malformed" ? `<${id}>` : JSON.stringify({ id, kind });
  }

  toString(): string {
    return `the ${this.kind} job ${this.id} (key "${this.key}", ${this.stored?.topic}, offset ${this.offset})`;
  }
}

export class Jobs {
  readonly plan: Plan;
  readonly #world: ActorContext;
  readonly #byValue = new Map<string, Job>();
  readonly #byKey = new Map<string, readonly Job[]>();

  constructor(world: ActorContext, plan: Plan) {
    this.#world = world;
    this.plan = plan;
    world.witness.onAppended = (topic, entry) => this.#appended(topic, entry);
    world.witness.onReleased = (_, copy) => {
      if (!copy.isCancellation) this.#enqueue(this.withValue(copy.content), copy.offset);
    };
  }

  get all(): Job[] {
    return [...this.#byValue.values()];
  }

  get stored(): Job[] {
    return this.all.filter(({ stored }) => stored !== undefined);
  }

  add(kind: Kind, key: string): Job {
    const job = new Job(this.#byValue.size, kind, key);
    this.#byValue.set(job.value, job);
    return job;
  }

  withValue(value: string): Job {
    const job = this.#byValue.get(value);
    if (job === undefined) throw new Error(`Nobody has sent the job ${value}`);
    return job;
  }

  /** Whether the job becomes a dead letter within the run, once it has its turn. */
  isDoomed({ kind }: Job): boolean {
    return ENDINGS[kind] === "dead" || (ENDINGS[kind] === "exhausted" && this.plan.hasShortRetries);
  }

  /** Whether the job may be a dead letter by now. */
  mayBeDead(job: Job): boolean {
    const isUndecodable = job.kind === "unknown" || job.kind === "malformed";
    return this.isDoomed(job) && (isUndecodable || job.runCount > 0);
  }

  /** Whether the job may keep the later jobs of its key waiting until an operator acts. */
  holdsKey(job: Job): boolean {
    if (job.isGood || job.reportedEnd === "CANCELED") return false;
    return this.plan.afterDeadLetter === "block" || !this.isDoomed(job);
  }

  /** Records that a handler starts the job, and checks that it may. */
  start(job: Job): void {
    const objection = this.#objectionTo(job);
    if (objection !== undefined) this.#world.report(`A worker runs ${job} ${objection}`);
    job.runCount += 1;
  }

  #objectionTo(job: Job): string | undefined {
    if (job.reportedEnd !== undefined) return `after it was reported as ${job.reportedEnd}`;
    if (job.isPaused) return "while the queue is paused";
    if (this.#world.nowUs < job.notBeforeUs) return "before its time";
    const mayBeOver = (one: Job) =>
      one.hasSucceeded || one.mayBeCanceled || (!this.holdsKey(one) && this.mayBeDead(one));
    const skipped = job.earlier.find((one) => !mayBeOver(one));
    if (skipped !== undefined) return `before ${skipped}`;
    // Jobs whose acknowledgements were lost run again. Any other run shows that the key has continued too early.
    if (job.hasSucceeded) return undefined;
    const later = this.#byKey.get(job.key)?.slice(job.earlier.length + 1);
    const overtaker = later?.find(({ runCount }) => runCount > 0);
    return overtaker && `after ${overtaker}`;
  }

  #appended(topic: TopicHistory, { content, offset, isDelayed }: Entry): void {
    const job = this.withValue(content);
    job.stored = { topic: topic.name, offset: BigInt(offset) };
    if (!isDelayed) this.#enqueue(job, offset);
  }

  #enqueue(job: Job, offset: number): void {
    if (job.offset !== undefined) this.#world.report(`The queue has ${job} again at ${offset}`);
    job.offset = offset;
    if (job.key === "") return;
    // The witness reports the copies of delayed records before the other records of the same step.
    const ofKey = [...(this.#byKey.get(job.key) ?? []), job];
    ofKey.sort((left, right) => (left.offset ?? 0) - (right.offset ?? 0));
    for (const [at, one] of ofKey.entries()) one.earlier = ofKey.slice(0, at);
    this.#byKey.set(job.key, ofKey);
  }
}
