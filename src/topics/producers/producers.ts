import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { assert, type MetadataValues } from "../../base/errors.ts";
import type { Reason } from "../../base/reasons.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import type { ProducerBatch } from "../records/appends.ts";
import { clientIdOf } from "./producer-owners.ts";
import { ProducerSlots } from "./producer-slots.ts";
import type { KnownProducers } from "./temporary-producers.ts";

/** Batches of a producer whose answers are remembered, so that a retry gets the first answer. */
export const IN_FLIGHT_MAX = 32;

/** The answer to an appended batch. */
export interface AppendedBatch {
  readonly firstOffset: number;
  readonly recordCount: number;
  readonly appendTimeUs: number;
}

/** The table's verdict on a batch before it is appended. Neither: it is the next one. */
export interface Verdict {
  /** The batch was appended before. */
  readonly answer?: AppendedBatch;
  readonly refusal?: Refusal;
}

const NEXT: Verdict = {};

/** Stands for an answer that is no longer known. No retry matches it (`backup/restored-retries.ts`). */
const NO_ANSWER: AppendedBatch = { firstOffset: 0, recordCount: 0, appendTimeUs: 0 };

function refused(reason: Reason, id: string, values: MetadataValues = {}): Verdict {
  return { refusal: refuse(reason, { producerId: clientIdOf(id), ...values }) };
}

interface Producer {
  readonly epoch: number;
  /** Invariant: within an epoch, exactly the batches 0 to `nextSequence - 1` were appended, each once. */
  nextSequence: number;
  /**
   * The response to the batch with sequence number `s` is at `s % IN_FLIGHT_MAX`.
   * Invariant: `answers.length === min(nextSequence, IN_FLIGHT_MAX)`.
   */
  readonly answers: AppendedBatch[];
}

/**
 * The producers of one topic: the next batch of each, and the answers to its last ones. Part of the topic's state:
 * the same calls give the same table on every replica.
 */
export class ProducerTable {
  readonly #slots = new ProducerSlots<Producer>();

  get count(): number {
    return this.#slots.all.size;
  }

  get known(): KnownProducers {
    return this.#slots;
  }

  /** 0 when there is no producer. */
  get highestEpoch(): number {
    let highest = 0;
    for (const { epoch } of this.#slots.all.values()) if (epoch > highest) highest = epoch;
    return highest;
  }

  /**
   * Judges a batch and changes nothing.
   * @param epochFloor a restore has ended the epochs below it: only answers that were given are given again
   */
  judge({ id, epoch, sequence }: ProducerBatch, epochFloor = 0): Verdict {
    const producer = this.#slots.all.get(id);
    // An epoch above the known one was never given, unless the table was lost.
    if (producer === undefined || epoch > producer.epoch) return refused("PRODUCER_UNKNOWN", id);
    const { epoch: currentEpoch, nextSequence, answers } = producer;
    if (epoch < currentEpoch) return refused("PRODUCER_FENCED", id, { epoch, currentEpoch });
    if (epoch < epochFloor && sequence >= nextSequence) return refused("PRODUCER_UNKNOWN", id);
    if (sequence === nextSequence) return NEXT;
    if (sequence > nextSequence) {
      return refused("SEQUENCE_GAP", id, { sequence, expectedSequence: nextSequence });
    }
    const isKept = sequence >= nextSequence - IN_FLIGHT_MAX;
    const answer = isKept ? answers[sequence % IN_FLIGHT_MAX] : undefined;
    return answer ? { answer } : refused("SEQUENCE_TOO_OLD", id, { sequence });
  }

  /** Remembers the answer to the batch that {@link judge} called the next one. */
  appended({ id, epoch, sequence }: ProducerBatch, answer: AppendedBatch): void {
    const producer = this.#slots.all.get(id);
    assert(producer?.epoch === epoch, "A batch of a fenced or unknown producer was appended");
    assert(producer.nextSequence === sequence, "A producer's batch was appended out of sequence");
    producer.answers[producer.nextSequence % IN_FLIGHT_MAX] = answer;
    producer.nextSequence += 1;
    const keptCount = Math.min(producer.nextSequence, IN_FLIGHT_MAX);
    assert(producer.answers.length === keptCount, "A producer's responses do not fit its sequence");
    this.#slots.use(id, producer);
  }

  /** Forgets the batches that end after `offset`, for a backup that lacks them. Their retries must not be acknowledged. */
  forgetFrom(offset: number): void {
    for (const producer of this.#slots.all.values()) {
      const { answers } = producer;
      for (const [at, { firstOffset, recordCount }] of answers.entries()) {
        if (firstOffset + recordCount <= offset) continue;
        answers[at] = NO_ANSWER;
        producer.nextSequence -= 1;
      }
      answers.length = Math.min(producer.nextSequence, IN_FLIGHT_MAX);
    }
  }

  /** Begins `epoch`, which must be above all epochs before. */
  open(id: string, epoch: number): void {
    this.#slots.use(id, { epoch, nextSequence: 0, answers: [] });
  }

  /**
   * Bytes: `[count varint]`, then per producer, the one idle for longest first,
   * `[id][epoch varint][next sequence varint][answer count varint]` and per answer,
   * by rising sequence, `[first offset varint][record count varint][append time varint]`.
   */
  encode(writer: ByteWriter): void {
    writer.varint(this.#slots.all.size);
    for (const [id, { epoch, nextSequence, answers }] of this.#slots.all) {
      writer.text(id).varint(epoch).varint(nextSequence).varint(answers.length);
      for (let sequence = nextSequence - answers.length; sequence < nextSequence; sequence += 1) {
        const answer = answers[sequence % IN_FLIGHT_MAX];
        writer
          .varint(answer?.firstOffset ?? 0)
          .varint(answer?.recordCount ?? 0)
          .varint(answer?.appendTimeUs ?? 0);
      }
    }
  }

  static decode(reader: ByteReader): ProducerTable {
    const table = new ProducerTable();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const id = reader.text();
      const epoch = reader.varint();
      const nextSequence = reader.varint();
      const answers: AppendedBatch[] = [];
      const count = reader.varint();
      if (count !== Math.min(nextSequence, IN_FLIGHT_MAX)) {
        throw new MalformedBytesError(
          `A producer at sequence number ${nextSequence} has an impossible count of ${count} stored responses`,
        );
      }
      for (let sequence = nextSequence - count; sequence < nextSequence; sequence += 1) {
        answers[sequence % IN_FLIGHT_MAX] = {
          firstOffset: reader.varint(),
          recordCount: reader.varint(),
          appendTimeUs: reader.varint(),
        };
      }
      table.#slots.use(id, { epoch, nextSequence, answers });
    }
    return table;
  }
}
