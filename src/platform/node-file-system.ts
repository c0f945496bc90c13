import {
  access,
  fdatasync,
  close as fsClose,
  constants as fsConstants,
  link as fsLink,
  open as fsOpen,
  read as fsRead,
  rename as fsRename,
  fstat,
  fsync,
  ftruncate,
  lstat,
  mkdir,
  readdir,
  renameSync,
  rm,
  type Stats,
  type StatsFs,
  statfs,
  unlink,
  writev,
} from "node:fs";
import { join } from "node:path";
import { concat } from "../base/bytes.ts";
import { assert, ifThere, platformCode } from "../base/errors.ts";
import type { Position } from "../base/units.ts";
import { spaceOf } from "./disk-space.ts";
import { isFileLocked, lockFile } from "./file-lock.ts";
import type {
  File,
  FileLock,
  FileSystem,
  FileSystemKind,
  OpenOptions,
  ReadDone,
} from "./file-system.ts";
import { CachedPages } from "./page-cache.ts";
import { IS_DENO } from "./runtime.ts";

/** Magic numbers of btrfs, ZFS and bcachefs in `statfs` of Linux. */
const COPY_ON_WRITE_TYPES = new Set([0x9123683e, 0x2fc12fc1, 0xca451a4e]);
const XFS_TYPE = 0x58465342;

const FILE_MODE = 0o600;
const DIR_MODE = 0o700;

/**
 * O_DSYNC, or 0 where it does not give what {@link OpenOptions} promises. Windows has no such flag. On macOS it leaves
 * the data in the drive's cache, which fdatasync flushes on Node.js (libuv uses F_FULLFSYNC) but not on Bun. Deno
 * writes through a descriptor that cannot have the flag.
 */
const DSYNC_FLAG =
  IS_DENO || ["darwin", "win32"].includes(process.platform) ? 0 : (fsConstants.O_DSYNC ?? 0);

/** A file system that cannot sync directories returns one of these codes. A sync that fails returns EIO. */
const CANNOT_SYNC_DIRECTORIES: readonly (string | undefined)[] = [
  "EINVAL",
  "ENOTSUP",
  "EOPNOTSUPP",
];

/**
 * The adapter for Node.js: a directory on a real disk, accessed through `node:fs`. Everything but `tryRead` runs in
 * the thread pool. The adapters for Bun and Deno extend this class and override its protected methods.
 */
export class NodeFileSystem implements FileSystem {
  readonly #root: string;

  /** @param root the directory to which all paths are relative; `makeDir("")` creates it */
  constructor(root: string) {
    this.#root = root;
  }

