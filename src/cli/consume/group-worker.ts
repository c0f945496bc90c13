import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import { onAbort } from "../../base/abortable.ts";
import { CommandError } from "../../base/command-errors.ts";
import { originalOffsetOf, printJobId } from "../../base/job-identity.ts";
import {
  namePartitions,
  parsePartitionName,
  partitionName,
  topicOfName,
} from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { retryDelayMs } from "../../base/retries.ts";
import { printDuration } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import type { Delivery, GroupMember } from "../../client-core/group-member.ts";
import { runPartitions } from "../../client-core/group-scheduler.ts";
import { GroupStops } from "../../client-core/group-stops.ts";
import { idempotencyKeyOf, originOf } from "../../client-core/idempotency-key.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import {
  Outcome,
  ReachedLimit,
  type ReceivedRecord,
  type ReceiveResponse,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { OutputClosedError } from "../errors.ts";
import { type RecordFormat, showMessage } from "../record-formats.ts";
import { plural } from "../results.ts";
import { firstDelayMsOf } from "../retries.ts";
import { lossReport, type ServerConnection } from "../server-connection.ts";
import type { Decoding } from "./decoding.ts";
import { storedReason } from "./error-output.ts";
import { deadLetterNotice, pauseNotice, settingsReader } from "./group-notices.ts";
import type { Job, JobFailure } from "./handler.ts";
import type { Handling } from "./handler-flags.ts";

/** Records that a member prints at once. */
const PRINTED_AT_ONCE = 1_000;

/** How often a worker that receives nothing checks whether its group is paused. */
const PAUSE_CHECK_MS = 10_000;

/** Without `--follow`, how long a worker waits before it asks again for records that a group's limits hold back. */
const LIMIT_WAIT_MS = 100;

const NOT_STARTED: JobFailure = { reason: "not started" };

/** The records that a member holds. */
interface Lease {
  readonly member: GroupMember<ReceivedRecord>;
  readonly delivery: Delivery<ReceivedRecord>;
  /** Undefined for a topic that is not partitioned. */
  readonly partition: number | undefined;
}

interface GroupConsumption {
  readonly topic: string;
  readonly group: string;
  readonly format: RecordFormat;
  readonly decoding?: Decoding | undefined;
  /** If undefined, the records are printed. */
  readonly handling: Handling | undefined;
  readonly countMax: number;
  readonly isFollowing: boolean;
}

/**
 * Works as a member of a consumer group. A record is done when it has been printed, or when its handler has succeeded.
 * @throws {CommandError} at the end, if a handler has failed
 */
export function consumeGroup(
  server: ServerConnection,
  context: CommandContext,
  consumption: GroupConsumption,
): Promise<void> {
  return new GroupWorker(server, context, consumption).run();
}

