// @runtimes bun

import assert from "node:assert/strict";
import { join as joinPath } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { KAFKA_CODES as CODES } from "../../../src/base/kafka-errors.ts";
import {
  CONSUMER_GROUP_DESCRIBE,
  CONSUMER_GROUP_HEARTBEAT,
  DELETE_GROUPS,
  DELETE_TOPICS,
  DESCRIBE_GROUPS,
  FIND_COORDINATOR,
  JOIN_GROUP,
  LEAVE_GROUP,
  LIST_GROUPS,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
} from "../../../src/kafka/gen/messages.ts";
import { Provider, writeIssuers } from "../../access/issuers.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { createTopic } from "../support/admin.ts";
import { batchOf, produce } from "../support/batches.ts";
import { commit, committed, heartbeat, join, joinAlone } from "../support/groups.ts";
import { startKafka } from "../support/server.ts";
import { WireClient } from "../support/wire-client.ts";

async function start(t: TestContext, flags?: Parameters<typeof startKafka>[1]) {
  const started = await startKafka(t, flags);
  const client = await started.connect(started.admin);
  await createTopic(client, "orders", { numPartitions: 2 });
  await createTopic(client, "refunds");
  const audited = (message: string) =>
    started.lines
      .filter((line) => line.message === message && /Group|Offset|Heart/.test(`${line["method"]}`))
      .map(({ group, method }) => `${method} ${group ?? ""}`.trim());
  return { ...started, client, audited };
}

async function listed(client: WireClient, statesFilter: string[] = []) {
  const { errorCode, groups } = await client.call(LIST_GROUPS, { statesFilter });
  assert.equal(errorCode, 0);
  return groups.map(
    ({ groupId, groupState, groupType }) => `${groupId} ${groupType} ${groupState}`,
  );
}

async function deleted(client: WireClient, ...groupsNames: string[]) {
  const { results } = await client.call(DELETE_GROUPS, { groupsNames });
  return results.map(({ errorCode }) => errorCode);
}

test("offsets are committed and fetched in every version", async (t) => {
  const { client } = await start(t);
  const { topicId } =
    (await client.call(METADATA, { topics: [{ name: "orders" }] })).topics[0] ?? {};
  const topic = { name: "orders", topicId };
  for (let version = 1; version <= 10; version += 1) {
    const fields = { partitionIndex: 1, committedOffset: version, committedMetadata: "é" };
    const topics = [{ ...topic, partitions: [fields, { partitionIndex: 2 }] }];
    const result = await client.call(OFFSET_COMMIT, { groupId: "g", topics }, Math.max(version, 2));
    const codes = result.topics[0]?.partitions.map(({ errorCode }) => errorCode);
    assert.deepEqual(codes, [0, CODES.UNKNOWN_TOPIC_OR_PARTITION]);
    const fetch = async (wanted: readonly object[] | null) => {
      const group = { groupId: "g", topics: wanted };
      const request = { ...group, groups: [group, { groupId: "other", topics: null }] };
      const response = await client.call(OFFSET_FETCH, request, version);
      if (version >= 8) assert.deepEqual(response.groups[1]?.topics, []);
      const partitions = (response.groups[0] ?? response).topics[0]?.partitions;
      return partitions?.map((one) => [one.errorCode, one.committedOffset, one.metadata]);
    };
    const stored = [0, version, "é"];
    assert.deepEqual(await fetch([{ ...topic, partitionIndexes: [0, 1, 1] }]), [
      [0, -1, ""],
      stored,
    ]);
    if (version > 1) assert.deepEqual(await fetch(null), [stored]);
  }
  const outside = { groupId: "g" };
  assert.deepEqual(await committed(client, "g", "missing"), [0, -1]);
  assert.equal(await commit(client, outside, "orders", 1, "m".repeat(4_096)), 0);
  const tooLarge = await commit(client, outside, "orders", 1, "é".repeat(2_049));
  assert.equal(tooLarge, CODES.OFFSET_METADATA_TOO_LARGE);
  assert.equal(await commit(client, outside, "orders", 2 ** 60), CODES.INVALID_COMMIT_OFFSET_SIZE);
  for (const groupId of ["", "g".repeat(256)])
    assert.equal(await commit(client, { groupId }, "orders", 1), CODES.INVALID_GROUP_ID);
});

