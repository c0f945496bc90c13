/** Committed offsets, and the two protocols of consumer groups. */
import assert from "node:assert/strict";
import {
  CONSUMER_GROUP_DESCRIBE,
  CONSUMER_GROUP_HEARTBEAT,
  type ConsumerGroupHeartbeatRequest,
  DELETE_GROUPS,
  DELETE_TOPICS,
  DESCRIBE_GROUPS,
  HEARTBEAT,
  JOIN_GROUP,
  type JoinGroupRequest,
  LEAVE_GROUP,
  LIST_GROUPS,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  SYNC_GROUP,
} from "../../../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../../../src/kafka/wire/schema.ts";
import { type Membership, subscriptionOf } from "../../../../kafka/support/groups.ts";
import { outcome, type Scenario, type ServerUnderTest, settled } from "./scenario.ts";

export const GROUP_SCENARIOS: readonly Scenario[] = [
  { name: "committed offsets", run: commitOffsets },
  { name: "classic groups", run: rebalanceClassicGroup },
  { name: "invalid joins", run: joinInvalidly },
  { name: "static members", run: replaceStaticMember },
  { name: "groups of KIP-848", run: joinConsumerGroup },
];

async function commit(
  server: ServerUnderTest,
  { generationId = -1, ...member }: Membership,
  name: string,
  partition: { committedOffset: number; partitionIndex?: number; committedMetadata?: string },
): Promise<string> {
  const topics = [{ name, partitions: [partition] }];
  const fields = { ...member, generationIdOrMemberEpoch: generationId, topics };
  return outcome((await server.call(OFFSET_COMMIT, fields, 9)).topics[0]?.partitions[0]);
}

async function committed(server: ServerUnderTest, groupId: string, name: string, index = 0) {
  const topics = [{ name, partitionIndexes: [index] }];
  const response = await server.call(OFFSET_FETCH, { groupId, topics }, 7);
  const found = response.topics[0]?.partitions[0];
  return outcome(found, `${found?.committedOffset} ${found?.metadata ?? ""}`.trim());
}

async function describe(server: ServerUnderTest, groupId: string): Promise<string> {
  const [group] = (await server.call(DESCRIBE_GROUPS, { groups: [groupId] }, 6)).groups;
  return outcome(group, `${group?.groupState}, ${group?.members.length} members`);
}

async function listed(server: ServerUnderTest, groupId: string): Promise<string> {
  const { groups } = await server.call(LIST_GROUPS, {}, 5);
  const group = groups.find((one) => one.groupId === groupId);
  if (group === undefined) return "not listed";
  return `${group.groupState}, type ${group.groupType}, protocol type ${group.protocolType || "none"}`;
}

async function deleteGroup(server: ServerUnderTest, groupId: string): Promise<string> {
  return outcome((await server.call(DELETE_GROUPS, { groupsNames: [groupId] }, 2)).results[0]);
}

async function deleteOffset(server: ServerUnderTest, groupId: string, name: string) {
  const topics = [{ name, partitions: [{ partitionIndex: 0 }] }];
  const response = await server.call(OFFSET_DELETE, { groupId, topics }, 0);
  return outcome(response.errorCode === 0 ? response.topics[0]?.partitions[0] : response);
}

async function commitOffsets(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("offsets");
  await server.append(topic, ["a", "b"]);
  const groupId = "offsets";
  server.note("OffsetFetch of a new group", await committed(server, groupId, topic));
  const commits = {
    "with metadata": { committedOffset: 1, committedMetadata: "note" },
    "with 5,000 bytes of metadata": { committedOffset: 2, committedMetadata: "m".repeat(5_000) },
    "beyond the end": { committedOffset: 99 },
    "of a negative offset": { committedOffset: -5 },
    "of a lower offset": { committedOffset: 0 },
    "for a missing partition": { committedOffset: 1, partitionIndex: 1 },
  };
  for (const [name, partition] of Object.entries(commits)) {
    server.note(`A commit ${name}`, await commit(server, { groupId }, topic, partition));
    server.note(`The offset after a commit ${name}`, await committed(server, groupId, topic));
  }
  const first = { committedOffset: 1 };
  server.note(
    "A commit for a missing topic",
    await commit(server, { groupId }, "offsets-missing", first),
  );
  for (const length of [0, 255, 256]) {
    const result = await commit(server, { groupId: "g".repeat(length) }, topic, first);
    server.note(`A commit with a group ID of ${length} bytes`, result);
  }
  server.note("OffsetFetch for a missing partition", await committed(server, groupId, topic, 1));
  server.note(
    "OffsetFetch for a missing topic",
    await committed(server, groupId, "offsets-missing"),
  );
  server.note("DescribeGroups of a group that has only offsets", await describe(server, groupId));
  server.note("ListGroups of a group that has only offsets", await listed(server, groupId));
  server.note("OffsetDelete", await deleteOffset(server, groupId, topic));
  server.note("The offset after OffsetDelete", await committed(server, groupId, topic));
  server.note("OffsetDelete for a missing group", await deleteOffset(server, "missing", topic));

  await commit(server, { groupId }, topic, first);
  server.note("Deleting a group that has only offsets", await deleteGroup(server, groupId));
  server.note("The offset of a deleted group", await committed(server, groupId, topic));
  server.note("Deleting a missing group", await deleteGroup(server, groupId));
  server.note("DescribeGroups of a missing group", await describe(server, groupId));

  await commit(server, { groupId }, topic, first);
  await server.call(DELETE_TOPICS, { topicNames: [topic], timeoutMs: 30_000 }, 5);
  await server.create(topic);
  const offset = await settled("-1", () => committed(server, groupId, topic));
  server.note("The offset in a topic that was created again", offset);
}

