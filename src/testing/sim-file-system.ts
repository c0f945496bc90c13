import { concat } from "../base/bytes.ts";
import type {
  File,
  FileLock,
  FileSystem,
  FileSystemKind,
  OpenOptions,
} from "../platform/file-system.ts";
import { integerFrom } from "./random.ts";
import { type SimFileNode, SimTree } from "./sim-disk.ts";
import { SimCrash, type SimOperation, simError } from "./sim-faults.ts";

/** One operation. Nothing of it may be asynchronous: time passes around it only. */
interface SimWork<T> {
  /** Does it; throws a platform error when it cannot. */
  readonly apply: () => T;
  /** Does a part of it: the disk failed or the machine stopped meanwhile. Absent: same as `apply`. */
  readonly applyPart?: () => void;
  /** At the moment that it resolves. */
  readonly finish?: (value: T) => void;
  /** When a fault was asked for. Absent: nothing happens but the rejection. */
  readonly fail?: (code: string) => void;
  /** False: it cannot fail for want of room. Absent: it can. */
  readonly needsRoom?: boolean;
  /** The bytes that it moves from the page cache to the device. */
  readonly deviceBytes?: number;
}

export { SimCrash } from "./sim-faults.ts";

/** Which operations are meant. A file's path is the one that it was opened by. */
interface SimMatch {
  readonly op: SimOperation;
  readonly path?: RegExp;
}

interface SimFault {
  readonly match: SimMatch;
  readonly code: string;
  /** So many matching operations pass first. */
  passes: number;
  failures: number;
}

/** Operations that leave the disk as it is. */
const LOOKS: ReadonlySet<SimOperation> = new Set(["list", "exists", "size", "read", "close"]);

/** What a failed `File.tryRead` leaves in its target. */
const UNDEFINED_BYTE = 0xa5;

/** Called before each operation with its number (from 1), name and path. Throw {@link SimCrash} to stop there. */
type StepCallback = (step: number, op: SimOperation, path: string) => void;

interface SimOptions {
  /** Most microtask turns that an operation takes before it happens, and again before it resolves. Default 3. */
  readonly turnsMax?: number;
  /** The disk. Default: an empty one. */
  readonly tree?: SimTree;
  /** What an operation waits for after it has happened and before it is durable. Default: nothing. */
  readonly latency?: (
    op: SimOperation,
    path: string,
    deviceBytes: number,
  ) => Promise<void> | undefined;
}

/**
 * A disk in memory that can lose power, fail and be full.
 *
 * What a power cut ({@link SimFileSystem.crash}) leaves, which is the weakest that POSIX lets a program assume:
 * - Of a file's writes and truncations since its last sync, any subset, applied in their order. A write
 *   that is not kept whole may be cut at any byte, keep any of its 512-byte sectors, or leave
 *   zeros where it made the file longer. What was synced before is never harmed.
 * - Of a directory's changes (a name made, removed, renamed) since its last `syncDir`, any subset, in
 *   their order. A rename inside one directory is one change: it survives as a whole or not at all. A
 *   move between directories is one change in each: afterwards the file may be at both places or at none.
 * - A file whose entry was never synced can vanish though its content was synced, and so does a directory
 *   with all in it.
 * - A write through `syncWrites` is durable when it resolves, alone; until then it is as any other.
 * - What a sync covers was written when it began, and is durable when it resolves. When it fails, each
 *   of those changes is durable or permanently lost, although reads still show it: a later sync that
 *   succeeds mends nothing.
 *
 * - What the system writes back by itself can fail ({@link SimFileSystem.failWriteBack}). Each who has had the file
 *   open since is told by the next sync, once; who opens it later never is.
 *
 * All takes microtasks only, a random number of turns, so a run is a function of the seed.
 *
 * Life and death: `crash()` cuts the power, `reopen()` starts the machine again and gives a *new*
 * object; this one and its files reject with {@link SimCrash} from then on, so that what is left of
 * the old program cannot reach the new disk. `reopen()` without a crash is `kill -9`: all that was
 * written is there, and still pending.
 *
 * Space ({@link SimFileSystem.setCapacity}) counts the sizes of all files that have a name, or that somebody has open.
 */