test("a classic group is described, reset and deleted, and the changes are logged", async (t) => {
  const { audited, client } = await start(t);
  const request = { groupId: "g", sessionTimeoutMs: 60_000, protocolType: "consumer" };
  const first = await client.call(JOIN_GROUP, { ...request, protocols: [{ name: "range" }] });
  assert.equal(first.errorCode, CODES.MEMBER_ID_REQUIRED);
  const member = await joinAlone(client, "g", ["orders"], { memberId: first.memberId });
  for (const topic of ["orders", "refunds"])
    assert.equal(await commit(client, member, topic, 5), 0);
  assert.equal(await commit(client, { groupId: "g" }, "orders", 0), CODES.UNKNOWN_MEMBER_ID);
  assert.deepEqual(await listed(client), ["g classic Stable"]);
  const { groups } = await client.call(DESCRIBE_GROUPS, { groups: ["g", "none"] }, 5);
  const { clientHost, memberAssignment = [] } = groups[0]?.members[0] ?? {};
  assert.deepEqual([clientHost, ...memberAssignment], ["/127.0.0.1", 7]);
  assert.deepEqual([groups[0]?.protocolData, groups[1]?.groupState], ["range", "Dead"]);
  assert.deepEqual(await deleted(client, "g"), [CODES.NON_EMPTY_GROUP]);
  const topics = ["orders", "refunds"].map((name) => ({ name, partitions: [{}] }));
  const removed = await client.call(OFFSET_DELETE, { groupId: "g", topics });
  const codes = removed.topics.map(({ partitions }) => partitions[0]?.errorCode);
  assert.deepEqual(codes, [CODES.GROUP_SUBSCRIBED_TO_TOPIC, 0]);
  assert.deepEqual(await committed(client, "g", "refunds"), [0, -1]);

  assert.equal((await client.call(LEAVE_GROUP, member, 2)).errorCode, 0);
  assert.equal(await commit(client, member, "orders", 9), CODES.UNKNOWN_MEMBER_ID);
  assert.deepEqual(await listed(client, ["empty"]), ["g classic Empty"]);
  assert.equal(await commit(client, { groupId: "g" }, "orders", 0), 0);
  assert.deepEqual(await committed(client, "g", "orders"), [0, 0]);
  assert.deepEqual(await deleted(client, "none", "g"), [CODES.GROUP_ID_NOT_FOUND, 0]);
  assert.deepEqual(await listed(client), []);
  assert.deepEqual(audited("A change ended with an error"), ["kafka/OffsetDelete g"]);
  const methods = ["OffsetCommit", "DeleteGroups"];
  assert.deepEqual(
    audited("Made a change"),
    methods.map((name) => `kafka/${name} g`),
  );
});

test("a member of the consumer protocol gets its partitions, commits and is described", async (t) => {
  const { client } = await start(t);
  const member = { groupId: "g", memberId: "a" };
  const request = { ...member, rebalanceTimeoutMs: 1_000, subscribedTopicRegex: "ord.*" };
  const { assignment, memberEpoch } = await client.call(CONSUMER_GROUP_HEARTBEAT, request);
  const { topicId } =
    (await client.call(METADATA, { topics: [{ name: "orders" }] })).topics[0] ?? {};
  assert.deepEqual(assignment?.topicPartitions, [{ topicId, partitions: [0, 1] }]);
  assert.equal(await commit(client, { ...member, generationId: memberEpoch }, "orders", 3), 0);
  const stale = await commit(client, { ...member, generationId: memberEpoch + 1 }, "orders", 3);
  assert.equal(stale, CODES.STALE_MEMBER_EPOCH);
  assert.deepEqual(await listed(client), ["g consumer Stable"]);
  const { groups } = await client.call(CONSUMER_GROUP_DESCRIBE, { groupIds: ["g", "none"] });
  assert.equal(groups[0]?.members[0]?.assignment.topicPartitions[0]?.topicName, "orders");
  assert.equal(groups[1]?.errorCode, CODES.GROUP_ID_NOT_FOUND);
});

test("a member's offset in a deleted topic is not stored in its successor", async (t) => {
  const { client } = await start(t);
  const name = { groupId: "g", memberId: "a" };
  const beat = async (fields: object) =>
    (await client.call(CONSUMER_GROUP_HEARTBEAT, { ...name, ...fields })).memberEpoch;
  const subscribedTopicNames = ["orders", "refunds"];
  const memberEpoch = await beat({ rebalanceTimeoutMs: 60_000, subscribedTopicNames });
  const member = { ...name, generationId: memberEpoch };
  await client.call(DELETE_TOPICS, { topicNames: ["orders"] }, 5);
  await createTopic(client, "orders");
  for (const when of ["before the member is told", "while it releases the partitions"]) {
    assert.equal(await commit(client, member, "orders", 9), CODES.UNKNOWN_TOPIC_OR_PARTITION, when);
    assert.equal(await commit(client, member, "refunds", 9), 0);
    await beat({ memberEpoch });
  }
  const generationId = await beat({ memberEpoch, topicPartitions: [] });
  assert.deepEqual(await committed(client, "g", "orders"), [0, -1]);
  assert.equal(await commit(client, { ...name, generationId }, "orders", 1), 0);
});

