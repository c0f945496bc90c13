import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { PartitionedReader } from "../../src/client-core/partitioned-reader.ts";
import { splitFields } from "../../src/client-core/wire.ts";
import {
  ConsumeRequestSchema,
  ConsumeResponseSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { CLOCK } from "../../src/sdk/clock.ts";
import { SeededRandom } from "../../src/testing/random.ts";

// Goal: the memory and the calls of a read do not grow with the partition count.
// Method: 1,024 partitions in memory, whose records are larger than their share of the memory.

const PARTITION_COUNT = 1_024;
const VALUE = new Uint8Array(100_000);

test("a reader that stands still holds a bounded amount, and then gets every record", async () => {
  let [callCount, callsMax, fetchedCount] = [0, 0, 0];
  const turn = () => new Promise((resolve) => setImmediate(resolve));
  const records = [{ offset: 0n, record: { value: VALUE } }];
  const page = { records, resumeOffset: 1n, highWatermark: 1n };
  const response = toBinary(ConsumeResponseSchema, create(ConsumeResponseSchema, page));
  const reader = new PartitionedReader({
    clock: CLOCK,
    random: new SeededRandom(1),
    signal: new AbortController().signal,
    topic: "t",
    topicId: 7,
    partitionCount: PARTITION_COUNT,
    start: {},
    follows: false,
    calls: {
      async consume(request) {
        assert.equal(fromBinary(ConsumeRequestSchema, request).topicId, 7n);
        callCount += 1;
        callsMax = Math.max(callsMax, callCount);
        await turn();
        callCount -= 1;
        fetchedCount += 1;
        return splitFields(response);
      },
      consumeStream: () => assert.fail("a finite read needs no stream"),
      failureOf: () => ({ reason: undefined, message: "", isRetryable: false, mayBeDone: false }),
      error: (_, message) => new Error(message),
      inPartition: (thrown) => thrown,
    },
  });
  const partitions = new Set<number>();
  for await (const message of reader.messages()) {
    while (callCount > 0) await turn();
    assert.ok((fetchedCount - partitions.size) * VALUE.length < 50 * 2 ** 20);
    message.forEachRecord((_, partition) => Boolean(partitions.add(partition)));
  }
  assert.deepEqual(
    [partitions.size, fetchedCount, callsMax],
    [PARTITION_COUNT, PARTITION_COUNT, 3],
  );
  assert.equal(reader.mark()(), `c${"1-".repeat(PARTITION_COUNT)}7`);
});
