import { platformCode } from "../base/errors.ts";
import type { OpenOptions } from "../platform/file-system.ts";
import { type SimOperation, simError } from "./sim-faults.ts";

/**
 * What the simulated file system keeps: files and directories, each as it looks to
 * programs and as it would look after a power cut. See sim-file-system.ts for
 * the fault model.
 */

/** Smallest unit that a disk writes whole or not at all. */
const SECTOR_BYTES = 512;

/** Chance, 0 to 1, that a power cut leaves a change that was not synced. At 0 nothing is torn either. */
interface Survival {
  readonly data: number;
  readonly entries: number;
}

/** Bytes that can be written anywhere and cut; gaps are zeros. */
class GrowingBytes {
  #bytes: Uint8Array;
  size: number;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.size = bytes.length;
  }

  write(bytes: Uint8Array, at: number): void {
    if (bytes.length === 0) return;
    this.#reserve(at + bytes.length);
    this.#bytes.set(bytes, at);
    this.size = Math.max(this.size, at + bytes.length);
  }

  resize(size: number): void {
    if (size < this.size) this.#bytes.fill(0, size, this.size);
    else this.#reserve(size);
    this.size = size;
  }

  /** A view: it changes with later writes. */
  view(start = 0, end = this.size): Uint8Array {
    return this.#bytes.subarray(Math.min(start, this.size), Math.min(end, this.size));
  }

  #reserve(size: number): void {
    if (size <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(size, this.#bytes.length * 2, SECTOR_BYTES));
    grown.set(this.view());
    this.#bytes = grown;
  }
}

interface PendingChange<C> {
  readonly sequence: number;
  /** "pending" may be lost, "durable" is on the disk, "dropped" never gets there. */
  state: "pending" | "durable" | "dropped";
  readonly change: C;
}

/** Something on the disk, with the changes that are not known to be there. */
abstract class SimEntry<C> {
  /** Number of the last change so far; {@link markDurable} takes it. */
  sequence = 0;
  protected pending: PendingChange<C>[] = [];

  /** Makes a change to what a power cut leaves. */
  protected abstract keep(change: C): void;

  protected add(change: C): number {
    this.sequence += 1;
    this.pending.push({ sequence: this.sequence, state: "pending", change });
    return this.sequence;
  }

  /** All changes up to `sequence` are on the disk, but for those that were dropped. */
  markDurable(sequence: number): void {
    this.#decide(
      (change) => change.sequence <= sequence,
      () => "durable",
    );
  }

  /** Only the change of that number is on the disk. */
  markOneDurable(sequence: number): void {
    this.#decide(
      (change) => change.sequence === sequence,
      () => "durable",
    );
  }

  /**
   * A sync up to `sequence` failed: each change reached the disk or was dropped
   * from the page cache, and no later sync will tell (or mend it).
   */
  failSync(sequence: number, random: () => number): void {
    const fate = () => (random() < 0.5 ? "durable" : "dropped");
    this.#decide((change) => change.sequence <= sequence, fate);
  }

  #decide(isMeant: (change: PendingChange<C>) => boolean, fate: () => "durable" | "dropped"): void {
    for (const change of this.pending) {
      if (change.state === "pending" && isMeant(change)) change.state = fate();
    }
    // Changes reach the disk in order.
    const undecided = this.pending.findIndex((change) => change.state === "pending");
    const decided = this.pending.splice(0, undecided < 0 ? this.pending.length : undecided);
    for (const { state, change } of decided) if (state === "durable") this.keep(change);
  }
}

interface FileChange {
  /** Absent for a truncation, whose new size is `at`. */
  readonly bytes: Uint8Array | undefined;
  readonly at: number;
}

