import { Histogram } from "../../base/environment.ts";

/** Where a reader is that follows a topic. */
interface TailPlace {
  /** The next one that it gets. */
  readonly offset: number;
  /** Ends the tail if its request no longer fits the topic. */
  checkTopic(): void;
}

/** What clients have done with a topic on this server since it was opened, and who follows it. */
export class PartitionUsage {
  /** Of acknowledged batches, on the topic's leader. */
  appendedBatches = 0;
  appendedRecords = 0;
  /** Of the records without what the server adds. */
  appendedBytes = 0;
  /** Records that were not appended because they repeat an ID. */
  duplicateRecords = 0;
  /** Keys and HTTP streams whose tombstones this server has appended because they expired. */
  expiredKeys = 0;
  /** Given to readers, each time they were. */
  readRecords = 0;
  readBytes = 0;
  /** From the call to the acknowledgement, in seconds; undefined: nothing was appended yet. */
  appendDurations: Histogram | undefined;
  readonly tails = new Set<TailPlace>();
  /** The tails and long polls that keep a list current. They are checked after each trim. */
  readonly liveLists = new Set<TailPlace>();
  readonly #total: PartitionUsage | undefined;

  /** @param total counts the same for all topics together */
  constructor(total?: PartitionUsage) {
    this.#total = total;
  }

  appended(records: number, bytes: number, seconds: number): void {
    this.appendDurations ??= new Histogram();
    this.appendDurations.add(seconds);
    this.appendedBatches += 1;
    this.appendedRecords += records;
    this.appendedBytes += bytes;
    this.#total?.appended(records, bytes, seconds);
  }

  deduplicated(records: number): void {
    this.duplicateRecords += records;
    this.#total?.deduplicated(records);
  }

  expired(keys: number): void {
    this.expiredKeys += keys;
    this.#total?.expired(keys);
  }

  read(records: number, bytes: number): void {
    this.readRecords += records;
    this.readBytes += bytes;
    this.#total?.read(records, bytes);
  }
}
