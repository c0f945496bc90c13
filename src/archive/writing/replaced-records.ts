import { bytesEqual } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { blockHeader, decodeBlock, type RecordBlock } from "../../storage/record-block.ts";
import { unlessDamaged } from "../format/damaged-objects.ts";
import type { ArchivedPart } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import type { PartitionSource } from "../format/partition-source.ts";

/** Parts at the end of an archive in which a record is searched that the topic still has. */
const SEARCHED_MAX = 16;

/** Compares two records by their append times and bytes. */
export function isSameRecord(
  left: RecordBlock,
  leftAt: number,
  right: RecordBlock,
  rightAt: number,
): boolean {
  if (left.appendTimesUs[leftAt] !== right.appendTimesUs[rightAt]) return false;
  const bytesOf = ({ bytes, starts, ends }: RecordBlock, at: number) =>
    bytes.subarray(starts[at], ends[at]);
  return bytesEqual(bytesOf(left, leftAt), bytesOf(right, rightAt));
}

/**
 * Compares the newest record that both the parts and the topic have. If a topic has lost its end, the records that took
 * its place show that, even if compaction has removed the last of them.
 *
 * @param startOffset that of the topic
 * @returns the offset of that record if the two differ
 */
export async function findReplaced(
  archive: PartitionArchive,
  parts: readonly ArchivedPart[],
  source: PartitionSource,
  startOffset: number,
): Promise<number | undefined> {
  for (const part of parts.slice(-SEARCHED_MAX).reverse()) {
    const present = await lastBlockOf(source, Math.max(part.first, startOffset), part.end);
    if (present === undefined) continue;
    const positions = new Map<number, number>();
    for (let at = 0; at < present.count; at += 1) positions.set(elementAt(present.offsets, at), at);
    for (const bytes of ((await unlessDamaged(archive.readPart(part))) ?? []).toReversed()) {
      if (blockHeader(bytes).firstOffset >= present.endOffset) continue;
      const archived = decodeBlock(bytes);
      if (archived.endOffset <= present.firstOffset) break;
      for (let at = archived.count - 1; at >= 0; at -= 1) {
        const offset = elementAt(archived.offsets, at);
        const presentAt = positions.get(offset);
        if (presentAt === undefined) continue;
        return isSameRecord(present, presentAt, archived, at) ? undefined : offset;
      }
    }
  }
  return undefined;
}

/** The last block of a range in which the topic has a record. */
async function lastBlockOf(source: PartitionSource, first: number, end: number) {
  let last: RecordBlock | undefined;
  for (let next = first; next < end;) {
    const block = decodeBlock((await source.read(next, end)).block);
    if (block.count > 0) last = block;
    next = block.endOffset;
  }
  return last;
}
