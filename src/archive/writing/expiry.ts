import { hasReason } from "../../base/errors.ts";
import { HOUR_MS } from "../../base/units.ts";
import {
  blockHeader,
  type CapturedPartition,
  decodeBlock,
  sliceBlock,
} from "../../storage/record-block.ts";
import {
  coveredCountOf,
  type KeyErasure,
  unmarkedEndOf,
} from "../../topics/state/erasure-point.ts";
import { splitCountOf, splitOffsetOf } from "../../topics/state/splits.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import { unlessDamaged } from "../format/damaged-objects.ts";
import type { ArchivedPart, ArchiveHead, RecordsRead } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import { NEW_ARCHIVE_RETENTION_MS } from "./retention.ts";

/** Expiry rewrites objects, so it proceeds in this many steps per retention at most. */
const STEPS_MAX = 8;

/**
 * Erasures share a renewal for this part of the default retention, or of a shorter one. With it, their records leave
 * a continuous archive within 10 days, and nightly backups within 14.
 */
const ERASURE_SHARES = { continuous: 1 / 5, backup: 1 / 3 };

/** The shortest time between two trims or two renewals that the archive records. */
function stepUs(retentionMs: number): number {
  return (retentionMs * 1_000) / STEPS_MAX;
}

/**
 * The head without the records that the topic removed before the retention. It records a new trim, and writes the
 * remainder of a part that has expired partly.
 */
export async function withoutExpired(
  archive: PartitionArchive,
  head: ArchiveHead,
  { startOffset, timeUs }: CapturedPartition,
  retentionMs: number,
): Promise<ArchiveHead> {
  // Not by the leader's clock alone: one that is ahead would expire what was trimmed just now.
  const storeUs = archive.heads.storeMs * 1_000;
  // A restore begins at the first offset of the last head by its time, and only one head of each hour is kept.
  const keptMs = retentionMs > 0 ? retentionMs + HOUR_MS : 0;
  const oldestUs = Math.min(timeUs, storeUs) - keptMs * 1_000;
  const known = head.trims
    // A topic that has lost its end may have lost trims too.
    .filter(({ offset }) => offset <= startOffset)
    .map((trim) => ({ ...trim, timeUs: Math.min(trim.timeUs, storeUs) }));
  // The last complete backup stays restorable, also when later ones were interrupted after they had recorded a trim.
  const savedStart = head.state?.startOffset ?? startOffset;
  const expired = known.findLast((trim) => trim.timeUs <= oldestUs && trim.offset <= savedStart);
  const expiredBefore = expired?.offset ?? 0;
  const parts = await partsFrom(archive, head.parts, expiredBefore);
  const trims = known.filter(({ offset }) => offset > expiredBefore);
  const last = trims.at(-1);
  const isTrimmed = startOffset > (last?.offset ?? parts[0]?.first ?? startOffset);
  const pauseUs = Math.max(stepUs(retentionMs), HOUR_MS * 1_000);
  if (isTrimmed && (last === undefined || timeUs - last.timeUs >= pauseUs)) {
    trims.push({ offset: startOffset, timeUs });
  }
  const earlier: ArchiveHead["earlier"][number][] = [];
  for (const records of head.earlier) {
    if (Math.min(records.replacedUs ?? records.timeUs, storeUs) <= oldestUs) continue;
    // Otherwise a renewal would keep trimmed records for another retention.
    const isCut = expired !== undefined && (records.life ?? 0) === head.life;
    const whole = isCut && (await unlessDamaged(archive.partsOf(records, () => 0)));
    const rest = whole && (await partsFrom(archive, whole.parts, expiredBefore));
    earlier.push(rest ? await archive.withParts(records, rest) : records);
  }
  const isKept = head.orphans !== undefined && Math.min(head.orphans.foundUs, storeUs) > oldestUs;
  return { ...head, parts, trims, earlier, orphans: isKept ? head.orphans : undefined };
}

async function partsFrom(
  archive: PartitionArchive,
  parts: readonly ArchivedPart[],
  offset: number,
): Promise<readonly ArchivedPart[]> {
  const kept = parts.filter(({ end }) => end > offset);
  const [part] = kept;
  if (part === undefined || part.first >= offset) return kept;
  const blocks: Uint8Array[] = [];
  try {
    for (const bytes of await archive.readPart(part)) {
      const { firstOffset, endOffset } = blockHeader(bytes);
      if (firstOffset >= offset) blocks.push(bytes);
      else if (endOffset > offset)
        blocks.push(sliceBlock(decodeBlock(bytes), offset, endOffset).bytes);
    }
  } catch (error) {
    // A damaged old part must not stop the upload of new records. It expires when all of it is trimmed.
    if (hasReason(error, "ARCHIVE_DAMAGED")) return kept;
    throw error;
  }
  return kept.with(0, await archive.putPart(blocks, { first: offset, end: part.end }));
}

