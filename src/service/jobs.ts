/* The operations on one job. */
import { rethrowBug } from "../base/bugs.ts";
import { hasReason } from "../base/errors.ts";
import { printJobId } from "../base/job-identity.ts";
import { refusalError, refuse } from "../topics/definitions/errors.ts";
import type { CancelCall, Job, JobAddress, RescheduleCall } from "../topics/groups/jobs/job.ts";
import type { StoredRecord } from "../topics/records/reads.ts";
import { originOf } from "../topics/state/splits.ts";
import type { Partition } from "../topics/topics.ts";
import { wideUse } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import { settledTopic, TO_SETTLE, useOfGroup } from "./groups.ts";
import { CONSUME_WAIT_MS_MAX } from "./limits.ts";
import {
  FROM_LEADER,
  type Operation,
  operation,
  type Rule,
  TO_LEADER,
  type TopicRequest,
  withUse,
} from "./operation.ts";
import { type RemovedJob, referToHeirs } from "./work/heirs.ts";

type JobRequest = TopicRequest & JobAddress;

interface GetRequest extends JobRequest {
  readonly includesRecord: boolean;
  readonly waitMs: number;
}

export interface JobResult extends Job {
  readonly record?: StoredRecord | undefined;
  readonly partition?: number | undefined;
  readonly identity?: string;
  readonly blockingJob?: string | undefined;
}

function jobOperation<Request extends JobRequest>(
  rule: Rule<Request>,
  serve: (topic: Partition, request: Request, context: RequestContext) => Promise<JobResult>,
): Operation<Request, JobResult> {
  // A job that was appended while its topic had one partition keeps its address.
  const routed: Rule<Request> = {
    ...rule,
    partitionOf: TO_SETTLE.partitionOf,
    followsGrowth: true,
  };
  return operation(routed, async (node, request: Request, context): Promise<JobResult> => {
    const topic = settledTopic(node, request, request.topicId);
    await topic.confirm({ caller: context });
    const job = await serve(topic, request, context).catch((thrown: unknown) => {
      const state = hasReason(thrown, "JOB_NOT_WAITING") ? thrown.metadata["state"] : undefined;
      if (state === "unknown" || state === "canceled")
        referToHeirs(topic, request.offset, { isCanceled: state === "canceled" });
      throw thrown;
    });
    if (job.unknownCause === "removed" || job.lacksRecord)
      referToHeirs(topic, request.offset, { isCanceled: job.state === "canceled" });
    const { blockingOffset, offset, originalOffset } = job;
    const partition = topic.partition?.index;
    // A change has been made by now, so its response must not fail.
    const blockingJob =
      blockingOffset === undefined
        ? undefined
        : await topic.jobs.identityAt(blockingOffset).catch(rethrowBug);
    const [lineage, appended] = [topic.splitGate?.lineage, originalOffset ?? offset];
    const identity = printJobId(lineage ? originOf(lineage, appended) : partition, appended);
    return { ...job, partition, identity, ...(blockingJob && { blockingJob }) };
  });
}

export function removedJob(
  { offset }: JobAddress,
  { partition, isCanceled }: RemovedJob,
): JobResult {
  const job = { offset, partition, identity: printJobId(partition, offset) };
  return isCanceled
    ? { ...job, state: "canceled" }
    : { ...job, state: "unknown", unknownCause: "removed" };
}

/** @throws JOB_NOT_WAITING */
export function refuseRemovedJob(request: JobRequest, removed: RemovedJob): never {
  const { identity: job, offset, state } = removedJob(request, removed);
  const metadata = { group: request.group, job, offset, state };
  throw refusalError(refuse("JOB_NOT_WAITING", metadata), request.topic);
}

export const GET_JOB = jobOperation(
  withUse(FROM_LEADER, (request: GetRequest) =>
    request.includesRecord ? wideUse("read the record of a job") : useOfGroup(request),
  ),
  async ({ jobs, splitGate }, request, context) => {
    // The call may have waited in another partition, or before a split.
    const waitedMs = splitGate?.lineage ? context.server.clock.monotonicMs() - context.startMs : 0;
    const waitMs = Math.min(request.waitMs, CONSUME_WAIT_MS_MAX) - waitedMs;
    if (waitMs > 0) context.cancelIfClientEnds();
    const job = await jobs.get(request, waitMs, context, context.server.draining);
    if (!request.includesRecord) return job;
    return { ...job, record: await context.reserving(() => jobs.readRecord(job.offset)) };
  },
);

export const CANCEL_JOB = jobOperation<TopicRequest & CancelCall>(
  TO_LEADER,
  ({ jobs }, request, context) => jobs.cancel(request, context),
);

export const RESCHEDULE_JOB = jobOperation<TopicRequest & RescheduleCall>(
  TO_LEADER,
  ({ jobs }, request, context) => jobs.reschedule(request, context),
);
