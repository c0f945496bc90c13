/* A topic `t` that can split, on one server with a simulated clock, and its archive in memory. */

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { CutChoice } from "../../src/archive/cuts/cut-choice.ts";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import { membersOf, wholeTopics } from "../../src/archive/format/partitioned-topics.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { restorePartitions } from "../../src/archive/restore-partitions.ts";
import { TopicChoice } from "../../src/archive/restoring/topic-choice.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { encodeText } from "../../src/base/bytes.ts";
import { allPartitions, partitionOfKey } from "../../src/base/partitions.ts";
import { DAY_MS } from "../../src/base/units.ts";
import type { Node } from "../../src/cluster/node.ts";
import { placementSumOf } from "../../src/metadata/topic-commands.ts";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { startNode } from "../support/simulated/node.ts";
import { readToEnd } from "../support/topic-reads.ts";
import { toBody, toText } from "../topics/cleanup/mirror.ts";
import { partitionsOf, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

export const KEYS = Array.from({ length: 16 }, (_, at) => `key-${at}`);
const partitionOf = (key: string, count: number) => partitionOfKey(encodeText(key), count) ?? 0;

export const MOVED = KEYS.find((key) => partitionOf(key, 4) === 3) ?? assert.fail();
export const OF_PARENT =
  KEYS.map((key) => `other-${key}`).find((key) => partitionOf(key, 4) === 0) ?? assert.fail();

export const entriesOf = (node: Node) => node.work.catalogue.state.partitionsOf("t");

/** The records of each partition, as `OFFSET key=value`. */
export async function contentOf(node: Node): Promise<string[][]> {
  const content: string[][] = [];
  for (const { name } of entriesOf(node)) {
    const topic = node.topics.topic(name);
    const limits = { recordsMax: 100, bytesMax: 10_000 };
    const records = await readToEnd(topic, topic.status().firstOffset, limits);
    content.push(records.map(({ offset, body }) => `${offset} ${toText(body)}`));
  }
  return content;
}

export const without = (content: string[][], part: string) =>
  content.map((records) => records.filter((one) => !one.includes(part)));

async function startServer(t: TestContext, seed: number) {
  const { node, clock, fs } = await startNode({ seed, settings: { retentionIntervalMs: 1_000 } });
  t.after(() => (fs.isStopped ? undefined : node.close()));
  const wait = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 1) await clock.advance(1_000);
  };
  const append = (key: string, value?: string) => {
    const entries = entriesOf(node);
    const { name = "" } = entries[partitionOf(key, entries.length)] ?? {};
    return node.topics.topic(name).produce({ records: [toBody({ key, value })] });
  };
  /** @returns a time after the appends, and what the topic had then */
  const write = async (value: string) => {
    for (const key of KEYS) await append(key, value);
    await clock.advance(10);
    const moment = { untilUs: clock.wallUs(), content: await contentOf(node) };
    await clock.advance(10);
    return moment;
  };
  const split = async (partitionCount: number, seconds = 5) => {
    const { catalogue } = node.work;
    const { id = 0 } = catalogue.state.partitioned("t") ?? catalogue.state.get("t") ?? {};
    const command = { name: "t", topicId: id, topicCountMax: 100, partitionCount };
    const placementSum = placementSumOf(catalogue.state.partitionsOf("t"));
    await catalogue.submit({ kind: "split", ...command, placementSum });
    await wait(seconds);
  };
  return { node, clock, fs, wait, append, write, split };
}

export async function begin(t: TestContext, settings: TopicSettings = {}) {
  const server = await startServer(t, 1);
  const { node, clock } = server;
  await node.topics.create("t", settings);
  const store = new MemoryStore();
  const save = (source: PartitionSource) => {
    store.nowMs = clock.wallUs() / 1_000;
    return backUpTopic(store, source, 7 * DAY_MS);
  };
  const backUp = async (partitions = allPartitions(entriesOf(node).length)) => {
    for (const at of partitions) await save(sourceOf(node, entriesOf(node)[at]?.name ?? ""));
    await clock.advance(10);
  };
  const restore = async (options: Parameters<typeof restorePartitions>[3] = {}) => {
    const target = await startServer(t, 2);
    const topics = wholeTopics(await topicsIn(store));
    const choice = new TopicChoice(store, topics, undefined, options.untilUs);
    const topic = (await choice.topicNamed("t", false)) ?? assert.fail();
    const partitions = membersOf(topic);
    const cut = await new CutChoice(store, topic.clusterId).findLatest({ ...options, partitions });
    const results = topic.partitions
      ? await restorePartitions(store, topic, partitionsOf(target.node), { ...options, cut })
      : [await restoreTopic(store, topic, targetOf(target.node), { ...options, cut })];
    return { ...target, cut, results, content: await contentOf(target.node) };
  };
  const open = (partition: number) => {
    const { clusterId } = node.work.catalogue.state;
    return PartitionArchive.openToRestore(store, clusterId, entriesOf(node)[partition]?.id ?? 0);
  };
  return { ...server, store, save, backUp, restore, open };
}
