// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { measureBatch } from "../../../src/kafka/records/encode-batch.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { FETCH_PARTITION } from "../../../src/service/kafka/fetch.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { FakeCall } from "../../support/fake-call.ts";
import { FakeTopics } from "../../support/fake-topics.ts";

type ServingNode = Parameters<typeof FETCH_PARTITION.serve>[0];

test("a Fetch without records passes a gap only at the end of the partition", async () => {
  const topic = new FakeTopics().topic("default");
  const node = { topicOf: () => topic } as unknown as ServingNode;
  const context = Object.assign(new FakeCall(), {
    keepingShare: <T>(read: () => T) => read(),
  }) as unknown as RequestContext;
  const request = {
    topic: "default",
    offset: 0,
    bytesMax: 1_000,
    maySplit: false,
    decompresses: false,
    measure: measureBatch,
    sizeOfBatch: () => assert.fail("No batch fits"),
  };
  const fetch = async () => {
    const { recordCount, resumeOffset } = await FETCH_PARTITION.serve(
      node,
      request,
      context,
      "leader",
    );
    return { recordCount, resumeOffset };
  };
  const records = [recordOfValue(Uint8Array.of(1))];
  await topic.produce({ records });
  topic.remove(0);
  assert.deepEqual(await fetch(), { recordCount: 0, resumeOffset: 1 });

  // The gap is now followed by a stored batch for which the response has no room.
  await topic.produce({ records });
  topic.readBatches = async (offset = 0) => ({
    frames: [],
    retryOffset: offset + 1,
    isTooLarge: offset === 1,
  });
  assert.deepEqual(await fetch(), { recordCount: 0, resumeOffset: 0 });
});
