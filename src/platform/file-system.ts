import { type Position, toPosition } from "../base/units.ts";

/**
 * All access to a disk goes through this interface. `disk-file-system.ts` selects the adapter for the runtime.
 * All adapters, the overlay and the simulated disk must pass `test/support/suites/file-system-suite.ts`.
 *
 * Paths use `/` and are relative to the root given when the file system was
 * made. Methods reject with the platform's own error (`code: "ENOSPC"`, ...);
 * the layers above turn those into ProglogError, no other code sees them. An error of a
 * system call names that call in `syscall`, by which `isFatal` decides whether a server must exit.
 * Files are made with mode 0600, directories with 0700.
 */
export interface FileSystem {
  /** Names in `dir`, in byte order. Rejects with ENOENT when there is no such directory. */
  list(dir: string): Promise<readonly string[]>;
  /** Makes `dir` and its parents; resolves also when it is there. */
  makeDir(dir: string): Promise<void>;
  /** Rejects with ENOENT when a "read" or "write" finds no file. */
  open(path: string, options: OpenOptions): Promise<File>;
  /**
   * Replaces `to` when it is there. Durable only after {@link syncDir} of both directories. Rejects with EXDEV for a
   * directory that is, or is in part, on another disk or layer.
   */
  rename(from: string, to: string): Promise<void>;
  /**
   * Gives the file `from` the second name `to`. Durable only after {@link syncDir} of the new name's directory. Rejects with
   * EEXIST when `to` is there. See `lacksHardLinks` for file systems that cannot do it.
   */
  link(from: string, to: string): Promise<void>;
  /** Deletes the file `path`; resolves also when it is already gone. */
  remove(path: string): Promise<void>;
  /** Deletes `dir` with all in it; resolves also when it is already gone. */
  removeDir(dir: string): Promise<void>;
  /** True for a file or a directory. */
  exists(path: string): Promise<boolean>;
  /**
   * Makes creations, renames and removals in `dir` survive a power cut.
   * Without it a synced file can still be lost: its directory entry was not. Resolves also where the file
   * system cannot do that.
   */
  syncDir(dir: string): Promise<void>;
  /**
   * Has the system lock the file `path` for this process, and makes it when it is missing. The lock ends with the
   * process, however that ends, and is known wherever the same directory is used: by another path, in another
   * container. Nothing else may open that file: the process that has the lock would lose it.
   *
   * @returns "taken": another one has it; "unsupported": the disk's file system has no locks
   */
  lock(path: string): Promise<FileLock | "taken" | "unsupported">;
  kind(): Promise<FileSystemKind>;
  /** How much the disk has and can still take; undefined: it does not say. */
  space(): Promise<{ readonly freeBytes: number; readonly totalBytes: number } | undefined>;
  /** True when a process has locked the file by {@link lock}. Changes nothing. */
  isLocked(path: string): Promise<boolean>;
}

/**
 * File systems by what they refuse when the disk is full. With `copy-on-write`, as on btrfs, ZFS and APFS, even
 * overwriting a file takes new space. XFS creates a file only if it could also grow all its trees for it.
 */
export type FileSystemKind = "copy-on-write" | "xfs" | "other";

/** What the system holds for this process. */
export interface FileLock {
  release(): void;
}

export interface OpenOptions {
  /** "create" also opens a file that is there, without cutting it; "create-new" rejects with EEXIST then. */
  readonly mode: "read" | "write" | "create" | "create-new";
  /** Each write is durable when it resolves (O_DSYNC). Default false. */
  readonly syncWrites?: boolean;
}

/** One open file. Reads may overlap with anything; writes must not overlap, the caller sees to that. */
export interface File {
  /** Size in bytes, written but possibly not yet synced. */
  size(): Promise<number>;
  /**
   * Reads into `target` from `at` until it is full or the file ends.
   * @returns bytes read; less than `target.length` only at the end of the file.
   */
  read(target: Uint8Array, at: Position): Promise<number>;
  /**
   * Reads `length` bytes from `at` into `target` from `start` on, if that needs no waiting. It never throws.
   *
   * @returns false if the caller must use {@link read}, which also reports errors and the end of the file. That part of
   *   `target` is then undefined. Any call may return false, and on some platforms all do
   */
  tryRead(target: Uint8Array, start: number, length: number, at: number): boolean;
  /** See {@link startRead}. Only adapters for which it is cheaper than {@link read} have it. */
  startRead?(target: Uint8Array, start: number, length: number, at: number, done: ReadDone): void;
  /**
   * Writes `parts` one after the other from `at` on, gathered in one call where
   * the platform can. All or an error; after an error any part may be written.
   * The caller does not change `parts` until it has settled. Beyond the end, the
   * gap is zeros.
   */
  write(parts: readonly Uint8Array[], at: Position): Promise<void>;
  /** Cuts the file to `sizeBytes`, or extends it with zeros. */
  truncate(sizeBytes: number): Promise<void>;
  /**
   * Resolves when everything written so far would survive a power cut
   * (fdatasync: data and size). When it rejects, the state of the file is unknown
   * and the caller must give up on it: a second sync can report success for pages
   * that the kernel has already dropped.
   *
   * @see https://wiki.postgresql.org/wiki/Fsync_Errors
   */
  sync(): Promise<void>;
  /**
   * False when the file was deleted: what is written to it is lost. A renamed file has a name. Always false where
   * a file system does not count names.
   */
  hasName(): Promise<boolean>;
  /** The file must not be used afterwards. Does not sync. */
  close(): Promise<void>;
}

export type ReadDone = (error: unknown, readBytes: number) => void;

/**
 * Reads `length` bytes from `at` into `target` from `start` on, for callers with so many reads that their promises matter.
 * It never throws, and calls `done` once, after it has returned. Unlike `File.read`, it may read less anywhere in the file.
 */
export function startRead(
  file: File,
  target: Uint8Array,
  start: number,
  length: number,
  at: number,
  done: ReadDone,
): void {
  if (file.startRead !== undefined) file.startRead(target, start, length, at, done);
  else
    file.read(target.subarray(start, start + length), toPosition(at)).then(
      (readBytes) => done(undefined, readBytes),
      (error) => done(error, 0),
    );
}
