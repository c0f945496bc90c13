import { assertShared, isNoSpace } from "../base/errors.ts";
import { KIB, type Position } from "../base/units.ts";
import type { File, FileSystem } from "../platform/file-system.ts";
import { diskFailed } from "../storage/errors.ts";
import { JOURNAL_DIR, joinPath } from "../storage/layout.ts";
import { BLOCK_BYTES, FIRST_FLUSH, type FileHead } from "./format.ts";

export const ZEROS = new Uint8Array(512 * KIB);

/** One open file of the journal. */
export class JournalFile {
  readonly sequence: number;
  readonly salt: number;
  readonly #plain: File;
  /** The same file, opened so that each write is durable when it resolves. */
  #durable: File | undefined;
  /** Bytes that the file has on the disk, so that writing there needs no room and no change of its size. */
  allocatedBytes: number;
  /** Where the next flush goes. */
  endPosition: number;
  /** A part of it is corrupt, so the next flush begins another file. */
  isDamaged = false;
  /** The earliest sequence whose entries it may have on the disk, from an earlier use. It is 0 if that is unknown. */
  contentFrom = 0;
  #readerCount = 0;
  /** Its file system counts names. */
  #hadName = false;

  /** @param endPosition end of its last flush; default: it has none */
  constructor(
    { sequence, salt }: FileHead,
    plain: File,
    sizeBytes: number,
    endPosition: number = FIRST_FLUSH,
  ) {
    this.sequence = sequence;
    this.salt = salt;
    this.#plain = plain;
    this.allocatedBytes = Math.floor(sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
    this.endPosition = endPosition;
  }

  /** Opens it once more, for writes that are durable without a sync. */
  async openDurable(fs: FileSystem): Promise<void> {
    const path = journalPath(walName(this.sequence));
    this.#durable = await fs.open(path, { mode: "write", syncWrites: true });
  }

  /** True when no flush was written to it. */
  get isUnused(): boolean {
    return this.endPosition === FIRST_FLUSH;
  }

  /**
   * Writes a flush at the end, durably when `isSynced`. The caller advances {@link endPosition} when the write has
   * succeeded, so after an error the same flush can be written again.
   */
  writeFlush(parts: readonly Uint8Array[], bytes: number, isSynced: boolean): Promise<void> {
    const end = this.endPosition + bytes;
    assertShared(end <= this.allocatedBytes, "Flush to %s is beyond what is allocated", end);
    const at = this.endPosition as Position;
    if (!isSynced) return this.#plain.write(parts, at);
    if (this.#durable !== undefined) return this.#durable.write(parts, at);
    return this.#plain.write(parts, at).then(() => synced(this.#plain.sync()));
  }

  /** Makes all flushes durable that were written without. */
  sync(): Promise<void> {
    return this.#plain.sync();
  }

  /** Fills the file with zeros up to `bytes`, and makes them and its head durable with one sync. */
  async allocate(bytes: number): Promise<void> {
    let at = this.allocatedBytes;
    try {
      while (at < bytes) {
        const zeros = ZEROS.subarray(0, bytes - at);
        await this.#plain.write([zeros], at as Position);
        at += zeros.length;
      }
    } catch (error) {
      // What was filled before the disk became full counts.
      if (isNoSpace(error) && at > this.allocatedBytes) await this.#syncThrough(at);
      throw error;
    }
    await this.#syncThrough(at);
  }

  /**
   * Overwrites what an earlier use of the file has left behind its last flush. Flushes end at different places, so erased
   * records could otherwise stay there through many uses. @returns false when the disk has no room for that
   */
  async clearRest(): Promise<boolean> {
    try {
      for (let at = this.endPosition; at < this.allocatedBytes; at += ZEROS.length) {
        await this.#plain.write([ZEROS.subarray(0, this.allocatedBytes - at)], at as Position);
      }
      return true;
    } catch (error) {
      if (isNoSpace(error)) return false;
      throw error;
    }
  }

  async #syncThrough(bytes: number): Promise<void> {
    await synced(this.#plain.sync());
    this.allocatedBytes = bytes;
  }

  async read(target: Uint8Array, at: number): Promise<number> {
    this.#readerCount += 1;
    try {
      return await this.#plain.read(target, at as Position);
    } finally {
      this.#readerCount -= 1;
    }
  }

  /** Says whether the file at `path`, where this one was, is still this one, as far as that can be known. */
  async isAt(fs: FileSystem, path: string): Promise<boolean> {
    if (!(await fs.exists(path))) return false;
    const hasName = await this.#plain.hasName();
    this.#hadName ||= hasName;
    // Another one may have been put in the place of one that was deleted.
    return hasName || !this.#hadName;
  }

  /** True while the file is being read: it must not be reused. */
  get isRead(): boolean {
    return this.#readerCount > 0;
  }

  /** No flush will be written to it any more. */
  async finish(): Promise<void> {
    const durable = this.#durable;
    this.#durable = undefined;
    // Every write to it was durable at once, so an error does not matter.
    await durable?.close().catch(() => undefined);
  }

  async close(): Promise<void> {
    await this.finish();
    await this.#plain.close();
  }
}

export const DIGITS = 20;

export function walName(sequence: number): string {
  return `${`${sequence}`.padStart(DIGITS, "0")}.wal`;
}

export function journalPath(name: string): string {
  return joinPath(JOURNAL_DIR, name);
}

/**
 * Waits for a sync. Every error is permanent, also one about space: the cache may have dropped the data.
 *
 * @throws {ProglogError} DISK_FAILED
 */
export async function synced(syncing: Promise<void>): Promise<void> {
  try {
    await syncing;
  } catch (error) {
    throw diskFailed("sync the journal", error);
  }
}
