import { onAbort } from "../../base/abortable.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { DeliverySize } from "../../client-core/delivery-size.ts";
import { runPartitions } from "../../client-core/group-scheduler.ts";
import { GroupStops } from "../../client-core/group-stops.ts";
import { OutageLog } from "../../client-core/outage-log.ts";
import { type CallFailure, isUnavailable } from "../../client-core/servers.ts";
import { checkNoGenerator } from "../callbacks.ts";
import { report } from "../logging.ts";
import type { TopicCall } from "../session.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";
import { warnOfLimit } from "../transport/retry.ts";
import type { BatchOptions, Job, TransactionBatchHandler, TransactionHandler } from "../types.ts";
import { Attempts } from "./attempts.ts";
import { type Worker, work } from "./delivery-work.ts";
import { groupCalls } from "./group-calls.ts";
import { readRunOptions } from "./run-options.ts";

/** If a server hangs, another one gets the call after this time and its wait, which is within the usual lease. */
const ANSWER_MS = 10_000;

/** A worker that has never had a response retries timeouts for this long. After that, its address is probably wrong. */
const START_MS = 60_000;

/** A server at its connection limit resets new connections, which Node.js may report as closed. */
const RESET = /ECONNRESET|EPIPE|[Cc]onnection reset|other side closed/;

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
  checkNoGenerator(handle, "a handler");
  const handleOne: TransactionBatchHandler = (jobs, { transaction }) => {
    const job = jobs[0] as Job;
    const { record, attempt, isLastAttempt, idempotencyKey, retryAfter } = job;
    return (handle as TransactionHandler)(record, {
      attempt,
      isLastAttempt,
      idempotencyKey,
      get signal() {
        return job.signal;
      },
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
  if (shutdownMs === undefined) return await runWorker(attempts, call.options);
  let cancel = () => {};
  const stopListening = onAbort(call.signal, () => {
    cancel = call.log.calls.clock.schedule(shutdownMs, () => attempts.interrupt());
  });
  try {
    await runWorker(attempts, call.options);
  } finally {
    stopListening();
    cancel();
  }
}

/** Works on the records of a group until the call's signal is aborted. */
async function runWorker(attempts: Attempts, options: BatchOptions): Promise<void> {
  const { call, group } = attempts;
  const { batchSize, concurrency, limit } = attempts.settings;
  const stopping = call.signal;
  const common = memberOptions(attempts, stopping);
  const { topic } = common;
  const worker: Worker = { attempts, stopping, size: new DeliverySize(batchSize) };
  await runPartitions({
    ...common,
    concurrency,
    limit,
    recordsMax: () => worker.size.count,
    work: (member, delivery) => work(worker, member, delivery),
    onUnavailable(partitions) {
      for (const { partition, error } of partitions) {
        const text = `partition ${partition} of topic ${topic} is unavailable to group ${group}: ${error}`;
        if (options.onUnavailable) options.onUnavailable(partition, error);
        else report(call.log, "warn", text, { topic, group, partition });
      }
    },
  });
}

/** Returns a function that tells whether a failover or a connection limit may explain the failure of a worker's first call. */
function failoverTest({ clock, failureOf }: FetchCalls): (failure: CallFailure) => boolean {
  const endMs = clock.monotonicMs() + START_MS;
  return (failure) =>
    failureOf(failure).code === "deadline_exceeded"
      ? clock.monotonicMs() < endMs
      : (failure.reason !== undefined || RESET.test(failure.message)) && isUnavailable(failure);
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
    onTaken(count: number) {
      const text = `topic ${topic}, group ${group}: ${count} records were settled too late and redelivered`;
      report(log, "warn", text, { topic, group });
    },
    outages: new OutageLog(`work on topic ${topic} in group ${group}`, (text, error) =>
      report(log, "warn", text, { topic, group, error }),
    ),
    stops: new GroupStops((name, error) => {
      const text = `${error.message}. The worker waits until then. To list them, run: proglog queue dead-letters ${topic} ${group}`;
      const partition = parsePartitionName(name)?.partition;
      report(log, "error", text, { topic, group, partition, error });
    }),
  };
}
