/* Reads the records of a partition as they were before a split, from its own archive and those of its heirs. */

import { concat } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { BLOCK_BYTES_MAX, decodeBlock, encodeBlock } from "../../storage/record-block.ts";
import {
  type LostRange,
  type PartReader,
  readSlices,
  type Slice,
  type SlicedBlock,
  within,
} from "../format/slices.ts";

interface FoundRecord {
  readonly offset: number;
  readonly timeUs: number;
  readonly body: Uint8Array;
}

/** As `readSlices`, with the records of `Slice.heirs`. A record that several archives have is returned once. */
export async function* readJoined(
  archive: PartReader,
  slices: readonly Slice[],
  from: number,
  to: number,
  onLost?: (lost: LostRange) => void,
): AsyncGenerator<SlicedBlock, void, void> {
  const { first: joinedFrom = to, heirs = [] } =
    within(slices, from, to).find(({ heirs }) => heirs !== undefined) ?? {};
  yield* readSlices(archive, slices, from, joinedFrom, onLost);
  const others = heirs.map(
    (heir) => new Cursor(readSlices(heir.archive, heir.slices, joinedFrom, to, onLost)),
  );
  for await (const sliced of readSlices(archive, slices, joinedFrom, to, onLost))
    yield* merge([new Cursor([sliced].values()), ...others], sliced.first, sliced.end);
}

async function* merge(
  cursors: readonly Cursor[],
  from: number,
  end: number,
): AsyncGenerator<SlicedBlock, void, void> {
  let records: FoundRecord[] = [];
  let [first, next, bytes] = [from, from, 0];
  while (next < end) {
    let lowest: FoundRecord | undefined;
    for (const cursor of cursors) {
      const record = cursor.peek(next) ?? (await cursor.load(next, end));
      if (record !== undefined && record.offset < (lowest?.offset ?? end)) lowest = record;
    }
    if (lowest === undefined) break;
    if (records.length > 0 && bytes + lowest.body.length > BLOCK_BYTES_MAX) {
      yield blockOf(records, first, next);
      [records, first, bytes] = [[], next, 0];
    }
    records.push(lowest);
    bytes += lowest.body.length;
    next = lowest.offset + 1;
  }
  yield blockOf(records, first, end);
}

function blockOf(records: readonly FoundRecord[], first: number, end: number): SlicedBlock {
  const [starts, ends] = [new Uint32Array(records.length), new Uint32Array(records.length)];
  let position = 0;
  for (const [at, { body }] of records.entries()) {
    starts[at] = position;
    position += body.length;
    ends[at] = position;
  }
  const bytes = encodeBlock({
    bytes: concat(records.map(({ body }) => body)),
    starts,
    ends,
    offsets: Float64Array.from(records, ({ offset }) => offset),
    appendTimesUs: Float64Array.from(records, ({ timeUs }) => timeUs),
    count: records.length,
    firstOffset: first,
    endOffset: end,
  });
  return { bytes, block: decodeBlock(bytes), first, end };
}

/** Finds records by rising offsets. */
class Cursor {
  readonly #blocks: Iterator<SlicedBlock> | AsyncIterator<SlicedBlock>;
  #sliced: SlicedBlock | undefined;
  #at = 0;

  constructor(blocks: Iterator<SlicedBlock> | AsyncIterator<SlicedBlock>) {
    this.#blocks = blocks;
  }

  /** The first record from `from` on, if the loaded block has one. */
  peek(from: number): FoundRecord | undefined {
    if (this.#sliced === undefined) return undefined;
    const { block, first, end } = this.#sliced;
    while ((block.offsets[this.#at] ?? end) < Math.min(Math.max(from, first), end)) this.#at += 1;
    const [at, offset = end] = [this.#at, block.offsets[this.#at]];
    if (offset >= end) return undefined;
    const body = block.bytes.subarray(block.starts[at], block.ends[at]);
    return { offset, timeUs: elementAt(block.appendTimesUs, at), body };
  }

  /** As {@link peek}, after it has found nothing. It loads no block that begins at `end` or later. */
  async load(from: number, end: number): Promise<FoundRecord | undefined> {
    while ((this.#sliced?.end ?? 0) < end) {
      const { done, value } = await this.#blocks.next();
      if (done) break;
      [this.#sliced, this.#at] = [value, 0];
      const record = this.peek(from);
      if (record !== undefined) return record;
    }
    return undefined;
  }
}
