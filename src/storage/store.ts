import { platformCode } from "../base/errors.ts";
import { toPosition } from "../base/units.ts";
import type { File } from "../platform/file-system.ts";
import { diskFailed, storeCorrupt } from "./errors.ts";
import { type Patch, patchedFile } from "./patches.ts";
import {
  type FileScan,
  type FileScanOptions,
  frameBytesOf,
  HEADER_BYTES,
  scanFile,
} from "./scan.ts";
import { SegmentFile } from "./segment-file.ts";

/** Bytes that {@link Store.isZeroFrom} reads at a time. */
const ZERO_CHUNK_BYTES = 64 * 1024;

/** The file of a segment's frames; see `scan.ts` for the format. */
export class Store extends SegmentFile {
  /** The frames that reads get in the place of those in the file, which may be torn. */
  patches: readonly Patch[] | undefined;

  override read<T>(work: (file: File) => Promise<T>): Promise<T> {
    const { patches } = this;
    return super.read(patches === undefined ? work : (file) => work(patchedFile(file, patches)));
  }

  override tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    return this.patches === undefined && super.tryRead(target, start, length, at);
  }

  /** @throws STORE_CORRUPT when the disk cannot read it, or when it is not there */
  size(): Promise<number> {
    return this.#checked(() => this.read((file) => file.size()));
  }

  /** Reads [start, end). @throws STORE_CORRUPT when the file ends before, or the disk cannot read */
  async readRange(start: number, end: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(end - start);
    await this.readInto(bytes, start);
    return bytes;
  }

  /** Fills `target` from `start` on. @throws as {@link readRange} */
  async readInto(target: Uint8Array, start: number): Promise<void> {
    const count = await this.#checked(() =>
      this.read((file) => file.read(target, toPosition(start))),
    );
    if (count === target.length) return;
    throw storeCorrupt(
      `Cannot read "${this.path}": it ends at byte ${start + count}, expected at least ${start + target.length} bytes`,
      { file: this.path, position: start + count },
    );
  }

  /** Bytes of the frame at `start`, header included; undefined when it does not fit before `end`. */
  async frameBytes(start: number, end: number): Promise<number | undefined> {
    if (start + HEADER_BYTES > end) return undefined;
    const header = await this.readRange(start, start + HEADER_BYTES);
    const frameBytes = frameBytesOf(header);
    return start + frameBytes <= end ? frameBytes : undefined;
  }

  /** Walks the frames; see {@link scanFile}. @throws STORE_CORRUPT when the disk cannot read */
  async *scan(options: FileScanOptions): FileScan {
    const read = (target: Uint8Array, at: number) =>
      this.#checked(() => this.read((file) => file.read(target, toPosition(at))));
    return yield* scanFile(read, options);
  }

  /** True when [start, end) holds nothing but zeros; also when it is empty. */
  async isZeroFrom(start: number, end: number): Promise<boolean> {
    for (let at = start; at < end; at += ZERO_CHUNK_BYTES) {
      const chunk = await this.readRange(at, Math.min(end, at + ZERO_CHUNK_BYTES));
      if (chunk.some((byte) => byte !== 0)) return false;
    }
    return true;
  }

  async #checked<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (cause) {
      const code = platformCode(cause);
      if (code === undefined) throw cause;
      if (code !== "EIO" && code !== "ENOENT") throw diskFailed(`read "${this.path}"`, cause);
      const message = `Cannot read the contents of "${this.path}": the disk reports ${code}`;
      throw storeCorrupt(message, { file: this.path }, cause);
    }
  }
}
