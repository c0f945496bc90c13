// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES } from "../../../src/base/kafka-errors.ts";
import { SHARE_FETCH } from "../../../src/kafka/gen/messages.ts";
import { ShareRequest } from "../../../src/kafka/shares/share-request.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { alter, createTopic, describe } from "../support/admin.ts";
import { batchOf, produce } from "../support/batches.ts";
import { commit, joinAlone } from "../support/groups.ts";
import { startKafka } from "../support/server.ts";
import { GROUP_RESOURCE, ShareMember } from "../support/shares.ts";

const LONG_WAIT = { maxWaitMs: 60_000 };
const AFTER_DEAD_LETTER = "proglog.after.dead.letter";

test("failures in share groups", async (t) => {
  const { call, connect, server } = await startKafka(t);
  const admin = await connect();
  const configure = async (group: string, configs: Record<string, string>) =>
    assert.equal(
      (await alter(admin, group, configs, { resourceType: GROUP_RESOURCE })).errorCode,
      0,
    );
  /** Creates a topic, for a group of the same name in which no lease ends. */
  const fill = async (topic: string, keys: (string | null)[], numPartitions = 1) => {
    await createTopic(admin, topic, { numPartitions });
    await configure(topic, {
      "share.auto.offset.reset": "earliest",
      "share.record.lock.duration.ms": "3600000",
    });
    for (let index = 0; index < numPartitions; index += 1)
      await produce(admin, topic, batchOf(keys.map((key) => ({ key }))), index);
  };
  const start = async (topic: string, memberId = "first") => {
    const client = await connect();
    const member = new ShareMember(client, topic, memberId);
    const { assignment } = await member.join(topic);
    return { client, member, topicId: assignment?.topicPartitions[0]?.topicId ?? assert.fail() };
  };

  await t.test(
    "a key continues after a rejected record, until the group is told to block",
    async () => {
      await fill("rejects", ["a", "a", "a"]);
      const { member } = await start("rejects");
      assert.deepEqual(await member.fetch(), ["0#1"]);
      await member.acknowledge({ 0: "reject" });
      assert.deepEqual(await member.fetch(), ["1#1"]);
      await configure("rejects", { [AFTER_DEAD_LETTER]: "block" });
      await member.acknowledge({ 1: "reject" });
      assert.deepEqual(await member.fetch(), []);
    },
  );

  await t.test(
    "a group that a consumer creates has Kafka's attempts and holds no retention",
    async () => {
      await fill("implicit", ["a"]);
      await (await start("implicit")).member.fetch();
      const { stdout } = await server.run(["group", "get", "implicit", "implicit", "-o", "json"]);
      const { maxAttempts, holdsRetention } = JSON.parse(`${stdout}`).effectiveSettings;
      assert.deepEqual([maxAttempts, holdsRetention], [5, false]);
    },
  );

  await t.test("the group's concurrency and rate apply to share consumers", async () => {
    await fill("limited", ["a", "b", "c", "d"]);
    const group = { topic: "limited", group: "limited" };
    await call("GroupService/CreateGroup", {
      ...group,
      settings: { maxConcurrency: 1, lease: "3600s" },
    });
    const [{ member: first }, { member: second }] = [
      await start("limited"),
      await start("limited", "second"),
    ];
    assert.deepEqual([await first.fetch(), await second.fetch()], [["0#1"], []]);
    const fetched = second.fetch({}, LONG_WAIT);
    await first.acknowledge({ 0: "accept" });
    assert.deepEqual(await fetched, ["1#1"]);
    const update = (settings: object) => call("GroupService/UpdateGroup", { ...group, settings });
    await update({ maxConcurrency: 0, maxRate: 1, ratePeriod: "3600s" });
    assert.deepEqual(await first.fetch(), []);
    await update({ maxRate: 10, ratePeriod: "1s" });
    assert.deepEqual(await first.fetch({}, LONG_WAIT), ["2#1"]);
  });

  await t.test(
    "a lost session frees no slot, because its consumer may still be working",
    async () => {
      await fill("slots", [null, null]);
      const settings = { maxConcurrency: 1, lease: "3600s", retryDelay: "0s" };
      await call("GroupService/CreateGroup", { topic: "slots", group: "slots", settings });
      assert.deepEqual(await (await start("slots")).member.fetch(), ["0#1"]);
      assert.deepEqual(await (await start("slots")).member.fetch(), []);
    },
  );

  await t.test(
    "a classic group with the same name neither takes jobs nor frees slots",
    async () => {
      await fill("classic", [null, null, null]);
      const group = { topic: "classic", group: "classic" };
      const settings = { maxConcurrency: 1, lease: "3600s" };
      await call("GroupService/CreateGroup", { ...group, settings });
      const receive = () => call("GroupService/Receive", { ...group, member: "native" });
      assert.match(JSON.stringify(await receive()), /"attempt":1/);
      const before = await call("GroupService/GetGroup", group);
      const client = await connect();
      const member = await joinAlone(client, "classic", ["classic"]);
      assert.equal(await commit(client, member, "classic", 2), 0);
      assert.match(JSON.stringify(await receive()), /"records":\[\]/);
      assert.deepEqual(await call("GroupService/GetGroup", group), before);
    },
  );

  await t.test("a pause and the changes of single jobs apply to share consumers", async () => {
    await fill("changed", ["a", "a", "a", "a", "a"]);
    const { member } = await start("changed");
    const group = { topic: "changed", group: "changed" };
    const setPaused = (paused: boolean) =>
      call("GroupService/UpdateGroup", { ...group, settings: { paused }, updateMask: "paused" });
    assert.deepEqual(await member.fetch(), ["0#1"]);
    await setPaused(true);
    await member.acknowledge({ 0: "accept" });
    assert.deepEqual(await member.fetch(), []);
    for (const offset of [1, 2]) await call("GroupService/CancelJob", { ...group, offset });
    await call("GroupService/RescheduleJob", { ...group, offset: 4, delay: "3600s" });
    const fetched = member.fetch({}, LONG_WAIT);
    await setPaused(false);
    assert.deepEqual(await fetched, ["3#1"]);
    await member.acknowledge({ 3: "accept" });
    assert.deepEqual(await member.fetch(), []);
    await call("GroupService/RescheduleJob", { ...group, offset: 4, delay: "0s" });
    assert.deepEqual(await member.fetch({}, LONG_WAIT), ["4#1"]);
  });

  await t.test(
    "a share consumer keeps its other jobs while one is canceled, and cannot retry that one",
    async () => {
      await fill("stopped", ["a", "b", "a"]);
      const { member } = await start("stopped");
      const job = { topic: "stopped", group: "stopped", offset: 0 };
      assert.deepEqual(await member.fetch(), ["0#1", "1#1"]);
      await call("GroupService/CancelJob", { ...job, includeRunning: true });
      for (const offset of [0, 1]) assert.equal(await member.acknowledge({ [offset]: "renew" }), 0);
      assert.equal(await member.acknowledge({ 0: "release", 1: "accept" }), 0);
      assert.deepEqual(await member.fetch({}, LONG_WAIT), ["2#1"]);
      assert.match(JSON.stringify(await call("GroupService/GetJob", job)), /JOB_STATE_CANCELED/);
      assert.match(
        JSON.stringify(await call("GroupService/GetJob", { ...job, offset: 1 })),
        /JOB_STATE_DONE/,
      );
    },
  );

  await t.test("with one attempt, it can renew while it holds other jobs", async () => {
    await fill("once", ["a", "b"]);
    await server.run(["group", "create", "once", "once", "--max-attempts", "1"]);
    const { member } = await start("once");
    assert.deepEqual(await member.fetch(), ["0#1", "1#1"]);
    const job = { topic: "once", group: "once", offset: 0 };
    await call("GroupService/CancelJob", { ...job, includeRunning: true });
    assert.equal(await member.acknowledge({ 0: "renew", 1: "renew" }), 0);
    assert.equal(await member.acknowledge({ 1: "accept" }), 0);
    assert.equal(await member.acknowledge({ 0: "renew" }), KAFKA_CODES.INVALID_RECORD_STATE);
  });

  await t.test("a group of an earlier version blocks, until it is told to continue", async () => {
    await fill("old", ["a", "a"]);
    await server.run(["group", "create", "old", "old", "--max-dead-letters", "10000"]);
    const { member } = await start("old");
    await member.fetch();
    await member.acknowledge({ 0: "reject" });
    assert.deepEqual(await member.fetch(), []);
    assert.equal((await describe(admin, "old", GROUP_RESOURCE)).all[AFTER_DEAD_LETTER], "block");
    await configure("old", { [AFTER_DEAD_LETTER]: "continue" });
    assert.deepEqual(await member.fetch({}, LONG_WAIT), ["1#1"]);
    const found = JSON.stringify(
      await call("GroupService/GetGroup", { topic: "old", group: "old" }),
    );
    assert.match(found, /continuePastAside/);
    assert.doesNotMatch(found, /"maxAsideRecords":10000\b/);
  });

  await t.test(
    "a record that closes its consumer is given up, and its neighbors are not",
    async () => {
      await fill("poison", ["poison", "healthy", "poison"]);
      for (let count = 1; count < 5; count += 1) {
        const { member } = await start("poison");
        assert.deepEqual(await member.fetch(), [`0#${count}`, `1#${count}`]);
        await member.acknowledge({}, -1);
      }
      const last = (await start("poison")).member;
      assert.deepEqual(await last.fetch(), ["0#5"]);
      assert.deepEqual(await last.fetch(), [], "nothing is fetched ahead");
      await last.acknowledge({}, -1);
      const { member } = await start("poison");
      assert.deepEqual(await member.fetch(), ["2#1"], "first attempts have their turn");
      assert.deepEqual(await member.fetch({ 2: "accept" }), ["1#5"]);
    },
  );

  await t.test(
    "a last attempt shares no response with the records of another partition",
    async () => {
      await fill("wide", [null], 2);
      await configure("wide", { "share.delivery.count.limit": "2" });
      const { client, member, topicId } = await start("wide");
      const topics = [{ topicId, partitions: [{ partitionIndex: 0 }, { partitionIndex: 1 }] }];
      const request = { groupId: "wide", memberId: "first", maxRecords: 10, topics, ...LONG_WAIT };
      for (const expected of [[1, 1], [2], [2]]) {
        const { responses } = await client.call(SHARE_FETCH, request);
        const ranges = responses[0]?.partitions.flatMap(({ acquiredRecords }) => acquiredRecords);
        assert.deepEqual(
          ranges?.map(({ deliveryCount }) => deliveryCount),
          expected,
        );
        await member.acknowledge({}, -1);
      }
    },
  );

  await t.test("under a limit, a response has one job, and the partitions take turns", async () => {
    for (const [topic, settings] of [
      ["rated", { maxRate: 3, ratePeriod: "3600s" }],
      ["slotted", { maxConcurrency: 6 }],
    ] as const) {
      await fill(topic, [null, null], 3);
      const group = { topic, group: topic, settings };
      assert.equal((await call("GroupService/CreateGroup", group)).outcome, "ok");
      const { client, topicId } = await start(topic);
      const partitions = [0, 1, 2].map((partitionIndex) => ({ partitionIndex }));
      const request = { groupId: topic, memberId: "first", maxRecords: 10, ...LONG_WAIT };
      const served: number[] = [];
      for (const shareSessionEpoch of [0, 1, 2]) {
        const topics = [{ topicId, partitions }];
        const { responses } = await client.call(SHARE_FETCH, {
          ...request,
          shareSessionEpoch,
          topics,
        });
        const filled = responses[0]?.partitions.filter((one) => one.acquiredRecords.length > 0);
        assert.equal(filled?.length, 1);
        served.push(...filled.map(({ partitionIndex }) => partitionIndex));
      }
      assert.deepEqual(served.toSorted(), [0, 1, 2]);
    }
  });

  await t.test("a lost connection releases only the records without a key", async () => {
    await fill("lost", ["a", null]);
    const [first, second] = [await start("lost"), await start("lost", "second")];
    assert.deepEqual(await first.member.fetch(), ["0#1", "1#1"]);
    first.client.close();
    assert.deepEqual(await second.member.fetch({}, LONG_WAIT), ["1#2"]);
  });

  await t.test("so does a new session of the same member", async () => {
    await fill("again", ["a", null]);
    await (await start("again")).member.fetch();
    assert.deepEqual(await (await start("again")).member.fetch(), ["1#2"]);
  });

  await t.test("a response that is not sent uses no attempt", async (t) => {
    await fill("unsent", ["a"]);
    const [first, second] = [await start("unsent"), await start("unsent", "second")];
    const responses = t.mock.method(
      ShareRequest.prototype,
      "toResponse",
      function (this: ShareRequest) {
        responses.mock.restore();
        this.call.session.destroy();
        return {};
      },
    );
    await assert.rejects(first.member.fetch());
    assert.deepEqual(await second.member.fetch({}, LONG_WAIT), ["0#1"]);
  });

  await t.test(
    "a server that stops still takes acknowledgements, but delivers nothing",
    async (t) => {
      await fill("stopping", ["a", "a"]);
      const { member } = await start("stopping");
      assert.deepEqual(await member.fetch(), ["0#1"]);
      // The server's wait cannot expire while its time stands still.
      const nowMs = performance.now();
      const time = t.mock.method(SystemClock.prototype, "monotonicMs", () => nowMs);
      const stopped = server.stop();
      try {
        assert.deepEqual(await member.fetch({ 0: "accept" }), []);
      } finally {
        time.mock.restore();
        await stopped;
      }
    },
  );
});
