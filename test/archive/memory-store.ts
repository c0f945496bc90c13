import assert from "node:assert/strict";
import type {
  ArchiveStore,
  ByteRange,
  ListOptions,
  StoredObject,
} from "../../src/archive/stores/store.ts";
import { concat, encodeText } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { crc32 } from "../../src/platform/crc32.ts";

/** An archive in memory, of which tests can change every byte. */
export class MemoryStore implements ArchiveStore {
  readonly name = "memory";
  readonly objects = new Map<string, Uint8Array>();
  readonly times = new Map<string, number>();
  /** Called before each write; may throw, as a store that is gone. */
  onWrite = (_key: string): void => {};
  nowMs = 0;
  /** Values of {@link objects} whose reads fail. */
  readonly unreadable = new Set<Uint8Array | undefined>();
  /** Refuses deletions, as a locked bucket does. */
  isLocked = false;

  failReads(...keys: readonly (string | undefined)[]): void {
    for (const key of keys)
      this.unreadable.add(this.objects.get(key ?? "") ?? assert.fail(`${key} is missing`));
  }

  /** Also replaces an object, which only tests can do. */
  async put(key: string, body: Uint8Array | AsyncIterable<Uint8Array>): Promise<void> {
    const pieces: Uint8Array[] = [];
    if (body instanceof Uint8Array) pieces.push(body);
    else for await (const piece of body) pieces.push(piece);
    this.onWrite(key);
    this.objects.set(key, concat(pieces));
    this.times.set(key, this.nowMs);
  }

  async putIfAbsent(key: string, body: Uint8Array | AsyncIterable<Uint8Array>): Promise<boolean> {
    if (this.objects.has(key)) return false;
    await this.put(key, body);
    return true;
  }

  async get(key: string, range?: ByteRange): Promise<Uint8Array | undefined> {
    const bytes = this.objects.get(key);
    if (bytes !== undefined && this.unreadable.has(bytes))
      throw new ProglogError("ARCHIVE_UNAVAILABLE", `Cannot read ${key}: input/output error`);
    return bytes?.slice(range?.start, range?.end);
  }

  /** In an order that has nothing to do with the names, and always with all objects, as the contract allows. */
  async *list(
    prefix: string,
    { after = "" }: ListOptions = {},
  ): AsyncGenerator<StoredObject, void, void> {
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix) && key > after);
    const ranked = keys.map((key) => ({ key, rank: crc32(encodeText(key)) }));
    for (const { key } of ranked.sort((left, right) => left.rank - right.rank)) {
      const bytes = this.objects.get(key)?.length ?? 0;
      yield { key, bytes, modifiedMs: this.times.get(key) ?? 0 };
    }
  }

  async delete(key: string): Promise<void> {
    if (this.isLocked)
      throw new ProglogError("ARCHIVE_REFUSED", `Cannot delete ${key}: it is locked`);
    this.objects.delete(key);
  }

  async close(): Promise<void> {}
}
