import { create } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { type Empty, EmptySchema } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, createContextValues } from "@connectrpc/connect";
import type { JitterSource } from "../../base/backoff.ts";
import { Backoff } from "../../base/backoff.ts";
import type { Clock } from "../../base/environment.ts";
import { pause } from "../../base/pause.ts";
import type { Leader } from "../../client-core/leaders.ts";
import type { UnchangedKeys } from "../../client-core/produce-request.ts";
import { encodeRequest } from "../../client-core/produce-request.ts";
import type { ProducerEpoch } from "../../client-core/producer-state.ts";
import { ProducerState } from "../../client-core/producer-state.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { PRODUCE_STREAM_REQUEST_BATCHES_NUMBER } from "../../gen/fields.ts";
import { LogService, type ProduceResponse } from "../../gen/proglog/v1/log_service_pb.ts";
import { type Failure, failureOf } from "./failure.ts";
import { IS_WAITING, type WriteRoute } from "./leader-routing.ts";

/** ProduceStream with its requests left in their encoding, as the reader has the responses. */
const RAW_PRODUCE_STREAM = { ...LogService.method.produceStream, input: EmptySchema };

/** Batches without an answer, unless the producer's own limit is lower. */
const IN_FLIGHT_MAX = 16;
/** Bytes without an answer; one batch may always be in flight. */
const IN_FLIGHT_BYTES_MAX = 16 * 2 ** 20;

/** A batch of many MiB may need longer than any wait for an answer: 1 MiB a second is a slow line. */
const SLOW_LINE_BYTES_PER_MS = 2 ** 20 / 1_000;

export interface PipelinedWriterOptions extends WriteRoute {
  readonly clock: Clock;
  readonly random: JitterSource;
  readonly topic: string;
  readonly topicId: number;
  /** With a producer a lost batch is sent again, and appended once. */
  readonly producer?: ProducerEpoch & { readonly inFlightMax: number };
  /** Opens the producer before the first batch, in place of `producer`. It is retried like a batch. */
  readonly open?: () => Promise<WriteTarget>;
  /** Ends a stream when it has taken all batches, for a program that has too many writers to keep one open for each. */
  readonly endsIdleStream?: boolean;
  /**
   * Finds the topic and opens the producer again, after the server has refused a batch because the topic was replaced or
   * has forgotten the producer. Without it, when it returns undefined, or when a batch may have been appended, writing
   * fails instead.
   */
  readonly reopen?: ((failure: Failure) => Promise<WriteTarget | undefined>) | undefined;
  /** Condition of every batch: for a writer of one. */
  readonly unchanged?: UnchangedKeys | undefined;
  /** Longest wait for the answer to a batch, besides the time of its bytes on a slow line; 0: for ever. */
  readonly answerMs: number;
  /** How long to try again, with a producer, before giving up. */
  readonly retryMs: number;
  readonly signal: AbortSignal;
  readonly onLost?: (failure: Failure) => void;
  readonly onResumed?: () => void;
  /** Called when batches have been acknowledged. */
  readonly onAnswered?: () => void;
  /** Called when writing has failed: the next {@link PipelinedWriter.send} rejects. */
  readonly onFailed?: (error: WriteError) => void;
}

export type WriteTarget = Pick<PipelinedWriterOptions, "topicId" | "producer">;

export interface WriteSummary {
  /** The acknowledged records, including duplicates. */
  records: number;
  /** The records that were not appended because they repeat an ID, and the offset that the last of them repeats. */
  duplicates?: { readonly count: number; readonly offset: number };
  /** Undefined until something was appended. */
  firstOffset: number | undefined;
  lastOffset: number;
}

/** Records in a row. */
export interface RecordSpan {
  readonly first: number;
  readonly count: number;
}

/** Why writing stopped, and what became of the records. Records are counted from 0, as they were sent. */
export class WriteError extends Error {
  override readonly name = "WriteError";
  readonly failure: Failure;
  /** The batch that the server refused; undefined when the error is about none. */
  readonly refused: RecordSpan | undefined;
  /** Records sent and neither acknowledged nor refused: each may have been appended, or not. */
  readonly unknown: RecordSpan | undefined;
  /** Records that were sent and are certainly not appended, beside those of `refused`. */
  readonly missing: RecordSpan | undefined;