/** The group subscribes to the topic of the same name. */
function join(server: ServerUnderTest, groupId: string, fields: Init<JoinGroupRequest> = {}) {
  const protocols = [{ name: "range", metadata: subscriptionOf([groupId]) }];
  const timeouts = { sessionTimeoutMs: 120_000, rebalanceTimeoutMs: 120_000 };
  const request = { groupId, ...timeouts, protocolType: "consumer", protocols, ...fields };
  return server.call(JOIN_GROUP, request, 9);
}

/** Joins as the only member, and completes the rebalance. */
async function joinAlone(...[server, groupId, fields]: Parameters<typeof join>) {
  let joined = await join(server, groupId, fields);
  if (joined.errorCode !== 0)
    joined = await join(server, groupId, { ...fields, memberId: joined.memberId });
  assert.equal(outcome(joined), "accepted");
  const { generationId, memberId } = joined;
  const member = {
    groupId,
    generationId,
    memberId,
    groupInstanceId: fields?.groupInstanceId ?? null,
  };
  const assignments = [{ memberId, assignment: Uint8Array.of(7) }];
  assert.equal(outcome(await server.call(SYNC_GROUP, { ...member, assignments }, 4)), "accepted");
  return member;
}

async function heartbeat(server: ServerUnderTest, member: Membership): Promise<string> {
  return outcome(await server.call(HEARTBEAT, member, 4));
}

async function leave(server: ServerUnderTest, { groupId, memberId = "" }: Membership) {
  const response = await server.call(LEAVE_GROUP, { groupId, members: [{ memberId }] }, 4);
  return outcome(response.errorCode === 0 ? response.members[0] : response);
}

async function rebalanceClassicGroup(server: ServerUnderTest): Promise<void> {
  const groupId = await server.create("classic");
  const one = { committedOffset: 1 };
  const first = await joinAlone(server, groupId);
  server.note("The first generation", first.generationId);
  server.note("DescribeGroups of a stable group", await describe(server, groupId));
  server.note("ListGroups of a stable group", await listed(server, groupId));
  const senders = {
    "a member": first,
    "another generation": { ...first, generationId: 9 },
    "an unknown member": { ...first, memberId: "unknown" },
    "outside a group with members": { groupId },
  };
  for (const [name, sender] of Object.entries(senders)) {
    server.note(`A heartbeat from ${name}`, await heartbeat(server, sender));
    server.note(`A commit from ${name}`, await commit(server, sender, groupId, one));
  }
  server.note("Deleting a group with members", await deleteGroup(server, groupId));
  server.note("OffsetDelete for a subscribed topic", await deleteOffset(server, groupId, groupId));
  const other = { protocols: [{ name: "other", metadata: subscriptionOf([groupId]) }] };
  server.note("Joining with another assignor", outcome(await join(server, groupId, other)));

  const invited = await join(server, groupId);
  server.note("Joining without a member ID", outcome(invited));
  const joining = join(server, groupId, { memberId: invited.memberId });
  const beat = await settled("`REBALANCE_IN_PROGRESS`", () => heartbeat(server, first));
  server.note("A heartbeat during a rebalance", beat);
  server.note("DescribeGroups during a rebalance", await describe(server, groupId));
  server.note("A commit before rejoining", await commit(server, first, groupId, one));
  const joined = await Promise.all([join(server, groupId, { memberId: first.memberId }), joining]);
  const members = joined.map(({ generationId, memberId }) => ({ groupId, generationId, memberId }));
  server.note("The generations after a rebalance", members.map((one) => one.generationId).join());
  server.note(
    "The members that each member is told of",
    joined.map((one) => one.members.length).join(),
  );
  server.note("A commit before SyncGroup", await commit(server, members[0] ?? first, groupId, one));
  const assignments = members.map(({ memberId }, at) => ({
    memberId,
    assignment: Uint8Array.of(at),
  }));
  const synced = await Promise.all(
    members.map((member) => server.call(SYNC_GROUP, { ...member, assignments }, 4)),
  );
  server.note("The assignments", synced.map((one) => outcome(one, one.assignment.join())).join());

  server.note(
    "Leaving as an unknown member",
    await leave(server, { groupId, memberId: "unknown" }),
  );
  for (const member of members) await leave(server, member);
  server.note(
    "ListGroups of a classic group whose members have left",
    await listed(server, groupId),
  );
  const again = await joinAlone(server, groupId);
  server.note(
    "The generation starts again when an empty group is joined",
    again.generationId === 1,
  );

  const bare = await joinAlone(server, await server.create("bare"));
  await leave(server, bare);
  server.note(
    "DescribeGroups of a group without members and offsets",
    await describe(server, "bare"),
  );
  server.note("Deleting a group without members and offsets", await deleteGroup(server, "bare"));
}

