// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import {
  ALTER_SHARE_GROUP_OFFSETS,
  DELETE_GROUPS,
  DESCRIBE_SHARE_GROUP_OFFSETS,
  LIST_GROUPS,
  SHARE_GROUP_DESCRIBE,
} from "../../src/kafka/gen/messages.ts";
import { Picker } from "../../src/topics/delivery/picker.ts";
import type { Poll } from "../../src/topics/delivery/poll.ts";
import { Responder } from "../../src/topics/delivery/responder.ts";
import { eventually } from "../support/eventually.ts";
import { alter, createTopic, describe } from "./support/admin.ts";
import { batchOf, produce } from "./support/batches.ts";
import { commit, join } from "./support/groups.ts";
import { startKafka } from "./support/server.ts";
import { GROUP_RESOURCE, ShareMember } from "./support/shares.ts";

const LONG_WAIT = { maxWaitMs: 60_000 };
const OF_GROUP = { resourceType: GROUP_RESOURCE };

test("share groups", async (t) => {
  const { call, connect, server } = await startKafka(t);
  const admin = await connect();
  const append = (topic: string, ...keys: string[]) =>
    produce(admin, topic, batchOf(keys.map((key) => ({ key, value: "" }))));
  /** A member of the group that has the name of its topic. */
  const memberOf = async (topic: string, memberId = "first") => {
    await createTopic(admin, topic);
    const member = new ShareMember(await connect(), topic, memberId);
    assert.equal((await member.join(topic)).errorMessage, null);
    return member;
  };

  await t.test(
    "a key has one record in flight, and continues in order after each outcome",
    async () => {
      await alter(admin, "Jobs", { "proglog.after.dead.letter": "block" }, OF_GROUP);
      const [first, second] = [await memberOf("Jobs"), await memberOf("Jobs", "second")];
      await append("Jobs", "a", "b", "a", "c", "b", "a", "c");
      assert.deepEqual(await first.fetch(), ["0#1", "1#1", "3#1"]);
      assert.deepEqual(await second.fetch(), []);
      assert.equal(await second.acknowledge({ 0: "accept" }), CODES.INVALID_RECORD_STATE);
      assert.deepEqual(await first.fetch({ 0: "accept", 1: "renew", 3: "reject" }), ["2#1"]);
      const waiting = second.fetch({}, LONG_WAIT);
      assert.equal(await first.acknowledge({ 1: "release" }), 0);
      assert.deepEqual(await waiting, ["1#2"]);
      const { stdout } = await server.run(["queue", "dead-letters", "Jobs", "Jobs"]);
      assert.match(`${stdout}`, /The Kafka consumer rejected the record/);
      await call("GroupService/RetryAside", { topic: "Jobs", group: "Jobs" });
      // After the retry of offset 1, the first attempts have their turn.
      assert.deepEqual(await second.fetch({ 1: "accept" }), ["4#1"]);
      assert.deepEqual(await second.fetch(), ["3#1"]);
    },
  );

  await t.test("a member that closes gives its records back, which uses an attempt", async () => {
    const [first, second] = [await memberOf("closing"), await memberOf("closing", "second")];
    await append("closing", "a", "b", "c");
    await first.fetch();
    assert.equal(await first.acknowledge({ 0: "accept", 1: "release" }, -1), 0);
    assert.deepEqual(await second.fetch(), ["1#2", "2#2"]);
    assert.equal(await first.acknowledge({}), CODES.SHARE_SESSION_NOT_FOUND);
    assert.equal(await second.acknowledge({}, 7), CODES.INVALID_SHARE_SESSION_EPOCH);
  });

  await t.test("a fetch does not outlast its wait to search a backlog of busy keys", async (t) => {
    const member = await memberOf("busy");
    await append("busy", ...Array(6_000).fill("a"));
    assert.deepEqual(await member.fetch(), ["0#1"]);
    const rounds = t.mock.method(Picker.prototype, "finish");
    assert.deepEqual(await member.fetch(), []);
    assert.equal(rounds.mock.callCount(), 1);
  });

  await t.test(
    "records go back at once if their fetch is canceled during the delivery",
    async (t) => {
      const [second, client] = [await memberOf("canceled", "second"), await connect()];
      const first = new ShareMember(client, "canceled", "first");
      await first.join("canceled");
      await append("canceled", "a");
      const reads = t.mock.method(
        Responder.prototype,
        "read",
        async function (this: Responder, ...args: Parameters<Responder["read"]>) {
          reads.mock.restore();
          client.close();
          await eventually("the cancellation", () => !(args[0] as Poll).hasCaller);
          return await this.read(...args);
        },
      );
      await assert.rejects(first.fetch());
      assert.deepEqual(await second.fetch({}, LONG_WAIT), ["0#1"]);
    },
  );

  await t.test("waiting members get records in turn", async () => {
    const members = await Promise.all(["a", "b", "c"].map((id) => memberOf("turns", id)));
    const fetching = members.map((member) => member.fetch({}, { ...LONG_WAIT, maxRecords: 1 }));
    await append("turns", "a", "b", "c");
    assert.deepEqual((await Promise.all(fetching)).flat().sort(), ["0#1", "1#1", "2#1"]);
  });

  await t.test(
    "configs select the start and the order, and follow the consumer group",
    async () => {
      const configs = { "share.auto.offset.reset": "by_duration:PT1H", "proglog.order": "none" };
      assert.equal((await alter(admin, "free", configs, OF_GROUP)).errorCode, 0);
      await createTopic(admin, "free");
      await append("free", "a", "a");
      assert.deepEqual(await (await memberOf("free")).fetch(), ["0#1", "1#1"]);
      for (const wrong of [
        { "proglog.order": "key" },
        { "share.delivery.count.limit": "0" },
        { other: "1" },
      ])
        assert.equal((await alter(admin, "free", wrong, OF_GROUP)).errorCode, CODES.INVALID_CONFIG);
      await alter(admin, "free", { "share.record.lock.duration.ms": "45000" }, OF_GROUP);
      await server.run(["group", "update", "free", "free", "--max-attempts", "9"]);
      const { all } = await describe(admin, "free", GROUP_RESOURCE);
      assert.deepEqual(
        [all["share.record.lock.duration.ms"], all["share.delivery.count.limit"]],
        ["45000", "9"],
      );
    },
  );

  await t.test("a group is listed, moved and deleted when it has no members", async () => {
    const groupId = "wide";
    await createTopic(admin, "wide", { numPartitions: 2 });
    await append("wide", "a", "b", "c");
    const member = await memberOf("wide");
    const offsets = async () => {
      const { groups } = await admin.call(DESCRIBE_SHARE_GROUP_OFFSETS, {
        groups: [{ groupId, topics: null }],
      });
      return groups[0]?.topics[0]?.partitions.map(
        ({ lag, startOffset }) => `${startOffset}+${lag}`,
      );
    };
    const topics = [{ topicName: "wide", partitions: [{ startOffset: 1 }] }];
    const move = async () =>
      (await admin.call(ALTER_SHARE_GROUP_OFFSETS, { groupId, topics })).errorCode;
    const remove = async () =>
      (await admin.call(DELETE_GROUPS, { groupsNames: [groupId] })).results[0]?.errorCode;
    const state = async () =>
      (await admin.call(LIST_GROUPS, { typesFilter: ["Share"] })).groups.find(
        (one) => one.groupId === groupId,
      )?.groupState;
    const { groups } = await admin.call(SHARE_GROUP_DESCRIBE, { groupIds: [groupId] });
    assert.deepEqual(groups[0]?.members[0]?.assignment.topicPartitions[0]?.partitions, [0, 1]);
    assert.deepEqual(
      [await move(), await remove()],
      [CODES.NON_EMPTY_GROUP, CODES.NON_EMPTY_GROUP],
    );
    assert.deepEqual(await offsets(), ["3+0", "0+0"]);
    await member.leave();
    assert.deepEqual([await state(), await move(), await offsets()], ["Empty", 0, ["1+2", "0+0"]]);
    assert.equal(
      (await join(admin, groupId, ["wide"])).errorCode,
      CODES.INCONSISTENT_GROUP_PROTOCOL,
    );
    assert.deepEqual([await remove(), await state()], [0, undefined]);
    assert.equal(
      (await call("GroupService/GetGroup", { topic: "wide~1", group: groupId })).outcome,
      "GROUP_NOT_FOUND",
    );
  });

  await t.test("an ID that is invalid, or has committed offsets, is refused", async () => {
    await commit(admin, { groupId: "stopped", generationId: -1 }, "default", 0);
    const codeOf = async (id: string) =>
      (await new ShareMember(admin, id, "m").join("default")).errorCode;
    assert.deepEqual(
      [await codeOf("a b"), await codeOf("stopped")],
      [CODES.INVALID_GROUP_ID, CODES.GROUP_ID_NOT_FOUND],
    );
  });
});