/** What a head remembers of the topic when its records begin to be read. */
export function readAt({ state, nextOffset, timeUs }: CapturedPartition): RecordsRead {
  const {
    compactedTo,
    erasureId,
    keyErasure,
    erasedEnd,
    lineage,
    marksBefore = 0,
  } = orderOf(state, nextOffset);
  return {
    timeUs,
    cleanOffset: compactedTo,
    ...(lineage && { splitCount: splitCountOf(lineage) }),
    ...(erasureId !== undefined && { erasureId }),
    ...(compactedTo === 0 && marksBefore > 0 && { tombstonesMark: marksBefore }),
    ...(keyErasure.endOffset > 0 && {
      keysErasedOffset: coveredCountOf(keyErasure),
      erasedEnd,
      unmarkedEnd: unmarkedEndOf(keyErasure),
    }),
  };
}

export function hasErasedSince(read: RecordsRead | undefined, point: KeyErasure): boolean {
  if (point.isRepeated && unmarkedEndOf(point) !== read?.unmarkedEnd) return true;
  return coveredCountOf(point) > (read?.keysErasedOffset ?? 0);
}

/** Why the listed parts may have records after the topic's first offset that it no longer has. */
function findRemoval(head: ArchiveHead): "compaction" | "erasure" | undefined {
  const { state, parts, marksBefore, read } = head;
  if (state === undefined || parts.length === 0) return undefined;
  const order = orderOf(state.bytes, state.nextOffset);
  // A state of a newer release does not show whether the topic is compacted at all.
  if (order.marksBefore === undefined) return undefined;
  const lacksTombstones = order.marksBefore > (read?.tombstonesMark ?? marksBefore);
  const isCompacted = order.compactedTo > (read?.cleanOffset ?? 0) || lacksTombstones;
  if (order.compactedTo > 0 && (isCompacted || order.erasureId !== read?.erasureId))
    return "compaction";
  // Another partition may erase the foreign records at any time.
  const hasForeign =
    splitCountOf(order.lineage) > (read?.splitCount ?? 0) &&
    splitOffsetOf(order.lineage) > state.startOffset;
  const isErased = lacksTombstones || hasForeign || hasErasedSince(read, order.keyErasure);
  return isErased ? "erasure" : undefined;
}

/**
 * A restored topic finds its erased records by their tombstones. The copy of a delayed record can follow its tombstone, so
 * a restore would deliver it if a trim has removed only the tombstone.
 */
function mayReviveCopies({ state, read }: ArchiveHead): boolean {
  const readOffset = read?.erasedEnd ?? read?.keysErasedOffset ?? 0;
  if (state === undefined || state.startOffset <= readOffset) return false;
  const { keyErasure, copiesEnd } = orderOf(state.bytes, state.nextOffset);
  // The outline of a large state omits the copies.
  const end = Math.min(keyErasure.recordsEnd, state.large === undefined ? copiesEnd : Infinity);
  return hasErasedSince(read, keyErasure) && end > state.startOffset;
}

/** True when all records should be read again, so that those which were compacted or erased can expire. */
export function needsRenewal(
  { head, heads }: PartitionArchive,
  retentionMs: number,
  writer: keyof typeof ERASURE_SHARES = "backup",
): boolean {
  if (head?.state === undefined || head.renewal !== undefined) return false;
  if (mayReviveCopies(head)) return true;
  const ageUs = head.state.timeUs - Math.min(head.read?.timeUs ?? 0, heads.storeMs * 1_000);
  if (ageUs <= stepUs(retentionMs)) return false;
  const waitMs = Math.min(retentionMs, NEW_ARCHIVE_RETENTION_MS) * ERASURE_SHARES[writer];
  const removal = findRemoval(head);
  return removal === "compaction" || (removal === "erasure" && ageUs > waitMs * 1_000);
}

/** True when the head lists records that its topic has removed: only later uploads expire them. */
export function awaitsExpiry(head: ArchiveHead): boolean {
  const { parts, state, earlier, orphans } = head;
  const isTrimmed = parts.some(({ first }) => first < (state?.startOffset ?? 0));
  if (isTrimmed || earlier.length > 0 || orphans !== undefined) return true;
  return findRemoval(head) !== undefined;
}
