// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { allPartitions, PARTITION_COUNT_MAX } from "../../../src/base/partitions.ts";
import { DELETE_KEYS } from "../../../src/service/log/delete-keys.ts";
import { ERASURE, readResumeToken } from "../../../src/service/log/deletion-progress.ts";
import type { DeleteKeysRequest } from "../../../src/service/log/deletion-tally.ts";
import { WholeTopic } from "../../../src/service/whole-topic.ts";

// Goal: an erasure of many partitions ends, although no call has time for all of them.
// Method: the partitions are fakes, and each call can erase a limited number. A partition that is asked again needs that time again.

const ERASURES_PER_CALL = 300;
const SCOPE = {
  named: "t",
  selector: { key: Uint8Array.of(1), isPrefix: true },
  validateOnly: false,
};
const TOPIC = { name: "t", id: 1, partitionCount: PARTITION_COUNT_MAX };

/** @returns the token of the error, or "" after a success */
async function call(topic: object, token: string, erase: (partition: number) => boolean) {
  const whole = {
    topic,
    node: { view: { access: { featureLevel: FEATURE_LEVEL } } },
    context: {
      server: { clock: { monotonicMs: () => 0 } },
      items: { reserve() {} },
      toError: (thrown: unknown) => thrown,
    },
    each: WholeTopic.prototype.each,
    async run(_: unknown, partition: number, { progress }: DeleteKeysRequest) {
      if (progress.places[0]?.stage === ERASURE && !erase(partition))
        throw new ProglogError("ERASURE_PENDING", "The time is over");
      return { keyCount: 0, jobCount: 0, keepsHistory: false };
    },
  } as unknown as WholeTopic;
  const request = { ...SCOPE, topic: "t", erase: true, progress: readResumeToken(token, SCOPE) };
  return await DELETE_KEYS.serveWhole(whole, request).then(
    () => "",
    (error: ProglogError) => error.metadata["resumeToken"] ?? assert.fail(error),
  );
}

test("a repeated call continues an erasure at the first partition that has not finished", async () => {
  const erased = new Set<number>();
  let token = "";
  for (let calls = 0; calls === 0 || token !== ""; calls += 1) {
    assert.ok(calls < 10, "The erasure does not end");
    let left = ERASURES_PER_CALL;
    token = await call(TOPIC, token, (partition) => {
      // The partitions after this one finish before it does.
      if (left === 0 || (calls === 0 && partition === 7)) return false;
      left -= 1;
      erased.add(partition);
      return true;
    });
  }
  assert.deepEqual(erased, new Set(allPartitions(PARTITION_COUNT_MAX)));
});

test("after a growth, an erasure begins again in all partitions", async () => {
  const small = { ...TOPIC, partitionCount: 4 };
  const token = await call(small, "", (partition) => partition < 3);
  const erased = new Set<number>();
  const grown = { ...TOPIC, id: 9, partitionCount: 5, generations: [small] };
  assert.equal(await call(grown, token, (partition) => erased.add(partition).size > 0), "");
  assert.deepEqual(erased, new Set(allPartitions(5)));
});
