/*
 * The repair of an archived topic. A damaged part is rebuilt from its intact blocks, and the rest is read from the topic:
 *
 * | the topic | the result |
 * | --- | --- |
 * | has all damaged records | The new part replaces the damaged one everywhere. If it has the same bytes, it is stored as a copy, and no head changes. |
 * | has trimmed some of them | The present records get a gap there, which no exact restore crosses. |
 * | has compacted or erased some of them | The present records get what is left, and a compacted range that says so. |
 * | has given some of them to other partitions | The present records get what is left, and a division that says so. |
 * | may have removed a tombstone among them | An older part could revive its key, so the present records get a gap, and a renewal begins. |
 *
 * In the last four cases, the records as they were before the repair stay listed as an earlier generation. So the damage
 * is reported until that expires, and the part is used again if an operator puts it back.
 */

import { hasReason } from "../../base/errors.ts";
import {
  BLOCK_BYTES_MAX,
  blockHeader,
  compressBlock,
  decodeBlock,
  decompressBlock,
  hasRemovedRecords,
  isCompressedBlock,
} from "../../storage/record-block.ts";
import { type Lineage, splitOffsetOf } from "../../topics/state/splits.ts";
import {
  type CompactedRange,
  firstRemoved,
  orderOf,
  withRange,
} from "../format/compacted-ranges.ts";
import { unlessDamaged } from "../format/damaged-objects.ts";
import { withDivision } from "../format/divisions.ts";
import {
  type ArchivedPart,
  type ArchivedRecords,
  type ArchiveHead,
  PART_BYTES,
} from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import type { PartitionSource } from "../format/partition-source.ts";
import { hasErasedSince } from "./expiry.ts";
import { salvage } from "./salvage.ts";

/** Attempts to write the head while other writers change it. */
const ATTEMPTS_MAX = 5;

/** A rebuilt part may be this much larger, because another server may compress its records less well. */
const RECOMPRESSED_SPARE_BYTES = PART_BYTES / 4;

export interface RepairLimits {
  /** When so many bytes are uploaded, the remaining parts become `PartitionArchive.postponed`. */
  readonly bytesMax: number;
  /** Is awaited before a part of this size is rebuilt in memory. */
  readonly beforePart?: ((bytes: number) => Promise<void>) | undefined;
}

/** What takes the place of a damaged part. */
interface Patch {
  readonly damaged: ArchivedPart;
  /** The records for which it was read. */
  readonly basis: Pick<ArchivedRecords, "life" | "marksBefore">;
  readonly parts: ArchivedPart[];
  /** Offsets that neither the part nor the topic has. */
  readonly gaps: [first: number, end: number][];
  /** Set when records that were read again have been removed from the topic. */
  compacted: CompactedRange | undefined;
  /** That of the topic after those records were read. */
  lineage?: Lineage | undefined;
  /** The damaged part may have had records that the new ones lack. */
  isLossy: boolean;
  needsRenewal: boolean;
}

/**
 * Repairs parts and lists of any generation, as far as that is possible. The caller has checked that the topic has not lost
 * archived records at its end.
 *
 * @throws what the store and the source throw
 */
export async function repairParts(
  archive: PartitionArchive,
  source: PartitionSource,
  damaged: readonly ArchivedPart[],
  { bytesMax, beforePart }: RepairLimits,
): Promise<void> {
  const { head } = archive;
  if (head === undefined) return;
  const life = (head.renewal ?? head).life;
  const present = new Set(head.parts.map((part) => archive.keyOf(part)));
  const earlier = new Map<string, number>();
  for (const records of head.earlier) {
    for (const part of await archive.listedBy(records)) {
      earlier.set(archive.keyOf(part), records.life ?? 0);
    }
  }
  const patches = new Map<string, Patch>();
  const repairedBefore = archive.repairedBytes;
  for (const [key, part] of new Map(damaged.map((one) => [archive.keyOf(one), one]))) {
    if (archive.repairedBytes - repairedBefore >= bytesMax) {
      archive.postponed.add(key);
      continue;
    }
    const basis = present.has(key) ? head : { life: earlier.get(key) ?? -1, marksBefore: 0 };
    if (basis.life < 0) continue;
    await beforePart?.(part.bytes);
    const rebuilding = new Rebuilding(archive, source, part, basis);
    const mayLose = present.has(key) && basis.life === life;
    const patch = await rebuilding.run(mayLose ? "any" : basis.life === life ? "whole" : "same");
    if (patch === undefined) continue;
    for (const { bytes } of patch.parts) archive.repairedBytes += bytes;
    if (patch.parts[0]?.sha256 !== part.sha256) patches.set(key, patch);
  }
  const { timeUs } = await source.capture();
  for (let attempt = 1; patches.size > 0 && attempt <= ATTEMPTS_MAX; attempt += 1) {
    if (await archive.commit(await patched(archive, archive.head ?? head, patches, timeUs))) return;
  }
}

