import type { MessageInitShape } from "@bufbuild/protobuf";
import { RECEIVE_RESPONSE_RECORDS_NUMBER } from "../../gen/fields.ts";
import {
  type GroupSchema,
  GroupService,
  Outcome,
  ReachedLimit,
  ReceiveRequestSchema,
  type Settlement as SettlementMessage,
} from "../../gen/proglog/v1/group_service_pb.ts";
import {
  CREATE_GROUP,
  DELETE_GROUP,
  GET_GROUP,
  LIST_GROUPS,
  MOVE_GROUP,
  type Receipt,
  type ReceiveRequest,
  UPDATE_GROUP,
} from "../../service/groups.ts";
import { CONSUME_BYTES_MAX, FORWARDED_JSON_BYTES_MAX } from "../../service/limits.ts";
import type { TopicRequest } from "../../service/operation.ts";
import { SharedPolls } from "../../service/readiness/shared-polls.ts";
import { fieldError } from "../../service/request-errors.ts";
import { receiveOperation, type WholeReceipt } from "../../service/work/whole-receive.ts";
import { settleOperation } from "../../service/work/whole-settle.ts";
import type { QuotaLimit } from "../../topics/delivery/quota.ts";
import type { GroupActivity } from "../../topics/groups/activity.ts";
import type { Settlement } from "../../topics/groups/commands.ts";
import type { Halt } from "../../topics/groups/state.ts";
import type { GroupInfo } from "../../topics/topics.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import {
  pageOf,
  readPage,
  toDuration,
  toMilliseconds,
  toOffsets,
  toStart,
  toTimestamp,
} from "../fields.ts";
import type { ForwardingClient } from "../forward/forwarding-client.ts";
import { limitForJson, messages } from "../message-method.ts";
import { toLagHistoryMessage } from "../messages/load-messages.ts";
import { GROUP_FIELDS } from "../messages/setting-fields.ts";
import type { Method, UnaryMethod } from "../method.ts";
import { recordsAt } from "../record-count.ts";
import { spanning } from "../spanning.ts";
import { JOB_METHODS, toJobCountsMessage } from "./jobs.ts";
import { kafkaGroupMethods } from "./kafka-groups.ts";
import {
  createInPartitions,
  deleteInPartitions,
  getFromPartitions,
  listFromPartitions,
  moveInPartitions,
  toGroupRequest,
  updateInPartitions,
} from "./partitioned-groups.ts";
import { findReadyPartitions } from "./ready-partitions.ts";
import { encodeReceiveResponse, takeSettlements } from "./receive-messages.ts";
import { SCHEDULE_METHODS } from "./schedules.ts";
import { WAITING_RECORD_METHODS } from "./waiting-records.ts";
import { encodeWholeReceipt, remoteWork, toSettledFields } from "./whole-work.ts";

