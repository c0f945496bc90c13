import { CommandError, UsageError } from "../../base/command-errors.ts";
import { namePartitions, PARTITION_COUNT_MAX } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { choice, integer } from "../../base/setting-types.ts";
import { describeSplit } from "../../base/split-status.ts";
import {
  AddPartitionsResponseSchema,
  type GetTopicResponse,
  Partitioning,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { failureOf } from "../client/failure.ts";
import { flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf } from "../errors.ts";
import { getTopic } from "../partitions.ts";
import { plural, printSizeRoughly, protoJson } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";

const TOTAL = integer({ min: 1, max: PARTITION_COUNT_MAX });
const RULE = choice("key", "client");
const RULES = { key: Partitioning.KEY, client: Partitioning.CLIENT };

const LOOK_MS = 500;
/** Without a terminal, the progress is written this often. */
const LINE_MS = 10_000;

export const addPartitionsCommand = serverCommand({
  words: ["topic", "add-partitions"],
  summary: "Raise the number of a topic's partitions.",
  examples: {
    "proglog topic add-partitions orders --total 4":
      "Split the topic into 4 partitions, and wait until that has finished.",
    "proglog topic add-partitions clicks --total 3 --partitioning client":
      "Add two partitions to a topic that has one, and let its clients choose among them.",
  },
  arguments: [{ name: "NAME", help: "Name of the topic.", offers: "topics" }],
  flags: [
    flag("--total N", "Number of partitions that the topic should have. Required."),
    flag(
      "--partitioning RULE",
      "The rule from now on of a topic with one partition. The default is key, unless the topic was created with client. Required if Kafka's producers append to it.",
      { type: RULE },
    ),
    flag("--no-wait", "Return as soon as the split has begun."),
    flag("--dry-run", "Check that the topic can grow, and change nothing."),
    OUTPUT_FLAG,
  ],
  details: [
    "If the topic is partitioned by key or has one partition, each partition is split, and every key keeps its records and its order. The total must be a multiple of the present number. The topic stays in use. Interrupting the command does not stop the split, and repeating it shows the progress again.",
    "A topic that is partitioned by client gets empty partitions with its settings and consumer groups. Later records of a key may go to another partition, and be processed before the earlier ones.",
    "Partitions cannot be removed.",
  ],
  async call(server, input, context) {
    const topic = input.argument("NAME");
    const partitions = input.read("total", TOTAL);
    if (partitions === undefined) throw new UsageError("--total is required");
    const rule = input.read("partitioning", RULE);
    const validateOnly = input.has("dry-run");
    const request = { topic, partitions, validateOnly, ...(rule && { partitioning: RULES[rule] }) };
    const response = await server.topics.addPartitions(request).catch((cause: unknown) => {
      const failure = failureOf(cause);
      if (failure.reason !== "SETTING_INVALID") throw cause;
      // The message says what to do, and the usual advice about settings does not apply.
      throw new CommandError(failure.message, { exitCode: exitCodeOf(failure), cause });
    });
    const added = plural(partitions - response.previousPartitions, "partition");
    const isUnchanged = partitions === response.previousPartitions;
    if (isUnchanged) context.say(`Topic ${topic} already has ${plural(partitions, "partition")}`);
    else if (validateOnly) context.say(`Would add ${added} to topic ${topic}`);
    else context.say(`Added ${added} to topic ${topic}, which now has ${partitions}`);
    context.print(protoJson(AddPartitionsResponseSchema, response));
    if (!validateOnly && !input.has("no-wait") && rule !== "client" && partitions > 1)
      await followSplit(server, topic, isUnchanged, context);
  },
});

/** @param isRepeated an earlier command has begun the split, which may have finished long ago */
async function followSplit(
  server: ServerConnection,
  topic: string,
  isRepeated: boolean,
  context: CommandContext,
): Promise<void> {
  const clock = new SystemClock();
  let left = await findWorkLeft(server, topic);
  if (left === undefined || (left === "" && isRepeated)) return;
  const line = () => `Splitting topic ${topic}: ${left}`;
  const endProgress = context.showProgress("none", line);
  try {
    for (let lineMs = clock.monotonicMs() + LINE_MS; left;) {
      if (!context.isStderrTerminal && clock.monotonicMs() >= lineMs) {
        lineMs += LINE_MS;
        context.say(line());
      }
      await pause(clock, LOOK_MS, context.interrupted);
      left = await findWorkLeft(server, topic);
    }
  } catch (thrown) {
    if (context.interrupted.aborted)
      context.say(`The split continues. To see its progress, run: proglog topic get ${topic}`);
    throw thrown;
  } finally {
    endProgress();
  }
  context.say(
    "The split has finished. Each new partition is on the servers of its parent; to use others too, run: proglog cluster rebalance",
  );
}

/** @returns an empty text if the split has finished; undefined if the topic is partitioned by client */
async function findWorkLeft(server: ServerConnection, topic: string): Promise<string | undefined> {
  let answer: GetTopicResponse;
  try {
    answer = await getTopic(server, { topic });
  } catch (thrown) {
    const { isRetryable, message } = failureOf(thrown);
    if (!isRetryable) throw thrown;
    return `the progress is unknown (${message})`;
  }
  if (answer.topic?.settings?.partitioning === Partitioning.CLIENT) return undefined;
  const described = describeSplit(answer, printSizeRoughly).join("; ");
  const unknown = answer.partitions.flatMap(({ partition, status }) => (status ? [] : partition));
  if (described !== "" || unknown.length === 0) return described;
  return `the progress of ${namePartitions(unknown)} is unknown`;
}
