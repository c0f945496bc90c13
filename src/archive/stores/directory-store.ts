import { randomUUID } from "node:crypto";
import { link, mkdir, readdir, rmdir, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { ifThere, isNoSpace, ProglogError, platformCode } from "../../base/errors.ts";
import { DAY_MS, MIB, toPosition } from "../../base/units.ts";
import { untilAbandoned } from "../../platform/abandon.ts";
import { diskFileSystem } from "../../platform/disk-file-system.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { isPermissionError, lacksHardLinks, stateOf } from "../../platform/platform-errors.ts";
import { QUOTAS } from "../../platform/thread-pool.ts";
import {
  type ArchiveStore,
  type ByteRange,
  checkKey,
  isListed,
  type ListOptions,
  OBJECT_BYTES_MAX,
  objectTooLarge,
  type StoredObject,
} from "./store.ts";

/** Files that are being written. No key has a dot. */
const UNFINISHED = ".unfinished";

/** An unfinished file that is older was left by a crash. */
const UNFINISHED_MS_MAX = DAY_MS;

/** The names that an archive may use. A symbolic link with any other name, such as "latest", is an operator's. */
const OWN_TOP_NAME = /^[0-9a-f]{32}$/;
const OWN_NAME = /^(cluster|cuts|deleted|heads|parts|states|topics|\d+)$|[0-9a-f]{16}/;

/** Codes that need an operator, besides those for permissions. Others may go away by themselves. */
const LASTING = /^(ENOTDIR|EEXIST|EISDIR|EXDEV|ELOOP|ENAMETOOLONG|EFBIG)$/;

/** A directory is gone already, is a symbolic link, or has entries, for which POSIX allows two codes. */
const NOT_REMOVED = /^(ENOENT|ENOTDIR|ENOTEMPTY|EEXIST)$/;

/** Pieces are written together up to this size, because each write is a job of the thread pool. */
const WRITE_BYTES = 2 * MIB;

async function* inWrites(body: Uint8Array | AsyncIterable<Uint8Array>) {
  let write = { pieces: [] as Uint8Array[], bytes: 0 };
  for await (const piece of body instanceof Uint8Array ? [body] : body) {
    write.pieces.push(piece);
    write.bytes += piece.length;
    if (write.bytes < WRITE_BYTES) continue;
    yield write;
    write = { pieces: [], bytes: 0 };
  }
  if (write.bytes > 0) yield write;
}

/** An archive in a directory: an object is a file with the key as its path. */
export class DirectoryStore implements ArchiveStore {
  readonly name: string;
  readonly #fs: FileSystem;
  readonly #signal: AbortSignal | undefined;
  #isTidy = false;

  /** @param dir made when something is written to it */
  constructor(dir: string, signal?: AbortSignal) {
    this.name = resolve(dir);
    this.#fs = diskFileSystem(this.name);
    this.#signal = signal;
  }

  async putIfAbsent(key: string, body: Uint8Array | AsyncIterable<Uint8Array>): Promise<boolean> {
    const exists = await this.#do("write", key, () => this.#fs.exists(key).catch(() => undefined));
    if (exists ?? (await isListed(this, key))) return false;
    return await this.#do("write", key, async () => {
      return await this.#write(body, async (written) => {
        await this.#makeDirectory(dirname(key));
        if (!(await this.#link(written, key))) return false;
        await this.#fs.syncDir(dirname(key));
        return true;
      });
    });
  }

  async get(key: string, range?: ByteRange): Promise<Uint8Array | undefined> {
    return await this.#do("read", key, async () => {
      const file = await ifThere(this.#fs.open(key, { mode: "read" }));
      if (file === undefined) return undefined;
      try {
        const size = await file.size();
        const start = Math.min(range?.start ?? 0, size);
        const length = Math.max(Math.min(range?.end ?? size, size) - start, 0);
        if (length > OBJECT_BYTES_MAX) throw objectTooLarge(join(this.name, key));
        const bytes = new Uint8Array(length);
        return bytes.subarray(0, await file.read(bytes, toPosition(start)));
      } finally {
        await file.close();
      }
    });
  }

  async *list(prefix: string, options: ListOptions = {}): AsyncGenerator<StoredObject, void, void> {
    yield* this.#walk(prefix.slice(0, prefix.lastIndexOf("/") + 1), prefix, options);
  }

  /** @param directory empty, or ends with "/" */
  async *#walk(
    directory: string,
    prefix: string,
    { includesEmpty, isShallow }: ListOptions = {},
  ): AsyncGenerator<StoredObject, void, void> {
    const dir = directory === "" ? "" : checkKey(directory.slice(0, -1));
    const entries = await this.#do("list", dir, () =>
      ifThere(readdir(join(this.name, dir), { withFileTypes: true })),
    );
    const keys: string[] = [];
    for (const entry of entries ?? []) {
      const key = directory + entry.name;
      // Others' files, such as "lost+found" and ".DS_Store", are no objects.
      if (!/^[a-z0-9-]+$/.test(entry.name) || !key.startsWith(prefix)) continue;
      const isFollowed =
        entry.isSymbolicLink() && (directory === "" ? OWN_TOP_NAME : OWN_NAME).test(entry.name);
      const isDirectory = isFollowed ? await this.#linksToDirectory(key) : entry.isDirectory();
      keys.push(isDirectory ? `${key}/` : key);
    }
    for (const key of keys.sort()) {
      if (key.endsWith("/") && !(isShallow && includesEmpty)) {
        for await (const object of this.#walk(key, prefix)) {
          yield isShallow ? { key, bytes: 0, modifiedMs: 0 } : object;
          if (isShallow) break;
        }
      } else {
        const found = await this.#do("read", key.replace(/\/$/, ""), () => this.#describe(key));
        if (found !== undefined) yield found;
      }
    }
  }

  /** A link may stand for a directory that was moved to another disk. Without its target, a listing would be incomplete. */
  async #linksToDirectory(key: string): Promise<boolean> {
    const path = join(this.name, key);
    const isDirectory = await this.#do("list", key, async () => {
      try {
        return (await ifThere(stat(path)))?.isDirectory();
      } catch (error) {
        // A circular link hides nothing. It is listed as an object, which cannot be read.
        if (platformCode(error) === "ELOOP") return false;
        throw error;
      }
    });
    if (isDirectory !== undefined) return isDirectory;
    const message = `Cannot list ${path}: it is a symbolic link whose target is missing. Mount the target, or remove the link`;
    throw new ProglogError("ARCHIVE_UNAVAILABLE", message);
  }

  /** A file whose inode is unreadable is listed as empty, and with the time of its directory, which is not earlier. */
  async #describe(key: string): Promise<StoredObject | undefined> {
    const path = join(this.name, key);
    try {
      const found = await ifThere(stat(path));
      return found && { key, bytes: found.size, modifiedMs: found.mtimeMs };
    } catch (error) {
      if (isPermissionError(error)) throw error;
      return { key, bytes: 0, modifiedMs: (await stat(dirname(path))).mtimeMs };
    }
  }

  async delete(key: string): Promise<void> {
    await this.#do("delete", key, () => this.#fs.remove(key));
  }

  async removeEmpty(directory: string): Promise<void> {
    for await (const { key } of this.list(directory, { isShallow: true, includesEmpty: true }))
      if (key.endsWith("/")) await this.removeEmpty(key);
    await this.#do("delete", directory.slice(0, -1), async () => {
      try {
        await rmdir(join(this.name, directory));
      } catch (error) {
        if (!NOT_REMOVED.test(platformCode(error) ?? "")) throw error;
      }
    });
  }

  async close(): Promise<void> {}

  /**
   * Writes `body` to a file of its own and syncs it, and has `place` give it its name.
   * @param place gets the file's path
   */
  async #write<T>(
    body: Uint8Array | AsyncIterable<Uint8Array>,
    place: (written: string) => Promise<T>,
  ): Promise<T> {
    await this.#makeDirectory(UNFINISHED);
    const written = `${UNFINISHED}/${randomUUID()}`;
    const file = await this.#fs.open(written, { mode: "create-new" });
    try {
      try {
        let at = 0;
        for await (const { pieces, bytes } of inWrites(body)) {
          this.#signal?.throwIfAborted();
          await file.write(pieces, toPosition(at));
          at += bytes;
        }
        await file.sync();
      } finally {
        await file.close();
      }
      await this.#tidy(written);
      this.#signal?.throwIfAborted();
      return await place(written);
    } finally {
      await this.#fs.remove(written);
    }
  }

  /** Gives the file `written` the name `key`, too. @returns false when there is such a key */
  async #link(written: string, key: string): Promise<boolean> {
    try {
      await link(join(this.name, written), join(this.name, key));
    } catch (error) {
      if (platformCode(error) === "EEXIST") return false;
      if (!lacksHardLinks(error)) throw error;
      // The key was free a moment ago. Of two writers that get here at the same time, the later one wins.
      await this.#fs.rename(written, key);
    }
    return true;
  }

  /** Makes `dir` and its parents so that they survive a power cut. */
  async #makeDirectory(dir: string): Promise<void> {
    const path = join(this.name, dir);
    const first = await mkdir(path, { recursive: true, mode: 0o700 });
    if (first === undefined) return;
    for (let made = path; made.length >= first.length; made = dirname(made)) {
      await diskFileSystem(dirname(made)).syncDir("");
    }
  }

  /** Deletes, once, what crashes have left. @param written the newest file, for the time that the disk's clock has */
  async #tidy(written: string): Promise<void> {
    if (this.#isTidy) return;
    this.#isTidy = true;
    const ageOf = async (path: string) => (await ifThere(stat(join(this.name, path))))?.mtimeMs;
    const nowMs = (await ageOf(written)) ?? 0;
    for (const name of await this.#fs.list(UNFINISHED)) {
      const path = `${UNFINISHED}/${name}`;
      if (nowMs - ((await ageOf(path)) ?? nowMs) > UNFINISHED_MS_MAX) await this.#fs.remove(path);
    }
  }

  /** Runs `work`, which makes one file call at a time, within the quota of archives. Says what a failure means for the archive. */
  async #do<T>(verb: string, key: string, work: () => Promise<T>): Promise<T> {
    if (verb !== "list") checkKey(key);
    this.#signal?.throwIfAborted();
    try {
      const done = QUOTAS.archives.run(this.name, () => {
        this.#signal?.throwIfAborted();
        return work();
      });
      return await untilAbandoned(done, this.#signal);
    } catch (cause) {
      // Others are the signal's reason, or what the source of the bytes has thrown.
      const code = platformCode(cause);
      if (code === undefined || !("syscall" in (cause as object))) throw cause;
      const message = `Cannot ${verb} ${join(this.name, key)}: ${stateOf(cause)}`;
      if (isNoSpace(cause)) throw new ProglogError("DISK_FULL", message, { cause });
      const isLasting = isPermissionError(cause) || LASTING.test(code);
      const reason = isLasting ? "ARCHIVE_REFUSED" : "ARCHIVE_UNAVAILABLE";
      throw new ProglogError(reason, message, { cause });
    }
  }
}
