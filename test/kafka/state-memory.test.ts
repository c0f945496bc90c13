// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../src/base/errors.ts";
import { KIB } from "../../src/base/units.ts";
import { PRODUCER_IDLE_MS } from "../../src/cluster/memory/producer-memory.ts";
import type { Node } from "../../src/cluster/node.ts";
import { SWEEP_MS } from "../../src/cluster/transactions/sweeper.ts";
import { TRANSACTIONAL_SUFFIX } from "../../src/storage/batches/kafka-format.ts";
import { FINISHED_PRODUCER_BYTES } from "../../src/topics/producers/finished-producers.ts";
import { KAFKA_PRODUCER_BYTES, RETRY_MS } from "../../src/topics/producers/kafka-producers.ts";
import { ownedId, ownerFor } from "../../src/topics/producers/producer-owners.ts";
import { PRODUCERS_MAX } from "../../src/topics/producers/producer-slots.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { commit } from "./support/offsets.ts";

const settings = { clientStateBytesMax: 64 * KIB, retentionIntervalMs: 60_000 };

test("a topic's offsets cannot take the memory of other topics, and existing groups continue", async () => {
  const { clock, node } = await startNode({ settings });
  await node.topics.create("wide", { partitions: 4 });
  await node.topics.create("other", {});
  const metadata = "m".repeat(100);
  let count = 0;
  while ((await commit(node, `g${count}`, "wide", [1, 1, 1, 1], { metadata })).at(-1) === "ok") {
    count += 1;
    await clock.advance(100);
    assert.ok(count < 32, "the topic has more than half of the budget");
  }
  assert.deepEqual(await commit(node, "new", "wide", [1], { metadata }), ["GROUP_LIMIT"]);
  assert.deepEqual(await commit(node, "g0", "wide", [2], { metadata }), ["ok"]);
  const longest = { metadata: "m".repeat(4_096) };
  const grown = await commit(node, "g1", "wide", [3, 3, 3, 3], longest);
  assert.deepEqual([grown[0], grown[3]], ["ok", "GROUP_LIMIT"]);
  await commit(node, "g1", "wide", [null, null, null, null]);
  await clock.advance(300);
  assert.deepEqual(await commit(node, "new", "wide", [1], { metadata }), ["ok"]);
  assert.deepEqual(await commit(node, "new", "other", [1], { metadata }), ["ok"]);
});

/** By default, each producer has a caller of its own. */
function appenderOf(node: Node, caller?: string, application = "app") {
  return (id: string, sequence = 0, name = "busy") => {
    const topic = node.topics.topic(name);
    const kafkaProducer = { id, epoch: 0, sequence, mayResume: false };
    const producer = { id, caller: caller ?? id, clientId: `${application}-${id}` };
    return node.cluster.kafka.admitProducer(topic.info.id, producer, () =>
      topic.produce({ records: texts("x"), kafkaProducer }),
    );
  };
}

for (const owner of [undefined, ownerFor("device")]) {
  test(`a flood of producers ${owner ? "with" : "without"} an owner evicts none that may retry`, async () => {
    const { clock, node } = await startNode({ settings: { retentionIntervalMs: 60_000 } });
    await node.topics.create("busy", {});
    const append = (id: string, of = owner) => appenderOf(node)(ownedId(of, id));
    await append("a");
    await Promise.allSettled(Array.from({ length: PRODUCERS_MAX }, (_, at) => append(`${at}`)));
    assert.equal((await append("a")).duplicate, true);
    await assert.rejects(append("b"), /too many idempotent producers/);
    await append("b", ownerFor("another device"));
    await clock.advance((owner ? PRODUCER_IDLE_MS : RETRY_MS) + 120_000);
    await append("b");
  });
}

test("producers whose transactions have ended make room at once", async () => {
  const { node } = await startNode();
  await node.topics.create("busy", {});
  const append = appenderOf(node);
  await Promise.all(
    Array.from({ length: PRODUCERS_MAX }, (_, at) => append(at + TRANSACTIONAL_SUFFIX)),
  );
  assert.equal((await append("a")).firstOffset, PRODUCERS_MAX);
});

test("new producers wait while memory is used up, until idle ones are forgotten", async () => {
  const { clock, node } = await startNode({ settings });
  await node.topics.create("busy", {});
  await node.topics.create("other", {});
  const append = appenderOf(node);
  const countMax = Math.floor(settings.clientStateBytesMax / 2 / KAFKA_PRODUCER_BYTES);
  for (let at = 0; at < countMax; at += 1) await append(`p${at}`);
  await assert.rejects(
    append("new"),
    (error) => hasReason(error, "RATE_LIMITED") && /64 ?KiB.*--memory-limit/.test(error.message),
  );
  await append("new", 0, "other");

  await clock.advance(PRODUCER_IDLE_MS - 120_000);
  await append("p0", 1);
  await assert.rejects(append("new"), { reason: "RATE_LIMITED" });
  await clock.advance(240_000);
  await append("new");
  assert.equal((await append("p0", 1)).duplicate, true);
  await assert.rejects(append("p1", 1), { reason: "PRODUCER_UNKNOWN" });
});

for (const [limit, options] of [
  [/remembers 4096/, { settings: { journalBytesMax: 4_096 * KIB } }],
  [/--memory-limit/, { settings }],
] as const) {
  test(`at the limit ${limit}, other applications, other callers and transactions get producers`, async () => {
    const { clock, node } = await startNode(options);
    await node.topics.create("busy", {});
    let next = 0;
    for (const append of [
      appenderOf(node, "a", "flood"),
      appenderOf(node, "a"),
      appenderOf(node),
    ]) {
      await append(`${next++}`);
      await Promise.allSettled(Array.from({ length: PRODUCERS_MAX }, () => append(`${next++}`)));
      await assert.rejects(append(`${next++}`), limit);
    }
    await clock.advance(2 * SWEEP_MS);
    const append = appenderOf(node, "a", "flood");
    await append(`1${TRANSACTIONAL_SUFFIX}`);
    assert.equal((await append("0")).duplicate, true);
    const state = stateOf(node);
    assert.equal(
      PartitionState.decode(state.encode()).kafkaProducers.count,
      state.kafkaProducers.count,
    );
  });
}

test("finished transactional producers stay within their budget, and lock out nobody", async () => {
  const { clock, node } = await startNode({ settings });
  await node.topics.create("busy", {});
  const append = appenderOf(node, "a");
  const countMax = Math.floor(settings.clientStateBytesMax / 2 / FINISHED_PRODUCER_BYTES);
  await Promise.all(Array.from({ length: 1_000 }, (_, at) => append(at + TRANSACTIONAL_SUFFIX)));
  await append("a");
  await clock.advance(3 * SWEEP_MS);
  const state = stateOf(node);
  const { packedCount, unpackedCount } = state.kafkaProducers;
  assert.deepEqual([packedCount, unpackedCount], [countMax, 1]);
  assert.equal(PartitionState.decode(state.encode("backup")).kafkaProducers.count, 1);
  await assert.rejects(append(`999${TRANSACTIONAL_SUFFIX}`), { reason: "SEQUENCE_GAP" });
  await assert.rejects(append(`0${TRANSACTIONAL_SUFFIX}`), { reason: "PRODUCER_UNKNOWN" });
  await clock.advance(PRODUCER_IDLE_MS + 120_000);
  assert.equal(state.kafkaProducers.count, 0);
});

function stateOf(node: Node): PartitionState {
  const state = node.cluster.kafka.producerState(node.topics.topic("busy").info.id);
  assert.ok(state instanceof PartitionState);
  return state;
}