/** Which result is of use: any, one with a record for every damaged offset, or only the same bytes. */
type Wanted = "any" | "whole" | "same";

/** Collects the blocks that replace one damaged part, and uploads them. */
class Rebuilding {
  readonly #archive: PartitionArchive;
  readonly #source: PartitionSource;
  readonly #patch: Patch;
  #blocks: Uint8Array[] = [];
  /** Those of `#blocks` that come from the topic. */
  readonly #reread = new WeakSet<Uint8Array>();
  #bytes = 0;
  /** The offsets of `#blocks`. */
  #first: number;
  #end: number;
  #firstRemoved: number | undefined;

  constructor(
    archive: PartitionArchive,
    source: PartitionSource,
    damaged: ArchivedPart,
    { life, marksBefore }: Patch["basis"],
  ) {
    this.#archive = archive;
    this.#source = source;
    const outcome = { compacted: undefined, isLossy: false, needsRenewal: false };
    this.#patch = { damaged, basis: { life, marksBefore }, parts: [], gaps: [], ...outcome };
    this.#first = damaged.first;
    this.#end = damaged.first;
  }

  async run(wanted: Wanted): Promise<Patch | undefined> {
    const patch = this.#patch;
    const { damaged } = patch;
    const last = { bytes: undefined, first: damaged.end, end: damaged.end };
    for (const { bytes, first, end } of [...(await salvage(this.#archive, damaged)), last]) {
      if (!(await this.#readUpTo(first, wanted))) return undefined;
      if (bytes === undefined) continue;
      if (wanted !== "any" && this.#isFull(bytes)) return undefined;
      await this.#add(bytes, end);
    }
    const isWhole = wanted === "whole" && this.#firstRemoved === undefined;
    await this.#flush(wanted === "any" || isWhole ? undefined : damaged.sha256);
    if (wanted !== "any" && patch.parts.length === 0) return undefined;
    patch.isLossy = patch.gaps.length > 0;
    if (this.#firstRemoved === undefined) return patch;
    // After the blocks were read: compaction may have advanced meanwhile.
    const { state, nextOffset } = await this.#source.capture();
    const { compactedTo, keyErasure, lineage } = orderOf(state, nextOffset);
    const { read, divisions } = this.#archive.head ?? {};
    const rangeEnd = Math.max(compactedTo, keyErasure.endOffset);
    const isSuperseded = this.#firstRemoved < rangeEnd;
    patch.compacted = [this.#firstRemoved, isSuperseded ? rangeEnd : this.#firstRemoved];
    patch.lineage = lineage;
    const hasSplitSince = withDivision(divisions, this.#firstRemoved, lineage) !== divisions;
    const isExplained = isSuperseded || this.#firstRemoved < splitOffsetOf(lineage);
    patch.isLossy ||=
      !isExplained ||
      hasSplitSince ||
      compactedTo > (read?.cleanOffset ?? 0) ||
      hasErasedSince(read, keyErasure);
    return patch;
  }

  /** Reads the missing records below `to` from the topic. @returns false when the result cannot be the wanted one */
  async #readUpTo(to: number, wanted: Wanted): Promise<boolean> {
    const patch = this.#patch;
    let topic = this.#end < to ? await this.#source.capture() : undefined;
    while (topic !== undefined && this.#end < to) {
      const from = this.#end;
      const isAbsent = patch.needsRenewal || topic.nextOffset < to;
      if (isAbsent || from < topic.startOffset) {
        if (wanted !== "any") return false;
        await this.#skipTo(isAbsent ? to : Math.min(topic.startOffset, to));
        continue;
      }
      const read = await this.#source.read(from, to).catch(async (error) => {
        if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
        topic = await this.#source.capture();
        if (topic.startOffset <= from) throw error;
      });
      if (read === undefined) continue;
      if (hasRemovedRecords(read)) {
        // The rule of an upload: a tombstone that has gone since the older parts were read must not be missed.
        const mayRevive = read.marksBefore > Math.max(patch.basis.marksBefore, from);
        patch.needsRenewal = mayRevive && wanted === "any";
        if (patch.needsRenewal) continue;
        this.#firstRemoved ??= firstRemoved(decodeBlock(read.block));
      }
      // The topic's setting may have been turned off since the damaged part was written.
      const block = this.#archive.hasCompressedBlocks ? compressBlock(read.block) : read.block;
      if (wanted !== "any" && this.#isFull(block)) return false;
      this.#reread.add(block);
      await this.#add(block, read.endOffset);
    }
    return true;
  }

  /** Only the records of a lost list need several parts. */
  #isFull(block: Uint8Array): boolean {
    const spareBytes = this.#archive.hasCompressedBlocks
      ? RECOMPRESSED_SPARE_BYTES
      : BLOCK_BYTES_MAX;
    const bytesMax = Math.max(PART_BYTES, this.#patch.damaged.bytes + spareBytes);
    return this.#bytes + block.length > bytesMax;
  }

  async #add(block: Uint8Array, end: number): Promise<void> {
    if (this.#isFull(block)) await this.#flush();
    this.#blocks.push(block);
    this.#bytes += block.length;
    this.#end = end;
  }

  async #skipTo(offset: number): Promise<void> {
    await this.#flush();
    this.#patch.gaps.push([this.#end, offset]);
    this.#first = offset;
    this.#end = offset;
  }

  /** The blocks of the damaged part, if those that were read again differ from them only in being compressed. */
  async #uncompressedOriginal(): Promise<readonly Uint8Array[] | undefined> {
    const { damaged } = this.#patch;
    const isConverted = (block: Uint8Array) => this.#reread.has(block) && isCompressedBlock(block);
    const sizeOf = (block: Uint8Array) =>
      isConverted(block) ? blockHeader(block).plainBytes : block.length;
    const bytes = this.#blocks.reduce((sum, block) => sum + sizeOf(block), 0);
    if (bytes > damaged.bytes || !this.#blocks.some(isConverted)) return undefined;
    const blocks = this.#blocks.map((block) =>
      isConverted(block) ? decompressBlock(block) : block,
    );
    return (await this.#archive.hashOfPart(blocks)) === damaged.sha256 ? blocks : undefined;
  }

  /** @param sha256 uploads the blocks only if they have this hash */
  async #flush(sha256?: string): Promise<void> {
    if (this.#blocks.length === 0) return;
    const range = { first: this.#first, end: this.#end };
    const blocks = (await this.#uncompressedOriginal()) ?? this.#blocks;
    this.#blocks = [];
    this.#bytes = 0;
    this.#first = this.#end;
    if (sha256 !== undefined && (await this.#archive.hashOfPart(blocks)) !== sha256) return;
    this.#patch.parts.push(await this.#archive.putPart(blocks, range));
  }
}

/** The head with the new parts. Another writer may have changed it since they were read. */
async function patched(
  archive: PartitionArchive,
  head: ArchiveHead,
  patches: ReadonlyMap<string, Patch>,
  nowUs: number,
): Promise<ArchiveHead> {
  const replace = (parts: readonly ArchivedPart[], fits: (patch: Patch) => boolean) =>
    parts.flatMap((part) => {
      const patch = patches.get(archive.keyOf(part));
      return patch !== undefined && fits(patch) ? patch.parts : [part];
    });
  const isWhole = ({ isLossy, compacted }: Patch) => !isLossy && compacted === undefined;
  const earlier: ArchiveHead["earlier"][number][] = [];
  let lastListed = new Set<string>();
  for (const stored of head.earlier) {
    lastListed = new Set((await archive.listedBy(stored)).map((part) => archive.keyOf(part)));
    const isAffected = [...patches].some(([key, patch]) => lastListed.has(key) && isWhole(patch));
    const records = isAffected && (await unlessDamaged(archive.partsOf(stored, () => 0)));
    earlier.push(
      records ? await archive.withParts(stored, replace(records.parts, isWhole)) : stored,
    );
  }
  const fits = (patch: Patch) =>
    isWhole(patch) ||
    (patch.basis.life === head.life && patch.basis.marksBefore === head.marksBefore);
  const applied = head.parts.flatMap((part) => patches.get(archive.keyOf(part)) ?? []).filter(fits);
  const isUnlisted = ({ isLossy, damaged }: Patch) =>
    isLossy && !lastListed.has(archive.keyOf(damaged));
  const { state, life, marksBefore } = head;
  if (state !== undefined && applied.some(isUnlisted)) {
    // A restore tries earlier generations first. If the last backup does not need this one, it must not find it.
    const isNeeded = applied.some(({ gaps }) => gaps.some(([, end]) => end > state.startOffset));
    const times = { timeUs: state.timeUs - (isNeeded ? 0 : 1), replacedUs: nowUs };
    const { compacted, divisions } = head;
    const entry = { parts: [], life, marksBefore, compacted, divisions, ...times };
    const parts = replace(head.parts, (patch) => fits(patch) && !patch.isLossy);
    earlier.push(await archive.withParts({ ...entry, nextOffset: state.nextOffset }, parts));
  }
  const ranges = applied.flatMap(({ compacted }) => (compacted ? [compacted] : []));
  const compacted = [...head.compacted, ...ranges.filter(([first, end]) => first < end)]
    .sort(([left], [right]) => left - right)
    .reduce(withRange, []);
  let { divisions } = head;
  for (const { compacted, lineage } of applied)
    if (compacted !== undefined) divisions = withDivision(divisions, compacted[0], lineage);
  const isRenewed = applied.some(({ needsRenewal }) => needsRenewal);
  const renewal = head.renewal ?? (isRenewed ? noRecords(life) : undefined);
  return { ...head, parts: replace(head.parts, fits), compacted, divisions, earlier, renewal };
}

/** The beginning of a renewal. */
export function noRecords(life: number): ArchivedRecords {
  return { parts: [], marksBefore: 0, life, compacted: [] };
}