  async list(dir: string): Promise<readonly string[]> {
    const names = await call<Buffer[]>((done) =>
      readdir(this.#resolve(dir), { encoding: "buffer" }, done),
    );
    // The names are sorted as bytes, because JavaScript sorts strings by UTF-16 code units.
    return names.sort(Buffer.compare).map((name) => name.toString());
  }

  async makeDir(dir: string): Promise<void> {
    const options = { recursive: true, mode: DIR_MODE };
    await call<string>((done) => mkdir(this.#resolve(dir), options, done));
  }

  async open(path: string, options: OpenOptions): Promise<File> {
    const real = this.#resolve(path);
    const fd = await call<number>((done) => fsOpen(real, openFlags(options), FILE_MODE, done));
    return await this.fileOf(fd, options, real);
  }

  async rename(from: string, to: string): Promise<void> {
    await patiently(() => call((done) => fsRename(this.#resolve(from), this.#resolve(to), done)));
  }

  async link(from: string, to: string): Promise<void> {
    await call((done) => fsLink(this.#resolve(from), this.#resolve(to), naming("link", done)));
  }

  async remove(path: string): Promise<void> {
    await ifThere(patiently(() => this.unlink(this.#resolve(path))));
  }

  async removeDir(dir: string): Promise<void> {
    await patiently(() => removeTree(this.#resolve(dir)));
  }

  async exists(path: string): Promise<boolean> {
    try {
      await this.access(this.#resolve(path));
      return true;
    } catch (error) {
      const code = platformCode(error);
      if (code === "ENOENT" || code === "ENOTDIR") return false;
      throw error;
    }
  }

  async syncDir(dir: string): Promise<void> {
    // Windows cannot sync a directory; NTFS journals its entries in order.
    if (process.platform === "win32") return;
    const path = this.#resolve(dir);
    const fd = await call<number>((done) => fsOpen(path, fsConstants.O_RDONLY, done));
    try {
      await call((done) => fsync(fd, naming("fsync", done)));
    } catch (error) {
      // Some network and user-space file systems do not support the call, and offer no alternative.
      if (!CANNOT_SYNC_DIRECTORIES.includes(platformCode(error))) throw error;
    } finally {
      await call((done) => fsClose(fd, done));
    }
  }

  async kind(): Promise<FileSystemKind> {
    if (process.platform === "darwin") return "copy-on-write";
    if (process.platform === "win32") return "other";
    const { type } = await call<StatsFs>((done) => statfs(this.#root, done));
    // The type has 32 bits, and may be reported as signed or unsigned.
    if (COPY_ON_WRITE_TYPES.has(type >>> 0)) return "copy-on-write";
    return type === XFS_TYPE ? "xfs" : "other";
  }

  async space(): Promise<{ freeBytes: number; totalBytes: number } | undefined> {
    const space = spaceOf(await call<StatsFs>((done) => statfs(this.#root, done)));
    return space.totalBytes === 0 ? undefined : space;
  }

  async lock(path: string): Promise<FileLock | "taken" | "unsupported"> {
    // An existing file is not opened: if this process holds the lock, closing the file would release it.
    if (!(await this.exists(path))) await (await this.open(path, { mode: "create" })).close();
    return await lockFile(this.#resolve(path));
  }

  async isLocked(path: string): Promise<boolean> {
    return await isFileLocked(this.#resolve(path));
  }

  /** Wraps the descriptor that `open` got for `realPath`. The file owns the descriptor from then on. */
  protected fileOf(fd: number, options: OpenOptions, _realPath: string): File | Promise<File> {
    return new NodeFile(fd, options);
  }

  protected unlink(realPath: string): Promise<void> {
    return call((done) => unlink(realPath, done));
  }

  protected access(realPath: string): Promise<void> {
    return call((done) => access(realPath, done));
  }

  #resolve(path: string): string {
    assert(!path.startsWith("/") && !path.split("/").includes(".."), `Path leaves root: ${path}`);
    return join(this.#root, path);
  }
}

function openFlags(options: OpenOptions): number {
  const dsync = options.syncWrites === true ? DSYNC_FLAG : 0;
  switch (options.mode) {
    case "read":
      return fsConstants.O_RDONLY;
    case "write":
      return fsConstants.O_RDWR | dsync;
    case "create":
      return fsConstants.O_RDWR | fsConstants.O_CREAT | dsync;
    case "create-new":
      return fsConstants.O_RDWR | fsConstants.O_CREAT | fsConstants.O_EXCL | dsync;
  }
}

export type WriteDone = (error: Error | null, count: number) => void;

/**
 * An open file, accessed through the callbacks of `node:fs`. A `FileHandle` is no faster, and closes itself with a
 * warning when it is garbage collected.
 */
export class NodeFile implements File {
  /** Invariant: the descriptor stays open while `#running` is above 0. */
  protected readonly fd: number;
  /** True when writes must be durable and the platform has no usable O_DSYNC. */
  readonly #syncsAfterWrite: boolean;
  /** The number of operations in flight. It does not grow once `#isClosed` is set. */
  #running = 0;
  #isClosed = false;
  /** Resumes a `close` that waits for the operations in flight. */
  #whenIdle: (() => void) | undefined;
  #cached: CachedPages | "unavailable" | undefined;

  constructor(fd: number, options: OpenOptions) {
    this.fd = fd;
    this.#syncsAfterWrite = options.syncWrites === true && DSYNC_FLAG === 0;
  }

  size(): Promise<number> {
    return this.#use(async () => (await this.stat()).size);
  }

  read(target: Uint8Array, at: Position): Promise<number> {
    return this.#use(async () => {
      let got = 0;
      while (got < target.length) {
        const rest = got === 0 ? target : target.subarray(got);
        const count = await call<number>((done) =>
          fsRead(this.fd, rest, 0, rest.length, at + got, done),
        );
        if (count === 0) break;
        got += count;
      }
      return got;
    });
  }

  tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    if (this.#isClosed) return false;
    this.#cached ??= CachedPages.of(this.fd);
    return this.#cached !== "unavailable" && this.#cached.read(target, start, length, at);
  }

  startRead(target: Uint8Array, start: number, length: number, at: number, done: ReadDone): void {
    try {
      this.#refuseClosed();
      fsRead(this.fd, target, start, length, at, (error, count) => {
        this.#end();
        done(error, count);
      });
      this.#running += 1;
    } catch (error) {
      queueMicrotask(() => done(error, 0));
    }
  }

  write(parts: readonly Uint8Array[], at: Position): Promise<void> {
    // Every flush of the journal comes here, so this uses one promise instead of those of `#use` and `call`.
    return new Promise((resolve, reject) => {
      const gathered = gather(parts);
      this.#begin();
      this.#writeAll(gathered, at, (error) => {
        this.#end();
        if (error) reject(error);
        else resolve();
      });
    });
  }

  /** Continues after a partial write, and calls `done` exactly once. */
  #writeAll(parts: readonly Uint8Array[], at: number, done: (error: unknown) => void): void {
    try {
      if (parts.length > 0) {
        this.writeSome(parts, at, (error, count) => {
          if (error) naming("write", done)(error);
          else this.#writeAll(skipBytes(parts, count), at + count, done);
        });
      } else if (this.#syncsAfterWrite) fdatasync(this.fd, naming("fdatasync", done));
      else done(undefined);
    } catch (error) {
      done(error);
    }
  }

  /** Makes one system call, which may write only the first bytes. */
  protected writeSome(parts: readonly Uint8Array[], at: number, done: WriteDone): void {
    writev(this.fd, parts, at, done);
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#use(() =>
      call((done) => ftruncate(this.fd, sizeBytes, naming("ftruncate", done))),
    );
  }

  sync(): Promise<void> {
    return this.#use(() => call((done) => fdatasync(this.fd, naming("fdatasync", done))));
  }

  hasName(): Promise<boolean> {
    return this.#use(async () => (await this.stat()).nlink > 0);
  }

  async close(): Promise<void> {
    this.#refuseClosed();
    this.#isClosed = true;
    // The kernel reuses the descriptor's number for the next file that is opened. An operation that still waits for a
    // thread would then access that file.
    if (this.#running > 0) {
      await new Promise<void>((resolve) => {
        this.#whenIdle = resolve;
      });
    }
    await this.closeDescriptors();
  }

  protected closeDescriptors(): Promise<void> {
    return call((done) => fsClose(this.fd, done));
  }

  protected stat(): Promise<Stats> {
    return call((done) => fstat(this.fd, done));
  }

  async #use<T>(work: () => Promise<T>): Promise<T> {
    this.#begin();
    try {
      return await work();
    } finally {
      this.#end();
    }
  }

  #begin(): void {
    this.#refuseClosed();
    this.#running += 1;
  }

  #end(): void {
    this.#running -= 1;
    if (this.#running === 0) this.#whenIdle?.();
  }

  #refuseClosed(): void {
    if (this.#isClosed) throw closedFileError();
  }
}

export function closedFileError(): Error {
  return Object.assign(new Error("EBADF: file is closed"), { code: "EBADF" });
}

/** Removes one entry at a time. A recursive `rm` of Node.js would fill the thread pool with a job for each file. */
async function removeTree(path: string): Promise<void> {
  const found = await ifThere(call<Stats>((done) => lstat(path, done)));
  if (found?.isDirectory()) {
    const names = await ifThere(call<string[]>((done) => readdir(path, done)));
    for (const name of names ?? []) await removeTree(join(path, name));
  }
  await call((done) => rm(path, { recursive: true, force: true }, done));
}

/** Turns one call of `node:fs` with a callback into a promise. */
function call<T = void>(
  start: (done: (error: Error | null, value?: T) => void) => void,
): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, value) => (error ? reject(error) : resolve(value as T)));
  });
}

/** Adds the name of the system call to an error, because Deno omits it for some calls. */
function naming(syscall: string, done: (error: Error | null) => void) {
  return (error: NodeJS.ErrnoException | null) => {
    if (error) error.syscall ??= syscall;
    done(error);
  };
}

/** The maximum number of parts in one vectored write, which is IOV_MAX on Linux and macOS. */
export const WRITE_PARTS_MAX = 1024;

/**
 * Returns the same bytes in at most {@link WRITE_PARTS_MAX} non-empty parts, and joins adjacent parts if there are too
 * many. One system call can then write them all, so a synced write syncs only once.
 */
export function gather(parts: readonly Uint8Array[]): readonly Uint8Array[] {
  const filled = parts.every(isFilled) ? parts : parts.filter(isFilled);
  if (filled.length <= WRITE_PARTS_MAX) return filled;
  const groupSize = Math.ceil(filled.length / WRITE_PARTS_MAX);
  const groups: Uint8Array[] = [];
  for (let at = 0; at < filled.length; at += groupSize) {
    groups.push(concat(filled.slice(at, at + groupSize)));
  }
  return groups;
}

function isFilled(part: Uint8Array): boolean {
  return part.length > 0;
}

/** Returns what is left of `parts` after `count` bytes of them were written. */
export function skipBytes(parts: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  let skip = count;
  let nextAt = 1;
  for (const part of parts) {
    if (skip < part.length) return [part.subarray(skip), ...parts.slice(nextAt)];
    skip -= part.length;
    nextAt += 1;
  }
  return [];
}

/** The pauses between attempts add up to about two seconds, the longest that a scanner keeps a file open. */
const PAUSES_MS: readonly number[] = [10, 20, 50, 100, 200, 400, 600, 600];

/**
 * These codes mean that another program has the file open. On Windows a file cannot be renamed or deleted while a virus
 * scanner, an indexer or a backup reads it, and the error looks like a missing permission.
 */
const OPEN_ELSEWHERE: readonly (string | undefined)[] =
  process.platform === "win32" ? ["EBUSY", "EPERM", "EACCES"] : ["EBUSY"];

/**
 * Retries a rename or a deletion, for about two seconds, while another program has the file open.
 * @param codes the error codes that are retried; only tests pass it
 */
export async function patiently<T>(
  work: () => Promise<T>,
  codes: readonly (string | undefined)[] = OPEN_ELSEWHERE,
): Promise<T> {
  for (const pauseMs of PAUSES_MS) {
    try {
      return await work();
    } catch (error) {
      if (!codes.includes(platformCode(error))) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  return await work();
}

/** Renames a file and blocks meanwhile. On Windows it retries as {@link patiently} does. */
export function renameNow(from: string, to: string): void {
  for (const pauseMs of process.platform === "win32" ? PAUSES_MS : []) {
    try {
      renameSync(from, to);
      return;
    } catch (error) {
      if (!OPEN_ELSEWHERE.includes(platformCode(error))) throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseMs);
  }
  renameSync(from, to);
}