/** `proglog.v1.GroupService`, by the local names of its methods. */
export function groupService(forwarding: ForwardingClient): Readonly<Record<string, Method>> {
  const { method } = GroupService;
  const polls = new SharedPolls();
  const remote = remoteWork(forwarding);
  const toResponse = (info: GroupInfo, { topic }: TopicRequest) => ({
    group: toMessage(topic, info),
  });
  return {
    createGroup: GROUP_FIELDS.withFieldNames(
      spanning(
        messages(
          method.createGroup,
          CREATE_GROUP,
          (message) => ({
            ...toGroupRequest(message),
            start: toStart(message.start),
            settings: GROUP_FIELDS.read(message.settings),
          }),
          toResponse,
        ),
        method.createGroup.output,
        createInPartitions,
      ),
    ),

    getGroup: spanning(
      messages(
        method.getGroup,
        GET_GROUP,
        (message) => ({
          ...toGroupRequest(message),
          includesLagHistory: message.includeLagHistory,
          includesActivity: message.includeActivity,
        }),
        (info, request) => ({
          ...toResponse(info, request),
          members: [...info.members],
          ...(info.lagHistory && { lagHistory: toLagHistoryMessage(info.lagHistory) }),
        }),
      ),
      method.getGroup.output,
      getFromPartitions,
    ),

    listGroups: spanning(
      messages(
        method.listGroups,
        LIST_GROUPS,
        (message) => ({
          topic: message.topic,
          includesActivity: message.includeActivity,
          ...readPage(message, `groups ${message.topic}`),
        }),
        ({ found, limit, hasKafkaGroups }, { list, topic }) => {
          const { items, nextPageToken } = pageOf(found, { limit, list }, ({ name }) => name);
          const groups = items.map((info) => toMessage(topic, info));
          return { groups, nextPageToken, ...(hasKafkaGroups && { mayHaveKafkaGroups: true }) };
        },
      ),
      method.listGroups.output,
      listFromPartitions,
    ),

    ...kafkaGroupMethods(forwarding),

    updateGroup: GROUP_FIELDS.withFieldNames(
      spanning(
        messages(
          method.updateGroup,
          UPDATE_GROUP,
          (message) => ({
            ...toGroupRequest(message),
            ...GROUP_FIELDS.readUpdate(message.settings, message.updateMask),
          }),
          toResponse,
        ),
        method.updateGroup.output,
        updateInPartitions,
      ),
    ),

    deleteGroup: spanning(
      messages(method.deleteGroup, DELETE_GROUP, toGroupRequest, () => ({})),
      method.deleteGroup.output,
      deleteInPartitions,
    ),

    findReadyPartitions: findReadyPartitions(forwarding, polls),

    receive: { ...RECEIVE_METHOD, operation: receiveOperation(remote, polls) },

    settle: messages(
      method.settle,
      settleOperation(remote.settle),
      (message) => ({
        ...toGroupRequest(message),
        member: message.member,
        sequence: Number(message.sequence),
        settlements: message.settlements.map(toSettlement),
        isOfReceive: message.ofReceive,
      }),
      (settled) => ({
        ...toSettledFields(settled),
        ...(settled.leaseEndsAfterMs !== undefined && {
          leaseEndsAfter: toDuration(settled.leaseEndsAfterMs),
        }),
      }),
    ),

    moveGroup: spanning(
      messages(
        method.moveGroup,
        MOVE_GROUP,
        (message) => ({
          ...toGroupRequest(message),
          start: toStart(message.start),
          skipsUnfinished: message.skipUnfinished,
          validateOnly: message.validateOnly,
        }),
        ({ offset, inFlightRecords, skippedRecords }) => ({
          offset: BigInt(offset),
          inFlightRecords,
          ...(skippedRecords !== undefined && { skippedRecords: BigInt(skippedRecords) }),
        }),
      ),
      method.moveGroup.output,
      moveInPartitions,
    ),

    ...SCHEDULE_METHODS,
    ...WAITING_RECORD_METHODS,
    ...JOB_METHODS,
  };
}

const RECEIVE_METHOD: Omit<UnaryMethod<ReceiveRequest, Receipt | WholeReceipt>, "operation"> = {
  kind: "unary",
  isLongPoll: true,
  decode(body, call) {
    const { rest = body, settlements } = takeSettlements(body) ?? {};
    const message = readRequest(ReceiveRequestSchema, rest);
    checkKnownFields(ReceiveRequestSchema, message);
    return {
      topic: message.topic,
      topicId: Number(message.topicId),
      onePartition: message.onePartition,
      group: message.group,
      member: message.member,
      sequence: Number(message.sequence),
      settlements: settlements ?? message.settlements.map(toSettlement),
      recordsMax: message.maxRecords,
      bytesMax: message.maxBytes,
      answerBytesMax: call.isJson ? FORWARDED_JSON_BYTES_MAX : CONSUME_BYTES_MAX,
      waitMs: message.wait === undefined ? 0 : toMilliseconds(message.wait, "wait"),
    };
  },
  encode: (receipt, { group }) =>
    "whole" in receipt ? encodeWholeReceipt(receipt, group) : encodeReceiveResponse(receipt, group),
  toForward: (body, { bytesMax }, call) => limitForJson(body, bytesMax, call),
  countRelayed: recordsAt(RECEIVE_RESPONSE_RECORDS_NUMBER),
};

