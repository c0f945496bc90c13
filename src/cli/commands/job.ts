import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { printJobId } from "../../base/job-identity.ts";
import { workerOfMember } from "../../base/member-names.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { type Job, JobSchema, JobState } from "../../gen/proglog/v1/group_service_pb.ts";
import {
  COUNT,
  type Command,
  type CommandInput,
  flag,
  OUTPUT_FLAG,
  readValue,
  withFlags,
  YES_FLAG,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { addressOf, readPartition } from "../partitions.ts";
import { protoJson } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import {
  BLOCKING_COLUMNS,
  describeJob,
  printJobState,
  printJobs,
  QUEUED_COLUMNS,
  RUNNING_COLUMNS,
} from "../status/job-reports.ts";
import { PARTITION_FLAG, readAddress } from "./group.ts";
import { produceOne, readDue } from "./produce.ts";
import { QUEUE_ARGUMENTS, TOPIC_ARGUMENT } from "./queue-arguments.ts";

const JOB_ARGUMENTS = [
  ...QUEUE_ARGUMENTS,
  { name: "JOB", help: "ID of the job, which is PARTITION-OFFSET, or only its offset." },
];
const JOB_FLAGS = [
  flag("--partition N", "Partition of the job, if JOB is only an offset."),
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
    words: ["job", "add"],
    summary: "Append one job, and print its ID.",
    examples: {
      "proglog job add orders 'send invoice' --key order-17":
        "Run the job after the earlier ones of its key.",
      "proglog job add orders 'send reminder' --delay 3d --id reminder-17":
        "Run the job in three days, and ignore a repetition of the command.",
    },
    arguments: [
      TOPIC_ARGUMENT,
      { name: "VALUE", help: "Value of the job, such as a JSON object." },
    ],
    flags: [
      flag("-k, --key TEXT", "Key of the job. Jobs with the same key run in order."),
      flag("-H, --header NAME=VALUE", "Header to set.", { isRepeatable: true }),
      flag(
        "--id TEXT",
        "Record ID. If a recent job has this ID and the same key, nothing is appended.",
      ),
      flag("--delay DURATION", "Run the job this long from now."),
      flag("--not-before TIME", "Run the job at this time."),
      flag("--partition N", "Partition of the job. By default, its key selects one."),
      OUTPUT_FLAG,
    ],
    details: ["Every queue of the topic gets the job. To append many jobs, use `proglog produce`."],
    async call(server, input, context) {
      const message = withFlags(input, { message: input.argument("VALUE") });
      const { partition, offset, isDuplicate } = await produceOne(server, message, context);
      const job = printJobId(partition, offset);
      if (isDuplicate) context.say(`Nothing was appended, because job ${job} has the same --id`);
      context.print(JSON.stringify({ job, duplicate: isDuplicate }), `${job}\n`);
    },
  }),
  serverCommand({
    words: ["job", "get"],
    summary: "Show the state of one job, or wait for its end.",
    examples: {
      "proglog job get orders mailer 0-17": "Show whether the job has run, or what it waits for.",
      "proglog job get orders mailer 0-17 --wait": "Wait until the job has ended.",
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
      if (input.has("wait")) job = await untilEnded(server, request, job);
      context.print(protoJson(JobSchema, job), describeJob(job, request.topic));
      if (!input.has("wait") || job.state === JobState.DONE) return;
      await context.stdout.flush();
      throw new CommandError(`The job has ended in the state ${printJobState(job)}`);
    },
  }),
  serverCommand({
    words: ["job", "cancel"],
    summary: "Cancel a job that has not finished.",
    examples: {
      "proglog job cancel orders mailer 0-17": "Cancel the job, after confirmation.",
      "proglog job cancel orders mailer 0-17 --include-running --yes":
        "Also stop it if it is running, without confirmation.",
    },
    arguments: JOB_ARGUMENTS,
    flags: [
      flag(
        "--include-running",
        "If the job is running, ask its worker to stop, and wait until it has ended.",
      ),
      ALL_GROUPS_FLAG,
      ...JOB_FLAGS,
      YES_FLAG,
    ],
    details: [
      `If it is too late, the command exits with code ${EXIT.refused}. The record stays in the topic, and its ID can be used again.`,
    ],
    async call(server, input, context) {
      const request = await readJob(server, input);
      const what = nameOf(request);
      if (!input.has("yes")) {
        const { ended, state } = await jobOf(server.groups.getJob(request));
        if (!ended || state === JobState.DEAD_LETTER)
          await context.confirm(`Cancel ${what}`, false);
      }
      const includeRunning = input.has("include-running");
      const canceling = server.groups.cancelJob({
        ...request,
        allGroups: input.has("all-groups"),
        includeRunning,
      });
      let job = await jobOf(canceling);
      if (includeRunning && job.cancelRequested) {
        context.say(`Waiting for ${workerOfMember(job.member)} to stop the job`);
        job = await untilEnded(server, request, job);
      }
      if (job.state === JobState.CANCELED) return report(context, job, `Canceled ${what}`);
      const canStop = job.state === JobState.RUNNING && !job.cancelRequested;
      const hint = canStop ? ". To stop it, add --include-running" : "";
      throw new CommandError(`Cannot cancel ${what}: its state is ${printJobState(job)}${hint}`, {
        exitCode: EXIT.refused,
      });
    },
  }),
  serverCommand({
    words: ["job", "reschedule"],
    summary: "Run a waiting job or a dead letter now, or at another time.",
    examples: {
      "proglog job reschedule orders mailer 0-17": "Run the job as soon as its key allows.",
      "proglog job reschedule orders mailer 0-17 --delay 1h": "Run it in an hour.",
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
    call: reschedule,
  }),
  serverCommand({
    words: ["job", "retry"],
    summary: "Run a dead letter or a retrying job now.",
    examples: {
      "proglog job retry orders mailer 0-17": "Run the job as soon as its key allows.",
      "proglog job retry orders mailer 0-17 -o json": "Also print its new state.",
    },
    arguments: JOB_ARGUMENTS,
    flags: [ALL_GROUPS_FLAG, ...JOB_FLAGS],
    details: [
      "This is `job reschedule` without a time. To retry all dead letters, use `proglog queue retry`.",
    ],
    call: reschedule,
  }),
  serverCommand({
    words: ["job", "list"],
    summary: "List the jobs that are running, are queued, or block their keys.",
    examples: {
      "proglog job list orders mailer": "Show each running job with its worker and its lease.",
      "proglog job list orders mailer --queued": "Show the jobs that wait for a worker.",
      "proglog job list orders mailer --blocking": "Show which keys are blocked, and why.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [
      flag("--queued", "List the jobs that wait for a worker."),
      flag("--blocking", "List the dead letters and retrying jobs behind which other jobs wait."),
      PARTITION_FLAG,
      OUTPUT_FLAG,
    ],
    details: [
      "For other jobs, use `proglog queue dead-letters`, `queue retrying` or `queue delayed`.",
    ],
    async call(server, input, context) {
      const [method, columns] = listOf(input);
      const topic = await readAddress(server, input);
      const request = { topic, group: input.argument("GROUP"), includeRecords: true };
      await printJobs(context, JobSchema, columns, topic, (page) =>
        server.groups[method]({ ...request, ...page }),
      );
    },
  }),
];

