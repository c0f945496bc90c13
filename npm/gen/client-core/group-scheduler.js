// Generated from src/client-core/group-scheduler.ts by "npm run generate -- code". Do not edit.
/*
 * The loop of a worker (ADR 27). It has `concurrency` slots and a queue of the partitions that may have records:
 *
 * 1. One FindReadyPartitions at a time fills the queue. It is called when a slot has nothing to do, and otherwise at most
 *    every REFRESH_MS, so that a busy partition does not hide the others.
 * 2. A free slot begins a *turn* at the first partition of the queue: it receives and works until a Receive is empty, or
 *    until TURN_MS have passed and another partition waits.
 * 3. A full delivery puts its partition at the end of the queue. So one partition can occupy all slots, and several
 *    share them in rotation. After two in a row it begins two turns, so that a backlog fills n slots in log n round trips.
 * 4. A Receive without a response after STALL_MS gives up its slot, so that a partition without a leader holds up no
 *    other. If it gets records later, they take the next free slot, or are released if the rate limit is reached.
 *
 * A topic without partitions needs neither 1 nor 4. Instead, one Receive at a time waits for records, which saves a round
 * trip. Either way, an idle worker has one call in flight.
 *
 * A worker that waits for its rate limit or for a slot has no such call, and announces itself every ANNOUNCE_MS instead.
 */
import { partitionName } from "../base/partitions.js";
import { pause } from "../base/pause.js";
import { groupMember, newMemberName, OUTCOME, retrier, toDuration, } from "./group-member.js";
const WAIT_MS = 10_000;
const REFRESH_MS = 50;
const TURN_MS = 50;
const STALL_MS = 500;
/** A server counts a worker for 10 seconds after its last call. */
const ANNOUNCE_MS = 4_000;
/** A partition may lack the group for this long, while it is being created. Then the worker fails. */
const MISSING_MS_MAX = 30_000;
/** A leader that responds late is taken to be busy, until that has lasted this long. */
const BUSY_MS_MAX = 2_000;
/**
 * Works on all partitions until the signal is aborted, and then waits for the work in progress.
 * @throws the first error that is not retried, from a call or from `work`
 */
