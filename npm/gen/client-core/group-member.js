// Generated from src/client-core/group-member.ts by "npm run generate -- code". Do not edit.
import { Backoff } from "../base/backoff.js";
import { memberName } from "../base/member-names.js";
import { pause } from "../base/pause.js";
import { LASTING_MS } from "./outage-log.js";
import { randomId } from "./random.js";
/** What became of a record: proglog.v1.Outcome without its library. */
export const OUTCOME = {
    done: 1,
    released: 2,
    failed: 3,
    deadLetter: 4,
    renewed: 5,
};
/** A lease is renewed after a quarter of its remaining time, so that it outlasts a restart, but not more often than this. */
const RENEW_MS_MIN = 200;
/** How often the renewal of a lease that has ended is tried. */
const LATE_RENEW_MS = 1_000;
/** How often a member asks a group that has stopped at its limit of dead letters. */
const STOPPED_POLL_MS = 1_000;
/**
 * `repeat` retries a call with backoff until it has a response, which it returns with the time of the last attempt. In an
 * outage, the call should not wait for records, so that its response shows the end of the outage at once.
 */
export function retrier(options) {
    const { clock, signal } = options;
    const state = options.contact ?? { wasAnswered: false };
    const repeat = async (call) => {
        const backoff = new Backoff(options.random);
        let lostMs;
        let failedMs;
        let isOutage = false;
        let sentMs = 0;
        const onSend = () => {
            sentMs = clock.monotonicMs();
        };
        for (;;) {
            onSend();
            try {
                const answer = await call(onSend, isOutage);
                if (isOutage)
                    options.outages?.ended(failedMs, clock.monotonicMs());
                if (lostMs !== undefined)
                    options.onResumed?.();
                state.wasAnswered = true;
                return [answer, sentMs];
            }
            catch (thrown) {
                signal.throwIfAborted();
                const failure = options.failureOf(thrown);
                const isLate = lostMs !== undefined && sentMs - lostMs > options.giveUpMs;
                const mayRetry = state.wasAnswered || options.waitsForServer || options.mayBeFailover?.(failure);
                if (!mayRetry || !failure.isRetryable || isLate)
                    throw thrown;
                if (lostMs === undefined)
                    options.onLost?.(failure);
                lostMs ??= sentMs;
                failedMs ??= clock.monotonicMs();
                isOutage = options.outages !== undefined && clock.monotonicMs() - failedMs >= LASTING_MS;
                if (isOutage)
                    options.outages?.failed(failedMs, clock.monotonicMs(), failure);
            }
            await pause(clock, backoff.nextDelayMs(), signal);
        }
    };
    return { repeat, state };
}
export function newMemberName(owner) {
    return owner ? memberName(owner, randomId().slice(0, 16)) : randomId();
}
/** One member of a group: receives records, and says what became of them. Not for several loops at once. */
export function groupMember(options) {
    const { groups, clock, topic, group, answerMs, signal, stops, leased = new Set() } = options;
    /** Never used again, so that a new process does not get what an old one had. */
    const member = options.member ?? newMemberName(options.owner);
    let receives = 0n;
    let settles = 0n;
    /** They go with the next call. */
    let waiting = [];
    /** The last call of Receive, as long as it has no answer: it may have settled them, and got records. */
    let unanswered;
    // The server recognizes a retry by its sequence number.
    const { repeat, state } = retrier(options);
    const sendSettlements = (settlements, timeoutMs) => {
        settles += 1n;
        return groups.settle({ topic, group, member, sequence: settles, settlements }, { timeoutMs });
    };
    const noteCanceled = (offsets, deliveries) => {
        if (offsets.length === 0)
            return;
        for (const delivery of deliveries) {
            const own = offsets.filter((one) => delivery.records.some(({ record }) => record?.offset === one));
            for (const offset of own)
                delivery.canceled.add(offset);
            if (own.length > 0)
                delivery.onCanceled?.();
        }
    };
    /** @returns false when others have the records already */
    const renew = async (delivery, isLate) => {
        const { id: deliveryId, openOffset } = delivery;
        const sentMs = clock.monotonicMs();
        const leftMs = isLate ? answerMs : Math.max(1, delivery.leaseEndMs - sentMs);
        const renewal = { deliveryId, offsets: [openOffset], outcome: OUTCOME.renewed };
        try {
            const { leaseEndsAfter, lostCount, canceledOffsets = [], } = await sendSettlements([renewal], leftMs);
            noteCanceled(canceledOffsets, leased);
            // If the work has moved on to another record, this member may have settled that one itself.
            if (lostCount > 0 && !canceledOffsets.includes(openOffset))
                return delivery.openOffset !== openOffset;
            delivery.leaseEndMs = sentMs + lengthOf(leaseEndsAfter);
        }
        catch {
            // It is tried again as long as the work lasts.
        }
        return true;
    };
    /** Repeats an interrupted call, and gives back the records that it has got. */
    const giveBack = async (call) => {
        // The server knows the call by its number. If it has not seen it, it delivers one record at most.
        const again = { ...call, maxRecords: 1, wait: toDuration(0) };
        const { records, deliveryId, lostCount } = await groups.receive(again, { timeoutMs: answerMs });
        waiting = [];
        if (lostCount > 0)
            options.onTaken?.(lostCount);
        const offsets = records.map(({ record }) => record?.offset ?? 0n);
        if (offsets.length === 0)
            return;
        await sendSettlements([{ deliveryId, offsets, outcome: OUTCOME.released }], answerMs);
    };
    const receiveOnce = async (maxRecords, waitMs) => {
        receives += 1n;
        const request = {
            topic,
            group,
            member,
            sequence: receives,
            settlements: waiting,
            maxRecords,
            onePartition: true,
            // The first answer tells that the server is the right one: then it may be lost while a call waits.
            wait: toDuration(state.wasAnswered ? waitMs : 0),
        };
        const call = { timeoutMs: waitMs + answerMs, signal };
        unanswered = request;
        const [answer, sentMs] = await repeat((onSend, isOutage) => groups.receive(isOutage ? { ...request, wait: toDuration(0) } : request, { ...call, onSend }));
        unanswered = undefined;
        waiting = [];
        const { records, deliveryId: id, leaseEndsAfter, lostCount, canceledOffsets = [] } = answer;
        if (lostCount > 0)
            options.onTaken?.(lostCount);
        noteCanceled(canceledOffsets, leased);
        if (records.length === 0)
            return undefined;
        const openOffset = records[0]?.record?.offset ?? 0n;
        const leaseEndMs = sentMs + lengthOf(leaseEndsAfter);
        const delivery = { id, records, openOffset, leaseEndMs, canceled: new Set() };
        noteCanceled(canceledOffsets, [delivery]);
        return delivery;
    };
    return {
        /** The topic or partition. */
        topic,
        /**
         * Settles what was passed to `settle`, and gets more.
         *
         * @param waitMs how long to wait for a first record; the first call does not wait
         * @returns undefined when there is none
         * @throws what the call throws when it cannot go on; the signal's reason on abort
         */
        async receive(maxRecords, waitMs) {
            for (let wasStopped = false;; wasStopped = true) {
                try {
                    const delivery = await receiveOnce(maxRecords, waitMs);
                    if (wasStopped)
                        stops?.end(topic);
                    return delivery;
                }
                catch (thrown) {
                    const failure = stops && !signal.aborted ? options.failureOf(thrown) : undefined;
                    if (failure?.reason !== "GROUP_ASIDE_FULL")
                        throw thrown;
                    stops?.begin(topic, failure);
                }
                // The server has applied the settlements.
                state.wasAnswered = true;
                unanswered = undefined;
                waiting = [];
                await pause(clock, STOPPED_POLL_MS, signal);
            }
        },
        /** Says what became of records. The next call tells the server. */
        settle({ id }, offsets, outcome, reason = "", delayMs) {
            if (offsets.length === 0)
                return;
            const delay = delayMs === undefined ? undefined : { delay: toDuration(delayMs) };
            const last = waiting.at(-1);
            const isAlike = last?.deliveryId === id && last.outcome === outcome && last.reason === reason;
            // In an outage, the reason would otherwise be sent once for each record.
            if (isAlike && !delay && !last.delay)
                last.offsets.push(...offsets);
            else
                waiting.push({ deliveryId: id, offsets: [...offsets], outcome, reason, ...delay });
        },
        /** Drops the acknowledgments of a delivery that a transaction has made. The server would count them as lost. */
        forgetDone({ id }) {
            waiting = waiting.filter((one) => one.deliveryId !== id || one.outcome !== OUTCOME.done);
        },
        /** Tells the server at once what was passed to `settle`. If that fails, the next call does. */
        async flush() {
            if (waiting.length === 0)
                return;
            const sent = waiting;
            waiting = [];
            try {
                await sendSettlements(sent, answerMs);
            }
            catch {
                waiting = [...sent, ...waiting];
            }
        },
        /** Tells the server what was passed to `settle`, with the retries of `receive`. @throws as `receive` */
        async drain() {
            if (waiting.length === 0)
                return;
            settles += 1n;
            const request = { topic, group, member, sequence: settles, settlements: waiting };
            const [{ lostCount }] = await repeat(() => groups.settle(request, { timeoutMs: answerMs }));
            waiting = [];
            if (lostCount > 0)
                options.onTaken?.(lostCount);
        },
        /**
         * Settles what was passed to `settle`, and gives back what an interrupted call has got: others would wait for it
         * until the lease ends. For the end: it ignores the signal, and tries only once.
         */
        async close() {
            if (unanswered !== undefined && signal.aborted) {
                await giveBack(unanswered).catch((thrown) => {
                    // A topic that has grown from one partition still takes settlements under its own name.
                    if (options.failureOf(thrown).reason !== "PARTITION_REQUIRED")
                        throw thrown;
                });
            }
            if (waiting.length === 0)
                return;
            const { lostCount } = await sendSettlements(waiting, answerMs);
            waiting = [];
            // The server may have them from a call that has failed, and then says that they come late.
            if (lostCount > 0 && unanswered === undefined)
                options.onTaken?.(lostCount);
        },
        /**
         * Does `work` and renews the lease meanwhile. The signal is aborted when the lease has ended all the same: others
         * may have the records then, so the work should stop. If it continues, so do the renewals, until the server refuses one.
         * The work may abort the signal itself, which does not end the renewals.
         */
        async whileLeased(delivery, work) {
            const ended = new AbortController();
            let isOver = false;
            let cancel = () => { };
            const renewInTime = () => {
                if (isOver)
                    return;
                const leftMs = delivery.leaseEndMs - clock.monotonicMs();
                if (leftMs <= 0)
                    ended.abort();
                const delayMs = leftMs <= 0 ? LATE_RENEW_MS : Math.min(leftMs, Math.max(leftMs / 4, RENEW_MS_MIN));
                cancel = clock.schedule(delayMs, async () => {
                    if (await renew(delivery, leftMs <= 0))
                        renewInTime();
                    else
                        ended.abort();
                });
            };
            renewInTime();
            leased.add(delivery);
            try {
                return await work(ended.signal, (reason) => ended.abort(reason));
            }
            finally {
                leased.delete(delivery);
                isOver = true;
                cancel();
            }
        },
    };
}
export function toDuration(ms) {
    const seconds = Math.floor(ms / 1_000);
    return { seconds: BigInt(seconds), nanos: Math.round((ms - seconds * 1_000) * 1_000_000) };
}
/** In milliseconds. */
export function lengthOf(duration) {
    return duration === undefined ? 0 : Number(duration.seconds) * 1_000 + duration.nanos / 1_000_000;
}
