import { onAbort } from "../../base/abortable.ts";
import { Serial } from "../../base/serial.ts";
import {
  type Delivery,
  type GroupMember,
  groupMember,
  OUTCOME,
} from "../../client-core/group-member.ts";
import { runPartitions } from "../../client-core/group-scheduler.ts";
import { type CallFailure, isUnavailable } from "../../client-core/servers.ts";
import { readStart } from "../arguments.ts";
import type { TopicCall } from "../session.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";
import { warnOfLimit, withRetries } from "../transport/retry.ts";
import type { BatchOptions, Job, TransactionBatchHandler, TransactionHandler } from "../types.ts";
import { Attempts, COMMITTED } from "./attempts.ts";
import type { GroupRecord } from "./group-calls.ts";
import { createGroup, groupCalls } from "./group-calls.ts";
import { readRunOptions } from "./run-options.ts";

/**
 * One call waits so long for records. If its server hangs, another one gets the call after both times: within the usual
 * lease, so that what it settles counts.
 */
const WAIT_MS = 10_000;
const ANSWER_MS = 10_000;

/** A worker that has never had a response retries timeouts for this long. After that, its address is probably wrong. */
const START_MS = 60_000;

/** A member takes more records at once as long as it is done with them in this time. */
const QUICK_MS = 50;
/** What it has not begun after so long goes back, so that no record waits for the work on another one. */
const SLOW_MS = 200;
const AT_ONCE_MAX = 100;

/** `Group.run` and `Group.runBatches`. @throws {LogError} when it cannot go on @throws {TypeError} */
export async function run(
  call: TopicCall<BatchOptions>,
  group: string,
  handle: TransactionHandler | TransactionBatchHandler,
  isBatch: boolean,
): Promise<void> {
  const settings = readRunOptions(call, isBatch);
  if (typeof handle !== "function")
    throw new TypeError("Cannot run a consumer group without a handler function");
  const handleOne: TransactionBatchHandler = (jobs, { transaction }) => {
    const { record, attempt, idempotencyKey, signal, retryAfter } = jobs[0] as Job;
    return (handle as TransactionHandler)(record, {
      attempt,
      idempotencyKey,
      signal,
      retryAfter,
      transaction,
    });
  };
  const attempts = new Attempts(
    call,
    group,
    settings,
    isBatch ? (handle as TransactionBatchHandler) : handleOne,
  );
  const { shutdownMs } = settings;
  if (shutdownMs === undefined) return await runMembers(attempts, call.options);
  let cancel = () => {};
  const stopListening = onAbort(call.signal, () => {
    cancel = call.log.calls.clock.schedule(shutdownMs, () => attempts.interrupt());
  });
  try {
    await runMembers(attempts, call.options);
  } finally {
    stopListening();
    cancel();
  }
}

/**
 * Works on the records of a group until the call's signal is aborted, with as many members as handlers may run at once: the
 * server shares the records out, those of a key to one member at a time. If it refuses them because the topic is
 * partitioned, a scheduler takes their place.
 */
async function runMembers(attempts: Attempts, options: BatchOptions): Promise<void> {
  const { call, group } = attempts;
  const { calls, waitsForServer } = call.log;
  const { concurrency, limit } = attempts.settings;
  const { from } = options;
  const stopping = call.signal;
  if (from !== undefined) {
    const start = readStart(from);
    const create = () => createGroup(calls, call.sender.topic.name, group, start);
    const mayRetry = waitsForServer ? () => true : failoverTest(calls);
    try {
      await withRetries(calls, Number.POSITIVE_INFINITY, stopping, mayRetry, create);
    } catch (thrown) {
      if (!stopping.aborted || thrown !== stopping.reason) throw thrown;
    }
  }
  const failed = new AbortController();
  const signal = AbortSignal.any([stopping, failed.signal]);
  const turns = hasFewConnections(calls.urls) ? new Serial() : undefined;
  const members = Array.from({ length: concurrency }, () =>
    runMember(attempts, signal, turns).catch((error) => failed.abort(error)),
  );
  await Promise.all(members);
  if (!failed.signal.aborted) return;
  const { reason } = failed.signal;
  if (calls.failureOf(reason).reason !== "PARTITION_REQUIRED") throw reason;
  const worker = new Worker(attempts, stopping);
  await runPartitions({
    ...memberOptions(attempts, stopping),
    concurrency,
    limit,
    recordsMax: () => worker.atOnce,
    work: (member, delivery) => worker.work(member, delivery),
    onUnavailable(partitions) {
      for (const { partition, error } of partitions) options.onUnavailable?.(partition, error);
    },
  });
}

/** Returns a function that tells whether a failover may explain the failure of a worker's first call. */
function failoverTest({ clock, failureOf }: FetchCalls): (failure: CallFailure) => boolean {
  const endMs = clock.monotonicMs() + START_MS;
  return (failure) =>
    failureOf(failure).code === "deadline_exceeded"
      ? clock.monotonicMs() < endMs
      : failure.reason !== undefined && isUnavailable(failure);
}

type Member = GroupMember<GroupRecord>;

