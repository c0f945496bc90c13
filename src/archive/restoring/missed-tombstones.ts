/*
 * Finds the deletions whose tombstones came and left between two backups. The second backup has then renewed the archive, and
 * only an erasure removes a record that compaction has not reached. So each record that it lacks stands for a tombstone.
 */

import { elementAt, hasReason } from "../../base/errors.ts";
import type { RecordKey } from "../../topics/records/key-hash.ts";
import { findErasable, NOT_ERASABLE } from "../../topics/state/erasure-point.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import type { ArchivedPart } from "../format/heads.ts";
import { type PartReader, readSlices, type Slice, within } from "../format/slices.ts";
import type { LaterTombstone, TombstoneSearch } from "./tombstone-search.ts";

interface MissedTombstone extends LaterTombstone {
  /** The append time of the erased record. */
  readonly timeUs: number;
}

/** @param erasingEnd no tombstone from this offset on erases @throws as `laterTombstones` */
export async function* missedTombstones(
  search: TombstoneSearch,
  life: number,
  erasingEnd: number,
): AsyncGenerator<MissedTombstone[]> {
  const { archive, plan } = search;
  const { head, heads } = archive;
  if (head?.state === undefined || heads.newest === undefined) return;
  const present = new Set(head.parts.map(({ sha256 }) => sha256));
  const isOwn = plan.life === life && head.life === life;
  if (isOwn && plan.slices.every(({ part }) => present.has(part.sha256))) return;
  const { compactedTo } = orderOf(head.state.bytes, head.state.nextOffset);
  const uploads = head.earlier.filter((records) => (records.life ?? 0) === life);
  for (const [at, older] of uploads.entries()) {
    const newer = uploads[at + 1] ?? (head.life === life ? heads.newest : undefined);
    if (newer === undefined || Math.min(newer.marksBefore, erasingEnd) <= older.nextOffset)
      continue;
    if (compactedTo > 0 && older.timeUs >= plan.state.timeUs) search.onMissed();
    const onDamaged = (_list: ArchivedPart, damage: unknown) => tolerate(search, damage);
    const kept = await archive.readLists(newer, onDamaged);
    const unchanged = new Set(kept.map(({ sha256 }) => sha256));
    const slices = kept.map((part) => ({ part, first: part.first, end: part.end }));
    for (const part of await archive.readLists(older, onDamaged)) {
      if (unchanged.has(part.sha256)) continue;
      for (const slice of within(slices, Math.max(part.first, compactedTo), part.end)) {
        try {
          yield* erasedIn(archive, part, slice);
        } catch (error) {
          tolerate(search, error);
        }
      }
    }
  }
}

function tolerate({ onDamage }: TombstoneSearch, error: unknown): void {
  if (onDamage === undefined || !hasReason(error, "ARCHIVE_DAMAGED")) throw error;
  onDamage(error);
}

/** The records of `older` that `newer` lacks in its range. */
async function* erasedIn(
  archive: PartReader,
  older: ArchivedPart,
  newer: Slice,
): AsyncGenerator<MissedTombstone[]> {
  const { first, end } = newer;
  const kept: number[] = [];
  for await (const { block } of readSlices(archive, [newer], first, end))
    for (const offset of block.offsets) kept.push(offset);
  let next = 0;
  for await (const { block } of readSlices(archive, [{ part: older, first, end }], first, end)) {
    const { bytes, starts, ends, offsets, appendTimesUs, count } = block;
    const found: MissedTombstone[] = [];
    for (let at = 0; at < count; at += 1) {
      const offset = elementAt(offsets, at);
      while ((kept[next] ?? offset) < offset) next += 1;
      if (offset < first || offset >= end || kept[next] === offset) continue;
      const key: RecordKey = { start: 0, end: 0, isDeletion: false };
      const after = findErasable(bytes, elementAt(starts, at), elementAt(ends, at), offset, key);
      if (after === NOT_ERASABLE || key.isDeletion) continue;
      const timeUs = elementAt(appendTimesUs, at);
      found.push({ bytes, key: { ...key, isDeletion: true }, endOffset: after + 1, timeUs });
    }
    yield found;
  }
}
