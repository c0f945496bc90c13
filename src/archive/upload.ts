import { bytesEqual } from "../base/bytes.ts";
import { elementAt, hasReason, messageOf, ProglogError } from "../base/errors.ts";
import { DAY_MS } from "../base/units.ts";
import {
  BLOCK_BYTES_MAX,
  blockHeader,
  blockRecordCount,
  type CapturedPartition,
  decodeBlock,
  hasRemovedRecords,
  type RecordBlock,
} from "../storage/record-block.ts";
import { splitCountOf } from "../topics/state/splits.ts";
import { firstRemoved, orderOf, supersededTo, withRange } from "./format/compacted-ranges.ts";
import { damagedObject } from "./format/damaged-objects.ts";
import { countAt, withDivision } from "./format/divisions.ts";
import {
  type ArchivedPart,
  type ArchivedRecords,
  type ArchiveHead,
  endOf,
  hashOf,
  PART_BYTES,
} from "./format/heads.ts";
import { PartDraft } from "./format/part-draft.ts";
import { PartitionArchive } from "./format/partition-archive.ts";
import type { PartitionSource } from "./format/partition-source.ts";
import { emptyBlocks } from "./format/slices.ts";
import { type ArchiveStore, isStoreFailure, unlessRefused } from "./stores/store.ts";
import { readBackTopic } from "./verifying/read-back.ts";
import type { Damage } from "./verifying/verify.ts";
import { needsRenewal, readAt, withoutExpired } from "./writing/expiry.ts";
import { firstToMerge } from "./writing/merge-choice.ts";
import { noRecords, type RepairLimits, repairParts } from "./writing/repair.ts";
import { findReplaced, isSameRecord } from "./writing/replaced-records.ts";
import { salvage } from "./writing/salvage.ts";
import { findUnlisted, withOrphans } from "./writing/unlisted-parts.ts";

interface UploadProgress {
  /** Offsets that there are to upload, and those that are done. */
  readonly offsets: number;
  readonly doneOffsets: number;
  readonly doneRecords: number;
}

export interface BackedUpPartition {
  readonly name: string;
  /** Set for a partition. */
  readonly partitionCount: number | undefined;
  readonly clusterId: string;
  readonly topicId: number;
  readonly startOffset: number;
  /** The archive has everything below this offset. */
  readonly nextOffset: number;
  /** Says what the backup lacks after that offset. */
  readonly transactions?: CapturedPartition["transactions"];
  readonly uploadedBytes: number;
  /** Why records were uploaded again: the archive was damaged, or did not fit the topic. */
  readonly fault?: string | undefined;
  /** What could not be repaired. */
  readonly damage: readonly Damage[];
  /** Why the archive could not be read back. The new records are saved nevertheless. */
  readonly readBackFailure?: string | undefined;
  /** The store has refused to delete expired objects, as a locked bucket does. The new records are saved nevertheless. */
  readonly cleanUpRefusal?: ProglogError | undefined;
}

interface BackupOptions {
  /** Reads all of the archive back, instead of the share that is due. */
  readonly verifiesAll?: boolean;
  /** See `ArchivedState.withoutList`. */
  readonly withoutList?: boolean;
  readonly onReadBack?: (doneBytes: number, bytes: number) => void;
}

/** Backups read the whole archive back within this time, and at least the size of one part in each run. */
const READ_BACK_MS = 30 * DAY_MS;

const READS_MAX = 4;

const UNLIMITED: RepairLimits = { bytesMax: Number.POSITIVE_INFINITY };

/** Attempts in a row that may fail because of other writers, or of records that are removed meanwhile. */
const ATTEMPTS_MAX = 10;

/**
 * Brings the archive of a topic to its present state. What is there already is not uploaded again, also when an earlier
 * run was interrupted. First it reads a share of the archive back, and repairs what is damaged.
 *
 * @param retention how long records stay in the archive that the topic has removed, in milliseconds
 * @throws ARCHIVE_DAMAGED; ARCHIVE_UNAVAILABLE when others write it all the time; what store and source throw
 */
