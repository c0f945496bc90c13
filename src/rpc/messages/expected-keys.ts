import { EMPTY_BYTES } from "../../base/bytes.ts";
import { EXPECTED_KEY_KEY_NUMBER, EXPECTED_KEY_LAST_OFFSET_NUMBER } from "../../gen/fields.ts";
import type { ExpectedKey } from "../../service/log/expected-keys.ts";
import { GROUP_DEPTH_MAX, type WireReader } from "../protobuf.ts";

/** The contents of an ExpectedKey message. Only its encoding has been checked. */
export interface ScannedKey {
  key: Uint8Array;
  lastOffset?: number | bigint | undefined;
  /** The first field that this server does not know. */
  unknownField?: number;
}

/** Reads an ExpectedKey message up to `end`, as `ProduceScanner` reads the other fields. @throws MESSAGE_INVALID */
export function scanExpectedKey(reader: WireReader, end: number, depth: number): ScannedKey {
  const found: ScannedKey = { key: EMPTY_BYTES };
  while (reader.at < end) {
    reader.readTag();
    const { number } = reader;
    if (number === EXPECTED_KEY_KEY_NUMBER) found.key = reader.readBytes();
    else if (number === EXPECTED_KEY_LAST_OFFSET_NUMBER) found.lastOffset = reader.readUint64();
    else {
      found.unknownField ??= number;
      reader.skip(GROUP_DEPTH_MAX - depth);
    }
  }
  return found;
}

export function toExpectedKey({ key, lastOffset }: ScannedKey): ExpectedKey {
  return { key, lastOffset: lastOffset === undefined ? undefined : Number(lastOffset) };
}

/** The fields of an ExpectedKey message, for a request that is forwarded. */
export function toExpectedKeyMessage({ key, lastOffset }: ExpectedKey) {
  return lastOffset === undefined ? { key } : { key, lastOffset: BigInt(lastOffset) };
}
