import assert from "node:assert/strict";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import { describe } from "../../kafka/support/admin.ts";
import { GROUP_RESOURCE, ShareMember } from "../../kafka/support/shares.ts";
import type { WireClient } from "../../kafka/support/wire-client.ts";
import { newName, PARTITION, SECRET } from "./requests.ts";

/** Every kind has an offset. One that is not empty also has one member, of that protocol. */
export type GroupKind = "classic" | "consumer" | "empty" | "share" | "empty share";

export interface GroupSubject {
  readonly groupId: string;
  readonly memberId: string;
  /** The member's generation or epoch. */
  readonly generationId: number;
}

export const NO_GROUP: GroupSubject = { groupId: "", memberId: "", generationId: -1 };

let groupCount = 0;

export function newGroupId(): string {
  groupCount += 1;
  return `team-${groupCount}.`;
}

/** It joins at once, because it is a static member. One that repeats the request replaces it. */
export function joinRequest(groupId: string, topic: string) {
  const head = Buffer.of(0, 0, 0, 0, 0, 1, 0, topic.length);
  const protocols = [{ name: "range", metadata: Buffer.concat([head, Buffer.from(topic)]) }];
  const member = { groupInstanceId: "instance", sessionTimeoutMs: 60_000 };
  return { groupId, protocolType: "consumer", protocols, ...member };
}

/** @param client is connected to the coordinator, as the caller that is to own the member */
export async function createGroup(
  client: WireClient,
  kind: GroupKind,
  topic: string,
): Promise<GroupSubject> {
  if (kind === "share" || kind === "empty share") {
    const names = { groupId: newName(), memberId: "member" };
    const member = new ShareMember(client, names.groupId, names.memberId);
    const { errorCode, memberEpoch } = await member.join(topic);
    assert.equal(errorCode, 0);
    if (kind === "empty share") await member.leave();
    return { ...names, generationId: memberEpoch };
  }
  const groupId = newGroupId();
  const partitions = [{ partitionIndex: PARTITION, committedOffset: 1, committedMetadata: SECRET }];
  const commit = { groupId, topics: [{ name: topic, partitions }] };
  const committed = await client.call(APIS.OFFSET_COMMIT, commit, 9);
  assert.equal(committed.topics[0]?.partitions[0]?.errorCode, 0);
  if (kind === "empty") return { ...NO_GROUP, groupId };
  if (kind === "consumer") {
    const member = { groupId, memberId: "member" };
    const request = { ...member, rebalanceTimeoutMs: 1_000, subscribedTopicNames: [topic] };
    const { errorCode, memberEpoch } = await client.call(APIS.CONSUMER_GROUP_HEARTBEAT, request);
    assert.equal(errorCode, 0);
    return { ...member, generationId: memberEpoch };
  }
  const { generationId, memberId } = await client.call(
    APIS.JOIN_GROUP,
    joinRequest(groupId, topic),
  );
  const member = { groupId, generationId, memberId };
  const assignments = [{ memberId, assignment: Buffer.from(SECRET) }];
  assert.equal((await client.call(APIS.SYNC_GROUP, { ...member, assignments })).errorCode, 0);
  return member;
}

/** The members, offsets and configs of a group, as text. */
export async function stateOfGroup(admin: WireClient, groupId: string): Promise<string> {
  return JSON.stringify([
    await admin.call(APIS.DESCRIBE_GROUPS, { groups: [groupId] }),
    await admin.call(APIS.CONSUMER_GROUP_DESCRIBE, { groupIds: [groupId] }),
    await admin.call(APIS.OFFSET_FETCH, { groups: [{ groupId, topics: null }] }),
    await admin.call(APIS.SHARE_GROUP_DESCRIBE, { groupIds: [groupId] }),
    await admin.call(APIS.DESCRIBE_SHARE_GROUP_OFFSETS, { groups: [{ groupId, topics: null }] }),
    await describe(admin, groupId, GROUP_RESOURCE),
  ]);
}