class GroupWorker {
  readonly #server: ServerConnection;
  readonly #context: CommandContext;
  readonly #what: GroupConsumption;
  readonly #clock = new SystemClock();
  readonly #outputClosed = new AbortController();
  /** Aborted by a signal, or when standard output is closed. */
  readonly #stopped: AbortSignal;
  /** Stops the running handlers. */
  readonly #canceled = new AbortController();
  #attemptsMax = Number.POSITIVE_INFINITY;
  /** The response that has delivered each record. */
  readonly #responses = new WeakMap<object, Pick<ReceiveResponse, "inherited" | "originalName">>();
  readonly #finished = new AbortController();
  readonly #settingsOf: ReturnType<typeof settingsReader>;
  readonly #stops = new GroupStops((_name, { message }) => {
    this.#context.say(`${message}\nWaiting until the group continues`);
  });
  /** As it was last reported. */
  #isPaused = false;
  #count = 0;
  #failedCount = 0;

  constructor(server: ServerConnection, context: CommandContext, what: GroupConsumption) {
    this.#server = server;
    this.#context = context;
    this.#what = what;
    this.#stopped = AbortSignal.any([context.interrupted, this.#outputClosed.signal]);
    const ended = AbortSignal.any([this.#stopped, this.#finished.signal]);
    setMaxListeners(0, this.#stopped, ended);
    this.#settingsOf = settingsReader(server, what.group, this.#clock, ended);
  }

  async run(): Promise<void> {
    const stopped = this.#stopped;
    const { stdout } = this.#context;
    const unwatch = stdout.watch(() => this.#outputClosed.abort(new OutputClosedError()));
    // A supervisor sends SIGTERM at every deployment: work that has begun is finished, not repeated.
    const stopListening = onAbort(stopped, () => {
      if ((stopped.reason as Error | undefined)?.cause !== "SIGTERM") this.#canceled.abort();
    });
    try {
      await this.#reportingPauses(this.#runPastLimits());
    } finally {
      this.#finished.abort();
      unwatch();
      stopListening();
    }
    if (this.#failedCount === 0) return;
    const times = this.#failedCount === 1 ? "once" : `${this.#failedCount} times`;
    throw new CommandError(
      `The ${this.#what.handling?.handler.noun} failed ${times}. A failed record is retried, and dead-lettered after its last attempt`,
    );
  }

  /** Continues while the group's concurrency or rate holds records back, which a member cannot tell from an empty group. */
  async #runPastLimits(): Promise<void> {
    const { topic, group } = this.#what;
    const options = { ...this.#server.callOptions, signal: this.#stopped };
    // A limit may have ended between the last Receive and the status, so a second round decides.
    for (let idleCount = 0; idleCount < 2;) {
      const countBefore = this.#count;
      await this.#runPartitions();
      const settings = this.#recordsMax() > 0 ? await this.#settingsOf(topic) : undefined;
      if (!settings?.maxConcurrency && !settings?.maxRate) return;
      const found = await this.#server.groups.getGroup({ topic, group }, options);
      const limit = found.group?.status?.reachedLimit;
      const isHeld = limit === ReachedLimit.CONCURRENCY || limit === ReachedLimit.RATE;
      idleCount = isHeld || this.#count > countBefore ? 0 : idleCount + 1;
      if (isHeld) await pause(this.#clock, LIMIT_WAIT_MS, this.#stopped);
    }
  }

  /** Waits for `work`. To a member, a paused group looks like an empty one. */
  async #reportingPauses(work: Promise<void>): Promise<void> {
    const ended = new AbortController();
    const check = async () => this.#notePaused((await this.#settingsOf(this.#what.topic))?.paused);
    const watch = async () => {
      for (let count = this.#count; !ended.signal.aborted;) {
        if (count === this.#count || this.#isPaused) await check();
        count = this.#count;
        await waitFor(this.#clock, PAUSE_CHECK_MS, ended.signal);
      }
    };
    if (this.#what.isFollowing) void watch();
    await work.finally(() => ended.abort());
    if (this.#recordsMax() > 0) await check();
  }

  #notePaused(isPaused: boolean | undefined): void {
    if (isPaused === undefined || isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    this.#context.say(pauseNotice(topicOfName(this.#what.topic), this.#what.group, isPaused));
  }

  #memberOptions(signal: AbortSignal) {
    const { topic, group, isFollowing } = this.#what;
    const { groups, callOptions } = this.#server;
    const receive: typeof groups.receive = async (request, options) => {
      const response = await groups.receive(request, options);
      if (response.maxAttempts > 0) this.#attemptsMax = response.maxAttempts;
      for (const { record } of response.records) if (record) this.#responses.set(record, response);
      return response;
    };
    return {
      groups: { ...groups, receive },
      failureOf,
      topic,
      group,
      signal,
      owner: { host: hostname(), pid: process.pid },
      clock: this.#clock,
      random: WEB_RANDOM,
      answerMs: callOptions.timeoutMs,
      giveUpMs: isFollowing ? Number.POSITIVE_INFINITY : callOptions.timeoutMs,
      stops: isFollowing ? this.#stops : undefined,
      onTaken: (count: number) => {
        this.#context.say(
          `The lease expired for ${plural(count, "record")}, which the group redelivered to other members`,
        );
      },
    };
  }

  /** A handler may take long, so it gets one record at a time, and other members get the next ones. */
  #recordsMax(): number {
    const { handling, countMax } = this.#what;
    return Math.min(handling === undefined ? PRINTED_AT_ONCE : 1, countMax - this.#count);
  }

  async #runPartitions(): Promise<void> {
    await runPartitions<ReceivedRecord>({
      ...this.#memberOptions(this.#stopped),
      ...lossReport(this.#server, this.#context),
      concurrency: this.#what.handling?.concurrency ?? 1,
      recordsMax: () => this.#recordsMax(),
      work: (member, delivery) =>
        this.#work({ member, delivery, partition: parsePartitionName(member.topic)?.partition }),
      endsWhenIdle: !this.#what.isFollowing,
      onUnavailable: (partitions) => {
        const named = namePartitions(partitions.map(({ partition }) => partition));
        this.#context.say(`Continuing without ${named} for now. ${partitions[0]?.error}`);
      },
    });
    this.#stopped.throwIfAborted();
  }

  async #work(lease: Lease): Promise<void> {
    const { member, delivery } = lease;
    const { handling, countMax } = this.#what;
    // Concurrent calls may deliver more records than are still wanted.
    const records = delivery.records.slice(0, countMax - this.#count);
    this.#count += records.length;
    if (handling === undefined) await this.#print(lease, records);
    else for (const record of records) await this.#handle(lease, record, handling);
    member.settle(delivery, offsetsOf(delivery.records.slice(records.length)), Outcome.RELEASED);
  }

  async #print({ member, delivery, partition }: Lease, records: ReceivedRecord[]): Promise<void> {
    const { stdout } = this.#context;
    const { decoding, format } = this.#what;
    const messages = records.flatMap(({ record }) => record ?? []);
    const print = async () => {
      // If the registry fails, all records are released, so none may have been printed.
      const decoded = [];
      if (decoding !== undefined)
        for (const { record } of messages) decoded.push(record && (await decoding.decode(record)));
      const record = new ConsumedRecord();
      for (const [at, message] of messages.entries()) {
        showMessage(record, message);
        const job = this.#jobIdOf(message, partition);
        format(record, stdout, { partition, job }, decoded[at]);
      }
      await stdout.flush();
    };
    let outcome: Outcome = Outcome.RELEASED;
    try {
      await member.whileLeased(delivery, print);
      outcome = Outcome.DONE;
    } finally {
      member.settle(delivery, offsetsOf(records), outcome);
    }
  }

  #jobIdOf(message: NonNullable<ReceivedRecord["record"]>, partition: number | undefined): string {
    const offset = originalOffsetOf(message.offset, message.record?.headers);
    const origin = originOf(this.#responses.get(message)?.inherited ?? [], Number(offset));
    return printJobId(origin?.partition ?? partition, offset);
  }

  async #handle(lease: Lease, received: ReceivedRecord, handling: Handling): Promise<void> {
    const { member, delivery, partition } = lease;
    const { record: message, attempt } = received;
    if (message === undefined) return;
    const record = new ConsumedRecord();
    showMessage(record, message);
    const topic = topicOfName(this.#what.topic);
    const address = partition === undefined ? topic : partitionName(topic, partition);
    const id = this.#jobIdOf(message, partition);
    const place = `Job ${id}`;
    const { inherited = [], originalName } = this.#responses.get(message) ?? {};
    const origin = originOf(inherited, record.offset)?.originalName ?? (originalName || address);
    const job: Job = {
      record,
      topic,
      partition: partition ?? 0,
      id,
      attempt,
      isLastAttempt: attempt >= this.#attemptsMax,
      idempotencyKey: idempotencyKeyOf(origin, record),
      say: (notice) => this.#context.say(`${place}: ${notice}`),
    };
    const isCanceled = () => delivery.canceled.has(message.offset);
    const { failure, settings, wasLeased } = await member.whileLeased(
      delivery,
      async (leaseEnded, abort) => {
        delivery.onCanceled = abort;
        const failure = isCanceled() ? NOT_STARTED : await this.#attempt(job, handling, leaseEnded);
        const settings = failure && (await this.#settingsOf(address));
        return { failure, settings, wasLeased: !leaseEnded.aborted };
      },
    );
    const deadLettered = () => deadLetterNotice(job, this.#what.group, settings);
    const report = (text: string) => {
      this.#failedCount += 1;
      this.#context.say(`${place}, attempt ${attempt}: ${text}`);
    };
    const offsets = [message.offset];
    if (isCanceled()) {
      if (failure !== undefined)
        job.say(`stopped the ${handling.handler.noun} because the job was canceled`);
      member.settle(delivery, offsets, failure === undefined ? Outcome.DONE : Outcome.RELEASED);
    } else if (!wasLeased) {
      report(
        `stopped the ${handling.handler.noun} because the lease expired; another member may receive the record`,
      );
    } else if (failure === undefined) {
      member.settle(delivery, offsets, Outcome.DONE);
    } else if (this.#stopped.aborted) {
      member.settle(delivery, offsets, Outcome.RELEASED);
    } else if (failure.isUncounted) {
      if (failure.fatal === undefined) report(`${failure.reason}; this attempt does not count`);
      member.settle(delivery, offsets, Outcome.RELEASED, failure.reason, failure.delayMs);
      await this.#holdOff(member, failure);
    } else if (handling.permanentCodes.includes(failure.code ?? 0)) {
      report(`${failure.reason}\n${deadLettered()}`);
      member.settle(delivery, offsets, Outcome.SET_ASIDE, storedReason(failure));
    } else {
      report(job.isLastAttempt ? `${failure.reason}\n${deadLettered()}` : failure.reason);
      // A short Retry-After must not use up the attempts sooner than the group's back-off would.
      const backoffMs = retryDelayMs(firstDelayMsOf(settings), attempt);
      const delayMs = failure.delayMs && Math.max(failure.delayMs, backoffMs);
      member.settle(delivery, offsets, Outcome.FAILED, storedReason(failure), delayMs);
      await this.#holdOff(member, failure);
    }
    this.#stopped.throwIfAborted();
  }

  /** Runs the handler within its time limit. */
  async #attempt(
    job: Job,
    { handler, timeLimitMs }: Handling,
    leaseEnded: AbortSignal,
  ): Promise<JobFailure | undefined> {
    const expired = new AbortController();
    const signal = AbortSignal.any([this.#canceled.signal, leaseEnded, expired.signal]);
    if (timeLimitMs === undefined) return await handler.handle(job, signal);
    const cancel = this.#clock.schedule(timeLimitMs, () => expired.abort());
    const failure = await handler.handle(job, signal).finally(cancel);
    if (failure === undefined || !expired.signal.aborted) return failure;
    const { errorOutput } = failure;
    const reason = `exceeded the time limit of ${printDuration(timeLimitMs)}`;
    return { reason, ...(errorOutput && { errorOutput }) };
  }

  /** Waits or exits after a failure that other records would have too. The member holds no record meanwhile. */
  async #holdOff(member: Lease["member"], failure: JobFailure): Promise<void> {
    const { fatal, suspicion, pauseMs } = failure;
    if (fatal !== undefined) throw new CommandError(fatal);
    if (suspicion !== undefined) {
      if (!this.#what.isFollowing) throw new CommandError(suspicion);
      this.#context.say(`Warning: ${suspicion}`);
    }
    if (pauseMs === undefined || this.#recordsMax() === 0) return;
    if (!this.#what.isFollowing) {
      throw new CommandError("The webhook is unavailable. To wait for it, add --follow");
    }
    await member.flush();
    await pause(this.#clock, pauseMs, this.#stopped);
  }
}

function offsetsOf(records: readonly ReceivedRecord[]): bigint[] {
  return records.flatMap(({ record }) => record?.offset ?? []);
}
