/* What the `group` commands do with a consumer group of Kafka's clients. */

import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { visibleLine } from "../../base/visible-text.ts";
import { planKafkaMove, printSkipped } from "../../client-core/move-plans.ts";
import {
  GetKafkaGroupResponseSchema,
  KafkaMemberSchema,
  type ResetKafkaOffsetsRequest,
  ResetKafkaOffsetsResponseSchema,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, type CommandInput, flag } from "../command.ts";
import { parseStartPlace, type StartPlace } from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { addressOf, readPartition } from "../partitions.ts";
import { plural, protoJson, protoLines, table } from "../results.ts";
import { RETRY_FOR_FLAG } from "../retries.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { GROUP_SETTINGS } from "../settings.ts";
import { describeKafkaGroup, kafkaMemberTable, printKafkaLag } from "../status/kafka-groups.ts";
import { printOldestTransaction } from "../status/transaction-reports.ts";

interface KafkaCall extends Pick<ServerConnection, "groups" | "transactions"> {
  readonly input: CommandInput;
  readonly context: CommandContext;
  readonly names: { readonly topic: string; readonly group: string };
  /** Names the group in messages. */
  readonly title: string;
}

type KafkaVariant =
  { readonly help: string; run(call: KafkaCall): Promise<void> } | { readonly whyNot: string };

const NO_DEAD_LETTERS = {
  whyNot:
    "A Kafka group has only one offset for each partition, and no dead letters. To replay or skip records, run `proglog group move --kafka`",
};

const KAFKA_VARIANTS = {
  create: {
    help: "Commit the first offsets of a group of Kafka's clients, before its consumers start.",
    run: create,
  },
  get: {
    help: "Show the group of Kafka's clients with this ID.",
    run: get,
  },
  members: {
    help: "List the members of the group of Kafka's clients with this ID.",
    run: members,
  },
  update: {
    whyNot:
      "A Kafka group has no settings on the server. Change the configuration of its consumers",
  },
  move: {
    help: "Reset the offsets of a group of Kafka's clients, which must have no members. -N applies to each partition.",
    run: move,
  },
  retry: NO_DEAD_LETTERS,
  delete: {
    help: "Delete the offsets that a group of Kafka's clients has in the topic. No member may subscribe to the topic.",
    run: remove,
  },
} as const satisfies Record<string, KafkaVariant>;

/**
 * A command for one group of either kind. Both kinds can have the same name, so only `--kafka` selects Kafka's. Scripts
 * use the exit code of `group get` to decide whether to create a group, and a repeated deletion must not reach the other one.
 */
export function groupCommand(
  command: Parameters<typeof serverCommand>[0] & {
    readonly words: readonly ["group", keyof typeof KAFKA_VARIANTS];
  },
): Command {
  const variant: KafkaVariant = KAFKA_VARIANTS[command.words[1]];
  const help =
    "help" in variant
      ? variant.help
      : `This command does not apply to the groups of Kafka's clients. ${variant.whyNot}.`;
  return serverCommand({
    ...command,
    flags: [...(command.flags ?? []), flag("--kafka", help)],
    async call(server, input, context) {
      if (input.has("kafka")) {
        if ("whyNot" in variant) throw new UsageError(`Cannot use --kafka. ${variant.whyNot}`);
        return await variant.run(await kafkaCall(server, input, context));
      }
      try {
        await command.call(server, input, context);
      } catch (thrown) {
        const { metadata, reason } = failureOf(thrown);
        // Kafka's IDs need not be valid names of other groups.
        const isInvalid = reason === "FIELD_INVALID" && metadata["field"] === "group";
        if (reason !== "GROUP_NOT_FOUND" && !isInvalid) throw thrown;
        const call = await kafkaCall(server, input, context);
        if (!(await exists(call).catch(() => false))) throw thrown;
        const advice = "whyNot" in variant ? variant.whyNot : "To select it, add --kafka";
        const message = `${visibleLine(call.names.group)} is a group of Kafka's clients. ${advice}`;
        throw new CommandError(message, { exitCode: isInvalid ? EXIT.usage : EXIT.notFound });
      }
    },
  });
}

async function kafkaCall(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
): Promise<KafkaCall> {
  const named = readPartition(input, input.argument("TOPIC"));
  const topic = await addressOf(server, named.topic, named.partition);
  const group = input.argument("GROUP");
  const title = `Kafka group ${visibleLine(group)} in topic ${topic}`;
  const { groups, transactions } = server;
  return { groups, transactions, input, context, names: { topic, group }, title };
}