export class SimFileSystem implements FileSystem {
  readonly #random: () => number;
  readonly #turnsMax: number;
  #faults: SimFault[] = [];
  /** What keeps operations from resolving, until it does so itself. */
  readonly #holds = new Set<PromiseWithResolvers<void> & { readonly match: SimMatch }>();
  readonly #tree: SimTree;
  readonly #latency: SimOptions["latency"];
  /** Files that this life has locked: its end releases them. */
  readonly #locked = new Set<string>();
  /** Files that this life has open, and how often. */
  readonly #opened = new Map<SimFileNode, number>();
  #capacityBytes = Number.POSITIVE_INFINITY;
  #isCopyOnWrite = false;
  #onStep: StepCallback | undefined;
  /** Operations begun in this life. */
  steps = 0;
  /** Bytes read from files in this life. */
  readBytes = 0;
  /** The chance that `File.tryRead` succeeds. Unless a test sets it, the seed chooses one for each life. */
  hitChance: number | undefined;
  #stopped: SimCrash | undefined;
  #isCut = false;

  constructor(random: () => number, options: SimOptions = {}) {
    this.#random = random;
    this.#turnsMax = options.turnsMax ?? 3;
    this.#tree = options.tree ?? new SimTree();
    this.#latency = options.latency;
  }

  /** A disk that holds `files` (as {@link dump} gives them), all synced. */
  static fromDump(random: () => number, files: ReadonlyMap<string, Uint8Array>): SimFileSystem {
    const tree = new SimTree();
    for (const [path, content] of files) tree.addSynced(path, content);
    return new SimFileSystem(random, { tree });
  }

  /** True after a crash, also one that a step's callback asked for. */
  get isStopped(): boolean {
    return this.#stopped !== undefined;
  }

  onStep(callback: StepCallback | undefined): void {
    this.#onStep = callback;
  }

  /**
   * Stops the machine at its change of the disk of that number, from 1. Between two changes the disk is the same: who
   * goes through their numbers has seen all that a stop can leave.
   */
  stopAtChange(number: number): void {
    let left = number;
    this.onStep((_step, op) => {
      if (LOOKS.has(op)) return;
      left -= 1;
      if (left === 0) throw new SimCrash();
    });
  }

  /**
   * Makes the next operation that fits fail with `code`. A write leaves a part of itself behind; a
   * sync leaves the file in the state that is described above. Several may be asked for.
   *
   * @param match.after matching operations to let pass first; default 0
   * @param match.times how many operations fail; default 1
   */
  failNext(
    match: SimMatch & { readonly after?: number; readonly times?: number },
    code: "ENOSPC" | "EIO" | (string & {}),
  ): void {
    this.#faults.push({ match, code, passes: match.after ?? 0, failures: match.times ?? 1 });
  }