test("a caller can neither disturb nor inspect a group of other topics", async (t) => {
  const { audited, client, connect, token } = await start(t);
  const consumer = async (name: string, ...topics: string[]) => {
    const grants = topics.map((topic) => ({ actions: ["ACTION_CONSUME"], topic }));
    return await connect(await token(name, { grants }));
  };
  const [owner, colleague] = [await consumer("a", "orders"), await consumer("b", "orders")];
  const stranger = await consumer("c", "refunds", "workers");
  const member = await joinAlone(owner, "g", ["orders"]);
  assert.equal(await commit(owner, member, "orders", 5), 0);
  const leave = async (by: WireClient, members: object[]) =>
    (await by.call(LEAVE_GROUP, { groupId: "g", members })).errorCode;
  const denials = [
    (await join(stranger, "g", ["refunds"])).errorCode,
    (await join(stranger, "own", ["orders"])).errorCode,
    (await join(stranger, "own", [], { protocolType: "connect" })).errorCode,
    (await stranger.call(DESCRIBE_GROUPS, { groups: ["g"] })).groups[0]?.errorCode,
    await leave(stranger, [member]),
    await heartbeat(colleague, member),
    await commit(colleague, member, "orders", 6),
  ];
  assert.deepEqual(denials, Array(7).fill(CODES.GROUP_AUTHORIZATION_FAILED));
  const notFound = Array(2).fill(CODES.GROUP_ID_NOT_FOUND);
  assert.deepEqual(await deleted(stranger, "g", "unused"), notFound);
  assert.equal(audited("Refused a call").length, 8);
  assert.deepEqual(await committed(stranger, "g", "orders"), [
    CODES.TOPIC_AUTHORIZATION_FAILED,
    -1,
  ]);
  assert.deepEqual(
    (await stranger.call(OFFSET_FETCH, { groupId: "g", topics: null }, 7)).topics,
    [],
  );
  await joinAlone(stranger, "workers", [], { protocolType: "connect" });
  assert.deepEqual(await listed(stranger), ["workers classic Stable"]);

  assert.equal(await heartbeat(owner, member), 0);
  assert.equal(await leave(colleague, [member]), 0);
  assert.deepEqual(await deleted(stranger, "g", "unused"), notFound);
  assert.deepEqual(audited("Made a change"), ["kafka/LeaveGroup g"]);
  assert.equal(await commit(stranger, { groupId: "g" }, "refunds", 1), 0);
  assert.deepEqual(await deleted(stranger, "g"), [CODES.GROUP_AUTHORIZATION_FAILED]);
  assert.deepEqual(await listed(client), ["g classic Empty", "workers classic Stable"]);
});

test("heartbeats fail when the member's grant is revoked", async (t) => {
  const provider = new Provider("login");
  const { call, connect } = await start(t, (dir) =>
    writeIssuers(dir, provider.table(provider.writeKeys(dir))),
  );
  const name = "jwt@login:billing";
  const grants = ["orders", "refunds"].map((topic) => ({ actions: ["ACTION_CONSUME"], topic }));
  await call("AccessService/GrantAccess", { name, grants });
  const client = await connect(await provider.user("billing"));
  const classic = await joinAlone(client, "classic", ["orders"]);
  const member = { groupId: "consumer", memberId: "a" };
  const request = { ...member, rebalanceTimeoutMs: 1_000, subscribedTopicNames: ["orders"] };
  const { memberEpoch } = await client.call(CONSUMER_GROUP_HEARTBEAT, request);
  const beat = async () => [
    await heartbeat(client, classic),
    (await client.call(CONSUMER_GROUP_HEARTBEAT, { ...member, memberEpoch })).errorCode,
  ];
  assert.deepEqual(await beat(), [0, 0]);
  await call("AccessService/RevokeAccess", { name, grants: grants.slice(0, 1) });
  assert.deepEqual(await beat(), Array(2).fill(CODES.GROUP_AUTHORIZATION_FAILED));
});

test("a reset is stored although a restore has come between it and an equal one", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(joinPath(dir, "data"));
  const client = await WireClient.connect(server.address);
  t.after(async () => {
    client.close();
    await server.stop();
    removeDirectory(dir);
  });
  const [archive, outside] = [joinPath(dir, "archive"), { groupId: "g" }];
  await createTopic(client, "orders");
  await produce(client, "default", batchOf(["x"]));
  await commit(client, outside, "default", 1);
  await commit(client, outside, "orders", 0);
  await server.run(["backup", archive, "default"]);
  await server.run(["restore", archive, "default", "--as", "orders"]);
  assert.deepEqual(await committed(client, "g", "orders"), [0, 1]);
  await commit(client, outside, "orders", 0);
  assert.deepEqual(await committed(client, "g", "orders"), [0, 0]);
});

