/* Finds the intact blocks of a damaged part. Each block has its own checksum and names its offsets. */

import { MalformedBytesError, readVarint } from "../../base/bytes.ts";
import { checkedBlockHeader, startsLikeBlock } from "../../storage/record-block.ts";
import { readObject, unlessDamaged } from "../format/damaged-objects.ts";
import { copiesOf } from "../format/hashed-objects.ts";
import { type ArchivedPart, decodePart, encodePart } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import { hashInSteps } from "../stores/hashing.ts";

export interface SalvagedBlock {
  readonly bytes: Uint8Array;
  readonly first: number;
  readonly end: number;
}

/** A block, and the position after it. */
interface Found {
  readonly block: SalvagedBlock | undefined;
  readonly after: number;
}

/** The search after a damaged length computes checksums of at most this many times the part's size. */
const SEARCH_COST_MAX = 4;

const HEADER_BYTES = encodePart([])[0]?.length ?? 0;

/** @returns the intact blocks by rising offsets; none if the object is missing or unreadable, or is another part under this name */
export async function salvage(
  archive: PartitionArchive,
  part: ArchivedPart,
): Promise<readonly SalvagedBlock[]> {
  const { store } = archive;
  let best: readonly SalvagedBlock[] = [];
  for await (const key of copiesOf(store, archive.keyOf(part))) {
    const found = await unlessDamaged(readObject(store, key, { start: 0, end: part.bytes + 1 }));
    const blocks = found === undefined ? [] : await intactBlocks(found, part);
    if (blocks.length > best.length) best = blocks;
  }
  return best;
}

async function intactBlocks(found: Uint8Array, part: ArchivedPart): Promise<SalvagedBlock[]> {
  const bytes = found.subarray(0, part.bytes);
  const isOriginal = (await hashInSteps([bytes])) === part.sha256;
  if (!isOriginal && (found.length > part.bytes || isWellFormed(bytes))) return [];
  const blocks: SalvagedBlock[] = [];
  let position = HEADER_BYTES;
  let afterIntact = position;
  while (position < bytes.length) {
    const { block, after } = blockAt(bytes, position, blocks.at(-1)?.end ?? part.first, part.end);
    position = after;
    if (block === undefined) continue;
    blocks.push(block);
    afterIntact = after;
  }
  return [...blocks, ...lastBlocks(bytes, afterIntact, blocks.at(-1)?.end ?? part.first, part.end)];
}

function isWellFormed(bytes: Uint8Array): boolean {
  try {
    for (const block of decodePart(bytes)) checkedBlockHeader(block);
    return true;
  } catch (error) {
    if (error instanceof MalformedBytesError) return false;
    throw error;
  }
}

/** The bytes that the length at `position` announces; undefined if the object ends before them. */
function framedAt(bytes: Uint8Array, position: number): Uint8Array | undefined {
  const length = { value: 0, next: -1 };
  readVarint(bytes, position, length);
  if (length.next < 0 || length.next + length.value > bytes.length) return undefined;
  return bytes.subarray(length.next, length.next + length.value);
}

/** Reads the block at `position`, if it is intact and within the offsets from `from` to `to`. */
function blockAt(bytes: Uint8Array, position: number, from: number, to: number): Found {
  const framed = framedAt(bytes, position);
  if (framed === undefined) return { block: undefined, after: bytes.length };
  const after = framed.byteOffset - bytes.byteOffset + framed.length;
  if (!startsLikeBlock(framed, from, to)) return { block: undefined, after };
  try {
    const { firstOffset: first, endOffset: end } = checkedBlockHeader(framed);
    return { block: end <= to ? { bytes: framed, first, end } : undefined, after };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return { block: undefined, after };
  }
}

/**
 * Searches for the blocks after a damaged length. A record may contain bytes that look like a block, so only a sequence
 * counts that continues to the end of both the object and its offsets.
 */
function lastBlocks(bytes: Uint8Array, start: number, from: number, to: number): SalvagedBlock[] {
  let budget = SEARCH_COST_MAX * bytes.length;
  const length = { value: 0, next: -1 };
  for (let candidate = start; candidate < bytes.length && budget > 0; candidate += 1) {
    readVarint(bytes, candidate, length);
    if (length.next < 0 || !startsLikeBlock(bytes, from, to, length.next)) continue;
    const blocks: SalvagedBlock[] = [];
    for (let position = candidate; position < bytes.length;) {
      const next = blocks.at(-1)?.end;
      const { block, after } = blockAt(bytes, position, next ?? from, to);
      budget -= after - position;
      if (block === undefined || block.first !== (next ?? block.first)) break;
      blocks.push(block);
      position = after;
      if (position === bytes.length && block.end === to) return blocks;
    }
  }
  return [];
}
