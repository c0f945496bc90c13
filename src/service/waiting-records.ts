/* The operations on records that consumer groups cannot deliver now: dead letters, retries and delayed records. */
import { elementAt } from "../base/errors.ts";
import { hasSplit } from "../base/generations.ts";
import { Serial } from "../base/serial.ts";
import { KIB } from "../base/units.ts";
import { offsetNeedsPartition } from "../topics/records/partitioning.ts";
import type { StoredRecord } from "../topics/records/reads.ts";
import type { Partition } from "../topics/topics.ts";
import { wideUse } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import {
  checkOffsets,
  checkPruned,
  type GroupRequest,
  settledTopic,
  useOfGroup,
} from "./groups.ts";
import {
  FROM_LEADER,
  type Operation,
  operation,
  type PageRequest,
  type Rule,
  TO_LEADER,
  type TopicRequest,
  withUse,
} from "./operation.ts";
import { fieldError } from "./request-errors.ts";
import { referToHeirs } from "./work/heirs.ts";

/** A page ends before its records and reasons exceed this size, unless it has only one item. */
export const RECORD_PAGE_BYTES = 256 * KIB;

/** A page also ends this long after its request has arrived. On a busy server, 1,000 reads outlast the timeouts of clients. */
const RECORD_PAGE_MS = 3_000;

interface ListRequest extends TopicRequest, PageRequest {
  readonly includesRecords: boolean;
}

interface Item {
  readonly offset: number;
  readonly reason?: string;
}

interface Details {
  /** It is undefined if it was not requested, or cannot be read. */
  readonly record?: StoredRecord | undefined;
  readonly identity?: string | undefined;
}

/** As with every page, a last item at `limit` only shows that there is another page. */
export interface RecordPage<Listed> {
  readonly found: readonly (Listed & Details)[];
  readonly limit: number;
  /** Undefined unless the topic is partitioned. */
  readonly partition: number | undefined;
  /** Where the next page begins if this one is not full. Undefined if there is none then. */
  readonly resumeOffset?: number | undefined;
}

/** The items of a list, or those that a search of limited length has found. */
type Listing<Listed> =
  | readonly Listed[]
  | { readonly found: readonly Listed[]; readonly resumeOffset: number | undefined };

/** The key after which a page begins. In a list of a whole partitioned topic, it has the partition. */
export function recordPageKey(offset: number | bigint, partition?: number): string {
  return partition === undefined ? `${offset}` : `${offset} ${partition}`;
}

export function parseRecordPageKey(key = "-1"): { offset: number; partition: number | undefined } {
  const [offset = -1, partition] = key.split(" ").map(Number);
  return { offset, partition };
}

/** A request has one reservation of memory at a time, so the partitions that serve it read their records in turn. */
const readsOfRequest = new WeakMap<RequestContext, Serial>();

/** @param source has the records of the listed items */
function listing<Request extends ListRequest, Listed extends Item>(
  source: "groups" | "delays" | "jobs",
  list: (
    topic: Partition,
    request: Request,
    fromOffset: number,
  ) => Listing<Listed> | Promise<Listing<Listed>>,
  rule: Rule<Request> = FROM_LEADER,
): Operation<Request, RecordPage<Listed>> {
  return operation(rule, async (node, request: Request, context) => {
    const { after, includesRecords, limit } = request;
    const topic = node.topicOf(request);
    await topic.confirm({ caller: context });
    checkPruned(topic);
    const partition = topic.partition?.index;
    const last = parseRecordPageKey(after);
    const from = (last.partition ?? partition) === partition ? last.offset + 1 : 0;
    const search = async (asked: Request) => {
      const listed = await list(topic, asked, from);
      return "found" in listed ? listed : { found: listed, resumeOffset: undefined };
    };
    const read = async (): Promise<RecordPage<Listed>> => {
      // A request that waits for memory must not hold a page of reasons.
      const { found: items, resumeOffset } = await search(request);
      const found = [...items];
      let bytesLeft = context.responseBytesMax(RECORD_PAGE_BYTES);
      for (const [at, item] of found.slice(0, limit - 1).entries()) {
        const record = includesRecords ? await topic[source].readRecord(item.offset) : undefined;
        bytesLeft -= (record?.bytes.length ?? 0) + (item.reason?.length ?? 0);
        const isLate = context.server.clock.monotonicMs() > context.startMs + RECORD_PAGE_MS;
        if ((bytesLeft < 0 || isLate) && at > 0)
          return { found: found.slice(0, at + 1), limit: at + 1, partition };
        found[at] = { ...item, record, identity: await topic.jobs.identityAt(item.offset) };
      }
      return { found, limit, partition, resumeOffset };
    };
    if (!includesRecords) return await read();
    const { found, resumeOffset } = await search({ ...request, limit: 1 });
    if (found.length === 0) return { found: [], limit, partition, resumeOffset };
    const reads = readsOfRequest.get(context) ?? new Serial();
    readsOfRequest.set(context, reads);
    return await reads.run(() => context.reserving(read));
  });
}

