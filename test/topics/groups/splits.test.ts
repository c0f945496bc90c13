import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf } from "../../../src/topics/delays/copies.ts";
import {
  type GroupCommand,
  OUTCOME_DONE,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import { SHORT_REASONS_LENGTH_MAX } from "../../../src/topics/groups/failures.ts";
import { outcomesOf } from "../../../src/topics/groups/handover.ts";
import {
  decodeEntry,
  encodeEntry,
  type ProposedCommand,
} from "../../../src/topics/state/commands.ts";
import { PartitionState, UNKNOWN_KEYS } from "../../../src/topics/state/partition-state.ts";

const group = "g";
const NO_PRUNING = { offsets: [], running: [], group: "", lanes: [], isLast: true };
const FOREIGN = { offset: 0, originalOffset: undefined, appendTimeUs: undefined };

/** Every command passes through its encoding, and the state through a checkpoint. */
class Partition {
  state: PartitionState;

  constructor(state: PartitionState) {
    this.state = PartitionState.decode(state.encode());
  }

  get group() {
    const found = this.state.groups.get(group);
    assert.ok(found !== undefined);
    return found.state;
  }

  apply(proposed: ProposedCommand, atMs = 0) {
    const [command] = decodeEntry(encodeEntry([proposed], 1, atMs)).commands;
    assert.ok(command !== undefined);
    const outcome = this.state.apply(command, 1, 1, UNKNOWN_KEYS);
    this.state = PartitionState.decode(this.state.encode());
    return outcome;
  }

  change(change: GroupCommand, partitionCount = this.state.settings.partitions, atMs = 0) {
    const command = { ...change, storesFailures: true, hasQueueRules: true, partitionCount };
    return this.apply({ kind: "group", command }, atMs);
  }

  deliver(offset: number) {
    const picks = [{ lane: offset + 1, run: [offset], next: -1 }];
    const recipients = [{ member: "m", sequence: 0, picks }];
    const { revision } = this.group;
    return this.change({ kind: "deliver", group, revision, to: offset + 1, recipients });
  }

  /** @returns the number of lost records */
  settle(outcome: number) {
    const settlements = [{ deliveryId: 1, offsets: [0], outcome, delayMs: 0, reason: "no" }];
    const call = { group, member: "m", isReceive: false, sequence: 0, settlements };
    const result = this.change({ kind: "settle", ...call });
    assert.ok(result.kind === "settled");
    return result.settled.lostCount;
  }
}

/** The job at offset 0 is running when the partition is split. */
function splitWithRunningJob(): [parent: Partition, child: Partition] {
  const extent = { settings: {}, startOffset: 0, nextOffset: 3, lastAppendTimeUs: 1 };
  const parent = new Partition(new PartitionState(extent));
  parent.change({ kind: "create-group", group, topicsBefore: 0, offset: 0, settings: {} });
  parent.deliver(0);
  parent.apply({ kind: "split", partition: 0, count: 2 });
  const child = new Partition(parent.state);
  child.state.becomeChild(1);
  return [parent, child];
}

test("a state that is not pruned applies no command that a leader has prepared before the split", () => {
  const [parent] = splitWithRunningJob();
  const effects = { forgetsIdAt: undefined, requestHash: undefined };
  const refused = [
    parent.change({ kind: "change-job", group, offset: 1, lane: 2, dueMs: undefined, effects }),
    parent.change({ kind: "skip-failed", group, offsets: [0] }),
    parent.change({ kind: "move-group", group, offset: 3 }, 1),
    parent.change({ kind: "delete-group", group }, 1),
    parent.apply({ kind: "trim", beforeOffset: 2 }),
  ];
  assert.deepEqual(
    refused.map((outcome) => outcome.kind === "refused" && outcome.reason),
    refused.map(() => "NOT_LEADER"),
  );
  const copies = [copyOf(new Uint8Array(), 2)];
  const release = { kind: "release", seenOffset: 3, lost: [], copies } as const;
  parent.apply(release);
  parent.deliver(1);
  assert.deepEqual([parent.state.nextOffset, parent.group.position], [3, 1]);

  parent.apply({ kind: "prune", ...NO_PRUNING });
  parent.apply(release);
  parent.deliver(1);
  assert.deepEqual([parent.state.nextOffset, parent.group.position], [4, 2]);
});

for (const event of ["nothing", "a seek", "a trim"]) {
  test(`a job that fails in the parent after ${event} is retried in the child`, () => {
    const [parent, child] = splitWithRunningJob();
    const prune = () =>
      parent.apply({ kind: "prune", ...NO_PRUNING, offsets: [0], running: [FOREIGN] });
    if (event === "a seek") parent.change({ kind: "move-group", group, offset: 3 });
    if (event === "a trim") {
      prune();
      parent.apply({ kind: "trim", beforeOffset: 1 });
    }
    assert.equal(parent.settle(OUTCOME_FAILED), 0);
    assert.equal(parent.settle(OUTCOME_DONE), 1);
    prune();
    assert.deepEqual([parent.group.waiting, parent.group.overtaken], [0, 0]);

    child.apply({ kind: "prune", ...NO_PRUNING });
    for (const atMs of [0, 86_400_000]) child.change({ kind: "tick" }, 2, atMs);
    assert.equal(child.settle(OUTCOME_DONE), 1);
    assert.equal(child.group.inFlight, 1);
    child.change({ kind: "take-over", group, outcomes: outcomesOf(parent.group.handover, [0], 0) });
    assert.deepEqual(
      [child.group.waiting, child.group.recordAt(0)?.attempts, child.group.handover],
      [1, 1, undefined],
    );
  });
}

test("the outcomes that a parent keeps for its children share the budget of its reasons", () => {
  const count = 6_000;
  const extent = { settings: {}, startOffset: 0, nextOffset: count, lastAppendTimeUs: 1 };
  const parent = new Partition(new PartitionState(extent));
  const settings = { openMax: count };
  parent.change({ kind: "create-group", group, topicsBefore: 0, offset: 0, settings });
  const offsets = Array.from({ length: count }, (_, offset) => offset);
  const picks = offsets.map((offset) => ({ lane: offset + 1, run: [offset], next: -1 }));
  const recipients = [{ member: "m", sequence: 0, picks }];
  parent.change({ kind: "deliver", group, revision: parent.group.revision, to: count, recipients });
  parent.apply({ kind: "split", partition: 0, count: 2 });
  const running = offsets.map((offset) => ({ ...FOREIGN, offset }));
  parent.apply({ kind: "prune", ...NO_PRUNING, offsets, running });

  const failure = { deliveryId: 1, outcome: OUTCOME_FAILED, delayMs: 0, reason: "x".repeat(1_000) };
  for (let from = 0; from < count; from += 2_000) {
    const settlements = [{ ...failure, offsets: offsets.slice(from, from + 2_000) }];
    const call = { group, member: "m", isReceive: false, sequence: 0, settlements };
    parent.change({ kind: "settle", ...call });
  }
  const outcomes = outcomesOf(parent.group.handover, offsets, 0);
  assert.equal(outcomes.filter(({ attempts }) => attempts === 1).length, count);
  const length = outcomes.reduce((sum, { reason }) => sum + reason.length, 0);
  assert.ok(length <= SHORT_REASONS_LENGTH_MAX, `${length}`);
});
