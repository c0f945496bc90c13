import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { verifyTopics } from "../../src/archive/verify-archive.ts";
import { DAY_MS } from "../../src/base/units.ts";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";
import { contentOf, sourceOf, targetOf } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

export const WEEK_MS = 7 * DAY_MS;

/** A topic on a simulated clock whose blocks have two offsets, and its archive in memory. */
export async function start(t: TestContext, settings: TopicSettings = {}) {
  const { node, clock } = await startNode({ seed: 1, settings: { retentionIntervalMs: 1_000 } });
  t.after(() => node.close());
  await node.topics.create("t", settings);
  const topic = node.topics.topic("t");
  const store = new MemoryStore();
  const whole = sourceOf(node, "t");
  const reads: number[] = [];
  const source: PartitionSource = {
    capture: whole.capture,
    read(first, end) {
      reads.push(first);
      return whole.read(first, Math.min(end, first + 2));
    },
  };
  const { clusterId, topicId } = await source.capture();
  const open = () => PartitionArchive.openToWrite(store, clusterId, topicId);
  /** @returns also the time of the backup, and what the topic had then */
  const backUp = async () => {
    await clock.advance(10);
    store.nowMs = clock.wallUs() / 1_000;
    reads.length = 0;
    const done = await backUpTopic(store, source, WEEK_MS);
    const [timeUs, content] = [clock.wallUs(), await contentOf(node, "t")];
    await clock.advance(10);
    return { ...done, timeUs, content };
  };
  const append = async (count: number, value = "some value") => {
    for (let at = 0; at < count; at += 1) await topic.produce({ records: texts(value) });
  };
  const restored = async (untilUs?: number) => {
    const { node: other } = await startNode({ seed: 2 });
    try {
      await restoreTopic(store, { clusterId, topicId, name: "t" }, targetOf(other), { untilUs });
      return await contentOf(other, "t");
    } finally {
      await other.close();
    }
  };
  const verify = async (isFull = true) => {
    for await (const found of verifyTopics(store, clusterId, { isFull, names: [] })) return found;
    return assert.fail("no topic");
  };
  const keys = (directory: string) =>
    [...store.objects.keys()].filter((key) => key.includes(`/${directory}/`)).sort();
  /** @param share of the object's size: where a byte is changed */
  const flip = (key = "", share = 0.5) => {
    const bytes = store.objects.get(key) ?? assert.fail(key);
    const at = Math.floor(bytes.length * share);
    store.objects.set(key, bytes.with(at, (bytes[at] ?? 0) ^ 1));
  };
  const leap = (ms: number) => clock.jumpWall(ms * 1_000);
  const write = (key: string, value?: string) => {
    return topic.produce({ records: [toBody({ key, value })] });
  };
  const compact = async () => {
    for (let round = 0; round < 20; round += 1) await clock.advance(1_000);
  };
  const tools = { write, compact, open, backUp, append, restored, verify, keys, flip, leap };
  return { node, clock, topic, store, source, reads, clusterId, topicId, ...tools };
}
