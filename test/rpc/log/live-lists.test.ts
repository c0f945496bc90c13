// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { clientsOf, failsWith, text } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

// Goal: a read that continues a list fails when a trim removes one of its keys, and only then.

const topic = "chat";
const SMALL_FILES = { keyFileRecords: 16, recentBytesMax: 0, topicRecentBytesMax: 0 };
const ANN = text("ann/");

async function start(t: TestContext) {
  const { log, topics } = clientsOf((await startNodeApi(t, {}, SMALL_FILES)).port);
  await topics.createTopic({ topic, settings: { retentionAge: { seconds: 86_400n } } });
  return {
    log,
    append: (key: string, deletion = false) =>
      log.produce({ topic, records: [{ key: text(key), deletion }] }),
    trim: (offset: number) => topics.trimTopic({ topic, beforeOffset: BigInt(offset) }),
    from: (value: bigint, cleanOffset: bigint) =>
      ({
        topic,
        key: ANN,
        keyIsPrefix: true,
        start: { case: "offset", value },
        cleanOffset,
      }) as const,
  };
}

test("a waiting tail fails as soon as the latest record of a key is trimmed", async (t) => {
  const { log, append, trim, from } = await start(t);
  for (const key of ["ann/1", "ann/2"]) await append(key);
  const { readOffset, cleanOffset } = await log.listKeys({ topic, keyPrefix: ANN });
  const tail = log.consumeStream(from(readOffset, cleanOffset))[Symbol.asyncIterator]();
  const nextRecord = async () => {
    while ((await tail.next()).value.records.length === 0);
  };
  await append("ann/1");
  await nextRecord();
  await trim(1);
  await append("ann/3");
  await nextRecord();
  await trim(2);
  await failsWith(nextRecord(), "DELETIONS_MISSED");
});

for (const seed of seedsFromEnv(2)) {
  test(`a list and its reads have the keys that the topic has, or fail (seed ${seed})`, async (t) => {
    const { log, append, trim, from } = await start(t);
    const random = makeRandom(seed);
    const latest = new Map<string, number>();
    const list = async () => {
      const page = await log.listKeys({
        topic,
        keyPrefix: ANN,
        pageSize: integerFrom(random, 1, 6),
      });
      return await log.consume(from(page.readOffset, page.cleanOffset));
    };
    let [position, firstOffset, failureCount] = [await list(), 0, 0];
    const read = () => log.consume(from(position.resumeOffset, position.cleanOffset));
    for (let offset = 0; offset < 120; offset += 1) {
      const key = `${random() < 0.7 ? "ann" : "bob"}/${integerFrom(random, 0, 4)}`;
      const isDeletion = random() < 0.2;
      await append(key, isDeletion);
      if (isDeletion || key.startsWith("bob")) latest.delete(key);
      else latest.set(key, offset);
      position = await read();
      if (random() < 0.85) continue;
      firstOffset = integerFrom(random, firstOffset, offset);
      await trim(firstOffset);
      const lost = [...latest].filter(([, at]) => at < firstOffset);
      for (const [gone] of lost) latest.delete(gone);
      if (lost.length === 0) continue;
      await failsWith(read(), "DELETIONS_MISSED");
      failureCount += 1;
      position = await list();
    }
    assert.ok(failureCount > 0);
  });
}
