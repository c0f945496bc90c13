// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { GroupCommand } from "../../../src/topics/groups/commands.ts";
import type { PartitionCommand } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { applyCommand } from "../state/apply-command.ts";
import { enlistment, Machine } from "../transactions/machine.ts";

const CREATE = { group: "g", topicsBefore: 0, offset: 0, settings: {} } as const;

function append(recordCount: number, expectedNextOffset?: number): PartitionCommand {
  const conditions = { expectedNextOffset, producer: undefined, fencingToken: undefined };
  return { kind: "append", clockUs: 1, recordCount, ...conditions };
}

function group(command: GroupCommand): PartitionCommand {
  return { kind: "group", clockUs: 1, atMs: 1, command };
}

/** Record 2 for member m, as if two records were there or came before it. */
const EARLY = group({
  kind: "deliver",
  group: "g",
  revision: 0,
  to: 3,
  isEarly: true,
  recipients: [{ member: "m", sequence: 1, picks: [{ lane: 0, run: [0, 1, 2], next: -1 }] }],
});

test("records are delivered by the entry that appends them, unless one before them was refused", () => {
  for (const isRefused of [false, true]) {
    const state = PartitionState.empty({});
    applyCommand(state, group({ kind: "create-group", ...CREATE }), 1, 1);
    applyCommand(state, append(1), 2, 1);
    applyCommand(state, append(1, isRefused ? 7 : 1), 2, 1);
    applyCommand(state, append(1), 2, 1);
    const outcome = applyCommand(state, EARLY, 2, 1);
    assert.equal(outcome.kind, "delivered");
    const delivered = outcome.kind === "delivered" ? outcome.delivered : undefined;
    assert.deepEqual(delivered?.[0]?.offsets, isRefused ? undefined : [0, 1, 2]);
    assert.equal(state.groups.get("g")?.state.position, isRefused ? 0 : 3);
  }
});

test("an early delivery is ignored if a record of an open transaction precedes its end", () => {
  const machine = new Machine();
  machine.apply({ kind: "group", command: { kind: "create-group", ...CREATE } });
  for (const transaction of [undefined, enlistment(1), undefined]) machine.append(transaction);
  assert.deepEqual(applyCommand(machine.state, EARLY, 9, 1), {
    kind: "delivered",
    delivered: undefined,
  });
});
