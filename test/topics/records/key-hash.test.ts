// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { hashRecordKeys, KEYLESS, toNumber } from "../../../src/topics/records/key-hash.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { hashOf, integersFrom, recordOf } from "../keys/support.ts";

const numberOf = (key: string) => toNumber(hashOf(key));

/** The hash of the key of the record from `start` to `end`; undefined when it has none. */
function numberIn(bytes: Uint8Array, start = 0, end = bytes.length): number | undefined {
  const result = new Int32Array(2);
  hashRecordKeys({ bytes, starts: [start], ends: [end], count: 1 }, 0, 1, result);
  const [high = 0, low = 0] = result;
  return high === KEYLESS ? undefined : toNumber({ high, low });
}

test("hashes never change: replicas of several versions judge conditions by them", () => {
  const golden: Readonly<Record<string, number>> = {
    a: 8467811763292140,
    "order-17": 2724374229216240,
    "order-18": 8352024048781101,
    "a key of 4n": 55238089088750,
    schlüssel: 276397470011637,
    "\0\0\0\0": 7248899430765493,
    "\0\0\0": 4208882281495518,
  };
  for (const [key, hash] of Object.entries(golden)) assert.equal(numberOf(key), hash, key);
  assert.equal(numberOf("0123456789".repeat(100)), 5894857681355082);
});

test("similar keys have different, evenly spread hashes", () => {
  const makers = [
    (at: number) => `order-${at}`,
    (at: number) => `${at}`.padStart(12, "0"),
    (at: number) => `${at % 1000}/user/${Math.floor(at / 1000)}`,
    (at: number) => Buffer.from(Uint32Array.of(at * 65536, at).buffer).toString("latin1"),
    (at: number) => String.fromCharCode(33 + (at % 90)).repeat(1 + (Math.floor(at / 90) % 3000)),
  ];
  for (const [kind, make] of makers.entries()) {
    const count = kind === 4 ? 5_000 : 100_000;
    const hashes = Float64Array.from({ length: count }, (_, at) => numberOf(make(at))).sort();
    const buckets = new Uint32Array(256);
    for (const [at, hash] of hashes.entries()) {
      assert.ok(at === 0 || hash !== hashes[at - 1], `two keys of kind ${kind} share a hash`);
      const bucket = Math.floor(hash / 2 ** 45);
      buckets[bucket] = (buckets[bucket] ?? 0) + 1;
    }
    const mean = count / 256;
    for (const size of buckets) assert.ok(Math.abs(size - mean) < 7 * Math.sqrt(mean), `${kind}`);
  }
});

for (const seed of seedsFromEnv(3)) {
  test(`the last field 1 of a record is its key, whatever else is in it (SEED=${seed})`, () => {
    const random = integersFrom(seed);
    for (let run = 0; run < 5000; run += 1) {
      const fields: Buffer[] = [];
      let key = "";
      for (let field = random(5); field > 0; field -= 1) {
        const text = "x".repeat(random(2) * random(300)) + random(1000);
        const length = Buffer.byteLength(text);
        const size = length < 128 ? [length] : [(length & 127) | 128, length >> 7];
        switch (random(6)) {
          case 0:
            fields.push(Buffer.from([10, ...size]), Buffer.from(text));
            key = text;
            break;
          case 1: // the same tag with a byte more than it needs
            fields.push(Buffer.from([0x8a, 0, ...size]), Buffer.from(text));
            key = text;
            break;
          case 2:
            fields.push(Buffer.from([18, ...size]), Buffer.from(text));
            break;
          case 3:
            fields.push(Buffer.from([32, 255, 255, 3]));
            break;
          case 4:
            fields.push(Buffer.from([0x82, 1, ...size]), Buffer.from(text));
            break;
          default:
            fields.push(Buffer.from([0x3d, 10, 1, 65, 0]));
        }
      }
      const bytes = Buffer.concat([Buffer.from("ab"), ...fields, Buffer.from("\n\x01z")]);
      assert.equal(numberIn(bytes, 2, bytes.length - 3), key === "" ? undefined : numberOf(key));
      // Cut anywhere, it neither throws nor reads beyond the end.
      numberIn(bytes, 2, 2 + random(bytes.length - 4));
    }
  });
}

test("a record with an empty key has no key", () => {
  assert.equal(numberIn(recordOf("")), undefined);
  assert.equal(numberIn(Uint8Array.of(10, 0, 18, 1, 65)), undefined);
});
