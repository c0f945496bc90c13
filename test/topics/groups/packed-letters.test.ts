// The compact forms of dead letters, each against a Map.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, concat, MalformedBytesError } from "../../../src/base/bytes.ts";
import { effectiveGroupSettings } from "../../../src/topics/definitions/settings.ts";
import {
  type BlockedLane,
  BlockedLanes,
} from "../../../src/topics/groups/dead-letters/blocked-lanes.ts";
import { DROPPED_FAILURE, type Letter } from "../../../src/topics/groups/dead-letters/chunk.ts";
import { LetterList } from "../../../src/topics/groups/dead-letters/letter-list.ts";
import { checkPackedLetters } from "../../../src/topics/groups/dead-letters/restore-check.ts";
import { GroupState } from "../../../src/topics/groups/state.ts";
import { makeRandom } from "../../support/prng.ts";

const ALL = Number.POSITIVE_INFINITY;
/** The last three share their first or their second UTF-16 code unit. */
const CHARACTERS = ["", "a", "\ufeff", "\u{1f600}", "\u{1f601}", "\u{1fa00}"];

function belowOf(seed: number) {
  const random = makeRandom(seed);
  return (limit: number) => Math.floor(random() * limit);
}

function letterAt(offset: number, reason: string, failTimeUs = 1 + offset): Letter {
  return {
    offset,
    attempts: offset % 200,
    lane: offset % 3,
    isRetried: false,
    failure: { reason, member: "m", failTimeUs },
  };
}

function listOf(count: number, letterOf: (offset: number) => Letter): LetterList {
  const list = new LetterList();
  list.update([...Array(count).keys()], (_, offset) => letterOf(offset));
  return list;
}

test("a list of letters keeps their texts and order through splits, merges and snapshots", () => {
  const below = belowOf(1);
  const model = new Map<number, Letter>();
  let list = new LetterList();
  for (let round = 0; round < 30; round += 1) {
    list.update(
      Array.from({ length: 300 }, () => below(1_500)),
      (known, offset) => {
        assert.deepEqual(known, model.get(offset));
        const reason = Array.from({ length: 4 }, () => CHARACTERS[below(6)]).join("");
        if (round % 20 < 8) model.set(offset, letterAt(offset, reason, 1 + below(2 ** 51)));
        else model.delete(offset);
        return model.get(offset);
      },
    );
    const [from, end] = [below(100), 1_500 - below(100)];
    list.keep(from, end);
    for (const offset of model.keys()) if (offset < from || offset >= end) model.delete(offset);
    const { totals } = list;
    const bytes = concat(list.encode());
    list = new LetterList();
    list.read(new ByteReader(bytes));
    assert.deepEqual(list.totals, totals);
    assert.deepEqual(
      list.list("dead", 0, ALL),
      [...model.values()].sort((left, right) => left.offset - right.offset),
    );
  }
});

test("blocked lanes are found and counted, however they are divided into pages", () => {
  const below = belowOf(2);
  const model = new Map<number, BlockedLane>();
  const lanes = new BlockedLanes();
  for (let step = 0; step < 4_000; step += 1) {
    const [offset = -1, next = -1] = [0, 1].map(() => (below(2) ? below(2 ** below(53)) : -1));
    const row = { lane: 1 + below(1_000) * 2 ** 38, offset, next };
    assert.deepEqual(lanes.get(row.lane), model.get(row.lane));
    lanes.set(row);
    if (offset < 0 && next < 0) model.delete(row.lane);
    else model.set(row.lane, row);
  }
  const copy = new BlockedLanes();
  copy.read(new ByteReader(concat(lanes.encode())));
  const behind = [...model.values()]
    .filter(({ next }) => next >= 0)
    .sort((left, right) => left.lane - right.lane);
  for (const one of [lanes, copy]) {
    assert.deepEqual([one.totals.count, one.totals.behindCount], [model.size, behind.length]);
    one.updateAll((row) => ({ ...row, offset: -1 }));
    assert.deepEqual(
      one.freed(ALL),
      behind.map((row) => ({ ...row, offset: -1 })),
    );
  }
});

test("reasons that differ in an ID take a few bytes", () => {
  const list = listOf(1_024, (offset) =>
    letterAt(offset, `Order ${offset} not found${"x".repeat(900)}`),
  );
  assert.ok(list.totals.failureBytes < 16 * 1_024, `${list.totals.failureBytes}`);
});

test("the oldest reasons are dropped first, the latest are shortened, and both say so", () => {
  const list = listOf(768, (offset) => letterAt(offset, `${offset}.`.repeat(200), 1_000 - offset));
  const reasons = () => [100, 300, 700].map((offset) => list.find(offset)?.failure.reason);
  const { reason: dropped } = DROPPED_FAILURE;
  list.limitFailures(list.totals.failureBytes - 1);
  assert.deepEqual(reasons(), ["100.".repeat(200), "300.".repeat(200), dropped]);
  list.limitFailures(32_000);
  assert.deepEqual(reasons(), [
    `${"100.".repeat(25)} [shortened to save memory]`,
    dropped,
    dropped,
  ]);
  assert.equal(list.totals.deadCount, 768);
  list.keep(300, ALL);
  assert.equal(list.firstFailedSince(700), 300, "a dropped time must not count as long ago");
});

test("a restore refuses packed letters with any changed byte, or can use them", () => {
  const newState = () =>
    GroupState.create(effectiveGroupSettings({}), 10, {
      nowMs: 0,
      lastDeliveryId: 0,
      lastFencingToken: 0,
    });
  const { packed } = newState();
  packed.letters.update([1, 2, 3], (_, offset) => letterAt(offset, `why ${offset}`));
  for (const lane of [1, 2]) packed.lanes.set({ lane, offset: lane, next: 5 + lane });
  const bytes = concat(packed.encode());
  let usedCount = 0;
  for (const [at, byte] of bytes.entries()) {
    for (const changed of [0, byte ^ 1, 127, 255]) {
      const state = newState();
      try {
        state.packed.read(new ByteReader(bytes.with(at, changed)));
        checkPackedLetters(state);
      } catch (error) {
        assert.ok(error instanceof MalformedBytesError, `${error}`);
        continue;
      }
      usedCount += 1;
      for (const offset of Array(10).keys()) state.release([offset], true);
      state.unpack(10);
      assert.deepEqual([state.deadLetterCount, state.packed.bytes.rowBytes], [0, 0]);
    }
  }
  assert.ok(usedCount > 0);
});
