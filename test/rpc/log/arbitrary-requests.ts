import assert from "node:assert/strict";
import { create, type DescMessage, toBinary } from "@bufbuild/protobuf";
import { concat } from "../../../src/base/bytes.ts";
import fc from "../../support/fast-check.ts";
import { records } from "./arbitrary-records.ts";
import { WireLogService } from "./wire-twin.ts";

function inputOf(method: string): DescMessage {
  const found = WireLogService.methods.find(({ localName }) => localName === method)?.input;
  assert.ok(found);
  return found;
}

/** Requests as protobuf-es decodes them while records stay bytes. */
export const PRODUCE = inputOf("produce");
export const PRODUCE_STREAM = inputOf("produceStream");

/** Mostly small: what is over 2^53 is refused before anything else is looked at. */
export const uint64 = fc.oneof(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), {
  arbitrary: fc.bigInt({ min: 0n, max: 300n }),
  weight: 5,
});
const small = fc.oneof(fc.bigInt({ min: 0n, max: 3n }), uint64);
const keys = fc.array(fc.uint8Array({ minLength: 1, maxLength: 5 }), { maxLength: 3 });
const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined });

/** Encoded ProduceRequests as clients send them, or batches of a stream. */
export const produceRequests = fc
  .record({
    topic: fc.string({ unit: "grapheme", maxLength: 40 }),
    records: fc.array(fc.oneof(records, fc.constant(new Uint8Array(0))), { maxLength: 5 }),
    expectedNextOffset: optional(uint64),
    producer: optional(
      fc.record({ id: fc.string({ maxLength: 5 }), epoch: small, sequence: small }),
    ),
    fencingToken: optional(uint64),
    topicId: uint64,
    // Mostly none: such requests are rarely valid by chance.
    conditions: fc.oneof(
      { weight: 3, arbitrary: fc.constant({}) },
      fc.record({ unchangedKeys: keys, unchangedSince: optional(uint64) }),
      fc.record({
        expectedKeys: fc.array(
          fc.record({ key: fc.uint8Array({ maxLength: 5 }), lastOffset: optional(uint64) }),
          { maxLength: 3 },
        ),
        coversTopic: fc.boolean(),
      }),
      fc.record({ fencingScope: fc.constantFrom("a", "", "a/b", "a b") }),
    ),
  })
  .map(({ conditions, ...request }) => ({ ...request, ...conditions }))
  .map((request) => toBinary(PRODUCE, create(PRODUCE, request)));

/** One after the other is one message, in which what is said later counts. */
export const merged = (minLength: number, maxLength: number): fc.Arbitrary<Uint8Array> =>
  fc.array(produceRequests, { minLength, maxLength }).map(concat);
