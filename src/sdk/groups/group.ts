import { onAbort } from "../../base/abortable.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { Serial } from "../../base/serial.ts";
import { DeliverySize } from "../../client-core/delivery-size.ts";
import { type GroupMember, groupMember, newMemberName } from "../../client-core/group-member.ts";
import { runPartitions } from "../../client-core/group-scheduler.ts";
import { GroupStops } from "../../client-core/group-stops.ts";
import { type CallFailure, isUnavailable } from "../../client-core/servers.ts";
import { readStart } from "../arguments.ts";
import { report } from "../logging.ts";
import type { TopicCall } from "../session.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";
import { warnOfLimit, withRetries } from "../transport/retry.ts";
import type { BatchOptions, Job, TransactionBatchHandler, TransactionHandler } from "../types.ts";
import { Attempts } from "./attempts.ts";
import { type Worker, work } from "./delivery-work.ts";
import type { GroupRecord } from "./group-calls.ts";
import { createGroup, groupCalls, hasGroup } from "./group-calls.ts";
import { readRunOptions } from "./run-options.ts";

/**
 * One call waits so long for records. If its server hangs, another one gets the call after both times: within the usual
 * lease, so that what it settles counts.
 */
const WAIT_MS = 10_000;
const ANSWER_MS = 10_000;

/** A worker that has never had a response retries timeouts for this long. After that, its address is probably wrong. */
const START_MS = 60_000;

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
  const contact = { wasAnswered: false };
  if (from !== undefined) {
    const start = readStart(from);
    const topic = call.sender.topic.name;
    const create = async () => {
      const exists = await hasGroup(calls, topic, group);
      contact.wasAnswered = true;
      if (!exists) await createGroup(calls, topic, group, start);
    };
    const mayBeFailover = failoverTest(calls);
    const mayRetry = (failure: CallFailure) =>
      waitsForServer || contact.wasAnswered || mayBeFailover(failure);
    try {
      await withRetries(calls, Number.POSITIVE_INFINITY, stopping, mayRetry, create);
    } catch (thrown) {
      if (!stopping.aborted || thrown !== stopping.reason) throw thrown;
    }
  }
  const failed = new AbortController();
  const signal = AbortSignal.any([stopping, failed.signal]);
  const turns = hasFewConnections(calls.urls) ? new Serial() : undefined;
  const common = { ...memberOptions(attempts, signal), contact };
  const name = newMemberName(common.owner);
  const members = Array.from({ length: concurrency }, (_, at) => {
    const member = groupMember({ ...common, member: `${name}-${at + 1}` });
    return runMember(newWorker(attempts, signal), member, turns).catch((error) =>
      failed.abort(error),
    );
  });
  await Promise.all(members);
  if (!failed.signal.aborted) return;
  const { reason } = failed.signal;
  if (calls.failureOf(reason).reason !== "PARTITION_REQUIRED") throw reason;
  const worker = newWorker(attempts, stopping);
  await runPartitions({
    ...memberOptions(attempts, stopping),
    concurrency,
    limit,
    recordsMax: () => worker.size.count,
    work: (member, delivery) => work(worker, member, delivery),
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

/** On plain HTTP a browser has six connections to a server, for all tabs together. */
function hasFewConnections(urls: readonly string[]): boolean {
  const isPage = Reflect.get(globalThis, "location") !== undefined;
  return isPage && urls.some((url) => url.startsWith("http:"));
}

function newWorker(attempts: Attempts, stopping: AbortSignal): Worker {
  return { attempts, stopping, size: new DeliverySize(attempts.settings.batchSize) };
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
    stops: new GroupStops((name, error) => {
      const text = `${error.message}. The worker waits until then. To list them, run: proglog group dead-letters ${topic} ${group}`;
      const partition = parsePartitionName(name)?.partition;
      report(log, "error", text, { topic, group, partition, error });
    }),
  };
}

/**
 * One member: works on one record after the other.
 * @param turns of the members, if only one at a time may wait for records: the others' calls would wait for it
 */
async function runMember(
  worker: Worker,
  member: GroupMember<GroupRecord>,
  turns?: Serial,
): Promise<void> {
  const { attempts, size, stopping } = worker;
  const { limit } = attempts.settings;
  const receive = async () => {
    const wanted = limit ? await limit.reserve(member, size.count, stopping) : size.count;
    return stopping.aborted ? undefined : await member.receive(wanted, WAIT_MS);
  };
  try {
    while (!stopping.aborted) {
      if (turns !== undefined) await member.flush();
      const delivery = await (turns === undefined ? receive() : turns.run(receive));
      if (delivery !== undefined) await work(worker, member, delivery);
    }
  } catch (thrown) {
    if (!stopping.aborted) throw thrown;
  } finally {
    limit?.cancel(member);
    // If this fails nothing is lost: the lease ends, and the records are delivered again.
    await member.close().catch(() => {});
  }
}
