// Generated from src/sdk/jobs/control.ts by "npm run generate -- code". Do not edit.
/** The methods of a job's handle, and those that pause and resume its queue. They are loaded on first use. */
import { checkNoOptions } from "../../base/option-names.js";
import { partitionName } from "../../base/partitions.js";
import { pause as sleep } from "../../base/pause.js";
import { Semaphore } from "../../base/semaphore.js";
import { randomId } from "../../client-core/random.js";
import { AdminCalls } from "../admin/calls.js";
import { countOf, encodeDuration, timeOfUs } from "../admin/json.js";
import { toNotBeforeUs } from "../append/record-options.js";
import { checkKnown, toFlag } from "../input.js";
import { jobId, placeOf } from "./job-id.js";
/** It is below the time in which a server must answer an ordinary call. */
const POLL_MS = 5_000;
const OUTAGE_PAUSE_MS = 500;
/** Each poll takes a connection, which workers need too. Further waits of a client take turns, with shorter polls. */
const POLLS_MAX = 256;
const CROWDED_POLL_MS = 1_000;
const pollsOfClient = new WeakMap();
export function pause(call, group) {
    return setPaused(call, group, true);
}
export function resume(call, group) {
    return setPaused(call, group, false);
}
async function setPaused({ log, options, sender, signal }, group, paused) {
    checkNoOptions(options);
    const change = { settings: { paused }, updateMask: "paused" };
    const request = { topic: sender.topic.name, group, ...change };
    await new AdminCalls(log, signal).repeatable("GroupService/UpdateGroup", request);
}
export function status(call, group, job) {
    checkKnown(call.options, { signal: 1 });
    return send(call, "GetJob", job, { group });
}
export function wait(call, group, job) {
    // The first call fails if no server responds, so that a wrong address is noticed.
    return untilEnded(call, group, job, () => status(call, group, job));
}
/** Polls until the job has ended. It retries every call but `first`. */
async function untilEnded(call, group, job, first) {
    const { log, options, signal } = call;
    const polls = pollsOfClient.get(log) ?? new Semaphore(POLLS_MAX);
    pollsOfClient.set(log, polls);
    const inTurn = async (ask) => {
        // Closing the client ends every poll, so only the caller's own signal needs a listener.
        const release = await polls.take(1, options.signal && signal);
        try {
            return await ask();
        }
        finally {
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
        }
        catch (error) {
            if (!error?.isRetryable)
                throw error;
            await sleep(log.calls.clock, OUTAGE_PAUSE_MS, signal);
        }
    }
    return latest;
}
export async function cancel(call, group, job) {
    checkKnown(call.options, { signal: 1, allGroups: 1, includeRunning: 1 });
    const allGroups = toFlag(call.options.allGroups ?? false, "allGroups");
    const includeRunning = toFlag(call.options.includeRunning ?? false, "includeRunning");
    const { state } = await send(call, "CancelJob", job, { group, allGroups, includeRunning });
    const isStopping = includeRunning && state === "running";
    return (isStopping ? (await untilEnded(call, group, job)).state : state) === "canceled";
}
export function reschedule(call, group, job) {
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
async function send({ log, sender, signal }, method, job, fields) {
    const { partition, offset, timeUs } = placeOf(job);
    const { name } = sender.topic;
    const body = { ...fields, offset: `${offset}`, appendTimeUnixUs: `${timeUs}` };
    const ask = (topic) => new AdminCalls(log, signal).repeatable(`GroupService/${method}`, { ...body, topic });
    // An ID has partition 0 also if the topic is not partitioned.
    const response = await ask(partition ? partitionName(name, partition) : name).catch((error) => {
        if (error?.reason !== "PARTITION_REQUIRED" || partition !== 0)
            throw error;
        return ask(partitionName(name, 0));
    });
    return decodeStatus(response["job"]);
}
function decodeStatus(job) {
    const wordOf = (field, prefix) => job[field]?.slice(prefix.length).toLowerCase().replaceAll("_", "-");
    const blocking = { partition: countOf(job["partition"]), offset: countOf(job["blockingOffset"]) };
    const state = wordOf("state", "JOB_STATE_");
    return {
        state,
        isEnded: job["ended"] === true,
        attempts: countOf(job["attempts"]),
        reason: job["reason"] || undefined,
        failTime: timeOfUs(job["failTimeUnixUs"]),
        member: job["member"] || undefined,
        dueTime: timeOfUs(job["dueTimeUnixUs"]),
        blockedBy: "blockingOffset" in job ? job["blockingJob"] || jobId(blocking) : undefined,
        unknownCause: state === "unknown" ? wordOf("unknownCause", "UNKNOWN_CAUSE_") : undefined,
    };
}
