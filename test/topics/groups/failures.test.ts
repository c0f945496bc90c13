// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { attemptsFor, retriesLastMs } from "../../../src/base/retries.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import {
  type GroupCommand,
  OUTCOME_DEAD_LETTER,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import { parseFailure, SHORT_REASONS_LENGTH_MAX } from "../../../src/topics/groups/failures.ts";
import { GroupTable } from "../../../src/topics/groups/table.ts";

/** A table whose consumer group has delivered `count` records to the member "m". */
function delivered(count: number, storesFailures: boolean) {
  const table = new GroupTable();
  const apply = (command: GroupCommand, atMs = 0) =>
    table.apply({ ...command, storesFailures }, { term: 1, atMs }, 7);
  const run = Array.from({ length: count }, (_, offset) => offset);
  apply({
    kind: "create-group",
    group: "g",
    topicsBefore: 0,
    offset: 0,
    settings: { openMax: count },
  });
  const recipients = [{ member: "m", sequence: 0, picks: [{ lane: 0, run, next: -1 }] }];
  apply({ kind: "deliver", group: "g", revision: 0, to: count, recipients });
  const settle = (outcome: number, offsets: number[], reason: string) => {
    const settlements = [{ deliveryId: 1, offsets, outcome, delayMs: undefined, reason }];
    apply({ kind: "settle", group: "g", member: "m", isReceive: false, sequence: 0, settlements });
  };
  return { table, run, apply, settle };
}

function savedFailures(table: GroupTable, isBackup = false) {
  const writer = new ByteWriter();
  table.encode(writer, isBackup);
  const records = GroupTable.decode(new ByteReader(writer.finish())).get("g")?.state.save().records;
  return (records ?? []).map(({ reason }) => parseFailure(reason));
}

test("a failure has its time and member from feature level 14, also in a backup", () => {
  for (const storesFailures of [true, false]) {
    const { table, apply, settle } = delivered(2, storesFailures);
    settle(OUTCOME_DEAD_LETTER, [0], "Invalid");
    apply({ kind: "tick" }, 30_000);
    const none = { reason: "", failTimeUs: undefined, member: "" };
    const letter = {
      ...none,
      reason: "Invalid",
      ...(storesFailures && { failTimeUs: 7, member: "m" }),
    };
    const expired = storesFailures ? { ...letter, reason: "The lease ended" } : none;
    assert.deepEqual(savedFailures(table), [letter, expired]);
    assert.deepEqual(savedFailures(table, true), [letter, expired]);
  }
});

test("the reasons of a topic have a bounded size, which skipped records free again", () => {
  const { table, run, apply, settle } = delivered(20_000, true);
  const reason = "x".repeat(1_000);
  settle(OUTCOME_FAILED, run.slice(2), reason);
  settle(OUTCOME_DEAD_LETTER, [0], reason);
  const lengths = () => savedFailures(table).map((one) => one.reason.length);
  assert(lengths().reduce((sum, length) => sum + length) <= SHORT_REASONS_LENGTH_MAX);
  assert.deepEqual(
    [2, 10_000, -1].map((at) => lengths().at(at)),
    [1_000, 200, 0],
  );
  apply({ kind: "skip-failed", group: "g", offsets: run.slice(2) });
  settle(OUTCOME_DEAD_LETTER, [1], reason);
  assert.deepEqual(lengths(), [200, 1_000]);
});

test("attempts and the duration of retries are computed from each other", () => {
  assert.equal(retriesLastMs(1_000, 5), 15_000);
  assert.deepEqual(
    [0, 15_000, 15_001, DAY_MS].map((ms) => attemptsFor(1_000, ms)),
    [1, 5, 6, 154],
  );
  assert.equal(attemptsFor(0, 1), undefined);
});