/** A file's content, without its name. */
export class SimFileNode extends SimEntry<FileChange> {
  readonly kind = "file";
  readonly #live: GrowingBytes;
  /** Absent while it equals `#live`: files that are only read are held once. */
  #synced: GrowingBytes | undefined;
  /** How often the system could not write back what it had taken; each open file is told once. */
  lostWriteBacks = 0;
  /** The bytes that the next sync has to move to the device. */
  dirtyBytes = 0;

  constructor(content: Uint8Array = new Uint8Array(0)) {
    super();
    this.#live = new GrowingBytes(content);
  }

  get size(): number {
    return this.#live.size;
  }

  read(target: Uint8Array, at: number): number {
    const found = this.#live.view(at, at + target.length);
    target.set(found);
    return found.length;
  }

  contents(): Uint8Array {
    return this.#live.view().slice();
  }

  /** @param bytes must not change afterwards. @returns the change's number, 0 for none */
  write(bytes: Uint8Array, at: number): number {
    return bytes.length === 0 ? 0 : this.#change({ bytes, at });
  }

  truncate(size: number): void {
    this.#change({ bytes: undefined, at: size });
  }

  /** Inverts a byte, both where programs read it and on the disk. */
  invert(at: number): void {
    for (const content of [this.#live, this.#synced]) {
      const [byte] = content?.view(at, at + 1) ?? [];
      if (byte !== undefined) content?.write(Uint8Array.of(byte ^ 0xff), at);
    }
  }

  /** The system writes back by itself what is pending, and drops some of it. */
  failWriteBack(random: () => number): void {
    this.lostWriteBacks += 1;
    this.failSync(this.sequence, random);
  }

  /** What a power cut leaves of it, as a file that has nothing pending. */
  afterPowerCut(survival: Survival, random: () => number): SimFileNode {
    const left = this.#synced;
    if (left === undefined) return new SimFileNode(this.contents());
    for (const { state, change } of this.pending) {
      if (state === "durable" || random() < survival.data) apply(left, change);
      else if (survival.data > 0 && change.bytes !== undefined)
        tear(left, change.bytes, change.at, random);
    }
    return new SimFileNode(left.view());
  }

  #change(change: FileChange): number {
    this.#synced ??= new GrowingBytes(this.contents());
    apply(this.#live, change);
    return this.add(change);
  }

  protected keep(change: FileChange): void {
    if (this.#synced !== undefined) apply(this.#synced, change);
  }
}

function apply(target: GrowingBytes, change: FileChange): void {
  if (change.bytes === undefined) target.resize(change.at);
  else target.write(change.bytes, change.at);
}

/** Keeps a part of a write, or nothing. Sectors are counted from the start of the file, as on a disk. */
function tear(target: GrowingBytes, bytes: Uint8Array, at: number, random: () => number): void {
  const way = random();
  if (way < 0.4) return;
  if (way < 0.7) {
    target.write(bytes.subarray(0, Math.floor(random() * (bytes.length + 1))), at);
    return;
  }
  // The size may be on the disk without the bytes: then they are zeros.
  if (way > 0.85) target.resize(Math.max(target.size, at + bytes.length));
  let next = 0;
  while (next < bytes.length) {
    const end = Math.min(bytes.length, next + SECTOR_BYTES - ((at + next) % SECTOR_BYTES));
    if (random() < 0.5) target.write(bytes.subarray(next, end), at + next);
    next = end;
  }
}

type SimNode = SimFileNode | SimDirNode;

/** New meaning of each name; undefined: the name is gone. All of them or none survive. */
type DirChange = ReadonlyMap<string, SimNode | undefined>;

/** A directory: names and what they lead to. */
class SimDirNode extends SimEntry<DirChange> {
  readonly kind = "dir";
  readonly live = new Map<string, SimNode>();
  readonly #synced = new Map<string, SimNode>();

  /** One change of one or more names, undone or kept as a whole. */
  change(entries: DirChange): void {
    this.add(entries);
    applyEntries(this.live, entries);
  }

  protected keep(entries: DirChange): void {
    applyEntries(this.#synced, entries);
  }

  /** As it would be had `node` been there and synced all along. */
  addSynced(name: string, node: SimNode): void {
    this.live.set(name, node);
    this.#synced.set(name, node);
  }

  /** What a power cut leaves of it and of all that is reached from it. */
  afterPowerCut(
    survival: Survival,
    random: () => number,
    done = new Map<SimNode, SimNode>(),
  ): SimDirNode {
    const left = new Map(this.#synced);
    for (const { change } of this.pending) {
      if (random() < survival.entries) applyEntries(left, change);
    }
    const result = new SimDirNode();
    done.set(this, result);
    for (const [name, node] of left) {
      // A file with several names stays one file. A move between directories can leave both names.
      const found = done.get(node) ?? node.afterPowerCut(survival, random, done);
      done.set(node, found);
      result.addSynced(name, found);
    }
    return result;
  }
}

function applyEntries(target: Map<string, SimNode>, entries: DirChange): void {
  for (const [name, node] of entries) {
    if (node === undefined) target.delete(name);
    else target.set(name, node);
  }
}

/** The directories of a simulated disk: paths, and what may be done to them. Nothing here takes time. */
export class SimTree {
  #root = new SimDirNode();

  /** Leaves what a power cut leaves. */
  cutPower(survival: Survival, random: () => number): void {
    this.#root = this.#root.afterPowerCut(survival, random);
  }

  /** Puts a file there as if it had always been there. */
  addSynced(path: string, content: Uint8Array): void {
    const parts = split(path);
    const name = parts.pop() ?? "";
    let dir = this.#root;
    for (const part of parts) {
      const found = dir.live.get(part) ?? new SimDirNode();
      if (found.kind === "file") throw simError("ENOTDIR", "open", path);
      dir.addSynced(part, found);
      dir = found;
    }
    dir.addSynced(name, new SimFileNode(content.slice()));
  }

  /** All files with their paths, in byte order of the names. */
  files(): Generator<[string, SimFileNode]> {
    return walk(this.#root, "");
  }

  list(dir: string): readonly string[] {
    return sortNames([...this.dir(dir, "list").live.keys()]);
  }

  makeDir(dir: string): void {
    let parent = this.#root;
    for (const part of split(dir)) {
      const found = parent.live.get(part);
      const child = found ?? new SimDirNode();
      if (child.kind === "file") throw simError("EEXIST", "makeDir", dir);
      if (found === undefined) parent.change(new Map([[part, child]]));
      parent = child;
    }
  }

  open(path: string, { mode }: OpenOptions): SimFileNode {
    const { dir, name } = this.#place(path, "open");
    const found = dir.live.get(name);
    if (found !== undefined) {
      if (mode === "create-new") throw simError("EEXIST", "open", path);
      if (found.kind === "dir") throw simError("EISDIR", "open", path);
      return found;
    }
    if (mode === "read" || mode === "write") throw simError("ENOENT", "open", path);
    const made = new SimFileNode();
    dir.change(new Map([[name, made]]));
    return made;
  }

  rename(from: string, to: string): void {
    const source = this.#place(from, "rename");
    const target = this.#place(to, "rename");
    const node = source.dir.live.get(source.name);
    const replaced = target.dir.live.get(target.name);
    if (node === undefined) throw simError("ENOENT", "rename", from);
    if (node === replaced) return;
    if (node.kind === "dir" && (node === target.dir || contains(node, target.dir))) {
      throw simError("EINVAL", "rename", to);
    }
    if (replaced?.kind === "dir") {
      if (node.kind === "file") throw simError("EISDIR", "rename", to);
      if (replaced.live.size > 0) throw simError("ENOTEMPTY", "rename", to);
    } else if (replaced !== undefined && node.kind === "dir") {
      throw simError("ENOTDIR", "rename", to);
    }
    if (source.dir === target.dir) {
      source.dir.change(
        new Map([
          [source.name, undefined],
          [target.name, node],
        ]),
      );
    } else {
      target.dir.change(new Map([[target.name, node]]));
      source.dir.change(new Map([[source.name, undefined]]));
    }
  }

  link(from: string, to: string): void {
    const node = this.#find(split(from), "link");
    const { dir, name } = this.#place(to, "link");
    if (node === undefined) throw simError("ENOENT", "link", from);
    if (node.kind === "dir") throw simError("EPERM", "link", from);
    if (dir.live.has(name)) throw simError("EEXIST", "link", to);
    dir.change(new Map([[name, node]]));
  }

  remove(path: string): void {
    if (!this.exists(path)) return;
    const { dir, name } = this.#place(path, "remove");
    if (dir.live.get(name)?.kind === "dir") throw simError("EISDIR", "remove", path);
    dir.change(new Map([[name, undefined]]));
  }

  /** @param keeps says of each name whether it stays, as when the removal stops midway */
  removeDir(path: string, keeps: () => boolean = () => false): void {
    if (!this.exists(path)) return;
    const { dir, name } = this.#place(path, "removeDir");
    removeName(dir, name, keeps);
  }

  exists(path: string): boolean {
    try {
      return this.#find(split(path), "exists") !== undefined;
    } catch (error) {
      if (platformCode(error) === "ENOTDIR") return false;
      throw error;
    }
  }

  #find(parts: readonly string[], op: SimOperation): SimNode | undefined {
    let node: SimNode | undefined = this.#root;
    for (const part of parts) {
      if (node === undefined) return undefined;
      if (node.kind === "file") throw simError("ENOTDIR", op, parts.join("/"));
      node = node.live.get(part);
    }
    return node;
  }

  /** The directory at `path`. */
  dir(path: string, op: SimOperation): SimDirNode {
    return this.#dir(split(path), op);
  }

  #dir(parts: readonly string[], op: SimOperation): SimDirNode {
    const node = this.#find(parts, op);
    if (node?.kind === "dir") return node;
    throw simError(node === undefined ? "ENOENT" : "ENOTDIR", op, parts.join("/"));
  }

  /** The directory that `path`'s last name is in. */
  #place(path: string, op: SimOperation): { dir: SimDirNode; name: string } {
    const parts = split(path);
    const name = parts.pop();
    if (name === undefined) throw simError("EBUSY", op, path);
    return { dir: this.#dir(parts, op), name };
  }
}

function removeName(dir: SimDirNode, name: string, keeps: () => boolean): void {
  const node = dir.live.get(name);
  if (node?.kind === "dir") for (const child of node.live.keys()) removeName(node, child, keeps);
  if (keeps() || (node?.kind === "dir" && node.live.size > 0)) return;
  dir.change(new Map([[name, undefined]]));
}

function* walk(dir: SimDirNode, prefix = ""): Generator<[string, SimFileNode]> {
  for (const name of sortNames([...dir.live.keys()])) {
    const node = dir.live.get(name);
    if (node?.kind === "file") yield [prefix + name, node];
    else if (node !== undefined) yield* walk(node, `${prefix}${name}/`);
  }
}

function contains(dir: SimDirNode, wanted: SimDirNode): boolean {
  for (const node of dir.live.values()) {
    if (node === wanted || (node.kind === "dir" && contains(node, wanted))) return true;
  }
  return false;
}

function split(path: string): string[] {
  const parts = path.split("/").filter((part) => part !== "" && part !== ".");
  if (path.startsWith("/") || parts.includes("..")) throw new Error(`Path leaves root: ${path}`);
  return parts;
}

/** In the order of their bytes in UTF-8, which only surrogates keep from being that of JavaScript's texts. */
function sortNames(names: string[]): string[] {
  if (!names.some((name) => /[\ud800-\udfff]/.test(name))) return names.sort();
  return names.sort((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right)));
}
