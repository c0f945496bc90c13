/*
 * Finds a consumer group's queued jobs. No method lists them, and a read of the topic cannot tell them from other records,
 * so this examines one offset after the other.
 */
import type { Client } from "@connectrpc/connect";
import type { Group, GroupService, GroupStatus, Job } from "../gen/proglog/v1/group_service_pb.ts";
import type { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { askEach } from "./ask-each.ts";
import { maxBigInt, minBigInt } from "./bigints.ts";
import { nameOf } from "./jobs.ts";
import { type ProbeClients, QueuedProbe } from "./queued-probe.ts";

const PAGE_JOBS = 10;
/** A search reports its progress once it has examined this many offsets, and a refresh passes over so many without a job. */
const LONG_OFFSETS = 50;
/** Of the offsets below a group's position, most of which are finished, this many are searched at each end. */
const EDGE_OFFSETS = 20n;

export interface QueuePlace {
  /** Undefined if the topic is not partitioned. */
  readonly partition: number | undefined;
  readonly offset: bigint;
  /** No offsets of this partition are skipped. */
  readonly isThorough?: boolean;
}

export interface OffsetRange {
  readonly partition: number | undefined;
  readonly offset: bigint;
  endOffset: bigint;
}

/** Offsets without a queued job. That holds as long as `basisOf` returns the same. */
type EmptyRange = OffsetRange & { readonly basis: string };

export interface QueuedPage {
  readonly jobs: readonly Job[];
  /** For each partition, the range that the search has covered. */
  readonly searched: readonly OffsetRange[];
  /** For each partition, the part of that range within which offsets were not searched. */
  readonly skipped: readonly OffsetRange[];
  readonly empty: readonly EmptyRange[];
  /** The offsets that were examined, by a call or by their record. */
  readonly examinedCount: number;
  /** The offsets that needed a call. */
  readonly askedCount: number;
  /** Undefined at the end of the last partition. */
  readonly next?: QueuePlace;
  readonly isUnfinished?: boolean;
}

interface Clients extends ProbeClients {
  readonly groups: Pick<Client<typeof GroupService>, "getJob" | "getGroup">;
  readonly topics: Pick<Client<typeof TopicService>, "getTopic">;
}

export interface SearchOptions {
  readonly from?: QueuePlace | undefined;
  /** The result of an earlier search, whose empty ranges need not be examined again. */
  readonly last?: QueuedPage | undefined;
  readonly signal: AbortSignal;
  readonly onProgress?: (partial: QueuedPage) => void | Promise<void>;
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

/** Returns the first queued jobs from a place on, partition by partition. It ends with a full page or the last job. */
export async function findQueued(
  clients: Clients,
  found: Group,
  options: SearchOptions,
): Promise<QueuedPage> {
  const { from } = options;
  const searches: PartitionSearch[] = [];
  const page = (): QueuedPage => ({
    jobs: searches.flatMap(({ jobs }) => jobs),
    searched: searches.map(({ searched }) => ({ ...searched })),
    skipped: searches.flatMap(({ skipped }) => skipped ?? []),
    empty: searches.flatMap(({ empty }) =>
      empty.filter(({ offset, endOffset }) => endOffset - offset >= LONG_OFFSETS),
    ),
    examinedCount: searches.reduce((sum, one) => sum + one.examinedCount, 0),
    askedCount: searches.reduce((sum, one) => sum + one.askedCount, 0),
  });
  const report = () => options.onProgress?.({ ...page(), isUnfinished: true });
  for (const { partition, status } of queuesOf(found)) {
    if ((partition ?? 0) < (from?.partition ?? 0)) continue;
    const room = PAGE_JOBS - page().jobs.length;
    if (room === 0) return { ...page(), next: { partition, offset: firstOffsetOf(status) } };
    const start =
      from && (partition ?? 0) === (from.partition ?? 0) ? from : { partition, offset: 0n };
    const search = new PartitionSearch(clients, found, status, { ...options, start, room, report });
    searches.push(search);
    const next = await search.run();
    if (next !== undefined) return { ...page(), next };
  }
  return page();
}

interface Task extends SearchOptions {
  readonly start: QueuePlace;
  /** The number of jobs that the page still takes. */
  readonly room: number;
  readonly report: () => void | Promise<void>;
}

class PartitionSearch {
  readonly jobs: Job[] = [];
  readonly searched: OffsetRange;
  skipped: OffsetRange | undefined;
  readonly empty: EmptyRange[] = [];
  examinedCount = 0;
  askedCount = 0;
  readonly #clients: Clients;
  readonly #task: Task;
  readonly #queue: { readonly topic: string; readonly group: string };
  readonly #probe: QueuedProbe;
  readonly #basis: string;
  /** No queued job lies before the start, so the group's count tells when all are found. */
  readonly #isFromFirst: boolean;
  #status: GroupStatus;

  constructor(clients: Clients, found: Group, status: GroupStatus, task: Task) {
    const { partition } = task.start;
    const offset = maxBigInt(task.start.offset, firstOffsetOf(status));
    this.searched = { partition, offset, endOffset: offset };
    this.#clients = clients;
    this.#task = task;
    this.#queue = { topic: nameOf(found.topic, partition), group: found.name };
    this.#probe = new QueuedProbe(clients, this.#queue.topic, found.name, task.signal);
    this.#basis = basisOf(found, status);
    this.#isFromFirst = offset === firstOffsetOf(status);
    this.#status = status;
  }

  /** @returns where the next page begins, if that is in this partition */
  async run(): Promise<QueuePlace | undefined> {
    const { searched } = this;
    const { start, room } = this.#task;
    const end = await this.#readEnd();
    const edgeEnd = searched.offset + EDGE_OFFSETS;
    const firstPosition = this.#status.position;
    while (searched.endOffset < end && this.jobs.length < room) {
      if (searched.endOffset >= edgeEnd) this.#skipTo(firstPosition - EDGE_OFFSETS);
      const before = this.#status.position;
      searched.endOffset = await this.#step(searched.endOffset, end);
      if (this.#missingCount() === 0) break;
      // Workers can outrun the search. It then continues as far ahead of them as they have just advanced.
      const { position } = this.#status;
      if (position > before && position > searched.endOffset)
        this.#skipTo(minBigInt(2n * position - before, end - EDGE_OFFSETS));
      await this.#report();
    }
    if (this.jobs.length < room) await this.#searchSkipped(end);
    if (this.#missingCount() === 0) this.skipped = undefined;
    else if (searched.endOffset < end) return { ...start, offset: searched.endOffset };
    return undefined;
  }

  /** Looks for the counted jobs that are missing, unless appends since the start of the search can explain them. */
  async #searchSkipped(end: bigint): Promise<void> {
    if (!this.skipped || !this.#missingCount() || (await this.#readEnd()) > end) return;
    while (this.skipped && this.#missingCount() && this.jobs.length < this.#task.room) {
      const range: OffsetRange = this.skipped;
      const offset = await this.#step(range.offset, range.endOffset);
      this.skipped = offset < range.endOffset ? { ...range, offset } : undefined;
      await this.#report();
    }
  }

  /** Examines the next offsets, and then reads the group's status. @returns the offset after them */
  async #step(from: bigint, end: bigint): Promise<bigint> {
    const { last, room, signal } = this.#task;
    const known = last?.empty.find(
      ({ partition, basis, offset, endOffset }) =>
        partition === this.searched.partition &&
        basis === this.#basis &&
        offset <= from &&
        from < endOffset,
    );
    let offset = minBigInt(known?.endOffset ?? from, end);
    const first = offset;
    if (offset < end) await this.#probe.readAhead(offset);
    const offsets: bigint[] = [];
    for (; offset < end && offsets.length < PAGE_JOBS; offset++) {
      if (!this.#probe.isRuledOut(offset)) offsets.push(offset);
      // The offset after the last record that was read begins the next read.
      else if (this.#probe.readEnd === offset + 1n) end = offset + 1n;
    }
    this.examinedCount += Number(offset - first);
    this.askedCount += offsets.length;
    let emptyFrom = from;
    for (const job of await askEach(offsets, (one) => this.#probe.ask(one))) {
      if (job === undefined) continue;
      if (this.jobs.length === room) {
        offset = job.offset;
        break;
      }
      this.#noteEmpty(emptyFrom, job.offset);
      emptyFrom = job.offset + 1n;
      if (!this.jobs.some((one) => one.offset === job.offset)) this.jobs.push(job);
    }
    this.#noteEmpty(emptyFrom, offset);
    this.jobs.sort((one, other) => Number(one.offset - other.offset));
    const { group } = await this.#clients.groups.getGroup(this.#queue, { signal });
    this.#status = group?.status ?? this.#status;
    return offset;
  }

  #noteEmpty(offset: bigint, endOffset: bigint): void {
    const last = this.empty.at(-1);
    if (last?.endOffset === offset) last.endOffset = endOffset;
    else this.empty.push({ ...this.searched, offset, endOffset, basis: this.#basis });
  }

  #skipTo(endOffset: bigint): void {
    const { searched } = this;
    if (this.#task.start.isThorough || endOffset <= searched.endOffset) return;
    this.skipped = { ...searched, offset: this.skipped?.offset ?? searched.endOffset, endOffset };
    searched.endOffset = endOffset;
  }

  /** The number of counted jobs that have not been found, if it is known. */
  #missingCount(): number | undefined {
    const { jobCounts } = this.#status;
    if (!this.#isFromFirst || jobCounts === undefined || jobCounts.estimated) return undefined;
    return Math.max(0, Number(jobCounts.queued) - this.jobs.length);
  }

  async #readEnd(): Promise<bigint> {
    const { topic } = this.#queue;
    const { status } = await this.#clients.topics.getTopic(
      { topic },
      { signal: this.#task.signal },
    );
    return status?.nextOffset ?? 0n;
  }

  async #report(): Promise<void> {
    if (this.examinedCount >= LONG_OFFSETS) await this.#task.report();
  }
}

/** Changes when a job that was not queued becomes so: it is unblocked, retried or returned, or the group is moved back. */
function basisOf({ createTime }: Group, status: GroupStatus): string {
  const { retrying, blockedKeys, blockedByDeadLetter, blockedByRetry } = status.jobCounts ?? {};
  return [
    ...[createTime?.seconds, createTime?.nanos, status.oldestOpenOffset],
    ...[status.waitingRecords, status.asideRecords],
    ...[retrying, blockedKeys, blockedByDeadLetter, blockedByRetry],
  ].join();
}

/** A job below the position is queued only if it was returned, or was passed over because its key was busy. */
function firstOffsetOf(status: GroupStatus): bigint {
  return status.waitingRecords + status.keysBehind > 0 ? status.oldestOpenOffset : status.position;
}
