// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { ASSIGNORS, type Subscriber } from "../../../src/service/kafka/groups/assignors.ts";
import {
  AWAY_EPOCH,
  CONSUMER_SESSION_MS,
  type ConsumerHeartbeat,
  LEAVE_EPOCH,
} from "../../../src/service/kafka/groups/incremental-group.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { ANYONE, beatRequest, codeOf, FakeCluster, joinRequest, NEVER } from "./fake-cluster.ts";

function setUp() {
  const cluster = new FakeCluster();
  const beat = async (id: string, fields: Partial<ConsumerHeartbeat> = {}, requester = ANYONE) => {
    const request = beatRequest(id, fields);
    const result = await cluster.coordinator.consumerHeartbeat("g", request, requester);
    return { ...result, partitions: result.assignment?.flatMap(({ partitions }) => partitions) };
  };
  const commit = (memberId: string, epoch: number, keys?: string[]) => {
    const name = { memberId, instanceId: undefined };
    return codeOf(() => cluster.coordinator.group("g")?.checkCommit(name, epoch, ANYONE, keys));
  };
  return { cluster, beat, commit };
}

function owning(...partitions: number[]) {
  return [{ topicId: 1, partitions }];
}

test("a member whose session has ended since the election does not hold its partitions", async () => {
  const { beat, cluster } = setUp();
  await beat("a");
  cluster.failOver(60_000);
  assert.deepEqual((await beat("b")).partitions, [0, 1, 2, 3]);
});

test("a partition moves only after its owner has released it, also across a fail-over", async () => {
  const { beat, cluster, commit } = setUp();
  const { epoch, partitions } = await beat("a");
  assert.deepEqual(partitions, [0, 1, 2, 3]);
  const b = await beat("b");
  const revoking = await beat("a", { epoch, owned: owning(0, 1, 2, 3) });
  assert.deepEqual([b.partitions, revoking.partitions, revoking.epoch], [[], [2, 3], epoch]);
  cluster.failOver();
  await beat("a", { epoch, owned: owning(1, 2, 3) });
  assert.deepEqual((await beat("b", { epoch: b.epoch })).partitions, []);
  assert.equal(await commit("a", epoch), "NONE");
  const released = await beat("a", { epoch, owned: owning(2, 3) });
  assert.equal(await commit("a", epoch), "STALE_MEMBER_EPOCH");
  assert.deepEqual((await beat("b", { epoch: b.epoch })).partitions, [0, 1]);
  assert.equal(await commit("b", b.epoch), "NONE", "it has only gained since");

  const writeCount = cluster.writes.length;
  assert.equal((await beat("a", { epoch })).epoch, released.epoch, "the response was lost");
  assert.equal((await beat("a", { epoch: released.epoch })).assignment, undefined);
  const stale = () => beat("a", { epoch, owned: owning(0, 2) });
  assert.equal(await codeOf(stale), "FENCED_MEMBER_EPOCH");
  assert.equal(cluster.writes.length, writeCount);
});

test("a commit with an earlier epoch is accepted only for partitions that were kept since", async () => {
  const { beat, cluster, commit } = setUp();
  const { epoch } = await beat("a");
  const b = await beat("b");
  await beat("a", { epoch, owned: owning(0, 1, 2, 3) });
  const released = await beat("a", { epoch, owned: owning(2, 3) });
  assert.equal(await commit("a", epoch, ["1/2", "1/3"]), "NONE");
  assert.equal(await commit("a", epoch, ["1/1", "1/2"]), "STALE_MEMBER_EPOCH");

  await beat("b", { epoch: b.epoch });
  await beat("b", { epoch: LEAVE_EPOCH });
  assert.deepEqual((await beat("a", { epoch: released.epoch })).partitions, [0, 1, 2, 3]);
  assert.equal(await commit("a", epoch, ["1/1"]), "STALE_MEMBER_EPOCH", "b has held it meanwhile");
  assert.equal(await commit("a", epoch, ["1/2"]), "NONE");
  cluster.failOver();
  assert.equal(await commit("a", epoch, ["1/1"]), "STALE_MEMBER_EPOCH");
});

test("a member that is silent, or does not release in time, is removed", async () => {
  const { beat, cluster } = setUp();
  const a = await beat("a", { rebalanceTimeoutMs: 5_000 });
  const b = await beat("b");
  await beat("a", { epoch: a.epoch });
  await cluster.clock.advance(5_500);
  assert.equal(await codeOf(() => beat("a", { epoch: a.epoch })), "UNKNOWN_MEMBER_ID");
  assert.deepEqual((await beat("b", { epoch: b.epoch })).partitions, [0, 1, 2, 3]);
  await cluster.clock.advance(CONSUMER_SESSION_MS + 500);
  assert.equal(cluster.stored.all.size, 0);
});

