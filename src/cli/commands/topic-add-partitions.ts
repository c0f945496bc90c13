import { CommandError, UsageError } from "../../base/command-errors.ts";
import { PARTITION_COUNT_MAX } from "../../base/partitions.ts";
import { choice, integer } from "../../base/setting-types.ts";
import {
  AddPartitionsResponseSchema,
  Partitioning,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import { flag, OUTPUT_FLAG } from "../command.ts";
import { exitCodeOf } from "../errors.ts";
import { plural, protoJson } from "../results.ts";
import { serverCommand } from "../server-connection.ts";

const TOTAL = integer({ min: 1, max: PARTITION_COUNT_MAX });
const BY_CLIENT = choice("client");

export const addPartitionsCommand = serverCommand({
  words: ["topic", "add-partitions"],
  summary: "Raise the number of a topic's partitions.",
  examples: {
    "proglog topic add-partitions events --total 8":
      "Grow a topic that is partitioned by client to 8 partitions.",
    "proglog topic add-partitions orders --total 4 --partitioning client":
      "Grow a topic that has one partition.",
  },
  arguments: [{ name: "NAME", help: "Name of the topic.", offers: "topics" }],
  flags: [
    flag("--total N", "Number of partitions that the topic should have. Required."),
    flag(
      "--partitioning RULE",
      "Required for a topic with one partition, to confirm that clients select the partitions from now on.",
      { type: BY_CLIENT },
    ),
    OUTPUT_FLAG,
  ],
  details: [
    "The new partitions have the topic's settings and consumer groups. Existing records stay where they are, so later records of a key may go to another partition and a consumer group may process them before the earlier ones.",
    "Partitions cannot be removed, and a topic with several partitions cannot grow if it is partitioned by key.",
  ],
  async call({ topics }, input, context) {
    const topic = input.argument("NAME");
    const partitions = input.read("total", TOTAL);
    if (partitions === undefined) throw new UsageError("--total is required");
    const isByClient = input.read("partitioning", BY_CLIENT) !== undefined;
    const request = { topic, partitions, ...(isByClient && { partitioning: Partitioning.CLIENT }) };
    const response = await topics.addPartitions(request).catch((cause: unknown) => {
      const failure = failureOf(cause);
      if (failure.reason !== "SETTING_INVALID") throw cause;
      // The message says what to do, and the usual advice about settings does not apply.
      const message = failure.message.replace(
        /set partitioning to client.*/,
        "add --partitioning client",
      );
      throw new CommandError(message, { exitCode: exitCodeOf(failure), cause });
    });
    const added = partitions - response.previousPartitions;
    context.say(
      added === 0
        ? `Topic ${topic} already has ${plural(partitions, "partition")}`
        : `Added ${plural(added, "partition")} to topic ${topic}, which now has ${partitions}`,
    );
    context.print(protoJson(AddPartitionsResponseSchema, response));
  },
});