/** On plain HTTP a browser has six connections to a server, for all tabs together. */
function hasFewConnections(urls: readonly string[]): boolean {
  const isPage = Reflect.get(globalThis, "location") !== undefined;
  return isPage && urls.some((url) => url.startsWith("http:"));
}

/** Works on the deliveries of one or more members, and adapts their size to the speed of the handler. */
class Worker {
  #atOnce = 1;
  readonly #attempts: Attempts;
  readonly #stopping: AbortSignal;

  constructor(attempts: Attempts, stopping: AbortSignal) {
    this.#attempts = attempts;
    this.#stopping = stopping;
  }

  /** How many records to ask for. */
  get atOnce(): number {
    return this.#attempts.settings.batchSize ?? this.#atOnce;
  }

  async work(member: Member, delivery: Delivery<GroupRecord>): Promise<void> {
    const { clock } = this.#attempts.call.log.calls;
    const startMs = clock.monotonicMs();
    await member.whileLeased(delivery, (leaseEnded) => this.#attempt(member, delivery, leaseEnded));
    const tookMs = clock.monotonicMs() - startMs;
    if (tookMs < QUICK_MS) this.#atOnce = Math.min(this.#atOnce * 2, AT_ONCE_MAX);
    else if (tookMs > SLOW_MS) this.#atOnce = Math.ceil(this.#atOnce / 2);
  }

  async #attempt(member: Member, delivery: Delivery<GroupRecord>, leaseEnded: AbortSignal) {
    const { clock } = this.#attempts.call.log.calls;
    const { batchSize = 1, limit } = this.#attempts.settings;
    const startMs = clock.monotonicMs();
    const { records } = delivery;
    let begun = 0;
    let end = records.length;
    /** Gives back the records that were not begun. */
    const release = () => {
      const offsets = records.slice(begun, end).map(({ record }) => record.offset);
      end = begun;
      member.settle(delivery, offsets, OUTCOME.released);
    };
    /** The records that are done, and that no transaction has settled. */
    const earlierOffsets: number[] = [];
    const lease = {
      name: member.topic,
      deliveryId: delivery.id,
      earlierOffsets,
      ended: leaseEnded,
    };
    let flushed: Promise<void> | undefined;
    const cancel = clock.schedule(SLOW_MS, () => {
      release();
      flushed = member.flush();
    });
    try {
      while (begun < end) {
        // A handler that computes holds up the timer.
        if (this.#stopping.aborted || clock.monotonicMs() - startMs > SLOW_MS) return release();
        const wanted = Math.min(batchSize, end - begun);
        const taken = records.slice(begun, begun + (limit?.take(member, wanted) ?? wanted));
        if (taken[0] === undefined) return release();
        begun += taken.length;
        if (begun === end) limit?.cancel(member);
        delivery.openOffset = taken[0].record.offset;
        const results = await this.#attempts.attempt(taken, lease);
        if (results === undefined) return;
        if (results.includes(COMMITTED)) {
          member.forgetDone(delivery);
          earlierOffsets.length = 0;
        }
        for (const [at, result] of results.entries()) {
          if (result === COMMITTED) continue;
          const { record, received } = taken[at] as GroupRecord;
          member.settle(delivery, [record.offset], result.outcome, result.reason, result.delayMs);
          if (result.outcome === OUTCOME.done) earlierOffsets.push(received.offset);
        }
        // Later records of its key must wait for it.
        if (results.some(({ outcome }) => outcome !== OUTCOME.done)) return release();
      }
    } finally {
      cancel();
      await flushed;
    }
  }
}

function memberOptions({ call: { log, sender }, group }: Attempts, signal: AbortSignal) {
  const { calls, waitsForServer } = log;
  const { clock, random, failureOf } = calls;
  const topic = sender.topic.name;
  return {
    groups: groupCalls(calls),
    clock,
    random,
    failureOf,
    topic,
    group,
    signal,
    owner: log.host.process?.(),
    answerMs: ANSWER_MS,
    giveUpMs: Number.POSITIVE_INFINITY,
    waitsForServer,
    mayBeFailover: failoverTest(calls),
    onLost: warnOfLimit,
  };
}

/**
 * One member: works on one record after the other.
 * @param turns of the members, if only one at a time may wait for records: the others' calls would wait for it
 */
async function runMember(attempts: Attempts, stopping: AbortSignal, turns?: Serial): Promise<void> {
  const member = groupMember<GroupRecord>(memberOptions(attempts, stopping));
  const worker = new Worker(attempts, stopping);
  const { limit } = attempts.settings;
  const receive = async () => {
    const wanted = limit ? await limit.reserve(member, worker.atOnce, stopping) : worker.atOnce;
    return stopping.aborted ? undefined : await member.receive(wanted, WAIT_MS);
  };
  try {
    while (!stopping.aborted) {
      if (turns !== undefined) await member.flush();
      const delivery = await (turns === undefined ? receive() : turns.run(receive));
      if (delivery !== undefined) await worker.work(member, delivery);
    }
  } catch (thrown) {
    if (!stopping.aborted) throw thrown;
  } finally {
    limit?.cancel(member);
    // If this fails nothing is lost: the lease ends, and the records are delivered again.
    await member.close().catch(() => {});
  }
}
