import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../../src/base/bytes.ts";
import { KIB } from "../../../src/base/units.ts";
import { hashesOf } from "../../../src/topics/partition-handle.ts";
import { makeRandom } from "../../support/prng.ts";
import { texts } from "../../support/simulated/node.ts";
import { History, Mirror, toBody } from "../cleanup/mirror.ts";

// Goal: copied records never decide an entry that is older than their snapshot. Method: the leader refuses a conditional
// append, and later compacts the record that was in its way. A follower copies a part of the compacted topic.

const LIMITS = { segmentBytesMax: KIB, segmentRecordsMax: 4 };

/** Entry 3 has the conflicting record, entry 4 the refused append, and entry 11 the compaction. */
function makeHistory(): History {
  const history = new History();
  history.append([{ key: "first", value: "1" }]);
  history.append([{ key: "seat", value: "anna" }]);
  history.add({
    kind: "append",
    records: spansOf([toBody({ key: "seat", value: "ben" })]),
    unchanged: hashesOf({ since: 1, keys: texts("seat") }),
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
  });
  for (let count = 0; count < 6; count += 1) history.append([{ key: "seat", value: `${count}` }]);
  history.add({ kind: "compact", endOffset: 6, cleanOffset: 0, removedTombstonesEnd: 0 });
  return history;
}

/** Applies the entries up to `lastIndex` as `raft/applier.ts` does, without the records that are in memory. */
async function applyUpTo(mirror: Mirror, history: History, lastIndex: number): Promise<void> {
  for (const payload of history.payloads.slice(mirror.appliedIndex - 1, lastIndex - 1)) {
    mirror.forgetRecent();
    while (!mirror.replica.isReadyFor(payload)) await mirror.replica.whenReadyFor(payload);
    mirror.apply(history, 1);
  }
}

async function mirrorAt(history: History, lastIndex: number): Promise<Mirror> {
  const mirror = new Mirror(makeRandom(lastIndex), LIMITS, KIB);
  await mirror.open();
  await applyUpTo(mirror, history, lastIndex);
  await mirror.checkpoint();
  return mirror;
}

/** The follower has the first record, and has copied two more offsets of the compacted topic. */
async function interruptCopy() {
  const history = makeHistory();
  const [leader, follower] = [await mirrorAt(history, 11), await mirrorAt(history, 2)];
  await leader.compact();
  const interrupted = follower.replica.prepare(leader.replica.state.encode(), {
    signal: new AbortController().signal,
    snapshotIndex: leader.appliedIndex,
    copy: (firstOffset) => leader.replica.stored({ firstOffset, endOffset: 2 }),
    isSaveDue: () => false,
    save: async () => {},
  });
  await assert.rejects(interrupted, { reason: "OFFSET_OUT_OF_RANGE" });
  return { history, leader, follower };
}

async function checkSame(history: History, leader: Mirror, follower: Mirror): Promise<void> {
  await applyUpTo(follower, history, history.lastIndex);
  await follower.compact();
  assert.deepEqual(await follower.read(), await leader.read());
}

test("entries after an interrupted copy have the leader's outcomes", async () => {
  const { history, leader, follower } = await interruptCopy();
  await checkSame(history, leader, follower);
});

test("an older snapshot does not use the records that were copied for a newer one", async () => {
  const { history, leader, follower } = await interruptCopy();
  await follower.copyFrom(await mirrorAt(history, 3));
  await checkSame(history, leader, follower);
});

test("a newer snapshot continues the copy", async () => {
  const { history, leader, follower } = await interruptCopy();
  const requested: number[] = [];
  const stored = leader.replica.stored.bind(leader.replica);
  leader.replica.stored = (range) => {
    requested.push(range.firstOffset);
    return stored(range);
  };
  await follower.copyFrom(leader);
  assert.deepEqual(requested, [2]);
  await checkSame(history, leader, follower);
});

test("an entry that is applied to copied records fails an assertion", async () => {
  const { history, follower } = await interruptCopy();
  assert.throws(() => follower.apply(history, 1), /unfinished copy/);
});

test("a snapshot of a replica that differs gets the records that an earlier copy skipped", async () => {
  const [history, trimmed] = [makeHistory(), makeHistory()];
  history.append([{ key: "last", value: "1" }]);
  trimmed.add({ kind: "trim", beforeOffset: 5 });
  const [leader, follower] = [await mirrorAt(history, 12), await mirrorAt(history, 2)];
  const wrong = await mirrorAt(trimmed, 12);
  const interrupted = follower.replica.prepare(wrong.replica.state.encode(), {
    signal: new AbortController().signal,
    snapshotIndex: wrong.appliedIndex,
    copy: (firstOffset) => wrong.replica.stored({ firstOffset, endOffset: 6 }),
    isSaveDue: () => false,
    save: async () => {},
  });
  await assert.rejects(interrupted, { reason: "OFFSET_OUT_OF_RANGE" });
  await leader.compact();
  await follower.copyFrom(leader);
  await checkSame(history, leader, follower);
});
