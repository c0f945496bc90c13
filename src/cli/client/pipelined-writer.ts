import { create } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { type Empty, EmptySchema } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, createContextValues } from "@connectrpc/connect";
import type { JitterSource } from "../../base/backoff.ts";
import type { Clock } from "../../base/environment.ts";
import { waitFor } from "../../base/wait.ts";
import { BatchLimits } from "../../client-core/append/batch-limits.ts";
import { BatchQueue, isRefusal, TOO_MUCH } from "../../client-core/append/batch-queue.ts";
import type { ProducerEpoch } from "../../client-core/append/producer-state.ts";
import type { Failure } from "../../client-core/failure.ts";
import type { Leader } from "../../client-core/leaders.ts";
import { encodeRequest, type UnchangedKeys } from "../../client-core/produce-request.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { isUnavailable } from "../../client-core/servers.ts";
import { PRODUCE_STREAM_REQUEST_BATCHES_NUMBER } from "../../gen/fields.ts";
import { LogService, type ProduceResponse } from "../../gen/proglog/v1/log_service_pb.ts";
import { failureOf } from "./failure.ts";
import { IS_WAITING, type WriteRoute } from "./transport.ts";

/** ProduceStream with its requests left in their encoding, as the reader has the responses. */
const RAW_PRODUCE_STREAM = { ...LogService.method.produceStream, input: EmptySchema };

/** A batch of many MiB may need longer than any wait for an answer: 1 MiB a second is a slow line. */
const SLOW_LINE_BYTES_PER_MS = 2 ** 20 / 1_000;

/** The default of `retryMs` in the commands. */
export const RETRY_MS = 60_000;

/** A writer continues without a producer when `openLater` has failed this often. */
const OPEN_FAILURES_MAX = 3;

/** Reasons for which the next attempt goes to the new leader, or waits for one on the server. */
const MOVED: readonly unknown[] = ["NOT_LEADER", "DRAINING"];

interface WriteAddress extends WriteRoute {
  readonly topic: string;
  /** See `ProduceRequest.covers_topic`. */
  readonly coversTopic?: boolean;
}

export type OpenedProducer = ProducerEpoch & { readonly inFlightMax: number };

export interface PipelinedWriterOptions extends WriteAddress {
  readonly clock: Clock;
  readonly random: JitterSource;
  readonly topicId: number;
  /** With a producer a lost batch is sent again, and appended once. */
  readonly producer?: OpenedProducer;
  /** Opens the producer before the first batch, in place of `producer`. It is retried like a batch. */
  readonly open?: () => Promise<WriteTarget>;
  /**
   * Opens a producer once there is a second batch, in place of `producer` and `open`. A single batch needs none to follow a
   * leader, because no later batch can overtake it. If this fails, the writer continues without a producer.
   */
  readonly openLater?: (() => Promise<OpenedProducer>) | undefined;
  /** The user has not chosen the producer's ID, so the producer is also reopened when it has been fenced. */
  readonly hasGeneratedId?: boolean;
  /** Ends a stream when it has taken all batches, for a program that has too many writers to keep one open for each. */
  readonly endsIdleStream?: boolean;
  /**
   * Finds the topic and opens the producer again, after the server has refused a batch because the topic was replaced or
   * has forgotten the producer. Without it, when it returns undefined, or when a batch may have been appended, writing
   * fails instead.
   */
  readonly reopen?: () => Promise<WriteTarget | undefined>;
  /** Further header fields of each call. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Keys that must be unchanged. Every batch has this condition, so use it for a single batch. */
  readonly unchanged?: UnchangedKeys | undefined;
  /** Each batch must be appended atomically. Otherwise one that is too large for the server is divided. */
  readonly keepsBatches?: boolean;
  /** Longest wait for the answer to a batch, besides the time of its bytes on a slow line; 0: for ever. */
  readonly answerMs: number;
  /** How long to try again before giving up. */
  readonly retryMs: number;
  readonly signal: AbortSignal;
  readonly onLost?: (failure: Failure) => void;
  readonly onResumed?: () => void;
  /** Called when batches have been acknowledged. */
  readonly onAnswered?: (acknowledgements: readonly ProduceResponse[]) => void;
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
  /** The first records that were sent and are certainly not appended, beside those of `refused`. */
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

interface Pending extends EncodedBatch {
  readonly first: number;
}

/** Drives the {@link BatchQueue} of one topic or partition over a stream, on which several batches are in flight. */
export class PipelinedWriter {
  readonly summary: WriteSummary = { records: 0, firstOffset: undefined, lastOffset: 0 };
  readonly #options: PipelinedWriterOptions;
  readonly #queue: BatchQueue<Pending>;
  readonly #limits = new BatchLimits();
  /** One of the batches is too large. They are sent one at a time, until the server refuses that one. */
  #isSendingAlone = false;
  #topicId = 0;
  /** The refusal for which the target has to be opened again. */
  #outdated: unknown;
  /** `onLost` was called, and `onResumed` not yet. */
  #isLost = false;
  /** The call of `openLater` that is in progress. No batch is sent meanwhile. */
  #opening: Promise<{ mayRetry: boolean }> | undefined;
  #openFailureCount = 0;
  /** The streams to the usual server that have failed without a response since the last acknowledgement. */
  #unansweredCount = 0;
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
    const { random, retryMs, producer, open } = options;
    const hasProducer = producer !== undefined || open !== undefined;
    this.#queue = new BatchQueue({ kind: "streaming", random, retryMs, hasProducer });
    this.#setTarget(options);
  }

