import type { PooledBuffer } from "../../base/buffer-pool.ts";
import type { LogFields } from "../../base/environment.ts";
import { assert, hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { hasSplit } from "../../base/generations.ts";
import { KAFKA_CODES, KafkaError } from "../../base/kafka-errors.ts";
import type { Reason } from "../../base/reasons.ts";
import { KIB, MIB } from "../../base/units.ts";
import { Wakeup } from "../../base/wakeup.ts";
import type { TurnTaker } from "../../service/access/caller-meter.ts";
import type { Reservation } from "../../service/admission/intake.ts";
import type { ServerContext } from "../../service/context.ts";
import { NullKeysError } from "../../service/kafka/null-keys.ts";
import { messageBytesMax, VALUES_MAX } from "../../service/limits.ts";
import { HEADROOM_BYTES } from "../../storage/batches/kept-batch.ts";
import { resolvePartition, topicIdOf } from "../addressing.ts";
import { ANONYMOUS_ITEMS_MAX, type Api, TEXT_GROWTH } from "../api.ts";
import { type AppendState, BatchAppender } from "../batch-appender.ts";
import { type KafkaCall, TIMEOUT_MS_MAX } from "../call.ts";
import { type ErrorCodes, MESSAGES_MAX, OF_PARTITIONS, OF_TRANSACTIONS } from "../errors.ts";
import { FirstBatches } from "../first-batches.ts";
import { PRODUCE, type ProduceResponse } from "../gen/messages.ts";
import { type ProducedTopic, type ProduceHead, ProduceReader } from "../produce-reader.ts";
import { Decompressor } from "../records/decompress.ts";
import type { RequestBody } from "../request-body.ts";
import type { Init } from "../wire/schema.ts";

/** An error that is not listed may have followed the append, so it does not claim a failure. */
const APPEND_CODES: ErrorCodes = {
  byReason: {
    ...OF_PARTITIONS,
    ...OF_TRANSACTIONS,
    // Older clients do not expect the codes of a coordinator here, and all retry after this one.
    TRANSACTION_PENDING: "NOT_ENOUGH_REPLICAS",
    TRANSACTION_LIMIT: "NOT_ENOUGH_REPLICAS",
    TRANSACTIONS_DISABLED: "INVALID_RECORD",
    BATCH_TOO_LARGE: "MESSAGE_TOO_LARGE",
    RECORD_TOO_LARGE: "MESSAGE_TOO_LARGE",
    BATCH_EMPTY: "INVALID_RECORD",
    RECORD_INVALID: "INVALID_RECORD",
    WRONG_PARTITION: "INVALID_RECORD",
    PRODUCER_FENCED: "INVALID_PRODUCER_EPOCH",
    SEQUENCE_GAP: "OUT_OF_ORDER_SEQUENCE_NUMBER",
    // Every client retries after this code, and begins with its oldest batch: see `FirstBatches`.
    PRODUCER_UNKNOWN: "NOT_LEADER_OR_FOLLOWER",
  },
  otherwise: "REQUEST_TIMED_OUT",
};

/** Clients drop a batch after these codes. Many show only the code, and before version 8 a response has no message. */
const LOGGED_CODES: ReadonlySet<number> = new Set([
  KAFKA_CODES.INVALID_RECORD,
  KAFKA_CODES.INVALID_TIMESTAMP,
  KAFKA_CODES.MESSAGE_TOO_LARGE,
  KAFKA_CODES.UNSUPPORTED_COMPRESSION_TYPE,
]);

/** Logs a warning, unless it was recently logged for the same reason. */
export type Warn = (message: string, fields: LogFields & { readonly reason: Reason }) => void;

/** The memory of the result of a partition or a topic, as an object and in the response. */
const RESULT_BYTES = 192;

/** A response names at most this many invalid records, which is the default size of librdkafka's largest batch. */
const RECORD_ERRORS_MAX = 10_000;

/** The memory of each, as an object and in the response. */
const RECORD_ERROR_BYTES = 128;

/** The memory of a batch in flight in addition to its records: its proposal, and the promises that wait for it. */
const IN_FLIGHT_BYTES = 2 * KIB;

/** A request waits for a rate limit for this part of its timeout, so that its client still reads the response. */
const LIMIT_WAIT_PART = 0.5;

/** Kafka's largest request, which its quotas let pass whole. */
const OVERDRAFT_BYTES_MAX = 100 * MIB;

export function produceApis({ clock }: ServerContext, warn: Warn): Api[] {
  const state = {
    decompressor: new Decompressor(),
    firstBatches: new FirstBatches(clock),
  };
  return [
    {
      spec: PRODUCE,
      serve: (body, call) => new Produce(body, call, state, warn).serve(),
      // Clients put the batches of all partitions into one request, up to Kafka's limit of 100 MiB.
      bytesMax: Number.POSITIVE_INFINITY,
      isPipelined: true,
      outlivesClient: true,
      isReadInPieces: true,
      // librdkafka does not compress unless version 0 is listed (KAFKA-18659).
      announcedFrom: 0,
    },
  ];
}

/** The response for one partition. The offset of a failure is -1, because a client could take any other for a success. */
interface Result {
  readonly index: number;
  baseOffset: number;
  logStartOffset: number;
  logAppendTimeMs: number;
  errorCode: number;
  errorMessage: string | null;
  recordErrors?: { readonly batchIndex: number; readonly batchIndexErrorMessage: string }[];
}

/**
 * Serves one Produce, batch by batch. Each batch waits for memory and for the caller's rate limit, is read, and is passed
 * to the `BatchAppender`. A batch that has failed before it is read is skipped. The response follows the last result.
 */
class Produce {
  readonly #body: RequestBody;
  readonly #call: KafkaCall;
  readonly #appender: BatchAppender;
  readonly #warn: Warn;
  /** Woken when a batch in flight has its result. */
  readonly #settled = new Wakeup();
  readonly #taker: TurnTaker = { mayOverdraw: true };
  /**
   * Once the request has begun, this much passes the rate limit, and the caller's next request waits for it. Stopping
   * earlier would fail a part of the request, after which kafkajs sends all of it again, and so never gets to its end.
   */
  readonly #overdraftBytes: number;
  #inFlightCount = 0;
  #errorCount = 0;
  #recordErrorCount = 0;
  /** The bytes of the request that the caller's meter has yet to count. */
  #unmeteredBytes: number;
  /** The error of all remaining batches. */
  #stop: ProglogError | undefined;
  /** The remaining batches fail only because they could not wait any longer. */
  #hasGivenUp = false;

  constructor(body: RequestBody, call: KafkaCall, state: AppendState, warn: Warn) {
    this.#body = body;
    this.#call = call;
    this.#appender = new BatchAppender(call, state);
    this.#warn = warn;
    this.#unmeteredBytes = body.bytesLeft;
    const sentBytes = call.isUntrusted ? 0 : Math.min(body.bytesLeft, OVERDRAFT_BYTES_MAX);
    this.#overdraftBytes = sentBytes + call.server.limits.batchBytesMax;
  }

  async serve(): Promise<Init<ProduceResponse> | undefined> {
    const call = this.#call;
    const isDenied = call.refusal !== undefined && call.lacksCredentials;
    const reader = new ProduceReader(this.#body, call, isDenied ? ANONYMOUS_ITEMS_MAX : VALUES_MAX);
    const head = await reader.head();
    this.#appender.transactionalId = head.transactionalId ?? "";
    // With acks=0 the client would not learn that batches have timed out.
    call.limitTime(head.acks === 0 ? TIMEOUT_MS_MAX : head.timeoutMs);
    this.#stop = faultOf(head) ?? call.refusal;
    // Its client has probably left, which a paused socket does not show. The request would use up the limit of its retry.
    if (this.#stop === undefined && head.acks !== 0 && call.delayedMs > (call.deadlineMs ?? 0))
      this.#giveUp(overdueError(call));
    let responses: Init<ProduceResponse["responses"]>;
    try {
      responses = await this.#beginAll(reader);
      call.meter?.use("bytes", this.#unmeteredBytes);
      // The client will send those batches again, and its later requests must not overtake them.
      if (this.#hasGivenUp) call.session.finish();
      call.onOrdered();
    } finally {
      while (this.#inFlightCount > 0) await this.#settled.wait();
    }
    if (head.acks !== 0) return { responses };
    // Closing the connection is the only way to make such a client look for the leader.
    if (call.outcome !== undefined) throw call.outcome;
    return undefined;
  }

  /** Resolves when every batch has failed, or has its place in its partition's order. */
  async #beginAll(reader: ProduceReader) {
    const responses: (ProducedTopic & { partitionResponses: Result[] })[] = [];
    for (let topic = await reader.nextTopic(); topic; topic = await reader.nextTopic()) {
      const partitionResponses: Result[] = [];
      responses.push({ ...topic, partitionResponses });
      await this.#countItem(topic.name);
      for (let next = await reader.nextPartition(); next; next = await reader.nextPartition()) {
        const { byteCount, index } = next;
        const result = {
          index,
          baseOffset: -1,
          logStartOffset: -1,
          logAppendTimeMs: -1,
          errorCode: 0,
          errorMessage: null,
        };
        partitionResponses.push(result);
        await this.#countItem("");
        await this.#begin(topic, result, byteCount);
      }
    }
    return responses;
  }

  /** @throws RATE_LIMITED if the budget for requests has no room for the item's result */
  #countItem(text: string): Promise<void> | undefined {
    const error = this.#call.hold(RESULT_BYTES + TEXT_GROWTH * text.length);
    if (error !== undefined) throw error;
    return this.#call.pace();
  }

  /** @param byteCount negative if the records are null @throws only if the body cannot be read */
  async #begin(topic: ProducedTopic, result: Result, byteCount: number): Promise<void> {
    const call = this.#call;
    const size = Math.max(0, byteCount);
    let address: ReturnType<typeof resolvePartition>;
    let reservation: Reservation | undefined;
    try {
      if (this.#stop !== undefined) throw this.#stop;
      address = resolvePartition(call, topic, result.index);
      checkSize(size, call);
      reservation = await this.#waitForRoom(size);
    } catch (thrown) {
      this.#fail(topic, result, thrown);
      if (this.#hasGivenUp) this.#unmeteredBytes -= size;
      return await this.#body.skip(size);
    }
    let buffer: PooledBuffer | undefined;
    const allocate = () => {
      buffer = call.buffers.take(HEADROOM_BYTES + size);
      return buffer?.bytes.subarray(HEADROOM_BYTES);
    };
    const bytes = await this.#body.read(size, allocate).catch((thrown: unknown) => {
      reservation?.release();
      throw thrown;
    });
    reservation?.arrived();
    call.hasEffects = true;
    call.hold(IN_FLIGHT_BYTES);
    this.#unmeteredBytes -= size;
    this.#inFlightCount += 1;
    const settle = () => {
      assert(this.#inFlightCount > 0, "More batches have ended than were begun");
      reservation?.release();
      call.hold(-size - IN_FLIGHT_BYTES);
      this.#inFlightCount -= 1;
      this.#settled.wake();
    };
    const fail = (thrown: unknown) => {
      this.#fail(topic, result, this.#retriableAfterSplit(thrown, address.topicId));
      settle();
    };
    try {
      const begin = () => this.#appender.begin(address, byteCount < 0 ? null : bytes, buffer);
      (await this.#inTurn(begin)).result.then(({ appendTimeMs, firstOffset, logStartOffset }) => {
        result.baseOffset = firstOffset;
        result.logStartOffset = logStartOffset;
        result.logAppendTimeMs = appendTimeMs ?? -1;
        settle();
      }, fail);
    } catch (thrown) {
      fail(thrown);
    }
    buffer?.release();
  }

  /** The client is held back meanwhile, because its connection is not read. @throws why the wait has ended */
  async #waitForRoom(size: number): Promise<Reservation | undefined> {
    const call = this.#call;
    const { pipelineBytesMax } = call.server.limits;
    const hasRoom = () =>
      call.heldBytes + size <= pipelineBytesMax && call.budgets.body?.hasSpareRoom(size) !== false;
    while (this.#inFlightCount > 0 && !hasRoom()) await this.#settled.wait();
    if (call.meter !== undefined) await this.#inTurn(async () => {});
    try {
      if (call.reason !== undefined) throw call.reason;
      return await this.#body.reserve(size);
    } catch (thrown) {
      throw this.#giveUp(thrown);
    }
  }

  /** Runs `count` when the caller's rate limit allows another batch. */
  async #inTurn<T>(count: () => Promise<T>): Promise<T> {
    const { deadlineMs = 0, giveUpMs, meter, session } = this.#call;
    if (meter === undefined) return await count();
    const dueMs = giveUpMs - (1 - LIMIT_WAIT_PART) * deadlineMs;
    this.#taker.mayOverdraw = this.#appender.meteredBytes < this.#overdraftBytes;
    const endTurn = await meter
      .takeTurn(this.#taker, session.ending, dueMs)
      .catch((thrown: unknown) => {
        throw this.#giveUp(thrown);
      });
    return await count().finally(endTurn);
  }

  #giveUp(thrown: unknown): ProglogError {
    this.#stop = withOutcome(this.#call.toError(thrown), "none");
    this.#hasGivenUp = true;
    if (this.#stop.reason === "RATE_LIMITED") this.#call.session.logDelay(this.#stop);
    return this.#stop;
  }

  #fail({ name, topicId }: ProducedTopic, result: Result, thrown: unknown): void {
    const call = this.#call;
    const error = call.toError(thrown);
    const { errorCode, errorMessage } = call.report(error, APPEND_CODES);
    result.errorCode = errorCode;
    this.#errorCount += 1;
    if (this.#errorCount <= MESSAGES_MAX) {
      result.errorMessage = errorMessage;
      call.hold(TEXT_GROWTH * errorMessage.length);
    }
    if (error instanceof NullKeysError) this.#reportNullKeys(result, error.indexes);
    if (!LOGGED_CODES.has(errorCode)) return;
    this.#warn("Refused a Kafka batch", {
      from: call.session.socket.remoteAddress,
      topic: name || call.service.kafka.findTopic(topicIdOf(topicId ?? ""))?.name,
      reason: error.reason,
      why: errorMessage,
    });
  }

  /** The first batch that a producer has routed by an earlier number of partitions makes it read the metadata again. */
  #retriableAfterSplit(thrown: unknown, partitionId: number): unknown {
    if (!hasReason(thrown, "WRONG_PARTITION")) return thrown;
    const { service, session } = this.#call;
    const topic = service.kafka.findTopic(`${thrown.metadata["topic"]}`);
    if (!hasSplit(topic?.generations) || !session.layouts.isFirstRefusal(partitionId))
      return thrown;
    return new KafkaError("NOT_LEADER_OR_FOLLOWER", thrown.reason, thrown.message);
  }

  /** Names all invalid records or none, because clients take the others to be valid. */
  #reportNullKeys(result: Result, indexes: readonly number[]): void {
    if (this.#recordErrorCount + indexes.length > RECORD_ERRORS_MAX) return;
    const bytes = RECORD_ERROR_BYTES * indexes.length;
    if (this.#call.hold(bytes) !== undefined) {
      this.#call.hold(-bytes);
      return;
    }
    this.#recordErrorCount += indexes.length;
    // librdkafka shows this instead of the message of the batch.
    const batchIndexErrorMessage = "A record of a compacted topic must have a key";
    result.recordErrors = indexes.map((batchIndex) => ({ batchIndex, batchIndexErrorMessage }));
  }
}

function faultOf({ acks }: ProduceHead): ProglogError | undefined {
  if (acks >= -1 && acks <= 1) return undefined;
  return new KafkaError("INVALID_REQUIRED_ACKS", "FIELD_INVALID", "acks must be -1, 0 or 1");
}

function overdueError({ deadlineMs }: KafkaCall): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot append the batch: a rate limit has delayed the request for longer than its timeout of ${deadlineMs} ms`,
  );
}

/** A batch is read whole, so it has the limit of a request message of our own API. @throws BATCH_TOO_LARGE */
function checkSize(batchBytes: number, { server: { limits } }: KafkaCall): void {
  if (batchBytes <= messageBytesMax(limits, false)) return;
  const { requestBytesMax } = limits;
  throw new ProglogError(
    "BATCH_TOO_LARGE",
    `Cannot append a batch of ${batchBytes} bytes: --request-bytes-max allows ${requestBytesMax}`,
    { metadata: { batchBytes, requestBytesMax } },
  );
}
