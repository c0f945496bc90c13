import assert from "node:assert/strict";
import type { ProducerStamp } from "../../../src/client-core/produce-request.ts";
import { LogError } from "../../../src/sdk/log-error.ts";
import { SeededRandom } from "../../../src/testing/random.ts";

export const LOST = new LogError("lost", {
  code: "unavailable",
  isRetryable: true,
  mayBeDone: true,
});

export function refusal(reason: string, metadata: Record<string, string> = {}): LogError {
  const isRetryable = reason === "NO_QUORUM";
  return new LogError(reason, { code: "aborted", reason, metadata, isRetryable });
}

/** A topic whose records are numbers, behind a network that loses and delays messages. */
export class ModelServer {
  readonly random: SeededRandom;
  topicId = 1;
  partitionCount = 1;
  /** What was appended, also to the topics that have been replaced. A record's index is its offset. */
  readonly log: number[] = [];
  readonly #producers = new Map<string, { epoch: number; offsets: number[] }>();
  readonly #delayed: (() => unknown)[] = [];
  #epoch = 0;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
  }

  below(count: number): number {
    return this.random.safeInteger() % count;
  }

  /** Sometimes forgets the producers, replaces the topic, or receives a delayed request. */
  disturb(): void {
    const dice = this.below(40);
    if (dice < 2) this.#producers.clear();
    if (dice === 0) [this.topicId, this.partitionCount] = [this.topicId + 1, 1 + this.below(4)];
    if (dice > 30) this.receiveDelayed();
  }

  receiveDelayed(): void {
    for (const request of this.#delayed.splice(0)) request();
  }

  /** Passes a request through the network. */
  call(request: () => number | LogError): number | LogError {
    const dice = this.below(16);
    if (dice === 0) request();
    if (dice === 1) this.#delayed.push(request);
    if (dice < 3) return LOST;
    return dice < 5 ? refusal("NO_QUORUM") : request();
  }

  open(id: string): number {
    this.#epoch += 1;
    this.#producers.set(id, { epoch: this.#epoch, offsets: [] });
    return this.#epoch;
  }

  /** @returns the first offset */
  append(topicId: number, stamp: ProducerStamp | undefined, records: readonly number[]) {
    if (topicId !== 0 && topicId !== this.topicId) return refusal("TOPIC_REPLACED");
    if (stamp !== undefined) {
      const producer = this.#producers.get(stamp.id);
      if (producer === undefined) return refusal("PRODUCER_UNKNOWN");
      if (producer.epoch !== stamp.epoch) return refusal("PRODUCER_FENCED");
      if (stamp.sequence > producer.offsets.length) return refusal("SEQUENCE_GAP");
      const earlier = producer.offsets[stamp.sequence];
      if (earlier !== undefined) return earlier;
      producer.offsets.push(this.log.length);
    }
    return this.log.push(...records) - records.length;
  }

  /** @param absent the records that the client has reported as not appended */
  check(absent: readonly number[]): void {
    this.receiveDelayed();
    assert.deepEqual(this.log, [...new Set(this.log)], "a record was appended twice");
    for (const record of absent) assert.ok(!this.log.includes(record), `${record} was appended`);
  }
}

export function assertAscending(records: readonly number[]): void {
  const sorted = records.toSorted((one, other) => one - other);
  assert.deepEqual(records, sorted, "records are out of order");
}
