// Generated from src/client-core/partitioned-reader.ts by "npm run generate -- code". Do not edit.
/**
 * Reads a partitioned topic as one, by append time and in order within each partition. It waits for a page that is on its
 * way. For a partition that fails or is slow, it waits only if the order of a key depends on that: see `FeedOptions.isByKey`.
 */
import { onAbort } from "../base/abortable.js";
import { partitionOfKey } from "../base/partitions.js";
import { afterGrowth, CursorTracker } from "./cursor.js";
import { PartitionFeeds, startAt, TopicGrown, } from "./partition-feeds.js";
import { layoutOf } from "./partition-layout.js";
import { EVERYTHING } from "./reader.js";
export { layoutOf } from "./partition-layout.js";
const CAUGHT_UP = { isCaughtUp: true, forEachRecord() { } };
/** If no awaited page arrives for this time, the records of the other partitions are delivered without them. */
const PATIENCE_MS = 1_000;
const MESSAGE_RECORDS_MAX = 1_000;
/** The end of a partition lies before its open transactions, so one that is reached late must start before them too. */
const WITH_OPEN = { includesOpen: true };
export class PartitionedReader {
    #options;
    #tracker;
    constructor(options) {
        this.#options = options;
        const { start, clock } = options;
        if ("positions" in start)
            this.#tracker = new CursorTracker(start);
        else {
            const timeUs = start.lastRecords === 0 ? clock.wallUs() : start.timeUs;
            const isTail = start.lastRecords === 0;
            this.#tracker = new CursorTracker({ ...this.#unread(timeUs), ...(isTail && WITH_OPEN) });
        }
    }
    /**
     * Takes constant time. Within `visit`, the cursor lies after the record that is being visited.
     * @returns a function that makes the text of the present cursor
     */
    mark() {
        return this.#tracker.mark();
    }
    /**
     * Reads, once. A partition that cannot be read ends a finite read, while a follower retries it and reads the others.
     * Partitions that are added meanwhile are read too.
     * @throws what `calls.inPartition` returns, or the signal's reason
     */
    async *messages() {
        const { start } = this.#options;
        let { lastRecords } = "positions" in start ? {} : start;
        for (;;) {
            try {
                const starts = lastRecords
                    ? await this.#findLast(lastRecords)
                    : this.#starts(lastRecords === undefined ? undefined : { lastRecords });
                lastRecords = undefined;
                // An empty topic leaves no partition to read.
                if (starts.length > 0)
                    yield* merge(this.#options, starts, this.#tracker);
                else if (this.#options.reportsProgress)
                    yield CAUGHT_UP;
                return;
            }
            catch (thrown) {
                const metadata = thrown instanceof TopicGrown ? thrown.metadata : undefined;
                // The cursor lies before the records that the feeds had buffered, so they are fetched again.
                const cursor = afterGrowth(this.#tracker.cursor, metadata);
                if (!cursor || !metadata)
                    throw thrown;
                this.#tracker = new CursorTracker(cursor);
                const layout = layoutOf(metadata);
                this.#options = { ...this.#options, ...layout, isAfterSplit: layout.isByKey };
            }
        }
    }
    /** Reads newest first to find where the last `count` records begin in each partition. */
    async #findLast(count) {
        const { selection = EVERYTHING, follows } = this.#options;
        const options = { ...this.#options, selection: { ...selection, isNewestFirst: true } };
        const backwards = this.#starts({});
        const tracker = new CursorTracker(this.#unread());
        let [left, timeUs] = [count, 0];
        let feeds = [];
        for await (const message of merge(options, backwards, tracker, count, (all) => {
            feeds = all;
        })) {
            message.forEachRecord(({ appendTimeUs }) => {
                left -= 1;
                if (left === 0)
                    timeUs = appendTimeUs;
                return left > 0;
            });
            if (left === 0)
                break;
        }
        this.#tracker = new CursorTracker({ ...tracker.cursor, timeUs, ...WITH_OPEN });
        const starts = this.#starts(left > 0 ? { lastRecords: count } : undefined);
        if (follows)
            return starts;
        const bounded = starts.map((one, at) => ({ ...one, end: feeds[at]?.position.end }));
        return bounded.filter(({ start, end }) => end === undefined || start.offset !== end);
    }
    /** @param unread the start of partitions without a position. Default: the time of the cursor */
    #starts(unread) {
        const { topicId, partitions = partitionsOfKey(this.#options) } = this.#options;
        const { cursor } = this.#tracker;
        const { positions } = cursor;
        return (partitions ?? [...positions.keys()]).map((partition) => {
            const { offset, cleanOffset = 0 } = positions[partition] ?? {};
            const start = offset === undefined ? (unread ?? startAt(cursor)) : { offset };
            return { partition, start, end: undefined, topicId, cleanOffset };
        });
    }
    #unread(timeUs = 0) {
        const { topicId, partitionCount } = this.#options;
        return { topicId, timeUs, positions: Array.from({ length: partitionCount }, () => undefined) };
    }
}
/** Undefined unless the read selects one key, and only one partition can have it. */
function partitionsOfKey({ isByKey, partitionCount, selection }) {
    if (!isByKey || !selection?.key.length || selection.isPrefix)
        return undefined;
    const partition = partitionOfKey(selection.key, partitionCount);
    return partition === undefined ? undefined : [partition];
}
/**
 * @param count is given to find the newest records. That needs every partition, except those that a follower has lost
 */
async function* merge(options, starts, tracker, count, onStart) {
    const { clock, follows, selection, signal } = options;
    signal.throwIfAborted();
    let changed = Promise.withResolvers();
    const wake = () => changed.resolve();
    const feeds = new PartitionFeeds(options, starts, tracker, wake, count);
    const { awaited, filled, needed } = feeds;
    onStart?.(feeds.all);
    const ready = new ByTime(selection?.isNewestFirst === true);
    const isLost = () => count !== undefined && !follows && feeds.all.some((feed) => feed.isLost);
    const mayDeliver = () => needed.size === 0 && (awaited.size === 0 || feeds.isFull);
    let reportedMoves = tracker.moveCount;
    const message = {
        forEachRecord(visit) {
            for (const feed of filled.splice(0))
                ready.add(feed);
            for (let left = MESSAGE_RECORDS_MAX; left > 0 && mayDeliver(); left -= 1) {
                const feed = ready.take();
                if (feed === undefined)
                    return;
                feeds.pass(feed);
                reportedMoves = tracker.moveCount;
                const wantsMore = visit(feed.head, feed.partition);
                if (feeds.advance(feed))
                    ready.add(feed);
                if (!wantsMore)
                    return;
            }
        },
    };
    const stopListening = onAbort(signal, () => {
        // The reader may never ask for another message, and then the `finally` below does not run.
        feeds.close();
        wake();
    });
    let cancel = () => { };
    /** The number of awaited feeds when the timer was set. */
    let timedCount = 0;
    const reportsProgress = options.reportsProgress && count === undefined;
    let owesReport = reportsProgress;
    try {
        for (;;) {
            changed = Promise.withResolvers();
            signal.throwIfAborted();
            const hasRecords = ready.size + filled.length > 0;
            if (feeds.failed !== undefined)
                throw feeds.failed.error;
            if (owesReport && feeds.catchingUp.size === 0) {
                owesReport = false;
                yield CAUGHT_UP;
                continue;
            }
            if (awaited.size !== timedCount) {
                cancel();
                timedCount = awaited.size;
                if (timedCount > 0 && count === undefined) {
                    cancel = clock.schedule(PATIENCE_MS, () => {
                        awaited.clear();
                        wake();
                    });
                }
            }
            const hasMoved = reportsProgress && tracker.moveCount !== reportedMoves;
            if ((hasRecords || hasMoved) && mayDeliver() && !isLost()) {
                cancel();
                timedCount = 0;
                reportedMoves = tracker.moveCount;
                yield message;
                continue;
            }
            const isExhausted = count !== undefined && follows ? awaited.size === 0 : feeds.openCount === 0;
            if (isExhausted && !hasRecords)
                return;
            await changed.promise;
        }
    }
    finally {
        cancel();
        stopListening();
        feeds.close();
    }
}
/** The feeds that have records, ordered by the append time of their heads. */
class ByTime {
    /** The next one is last. */
    #feeds = [];
    #sign;
    constructor(isNewestFirst) {
        this.#sign = isNewestFirst ? -1 : 1;
    }
    get size() {
        return this.#feeds.length;
    }
    take() {
        return this.#feeds.pop();
    }
    add(feed) {
        const feeds = this.#feeds;
        let [low, high] = [0, feeds.length];
        // The records of a batch have one time, so a feed usually stays the next one.
        if (high === 0 || this.#precedes(feed, feeds[high - 1]))
            low = high;
        while (low < high) {
            const middle = (low + high) >>> 1;
            if (this.#precedes(feed, feeds[middle]))
                low = middle + 1;
            else
                high = middle;
        }
        if (low === feeds.length)
            feeds.push(feed);
        else
            feeds.splice(low, 0, feed);
    }
    #precedes(one, other) {
        const order = one.head.appendTimeUs - other.head.appendTimeUs || one.partition - other.partition;
        return order * this.#sign < 0;
    }
}
