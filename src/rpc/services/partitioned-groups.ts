import type { ProglogError } from "../../base/errors.ts";
import { countWorkers } from "../../base/member-names.ts";
import { partitionName } from "../../base/partitions.ts";
import type {
  CreateGroupResponse,
  GetGroupResponse,
  Group,
  ListGroupsResponse,
  MoveGroupResponse,
  RetryAsideResponse,
  UpdateGroupResponse,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { type GroupRequest, groupRefusal } from "../../service/groups.ts";
import type { StartRequest } from "../../service/log/selection.ts";
import { type PartitionOutcome, requireAll } from "../../service/routing/all-partitions.ts";
import type { SpanningRequest } from "../../service/service.ts";
import {
  offsetNeedsPartition,
  type PartitionedTopic,
  rangeOf,
} from "../../topics/records/partitioning.ts";
import { type Page, toTopicRequest, writePageToken } from "../fields.ts";
import { sumGroup, sumHistory, sumMembers } from "./group-sums.ts";

/* The responses of GroupService for a partitioned topic, made from those of its partitions (ADR 27). */

export function toGroupRequest(message: {
  readonly topic: string;
  readonly topicId?: bigint;
  readonly group: string;
}): GroupRequest {
  return { ...toTopicRequest(message), group: message.group };
}

type Spanning<Request, Response> = SpanningRequest<GroupRequest & Request, Response>;

export async function createInPartitions(call: Spanning<StartRequest, CreateGroupResponse>) {
  // A consumer group cannot be created in one partition.
  checkStart(
    call,
    `Omit offset and last_records, and then move the consumer group in each partition, ${rangeOf(call.topic)}`,
  );
  return { group: groupOf(call.topic, await changeAll(call, "GROUP_EXISTS")) };
}

export async function updateInPartitions(call: Spanning<unknown, UpdateGroupResponse>) {
  return { group: groupOf(call.topic, await changeAll(call, "GROUP_NOT_FOUND")) };
}

export async function deleteInPartitions(call: Spanning<unknown, unknown>) {
  await changeAll(call, "GROUP_NOT_FOUND");
  return {};
}

export async function moveInPartitions(call: Spanning<StartRequest, MoveGroupResponse>) {
  checkStart(call);
  const moved = (await changeAll(call, "GROUP_NOT_FOUND")).flatMap((outcome) =>
    outcome.error ? [] : [{ partition: outcome.partition, ...outcome.value }],
  );
  const skipped = moved.flatMap(({ skippedRecords }) => skippedRecords ?? []);
  return {
    ...(skipped.length === moved.length && {
      skippedRecords: skipped.reduce((sum, count) => sum + count, 0n),
    }),
    inFlightRecords: moved.reduce((sum, { inFlightRecords }) => sum + inFlightRecords, 0),
    partitions: moved.map(({ partition, offset }) => ({ partition, offset })),
  };
}

export async function retryInPartitions(
  call: Spanning<{ readonly offsets: readonly number[] }, RetryAsideResponse>,
) {
  if (call.request.offsets.length > 0) throw offsetNeedsPartition(call.topic);
  const retried = valuesOf(await changeAll(call, "GROUP_NOT_FOUND"));
  return { count: retried.reduce((sum, { count }) => sum + count, 0) };
}

/** A partition that cannot be reached is reported as unknown. The call fails only if none has the consumer group. */
export async function getFromPartitions(call: Spanning<unknown, GetGroupResponse>) {
  const outcomes = await call.serveAll();
  const group = groupOf(call.topic, outcomes);
  if (group === undefined) {
    const isMissing = outcomes.some(({ error }) => error?.reason === "GROUP_NOT_FOUND");
    throw isMissing ? refusalOf(call, "GROUP_NOT_FOUND") : outcomes[0]?.error;
  }
  const histories = outcomes.map((one) => (one.error ? undefined : one.value.lagHistory));
  const members = sumMembers(valuesOf(outcomes).flatMap(({ members }) => members));
  if (group.activity && members.length > 0) group.activity.workers = countWorkers(members);
  return { group, members, lagHistory: sumHistory(histories) };
}

/** Lists the consumer groups that any partition has. */
export async function listFromPartitions(call: SpanningRequest<Page, ListGroupsResponse>) {
  const { topic, request } = call;
  const outcomes = await call.serveAll();
  const pages = valuesOf(outcomes);
  if (pages.length === 0) throw outcomes[0]?.error;
  const found = [...new Set(pages.flatMap(({ groups }) => groups.map(({ name }) => name)))].sort();
  // Of later names it is unknown whether a partition with a further page has them.
  const [end] = pages
    .flatMap((page) => (page.nextPageToken && page.groups.at(-1)?.name) || [])
    .sort();
  const names = found
    .filter((name) => end === undefined || name <= end)
    .slice(0, request.limit - 1);
  const byName = pages.map(({ groups }) => new Map(groups.map((group) => [group.name, group])));
  const groups = names.flatMap((name) => {
    let at = 0;
    const ofGroup = outcomes.map((outcome): PartitionOutcome<Group> => {
      if (outcome.error) return outcome;
      const { partition } = outcome;
      const value = byName[at]?.get(name);
      at += 1;
      if (value !== undefined) return { partition, value };
      const error = groupRefusal("GROUP_NOT_FOUND", partitionName(topic.name, partition), name);
      return { partition, error };
    });
    return sumGroup(topic.name, ofGroup) ?? [];
  });
  const after = end !== undefined || names.length < found.length ? names.at(-1) : undefined;
  const nextPageToken = after ? writePageToken({ list: request.list, after }) : "";
  const mayHaveKafkaGroups = outcomes.some((one) => one.error || one.value.mayHaveKafkaGroups);
  return { groups, nextPageToken, ...(mayHaveKafkaGroups && { mayHaveKafkaGroups }) };
}

/**
 * Makes a change in all partitions. A partition that refuses it with `reason` has it already, or has nothing to change.
 * @throws `reason` if all refuse it so; otherwise as {@link requireAll}
 */
async function changeAll<Response>(
  call: Spanning<unknown, Response>,
  reason: "GROUP_EXISTS" | "GROUP_NOT_FOUND",
): Promise<PartitionOutcome<Response>[]> {
  const outcomes = await call.serveAll();
  const others = outcomes.filter(({ error }) => error?.reason !== reason);
  if (others.length === 0) throw refusalOf(call, reason);
  requireAll(others);
  return outcomes;
}

/** Only the start, the end and a time mean the same in all partitions. */
function checkStart(
  { topic, request: { start } }: Spanning<StartRequest, unknown>,
  advice?: string,
): void {
  if (start?.at === "offset" || (start?.at === "last" && start.count > 0))
    throw offsetNeedsPartition(topic, advice);
}

function refusalOf(
  { topic, request: { group } }: Spanning<unknown, unknown>,
  reason: "GROUP_EXISTS" | "GROUP_NOT_FOUND",
): ProglogError {
  return groupRefusal(reason, topic.name, group);
}

function groupOf(
  topic: PartitionedTopic,
  outcomes: readonly PartitionOutcome<{ readonly group?: Group | undefined }>[],
): Group | undefined {
  const groups = outcomes.map((outcome) =>
    outcome.error ? outcome : { partition: outcome.partition, value: outcome.value.group },
  );
  return sumGroup(topic.name, groups);
}

function valuesOf<Value>(outcomes: readonly PartitionOutcome<Value>[]): Value[] {
  return outcomes.flatMap((outcome) => (outcome.error ? [] : [outcome.value]));
}
