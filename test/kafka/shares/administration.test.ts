import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { KAFKA_CODES as CODES } from "../../../src/base/kafka-errors.ts";
import {
  ALTER_SHARE_GROUP_OFFSETS,
  DELETE_GROUPS,
  DELETE_SHARE_GROUP_OFFSETS,
  DESCRIBE_SHARE_GROUP_OFFSETS,
} from "../../../src/kafka/gen/messages.ts";
import { ItemHold } from "../../../src/service/admission/item-hold.ts";
import { DELETE_GROUP } from "../../../src/service/groups.ts";
import { GROUP_CHANGES, SUMMARIZE_GROUP } from "../../../src/service/remote-groups.ts";
import { SPANNED_PARTITION_BYTES } from "../../../src/service/service.ts";
import { alter, type Configs, createTopic, describe } from "../support/admin.ts";
import { startKafka } from "../support/server.ts";
import { GROUP_RESOURCE, ShareMember } from "../support/shares.ts";

const ATTEMPTS = "share.delivery.count.limit";
const START = "share.auto.offset.reset";

const failWithFullDisk = () => Promise.reject(new ProglogError("DISK_FULL", "The disk is full"));

test("the administration of share groups", async (t) => {
  const { admin, connect, lines, token } = await startKafka(t);
  const client = await connect(admin);
  const configure = (group: string, configs: Configs, options = {}, by = client) =>
    alter(by, group, configs, { resourceType: GROUP_RESOURCE, ...options });
  const configsOf = async (group: string) => {
    const { all } = await describe(client, group, GROUP_RESOURCE);
    return [all[ATTEMPTS], all[START]];
  };
  /** @returns the error code of the partition */
  const move = async (groupId: string, topicName: string, startOffset = 0) => {
    const topics = [{ topicName, partitions: [{ startOffset }] }];
    const { responses } = await client.call(ALTER_SHARE_GROUP_OFFSETS, { groupId, topics });
    return responses[0]?.partitions[0]?.errorCode;
  };
  const remove = async (groupId: string, topicName: string) =>
    (await client.call(DELETE_SHARE_GROUP_OFFSETS, { groupId, topics: [{ topicName }] }))
      .responses[0]?.errorCode;
  const partitionsOf = async (groupId: string) => {
    const { groups } = await client.call(DESCRIBE_SHARE_GROUP_OFFSETS, {
      groups: [{ groupId, topics: null }],
    });
    return groups[0]?.topics.map(
      ({ partitions, topicName }) => `${topicName}: ${partitions.map((one) => one.partitionIndex)}`,
    );
  };
  await createTopic(client, "wide", { numPartitions: 2 });

  await t.test(
    "a request about a group reserves memory for the partitions of its topics",
    async (t) => {
      const numPartitions = 10;
      await createTopic(client, "counted", { numPartitions });
      await move("counting", "counted");
      const reserve = t.mock.method(ItemHold.prototype, "reserve");
      for (const [name, request] of Object.entries({
        describe: () => configsOf("counting"),
        configure: () => configure("counting", { [ATTEMPTS]: "9" }),
        delete: () => client.call(DELETE_GROUPS, { groupsNames: ["counting"] }),
      })) {
        reserve.mock.resetCalls();
        await request();
        const bytes = reserve.mock.calls[0]?.arguments[0] ?? 0;
        assert.ok(
          bytes >= numPartitions * SPANNED_PARTITION_BYTES,
          `${name} reserved ${bytes} bytes`,
        );
      }
    },
  );

  await t.test("a dry run checks configs, and changes nothing", async () => {
    await move("dry", "default");
    const configs = { [ATTEMPTS]: "9", [START]: "earliest" };
    assert.equal((await configure("dry", configs, { validateOnly: true })).errorCode, 0);
    assert.equal(
      (await configure("dry", { "proglog.order": "none" }, { validateOnly: true })).errorCode,
      CODES.INVALID_CONFIG,
    );
    assert.deepEqual(await configsOf("dry"), ["5", "latest"]);
    await configure("dry", configs);
    assert.deepEqual(await configsOf("dry"), ["9", "earliest"]);
  });

  await t.test(
    "a config that is deleted, or left out of a complete set, has its default",
    async () => {
      await configure("reset", { [ATTEMPTS]: "9" });
      await configure("reset", { [START]: "earliest" }, { isComplete: true });
      assert.deepEqual(await configsOf("reset"), ["5", "earliest"]);
      await configure("reset", { [START]: null });
      assert.deepEqual(await configsOf("reset"), ["5", "latest"]);
    },
  );

  await t.test("nothing can be appended to a config", async () => {
    const { errorMessage } = await configure("list", { [ATTEMPTS]: { operation: 2, value: "9" } });
    assert.equal(errorMessage, `Cannot change ${ATTEMPTS} in this way: it is not a list`);
  });

  await t.test("a move adds a topic to the group, and a deletion removes it", async () => {
    assert.deepEqual([await move("moved", "wide"), await move("moved", "default")], [0, 0]);
    assert.deepEqual(await partitionsOf("moved"), ["default: 0", "wide: 0,1"]);
    assert.equal(await remove("moved", "wide"), 0);
    assert.deepEqual(await partitionsOf("moved"), ["default: 0"]);
    assert.equal(await move("moved", "default", -1), CODES.INVALID_REQUEST);
    assert.equal(await move("moved", "absent"), CODES.UNKNOWN_TOPIC_OR_PARTITION);
  });

  await t.test("a consumer group is created again only if a partition lacks it", async (t) => {
    await move("partial", "wide");
    t.mock.method(DELETE_GROUP, "serve").mock.mockImplementationOnce(failWithFullDisk, 1);
    await remove("partial", "wide");
    assert.match(`${await partitionsOf("partial")}`, /^wide: \d$/);
    await move("partial", "wide");
    assert.deepEqual(await partitionsOf("partial"), ["wide: 0,1"]);
    t.mock.method(GROUP_CHANGES.create, "serve", failWithFullDisk);
    assert.equal(await move("partial", "wide"), 0);
  });

  await t.test("partitions that fail are not taken for ones without the group", async (t) => {
    await move("failing", "wide");
    t.mock.method(SUMMARIZE_GROUP, "serve", failWithFullDisk);
    assert.equal(
      (await describe(client, "failing", GROUP_RESOURCE)).errorCode,
      CODES.KAFKA_STORAGE_ERROR,
    );
    const { assignment } = await new ShareMember(client, "new", "m").join("wide");
    assert.deepEqual(assignment?.topicPartitions, []);
  });

  await t.test("a deletion that fails keeps the topic, and is logged as failed", async (t) => {
    await move("kept", "wide");
    t.mock.method(DELETE_GROUP, "serve", failWithFullDisk);
    lines.length = 0;
    assert.notEqual(await remove("kept", "wide"), 0);
    assert.deepEqual(await partitionsOf("kept"), ["wide: 0,1"]);
    assert.partialDeepStrictEqual(lines, [{ method: "kafka/DeleteGroup", outcome: "DISK_FULL" }]);
  });

  await t.test("a denial does not name a topic of the group", async () => {
    await move("hidden", "wide");
    const grants = [{ actions: ["ACTION_MANAGE", "ACTION_CONSUME"], topic: "hidden" }];
    const limited = await connect(await token("limited", { grants }));
    assert.partialDeepStrictEqual(await configure("hidden", { [ATTEMPTS]: "9" }, {}, limited), {
      errorCode: CODES.GROUP_AUTHORIZATION_FAILED,
      errorMessage: "The caller lacks the permission for one of the group's topics",
    });
  });
});
