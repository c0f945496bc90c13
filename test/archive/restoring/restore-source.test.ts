import assert from "node:assert/strict";
import { test } from "node:test";
import type { WholeTopic } from "../../../src/archive/format/partitioned-topics.ts";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import { underSameName } from "../../../src/archive/restore.ts";
import {
  isContinuation,
  parseSource,
  sourceOf,
} from "../../../src/archive/restoring/restore-source.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";

test("a source names its cluster, topic, time and exactness", () => {
  const source = sourceOf({ clusterId: "c", topicId: 3 }, 4, 1, 99, "a flaw");
  assert.equal(source, "c/3~4!1@99?");
  assert.deepEqual(parseSource(source), {
    clusterId: "c",
    topicId: 3,
    untilUs: 99,
    isInexact: true,
  });
  assert.deepEqual(parseSource("2.17@99#0/missing"), {
    clusterId: undefined,
    topicId: 2,
    untilUs: 99,
    isInexact: false,
  });
  assert.equal(parseSource("an import"), undefined);
});

function restoredFrom(source: string, startOffset = 2, nextOffset = 5) {
  const state = PartitionState.awaitingRestore({});
  Object.assign(state.restore ?? assert.fail(), { source, isDone: true });
  const archived = { timeUs: 1, topicsMade: 1, startOffset, nextOffset, bytes: state.encode() };
  return { clusterId: "c", topicId: 1, name: "t", life: 0, state: archived };
}

const LATER: [what: string, topic: WholeTopic, continues: boolean][] = [
  ["an exact restore", restoredFrom("c/1="), true],
  ["an inexact restore", restoredFrom("c/1?"), false],
  ["a restore to a time", restoredFrom("c/1@5"), false],
  ["a restore of another topic", restoredFrom("c/2"), false],
  ["a restore from another cluster", restoredFrom("d/1"), false],
  ["a restore that was trimmed", restoredFrom("c/1", 3), false],
  ["a restore that ends earlier", restoredFrom("c/1", 2, 4), false],
  ["a restore without a backup", { ...restoredFrom("c/1"), state: undefined }, false],
];

for (const [what, later, continues] of LATER)
  test(`${what} ${continues ? "continues" : "does not continue"} the archived topic`, () => {
    assert.equal(isContinuation(later, restoredFrom("")), continues);
  });

/** The sources that two steps send if the target refuses the first one for this reason. */
async function sentSources(archivedSource: string, reason?: ProglogError["reason"]) {
  const sent: string[] = [];
  const restore = async (source: string) => {
    if (sent.push(source) === 1 && reason) throw new ProglogError(reason, "Refused");
    return { nextOffset: 0, isDone: false };
  };
  const steps = underSameName({ restore, end: async () => {} }, restoredFrom(archivedSource).state);
  for (const offset of [0, 1]) await steps.restore("s", emptyBlock(offset));
  return sent;
}

test("a source records the same name, unless the archived topic may have been renamed", async () => {
  assert.deepEqual(await sentSources("c/1="), ["s=", "s="]);
  assert.deepEqual(await sentSources("c/1"), ["s", "s"]);
});

test("only a restore that an earlier version has begun keeps its source", async () => {
  assert.deepEqual(await sentSources("c/1=", "TOPIC_NOT_EMPTY"), ["s=", "s", "s"]);
  await assert.rejects(sentSources("c/1=", "NOT_LEADER"), { reason: "NOT_LEADER" });
});
