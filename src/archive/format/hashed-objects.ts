/*
 * Parts, lists of parts and state objects, whose keys end with the SHA-256 hash of their bytes. No object is overwritten,
 * so a damaged one is repaired with a *copy* named `KEY-1`, `KEY-2` and so on. Heads name only `KEY` (ADR 64).
 */

import { hasReason } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { hashInSteps } from "../stores/hashing.ts";
import { type ArchiveStore, isCold, type StoredObject } from "../stores/store.ts";
import { damagedObject, isUnreadable, readObject } from "./damaged-objects.ts";

const HASH_DIGITS = 64;

/** An object is checked in ranges of this size, so that the check needs little memory. */
export const READ_BYTES = 4 * MIB;

export const WRONG_SIZE = "it is missing or has the wrong size";

/** The key by which heads name an object or its copy. */
export function originalOf(key: string): string {
  return key.replace(/(?<=[0-9a-f]{64})-\d{1,6}$/, "");
}

/** Tells whether a cleanup may delete an existing object before the next head refers to it. */
export type MayExpire = (key: string) => Promise<boolean>;

/**
 * Makes sure that the store has these bytes under `key`, or in a copy.
 * @param mayExpire such an object also gets a copy, because a cleanup judges its age by the newest one
 */
export async function putHashed(
  store: ArchiveStore,
  key: string,
  pieces: readonly Uint8Array[],
  mayExpire?: MayExpire,
): Promise<void> {
  const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
  for (let number = 0; ; number += 1) {
    const copy = number === 0 ? key : `${key}-${number}`;
    if (await store.putIfAbsent(copy, each(pieces))) return;
    if (await mayExpire?.(key)) continue;
    try {
      if (key.endsWith(await hashInSteps(readRanges(store, copy, bytes)))) return;
    } catch (error) {
      if (!isUnusable(error)) throw error;
    }
  }
}

/**
 * @param size the expected one
 * @throws ARCHIVE_DAMAGED, and what the store throws
 */
export function readHashed(store: ArchiveStore, key: string, size: number): Promise<Uint8Array> {
  return fromAnyCopy(store, key, async (copy) => {
    const bytes = await readObject(store, copy);
    if (bytes === undefined) throw damagedObject(store, key);
    if (bytes.length !== size)
      throw damagedObject(store, key, `it has ${bytes.length} bytes, expected ${size}`);
    if ((await hashInSteps([bytes])) === key.slice(-HASH_DIGITS)) return bytes;
    throw damagedObject(store, key, "checksum mismatch");
  });
}

/**
 * Calls `read` with the key, and then with those of its copies for as long as it finds damage.
 * @throws the damage of an unreadable copy if there is one, and otherwise that of the original
 */
export async function fromAnyCopy<T>(
  store: ArchiveStore,
  key: string,
  read: (copy: string) => Promise<T>,
): Promise<T> {
  const errors: unknown[] = [];
  for await (const copy of copiesOf(store, key)) {
    try {
      return await read(copy);
    } catch (error) {
      if (!isUnusable(error)) throw error;
      errors.push(error);
    }
  }
  throw errors.find(isCold) ?? errors.find(isUnreadable) ?? errors[0];
}

/** The key itself, and then those of its copies. They are listed only when they are needed. */
export async function* copiesOf(
  store: ArchiveStore,
  key: string,
): AsyncGenerator<string, void, void> {
  yield key;
  for await (const copy of store.list(`${key}-`)) if (originalOf(copy.key) === key) yield copy.key;
}

/** The bytes of one object. @throws ARCHIVE_DAMAGED unless it has this size */
export async function* readRanges(
  store: ArchiveStore,
  key: string,
  size: number,
): AsyncGenerator<Uint8Array, void, void> {
  for (let start = 0; start < size; start += READ_BYTES) {
    const wanted = Math.min(READ_BYTES, size - start);
    // One more byte at the end shows an object that is too long.
    const end = start + wanted + Number(start + wanted === size);
    const bytes = await readObject(store, key, { start, end });
    if (bytes?.length !== wanted) throw damagedObject(store, key, WRONG_SIZE);
    yield bytes;
  }
}

/** Deletes the listed objects that have these keys, and their copies. The oldest go first, because their locks end first. */
export async function deleteHashed(
  store: ArchiveStore,
  listed: readonly StoredObject[],
  keys: ReadonlySet<string>,
): Promise<void> {
  const objects = listed.filter(({ key }) => keys.has(originalOf(key)));
  objects.sort((left, right) => left.modifiedMs - right.modifiedMs);
  for (const { key } of objects) await store.delete(key);
}

function isUnusable(error: unknown): boolean {
  return hasReason(error, "ARCHIVE_DAMAGED") || isCold(error);
}

async function* each(pieces: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void, void> {
  yield* pieces;
}
