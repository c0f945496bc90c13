/* Dead letters and queued, running, retrying and delayed records are read, searched and changed in the same way, as jobs. */
import { processOfMember } from "../base/member-names.ts";
import { partitionName } from "../base/partitions.ts";
import {
  type AsideRecord,
  type Job as JobMessage,
  JobState,
} from "../gen/proglog/v1/group_service_pb.ts";
import { askEach } from "./ask-each.ts";
import { bytesOf } from "./record-window.ts";
import { contains, recordContains } from "./text.ts";

/** A delayed record has no attempts, reason or member. */
export type Job = Partial<Omit<AsideRecord, "$typeName"> & Omit<JobMessage, "$typeName">> & {
  readonly offset: bigint;
};

export interface JobPage {
  readonly records: readonly Job[];
  readonly nextPageToken: string;
}

/** Consecutive pages of a list, as many as a browser can search at once. */
export interface JobBatch extends JobPage {
  readonly bytes: number;
}

const BATCH_JOBS = 10_000;
const BATCH_BYTES = 16 * 2 ** 20;
/** A page that others follow counts as this much at least, because the server may have searched in vain for it. */
const PAGE_BYTES_MIN = 256 * 2 ** 10;
/** The server's limit for one request. */
const OFFSETS_MAX = 10_000;

const PAUSE_MS_MIN = 2_000;
const BYTES_PER_MS = 250;

/** A long list is read less often, so that an open page costs the server at most 250 KB a second. */
export function pauseMsAfter(bytes: number): number {
  return Math.max(PAUSE_MS_MIN, bytes / BYTES_PER_MS);
}

export async function readBatch(
  list: (pageToken: string) => Promise<JobPage>,
  firstToken: string,
): Promise<JobBatch> {
  const records: Job[] = [];
  let [bytes, nextPageToken] = [0, firstToken];
  do {
    const page = await list(nextPageToken);
    records.push(...page.records);
    let pageBytes = 0;
    for (const { record, reason = "" } of page.records) {
      pageBytes += reason.length + (record === undefined ? 0 : bytesOf(record));
    }
    nextPageToken = page.nextPageToken;
    bytes += nextPageToken === "" ? pageBytes : Math.max(pageBytes, PAGE_BYTES_MIN);
  } while (nextPageToken !== "" && records.length < BATCH_JOBS && bytes < BATCH_BYTES);
  return { records, bytes, nextPageToken };
}

export function searchJobs(jobs: readonly Job[], text: string): readonly Job[] {
  if (text === "") return jobs;
  return jobs.filter(
    (job) =>
      job.identity === text ||
      [job.reason ?? "", workerOf(job.member ?? "")].some((one) => contains(one, text)) ||
      (job.record !== undefined && recordContains(job.record, text)),
  );
}

/** A dead letter has no due time. It has no failed attempts either if its worker gave up at once. */
export function hasFailed({ attempts = 0, dueTimeUnixUs, state }: Job): boolean {
  return (
    attempts > 0 ||
    (state === undefined ? dueTimeUnixUs === undefined : state === JobState.DEAD_LETTER)
  );
}

/** The host and the process of a member, or its ID if that does not contain them. */
export function workerOf(member: string): string {
  const found = processOfMember(member);
  return found === undefined ? member : `${found.host}, process ${found.pid}`;
}

/** Changes jobs in one partition, and returns how many of them were still there. */
export type Change = (topic: string, offsets: bigint[]) => Promise<{ readonly count: number }>;

export interface Changed {
  readonly doneCount: number;
  /** The jobs that had left the list. */
  readonly lateCount: number;
  /** The jobs of calls that failed, which may have had an effect. */
  readonly unknownCount: number;
  readonly error: unknown;
}

/** Changes exactly these jobs. A partition that fails does not stop the others. */
export async function changeJobs(
  topic: string,
  jobs: readonly Job[],
  change: Change,
): Promise<Changed> {
  const calls: Parameters<Change>[] = [];
  for (const [partition, own] of Map.groupBy(jobs, (job) => job.partition)) {
    const offsets = own.map(({ offset }) => offset);
    while (offsets.length > 0)
      calls.push([nameOf(topic, partition), offsets.splice(0, OFFSETS_MAX)]);
  }
  let [doneCount, unknownCount] = [0, 0];
  let error: unknown;
  await askEach(calls, async ([name, offsets]) => {
    try {
      const { count } = await change(name, offsets);
      doneCount += count;
    } catch (thrown) {
      unknownCount += offsets.length;
      error = thrown;
    }
  });
  return { doneCount, lateCount: jobs.length - doneCount - unknownCount, unknownCount, error };
}

export function nameOf(topic: string, partition: number | undefined): string {
  return partition === undefined ? topic : partitionName(topic, partition);
}
