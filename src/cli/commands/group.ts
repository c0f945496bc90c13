import { create } from "@bufbuild/protobuf";
import { UsageError } from "../../base/command-errors.ts";
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { RETRY_FOR_MS } from "../../base/retries.ts";
import { printDuration } from "../../base/units.ts";
import { planMove, printSkipped } from "../../client-core/move-plans.ts";
import { releaseOf } from "../../client-core/retention-holds.ts";
import {
  type AsideRecord,
  GroupMemberSchema,
  GroupSchema,
  KafkaGroupSchema,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { GROUP_NAME } from "../../topics/definitions/names.ts";
import { failureOf } from "../client/failure.ts";
import {
  type Command,
  type CommandInput,
  flag,
  OUTPUT_FLAG,
  readChanges,
  resetFlag,
  YES_FLAG,
} from "../command.ts";
import { warnIfHeldBack } from "../consume/held-back.ts";
import {
  findExactPlace,
  parseStartPlace,
  START_PLACES,
  type StartPlace,
} from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { addressOf, layoutIn, readPartition } from "../partitions.ts";
import { describeRelease } from "../removals.ts";
import { countRecords, plural, protoJson, protoLines } from "../results.ts";
import {
  attemptsToLast,
  describeRetries,
  firstDelayMsOf,
  RETRY_FOR_FLAG,
  readRetryFor,
} from "../retries.ts";
import { itemsOf, type ServerConnection, serverCommand } from "../server-connection.ts";
import { GROUP_SETTINGS } from "../settings.ts";
import {
  describeGroup,
  groupTable,
  memberTable,
  printLag,
  warningsOf,
} from "../status/group-reports.ts";
import { kafkaGroupTable, listKafkaGroups } from "../status/kafka-groups.ts";
import { reportHold } from "../status/retention-holds.ts";
import { printOldestTransaction } from "../status/transaction-reports.ts";
import { printTime } from "../time.ts";
import { groupCommand } from "./kafka-group.ts";

const TOPIC_ARGUMENT = {
  name: "TOPIC",
  help: "Topic that the consumer group reads.",
};
const ARGUMENTS = [TOPIC_ARGUMENT, { name: "GROUP", help: "Name of the consumer group." }];

const OFFSETS_FLAG = flag("--offsets N,...", "Offsets of the dead letters.", {
  isRepeatable: true,
});

export const PARTITION_FLAG = flag("--partition N", "Only this partition of a partitioned topic.");

/** Those that `group update` can change. What it is not given stays as it is: no default applies. */
export const CHANGEABLE_FLAGS = GROUP_SETTINGS.flags
  .filter(({ name }) => name !== "order")
  .map(({ fallback: _, ...flag }) => flag);
export const UPDATE_CONFIRMATION =
  "If the change lets retention remove records that the topic has now, the command says how many at most, and asks for confirmation.";
const OFFSET = /^\d{1,16}$/;

export const GROUP_COMMANDS: readonly Command[] = [
  groupCommand({
    words: ["group", "create"],
    summary: "Create a consumer group with a chosen start or order.",
    examples: {
      "proglog group create orders billing --offset end --retry-for 1h":
        "Deliver only new records, and retry a failed one for an hour.",
      "proglog group create orders audit --order total":
        "Start at the oldest retained record, and deliver all records in order.",
    },
    arguments: [TOPIC_ARGUMENT, { name: "GROUP", help: "Name of the new consumer group." }],
    flags: [
      flag(
        `--offset ${START_PLACES}`,
        "Where to start. -N selects the last N records; @TIME selects the first record appended at or after TIME.",
        { fallback: "start" },
      ),
      ...GROUP_SETTINGS.flags,
      { ...RETRY_FOR_FLAG, fallback: printDuration(RETRY_FOR_MS) },
      OUTPUT_FLAG,
    ],
    details: [
      "Use this command only for --offset, --order or --kafka. Otherwise use `proglog queue create`, which also creates the topic, and can be repeated.",
      `A consumer group name has ${GROUP_NAME.form}.`,
      "On a partitioned topic, the group spans all partitions. Its --offset must be start, end or a time, and its order cannot be total. If a partition is unavailable, repeat the command to complete the group.",
      "To join the group from the command line, run `proglog consume TOPIC --group GROUP`. Applications use GroupService.",
    ],
    async call(server, input, context) {
      const [topic, group] = [input.argument("TOPIC"), input.argument("GROUP")];
      const place = parseStartPlace(input.value("offset") ?? "start", "--offset");
      const settings = GROUP_SETTINGS.read(input);
      const retryForMs = readRetryFor(input);
      if (retryForMs !== undefined) {
        settings.maxAttempts = attemptsToLast(retryForMs, firstDelayMsOf(settings));
      }
      const { request, text, partitionCount } = await resolveFirstPlace(server, topic, place);
      const answer = await server.groups.createGroup({ ...request, group, settings });
      context.say(
        `Created consumer group ${group} of topic ${topic}, starting at ${text}. ${describeRetries(answer.group)}`,
      );
      if (place.at === "last" || place.at === "time")
        await warnIfHeldBack(server, { topic, partitionCount }, () => context.say(HELD_UP));
      context.print(protoJson(GroupSchema, answer.group));
    },
  }),
  serverCommand({
    words: ["group", "list"],
    aliases: ["ls"],
    summary: "List a topic's consumer groups and their lag.",
    examples: {
      "proglog group list orders": "Show the consumer groups as a table.",
      "proglog group list orders -o json | jq -r '[.name, .status.lagRecords] | @tsv'":
        "Print the name and lag of each consumer group.",
    },
    arguments: [TOPIC_ARGUMENT],
    flags: [
      flag("--kafka", "List only the consumer groups of Kafka's clients."),
      PARTITION_FLAG,
      OUTPUT_FLAG,
    ],
    details: [
      "The groups of Kafka's clients that have committed offsets in the topic follow in a table of their own. As JSON, they are printed only with --kafka. The other group commands select one of them with --kafka.",
    ],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      if (input.has("kafka")) {
        const groups = await listKafkaGroups(server, topic, context);
        context.print(protoLines(KafkaGroupSchema, groups), kafkaGroupTable(groups));
        return;
      }
      let mayHaveKafkaGroups = false;
      const groups = await itemsOf("groups", async (page) => {
        const response = await server.groups.listGroups({
          topic,
          ...page,
        });
        mayHaveKafkaGroups ||= response.mayHaveKafkaGroups === true;
        return response;
      });
      for (const warning of groups.flatMap(warningsOf)) context.say(warning);
      context.print(protoLines(GroupSchema, groups), groupTable(groups));
      if (!mayHaveKafkaGroups || context.isJson) return;
      // They need `consume` on the topic, and the others do not.
      const kafkaGroups = await listKafkaGroups(server, topic, context).catch((thrown: unknown) => {
        context.say(`Cannot list Kafka's consumer groups: ${failureOf(thrown).message}`);
        return [];
      });
      if (kafkaGroups.length > 0) context.print("", `\n${kafkaGroupTable(kafkaGroups)}`);
    },
  }),
  groupCommand({
    words: ["group", "get"],
    summary: "Show a consumer group's progress, its settings, and what is blocking it.",
    examples: {
      "proglog group get orders billing": "Show the consumer group billing.",
      "proglog group get orders billing -o json | jq -r .status.asideRecords":
        "Print its number of dead letters.",
    },
    arguments: ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "For a partitioned topic, the totals are followed by one row for each partition. The members that hold records are listed last.",
    ],
    async call(server, input, context) {
      const { group = create(GroupSchema), members } = await getWithMembers(
        server,
        input,
        !context.isJson,
      );
      for (const warning of warningsOf(group)) context.say(warning);
      await reportHold(server, group, context);
      context.print(protoJson(GroupSchema, group), describeGroup(group));
      const busy = members.filter(({ inFlightRecords }) => inFlightRecords > 0);
      if (busy.length > 0) context.print("", `\n${memberTable(busy)}`);
      if (group.status?.heldBackRecords) await printOldestTransaction(server, group.topic, context);
    },
  }),
  groupCommand({
    words: ["group", "members"],
    summary: "List a consumer group's live members, with their hosts and processes.",
    examples: {
      "proglog group members orders billing --kafka":
        "Show the host and the partitions of each of Kafka's consumers.",
      "proglog group members orders billing --kafka -o json | jq -r .memberId":
        "Print only their IDs.",
    },
    arguments: ARGUMENTS,
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "Use this command only for --kafka. Otherwise use `proglog queue workers`.",
      "A member is listed while it holds a lease or waits for records, and for 10 seconds after it has asked for records. The host and the process are part of the ID that the member chooses, so they are unknown for browsers.",
    ],
    call: listMembers,
  }),
  groupCommand({
    words: ["group", "update"],
    summary: "Change the settings of a consumer group.",
    examples: {
      "proglog group update orders billing --lease 10m":
        "Give members more time for each record. Existing leases are not affected.",
      "proglog group update orders billing --reset lease": "Restore the default lease.",
    },
    arguments: ARGUMENTS,
    flags: [
      ...CHANGEABLE_FLAGS,
      RETRY_FOR_FLAG,
      resetFlag("Restore a setting to its default.", CHANGEABLE_FLAGS),
      YES_FLAG,
      OUTPUT_FLAG,
    ],
    details: [UPDATE_CONFIRMATION],
    call: updateGroup,
  }),
  groupCommand({
    words: ["group", "move"],
    summary: "Move a consumer group to another offset (seek), to replay or skip records.",
    examples: {
      "proglog group move orders billing --offset @2026-11-25T12:00:00Z":
        "Replay the records appended since that time.",
      "proglog group move orders billing --offset end --yes":
        "Skip all existing records, without confirmation.",
    },
    arguments: ARGUMENTS,
    flags: [
      flag(
        `--offset ${START_PLACES}`,
        "The new position, in the same form as for `proglog consume`.",
      ),
      flag(
        "--skip-unfinished",
        "Skip the unfinished jobs before the new position even if the group moves back.",
      ),
      PARTITION_FLAG,
      YES_FLAG,
    ],
    details: [
      "A move back keeps the unfinished jobs before the new position. A move forward or to the end skips them. If there are any, the command says how many and asks for confirmation.",
      "The move takes effect once members have acknowledged their in-flight records. Dead letters before the new position remain dead letters. Those at or after it are delivered again.",
      "On a partitioned topic, start, end and a time move all partitions. An offset or -N needs --partition.",
    ],
    async call(server, input, context) {
      const group = input.argument("GROUP");
      const text = input.value("offset");
      if (text === undefined)
        throw new UsageError("Cannot move the group: specify the new position with --offset");
      const place = parseStartPlace(text, "--offset");
      const topic = await readAddress(server, input);
      const { request, text: resolved } = await resolvePlace(server, topic, place);
      // An offset would not tell the server whether the end was meant, or a time after the last record.
      const start = relativeStartOf(place)?.start ?? request.start;
      const skipUnfinished = input.has("skip-unfinished");
      const plan = await planMove(server.groups, { ...request, group, start, skipUnfinished });
      const targetOf = (offset: bigint | undefined) =>
        plan.offset === undefined ? resolved : `offset ${offset}`;
      const skipping = (count: bigint | undefined) =>
        count === 0n ? "" : `, which skips ${printSkipped(count, "unfinished job")}`;
      if (plan.skippedRecords !== 0n) {
        await context.confirm(
          `Move consumer group ${group} of topic ${topic} to ${targetOf(plan.offset)}${skipping(plan.skippedRecords)}`,
          input.has("yes"),
        );
      }
      const { offset, inFlightRecords, skippedRecords } = await plan.move();
      const waits =
        inFlightRecords === 0
          ? ""
          : `, once members have acknowledged ${countRecords(inFlightRecords)}`;
      context.say(
        `Consumer group ${group} continues at ${targetOf(offset)}${skipping(skippedRecords)}${waits}`,
      );
    },
  }),
  groupCommand({
    words: ["group", "retry"],
    summary: "Redeliver a list of dead letters by their offsets.",
    examples: {
      "proglog group retry orders billing --offsets 17,42":
        "Retry the dead letters at offsets 17 and 42.",
      "proglog group retry orders billing --offsets 17,42 --include-retrying":
        "Also run these records now if they await a retry.",
    },
    arguments: ARGUMENTS,
    flags: [
      { ...OFFSETS_FLAG, fallback: "all" },
      flag("--include-retrying", "Also deliver the records that await a retry now."),
      PARTITION_FLAG,
    ],
    details: [
      "Use this command only to retry many selected records in one call. `proglog queue dead-letters -o json` prints their offsets. To retry one job, use `proglog job retry`, and to retry all dead letters, `proglog queue retry`.",
    ],
    call: retryDeadLetters,
  }),
  groupCommand({
    words: ["group", "delete"],
    summary: "Delete a consumer group and its progress.",
    examples: {
      "proglog group delete orders billing": "Delete the consumer group, after confirmation.",
      "proglog group delete orders billing --yes": "Delete it without a prompt.",
    },
    arguments: ARGUMENTS,
    flags: [YES_FLAG],
    call: deleteGroup,
  }),
];

