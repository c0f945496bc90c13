/*
 * A call for one job (ADR 70).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `delivery/job-locator.ts` | The leader reads the record to learn its lane. For a delayed job that is due, it finds the copy. |
 * | 2 | `jobs/status.ts` | The job's state follows from the group's position, lanes and open records, and from `groups/jobs/ledger.ts`. |
 * | 3 | `jobs/waiters.ts` | A long poll repeats step 2 when the topic has changed. |
 * | 4 | this file | A change is proposed: to the topic if the job is delayed, and otherwise to the group. |
 * | 5 | `groups/jobs/changes.ts` | Every replica applies it. If the job's state has changed meanwhile, the call begins again. |
 */
import { readU48 } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { DAY_MS, printDuration } from "../base/units.ts";
import { sha256 } from "../platform/sha256.ts";
import { isDeletedOriginal } from "./delivery/deleted-originals.ts";
import { identityAt, type JobPlace, locate, readJobRecord } from "./delivery/job-locator.ts";
import type { LedGroups } from "./delivery/led-groups.ts";
import type { Releaser } from "./delivery/releaser.ts";
import type { JobChange } from "./groups/jobs/commands.ts";
import {
  type CancelCall,
  type ChangeCall,
  hasEnded,
  type Job,
  type JobAddress,
  type JobCaller,
  type JobState,
  type KeyJobsCall,
  type RescheduleCall,
  type SearchedJobs,
  type SkipCall,
} from "./groups/jobs/job.ts";
import { IN_FLIGHT } from "./groups/open-record.ts";
import type { GroupState } from "./groups/state.ts";
import type { GroupsHandle } from "./groups-handle.ts";
import { listBlocking } from "./jobs/blocking.ts";
import { cancelDelayedJobs, forgottenIdOf, skipJobs } from "./jobs/bulk-cancellation.ts";
import { KeyJobs } from "./jobs/key-jobs.ts";
import { listQueued } from "./jobs/queued.ts";
import { jobAt, openJob } from "./jobs/status.ts";
import { JobWaiters } from "./jobs/waiters.ts";
import type { StoredRecord } from "./records/reads.ts";
import type { Lineage } from "./state/splits.ts";
import type { PartitionJobs } from "./topics.ts";

/** The longest time for which a consumer group postpones a job. */
const POSTPONED_MS_MAX = 7 * DAY_MS;

const UNCHANGEABLE: readonly JobState[] = ["running", "done", "canceled", "unknown"];

interface FoundJob {
  readonly job: Job;
  readonly place: JobPlace;
  /** The consumer group whose `order` setting determined the lane in `place`. */
  readonly state: GroupState;
}

export class JobsHandle implements PartitionJobs {
  readonly #groups: GroupsHandle;
  readonly #led: LedGroups;
  readonly #delays: Releaser;
  readonly #waiters: JobWaiters;
  readonly #admitChange: () => boolean;

  constructor(groups: GroupsHandle, delays: Releaser, admitChange: () => boolean) {
    this.#admitChange = admitChange;
    this.#groups = groups;
    this.#led = groups.led;
    this.#delays = delays;
    this.#waiters = new JobWaiters(this.#led.clock);
    this.#led.replica.onApplied = () => this.#waiters.changed();
  }

