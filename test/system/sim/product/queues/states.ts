/** Inspects, cancels and reschedules jobs, and compares each reported state with what the workers have done. */
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import {
  JobState,
  type Job as Reported,
} from "../../../../../src/gen/proglog/v1/group_service_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import { GROUP, type Job, type Jobs, LEASE_MS, TOPIC } from "./jobs.ts";

type State = keyof typeof JobState;

const UNFINISHED = ["DELAYED", "QUEUED", "BLOCKED", "RUNNING", "RETRYING"] as const;
const ENDED = ["DEAD_LETTER", "DONE", "CANCELED"] as const;

export const STATE_COUNTS = [
  ...[...UNFINISHED, ...ENDED].map((state) => `job reported as ${state}`),
  "job counts checked",
  "job rescheduled",
  "cancellation refused",
  "running job canceled",
  "running job done before its cancellation",
];

/** What was known of a job when a call began. */
type Before = Pick<Job, "offset" | "reportedEnd" | "isStopping">;

export class States {
  readonly #world: ActorContext;
  readonly #jobs: Jobs;
  readonly #groups: ServerConnection["groups"];
  /** A request that has failed may still arrive, so these jobs are not rescheduled again. */
  readonly #inDoubt = new Set<Job>();

  constructor(world: ActorContext, jobs: Jobs) {
    this.#world = world;
    this.#jobs = jobs;
    this.#groups = world.cluster
      .addHost("inspector")
      .services(world.cluster.administratorToken).groups;
  }

  /** @returns undefined if the call fails */
  get(job: Job, waitSeconds = 0): Promise<State | undefined> {
    const wait = { seconds: BigInt(waitSeconds) };
    return this.#call(job, (identity) => this.#groups.getJob({ ...identity, wait }));
  }

  /** For a handler that has the job. After a slow response, its lease may have expired. */
  async checkRunning(job: Job): Promise<void> {
    const startUs = this.#world.nowUs;
    const state = await this.get(job);
    const isInTime = this.#world.nowUs - startUs < (LEASE_MS * 1_000) / 10;
    if (isInTime && state !== undefined && state !== "RUNNING")
      this.#world.report(`A worker runs ${job}, which is reported as ${state}`);
  }

  async checkCounts(): Promise<void> {
    const request = { topic: TOPIC, group: GROUP };
    const { value } = await this.#world.attempt(() => this.#groups.getGroup(request));
    const { jobCounts, lagRecords } = value?.group?.status ?? {};
    if (jobCounts === undefined) return;
    const { running, retrying, blockedByDeadLetter, blockedByRetry, queued } = jobCounts;
    const parts = [running, retrying, blockedByDeadLetter, blockedByRetry, queued];
    if (parts.reduce((sum, part) => sum + part) !== lagRecords)
      this.#world.report(`The job counts ${parts} do not add up to the lag of ${lagRecords}`);
    if (blockedByDeadLetter > 0 && this.#jobs.plan.afterDeadLetter === "continue")
      this.#world.report("Jobs are counted as blocked by a dead letter, although keys continue");
    this.#world.count("job counts checked");
  }

  async cancel(job: Job): Promise<State | undefined> {
    job.mayBeCanceled = true;
    const state = await this.#call(job, (identity) => this.#groups.cancelJob(identity));
    if (state === "RUNNING" || state === "DONE") this.#world.count("cancellation refused");
    else if (state !== undefined && state !== "CANCELED")
      this.#world.report(`After its cancellation, ${job} is ${state}`);
    return state;
  }

  async cancelRunning(job: Job): Promise<void> {
    job.mayBeCanceled = true;
    const state = await this.#call(job, (identity) =>
      this.#groups.cancelJob({ ...identity, includeRunning: true }),
    );
    if (state === "RUNNING") job.isStopping = true;
    else if (state !== undefined && state !== "CANCELED" && state !== "DONE")
      this.#world.report(`After its cancellation, ${job} is ${state}`);
  }

  async reschedule(job: Job, delayMs: number): Promise<void> {
    if (this.#inDoubt.has(job)) return;
    this.#inDoubt.add(job);
    const dueUs = this.#world.nowUs + delayMs * 1_000;
    job.notBeforeUs = Math.min(job.notBeforeUs, dueUs);
    const due = { case: "notBeforeUnixUs", value: BigInt(dueUs) } as const;
    const state = await this.#call(job, (identity) =>
      this.#groups.rescheduleJob({ ...identity, due, requestId: `${job.id}@${dueUs}` }),
    );
    if (state === undefined) return;
    this.#inDoubt.delete(job);
    job.notBeforeUs = dueUs;
    this.#world.count("job rescheduled");
  }

  async #call(
    job: Job,
    call: (identity: object) => Promise<{ job?: Reported | undefined }>,
  ): Promise<State | undefined> {
    const world = this.#world;
    const before = { offset: job.offset, reportedEnd: job.reportedEnd, isStopping: job.isStopping };
    const { value, failure } = await world.attempt(() => call({ ...job.stored, group: GROUP }));
    if (failure?.reason === "OFFSET_OUT_OF_RANGE") world.report(`A server does not know ${job}`);
    if (value?.job === undefined) return undefined;
    const state =
      [...UNFINISHED, ...ENDED].find((name) => JobState[name] === value.job?.state) ?? "UNKNOWN";
    world.trace(`${job} is ${state}`);
    const objection = this.#objectionTo(state, value.job, job, before);
    if (objection) world.report(`A server reports ${job} as ${state}, but ${objection}`);
    const end = ENDED.find((one) => one === state);
    if (job.isStopping && end !== undefined && job.reportedEnd === undefined)
      world.count(
        end === "DONE" ? "running job done before its cancellation" : "running job canceled",
      );
    if (end !== undefined && job.reportedEnd !== "CANCELED") job.reportedEnd = end;
    world.count(`job reported as ${state}`);
    return state;
  }

  #objectionTo(state: State, reported: Reported, job: Job, before: Before): string | false {
    const isSkipped = before.reportedEnd === "DEAD_LETTER" && state === "CANCELED";
    if ((before.reportedEnd ?? state) !== state && !isSkipped)
      return `it was ${before.reportedEnd}`;
    const isStoppingOrOver = reported.cancelRequested || state === "DONE" || state === "CANCELED";
    if (before.isStopping && !isStoppingOrOver) return "it was being canceled";
    const culprit = Number(/Job (\d+) fails/.exec(reported.reason)?.[1] ?? job.id);
    if (culprit !== job.id) return `with the failure of job ${culprit}`;
    switch (state) {
      case "DONE":
        return !job.hasSucceeded && "no handler has finished it";
      case "CANCELED":
        return !job.mayBeCanceled && "nobody has canceled it";
      case "DEAD_LETTER":
        return !this.#jobs.mayBeDead(job) && `it is innocent (${reported.reason})`;
      case "DELAYED":
        return before.offset !== undefined && "it is due";
      case "BLOCKED": {
        const isBlocker = ({ offset }: Job) => offset === Number(reported.blockingOffset);
        return !job.earlier.some(isBlocker) && `not behind offset ${reported.blockingOffset}`;
      }
      case "QUEUED":
      case "RUNNING":
      case "RETRYING":
        return job.offset !== Number(reported.offset) && `at offset ${reported.offset}`;
      default:
        return "nothing has removed it";
    }
  }
}
