// Generated from src/client-core/append/partition-chooser.ts by "npm run generate -- code". Do not edit.
import { BATCH_BYTES_MAX, BATCH_RECORDS_MAX, } from "./record-router.js";
/** A turn takes this part of the recent records, which count half after each half-life. */
const TURN_PART = 1 / 64;
const HALF_LIFE_MS = 1_000;
/** In a topic with more partitions, a turn lasts for a whole batch, because each partition in use costs a producer. */
const SPREAD_PARTITIONS_MAX = 32;
/**
 * Decides how many records without a key one partition takes before the next one has its turn. A queue's limits are
 * divided among its partitions (ADR 27), so every bulk must be spread evenly. Its turns therefore begin with single records, and
 * grow with the rate of appends, so that a fast producer still sends large batches. In other topics, a turn lasts for a batch.
 */
export class TurnLength {
    #recentCount = 0;
    #atMs = 0;
    #leftCount = 0;
    get isOver() {
        return this.#leftCount <= 0;
    }
    begin(layout, nowMs) {
        this.#recentCount /= 2 ** (Math.max(0, nowMs - this.#atMs) / HALF_LIFE_MS);
        this.#atMs = nowMs;
        const isLimited = layout.mayHaveGroups || layout.hasLimitedGroup;
        const isSpread = isLimited && layout.partitionCount <= SPREAD_PARTITIONS_MAX;
        this.#leftCount = isSpread ? this.#recentCount * TURN_PART : Number.POSITIVE_INFINITY;
    }
    countRecord() {
        this.#recentCount += 1;
        this.#leftCount -= 1;
    }
    end() {
        this.#leftCount = 0;
    }
}
/** Chooses the queues of a router's records, and moves records away from failing partitions. It does no I/O. */
export class PartitionChooser {
    #router;
    /** The partition that took the last records without a key. */
    #turn;
    #length = new TurnLength();
    /** @param random makes clients begin with different partitions */
    constructor(router, random) {
        this.#router = router;
        this.#turn = random % 2 ** 30;
    }
    /**
     * Routes the records of {@link RecordRouter.takeUnrouted} by the current layout.
     * @returns the queues that are `ready` to send, and those that were `avoided` as unhealthy. The `refused` records come
     *   with the layout's error, or with their failing queue if the other queues need the rest of the buffer
     */
    route(layout, addedCount, nowMs) {
        const [ready, avoided] = [new Set(), new Set()];
        const refused = new Map();
        const stateOf = (partition) => {
            const queue = this.#router.queues.get(partition);
            if (queue?.isHealthy(nowMs) !== false)
                return queue?.isIdle === false ? "busy" : "idle";
            avoided.add(queue);
            return "failing";
        };
        // A turn lasts for one batch at most.
        let [recordsLeft, bytesLeft] = [0, 0];
        const inTurn = ({ bytes }) => {
            if (recordsLeft === 0 || bytesLeft < bytes.length || this.#length.isOver) {
                this.#length.begin(layout, nowMs);
                this.#turn = nextTurn(this.#turn, layout.partitionCount, stateOf);
                [recordsLeft, bytesLeft] = [BATCH_RECORDS_MAX, BATCH_BYTES_MAX];
            }
            this.#length.countRecord();
            recordsLeft -= 1;
            bytesLeft -= bytes.length;
            return this.#turn;
        };
        for (const one of this.#router.takeUnrouted(addedCount)) {
            if (one.isDropped)
                continue;
            const to = layout.refusalOf(one) ??
                this.#router.queueOf(layout, layout.partitionOf(one) ?? inTurn(one));
            if (to instanceof Error || !this.#router.enqueue(to, one))
                refused.set(one, to);
            else if (to.waiting.length === 1)
                ready.add(to);
        }
        return { ready, avoided, refused };
    }
    /** True if other partitions can take records of the batch in flight, and no attempt can have appended it. */
    canMove(queue, nowMs) {
        const { sender, inFlight, isMovable } = queue;
        return sender.producer.canRenumber && inFlight.some(isMovable) && this.#hasOther(queue, nowMs);
    }
    /**
     * Records that a call has found a partition unavailable, and takes back the waiting records that can go elsewhere.
     * @param failure given if the call was for the batch in flight, and another partition may do better
     * @returns true if the sender must give up that batch
     */
    unavailable(queue, nowMs, failure) {
        queue.failedMs = nowMs;
        if (this.#hasOther(queue, nowMs))
            this.#router.moveWaiting(queue);
        queue.isReleased =
            failure !== undefined && this.canMove(queue, nowMs) && queue.sender.producer.release(failure);
        return queue.isReleased;
    }
    #hasOther(queue, nowMs) {
        if (this.#router.queues.size < queue.layout.partitionCount)
            return true;
        return [...this.#router.queues.values()].some((other) => other !== queue && other.isHealthy(nowMs));
    }
}
/** Chooses the next of `count` partitions for records without a key. It prefers an idle one, and then any that works. */
export function nextTurn(turn, count, stateOf) {
    let busy;
    for (let step = 1; step <= count; step += 1) {
        const index = (turn + step) % count;
        const state = stateOf(index);
        if (state === "idle")
            return index;
        if (state === "busy")
            busy ??= index;
    }
    return busy ?? (turn + 1) % count;
}
