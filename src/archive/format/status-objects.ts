/* Small objects whose contents change. Each version is a new object `KEY-NUMBER`, because none is overwritten. */

import { type ArchiveStore, type StoredObject, unlessRefused } from "../stores/store.ts";
import { padded } from "./heads.ts";

export interface StatusVersion extends StoredObject {
  /** 0 for `KEY` itself, which versions before 0.12.0 write. */
  readonly number: number;
}

/** The oldest one first. */
export async function versionsOf(store: ArchiveStore, key: string): Promise<StatusVersion[]> {
  const found: StatusVersion[] = [];
  for await (const object of store.list(key)) {
    const suffix = object.key.slice(key.length);
    if (/^(-\d{16})?$/.test(suffix)) found.push({ ...object, number: Number(suffix.slice(1)) });
  }
  return found.sort((left, right) => left.number - right.number);
}

/**
 * Adds a version, unless another writer was faster, and deletes the older ones if the store allows it.
 * @param number default: the next one
 */
export async function putVersion(
  store: ArchiveStore,
  key: string,
  body: Uint8Array,
  number?: number,
): Promise<void> {
  const older = await versionsOf(store, key);
  const last = older.at(-1)?.number ?? 0;
  if (number !== undefined && number <= last) return;
  await store.putIfAbsent(`${key}-${padded(number ?? last + 1)}`, body);
  await unlessRefused(async () => {
    for (const version of older) await store.delete(version.key);
  });
}
