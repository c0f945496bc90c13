/* The methods of GroupService for dead letters, records that await a retry, and delayed records. */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  GroupService,
  type RetryAsideRequest,
  type SkipAsideRequest,
} from "../../gen/proglog/v1/group_service_pb.ts";
import {
  type ConsumedRecord,
  ConsumedRecordSchema,
  RecordSchema,
} from "../../gen/proglog/v1/record_pb.ts";
import { groupRefusal } from "../../service/groups.ts";
import type { SpanningRequest } from "../../service/service.ts";
import {
  CANCEL_DELAYED,
  LIST_DEAD_LETTERS,
  LIST_DELAYED,
  LIST_RETRYING,
  parseRecordPageKey,
  RECORD_PAGE_BYTES,
  RETRY_DEAD_LETTERS,
  type RecordPage,
  recordPageKey,
  SKIP_DEAD_LETTERS,
} from "../../service/waiting-records.ts";
import type { StoredRecord } from "../../topics/records/reads.ts";
import type { FailedRecord } from "../../topics/topics.ts";
import {
  type Page,
  pageOf,
  readPage,
  readPageToken,
  toOffsets,
  toTopicRequest,
  writePageToken,
} from "../fields.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";
import { spanning } from "../spanning.ts";
import { atHeirs } from "./heirs.ts";
import { retryInPartitions, toGroupRequest } from "./partitioned-groups.ts";

/** The partitions that are listed at the same time. Each may return a whole page. */
const LISTED_AT_ONCE = 16;

const { method } = GroupService;

export const WAITING_RECORD_METHODS: Readonly<Record<string, Method>> = {
  listAside: spanning(
    messages(
      method.listAside,
      LIST_DEAD_LETTERS,
      (message) => ({
        ...toGroupRequest(message),
        ...readPage(message, `aside ${message.topic} ${message.group}`),
        includesRecords: message.includeRecords,
      }),
      (page, { list }) =>
        toPageMessage(page, list, (item) => ({
          ...toFailureMessage(item),
          blocksKey: item.blocksKey,
        })),
    ),
    method.listAside.output,
    listPartitions,
  ),

  listRetrying: spanning(
    messages(
      method.listRetrying,
      LIST_RETRYING,
      (message) => ({
        ...toGroupRequest(message),
        ...readPage(message, `retrying ${message.topic} ${message.group}`),
        includesRecords: message.includeRecords,
      }),
      (page, { list }) =>
        toPageMessage(page, list, (item) => ({
          ...toFailureMessage(item),
          dueTimeUnixUs: BigInt(Math.round(item.dueTimeUs)),
        })),
    ),
    method.listRetrying.output,
    (call) => listPartitions(call),
  ),

  listDelayed: spanning(
    messages(
      method.listDelayed,
      LIST_DELAYED,
      (message) => ({
        topic: message.topic,
        ...readPage(message, `delayed ${message.topic}`),
        includesRecords: message.includeRecords,
      }),
      (page, { list }) =>
        toPageMessage(page, list, ({ dueMs }) => ({ dueTimeUnixUs: BigInt(dueMs) * 1_000n })),
    ),
    method.listDelayed.output,
    (call) => listPartitions(call),
  ),

  retryAside: spanning(
    atHeirs(
      method.retryAside,
      messages(method.retryAside, RETRY_DEAD_LETTERS, toDeadLetterRequest, (count) => ({ count })),
    ),
    method.retryAside.output,
    retryInPartitions,
  ),

  skipAside: atHeirs(
    method.skipAside,
    messages(method.skipAside, SKIP_DEAD_LETTERS, toDeadLetterRequest, (count) => ({
      count,
    })),
  ),

  cancelDelayed: atHeirs(
    method.cancelDelayed,
    messages(
      method.cancelDelayed,
      CANCEL_DELAYED,
      (message) => ({ ...toTopicRequest(message), offsets: toOffsets(message.offsets, "offsets") }),
      (count) => ({ count }),
    ),
  ),
};

