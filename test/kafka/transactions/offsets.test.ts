// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import { commit, committed, join, joinAlone } from "../support/groups.ts";
import { nameOfCode, startProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

test("offsets in transactions", async (t) => {
  const { call, client, createTopic, lines } = await startScene(t);
  await createTopic("input", 2);
  /** The offset or the error of partition 0, which must be the same whether or not the request names it. */
  const stable = async (groupId: string) => {
    const results = [[{ name: "input", partitionIndexes: [0] }], null].map(async (topics) => {
      const response = await client.call(
        APIS.OFFSET_FETCH,
        { groupId, topics, requireStable: true },
        7,
      );
      const { committedOffset = -1, errorCode = response.errorCode } =
        response.topics[0]?.partitions[0] ?? {};
      return errorCode === 0 ? committedOffset : nameOfCode(errorCode);
    });
    const [named, all] = await Promise.all(results);
    assert.equal(all, named);
    return named;
  };

  for (const protocol of [1, 2] as const) {
    await t.test(
      `are unstable until the end, and count only after a commit, in version ${protocol}`,
      async () => {
        const groupId = `version-${protocol}`;
        const producer = await startProducer(client, groupId, protocol);
        for (const [offset, isCommitted, before] of [
          [5, true, -1],
          [9, false, 5],
        ] as const) {
          if (protocol === 1) {
            await gets(producer.commitOffset({ groupId }, "input", offset), "INVALID_TXN_STATE");
            await gets(producer.addOffsets(groupId));
            await gets(producer.addPartitions("default"));
          }
          await gets(producer.commitOffset({ groupId }, "input", offset));
          await gets(producer.produce("default", ["output"]));
          assert.equal(await stable(groupId), "UNSTABLE_OFFSET_COMMIT");
          assert.equal(await stable("other"), -1);
          assert.deepEqual(await committed(client, groupId, "input"), [0, before]);
          await gets(producer.end(isCommitted));
          assert.equal(await stable(groupId), 5);
        }
        await gets(producer.commitOffset({ groupId }, "input", -1), "INVALID_COMMIT_OFFSET_SIZE");
        await startProducer(client, groupId);
        await gets(producer.commitOffset({ groupId }, "input", 1), "INVALID_PRODUCER_EPOCH");
      },
    );
  }

  await t.test("yield to a later plain commit, even if that repeats an earlier one", async () => {
    const [producer, group] = [await startProducer(client, "plain"), { groupId: "plain" }];
    assert.equal(await commit(client, group, "input", 1), 0);
    await gets(producer.commitOffset(group, "input", 2));
    assert.equal(await commit(client, group, "input", 1), 0);
    await gets(producer.end(true));
    assert.equal(await stable("plain"), 1);
  });

  await t.test(
    "are fenced by the generation of a classic group, but not by its rebalance",
    async () => {
      const producer = await startProducer(client, "classic");
      const member = await joinAlone(client, "classic", ["input"]);
      await gets(producer.commitOffset(member, "input", 1));
      await gets(producer.commitOffset({ groupId: "classic" }, "input", 2));
      const { generationId } = await join(client, "classic", ["input", "default"], member);
      await gets(producer.commitOffset({ ...member, generationId }, "input", 3));
      await gets(producer.commitOffset(member, "input", 4), "ILLEGAL_GENERATION");
      await gets(
        producer.commitOffset({ ...member, memberId: "x" }, "input", 5),
        "UNKNOWN_MEMBER_ID",
      );
      await gets(
        producer.commitOffset({ ...member, groupId: "x" }, "input", 6),
        "UNKNOWN_MEMBER_ID",
      );
      await gets(producer.end(true));
      assert.equal(await stable("classic"), 3);
    },
  );

  await t.test("are fenced by the member's epoch in a group of KIP-848", async () => {
    const producer = await startProducer(client, "modern");
    const member = { groupId: "modern", memberId: "member" };
    const joining = { ...member, rebalanceTimeoutMs: 60_000, subscribedTopicNames: ["input"] };
    const { memberEpoch } = await client.call(APIS.CONSUMER_GROUP_HEARTBEAT, joining);
    await gets(producer.commitOffset({ groupId: "modern" }, "input", 1));
    await gets(producer.commitOffset({ ...member, generationId: memberEpoch }, "input", 2));
    await gets(
      producer.commitOffset({ ...member, generationId: memberEpoch + 1 }, "input", 3),
      "ILLEGAL_GENERATION",
    );
    await gets(producer.end(true));
    assert.equal(await stable("modern"), 2);
  });

  await t.test("are in the audit log if no member of the group has sent them", async () => {
    const producer = await startProducer(client, "outsider");
    await gets(producer.commitOffset({ groupId: "audited" }, "input", 1));
    assert.deepEqual(
      lines.filter((line) => line["group"] === "audited").map((line) => line["method"]),
      ["kafka/TxnOffsetCommit"],
    );
  });

  await t.test("cannot be deleted or reset while they are pending", async () => {
    const [producer, groupId] = [await startProducer(client, "held"), "held"];
    const deleteGroup = async () =>
      nameOfCode(
        (await client.call(APIS.DELETE_GROUPS, { groupsNames: [groupId] })).results[0]?.errorCode,
      );
    await commit(client, { groupId }, "input", 1);
    await gets(producer.commitOffset({ groupId }, "input", 2));
    await gets(deleteGroup(), "NON_EMPTY_GROUP");
    const topics = [{ name: "input", partitions: [{}] }];
    const { errorCode } = await client.call(APIS.OFFSET_DELETE, { groupId, topics });
    assert.equal(nameOfCode(errorCode), "NON_EMPTY_GROUP");
    for (const method of ["ResetKafkaOffsets", "DeleteKafkaOffsets"]) {
      const response = await call(`GroupService/${method}`, { topic: "input", group: groupId });
      assert.match(JSON.stringify(response), /an open transaction has offsets/);
    }
    await gets(producer.end(true));
    assert.equal(await stable(groupId), 2);
    await gets(deleteGroup());
  });
});
