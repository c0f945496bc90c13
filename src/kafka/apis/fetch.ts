import { onAbort } from "../../base/abortable.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { Wakeup } from "../../base/wakeup.ts";
import { FETCH_PARTITION, type Fetched } from "../../service/kafka/fetch.ts";
import { CONSUME_WAIT_MS_MAX } from "../../service/limits.ts";
import type { WaitingReader } from "../../topics/topics.ts";
import { resolvePartition, type TopicReference } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { READ_CODES } from "../errors.ts";
import { FETCH, type FetchRequest, type FetchResponse } from "../gen/messages.ts";
import { encodeFetched, encodeGap, measureBatch } from "../records/encode-batch.ts";
import { type Consumer, codecsOfLibrary, sizeOfStored } from "../records/stored-batches.ts";
import type { Init } from "../wire/schema.ts";

type WantedPartition = FetchRequest["topics"][0]["partitions"][0];

/** A Fetch that has records and waits for more checks this often whether other calls need its memory. */
const HOLD_CHECK_MS = 100;

/** Partitions of one request whose offsets are checked at the same time. */
const CHECKS_MAX = 64;

/** One response takes at most this part of the budget, so that a few consumers that stop reading cannot fill it. */
const RESPONSE_BYTES_PART = 1 / 8;

/** A Fetch for whose wait there is no memory is answered after this time at most, so that its client polls slowly. */
const POLL_MS = 500;

export function fetchApis(): Api[] {
  return [api(FETCH, async (request, call) => await new Fetch(request, call).serve())];
}

/** One partition of a request, and what has been read from it. Thousands of them wait at once, so it is kept small. */
class Source implements WaitingReader {
  readonly topic: TopicReference;
  readonly index: number;
  /** The next offset to read. */
  offset: number;
  /** What the partition's own limit still allows. */
  bytesLeft: number;
  batches: Uint8Array[] | undefined;
  /** These six are from the last read. The partition is undefined until one has succeeded. */
  partition: Fetched["partition"] | undefined;
  firstOffset = -1;
  endOffset = -1;
  stableOffset = -1;
  highWatermark = -1;
  recordBytesMax = 0;
  errorCode: number = KAFKA_CODES.NONE;
  /** Records have been appended since the last read. */
  isWoken = false;
  stopWaiting: (() => void) | undefined;
  readonly #wakeup: Wakeup;

  constructor(topic: TopicReference, wanted: WantedPartition, wakeup: Wakeup) {
    this.topic = topic;
    this.index = wanted.partition;
    this.offset = wanted.fetchOffset;
    this.bytesLeft = Math.max(0, wanted.partitionMaxBytes);
    this.#wakeup = wakeup;
  }

  get hasRecords(): boolean {
    if (this.errorCode !== KAFKA_CODES.NONE || this.partition === undefined) return false;
    return this.isWoken || this.offset < this.endOffset;
  }

  wake(): void {
    this.isWoken = true;
    this.#wakeup.wake();
  }

  /** The next read reports the error. */
  fail(): void {
    this.wake();
  }
}

/**
 * Serves one Fetch. It reads the partitions that have records, and waits for more until it has `minBytes`, an error, or
 * no time left. Every read is authorized again. There are no fetch sessions: the session ID 0 tells that to clients.
 */
class Fetch {
  readonly #request: FetchRequest;
  readonly #call: KafkaCall;
  readonly #consumer: Consumer;
  readonly #bytesMax: number;
  readonly #wakeup = new Wakeup();
  #byteCount = 0;
  /** The response is sent without waiting for more records. */
  #isDue = false;
  /** The response has no room for more records, so no other partition is read. */
  #isFull = false;

  constructor(request: FetchRequest, call: KafkaCall) {
    this.#request = request;
    this.#call = call;
    // Older versions of franz-go send ApiVersions on another connection. Their default client ID is their name.
    const codecs = call.session.codecs ?? codecsOfLibrary(call.clientId);
    this.#consumer = { codecs, version: call.version };
    call.responseBuffers = call.borrowBuffers();
    const shareBytes = Math.floor(RESPONSE_BYTES_PART * call.server.limits.answerBytesMax);
    this.#bytesMax = call.responseBytesMax(Math.min(request.maxBytes, shareBytes));
  }

