import type { Random } from "../../base/environment.ts";
import { hasReason, isFatal } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { KIB, MIB, toPosition } from "../../base/units.ts";
import type { DiskReserve } from "../../journal/types.ts";
import type { FileSystem, FileSystemKind } from "../../platform/file-system.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";

const RESERVE_NAME = "reserve";
const LEAST_BYTES: Readonly<Record<FileSystemKind, number>> = {
  // Enough for a few checkpoints of trimmed topics, each a block or two.
  other: 64 * KIB,
  // Creating the file of a checkpoint needs hundreds of KiB to be free, and other writes may take a piece first.
  xfs: 4 * MIB,
  // The journal also needs room for its next flush, although its files are allocated in advance.
  "copy-on-write": 16 * MIB,
};
/** Bytes that are released at a time. Other writers that wait for room would take more at once. */
const PIECE_BYTES = MIB;

/**
 * Disk space that is reserved to recover from a full disk: before trimmed files can be deleted a checkpoint has to be
 * written, and a start needs a lock file. Best effort: other programs may take the released space first.
 */
export class Reserve implements DiskReserve {
  /** How much larger than its least size the file is: see `fitness/disk-space.ts`. */
  extraBytes = 0;
  readonly #fs: FileSystem;
  readonly #random: Random;
  readonly #turns = new Serial();

  constructor(fs: FileSystem, random: Random) {
    this.#fs = fs;
    this.#random = random;
  }

  /** Grows the reserve to its least size plus `extraBytes`. @returns false when there is no room for that. @throws DISK_FAILED */
  fill(extraBytes = 0): Promise<boolean> {
    return this.#change("reserve disk space", () => this.#fill(extraBytes));
  }

  /** Releases a piece. @returns false when there is none left, or it cannot be released now. @throws DISK_FAILED */
  spend(bytes = PIECE_BYTES): Promise<boolean> {
    return this.#change("release reserved disk space", () => this.#spend(bytes));
  }

  /** Does `work` again with a piece of the reserve when the disk has no space left for it. */
  async orWith<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (!hasReason(error, "DISK_FULL")) throw error;
      await this.spend();
      return await work();
    }
  }

  /**
   * As {@link orWith}, but releases further pieces until `work` fits. This is for a start, which gets no later attempt.
   * One piece may not be enough: recovery writes the last flush again, and btrfs frees only whole extents.
   */
  async orWithAll<T>(work: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await work();
      } catch (error) {
        if (!hasReason(error, "DISK_FULL")) throw error;
      }
      if (!(await this.spend())) return await work();
    }
  }

  /** @returns false when the disk does not allow it now */
  #change(what: string, work: () => Promise<boolean>): Promise<boolean> {
    return this.#turns.run(async () => {
      try {
        return await namingPlatformErrors(what, work);
      } catch (error) {
        if (isFatal(error)) throw error;
        return false;
      }
    });
  }

  async #fill(extraBytes: number): Promise<boolean> {
    const leastBytes = LEAST_BYTES[await this.#fs.kind()];
    const bytes = leastBytes + extraBytes;
    const file = await this.#fs.open(RESERVE_NAME, { mode: "create" });
    try {
      let size = await file.size();
      for (; size < bytes; size = await file.size()) {
        // Zeros would take no space on some file systems.
        const piece = this.#random.bytes(Math.min(PIECE_BYTES, bytes - size));
        await file.write([piece], toPosition(size));
        // Unsynced data takes no space yet, and only pieces that were synced one by one can be released one by one.
        await file.sync();
      }
      this.extraBytes = size - leastBytes;
    } finally {
      await file.close();
    }
    return true;
  }

  async #spend(bytes: number): Promise<boolean> {
    this.extraBytes = Math.max(0, this.extraBytes - bytes);
    if (!(await this.#fs.exists(RESERVE_NAME))) return false;
    const file = await this.#fs.open(RESERVE_NAME, { mode: "write" });
    try {
      const rest = (await file.size()) - bytes;
      if (rest > 0) {
        await file.truncate(rest);
        await file.sync();
        return true;
      }
    } finally {
      await file.close();
    }
    await this.#fs.remove(RESERVE_NAME);
    return true;
  }
}