  constructor(
    failure: Failure,
    options: Pick<WriteError, "refused" | "unknown" | "missing"> & { readonly cause: unknown },
  ) {
    super(failure.message, { cause: options.cause });
    this.failure = failure;
    this.refused = options.refused;
    this.unknown = options.unknown;
    this.missing = options.missing;
  }
}

/** One call of ProduceStream. */
interface Stream {
  /** The server to which it goes; undefined: the usual one. */
  readonly leader: Leader | undefined;
  /** Its requests have ended, because the next batch goes to another server or to a later stream. */
  isLeft: boolean;
  isOver: boolean;
}

interface Pending {
  /** The request, which ends with the records. */
  data: Uint8Array;
  readonly recordBytes: number;
  readonly first: number;
  readonly count: number;
}

/** Appends batches to one topic, in order, over a stream on which several batches are in flight. */
export class PipelinedWriter {
  readonly summary: WriteSummary = { records: 0, firstOffset: undefined, lastOffset: 0 };
  readonly #options: PipelinedWriterOptions;
  #inFlightMax = IN_FLIGHT_MAX;
  readonly #producer = new ProducerState("streaming");
  #topicId: number;
  /** The unacknowledged batches, oldest first. `#producer` names them by their index here. */
  readonly #pending: Pending[] = [];
  #pendingBytes = 0;
  /** How many pending batches the current stream has taken. Invariant: #sentCount <= #pending.length. */
  #sentCount = 0;
  #recordCount = 0;
  #isFinishing = false;
  #failure: WriteError | undefined;
  #running: Promise<void> | undefined;
  /** Aborted when the stream that is open now has fallen silent. */
  #silence = new AbortController();
  #cancelWatch: (() => void) | undefined;
  /** Resolves at the next change. */
  #changed = Promise.withResolvers<void>();

  constructor(options: PipelinedWriterOptions) {
    this.#options = options;
    this.#topicId = options.topicId;
    this.#setTarget(options);
  }

  get inFlight(): number {
    return this.#pending.length;
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  /** True if {@link send} would not have waited after the last batch. */
  get hasRoom(): boolean {
    if (this.#failure !== undefined || this.#pending.length === 0) return true;
    if (this.#isUnopened) return false;
    return this.#pending.length < this.#inFlightMax && this.#pendingBytes < IN_FLIGHT_BYTES_MAX;
  }

  /** Until the producer is open, it is unknown how many batches it may have in flight. */
  get #isUnopened(): boolean {
    return this.#options.open !== undefined && !this.#producer.isOpen;
  }

  /** Takes the batch and resolves when there is room for another. @throws {WriteError} */
  async send(batch: EncodedBatch): Promise<void> {
    this.#throwIfFailed();
    const data = this.#encode(batch, this.#pending.length);
    this.#pending.push({
      data,
      recordBytes: batch.bytes.length,
      first: this.#recordCount,
      count: batch.recordCount,
    });
    if (this.#pending.length === 1) this.#watchAnswer();
    this.#pendingBytes += batch.bytes.length;
    this.#recordCount += batch.recordCount;
    this.#running ??= this.#run();
    this.#wake();
    while (!this.hasRoom) await this.#changed.promise;
    this.#throwIfFailed();
  }

  /** Resolves when everything was acknowledged. @throws {WriteError} */
  async finish(): Promise<WriteSummary> {
    this.#isFinishing = true;
    this.#wake();
    await this.#running;
    this.#throwIfFailed();
    return this.summary;
  }

  /** Encodes the request for the pending batch at `index`. */
  #encode(batch: EncodedBatch, index: number): Uint8Array {
    const { topic, unchanged } = this.#options;
    return encodeRequest(batch, topic, this.#topicId, this.#producer.stamp(index), { unchanged });
  }

  /**
   * Opens the target again if `failure` calls for that, and numbers the pending batches from 0.
   * @returns whether they can be sent again
   */
  async #reopen(failure: Failure): Promise<boolean> {
    const { reopen } = this.#options;
    if (reopen === undefined || !this.#producer.needsReopening(failure)) return false;
    try {
      const target = await reopen(failure);
      if (target === undefined) return false;
      this.#setTarget(target);
      return true;
    } catch (thrown) {
      // With the old target the next stream is refused, too, and leads here again.
      return failureOf(thrown).isRetryable;
    }
  }

  /** Numbers the pending batches from 0. */
  #setTarget({ topicId, producer }: WriteTarget): void {
    this.#topicId = topicId;
    if (producer !== undefined) this.#producer.open(producer);
    this.#inFlightMax = Math.min(IN_FLIGHT_MAX, producer?.inFlightMax ?? IN_FLIGHT_MAX);
    for (const [index, batch] of this.#pending.entries()) {
      const bytes = batch.data.subarray(batch.data.length - batch.recordBytes);
      batch.data = this.#encode({ bytes, recordCount: batch.count }, index);
    }
  }

