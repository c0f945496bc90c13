/*
 * The records that a replica copies for a snapshot, from the first one until the snapshot is installed (ADR 3).
 *
 * They belong to a later state than the replica's own, and that state may have compacted records on which earlier entries
 * depend. They are therefore kept only for a snapshot that is at least as new, and are cut off before anything else uses the log.
 */

import { ProglogError } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import type { CopySource } from "../../raft/state-machine.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import { extentEnd, extentFrom, type LogExtent } from "../../storage/log-types.ts";
import { decodeProgress, keysErasedIn } from "../erasure/sent-progress.ts";
import { type KeyErasure, repeatedFrom } from "../state/erasure-point.ts";
import { type Lineage, splitCountOf } from "../state/splits.ts";

/** A copy waits for the disk after this many bytes. The journal would otherwise wait behind the sync of all of them. */
const UNSYNCED_BYTES_MAX = 2 * MIB;

export interface UnfinishedCopy {
  /** The log without the copied records. */
  readonly before: LogExtent;
  /** The newest snapshot for which records were copied. */
  readonly snapshotIndex: number;
  /** The log has no offsets between those of {@link before} and this one, because the leader has trimmed them. */
  readonly firstOffset: number;
}

interface SnapshotRange {
  readonly startOffset: number;
  readonly nextOffset: number;
  readonly keyErasure: KeyErasure;
  readonly lineage: Lineage | undefined;
}

export class ReceivedCopy {
  readonly #log: Log;
  readonly #onCutOff: () => Promise<void>;
  #unfinished: UnfinishedCopy | undefined;
  #cutting: Promise<void> | undefined;
  /** The least progress of the senders, as of that erasure. It is unknown if the log has other records too. */
  #erased: { offset: number; dividedCount: number; readonly point: KeyErasure } | undefined;

  /** @param onCutOff is called before copied records are cut off. Afterwards nothing on disk refers to them */
  constructor(log: Log, found: UnfinishedCopy | undefined, onCutOff: () => Promise<void>) {
    this.#log = log;
    this.#unfinished = found;
    this.#onCutOff = onCutOff;
  }

  /** True while records are being copied, or the log has copied ones. */
  get isUnfinished(): boolean {
    return this.#unfinished !== undefined;
  }

  /** See {@link UnfinishedCopy.firstOffset}; 0 without a copy. */
  get firstOffset(): number {
    return this.#unfinished?.firstOffset ?? 0;
  }

  /** The files of the snapshot that was received lack what the tombstones below this offset erase; 0 if that is unknown. */
  get keysErasedOffset(): number {
    return this.#erased?.offset ?? 0;
  }

  /** The `dividedCountOf` of those files; 0 if that is unknown. */
  get dividedCount(): number {
    return this.#erased?.dividedCount ?? 0;
  }

  /** Segments that end above this offset must not be deleted, because {@link cutOff} returns to one of them. */
  get deletableEnd(): number {
    const copy = this.#unfinished;
    return copy === undefined ? Number.POSITIVE_INFINITY : Math.max(0, extentEnd(copy.before) - 1);
  }

  /**
   * Copies the records of the snapshot that the log lacks, and syncs them. It continues an earlier attempt if possible.
   *
   * @returns the snapshot's extent
   * @throws the source's error; MESSAGE_INVALID for damaged frames; OFFSET_OUT_OF_RANGE when the source ends early; the
   *   reason of the source's signal
   */
  async receive(range: SnapshotRange, source: CopySource): Promise<LogExtent> {
    const log = this.#log;
    const { startOffset, keyErasure: point } = range;
    const { snapshotIndex } = source;
    const isOlder = snapshotIndex < (this.#unfinished?.snapshotIndex ?? 0);
    // If replicas differ, even a newer snapshot can have records that the earlier attempt has skipped as trimmed.
    if (isOlder || startOffset < this.firstOffset) await this.cutOff();
    const before = this.#unfinished?.before ?? log.extent();
    const isBeyond = startOffset > log.nextOffset;
    const firstOffset = isBeyond ? startOffset : this.firstOffset;
    const earlier = this.#unfinished && this.#erased;
    const erased =
      isBeyond || log.nextOffset === 0
        ? { offset: point.endOffset, dividedCount: splitCountOf(range.lineage), point }
        : earlier && {
            ...earlier,
            offset: Math.min(earlier.offset, repeatedFrom(earlier.point, point)),
            point,
          };
    this.#erased = erased;
    this.#unfinished = { before, snapshotIndex, firstOffset };
    try {
      if (isBeyond) log.beginAt(toOffset(startOffset));
      await copyRecords(log, range, source, ({ progress }) => {
        if (!erased) return;
        erased.offset = Math.min(erased.offset, keysErasedIn(progress, point));
        const sentCount = decodeProgress(progress)?.dividedCount ?? 0;
        erased.dividedCount = Math.min(erased.dividedCount, sentCount);
      });
      return extentFrom(log.extent(), toOffset(startOffset));
    } finally {
      if (log.nextOffset === extentEnd(before)) this.#unfinished = undefined;
    }
  }

  /** The snapshot's state has replaced the replica's own, so the copied records are now its records. */
  adopt(): void {
    this.#unfinished = undefined;
  }

  /** Removes the copied records, if there are any. */
  async cutOff(): Promise<void> {
    if (this.#unfinished === undefined) return;
    this.#cutting ??= this.#cutBack(this.#unfinished.before).finally(() => {
      this.#cutting = undefined;
    });
    await this.#cutting;
  }

  async #cutBack(before: LogExtent): Promise<void> {
    await this.#onCutOff();
    await this.#log.cutBack(before);
    this.#unfinished = undefined;
  }
}

async function copyRecords(
  log: Log,
  { startOffset, nextOffset }: SnapshotRange,
  { copy, signal, isSaveDue, save, checkSpace }: CopySource,
  onPiece: (piece: StoredFrames) => void,
): Promise<void> {
  if (log.nextOffset < nextOffset) {
    // Before the first record is written: without this note a start would take records that are ahead of the journal
    // for a damaged journal.
    await save(extentFrom(await log.sync(), toOffset(startOffset)));
    const [oldest] = log.segments();
    const freesFiles =
      oldest !== undefined && oldest.storeBytes > 0 && oldest.nextOffset <= startOffset;
    let unsyncedBytes = 0;
    for await (const piece of copy(log.nextOffset, nextOffset)) {
      signal.throwIfAborted();
      const bytes = piece.frames.reduce((sum, { length }) => sum + length, 0);
      await checkSpace?.(bytes, freesFiles);
      onPiece(piece);
      log.appendCopied(piece);
      while (!log.hasRoom()) await log.whenRoom();
      unsyncedBytes += bytes;
      if (unsyncedBytes >= UNSYNCED_BYTES_MAX) {
        await log.sync();
        unsyncedBytes = 0;
      }
      if (isSaveDue()) await save(extentFrom(await log.sync(), toOffset(startOffset)));
    }
  }
  if (log.nextOffset !== nextOffset) {
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `Cannot install a snapshot: its records end at offset ${log.nextOffset}, expected ${nextOffset}`,
      { metadata: { offset: nextOffset } },
    );
  }
  await log.written();
  signal.throwIfAborted();
  await log.sync();
}
