import { onAbort } from "../../base/abortable.ts";
import { forEachOf } from "../../base/for-each.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { Wakeup } from "../../base/wakeup.ts";
import { FETCH_PARTITION, type Fetched } from "../../service/kafka/read.ts";
import { CONSUME_BYTES_MAX, CONSUME_WAIT_MS_MAX } from "../../service/limits.ts";
import { resolvePartition, type TopicReference } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { READ_CODES } from "../errors.ts";
import { FETCH, type FetchRequest, type FetchResponse } from "../gen/messages.ts";
import { encodeBatches, encodeGap, measureBatch } from "../records/encode-batch.ts";
import type { Init } from "../wire/schema.ts";

/** A Fetch that has records and waits for more checks this often whether other calls need its memory. */
const HOLD_CHECK_MS = 100;

/** Partitions of one request whose offsets are checked at the same time. */
const CHECKS_MAX = 64;

/** One response takes at most this part of the budget, so that a few consumers that stop reading cannot fill it. */
const RESPONSE_BYTES_PART = 1 / 8;

export function fetchApis(): Api[] {
  return [api(FETCH, async (request, call) => await new Fetch(request, call).serve())];
}

/** One partition of a request, and what has been read from it. */
interface Source {
  readonly topic: TopicReference;
  readonly index: number;
  /** The next offset to read. */
  offset: number;
  /** What the partition's own limit still allows. */
  bytesLeft: number;
  readonly batches: Uint8Array[];
  last: Fetched | undefined;
  errorCode: number;
  /** Records have been appended since `last`. */
  isWoken: boolean;
  stopWaiting: (() => void) | undefined;
}

/**
 * Serves one Fetch. It reads the partitions that have records, and waits for more until it has `minBytes`, an error, or
 * no time left. Every read is authorized anew. There are no fetch sessions: the session ID 0 tells that to clients.
 */