export function runPartitions(options) {
    return new Scheduler(options).run();
}
class Scheduler {
    #options;
    /** All partitions use the same member names, which begin with this. */
    #id;
    #ended = new AbortController();
    #signal;
    #repeat;
    #partitions = new Map();
    #queue = new Set();
    /** Turns that have records and wait for a slot. */
    #late = [];
    #done = Promise.withResolvers();
    /** The topic itself, as long as it has no partitions. */
    #whole;
    #failure;
    #freeSlots;
    /** The calls of Receive in flight that have a slot. */
    #receiving = 0;
    /** The turns that have not ended, and the poll. */
    #tasks = 0;
    #isPolling = false;
    /** The member whose Receive waits for records of the whole topic. */
    #waiter;
    /** With `endsWhenIdle`, the turn of the last delivery from the whole topic, and those that have begun alone since. */
    #idleTurns = 0;
    /** The members of the whole topic share their first response, and the report of a lost connection. */
    #contact;
    #lostCount = 0;
    #polledMs = Number.NEGATIVE_INFINITY;
    /** The number of calls of Receive in flight for the whole topic. */
    #receivingWhole = 0;
    #cancelAnnouncement = () => { };
    constructor(options) {
        this.#options = options;
        this.#id = newMemberName(options.owner);
        this.#freeSlots = options.concurrency;
        this.#contact = options.contact ?? { wasAnswered: false };
        this.#whole = newPartition(options.topic);
        this.#signal = AbortSignal.any([options.signal, this.#ended.signal]);
        this.#repeat = retrier({ ...options, signal: this.#signal, waitsForServer: true }).repeat;
    }
    async run() {
        this.#announceLater();
        this.#advance();
        await this.#done.promise;
        this.#cancelAnnouncement();
        if (this.#failure !== undefined)
            throw this.#failure.error;
    }
    #announceLater() {
        const { answerMs, clock, group, groups, topic } = this.#options;
        this.#cancelAnnouncement = clock.schedule(ANNOUNCE_MS, () => {
            if (this.#signal.aborted)
                return;
            this.#announceLater();
            if (this.#isPolling || this.#receivingWhole > 0)
                return;
            const request = { topic, group, member: this.#id, wait: toDuration(0) };
            // The calls that get records report any lasting error.
            groups
                .findReadyPartitions(request, { timeoutMs: answerMs, signal: this.#signal })
                .catch(() => { });
        });
    }
    /** Starts whatever can start now. It is called after every change. */
    #advance() {
        const { clock, endsWhenIdle, recordsMax } = this.#options;
        if (recordsMax() === 0)
            this.#ended.abort();
        if (this.#whole && endsWhenIdle && this.#tasks === 0) {
            // A server that stops, or is no longer the leader, also responds without records: a second call decides.
            if (++this.#idleTurns > 2)
                this.#ended.abort();
            else
                this.#queue.add(this.#whole);
        }
        while (this.#freeSlots > 0 && this.#late.length > 0) {
            this.#freeSlots -= 1;
            this.#late.shift()?.();
        }
        if (this.#signal.aborted) {
            if (this.#tasks === 0)
                this.#done.resolve();
            return;
        }
        if (this.#whole && !endsWhenIdle && !this.#waiter)
            this.#queue.add(this.#whole);
        for (const partition of this.#queue) {
            if (this.#freeSlots === 0)
                break;
            this.#freeSlots -= 1;
            this.#queue.delete(partition);
            void this.#track(this.#turn(partition));
        }
        if (this.#whole || this.#isPolling)
            return;
        // A poll that does not wait would be repeated without a pause while other turns run.
        const isIdle = endsWhenIdle ? this.#tasks === 0 : this.#freeSlots > 0 && this.#receiving === 0;
        if (isIdle || clock.monotonicMs() - this.#polledMs >= REFRESH_MS)
            void this.#track(this.#poll());
    }
    async #track(task) {
        this.#tasks += 1;
        await task.catch((error) => this.#fail(error));
        this.#tasks -= 1;
        this.#advance();
    }
    #fail(error) {
        if (this.#signal.aborted && error === this.#signal.reason)
            return;
        this.#failure ??= { error };
        this.#ended.abort();
    }
    async #poll() {
        const { answerMs, clock, endsWhenIdle, group, groups, topic } = this.#options;
        const isAlone = this.#tasks === 0;
        // The first response names the unavailable partitions at once.
        const waitMs = endsWhenIdle || this.#polledMs === Number.NEGATIVE_INFINITY ? 0 : WAIT_MS;
        const call = { timeoutMs: waitMs + answerMs, signal: this.#signal };
        this.#isPolling = true;
        const [answer] = await this.#repeat((_, isOutage) => groups.findReadyPartitions({ topic, group, member: this.#id, wait: toDuration(isOutage ? 0 : waitMs) }, call));
        const ready = answer.readyPartitions.map((index) => this.#partition(index));
        // A Receive in flight finds the same records.
        for (const partition of ready)
            if (partition.receiving === 0)
                this.#queue.add(partition);
        const isOver = endsWhenIdle === true && isAlone && ready.length === 0;
        this.#noteUnavailable(answer.unavailablePartitions, isOver);
        if (isOver && this.#queue.size === 0)
            this.#ended.abort();
        // The server would name the same partitions again at once.
        if (ready.length > 0 && ready.every(({ stalled }) => stalled > 0))
            await pause(clock, REFRESH_MS, this.#signal);
        this.#polledMs = clock.monotonicMs();
        this.#isPolling = false;
    }
    /**
     * A partition that must not be ignored any longer gets a turn, so that its own error ends the work.
     * @param isOver the work ends unless these partitions have records
     */
    #noteUnavailable(unavailable, isOver) {
        const nowMs = this.#options.clock.monotonicMs();
        const indexes = new Set(unavailable.map(({ partition }) => partition));
        for (const [index, partition] of this.#partitions) {
            if (indexes.has(index))
                continue;
            partition.unavailableMs = undefined;
            partition.isDown = false;
        }
        const news = [];
        for (const one of unavailable) {
            const partition = this.#partition(one.partition);
            partition.unavailableMs ??= nowMs;
            const elapsedMs = nowMs - partition.unavailableMs;
            if (one.reason === "DEADLINE_EXCEEDED" && elapsedMs < BUSY_MS_MAX && !isOver)
                continue;
            if (!partition.isDown)
                news.push(one);
            partition.isDown = true;
            const isMissing = one.reason === "GROUP_NOT_FOUND" && elapsedMs >= MISSING_MS_MAX;
            if (isMissing || (isOver && !partition.wasTried))
                this.#queue.add(partition);
            else
                this.#queue.delete(partition);
        }
        if (news.length > 0)
            this.#options.onUnavailable?.(news);
    }
    /** It is called with a slot. */
    async #turn(partition) {
        const { clock, endsWhenIdle, limit, recordsMax, topic, work } = this.#options;
        const member = partition.idle.pop() ?? this.#newMember(partition);
        const endMs = clock.monotonicMs() + TURN_MS;
        const slot = { isHeld: true };
        try {
            try {
                do {
                    if (partition === this.#whole && !endsWhenIdle)
                        this.#waiter ??= member;
                    const wanted = limit
                        ? await limit.reserve(member, recordsMax(), this.#signal)
                        : recordsMax();
                    const delivery = await (partition.name === topic
                        ? this.#receiveWhole(member, wanted)
                        : this.#receive(partition, member, wanted, slot));
                    partition.fullCount = delivery?.records.length === wanted ? partition.fullCount + 1 : 0;
                    if (delivery === undefined) {
                        if (member === this.#waiter)
                            continue;
                        this.#queue.delete(partition);
                        break;
                    }
                    // The topic may have grown since the call began.
                    if (partition.name === topic && !this.#whole)
                        partition.fullCount = 0;
                    if (partition.fullCount > 1 && slot.isHeld) {
                        this.#queue.add(partition);
                        this.#advance();
                    }
                    if (partition.fullCount > 0)
                        this.#queue.add(partition);
                    // The turns that wait for the rate limit keep their slots for up to its period.
                    if (!slot.isHeld && limit?.isReached) {
                        release(member, delivery);
                        break;
                    }
                    const isLeased = slot.isHeld || (await this.#regainSlot(member, delivery, slot));
                    this.#advance();
                    if (this.#signal.aborted)
                        release(member, delivery);
                    else if (isLeased)
                        await work(member, delivery);
                    if (recordsMax() === 0 || (limit && this.#late.length > 0))
                        break;
                } while (!this.#signal.aborted &&
                    (clock.monotonicMs() < endMs || !this.#isWanted(partition)));
            }
            finally {
                limit?.cancel(member);
                if (slot.isHeld)
                    this.#freeSlots += 1;
            }
            this.#advance();
            await member.drain();
            partition.idle.push(member);
        }
        catch (error) {
            this.#fail(error);
            // Turns that wait for a slot must end too.
            this.#advance();
            // If this fails nothing is lost: the lease ends, and the records are delivered again.
            if (partition.isDown)
                return;
            await member.close().catch((thrown) => {
                if (partition === this.#whole && !this.#options.signal.aborted)
                    this.#fail(thrown);
            });
        }
    }
    /** Whether another partition waits for the slot of a turn. */
    #isWanted(partition) {
        return this.#late.length > 0 || this.#queue.size > (this.#queue.has(partition) ? 1 : 0);
    }
    async #receiveWhole(member, wanted) {
        this.#receivingWhole += 1;
        try {
            const delivery = await member.receive(wanted, member === this.#waiter ? WAIT_MS : 0);
            // This turn will end with the first empty response.
            if (delivery)
                this.#idleTurns = 1;
            if (delivery && member === this.#waiter)
                this.#waiter = undefined;
            return delivery;
        }
        catch (thrown) {
            if (this.#options.failureOf(thrown).reason !== "PARTITION_REQUIRED")
                throw thrown;
            // Partition 0 knows the names and sequence numbers of the members so far.
            if (this.#whole)
                this.#id = newMemberName(this.#options.owner);
            this.#whole = undefined;
            this.#waiter = undefined;
            return undefined;
        }
        finally {
            this.#receivingWhole -= 1;
        }
    }
    async #receive(partition, member, wanted, slot) {
        partition.receiving += 1;
        this.#receiving += 1;
        const cancel = this.#options.clock.schedule(STALL_MS, () => {
            slot.isHeld = false;
            partition.stalled += 1;
            this.#receiving -= 1;
            this.#freeSlots += 1;
            this.#queue.delete(partition);
            this.#advance();
        });
        try {
            const delivery = await member.receive(wanted, 0);
            partition.wasTried = delivery === undefined && partition.isDown;
            return delivery;
        }
        finally {
            cancel();
            partition.receiving -= 1;
            if (slot.isHeld)
                this.#receiving -= 1;
            else
                partition.stalled -= 1;
        }
    }
    /** @returns false if the lease has ended meanwhile */
    #regainSlot(member, delivery, slot) {
        return member.whileLeased(delivery, async (leaseEnded) => {
            await new Promise((resolve) => {
                this.#late.push(resolve);
                this.#advance();
            });
            slot.isHeld = true;
            return !leaseEnded.aborted;
        });
    }
    #partition(index) {
        const partition = this.#partitions.get(index) ?? newPartition(partitionName(this.#options.topic, index));
        this.#partitions.set(index, partition);
        return partition;
    }
    #newMember(partition) {
        partition.memberCount += 1;
        const own = {
            signal: this.#signal,
            topic: partition.name,
            leased: partition.leased,
            member: `${this.#id}-${partition.memberCount}`,
        };
        const { onLost, onResumed, ...options } = this.#options;
        if (partition === this.#whole) {
            return groupMember({
                ...options,
                ...own,
                contact: this.#contact,
                onLost: (failure) => ++this.#lostCount === 1 && onLost?.(failure),
                onResumed: () => --this.#lostCount === 0 && onResumed?.(),
            });
        }
        // Only the poll reports a lost connection, and a partition reports nothing but that it is unavailable.
        // The last try at a partition that is down has already waited for a leader when it fails.
        const waitsForServer = !(options.endsWhenIdle && partition.isDown);
        return groupMember({ ...options, ...own, waitsForServer });
    }
}
function newPartition(name) {
    return {
        name,
        idle: [],
        leased: new Set(),
        memberCount: 0,
        receiving: 0,
        stalled: 0,
        unavailableMs: undefined,
        isDown: false,
        wasTried: false,
        fullCount: 0,
    };
}
function release(member, delivery) {
    const offsets = delivery.records.map(({ record }) => record?.offset ?? 0n);
    member.settle(delivery, offsets, OUTCOME.released);
}
