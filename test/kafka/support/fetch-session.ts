import { FETCH, type FetchRequest } from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";
import { readBatches } from "./batches.ts";
import { nameOfCode } from "./transactions.ts";
import type { WireClient } from "./wire-client.ts";

/** The fields of a Fetch that only records or an error can end within the time of a test. */
export const WAITING = { maxWaitMs: 60_000, minBytes: 1 };

/** A fetch session on one topic, whose requests list exactly what a test passes. */
export class WireSession {
  id = 0;
  epoch = 0;
  version: number;
  readonly client: WireClient;
  readonly #topic: { readonly topic: string } | { readonly topicId: string };

  constructor(client: WireClient, topic: string | { readonly topicId: string }) {
    this.client = client;
    this.#topic = typeof topic === "string" ? { topic } : { topicId: topic.topicId };
    this.version = typeof topic === "string" ? 12 : FETCH.last;
  }

  /**
   * @param offsets by partition; null forgets the partition
   * @returns the error of the request, or `INDEX:ERROR` or `INDEX:FIRST/STABLE/END=VALUES` for each partition
   */
  async fetch(offsets: Record<number, number | null> = {}, fields: Init<FetchRequest> = {}) {
    const partitions = [];
    const forgotten = [];
    for (const [index, fetchOffset] of Object.entries(offsets)) {
      if (fetchOffset === null) forgotten.push(Number(index));
      else partitions.push({ partition: Number(index), fetchOffset, partitionMaxBytes: 1 << 20 });
    }
    const request = {
      sessionId: this.id,
      sessionEpoch: this.epoch,
      topics: [{ ...this.#topic, partitions }],
      forgottenTopicsData: [{ ...this.#topic, partitions: forgotten }],
      ...fields,
    };
    const response = await this.client.call(FETCH, request, this.version);
    if (response.errorCode !== 0) return nameOfCode(response.errorCode);
    this.id = response.sessionId;
    this.epoch = this.id === 0 ? 0 : (request.sessionEpoch ?? 0) + 1;
    const results = response.responses.flatMap((topic) => topic.partitions);
    const texts = results.map(({ errorCode, partitionIndex, ...one }) => {
      if (errorCode !== 0) return `${partitionIndex}:${nameOfCode(errorCode)}`;
      const values = readBatches(one.records).records.map(({ value }) => `=${value}`);
      return `${partitionIndex}:${one.logStartOffset}/${one.lastStableOffset}/${one.highWatermark}${values.join("")}`;
    });
    return texts.sort().join(" ");
  }
}