  get inFlight(): number {
    return this.#queue.batches.length;
  }

  /** True if {@link send} would not have waited after the last batch. */
  get hasRoom(): boolean {
    return this.#queue.hasRoom;
  }

  /** Takes the batch and resolves when there is room for another. @throws {WriteError} */
  async send(batch: EncodedBatch): Promise<void> {
    this.#throwIfFailed();
    const wasIdle = this.inFlight === 0;
    this.#push(batch, this.#recordCount);
    if (wasIdle) this.#watchAnswer();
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

  /** @param start the number of its first record */
  #push(batch: EncodedBatch, start: number): void {
    let first = start;
    for (const part of this.#limits.divide(batch)) {
      this.#queue.push({ ...part, first });
      first += part.recordCount;
    }
  }

  #setTarget({ topicId, producer }: WriteTarget): void {
    this.#topicId = topicId;
    this.#outdated = undefined;
    this.#queue.open(producer, producer?.inFlightMax);
  }

  #throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Opens one stream after another until every batch is acknowledged. Never rejects: it sets `#failure` instead. */
  async #run(): Promise<void> {
    const { clock, reopen, endsIdleStream, signal } = this.#options;
    const queue = this.#queue;
    for (;;) {
      const answeredBefore = this.summary.records;
      queue.begin(clock.monotonicMs());
      const unopened = queue.needsOpening ? await this.#open() : undefined;
      if (unopened !== undefined && unopened === this.#outdated) return this.#fail(unopened);
      const stream = { leader: this.#options.leader?.(), isLeft: false, isOver: false };
      const thrown = unopened ?? (await this.#runStream(stream));
      const isIdle = this.inFlight === 0;
      if (thrown === undefined) {
        if (isIdle && (endsIdleStream || !stream.isLeft)) break;
        continue;
      }
      const failure = failureOf(thrown);
      if (isIdle && (this.#isFinishing || failure.isRetryable)) break;
      if (this.#adaptToLimits(failure)) continue;
      // The leader took none of the batches, so they can take the usual route even without a producer.
      const isUnanswered = !isIdle && this.summary.records === answeredBefore;
      const isUntaken = isUnanswered && !failure.mayBeDone && !isRefusal(failure);
      if (isUntaken && stream.leader !== undefined && this.#hasMoved(stream)) continue;
      // A producer whose ID the server has given to a later command is as good as forgotten.
      const isReused = this.#options.hasGeneratedId && failure.reason === "PRODUCER_FENCED";
      const reason = isReused ? "PRODUCER_UNKNOWN" : failure.reason;
      const retry = queue.failed({ ...failure, reason }, clock.monotonicMs());
      if (failure.reason === undefined && stream.leader === undefined) this.#unansweredCount += 1;
      const isFinal = !retry || (retry.reopens ? !reopen : !this.#waitsFor(failure, stream));
      if (isFinal || signal.aborted) return this.#fail(thrown);
      if (retry.reopens) this.#outdated = thrown;
      else if (!this.#isLost) this.#options.onLost?.(failure);
      this.#isLost ||= !retry.reopens;
      await waitFor(clock, retry.delayMs, signal);
      if (signal.aborted) return this.#fail(thrown);
    }
    // Nothing was lost: the next send opens another stream.
    this.#running = undefined;
  }

  /**
   * Of the failures that allow a retry, a writer that requires no producer waits only for those of a failover. If its own
   * server is lost, it reconnects once, and does not wait for a restart.
   */
  #waitsFor(failure: Failure, { leader }: Stream): boolean {
    const { open, producer, retryMs } = this.#options;
    if ((producer ?? open ?? this.#outdated) !== undefined) return true;
    if (retryMs === 0) return false;
    if (failure.reason === undefined && leader === undefined) {
      if (this.#unansweredCount > 1 || failure.code === Code.DeadlineExceeded) return false;
    }
    if (failure.mayBeDone) return true;
    return this.#queue.producer.isOpen ? isUnavailable(failure) : MOVED.includes(failure.reason);
  }

  /** @returns what went wrong, if anything. That is `#outdated` if the target cannot be opened again */
  async #open(): Promise<unknown> {
    const { open, reopen } = this.#options;
    try {
      const target = await (this.#outdated === undefined ? open : reopen)?.();
      if (target !== undefined) this.#setTarget(target);
      return this.#outdated;
    } catch (thrown) {
      return failureOf(thrown).isRetryable ? thrown : (this.#outdated ?? thrown);
    }
  }

  /**
   * A server takes nothing of a stream behind a batch that is too large, so its parts can have the sequence numbers from its
   * own on. The refusal of a whole message does not say which batch that is, unless it was sent alone.
   * @returns true if the next stream has smaller batches, or fewer at a time
   */
  #adaptToLimits(failure: Failure): boolean {
    if (failure.mayBeDone || !TOO_MUCH.includes(failure.reason)) return false;
    const queue = this.#queue;
    const [oldest] = queue.batches;
    if (oldest === undefined || this.#options.keepsBatches || !queue.producer.canRenumber)
      return false;
    this.#isSendingAlone = queue.sentCount > 1;
    if (this.#isSendingAlone) return queue.producer.isOpen;
    if (!this.#limits.learn(failure, oldest)) return false;
    for (const batch of queue.takeBack()) this.#push(batch, batch.first);
    return true;
  }

  /** True when a new stream would go to another server. */
  #hasMoved({ leader }: Stream): boolean {
    return this.#options.leader?.() !== leader;
  }

  /** @returns what went wrong, or undefined when all is answered and none will follow on this stream. */
  async #runStream(stream: Stream): Promise<unknown> {
    this.#silence = new AbortController();
    const { signal: silent } = this.#silence;
    this.#watchAnswer();
    const { producer, open, openLater } = this.#options;
    const isWaiting =
      (producer ?? open ?? openLater) && (() => this.#queue.producer.isOpen && this.inFlight > 0);
    try {
      const response = await this.#options.transport.stream(
        RAW_PRODUCE_STREAM,
        AbortSignal.any([this.#options.signal, silent]),
        0,
        this.#options.headers,
        this.#messages(stream),
        createContextValues().set(IS_WAITING, isWaiting),
      );
      for await (const { acknowledgements } of response.message) {
        for (const acknowledgement of acknowledgements) this.#answered(acknowledgement);
        this.#watchAnswer();
        if (this.#isLost) this.#options.onResumed?.();
        this.#isLost = false;
        this.#options.onAnswered?.(acknowledgements);
        this.#wake();
      }
      const isDone = this.inFlight === 0 && this.#isFinishing;
      if (stream.isLeft ? this.#queue.sentCount === 0 : isDone) return undefined;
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
    const [oldest] = this.#queue.batches;
    const { answerMs } = this.#options;
    if (oldest === undefined || answerMs === 0 || this.#opening !== undefined) return;
    const silence = this.#silence;
    const waitMs = answerMs + oldest.bytes.length / SLOW_LINE_BYTES_PER_MS;
    this.#cancelWatch = this.#options.clock.schedule(waitMs, () =>
      silence.abort(new ConnectError("the request timed out", Code.DeadlineExceeded)),
    );
  }

  async *#messages(stream: Stream): AsyncGenerator<Empty> {
    const { topic, coversTopic } = this.#options;
    const { unchanged } = this.#options;
    while (!stream.isOver) {
      if (this.#queue.sentCount < this.inFlight) {
        // The next stream begins only when this one has been answered in full, which keeps the batches in order.
        stream.isLeft = this.#hasMoved(stream);
        if (stream.isLeft) return;
        const isAlone = this.#lacksProducer || this.#isSendingAlone;
        if (this.#queue.sentCount >= (isAlone ? 1 : this.#queue.windowBatches)) {
          await this.#changed.promise;
          continue;
        }
        if (this.#lacksProducer) {
          this.#opening ??= this.#openLater();
          const { mayRetry } = await this.#opening;
          if (mayRetry || stream.isOver) continue;
        }
        const [batch, stamp] = this.#queue.take();
        const message = create(EmptySchema);
        message.$unknown = [
          {
            no: PRODUCE_STREAM_REQUEST_BATCHES_NUMBER,
            wireType: WireType.LengthDelimited,
            data: encodeRequest(batch, topic, this.#topicId, stamp, {
              unchanged,
              coversTopic,
            }),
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

  /** True if `openLater` is due. Batches without a stamp cannot be sent again, so those in flight must be answered first. */
  get #lacksProducer(): boolean {
    if (this.#options.openLater === undefined || this.#queue.producer.isOpen) return false;
    const hasSecondBatch = this.summary.records > 0 || this.inFlight > 1;
    return hasSecondBatch && this.#openFailureCount < OPEN_FAILURES_MAX;
  }

  /** Never rejects. After any other failure than that of a leader, a batch is sent first, whose response may tell more. */
  async #openLater(): Promise<{ mayRetry: boolean }> {
    // The call has its own time limit.
    this.#cancelWatch?.();
    try {
      const producer = await this.#options.openLater?.();
      this.#queue.open(producer, producer?.inFlightMax);
      return { mayRetry: false };
    } catch (thrown) {
      this.#openFailureCount += 1;
      return { mayRetry: isUnavailable(failureOf(thrown)) };
    } finally {
      this.#opening = undefined;
      this.#watchAnswer();
    }
  }

  #answered(acknowledgement: ProduceResponse): void {
    const batch = this.#queue.acknowledge();
    if (batch === undefined) return;
    this.#unansweredCount = 0;
    this.summary.records += batch.recordCount;
    const { duplicateRecords } = acknowledgement;
    if (duplicateRecords.length > 0) {
      const count = (this.summary.duplicates?.count ?? 0) + duplicateRecords.length;
      this.summary.duplicates = { count, offset: Number(duplicateRecords.at(-1)?.offset) };
    }
    if (duplicateRecords.length === batch.recordCount) return;
    this.summary.firstOffset ??= Number(acknowledgement.firstOffset);
    this.summary.lastOffset = Number(acknowledgement.lastOffset);
  }

  #fail(cause: unknown): void {
    const failure = failureOf(cause);
    const { refused, unknown, missing } = this.#queue.giveUp(failure);
    const spans = { refused: spanOf(refused), unknown: spanOf(unknown), missing: spanOf(missing) };
    this.#failure = new WriteError(failure, { cause, ...spans });
    this.#options.onFailed?.(this.#failure);
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

/** The records of these batches, up to the first gap between them. */
function spanOf(batches: readonly Pending[]): RecordSpan | undefined {
  const first = batches[0]?.first;
  if (first === undefined) return undefined;
  let count = 0;
  for (const batch of batches) if (batch.first === first + count) count += batch.recordCount;
  return { first, count };
}
