/** Requests of consumer groups. */
import assert from "node:assert/strict";
import {
  HEARTBEAT,
  JOIN_GROUP,
  type JoinGroupRequest,
  OFFSET_COMMIT,
  OFFSET_FETCH,
  SYNC_GROUP,
} from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";
import type { WireClient } from "./wire-client.ts";

export interface Membership {
  readonly groupId: string;
  readonly memberId?: string;
  readonly generationId?: number;
}

/** Version 0 of the consumer protocol's subscription, without user data. */
export function subscriptionOf(topics: readonly string[]): Uint8Array {
  const names = topics.flatMap((topic) => [0, topic.length, ...Buffer.from(topic)]);
  return Uint8Array.from([
    0,
    0,
    0,
    0,
    topics.length >> 8,
    topics.length & 255,
    ...names,
    255,
    255,
    255,
    255,
  ]);
}

/** Uses a version without MEMBER_ID_REQUIRED. */
export function join(
  client: WireClient,
  groupId: string,
  topics: readonly string[],
  fields: Init<JoinGroupRequest> = {},
) {
  const protocols = [{ name: "range", metadata: subscriptionOf(topics) }];
  const request = { groupId, sessionTimeoutMs: 300_000, protocolType: "consumer", protocols };
  return client.call(JOIN_GROUP, { ...request, ...fields }, 3);
}

/** Becomes the only member of a group, with the assignment `[7]`. */
export async function joinAlone(...args: Parameters<typeof join>): Promise<Required<Membership>> {
  const [client, groupId] = args;
  const { errorCode, generationId, memberId } = await join(...args);
  assert.equal(errorCode, 0);
  const member = { groupId, generationId, memberId };
  const assignments = [{ memberId, assignment: Uint8Array.of(7) }];
  const synced = await client.call(SYNC_GROUP, { ...member, assignments });
  assert.deepEqual([synced.errorCode, ...synced.assignment], [0, 7]);
  return member;
}

export async function heartbeat(client: WireClient, member: Membership): Promise<number> {
  return (await client.call(HEARTBEAT, member)).errorCode;
}

/** Commits in partition 0. @returns the error code */
export async function commit(
  client: WireClient,
  { generationId, ...member }: Membership,
  name: string,
  committedOffset: number,
  committedMetadata = "",
) {
  const topics = [{ name, partitions: [{ committedOffset, committedMetadata }] }];
  const request = { ...member, generationIdOrMemberEpoch: generationId, topics };
  return (await client.call(OFFSET_COMMIT, request, 9)).topics[0]?.partitions[0]?.errorCode;
}

/** @returns the error code and the offset of partition 0 */
export async function committed(client: WireClient, groupId: string, name: string) {
  const topics = [{ name, partitionIndexes: [0] }];
  const found = (await client.call(OFFSET_FETCH, { groupId, topics }, 7)).topics[0]?.partitions[0];
  return [found?.errorCode, found?.committedOffset];
}