function toSettlement(
  { deliveryId, offsets, outcome, delay, reason }: SettlementMessage,
  at: number,
): Settlement {
  const field = `settlements[${at}]`;
  if (outcome === Outcome.UNSPECIFIED) throw fieldError(`${field}.outcome`, "a value is required");
  const delayMs = delay === undefined ? undefined : toMilliseconds(delay, `${field}.delay`);
  return {
    deliveryId: Number(deliveryId),
    offsets: toOffsets(offsets, `${field}.offsets`),
    outcome,
    delayMs,
    reason,
  };
}

const REACHED_LIMITS = {
  moving: ReachedLimit.UNSPECIFIED,
  paused: ReachedLimit.UNSPECIFIED,
  "dead-letters": ReachedLimit.ASIDE_RECORDS,
  open: ReachedLimit.OPEN_RECORDS,
  keys: ReachedLimit.KEYS_BEHIND,
  concurrencyMax: ReachedLimit.CONCURRENCY,
  rateMax: ReachedLimit.RATE,
} as const satisfies Record<Halt | QuotaLimit, ReachedLimit>;

export function toMessage(topic: string, info: GroupInfo): MessageInitShape<typeof GroupSchema> {
  const { name, createTimeUs, settings, effectiveSettings, status } = info;
  const { halt, blockedRecords, blockingOffset, oldestOpenTimeUs } = status;
  const limit = halt ?? status.reachedQuota;
  return {
    topic,
    name,
    createTime: toTimestamp(createTimeUs),
    ...(info.activity && { activity: toActivityMessage(info.activity) }),
    settings: GROUP_FIELDS.toMessage(settings),
    effectiveSettings: GROUP_FIELDS.toMessage(effectiveSettings),
    status: {
      position: BigInt(status.position),
      lagRecords: BigInt(status.lagRecords),
      ...(status.jobCounts && { jobCounts: toJobCountsMessage(status.jobCounts) }),
      ...(blockedRecords !== undefined && { blockedRecords: BigInt(blockedRecords) }),
      oldestOpenOffset: BigInt(status.oldestOpenOffset),
      ...(oldestOpenTimeUs !== undefined && { oldestOpenTimeUnixUs: BigInt(oldestOpenTimeUs) }),
      inFlightRecords: status.inFlightRecords,
      waitingRecords: status.waitingRecords,
      asideRecords: status.deadLetters,
      blockingAsideRecords: BigInt(status.blockingDeadLetters),
      discardedAsideRecords: BigInt(status.discardedDeadLetters),
      keysBehind: status.keysBehind,
      activeMembers: status.activeMembers,
      overtakenRecords: BigInt(status.overtakenRecords),
      delayedRecords: BigInt(status.delayedRecords),
      heldBackRecords: BigInt(status.heldBackRecords),
      ...(status.isDividing && { dividing: true }),
      failed: status.isFailed,
      moving: halt === "moving",
      reachedLimit: limit === undefined ? ReachedLimit.UNSPECIFIED : REACHED_LIMITS[limit],
      ...(blockingOffset !== undefined && { blockingOffset: BigInt(blockingOffset) }),
      blockingJob: status.blockingJob ?? "",
    },
  };
}

function toActivityMessage(activity: GroupActivity) {
  const { startTimeUs, outcomes, workerCount, waitMs, overdueScheduleCount } = activity;
  return {
    startTimeUnixUs: BigInt(Math.floor(startTimeUs)),
    doneRecords: BigInt(outcomes.done),
    failedAttempts: BigInt(outcomes.failed),
    expiredAttempts: BigInt(outcomes.expired),
    postponedAttempts: BigInt(outcomes.postponed),
    deadLetteredRecords: BigInt(outcomes.deadLettered),
    ...(workerCount !== undefined && { workers: workerCount }),
    ...(waitMs !== undefined && { waitMs: BigInt(waitMs) }),
    overdueSchedules: overdueScheduleCount,
  };
}
