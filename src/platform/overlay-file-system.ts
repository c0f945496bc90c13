import { assert, ifThere, platformCode } from "../base/errors.ts";
import { KIB, type Position, toPosition } from "../base/units.ts";
import type { File, FileLock, FileSystem, FileSystemKind, OpenOptions } from "./file-system.ts";

/** The unit in which a changed file is held in memory. */
const PAGE_BYTES = 16 * KIB;

/** A file or a directory. One of the base file system gets its content when it is first used. */
interface Inode {
  /** Its path in the base file system; undefined when it was created in the overlay. */
  readonly basePath?: string;
  children?: Promise<Map<string, Inode>>;
  content?: Content;
  /** Absent: one. Names that the base gives to one file count as different files. */
  nameCount?: number;
}

interface Content {
  sizeBytes: number;
  /** Bytes of the base file that were never truncated. Beyond them, what no page covers is zeros. */
  baseBytes: number;
  readonly pages: Map<number, Uint8Array>;
}

/**
 * A copy-on-write view of another file system, which is only read. All changes stay in memory, so code that repairs
 * files while it opens them can run on a directory that is read-only or must not change.
 */
export class OverlayFileSystem implements FileSystem {
  readonly #base: FileSystem;
  readonly #root: Inode = { basePath: "" };
  readonly #locked = new Set<string>();

  constructor(base: FileSystem) {
    this.#base = base;
  }

