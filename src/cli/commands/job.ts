import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { type Job, JobSchema, JobState } from "../../gen/proglog/v1/group_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import {
  COUNT,
  type Command,
  type CommandInput,
  flag,
  OUTPUT_FLAG,
  readValue,
  YES_FLAG,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, EXIT, UsageError } from "../errors.ts";
import { addressOf, readPartition } from "../partitions.ts";
import { protoJson } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import {
  BLOCKING_COLUMNS,
  describeJob,
  printJobState,
  printJobs,
  RUNNING_COLUMNS,
} from "../status/job-reports.ts";
import { PARTITION_FLAG, readAddress } from "./group.ts";
import { readDue } from "./produce.ts";
import { GROUP_ARGUMENT, TOPIC_ARGUMENT } from "./queue.ts";

const JOB_ARGUMENTS = [
  TOPIC_ARGUMENT,
  GROUP_ARGUMENT,
  { name: "JOB", help: "Offset of the job, or the ID that a client library has given it." },
];
const JOB_FLAGS = [
  flag("--partition N", "Partition of the offset. Required for a partitioned topic."),
  OUTPUT_FLAG,
];
const ALL_GROUPS_FLAG = flag(
  "--all-groups",
  "Change a delayed job for all consumer groups. If the topic has several, this fails once the job is due.",
);

/** `PARTITION-OFFSET`, optionally followed by the append time. */
const JOB_ID = /^(\d+)-(\d+)(?:-(\d+))?$/;

const POLL_MS_MAX = 15_000;

export const JOB_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["job", "get"],
    summary: "Show the state of one job, or wait for its end.",
    examples: {
      "proglog job get orders mailer 17": "Show whether the job has run, or what it waits for.",
      "proglog job get orders mailer 17 --wait": "Wait until the job has ended.",
    },
    arguments: JOB_ARGUMENTS,
    flags: [
      flag(
        "--wait",
        `Wait until the job has ended, and exit with code ${EXIT.failed} unless it is done.`,
      ),
      ...JOB_FLAGS,
    ],
    async call(server, input, context) {
      const request = await readJob(server, input);
      let job = await jobOf(server.groups.getJob(request));
      const pollMs = Math.min(
        Math.ceil(server.callOptions.timeoutMs / 2) || POLL_MS_MAX,
        POLL_MS_MAX,
      );
      while (input.has("wait") && !job.ended) {
        job = await jobOf(server.groups.getJob({ ...request, wait: durationFromMs(pollMs) }));
      }
      context.print(protoJson(JobSchema, job), describeJob(job));
      if (!input.has("wait") || job.state === JobState.DONE) return;
      await context.stdout.flush();
      throw new CommandError(`The job has ended in the state ${printJobState(job)}`);
    },
  }),
  serverCommand({
    words: ["job", "cancel"],
    summary: "Cancel a job that is neither running nor finished.",
    examples: {
      "proglog job cancel orders mailer 17": "Cancel the job, after confirmation.",
      "proglog job cancel orders mailer 17 --yes": "Cancel it without confirmation.",
    },
    arguments: JOB_ARGUMENTS,
    flags: [ALL_GROUPS_FLAG, ...JOB_FLAGS, YES_FLAG],
    details: [
      `If it is too late, the command exits with code ${EXIT.refused}. The record stays in the topic, and its ID can be used again.`,
    ],
    async call(server, input, context) {
      const request = { ...(await readJob(server, input)), allGroups: input.has("all-groups") };
      const what = `job ${request.offset} of topic ${request.topic}`;
      await context.confirm(`Cancel ${what}`, input.has("yes"));
      const job = await jobOf(server.groups.cancelJob(request));
      if (job.state === JobState.CANCELED) return report(context, job, `Canceled ${what}`);
      throw new CommandError(`Cannot cancel ${what}: its state is ${printJobState(job)}`, {
        exitCode: EXIT.refused,
      });
    },
  }),
  serverCommand({
    words: ["job", "reschedule"],
    summary: "Run a waiting job or a dead letter now, or at another time.",
    examples: {
      "proglog job reschedule orders mailer 17": "Run the job as soon as its key allows.",
      "proglog job reschedule orders mailer 17 --delay 1h": "Run it in an hour.",
    },
    arguments: JOB_ARGUMENTS,
    flags: [
      flag("--delay DURATION", "Run the job this long from now."),
      flag("--not-before TIME", "Run the job at this time."),
      ALL_GROUPS_FLAG,
      ...JOB_FLAGS,
    ],
    details: [
      "A job that is still delayed holds up no others. Any other job keeps its place in the order of its key, so the later jobs of that key wait for it.",
    ],
    async call(server, input, context) {
      const due = readDue(input);
      const request = { ...(await readJob(server, input)), allGroups: input.has("all-groups") };
      const job = await jobOf(server.groups.rescheduleJob({ ...request, ...(due && { due }) }));
      const what = `job ${request.offset} of topic ${request.topic}`;
      report(context, job, `Rescheduled ${what}. Its state is ${printJobState(job)}`);
    },
  }),
  serverCommand({
    words: ["job", "list"],
    summary: "List the jobs that are running, or those that block their keys.",
    examples: {
      "proglog job list orders mailer": "Show each running job with its worker and its lease.",
      "proglog job list orders mailer --blocking": "Show which keys are blocked, and why.",
    },
    arguments: [TOPIC_ARGUMENT, GROUP_ARGUMENT],
    flags: [
      flag("--blocking", "List the dead letters and retrying jobs behind which other jobs wait."),
      PARTITION_FLAG,
      OUTPUT_FLAG,
    ],
    details: ["To list all dead letters, run `proglog group dead-letters TOPIC GROUP`."],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const request = { topic, group: input.argument("GROUP"), includeRecords: true };
      const isBlocking = input.has("blocking");
      const method = isBlocking ? "listBlocking" : "listRunning";
      await printJobs(context, JobSchema, isBlocking ? BLOCKING_COLUMNS : RUNNING_COLUMNS, (page) =>
        server.groups[method]({ ...request, ...page }).catch(namingVersion),
      );
    },
  }),
];

