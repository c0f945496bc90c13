import { type RecordSpans, spansOf } from "../../../src/base/bytes.ts";
import { hashOfKey, type KeyHash } from "../../../src/topics/records/key-hash.ts";
import { makeRandom } from "../../support/prng.ts";

/** Seeded integers from 0 to below the argument. */
export function integersFrom(seed: number): (below: number) => number {
  const random = makeRandom(seed);
  return (below) => Math.floor(random() * below);
}

/** A serialized record with this key, "" for none, and a value. */
export function recordOf(key: string, valueBytes = 3): Uint8Array {
  const bytes = Buffer.from(key);
  const size =
    bytes.length < 128 ? [bytes.length] : [(bytes.length & 127) | 128, bytes.length >> 7];
  const keyField = key === "" ? [] : [10, ...size, ...bytes];
  return Uint8Array.from([...keyField, 18, valueBytes, ...new Uint8Array(valueBytes)]);
}

export function recordsOf(keys: readonly string[]): RecordSpans<Uint32Array> {
  return spansOf(keys.map((key) => recordOf(key)));
}

export function hashOf(key: string): KeyHash {
  return hashOfKey(Buffer.from(key));
}
