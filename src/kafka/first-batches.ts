import type { Clock } from "../base/environment.ts";
import type { KafkaProducerBatch } from "../topics/records/appends.ts";

/** The most producers whose failed batches are remembered, each in one partition. */
const FAILURES_MAX = 10_000;

/** The most failed batches of one of them. A client has five in flight. */
const SEQUENCES_MAX = 10;

/** A client retries within its backoff, which is about a second. An older failure says nothing about its batches. */
const REMEMBERED_MS = 30_000;

/** Sequence numbers wrap around at 2^31, so their difference is taken as a signed number of 31 bits. */
function compareSequences(left: number, right: number): number {
  return ((left - right) << 1) >> 1;
}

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
 * batches from the oldest on. It is accepted when it returns, unless an earlier batch has failed too.
 */
export class FirstBatches {
  readonly #clock: Clock;
  /** By partition, producer and epoch. The time is that of the lowest failure, and the oldest comes first. */
  readonly #failures = new Map<string, { sequences: readonly number[]; readonly timeMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  begin(
    partition: { readonly topic: string; readonly topicId: number },
    batch: Omit<KafkaProducerBatch, "mayResume">,
  ): Attempt {
    const { id, epoch, sequence } = batch;
    const key = () => `${partition.topic} ${partition.topicId} ${id} ${epoch}`;
    const mayResume = this.#failures.size > 0 && this.#failed(key())[0] === sequence;
    return {
      producer: { id, epoch, sequence, mayResume },
      succeeded: () => {
        if (this.#failures.size > 0) this.#removeUpTo(key(), sequence);
      },
      failed: () => this.#add(key(), sequence),
    };
  }

  /** The sequence numbers that have failed, in the order of their batches. */
  #failed(key: string): readonly number[] {
    const failure = this.#failures.get(key);
    if (failure === undefined || this.#clock.monotonicMs() - failure.timeMs < REMEMBERED_MS)
      return failure?.sequences ?? [];
    this.#failures.delete(key);
    return [];
  }

  #add(key: string, sequence: number): void {
    const others = this.#failed(key).filter((one) => one !== sequence);
    const sequences = [...others, sequence].sort(compareSequences).slice(0, SEQUENCES_MAX);
    const failure = this.#failures.get(key);
    if (failure !== undefined && sequences[0] !== sequence) {
      failure.sequences = sequences;
      return;
    }
    this.#failures.delete(key);
    this.#failures.set(key, { sequences, timeMs: this.#clock.monotonicMs() });
    const [oldest] = this.#failures.keys();
    if (this.#failures.size > FAILURES_MAX && oldest !== undefined) this.#failures.delete(oldest);
  }

  /** Later failures remain: a restored topic acknowledges the repeat of an archived batch, and still lacks the producer. */
  #removeUpTo(key: string, sequence: number): void {
    const failure = this.#failures.get(key);
    if (failure === undefined) return;
    failure.sequences = failure.sequences.filter((one) => compareSequences(one, sequence) > 0);
    if (failure.sequences.length === 0) this.#failures.delete(key);
  }
}