export async function backUpTopic(
  store: ArchiveStore,
  source: PartitionSource,
  retention: number | ((clusterId: string) => Promise<{ readonly ms: number }>),
  onProgress: (progress: UploadProgress) => void = () => {},
  { verifiesAll = false, withoutList = false, onReadBack = () => {} }: BackupOptions = {},
): Promise<BackedUpPartition> {
  let uploadedBytes = 0;
  const { clusterId, topicId, name, timeUs } = await source.capture();
  const retentionMs = typeof retention === "number" ? retention : (await retention(clusterId)).ms;
  const open = () => PartitionArchive.openToWrite(store, clusterId, topicId);
  let fault: string | undefined;
  let readBackFailure: string | undefined;
  const readBack = (mode: "continue" | "restart" | "recheck") =>
    readBackTopic(store, clusterId, topicId, {
      nowUs: timeUs,
      retentionMs,
      mode,
      concurrency: READS_MAX,
      onProgress: onReadBack,
      bytesMax(totalBytes, last) {
        const elapsedMs = last === undefined ? DAY_MS : (timeUs - last.timeUs) / 1_000;
        const dueBytes = Math.max(PART_BYTES, (totalBytes * elapsedMs) / READ_BACK_MS);
        return verifiesAll ? Number.POSITIVE_INFINITY : dueBytes;
      },
      async repair(damage) {
        const repaired = await open();
        const why = await findFault(repaired, source, damage);
        fault ??= why;
        uploadedBytes += repaired.repairedBytes;
      },
    }).catch((error) => {
      if (!isStoreFailure(error)) throw error;
      readBackFailure ??= messageOf(error);
      return undefined;
    });
  let verification = await readBack(verifiesAll ? "restart" : "continue");
  const archive = await open();
  let isRenewed = false;
  for (let attempt = 1; ; attempt += 1) {
    let upload: Upload | undefined;
    try {
      if (attempt === 1) {
        const why = await findFault(archive, source);
        fault ??= why;
      }
      // After the head was read: what another writer has saved is not older than this.
      const captured = await source.capture();
      upload = new Upload(archive, captured, source, retentionMs, onProgress, withoutList);
      const isDone = await upload.run();
      uploadedBytes += upload.uploadedBytes;
      if (!isDone && attempt < ATTEMPTS_MAX) continue;
      if (!isDone) throw alwaysChanged(store, name);
      // After the new records are saved. The next attempt is the renewal, which an interrupted backup continues.
      if (!isRenewed && needsRenewal(archive, retentionMs) && !upload.isBehind) {
        isRenewed = true;
        await beginRenewal(archive, noRecords(archive.head?.life ?? 0));
        continue;
      }
      const cleanUpRefusal = await unlessRefused(() =>
        archive.tidy(captured.timeUs / 1_000, retentionMs),
      );
      if (archive.damage !== undefined || verification?.damage.length) {
        verification = await readBack("recheck");
      }
      const { nextOffset = 0, transactions } = archive.head?.state ?? {};
      const { startOffset } = captured;
      return {
        name,
        partitionCount: captured.partitionCount,
        clusterId,
        topicId,
        startOffset,
        nextOffset,
        transactions,
        uploadedBytes: uploadedBytes + archive.repairedBytes,
        fault: fault ?? archive.damage,
        damage: verification?.damage ?? [],
        readBackFailure,
        cleanUpRefusal,
      };
    } catch (error) {
      // The topic has removed records before they were read: it begins later now.
      if (!hasReason(error, "OFFSET_OUT_OF_RANGE") || attempt >= ATTEMPTS_MAX) throw error;
      uploadedBytes += upload?.uploadedBytes ?? 0;
    }
  }
}

function alwaysChanged({ name }: ArchiveStore, topic: string): ProglogError {
  const message = `Cannot save topic "${topic}" in ${name}: every attempt conflicted with another writer, or compaction removes records faster than they can be read`;
  return new ProglogError("ARCHIVE_UNAVAILABLE", message, { metadata: { topic } });
}

/** An archive is made anew when it is so many times larger than its topic, which was compacted. */
const SIZE_RATIO_MAX = 4;
const RENEWED_BYTES_MIN = 4 * PART_BYTES;

