import { topicOfName } from "../../base/partitions.ts";
import { shownKey } from "../../topics/records/partitioning.ts";
import { type RequestLimits, TRANSACTION_PARTITIONS_MAX } from "../limits.ts";
import { fieldError } from "../request-errors.ts";

/** The tombstones of a transaction that go to several partitions, because their topic is partitioned by client. */
export class Deletions {
  readonly #limits: RequestLimits;
  readonly #keys = new Set<string>();
  #recordCount = 0;
  #byteCount = 0;

  constructor(limits: RequestLimits) {
    this.#limits = limits;
  }

  /** @throws FIELD_INVALID if the transaction cannot hold all copies */
  add(name: string, partitionCount: number, key: Uint8Array, record: Uint8Array): void {
    const { batchBytesMax, batchRecordsMax } = this.#limits;
    const refusal = (limit: string) =>
      fieldError(
        "appends",
        `a tombstone goes to ${partitionCount} partitions of topic "${name}", and a transaction may have at most ${limit}; name the key's partition, or delete the key outside the transaction`,
      );
    if (partitionCount > TRANSACTION_PARTITIONS_MAX)
      throw refusal(`${TRANSACTION_PARTITIONS_MAX} partitions`);
    this.#recordCount += partitionCount;
    this.#byteCount += partitionCount * record.length;
    if (this.#recordCount > batchRecordsMax) throw refusal(`${batchRecordsMax} records`);
    if (this.#byteCount > batchBytesMax) throw refusal(`${batchBytesMax} bytes`);
    this.#keys.add(`${name} ${key.join()}`);
  }

  /**
   * The partitions of a transaction append in no particular order, so a reader could take a copy of the tombstone for the later record.
   * @param name of a topic or a partition @throws FIELD_INVALID
   */
  checkNotDeleted(name: string, key: Uint8Array): void {
    if (this.#keys.size === 0 || !this.#keys.has(`${topicOfName(name)} ${key.join()}`)) return;
    throw fieldError(
      "appends",
      `key ${JSON.stringify(shownKey(key))} is appended after its tombstone, which goes to several partitions of topic "${topicOfName(name)}" in no particular order; name the partition of the tombstone, or append in a later transaction`,
    );
  }
}
