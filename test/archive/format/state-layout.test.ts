import assert from "node:assert/strict";
import { test } from "node:test";
import {
  chunksOf,
  IN_HEAD,
  indexOf,
  layoutOf,
  placesOf,
} from "../../../src/archive/format/state-layout.ts";
import { StateObjects } from "../../../src/archive/format/state-objects.ts";
import { concat, EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { KIB } from "../../../src/base/units.ts";
import { SeededRandom } from "../../../src/testing/random.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { MemoryStore } from "../memory-store.ts";

/** Each letter stands for a chunk of ten bytes. */
const chunks = (letters: string) =>
  Array.from(letters, (digest) => ({ digest, bytes: new Uint8Array(10) }));

/** The extents of a state, if one object holds the previous state. */
function extentsAfter(previous: string, next: string) {
  const layout = layoutOf(chunks(previous), [], ["hash", 10 * previous.length]);
  return layoutOf(
    chunks(next),
    placesOf(chunks(next), indexOf(chunks(previous), layout)),
    undefined,
  ).extents;
}

test("only new chunks are written", () => {
  assert.deepEqual(extentsAfter("abcd", "abXdY"), [
    [0, 0, 20],
    [IN_HEAD, 0, 10],
    [0, 30, 10],
    [IN_HEAD, 10, 10],
  ]);
});

test("equal chunks continue their extent", () => {
  assert.deepEqual(extentsAfter("aaa", "aaa"), [[0, 0, 30]]);
});

test("an object that is mostly unused, or would need too many extents, is given up", () => {
  assert.deepEqual(extentsAfter("abc", "a"), [[IN_HEAD, 0, 10]]);
  assert.deepEqual(extentsAfter("a", "a".repeat(1_025)), [[IN_HEAD, 0, 10_250]]);
});

test("a chunk in the head, or across two extents, is not reused", () => {
  const index = indexOf(chunks("abc"), {
    objects: [["hash", 15]],
    extents: [
      [0, 0, 15],
      [IN_HEAD, 0, 15],
    ],
  });
  assert.deepEqual([...index.keys()], ["a"]);
});

test("an insertion changes only its own chunk, and a small state is cut in one turn", async (t) => {
  const [state, other] = [new SeededRandom(1).bytes(32 * KIB), t.mock.fn()];
  setImmediate(other);
  const digestsOf = async (bytes: Uint8Array) =>
    (await chunksOf(bytes)).map(({ digest }) => digest).slice(1);
  assert.deepEqual(await digestsOf(concat([Uint8Array.of(1), state])), await digestsOf(state));
  assert.equal(other.mock.callCount(), 0);
});

test("only a new writer reads the previous state, and a failure of that read is no damage", async (t) => {
  t.mock.method(PartitionState, "outline", () => EMPTY_BYTES);
  const store = new MemoryStore();
  const states = new StateObjects(store, "states/");
  const state = {
    timeUs: 1,
    startOffset: 0,
    nextOffset: 0,
    topicsMade: 1,
    bytes: new SeededRandom(1).bytes(65 * KIB),
  };
  const saved = await states.save(state, undefined);
  assert.deepEqual(await states.load(saved), state);
  store.objects.clear();
  store.get = () => Promise.reject(new Error("Canceled"));
  assert.deepEqual(await states.save(state, saved), saved);
  await assert.rejects(new StateObjects(store, "states/").save(state, saved), /Canceled/);
});