function toDeadLetterRequest(message: RetryAsideRequest | SkipAsideRequest) {
  const offsets = toOffsets(message.offsets, "offsets");
  return { ...toGroupRequest(message), offsets, includesRetrying: message.includeRetrying };
}

function toFailureMessage({ attempts, reason, member, failTimeUs }: FailedRecord) {
  return {
    attempts,
    reason,
    member,
    ...(failTimeUs !== undefined && { failTimeUnixUs: BigInt(failTimeUs) }),
  };
}

export function toPageMessage<Item extends { readonly offset: number }, Fields>(
  { found, limit, partition, resumeOffset }: RecordPage<Item>,
  list: string,
  toFields: (item: Item) => Fields,
) {
  const { items, nextPageToken } = pageOf(found, { limit, list }, ({ offset }) =>
    recordPageKey(offset),
  );
  const records = items.map((item) => {
    const record = item.record && toRecordMessage(item.record);
    const { identity = "" } = item;
    return { ...toFields(item), identity, offset: BigInt(item.offset), partition, record };
  });
  if (nextPageToken !== "" || resumeOffset === undefined) return { records, nextPageToken };
  const after = recordPageKey(resumeOffset - 1);
  return { records, nextPageToken: writePageToken({ list, after }) };
}

export function toRecordMessage({ offset, appendTimeUs, bytes }: StoredRecord) {
  try {
    const record = fromBinary(RecordSchema, bytes);
    return { offset: BigInt(offset), appendTimeUnixUs: BigInt(appendTimeUs), record };
  } catch {
    // A record that cannot be decoded is a likely dead letter, and must not hide the others.
    return undefined;
  }
}

interface ListedMessage {
  readonly offset: bigint;
  readonly partition?: number | undefined;
  readonly record?: ConsumedRecord | undefined;
  readonly reason?: string;
}

/** Lists partition by partition. It fails at one that cannot be reached, so that the list has no silent gap. */
export async function listPartitions<Item extends ListedMessage>({
  topic,
  request,
  serve,
}: SpanningRequest<
  Page & { readonly group?: string },
  { readonly records: Item[]; readonly nextPageToken: string }
>) {
  const records: Item[] = [];
  const endPage = (offset: number | bigint, partition: number | undefined) => {
    const after = recordPageKey(offset, partition);
    return { records, nextPageToken: writePageToken({ list: request.list, after }) };
  };
  let bytes = 0;
  let hasGroup = false;
  const { partition: first = 0 } = parseRecordPageKey(request.after);
  for (let from = first; from < topic.partitionCount; from += LISTED_AT_ONCE) {
    const length = Math.min(LISTED_AT_ONCE, topic.partitionCount - from);
    const outcomes = await Promise.all(Array.from({ length }, (_, at) => serve(from + at)));
    for (const [at, outcome] of outcomes.entries()) {
      if (outcome.error?.reason === "GROUP_NOT_FOUND") continue;
      if (outcome.error) throw outcome.error;
      hasGroup = true;
      for (const item of outcome.value.records) {
        bytes += item.reason?.length ?? 0;
        if (item.record !== undefined) bytes += toBinary(ConsumedRecordSchema, item.record).length;
        const isFull = records.length === request.limit - 1 || bytes > RECORD_PAGE_BYTES;
        const last = records.at(-1);
        if (isFull && last !== undefined) return endPage(last.offset, last.partition);
        records.push(item);
      }
      const { nextPageToken } = outcome.value;
      if (nextPageToken === "") continue;
      const { offset } = parseRecordPageKey(readPageToken(nextPageToken, request.list));
      return endPage(offset, from + at);
    }
  }
  if (hasGroup || request.group === undefined) return { records };
  throw groupRefusal("GROUP_NOT_FOUND", topic.name, request.group);
}