  async list(dir: string): Promise<readonly string[]> {
    const names = [...(await this.#childrenOf(await this.#find(dir))).keys()];
    return names.sort((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right)));
  }

  async makeDir(dir: string): Promise<void> {
    let children = await this.#childrenOf(this.#root);
    for (const name of namesOf(dir)) {
      const inode = children.get(name) ?? { children: Promise.resolve(new Map()) };
      children.set(name, inode);
      children = await this.#childrenOf(inode);
    }
  }

  async open(path: string, { mode }: OpenOptions): Promise<File> {
    const { siblings, name } = await this.#place(path);
    const found = siblings.get(name);
    if (found !== undefined && mode === "create-new") throw systemError("EEXIST", path);
    if (found === undefined && (mode === "read" || mode === "write")) {
      throw systemError("ENOENT", path);
    }
    const inode = found ?? {};
    siblings.set(name, inode);
    const { basePath } = inode;
    if (basePath === undefined && inode.children !== undefined) throw systemError("EISDIR", path);
    const base =
      basePath === undefined ? undefined : await this.#base.open(basePath, { mode: "read" });
    try {
      const sizeBytes = base === undefined ? 0 : await base.size();
      inode.content ??= { sizeBytes, baseBytes: sizeBytes, pages: new Map() };
      return new OverlayFile(inode, inode.content, base, mode !== "read");
    } catch (error) {
      await base?.close();
      throw error;
    }
  }

  async rename(from: string, to: string): Promise<void> {
    const [source, target] = [await this.#place(from), await this.#place(to)];
    const inode = source.siblings.get(source.name);
    if (inode === undefined) throw systemError("ENOENT", from);
    if (to.startsWith(`${from}/`)) throw systemError("EINVAL", to);
    const replaced = target.siblings.get(target.name);
    const inside = replaced === inode ? undefined : await this.#childrenIfDirectory(replaced);
    if (inside !== undefined) {
      if ((await this.#childrenIfDirectory(inode)) === undefined) throw systemError("EISDIR", to);
      if (inside.size > 0) throw systemError("ENOTEMPTY", to);
    }
    source.siblings.delete(source.name);
    unlink(target.siblings, target.name);
    target.siblings.set(target.name, inode);
  }

  async link(from: string, to: string): Promise<void> {
    const [inode, { siblings, name }] = [await this.#find(from), await this.#place(to)];
    if ((await this.#childrenIfDirectory(inode)) !== undefined) throw systemError("EPERM", from);
    if (siblings.has(name)) throw systemError("EEXIST", to);
    inode.nameCount = (inode.nameCount ?? 1) + 1;
    siblings.set(name, inode);
  }

  async remove(path: string): Promise<void> {
    const children = await this.#childrenIfDirectory(await ifThere(this.#find(path)));
    if (children !== undefined) throw systemError("EISDIR", path);
    await this.removeDir(path);
  }

  async removeDir(dir: string): Promise<void> {
    const place = await ifThere(this.#place(dir));
    if (place !== undefined) unlink(place.siblings, place.name);
  }

  async exists(path: string): Promise<boolean> {
    try {
      await this.#find(path);
      return true;
    } catch (error) {
      const code = platformCode(error);
      if (code === "ENOENT" || code === "ENOTDIR") return false;
      throw error;
    }
  }

  async syncDir(dir: string): Promise<void> {
    await this.#find(dir);
  }

  /**
   * Locks the base's file, so that its writers stay away; "unsupported" when it is read-only. A file that the base lacks
   * is locked in the overlay alone.
   */
  async lock(path: string): Promise<FileLock | "taken" | "unsupported"> {
    if (await this.isLocked(path)) return "taken";
    if (!(await this.#base.exists(path))) {
      this.#locked.add(path);
      await (await this.open(path, { mode: "create" })).close();
      return { release: () => void this.#locked.delete(path) };
    }
    try {
      return await this.#base.lock(path);
    } catch (error) {
      if (platformCode(error) === undefined) throw error;
      return "unsupported";
    }
  }

  async isLocked(path: string): Promise<boolean> {
    return this.#locked.has(path) || (await this.#base.isLocked(path));
  }

  async kind(): Promise<FileSystemKind> {
    return "other";
  }

  async space(): Promise<undefined> {
    return undefined;
  }

  async #find(path: string): Promise<Inode> {
    let inode = this.#root;
    for (const name of namesOf(path)) {
      const child = (await this.#childrenOf(inode)).get(name);
      if (child === undefined) throw systemError("ENOENT", path);
      inode = child;
    }
    return inode;
  }

  async #place(path: string): Promise<{ siblings: Map<string, Inode>; name: string }> {
    const names = namesOf(path);
    const name = names.pop() ?? "";
    return { siblings: await this.#childrenOf(await this.#find(names.join("/"))), name };
  }

  async #childrenIfDirectory(inode: Inode | undefined): Promise<Map<string, Inode> | undefined> {
    try {
      return inode && (await this.#childrenOf(inode));
    } catch (error) {
      if (platformCode(error) !== "ENOTDIR") throw error;
      return undefined;
    }
  }

  async #childrenOf(inode: Inode): Promise<Map<string, Inode>> {
    const { basePath } = inode;
    if (basePath !== undefined) {
      const prefix = basePath === "" ? "" : `${basePath}/`;
      inode.children ??= this.#base
        .list(basePath)
        .then((names) => new Map(names.map((name) => [name, { basePath: prefix + name }])));
    }
    if (inode.children === undefined) throw systemError("ENOTDIR", "a file");
    return await inode.children;
  }
}

class OverlayFile implements File {
  readonly #inode: Inode;
  readonly #content: Content;
  readonly #base: File | undefined;
  readonly #isWritable: boolean;
  #isClosed = false;

  constructor(inode: Inode, content: Content, base: File | undefined, isWritable: boolean) {
    this.#inode = inode;
    this.#content = content;
    this.#base = base;
    this.#isWritable = isWritable;
  }

  async size(): Promise<number> {
    return this.#use().sizeBytes;
  }

  async read(target: Uint8Array, at: Position): Promise<number> {
    const { sizeBytes, baseBytes, pages } = this.#use();
    const wanted = target.subarray(0, Math.max(0, sizeBytes - at));
    const below = wanted.subarray(0, Math.max(0, baseBytes - at));
    const count = below.length === 0 ? 0 : ((await this.#base?.read(below, at)) ?? 0);
    // Somebody has truncated the base file: zeros in its place would pass for content.
    if (count < below.length) return count;
    wanted.fill(0, count);
    for (const { number, start, piece } of piecesOf(wanted, at)) {
      const page = pages.get(number);
      if (page !== undefined) piece.set(page.subarray(start, start + piece.length));
    }
    return wanted.length;
  }

  tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    const { baseBytes, pages } = this.#content;
    const isUnchanged = pages.size === 0 && at + length <= baseBytes;
    return isUnchanged && this.#base?.tryRead(target, start, length, at) === true;
  }

  async write(parts: readonly Uint8Array[], at: Position): Promise<void> {
    const content = this.#use("write");
    let position: number = at;
    for (const part of parts) {
      for (const { number, start, piece } of piecesOf(part, position)) {
        const page = content.pages.get(number) ?? new Uint8Array(PAGE_BYTES);
        if (!content.pages.has(number) && number * PAGE_BYTES < content.baseBytes) {
          await this.read(page, toPosition(number * PAGE_BYTES));
        }
        page.set(piece, start);
        content.pages.set(number, page);
      }
      position += part.length;
    }
    if (position > at) content.sizeBytes = Math.max(content.sizeBytes, position);
  }

  async truncate(sizeBytes: number): Promise<void> {
    const content = this.#use("write");
    content.sizeBytes = sizeBytes;
    content.baseBytes = Math.min(content.baseBytes, sizeBytes);
    for (const [number, page] of content.pages) {
      const keptBytes = sizeBytes - number * PAGE_BYTES;
      if (keptBytes <= 0) content.pages.delete(number);
      else page.fill(0, keptBytes);
    }
  }

  async sync(): Promise<void> {
    this.#use();
  }

  async hasName(): Promise<boolean> {
    this.#use();
    return this.#inode.nameCount !== 0;
  }

  async close(): Promise<void> {
    this.#use();
    this.#isClosed = true;
    await this.#base?.close();
  }

  #use(access: "read" | "write" = "read"): Content {
    const isRefused = this.#isClosed || (access === "write" && !this.#isWritable);
    if (isRefused) throw systemError("EBADF", "the file is closed or read-only");
    return this.#content;
  }
}

/** Splits `bytes`, which begin at `position` of a file, at the page boundaries. `start` is the place in the page. */
function* piecesOf(bytes: Uint8Array, position: number) {
  for (let done = 0; done < bytes.length;) {
    const number = Math.floor((position + done) / PAGE_BYTES);
    const start = position + done - number * PAGE_BYTES;
    const piece = bytes.subarray(done, done + PAGE_BYTES - start);
    yield { number, start, piece };
    done += piece.length;
  }
}

function unlink(siblings: Map<string, Inode>, name: string): void {
  const inode = siblings.get(name);
  if (inode !== undefined) inode.nameCount = (inode.nameCount ?? 1) - 1;
  siblings.delete(name);
}

function namesOf(path: string): string[] {
  const names = path.split("/");
  assert(!path.startsWith("/") && !names.includes(".."), `Path leaves root: ${path}`);
  return names.filter((name) => name !== "" && name !== ".");
}

function systemError(code: string, what: string): Error {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}
