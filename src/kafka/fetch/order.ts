import { TOPIC_NAME_LENGTH } from "../../topics/definitions/names.ts";

/** The memory of a turn in addition to the characters of its key. */
const TURN_BYTES = 96;

interface Partition {
  readonly topic: { readonly name: string | null; readonly topicId?: string | undefined };
  readonly index: number;
}

/**
 * Lets the partitions of one connection take turns in being read first, so that a busy one cannot fill every response.
 * The turns must not depend on positions in the request: some clients rotate their partitions, and others do not.
 */
export class FetchOrder {
  /** The last turn in which each partition was the first to return records. The oldest comes first. */
  readonly #turns = new Map<string, number>();
  #turn = 0;
  /** The memory of all turns. */
  byteCount = 0;

  /** The partition that has waited longest for its turn comes first. */
  sorted<T extends Partition>(partitions: readonly T[]): T[] {
    return partitions
      .map((partition) => ({ partition, turn: this.#turns.get(keyOf(partition)) ?? 0 }))
      .sort((one, other) => one.turn - other.turn)
      .map(({ partition }) => partition);
  }

  /** Moves a partition to the end of the order. @param countMax how many partitions to remember */
  endTurn(partition: Partition, countMax: number): void {
    const key = keyOf(partition);
    this.#turn += 1;
    if (!this.#turns.delete(key)) this.byteCount += TURN_BYTES + key.length;
    this.#turns.set(key, this.#turn);
    for (const oldest of this.#turns.keys()) {
      if (this.#turns.size <= countMax) break;
      this.#turns.delete(oldest);
      this.byteCount -= TURN_BYTES + oldest.length;
    }
  }
}

/** The name has not been validated yet, and a request can combine a very long one with thousands of partitions. */
function keyOf({ index, topic }: Partition): string {
  return `${topic.name?.slice(0, TOPIC_NAME_LENGTH.max) || topic.topicId} ${index}`;
}
