/*
 * The protocol cannot tell a client that a topic has split (ADR 109), and clients read the metadata only every five minutes.
 * Until then a producer's batches fail, and a classic group leaves the new partitions unread. But most clients read it again
 * when they lose a connection, and all do after NOT_LEADER_OR_FOLLOWER.
 */
import { hasSplit } from "../base/generations.ts";
import type { KafkaDirectory } from "../service/kafka/directory.ts";

/** How often the connections are checked for topics that have split. */
export const LAYOUT_CHECK_MS = 500;

/** A client with more topics learns of the splits of the others at its next refresh. */
const TOPICS_MAX = 256;
const ENTRY_BYTES = 96;

/** The numbers of partitions that the topics of one connection had when it first used them. */
export class KnownLayouts {
  /** By topic ID. */
  readonly #counts = new Map<number, number>();
  /** The IDs of the partitions for which {@link isFirstRefusal} was true. */
  #refused: Set<number> | undefined;

  get byteCount(): number {
    return ENTRY_BYTES * (this.#counts.size + (this.#refused?.size ?? 0));
  }

  note(topicId: number, partitionCount: number): void {
    if (this.#counts.size < TOPICS_MAX && !this.#counts.has(topicId))
      this.#counts.set(topicId, partitionCount);
  }

  hasSplitTopic(directory: KafkaDirectory): boolean {
    return [...this.#counts].some(([id, count]) => {
      const topic = directory.findTopic(id);
      return topic !== undefined && topic.partitionCount > count && hasSplit(topic.generations);
    });
  }

  /** Whether no earlier batch of this connection has had a foreign key in this partition. */
  isFirstRefusal(partitionId: number): boolean {
    this.#refused ??= new Set();
    return this.#refused.size < this.#refused.add(partitionId).size;
  }
}
