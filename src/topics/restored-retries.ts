import { bytesEqual, EMPTY_BYTES, type RecordSpans } from "../base/bytes.ts";
import { elementAt, hasReason } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { refuse } from "./errors.ts";
import { ID_BASE_MIN } from "./id-base.ts";
import type { CommandOutcome } from "./partition-state.ts";
import type { AppendedBatch } from "./producers.ts";
import { withoutServerHeaders } from "./record.ts";
import type { Partition, ProducerBatch } from "./topics.ts";

type Records = Pick<Partition, "readRun">;

/**
 * Checks the outcome of a batch whose epoch was issued before the topic was restored.
 *
 * An epoch without an id base (`id-base.ts`) may come from another topic of the same name, so that a new batch has the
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

/**
 * Whether the batch of a Kafka producer repeats the archived one that has the same numbers. Such a producer has one ID
 * and epoch for all topics, and counts from 0 in each. So the numbers prove nothing, and a batch whose archived records
 * are all gone counts as a new one.
 */
export async function repeatsArchived(
  topic: Records,
  records: RecordSpans,
  archived: AppendedBatch,
): Promise<boolean> {
  const stored = await compare(topic, listOf(records), archived);
  return stored === "equal" || stored === "partly removed";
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
    for (let offset = firstOffset; offset < limits.endOffset; ) {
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
