import type { Client } from "@connectrpc/connect";
import { newestFirst } from "../base/newest-first.ts";
import { allPartitions, partitionName } from "../base/partitions.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { AT_ONCE } from "./ask-each.ts";
import { bytesOf, KEPT_BYTES, type ListedRecord } from "./record-window.ts";
import type { Layout } from "./topic-state.ts";

export const PAGE_KEYS = 50;

/** The fewest keys that one call asks for. */
const CALL_KEYS_MIN = 2;

/** The latest record of each key under a prefix, most recent first. It is read from all partitions, a page at a time. */
export class KeyList {
  /** What has been listed so far, from position {@link firstKept} on. */
  readonly records: ListedRecord[] = [];
  /** The number of records at the start that were dropped to limit memory. */
  firstKept = 0;
  /** The partitions whose keys the list may lack, and why. */
  readonly missing = new Map<number, unknown>();
  isComplete = false;
  readonly #partitionCount: number;
  readonly #rest;
  #bytes = 0;

  constructor(
    log: Client<typeof LogService>,
    { name, id: topicId, partitionCount }: Layout,
    keyPrefix: Uint8Array,
    signal: AbortSignal,
  ) {
    this.#partitionCount = partitionCount;
    const pageSize = Math.max(CALL_KEYS_MIN, Math.ceil((2 * PAGE_KEYS) / partitionCount));
    this.#rest = newestFirst({
      partitions: allPartitions(partitionCount),
      callsAtOnce: AT_ONCE,
      readPage: async (partition, pageToken) => {
        const topic = partitionCount === 1 ? name : partitionName(name, partition);
        try {
          return await log.listKeys({ topic, topicId, keyPrefix, pageSize, pageToken }, { signal });
        } catch (thrown) {
          signal.throwIfAborted();
          this.missing.set(partition, thrown);
          return { records: [], nextPageToken: "" };
        }
      },
    });
  }

  get count(): number {
    return this.firstKept + this.records.length;
  }

  /** Reads the page that begins at `first`, and one more key, which shows that another page follows. */
  async read(first: number): Promise<void> {
    while (this.count <= first + PAGE_KEYS) {
      if (this.#bytes > KEPT_BYTES && this.firstKept < first && this.records.length > PAGE_KEYS) {
        for (const record of this.records.splice(0, PAGE_KEYS)) this.#bytes -= bytesOf(record);
        this.firstKept += PAGE_KEYS;
      }
      const next = await this.#rest.next();
      if (next.done) {
        this.isComplete = true;
        return;
      }
      const [found, partition] = next.value;
      this.#bytes += bytesOf(found);
      this.records.push({
        ...found,
        partition: this.#partitionCount === 1 ? undefined : partition,
      });
    }
  }
}
