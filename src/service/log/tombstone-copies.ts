/*
 * In a topic that is partitioned by client, any partition may have records of a key. The leader that is about to append a
 * tombstone first copies it to the other partitions that have its key, so that no copy is newer than a later record (ADR 105).
 */
import { hasReason, ProglogError, withMetadata } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import type { ClusterTransactions } from "../../cluster/transactions/cluster-transactions.ts";
import type { CallKind, RequestOf } from "../../cluster/transactions/messages.ts";
import { keyOf } from "../../cluster/transactions/parts.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import type { PartitionOfTopic } from "../../topics/records/partitioning.ts";
import { isTombstone } from "../../topics/records/record.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES } from "../limits.ts";
import { mayHaveWritten, renumbered, SubBatches } from "./sub-batch.ts";

/** The tombstones that are looked up and copied together have about this much memory. */
const CHUNK_BYTES = 64 * KIB;

/** The memory of the calls in flight, unless one call needs more. */
const IN_FLIGHT_BYTES = 256 * KIB;

/** The memory of a call beside its keys and records. */
const CALL_BYTES = 4 * KIB;

/** Makes the calls for the keys of one request in the partitions of one topic. */
export class PartitionSweep {
  readonly #transactions: ClusterTransactions;
  readonly #topic: string;
  readonly #context: RequestContext;

  constructor(transactions: ClusterTransactions, topic: string, context: RequestContext) {
    this.#transactions = transactions;
    this.#topic = topic;
    this.#context = context;
  }

  /**
   * Finds the partitions that have a record of one of the keys, even a tombstone or an open record. It needs no permission to read.
   * @returns for each of them, a flag for each key
   */
  async find(partitions: readonly number[], keys: readonly Uint8Array[]) {
    const found = new Map<number, Uint8Array>();
    const bytes = keys.reduce((sum, key) => sum + key.length + OBJECT_BYTES, 0);
    await this.each(partitions, bytes, async (partition) => {
      const { versions } = await this.call(partition, "findVersions", { keys, countsOpen: true });
      const flags = Uint8Array.from(versions, (one) => Number(one !== undefined));
      if (flags.includes(1)) found.set(partition, flags);
    });
    return found;
  }

  /** @param bytes the size of each call @throws RATE_LIMITED */
  async each(
    partitions: readonly number[],
    bytes: number,
    work: (partition: number) => Promise<void>,
  ) {
    const context = this.#context;
    const callBytes = CALL_BYTES + 2 * bytes;
    const atOnce = Math.min(partitions.length, Math.ceil(IN_FLIGHT_BYTES / callBytes));
    const refusal = context.retain(atOnce * callBytes);
    if (refusal !== undefined) throw refusal;
    try {
      await forEachOf(partitions, atOnce, async (partition) => {
        if (context.reason !== undefined) throw withMetadata(context.reason, { outcome: "none" });
        await work(partition);
      });
    } finally {
      context.free(atOnce * callBytes);
    }
  }

  /** @throws an error that names the `partition` */
  async call<Kind extends CallKind>(partition: number, kind: Kind, request: RequestOf<Kind>) {
    const topic = this.#topic;
    const name = partitionName(topic, partition);
    const partitionId = this.#transactions.partitionIdOf(name);
    if (partitionId === undefined) throw topicNotFound(name);
    try {
      return await this.#transactions.call(partitionId, kind, request);
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      const { cause } = thrown;
      if (!hasReason(thrown, "TRANSACTION_PENDING") || !(cause instanceof ProglogError))
        throw withMetadata(thrown, { partition: `${partition}` });
      const isDoubtful = kind === "appendCopies" && cause.metadata["outcome"] !== "none";
      throw new ProglogError(
        "NO_QUORUM",
        `Cannot delete a key of topic "${topic}": partition ${partition} may have the key, and is unavailable. ${cause.message}`,
        { metadata: { topic, partition, outcome: isDoubtful ? "unknown" : "none" }, cause },
      );
    }
  }
}

/** The copies of the tombstones of one batch. */
export class TombstoneCopies {
  readonly #sweep: PartitionSweep;
  readonly #batches: SubBatches;
  readonly #others: readonly number[];
  readonly #writer: string | undefined;
  /** The indexes of the tombstones that have a key. */
  readonly #chunks: { readonly indexes: number[]; bytes: number }[] = [];
  /** Whether a copy may have been appended. */
  mayBeDone = false;

  constructor(
    transactions: ClusterTransactions,
    { index: own, topic }: PartitionOfTopic,
    batch: ConstructorParameters<typeof SubBatches>[0],
    context: RequestContext,
  ) {
    this.#sweep = new PartitionSweep(transactions, topic.name, context);
    this.#batches = new SubBatches(batch);
    this.#others = allPartitions(topic.partitionCount).filter((one) => one !== own);
    this.#writer = context.writer;
    for (let index = 0; index < batch.records.count; index += 1) {
      const record = this.#batches.recordAt(index);
      if (!isTombstone(record) || keyOf(record) === undefined) continue;
      let chunk = this.#chunks.at(-1);
      if (chunk === undefined || chunk.bytes >= CHUNK_BYTES) {
        chunk = { indexes: [], bytes: 0 };
        this.#chunks.push(chunk);
      }
      chunk.indexes.push(index);
      chunk.bytes += record.length + 2 * OBJECT_BYTES;
    }
  }

  /** @param isWanted is asked once, before the first copy. If it says false, nothing is copied */
  async append(isWanted: () => Promise<boolean>): Promise<void> {
    for (const { bytes, indexes } of this.#chunks) {
      const keys = indexes.flatMap((index) => keyOf(this.#batches.recordAt(index)) ?? []);
      const found = await this.#sweep.find(this.#others, keys);
      if (found.size === 0) continue;
      if (!this.mayBeDone && !(await isWanted())) return;
      await this.#sweep.each([...found.keys()], bytes, (partition) =>
        this.#copyTo(
          partition,
          indexes.filter((_, at) => found.get(partition)?.[at]),
        ),
      );
    }
  }

  async #copyTo(partition: number, indexes: readonly number[]): Promise<void> {
    const records = indexes.map((index) => this.#batches.recordAt(index));
    const { options } = this.#batches.of(indexes);
    try {
      await this.#sweep.call(partition, "appendCopies", { options, records, writer: this.#writer });
      this.mayBeDone = true;
    } catch (thrown) {
      if (mayHaveWritten(thrown)) this.mayBeDone = true;
      throw renumbered(thrown, indexes);
    }
  }
}