async function listMembers(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const { group = create(GroupSchema), members } = await getWithMembers(server, input);
  for (const warning of warningsOf(group)) context.say(warning);
  context.print(protoLines(GroupMemberSchema, members), memberTable(members));
}

/** @param titleOf names a changed setting in the report */
export async function updateGroup(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
  titleOf = (setting: string) => setting,
): Promise<void> {
  const { groups } = server;
  const [topic, group] = [input.argument("TOPIC"), input.argument("GROUP")];
  const settings = GROUP_SETTINGS.read(input);
  const retryForMs = readRetryFor(input);
  const has = (name: string) =>
    input.has(name) || (name === "max-attempts" && retryForMs !== undefined);
  const { changed, paths } = readChanges({ ...input, has }, CHANGEABLE_FLAGS);
  const isDelayChanged = changed.includes("retry-delay");
  if (retryForMs !== undefined) {
    const base = isDelayChanged ? settings : (await getGroup(server, topic, group)).settings;
    settings.maxAttempts = attemptsToLast(retryForMs, firstDelayMsOf(base));
  }
  if (!input.has("yes") && (settings.holdsRetention === false || settings.deadLetterHold)) {
    const found = await getGroup(server, topic, group);
    const loss = await describeRelease(server, found, releaseOf(found, settings));
    const what = `Update consumer group ${group} of topic ${topic}, and ${loss}`;
    if (loss !== undefined) await context.confirm(what, false);
  }
  const request = { topic, group, settings, updateMask: { paths } };
  const answer = await groups.updateGroup(request);
  context.say(
    `Updated consumer group ${group} of topic ${topic}: ${changed.map(titleOf).join(", ")}`,
  );
  if (isDelayChanged || changed.includes("max-attempts"))
    context.say(describeRetries(answer.group));
  context.print(protoJson(GroupSchema, answer.group));
}

