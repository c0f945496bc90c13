// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  DESCRIBE_CLUSTER,
  DESCRIBE_GROUPS,
  METADATA,
  SHARE_GROUP_DESCRIBE,
} from "../../src/kafka/gen/messages.ts";
import { commit } from "./support/groups.ts";
import { startKafka } from "./support/server.ts";
import { ShareMember } from "./support/shares.ts";

/** The numbers of Kafka's `AclOperation`. */
const [READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION] = [3, 4, 5, 6, 7, 8, 9];
const [DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE] = [10, 11, 12];

const bitsOf = (...operations: number[]) => operations.reduce((bits, one) => bits | (1 << one), 0);

test("the authorized operations follow from the caller's grants", async (t) => {
  const { admin, call, connect, token } = await startKafka(t);
  const names = ["consumed", "produced", "managed", "keyed"];
  for (const topic of names) await call("TopicService/CreateTopic", { topic });
  const grants = [
    { actions: ["ACTION_CONSUME"], topic: "consumed" },
    { actions: ["ACTION_PRODUCE"], topic: "produced" },
    { actions: ["ACTION_MANAGE"], topic: "managed" },
    { actions: ["ACTION_READ", "ACTION_APPEND"], topic: "keyed", key: "mine" },
  ];
  const client = await connect(await token("mixed", { grants }));
  const topics = names.map((name) => ({ name }));
  const operationsIf = async (includeTopicAuthorizedOperations: boolean) => {
    const response = await client.call(METADATA, { topics, includeTopicAuthorizedOperations });
    return response.topics.map((topic) => topic.topicAuthorizedOperations);
  };
  const sight = [DESCRIBE, DESCRIBE_CONFIGS];
  assert.deepEqual(await operationsIf(true), [
    bitsOf(...sight, READ),
    bitsOf(...sight, WRITE),
    bitsOf(...sight, CREATE, DELETE, ALTER, ALTER_CONFIGS),
    bitsOf(...sight),
  ]);
  assert.deepEqual(await operationsIf(false), Array(4).fill(-(2 ** 31)));

  const request = { includeClusterAuthorizedOperations: true };
  const found = [];
  for (const one of [client, await connect(admin)])
    found.push((await one.call(DESCRIBE_CLUSTER, request)).clusterAuthorizedOperations);
  assert.deepEqual(found, [
    bitsOf(...sight, IDEMPOTENT_WRITE),
    bitsOf(...sight, IDEMPOTENT_WRITE, CREATE, ALTER, CLUSTER_ACTION, ALTER_CONFIGS),
  ]);
});

test("the operations on a group follow from its topics, its offsets and its name", async (t) => {
  const { admin, call, connect, token } = await startKafka(t);
  for (const topic of ["consumed", "managed", "hidden"])
    await call("TopicService/CreateTopic", { topic });
  const grants = [
    { actions: ["ACTION_CONSUME"], topic: "consumed" },
    { actions: ["ACTION_CONSUME", "ACTION_MANAGE"], topic: "managed" },
  ];
  const client = await connect(await token("mixed", { grants }));
  for (const groupId of ["own", "shared"]) await commit(client, { groupId }, "consumed", 0);
  await commit(await connect(admin), { groupId: "shared" }, "hidden", 0);
  const groupIds = ["consumed", "managed"];
  for (const name of groupIds) await new ShareMember(client, name, "first").join(name);

  const request = { groups: ["own", "shared"], groupIds, includeAuthorizedOperations: true };
  const groups = [
    ...(await client.call(DESCRIBE_GROUPS, request)).groups,
    ...(await client.call(SHARE_GROUP_DESCRIBE, request)).groups,
  ];
  assert.deepEqual(
    groups.map((group) => group.authorizedOperations),
    [
      bitsOf(READ, DESCRIBE, DELETE),
      bitsOf(READ, DESCRIBE),
      bitsOf(READ, DESCRIBE, DESCRIBE_CONFIGS),
      bitsOf(READ, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, DELETE),
    ],
  );
});
