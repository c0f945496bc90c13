import { ProglogError, shortened } from "../../base/errors.ts";
import { partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import {
  metadataOf,
  type PartitionedTopic,
  partitionRequired,
  shownKey,
} from "../../topics/records/partitioning.ts";

/** Any partition can take the request. */
export const ANY_PARTITION = "any";

/** The partition that the content of a request selects. Undefined if the request has to name one. */
export type ChosenPartition = number | typeof ANY_PARTITION | undefined;

const SPLIT_WRITE =
  "Split the request, or use a transaction (TransactionService.Commit in the API) for an atomic change";
const SPLIT_KEYS = "Split the keys by partition";

/** Collects the keys and record IDs of a request, and checks that one partition has all of them. */
export class PartitionChoice {
  readonly #topic: PartitionedTopic;
  readonly #advice: string;
  #partition: number | undefined;
  /** The key or ID that selected the partition. */
  #first: Uint8Array | string = "";

  /** @param advice what a caller should do if they belong to several */
  constructor(topic: PartitionedTopic, advice = SPLIT_WRITE) {
    this.#topic = topic;
    this.#advice = advice;
  }

  /** Undefined until a key or an ID has selected one. */
  get partition(): number | undefined {
    return this.#partition;
  }

  /** An empty key selects nothing. @throws PARTITION_REQUIRED, KEYS_SPAN_PARTITIONS */
  addKey(bytes: Uint8Array, start = 0, end = bytes.length): void {
    if (start === end) return;
    const topic = this.#topic;
    if (!topic.isByKey) throw partitionRequired(topic, "its clients choose the partition of a key");
    const partition = partitionOfKey(bytes, topic.partitionCount, start, end);
    if (partition !== undefined && partition !== this.#partition)
      this.#select(partition, bytes.subarray(start, end));
  }

  /** Adds the ID of a record without a key. @throws KEYS_SPAN_PARTITIONS */
  addId(id: string): void {
    const partition = partitionOfId(id, this.#topic.partitionCount);
    if (partition !== this.#partition) this.#select(partition, id);
  }

  #select(otherPartition: number, other: Uint8Array | string): void {
    const partition = this.#partition;
    if (partition === undefined) {
      this.#partition = otherPartition;
      this.#first = other;
      return;
    }
    const [key, otherKey] = [textOf(this.#first), textOf(other)];
    throw new ProglogError(
      "KEYS_SPAN_PARTITIONS",
      `Cannot use ${kindOf(this.#first)} ${JSON.stringify(key)} and ${kindOf(other)} ${JSON.stringify(otherKey)} of topic "${this.#topic.name}" in one request: ` +
        `they belong to partitions ${partition} and ${otherPartition}, and a request is atomic only within one partition. ` +
        this.#advice,
      { metadata: { ...metadataOf(this.#topic), key, otherKey, partition, otherPartition } },
    );
  }
}

/** The partition of all these keys, which are read or checked. @throws as {@link PartitionChoice.addKey} */
export function partitionOfKeys(
  keys: readonly Uint8Array[],
  topic: PartitionedTopic,
): ChosenPartition {
  const choice = new PartitionChoice(topic, SPLIT_KEYS);
  for (const key of keys) choice.addKey(key);
  return choice.partition;
}

function kindOf(selector: Uint8Array | string): string {
  return typeof selector === "string" ? "record ID" : "key";
}

function textOf(selector: Uint8Array | string): string {
  return typeof selector === "string" ? shortened(selector, 100) : shownKey(selector);
}
