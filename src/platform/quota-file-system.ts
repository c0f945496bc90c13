import { posix } from "node:path";
import type { FairLimiter } from "../base/fair-limiter.ts";
import type { Position } from "../base/units.ts";
import {
  type File,
  type FileSystem,
  type OpenOptions,
  type ReadDone,
  startRead,
} from "./file-system.ts";
import { closedFileError } from "./node-file-system.ts";

type Operation = "reads" | "writes" | "syncs";

export type FileQuotas = Readonly<Record<Operation | "journalReads", FairLimiter>>;

/** Runs a job of one directory when its quota allows it. */
type Schedule = <T>(operation: Operation, job: () => Promise<T>) => Promise<T>;

/**
 * A data directory whose operations stay within their quotas of the thread pool. Its directories, and therefore its
 * partitions, take turns. The journal's writes and syncs never wait.
 */
export class QuotaFileSystem implements FileSystem {
  readonly #base: FileSystem;
  readonly #quotas: FileQuotas;
  readonly #journalDir: string;
  /** The numbers of the writes and syncs that run, the oldest first. */
  readonly #writes = new Set<number>();
  #writeCount = 0;

  constructor(base: FileSystem, quotas: FileQuotas, journalDir: string) {
    this.#base = base;
    this.#quotas = quotas;
    this.#journalDir = journalDir;
  }

  /** Identifies the oldest write or sync in flight, except for the journal's flushes. */
  get oldestWrite(): number | undefined {
    return this.#writes.values().next().value;
  }

  async open(path: string, options: OpenOptions): Promise<File> {
    const dir = posix.dirname(path);
    const operation = options.mode === "read" ? "reads" : "writes";
    const file = await this.#run(dir, operation, () => this.#base.open(path, options));
    // Flushes are the only use of such a file, and should not pay for a wrapper.
    if (dir === this.#journalDir && options.syncWrites) return file;
    const schedule: Schedule = (kind, job) => this.#run(dir, kind, job);
    return new QuotaFile(file, options, schedule, dir, this.#readsOf(dir));
  }

  list(dir: string) {
    return this.#run(dir, "writes", () => this.#base.list(dir));
  }

  makeDir(dir: string) {
    return this.#run(dir, "writes", () => this.#base.makeDir(dir));
  }

  rename(from: string, to: string) {
    return this.#run(posix.dirname(to), "writes", () => this.#base.rename(from, to));
  }

  link(from: string, to: string) {
    return this.#run(posix.dirname(to), "writes", () => this.#base.link(from, to));
  }

  remove(path: string) {
    return this.#run(posix.dirname(path), "writes", () => this.#base.remove(path));
  }

  removeDir(dir: string) {
    return this.#run(posix.dirname(dir), "writes", () => this.#base.removeDir(dir));
  }

  exists(path: string) {
    return this.#run(posix.dirname(path), "writes", () => this.#base.exists(path));
  }

  syncDir(dir: string) {
    return this.#run(dir, "syncs", () => this.#base.syncDir(dir));
  }

  space() {
    return this.#run("", "writes", () => this.#base.space());
  }

  kind() {
    return this.#run("", "writes", () => this.#base.kind());
  }

  lock(path: string) {
    return this.#base.lock(path);
  }

  isLocked(path: string) {
    return this.#base.isLocked(path);
  }

  /** Queries of metadata count as writes, because they mostly precede one and must not wait for cold reads. */
  #run<T>(dir: string, operation: Operation, job: () => Promise<T>): Promise<T> {
    if (operation === "reads") return this.#readsOf(dir).run(dir, job);
    if (dir === this.#journalDir) return this.#write(job);
    return this.#quotas[operation].run(dir, () => this.#write(job));
  }

  #readsOf(dir: string): FairLimiter {
    return this.#quotas[dir === this.#journalDir ? "journalReads" : "reads"];
  }

  async #write<T>(job: () => Promise<T>): Promise<T> {
    const id = this.#writeCount++;
    this.#writes.add(id);
    try {
      return await job();
    } finally {
      this.#writes.delete(id);
    }
  }
}

class QuotaFile implements File {
  readonly #base: File;
  readonly #options: OpenOptions;
  readonly #schedule: Schedule;
  readonly #dir: string;
  readonly #reads: FairLimiter;
  /** The operations that run or wait. */
  #pendingCount = 0;
  #isClosed = false;
  #whenIdle: (() => void) | undefined;

  constructor(
    base: File,
    options: OpenOptions,
    schedule: Schedule,
    dir: string,
    reads: FairLimiter,
  ) {
    this.#base = base;
    this.#options = options;
    this.#schedule = schedule;
    this.#dir = dir;
    this.#reads = reads;
  }

  size() {
    return this.#use(this.#options.mode === "read" ? "reads" : "writes", () => this.#base.size());
  }

  read(target: Uint8Array, at: Position) {
    return this.#use("reads", () => this.#base.read(target, at));
  }

  /** It takes no thread, and therefore no part of the quota. */
  tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    return !this.#isClosed && this.#base.tryRead(target, start, length, at);
  }

  startRead(target: Uint8Array, start: number, length: number, at: number, done: ReadDone): void {
    if (this.#isClosed) {
      queueMicrotask(() => done(closedFileError(), 0));
      return;
    }
    this.#pendingCount += 1;
    this.#reads.start(this.#dir, () =>
      startRead(this.#base, target, start, length, at, (error, readBytes) => {
        this.#reads.end(this.#dir);
        this.#end();
        done(error, readBytes);
      }),
    );
  }

  write(parts: readonly Uint8Array[], at: Position) {
    return this.#use(this.#options.syncWrites ? "syncs" : "writes", () =>
      this.#base.write(parts, at),
    );
  }

  truncate(sizeBytes: number) {
    return this.#use("writes", () => this.#base.truncate(sizeBytes));
  }

  sync() {
    return this.#use("syncs", () => this.#base.sync());
  }

  hasName() {
    return this.#use("writes", () => this.#base.hasName());
  }

  async close(): Promise<void> {
    if (this.#isClosed) throw closedFileError();
    this.#isClosed = true;
    if (this.#pendingCount > 0) {
      await new Promise<void>((resolve) => {
        this.#whenIdle = resolve;
      });
    }
    await this.#schedule("writes", () => this.#base.close());
  }

  async #use<T>(operation: Operation, job: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw closedFileError();
    this.#pendingCount += 1;
    try {
      return await this.#schedule(operation, job);
    } finally {
      this.#end();
    }
  }

  #end(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) this.#whenIdle?.();
  }
}
