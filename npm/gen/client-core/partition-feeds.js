// Generated from src/client-core/partition-feeds.ts by "npm run generate -- code". Do not edit.
/**
 * Fetches the records of many partitions for `partitioned-reader.ts`, within one budget of memory and connections.
 *
 * A partition that is behind is read page by page, with a few calls at a time for all partitions together. One that has
 * caught up is followed by a stream. A follower first probes a partition with a stream too, because a page of a
 * partition without a leader would occupy one of the few calls for seconds. The states of a partition when following:
 *
 *                      it is behind                   it has caught up
 *          probing  ---------------->  paging  ------------------------>  streaming
 *             ^                          |  ^-- the memory is used up --------+
 *             +---- a call has failed ---+------------------------------------+
 */
import { Backoff } from "../base/backoff.js";
import { ByteWriter, readVarint } from "../base/bytes.js";
import { earlierIdOf } from "../base/cursor.js";
import { partitionName } from "../base/partitions.js";
import { pause } from "../base/pause.js";
import { ConsumedRecord } from "./consumed-record.js";
import { nextWindow, PAGE_BYTES_MIN } from "./link-window.js";
import { EVERYTHING, encodeRequest, ReadMessage, readOnce, } from "./reader.js";
import { isUnavailable } from "./servers.js";
/** Browsers have six connections to a server, and 1,024 partitions need two of them for their streams. */
const CALLS_MAX = 3;
/** One page of every partition has about this size. */
const PAGES_BYTES = 16 * 2 ** 20;
/** The memory of a record that waits, besides its bytes. */
const RECORD_OVERHEAD_BYTES = 128;
/** Nothing is fetched while this much waits. Below the smaller amount, a partition's next page is fetched in advance. */
const HELD_BYTES_MAX = 48 * 2 ** 20;
const PREFETCH_BYTES_MAX = 16 * 2 ** 20;
const RETRY_MS_MAX = 30_000;
/** Ends the feeds of a topic that has grown. The reader then begins new ones. */
export class TopicGrown extends Error {
    metadata;
    constructor({ message, metadata }) {
        super(message);
        this.metadata = metadata;
    }
}
/** The records of one partition that wait for the reader. */
export class Feed {
    partition;
    /** Where the next call starts. */
    position;
    /** The next record. Valid while there are pages, each of which has a record. */
    head = new ConsumedRecord();
    pages = [];
    /** The index of `head` in the first page. */
    at = 0;
    /** Each has its own, because Node.js warns of a signal with many listeners. */
    stop = new AbortController();
    /** Set while it waits for its turn to fetch a page. */
    grant;
    windowBytes = PAGE_BYTES_MIN;
    /** The high watermark of the first response, unless the read ends earlier. */
    firstEnd;
    /** See `ConsumeResponse.split_offset`. */
    splitOffset = 0;
    isBehind = true;
    isDone = false;
    /** True from a failure until the next response. */
    isLost = false;
    /** It begins at the end of its partition. */
    isTail;
    constructor({ partition, ...position }) {
        this.isTail = position.start.lastRecords === 0;
        this.partition = partition;
        this.position = position;
    }
}
export class PartitionFeeds {
    all;
    /** The feeds without records whose next ones are on their way. The reader may remove those that take too long. */
    awaited = new Set();
    /** The feeds without records that the reader must wait for, however long they take. See {@link FeedOptions.isByKey}. */
    needed = new Set();
    /** The feeds that have got records since the reader emptied this list. */
    filled = [];
    /** The feeds from which the reader has not taken all records that existed at their first response. */
    catchingUp = new Set();
    /** The feeds that have not reached their end. */
    openCount;
    /** What has ended the read. */
    failed;
    #options;
    #tracker;
    #onChange;
    #pageBytesMax;
    #pageRecordsMax;
    /** The feeds that wait for their turn, with no page and with one. */
    #empty = new Set();
    #low = new Set();
    /** The feeds whose position is not known to have reached their split. */
    #beforeSplit = new Set();
    #callCount = 0;
    #heldBytes = 0;
    /** Counts failed pages. After one, every partition is probed again, since others may have lost the same server. */
    #failureCount = 0;
    /** @param recordsMax no partition needs to deliver more */
    constructor(options, starts, tracker, onChange, recordsMax = Number.POSITIVE_INFINITY) {
        this.#options = options;
        this.#tracker = tracker;
        this.#onChange = onChange;
        this.#pageBytesMax = Math.ceil(PAGES_BYTES / starts.length);
        this.#pageRecordsMax = Math.min(recordsMax, Math.ceil(this.#pageBytesMax / RECORD_OVERHEAD_BYTES));
        this.all = starts.map((start) => new Feed(start));
        this.openCount = starts.length;
        for (const feed of this.all) {
            this.catchingUp.add(feed);
            this.#beforeSplit.add(feed);
            this.#update(feed);
            void this.#run(feed);
        }
    }
    /** True if only the needed feeds fetch more until the reader has taken records. */
    get isFull() {
        return this.#heldBytes >= HELD_BYTES_MAX;
    }
    /** Moves the cursor past the head of a feed. The head stays valid until {@link advance}. */
    pass(feed) {
        const { head, pages, at } = feed;
        const { records, resumeOffset, cleanOffset } = pages[0];
        const next = at + 1 === records.length ? resumeOffset : head.offset + 1;
        if (this.#isNewestFirst)
            this.#tracker.move(feed.partition, head.offset, cleanOffset);
        else
            this.#moveForward(feed, next, cleanOffset);
    }
    #moveForward(feed, offset, cleanOffset) {
        this.#tracker.move(feed.partition, offset, cleanOffset);
        if (this.#beforeSplit.size === 0)
            return;
        if (offset >= feed.splitOffset)
            this.#beforeSplit.delete(feed);
        if (this.#beforeSplit.size === 0)
            this.#tracker.setBeforeSplit(false);
        else if (feed.splitOffset > 0)
            this.#tracker.setBeforeSplit(true);
    }
    /** Makes the next record the head. @returns false if there is none */
    advance(feed) {
        const page = feed.pages[0];
        feed.at += 1;
        if (feed.at === page.records.length) {
            feed.pages.shift();
            feed.at = 0;
            this.#heldBytes -= page.byteCount;
            this.#update(feed);
            this.#dispatch();
            if (feed.pages.length === 0)
                return false;
        }
        decodeHead(feed);
        return true;
    }
    close() {
        for (const feed of this.all) {
            feed.stop.abort();
            feed.grant?.();
        }
    }
    get #isNewestFirst() {
        return this.#options.selection?.isNewestFirst === true;
    }
    /** Never rejects. */
    async #run(feed) {
        const { calls, clock, follows, random, triesMax = 0, onLost } = this.#options;
        const { signal } = feed.stop;
        const backoff = new Backoff(random);
        let [tries, lostMs] = [0, 0];
        while (!feed.isDone && !signal.aborted) {
            try {
                await this.#fetch(feed, backoff);
            }
            catch (thrown) {
                if (signal.aborted)
                    return;
                const failure = calls.failureOf(thrown);
                if (earlierIdOf(failure.metadata) !== undefined) {
                    this.failed ??= { error: new TopicGrown(failure) };
                    return this.#onChange();
                }
                if (!feed.isLost)
                    [tries, lostMs] = [0, clock.monotonicMs()];
                tries += 1;
                const isOften = tries > triesMax || clock.monotonicMs() - lostMs > RETRY_MS_MAX;
                if (!failure.isRetryable || (isOften && !follows)) {
                    this.failed ??= { error: calls.inPartition(thrown, feed.partition) };
                    return this.#onChange();
                }
                calls.onRetry?.(failure, tries, this.#options.topic);
                if (!feed.isLost)
                    onLost?.(failure, feed.partition);
                feed.isLost = true;
                this.#update(feed);
                this.#onChange();
                await pause(clock, backoff.nextDelayMs(), signal).catch(() => { });
            }
        }
    }
    /** Returns at the end of the partition, or to be called again. */
    async #fetch(feed, backoff) {
        const { follows } = this.#options;
        const failureCount = this.#failureCount;
        if (follows)
            await this.#probe(feed);
        while (!feed.isDone) {
            if (feed.isBehind) {
                await this.#turn(feed);
                try {
                    feed.stop.signal.throwIfAborted();
                    if (follows && failureCount !== this.#failureCount)
                        return;
                    if (this.#receive(feed, await this.#page(feed)))
                        backoff.reset();
                }
                finally {
                    this.#callCount -= 1;
                    this.#dispatch();
                }
                continue;
            }
            for await (const message of readOnce(this.#readOptions(feed), feed.position)) {
                backoff.reset();
                if (this.isFull && message.resumeOffset !== feed.position.start.offset)
                    break;
                this.#receive(feed, message, true);
            }
            feed.isBehind = true;
        }
    }
    /** Finds out whether the partition can be read, and whether it has anything to catch up with. */
    async #probe(feed) {
        const { position } = feed;
        const { offset, lastRecords } = position.start;
        const { selection = EVERYTHING } = this.#options;
        const options = {
            ...this.#readOptions(feed),
            selection: { ...selection, isNewestFirst: false },
        };
        feed.isBehind = true;
        try {
            for await (const end of readOnce(options, {
                ...position,
                start: { lastRecords: 0 },
                end: undefined,
            })) {
                // The reader has stopped waiting for this response, so the end may be later than the reader's start.
                if (lastRecords === 0 && !this.awaited.has(feed)) {
                    position.start = startAt(this.#tracker.cursor);
                    return;
                }
                const isAtEnd = lastRecords === 0 || offset === end.resumeOffset || end.resumeOffset === 0;
                if (isAtEnd && !this.#isNewestFirst && (offset ?? 0) <= end.resumeOffset)
                    this.#receive(feed, end, true);
                return;
            }
        }
        catch (thrown) {
            // The reader's start was the end of the partition at that time, and not whenever it can be reached again.
            if (lastRecords === 0)
                position.start = startAt(this.#tracker.cursor);
            const failure = this.#options.calls.failureOf(thrown);
            // Any other error of a shared stream counts as retryable. A page tells whether it is.
            if (!failure.isRetryable || isUnavailable(failure))
                throw thrown;
        }
    }
    async #page(feed) {
        const { calls, clock, follows } = this.#options;
        const options = { ...this.#readOptions(feed), calls: { watchesSilence: true } };
        // The fields of a ConsumeStreamRequest without an end offset and heartbeats are those of a ConsumeRequest.
        const head = encodeRequest(options, { ...feed.position, end: follows ? undefined : "end" });
        const request = new ByteWriter().raw(head).u8(/* CONSUME_REQUEST_MAX_BYTES_TAG */ 0x40);
        request.varint(Math.min(feed.windowBytes, this.#pageBytesMax));
        request.u8(/* CONSUME_REQUEST_MAX_RECORDS_TAG */ 0x38).varint(this.#pageRecordsMax);
        const startMs = clock.monotonicMs();
        try {
            const fields = await calls.consume(request.finish(), feed.stop.signal);
            const bytes = fields.reduce((sum, { data }) => sum + data.length, 0);
            const elapsedMs = clock.monotonicMs() - startMs;
            feed.windowBytes = nextWindow(feed.windowBytes, bytes, elapsedMs, PAGE_BYTES_MIN);
            return new ReadMessage(fields);
        }
        catch (thrown) {
            feed.windowBytes = PAGE_BYTES_MIN;
            if (isUnavailable(calls.failureOf(thrown)))
                this.#failureCount += 1;
            throw thrown;
        }
    }
    #readOptions({ partition, stop }) {
        const topic = partitionName(this.#options.topic, partition);
        return { ...this.#options, topic, signal: stop.signal };
    }
    /** @returns true if the message has records */
    #receive(feed, message, isStreamed = false) {
        const { partition, position, pages } = feed;
        const { start } = position;
        const { highWatermark } = message;
        const isNewestFirst = this.#isNewestFirst;
        if (!this.#options.follows || isNewestFirst)
            position.end ??= highWatermark;
        const records = message.fields.filter(({ no }) => no === /* CONSUME_RESPONSE_RECORDS_NUMBER */ 1);
        const { isPastEnd } = this.#options;
        const past = isPastEnd && !isNewestFirst && records.find((one) => isPastEnd(decoded(one)));
        if (past)
            position.end = Math.min(Number(position.end), offsetOf(past));
        const end = isNewestFirst
            ? Number.POSITIVE_INFINITY
            : Number(position.end ?? Number.POSITIVE_INFINITY);
        const resumeOffset = Math.min(message.resumeOffset, end);
        const cleanOffset = message.cleanOffset || position.cleanOffset;
        while (message.resumeOffset > end && offsetOf(records.at(-1)) >= end)
            records.pop();
        position.start = { offset: resumeOffset };
        position.cleanOffset = cleanOffset;
        feed.splitOffset ||= message.splitOffset;
        feed.firstEnd = Math.min(feed.firstEnd ?? highWatermark, end);
        feed.isDone = isNewestFirst ? resumeOffset === 0 : resumeOffset >= end;
        feed.isBehind = !feed.isDone && !isStreamed && (isNewestFirst || resumeOffset < highWatermark);
        if (feed.isDone)
            this.openCount -= 1;
        if (feed.isLost)
            this.#options.onResumed?.(partition);
        feed.isLost = false;
        const last = pages.at(-1);
        const first = records.length > 0 ? offsetOf(records[0]) : resumeOffset;
        if (isNewestFirst) {
            const top = start.timeUs === undefined ? highWatermark : first + Math.min(1, records.length);
            if (start.offset === undefined)
                this.#tracker.move(partition, top, cleanOffset);
        }
        else if (last === undefined)
            this.#moveForward(feed, first, cleanOffset);
        else
            last.resumeOffset = first;
        if (records.length > 0) {
            // The records are views of the whole response.
            const byteCount = message.fields.reduce((sum, { data }) => sum + data.length + RECORD_OVERHEAD_BYTES, 0);
            pages.push({ records, byteCount, resumeOffset, cleanOffset });
            this.#heldBytes += byteCount;
            if (last === undefined) {
                decodeHead(feed);
                this.filled.push(feed);
            }
        }
        this.#update(feed);
        this.#onChange();
        return records.length > 0;
    }
    /** Resolves when the feed may fetch a page, which counts as a call. */
    #turn(feed) {
        feed.stop.signal.throwIfAborted();
        return new Promise((resolve) => {
            feed.grant = () => {
                feed.grant = undefined;
                this.#empty.delete(feed);
                this.#low.delete(feed);
                this.#callCount += 1;
                resolve();
            };
            this.#enqueue(feed);
            this.#dispatch();
        });
    }
    /** Puts a feed into the sets that match its state. */
    #update(feed) {
        if (feed.pages.length === 0 && feed.isBehind && !feed.isLost)
            this.awaited.add(feed);
        else
            this.awaited.delete(feed);
        if (this.catchingUp.has(feed) && hasCaughtUp(feed))
            this.catchingUp.delete(feed);
        if (this.#isNeeded(feed))
            this.needed.add(feed);
        else
            this.needed.delete(feed);
        this.#enqueue(feed);
    }
    #isNeeded(feed) {
        const { follows, isAfterSplit, isByKey } = this.#options;
        if ((isByKey && !isAfterSplit) || feed.pages.length > 0 || feed.isDone)
            return false;
        return !follows || (this.catchingUp.has(feed) && !feed.isTail && !this.#isNewestFirst);
    }
    #enqueue(feed) {
        if (feed.grant === undefined)
            return;
        if (feed.pages.length === 1)
            this.#low.add(feed);
        if (feed.pages.length > 0)
            return;
        this.#low.delete(feed);
        this.#empty.add(feed);
    }
    #dispatch() {
        while (this.#callCount < CALLS_MAX) {
            const mayPrefetch = this.#empty.size === 0 && this.#heldBytes < PREFETCH_BYTES_MAX;
            const waiting = mayPrefetch ? this.#low : this.#empty;
            const [next] = this.isFull ? [...this.needed].filter(({ grant }) => grant) : waiting;
            if (next === undefined)
                return;
            next.grant?.();
        }
    }
}
/** The start of a partition for which a cursor has no position. */
export function startAt({ timeUs, includesOpen }) {
    return timeUs > 0 ? { timeUs, ...(includesOpen && { includesOpen }) } : {};
}
function hasCaughtUp({ firstEnd, pages: [page], position }) {
    const next = page === undefined ? position.start.offset : offsetOf(page.records[0]);
    return firstEnd !== undefined && next !== undefined && next >= firstEnd;
}
/** Shared by all calls, which are synchronous. */
const size = { value: 0, next: 0 };
const scratch = new ConsumedRecord();
function decode(record, { data }) {
    readVarint(data, 0, size);
    record.decode(data, size.next, data.length);
}
function decodeHead({ head, pages, at }) {
    decode(head, pages[0]?.records[at]);
}
/** The result is valid until the next call. */
function decoded(field) {
    decode(scratch, field);
    return scratch;
}
/** @returns -1 without a record */
function offsetOf(field) {
    return field === undefined ? -1 : decoded(field).offset;
}
