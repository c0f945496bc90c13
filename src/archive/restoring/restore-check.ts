// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/*
 * Compares the records that the target of a restore stores with those of the archive (ADR 63).
 *
 * | when | how | permission |
 * | --- | --- | --- |
 * | Before the topic becomes available | The server reads ranges of its log, and compares their checksums. | `manage` |
 * | Afterwards, if that was not possible | The records are read like those of a backup, and compared here. | `consume` |
 */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { decodeBlock, type RecordBlock } from "../../storage/record-block.ts";
import {
  checksumOfRecord,
  RecordSum,
  SUMMED_OFFSETS_MAX,
  type SummedRange,
} from "../../storage/record-checksum.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import type { PartitionSource } from "../format/partition-source.ts";
import type { SlicedBlock } from "../format/slices.ts";

/** A range is closed at this size, so that one call has little to read. */
const RANGE_BYTES = 4 * MIB;

/** The result of a comparison that has found no difference. */
export interface RecordCheck {
  /** The records that the target stores as the archive has them. */
  readonly count: number;
  /** See `RecordSum`. */
  readonly checksum: number;
  /** The archived records that a trim, retention, compaction or an erasure has removed from the topic since it became available. */
  readonly removedCount: number;
}

export interface ExpectedRange extends SummedRange {
  readonly count: number;
}

/** Summarizes the archived blocks, in order, as ranges that a server can compare. A range takes about 100 bytes. */
export class ExpectedRecords {
  readonly total = new RecordSum();
  readonly #resumedAt: number;
  #closed: ExpectedRange[] = [];
  #firstOffset: number;
  #endOffset: number;
  #sum = new RecordSum();
  #bytes = 0;
  #ignored = EMPTY_BYTES;

  /**
   * @param resumedAt the end of what an earlier run has sent. The archive may have been compacted since, so the target may
   *   have records there that the archive lacks
   */
  constructor(startOffset: number, resumedAt: number) {
    this.#firstOffset = startOffset;
    this.#endOffset = startOffset;
    this.#resumedAt = resumedAt;
  }

  /** The offset after those that were added. */
  get endOffset(): number {
    return this.#endOffset;
  }

