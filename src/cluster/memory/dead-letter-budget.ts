import type { Clock } from "../../base/environment.ts";
import type { PackedBytes } from "../../topics/groups/dead-letters/packed-letters.ts";
import { packedBytesOf } from "../../topics/groups/dead-letters/planner.ts";
import { firstIdOf, partitionOf } from "../../topics/partitioning.ts";
import type { LocalEntry, PartitionCheckpointer } from "../replicas/open-partition.ts";

/** Reasons have a budget of their own, which is this part of the other one. */
const FAILURES_PART = 1 / 4;
/** A topic may use this part of what the other topics leave. */
const TOPIC_PART = 7 / 8;
/** The other replicas are counted again after this time. */
const COUNT_MS = 250;

interface LocalReplica {
  readonly entry: LocalEntry;
  readonly partition: PartitionCheckpointer;
}

/**
 * The memory of the packed dead letters in all replicas of a node. They are replicated, so the leader of a partition decides
 * for all its replicas, by what its own node holds.
 */
export class DeadLetterBudget {
  readonly #bytesMax: number;
  readonly #clock: Clock;
  readonly #replicas: () => readonly LocalReplica[];
  /** The replicas that have packed dead letters, by their IDs. */
  readonly #counted = new Map<number, PackedBytes & { readonly topicId: number }>();
  #countedMs = Number.NEGATIVE_INFINITY;

  constructor(bytesMax: number, clock: Clock, replicas: () => readonly LocalReplica[]) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
    this.#replicas = replicas;
  }

  /** Returns by how much the replica may grow, which is negative if its topic has more than its share. */
  freeFor(replica: LocalReplica): PackedBytes {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#countedMs >= COUNT_MS) {
      this.#countedMs = nowMs;
      this.#counted.clear();
      for (const other of this.#replicas()) this.#count(other);
    }
    const ownId = this.#count(replica);
    let rowBytes = TOPIC_PART * this.#bytesMax;
    let failureBytes = FAILURES_PART * rowBytes;
    for (const used of this.#counted.values()) {
      const weight = used.topicId === ownId ? 1 : TOPIC_PART;
      rowBytes -= weight * used.rowBytes;
      failureBytes -= weight * used.failureBytes;
    }
    return { rowBytes, failureBytes };
  }

  /** @returns the ID that all partitions of its topic share */
  #count({ entry, partition }: LocalReplica): number {
    const topicId = firstIdOf(partitionOf(entry)?.topic ?? entry);
    const used = packedBytesOf(partition.machine.state.groups);
    if (used.rowBytes > 0) this.#counted.set(entry.id, { ...used, topicId });
    else this.#counted.delete(entry.id);
    return topicId;
  }
}
