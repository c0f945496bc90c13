import type { Clock } from "../base/environment.ts";
import type { KafkaProducerBatch } from "../topics/topics.ts";

/** The most failed batches that are remembered. */
const FAILURES_MAX = 10_000;

/** A client retries within its backoff, which is about a second. An older failure says nothing about its batches. */
const REMEMBERED_MS = 30_000;

/** One attempt to append a batch. Exactly one of its methods is called. */
interface Attempt {
  readonly producer: KafkaProducerBatch;
  succeeded(): void;
  failed(): void;
}

/**
 * Decides when a partition may accept a producer that it does not know at a sequence number other than 0.
 *
 * The partition may have forgotten the producer, or have been created again; then refusing it would stop most clients.
 * But the batch may also have overtaken the producer's first one, which has failed or went to a former leader; then
 * accepting it would reorder records. So such a batch is refused once, with an error after which clients resend their
 * batches from the oldest on. It is accepted when it returns, unless a lower sequence number has failed too.
 */
export class FirstBatches {
  readonly #clock: Clock;
  /** The lowest sequence number that has failed, by partition, producer and epoch. The oldest failure comes first. */
  readonly #failures = new Map<string, { readonly sequence: number; readonly timeMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  begin(
    partition: { readonly topic: string; readonly topicId: number },
    batch: Omit<KafkaProducerBatch, "mayResume">,
  ): Attempt {
    const { id, epoch, sequence } = batch;
    const key = () => `${partition.topic} ${partition.topicId} ${id} ${epoch}`;
    const mayResume = this.#failures.size > 0 && this.#lowest(key()) === sequence;
    return {
      producer: { id, epoch, sequence, mayResume },
      succeeded: () => {
        if (this.#failures.size > 0) this.#failures.delete(key());
      },
      failed: () => this.#add(key(), sequence),
    };
  }

  #lowest(key: string): number | undefined {
    const failure = this.#failures.get(key);
    if (failure === undefined || this.#clock.monotonicMs() - failure.timeMs < REMEMBERED_MS)
      return failure?.sequence;
    this.#failures.delete(key);
    return undefined;
  }

  #add(key: string, sequence: number): void {
    if (sequence > (this.#lowest(key) ?? sequence)) return;
    this.#failures.delete(key);
    this.#failures.set(key, { sequence, timeMs: this.#clock.monotonicMs() });
    const [oldest] = this.#failures.keys();
    if (this.#failures.size > FAILURES_MAX && oldest !== undefined) this.#failures.delete(oldest);
  }
}
