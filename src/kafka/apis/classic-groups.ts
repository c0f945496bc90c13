import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import {
  JOIN_KAFKA_GROUP,
  KAFKA_HEARTBEAT,
  LEAVE_KAFKA_GROUP,
  SYNC_KAFKA_GROUP,
} from "../../service/kafka/groups/membership.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import {
  HEARTBEAT,
  type HeartbeatRequest,
  JOIN_GROUP,
  type JoinGroupRequest,
  LEAVE_GROUP,
  type LeaveGroupRequest,
  SYNC_GROUP,
  type SyncGroupRequest,
} from "../gen/messages.ts";
import { clientOf, memberOf, reportOfGroup } from "../group-fields.ts";

const JOIN_VERSION_WITH_REQUIRED_ID = 4;
const JOIN_VERSION_WITH_SKIPPED_ASSIGNMENT = 9;
const LEAVE_VERSION_WITH_MEMBERS = 3;

/** JoinGroup and SyncGroup have no deadline: the group's rebalance timeout bounds their waits. */
export function classicGroupApis(initialDelayMs: number): Api[] {
  return [
    api(JOIN_GROUP, (request, call) => joinGroup(request, call, initialDelayMs)),
    api(SYNC_GROUP, syncGroup),
    api(HEARTBEAT, heartbeat),
    api(LEAVE_GROUP, leaveGroup),
  ];
}

async function joinGroup(request: JoinGroupRequest, call: KafkaCall, initialDelayMs: number) {
  call.cancelIfClientEnds();
  try {
    const joined = await call.run(JOIN_KAFKA_GROUP, {
      ...request,
      ...memberOf(request),
      ...clientOf(call),
      group: request.groupId,
      initialDelayMs,
      canRetryWithId: call.version >= JOIN_VERSION_WITH_REQUIRED_ID,
      canSkipAssignment: call.version >= JOIN_VERSION_WITH_SKIPPED_ASSIGNMENT,
    });
    if ("requiredId" in joined)
      return { errorCode: KAFKA_CODES.MEMBER_ID_REQUIRED, memberId: joined.requiredId };
    const members = joined.members.map((one) => ({ ...one, groupInstanceId: one.instanceId }));
    return { ...joined, generationId: joined.generation, leader: joined.leaderId, members };
  } catch (thrown) {
    return { ...reportOfGroup(call, thrown), memberId: request.memberId };
  }
}

function syncGroup(request: SyncGroupRequest, call: KafkaCall) {
  call.cancelIfClientEnds();
  return call
    .run(SYNC_KAFKA_GROUP, {
      ...generationOf(request),
      protocolType: request.protocolType ?? undefined,
      protocolName: request.protocolName ?? undefined,
      assignments: request.assignments,
    })
    .catch((thrown: unknown) => reportOfGroup(call, thrown));
}

function heartbeat(request: HeartbeatRequest, call: KafkaCall) {
  return call.run(KAFKA_HEARTBEAT, generationOf(request)).then(
    () => ({}),
    (thrown: unknown) => reportOfGroup(call, thrown),
  );
}

async function leaveGroup(request: LeaveGroupRequest, call: KafkaCall) {
  const isBatch = call.version >= LEAVE_VERSION_WITH_MEMBERS;
  const named = isBatch ? request.members : [{ memberId: request.memberId, groupInstanceId: null }];
  try {
    const leaving = { group: request.groupId, members: named.map(memberOf) };
    const errors = await call.run(LEAVE_KAFKA_GROUP, leaving);
    const members = named.map((member, at) => ({
      ...member,
      errorCode: errors[at] === undefined ? 0 : reportOfGroup(call, errors[at]).errorCode,
    }));
    return isBatch ? { members } : { errorCode: members[0]?.errorCode };
  } catch (thrown) {
    return reportOfGroup(call, thrown);
  }
}

function generationOf(request: HeartbeatRequest) {
  return { ...memberOf(request), group: request.groupId, generation: request.generationId };
}