export async function retryDeadLetters(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const [topic, group] = [await readAddress(server, input), input.argument("GROUP")];
  const offsets = readOffsets(input.values("offsets"));
  const includeRetrying = input.has("include-retrying");
  const { count } = await server.groups.retryAside({ topic, group, offsets, includeRetrying });
  context.say(
    `Consumer group ${group} will retry ${countRecords(count)}${notDeadLetters(offsets, count)}`,
  );
}

export async function deleteGroup(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
): Promise<void> {
  const [topic, group] = [input.argument("TOPIC"), input.argument("GROUP")];
  const found = await getGroup(server, topic, group);
  const letterCount = found.status?.asideRecords ?? 0;
  const letters =
    letterCount === 0
      ? ""
      : ` and ${found.incomplete ? "at least " : ""}${plural(letterCount, "dead letter")}`;
  const what = `Delete consumer group ${group} of topic ${topic}, which has a lag of ${printLag(found)}${letters}`;
  if (!input.has("yes")) {
    const release = found.effectiveSettings?.holdsRetention ? {} : undefined;
    const loss = await describeRelease(server, found, release);
    await context.confirm(loss === undefined ? what : `${what}, and ${loss}`, false);
  }
  await server.groups.deleteGroup({ topic, group });
  context.say(`Deleted consumer group ${group} of topic ${topic}`);
}