export const LIST_DEAD_LETTERS = listing(
  "groups",
  ({ groups }, request: ListRequest & GroupRequest, from) =>
    groups.listDeadLetters(request.group, from, request.limit),
);

export const LIST_RETRYING = listing(
  "groups",
  ({ groups }, request: ListRequest & GroupRequest, from) =>
    groups.listRetrying(request.group, from, request.limit),
);

export const LIST_DELAYED = listing("delays", ({ delays }, request: ListRequest, from) =>
  delays.listUndeleted(from, request.limit),
);

export const LIST_QUEUED = listing(
  "jobs",
  ({ jobs }, request: ListRequest & GroupRequest, from) =>
    jobs.listQueued(request.group, from, request.limit),
  withUse(FROM_LEADER, (request: ListRequest & GroupRequest) =>
    request.includesRecords ? wideUse("read the records of jobs") : useOfGroup(request),
  ),
);

export const LIST_RUNNING = listing("jobs", ({ jobs }, request: ListRequest & GroupRequest, from) =>
  jobs.listRunning(request.group, from, request.limit),
);

export const LIST_BLOCKING = listing(
  "jobs",
  ({ jobs }, request: ListRequest & GroupRequest, from) =>
    jobs.listBlocking(request.group, from, request.limit),
);

interface OffsetsRequest extends TopicRequest {
  readonly offsets: readonly number[];
}

interface DeadLetterRequest extends OffsetsRequest, GroupRequest {
  readonly includesRetrying: boolean;
}

/** The offsets of a topic that had one partition need no partition after a split. */
const TO_OFFSETS: Rule<OffsetsRequest> = {
  ...TO_LEADER,
  partitionOf: ({ offsets }, { generations }) =>
    offsets.length > 0 && hasSplit(generations) && generations?.[0]?.partitionCount === 1
      ? 0
      : undefined,
};

/** @param change returns the number of jobs that it has changed */
function changing<Request extends OffsetsRequest>(
  change: (topic: Partition, request: Request, caller: RequestContext) => Promise<number>,
): Operation<Request, number> {
  return operation(TO_OFFSETS, async (node, request: Request, caller) => {
    const { routedIn, topicId } = request;
    const topic = settledTopic(node, request, topicId);
    const offsets = checkOffsets(request.offsets, "offsets");
    const [firstSplit] = topic.splitGate?.lineage?.splits ?? [];
    if (routedIn !== undefined && (offsets.at(-1) ?? -1) >= (firstSplit?.offset ?? 0))
      throw offsetNeedsPartition(routedIn);
    const count = await change(topic, { ...request, offsets }, caller);
    if (count < offsets.length) referToHeirs(topic, elementAt(offsets, 0), { count });
    return count;
  });
}

/** Without offsets, it retries all dead letters. */
export const RETRY_DEAD_LETTERS = changing(({ groups }, request: DeadLetterRequest) =>
  groups.retryDeadLetters(request.group, request.offsets, request.includesRetrying),
);

export const SKIP_DEAD_LETTERS = changing(({ jobs }, request: DeadLetterRequest, caller) =>
  jobs.skip({ ...request, offsets: requiredOffsets(request) }, caller),
);

export const CANCEL_DELAYED = changing(async (topic, request: OffsetsRequest, caller) => {
  const offsets = requiredOffsets(request);
  // A former leader must not report that a record which it lacks is no longer waiting.
  await topic.confirm({ caller });
  return await topic.jobs.cancelDelayed(offsets, caller);
});

function requiredOffsets({ offsets }: OffsetsRequest): readonly number[] {
  if (offsets.length === 0) throw fieldError("offsets", "at least one offset is required");
  return offsets;
}
