/* Keeps a replica from serving requests while only one of its state and its server's catalogue has a split (ADR 109). */

import { ProglogError } from "../../base/errors.ts";
import { hasSplit } from "../../base/generations.ts";
import { grownError, type PartitionOfTopic } from "../records/partitioning.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { type Lineage, splitOffsetOf } from "../state/splits.ts";

interface GatedReplica {
  readonly info: { readonly name: string };
  /** As the catalogue has it. */
  readonly partition: PartitionOfTopic | undefined;
}

export class SplitGate {
  readonly #replica: GatedReplica;
  readonly #state: Pick<PartitionState, "lineage" | "settings">;

  constructor(replica: GatedReplica, state: Pick<PartitionState, "lineage" | "settings">) {
    this.#replica = replica;
    this.#state = state;
  }

  /** The topic's number of partitions in the catalogue. */
  get partitionCount(): number {
    return this.#replica.partition?.topic.partitionCount ?? 1;
  }

  get lineage(): Lineage | undefined {
    return this.#state.lineage;
  }

  /** Whether the state or the catalogue has a split. */
  get hasSplit(): boolean {
    return (
      this.#state.lineage !== undefined || hasSplit(this.#replica.partition?.topic.generations)
    );
  }

  get isClosed(): boolean {
    return this.hasSplit && this.#appliedCount !== this.partitionCount;
  }

  /** The number of partitions after the first split of the catalogue that the state lacks, if there is one. */
  get nextCount(): number | undefined {
    const generations = this.#replica.partition?.topic.generations;
    return generations?.find((one) => one.isSplit && one.partitionCount > this.#appliedCount)
      ?.partitionCount;
  }

  /** No record from this offset on was inherited. It is 0 without a split. */
  get splitOffset(): number {
    return splitOffsetOf(this.#state.lineage);
  }

  /** The offset at which this partition, or its ancestor, was divided when the topic had so many. */
  offsetOfSplitFrom(partitionCount: number): number | undefined {
    return this.#state.lineage?.splits.find((one) => one.countBefore === partitionCount)?.offset;
  }

  get #appliedCount(): number {
    return this.#state.settings.partitions ?? 1;
  }

  /** Whether work that began at this {@link partitionCount} overlaps a split. What it has read may then lack records. */
  isSplitSince(partitionCount: number): boolean {
    return this.hasSplit && (this.isClosed || partitionCount !== this.partitionCount);
  }

  /** @throws {@link error} if {@link isSplitSince} is true */
  check(partitionCount = this.partitionCount): void {
    if (this.isSplitSince(partitionCount)) throw this.error();
  }

  /** After this error, the service waits and routes the request again. */
  error(): ProglogError {
    const topic = this.#replica.info.name;
    const message = `Cannot serve topic "${topic}" at the moment: its partitions are being split; try again`;
    const metadata = { topic, outcome: "none", isSplitting: "true" };
    return new ProglogError("NOT_LEADER", message, { metadata });
  }

  /** The error for a batch that was routed by so many partitions, if {@link isSplitSince} is true. */
  refusalOf(partitionCount: number): ProglogError {
    const topic = this.#replica.partition?.topic;
    const earlier = topic?.generations?.find((one) => one.partitionCount === partitionCount);
    const isKnown = topic !== undefined && earlier !== undefined && earlier.id !== topic.id;
    return isKnown && !this.isClosed ? grownError(topic, earlier) : this.error();
  }
}

/** Returns a {@link SplitGate.check} for work that begins now. */
export function splitCheckOf({ splitGate }: { readonly splitGate?: SplitGate }): () => void {
  const partitionCount = splitGate?.partitionCount;
  return () => splitGate?.check(partitionCount);
}

/** Whether this is a {@link SplitGate.error}. */
export function isSplitting(thrown: unknown): thrown is ProglogError {
  return thrown instanceof ProglogError && thrown.metadata["isSplitting"] !== undefined;
}