export function readOffsets(values: readonly string[]): bigint[] {
  return values
    .flatMap((value) => value.split(","))
    .map((text) => {
      if (OFFSET.test(text.trim())) return BigInt(text.trim());
      throw new UsageError(
        `Cannot read --offsets: "${text}" is not an offset, expected a list such as 17,42`,
      );
    });
}

/** Says that some of the offsets that the user gave are not dead letters. */
function notDeadLetters(offsets: readonly bigint[], count: number): string {
  const given = new Set(offsets).size;
  return given <= count ? "" : `; ignored ${plural(given - count, "offset")} with no dead letter`;
}

/** The name that requests use: that of the topic, or of the partition that the command selects. */
export async function readAddress(server: ServerConnection, input: CommandInput): Promise<string> {
  const { topic, partition } = readPartition(input, input.argument("TOPIC"));
  return await addressOf(server, topic, partition);
}

export async function getGroup({ groups }: ServerConnection, topic: string, name: string) {
  const { group } = await groups.getGroup({ topic, group: name });
  return group ?? create(GroupSchema);
}

export async function getWithMembers(
  server: ServerConnection,
  input: CommandInput,
  includeActivity = false,
) {
  const [topic, group] = [await readAddress(server, input), input.argument("GROUP")];
  return await server.groups.getGroup({ topic, group, includeActivity });
}