async function exists({ groups, names }: KafkaCall): Promise<boolean> {
  try {
    await groups.getKafkaGroup(names);
    return true;
  } catch (thrown) {
    if (failureOf(thrown).reason === "GROUP_NOT_FOUND") return false;
    throw thrown;
  }
}

async function create(call: KafkaCall): Promise<void> {
  const { context, groups, input, names, title } = call;
  const setting = [...GROUP_SETTINGS.flags, RETRY_FOR_FLAG].find(({ name }) => input.has(name));
  if (setting !== undefined)
    throw new UsageError(
      `Cannot use --${setting.name} with --kafka. ${KAFKA_VARIANTS.update.whyNot}`,
    );
  const start = startOf(parseStartPlace(input.value("offset") ?? "start", "--offset"));
  if (await exists(call)) {
    const message = `${title} already exists. To reset its offsets, run \`proglog group move --kafka\``;
    throw new CommandError(message, { exitCode: EXIT.refused });
  }
  const response = await groups.resetKafkaOffsets({ ...names, start });
  context.say(
    `Created ${title}, with offsets in ${plural(response.partitions.length, "partition")}`,
  );
  context.print(protoJson(ResetKafkaOffsetsResponseSchema, response));
}

async function get(call: KafkaCall): Promise<void> {
  const { context, groups, names } = call;
  const found = await groups.getKafkaGroup(names);
  if (found.membership === undefined)
    context.say(`The members are unknown. ${found.membershipError}`);
  context.print(protoJson(GetKafkaGroupResponseSchema, found), describeKafkaGroup(found));
  await printOldestTransaction(call, names.topic, context);
}

async function members({ context, groups, names, title }: KafkaCall): Promise<void> {
  const { membership, membershipError } = await groups.getKafkaGroup(names);
  if (membership === undefined)
    throw new CommandError(`Cannot list the members of ${title}. ${membershipError}`);
  context.print(
    protoLines(KafkaMemberSchema, membership.members),
    kafkaMemberTable(membership.members),
  );
}

async function move({ context, groups, input, names, title }: KafkaCall): Promise<void> {
  if (input.has("skip-unfinished"))
    throw new UsageError(
      "Cannot use --skip-unfinished with --kafka: a Kafka group has only one offset for each partition",
    );
  const text = input.value("offset");
  if (text === undefined)
    throw new UsageError("Cannot move the group: specify the new position with --offset");
  const start = startOf(parseStartPlace(text, "--offset"));
  // A mistyped ID must not create a group. The group need not have an offset in the selected partition yet.
  const { partitions: before, topicId } = await groups.getKafkaGroup({
    ...names,
    topic: topicOfName(names.topic),
  });
  const plan = await planKafkaMove(groups, { ...names, topicId, start });
  const skipped = printSkipped(plan.skippedRecords, "record");
  const skips = plan.skippedRecords === 0n ? "" : `, which skips ${skipped}`;
  if (skips !== "")
    await context.confirm(`Reset the offsets of ${title} to ${text}${skips}`, input.has("yes"));
  const partitions = await plan.move();
  const rows = partitions.map(({ partition, offset }) => {
    const status = before[partition]?.status;
    return [partition, status === undefined ? "unknown" : status.committedOffset, offset];
  });
  context.say(`Reset the offsets of ${title}${skips}`);
  context.print("", table(["PARTITION", "OLD OFFSET", "NEW OFFSET"], rows));
}

async function remove({ context, groups, input, names, title }: KafkaCall): Promise<void> {
  const { group, topicId } = await groups.getKafkaGroup(names);
  await context.confirm(
    `Delete the offsets of ${title}, whose lag is ${printKafkaLag(group)}`,
    input.has("yes"),
  );
  await groups.deleteKafkaOffsets({ ...names, topicId });
  context.say(`Deleted the offsets of ${title}`);
}

function startOf(place: StartPlace): ResetKafkaOffsetsRequest["start"] {
  if (place.at === "start") return { case: undefined };
  if (place.at === "offset") return { case: "offset", value: BigInt(place.offset) };
  if (place.at === "last") return { case: "lastRecords", value: BigInt(place.count) };
  return { case: "appendTimeUnixUs", value: BigInt(place.timeUs) };
}
