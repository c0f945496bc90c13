// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ArchivedPart, PART_BYTES } from "../../../src/archive/format/heads.ts";
import { firstToMerge } from "../../../src/archive/writing/merge-choice.ts";
import { KIB, MIB } from "../../../src/base/units.ts";

/** A day of uploads at the default interval. */
const UPLOADS = 8_640;

const SIZES: Record<string, (upload: number) => number> = {
  "10 KiB": () => 10 * KIB,
  "100 KiB": () => 100 * KIB,
  "1 MiB": () => MIB,
  "10 KiB with bursts": (upload) => (upload % 100 === 0 ? 5 * MIB : 10 * KIB),
  "changing sizes": (upload) => KIB * 2 ** ((upload * 7) % 11),
};

for (const [name, sizeOf] of Object.entries(SIZES)) {
  test(`uploads of ${name} are rewritten only a few times, and leave few small parts`, () => {
    const parts: ArchivedPart[] = [];
    let [uploaded, rewritten, smallMax] = [0, 0, 0];
    for (let upload = 0; upload < UPLOADS; upload += 1) {
      parts.push({ first: upload, end: upload + 1, bytes: sizeOf(upload), sha256: "" });
      uploaded += sizeOf(upload);
      const merged = parts.splice(firstToMerge(parts) ?? parts.length);
      const bytes = merged.reduce((sum, part) => sum + part.bytes, 0);
      if (merged[0] !== undefined) parts.push({ ...merged[0], end: upload + 1, bytes });
      rewritten += bytes;
      smallMax = Math.max(smallMax, parts.filter((part) => part.bytes < PART_BYTES).length);
    }
    assert.ok(rewritten <= 4 * uploaded, `Records were rewritten ${rewritten / uploaded} times`);
    assert.ok(smallMax <= 100, `${smallMax} small parts`);
  });
}
