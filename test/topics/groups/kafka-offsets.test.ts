// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  KAFKA_GROUPS_MAX,
  KAFKA_OFFSETS_BYTES_MAX,
} from "../../../src/topics/groups/kafka-offsets.ts";
import { decodeEntry, encodeEntry } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
// Goal: a partition's committed offsets follow the order of the stamps, and are bounded.
import { applyCommand } from "../state/apply-command.ts";

function change(
  state: PartitionState,
  group: string,
  [term, sequence]: readonly [number, number],
  offset?: number,
  metadata = "",
): string {
  const committed = offset === undefined ? undefined : { offset, metadata };
  const entry = encodeEntry([{ kind: "kafka-offset", group, term, sequence, committed }], 7);
  const outcome = applyCommand(state, decodeEntry(entry).commands[0] ?? assert.fail(), 1);
  return outcome.kind === "kafka-offset" ? outcome.verdict : outcome.kind;
}

test("late and repeated changes undo no later one, also after a checkpoint", () => {
  let state = PartitionState.empty({});
  for (const [stamp, offset, verdict, after] of [
    [[2, 5], 50, "done", 50],
    [[2, 4], 40, "done", 50],
    [[2, 4], undefined, "done", 50],
    [[2, 6], 10, "done", 10], // a reset to an earlier offset
    [[2, 5], 50, "done", 10],
    [[2, 8], undefined, "done", undefined],
    [[2, 7], 70, "overtaken", undefined],
    [[2, 9], 90, "done", 90],
    [[3, 1], 91, "done", 91],
    [[2, 99], 95, "fenced", 91],
    [[2, 99], undefined, "fenced", 91],
  ] as const) {
    assert.equal(change(state, "g", stamp, offset), verdict, `${stamp}`);
    state = PartitionState.decode(state.encode());
    assert.equal(state.kafkaOffsets.get("g")?.offset, after, `${stamp}`);
  }
  assert.equal(change(state, "other", [3, 0], 1), "done", "a deletion counts only in its term");
});

test("a partition refuses more groups and more bytes, and evicts nothing", () => {
  const state = PartitionState.empty({});
  for (let at = 0; at < KAFKA_GROUPS_MAX; at += 1) change(state, `${at}`, [1, 1], at);
  assert.equal(change(state, "new", [1, 2], 0), "full");
  const filler = "x".repeat(KAFKA_OFFSETS_BYTES_MAX - state.kafkaOffsets.bytes - 1);
  assert.equal(change(state, "0", [1, 3], 5, filler), "done");
  assert.equal(change(state, "1", [1, 4], 9, "é"), "full");
  assert.equal(state.kafkaOffsets.get("1")?.offset, 1);
  assert.equal(change(state, "1", [1, 5], 9, "e"), "done");
  assert.equal(state.kafkaOffsets.count, KAFKA_GROUPS_MAX);
  assert.equal(PartitionState.decode(state.encode()).kafkaOffsets.bytes, KAFKA_OFFSETS_BYTES_MAX);
  assert.equal(change(state, "0", [1, 6]), "done");
  assert.equal(change(state, "new", [1, 7], 0, "metadata"), "done");
});