function listOf(input: CommandInput) {
  if (input.has("queued") && input.has("blocking"))
    throw new UsageError("Cannot use --queued with --blocking: choose one list");
  if (input.has("queued")) return ["listQueued", QUEUED_COLUMNS] as const;
  if (input.has("blocking")) return ["listBlocking", BLOCKING_COLUMNS] as const;
  return ["listRunning", RUNNING_COLUMNS] as const;
}

async function reschedule(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const due = readDue(input);
  const request = { ...(await readJob(server, input)), allGroups: input.has("all-groups") };
  const job = await jobOf(server.groups.rescheduleJob({ ...request, ...(due && { due }) }));
  const what = nameOf(request);
  report(context, job, `Rescheduled ${what}. Its state is ${printJobState(job)}`);
}

async function untilEnded(
  server: ServerConnection,
  request: Awaited<ReturnType<typeof readJob>>,
  last: Job,
): Promise<Job> {
  const pollMs = Math.min(Math.ceil(server.callOptions.timeoutMs / 2) || POLL_MS_MAX, POLL_MS_MAX);
  let job = last;
  while (!job.ended)
    job = await jobOf(server.groups.getJob({ ...request, wait: durationFromMs(pollMs) }));
  return job;
}

function nameOf({ topic, offset }: { readonly topic: string; readonly offset: bigint }): string {
  return `job ${printJobId(parsePartitionName(topic)?.partition, offset)} of topic ${topicOfName(topic)}`;
}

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
    `Cannot find job ${text} without --partition: topic ${topic} is partitioned. Use the job's ID, which is PARTITION-OFFSET`,
  );
}

async function jobOf(call: Promise<{ readonly job?: Job | undefined }>): Promise<Job> {
  return (await call).job ?? create(JobSchema);
}

function report(context: CommandContext, job: Job, message: string): void {
  context.say(message);
  context.print(protoJson(JobSchema, job));
}
