import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { AsideRecordSchema, DelayedRecordSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import { type Command, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import { listGroups } from "../partitions.ts";
import { plural } from "../results.ts";
import { serverCommand } from "../server-connection.ts";
import { printCommand } from "../shell-command.ts";
import {
  DEAD_LETTER_COLUMNS,
  DELAYED_COLUMNS,
  printJobs,
  RETRYING_COLUMNS,
} from "../status/job-reports.ts";
import {
  deleteGroup,
  PARTITION_FLAG,
  readAddress,
  readOffsets,
  retryDeadLetters,
  skip,
} from "./group.ts";
import { QUEUE_ARGUMENTS, TOPIC_ARGUMENT } from "./queue-arguments.ts";
import { QUEUE_CREATE } from "./queue-create.ts";
import { QUEUE_PAUSE_COMMANDS } from "./queue-pause.ts";
import { QUEUE_STATUS_COMMANDS } from "./queue-status.ts";
import { QUEUE_UPDATE } from "./queue-update.ts";

export const QUEUE_COMMANDS: readonly Command[] = [
  QUEUE_CREATE,
  ...QUEUE_STATUS_COMMANDS,
  QUEUE_UPDATE,
  ...QUEUE_PAUSE_COMMANDS,
  serverCommand({
    words: ["queue", "delayed"],
    summary: "List the jobs that were appended with a delay and are not due yet.",
    examples: {
      "proglog queue delayed orders": "Show each job's due time, key and the start of its value.",
      "proglog queue delayed orders -o json": "Print the complete records.",
    },
    arguments: [TOPIC_ARGUMENT],
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    async call(server, input, context) {
      const request = { topic: await readAddress(server, input), includeRecords: true };
      await printJobs(context, DelayedRecordSchema, DELAYED_COLUMNS, request.topic, (page) =>
        server.groups.listDelayed({ ...request, ...page }),
      );
    },
  }),
  serverCommand({
    words: ["queue", "retrying"],
    summary: "List the retrying and the rescheduled jobs, with their last failure.",
    examples: {
      "proglog queue retrying orders mailer": "Show why each job failed, and when it runs again.",
      "proglog queue retrying orders mailer -o json": "Print the complete records and reasons.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "Later jobs with the same keys wait too, but are not listed. To run the jobs now, use `proglog queue retry --include-retrying`.",
    ],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const request = { topic, group: input.argument("GROUP"), includeRecords: true };
      await printJobs(context, AsideRecordSchema, RETRYING_COLUMNS, topic, (page) =>
        server.groups.listRetrying({ ...request, ...page }),
      );
    },
  }),
  serverCommand({
    words: ["queue", "dead-letters"],
    summary: "List the jobs that the queue has stopped retrying, and why they failed.",
    examples: {
      "proglog queue dead-letters orders mailer":
        "Show when, on which worker and why each one failed.",
      "proglog queue dead-letters orders mailer -o json": "Print the complete records and reasons.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const request = { topic, group: input.argument("GROUP"), includeRecords: true };
      await printJobs(context, AsideRecordSchema, DEAD_LETTER_COLUMNS, topic, (page) =>
        server.groups.listAside({ ...request, ...page }),
      );
    },
  }),
  serverCommand({
    words: ["queue", "retry"],
    summary: "Run all dead letters of a queue again.",
    examples: {
      "proglog queue retry orders mailer": "Give each dead letter a new set of attempts.",
      "proglog queue retry orders mailer --include-retrying":
        "After an outage, run all failed jobs now.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [
      flag("--include-retrying", "Also run the jobs that await a retry now."),
      PARTITION_FLAG,
    ],
    details: ["To retry one job, use `proglog job retry`."],
    call: retryDeadLetters,
  }),
  serverCommand({
    words: ["queue", "cancel-dead-letters"],
    summary: "Cancel all dead letters of a queue, which unblocks their keys.",
    examples: {
      "proglog queue cancel-dead-letters orders mailer": "Cancel them, after confirmation.",
      "proglog queue cancel-dead-letters orders mailer --yes": "Cancel them without confirmation.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [PARTITION_FLAG, YES_FLAG],
    async call(server, input, context) {
      const [topic, group] = [await readAddress(server, input), input.argument("GROUP")];
      const letters = await server.listDeadLetters(topic, group);
      const what = `Cancel ${plural(letters.length, "dead letter")} of consumer group ${group} of topic ${topic}`;
      if (letters.length > 0) await context.confirm(what, input.has("yes"));
      context.say(`Canceled ${plural(await skip(server, topic, group, letters), "dead letter")}`);
    },
  }),
  serverCommand({
    words: ["queue", "cancel"],
    summary: "Cancel several delayed or retrying jobs by their offsets.",
    examples: {
      "proglog queue cancel orders --offsets 17":
        "Cancel a delayed job for all consumer groups, after confirmation.",
      "proglog queue cancel orders --group mailer --offsets 42 --yes":
        "Stop one consumer group from retrying a job.",
    },
    arguments: [TOPIC_ARGUMENT],
    flags: [
      flag(
        "--offsets N,...",
        "Offsets that `queue delayed` or `queue retrying` has printed with -o json.",
        {
          isRepeatable: true,
        },
      ),
      flag(
        "--group NAME",
        "Cancel jobs that await a retry in this consumer group, or are its dead letters, instead of delayed jobs.",
      ),
      flag("--partition N", "Partition of the offsets. Required for a partitioned topic."),
      YES_FLAG,
    ],
    details: [
      "Use this command only to cancel many selected jobs in one call, or a delayed job of a topic that has no consumer group. Otherwise use `proglog job cancel`.",
      `If one of the jobs is not waiting, for example because it is running, the others are canceled and the command exits with code ${EXIT.notFound}. A canceled record stays in the topic, where readers still see it.`,
    ],
    async call(server, input, context) {
      const offsets = [...new Set(readOffsets(input.values("offsets")))];
      if (offsets.length === 0) {
        throw new UsageError(
          "Cannot cancel without --offsets. To cancel one job in any state, use `proglog job cancel`",
        );
      }
      const [topic, group] = [await readAddress(server, input), input.value("group")];
      const jobs = plural(offsets.length, "job");
      const scope = group === undefined ? "all consumer groups" : `consumer group ${group}`;
      await context.confirm(`Cancel ${jobs} of topic ${topic} for ${scope}`, input.has("yes"));
      const { count } = await (group === undefined
        ? server.groups.cancelDelayed({ topic, offsets })
        : server.groups.skipAside({ topic, group, offsets, includeRetrying: true }));
      if (count === offsets.length) return context.say(`Canceled ${jobs}`);
      const why =
        group === undefined
          ? "A job cannot be canceled if it is due or was canceled already. For one that awaits a retry, add --group"
          : "A job cannot be canceled if it is running, is done or has not been tried. For a delayed one, omit --group";
      throw new CommandError(`Canceled ${count} of ${jobs}. ${why}`, { exitCode: EXIT.notFound });
    },
  }),
  serverCommand({
    words: ["queue", "delete"],
    summary: "Delete a queue's consumer group, with its progress and dead letters.",
    examples: {
      "proglog queue delete orders mailer": "Delete the queue, after confirmation.",
      "proglog queue delete orders mailer --yes": "Delete it without confirmation.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [YES_FLAG],
    details: ["The topic stays, because other queues and readers may use it."],
    async call(server, input, context) {
      await deleteGroup(server, input, context);
      const topic = input.argument("TOPIC");
      const others = await listGroups(server, topic).catch(() => undefined);
      const advice =
        others?.length === 0
          ? `. If nothing else uses the topic, run: ${printCommand("topic delete", [topic])}`
          : "";
      context.say(`The topic keeps its jobs, so a new queue would run all of them again${advice}`);
    },
  }),
];
