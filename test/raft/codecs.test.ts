// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { UnfitValueError } from "../../src/base/bytes.ts";
import {
  type ConfState,
  type CoreEntry,
  type CoreSnapshot,
  decodeConfState,
  encodeConfState,
} from "../../src/raft/core.ts";
import { CoreReader, CoreWriter } from "../../src/raft/core-messages.ts";
import fc from "../support/fast-check.ts";

const number = fc.maxSafeNat();
const ids = fc.array(number, { maxLength: 9 });
const data = fc.uint8Array({ maxLength: 300 });
const conf: fc.Arbitrary<ConfState> = fc.record({
  voters: ids,
  learners: ids,
  votersOutgoing: ids,
  learnersNext: ids,
  autoLeave: fc.boolean(),
});
const UNFIT = [-1, 0.5, 2 ** 53, Number.NaN];

test("a membership comes back from a checkpoint and from the core", () => {
  fc.assert(
    fc.property(conf, (given) => {
      assert.deepEqual(decodeConfState(encodeConfState(given)), { ...given });
      const { bytes } = new CoreWriter().confState(given);
      assert.deepEqual(new CoreReader(bytes).confState(), { ...given });
    }),
  );
});

test("entries, snapshots and hard states come back from the core", () => {
  const type = fc.integer({ min: 0, max: 255 });
  const entries = fc.array(fc.record({ term: number, type, data }), { maxLength: 9 });
  const snapshot = fc.record({ index: number, term: number, conf, data });
  const state = fc.record({ term: number, vote: number, commit: number });
  fc.assert(
    fc.property(entries, snapshot, state, (list, given, hardState) => {
      const numbered: CoreEntry[] = list.map((entry, at) => ({ ...entry, index: at + 5 }));
      // Small, so that it grows.
      const writer = new CoreWriter(1).entries(numbered).snapshot(given).hardState(hardState);
      const reader = new CoreReader(writer.bytes);
      assert.deepEqual(plain(reader.entries(5)), plain(numbered));
      assert.deepEqual(plain(reader.snapshot()), plain(given));
      assert.deepEqual(reader.hardState(), { ...hardState });
      assert.equal(reader.remaining, 0);
    }),
  );
});

test("what does not fit between host and core, or into a checkpoint, is not encoded", () => {
  const none: ConfState = {
    voters: [],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  const snapshot: CoreSnapshot = { index: 1, term: 1, conf: none, data: new Uint8Array() };
  for (const unfit of UNFIT) {
    const voters = { ...none, voters: [unfit] };
    const calls = [
      () => encodeConfState(voters),
      () => new CoreWriter().confState(voters),
      () => new CoreWriter().snapshot({ ...snapshot, index: unfit }),
      () => new CoreWriter().hardState({ term: 1, vote: unfit, commit: 1 }),
      () => new CoreWriter().entries([{ index: 1, term: unfit, type: 0, data: snapshot.data }]),
      () => new CoreWriter().entries([{ index: 1, term: 1, type: 256, data: snapshot.data }]),
    ];
    for (const call of calls) assert.throws(call, UnfitValueError);
  }
});

/** Without prototypes, and bytes as numbers. */
function plain(value: unknown): unknown {
  return JSON.parse(
    JSON.stringify(value, (_, item: unknown) => (item instanceof Uint8Array ? [...item] : item)),
  );
}
