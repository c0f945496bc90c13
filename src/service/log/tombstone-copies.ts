import { allPartitions } from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import type { ClusterTransactions } from "../../cluster/transactions/cluster-transactions.ts";
import { keyOf } from "../../cluster/transactions/parts.ts";
import type { PartitionOfTopic } from "../../topics/records/partitioning.ts";
import { isTombstone } from "../../topics/records/record.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES } from "../limits.ts";
import { PartitionSweep } from "./partition-sweep.ts";
import { mayHaveWritten, renumbered, SubBatches } from "./sub-batch.ts";

/** The tombstones that are looked up and copied together have about this much memory. */
const CHUNK_BYTES = 64 * KIB;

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
