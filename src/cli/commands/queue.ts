import { Code } from "@connectrpc/connect";
import { AsideRecordSchema, DelayedRecordSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import { CommandError, EXIT, UsageError } from "../errors.ts";
import { plural } from "../results.ts";
import { serverCommand } from "../server-connection.ts";
import { DELAYED_COLUMNS, printJobs, RETRYING_COLUMNS } from "../status/job-reports.ts";
import { PARTITION_FLAG, readAddress, readOffsets } from "./group.ts";
import { QUEUE_CREATE } from "./queue-create.ts";

export const TOPIC_ARGUMENT = { name: "TOPIC", help: "Topic that holds the jobs." };
export const GROUP_ARGUMENT = { name: "GROUP", help: "Consumer group that processes them." };

export const QUEUE_COMMANDS: readonly Command[] = [
  QUEUE_CREATE,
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
      await printJobs(context, DelayedRecordSchema, DELAYED_COLUMNS, (page) =>
        server.groups.listDelayed({ ...request, ...page }).catch(namingVersion),
      );
    },
  }),
  serverCommand({
    words: ["queue", "retrying"],
    summary: "List the jobs that await another attempt, with their last failure.",
    examples: {
      "proglog queue retrying orders mailer": "Show why each job failed, and when it runs again.",
      "proglog queue retrying orders mailer -o json": "Print the complete records and reasons.",
    },
    arguments: [TOPIC_ARGUMENT, GROUP_ARGUMENT],
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "Later jobs with the same keys wait too, but are not listed. To run the jobs now, use `proglog group retry --include-retrying`.",
    ],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const request = { topic, group: input.argument("GROUP"), includeRecords: true };
      await printJobs(context, AsideRecordSchema, RETRYING_COLUMNS, (page) =>
        server.groups.listRetrying({ ...request, ...page }).catch(namingVersion),
      );
    },
  }),
  serverCommand({
    words: ["queue", "cancel"],
    summary: "Cancel jobs that are delayed or await another attempt.",
    examples: {
      "proglog queue cancel orders --offsets 17":
        "Cancel a delayed job for all consumer groups, after confirmation.",
      "proglog queue cancel orders --group mailer --offsets 42 --yes":
        "Stop one consumer group from retrying a job.",
    },
    arguments: [TOPIC_ARGUMENT],
    flags: [
      flag("--offsets N,...", "Offsets that `queue delayed` or `queue retrying` has listed.", {
        isRepeatable: true,
      }),
      flag(
        "--group NAME",
        "Cancel jobs that await a retry in this consumer group, or are its dead letters, instead of delayed jobs.",
      ),
      flag("--partition N", "Partition of the offsets. Required for a partitioned topic."),
      YES_FLAG,
    ],
    details: [
      `If one of the jobs is not waiting, for example because it is running, the others are canceled and the command exits with code ${EXIT.notFound}. A canceled record stays in the topic, where readers still see it.`,
    ],
    async call(server, input, context) {
      const offsets = [...new Set(readOffsets(input.values("offsets")))];
      if (offsets.length === 0) {
        throw new UsageError(
          "Cannot cancel without --offsets. To list the jobs, run `proglog queue delayed` or `proglog queue retrying`",
        );
      }
      const [topic, group] = [await readAddress(server, input), input.value("group")];
      const jobs = plural(offsets.length, "job");
      const scope = group === undefined ? "all consumer groups" : `consumer group ${group}`;
      await context.confirm(`Cancel ${jobs} of topic ${topic} for ${scope}`, input.has("yes"));
      const { count } = await (group === undefined
        ? server.groups.cancelDelayed({ topic, offsets }).catch(namingVersion)
        : server.groups.skipAside({ topic, group, offsets, includeRetrying: true }));
      if (count === offsets.length) return context.say(`Canceled ${jobs}`);
      const why =
        group === undefined
          ? "A job cannot be canceled if it is due or was canceled already. For one that awaits a retry, add --group"
          : "A job cannot be canceled if it is running, is done or has not been tried. For a delayed one, omit --group";
      throw new CommandError(`Canceled ${count} of ${jobs}. ${why}`, { exitCode: EXIT.notFound });
    },
  }),
];

function namingVersion(cause: unknown): never {
  if (failureOf(cause).code !== Code.Unimplemented) throw cause;
  throw new CommandError("Cannot manage waiting jobs: the server needs version 0.10.0 or later", {
    cause,
  });
}
