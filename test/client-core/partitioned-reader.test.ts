import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  PartitionedReader,
  type PartitionedReadOptions,
} from "../../src/client-core/partitioned-reader.ts";
import { splitFields } from "../../src/client-core/wire.ts";
import {
  ConsumeRequestSchema,
  ConsumeResponseSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { CLOCK } from "../../src/sdk/clock.ts";
import { SeededRandom } from "../../src/testing/random.ts";

// Goal: the memory and the calls of a read do not grow with the partition count, and the records of a key stay in order.
// Method: partitions in memory, which are slow, fail, or have records that are larger than their share of the memory.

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
    isByKey: true,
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
      timeoutError: (message) => new Error(message),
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

interface Grown extends Pick<PartitionedReadOptions, "follows" | "partitionCount"> {
  readonly value?: Uint8Array;
  /** Runs before each response of the last partition. */
  readonly hinder: () => Promise<unknown>;
}

async function turns(count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1) await new Promise((resolve) => setImmediate(resolve));
}

/** Reads one record from each partition. The last partition has the oldest one, and every timer but that for silence fires at once. */
async function timesOf({ hinder, value = new Uint8Array(), ...options }: Grown): Promise<number[]> {
  const { partitionCount } = options;
  const respond = async (request: Uint8Array) => {
    const { topic, start } = fromBinary(ConsumeRequestSchema, request);
    const timeUs = partitionCount - Number(topic.slice("t~".length));
    if (timeUs === 1) await hinder();
    const record = { offset: 0n, appendTimeUnixUs: BigInt(timeUs), record: { value } };
    const records = start.case === undefined ? [record] : [];
    const page = create(ConsumeResponseSchema, { records, resumeOffset: 1n, highWatermark: 1n });
    return splitFields(toBinary(ConsumeResponseSchema, page));
  };
  const reader = new PartitionedReader({
    ...options,
    clock: { ...CLOCK, schedule: (ms, fire) => (ms < 1e6 ? soon(fire) : () => {}) },
    random: new SeededRandom(1),
    signal: new AbortController().signal,
    topic: "t",
    topicId: 7,
    isByKey: false,
    triesMax: 10,
    start: {},
    calls: {
      watchesSilence: true,
      consume: respond,
      async *consumeStream(request) {
        yield await respond(request);
        await new Promise(() => {});
      },
      failureOf: () => ({ reason: "NO_QUORUM", message: "", isRetryable: true, mayBeDone: false }),
      timeoutError: (message) => new Error(message),
      inPartition: (thrown) => thrown,
    },
  });
  const times: number[] = [];
  for await (const message of reader.messages()) {
    message.forEachRecord(({ appendTimeUs }) => times.push(appendTimeUs) > 0);
    if (times.length === partitionCount) break;
  }
  return times;
}

function soon(fire: () => void): () => void {
  const immediate = setImmediate(fire);
  return () => clearImmediate(immediate);
}

for (const [what, follows] of [
  ["a read of a grown topic", false],
  ["a tail of a grown topic", true],
] as const) {
  test(`${what} waits for a slow partition`, async () => {
    const hinder = () => turns(20);
    assert.deepEqual(await timesOf({ follows, partitionCount: 3, hinder }), [1, 2, 3]);
  });

  test(`${what} waits for a partition that fails for a while`, async () => {
    let failures = 3;
    const hinder = async () => {
      failures -= 1;
      if (failures >= 0) throw new Error("no leader");
    };
    assert.deepEqual(await timesOf({ follows, partitionCount: 3, hinder }), [1, 2, 3]);
  });

  test(`${what} waits for all partitions, even if their first records exceed its memory`, async () => {
    const value = new Uint8Array(4_000_000);
    const times = await timesOf({ follows, partitionCount: 18, value, hinder: () => turns(1) });
    assert.deepEqual(
      times,
      Array.from({ length: 18 }, (_, at) => at + 1),
    );
  });
}
