import { ProglogError } from "../../base/errors.ts";
import { toPosition } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import type { File, FileSystem } from "../../platform/file-system.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import { parentOf } from "../../storage/layout.ts";
import type { RecordKey } from "../records/key-hash.ts";
import { Entries, entryBytesOf, type VisitKey } from "./entries.ts";

/** Where keys are spilled that do not fit into memory. */
export interface SpillTarget {
  readonly fs: FileSystem;
  readonly path: string;
  /** @throws DISK_FULL when the disk cannot spare `bytes` more */
  requireRoom(bytes: number): Promise<void>;
}

/** Where a block of entries is in the file. */
interface Block {
  readonly position: number;
  readonly sizeBytes: number;
  readonly crc: number;
}

/**
 * A temporary file of blocks. It is unlinked as soon as it is open and never synced, so its space is freed when it is
 * closed or the process exits. Methods throw DISK_FULL, DISK_FAILED, and the errors of `pace`.
 */
export class SpillFile {
  #file: File | undefined;
  readonly #target: SpillTarget;
  readonly #pace: (bytes: number) => Promise<void>;
  #pending: Uint8Array[] = [];
  #writtenBytes = 0;
  /** Including the pending blocks. */
  #sizeBytes = 0;

  /** @param pace called with the bytes of each read and write */
  constructor(target: SpillTarget, pace: (bytes: number) => Promise<void>) {
    this.#target = target;
    this.#pace = pace;
  }

  /** The first use creates the file. */
  #use(work: (file: File) => Promise<unknown>): Promise<void> {
    const { fs, path } = this.#target;
    return namingPlatformErrors(`spill keys to "${path}"`, async () => {
      if (this.#file === undefined) {
        this.#file = await fs.open(path, { mode: "create" });
        await fs.remove(path);
        // Otherwise a power cut could bring the file back, with keys that are to be erased.
        await fs.syncDir(parentOf(path));
      }
      await work(this.#file);
    });
  }

  async close(): Promise<void> {
    if (this.#file !== undefined) await this.#use((file) => file.close());
    this.#file = undefined;
  }

  /** The block stays in memory until {@link flush}. */
  append(bytes: Uint8Array): Block {
    const block = { position: this.#sizeBytes, sizeBytes: bytes.length, crc: crc32(bytes) };
    this.#pending.push(bytes);
    this.#sizeBytes += bytes.length;
    return block;
  }

  async flush(): Promise<void> {
    const bytes = this.#sizeBytes - this.#writtenBytes;
    if (bytes === 0) return;
    await this.#target.requireRoom(bytes);
    await this.#use((file) => file.write(this.#pending, toPosition(this.#writtenBytes)));
    this.#pending = [];
    this.#writtenBytes += bytes;
    await this.#pace(bytes);
  }

  /** Reads a flushed block. Its checksum is verified, because a corrupt entry would remove the wrong record. */
  async read({ position, sizeBytes, crc }: Block): Promise<Uint8Array> {
    const bytes = new Uint8Array(sizeBytes);
    await this.#use((file) => file.read(bytes, toPosition(position)));
    if (crc32(bytes) !== crc) {
      const { path } = this.#target;
      throw new ProglogError(
        "DISK_FAILED",
        `Cannot read spilled keys from "${path}": checksum mismatch in the block at byte ${position}`,
        { metadata: { file: path, position } },
      );
    }
    await this.#pace(sizeBytes);
    return bytes;
  }
}

/** Numbered lists of entries in a spill file. Each has one block in memory while entries are added. */
export class Partitions {
  readonly #file: SpillFile;
  readonly #blockBytes: number;
  readonly #blocks: Block[][];
  readonly #open: (Entries | undefined)[];

  constructor(file: SpillFile, count: number, blockBytes: number) {
    this.#file = file;
    this.#blockBytes = blockBytes;
    this.#blocks = Array.from({ length: count }, () => []);
    this.#open = Array.from({ length: count }, () => undefined);
  }

  get isEmpty(): boolean {
    return this.#blocks.every((blocks, at) => blocks.length === 0 && this.#open[at] === undefined);
  }

  /** The caller flushes the file regularly. */
  add(partition: number, bytes: Uint8Array, key: RecordKey, offset: number): void {
    let entries = this.#open[partition];
    if (entries === undefined || !entries.hasRoomFor(key)) {
      this.#closeBlock(partition);
      entries = new Entries(new Uint8Array(Math.max(this.#blockBytes, entryBytesOf(key))));
      this.#open[partition] = entries;
    }
    entries.add(bytes, key, offset);
  }

  /** Writes all entries to the file, so that they can be read and take no memory. */
  async finish(): Promise<void> {
    for (const partition of this.#open.keys()) this.#closeBlock(partition);
    await this.#file.flush();
  }

  /** Visits the entries of a partition in the order in which they were added. `visit` may add to other partitions. */
  async read(partition: number, visit: VisitKey): Promise<void> {
    for (const block of this.#blocks[partition] ?? []) {
      new Entries(await this.#file.read(block), block.sizeBytes).forEach(visit);
      await this.#file.flush();
    }
  }

  #closeBlock(partition: number): void {
    const entries = this.#open[partition];
    if (entries === undefined) return;
    this.#blocks[partition]?.push(this.#file.append(entries.bytes.subarray(0, entries.end)));
    this.#open[partition] = undefined;
  }
}
