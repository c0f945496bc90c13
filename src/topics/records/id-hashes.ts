import { ByteWriter, EMPTY_BYTES, type RecordSpans, readU48 } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { sha256, sha256Prefix } from "../../platform/sha256.ts";
import { type DeletedKeys, ID_HASH_BYTES } from "./annotations.ts";
import { markOf } from "./erasing-mark.ts";
import { findKey, type RecordKey } from "./key-hash.ts";

/** Shared by all calls, which are synchronous. */
const hashed = new ByteWriter();
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/** The first 128 bits of SHA-256 over `[key length varint][the key, or its SHA-256 above 1,024 bytes][ID]`. */
export function hashOfId(record: Uint8Array, id: Uint8Array): Uint8Array {
  const hasKey = findKey(record, 0, record.length, key);
  const bytes = hasKey ? record.subarray(key.start, key.end) : EMPTY_BYTES;
  hashed.reset().varint(bytes.length);
  hashed.raw(bytes.length > LONG_KEY_BYTES ? sha256(bytes) : bytes).raw(id);
  return sha256Prefix(hashed.bytes, ID_HASH_BYTES);
}

/** The first 128 bits of SHA-256 over the key, so that no caller can end the IDs of another key. */
export function hashOfDeletedKey(deleted: Uint8Array): Uint8Array {
  return sha256Prefix(deleted, ID_HASH_BYTES);
}

/** @param erasesAll also the tombstones count that are not marked as erasing */
export function deletedKeysOf(records: RecordSpans, erasesAll: boolean): DeletedKeys | undefined {
  const { bytes, starts, ends, count } = records;
  const keys: DeletedKeys[number][] = [];
  for (let index = 0; index < count; index += 1) {
    const [start, end] = [elementAt(starts, index), elementAt(ends, index)];
    if (!findKey(bytes, start, end, key) || !key.isDeletion) continue;
    if (erasesAll || markOf(bytes, start, end))
      keys.push({ index, hash: hashOfDeletedKey(bytes.subarray(key.start, key.end)) });
  }
  return keys.length === 0 ? undefined : keys;
}

/** The key of a record whose ID a deletion can end. The ID of a tombstone remains, or its retry would delete later records. */
export function endableKeyOf({ bytes, starts, ends }: RecordSpans, index: number) {
  const hasKey = findKey(bytes, elementAt(starts, index), elementAt(ends, index), key);
  return hasKey && !key.isDeletion ? bytes.subarray(key.start, key.end) : undefined;
}

/** A longer key is hashed separately, so that the shared buffer stays small. */
const LONG_KEY_BYTES = 1_024;

/** Is added to the owner of a relay's IDs. */
export const RELAY_OWNER = 2 ** 48;

/** The number under which a writer's IDs are counted. A collision affects only the order of eviction. */
export function ownerOf(writer: string, isRelay = false): number {
  return readU48(sha256(writer), 0) + (isRelay ? RELAY_OWNER : 0);
}
