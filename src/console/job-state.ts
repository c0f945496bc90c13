import { type Job, JobState, UnknownCause } from "../gen/proglog/v1/group_service_pb.ts";
import type { Status } from "./group-state.ts";

interface StateView extends Status {
  readonly meaning: string;
  /** The job can be canceled and rescheduled. */
  readonly isWaiting?: true;
}

const STATES: Readonly<Partial<Record<JobState, StateView>>> = {
  [JobState.DELAYED]: {
    text: "delayed",
    tone: "",
    meaning: "The job is not due yet.",
    isWaiting: true,
  },
  [JobState.QUEUED]: {
    text: "queued",
    tone: "",
    meaning: "The job waits for a worker, or for earlier jobs of its key.",
    isWaiting: true,
  },
  [JobState.BLOCKED]: {
    text: "blocked",
    tone: "caution",
    meaning:
      "The job waits for an earlier job of its key. Run or cancel that job to let the key continue.",
    isWaiting: true,
  },
  [JobState.RUNNING]: { text: "running", tone: "accent", meaning: "A worker holds the job." },
  [JobState.RETRYING]: {
    text: "awaiting retry",
    tone: "caution",
    meaning: "The job has failed, or was postponed or rescheduled.",
    isWaiting: true,
  },
  [JobState.DEAD_LETTER]: {
    text: "dead letter",
    tone: "bad",
    meaning:
      "The group has stopped retrying the job. Reschedule it to start again at the first attempt.",
    isWaiting: true,
  },
  [JobState.DONE]: { text: "done", tone: "accent", meaning: "A worker has finished the job." },
  [JobState.CANCELED]: { text: "canceled", tone: "", meaning: "The job was canceled or skipped." },
};

const CAUSES: Readonly<Partial<Record<UnknownCause, string>>> = {
  [UnknownCause.REMOVED]: "Retention or compaction has removed the record, before or after it ran.",
  [UnknownCause.BEFORE_START]: "The group was created at a later offset.",
  [UnknownCause.MOVED_PAST]: "The group was moved past the job, which may not have run.",
  [UnknownCause.NOT_RECORDED]: "The job has ended, but the group has no record of how.",
  [UnknownCause.ABORTED]: "The record's transaction was aborted.",
  [UnknownCause.UNCOMMITTED]: "The record's transaction is still open.",
};

const STOPPING: StateView = {
  text: "stopping",
  tone: "caution",
  meaning: "Its worker was asked to stop. The job is canceled unless it finishes first.",
};

export function stateOf(
  job: Partial<Pick<Job, "state" | "unknownCause" | "cancelRequested">> = {},
): StateView {
  if (job.cancelRequested) return STOPPING;
  const { state = JobState.UNKNOWN, unknownCause = UnknownCause.UNSPECIFIED } = job;
  return STATES[state] ?? { text: "unknown", tone: "", meaning: CAUSES[unknownCause] ?? "" };
}