test("a static member keeps its partitions while it restarts", async () => {
  const { beat, cluster } = setUp();
  const instanceId = "i";
  const a = await beat("a", { instanceId });
  const b = await beat("b");
  await beat("a", { epoch: a.epoch, owned: owning(2, 3) });
  assert.equal(await codeOf(() => beat("a2", { instanceId })), "UNRELEASED_INSTANCE_ID");
  await beat("a", { epoch: AWAY_EPOCH, instanceId });
  assert.deepEqual((await beat("b", { epoch: b.epoch })).partitions, [0, 1]);
  cluster.failOver();
  assert.deepEqual((await beat("a2", { instanceId })).partitions, [2, 3]);
  assert.equal(await codeOf(() => beat("a", { epoch: a.epoch, instanceId })), "FENCED_INSTANCE_ID");
});

test("a regular expression matches whole names that the caller may consume, and follows new topics", async () => {
  const { beat, cluster } = setUp();
  const requester = { ...ANYONE, mayConsume: (topic: string) => topic !== "log-secret" };
  const { assignment, epoch } = await beat("a", { topicNames: [], pattern: "log-.*" }, requester);
  assert.deepEqual(assignment, []);
  for (const name of ["log-a", "log-secret", "my-log-b"]) cluster.createTopic(name, 1);
  cluster.failOver();
  const later = await beat("a", { epoch }, requester);
  assert.deepEqual(later.assignment, [{ topicId: 2, partitions: [0] }]);

  cluster.createTopic("a".repeat(240), 1);
  assert.deepEqual((await beat("b", { topicNames: [], pattern: "(a+)+b" })).assignment, []);
  for (const pattern of ["(", "(a)\\1", "a{999}b{999}c{999}", "a".repeat(1_001)])
    assert.equal(await codeOf(() => beat("c", { pattern })), "INVALID_REGULAR_EXPRESSION");
});

test("invalid heartbeats are refused, and a group changes its protocol only while it is empty", async () => {
  const { beat, cluster } = setUp();
  for (const [fields, code] of [
    [{ assignor: "sticky" }, "UNSUPPORTED_ASSIGNOR"],
    [{ topicNames: undefined }, "INVALID_REQUEST"],
    [{ owned: owning(0) }, "INVALID_REQUEST"],
    [{ epoch: -3 }, "UNKNOWN_MEMBER_ID"],
    [{ epoch: 5 }, "UNKNOWN_MEMBER_ID"],
  ] as const)
    assert.equal(await codeOf(() => beat("a", fields)), code);
  const join = () => codeOf(() => cluster.coordinator.join("g", joinRequest(), ANYONE, NEVER));
  await beat("a");
  assert.equal(await join(), "INCONSISTENT_GROUP_PROTOCOL");
  await beat("a", { epoch: LEAVE_EPOCH });
  assert.equal(await join(), "NONE");
  assert.equal(await codeOf(() => beat("a")), "GROUP_ID_NOT_FOUND");
});

test("a member that joins causes writes only for the members whose partitions change", async () => {
  const { beat, cluster } = setUp();
  const epochs = new Map<string, number>();
  for (let number = 0; number < 50; number += 1) {
    epochs.set(`m${number}`, (await beat(`m${number}`)).epoch);
    for (const [id, epoch] of epochs) epochs.set(id, (await beat(id, { epoch, owned: [] })).epoch);
  }
  assert.ok(cluster.writes.flatMap(({ parts }) => parts).length < 3 * epochs.size);
});

test("the assignors give each partition to one subscriber, evenly, and keep their own result", () => {
  const random = makeRandom(848);
  for (let round = 0; round < 300; round += 1) {
    const topics = [1, 2, 3].map((id) => ({ id, partitionCount: integerFrom(random, 1, 12) }));
    const isAlike = round % 2 === 0;
    const subscriberOf = (number: number): Subscriber => ({
      name: `m${number}`,
      topics: topics.filter(() => isAlike || random() < 0.6),
      previous: new Set(),
    });
    const members = Array.from({ length: integerFrom(random, 1, 7) }, (_, at) => subscriberOf(at));
    for (const [name, assign] of ASSIGNORS) {
      const result = assign(members);
      const wanted = [...new Set(members.flatMap((member) => member.topics))];
      const keys = wanted.flatMap(({ id, partitionCount }) =>
        Array.from({ length: partitionCount }, (_, index) => `${id}/${index}`),
      );
      assert.deepEqual(result.flatMap((one) => [...one]).sort(), keys.sort());
      const next = members.map((one, at) => ({ ...one, previous: result[at] ?? assert.fail() }));
      for (const { previous, topics } of next)
        for (const key of previous) assert.ok(topics.some(({ id }) => key.startsWith(`${id}/`)));
      assert.deepEqual(assign(next), result, `${name} in round ${round}`);
      if (name !== "uniform" || !isAlike) continue;
      const grown = assign([...next, subscriberOf(9)]);
      const sizes = grown.map(({ size }) => size);
      assert.ok(Math.max(...sizes) - Math.min(...sizes) <= 1, `round ${round}`);
      for (const [at, { previous }] of next.entries())
        for (const key of grown[at] ?? []) assert.ok(previous.has(key), `round ${round}`);
    }
  }
});

