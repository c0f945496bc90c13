/* The parts that only a lost head has listed. They may be the last copy of records that the topic has removed since. */

import {
  blockHeader,
  type CapturedPartition,
  decodeBlock,
  hasRemovedRecords,
} from "../../storage/record-block.ts";
import { splitOffsetOf } from "../../topics/state/splits.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import { UNREADABLE, unlessCorrupt } from "../format/damaged-objects.ts";
import { type ArchivedPart, type ArchiveHead, endOf, type Orphans } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import type { RepairLimits } from "./repair.ts";

interface UnlistedParts {
  /** Continue the parts of the head. */
  readonly relisted: readonly ArchivedPart[];
  /** Have records that neither the topic nor `relisted` has. */
  readonly orphaned: readonly ArchivedPart[];
}

/**
 * Finds the parts after the last listed one that have records which the topic lacks.
 * @param head the newest intact one, or an empty one if there is none
 * @param missing those of its parts that are gone. A lost head may have merged them into another one
 */
export async function findUnlisted(
  archive: PartitionArchive,
  head: ArchiveHead,
  { startOffset, nextOffset, state, transactions }: CapturedPartition,
  missing: readonly ArchivedPart[],
  { beforePart }: RepairLimits,
): Promise<UnlistedParts> {
  const { compactedTo, keyErasure, lineage } = orderOf(state, nextOffset);
  const removedTo = Math.max(startOffset, compactedTo);
  const from = Math.max(endOf(head) ?? 0, head.state?.nextOffset ?? 0);
  // Otherwise an unlisted part may come from an upload that was interrupted, or is still running.
  const isHeadLost = archive.head === undefined || archive.isHeadDamaged;
  const mayRelist =
    head.renewal === undefined &&
    // After a lost end, a part with the same offsets may belong to the previous life.
    head.life === 0 &&
    // Below `marksBefore`, an older part may have a value whose tombstone the listed parts were read without.
    from >= head.marksBefore &&
    // Compaction may force a renewal, which keeps only the parts of a complete backup.
    (head.state !== undefined || compactedTo === 0);
  if (!isHeadLost && (!mayRelist || from >= removedTo)) return { relisted: [], orphaned: [] };
  const objects = (await archive.listParts()).toSorted(
    (left, right) => left.first - right.first || right.end - left.end,
  );
  const candidates = objects.filter(({ first }) => mayRelist && first >= from && first < removedTo);
  const relisted: ArchivedPart[] = [];
  let next = from;
  const gapEnd = Math.max(compactedTo, keyErasure.recordsEnd, splitOffsetOf(lineage));
  const abortedFrom = transactions === undefined ? Number.POSITIVE_INFINITY : gapEnd;
  const { proven, unreadable } = await provenParts(archive, candidates, abortedFrom, beforePart);
  for (const part of proven) {
    // A gap is allowed only where the topic has no records to fill it.
    if (next >= removedTo || part.first > Math.max(next, startOffset)) break;
    if (part.first < next || part.end > nextOffset) continue;
    relisted.push(part);
    next = part.end;
  }
  if (!isHeadLost) return { relisted, orphaned: unreadable };
  const listed = new Set(
    [...head.parts, ...(head.renewal?.parts ?? [])].map(({ sha256 }) => sha256),
  );
  for (const records of head.earlier) {
    for (const { sha256 } of await archive.listedBy(records)) listed.add(sha256);
  }
  const gaps = [...relisted, { first: removedTo }]
    .map(({ first }, at) => ({ first: relisted[at - 1]?.end ?? from, end: first }))
    .concat(missing.map(({ first, end }) => ({ first, end: Math.min(end, removedTo) })))
    .filter(({ first, end }) => first < end);
  const isOnlyCopy = ({ first, end }: ArchivedPart) =>
    end > Math.max(from, nextOffset) || gaps.some((gap) => first < gap.end && end > gap.first);
  return {
    relisted,
    orphaned: objects.filter((one) => !listed.has(one.sha256) && isOnlyCopy(one)),
  };
}

/**
 * Those of the parts that are exact without a head: they are intact, and none of their records was removed.
 * @param abortedFrom gaps from this offset on are aborted records
 * @returns none if two parts have different records at an offset, because the topic lost its end between their uploads
 */
async function provenParts(
  archive: PartitionArchive,
  parts: readonly ArchivedPart[],
  abortedFrom: number,
  beforePart: RepairLimits["beforePart"],
): Promise<Record<"proven" | "unreadable", readonly ArchivedPart[]>> {
  // If two parts differ, they differ at the last offset that they share, and one of them ends there.
  const lastOffsets = new Set(parts.map(({ end }) => end - 1));
  const timesUs = new Map<number, number | undefined>();
  const proven: ArchivedPart[] = [];
  const unreadable: ArchivedPart[] = [];
  for (const part of parts) {
    await beforePart?.(part.bytes);
    const blocks = await unlessCorrupt(archive.readPart(part));
    if (blocks === UNREADABLE) unreadable.push(part);
    if (blocks === undefined || blocks === UNREADABLE) continue;
    const ends = parts.map(({ end }) => end).filter((end) => part.first < end && end <= part.end);
    for (const block of blocks) {
      const { firstOffset, endOffset } = blockHeader(block);
      if (!ends.some((end) => firstOffset < end && end <= endOffset)) continue;
      const { offsets, appendTimesUs } = decodeBlock(block);
      for (const offset of lastOffsets) {
        if (offset < firstOffset || offset >= endOffset) continue;
        const timeUs = appendTimesUs[offsets.indexOf(offset)];
        if (timeUs === undefined && offset < abortedFrom) continue;
        if (timesUs.has(offset) && timesUs.get(offset) !== timeUs)
          return { proven: [], unreadable };
        timesUs.set(offset, timeUs);
      }
    }
    if (part.first >= abortedFrom || !blocks.some((block) => hasRemovedRecords({ block })))
      proven.push(part);
  }
  return { proven, unreadable };
}

/** Adds parts to the orphans of a head. The archive retention begins again for all of them. */
export function withOrphans(
  known: Orphans | undefined,
  parts: readonly ArchivedPart[],
  foundUs: number,
  damagedHead: number | undefined,
): Orphans | undefined {
  if (parts.length === 0) return known;
  let { first = Number.POSITIVE_INFINITY, end = 0 } = known ?? {};
  for (const part of parts) [first, end] = [Math.min(first, part.first), Math.max(end, part.end)];
  const heads = (known?.heads ?? []).concat(damagedHead ?? []);
  return { first, end, foundUs, ...(heads.length > 0 && { heads }) };
}
