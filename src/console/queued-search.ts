/*
 * Finds a consumer group's queued jobs. No method lists them, and a read of the topic cannot tell them from other records,
 * so this asks for the state of one offset after the other.
 */
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import {
  type Group,
  type GroupService,
  type GroupStatus,
  type Job,
  JobState,
} from "../gen/proglog/v1/group_service_pb.ts";
import type { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { AT_ONCE, askEach } from "./ask-each.ts";
import { maxBigInt, minBigInt } from "./bigints.ts";
import { nameOf } from "./jobs.ts";

export const PAGE_JOBS = 10;
/** The search for one page ends after this many offsets. */
export const OFFSETS_MAX = 200;
/** Of the offsets below a group's position, most of which are finished, this many are searched at each end. */
const EDGE_OFFSETS = 20n;

export interface QueuePlace {
  /** Undefined if the topic is not partitioned. */
  readonly partition: number | undefined;
  readonly offset: bigint;
  /** No offsets of this partition are skipped. */
  readonly isThorough?: boolean;
}

export interface QueuedPage {
  readonly jobs: readonly Job[];
  /** For each partition, the range within which offsets were not searched. */
  readonly skipped: readonly (QueuePlace & { readonly endOffset: bigint })[];
  readonly searchedCount: number;
  /** Undefined at the end of the last partition. */
  readonly next?: QueuePlace;
}

interface Clients {
  readonly groups: Pick<Client<typeof GroupService>, "getJob" | "getGroup">;
  readonly topics: Pick<Client<typeof TopicService>, "getTopic">;
}

/** Returns the partitions that have reported their status, and may have queued jobs. */
export function queuesOf({ status, partitions }: Group) {
  const all = partitions.length > 0 ? partitions : [{ partition: undefined, status }];
  return all.flatMap(({ partition, status }) =>
    status && (status.jobCounts?.queued !== 0n || status.jobCounts.estimated)
      ? [{ partition, status }]
      : [],
  );
}

/** Returns the first queued jobs from a place on, partition by partition. */
export async function findQueued(
  { groups, topics }: Clients,
  found: Group,
  from: QueuePlace | undefined,
  signal: AbortSignal,
): Promise<QueuedPage> {
  const jobs: Job[] = [];
  const skipped = new Map<number | undefined, QueuedPage["skipped"][number]>();
  let searchedCount = 0;
  const page = () => ({ jobs, skipped: [...skipped.values()], searchedCount });
  for (const { partition, status } of queuesOf(found)) {
    if ((partition ?? 0) < (from?.partition ?? 0)) continue;
    const start = (partition ?? 0) === (from?.partition ?? 0) ? from : undefined;
    const isThorough = start?.isThorough === true;
    const topic = nameOf(found.topic, partition);
    const end = (await topics.getTopic({ topic }, { signal })).status?.nextOffset ?? 0n;
    let offset = maxBigInt(start?.offset ?? 0n, firstOffsetOf(status));
    let { position } = status;
    const edgeEnd = offset + EDGE_OFFSETS;
    const skipTo = (endOffset: bigint) => {
      if (isThorough || endOffset <= offset) return;
      skipped.set(partition, { partition, offset, ...skipped.get(partition), endOffset });
      offset = endOffset;
    };
    while (offset < end) {
      if (jobs.length === PAGE_JOBS || searchedCount >= OFFSETS_MAX)
        return { ...page(), next: { partition, offset, isThorough } };
      if (offset >= edgeEnd) skipTo(status.position - EDGE_OFFSETS);
      const length = Math.min(Math.max(AT_ONCE, PAGE_JOBS - jobs.length), Number(end - offset));
      const offsets = Array.from({ length }, (_, more) => offset + BigInt(more));
      const results = await askEach(offsets, (one) =>
        queuedAt(groups, { topic, group: found.name, offset: one }, signal),
      );
      for (const job of results) {
        if (jobs.length === PAGE_JOBS) break;
        if (job !== undefined) jobs.push(job);
        offset += 1n;
      }
      searchedCount += length;
      if (offset <= position || offset >= end || results.some(Boolean)) continue;
      // Workers can outrun the search. It then continues as far ahead of them as they have just advanced.
      const { group } = await groups.getGroup({ topic, group: found.name }, { signal });
      const before = position;
      position = group?.status?.position ?? before;
      if (position > offset) skipTo(minBigInt(2n * position - before, end - EDGE_OFFSETS));
    }
  }
  return page();
}

/** A job below the position is queued only if it was returned, or was passed over because its key was busy. */
function firstOffsetOf(status: GroupStatus): bigint {
  return status.waitingRecords + status.keysBehind > 0 ? status.oldestOpenOffset : status.position;
}

async function queuedAt(
  groups: Clients["groups"],
  request: { readonly topic: string; readonly group: string; readonly offset: bigint },
  signal: AbortSignal,
): Promise<Job | undefined> {
  const ask = (includeRecord: boolean, expected: Code, otherwise?: Job) =>
    groups.getJob({ ...request, includeRecord }, { signal }).then(
      // A delayed job that is due has two offsets. It is listed at that of its copy, which is its place in the queue.
      ({ job }) =>
        job?.state === JobState.QUEUED && job.offset === request.offset ? job : undefined,
      (thrown) => {
        if (ConnectError.from(thrown).code !== expected) throw thrown;
        return otherwise;
      },
    );
  // An offset that stores a change of a delayed job is not a job.
  const job = await ask(false, Code.InvalidArgument);
  // The action `work` allows a job's state, but not its record.
  return job && (await ask(true, Code.PermissionDenied, job));
}