  /** Offsets that were added before are skipped. */
  add(sliced: SlicedBlock): void {
    const { block, first, end, deleted } = sliced;
    if (first > this.#endOffset || end <= this.#endOffset) return;
    if (this.#bytes >= RANGE_BYTES || end - this.#firstOffset > SUMMED_OFFSETS_MAX) this.close();
    for (let at = 0; at < block.count; at += 1) {
      const offset = block.offsets[at]!;
      if (offset < this.#endOffset || offset >= end) continue;
      this.#skipTo(offset, deleted);
      const checksum = checksumOfRecord(block, at);
      this.#sum.add(checksum);
      this.total.add(checksum);
      this.#endOffset = offset + 1;
    }
    this.#skipTo(end, deleted);
    this.#bytes += block.bytes.length;
  }

  /** Ends the present range. */
  close(): void {
    const [firstOffset, endOffset] = [this.#firstOffset, this.#endOffset];
    if (firstOffset === endOffset) return;
    this.#closed.push({ firstOffset, endOffset, ...this.#sum, ignored: this.#ignored });
    this.#firstOffset = endOffset;
    this.#sum = new RecordSum();
    this.#bytes = 0;
    this.#ignored = EMPTY_BYTES;
  }

  /** Removes and returns the ranges that have ended. */
  take(): ExpectedRange[] {
    return this.#closed.splice(0);
  }

  /** @param deleted the target must lack these records, also if an earlier run has sent them */
  #skipTo(offset: number, deleted: SlicedBlock["deleted"]): void {
    for (let gap = this.#endOffset; gap < Math.min(offset, this.#resumedAt); gap += 1) {
      if (deleted?.has(gap)) continue;
      if (this.#ignored.length === 0) this.#ignored = new Uint8Array(SUMMED_OFFSETS_MAX / 8);
      const bit = gap - this.#firstOffset;
      this.#ignored[bit >>> 3] = (this.#ignored[bit >>> 3] ?? 0) | (1 << (bit & 7));
    }
    this.#endOffset = offset;
  }
}

export function mismatch(topic: string, difference: string): ProglogError {
  return new ProglogError(
    "RESTORE_MISMATCH",
    `Topic "${topic}" does not match the archive: ${difference}`,
    { metadata: { topic } },
  );
}

/** @param storedCount the number of records that the target has in the range */
export function rangeMismatch(
  topic: string,
  { firstOffset, endOffset, count }: ExpectedRange,
  storedCount: number,
): ProglogError {
  const range = `at offsets ${firstOffset} to ${endOffset - 1}`;
  return mismatch(
    topic,
    storedCount === count
      ? `its records ${range} have another checksum`
      : `it has ${storedCount} records ${range}, but the archive has ${count}`,
  );
}

/**
 * Compares a topic that is available. It may lack a record only where it has been trimmed or compacted, or has erased keys.
 * @param archived the blocks that were restored, up to `endOffset`
 * @param onProgress gets the offset up to which the topic has been compared, and the count of its records below it
 * @throws RESTORE_MISMATCH; what the source and the archive throw
 */
export async function compareAvailable(
  topic: string,
  stored: PartitionSource,
  archived: AsyncIterable<SlicedBlock>,
  endOffset: number,
  onProgress?: (offset: number, count: number) => void,
): Promise<RecordCheck> {
  const cursor = new StoredCursor(stored, endOffset);
  const sum = new RecordSum();
  let removedCount = 0;
  let removableEnd = 0;
  for await (const { block, first, end } of archived) {
    for (let at = 0; at < block.count; at += 1) {
      const offset = block.offsets[at]!;
      if (offset < first || offset >= end) continue;
      if (offset >= cursor.loadedEnd) await cursor.load(offset);
      const checksum = cursor.checksumAt(offset);
      if (checksum === undefined) {
        // After the read, because the topic may be removing records right now.
        if (offset >= removableEnd) removableEnd = await removableEndOf(stored);
        if (offset >= removableEnd)
          throw mismatch(topic, `it lacks the record at offset ${offset}`);
        removedCount += 1;
      } else if (checksum === checksumOfRecord(block, at)) sum.add(checksum);
      else throw mismatch(topic, `it has another record at offset ${offset}`);
    }
    onProgress?.(end, sum.count);
  }
  return { ...sum, removedCount };
}

async function removableEndOf(stored: PartitionSource): Promise<number> {
  const { startOffset, nextOffset, state } = await stored.capture();
  const { compactedTo, keyErasure } = orderOf(state, nextOffset);
  return Math.max(startOffset, compactedTo, keyErasure.recordsEnd);
}

/** Finds the records of a topic by rising offsets. */
class StoredCursor {
  /** {@link checksumAt} knows the offsets below this one. */
  loadedEnd = 0;
  readonly #stored: PartitionSource;
  readonly #endOffset: number;
  #block: RecordBlock | undefined;
  #at = 0;

  constructor(stored: PartitionSource, endOffset: number) {
    this.#stored = stored;
    this.#endOffset = endOffset;
  }

  async load(offset: number): Promise<void> {
    this.#at = 0;
    try {
      this.#block = decodeBlock((await this.#stored.read(offset, this.#endOffset)).block);
      this.loadedEnd = this.#block.endOffset;
    } catch (error) {
      if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
      this.#block = undefined;
      this.loadedEnd = (await this.#stored.capture()).startOffset;
    }
  }

  /** Undefined if the topic has no record there. */
  checksumAt(offset: number): number | undefined {
    const block = this.#block;
    if (block === undefined) return undefined;
    while ((block.offsets[this.#at] ?? offset) < offset) this.#at += 1;
    return block.offsets[this.#at] === offset ? checksumOfRecord(block, this.#at) : undefined;
  }
}