  #throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Opens one stream after another until every batch is acknowledged. Never rejects: it sets `#failure` instead. */
  async #run(): Promise<void> {
    const { clock, open, producer, signal } = this.#options;
    const hasProducer = producer !== undefined || open !== undefined;
    const backoff = new Backoff(this.#options.random);
    let lostAt: number | undefined;
    let isLost = false;
    for (;;) {
      const answeredBefore = this.summary.records;
      const startMs = clock.monotonicMs();
      const unopened = this.#isUnopened ? await this.#open() : undefined;
      // Opening waits for a leader, and that time counts.
      if (unopened !== undefined) lostAt ??= startMs;
      const stream = { leader: this.#options.leader?.(), isLeft: false, isOver: false };
      const thrown = unopened ?? (await this.#runStream(stream, isLost));
      if (thrown === undefined && !stream.isLeft) return;
      const now = clock.monotonicMs();
      if (this.summary.records > answeredBefore) {
        lostAt = undefined;
        isLost = false;
        backoff.reset();
      }
      if (thrown === undefined) {
        if (this.#pending.length > 0 || this.#options.endsIdleStream !== true) continue;
        this.#running = undefined;
        return;
      }
      const failure = failureOf(thrown);
      // The leader took none of the batches, so they can take the usual route even without a producer.
      const isUnanswered = this.#pending.length > 0 && this.summary.records === answeredBefore;
      const isUntaken = isUnanswered && !failure.mayBeDone && !isRefusal(failure);
      if (isUntaken && stream.leader !== undefined && this.#hasMoved(stream)) continue;
      const isLate = lostAt !== undefined && now - lostAt > this.#options.retryMs;
      const isReopened = !isLate && (await this.#reopen(failure));
      if (!isReopened) this.#producer.streamFailed(failure, this.#sentCount, isRefusal(failure));
      if (this.#pending.length === 0 && (this.#isFinishing || failure.isRetryable)) {
        // Nothing was lost: the next send opens another stream.
        this.#running = undefined;
        return;
      }
      const canRetry = isReopened || (hasProducer && failure.isRetryable && !isLate);
      if (!canRetry || signal.aborted) return this.#fail(failure, thrown);
      if (!isReopened && !isLost) this.#options.onLost?.(failure);
      isLost ||= !isReopened;
      lostAt ??= now;
      try {
        await pause(clock, backoff.nextDelayMs(), signal);
      } catch {
        return this.#fail(failure, thrown);
      }
    }
  }

  /** @returns what went wrong, if anything */
  async #open(): Promise<unknown> {
    try {
      const target = await this.#options.open?.();
      if (target !== undefined) this.#setTarget(target);
      return undefined;
    } catch (thrown) {
      return thrown;
    }
  }

  /** True when a new stream would go to another server. */
  #hasMoved({ leader }: Stream): boolean {
    return this.#options.leader?.() !== leader;
  }

  /** @returns what went wrong, or undefined when all is answered and none will follow on this stream. */
  async #runStream(stream: Stream, wasLost: boolean): Promise<unknown> {
    let isLost = wasLost;
    this.#sentCount = 0;
    this.#silence = new AbortController();
    const { signal: silent } = this.#silence;
    this.#watchAnswer();
    try {
      const response = await this.#options.transport.stream(
        RAW_PRODUCE_STREAM,
        AbortSignal.any([this.#options.signal, silent]),
        0,
        undefined,
        this.#messages(stream),
        createContextValues().set(IS_WAITING, () => this.#pending.length > 0),
      );
      for await (const { acknowledgements } of response.message) {
        for (const acknowledgement of acknowledgements) this.#answered(acknowledgement);
        this.#watchAnswer();
        if (isLost) this.#options.onResumed?.();
        isLost = false;
        this.#options.onAnswered?.();
        this.#wake();
      }
      const isDone = this.#pending.length === 0 && this.#isFinishing;
      if (stream.isLeft ? this.#sentCount === 0 : isDone) return undefined;
      return new ConnectError("the server closed the stream", Code.Unavailable);
    } catch (thrown) {
      return silent.aborted ? silent.reason : thrown;
    } finally {
      this.#cancelWatch?.();
      stream.isOver = true;
      this.#wake();
    }
  }

  /** Ends the stream when the oldest batch is not answered in time, counted from now. */
  #watchAnswer(): void {
    this.#cancelWatch?.();
    const [oldest] = this.#pending;
    const { answerMs } = this.#options;
    if (oldest === undefined || answerMs === 0) return;
    const silence = this.#silence;
    const waitMs = answerMs + oldest.data.length / SLOW_LINE_BYTES_PER_MS;
    this.#cancelWatch = this.#options.clock.schedule(waitMs, () =>
      silence.abort(new ConnectError("the request timed out", Code.DeadlineExceeded)),
    );
  }

  async *#messages(stream: Stream): AsyncGenerator<Empty> {
    while (!stream.isOver) {
      const next = this.#pending[this.#sentCount];
      if (next !== undefined) {
        // The next stream begins only when this one has been answered in full, which keeps the batches in order.
        stream.isLeft = this.#hasMoved(stream);
        if (stream.isLeft) return;
        this.#sentCount += 1;
        const message = create(EmptySchema);
        message.$unknown = [
          {
            no: PRODUCE_STREAM_REQUEST_BATCHES_NUMBER,
            wireType: WireType.LengthDelimited,
            data: next.data,
          },
        ];
        yield message;
      } else if (this.#isFinishing) {
        return;
      } else if (this.#options.endsIdleStream === true) {
        stream.isLeft = true;
        return;
      } else {
        await this.#changed.promise;
      }
    }
  }

  #answered(acknowledgement: ProduceResponse): void {
    const batch = this.#pending.shift();
    if (batch === undefined) return;
    this.#producer.acknowledge();
    this.#sentCount -= 1;
    this.#pendingBytes -= batch.recordBytes;
    this.summary.records += batch.count;
    const { duplicateRecords } = acknowledgement;
    if (duplicateRecords.length > 0) {
      const count = (this.summary.duplicates?.count ?? 0) + duplicateRecords.length;
      this.summary.duplicates = { count, offset: Number(duplicateRecords.at(-1)?.offset) };
    }
    if (duplicateRecords.length === batch.count) return;
    this.summary.firstOffset ??= Number(acknowledgement.firstOffset);
    this.summary.lastOffset = Number(acknowledgement.lastOffset);
  }

  #fail(failure: Failure, cause: unknown): void {
    const refusedCount = isRefusal(failure) && !this.#producer.isInDoubt(failure) ? 1 : 0;
    const unknown = this.#pending.filter(
      (_, index) => index >= refusedCount && this.#producer.mayBeAppended(index),
    );
    const sent = this.#pending.slice(refusedCount, this.#sentCount);
    this.#failure = new WriteError(failure, {
      cause,
      refused: spanOf(this.#pending.slice(0, refusedCount)),
      unknown: spanOf(unknown),
      missing: spanOf(sent.filter((batch) => !unknown.includes(batch))),
    });
    this.#options.onFailed?.(this.#failure);
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

/** True when the server has refused one batch, and not only ended the stream at one. */
function isRefusal({ metadata, mayBeDone }: Failure): boolean {
  return metadata["batchNumber"] !== undefined && !mayBeDone;
}

function spanOf(batches: readonly Pending[]): RecordSpan | undefined {
  const [first] = batches;
  const count = batches.reduce((sum, batch) => sum + batch.count, 0);
  return first === undefined ? undefined : { first: first.first, count };
}
