import { create } from "@bufbuild/protobuf";
import { forEachOf } from "../../base/for-each.ts";
import {
  type Group,
  GroupMemberSchema,
  GroupSchema,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf } from "../errors.ts";
import { listGroups } from "../partitions.ts";
import { protoJson, protoLines } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { warningsOf } from "../status/group-reports.ts";
import { adviceFor, describeQueue, queueTable, workerTable } from "../status/queue-reports.ts";
import { reportHold } from "../status/retention-holds.ts";
import { printOldestTransaction } from "../status/transaction-reports.ts";
import { getWithMembers, PARTITION_FLAG } from "./group.ts";
import { QUEUE_ARGUMENTS } from "./queue-arguments.ts";

const TOPICS_AT_ONCE = 16;

export const QUEUE_STATUS_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["queue", "list"],
    aliases: ["ls"],
    summary: "List queues, with their workers and jobs.",
    examples: {
      "proglog queue list": "Show the queues of all topics.",
      "proglog queue list orders -o json": "Print one JSON object for each queue of a topic.",
    },
    arguments: [{ name: "TOPIC", help: "List only the queues of this topic.", isOptional: true }],
    flags: [OUTPUT_FLAG],
    async call(server, input, context) {
      const topic = input.optionalArgument("TOPIC");
      const queues = await (topic === undefined
        ? listAll(server, context)
        : listGroups(server, topic));
      for (const warning of queues.flatMap(warningsOf)) context.say(warning);
      context.print(protoLines(GroupSchema, queues), queueTable(queues));
    },
  }),
  serverCommand({
    words: ["queue", "get"],
    aliases: ["status"],
    summary: "Show a queue's workers, jobs and outcomes, and what needs attention.",
    examples: {
      "proglog queue get orders mailer": "Find out whether jobs run, and why not.",
      "proglog queue get orders mailer -o json | jq .activity.workers":
        "Print the number of live workers.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "The counts of outcomes start at 0 when the leader changes. `proglog group get` shows offsets, partitions and all settings.",
    ],
    async call(server, input, context) {
      const { group = create(GroupSchema) } = await getWithMembers(server, input, true);
      for (const warning of warningsOf(group)) context.say(warning);
      await reportHold(server, group, context);
      context.print(protoJson(GroupSchema, group), describeQueue(group));
      for (const advice of adviceFor(group)) context.print("", `\n${advice}\n`);
      if (group.status?.heldBackRecords) await printOldestTransaction(server, group.topic, context);
    },
  }),
  serverCommand({
    words: ["queue", "workers"],
    summary: "List the live workers of a queue.",
    examples: {
      "proglog queue workers orders mailer":
        "Show each worker as HOST[PID], with its number of running jobs.",
      "proglog queue workers orders mailer -o json": "Print each receive loop of the workers.",
    },
    arguments: QUEUE_ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "A worker is listed while it holds a lease or waits for jobs, and for 10 seconds after it has asked for jobs.",
    ],
    async call(server, input, context) {
      const { group = create(GroupSchema), members } = await getWithMembers(server, input, true);
      for (const warning of warningsOf(group)) context.say(warning);
      const count = group.activity?.workers;
      if (count === undefined)
        context.say("It is not known which workers are live, so this list may be wrong");
      else if (count > members.length)
        context.say("A worker is waiting, but has not sent its name");
      context.print(protoLines(GroupMemberSchema, members), workerTable(members));
    },
  }),
];

/** A topic that cannot be read is reported and sets the exit code, but hides no other. */
async function listAll(server: ServerConnection, context: CommandContext): Promise<Group[]> {
  const queues: Group[] = [];
  await forEachOf(await server.listTopics(), TOPICS_AT_ONCE, async ({ name }) => {
    try {
      queues.push(...(await listGroups(server, name)));
    } catch (thrown) {
      if (context.interrupted.aborted) throw thrown;
      const failure = failureOf(thrown);
      if (failure.reason === "TOPIC_NOT_FOUND") return;
      context.say(`Cannot list the queues of topic ${name}: ${failure.message}`);
      context.exitCode = exitCodeOf(failure);
    }
  });
  return queues.sort((left, right) => left.topic.localeCompare(right.topic));
}
