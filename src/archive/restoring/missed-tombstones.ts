/*
 * Finds the deletions whose tombstones came and left between two backups. The second backup has then renewed the archive, and
 * lacks all records that the first one has of such a key. A key that has lost only some of them has lost them to corruption.
 * Records that a split has given to another partition count only in the archive of that one.
 */

import { elementAt, hasReason } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { ABSENT, LatestOffsets } from "../../topics/cleanup/latest-offsets.ts";
import type { RecordKey } from "../../topics/records/key-hash.ts";
import { findErasable, NOT_ERASABLE } from "../../topics/state/erasure-point.ts";
import { isForeign } from "../../topics/state/splits.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import { countAt, lineageUpTo } from "../format/divisions.ts";
import type { ArchivedPart, StoredRecords } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import { type PartReader, readSlices, type Slice, within } from "../format/slices.ts";
import type { LaterTombstone, TombstoneSearch } from "./tombstone-search.ts";

/** If the keys of the missing records need more memory, the later upload is read once for each part of them. */
const KEY_BYTES_MAX = 16 * MIB;

interface MissingRecord {
  readonly bytes: Uint8Array;
  readonly key: RecordKey;
  readonly offset: number;
  readonly start: number;
  readonly end: number;
  /** See `findErasable`. */
  readonly after: number;
  readonly timeUs: number;
}

/** One life of a topic, as a restore sees it. */
interface SearchedLife {
  readonly life: number;
  /** No tombstone from this offset on erases. */
  readonly erasingEnd: number;
  /** The `LaterTombstone.endOffset` of a tombstone that has erased this record. */
  endOffsetOf(record: MissingRecord): number;
}

/** @throws as `laterTombstones` */
export async function* missedTombstones(
  search: TombstoneSearch,
  { life, erasingEnd, endOffsetOf }: SearchedLife,
): AsyncGenerator<Iterable<LaterTombstone>> {
  const { archive, plan } = search;
  const { head, heads } = archive;
  if (head?.state === undefined || heads.newest === undefined) return;
  const present = new Set(head.parts.map(({ sha256 }) => sha256));
  const isOwn = plan.life === life && head.life === life;
  if (isOwn && plan.slices.every(({ part }) => present.has(part.sha256))) return;
  const uploads = head.earlier.filter((records) => (records.life ?? 0) === life);
  for (const [at, older] of uploads.entries()) {
    const newer = uploads[at + 1] ?? (head.life === life ? heads.newest : undefined);
    if (newer === undefined || Math.min(newer.marksBefore, erasingEnd) <= older.nextOffset)
      continue;
    const parts = await archive.readLists(older, (_list, damage) => tolerate(search, damage));
    yield* vanishedSince({ ...older, archive, parts }, newer, search, endOffsetOf);
  }
}

/** As {@link missedTombstones}, between the restored parts and the first upload of a partition that a later split has made. */
export async function* missedInHeir(
  search: TombstoneSearch,
  heir: PartitionArchive,
  erasingEnd: number,
): AsyncGenerator<Iterable<LaterTombstone>> {
  const { archive, plan } = search;
  const first = heir.head?.earlier[0] ?? heir.heads.newest;
  const nextOffset = Math.min(
    plan.endOffset,
    plan.slices.find(({ heirs }) => heirs !== undefined)?.first ?? plan.endOffset,
  );
  if (first === undefined || Math.min(first.marksBefore, erasingEnd) <= nextOffset) return;
  const parts = [...new Set(within(plan.slices, 0, nextOffset).map(({ part }) => part))];
  const older = { archive, parts, nextOffset, timeUs: plan.state.timeUs };
  yield* vanishedSince(older, first, { ...search, archive: heir }, ({ after }) => after + 1);
}

/** The records of an upload, which has the tombstones below `nextOffset`. */
interface OlderUpload {
  readonly archive: PartReader;
  readonly parts: readonly ArchivedPart[];
  readonly nextOffset: number;
  readonly timeUs: number;
}

