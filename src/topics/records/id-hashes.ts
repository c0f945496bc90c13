import { ByteWriter, EMPTY_BYTES, readU48 } from "../../base/bytes.ts";
import { sha256, sha256Prefix } from "../../platform/sha256.ts";
import { ID_HASH_BYTES } from "./annotations.ts";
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

/** A longer key is hashed separately, so that the shared buffer stays small. */
const LONG_KEY_BYTES = 1_024;

/** Is added to the owner of a relay's IDs. Only the leader interprets it, so it needs no feature level. */
export const RELAY_OWNER = 2 ** 48;

/** The number under which a writer's IDs are counted. A collision affects only the order of eviction. */
export function ownerOf(writer: string, isRelay = false): number {
  return readU48(sha256(writer), 0) + (isRelay ? RELAY_OWNER : 0);
}
