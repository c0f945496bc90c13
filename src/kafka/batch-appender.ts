import type { PooledBuffer } from "../base/buffer-pool.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import { KafkaError } from "../base/kafka-errors.ts";
import type { Decompressed } from "../platform/codecs/decompress.ts";
import {
  CHECK_KAFKA_APPEND,
  KAFKA_APPEND,
  type KafkaAcknowledgement,
} from "../service/kafka/append.ts";
import { ANONYMOUS_GROWN_BYTES_MIN, ANONYMOUS_GROWTH_MAX } from "../service/limits.ts";
import type { TopicRequest } from "../service/operation.ts";
import {
  type ConvertedRecords,
  checkRecords,
  convertRecords,
  invalidBatch,
} from "../storage/batches/from-kafka.ts";
import { keepBatch } from "../storage/batches/kept-batch.ts";
import { KEPT_BYTES_MIN } from "../storage/batches/stored-batch.ts";
import type { KafkaProducerBatch } from "../topics/records/appends.ts";
import { isValidHeaderName } from "../topics/records/record.ts";
import { BatchGrowth } from "./batch-growth.ts";
import type { KafkaCall } from "./call.ts";
import type { FirstBatches } from "./first-batches.ts";
import { type Batch, readBatch } from "./records/decode-batch.ts";
import type { Decompressor } from "./records/decompress.ts";

/** The memory that a converted record takes beyond its bytes: its span, and the spare room of its buffer. */
const RECORD_COST_BYTES = 20;

/** From this version on, a batch adds its partition to the transaction (KIP-890). */
const ADDING_VERSION = 12;

/** What the Produce requests of a server share. */
export interface AppendState {
  readonly decompressor: Decompressor;
  readonly firstBatches: FirstBatches;
}

/** A batch that has its place in the partition's order. */
export interface Appending {
  readonly result: Promise<KafkaAcknowledgement>;
}

interface Received extends Batch {
  readonly buffer: PooledBuffer | undefined;
}

/** The form in which an append needs its records: converted, as they were sent, or both because their keys are checked. */
type Form = "converted" | "kept" | "both";

interface Converted extends ConvertedRecords {
  /** Returns its buffers to the pool. */
  readonly release: () => void;
}

/**
 * Appends the batches of one Produce. {@link begin} takes each through these steps:
 *
 * 1. Its header and checksum are checked.
 * 2. The records are decompressed and validated. Unless the topic stores the batch as it is, they are converted to our format.
 *    The memory budget counts their converted size in either case, because a feature may need them later.
 * 3. `KAFKA_APPEND` appends them. Whatever `acks` is, the batch is committed like any other append.
 */
export class BatchAppender {
  readonly #call: KafkaCall;
  readonly #shared: AppendState;
  /** What the batches have counted against the caller's rate limit. */
  meteredBytes = 0;
  /** That of the request; empty if it has none. */
  transactionalId = "";

  constructor(call: KafkaCall, shared: AppendState) {
    this.#call = call;
    this.#shared = shared;
  }

