/* The last batches of one of Kafka's producers in one partition, by which a retry is recognized. */
import { elementAt } from "../../base/errors.ts";
import type { AppendedBatch } from "./producers.ts";

/** Kafka's clients keep at most this many batches of a partition in flight. */
const BATCHES_KEPT = 5;
const FIELD_COUNT = 4;

/**
 * The sequence number, first offset, record count and append time of each batch, oldest first. There is one list for
 * each pair of a producer and a partition, so it has only numbers, which the garbage collector does not visit.
 */
export type KeptBatches = number[];

interface SequencedBatch extends AppendedBatch {
  readonly sequence: number;
}

/** Adds a batch, and forgets those that can no longer be retried. */
export function keepBatch(kept: KeptBatches, sequence: number, batch: AppendedBatch): void {
  while (kept.length >= BATCHES_KEPT * FIELD_COUNT) {
    kept.copyWithin(0, FIELD_COUNT);
    kept.length -= FIELD_COUNT;
  }
  kept.push(sequence, batch.firstOffset, batch.recordCount, batch.appendTimeUs);
}

export function keptOf(batches: readonly SequencedBatch[]): KeptBatches {
  const kept: KeptBatches = [];
  for (const batch of batches) keepBatch(kept, batch.sequence, batch);
  return kept;
}

export function batchesOf(kept: KeptBatches): SequencedBatch[] {
  const batches: SequencedBatch[] = [];
  for (let at = 0; at < kept.length; at += FIELD_COUNT) batches.push(batchAt(kept, at));
  return batches;
}

/** Without a batch, all fields are 0. */
export function lastBatchOf(kept: KeptBatches): SequencedBatch {
  return batchAt(kept.length === 0 ? [0, 0, 0, 0] : kept, Math.max(0, kept.length - FIELD_COUNT));
}

/** The result that the batch with these numbers had. */
export function answerAmong(
  kept: KeptBatches,
  sequence: number,
  recordCount: number,
): AppendedBatch | undefined {
  for (let at = 0; at < kept.length; at += FIELD_COUNT) {
    if (kept[at] !== sequence) continue;
    const { firstOffset, recordCount: keptCount, appendTimeUs } = batchAt(kept, at);
    if (keptCount === recordCount) return { firstOffset, recordCount, appendTimeUs };
  }
  return undefined;
}

function batchAt(kept: KeptBatches, at: number): SequencedBatch {
  return {
    sequence: elementAt(kept, at),
    firstOffset: elementAt(kept, at + 1),
    recordCount: elementAt(kept, at + 2),
    appendTimeUs: elementAt(kept, at + 3),
  };
}
