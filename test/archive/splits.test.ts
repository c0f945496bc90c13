// @tiers ci release
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { CutWriter } from "../../src/archive/cuts/cut-writer.ts";
import { listedTopics } from "../../src/archive/format/cluster-archive.ts";
import { wholeTopics } from "../../src/archive/format/partitioned-topics.ts";
import { TopicChoice } from "../../src/archive/restoring/topic-choice.ts";
import { AbortSource } from "../../src/base/abortable.ts";
import { encodeText } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { ERASE_AUTO } from "../../src/base/setting-definitions.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { readStoppedServer } from "../../src/cluster/backup/stopped-server.ts";
import { RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import { ORDER_NONE } from "../../src/topics/definitions/settings.ts";
import { OUTCOME_DONE } from "../../src/topics/groups/commands.ts";
import { GroupsHandle } from "../../src/topics/groups-handle.ts";
import type { Partition } from "../../src/topics/topics.ts";
import { testCore } from "../support/raft-core.ts";
import { readOnly } from "../support/read-only.ts";
import { nodeOptions } from "../support/simulated/node.ts";
import { isAtLeast } from "../support/tier.ts";
import { toBody } from "../topics/cleanup/mirror.ts";
import { sourceOf, topicsIn } from "./local-topics.ts";
import { begin, contentOf, entriesOf, KEYS, MOVED, OF_PARENT, without } from "./split-topic.ts";

// Goal: a topic that has split is restored to any time with the partitions that it had then, and each record once.

const STRIDE = isAtLeast("release") ? 1 : 11;

test("every time is restored with its partitions, also between the last backup and two splits", async (t) => {
  const { backUp, clock, open, restore, split, write } = await begin(t);
  const moments = [await write("a")];
  await backUp();
  moments.push(await write("b"));
  await split(2);
  moments.push(await write("c"));
  await split(4);
  moments.push(await write("d"));
  await backUp();
  const check = async () => {
    for (const { untilUs, content } of moments)
      assert.deepEqual((await restore({ untilUs })).content, content);
  };
  await check();
  clock.jumpWall(3 * DAY_MS * 1_000);
  await backUp();
  assert.equal((await open(0)).head?.earlier.length, 1, "The parent keeps its foreign records");
  assert.equal((await open(1)).head?.earlier.length, 0, "A child is uploaded twice");
  await check();
});

test("without a state from before the split, an earlier time gets the later partitions, which then accept all offsets", async (t) => {
  const { backUp, node, restore, split, write } = await begin(t);
  const { untilUs } = await write("a");
  await write("b");
  await split(2);
  await backUp();
  const restored = await restore({ untilUs });
  assert.deepEqual(restored.content, without(await contentOf(node), "=b"));
  const child = restored.node.topics.topic("t~1");
  await child.produce({
    records: [toBinary(RecordSchema, create(RecordSchema, { value: encodeText("keyless") }))],
  });
  assert.match((await contentOf(restored.node))[1]?.at(-1) ?? "", /keyless/);
  await restored.wait(5);
  await restored.split(4);
  assert.equal((await restored.write("c")).content.flat().length, 2 * KEYS.length + 1);
});

test("a child without a backup is refused, or restored from its parent's last backup before the split", async (t) => {
  const { backUp, restore, split, write } = await begin(t, { partitions: 2 });
  const before = await write("a");
  await backUp();
  const unsaved = await write("b");
  await split(4);
  const { content } = await write("c");
  assert.deepEqual((await restore()).content, before.content);
  await backUp([0]);
  const refusal = {
    reason: "ARCHIVE_INCOMPLETE",
    message: /partition 2 .*before the topic was split/,
  };
  await assert.rejects(restore(), refusal);
  const partial = await restore({ allowsMissing: true });
  const old = without(without(content, "=b"), "=c");
  assert.deepEqual(partial.content, old.with(0, content[0] ?? []));
  assert.match(partial.results[2]?.notes.join() ?? "", /lacks everything after/);
  assert.deepEqual((await restore({ untilUs: before.untilUs })).content, before.content);
  await assert.rejects(restore({ untilUs: unsaved.untilUs }), { reason: "ARCHIVE_INEXACT" });
});

test("a topic is found by its name if only the cluster's list was saved since its split", async (t) => {
  const { backUp, clock, node, split, store, write } = await begin(t);
  const firstId = entriesOf(node)[0]?.id;
  await write("a");
  await backUp();
  await split(2);
  const topics = listedTopics(entriesOf(node).map((entry) => ({ ...entry, topicId: entry.id })));
  const list = { clusterId: "", timeUs: clock.wallUs(), topics };
  const choice = new TopicChoice(store, wholeTopics(await topicsIn(store)), list, undefined);
  assert.notEqual(topics[0]?.topicId, firstId);
  assert.equal((await choice.topicNamed("t", false))?.topicId, firstId);
});

test("an upload that a split overtakes does not save the earlier state with gaps", async (t) => {
  const { node, restore, save, split, write } = await begin(t, { partitions: 2 });
  await write("a");
  await save(sourceOf(node, "t~0"));
  const { capture, read } = sourceOf(node, "t~1");
  await save({
    capture,
    async read(first, end) {
      if (entriesOf(node).length === 2) await split(4);
      return await read(first, end);
    },
  });
  await assert.rejects(restore(), { reason: "ARCHIVE_INCOMPLETE" });
});

for (const [what, deletionRetentionMs, isSavedFirst] of [
  ["is in its archive", DAY_MS, true],
  ["has left between two of its backups", 2_000, true],
  ["has left before its first backup", 2_000, false],
] as const)
  test(`a key that a child has deleted does not return before the split, if the tombstone ${what}`, async (t) => {
    const settings = {
      eraseDeletedKeys: ERASE_AUTO,
      compactionMaxLagMs: 2_000,
      deletionRetentionMs,
    };
    const { append, backUp, clock, restore, split, wait, write } = await begin(t, settings);
    const { untilUs, content } = await write("a");
    await backUp();
    await split(4);
    if (isSavedFirst) await backUp();
    await append(MOVED);
    // The parent removes a tombstone too, so that its uploads are compared.
    await append(OF_PARENT);
    await wait(20);
    for (let round = 0; round < 2; round += 1) {
      await backUp();
      assert.deepEqual((await restore({ untilUs })).content, without(content, ` ${MOVED}=`));
      clock.jumpWall(3 * DAY_MS * 1_000);
    }
    assert.deepEqual((await restore({ untilUs, undoesDeletions: true })).content, content);
  });

test("a damaged part from before the split is repaired with the children's records", async (t) => {
  const { backUp, open, restore, split, store, write } = await begin(t);
  const { untilUs, content } = await write("a");
  await backUp();
  await split(2);
  await backUp();
  const archive = await open(0);
  store.objects.delete(archive.keyOf(archive.head?.parts[0] ?? assert.fail()));
  await backUp();
  assert.deepEqual((await restore({ untilUs })).content, content);
});

async function receive({ groups }: Partition, member: string) {
  const call = { group: "g", member, sequence: 0, settlements: [], recordsMax: 100 };
  const limits = { bytesMax: 10_000, waitMs: 0 };
  const { signal } = new AbortController();
  const { received } = await groups.receive({ ...call, ...limits }, new AbortSource(), signal);
  return received.delivered;
}

for (const when of ["before", "after"])
  test(`the jobs that were running at a split run once more, with a state from ${when} it`, async (t) => {
    const { backUp, node, restore, split, write } = await begin(t);
    await write("a");
    const topic = node.topics.topic("t");
    await topic.groups.create("g", 0, { order: ORDER_NONE, leaseMs: 20_000 });
    const { deliveryId = 0 } = (await receive(topic, "m")) ?? {};
    const done = { deliveryId, offsets: [0, 1, 2, 3], outcome: OUTCOME_DONE, reason: "" };
    const settlements = [{ ...done, delayMs: undefined }];
    await topic.groups.settle({ group: "g", member: "m", sequence: 0, settlements });
    await backUp();
    await split(4);
    const { untilUs, content } = await write("b");
    await backUp();
    const restored = await restore(when === "before" ? { untilUs } : {});
    await restored.wait(40);
    const delivered: number[][] = [];
    for (const { name } of entriesOf(restored.node)) {
      const { offsets = [] } = (await receive(restored.node.topics.topic(name), "n")) ?? {};
      delivered.push([...offsets].sort((left, right) => left - right));
    }
    const offsets = content.map((records) => records.map((one) => Number.parseInt(one, 10)));
    assert.deepEqual(
      delivered,
      offsets.map((own) => own.filter((offset) => offset > 3)),
    );
  });

for (const saved of ["all partitions", "the parent", "the parent, without the cut's records"])
  test(`a cut from before a split gives each child the records of its parent, or fails (saved: ${saved})`, async (t) => {
    const { backUp, clock, node, restore, split, store, write } = await begin(t);
    const { transactions } = node.cluster;
    const commit = async (id: string, key = MOVED) => {
      const partitionId = entriesOf(node).at(key === MOVED ? -1 : 0)?.id ?? 0;
      const part = { records: [toBody({ key, value: id })], conditions: [], readOnly: [] };
      const ids = [partitionId, node.topics.topic("default").info.id];
      const plan = async () => ids.map((one) => ({ ...part, partitionId: one }));
      const options = { firstAttemptMs: undefined, writer: undefined, settlement: undefined };
      await transactions.commit(partitionId, { id, plan, ...options }, new AbortSource());
      await clock.advance(2_000);
    };
    await write("a");
    if (saved !== "all partitions") await backUp();
    await commit("early");
    await new CutWriter(store, transactions.cuts).write(
      (await transactions.cuts.take()) ?? assert.fail(),
    );
    if (saved === "the parent") await backUp();
    await split(4);
    const expected = await contentOf(node);
    await commit("late");
    if (saved !== "all partitions") await commit("later", OF_PARENT);
    await backUp(saved === "all partitions" ? undefined : [0]);
    if (saved.includes("without"))
      return await assert.rejects(restore(), { reason: /^ARCHIVE_IN(COMPLETE|EXACT)$/ });
    const { cut, content } = await restore();
    assert.deepEqual([cut?.number, content], [1, expected]);
  });

for (const when of ["before", "after"])
  test(`a running job and the output of its transaction agree at a cut ${when} that`, async (t) => {
    const { backUp, node, restore, split, store, wait, write } = await begin(t);
    const { transactions } = node.cluster;
    await write("a");
    const { groups, info } = node.topics.topic("t");
    const commit = async (id: string, deliveryId: number, offsets: number[]) => {
      const part = {
        records: [toBody({ key: OF_PARENT, value: id })],
        conditions: [],
        readOnly: [],
      };
      const plan = async () => [{ ...part, partitionId: info.id }];
      const settlement = { group: "g", deliveries: [{ deliveryId, offsets, earlierOffsets: [] }] };
      const options = { firstAttemptMs: undefined, writer: undefined, settlement };
      await transactions.commit(info.id, { id, plan, ...options }, new AbortSource());
      await wait(2);
    };
    const saveCut = async () => {
      const taken = (await transactions.cuts.take()) ?? assert.fail();
      await new CutWriter(store, transactions.cuts).write(taken);
      await backUp();
    };
    await groups.create("g", 0, { order: ORDER_NONE, leaseMs: 20_000 });
    const { deliveryId = 0 } = (await receive(node.topics.topic("t"), "m")) ?? {};
    const job = KEYS.indexOf(MOVED);
    await commit(
      "early",
      deliveryId,
      [...KEYS.keys()].filter((offset) => offset !== job),
    );
    await split(4);
    const child = node.topics.topic("t~3");
    const { mock } = t.mock.method(GroupsHandle.prototype, "takeOver", async () => {
      throw new ProglogError("NOT_LEADER", "The child has not received the outcome yet");
    });
    if (when === "before") await saveCut();
    await commit("output", deliveryId, [job]);
    if (when === "after") await saveCut();
    mock.restore();
    await wait(5);
    assert.equal(await receive(child, "n"), undefined);
    await backUp(when === "before" ? undefined : [0]);

    const restored = await restore();
    await restored.wait(40);
    const { offsets = [] } = (await receive(restored.node.topics.topic("t~3"), "n")) ?? {};
    const hasOutput = restored.content.flat().some((record) => record.endsWith("=output"));
    assert.deepEqual([hasOutput, offsets], when === "before" ? [false, [job]] : [true, []]);
  });

test("a server that has stopped at any step of a split gives each record once", async (t) => {
  const counts = new Set<number>();
  for (let stop = 1, isStopped = true; isStopped; stop += STRIDE) {
    const { clock, fs, restore, save, split, write } = await begin(t);
    const { content } = await write("a");
    fs.stopAtChange(stop);
    split(2, 0).catch(() => {});
    await clock.advance(500);
    ({ isStopped } = fs);
    fs.crash();
    const stopped = fs.reopen();
    const options = { ...nodeOptions(stopped, 7), fs: readOnly(stopped), clock, core: testCore() };
    await readStoppedServer(options, async ({ topics }) => {
      for (const topic of topics)
        await save("source" in topic ? topic.source : assert.fail(topic.missing));
    });
    const restored = await restore();
    assert.deepEqual(restored.content.flat().sort(), content.flat().sort(), `step ${stop}`);
    counts.add(restored.content.length);
  }
  assert.deepEqual([...counts], [1, 2]);
});
