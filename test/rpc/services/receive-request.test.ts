import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import {
  Outcome,
  ReceiveRequestSchema,
  type SettlementSchema,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { takeSettlements } from "../../../src/rpc/services/receive-messages.ts";

const CALL = { topic: "t", group: "g", member: "m", sequence: 7n, topicId: 3n, maxRecords: 10 };
const DONE = { deliveryId: 300n, outcome: Outcome.DONE, offsets: [0n, 127n, 128n, 2n ** 53n - 1n] };

function bytesOf(...settlements: readonly MessageInitShape<typeof SettlementSchema>[]): Uint8Array {
  const request = create(ReceiveRequestSchema, { ...CALL, settlements: [...settlements] });
  return toBinary(ReceiveRequestSchema, request);
}

test("records that are done are taken out of a request, which is else as before", () => {
  const next = { ...DONE, deliveryId: 301n, offsets: [5n] };
  const taken = takeSettlements(bytesOf(DONE, next));
  assert.ok(taken);
  const usual = { outcome: 1, delayMs: undefined, reason: "" };
  assert.deepEqual(taken.settlements, [
    { ...usual, deliveryId: 300, offsets: [0, 127, 128, Number.MAX_SAFE_INTEGER] },
    { ...usual, deliveryId: 301, offsets: [5] },
  ]);
  assert.deepEqual(
    fromBinary(ReceiveRequestSchema, taken.rest),
    fromBinary(ReceiveRequestSchema, bytesOf()),
  );
});

test("the library reads requests with anything unusual in them", () => {
  const many = Array.from({ length: 10_001 }, (_, offset) => BigInt(offset));
  const unusual = {
    "no settlement": bytesOf(),
    "not done": bytesOf({ ...DONE, outcome: Outcome.FAILED }),
    "no outcome": bytesOf({ ...DONE, outcome: Outcome.UNSPECIFIED }),
    "a delay": bytesOf({ ...DONE, delay: { seconds: 1n } }),
    "a reason": bytesOf({ ...DONE, reason: "done" }),
    "no offsets": bytesOf({ ...DONE, offsets: [] }),
    "offsets twice": bytesOf({ ...DONE, offsets: [5n, 5n] }),
    "offsets that fall": bytesOf({ ...DONE, offsets: [5n, 4n] }),
    "a large offset": bytesOf({ ...DONE, offsets: [2n ** 53n] }),
    "a large delivery": bytesOf({ ...DONE, deliveryId: 2n ** 53n }),
    "many offsets": bytesOf({ ...DONE, offsets: many }),
    "many offsets together": bytesOf({ ...DONE, offsets: many.slice(1) }, DONE),
    "many settlements": bytesOf(...Array.from({ length: 101 }, () => DONE)),
    "the end missing": bytesOf(DONE).subarray(0, -1),
    "offsets one by one": Uint8Array.of(0x2a, 6, 0x08, 1, 0x10, 5, 0x18, 1),
    "offsets beyond their settlement": Uint8Array.of(0x2a, 5, 0x18, 1, 0x12, 2, 5, 6),
  };
  for (const [what, body] of Object.entries(unusual)) {
    assert.equal(takeSettlements(body), undefined, what);
  }
});