class Fetch {
  readonly #request: FetchRequest;
  readonly #call: KafkaCall;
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
    call.responseBuffers = call.borrowBuffers();
    const shareBytes = Math.floor(RESPONSE_BYTES_PART * call.server.limits.answerBytesMax);
    this.#bytesMax = call.responseBytesMax(
      Math.min(request.maxBytes, CONSUME_BYTES_MAX, shareBytes),
    );
  }

  async serve(): Promise<Init<FetchResponse>> {
    const { sessionEpoch, sessionId, topics } = this.#request;
    // Such a request lists only the partitions that have changed.
    if (sessionId !== 0 && sessionEpoch > 0)
      return { errorCode: KAFKA_CODES.FETCH_SESSION_ID_NOT_FOUND };
    const byTopic = topics.map(({ partitions, topic: name, topicId }) =>
      partitions.map((partition) => newSource({ name, topicId }, partition)),
    );
    const { fetchOrder } = this.#call.session;
    const sources = fetchOrder.sorted(byTopic.flat());
    await this.#gather(sources);
    const first = sources.find(({ batches }) => batches.length > 0);
    if (first !== undefined) fetchOrder.endTurn(first, sources.length);
    const responses = topics.map(({ topic, topicId }, at) => ({
      topic,
      topicId,
      partitions: byTopic[at]?.map(partitionFields),
    }));
    return { responses };
  }

  async #gather(sources: readonly Source[]): Promise<void> {
    const { maxWaitMs, minBytes } = this.#request;
    const call = this.#call;
    const waitMs = Math.min(Math.max(maxWaitMs, 0), CONSUME_WAIT_MS_MAX);
    // Only a confirmation of leadership or the budget for responses can take longer than the wait.
    call.limitTime(waitMs + CONSUME_WAIT_MS_MAX / 2);
    const dueMs = call.server.clock.monotonicMs() + waitMs;
    await forEachOf(sources, CHECKS_MAX, (source) => this.#read(source, 0));
    await this.#readAvailable(sources);
    const isComplete = () => this.#isDue || this.#isFull || this.#byteCount >= minBytes;
    if (isComplete() || waitMs === 0) return;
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
      for (const source of sources) this.#watch(source);
      const cancel =
        this.#byteCount > 0 ? clock.schedule(HOLD_CHECK_MS, this.#wakeup.wake) : undefined;
      await this.#wakeup.wait();
      cancel?.();
      if (!this.#isDue) await this.#readAvailable(sources);
    }
    for (const cancel of cancels) cancel();
    for (const source of sources) source.stopWaiting?.();
  }

  #watch(source: Source): void {
    if (source.stopWaiting !== undefined || source.last === undefined) return;
    const wake = () => {
      source.isWoken = true;
      this.#wakeup.wake();
    };
    source.stopWaiting = source.last.whenAppended(source.offset, { wake, fail: wake });
  }

  async #readAvailable(sources: readonly Source[]): Promise<void> {
    const available = sources.filter(hasRecords);
    if (available.length === 0 && this.#byteCount === 0) return;
    const { share } = this.#call;
    const wanted = available.reduce((sum, { bytesLeft }) => sum + bytesLeft, this.#byteCount);
    const reserved = Math.max(1, Math.min(wanted, this.#bytesMax));
    if (share?.tryTake(reserved) === false) {
      // Sending the records that have been read is what makes room.
      if (this.#byteCount > 0) this.#isFull = true;
      else await share.take(reserved);
    }
    for (const source of available) {
      if (this.#isFull) break;
      const bytesLeft = Math.min(source.bytesLeft, this.#bytesMax - this.#byteCount);
      // The first record of a response is returned whatever its size (KIP-74).
      if (bytesLeft > 0 || this.#byteCount === 0) await this.#read(source, Math.max(1, bytesLeft));
      else this.#isDue = true;
    }
    share?.hold(this.#byteCount);
  }

  /** @param bytesMax 0 only checks the offset, and learns the partition's end. It never rejects */
  async #read(source: Source, bytesMax: number): Promise<void> {
    const call = this.#call;
    await call.pace();
    source.stopWaiting?.();
    source.stopWaiting = undefined;
    source.isWoken = false;
    try {
      const { topic, topicId } = resolvePartition(call, source.topic, source.index);
      const request = { topic, topicId, offset: source.offset, bytesMax, measure: measureBatch };
      source.last = await call.run(FETCH_PARTITION, request);
      if (bytesMax > 0) this.#add(source, source.last, bytesMax);
    } catch (thrown) {
      this.#isDue = true;
      // The records that were read are returned. The next request gets the error.
      if (source.batches.length === 0) source.errorCode = call.report(thrown, READ_CODES).errorCode;
    }
  }

  #add(source: Source, { slice }: Fetched, bytesMax: number): void {
    if (this.#byteCount > 0 && this.#byteCount + slice.byteLength > this.#bytesMax) {
      this.#isFull = true;
    } else if (slice.resumeOffset > source.offset) {
      const allocate = this.#call.responseBuffers?.allocate;
      const { version } = this.#call;
      const gap = { offset: source.offset, endOffset: slice.resumeOffset };
      const batches =
        slice.recordCount > 0
          ? encodeBatches(slice, allocate)
          : encodeGap({ ...gap, version, bytesMax, isFirst: source.batches.length === 0 });
      source.batches.push(batches);
      source.offset = slice.resumeOffset;
      source.bytesLeft -= batches.length;
      this.#byteCount += batches.length;
    }
    for (const { run } of slice.runs) run.giveBack?.();
    // A limit has cut the read short, so waiting would add nothing.
    if (source.offset < slice.highWatermark) this.#isDue = true;
  }
}

function newSource(
  topic: TopicReference,
  { fetchOffset, partition, partitionMaxBytes }: FetchRequest["topics"][0]["partitions"][0],
): Source {
  return {
    topic,
    index: partition,
    offset: fetchOffset,
    bytesLeft: Math.max(0, partitionMaxBytes),
    batches: [],
    last: undefined,
    errorCode: KAFKA_CODES.NONE,
    isWoken: false,
    stopWaiting: undefined,
  };
}

function hasRecords({ errorCode, isWoken, last, offset }: Source): boolean {
  if (errorCode !== KAFKA_CODES.NONE || last === undefined) return false;
  return isWoken || offset < last.slice.highWatermark;
}

/** Every readable record is committed, so the last stable offset is the high watermark. */
function partitionFields({ batches, errorCode, index: partitionIndex, last }: Source) {
  if (errorCode !== KAFKA_CODES.NONE || last === undefined)
    return { partitionIndex, errorCode, highWatermark: -1 };
  const { highWatermark } = last.slice;
  return {
    partitionIndex,
    highWatermark,
    lastStableOffset: highWatermark,
    logStartOffset: last.firstOffset,
    records: batches.length === 1 ? batches[0] : Buffer.concat(batches),
  };
}