  async serve(): Promise<Init<FetchResponse>> {
    const { sessionEpoch, sessionId, topics } = this.#request;
    // Such a request lists only the partitions that have changed.
    if (sessionId !== 0 && sessionEpoch > 0)
      return { errorCode: KAFKA_CODES.FETCH_SESSION_ID_NOT_FOUND };
    const byTopic = this.#distinctSources();
    const { fetchOrder } = this.#call.session;
    const sources = fetchOrder.sorted(byTopic.flat());
    await this.#gather(sources);
    const first = sources.find(({ batches }) => batches !== undefined);
    if (first !== undefined) fetchOrder.endTurn(first, sources.length);
    const responses = topics.map(({ topic, topicId }, at) => ({
      topic,
      topicId,
      partitions: byTopic[at]?.map(partitionFields),
    }));
    return { responses };
  }

  /** The partitions of each topic of the request. As in Kafka, one that is repeated is answered once. */
  #distinctSources(): Source[][] {
    const seen = new Map<string, Set<number>>();
    return this.#request.topics.map(({ partitions, topic: name, topicId }) => {
      const topic = { name, topicId };
      const indexes = seen.get(name || topicId) ?? new Set();
      seen.set(name || topicId, indexes);
      return partitions
        .filter(({ partition }) => !indexes.has(partition) && indexes.add(partition))
        .map((wanted) => new Source(topic, wanted, this.#wakeup));
    });
  }

  async #gather(sources: readonly Source[]): Promise<void> {
    const { maxWaitMs, minBytes } = this.#request;
    const call = this.#call;
    const waitMs = Math.min(Math.max(maxWaitMs, 0), CONSUME_WAIT_MS_MAX);
    // Only a confirmation of leadership or the budget for responses can take longer than the wait.
    call.limitTime(waitMs + CONSUME_WAIT_MS_MAX / 2);
    const dueMs = call.server.clock.monotonicMs() + waitMs;
    await forEachOf(sources, CHECKS_MAX, async (source) => void (await this.#read(source, 0)));
    await this.#readAvailable(sources);
    const isComplete = () => this.#isDue || this.#isFull || this.#byteCount >= minBytes;
    if (isComplete() || waitMs === 0) return;
    const refusal = call.items.beginWaiting();
    if (refusal !== undefined) {
      call.session.logDelay(refusal);
      if (this.#byteCount === 0) call.responseDelayMs = Math.min(waitMs, POLL_MS);
      return;
    }
    const end = () => {
      this.#isDue = true;
      this.#wakeup.wake();
    };
    const { clock, draining } = call.server;
    const cancels = [
      clock.schedule(Math.max(0, dueMs - clock.monotonicMs()), end),
      call.whenAborted(end),
      onAbort(draining, end),
    ];
    while (!isComplete()) {
      for (const source of sources)
        source.stopWaiting ??= source.partition?.whenAppended(source.offset, source);
      const cancel =
        this.#byteCount > 0 ? clock.schedule(HOLD_CHECK_MS, this.#wakeup.wake) : undefined;
      await this.#wakeup.wait();
      cancel?.();
      if (!this.#isDue) await this.#readAvailable(sources);
    }
    for (const cancel of cancels) cancel();
    for (const source of sources) source.stopWaiting?.();
  }

  async #readAvailable(sources: readonly Source[]): Promise<void> {
    const available = sources.filter(({ hasRecords }) => hasRecords);
    if (available.length === 0 && this.#byteCount === 0) return;
    const { share } = this.#call;
    const wanted = available.reduce((sum, { bytesLeft }) => sum + bytesLeft, this.#byteCount);
    const reserved = Math.max(1, Math.min(wanted, this.#bytesMax));
    if (share?.tryTake(reserved) === false) {
      // Sending the records that have been read is what makes room.
      if (this.#byteCount > 0) this.#isFull = true;
      else await share.take(reserved);
    }
    for (let next = 0; next < available.length && !this.#isFull; ) {
      const sources = this.#fitting(available, next, reserved);
      next += sources.length;
      await this.#readTogether(sources);
    }
    share?.hold(this.#byteCount);
  }

  /** The sources from `first` on that can be read at the same time within `reservedBytes`; at least one. */
  #fitting(sources: readonly Source[], first: number, reservedBytes: number): Source[] {
    // A quota of records is checked between two partitions.
    const hasQuota = Number.isFinite(
      this.#call.meter?.portionOf("records", Number.POSITIVE_INFINITY),
    );
    let freeBytes = hasQuota ? 0 : reservedBytes - this.#byteCount;
    let end = first;
    for (; end < sources.length; end += 1) {
      // A read returns one record whatever its limit.
      const { bytesLeft, recordBytesMax } = elementAt(sources, end);
      freeBytes -= Math.max(bytesLeft, recordBytesMax);
      if (freeBytes < 0) break;
    }
    return sources.slice(first, Math.max(end, first + 1));
  }

  /** Each partition is encoded in its turn, while the later ones are still being read. */
  async #readTogether(sources: readonly Source[]): Promise<void> {
    const reads = sources.map((source) => {
      const bytesLeft = Math.min(source.bytesLeft, this.#bytesMax - this.#byteCount);
      // The first record of a response is returned whatever its size (KIP-74).
      const hasRoom = bytesLeft > 0 || this.#byteCount === 0;
      const bytesMax = Math.max(1, bytesLeft);
      return { source, bytesMax, reading: hasRoom ? this.#read(source, bytesMax) : undefined };
    });
    for (const { bytesMax, reading, source } of reads) {
      const fetched = await reading;
      try {
        if (fetched === undefined) this.#isDue = true;
        else this.#add(source, fetched, bytesMax);
      } catch (thrown) {
        this.#fail(source, thrown);
      }
    }
  }

  /**
   * @param bytesMax 0 only checks the offset, and learns the partition's end
   * @returns undefined after a failure. It never rejects
   */
  async #read(source: Source, bytesMax: number): Promise<Fetched | undefined> {
    const call = this.#call;
    // A batch that only lacks room in this response is left whole for the next one.
    const maySplit =
      this.#byteCount === 0 || (source.batches === undefined && bytesMax === source.bytesLeft);
    await call.pace();
    source.stopWaiting?.();
    source.stopWaiting = undefined;
    source.isWoken = false;
    try {
      const { topic, topicId } = resolvePartition(call, source.topic, source.index);
      const fetched = await call.run(FETCH_PARTITION, {
        topic,
        topicId,
        offset: source.offset,
        bytesMax,
        maySplit,
        isolationLevel: this.#request.isolationLevel,
        decompresses: this.#consumer.codecs.size === 0,
        measure: measureBatch,
        sizeOfBatch: (batch, isZstdTopic) => sizeOfStored(batch, this.#consumer, isZstdTopic),
      });
      source.partition = fetched.partition;
      source.firstOffset = fetched.status.firstOffset;
      source.endOffset = fetched.endOffset;
      source.stableOffset = fetched.status.nextOffset;
      source.highWatermark = fetched.status.logEndOffset;
      source.recordBytesMax = fetched.recordBytesMax;
      return fetched;
    } catch (thrown) {
      this.#fail(source, thrown);
      return undefined;
    }
  }

  #fail(source: Source, thrown: unknown): void {
    this.#isDue = true;
    // The records that were read are returned. The next request gets the error.
    if (source.batches === undefined)
      source.errorCode = this.#call.report(thrown, READ_CODES).errorCode;
  }

  #add(source: Source, fetched: Fetched, bytesMax: number): void {
    if (this.#byteCount > 0 && this.#byteCount + fetched.byteLength > this.#bytesMax) {
      this.#isFull = true;
    } else if (fetched.resumeOffset > source.offset) {
      const { responseBuffers, version } = this.#call;
      const gap = { offset: source.offset, endOffset: fetched.resumeOffset };
      const batches =
        fetched.recordCount > 0
          ? encodeFetched(fetched, this.#consumer, responseBuffers?.allocate)
          : encodeGap({ ...gap, version, bytesMax, isFirst: source.batches === undefined });
      source.batches ??= [];
      source.batches.push(batches);
      source.offset = fetched.resumeOffset;
      source.bytesLeft -= batches.length;
      this.#byteCount += batches.length;
    }
    fetched.giveBack();
    // A limit has cut the read short, so waiting would add nothing.
    if (source.offset < fetched.endOffset) this.#isDue = true;
  }
}

/** The server has omitted aborted records, so the list of aborted transactions stays empty. */
function partitionFields(source: Source) {
  const { batches = [], errorCode, firstOffset, highWatermark, index: partitionIndex } = source;
  if (errorCode !== KAFKA_CODES.NONE) return { partitionIndex, errorCode, highWatermark: -1 };
  return {
    partitionIndex,
    highWatermark,
    lastStableOffset: source.stableOffset,
    logStartOffset: firstOffset,
    records: batches.length > 1 ? Buffer.concat(batches) : (batches[0] ?? EMPTY_BYTES),
  };
}
