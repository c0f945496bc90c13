import type { LogFields, Random } from "../../base/environment.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { KAFKA_CODES, KafkaError } from "../../base/kafka-errors.ts";
import { pause, pauseUnlessAborted } from "../../base/pause.ts";
import type { Reason } from "../../base/reasons.ts";
import { MIB } from "../../base/units.ts";
import { LARGE_MESSAGE_BYTES } from "../../service/admission/intake.ts";
import type { ServerContext } from "../../service/context.ts";
import { CHECK_KAFKA_APPEND, KAFKA_APPEND } from "../../service/kafka/append.ts";
import {
  ANONYMOUS_GROWN_BYTES_MIN,
  ANONYMOUS_GROWTH_MAX,
  messageBytesMax,
} from "../../service/limits.ts";
import { AUTHORIZE, type TopicRequest } from "../../service/operation.ts";
import type { KafkaProducerBatch } from "../../topics/topics.ts";
import { resolvePartition, type TopicReference, topicIdOf } from "../addressing.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import type { BorrowedBuffers } from "../borrowed-buffers.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, noTransactions, OF_PARTITIONS } from "../errors.ts";
import { FirstBatches } from "../first-batches.ts";
import {
  INIT_PRODUCER_ID,
  PRODUCE,
  type ProduceRequest,
  type ProduceResponse,
} from "../gen/messages.ts";
import {
  type Batch,
  type ConvertedRecords,
  convertRecords,
  readBatch,
} from "../records/decode-batch.ts";
import { Decompressor } from "../records/decompress.ts";
import type { Init } from "../wire/schema.ts";

type PartitionFields = Init<ProduceResponse["responses"][0]["partitionResponses"][0]>;

