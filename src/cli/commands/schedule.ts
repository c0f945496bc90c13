import { CommandError, EXIT } from "../../base/command-errors.ts";
import { type Schedule, ScheduleSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import { type Command, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import { protoLines, table } from "../results.ts";
import { itemsOf, serverCommand } from "../server-connection.ts";
import { printSecond } from "../status/job-reports.ts";

const TOPIC_ARGUMENT = { name: "TOPIC", help: "Topic that holds the jobs." };

export const SCHEDULE_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["schedule", "list"],
    summary: "List the schedules of a topic, with their last and next runs.",
    examples: {
      "proglog schedule list orders": "Show each schedule, and whether it is overdue.",
      "proglog schedule list orders -o json": "Print one JSON object for each schedule.",
    },
    arguments: [TOPIC_ARGUMENT],
    flags: [OUTPUT_FLAG],
    details: [
      "The libraries store a schedule when its scheduler starts. It is overdue if no scheduler has appended its next run a minute after that was due. To see how the last run ended, pass its job to `proglog job get`.",
    ],
    async call({ groups }, input, context) {
      const topic = input.argument("TOPIC");
      const schedules = await itemsOf("schedules", (page) =>
        groups.listSchedules({ topic, ...page }),
      );
      const head = ["NAME", "CRON", "TIME ZONE", "LAST RUN", "LAST JOB", "NEXT RUN", "STATE"];
      const rows = schedules.map((one) => [
        one.name,
        one.cron || undefined,
        one.timeZone || undefined,
        printSecond(one.lastRunTimeUnixUs),
        one.lastOffset === undefined ? undefined : `${one.partition ?? 0}-${one.lastOffset}`,
        printSecond(one.nextRunTimeUnixUs),
        stateOf(one),
      ]);
      context.print(protoLines(ScheduleSchema, schedules), table(head, rows));
    },
  }),
  serverCommand({
    words: ["schedule", "delete"],
    summary: "Delete a schedule that no program runs any more.",
    examples: {
      "proglog schedule delete orders nightly":
        "Remove the schedule from the list, after confirmation.",
      "proglog schedule delete orders nightly --yes": "Remove it without confirmation.",
    },
    arguments: [TOPIC_ARGUMENT, { name: "NAME", help: "Name of the schedule." }],
    flags: [YES_FLAG],
    details: [
      "Stop its schedulers first, because a running one stores it again. Jobs that it has appended are not affected.",
    ],
    async call({ groups }, input, context) {
      const [topic, name] = [input.argument("TOPIC"), input.argument("NAME")];
      const what = `schedule ${JSON.stringify(name)} of topic ${topic}`;
      await context.confirm(`Delete ${what}`, input.has("yes"));
      const { deleted } = await groups.deleteSchedule({ topic, name });
      if (deleted) return context.say(`Deleted ${what}`);
      throw new CommandError(`Cannot delete ${what}: it does not exist`, {
        exitCode: EXIT.notFound,
      });
    },
  }),
];

function stateOf({ nextRunTimeUnixUs, overdue }: Schedule): string {
  if (nextRunTimeUnixUs === undefined) return "unknown";
  return overdue ? "overdue" : "scheduled";
}
