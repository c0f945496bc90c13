import { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import {
  DELETE_KAFKA_GROUP,
  DESCRIBE_KAFKA_GROUPS,
  type GroupDescription,
  LIST_KAFKA_GROUPS,
} from "../../service/kafka/groups/administration.ts";
import { OffsetSearch } from "../../service/kafka/groups/offset-search.ts";
import { GET_GROUP_PERMISSIONS } from "../../service/kafka/groups/permissions.ts";
import { GROUP_BYTES_MAX } from "../../service/kafka/groups/room.ts";
import type { RemoteGroups } from "../../service/remote-groups.ts";
import { uuidOf } from "../addressing.ts";
import { type Api, api, ITEM_BYTES } from "../api.ts";
import { groupOperations } from "../authorized-operations.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes } from "../errors.ts";
import {
  CONSUMER_GROUP_DESCRIBE,
  type ConsumerGroupDescribeRequest,
  DELETE_GROUPS,
  DESCRIBE_GROUPS,
  type DeleteGroupsRequest,
  type DescribeGroupsRequest,
  LIST_GROUPS,
  type ListGroupsRequest,
  SHARE_GROUP_DESCRIBE,
  type ShareGroupDescribeRequest,
} from "../gen/messages.ts";
import { allPartitionsOf, reportOfGroup } from "../group-fields.ts";
import { BackingGroups, spannedItemsOfGroups } from "../shares/backing-groups.ts";

/** Earlier versions describe a group that does not exist as `Dead`, without an error. */
const DESCRIBE_VERSION_WITH_NOT_FOUND = 6;

const CONSUMER_MEMBER_TYPE = 1;

/** The description of the largest group, or a long list of groups, takes as much memory as this many items. */
const GROUP_ITEMS = GROUP_BYTES_MAX / ITEM_BYTES;

/** ListGroups is not addressed to the coordinator, so clients do not expect NOT_COORDINATOR. */
const LIST_CODES: ErrorCodes = {
  byReason: denialsAs("GROUP_AUTHORIZATION_FAILED"),
  otherwise: "COORDINATOR_NOT_AVAILABLE",
};

export function groupAdminApis(remote: RemoteGroups): Api[] {
  return [
    api(LIST_GROUPS, listGroups, { describedItems: () => GROUP_ITEMS }),
    api(DESCRIBE_GROUPS, describeGroups, {
      describedItems: ({ groups }) => GROUP_ITEMS * groups.length,
    }),
    api(CONSUMER_GROUP_DESCRIBE, describeConsumerGroups, {
      describedItems: ({ groupIds }) => GROUP_ITEMS * groupIds.length,
    }),
    api(SHARE_GROUP_DESCRIBE, describeShareGroups, {
      describedItems: ({ groupIds }) => GROUP_ITEMS * groupIds.length,
    }),
    api(DELETE_GROUPS, (request, call) => deleteGroups(request, call, remote), {
      describedItems: ({ groupsNames }, call) => spannedItemsOfGroups(call, groupsNames),
    }),
  ];
}

async function listGroups({ statesFilter, typesFilter }: ListGroupsRequest, call: KafkaCall) {
  const [hasState, hasType] = [filterOf(statesFilter), filterOf(typesFilter)];
  try {
    const all = await call.run(LIST_KAFKA_GROUPS, undefined);
    const groups = all
      .filter(({ state, type }) => hasState(state) && hasType(type))
      .map(({ group, protocolType, state, type }) => ({
        groupId: group,
        protocolType,
        groupState: state,
        groupType: type,
      }));
    return { groups };
  } catch (thrown) {
    return call.report(thrown, LIST_CODES);
  }
}

/** An empty filter accepts everything. */
function filterOf(words: readonly string[]): (word: string) => boolean {
  const accepted = new Set(words.map((word) => word.toLowerCase()));
  return (word) => accepted.size === 0 || accepted.has(word.toLowerCase());
}

async function describeGroups(request: DescribeGroupsRequest, call: KafkaCall) {
  const described = await describe(request.groups, "classic", request, call);
  const groups = described.map(({ authorizedOperations, found, groupId }) => {
    if (found instanceof ProglogError) {
      const fields = reportOfGroup(call, found);
      if (fields.errorCode !== KAFKA_CODES.GROUP_ID_NOT_FOUND) return { groupId, ...fields };
      const isReported = call.version >= DESCRIBE_VERSION_WITH_NOT_FOUND;
      return { groupId, groupState: "Dead", ...(isReported && fields) };
    }
    return {
      groupId,
      groupState: found.state,
      protocolType: found.protocolType,
      protocolData: found.protocolName,
      members: found.members.map((member) => ({
        ...member,
        groupInstanceId: member.instanceId,
        memberMetadata: member.metadata,
        memberAssignment: member.assignment,
      })),
      authorizedOperations,
    };
  });
  return { groups };
}

async function describeConsumerGroups(request: ConsumerGroupDescribeRequest, call: KafkaCall) {
  const assignmentOf = (
    topics: readonly { topic: string; topicId: number; partitions: readonly number[] }[],
  ) => ({
    topicPartitions: topics.map(({ partitions, topic, topicId }) => ({
      topicId: uuidOf(call.service.clusterId, topicId),
      topicName: topic,
      partitions,
    })),
  });
  const described = await describe(request.groupIds, "consumer", request, call);
  const groups = described.map(({ authorizedOperations, found, groupId }) => {
    if (found instanceof ProglogError) return { groupId, ...reportOfGroup(call, found) };
    return {
      groupId,
      groupState: found.state,
      groupEpoch: found.epoch,
      assignmentEpoch: found.epoch,
      assignorName: found.assignor,
      members: found.members.map((member) => ({
        ...member,
        memberEpoch: member.epoch,
        subscribedTopicNames: member.topicNames,
        subscribedTopicRegex: member.pattern || null,
        assignment: assignmentOf(member.assigned),
        targetAssignment: assignmentOf(member.target),
        memberType: CONSUMER_MEMBER_TYPE,
      })),
      authorizedOperations,
    };
  });
  return { groups };
}

async function describeShareGroups(request: ShareGroupDescribeRequest, call: KafkaCall) {
  const described = await describe(request.groupIds, "share", request, call);
  const groups = described.map(({ authorizedOperations, found, groupId }) => {
    if (found instanceof ProglogError) return { groupId, ...reportOfGroup(call, found) };
    return {
      groupId,
      groupState: found.state,
      groupEpoch: found.epoch,
      assignmentEpoch: found.epoch,
      assignorName: "simple",
      members: found.members.map((member) => ({
        ...member,
        memberEpoch: member.epoch,
        subscribedTopicNames: member.topics,
        assignment: allPartitionsOf(call, member.assigned),
      })),
      authorizedOperations,
    };
  });
  return { groups };
}

/** A group that a request repeats is described once, so that a small request cannot cause a huge response. */
async function describe<Type extends GroupDescription["type"]>(
  ids: readonly string[],
  type: Type,
  { includeAuthorizedOperations }: Pick<DescribeGroupsRequest, "includeAuthorizedOperations">,
  call: KafkaCall,
) {
  const groups = [...new Set(ids)];
  let results: readonly (GroupDescription | ProglogError)[];
  let operations: readonly number[] = [];
  try {
    results = await call.run(DESCRIBE_KAFKA_GROUPS, { groups, type });
    if (includeAuthorizedOperations && results.some((one) => !(one instanceof ProglogError)))
      operations = (await call.run(GET_GROUP_PERMISSIONS, { groups })).map(groupOperations);
  } catch (thrown) {
    results = Array(groups.length).fill(call.toError(thrown));
  }
  return groups.map((groupId, at) => ({
    groupId,
    authorizedOperations: operations[at],
    found: results[at] as Extract<GroupDescription, { type: Type }> | ProglogError,
  }));
}

async function deleteGroups(
  { groupsNames }: DeleteGroupsRequest,
  call: KafkaCall,
  remote: RemoteGroups,
) {
  call.limitTime();
  const search = new OffsetSearch(groupsNames);
  const results = [];
  for (const group of new Set(groupsNames)) {
    const deleteIn = (topic: string) => new BackingGroups(call, remote, group).delete(topic);
    const remove = (one: KafkaCall) => one.run(DELETE_KAFKA_GROUP, { group, search, deleteIn });
    // The audit log has the outcome of a call, so each of several groups needs its own.
    const isOwnCall = groupsNames.length > 1 && (call.refusal ?? call.reason) === undefined;
    const fields = await (isOwnCall ? call.nested(DELETE_GROUPS.name, remove) : remove(call)).then(
      () => ({}),
      (thrown: unknown) => reportOfGroup(call, thrown),
    );
    results.push({ groupId: group, ...fields });
  }
  return { results };
}