  /** The system writes back what is pending in `path`, and some of it is lost, as on a thin pool that is full. */
  failWriteBack(path: string): void {
    for (const [name, node] of this.#tree.files()) {
      if (name === path) node.failWriteBack(this.#random);
    }
  }

  /** Inverts a byte of a file, as a failing disk does. It is no operation, so it takes no time and syncs nothing. */
  corrupt(path: string, at: number): void {
    for (const [name, node] of this.#tree.files()) if (name === path) node.invert(at);
  }

  /** Forgets what {@link failNext} asked for and has not happened yet. */
  clearFaults(): void {
    this.#faults = [];
  }

  /**
   * Keeps operations that fit from resolving, as a slow disk does: they have happened, but are not
   * durable yet. @returns a function that lets go
   */
  hold(match: SimMatch): () => void {
    const hold = { match, ...Promise.withResolvers<void>() };
    this.#holds.add(hold);
    return () => {
      this.#holds.delete(hold);
      hold.resolve();
    };
  }

  /** From now on writing over what a file has takes new space too, until that is done. */
  copyOnWrite(): void {
    this.#isCopyOnWrite = true;
  }

  /** Sets the disk's size: a write that would go beyond it writes what fits and fails with ENOSPC. */
  setCapacity(bytes: number): void {
    this.#capacityBytes = bytes;
  }

  /** Sizes of all files, also of those that were deleted while they are open. A file with several names counts once. */
  get usedBytes(): number {
    const nodes = new Set(this.#opened.keys());
    for (const [, node] of this.#tree.files()) nodes.add(node);
    let total = 0;
    for (const node of nodes) total += node.size;
    return total;
  }

  /** Files that were deleted and still take their space, since somebody has them open. */
  get deletedAndOpenCount(): number {
    return this.#deletedAndOpen().size;
  }

  #deletedAndOpen(): Set<SimFileNode> {
    const nodes = new Set(this.#opened.keys());
    for (const [, node] of this.#tree.files()) nodes.delete(node);
    return nodes;
  }

  /** Sizes of all files as programs see them, by path, in byte order of their names. */
  sizes(): Map<string, number> {
    return new Map(Array.from(this.#tree.files(), ([path, node]) => [path, node.size]));
  }

  /** All files as programs see them, by path, in byte order of their names. */
  dump(): Map<string, Uint8Array> {
    return new Map(Array.from(this.#tree.files(), ([path, node]) => [path, node.contents()]));
  }

  /**
   * Cuts the power. `survival` is the chance of each change that was not synced: 0 loses them all, 1
   * keeps them all; by default a random one, different for data and for names.
   */
  crash(survival?: number): void {
    if (this.#isCut) throw new Error("Cannot cut the power twice");
    this.#isCut = true;
    this.#stop(new SimCrash());
    this.#tree.cutPower(
      { data: survival ?? this.#mood(), entries: survival ?? this.#mood() },
      this.#random,
    );
  }

  /** Begins the next life on the same disk; see above. Faults and callbacks do not carry over. */
  reopen(): SimFileSystem {
    this.#stop(new SimCrash());
    const next = new SimFileSystem(this.#random, {
      turnsMax: this.#turnsMax,
      tree: this.#tree,
      ...(this.#latency === undefined ? {} : { latency: this.#latency }),
    });
    next.#capacityBytes = this.#capacityBytes;
    next.#isCopyOnWrite = this.#isCopyOnWrite;
    return next;
  }

  list(dir: string): Promise<readonly string[]> {
    return this.#run("list", dir, { apply: () => this.#tree.list(dir) });
  }

  makeDir(dir: string): Promise<void> {
    return this.#run("makeDir", dir, { apply: () => this.#tree.makeDir(dir) });
  }

  open(path: string, options: OpenOptions): Promise<File> {
    return this.#run("open", path, {
      needsRoom: options.mode.startsWith("create"),
      apply: () => this.#file(this.#tree.open(path, options), path, options),
    });
  }

  /** An open file. */
  #file(node: SimFileNode, path: string, { mode, syncWrites }: OpenOptions): File {
    const random = this.#random;
    let isClosed = false;
    let knownLosses = node.lostWriteBacks;
    this.#opened.set(node, (this.#opened.get(node) ?? 0) + 1);
    const refuse = (op: SimOperation, isRefused: boolean) => {
      if (isRefused) throw simError("EBADF", op, path);
    };
    const run = async <T>(op: SimOperation, work: SimWork<T>): Promise<T> => {
      refuse(op, isClosed);
      return await this.#run(op, path, work);
    };
    const copy = (target: Uint8Array, at: number) => {
      const bytes = node.read(target, at);
      this.readBytes += bytes;
      return bytes;
    };
    const read: File["read"] = (target, at) => run("read", { apply: () => copy(target, at) });
    const takeHit = () => this.#takeHit(path);
    return {
      size: () => run("size", { apply: () => node.size }),
      read,
      tryRead(target, start, length, at) {
        const part = target.subarray(start, start + length);
        // A test that replaces `read` must see every read.
        const isHit = this.read === read && !isClosed && at + length <= node.size && takeHit();
        if (isHit) copy(part, at);
        else part.fill(UNDEFINED_BYTE);
        return isHit;
      },
      write: async (parts, at) => {
        const bytes = concat(parts);
        const writePart = () => {
          const end = Math.min(this.#room(node) - at, integerFrom(random, 0, bytes.length));
          node.write(bytes.subarray(0, Math.max(0, end)), at);
        };
        if (!syncWrites) node.dirtyBytes += bytes.length;
        await run("write", {
          deviceBytes: syncWrites ? bytes.length : 0,
          apply: () => {
            refuse("write", mode === "read");
            const isCopied = this.#isCopyOnWrite;
            const room = this.#room(node) - (isCopied ? node.size : at);
            const fits = Math.max(0, Math.min(bytes.length, room));
            const isInPlace = !isCopied && at + bytes.length <= node.size;
            const isWhole = fits === bytes.length || isInPlace;
            const sequence = node.write(isWhole ? bytes : bytes.subarray(0, fits), at);
            if (!isWhole) throw simError("ENOSPC", "write", path);
            return sequence;
          },
          applyPart: writePart,
          finish: (sequence) => {
            if (syncWrites) node.markOneDurable(sequence);
          },
          fail: (code) => {
            writePart();
            if (syncWrites && code !== "ENOSPC") node.failSync(node.sequence, random);
          },
        });
      },
      truncate: (size) =>
        run("truncate", {
          apply: () => {
            refuse("truncate", mode === "read");
            const hasRoom = size <= Math.max(node.size, this.#room(node));
            if (!hasRoom) throw simError("ENOSPC", "truncate", path);
            if (size !== node.size) node.truncate(size);
          },
        }),
      sync: async () => {
        const deviceBytes = node.dirtyBytes;
        node.dirtyBytes = 0;
        await run("sync", {
          deviceBytes,
          apply: () => {
            const isLost = knownLosses < node.lostWriteBacks;
            knownLosses = node.lostWriteBacks;
            if (isLost) throw simError("EIO", "sync", path);
            return node.sequence;
          },
          finish: (sequence) => node.markDurable(sequence),
          fail: () => node.failSync(node.sequence, random),
        });
      },
      hasName: () => run("exists", { apply: () => !this.#deletedAndOpen().has(node) }),
      close: async () => {
        refuse("close", isClosed);
        isClosed = true;
        const count = (this.#opened.get(node) ?? 0) - 1;
        if (count > 0) this.#opened.set(node, count);
        else this.#opened.delete(node);
        await this.#run("close", path, { apply: () => undefined });
      },
    };
  }

  rename(from: string, to: string): Promise<void> {
    return this.#run("rename", from, { apply: () => this.#tree.rename(from, to) });
  }

  link(from: string, to: string): Promise<void> {
    return this.#run("link", to, { apply: () => this.#tree.link(from, to) });
  }

  remove(path: string): Promise<void> {
    return this.#run("remove", path, { apply: () => this.#tree.remove(path) });
  }

  removeDir(dir: string): Promise<void> {
    const removePart = () => this.#tree.removeDir(dir, () => this.#random() < 0.5);
    return this.#run("removeDir", dir, {
      apply: () => this.#tree.removeDir(dir),
      applyPart: removePart,
      fail: removePart,
    });
  }

  exists(path: string): Promise<boolean> {
    return this.#run("exists", path, { apply: () => this.#tree.exists(path) });
  }

  async syncDir(dir: string): Promise<void> {
    const begin = () => {
      const node = this.#tree.dir(dir, "syncDir");
      return { node, sequence: node.sequence };
    };
    await this.#run("syncDir", dir, {
      apply: begin,
      finish: ({ node, sequence }) => node.markDurable(sequence),
      fail: () => {
        const { node, sequence } = begin();
        node.failSync(sequence, this.#random);
      },
    });
  }

  lock(path: string): Promise<FileLock | "taken" | "unsupported"> {
    return this.#run("open", path, {
      apply: () => {
        this.#tree.open(path, { mode: "create" });
        if (this.#locked.has(path)) return "taken";
        this.#locked.add(path);
        return { release: () => void this.#locked.delete(path) };
      },
    });
  }

  kind(): Promise<FileSystemKind> {
    return Promise.resolve(this.#isCopyOnWrite ? "copy-on-write" : "other");
  }

  space(): Promise<{ freeBytes: number; totalBytes: number } | undefined> {
    const totalBytes = this.#capacityBytes;
    if (totalBytes === Number.POSITIVE_INFINITY) return Promise.resolve(undefined);
    return Promise.resolve({ freeBytes: Math.max(0, totalBytes - this.usedBytes), totalBytes });
  }

  isLocked(path: string): Promise<boolean> {
    return this.#run("exists", path, { apply: () => this.#locked.has(path) });
  }

  /** Size that the file can have on a disk of this capacity. */
  #room(node: SimFileNode): number {
    if (this.#capacityBytes === Number.POSITIVE_INFINITY) return this.#capacityBytes;
    return node.size + this.#capacityBytes - this.usedBytes;
  }

  async #run<T>(op: SimOperation, path: string, work: SimWork<T>): Promise<T> {
    await this.#pause();
    this.steps += 1;
    try {
      this.#onStep?.(this.steps, op, path);
    } catch (error) {
      // The step was under way when the machine stopped.
      if (this.#random() < 0.5) attempt(work.applyPart ?? work.apply);
      this.#stop(error instanceof SimCrash ? error : new SimCrash(String(error)));
      throw error;
    }
    const code = this.#takeFault(op, path, work.needsRoom ?? true);
    if (code !== undefined) work.fail?.(code);
    const value = code === undefined ? work.apply() : undefined;
    await this.#holdOf(op, path);
    const latency = this.#latency?.(op, path, work.deviceBytes ?? 0);
    if (latency !== undefined) await latency;
    await this.#pause();
    if (code !== undefined) throw simError(code, op, path);
    work.finish?.(value as T);
    return value as T;
  }

  /** Whether a read finds its bytes in the page cache. One that a test watches, delays or fails never does. */
  #takeHit(path: string): boolean {
    if (this.#stopped !== undefined || this.#onStep !== undefined) return false;
    if (this.#faults.some(({ match }) => fits(match, "read", path))) return false;
    if (this.#holdOf("read", path) !== undefined) return false;
    this.hitChance ??= this.#mood();
    if (this.#random() >= this.hitChance) return false;
    this.steps += 1;
    return true;
  }

  /** The code that this operation must fail with, or undefined. */
  #takeFault(op: SimOperation, path: string, needsRoom: boolean): string | undefined {
    for (const fault of this.#faults) {
      if (!fits(fault.match, op, path) || (fault.code === "ENOSPC" && !needsRoom)) continue;
      if (fault.passes > 0) {
        fault.passes -= 1;
        continue;
      }
      fault.failures -= 1;
      if (fault.failures <= 0) this.#faults = this.#faults.filter((other) => other !== fault);
      return fault.code;
    }
    return undefined;
  }

  /** Resolves when the operation may go on; undefined: at once. */
  #holdOf(op: SimOperation, path: string): Promise<void> | undefined {
    for (const hold of this.#holds) if (fits(hold.match, op, path)) return hold.promise;
    return undefined;
  }

  async #pause(): Promise<void> {
    this.#refuseStopped();
    for (let turns = integerFrom(this.#random, 0, this.#turnsMax); turns > 0; turns -= 1) {
      await undefined;
    }
    this.#refuseStopped();
  }

  #refuseStopped(): void {
    if (this.#stopped !== undefined) throw this.#stopped;
  }

  #stop(reason: SimCrash): void {
    this.#stopped ??= reason;
    for (const hold of this.#holds) hold.resolve();
    this.#holds.clear();
  }

  /** One chance for a whole cut or life: with the same chance for all, neither extreme would ever be seen. */
  #mood(): number {
    const way = this.#random();
    if (way < 0.2) return 0;
    if (way < 0.4) return 1;
    return this.#random();
  }
}

function fits(match: SimMatch, op: SimOperation, path: string): boolean {
  return match.op === op && (match.path === undefined || match.path.test(path));
}

function attempt(work: () => unknown): void {
  try {
    work();
  } catch {
    // Could not have happened: nothing is left of it.
  }
}