async function readJob(server: ServerConnection, input: CommandInput) {
  const text = input.argument("JOB");
  const [, ownPartition, offset = text, timeUs = "0"] = JOB_ID.exec(text) ?? [];
  const job = {
    group: input.argument("GROUP"),
    offset: BigInt(readValue(offset, "JOB", COUNT)),
    appendTimeUnixUs: BigInt(readValue(timeUs, "JOB", COUNT)),
  };
  const { topic, partition: named } = readPartition(input, input.argument("TOPIC"));
  const partition = ownPartition === undefined ? named : readValue(ownPartition, "JOB", COUNT);
  if (partition !== (named ?? partition)) {
    throw new UsageError(
      `Cannot use job ${text} with partition ${named}: its ID names another one`,
    );
  }
  const address = await addressOf(server, topic, partition ?? 0);
  // For a topic that has grown, the server would assume partition 0, which may have another job at this offset.
  if (partition !== undefined || address === topic) return { ...job, topic: address };
  throw new UsageError(
    `Cannot find job ${text} without --partition: topic ${topic} is partitioned`,
  );
}

async function jobOf(call: Promise<{ readonly job?: Job | undefined }>): Promise<Job> {
  return (await call.catch(namingVersion)).job ?? create(JobSchema);
}

function report(context: CommandContext, job: Job, message: string): void {
  context.say(message);
  context.print(protoJson(JobSchema, job));
}

function namingVersion(cause: unknown): never {
  if (failureOf(cause).code !== Code.Unimplemented) throw cause;
  throw new CommandError("Cannot use this command: the server needs version 0.14.0 or later", {
    cause,
  });
}
