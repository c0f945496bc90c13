// Generated from src/sdk/groups/group.ts by "npm run generate". Do not edit.
import { warnUnknown } from "../../base/option-names.js";
import { Serial } from "../../base/serial.js";
import { DAY_MS } from "../../base/units.js";
import { groupMember, OUTCOME, } from "../../client-core/group-member.js";
import { runPartitions } from "../../client-core/group-scheduler.js";
import { GROUP_SETTINGS_ADVICE, readStart } from "../arguments.js";
import { invalid, toMs } from "../input.js";
import { warnOfLimit, withRetries } from "../transport/retry.js";
import { addData } from "../values/schema.js";
import { failureReason } from "./failure-reason.js";
import { createGroup, groupCalls } from "./group-calls.js";
/**
 * One call waits so long for records. If its server hangs, another one gets the call after both times: within the usual
 * lease, so that what it settles counts.
 */
const WAIT_MS = 10_000;
const ANSWER_MS = 10_000;
/** A member takes more records at once as long as it is done with them in this time. */
const QUICK_MS = 50;
/** What it has not begun after so long goes back, so that no record waits for the work on another one. */
const SLOW_MS = 200;
const AT_ONCE_MAX = 100;
const CONCURRENCY_MAX = 1_000;
/** The server refuses a longer delay, and with it the member's whole call. */
const RETRY_AFTER_MS_MAX = 7 * DAY_MS;
/**
 * Works on the records of a group until the call's signal is aborted, with as many members as records may be in work at once: the
 * server shares the records out, those of a key to one member at a time. If it refuses them because the topic is
 * partitioned, a scheduler takes their place.
 *
 * @throws {LogError} when it cannot go on
 */
export async function run(call, group, handle) {
    const { calls, waitsForServer } = call.log;
    const { concurrency = 1, from } = call.options;
    const stopping = call.signal;
    warnUnknown("run", call.options, { concurrency: 1, from: 1, onUnavailable: 1, signal: 1 }, GROUP_SETTINGS_ADVICE);
    if (typeof handle !== "function")
        throw new TypeError("Cannot run a consumer group without a handler function");
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
        throw new TypeError(`Cannot use ${concurrency} as concurrency: expected 1 to ${CONCURRENCY_MAX}`);
    }
    if (from !== undefined) {
        const start = readStart(from);
        const create = () => createGroup(calls, call.sender.topic.name, group, start);
        try {
            await withRetries(calls, Number.POSITIVE_INFINITY, stopping, () => waitsForServer, create);
        }
        catch (thrown) {
            if (!stopping.aborted || thrown !== stopping.reason)
                throw thrown;
        }
    }
    const failed = new AbortController();
    const signal = AbortSignal.any([stopping, failed.signal]);
    const turns = hasFewConnections(calls.urls) ? new Serial() : undefined;
    const members = Array.from({ length: concurrency }, () => runMember(call, group, handle, signal, turns).catch((error) => failed.abort(error)));
    await Promise.all(members);
    if (!failed.signal.aborted)
        return;
    const { reason } = failed.signal;
    if (calls.failureOf(reason).reason !== "PARTITION_REQUIRED")
        throw reason;
    const worker = new Worker(call, handle, stopping);
    await runPartitions({
        ...memberOptions(call, group, stopping),
        concurrency,
        recordsMax: () => worker.atOnce,
        work: (member, delivery) => worker.work(member, delivery),
        onUnavailable(partitions) {
            for (const { partition, error } of partitions)
                call.options.onUnavailable?.(partition, error);
        },
    });
}
/** Passes one record to the handler. Never rejects. */
async function attemptRecord({ received, attempt, idempotencyKey }, handle, schema, signal) {
    let result = { outcome: OUTCOME.done };
    const retryAfter = (delay) => {
        const delayMs = Math.ceil(toMs(delay, "the delay"));
        if (delayMs > RETRY_AFTER_MS_MAX)
            throw invalid(delay, "the delay", "at most 7 days");
        result = { outcome: OUTCOME.released, delayMs };
    };
    try {
        const error = schema && (await addData(schema, received));
        // Another attempt would find the same value.
        if (error !== undefined)
            return { outcome: OUTCOME.setAside, reason: failureReason(error) };
        await handle(received, { attempt, idempotencyKey, signal, retryAfter });
        return result;
    }
    catch (thrown) {
        return { outcome: OUTCOME.failed, reason: failureReason(thrown) };
    }
}
/** On plain HTTP a browser has six connections to a server, for all tabs together. */
function hasFewConnections(urls) {
    const isPage = Reflect.get(globalThis, "location") !== undefined;
    return isPage && urls.some((url) => url.startsWith("http:"));
}
/** Works on the deliveries of one or more members, and adapts their size to the speed of the handler. */
class Worker {
    /** How many records to ask for. */
    atOnce = 1;
    #call;
    #handle;
    #stopping;
    constructor(call, handle, stopping) {
        this.#call = call;
        this.#handle = handle;
        this.#stopping = stopping;
    }
    async work(member, delivery) {
        const { clock } = this.#call.log.calls;
        const startMs = clock.monotonicMs();
        await member.whileLeased(delivery, (leaseEnded) => this.#attempt(member, delivery, leaseEnded));
        const tookMs = clock.monotonicMs() - startMs;
        if (tookMs < QUICK_MS)
            this.atOnce = Math.min(this.atOnce * 2, AT_ONCE_MAX);
        else if (tookMs > SLOW_MS)
            this.atOnce = Math.ceil(this.atOnce / 2);
    }
    async #attempt(member, delivery, leaseEnded) {
        const { log, schema } = this.#call;
        const { clock } = log.calls;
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
        let flushed;
        const cancel = clock.schedule(SLOW_MS, () => {
            release();
            flushed = member.flush();
        });
        try {
            for (const one of records) {
                const { record } = one;
                if (begun === end)
                    return;
                // A handler that computes holds up the timer.
                if (this.#stopping.aborted || clock.monotonicMs() - startMs > SLOW_MS)
                    return release();
                begun += 1;
                delivery.openOffset = record.offset;
                const { outcome, reason, delayMs } = await attemptRecord(one, this.#handle, schema, leaseEnded);
                // Others may have the records already.
                if (leaseEnded.aborted)
                    return;
                member.settle(delivery, [record.offset], outcome, reason, delayMs);
                // Later records of its key must wait for it.
                if (outcome !== OUTCOME.done)
                    return release();
            }
        }
        finally {
            cancel();
            await flushed;
        }
    }
}
function memberOptions({ log, sender }, group, signal) {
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
        answerMs: ANSWER_MS,
        giveUpMs: Number.POSITIVE_INFINITY,
        waitsForServer,
        onLost: warnOfLimit,
    };
}
/**
 * One member: works on one record after the other.
 * @param turns of the members, if only one at a time may wait for records: the others' calls would wait for it
 */
async function runMember(call, group, handle, stopping, turns) {
    const member = groupMember(memberOptions(call, group, stopping));
    const worker = new Worker(call, handle, stopping);
    const receive = async () => {
        return stopping.aborted ? undefined : await member.receive(worker.atOnce, WAIT_MS);
    };
    try {
        while (!stopping.aborted) {
            if (turns !== undefined)
                await member.flush();
            const delivery = await (turns === undefined ? receive() : turns.run(receive));
            if (delivery !== undefined)
                await worker.work(member, delivery);
        }
    }
    catch (thrown) {
        if (!stopping.aborted)
            throw thrown;
    }
    finally {
        // If this fails nothing is lost: the lease ends, and the records are delivered again.
        await member.close().catch(() => { });
    }
}
