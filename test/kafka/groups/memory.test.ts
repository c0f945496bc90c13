// @tiers ci
// @runtimes bun node
// @schedule own-process

/** Fills the budget with groups of each shape, and compares what the coordinator counts with what the runtime retains. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import type { Joined, JoinRequest } from "../../../src/service/kafka/groups/classic-group.ts";
import type { ConsumerHeartbeat } from "../../../src/service/kafka/groups/incremental-group.ts";
import { KafkaOffsetTable } from "../../../src/topics/groups/kafka-offsets.ts";
import {
  FINISHED_PRODUCER_BYTES,
  FinishedProducers,
} from "../../../src/topics/producers/finished-producers.ts";
import {
  KAFKA_PRODUCER_BYTES,
  KafkaProducerTable,
} from "../../../src/topics/producers/kafka-producers.ts";
import { retainedBytes } from "../../support/retained.ts";
import { subscriptionOf } from "../support/groups.ts";
import { ANYONE, beatRequest, codeOf, FakeCluster, joinRequest, NEVER } from "./fake-cluster.ts";

const BUDGET_BYTES = 12 * MIB;

/** Strings of their own, as a decoder makes them. */
function namesOf(count: number, prefix: string): string[] {
  return Array.from({ length: count }, (_, at) => Buffer.from(prefix + at.toString(36)).toString());
}

async function join(cluster: FakeCluster, group: string, fields: Partial<JoinRequest>, bytes = 8) {
  const { coordinator } = cluster;
  const joined = (await coordinator.join(group, joinRequest(fields), ANYONE, NEVER)) as Joined;
  const member = { ...joined, instanceId: undefined };
  const assignments = [{ memberId: joined.memberId, assignment: new Uint8Array(bytes) }];
  await coordinator.sync(group, { ...member, assignments }, ANYONE, NEVER);
  return joined;
}

function beat(cluster: FakeCluster, group: string, id: string, fields: Partial<ConsumerHeartbeat>) {
  return cluster.coordinator.consumerHeartbeat(group, beatRequest(id, fields), ANYONE);
}

function protocolsOf(names: readonly string[], topics: readonly string[]) {
  return { protocols: names.map((name) => ({ name, metadata: subscriptionOf(topics) })) };
}

/** Each adds one more member. */
const SHAPES: Record<string, (cluster: FakeCluster, at: number) => Promise<unknown>> = {
  "small classic groups": (cluster, at) => join(cluster, `g${at}`, {}),
  "reserved member IDs": ({ coordinator }, at) =>
    coordinator.join(`g${at}`, joinRequest({ canRetryWithId: true }), ANYONE, NEVER),
  "long subscriptions": (cluster, at) =>
    join(cluster, `g${at}`, protocolsOf(["p"], namesOf(2_100, "t"))),
  "many protocols": (cluster, at) => join(cluster, `g${at}`, protocolsOf(namesOf(16, "p"), [])),
  "large assignments": (cluster, at) => join(cluster, `g${at}`, {}, 100_000),
  "subscriptions that remain stored after they were replaced": async (cluster, at) => {
    const protocols = [{ name: "range", metadata: new Uint8Array(200_000) }];
    const { memberId } = await join(cluster, `g${at}`, { protocols });
    await cluster.coordinator.join(`g${at}`, joinRequest({ memberId }), ANYONE, NEVER);
  },
  "small groups of KIP-848": (cluster, at) => beat(cluster, `g${at}`, "m", {}),
  "many members": (cluster, at) => beat(cluster, `g${at >> 6}`, `m${at}`, {}),
  "long lists of topics": (cluster, at) =>
    beat(cluster, `g${at}`, "m", { topicNames: namesOf(2_100, "t") }),
  "many partitions": (cluster, at) => beat(cluster, `g${at}`, "m", { topicNames: ["wide"] }),
  patterns: (cluster, at) =>
    beat(cluster, `g${at}`, "m", { topicNames: [], pattern: `log-.*|${at}` }),
};

async function fill(add: (typeof SHAPES)[string], budgetBytes: number) {
  const cluster = new FakeCluster(budgetBytes);
  cluster.createTopic("wide", 1_100);
  for (const name of namesOf(70, "log-")) cluster.createTopic(name, 1);
  let code = "NONE";
  for (let at = 0; code === "NONE"; at += 1) {
    code = await codeOf(() => add(cluster, at));
    cluster.writes.length = 0;
    assert.ok(at < 10_000);
  }
  assert.equal(code, "GROUP_MAX_SIZE_REACHED");
  return cluster;
}

const filled: FakeCluster[] = [];

for (const [shape, add] of Object.entries(SHAPES)) {
  test(`${shape} count as much memory as they take`, async () => {
    // The first use compiles code.
    filled.push(await fill(add, BUDGET_BYTES / 8));
    const before = await retainedBytes();
    const cluster = await fill(add, BUDGET_BYTES);
    filled.push(cluster);
    const counted = cluster.coordinator.memoryBytes;
    const share = ((await retainedBytes()) - before) / counted;
    assert.ok(
      counted < 0.55 * BUDGET_BYTES && share <= 1 && share > 0.15,
      `${share} of ${counted}`,
    );
    assert.match(`${cluster.warnings}`, /12 ?MiB of memory for Kafka's groups.*--memory-limit/);
  });
}

test("offsets and producers count as much memory as they take", async () => {
  const textOf = (text: string) => Buffer.from(text).toString();
  const offsetsWith = (metadata: string) => () => {
    const table = new KafkaOffsetTable();
    for (const group of namesOf(1_100, "consumers-")) {
      const committed = { offset: 2 ** 40, metadata: textOf(metadata) };
      table.apply({ group, term: 1, sequence: 1, committed }, 2 ** 50);
    }
    return { table, counted: table.memoryBytes };
  };
  const producers = () => {
    const table = new KafkaProducerTable();
    for (const id of namesOf(1_100, `${"o".repeat(22)}/${"f".repeat(12)}`)) {
      const answer = { firstOffset: 2 ** 40, recordCount: 1, appendTimeUs: 2 ** 50 };
      for (let sequence = 0; sequence < 6; sequence += 1)
        table.appended({ id, epoch: 0, sequence, mayResume: false }, answer);
    }
    return { table, counted: table.count * KAFKA_PRODUCER_BYTES };
  };
  const finished = () => {
    const table = new FinishedProducers();
    for (let at = 0; at < 12_000; at += 1) {
      table.add(2 ** 50 + at, { epoch: 9, lastSequence: at, appendTimeUs: 2 ** 50 });
      if (at % 100 === 0) table.evictBeyond(6_000);
    }
    return { table, counted: table.count * FINISHED_PRODUCER_BYTES };
  };
  const kept: unknown[] = [];
  for (const make of [offsetsWith(""), offsetsWith(`€${"m".repeat(200)}`), producers, finished]) {
    kept.push(make());
    const before = await retainedBytes();
    const tables = Array.from({ length: 16 }, () => make());
    kept.push(tables);
    const counted = tables.reduce((sum, one) => sum + one.counted, 0);
    const share = ((await retainedBytes()) - before) / counted;
    assert.ok(share <= 1 && share > 0.3, `${share} of ${counted}`);
  }
  assert.equal(kept.length, 8);
});

test("groups that have ended count nothing", async () => {
  for (const { clock, coordinator } of filled.splice(0).filter((_, at) => at % 2 === 0)) {
    await clock.advance(61_000);
    assert.equal(coordinator.memoryBytes, 0);
  }
});
