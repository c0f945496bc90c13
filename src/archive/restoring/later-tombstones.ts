/* Finds the erasing tombstones that the archive has, but that are after the time or the cut of a restore. */

import { MalformedBytesError } from "../../base/bytes.ts";
import { elementAt, hasReason, type ProglogError } from "../../base/errors.ts";
import { markOf } from "../../topics/records/erasing-mark.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import { erasingRangeOf } from "../../topics/state/erasure-point.ts";
import { decodePartitionData } from "../../topics/state/partition-data.ts";
import type { ArchivedState } from "../format/heads.ts";
import { readSlices, type SlicedBlock } from "../format/slices.ts";
import { missedInHeir, missedTombstones } from "./missed-tombstones.ts";
import type { LaterTombstone, TombstoneSearch } from "./tombstone-search.ts";

/** Yields the tombstones of one block at a time. @throws ARCHIVE_DAMAGED, and what the store throws */
export async function* laterTombstones(
  search: TombstoneSearch,
): AsyncGenerator<Iterable<LaterTombstone>> {
  const { family, plan } = search;
  yield* tombstonesIn(search, plan.life ?? search.archive.head?.life);
  for (const heir of family?.heirs ?? []) {
    const archive = await family?.open(heir);
    if (archive?.head?.state === undefined) continue;
    yield* missedInHeir(search, archive, erasingEndsOf(archive.head.state).end);
    yield* tombstonesIn({ ...search, archive }, 0);
  }
  for (const archive of (await search.openSuccessors?.()) ?? [])
    yield* tombstonesIn({ ...search, archive }, undefined);
}

/** @param ownLife the life of the searched archive that continues the restored records, if one does */
async function* tombstonesIn(
  search: TombstoneSearch,
  ownLife: number | undefined,
): AsyncGenerator<Iterable<LaterTombstone>> {
  const { archive, plan, untilUs = plan.state.timeUs } = search;
  const { head } = archive;
  if (head?.state === undefined) return;
  const { unmarkedEnd, end } = erasingEndsOf(head.state);
  const { endOffset, omitted } = plan;
  for (let life = ownLife ?? 0; life <= head.life && end > 0; life += 1) {
    // After a topic has lost its end or was restored, other records have those offsets, and only their times show that they are later.
    const isOwn = life === ownLife;
    const from = isOwn ? Math.min(endOffset, omitted?.nextFrom(0) ?? endOffset) : 0;
    yield* missedTombstones(search, {
      life,
      erasingEnd: end,
      endOffsetOf: ({ after, timeUs }) => (isOwn || timeUs <= untilUs ? after + 1 : endOffset),
    });
    const to = life === head.life ? end : Number.POSITIVE_INFINITY;
    for await (const { block, first, end: last } of readLife(search, life, from, to)) {
      const { bytes, starts, ends, offsets, appendTimesUs, count } = block;
      const found: LaterTombstone[] = [];
      const key: RecordKey = { start: 0, end: 0, isDeletion: false };
      for (let at = 0; at < count; at += 1) {
        const [start, stop] = [elementAt(starts, at), elementAt(ends, at)];
        if (!findKey(bytes, start, stop, key) || !key.isDeletion) continue;
        const offset = elementAt(offsets, at);
        const isLater = isOwn
          ? offset >= endOffset || omitted?.has(offset)
          : elementAt(appendTimesUs, at) > untilUs;
        if (!isLater || offset < first || offset >= last) continue;
        if (offset >= unmarkedEnd && markOf(bytes, start, stop) !== true) continue;
        found.push({ bytes, key: { ...key }, endOffset: isOwn ? offset : endOffset });
      }
      yield found;
    }
  }
}

/** All tombstones below `unmarkedEnd` erase, and the marked ones below `end`. */
function erasingEndsOf({ bytes, nextOffset }: ArchivedState) {
  try {
    const data = decodePartitionData(bytes, { skipsLargeSections: true });
    const { before, markedFrom = nextOffset } = erasingRangeOf(data);
    return { unmarkedEnd: markedFrom, end: Math.max(before, markedFrom, data.deletionsEnd) };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return { unmarkedEnd: 0, end: nextOffset };
  }
}

/** Reads each offset from its oldest intact upload, because a later one may lack tombstones that were trimmed or compacted. */
async function* readLife(
  { archive, onDamage }: TombstoneSearch,
  life: number,
  first: number,
  end: number,
): AsyncGenerator<SlicedBlock> {
  const { head } = archive;
  const uploads = (head?.earlier ?? [])
    .filter((records) => (records.life ?? 0) === life)
    .map((records) => ({
      nextOffset: records.nextOffset,
      load: () => archive.partsOf(records, () => records.nextOffset),
    }));
  if (head?.life === life) uploads.push({ nextOffset: end, load: async () => head });
  let from = first;
  for (const upload of uploads) {
    const to = Math.min(end, upload.nextOffset);
    if (from >= to) continue;
    const isLast = upload === uploads.at(-1);
    const onLost =
      isLast && onDamage ? ({ damage }: { damage: ProglogError }) => onDamage(damage) : undefined;
    try {
      const { parts } = await upload.load();
      const slices = parts.map((part) => ({ part, first: part.first, end: part.end }));
      for await (const sliced of readSlices(archive, slices, from, to, onLost)) {
        yield sliced;
        from = sliced.end;
      }
    } catch (damage) {
      if (!hasReason(damage, "ARCHIVE_DAMAGED") || (isLast && !onLost)) throw damage;
      onLost?.({ damage });
    }
  }
}