test("the next coordinator keeps the generation and the offsets", async (t) => {
  const dir = makeDirectory();
  const servers = new Map<number, LocalServer>();
  t.after(async () => {
    await Promise.all(Array.from(servers.values(), (server) => server.stop()));
    removeDirectory(dir);
  });
  for (const number of [1, 2, 3]) {
    const seed = servers.values().next().value?.address;
    const server = await LocalServer.start(joinPath(dir, `${number}`), seed ? { join: seed } : {});
    servers.set(Number(server.address.split(":")[1]), server);
  }
  const connect = async (port = 0) => {
    const client = await WireClient.connect(`127.0.0.1:${port}`);
    t.after(() => client.close());
    return client;
  };
  const [first = 0, second = 0] = servers.keys();
  const [client, other] = [await connect(first), await connect(second)];
  await createTopic(client, "orders");
  const check = ["cluster", "status", "--check"];
  await eventually("a healthy cluster", async () => (await servers.get(first)?.run(check))?.code, {
    is: 0,
  });
  const member = await joinAlone(client, "g", ["orders"]);
  await eventually("the commit to be accepted", () => commit(client, member, "orders", 5), {
    is: 0,
  });
  assert.equal(await heartbeat(other, member), CODES.NOT_COORDINATOR);
  assert.deepEqual(await listed(other), []);

  const unnamed = await connect(second);
  const request = { groupId: "g", topics: [{ name: "orders", partitionIndexes: [0] }] };
  for (const [version, errorCode, committedOffset] of [
    [6, CODES.NOT_COORDINATOR, -1],
    [7, CODES.UNSTABLE_OFFSET_COMMIT, -1_000],
  ]) {
    assert.partialDeepStrictEqual(await unnamed.call(OFFSET_FETCH, request, version), {
      errorCode: CODES.NOT_COORDINATOR,
      topics: [{ partitions: [{ errorCode, committedOffset }] }],
    });
  }
  await unnamed.closed;

  await joinAlone(client, "busy", ["orders"]);
  const waiting = join(await connect(first), "busy", ["orders"]);
  await eventually(
    "the rebalance to begin",
    async () => (await listed(client, ["PreparingRebalance"])).length,
    { is: 1 },
  );
  await servers.get(first)?.stop();
  servers.delete(first);
  assert.equal((await waiting).errorCode, CODES.NOT_COORDINATOR);

  let next = other;
  await eventually("a new coordinator", async () => {
    const { port } = await other.call(FIND_COORDINATOR, { key: "g" }, 3);
    if (servers.has(port)) next = await connect(port);
    return (await heartbeat(next, member)) !== CODES.NOT_COORDINATOR;
  });
  assert.equal(await heartbeat(next, member), 0);
  await eventually("the committed offset", async () => (await committed(next, "g", "orders"))[0], {
    is: 0,
  });
  assert.deepEqual(await committed(next, "g", "orders"), [0, 5]);
});

test("a group can be reset or deleted as soon as its last session has ended", async (t) => {
  const { client } = await start(t);
  // This is not a multiple of the interval at which the coordinator checks sessions.
  const sessionTimeoutMs = 1_050;
  const abandon = async (groupId: string) => {
    assert.equal(await commit(client, { groupId }, "orders", 1), 0);
    assert.equal((await join(client, groupId, ["orders"], { sessionTimeoutMs })).errorCode, 0);
    await sleep(sessionTimeoutMs + 20);
    return groupId;
  };
  assert.deepEqual(await deleted(client, await abandon("deleted")), [0]);
  assert.equal(await commit(client, { groupId: await abandon("reset") }, "orders", 0), 0);
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0 }] }];
  const removed = await client.call(OFFSET_DELETE, { groupId: await abandon("cleared"), topics });
  assert.equal(removed.topics[0]?.partitions[0]?.errorCode, 0);
});

test("--kafka-initial-rebalance-delay holds back the first generation", async (t) => {
  const { admin, connect } = await startKafka(t, () => ({ "kafka-initial-rebalance-delay": "1m" }));
  const [client, member] = [await connect(admin), await connect(admin)];
  // The request ends with its connection.
  join(member, "g", ["orders"]).catch(() => {});
  await eventually("the group", async () => (await listed(client))[0], {
    is: "g classic PreparingRebalance",
  });
});
