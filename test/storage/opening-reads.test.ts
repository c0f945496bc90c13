import assert from "node:assert/strict";
import { test } from "node:test";
import { OpenSegments } from "../../src/storage/open-segments.ts";

test("any number of stuck readers open few segments, and delay neither open segments nor other logs", async () => {
  const segments = new OpenSegments(16);
  const segment = (isOpen: boolean) => ({ isOpen, rest: async () => {} });
  const disk = Promise.withResolvers<void>();
  let openedCount = 0;
  const reads = Array.from({ length: 1_000 }, () =>
    segments.read("cold", segment(false), () => {
      openedCount += 1;
      return disk.promise;
    }),
  );
  await segments.read("cold", segment(true), async () => {});
  await segments.read("other", segment(false), async () => {});
  assert.equal(openedCount, 6);
  disk.resolve();
  await Promise.all(reads);
  assert.equal(openedCount, 1_000);
});
