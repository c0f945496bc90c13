import { firstNotBefore } from "../../../base/search.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";

/** One input of a merged tail: a partition on this server, or the partitions that another server follows for it. */
export interface Feed {
  /** Its next records, from the index `at` on. Undefined until they are read, and after they were dropped. */
  run: RecordRun | undefined;
  at: number;
  /** The partition of `run`. */
  readonly partition: number;
  /** The append time of its next record. Without `run`, it may be an earlier time. */
  timeUs: number;
}

export interface FeedListener<Own extends Feed> {
  /** A feed that had caught up may have records again. */
  onBehind(feed: Own): void;
  /** @param partition absent if another server has named it */
  onError(thrown: unknown, partition?: number): void;
}

/** The feeds that have not caught up, by the time of their next records. */
export class FeedQueue<Own extends Feed> {
  /** The first one is last. */
  readonly #feeds: Own[] = [];

  get size(): number {
    return this.#feeds.length;
  }

  get first(): Own | undefined {
    return this.#feeds.at(-1);
  }

  take(): Own | undefined {
    return this.#feeds.pop();
  }

  add(feed: Own): void {
    const feeds = this.#feeds;
    const place = firstNotBefore(0, feeds.length, (at) => precedes(feed, feeds[at] as Own));
    if (place === feeds.length) feeds.push(feed);
    else feeds.splice(place, 0, feed);
  }

  [Symbol.iterator](): Iterator<Own> {
    return this.#feeds.values();
  }
}

/** Records with the same append time are ordered by partition. */
export function precedes(one: Pick<Feed, "partition" | "timeUs">, other: Feed): boolean {
  return (one.timeUs - other.timeUs || one.partition - other.partition) < 0;
}
