import { bytesEqual, EMPTY_BYTES, type RecordSpans } from "../../base/bytes.ts";
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import { refuse } from "../definitions/errors.ts";
import { ID_BASE_MIN } from "../definitions/id-base.ts";
import { SEQUENCE_END } from "../producers/finished-producers.ts";
import type { AppendedBatch } from "../producers/producers.ts";
import type { KafkaProducerBatch, ProducerBatch } from "../records/appends.ts";
import type { RecordSource } from "../records/reads.ts";
import { withoutServerHeaders } from "../records/record.ts";
import type { CommandOutcome } from "../state/partition-state.ts";

type Records = Pick<RecordSource, "readRun">;

/**
 * Checks the outcome of a batch whose epoch was issued before the topic was restored.
 *
 * An epoch without an id base (`definitions/id-base.ts`) may come from another topic of the same name, so that a new batch has the
 * id, epoch and sequence of an archived one. It is therefore acknowledged as a duplicate only if the topic has its
 * records. Neither outcome changes the state, so the leader decides this alone, at every feature level.
 *
 * @returns `outcome`, or PRODUCER_UNKNOWN, upon which a client opens its producer again
 */
export async function confirmRetry(
  topic: Records,
  { id, epoch }: ProducerBatch,
  records: RecordSpans,
  outcome: CommandOutcome,
): Promise<CommandOutcome> {
  const unknown = refuse("PRODUCER_UNKNOWN", { producerId: id });
  const withoutEvidence = epoch < ID_BASE_MIN ? unknown : outcome;
  if (outcome.kind === "refused" && outcome.reason === "SEQUENCE_TOO_OLD") return withoutEvidence;
  if (outcome.kind !== "appended" || !outcome.duplicate) return outcome;
  const repeated = new Set(outcome.duplicates?.map(({ index }) => index));
  const appended = listOf(records).filter((_, index) => !repeated.has(index));
  const stored = await compare(topic, appended, outcome);
  if (stored === "equal") return outcome;
  return stored === "different" ? unknown : withoutEvidence;
}

/** After a refusal in `epoch`, Kafka's clients raise their epoch, and number their remaining batches from 0. */
interface Renumbering {
  readonly epoch: number;
  /** The archived numbers of the batch that follows the refused one. */
  readonly next: Pick<KafkaProducerBatch, "epoch" | "sequence">;
}

/**
 * Compares the batches of Kafka's producers with the archived ones that have the same numbers. Such a producer has one ID
 * and epoch for all topics, and counts from 0 in each, so the numbers prove nothing.
 */
export class ArchivedKafkaBatches {
  /** By the offset of an archived batch: the checksum of the batch that was refused in its place. */
  readonly #refused = new Map<number, number>();
  /** By producer, oldest first. */
  readonly #renumberings = new Map<string, readonly Renumbering[]>();

  /** The numbers that the batch has in the archive, if it is a retry. */
  archivedNumbersOf(batch: KafkaProducerBatch): KafkaProducerBatch {
    const { next } =
      this.#renumberings.get(batch.id)?.findLast(({ epoch }) => epoch < batch.epoch) ?? {};
    if (next === undefined) return batch;
    return {
      ...batch,
      epoch: next.epoch,
      sequence: (next.sequence + batch.sequence) % SEQUENCE_END,
    };
  }

  /**
   * @returns "unknown" if the archived records are all gone. The batch must then be refused, because an append could bring
   *   back an overwritten value, and an acknowledgement could lose a new one
   */
  async classify(
    topic: Records,
    records: RecordSpans,
    archived: AppendedBatch,
  ): Promise<"retry" | "new" | "unknown"> {
    const sent = listOf(records);
    const stored = await compare(topic, sent, archived);
    if (stored !== "removed") return stored === "different" ? "new" : "retry";
    // Some clients give the numbers of a refused batch to their next one, and would be refused for ever.
    const refused = this.#refused.get(archived.firstOffset);
    return refused === undefined || refused === checksumOf(sent) ? "unknown" : "new";
  }

  /** Remembers an "unknown" batch. @returns its error, which Kafka's clients report to the application without a retry */
  refuse(
    topic: string,
    batch: KafkaProducerBatch,
    records: RecordSpans,
    { firstOffset }: AppendedBatch,
  ): ProglogError {
    this.#refused.set(firstOffset, checksumOf(listOf(records)));
    const { epoch, sequence } = this.archivedNumbersOf(batch);
    const latest = { epoch: batch.epoch, next: { epoch, sequence: sequence + records.count } };
    const earlier =
      this.#renumberings.get(batch.id)?.filter((one) => one.epoch < batch.epoch) ?? [];
    this.#renumberings.set(batch.id, [...earlier.slice(-1), latest]);
    const message = `Cannot append to topic "${topic}": the batch may repeat the one at offset ${firstOffset}, which was appended before the topic was restored and has been removed. Send its records again only if they are new`;
    return new ProglogError("RECORD_INVALID", message, { metadata: { topic } });
  }
}

function checksumOf(records: readonly Uint8Array[]): number {
  return records.reduce((crc, record) => crc32(record, crc), 0);
}

function listOf({ bytes, starts, ends, count }: RecordSpans): Uint8Array[] {
  return Array.from({ length: count }, (_, at) => bytes.subarray(starts[at], ends[at]));
}

/** Compares `records` with those of `batch` that the topic still has. */
async function compare(
  topic: Records,
  records: readonly Uint8Array[],
  { firstOffset, recordCount }: AppendedBatch,
): Promise<"equal" | "different" | "partly removed" | "removed"> {
  const count = records.length;
  if (count !== recordCount) return "different";
  const limits = { recordsMax: count, bytesMax: MIB, endOffset: firstOffset + count };
  let equalCount = 0;
  try {
    for (let offset = firstOffset; offset < limits.endOffset;) {
      const run = await topic.readRun(offset, limits);
      for (let at = 0; at < run.count; at += 1) {
        const number = elementAt(run.offsets, at) - firstOffset;
        const stored = withoutServerHeaders(run.bytes.subarray(run.starts[at], run.ends[at]));
        if (!bytesEqual(stored, records[number] ?? EMPTY_BYTES)) return "different";
      }
      equalCount += run.count;
      offset = run.resumeOffset;
    }
  } catch (error) {
    if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
  }
  if (equalCount === count) return "equal";
  return equalCount > 0 ? "partly removed" : "removed";
}