/** Replaced records stay for the retention, and each head lists them: so size causes this many renewals in it at most. */
const RENEWALS_MAX = 8;

const NO_RECORDS = noRecords(0);

/** Records that were uploaded without a head. */
export interface Renewal extends ArchivedRecords {
  readonly hasCompressedBlocks?: boolean;
}

/** Brings an archive from its end to what was captured. */
export class Upload {
  uploadedBytes = 0;
  readonly #archive: PartitionArchive;
  readonly #captured: CapturedPartition;
  readonly #source: PartitionSource;
  readonly #retentionMs: number;
  readonly #onProgress: (progress: UploadProgress) => void;
  readonly #withoutList: boolean;
  #doneOffsets = 0;
  #doneRecords = 0;
  #compactedTo: number | undefined;

  /** @param retentionMs how long records stay in the archive that the topic has removed */
  constructor(
    archive: PartitionArchive,
    captured: CapturedPartition,
    source: PartitionSource,
    retentionMs: number,
    onProgress: (progress: UploadProgress) => void = () => {},
    withoutList = false,
  ) {
    this.#archive = archive;
    this.#captured = captured;
    this.#source = source;
    this.#retentionMs = retentionMs;
    this.#onProgress = onProgress;
    this.#withoutList = withoutList;
  }