test("range gives a member the same partitions of topics that have equally many", async () => {
  const { beat, cluster } = setUp();
  cluster.createTopic("refunds", 4);
  const fields = { assignor: "range", topicNames: ["orders", "refunds"] };
  const { epoch } = await beat("a", fields);
  await beat("b", fields);
  assert.deepEqual((await beat("a", { epoch })).partitions, [0, 1, 0, 1]);
});

test("the partitions of a group count against its caller's share, also those of a later topic", async () => {
  const { cluster } = setUp();
  const beat = (group: string, fields: Partial<ConsumerHeartbeat>) =>
    cluster.coordinator.consumerHeartbeat(group, beatRequest("a", fields), ANYONE);
  const topicNames = ["large"];
  const early = await beat("early", { topicNames });
  const other = await beat("other", { topicNames: ["a-name-that-is-longer"] });
  cluster.createTopic("large", 10_000);
  await beat("first", { topicNames });
  // Other members take the rest of the share, in ever smaller steps.
  let count = 0;
  for (const size of [1_000_000, 100_000]) {
    const protocols = [{ name: "p", metadata: new Uint8Array(size) }];
    const request = joinRequest({ protocolType: "connect", protocols });
    const join = () => cluster.coordinator.join(`filler-${count}`, request, ANYONE, NEVER);
    while ((await codeOf(join)) === "NONE") count += 1;
  }
  const subscribeAll = async () => [
    await codeOf(() => beat("late", { topicNames })),
    await codeOf(() => beat("other", { epoch: other.epoch, topicNames })),
    await codeOf(() => beat("early", { epoch: early.epoch })),
  ];
  assert.deepEqual(await subscribeAll(), Array(3).fill("GROUP_MAX_SIZE_REACHED"));
  await beat("first", { epoch: LEAVE_EPOCH });
  await beat("other", { epoch: other.epoch });
  assert.equal((await beat("early", { epoch: early.epoch })).assignment?.length, 1);
});

test("members that join a large group together share one computation of the targets", async () => {
  const { beat, cluster } = setUp();
  cluster.createTopic("large", 300);
  const topicNames = ["large"];
  const { epoch } = await beat("a", { topicNames: ["large", "orders"] });
  for (const id of "bc") assert.equal((await beat(id, { topicNames })).heartbeatIntervalMs, 500);
  assert.equal(cluster.coordinator.group("g")?.state, "Assigning");
  const narrowed = await beat("a", { epoch, topicNames });
  assert.equal(narrowed.partitions?.length, 300, "it loses only the topic that it has left");
  const released = await beat("a", { epoch, owned: narrowed.assignment });
  await cluster.clock.advance(500);
  assert.equal((await beat("a", { epoch: released.epoch })).partitions?.length, 100);
});

test("a partition that two stored members name stays with the first of them", async () => {
  const { beat, cluster } = setUp();
  const { epoch } = await beat("a");
  const change = cluster.writes.at(-1) ?? assert.fail();
  const part = change.parts.find(({ key }) => key === "a") ?? assert.fail();
  const parts = [...change.parts, { ...part, key: "b" }];
  assert.equal(cluster.stored.change({ ...change, parts }), undefined);
  cluster.failOver();
  assert.deepEqual((await beat("b", { epoch, owned: owning(0, 1, 2, 3) })).partitions, []);
  await beat("b", { epoch: LEAVE_EPOCH });
  await beat("a", { epoch: LEAVE_EPOCH });
});

test("a coordinator that was replaced without knowing it fences no member", async () => {
  const cluster = new FakeCluster();
  const { coordinator } = cluster;
  const heartbeat = (memberId: string, epoch: number) =>
    codeOf(() =>
      coordinator.serveMember(() =>
        coordinator.consumerHeartbeat("group", beatRequest(memberId, { epoch }), ANYONE),
      ),
    );
  assert.equal(await heartbeat("a", 0), "NONE");
  assert.deepEqual(
    [await heartbeat("b", 7), await heartbeat("a", 7)],
    ["UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH"],
  );
  assert.equal(await heartbeat("a", 0), "NONE");
  cluster.confirm = () => Promise.reject(new ProglogError("NOT_LEADER", "The term has ended"));
  assert.deepEqual(
    [await heartbeat("b", 7), await heartbeat("a", 7)],
    ["NOT_LEADER", "NOT_LEADER"],
  );
});
