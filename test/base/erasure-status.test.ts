import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { describeErasure } from "../../src/base/erasure-status.ts";
import {
  GetTopicResponseSchema,
  type KeyErasureStatusSchema,
  KeyErasureWait as Wait,
} from "../../src/gen/proglog/v1/topic_service_pb.ts";

type Erasure = MessageInitShape<typeof KeyErasureStatusSchema> | undefined;

function described(erasures: readonly Erasure[], eraseDeletedKeys = true): string {
  const all = erasures.map((keyErasure) => ({ status: { keyErasure } }));
  const topic = { effectiveSettings: { eraseDeletedKeys } };
  const answer = create(GetTopicResponseSchema, {
    topic,
    ...(all.length === 1 ? all[0] : { partitions: all }),
  });
  return describeErasure(answer, (time) => `T${time}`).join("; ");
}

const DONE = { waitingFor: Wait.NOTHING, waitingTombstones: 0 };

test("each cause of waiting is named with its own tombstones", () => {
  const due = (waitingTombstones: number, dueTimeUnixUs: bigint) => ({
    waitingFor: Wait.DUE_TIME,
    waitingTombstones,
    dueTimeUnixUs,
  });
  assert.equal(described([DONE, DONE]), "nothing is waiting");
  assert.equal(described([due(1, 5n)]), "1 tombstone waits for the erasure that is due at T5");
  assert.equal(
    described([due(10_000, 7n), DONE, due(2, 5n)]),
    "at least 10002 tombstones wait for erasures of which the last is due at T7",
  );
  assert.equal(
    described([
      { waitingFor: Wait.TRANSACTION, waitingTombstones: 2 },
      { waitingFor: Wait.ARCHIVE, waitingTombstones: 3 },
    ]),
    "2 tombstones wait for an open transaction to end; 3 tombstones wait for the archive to catch up",
  );
});

test("what is unknown never counts as done", () => {
  assert.equal(described([undefined]), "unknown, because no leader has reported it");
  assert.match(described([DONE, undefined]), /^unknown in 1 of 2 partitions/);
  assert.match(described([{ waitingFor: Wait.INDEX }]), /^an unknown number of .* is searched/);
  assert.match(described([{ waitingTombstones: 4 }]), /^4 tombstones wait for an unknown reason$/);
});

test("by default, only a partition without a status is unknown", () => {
  const partitions = [{ status: { keyErasure: DONE } }, { status: {} }, {}];
  const answer = create(GetTopicResponseSchema, { topic: { effectiveSettings: {} }, partitions });
  assert.match(describeErasure(answer, String).join(), /^unknown in 1 of 3 partitions/);
});

test("without the setting, only an unfinished erasure is described", () => {
  assert.equal(described([undefined], false), "");
  assert.equal(
    described([{ ...DONE, rewritingServers: ["b", "a"] }, undefined], false),
    "erased records may remain in the files of servers a, b",
  );
});
