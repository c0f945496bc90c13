/** The methods of a job's handle, and those that pause and resume its queue. They are loaded on first use. */
import { checkNoOptions } from "../../base/option-names.ts";
import { partitionName } from "../../base/partitions.ts";
import { pause as sleep } from "../../base/pause.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { randomId } from "../../client-core/random.ts";
import { AdminCalls } from "../admin/calls.ts";
import { countOf, encodeDuration, type Json, timeOfUs } from "../admin/json.ts";
import { toNotBeforeUs } from "../append/record-options.ts";
import { checkKnown, toFlag } from "../input.ts";
import type { LogError } from "../log-error.ts";
import type { Session, TopicCall } from "../session.ts";
import { jobId, placeOf } from "./job-id.ts";
import type {
  CancelOptions,
  JobOptions,
  JobRef,
  JobState,
  JobStatus,
  RescheduleOptions,
} from "./types.ts";

/** It is below the time in which a server must answer an ordinary call. */
const POLL_MS = 5_000;
const OUTAGE_PAUSE_MS = 500;

/** Each poll takes a connection, which workers need too. Further waits of a client take turns, with shorter polls. */
const POLLS_MAX = 256;
const CROWDED_POLL_MS = 1_000;
const pollsOfClient = new WeakMap<Session, Semaphore>();

export function pause(call: TopicCall<JobOptions>, group: string): Promise<void> {
  return setPaused(call, group, true);
}

export function resume(call: TopicCall<JobOptions>, group: string): Promise<void> {
  return setPaused(call, group, false);
}

async function setPaused(
  { log, options, sender, signal }: TopicCall<JobOptions>,
  group: string,
  paused: boolean,
) {
  checkNoOptions(options);
  const change = { settings: { paused }, updateMask: "paused" };
  const request = { topic: sender.topic.name, group, ...change };
  await new AdminCalls(log, signal).repeatable("GroupService/UpdateGroup", request);
}

export function status(call: TopicCall<JobOptions>, group: string, job: JobRef) {
  checkKnown(call.options, { signal: 1 });
  return send(call, "GetJob", job, { group });
}

export function wait(call: TopicCall<JobOptions>, group: string, job: JobRef) {
  // The first call fails if no server responds, so that a wrong address is noticed.
  return untilEnded(call, group, job, () => status(call, group, job));
}

/** Polls until the job has ended. It retries every call but `first`. */
async function untilEnded(
  call: TopicCall<JobOptions>,
  group: string,
  job: JobRef,
  first?: () => Promise<JobStatus>,
): Promise<JobStatus> {
  const { log, options, signal } = call;
  const polls = pollsOfClient.get(log) ?? new Semaphore(POLLS_MAX);
  pollsOfClient.set(log, polls);
  const inTurn = async (ask: () => Promise<JobStatus>) => {
    // Closing the client ends every poll, so only the caller's own signal needs a listener.
    const release = await polls.take(1, options.signal && signal);
    try {
      return await ask();
    } finally {
      release();
    }
  };
  const poll = () => {
    const waitMs = Math.min(polls.hasWaiting ? CROWDED_POLL_MS : POLL_MS, log.timeoutMs / 2);
    return send(call, "GetJob", job, { group, wait: encodeDuration(waitMs, "wait") });
  };
  let latest = first && (await inTurn(first));
  while (!latest?.isEnded) {
    try {
      latest = await inTurn(poll);
    } catch (error) {
      if (!(error as LogError)?.isRetryable) throw error;
      await sleep(log.calls.clock, OUTAGE_PAUSE_MS, signal);
    }
  }
  return latest;
}

export async function cancel(call: TopicCall<CancelOptions>, group: string, job: JobRef) {
  checkKnown(call.options, { signal: 1, allGroups: 1, includeRunning: 1 });
  const allGroups = toFlag(call.options.allGroups ?? false, "allGroups");
  const includeRunning = toFlag(call.options.includeRunning ?? false, "includeRunning");
  const { state } = await send(call, "CancelJob", job, { group, allGroups, includeRunning });
  const isStopping = includeRunning && state === "running";
  return (isStopping ? (await untilEnded(call, group, job)).state : state) === "canceled";
}

export function reschedule(call: TopicCall<RescheduleOptions>, group: string, job: JobRef) {
  checkKnown(call.options, { signal: 1, allGroups: 1, delay: 1, notBefore: 1 });
  const { delay, notBefore, allGroups = false } = call.options;
  if ((delay === undefined) === (notBefore === undefined))
    throw new TypeError("Cannot reschedule the job: expected either { delay } or { notBefore }");
  return send(call, "RescheduleJob", job, {
    group,
    allGroups: toFlag(allGroups, "allGroups"),
    delay: encodeDuration(delay, "delay"),
    notBeforeUnixUs: notBefore === undefined ? undefined : `${toNotBeforeUs(notBefore)}`,
    requestId: randomId(),
  });
}

async function send(
  { log, sender, signal }: TopicCall<JobOptions>,
  method: string,
  job: JobRef,
  fields: Json,
): Promise<JobStatus> {
  const { partition, offset, timeUs } = placeOf(job);
  const { name } = sender.topic;
  const body = { ...fields, offset: `${offset}`, appendTimeUnixUs: `${timeUs}` };
  const ask = (topic: string) =>
    new AdminCalls(log, signal).repeatable(`GroupService/${method}`, { ...body, topic });
  // An ID has partition 0 also if the topic is not partitioned.
  const response = await ask(partition ? partitionName(name, partition) : name).catch(
    (error: LogError) => {
      if (error?.reason !== "PARTITION_REQUIRED" || partition !== 0) throw error;
      return ask(partitionName(name, 0));
    },
  );
  return decodeStatus(response["job"] as Json);
}

function decodeStatus(job: Json): JobStatus {
  const wordOf = (field: string, prefix: string) =>
    (job[field] as string | undefined)?.slice(prefix.length).toLowerCase().replaceAll("_", "-");
  const blocking = { partition: countOf(job["partition"]), offset: countOf(job["blockingOffset"]) };
  const state = wordOf("state", "JOB_STATE_") as JobState;
  return {
    state,
    isEnded: job["ended"] === true,
    attempts: countOf(job["attempts"]),
    reason: (job["reason"] as string) || undefined,
    failTime: timeOfUs(job["failTimeUnixUs"]),
    member: (job["member"] as string) || undefined,
    dueTime: timeOfUs(job["dueTimeUnixUs"]),
    blockedBy:
      "blockingOffset" in job ? (job["blockingJob"] as string) || jobId(blocking) : undefined,
    unknownCause: state === "unknown" ? wordOf("unknownCause", "UNKNOWN_CAUSE_") : undefined,
  };
}
