/**
 * The adapter for Bun. It uses Bun's own API where that is as safe as `node:fs` and no slower, and inherits the rest.
 * ADR 48 gives the reasons.
 *
 * | operation          | API                       | reason                                                          |
 * | ------------------ | ------------------------- | --------------------------------------------------------------- |
 * | `size`, `hasName`  | `Bun.file(fd).stat()`     | It has the same errors and cost. `.size` is cached, and blocks. |
 * | `remove`           | `Bun.file(path).delete()` | It has the same errors and cost.                                |
 * | `read` with `mmap` | `Bun.mmap`                | It needs no system call. See {@link MappedFile} for the risks.  |
 * | `read`             | `node:fs`                 | Slices share the descriptor's position, so reads would race.    |
 * | `write`            | `node:fs`                 | `Bun.write` takes no position, and blocks below 256 KiB.        |
 * | `exists`           | `node:fs`                 | `.exists()` is false for a directory and after any error.       |
 * | all others         | `node:fs`                 | Bun has no API for them.                                        |
 */
import { fstatSync, type Stats, statSync } from "node:fs";
import { GIB, type Position } from "../base/units.ts";
import type { File, OpenOptions, ReadDone } from "./file-system.ts";
import { NodeFile, NodeFileSystem } from "./node-file-system.ts";

/** The part of Bun's API that this file uses. Bun's own types would change the globals of the whole program. */
declare const Bun: {
  file(pathOrFd: string | number): { stat(): Promise<Stats>; delete(): Promise<void> };
  mmap(path: string, options: { readonly shared: boolean; readonly size: number }): Uint8Array;
};

/** An array cannot be larger. Some versions of Bun abort the process when they map more. */
const MAP_BYTES_MAX = 4 * GIB;

export interface DiskOptions {
  /** Whether files that are opened with mode "read" are read through memory maps. Only Bun supports it. */
  readonly mmap?: boolean;
}

/** A directory on a real disk. It works only on Bun. */
export class BunFileSystem extends NodeFileSystem {
  readonly #mapsReads: boolean;

  constructor(root: string, options: DiskOptions = {}) {
    super(root);
    this.#mapsReads = options.mmap === true;
  }

  protected override fileOf(fd: number, options: OpenOptions, realPath: string): File {
    return this.#mapsReads && options.mode === "read"
      ? new MappedFile(fd, options, realPath)
      : new BunFile(fd, options);
  }

  protected override unlink(realPath: string): Promise<void> {
    return Bun.file(realPath).delete();
  }
}

class BunFile extends NodeFile {
  protected override stat(): Promise<Stats> {
    return Bun.file(this.fd).stat();
  }
}

/**
 * A read-only file that is mapped into memory at its first read. What the map does not cover is read as usual.
 *
 * An I/O error, or a truncation of the file by any process, raises SIGBUS instead of rejecting the read. A read that
 * misses the page cache blocks the event loop, and mapped pages count as resident memory. Maps are therefore optional.
 */
class MappedFile extends BunFile {
  readonly #path: string;
  /**
   * Invariant: a map belongs to the file that the descriptor refers to. The state is "none" if the file could not be
   * mapped or is closed, and then never changes again.
   */
  #map: Uint8Array | "untried" | "none" = "untried";

  constructor(fd: number, options: OpenOptions, path: string) {
    super(fd, options);
    this.#path = path;
  }

  override async read(target: Uint8Array, at: Position): Promise<number> {
    return this.#copy(target, 0, target.length, at) ? target.length : await super.read(target, at);
  }

  override tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    return this.#copy(target, start, length, at) || super.tryRead(target, start, length, at);
  }

  override startRead(
    target: Uint8Array,
    start: number,
    length: number,
    at: number,
    done: ReadDone,
  ): void {
    if (this.#copy(target, start, length, at)) queueMicrotask(() => done(undefined, length));
    else super.startRead(target, start, length, at, done);
  }

  /** @returns false if the map does not cover the range */
  #copy(target: Uint8Array, start: number, length: number, at: number): boolean {
    if (this.#map === "untried") this.#map = this.#tryMap();
    if (this.#map === "none" || at + length > this.#map.length) return false;
    target.set(this.#map.subarray(at, at + length), start);
    return true;
  }

  override async close(): Promise<void> {
    // Bun unmaps the file when the array is garbage collected.
    this.#map = "none";
    await super.close();
  }

  #tryMap(): Uint8Array | "none" {
    try {
      const map = Bun.mmap(this.#path, { shared: true, size: MAP_BYTES_MAX });
      // Bun maps by path, and another file may have been renamed to that path since this one was opened.
      const mapped = statSync(this.#path, { bigint: true });
      const opened = fstatSync(this.fd, { bigint: true });
      return mapped.dev === opened.dev && mapped.ino === opened.ino ? map : "none";
    } catch {
      // The file is empty, deleted, not writable (Bun opens it for writing), or of a kind that cannot be mapped.
      return "none";
    }
  }
}