/** @param newer an upload in the searched archive */
async function* vanishedSince(
  older: OlderUpload,
  newer: StoredRecords,
  search: TombstoneSearch,
  endOffsetOf: SearchedLife["endOffsetOf"],
): AsyncGenerator<Iterable<LaterTombstone>> {
  const { archive, plan } = search;
  const state = archive.head?.state;
  if (state === undefined) return;
  const { compactedTo, lineage } = orderOf(state.bytes, state.nextOffset);
  if (compactedTo > 0 && older.timeUs >= plan.state.timeUs) search.onMissed();
  const kept = await archive.readLists(newer, (_list, damage) => tolerate(search, damage));
  const slices = kept.map((part) => ({ part, first: part.first, end: part.end }));
  const keys = new LatestOffsets(KEY_BYTES_MAX, 0);
  for await (const records of missingFrom(search, older, slices, compactedTo)) {
    for (const record of records) {
      const { bytes, key, start, end, offset } = record;
      const then = lineageUpTo(lineage, countAt(newer.divisions, offset));
      if (then !== undefined && isForeign(then, bytes, start, end, offset)) continue;
      keys.set(bytes, key, Math.max(keys.get(bytes, key), endOffsetOf(record)));
    }
    if (keys.isFull) yield* vanishedAmong(keys, search, slices, older.nextOffset);
  }
  if (keys.count > 0) yield* vanishedAmong(keys, search, slices, older.nextOffset);
}

function tolerate({ onDamage }: TombstoneSearch, error: unknown): void {
  if (onDamage === undefined || !hasReason(error, "ARCHIVE_DAMAGED")) throw error;
  onDamage(error);
}

/** Yields a tombstone for each of the keys that has no record below `end`, and then clears the table. */
async function* vanishedAmong(
  keys: LatestOffsets,
  search: TombstoneSearch,
  slices: readonly Slice[],
  end: number,
): AsyncGenerator<Iterable<LaterTombstone>> {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const blocks = readSlices(search.archive, slices, 0, end, (lost) =>
    tolerate(search, lost.damage),
  );
  for await (const { block } of blocks) {
    const { bytes, starts, ends, offsets, count } = block;
    for (let at = 0; at < count; at += 1) {
      const offset = elementAt(offsets, at);
      const after = findErasable(bytes, elementAt(starts, at), elementAt(ends, at), offset, key);
      if (after < end && keys.get(bytes, key) !== ABSENT) keys.set(bytes, key, 0);
    }
  }
  yield tombstonesOf(keys);
  keys.clear();
}

function* tombstonesOf(keys: LatestOffsets): Generator<LaterTombstone> {
  for (const [bytes, endOffset] of keys)
    if (endOffset > 0)
      yield { bytes, key: { start: 0, end: bytes.length, isDeletion: true }, endOffset };
}

/** The records of `older`, from the offset `from` on, that `newer` lacks in its range. */
async function* missingFrom(
  search: TombstoneSearch,
  older: OlderUpload,
  newer: readonly Slice[],
  from: number,
): AsyncGenerator<MissingRecord[]> {
  const unchanged = new Set(newer.map(({ part }) => part.sha256));
  for (const part of older.parts.filter(({ sha256 }) => !unchanged.has(sha256)))
    for (const slice of within(
      newer,
      Math.max(part.first, from),
      Math.min(part.end, older.nextOffset),
    )) {
      try {
        yield* missingIn(older.archive, part, search.archive, slice);
      } catch (error) {
        tolerate(search, error);
      }
    }
}

async function* missingIn(
  olderArchive: PartReader,
  older: ArchivedPart,
  archive: PartReader,
  newer: Slice,
): AsyncGenerator<MissingRecord[]> {
  const { first, end } = newer;
  const kept: number[] = [];
  for await (const { block } of readSlices(archive, [newer], first, end))
    for (const offset of block.offsets) kept.push(offset);
  let next = 0;
  for await (const { block } of readSlices(
    olderArchive,
    [{ part: older, first, end }],
    first,
    end,
  )) {
    const { bytes, starts, ends, offsets, appendTimesUs, count } = block;
    const found: MissingRecord[] = [];
    for (let at = 0; at < count; at += 1) {
      const offset = elementAt(offsets, at);
      while ((kept[next] ?? offset) < offset) next += 1;
      if (offset < first || offset >= end || kept[next] === offset) continue;
      const key: RecordKey = { start: 0, end: 0, isDeletion: false };
      const span = { start: elementAt(starts, at), end: elementAt(ends, at) };
      const after = findErasable(bytes, span.start, span.end, offset, key);
      if (after === NOT_ERASABLE || key.isDeletion) continue;
      found.push({ bytes, key, offset, ...span, after, timeUs: elementAt(appendTimesUs, at) });
    }
    yield found;
  }
}
