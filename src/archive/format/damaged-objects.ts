/*
 * Tells the damage of one object from a failure of the store (ADR 64). A store with checksums of its own never returns
 * changed bytes: it fails the read, with the same errors as in an outage.
 */

import { hasReason, ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import {
  type ArchiveStore,
  type ByteRange,
  isCold,
  isListed,
  isStoreFailure,
} from "../stores/store.ts";

/** An object is unreadable after so many failed reads, each of which was followed by a successful read of another one. */
const FAILED_READS = 3;

/** Other objects that are tried in each enclosing directory. Neighbours are often damaged together. */
const NEIGHBOURS_MAX = 2;

const PROBED_RANGE = { start: 0, end: 4 * KIB };

/**
 * As `store.get`.
 * @throws ARCHIVE_DAMAGED if the store fails to read this object while it reads others; otherwise what the store throws
 */
export async function readObject(
  store: ArchiveStore,
  key: string,
  range?: ByteRange,
): Promise<Uint8Array | undefined> {
  let other: string | undefined;
  for (let reads = 1; ; reads += 1) {
    try {
      return await store.get(key, range);
    } catch (error) {
      if (!isStoreFailure(error) || isThrottled(error) || isCold(error)) throw error;
      if (other === undefined) other = await findReadable(store, key);
      else if (!(await canRead(store, other))) throw error;
      if (other === undefined) throw error;
      if (reads < FAILED_READS) continue;
      if (!(await isListed(store, key))) throw error;
      // The store's advice about the network does not apply.
      const detail = error.message
        .split(`${key}: `)
        .at(-1)
        ?.replace(/\. Check the network.*/, "");
      throw damagedObject(
        store,
        key,
        `it cannot be read, although other objects can (${detail})`,
        error,
      );
    }
  }
}

/** Services limit the rate of requests by key or prefix, so other objects prove nothing then. */
function isThrottled({ metadata }: ProglogError): boolean {
  return metadata["httpStatus"] === "429" || metadata["serviceCode"] === "SlowDown";
}

/** The key of another object that the store has just read, as near to `key` as possible. */
async function findReadable(store: ArchiveStore, key: string): Promise<string | undefined> {
  for (let tried = key; /\/./.test(tried);) {
    const directory = tried.replace(/[^/]+\/?$/, "");
    let left = NEIGHBOURS_MAX;
    for await (const object of store.list(directory)) {
      if (object.key.startsWith(tried) || object.bytes === 0) continue;
      if (await canRead(store, object.key)) return object.key;
      left -= 1;
      if (left === 0) break;
    }
    tried = directory;
  }
  return undefined;
}

async function canRead(store: ArchiveStore, key: string): Promise<boolean> {
  try {
    return (await store.get(key, PROBED_RANGE)) !== undefined;
  } catch (error) {
    if (!isStoreFailure(error)) throw error;
    return false;
  }
}

/** True for the damage that {@link readObject} throws. The object may be intact, so nothing may be deleted because of it. */
export function isUnreadable(error: unknown): boolean {
  return hasReason(error, "ARCHIVE_DAMAGED") && isStoreFailure(error.cause);
}

/** Undefined if what is read is damaged. */
export async function unlessDamaged<T>(reading: Promise<T>): Promise<T | undefined> {
  const found = await unlessCorrupt(reading);
  return found === UNREADABLE ? undefined : found;
}

export const UNREADABLE = Symbol("unreadable");

/** As {@link unlessDamaged}, for a caller that must treat an unreadable object as one with unknown contents. */
export async function unlessCorrupt<T>(
  reading: Promise<T>,
): Promise<T | undefined | typeof UNREADABLE> {
  try {
    return await reading;
  } catch (error) {
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    return isUnreadable(error) ? UNREADABLE : undefined;
  }
}

/** @param cause the store's error, if the object is unreadable */
export function damagedObject(
  { name }: ArchiveStore,
  key: string,
  why = "it is missing",
  cause?: ProglogError,
): ProglogError {
  return new ProglogError(
    "ARCHIVE_DAMAGED",
    `The archive in ${name} is damaged: "${key}" is corrupt: ${why}`,
    { metadata: { key }, ...(cause && { cause }) },
  );
}