async function joinInvalidly(server: ServerUnderTest): Promise<void> {
  const groupId = await server.create("refused");
  const cases = {
    "a session timeout of 100 ms": { sessionTimeoutMs: 100 },
    "a session timeout of 3 seconds": { sessionTimeoutMs: 3_000 },
    "a session timeout of an hour": { sessionTimeoutMs: 3_600_000 },
    "an empty group ID": { groupId: "" },
    "an unknown member ID": { memberId: "unknown" },
    "no protocols": { protocols: [] },
  };
  for (const [name, fields] of Object.entries(cases)) {
    const result = outcome(await join(server, groupId, fields));
    server.note(`Joining with ${name}`, result.replace("`MEMBER_ID_REQUIRED`", "accepted"));
  }
}

async function replaceStaticMember(server: ServerUnderTest): Promise<void> {
  const groupId = await server.create("static");
  const old = await joinAlone(server, groupId, { groupInstanceId: "worker-1" });
  const restarted = await joinAlone(server, groupId, { groupInstanceId: "worker-1" });
  server.note(
    "The restart of a static member keeps the generation",
    restarted.generationId === old.generationId,
  );
  server.note("A heartbeat of a replaced static member", await heartbeat(server, old));
  server.note(
    "A commit of a replaced static member",
    await commit(server, old, groupId, { committedOffset: 1 }),
  );
}

async function joinConsumerGroup(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("modern", {}, 4);
  const memberId = "AAAAAAAAAAAAAAAAAAAAAQ";
  const beat = (groupId: string, fields: Init<ConsumerGroupHeartbeatRequest>) =>
    server.call(CONSUMER_GROUP_HEARTBEAT, { groupId, memberId, ...fields }, 1);
  const joining = {
    rebalanceTimeoutMs: 60_000,
    subscribedTopicNames: [topic],
    topicPartitions: [],
  };

  let last = await beat(topic, joining);
  server.note("The heartbeat interval of KIP-848, in milliseconds", last.heartbeatIntervalMs);
  const assigned = await settled("0,1,2,3", async () => {
    const partitions = last.assignment?.topicPartitions.flatMap((one) => one.partitions) ?? [];
    if (partitions.length === 0) last = await beat(topic, { memberEpoch: last.memberEpoch });
    return partitions.sort().join();
  });
  server.note("The partitions of the only member", assigned);
  const { memberEpoch } = last;
  await beat(topic, { memberEpoch, topicPartitions: last.assignment?.topicPartitions ?? [] });
  const [group] = (await server.call(CONSUMER_GROUP_DESCRIBE, { groupIds: [topic] }, 1)).groups;
  server.note(
    "ConsumerGroupDescribe",
    outcome(group, `${group?.groupState}, ${group?.assignorName}`),
  );
  server.note("ListGroups of a group of KIP-848", await listed(server, topic));
  const commitAt = (generationId: number) =>
    commit(server, { groupId: topic, memberId, generationId }, topic, { committedOffset: 1 });
  server.note("A commit with the member's epoch", await commitAt(memberEpoch));
  server.note("A commit with a later epoch", await commitAt(memberEpoch + 5));
  const cases = {
    "an unknown member": { memberId: "AAAAAAAAAAAAAAAAAAAAAg", memberEpoch },
    "an unknown assignor": { ...joining, serverAssignor: "unknown" },
    "an invalid regular expression": { ...joining, subscribedTopicRegex: "(" },
    "no subscription": { ...joining, subscribedTopicNames: null },
  };
  for (const [name, fields] of Object.entries(cases)) {
    server.note(`ConsumerGroupHeartbeat with ${name}`, outcome(await beat(topic, fields)));
  }
  const classic = outcome(await join(server, topic)).replace("`MEMBER_ID_REQUIRED`", "accepted");
  server.note("A classic member joins a group of KIP-848", classic);
  server.note("Leaving a group of KIP-848", outcome(await beat(topic, { memberEpoch: -1 })));
  server.note(
    "ListGroups of a group of KIP-848 whose members have left",
    await listed(server, topic),
  );
}