const HELD_UP =
  "An open transaction holds up the topic; the group gets the records after it when it ends";

/** As {@link resolvePlace}, for a new group, which the server can start behind an open transaction. */
async function resolveFirstPlace(server: ServerConnection, topic: string, place: StartPlace) {
  try {
    return await resolvePlace(server, topic, place);
  } catch (thrown) {
    const relative = relativeStartOf(place);
    if (relative === undefined || failureOf(thrown).reason !== "TRANSACTION_PENDING") throw thrown;
    return { request: { topic, start: relative.start }, text: relative.text, partitionCount: 1 };
  }
}

/** Undefined unless the place is the end or a time. */
function relativeStartOf(place: StartPlace) {
  if (place.at === "time") {
    const start = { case: "appendTimeUnixUs", value: BigInt(place.timeUs) } as const;
    return { start, text: printTime(place.timeUs) };
  }
  if (place.at !== "last" || place.count > 0) return undefined;
  return { start: { case: "lastRecords", value: 0n } as const, text: "the end" };
}

/** Turns a place into the fields of a request, and into text. The partitions of a topic each find their own offset. */
async function resolvePlace(server: ServerConnection, topic: string, place: StartPlace) {
  try {
    const { offset, topicId } = await findExactPlace(server, topic, place);
    const start = { case: "offset", value: BigInt(offset) } as const;
    return { request: { topic, topicId, start }, text: `offset ${offset}`, partitionCount: 1 };
  } catch (thrown) {
    const { topicId, partitionCount } = layoutIn(thrown);
    const request = { topic, topicId: BigInt(topicId) };
    if (place.at === "start")
      return {
        request: { ...request, start: { case: undefined } },
        text: "the start of each partition",
        partitionCount,
      };
    const relative = relativeStartOf(place);
    if (relative !== undefined) {
      const text = `${relative.text} ${place.at === "time" ? "in" : "of"} each partition`;
      return { request: { ...request, start: relative.start }, text, partitionCount };
    }
    throw new UsageError(
      `Cannot use this --offset for all of topic ${topic}: each of its ${partitionCount} partitions has its own offsets. ` +
        "Use start, end or a time, and move single partitions with `proglog group move --partition N`",
    );
  }
}

/** The most offsets that a request may have. */
const SKIPPED_AT_ONCE = 10_000;

export async function skip(
  server: ServerConnection,
  topic: string,
  group: string,
  letters: readonly Pick<AsideRecord, "offset" | "partition">[],
): Promise<number> {
  let count = 0;
  for (const [partition, own] of Map.groupBy(letters, (letter) => letter.partition)) {
    const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
    for (let at = 0; at < own.length; at += SKIPPED_AT_ONCE) {
      const offsets = own.slice(at, at + SKIPPED_AT_ONCE).map(({ offset }) => offset);
      count += (await server.groups.skipAside({ topic: name, group, offsets })).count;
    }
  }
  return count;
}
