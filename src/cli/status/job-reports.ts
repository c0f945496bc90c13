import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { printJobId } from "../../base/job-identity.ts";
import { workerOfMember } from "../../base/member-names.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import {
  type AsideRecord,
  type DelayedRecord,
  type Job,
  JobState,
  UnknownCause,
} from "../../gen/proglog/v1/group_service_pb.ts";
import type { CommandContext } from "../context.ts";
import { visibleBytes } from "../output.ts";
import { columns as aligned, type Cell, protoLines, table } from "../results.ts";
import { itemsOf } from "../server-connection.ts";
import { printTime } from "../time.ts";

/* The tables of dead letters and waiting jobs. */

const PREVIEW_LENGTH_MAX = 60;

type Listed = Pick<AsideRecord, "partition" | "offset" | "record" | "dueTimeUnixUs" | "identity">;

/** The columns that follow the job's ID, by their titles. */
type Columns<T> = Readonly<Record<string, (job: T) => Cell>>;

const WAITING_COLUMNS = {
  DUE: ({ dueTimeUnixUs }) => printSecond(dueTimeUnixUs),
  KEY: ({ record }) => preview(record?.record?.key),
} satisfies Columns<Listed>;

export const DELAYED_COLUMNS: Columns<DelayedRecord> = {
  ...WAITING_COLUMNS,
  VALUE: ({ record }) => preview(record?.record?.value),
};

const FAILURE_COLUMNS = {
  ATTEMPTS: ({ attempts }) => attempts,
  FAILED: ({ failTimeUnixUs }) => printSecond(failTimeUnixUs),
  WORKER: ({ member }) => workerOfMember(member) || undefined,
  REASON: ({ reason }) => reason.trim().split("\n", 1)[0]?.replaceAll(/\s+/g, " "),
} satisfies Columns<Pick<AsideRecord, "attempts" | "failTimeUnixUs" | "member" | "reason">>;

export const DEAD_LETTER_COLUMNS: Columns<AsideRecord> = {
  KEY: WAITING_COLUMNS.KEY,
  ...FAILURE_COLUMNS,
};

export const RETRYING_COLUMNS: Columns<AsideRecord> = { ...WAITING_COLUMNS, ...FAILURE_COLUMNS };

export const QUEUED_COLUMNS: Columns<Job> = {
  APPENDED: ({ record }) => printSecond(record?.appendTimeUnixUs),
  KEY: WAITING_COLUMNS.KEY,
  VALUE: ({ record }) => preview(record?.record?.value),
};

export const RUNNING_COLUMNS: Columns<Job> = {
  KEY: WAITING_COLUMNS.KEY,
  ATTEMPT: ({ attempts }) => attempts + 1,
  WORKER: FAILURE_COLUMNS.WORKER,
  "LEASE ENDS": ({ leaseEndTimeUnixUs }) => printSecond(leaseEndTimeUnixUs),
};

export const BLOCKING_COLUMNS: Columns<Job> = {
  KEY: WAITING_COLUMNS.KEY,
  BLOCKED: ({ blockedRecords }) => blockedRecords,
  STATE: printJobState,
  DUE: WAITING_COLUMNS.DUE,
  REASON: FAILURE_COLUMNS.REASON,
};

export function printJobState({ state, unknownCause, cancelRequested }: Job): string {
  const name = wordsOf(JobState, state);
  if (cancelRequested) return `${name} (being canceled)`;
  return state === JobState.UNKNOWN ? `${name} (${wordsOf(UnknownCause, unknownCause)})` : name;
}

function wordsOf(constants: Readonly<Record<string, number>>, value: number): string {
  const constant = Object.keys(constants).find((name) => constants[name] === value) ?? `${value}`;
  return constant.toLowerCase().replaceAll("_", " ");
}

export function describeJob(job: Job, address: string): string {
  const { offset, originalOffset, blockingOffset: blocker, blockingState } = job;
  const partition = parsePartitionName(address)?.partition;
  const fields = {
    job: job.identity || printJobId(partition, originalOffset ?? offset),
    state: printJobState(job),
    due: WAITING_COLUMNS.DUE(job),
    "blocked by":
      blocker === undefined
        ? undefined
        : `${job.blockingJob || printJobId(partition, blocker)} (${wordsOf(JobState, blockingState)})`,
    "failed attempts": job.attempts || undefined,
    worker: FAILURE_COLUMNS.WORKER(job),
    "lease ends": printSecond(job.leaseEndTimeUnixUs),
    failed: FAILURE_COLUMNS.FAILED(job),
    reason: FAILURE_COLUMNS.REASON(job) || undefined,
  };
  return aligned(Object.entries(fields).filter(([, value]) => value !== undefined));
}

/**
 * Prints all pages of a list, and holds the records of only one page in memory.
 * @param address the listed topic or partition
 */
export async function printJobs<D extends DescMessage, T extends MessageShape<D> & Listed>(
  context: CommandContext,
  schema: D,
  columns: Columns<T>,
  address: string,
  ask: (page: { pageToken: string }) => Promise<{ records: T[]; nextPageToken: string }>,
): Promise<void> {
  const named = parsePartitionName(address)?.partition;
  const idOf = ({ identity, partition, offset, record }: T) =>
    identity || printJobId(partition ?? named, offset, record?.record?.headers);
  const rowOf = (job: T) => [idOf(job), ...Object.values(columns).map((cellOf) => cellOf(job))];
  const rows = await itemsOf("rows", async (page) => {
    const { records, nextPageToken } = await ask(page);
    if (!context.isJson) return { rows: records.map(rowOf), nextPageToken };
    context.print(protoLines(schema, records));
    await context.stdout.flush();
    return { rows: [], nextPageToken };
  });
  context.print("", table(["JOB", ...Object.keys(columns)], rows));
}

export function printSecond(timeUs: bigint | undefined): Cell {
  return timeUs === undefined ? undefined : printTime(Number(timeUs)).replace(/\.\d+Z$/, "Z");
}

export function preview(bytes: Uint8Array | undefined): Cell {
  if (bytes === undefined) return "(unreadable)";
  const text = new TextDecoder().decode(visibleBytes(bytes).subarray(0, 4 * PREVIEW_LENGTH_MAX));
  if (text.length <= PREVIEW_LENGTH_MAX) return text || undefined;
  return `${text.slice(0, PREVIEW_LENGTH_MAX - 1).toWellFormed()}…`;
}
