import type { Client } from "@connectrpc/connect";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { bytesOf, KEPT_BYTES, type ListedRecord } from "./record-window.ts";

export const PAGE_KEYS = 50;

/** The latest record of each key under a prefix, most recent first. It is read a page at a time. */
export class KeyList {
  /** What has been listed so far, from position {@link firstKept} on. */
  readonly records: ListedRecord[] = [];
  /** The number of records at the start that were dropped to limit memory. */
  firstKept = 0;
  isComplete = false;
  readonly #list;
  #pageToken = "";
  #bytes = 0;
  #reading: Promise<void> | undefined;

  constructor(
    log: Client<typeof LogService>,
    topic: string,
    keyPrefix: Uint8Array,
    signal: AbortSignal,
  ) {
    this.#list = (pageToken: string) =>
      log.listKeys({ topic, keyPrefix, pageSize: 2 * PAGE_KEYS, pageToken }, { signal });
  }

  get count(): number {
    return this.firstKept + this.records.length;
  }

  /** Reads the page that begins at `first`, and one more key, which shows that another page follows. */
  async read(first: number): Promise<void> {
    while (this.count <= first + PAGE_KEYS && !this.isComplete) {
      while (
        this.#bytes > KEPT_BYTES &&
        this.firstKept < first &&
        this.records.length > PAGE_KEYS
      ) {
        for (const record of this.records.splice(0, PAGE_KEYS)) this.#bytes -= bytesOf(record);
        this.firstKept += PAGE_KEYS;
      }
      // The visitor may go to another page while one is being read.
      this.#reading ??= this.#readNext();
      await this.#reading;
    }
  }

  async #readNext(): Promise<void> {
    const { nextPageToken, records } = await this.#list(this.#pageToken);
    for (const record of records) this.#bytes += bytesOf(record);
    this.records.push(...records);
    this.#pageToken = nextPageToken;
    this.isComplete = nextPageToken === "";
    this.#reading = undefined;
  }
}
