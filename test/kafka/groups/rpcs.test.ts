// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { failureOf } from "../../../src/cli/client/failure.ts";
// Goal: the RPCs show and change the groups that Kafka's clients see, with the same rules on every server. Method: two
// real servers, of which only one is the coordinator, and each has one partition.
import { ClusterService } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { CONSUMER_GROUP_HEARTBEAT, SYNC_GROUP } from "../../../src/kafka/gen/messages.ts";
import { GuardedCluster } from "../../access/matrix/cluster.ts";
import { encodeAssignment } from "../../system/sim/product/kafka/consumer-protocol.ts";
import { committed, join } from "../support/groups.ts";
import { WireClient } from "../support/wire-client.ts";

const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (thrown: unknown) => failureOf(thrown).reason,
  );

describe("the RPCs for Kafka's groups", () => {
  const topic = "events";
  let cluster: GuardedCluster;
  let kafka: WireClient;
  let limited: string;

  before(async () => {
    cluster = await GuardedCluster.start(false);
    await cluster.admin(TopicService).createTopic({ topic, settings: { partitions: 2 } });
    for (const name of ["events~0", "events~1"])
      await cluster.admin(LogService).produce({ topic: name, records: [{}, {}, {}] });
    limited = await cluster.createToken("limited", [{ may: ["consume"], topic }]);
    const secret = await cluster.createToken("all", [{ may: ["consume"], topic: "*" }]);
    const { leader } = await cluster.admin(ClusterService).getStatus({});
    kafka = await WireClient.connect(leader?.address ?? "", { ca: cluster.issuer.authority.cert });
    await kafka.authenticate(secret);
  });

  after(async () => {
    kafka.close();
    await cluster.stop();
  });

  for (const server of [0, 1]) {
    test(`server ${server} resets, describes and deletes offsets`, async () => {
      const groups = cluster.client(GroupService, limited, server);
      const names = { topic, group: `a group/${server}` };
      const second = { ...names, topic: "events~1" };
      const reset = (request: Parameters<typeof groups.resetKafkaOffsets>[0]) =>
        outcomeOf(groups.resetKafkaOffsets(request));
      const lags = async () =>
        (await groups.getKafkaGroup(names)).partitions.map(({ status }) => status?.lagRecords);
      assert.equal(
        await reset({ ...names, start: { case: "offset", value: 1n } }),
        "PARTITION_REQUIRED",
      );
      assert.equal(
        await reset({ ...second, start: { case: "offset", value: 4n } }),
        "OFFSET_OUT_OF_RANGE",
      );
      assert.equal(await reset({ ...second, partitions: [{ partition: 0 }] }), "FIELD_INVALID");
      assert.equal(await reset({ ...names, topic: "events~2" }), "TOPIC_NOT_FOUND");
      assert.equal(await reset({ ...names, topicId: 999n }), "TOPIC_REPLACED");
      assert.equal(await outcomeOf(lags()), "GROUP_NOT_FOUND");

      await reset({ ...second, start: { case: "offset", value: 1n } });
      assert.deepEqual(await lags(), [undefined, 2n]);
      await reset({ ...names, start: { case: "appendTimeUnixUs", value: 1n } });
      assert.deepEqual(await lags(), [3n, 3n]);
      await reset({ ...names, start: { case: "lastRecords", value: 1n } });
      assert.deepEqual(await committed(kafka, names.group, topic), [0, 2]);
      await groups.deleteKafkaOffsets(second);
      assert.deepEqual(await lags(), [1n, undefined]);
      await groups.deleteKafkaOffsets(names);
      assert.deepEqual(await committed(kafka, names.group, topic), [0, -1]);
      assert.equal(await outcomeOf(groups.deleteKafkaOffsets(names)), "GROUP_NOT_FOUND");
    });

    test(`server ${server} shows members, and keeps their offsets`, async () => {
      const groups = cluster.client(GroupService, limited, server);
      const [classic, modern] = [`classic-${server}`, `modern-${server}`];
      const { generationId, memberId } = await join(kafka, classic, [topic]);
      const { membership: joining } = await groups.getKafkaGroup({ topic, group: classic });
      assert.equal(joining?.members[0]?.assignmentUnknown, true);
      const assignment = encodeAssignment({
        plan: 0,
        partitions: [1, 0, 7].map((index) => ({ name: topic, index })),
      });
      await kafka.call(SYNC_GROUP, {
        groupId: classic,
        generationId,
        memberId,
        assignments: [{ memberId, assignment }],
      });
      await subscribe(modern, topic);
      for (const group of [classic, modern]) {
        const { membership } = await groups.getKafkaGroup({ topic, group });
        assert.deepEqual(
          membership?.members.map(({ clientId, partitions }) => [clientId, partitions]),
          [["test", [0, 1]]],
        );
        assert.equal(await outcomeOf(groups.resetKafkaOffsets({ topic, group })), "GROUP_IN_USE");
        assert.equal(await outcomeOf(groups.deleteKafkaOffsets({ topic, group })), "GROUP_IN_USE");
      }
    });

    test(`server ${server} needs access to all topics of the members`, async () => {
      const groups = cluster.client(GroupService, limited, server);
      const names = { topic, group: `moved-on-${server}` };
      await groups.resetKafkaOffsets(names);
      await subscribe(names.group, "default");
      for (const membershipOnly of [false, true]) {
        const { membership, membershipError } = await groups.getKafkaGroup({
          ...names,
          membershipOnly,
        });
        assert.equal(membership, undefined);
        assert.match(membershipError, /permission on all topics/);
      }
      assert.equal(await outcomeOf(groups.deleteKafkaOffsets(names)), "ACCESS_DENIED");
      await cluster.admin(GroupService, server).deleteKafkaOffsets(names);
      assert.equal(await outcomeOf(groups.getKafkaGroup(names)), "GROUP_NOT_FOUND");
    });
  }

  test("a group keeps its offset when its topic grows, and is reset in all partitions", async () => {
    const names = { topic: "growing", group: "g" };
    const topics = cluster.admin(TopicService);
    await topics.createTopic({
      topic: names.topic,
      settings: { partitioning: Partitioning.CLIENT },
    });
    await cluster.admin(LogService).produce({ topic: names.topic, records: [{}, {}] });
    await cluster.admin(GroupService).resetKafkaOffsets(names);
    await topics.addPartitions({
      topic: names.topic,
      partitions: 2,
      partitioning: Partitioning.CLIENT,
    });
    await cluster.settle();
    // Unlike GetKafkaGroup, this waits for the leaders.
    for (const name of ["growing~0", "growing~1"]) await topics.findOffset({ topic: name });
    for (const server of [0, 1]) {
      const groups = cluster.admin(GroupService, server);
      const { partitions, topicId } = await groups.getKafkaGroup(names);
      assert.deepEqual(
        partitions.map(({ status }) => status?.committedOffset),
        server === 0 ? [0n, undefined] : [2n, 0n],
      );
      await groups.resetKafkaOffsets({
        ...names,
        topicId,
        start: { case: "lastRecords", value: 0n },
      });
    }
    assert.deepEqual(await committed(kafka, names.group, names.topic), [0, 2]);
  });

  async function subscribe(groupId: string, name: string): Promise<void> {
    const request = {
      groupId,
      memberId: "member",
      rebalanceTimeoutMs: 1_000,
      subscribedTopicNames: [name],
    };
    assert.equal((await kafka.call(CONSUMER_GROUP_HEARTBEAT, request)).errorCode, 0);
  }
});