/** An error that is not listed may have followed the append, so it does not claim a failure. */
const APPEND_CODES: ErrorCodes = {
  byReason: {
    ...OF_PARTITIONS,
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

const INIT_CODES: ErrorCodes = {
  byReason: denialsAs("CLUSTER_AUTHORIZATION_FAILED"),
  otherwise: "COORDINATOR_LOAD_IN_PROGRESS",
};

/** After this many decompressed bytes, a request lets other work run. */
const TURN_BYTES = MIB;

/** The memory that a converted record takes beyond its bytes: its span, and the spare room of its buffer. */
const RECORD_COST_BYTES = 20;

/** Batches that grow much wait while this part of the budget for requests is growth, as large requests wait for the intake. */
const GROWN_BYTES_PART = 1 / 8;

/** How often a batch that waits for memory checks the budget. */
const ROOM_CHECK_MS = 20;

interface Converted extends ConvertedRecords {
  readonly buffers: BorrowedBuffers;
}

export function produceApis({ clock, limits }: ServerContext, random: Random, warn: Warn): Api[] {
  const shared = {
    decompressor: new Decompressor(),
    firstBatches: new FirstBatches(clock),
    warn,
    grownBytes: 0,
  };
  return [
    api(PRODUCE, (request, call) => new Produce(request, call, shared).serve(), {
      bytesMax: messageBytesMax(limits, false),
      isPipelined: true,
      // librdkafka does not compress unless version 0 is listed (KAFKA-18659).
      announcedFrom: 0,
    }),
    // A partition learns of a producer from its first batch, so an ID only has to be unique.
    api(
      INIT_PRODUCER_ID,
      async ({ transactionalId }, call) => {
        try {
          if (transactionalId !== null) throw noTransactions();
          await call.run(AUTHORIZE, undefined);
          return { producerId: random.safeInteger(), producerEpoch: 0 };
        } catch (thrown) {
          return { ...call.report(thrown, INIT_CODES), producerId: -1, producerEpoch: -1 };
        }
      },
      { bytesMax: SMALL_REQUEST_BYTES },
    ),
  ];
}

interface Shared {
  readonly decompressor: Decompressor;
  readonly firstBatches: FirstBatches;
  readonly warn: Warn;
  /** The memory by which the batches of all requests in flight have grown. */
  grownBytes: number;
}

/**
 * Serves one Produce. It takes the batches through these steps one after the other, and then waits for all of them:
 *
 * 1. The partition is resolved, and the batch's header is checked.
 * 2. The records are decompressed and converted to our format, within the memory budget.
 * 3. `KAFKA_APPEND` appends them. Whatever `acks` is, the batch is committed like any other append.
 */
class Produce {
  readonly #request: ProduceRequest;
  readonly #call: KafkaCall;
  readonly #shared: Shared;
  /** One for each partition of the request so far. They never reject. */
  readonly #results: Promise<PartitionFields>[] = [];
  /** The memory by which the batches in flight exceed their size in the request. */
  #grownBytes = 0;
  #turnBytes = 0;

  constructor(request: ProduceRequest, call: KafkaCall, shared: Shared) {
    this.#request = request;
    this.#call = call;
    this.#shared = shared;
  }

  async serve(): Promise<Init<ProduceResponse> | undefined> {
    const { acks, timeoutMs, topicData } = this.#request;
    const call = this.#call;
    call.limitTime(timeoutMs);
    for (const topic of topicData) {
      for (const { index, records } of topic.partitionData) {
        await call.pace();
        try {
          await this.#begin(topic, index, records);
        } catch (thrown) {
          this.#results.push(Promise.resolve(this.#failure(topic, index, thrown)));
        }
      }
    }
    call.onOrdered();
    const results = await Promise.all(this.#results);
    if (acks === 0) {
      // Closing the connection is the only way to make such a client look for the leader.
      if (call.outcome !== undefined) throw call.outcome;
      return undefined;
    }
    let end = 0;
    const responses = topicData.map(({ name, partitionData, topicId }) => {
      end += partitionData.length;
      return { name, topicId, partitionResponses: results.slice(end - partitionData.length, end) };
    });
    return { responses };
  }

  /** Resolves when the batch has its place in the partition's order. */
  async #begin(topic: TopicReference, index: number, bytes: Uint8Array | null): Promise<void> {
    const call = this.#call;
    this.#checkRequest();
    const address = resolvePartition(call, topic, index);
    const batch = readBatch(bytes);
    const attempt = batch.producer && this.#shared.firstBatches.begin(address, batch.producer);
    try {
      const appending = await this.#append(address, batch, attempt?.producer);
      const result = appending.result.then(
        ({ firstOffset, logStartOffset }) => {
          attempt?.succeeded();
          return { index, baseOffset: firstOffset, logStartOffset };
        },
        (thrown: unknown) => {
          attempt?.failed();
          return this.#failure(topic, index, thrown);
        },
      );
      this.#results.push(result);
    } catch (thrown) {
      attempt?.failed();
      throw thrown;
    }
  }

  async #append(address: TopicRequest, batch: Batch, kafkaProducer?: KafkaProducerBatch) {
    const call = this.#call;
    // Nothing is decompressed for a caller without a grant on the topic, or for a partition that is led elsewhere.
    if (batch.codec !== 0) await call.run(CHECK_KAFKA_APPEND, address);
    let converted: Converted | undefined = await this.#convert(batch);
    const addedBytes = Math.max(0, converted.records.bytes.length - batch.body.length);
    const grownBytes = addedBytes + batch.count * RECORD_COST_BYTES;
    call.meter?.use("bytes", addedBytes);
    if (!this.#tryGrow(grownBytes)) {
      // A refusal would let later batches overtake this one. So it waits, and holds no more than its request meanwhile.
      converted.buffers.release();
      converted = undefined;
      await this.#growLater(grownBytes);
    }
    const shrink = () => this.#grow(-grownBytes);
    converted ??= await this.#convert(batch).catch((thrown: unknown) => {
      shrink();
      throw thrown;
    });
    const { buffers, hasNullKey, records } = converted;
    const result = call.run(KAFKA_APPEND, { ...address, records, hasNullKey, kafkaProducer });
    // The proposal of a batch that has failed may still hold its records.
    result.then(buffers.release, () => {});
    return { result: result.finally(shrink) };
  }

  async #convert(batch: Batch): Promise<Converted> {
    const { batchBytesMax } = this.#call.server.limits;
    const body = batch.codec === 0 ? batch.body : await this.#decompress(batch.codec, batch.body);
    const buffers = this.#call.borrowBuffers();
    return { ...convertRecords(batch, body, batchBytesMax, buffers.allocate), buffers };
  }

  #checkRequest(): void {
    const { acks, transactionalId } = this.#request;
    if (transactionalId !== null && transactionalId !== "") throw noTransactions();
    if (acks >= -1 && acks <= 1) return;
    throw new KafkaError("INVALID_REQUIRED_ACKS", "FIELD_INVALID", "acks must be -1, 0 or 1");
  }

  /** @throws BATCH_TOO_LARGE; as {@link Decompressor.decompress} */
  async #decompress(codec: number, compressed: Uint8Array): Promise<Uint8Array> {
    const { isAnonymous, server } = this.#call;
    const { batchBytesMax } = server.limits;
    // A small request must not hold more memory than one large batch does.
    if (this.#grownBytes > batchBytesMax / 2) await Promise.all(this.#results);
    else if (this.#turnBytes > TURN_BYTES) await pause(server.clock, 0);
    if (this.#turnBytes > TURN_BYTES) this.#turnBytes = 0;
    const anonymousMax = Math.max(
      ANONYMOUS_GROWN_BYTES_MIN,
      ANONYMOUS_GROWTH_MAX * compressed.length,
    );
    const bytesMax = isAnonymous ? Math.min(batchBytesMax, anonymousMax) : batchBytesMax;
    // A batch that fails has cost as much as one of the largest size.
    this.#turnBytes += bytesMax;
    const body = await this.#shared.decompressor.decompress(codec, compressed, bytesMax);
    if (body === undefined) {
      throw new ProglogError(
        "BATCH_TOO_LARGE",
        `Cannot append a batch: it has more than ${bytesMax} bytes when it is decompressed`,
        { metadata: { batchBytesMax: bytesMax } },
      );
    }
    this.#turnBytes -= bytesMax - body.length;
    return body;
  }

  #grow(bytes: number): ProglogError | undefined {
    this.#grownBytes += bytes;
    this.#shared.grownBytes += bytes;
    return this.#call.hold(bytes);
  }

  #tryGrow(bytes: number): boolean {
    const grownBytesMax = GROWN_BYTES_PART * this.#call.server.limits.bodyBytesMax;
    if (bytes > LARGE_MESSAGE_BYTES && this.#shared.grownBytes > grownBytesMax) return false;
    if (this.#grow(bytes) === undefined) return true;
    this.#grow(-bytes);
    return false;
  }

  /** @throws the reason of the call, if it is aborted before the budget has room */
  async #growLater(bytes: number): Promise<void> {
    const call = this.#call;
    do {
      await pauseUnlessAborted(call.server.clock, ROOM_CHECK_MS, call);
      if (call.reason !== undefined) throw withOutcome(call.reason, "none");
    } while (!this.#tryGrow(bytes));
  }

  /** The offset is -1, because a client could take any other for a success. */
  #failure({ name, topicId }: TopicReference, index: number, thrown: unknown): PartitionFields {
    const call = this.#call;
    const error = call.toError(thrown);
    const fields = call.report(error, APPEND_CODES);
    if (LOGGED_CODES.has(fields.errorCode)) {
      this.#shared.warn("Refused a Kafka batch", {
        from: call.session.socket.remoteAddress,
        topic: name || call.service.findTopic(topicIdOf(topicId ?? ""))?.name,
        reason: error.reason,
        why: fields.errorMessage,
      });
    }
    return { index, baseOffset: -1, ...fields };
  }
}