  /**
   * When it resolves or rejects, the caller may release `buffer`, and its meter has counted the batch.
   * @param buffer consists of `HEADROOM_BYTES` and `bytes`
   */
  async begin(
    address: Required<Pick<TopicRequest, "topic" | "topicId">>,
    bytes: Uint8Array | null,
    buffer: PooledBuffer | undefined,
  ): Promise<Appending> {
    this.#meter(bytes?.length ?? 0);
    const batch = { ...readBatch(bytes), buffer };
    const attempt = batch.producer && this.#shared.firstBatches.begin(address, batch.producer);
    try {
      const appending = await this.#append(address, batch, attempt?.producer).catch(
        async (thrown: unknown) => {
          if (!(await this.#excusesTimes(address, thrown))) throw thrown;
          return await this.#append(address, { ...batch, dropsTimes: true }, attempt?.producer);
        },
      );
      if (attempt !== undefined) appending.result.then(attempt.succeeded, attempt.failed);
      return appending;
    } catch (thrown) {
      attempt?.failed();
      throw thrown;
    }
  }

  async #append(address: TopicRequest, batch: Received, kafkaProducer?: KafkaProducerBatch) {
    const call = this.#call;
    const claim = batch.isTransactional ? this.#claimOf(batch) : undefined;
    const isPlain = batch.codec === 0 && batch.body.length < KEPT_BYTES_MIN;
    const form = isPlain ? "converted" : await this.#formOf(address, batch);
    let converted: Converted | undefined = await this.#convert(batch, form);
    const addedBytes = Math.max(0, converted.recordBytes - batch.body.length);
    const grownBytes = addedBytes + batch.count * RECORD_COST_BYTES;
    this.#meter(addedBytes);
    const growth = new BatchGrowth(call, grownBytes);
    if (!growth.tryTake()) {
      // A refusal would let later batches overtake this one. So it waits, and holds no more than its own size meanwhile.
      converted.release();
      converted = undefined;
      await growth.take();
    }
    converted ??= await this.#convert(batch, form).catch((thrown: unknown) => {
      growth.release();
      throw thrown;
    });
    const { hasNullKey, records, release } = converted;
    const result = call.run(KAFKA_APPEND, {
      ...address,
      records,
      hasNullKey,
      kafkaProducer,
      clientId: call.clientId,
      claim,
    });
    // The proposal of a batch that has failed may still hold its records.
    result.then(release, () => {});
    return { result: result.finally(growth.release) };
  }

  #claimOf({ producer }: Batch) {
    const name = this.transactionalId;
    if (name === "" || producer === undefined)
      throw invalidBatch(
        "transactions need a transactional ID, a producer ID and sequence numbers",
      );
    return {
      producer: { name, producerId: Number.parseInt(producer.id, 16), epoch: producer.epoch },
      mode: this.#call.version >= ADDING_VERSION ? "begin" : "verify",
    } as const;
  }

  /** With `LogAppendTime`, a producer's timestamps need not be valid. */
  async #excusesTimes(address: TopicRequest, thrown: unknown): Promise<boolean> {
    if (!(thrown instanceof KafkaError) || thrown.code !== "INVALID_TIMESTAMP") return false;
    return (await this.#call.run(CHECK_KAFKA_APPEND, address)).showsAppendTime;
  }

  async #formOf(address: TopicRequest, { codec }: Batch): Promise<Form> {
    try {
      const { checksKeys, keepsBatches } = await this.#call.run(CHECK_KAFKA_APPEND, address);
      if (!keepsBatches) return "converted";
      return checksKeys ? "both" : "kept";
    } catch (thrown) {
      // Nothing is decompressed for a caller without a grant on the topic, or for a partition that is led elsewhere.
      if (codec !== 0 || hasReason(thrown, "ACCESS_DENIED")) throw thrown;
      // The append reports the error, unless the caller lacks a grant on a key. That denial comes first.
      return "converted";
    }
  }

  async #convert(batch: Received, form: Form): Promise<Converted> {
    if (batch.codec === 0) return this.#convertBody(batch, batch.body, form);
    return await this.#decompress(batch, ({ bytes, isStandard }) =>
      this.#convertBody(batch, bytes, isStandard ? form : "converted"),
    );
  }

  /** @param body the records of `batch`, which are valid only during this call */
  #convertBody(batch: Received, body: Uint8Array, form: Form): Converted {
    const call = this.#call;
    const { batchBytesMax } = call.server.limits;
    try {
      const kept = form === "converted" ? undefined : this.#keep(batch, body, form);
      if (kept !== undefined) return kept;
      const { allocate, release } = call.borrowBuffers();
      return { ...convertRecords(batch, body, batchBytesMax, allocate), release };
    } catch (thrown) {
      this.#meter(Math.max(0, body.length - batch.body.length));
      throw thrown;
    }
  }

  /** @returns undefined if the batch has to be converted, which also finds the error in an invalid header name */
  #keep(batch: Received, body: Uint8Array, form: Form): Converted | undefined {
    const { buffers, server } = this.#call;
    const checked = checkRecords(batch, body, server.limits.batchBytesMax, isValidHeaderName);
    const records = keepBatch({ ...batch, bodyBytes: body.length }, checked, buffers);
    if (records === undefined) return undefined;
    // A later conversion would decompress the batch again, on the main thread and outside the caller's share.
    if (form === "both") records.convert(body);
    const { buffer } = batch;
    buffer?.retain();
    const release = () => {
      records.dropRecords();
      buffer?.release();
    };
    return { ...checked, records, release };
  }

  /** @throws BATCH_TOO_LARGE; as {@link Decompressor.decompress} */
  async #decompress<T>(
    { body: compressed, codec }: Batch,
    use: (body: Decompressed) => T,
  ): Promise<T> {
    const { access, decompression, server } = this.#call;
    const { batchBytesMax } = server.limits;
    const anonymousMax = Math.max(
      ANONYMOUS_GROWN_BYTES_MIN,
      ANONYMOUS_GROWTH_MAX * compressed.length,
    );
    const bytesMax = access.isAnonymous ? Math.min(batchBytesMax, anonymousMax) : batchBytesMax;
    let bodyBytes: number | undefined;
    const decompress = () =>
      this.#shared.decompressor.decompress(codec, compressed, bytesMax, (body) => {
        bodyBytes = body.bytes.length;
        return use(body);
      });
    try {
      // A batch that fails, or that goes to the thread pool, can cost as much as one of the largest size.
      const result = await decompression.run(() => bodyBytes ?? bytesMax, decompress);
      if (result !== undefined) return result;
    } finally {
      if (bodyBytes === undefined) this.#meter(bytesMax);
    }
    throw new ProglogError(
      "BATCH_TOO_LARGE",
      `Cannot append a batch: it has more than ${bytesMax} bytes when it is decompressed`,
      { metadata: { batchBytesMax: bytesMax } },
    );
  }

  #meter(bytes: number): void {
    this.meteredBytes += bytes;
    this.#call.meter?.use("bytes", bytes);
  }
}
