// @runtimes bun

// Goal: an erasure takes nothing back, replicas repeat what it adds below its predecessor, and no outdated progress satisfies it.
// Method: random steps, and the set of tombstones that each point covers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { makeRandom } from "../../../src/testing/random.ts";
import { CAUSE_DELETE_KEYS } from "../../../src/topics/records/deletion-cause.ts";
import { withMark } from "../../../src/topics/records/erasing-mark.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import {
  coveredCountOf,
  isOfKind,
  isPostponed,
  KEY_ERASURE,
  type KeyErasure,
  keyErasureAfter,
  NO_KEY_ERASURE,
  repeatedFrom,
  restoredKeyErasure,
  widens,
} from "../../../src/topics/state/erasure-point.ts";

const COUNT = 40;
const TOMBSTONE = { key: Uint8Array.of(1), isTombstone: true };
const UNMARKED = encodeRecords([TOMBSTONE]).bytes;
const REQUESTED = encodeRecords([{ ...TOMBSTONE, cause: CAUSE_DELETE_KEYS }]).bytes;
const KINDS = [UNMARKED, withMark(UNMARKED, true), withMark(REQUESTED, true)];

function coveredBy(point: KeyErasure): Set<string> {
  const covered = new Set<string>();
  for (let offset = 0; offset < point.endOffset; offset += 1)
    for (const [kind, record] of KINDS.entries())
      if (!isPostponed(point, offset) && isOfKind(point, offset, record))
        covered.add(`${offset} ${kind}`);
  return covered;
}

test("random erasures agree with the tombstones that they cover", () => {
  const random = makeRandom(1);
  const below = (end: number) => Math.floor(random() * end);
  for (let run = 0; run < 100; run += 1) {
    let last = NO_KEY_ERASURE;
    for (let count = 0; count < 12; count += 1) {
      const step = {
        endOffset: below(Math.min(COUNT, last.endOffset + 8)),
        isAll: random() < 0.3,
        deferredFrom: random() < 0.6 ? below(COUNT) : undefined,
        postponed: [],
        released: [],
      };
      const added = last.deferredFrom === undefined && !step.isAll ? [below(COUNT)] : [];
      const released = last.postponed?.filter(() => random() < 0.3) ?? [];
      const next = keyErasureAfter(last, { ...step, postponed: added, released }, 0);
      const [before, after] = [coveredBy(last), coveredBy(next)];
      assert.ok([...before].every((one) => after.has(one)));
      const offsets = [...after]
        .filter((one) => !before.has(one))
        .map((one) => Number.parseInt(one, 10));
      const first = Math.min(...offsets);
      assert.ok(first >= Math.min(last.endOffset, repeatedFrom(last, next)));
      if (offsets.length > 0 && !widens(last, next))
        assert.ok(coveredCountOf(last) < coveredCountOf(next, first + 1));

      const writer = new ByteWriter();
      KEY_ERASURE.write(writer, next);
      const saved = KEY_ERASURE.read(new ByteReader(writer.finish()));
      for (const copy of [saved, restoredKeyErasure(next, COUNT)]) {
        assert.deepEqual(coveredBy(copy), after);
        assert.equal(coveredCountOf(copy), coveredCountOf(next));
      }
      last = next;
    }
  }
});
