// @tiers fast
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { assignedPartitions } from "../../../src/service/kafka/groups/subscription.ts";
import fc from "../../support/fast-check.ts";
import { encodeAssignment } from "../sim/product/kafka/consumer-protocol.ts";

const USER_DATA_BYTES = 8;

test("an assignment is read as it was written, and is unknown if it is cut off", () => {
  const place = fc.record({ name: fc.constantFrom("a", "ab", ""), index: fc.integer() });
  fc.assert(
    fc.property(fc.array(place), (partitions) => {
      const bytes = encodeAssignment({ plan: 0, partitions });
      const expected = partitions.filter(({ name }) => name === "a").map(({ index }) => index);
      assert.deepEqual(assignedPartitions(bytes, "a"), expected);
      for (let end = 1; end < bytes.length - USER_DATA_BYTES; end += 1)
        assert.equal(assignedPartitions(bytes.subarray(0, end), "a"), undefined);
    }),
  );
});
