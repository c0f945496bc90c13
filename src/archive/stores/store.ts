import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";

export interface StoredObject {
  readonly key: string;
  readonly bytes: number;
  /** When it was written, by the store's clock, in milliseconds since 1970. */
  readonly modifiedMs: number;
  /** It is in a storage class from which it can be read only after an operator has retrieved it. */
  readonly hasColdClass?: boolean;
}

export interface ListOptions {
  /** All objects of a directory below the prefix may be listed as one entry, whose key ends with "/". */
  readonly isShallow?: boolean;
  /** A shallow listing also has the directories without objects, and the time at which each directory last changed. */
  readonly includesEmpty?: boolean;
  /** The keys up to and including this one may be left out. */
  readonly after?: string | undefined;
}

/**
 * The storage of archives: a directory or a bucket. Keys are `[a-z0-9/-]`, 1 to 200 characters, and do not begin with `/`.
 *
 * Methods retry what the service asks to be retried. Then they throw ARCHIVE_UNAVAILABLE: it may work later;
 * ARCHIVE_REFUSED: it will not work until something is changed; DISK_FULL.
 */
export interface ArchiveStore {
  /** For people: `s3://bucket/prefix`, or the directory. */
  readonly name: string;
  /**
   * Creates an object, completely or not at all. It is durable when this resolves. No method replaces an object, because a
   * locked bucket would refuse that.
   *
   * @param body a stream only if all writers of this key have the same bytes: its result does not say who was first
   * @returns false when there is such a key already; true when it has these bytes now
   */
  putIfAbsent(key: string, body: Uint8Array | AsyncIterable<Uint8Array>): Promise<boolean>;
  /**
   * Use `readObject`, which tells an unreadable object from a failure of the store.
   * @param range needed for objects of more than 1 GiB
   * @returns undefined when there is no such key
   */
  get(key: string, range?: ByteRange): Promise<Uint8Array | undefined>;
  /** Objects whose keys begin with `prefix`, in any order: directory buckets of Amazon S3 do not sort them. */
  list(prefix: string, options?: ListOptions): AsyncIterable<StoredObject>;
  /** No error when there is none. */
  delete(key: string): Promise<void>;
  /** Removes `directory`, which ends with "/", and those below it, where they hold no file. A concurrent write there may fail. */
  removeEmpty?(directory: string): Promise<void>;
  close(): Promise<void>;
}

/** Bytes from `start` to before `end`; fewer where the object ends. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/** A larger object can only be read in ranges. Those of archives are much smaller. */
export const OBJECT_BYTES_MAX = 1024 * MIB;

const KEY = /^[a-z0-9/-]{1,200}$/;

export function isKey(text: string): boolean {
  return KEY.test(text) && !`/${text}/`.includes("//");
}

export function isStoreFailure(error: unknown): error is ProglogError {
  return hasReason(error, "ARCHIVE_UNAVAILABLE") || hasReason(error, "ARCHIVE_REFUSED");
}

/** True for the refusal to read an object that must first be retrieved from its storage class. */
export function isCold(error: unknown): boolean {
  return isStoreFailure(error) && error.metadata["serviceCode"] === "InvalidObjectState";
}

export async function isListed(store: ArchiveStore, key: string): Promise<boolean> {
  for await (const object of store.list(key)) if (object.key === key) return true;
  return false;
}

/** Whether an object exists, readable or not. A read comes first, because a listing may be out of date. */
export async function hasObject(store: ArchiveStore, key: string): Promise<boolean> {
  try {
    return (await store.get(key, { start: 0, end: 1 })) !== undefined;
  } catch (error) {
    if (isStoreFailure(error) && (await isListed(store, key).catch(() => false))) return true;
    throw error;
  }
}

/** Runs deletions that nothing depends on. @returns the refusal, as of a locked bucket */
export async function unlessRefused(
  deletions: () => Promise<unknown>,
): Promise<ProglogError | undefined> {
  try {
    await deletions();
    return undefined;
  } catch (error) {
    if (!hasReason(error, "ARCHIVE_REFUSED")) throw error;
    return error;
  }
}

/** An object that is larger than {@link OBJECT_BYTES_MAX}. @param name of the object, for people */
export function objectTooLarge(name: string): ProglogError {
  const message = `Cannot read ${name}: it exceeds the maximum size of an archive object, ${OBJECT_BYTES_MAX} bytes`;
  return new ProglogError("ARCHIVE_REFUSED", message);
}

/** @returns `key`. Nothing else may become a file's path. @throws ARCHIVE_REFUSED */
export function checkKey(key: string): string {
  if (isKey(key)) return key;
  throw new ProglogError(
    "ARCHIVE_REFUSED",
    `Cannot use ${JSON.stringify(key)} in an archive: object keys may contain only lowercase letters, digits, "-" and "/"`,
  );
}
