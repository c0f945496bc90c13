import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { KAFKA_GROUPS_MAX } from "../groups/kafka-offsets.ts";
import { TRANSACTION_KEY, type TransactionKey } from "./commands.ts";
import { textOf } from "./table.ts";

/** A Kafka group that commits this long after a split no longer has records that it has fetched before. It decides outcomes. */
export const FETCHED_US_MAX = 3_600_000_000;

/** The memory of a transaction, and of a group beside its name. */
const ENTRY_BYTES = 192;

const SHARED = struct({
  key: TRANSACTION_KEY,
  /** The topic's number of partitions before the first split at which the transaction was open. */
  countBefore: INTEGER,
  /** Absent while it is open. */
  isCommitted: optional(FLAG),
});

/** A transaction that the children of a partition have inherited. */
export type SharedTransaction = Decoded<typeof SHARED>;

const TABLE = struct({
  shared: listOf(SHARED),
  splitUs: INTEGER,
  refused: listOf(struct({ group: TEXT, number: INTEGER })),
});

/**
 * What the parent of a split owes to transactions (ADR 109): a part of `PartitionState`.
 *
 * Invariant: a transaction that was open at a split stays here until all children have applied its outcome.
 */
export class SplitTransactions {
  readonly #shared = new Map<string, SharedTransaction>();
  #splitUs = 0;
  /** By Kafka group, the number of the transaction that {@link mustRewind} has refused. */
  readonly #refused = new Map<string, number>();

  get isUnused(): boolean {
    return this.#shared.size === 0 && this.#splitUs === 0;
  }

  /** When the partition was last split; 0 in a child that has not been. */
  get splitUs(): number {
    return this.#splitUs;
  }

  get memoryBytes(): number {
    return ENTRY_BYTES * this.#shared.size;
  }

  /** The memory that consumers cause. */
  get offsetMemoryBytes(): number {
    let bytes = 0;
    for (const group of this.#refused.keys()) bytes += ENTRY_BYTES + 2 * group.length;
    return bytes;
  }

  /** The transactions whose outcome a child may lack. */
  get unfinishedCount(): number {
    return this.#shared.size;
  }

  unfinished(): IterableIterator<SharedTransaction> {
    return this.#shared.values();
  }

  of(key: TransactionKey): SharedTransaction | undefined {
    return this.#shared.size === 0 ? undefined : this.#shared.get(textOf(key));
  }

  split(open: Iterable<{ readonly key: TransactionKey }>, countBefore: number, clockUs: number) {
    for (const { key } of open)
      this.#shared.set(textOf(key), this.of(key) ?? { key, countBefore, isCommitted: undefined });
    this.#splitUs = clockUs;
    this.#refused.clear();
  }

  /** Only the first outcome counts, as in the partition itself. */
  end(key: TransactionKey, isCommitted: boolean): void {
    const shared = this.of(key);
    if (shared !== undefined && shared.isCommitted === undefined)
      this.#shared.set(textOf(key), { ...shared, isCommitted });
  }

  /** All children have applied the outcome. */
  forget(key: TransactionKey): void {
    if (this.of(key)?.isCommitted !== undefined) this.#shared.delete(textOf(key));
  }

  /**
   * Whether a transaction must not commit the offset of a Kafka group that may have fetched foreign records, which the
   * children deliver again. After one abort, it reads from its committed offset. A forgotten group aborts once more.
   */
  mustRewind(group: string, { number }: TransactionKey): boolean {
    const refused = this.#refused.get(group) ?? number;
    this.#refused.set(group, refused);
    const [oldest = group] = this.#refused.keys();
    if (this.#refused.size > KAFKA_GROUPS_MAX) this.#refused.delete(oldest);
    return refused === number;
  }

  /** Bytes: see {@link TABLE}. */
  encode(writer: ByteWriter): void {
    const refused = Array.from(this.#refused, ([group, number]) => ({ group, number }));
    TABLE.write(writer, { shared: [...this.unfinished()], splitUs: this.#splitUs, refused });
  }

  static decode(reader: ByteReader): SplitTransactions {
    const { shared, splitUs, refused } = TABLE.read(reader);
    const table = new SplitTransactions();
    for (const one of shared) table.#shared.set(textOf(one.key), one);
    table.#splitUs = splitUs;
    for (const { group, number } of refused) table.#refused.set(group, number);
    return table;
  }
}
