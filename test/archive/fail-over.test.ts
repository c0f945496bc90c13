// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type RestoreTarget, restoreTopic } from "../../src/archive/restore.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { Several } from "../support/simulated/cluster.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";
import { contentOf, endingAt, sourceOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const SECOND_MS = 1_000;

/** Compacted as soon as there is something to compact. */
const COMPACTED = {
  compaction: 1,
  compactionMaxLagMs: SECOND_MS,
  conflictWindowRecords: 1,
  deletionRetentionMs: SECOND_MS,
  maxSegmentRecords: 16,
};

/** Calls whoever leads, again until it works: as the command line does. */
function targetIn(cluster: Several, onBlock: (count: number) => void): RestoreTarget {
  let [topic, id, blocks] = ["", 0, 0];
  const repeat = async <T>(work: () => Promise<T>): Promise<T> => {
    for (let left = 50; ; left -= 1) {
      try {
        return await work();
      } catch (error) {
        if (left === 0) throw error;
        await cluster.clock.advance(500);
      }
    }
  };
  const backupsOf = (name: string) => cluster.leader(name)?.node.topics.backups ?? assert.fail();
  return {
    async begin(name, { bytes, topicsMade }) {
      topic = name;
      id = await repeat(() => backupsOf("_cluster").begin(name, bytes, topicsMade, {}));
    },
    async restore(source, block) {
      blocks += 1;
      onBlock(blocks);
      return await repeat(() => backupsOf(topic).restore(topic, id, source, block, {}));
    },
    async end(source, endOffset, { bytes: state }) {
      const end = { endOffset, keepsRecords: false, state };
      await repeat(() => backupsOf(topic).end(topic, id, source, end, {}));
    },
  };
}

test("a compacted topic is restored while its leader is killed, and all replicas have the same", async () => {
  const old = await Several.three(1);
  await old.create("t", COMPACTED);
  const store = new MemoryStore();
  store.nowMs =
    (await old.run(sourceOf((await old.leads("t")).node, "t").capture())).timeUs / 1_000;
  for (let round = 0; round < 8; round += 1) {
    const records = Array.from({ length: 20 }, (_, at) => ({
      key: `k${at % 7}`,
      value: `${round}`,
    }));
    const deleted = { key: `k${round % 7}`, value: undefined };
    const topic = (await old.leads("t")).node.topics.topic("t");
    await old.run(topic.produce({ records: [...records, deleted].map(toBody) }));
    await old.clock.advance(10 * SECOND_MS);
    await old.run(backUpTopic(store, sourceOf((await old.leads("t")).node, "t"), DAY_MS));
  }
  const last = [{ key: "", value: "end" }].map(toBody);
  await old.run((await old.leads("t")).node.topics.topic("t").produce({ records: last }));
  await old.run(backUpTopic(store, sourceOf((await old.leads("t")).node, "t"), DAY_MS));
  // The archive has records that compaction removes only now.
  await old.clock.advance(180 * SECOND_MS);
  const content = await old.run(contentOf((await old.leads("t")).node, "t"));
  assert.ok(content.length < 20, `${content.length} records were not compacted`);
  await old.closeAll();

  const cluster = await Several.three(2);
  const [topic] = await topicsIn(store);
  assert.ok(topic !== undefined);
  let killed = "";
  const target = targetIn(cluster, (count) => {
    if (count !== 4) return;
    killed = cluster.leader("t")?.name ?? "";
    cluster.kill(killed);
  });
  await cluster.run(restoreTopic(store, topic, target), 600 * SECOND_MS);
  assert.notEqual(killed, "");
  await cluster.start(killed);
  await cluster.until(() => cluster.isReplicated("t"));
  // What compaction had removed after it was archived is removed again.
  await cluster.clock.advance(180 * SECOND_MS);
  for (const { name, node: server } of cluster.running()) {
    const found = await cluster.run(contentOf(server, "t"));
    assert.deepEqual(found, content, name);
  }
  await cluster.closeAll();
});

// Goal: a restore whose command ends before any of its requests, and whose leader ends too, is never a part of a topic, and
// goes on when it is run again. Method: one topic for each request.
test("a restore goes on at another leader, whichever request was the last", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  for (const text of ["a", "b", "c", "d"]) {
    await node.topics.topic("default").produce({ records: texts(text, "") });
    await backUpTopic(store, sourceOf(node, "default"), 0);
  }
  const content = await contentOf(node, "default");
  await node.close();
  const [topic] = await topicsIn(store);
  assert.ok(topic !== undefined);
  const cluster = await Several.three(2);
  for (let stop = 1, isDone = false; !isDone; stop += 1) {
    const name = `t${stop}`;
    const target = endingAt(
      stop,
      targetIn(cluster, () => {}),
    );
    isDone = await cluster.run(
      restoreTopic(store, topic, target, { name }).then(
        () => true,
        () => false,
      ),
    );
    const killed = (await cluster.leads(name)).name;
    cluster.kill(killed);
    await cluster.until(() => cluster.leader(name) !== undefined);
    const leader = await cluster.leads(name);
    const found = await cluster
      .run(contentOf(leader.node, name))
      .catch(({ reason }) => `${reason}`);
    // After the first request it is a new topic like any other.
    assert.deepEqual(found, isDone ? content : stop === 1 ? [] : "TOPIC_RESTORING", name);
    await cluster.run(
      restoreTopic(
        store,
        topic,
        targetIn(cluster, () => {}),
        { name },
      ),
    );
    assert.deepEqual(await cluster.run(contentOf((await cluster.leads(name)).node, name)), content);
    await cluster.start(killed);
  }
  await cluster.closeAll();
});