  get #lineage(): Lineage | undefined {
    return this.#led.replica.state.lineage;
  }

  /** Makes the waiting calls return, because the leader has changed or the topic is closed. */
  endPolls(): void {
    this.#waiters.wakeAll();
  }

  async get(address: JobAddress, waitMs: number, caller: JobCaller, draining: AbortSignal) {
    const led = this.#led;
    const endMs = led.clock.monotonicMs() + waitMs;
    for (;;) {
      const { job, place, state } = await this.#find(address, caller);
      const leftMs = Math.ceil(endMs - led.clock.monotonicMs());
      if (hasEnded(job) || leftMs <= 0) return job;
      const lineage = this.#lineage;
      const now = () =>
        led.table.get(address.group)?.state === state && lineage === this.#lineage
          ? jobAt(led, state, place)
          : undefined;
      const isOver = (current = now()) => current === undefined || hasEnded(current);
      await this.#waiters.wait(isOver, leftMs, caller, draining);
      // A job that seems done is located again, because compaction may have removed it instead.
      if (!led.isLed) return job;
      if (!isOver()) return now() ?? job;
    }
  }

  async #find(address: JobAddress, caller: JobCaller): Promise<FoundJob> {
    const led = this.#led;
    for (;;) {
      if (caller.reason !== undefined) throw caller.reason;
      const { state } = led.group(address.group);
      led.checkPruned();
      const lineage = this.#lineage;
      const place = await caller.reserving(() => locate(led, address, caller));
      const isSame = led.group(address.group).state === state && lineage === this.#lineage;
      const job = isSame && jobAt(led, state, place);
      if (job) return { job, place, state };
    }
  }

  async cancel(call: CancelCall, caller: JobCaller): Promise<Job> {
    const { includesRunning = false } = call;
    for (;;) {
      const found = await this.#find(call, caller);
      const { offset, originalOffset, state, isCancelRequested } = found.job;
      const forgetsIdAt = forgottenIdOf(this.#led, originalOffset ?? offset);
      const effects = { forgetsIdAt, requestHash: undefined };
      if (state === "canceled") {
        this.#checkScope(call, found.place);
        // A job whose key was deleted may have no cancellation yet, and would run if the topic stopped erasing.
        if (this.#led.replica.state.delays.waiting.has(offset))
          await this.#delays.change(offset, undefined, effects);
        // A SkipAside or CancelDelayed that was interrupted, or served by an older version, has left the ID in use.
        await this.#delays.forgetId(effects.forgetsIdAt);
      }
      if (includesRunning && isCancelRequested) {
        this.#checkScope(call, found.place);
        this.#groups.tellOfCancellation(call.group, offset);
        return found.job;
      }
      const isRequest = includesRunning && state === "running";
      if (UNCHANGEABLE.includes(state) && !isRequest) return found.job;
      const isChanged = await this.#change(call, found, {
        dueMs: undefined,
        effects,
        includesRunning,
      });
      if (isChanged) return { offset, originalOffset, state: "canceled" };
    }
  }

  skip(call: SkipCall, caller: JobCaller): Promise<number> {
    return skipJobs(this.#groups, this.#delays, call, caller);
  }

  cancelDelayed(offsets: readonly number[], caller: JobCaller): Promise<number> {
    return cancelDelayedJobs(this.#led, this.#delays, offsets, caller);
  }

  cancelOfKeys(call: KeyJobsCall, caller: JobCaller): Promise<number | undefined> {
    if (!this.#led.isPruned) return Promise.reject(this.#led.notLeader());
    return new KeyJobs(this.#groups, this.#delays, this.#admitChange, call, caller).run();
  }

  async reschedule(call: RescheduleCall, caller: JobCaller): Promise<Job> {
    const led = this.#led;
    const { group, offset, requestId } = call;
    const hashed = requestId ? sha256(`${group} ${offset} ${requestId}`) : undefined;
    const effects = { forgetsIdAt: undefined, requestHash: hashed && readU48(hashed, 0) };
    const dueMs = this.#delays.dueMsOf(call);
    for (;;) {
      const found = await this.#find(call, caller);
      const { job, place, state } = found;
      if (led.replica.state.jobRequests.has(effects.requestHash)) return job;
      if (UNCHANGEABLE.includes(job.state)) {
        const metadata = { group, job: this.#identify(place), offset: `${offset}` };
        throw led.refusal("JOB_NOT_WAITING", { ...metadata, state: job.state });
      }
      this.#checkTime(found, dueMs);
      if (!(await this.#change(call, found, { dueMs, effects }))) continue;
      // Nothing may fail after the change, so a job that was released at once is described as it was then.
      return jobAt(led, state, place) ?? { ...job, dueTimeUs: dueMs * 1_000 };
    }
  }

  /** @returns false if the job must be located again */
  async #change(
    call: ChangeCall,
    { place, state }: FoundJob,
    change: Pick<JobChange, "dueMs" | "effects" | "includesRunning">,
  ): Promise<boolean> {
    const led = this.#led;
    const { group } = call;
    const { kind, offset, lane = 0 } = place;
    // A group that replaces this one may have another order, and therefore other lanes.
    if (!led.isCurrent(group, state)) throw led.refusal("GROUP_NOT_FOUND", { group });
    this.#checkScope(call, place);
    if (kind === "delayed") return await this.#delays.change(offset, change.dueMs, change.effects);
    const isMemoryFull = !this.#admitChange();
    return await this.#groups.changeJob(group, { ...change, offset, lane, isMemoryFull });
  }

  #identify({ offset, originalOffset }: JobPlace): string {
    return this.#led.jobIdOf(originalOffset ?? offset);
  }

  identityAt(offset: number): Promise<string | undefined> {
    return identityAt(this.#led, offset);
  }

  /** A delayed job changes for all consumer groups, and a due job for one. The caller must have asked for exactly that. */
  #checkScope({ group, offset, isForAllGroups }: ChangeCall, place: JobPlace): void {
    const led = this.#led;
    const { kind } = place;
    if (kind === "canceled" || [...led.table.all()].length === 1) return;
    const metadata = { group, job: this.#identify(place), offset: `${offset}` };
    if (kind === "delayed" && !isForAllGroups) throw led.refusal("JOB_SHARED", metadata);
    if (kind !== "delayed" && isForAllGroups) throw led.refusal("JOB_NOT_DELAYED", metadata);
  }

  /** A job must not wait until retention removes it, nor hold back retention for longer than its producer could. */
  #checkTime({ job, place, state }: FoundJob, dueMs: number): void {
    const { clock, replica, topic } = this.#led;
    const nowMs = this.#delays.dueMsOf({ delayMs: 1 });
    if (dueMs <= Math.max(nowMs, (job.dueTimeUs ?? 0) / 1_000)) return;
    const appendMs = Math.ceil((place.appendTimeUs ?? clock.wallUs()) / 1_000);
    const check = (fromMs: number, maxDelayMs: number, rule: string) => {
      const delayMs = dueMs - fromMs;
      if (delayMs <= maxDelayMs) return;
      throw new ProglogError(
        "DELAY_TOO_LONG",
        `Cannot reschedule job ${this.#identify(place)} of topic "${topic}": it must be due within ${printDuration(maxDelayMs)} ${rule}. Cancel it and append it with a delay instead`,
        { metadata: { topic, delayMs, maxDelayMs } },
      );
    };
    const { maxDelayMs, retentionAgeMs } = replica.effectiveSettings;
    if (place.kind === "delayed") {
      check(appendMs, maxDelayMs, "of its append, which is the topic's max_delay");
      return;
    }
    check(nowMs, POSTPONED_MS_MAX, "from now");
    if (retentionAgeMs > 0 && state.settings.holdsRetention !== 1) {
      check(appendMs, retentionAgeMs, "of its append, after which retention removes it");
    }
  }

  async readRecord(offset: number): Promise<StoredRecord | undefined> {
    const { replica } = this.#led;
    if (await isDeletedOriginal(replica, offset)) return undefined;
    return await readJobRecord(this.#led, offset);
  }

  async listQueued(group: string, from: number, limit: number): Promise<SearchedJobs> {
    return await listQueued(this.#led, this.#led.group(group).state, from, limit);
  }

  listRunning(group: string, from: number, limit: number): readonly Job[] {
    const { state } = this.#led.group(group);
    return state
      .openRecords()
      .filter(({ offset, status }) => status === IN_FLIGHT && offset >= from)
      .filter(({ deliveryId }) => !state.handover?.freezes(deliveryId))
      .sort((left, right) => left.offset - right.offset)
      .slice(0, limit)
      .map((record) => openJob(this.#led, state, record));
  }

  async listBlocking(group: string, from: number, limit: number): Promise<readonly Job[]> {
    return await listBlocking(this.#led, this.#led.group(group), from, limit);
  }
}
