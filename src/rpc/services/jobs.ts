/* The methods of GroupService that return the message `Job`. */
import {
  type CancelJobRequest,
  type GetJobRequest,
  GroupService,
  JobState,
  type RescheduleJobRequest,
  UnknownCause,
} from "../../gen/proglog/v1/group_service_pb.ts";
import {
  CANCEL_JOB,
  GET_JOB,
  type JobResult,
  RESCHEDULE_JOB,
  refuseRemovedJob,
  removedJob,
} from "../../service/jobs.ts";
import { fieldError } from "../../service/request-errors.ts";
import { LIST_BLOCKING, LIST_QUEUED, LIST_RUNNING } from "../../service/waiting-records.ts";
import { hasEnded, type Job, type JobCounts } from "../../topics/groups/jobs/job.ts";
import { readPage, toMilliseconds } from "../fields.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";
import { spanning } from "../spanning.ts";
import { atHeir } from "./heirs.ts";
import { toGroupRequest } from "./partitioned-groups.ts";
import { listPartitions, toPageMessage, toRecordMessage } from "./waiting-records.ts";

const { method } = GroupService;

const STATES: Readonly<Record<Job["state"], JobState>> = {
  delayed: JobState.DELAYED,
  queued: JobState.QUEUED,
  blocked: JobState.BLOCKED,
  running: JobState.RUNNING,
  retrying: JobState.RETRYING,
  "dead-letter": JobState.DEAD_LETTER,
  done: JobState.DONE,
  canceled: JobState.CANCELED,
  unknown: JobState.UNKNOWN,
};

const CAUSES: Readonly<Record<NonNullable<Job["unknownCause"]>, UnknownCause>> = {
  removed: UnknownCause.REMOVED,
  "before-start": UnknownCause.BEFORE_START,
  "moved-past": UnknownCause.MOVED_PAST,
  "not-recorded": UnknownCause.NOT_RECORDED,
  aborted: UnknownCause.ABORTED,
  "open-transaction": UnknownCause.UNCOMMITTED,
};

export const JOB_METHODS: Readonly<Record<string, Method>> = {
  getJob: {
    ...atHeir(
      method.getJob,
      messages(
        method.getJob,
        GET_JOB,
        (message) => ({
          ...toJobRequest(message),
          includesRecord: message.includeRecord,
          waitMs: message.wait === undefined ? 0 : toMilliseconds(message.wait, "wait"),
        }),
        toResponse,
      ),
      removedJob,
    ),
    isLongPoll: true,
  },

  cancelJob: atHeir(
    method.cancelJob,
    messages(
      method.cancelJob,
      CANCEL_JOB,
      (message) => ({
        ...toJobRequest(message),
        isForAllGroups: message.allGroups,
        includesRunning: message.includeRunning,
      }),
      toResponse,
    ),
    removedJob,
  ),

  rescheduleJob: atHeir(
    method.rescheduleJob,
    messages(
      method.rescheduleJob,
      RESCHEDULE_JOB,
      (message) => {
        const { due, allGroups: isForAllGroups, requestId } = message;
        const delayMs = due.case === "delay" ? toMilliseconds(due.value, "delay") : undefined;
        const notBeforeUs = due.case === "notBeforeUnixUs" ? Number(due.value) : undefined;
        return { ...toJobRequest(message), isForAllGroups, requestId, delayMs, notBeforeUs };
      },
      toResponse,
    ),
    refuseRemovedJob,
  ),

  listQueued: listMethod(method.listQueued, LIST_QUEUED),
  listRunning: listMethod(method.listRunning, LIST_RUNNING),
  listBlocking: listMethod(method.listBlocking, LIST_BLOCKING),
};

type ListMethod = (typeof method)["listQueued" | "listRunning" | "listBlocking"];

function listMethod(desc: ListMethod, operation: typeof LIST_RUNNING): Method {
  // The messages of these methods have the same fields.
  const listing = desc as typeof method.listRunning;
  return spanning(
    messages(
      listing,
      operation,
      (message) => ({
        ...toGroupRequest(message),
        ...readPage(message, `${desc.name} ${message.topic} ${message.group}`),
        includesRecords: message.includeRecords,
      }),
      (page, { list }) => toPageMessage(page, list, toJobMessage),
    ),
    listing.output,
    (call) => listPartitions(call),
  );
}

function toJobRequest(message: GetJobRequest | CancelJobRequest | RescheduleJobRequest) {
  if (message.offset === undefined) throw fieldError("offset", "a value is required");
  const [offset, appendTimeUs] = [Number(message.offset), Number(message.appendTimeUnixUs)];
  return { ...toGroupRequest(message), offset, appendTimeUs };
}

function toResponse({ partition, record, identity = "", blockingJob = "", ...job }: JobResult) {
  return {
    job: {
      ...toJobMessage(job),
      partition,
      identity,
      blockingJob,
      record: record && toRecordMessage(record),
    },
  };
}

function toJobMessage(job: Job) {
  const { attempts = 0, reason = "", member = "", unknownCause, blockingState } = job;
  const ifSet = (value: number | undefined) => (value === undefined ? undefined : BigInt(value));
  return {
    offset: BigInt(job.offset),
    originalOffset: ifSet(job.originalOffset),
    state: STATES[job.state],
    ended: hasEnded(job),
    ...(unknownCause && { unknownCause: CAUSES[unknownCause] }),
    attempts,
    reason,
    member,
    failTimeUnixUs: ifSet(job.failTimeUs),
    dueTimeUnixUs: ifSet(job.dueTimeUs),
    leaseEndTimeUnixUs: ifSet(job.leaseEndTimeUs),
    cancelRequested: job.isCancelRequested === true,
    blockingOffset: ifSet(job.blockingOffset),
    ...(blockingState && { blockingState: STATES[blockingState] }),
    blockedRecords: ifSet(job.blockedRecords),
  };
}

export function toJobCountsMessage(counts: JobCounts) {
  return {
    running: BigInt(counts.running),
    retrying: BigInt(counts.retrying),
    blockedByDeadLetter: BigInt(counts.blockedByDeadLetter),
    blockedByRetry: BigInt(counts.blockedByRetry),
    queued: BigInt(counts.queued),
    blockedKeys: BigInt(counts.blockedKeys),
    estimated: counts.isEstimated,
  };
}
