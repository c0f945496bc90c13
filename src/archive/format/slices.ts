/* Reads ranges of offsets from the parts of an archived topic. */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { elementAt, hasReason, type ProglogError } from "../../base/errors.ts";
import {
  BLOCK_OFFSETS_MAX,
  blockHeader,
  compressBlock,
  decodeBlock,
  EMPTY_BLOCK_OFFSETS_MAX,
  encodeBlock,
  type RecordBlock,
} from "../../storage/record-block.ts";
import type { ExactRanges } from "../../topics/transactions/ranges.ts";
import type { ArchivedPart } from "./heads.ts";
import type { PartitionArchive } from "./partition-archive.ts";

/** The offsets from `first` to before `end` of a part. */
export interface Slice {
  readonly part: ArchivedPart;
  readonly first: number;
  readonly end: number;
  /** The archives that have the other records of these offsets, because of a split. Only `readJoined` reads them. */
  readonly heirs?: readonly { readonly archive: PartReader; readonly slices: readonly Slice[] }[];
}

/** A block, of which the offsets from `first` to before `end` were asked for. */
export interface SlicedBlock {
  readonly bytes: Uint8Array;
  readonly block: RecordBlock;
  readonly first: number;
  readonly end: number;
  /** The offsets of the records that `LaterDeletions` has left out. */
  readonly deleted?: ReadonlySet<number>;
}

export type PartReader = Pick<PartitionArchive, "readPart">;

/** Offsets whose part is damaged. */
export interface LostRange {
  readonly first: number;
  readonly end: number;
  readonly damage: ProglogError;
}

export function within(slices: readonly Slice[], from: number, to: number): Slice[] {
  return slices
    .map((slice) => ({
      ...slice,
      first: Math.max(slice.first, from),
      end: Math.min(slice.end, to),
    }))
    .filter(({ first, end }) => first < end);
}

/**
 * The blocks with the offsets from `from` to before `to`. The next part is read while the blocks of one are used.
 * @param onLost if given, it is told of each damaged part, and blocks without records take the part's place
 */
export async function* readSlices(
  archive: PartReader,
  slices: readonly Slice[],
  from: number,
  to: number,
  onLost?: (lost: LostRange) => void,
): AsyncGenerator<SlicedBlock, void, void> {
  const needed = within(slices, from, to);
  const read = ({ part }: Slice) => {
    const blocks = archive.readPart(part);
    blocks.catch(() => {}); // the error is thrown where the blocks are awaited
    return blocks;
  };
  let ahead: ReturnType<typeof read> | undefined;
  for (const [at, slice] of needed.entries()) {
    const blocks = await (ahead ?? read(slice)).catch((damage) => {
      if (onLost === undefined || !hasReason(damage, "ARCHIVE_DAMAGED")) throw damage;
      onLost({ first: slice.first, end: slice.end, damage });
      return emptyBlocks(slice);
    });
    const next = needed[at + 1];
    ahead = next && read(next);
    for (const bytes of blocks) {
      const { firstOffset, endOffset } = blockHeader(bytes);
      const first = Math.max(slice.first, firstOffset);
      const end = Math.min(slice.end, endOffset);
      if (first < end) yield { bytes, block: decodeBlock(bytes), first, end };
    }
  }
}

/** Leaves gaps in place of the records in `ranges`. */
export function withoutRanges(sliced: SlicedBlock, ranges: ExactRanges): SlicedBlock {
  if (ranges.countBetween(sliced.first, sliced.end) === 0) return sliced;
  return withoutRecords(sliced, (offset) => ranges.has(offset));
}

/** Leaves gaps in place of the records at the offsets that `isOmitted` selects. */
export function withoutRecords(
  { block, first, end }: SlicedBlock,
  isOmitted: (offset: number) => boolean,
): SlicedBlock {
  const isKept = (_value: number, at: number) => !isOmitted(elementAt(block.offsets, at));
  const offsets = block.offsets.filter(isKept);
  const plain = encodeBlock({
    ...block,
    count: offsets.length,
    offsets,
    starts: block.starts.filter(isKept),
    ends: block.ends.filter(isKept),
    appendTimesUs: block.appendTimesUs.filter(isKept),
  });
  const bytes = block.isCompressed ? compressBlock(plain) : plain;
  return { bytes, block: decodeBlock(bytes), first, end };
}

/** Joins consecutive blocks without records, so that a restore sends a removed range with few calls. */
export async function* joinEmpty(
  blocks: AsyncIterable<SlicedBlock>,
): AsyncGenerator<SlicedBlock, void, void> {
  let [first, end] = [0, 0];
  const joined = () => {
    const bytes = emptyBlock(first, end);
    return { bytes, block: decodeBlock(bytes), first, end };
  };
  for await (const sliced of blocks) {
    const isEmpty = sliced.block.count === 0;
    if (!isEmpty || sliced.first !== end || sliced.end - first > EMPTY_BLOCK_OFFSETS_MAX) {
      if (first < end) yield joined();
      first = isEmpty ? sliced.first : sliced.end;
    }
    end = sliced.end;
    if (!isEmpty) yield sliced;
  }
  if (first < end) yield joined();
}

export function* emptyBlocks({
  first,
  end,
}: Omit<Slice, "part">): Generator<Uint8Array, void, void> {
  for (let offset = first; offset < end; offset += BLOCK_OFFSETS_MAX) {
    yield emptyBlock(offset, Math.min(end, offset + BLOCK_OFFSETS_MAX));
  }
}

export function emptyBlock(firstOffset: number, endOffset = firstOffset): Uint8Array {
  const [places, numbers] = [new Uint32Array(0), new Float64Array(0)];
  const records = { starts: places, ends: places, offsets: numbers, appendTimesUs: numbers };
  return encodeBlock({ bytes: EMPTY_BYTES, ...records, count: 0, firstOffset, endOffset });
}