  /** Another writer has seen a later state: this one was captured at a server that is behind. */
  get isBehind(): boolean {
    return (this.#archive.head?.state?.nextOffset ?? 0) > this.#captured.nextOffset;
  }

  /**
   * Uploads the captured records that have changed without writing a head, so that other uploads can continue meanwhile.
   * @returns what {@link beginRenewal} needs; undefined when tombstones were removed before they were read
   */
  async readAll(): Promise<Renewal | undefined> {
    const { startOffset, nextOffset } = this.#captured;
    let records: ArchivedRecords | undefined = {
      ...NO_RECORDS,
      life: this.#archive.head?.life ?? 0,
    };
    while (records !== undefined && (endOf(records) ?? startOffset) < nextOffset) {
      records = await this.#uploadPart(endOf(records) ?? startOffset, records);
    }
    return records && { ...records, hasCompressedBlocks: this.#archive.hasCompressedBlocks };
  }

  /**
   * @param partsMax ends it after so many parts: the next run goes on
   * @returns false when it is not done, or another writer has changed the archive meanwhile: then `archive.head` is its one
   */
  async run(partsMax = Number.POSITIVE_INFINITY): Promise<boolean> {
    const { startOffset, nextOffset } = this.#captured;
    if (this.isBehind && this.#archive.head?.renewal === undefined) return true;
    const head = await this.#begin();
    const { life } = head.renewal ?? head;
    // So that the parts belong to a head, also when this is interrupted before the next one.
    if (this.#archive.head === undefined && !(await this.#archive.commit(head))) return false;
    let isNew = head.renewal !== undefined || this.#isTooLarge(head);
    let records: ArchivedRecords = head.renewal ?? (isNew ? { ...NO_RECORDS, life } : head);
    for (let [next, parts] = [0, 0]; ;) {
      next = Math.max(endOf(records) ?? 0, startOffset);
      if (next >= nextOffset) break;
      const more = await this.#uploadPart(next, records);
      isNew ||= more === undefined;
      records = more ?? { ...NO_RECORDS, life };
      if (more === undefined) continue;
      if (endOf(records) === nextOffset && !this.#isOutdatedBy(records)) break;
      // So that a run that is interrupted goes on here.
      const begun = isNew ? { ...head, renewal: records } : { ...head, ...onlyRecords(records) };
      if (!(await this.#archive.commit(begun))) return false;
      parts += 1;
      if (parts >= partsMax) return false;
    }
    if (this.#isOutdatedBy(records)) return false;
    if (this.#isSaved(records)) return true;
    const { parts, damaged } = await mergedParts(this.#archive, records.parts, this.#source);
    const { timeUs, topicsMade, transactions, sizes, state: bytes } = this.#captured;
    const whole = {
      timeUs,
      guarded: this.#captured.isGuarded,
      ...(this.#withoutList && { withoutList: true }),
      startOffset,
      nextOffset,
      topicsMade,
      bytes,
      ...(transactions && { transactions }),
      ...(sizes && { sizes: Buffer.from(sizes).toString("base64") }),
    };
    const { states } = this.#archive;
    const state = await states.save(whole, head.state);
    const origin = head.state === undefined ? { timeUs, startOffset } : head.origin;
    const present = { ...onlyRecords(records), parts, state, origin, renewal: undefined };
    if (!(await this.#archive.commit({ ...head, ...present }, isNew))) return false;
    if (damaged === undefined) return true;
    await tryToRepair(this.#archive, this.#source, [damaged], UNLIMITED);
    // The repair may have needed a renewal, or have read records that later ones supersede.
    const repaired = this.#archive.head ?? head;
    return repaired.renewal === undefined && !this.#isOutdatedBy(repaired);
  }

  /** True if a later compaction or split has removed records of the captured state, so that a later one has to be saved. */
  #isOutdatedBy(records: ArchivedRecords): boolean {
    const { state, nextOffset } = this.#captured;
    if (isCompactedPast(records, nextOffset)) return true;
    const count = countAt(records.divisions, nextOffset - 1);
    return count > 0 && count > splitCountOf(orderOf(state, nextOffset).lineage);
  }

  /** True when the newest head says the same. A later time is news: it proves that nothing was appended until then. */
  #isSaved(records: ArchivedRecords): boolean {
    const { head } = this.#archive;
    const { state, nextOffset, timeUs, transactions } = this.#captured;
    const isComplete = head?.state?.nextOffset === nextOffset && head.renewal === undefined;
    if (!isComplete || endOf(records) !== endOf(head)) return false;
    const { large, bytes } = head.state;
    if (head.state.timeUs < timeUs) return false;
    if (JSON.stringify(head.state.transactions) !== JSON.stringify(transactions)) return false;
    return large === undefined ? bytesEqual(bytes, state) : large.sha256 === hashOf([state]);
  }

  /** The present head, without what was removed from the topic long ago. */
  async #begin(): Promise<ArchiveHead> {
    const { head } = this.#archive;
    if (head === undefined) return emptyHead(this.#captured);
    const { name, partitionCount, generations, createTimeUs = head.createTimeUs } = this.#captured;
    const kept = await withoutExpired(this.#archive, head, this.#captured, this.#retentionMs);
    return { ...kept, name, createTimeUs, partitionCount, generations };
  }

  #isTooLarge({ parts, earlier }: ArchiveHead): boolean {
    const { startOffset, nextOffset, diskBytes, timeUs, state } = this.#captured;
    const renewedUs = earlier.at(-1)?.replacedUs ?? Number.NEGATIVE_INFINITY;
    if (timeUs - renewedUs < (this.#retentionMs * 1_000) / RENEWALS_MAX) return false;
    const kept = parts.filter(({ end }) => end > startOffset);
    const bytes = kept.reduce((sum, part) => sum + part.bytes, 0);
    if (bytes <= RENEWED_BYTES_MIN || bytes <= SIZE_RATIO_MAX * diskBytes) return false;
    // Without compaction the topic has lost records, and the archive has their only copy.
    return orderOf(state, nextOffset).compactedTo > 0;
  }

  /**
   * Adds a part to `records`.
   * @returns undefined when tombstones were removed before they were read: all records have to be read again
   */
  async #uploadPart(first: number, records: ArchivedRecords): Promise<ArchivedRecords | undefined> {
    const { nextOffset } = this.#captured;
    const offsets = nextOffset - first + this.#doneOffsets;
    const draft = new PartDraft();
    let { marksBefore, life, compacted, divisions } = records;
    const isFirst = records.parts.length === 0;
    let read = isFirst ? readAt(this.#captured) : records.read;
    const former = this.#formerPart(first, life);
    const before = Math.min(former?.end ?? nextOffset, nextOffset);
    // A merged part is larger than others.
    const bytesMax = Math.max(PART_BYTES - BLOCK_BYTES_MAX, former?.bytes ?? 0);
    let end = first;
    let sparse: Uint8Array | undefined;
    while (end < before && draft.bytes <= bytesMax) {
      const next = await this.#source.read(end, before);
      if (isFirst && draft.blocks.length === 0) marksBefore = next.marksBefore;
      if (next.marksBefore > Math.max(marksBefore, end)) return undefined;
      const { cleanOffset = Number.POSITIVE_INFINITY } = next;
      if (read !== undefined && cleanOffset < read.cleanOffset) read = { ...read, cleanOffset };
      if (read !== undefined && cleanOffset < (read.tombstonesMark ?? 0))
        read = { ...read, tombstonesMark: cleanOffset };
      await draft.add(next.block);
      if (hasRemovedRecords(next)) sparse ??= next.block;
      end = next.endOffset;
      for (const empty of emptyBlocks({ first: end, end: next.removedEnd ?? end })) {
        if (draft.bytes > bytesMax) break;
        await draft.add(empty);
        end = blockHeader(empty).endOffset;
      }
      this.#doneRecords += blockRecordCount(next.block);
      const doneOffsets = this.#doneOffsets + end - first;
      this.#onProgress({ offsets, doneOffsets, doneRecords: this.#doneRecords });
    }
    this.#doneOffsets += end - first;
    if (sparse !== undefined) {
      // After the blocks were read: compaction may have advanced since this upload began, or the partition may have split.
      const now = await this.#source.capture();
      const removed = firstRemoved(decodeBlock(sparse));
      const order = orderOf(now.state, now.nextOffset);
      const rangeEnd = supersededTo(order, removed);
      divisions = withDivision(divisions, removed, order.lineage);
      if (removed < rangeEnd) compacted = withRange(compacted, [removed, rangeEnd]);
    }
    const isKept =
      former?.first === first &&
      former.end === end &&
      (sparse === undefined || (await draft.digest()) === former.sha256);
    const part = isKept ? former : await this.#archive.putPart(draft, { first, end });
    if (!isKept) this.uploadedBytes += part.bytes;
    return { parts: [...records.parts, part], marksBefore, life, compacted, divisions, read };
  }

  /**
   * The listed part that a renewal replaces from this offset on. The new part ends where that does, so an unchanged one
   * need not be uploaded. The parts of a compacted topic all shrink, and are joined instead.
   */
  #formerPart(offset: number, life: number): ArchivedPart | undefined {
    const { head, damage } = this.#archive;
    if (head?.life !== life || damage !== undefined || (endOf(head) ?? 0) <= offset)
      return undefined;
    this.#compactedTo ??= orderOf(this.#captured.state, this.#captured.nextOffset).compactedTo;
    return this.#compactedTo > 0 ? undefined : head.parts.find(({ end }) => end > offset);
  }
}

/**
 * Records the beginning of a renewal in the head: the next upload continues `records`, and replaces the present ones.
 * Nothing happens when another writer has begun one, or has found that the topic lost its end.
 *
 * @throws ARCHIVE_DAMAGED when a part of `records` is gone
 */
export async function beginRenewal(
  archive: PartitionArchive,
  { hasCompressedBlocks = false, ...records }: Renewal,
): Promise<void> {
  const { head } = archive;
  if (head === undefined || head.renewal !== undefined || head.life !== records.life) return;
  await archive.checkParts(records.parts);
  archive.hasCompressedBlocks ||= hasCompressedBlocks;
  await archive.commit({ ...head, renewal: records });
}

function emptyHead(captured: CapturedPartition): ArchiveHead {
  const { clusterId, topicId, name, createTimeUs, partitionCount, generations } = captured;
  const nothing = { state: undefined, renewal: undefined, earlier: [], trims: [] };
  return {
    clusterId,
    topicId,
    name,
    createTimeUs,
    partitionCount,
    generations,
    ...NO_RECORDS,
    ...nothing,
  };
}

function onlyRecords(records: ArchivedRecords): ArchivedRecords {
  const { parts, marksBefore, life, compacted, divisions, read } = records;
  return { parts, marksBefore, life, compacted, divisions, read };
}

/** True when records from `offset` on may have superseded earlier ones before those were read. */
function isCompactedPast({ compacted }: ArchivedRecords, offset: number): boolean {
  return (compacted.at(-1)?.[1] ?? 0) > offset;
}

/**
 * Merges the last parts when there are many small ones, as continuous archiving makes them. It uses the archived
 * blocks, since compaction may have removed tombstones from the topic meanwhile.
 *
 * @returns the same parts, and the `damaged` one, when one cannot be read
 */
async function mergedParts(
  archive: PartitionArchive,
  parts: readonly ArchivedPart[],
  source: PartitionSource,
): Promise<{ readonly parts: readonly ArchivedPart[]; readonly damaged?: ArchivedPart }> {
  const from = firstToMerge(parts);
  if (from === undefined) return { parts };
  await source.beforeMerge?.(parts.slice(from).reduce((sum, part) => sum + part.bytes, 0));
  const blocks: Uint8Array[] = [];
  let bytes = 0;
  let after = from;
  for (; after < parts.length && bytes < PART_BYTES; after += 1) {
    const part = elementAt(parts, after);
    try {
      for (const block of await archive.readPart(part)) blocks.push(block);
    } catch (error) {
      // The new records are saved without the merge.
      if (isStoreFailure(error)) return { parts };
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      archive.damage ??= error.message;
      return { parts, damaged: part };
    }
    bytes += part.bytes;
  }
  const [first, last] = [parts[from]?.first ?? 0, parts[after - 1]?.end ?? 0];
  const merged = await archive.putPart(blocks, { first, end: last });
  return { parts: [...parts.slice(0, from), merged, ...parts.slice(after)] };
}

/**
 * Compares an archive with its topic, and repairs it where they do not fit:
 *
 * - The newest head is damaged. The one before it, or an empty one, counts again, with the parts that were uploaded
 *   since. See `writing/unlisted-parts.ts`.
 * - The topic has lost its end and has other records there, as after a power cut with `--sync none`, or with an old
 *   data directory. A renewal uploads all records again. The archived ones stay for restores of an earlier time.
 * - Parts are missing or damaged, as in a directory that was copied half. See `writing/repair.ts`.
 *
 * @param found damage that a verification has found: this function reads only the last part
 * @returns what was wrong; undefined when all is well
 */
export async function findFault(
  archive: PartitionArchive,
  source: PartitionSource,
  found: readonly Damage[] = [],
  limits = UNLIMITED,
): Promise<string | undefined> {
  const captured = await source.capture();
  const head = archive.head ?? emptyHead(captured);
  const missing = await archive.findMissing([...head.parts, ...(head.renewal?.parts ?? [])]);
  const { relisted, orphaned } = await findUnlisted(archive, head, captured, missing, limits);
  if (archive.head === undefined) {
    if (relisted.length === 0 && orphaned.length === 0) return archive.damage;
    archive.damage ??= damagedObject(
      archive.store,
      `${archive.directory}heads/`,
      "it is empty",
    ).message;
  }
  const parts = [...head.parts, ...relisted];
  const records = head.renewal ?? { ...head, parts };
  const { lostOffset, unread } = await findLostEnd(archive, records, source);
  const damaged = [...missing, ...unread, ...found.flatMap(({ part }) => part ?? [])];
  if (missing[0] !== undefined) archive.damage ??= archive.missingPart(missing[0]).message;
  const worst = found.find(({ isCurrent }) => isCurrent);
  if (worst) archive.damage ??= damagedObject(archive.store, worst.key, worst.why).message;
  const hashes = new Set(damaged.map(({ sha256 }) => sha256));
  let { renewal } = head;
  if (lostOffset !== undefined) renewal = noRecords(head.life + 1);
  // Nothing can be restored from a renewal yet, so it simply begins again.
  else if (renewal?.parts.some(({ sha256 }) => hashes.has(sha256)))
    renewal = noRecords(renewal.life);
  // A renewal keeps the replaced parts only if they belong to a complete backup.
  const dropped = lostOffset !== undefined && head.state === undefined ? relisted : [];
  const foundUs = Math.max(captured.timeUs, archive.heads.storeMs * 1_000);
  const damagedHead = archive.isHeadDamaged ? archive.heads.sequence : undefined;
  const orphans = withOrphans(head.orphans, [...orphaned, ...dropped], foundUs, damagedHead);
  const isChanged = renewal !== head.renewal || orphans !== head.orphans || relisted.length > 0;
  if (isChanged || archive.isHeadDamaged) {
    // Otherwise another writer was faster, and has compared them too.
    if (!(await archive.commit({ ...head, parts, renewal, orphans }))) return archive.damage;
  }
  if (damaged.length > 0) await tryToRepair(archive, source, damaged, limits);
  if (lostOffset === undefined) return archive.damage;
  return `The archive contains records that the topic has lost, such as the one at offset ${lostOffset}`;
}

/** A repair that fails must not stop the upload of new records. The next verification finds the damage again. */
async function tryToRepair(
  archive: PartitionArchive,
  source: PartitionSource,
  damaged: readonly ArchivedPart[],
  limits: RepairLimits,
): Promise<void> {
  try {
    await repairParts(archive, source, damaged, limits);
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    archive.damage = `${archive.damage ?? "A data object is damaged"}. Its repair failed: ${messageOf(error)}`;
  }
}

/** Damaged parts at the end that are passed in the search for the last archived record. */
const UNREAD_MAX = 2;

/** Looks for an archived record that the topic has lost. `unread` are the damaged parts that it has met. */
async function findLostEnd(
  archive: PartitionArchive,
  { parts }: ArchivedRecords,
  source: PartitionSource,
) {
  const unread: ArchivedPart[] = [];
  let bytes: Uint8Array | undefined;
  for (const part of parts.slice(-UNREAD_MAX).reverse()) {
    try {
      bytes = (await archive.readPart(part)).at(-1);
      break;
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      archive.damage ??= error.message;
      unread.push(part);
      bytes = (await salvage(archive, part)).at(-1)?.bytes;
      if (bytes !== undefined) break;
    }
  }
  const archived = bytes && decodeBlock(bytes);
  const offset = archived?.offsets.at(-1);
  const { nextOffset: savedOffset = 0, timeUs = 0 } = archive.head?.state ?? {};
  const isComparable = archive.head?.renewal === undefined && savedOffset > 0;
  // The last backup ends after its parts if its records were trimmed before they were read, or have expired.
  const end = Math.max(parts.at(-1)?.end ?? 0, isComparable ? savedOffset : 0);
  if (end === 0) return { lostOffset: undefined, unread };
  // After the head was read: the topic has everything that another writer may have seen.
  const { startOffset, nextOffset } = await source.capture();
  const isLost = async (at: number, fits: (present: RecordBlock) => boolean) => {
    if (at < startOffset) return false;
    if (at >= nextOffset) return true;
    const { block, abortedCount } = await source.read(at, at + 1);
    if (abortedCount === 1) return at === offset;
    const present = decodeBlock(block);
    // Compaction or an erasure may have removed it.
    return present.count > 0 && !fits(present);
  };
  let isCompared = false;
  if (archived !== undefined && offset !== undefined) {
    const fits = (present: RecordBlock) => {
      isCompared = true;
      return isSameRecord(present, present.count - 1, archived, archived.count - 1);
    };
    if (await isLost(offset, fits)) return { lostOffset: offset, unread };
  }
  if (end > nextOffset) return { lostOffset: end - 1, unread };
  if (!isCompared) {
    const intact = parts.filter((part) => !unread.includes(part));
    const lostOffset = await findReplaced(archive, intact, source, startOffset);
    if (lostOffset !== undefined) return { lostOffset, unread };
  }
  if (unread.length === 0) return { lostOffset: undefined, unread };
  // The last record cannot be compared. One that took its place was appended after the last backup.
  const isOld = ({ appendTimesUs }: RecordBlock) => (appendTimesUs[0] ?? 0) <= timeUs;
  const isReplaced = isComparable && (await isLost(savedOffset - 1, isOld));
  return { lostOffset: isReplaced ? savedOffset - 1 : undefined, unread };
}
