import { timestampDate, timestampMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import {
  describeArchiveDamage,
  describeUnarchived,
  describeVerified,
} from "../../base/archive-status.ts";
import { UsageError } from "../../base/command-errors.ts";
import { describeErasure } from "../../base/erasure-status.ts";
import { forEachOf } from "../../base/for-each.ts";
import { parsePartitionName, partitionName } from "../../base/partitions.ts";
import { describeSplit } from "../../base/split-status.ts";
import { printSize } from "../../base/units.ts";
import type { Failure } from "../../client-core/failure.ts";
import { countAll, ownCountOf, printRecordCount } from "../../client-core/removals.ts";
import { type Replica, ReplicaSchema } from "../../gen/proglog/v1/cluster_service_pb.ts";
import { type Group, GroupSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import {
  type CompactionStatus,
  type GetTopicResponse,
  GetTopicResponseSchema,
  type Topic,
  TopicSchema,
  type TopicStatus,
} from "../../gen/proglog/v1/topic_service_pb.ts";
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
import type { CommandContext } from "../context.ts";
import { addressOf, forEachPartition, getTopic, listGroups, readPartition } from "../partitions.ts";
import { confirmRemoval } from "../removals.ts";
import {
  type Cell,
  columns,
  countRecords,
  fittedTable,
  plural,
  printSizeRoughly,
  protoJson,
  protoLines,
  table,
} from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { TOPIC_SETTINGS } from "../settings.ts";
import { groupTable } from "../status/group-reports.ts";
import { noticesOf, partitionTable, statusesOf, sumOf } from "../status/partition-reports.ts";
import { reportHolds, sayHold } from "../status/retention-holds.ts";
import { compactionRisks, warnOf } from "../status/setting-risks.ts";
import { describeTransactions, printOldestTransaction } from "../status/transaction-reports.ts";
import { printRoughly, printTime } from "../time.ts";
import { printHealth, printLeader, printRole } from "./cluster.ts";
import { addPartitionsCommand } from "./topic-add-partitions.ts";
import { trimCommand } from "./topic-trim.ts";

/** Longest wait for the leader, where the command can go on without it. */
const LEADER_MS = 5_000;

/** Topics that are asked about together. */
const CALLS_AT_ONCE = 16;

/** The settings that decide whether a topic keeps its `compaction-max-lag`. */
const DEADLINE_FIELDS = [
  "compaction",
  "compaction_max_lag",
  "conflict_window_records",
  "erase_deleted_keys",
];

const NAME_ARGUMENT = { name: "NAME", help: "Name of the topic.", offers: "topics" } as const;

const PARTITION_FLAG = flag("--partition N", "Show only this partition, in full.");

export const TOPIC_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["topic", "create"],
    summary: "Create a topic.",
    examples: {
      "proglog topic create orders": "Create a topic with the server's default settings.",
      "proglog topic create clicks --retention-age 7d --retention-bytes 10GiB":
        "Remove records after a week, or when the topic exceeds 10 GiB.",
      "proglog topic create events --partitions 16":
        "Create a topic whose load can be spread over up to 16 leaders.",
    },
    arguments: [{ name: "NAME", help: "Name of the new topic." }],
    flags: [...TOPIC_SETTINGS.flags, OUTPUT_FLAG],
    details: [
      "A topic name has 1 to 249 characters from [A-Za-z0-9._-], and is case-sensitive. The names `.`, `..` and `_cluster`, and those that begin with `_proglog`, are reserved. In every command, put a name that begins with `-` last, after `--`.",
      "The other settings of a partitioned topic, including --retention-bytes, apply to each partition.",
      "Settings that you omit use the server's defaults, and follow any later change to those defaults.",
    ],
    async call({ topics }, input, context) {
      const name = input.argument("NAME");
      const settings = TOPIC_SETTINGS.read(input);
      const { topic } = await topics.createTopic({ topic: name, settings });
      const count = topic === undefined ? 1 : partitionCountOf(topic);
      const partitions = count > 1 ? ` with ${count} partitions` : "";
      context.say(`Created topic ${name}${partitions}, id ${topic?.id}`);
      context.print(protoJson(TopicSchema, topic));
      if (topic !== undefined) warnOf(compactionRisks(topic, input), context);
    },
  }),
  serverCommand({
    words: ["topic", "list"],
    aliases: ["ls"],
    summary: "List topics.",
    examples: {
      "proglog topic list": "List all topics, sorted by name.",
      "proglog topic list --prefix orders. -o json":
        "List the topics with a prefix, one JSON object per line.",
    },
    flags: [
      flag("--prefix TEXT", "List only topics whose names start with this text."),
      OUTPUT_FLAG,
    ],
    details: [
      "On a terminal, the table shows each topic's record count, size on disk and age. In a pipe or file, it shows the name, ID and creation time. If a topic is partitioned, a last column shows the number of partitions.",
    ],
    async call(server, input, context) {
      const topics = await server.listTopics(input.value("prefix"));
      const width = context.isJson ? undefined : context.columns;
      const last = partitionColumn(topics);
      const rows = topics.map((topic) => [
        topic.name,
        topic.id,
        printCreateTime(topic),
        ...last.cellsOf(topic),
      ]);
      const text =
        width === undefined
          ? table(["NAME", "ID", "CREATED", ...last.head], rows)
          : await sizedTable(server, topics, width, context);
      context.print(protoLines(TopicSchema, topics), text);
    },
  }),
  serverCommand({
    words: ["topic", "get"],
    summary: "Show a topic's offsets, size and settings.",
    examples: {
      "proglog topic get orders": "Show the topic orders.",
      "proglog topic get orders -o json | jq -r .status.nextOffset":
        "Print the offset that the next record will get.",
    },
    arguments: [NAME_ARGUMENT],
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "For a partitioned topic, the command shows the totals and a line for each partition, and the JSON has `partitions` in place of `status`. If a partition cannot be reached, standard error names it, and the totals are unknown.",
    ],
    async call(server, input, context) {
      const answer = await getTopic(server, { topic: await readAddress(server, input) });
      for (const notice of noticesOf(answer)) context.say(notice);
      await reportHolds(server, answer, context);
      const { partitions } = answer;
      const details = partitions.length === 0 ? "" : `\n${partitionTable(partitions)}`;
      context.print(
        protoJson(GetTopicResponseSchema, answer),
        columns(describeTopic(answer)) + details,
      );
    },
  }),
  serverCommand({
    words: ["topic", "describe"],
    summary: "Show a topic with its replicas, its consumer groups and their lag.",
    examples: {
      "proglog topic describe orders": "Show the topic, its replicas and its consumer groups.",
      "proglog topic describe orders -o json | jq -r '.replicas[].lagEntries'":
        "Print the lag of each replica.",
    },
    arguments: [NAME_ARGUMENT],
    flags: [PARTITION_FLAG, OUTPUT_FLAG],
    details: [
      "A replica's LAG is the number of Raft entries that the leader has committed and the replica has not yet confirmed. An entry contains one or more batches. The lag is known only while the topic has a leader.",
      "Once a key has been deleted, the lines named erasure show the tombstones that are waiting and why, and the servers that may still have erased records. The JSON has this in `keyErasure` of each status, and omits what is unknown.",
    ],
    async call(server, input, context) {
      const topic = await readAddress(server, input);
      const answer = await getFromLeaderOrAny(server, topic, context);
      for (const notice of noticesOf(answer)) context.say(notice);
      const isPartitioned = answer.partitions.length > 0;
      const [replicas, groups] = await Promise.all([
        replicasOf(server, topic, answer),
        groupsOf(
          isPartitioned ? listGroups(server, topic) : server.listGroups(topic),
          topic,
          context,
        ),
      ]);
      for (const group of groups) sayHold(answer, group, context);
      if (context.isJson) {
        const json = protoJson(GetTopicResponseSchema, answer);
        const items = replicas.map((replica) => protoJson(ReplicaSchema, replica));
        const shared = groups.map((group) => protoJson(GroupSchema, group));
        const more = `"replicas":[${items.join(",")}],"groups":[${shared.join(",")}]`;
        context.print(`${json.slice(0, -1)},${more}}`);
        return;
      }
      const { leader } = answer.status ?? {};
      const named = printLeader(leader);
      const parts = [
        columns([...describeTopic(answer), ...(isPartitioned ? [] : [["leader", named]])]),
        isPartitioned
          ? partitionTable(answer.partitions, replicas)
          : await replicaTable(server, replicas),
        ...(groups.length > 0 ? [groupTable(groups)] : []),
      ];
      context.print("", parts.join("\n"));
      if ([answer, ...answer.partitions].some(({ status }) => status?.openTransactions))
        await printOldestTransaction(server, topic, context);
    },
  }),
  serverCommand({
    words: ["topic", "update"],
    summary: "Change the settings of a topic.",
    examples: {
      "proglog topic update orders --retention-age 30d": "Keep records for a month.",
      "proglog topic update chat --compaction-max-lag 1h":
        "Remove the records of a deleted key from the disks within an hour.",
      "proglog topic update orders --reset retention-age":
        "Return to the server's default retention age.",
    },
    arguments: [NAME_ARGUMENT],
    flags: [
      ...TOPIC_SETTINGS.flags,
      resetFlag("Restore a setting to the server's default.", TOPIC_SETTINGS.flags),
      YES_FLAG,
      OUTPUT_FLAG,
    ],
    details: [
      "If the new settings of retention, compaction or erasure may remove records that the topic has now, the command says how many at most, and asks for confirmation.",
    ],
    async call(server, input, context) {
      const name = input.argument("NAME");
      const settings = TOPIC_SETTINGS.read(input);
      const { changed, paths } = readChanges(input, TOPIC_SETTINGS.flags);
      const request = { topic: name, settings, updateMask: { paths } };
      if (!input.has("yes")) await confirmRemoval(server, request, context);
      const { topic } = await server.topics.updateTopic(request);
      context.say(`Updated topic ${name}: ${changed.join(", ")}`);
      context.print(protoJson(TopicSchema, topic));
      if (topic !== undefined && paths.some((path) => DEADLINE_FIELDS.includes(path)))
        warnOf(compactionRisks(topic, input), context);
    },
  }),
  serverCommand({
    words: ["topic", "delete"],
    summary: "Delete a topic and all of its records.",
    examples: {
      "proglog topic delete orders": "Delete the topic, after confirmation.",
      "proglog topic delete orders --yes": "Delete it without a prompt.",
    },
    arguments: [NAME_ARGUMENT],
    flags: [YES_FLAG],
    async call(server, input, context) {
      const topic = input.argument("NAME");
      const named = parsePartitionName(topic);
      if (named !== undefined) {
        throw new UsageError(
          `Cannot delete one partition: to remove its records, run proglog topic trim ${topic} --before end`,
        );
      }
      // With its id, a retry or a late answer cannot delete a newer topic of the same name.
      const { topicId, content } = await findContent(server, topic);
      const groups = input.has("yes") ? "" : await mentionGroups(server, topic);
      await context.confirm(`Delete topic ${topic} ${content}${groups}`, input.has("yes"));
      const { unarchivedPartitions } = await server.topics.deleteTopic({ topic, topicId });
      context.say(`Deleted topic ${topic}, id ${topicId}`);
      if (unarchivedPartitions.length > 0) context.say(describeUnarchived(unarchivedPartitions));
    },
  }),
  trimCommand,
  addPartitionsCommand,
];

/** The most consumer groups that a question names. */
const NAMED_GROUPS_MAX = 5;

/** The end of the question before a deletion. It is empty if the groups cannot be listed, which must not prevent the deletion. */
async function mentionGroups(server: ServerConnection, topic: string): Promise<string> {
  const groups = await listGroups(server, topic).catch(() => []);
  if (groups.length === 0) return "";
  const names = groups.slice(0, NAMED_GROUPS_MAX).map(({ name }) => name);
  const more = groups.length > names.length ? ` and ${groups.length - names.length} more` : "";
  return `, and its consumer ${groups.length === 1 ? "group" : "groups"} ${names.join(", ")}${more}`;
}

/** The name of the topic, or of the partition that the command selects. */
function readAddress(server: ServerConnection, input: CommandInput): Promise<string> {
  const { topic, partition } = readPartition(input, input.argument("NAME"));
  return addressOf(server, topic, partition);
}

function partitionCountOf({ settings }: Topic): number {
  return settings?.partitions ?? 1;
}

/** The last column of a list, which is there only if a topic is partitioned. */
function partitionColumn(topics: readonly Topic[]) {
  const isShown = topics.some((topic) => partitionCountOf(topic) > 1);
  return {
    head: isShown ? ["PARTITIONS"] : [],
    cellsOf: (topic: Topic) => (isShown ? [partitionCountOf(topic)] : []),
  };
}

/** A table for terminals, with record counts and sizes. */
async function sizedTable(
  { topics: service, callOptions }: ServerConnection,
  topics: readonly Topic[],
  width: number,
  context: CommandContext,
): Promise<string> {
  const statuses = new Map<string, readonly TopicStatus[]>();
  // One deadline for all, so that topics without an answer do not add up.
  const endMs = Date.now() + Math.min(callOptions.timeoutMs, LEADER_MS);
  await forEachOf(topics, CALLS_AT_ONCE, async (one) => {
    const topic = one.name;
    const timeoutMs = endMs - Date.now();
    if (timeoutMs <= 0) return;
    const request = { topic, consistency: ReadConsistency.COMMITTED };
    const answer = service.getTopic(request, { ...callOptions, timeoutMs });
    const found = await answer.catch(() => undefined);
    const status = found && statusesOf(found);
    if (status !== undefined) statuses.set(topic, status);
    else for (const notice of found ? noticesOf(found) : []) context.say(notice);
  });
  const last = partitionColumn(topics);
  const rows = topics.map((topic) => {
    const { name, createTime } = topic;
    const status = statuses.get(name);
    return [
      name,
      status && sumOf(status, (one) => ownCountOf(one, status)),
      status && printTotalSize(status, printSizeRoughly),
      createTime && printRoughly(Date.now() - timestampMs(createTime)),
      ...last.cellsOf(topic),
    ];
  });
  const missing = topics.length - statuses.size;
  if (missing > 0)
    context.say(`Timed out getting the status of ${missing} of ${plural(topics.length, "topic")}`);
  return fittedTable(["NAME", "RECORDS", "SIZE", "AGE", ...last.head], rows, width);
}

/** A topic's extent and settings, for people. */
function describeTopic(answer: GetTopicResponse): readonly (readonly Cell[])[] {
  const { topic, status, partitions } = answer;
  const isPartitioned = topic !== undefined && partitionCountOf(topic) > 1;
  const settings = TOPIC_SETTINGS.describe(topic?.settings, topic?.effectiveSettings);
  return [
    ["name", topic?.name ?? ""],
    ["id", topic?.id ?? ""],
    ["created", topic === undefined ? "" : printCreateTime(topic)],
    ...(partitions.length === 0 ? describeStatus(status) : describeTotals(statusesOf(answer))),
    ...describeSplit(answer, printSizeRoughly).map((text) => ["split", text]),
    ...describeErasure(answer, (timeUs) => printTime(Number(timeUs))).map((text) => [
      "erasure",
      text,
    ]),
    ...settings.filter(([name]) => isPartitioned || !name.startsWith("partition")),
  ];
}

function describeStatus(status: TopicStatus | undefined): readonly (readonly Cell[])[] {
  const lastUs = status?.lastAppendTimeUnixUs;
  return [
    ["first offset", status?.firstOffset ?? ""],
    ["next offset", status?.nextOffset ?? ""],
    ["disk bytes", status === undefined ? "" : approximateSize(Number(status.diskBytes))],
    ["last append", lastUs === undefined ? "never" : printTime(Number(lastUs))],
    ...describeTransactions(status === undefined ? [] : [status]),
    ...describeCompaction(status?.compaction),
    ...describeIds(status === undefined ? [] : [status]),
    ...describeArchive(status === undefined ? [] : [status]),
  ];
}

/** During a split, each partition counts the files that it shares with others. */
function printTotalSize(
  statuses: readonly TopicStatus[],
  print: (bytes: number) => string,
): string {
  const size = print(Number(sumOf(statuses, ({ diskBytes }) => diskBytes)));
  return statuses.some(({ split }) => split !== undefined) ? `up to ${size}` : size;
}

/** @param statuses of all partitions; undefined if one is unknown */
function describeTotals(
  statuses: readonly TopicStatus[] | undefined,
): readonly (readonly Cell[])[] {
  if (statuses === undefined)
    return ["records", "disk bytes", "last append"].map((name) => [name, "unknown"]);
  const lastUs = Math.max(...statuses.map((one) => Number(one.lastAppendTimeUnixUs ?? -1)));
  const compactions = statuses.flatMap(({ compaction }) => compaction ?? []);
  const total = (name: keyof Compacted) => sumOf(compactions, (one) => one[name]);
  const compaction = {
    removedRecords: total("removedRecords"),
    freedBytes: total("freedBytes"),
    pendingBytes: total("pendingBytes"),
    deletionMarks: total("deletionMarks"),
  };
  return [
    ["records", sumOf(statuses, (one) => ownCountOf(one, statuses))],
    ["disk bytes", printTotalSize(statuses, approximateSize)],
    ["last append", lastUs < 0 ? "never" : printTime(lastUs)],
    ...describeTransactions(statuses),
    ...describeCompaction(compactions.length === 0 ? undefined : compaction),
    ...describeIds(statuses),
    ...describeArchive(statuses),
  ];
}

type Compacted = Pick<
  CompactionStatus,
  "removedRecords" | "freedBytes" | "pendingBytes" | "deletionMarks"
>;

/** What compaction has freed on the server that answers, and what it may free next. */
function describeCompaction(status: Compacted | undefined): readonly (readonly [string, string])[] {
  if (status === undefined) return [];
  const { removedRecords, freedBytes, pendingBytes, deletionMarks } = status;
  const freed = `${countRecords(Number(removedRecords))} removed, ${printSizeRoughly(Number(freedBytes))} freed`;
  const marks = plural(deletionMarks, "tombstone");
  return [
    ["compacted", `${freed}, ${marks} kept for readers`],
    ["not compacted", printSizeRoughly(Number(pendingBytes))],
  ];
}

function describeIds(statuses: readonly TopicStatus[]): readonly (readonly Cell[])[] {
  const all = statuses.flatMap(({ deduplication }) => deduplication ?? []);
  if (all.length === 0) return [];
  const count = (name: "ids" | "maxIds") => sumOf(all, (one) => one[name]);
  return [["record IDs", `${count("ids")} of at most ${count("maxIds")} in memory`]];
}

function describeArchive(statuses: readonly TopicStatus[]): readonly (readonly Cell[])[] {
  const all = statuses.map(({ archiveVerification }) => archiveVerification);
  const rows = [
    ["archive verified", describeVerified(all, (timeUs) => printTime(Number(timeUs)))],
    ["archive damage", describeArchiveDamage(all)],
  ];
  return rows.filter(([, text]) => text !== undefined);
}

function printCreateTime({ createTime }: Topic): string | undefined {
  return createTime && timestampDate(createTime).toISOString();
}

/** `1500000 (about 1MiB)`. */
function approximateSize(bytes: number): string {
  if (bytes < 1_024) return String(bytes);
  const unit = bytes < 2 ** 20 ? 2 ** 10 : bytes < 2 ** 30 ? 2 ** 20 : 2 ** 30;
  return `${bytes} (about ${printSize(Math.round(bytes / unit) * unit)})`;
}

/** Asks the leader; without one, the server that is called. */
async function getFromLeaderOrAny(
  server: ServerConnection,
  topic: string,
  context: CommandContext,
): Promise<GetTopicResponse> {
  try {
    return await getTopic(server, { topic }, Math.min(server.callOptions.timeoutMs, LEADER_MS));
  } catch (thrown) {
    const why = whyNoLeader(failureOf(thrown));
    if (why === undefined) throw thrown;
    const request = { topic, consistency: ReadConsistency.COMMITTED };
    const answer = await getTopic(server, request);
    context.say(`${why} topic ${topic}: its offsets and size may be out of date`);
    return answer;
  }
}

/** Undefined when the failure has nothing to do with the leader. */
function whyNoLeader({ code, reason }: Pick<Failure, "code" | "reason">): string | undefined {
  if (reason === "NO_QUORUM" || reason === "NOT_LEADER") return "There is no leader for";
  return code === Code.DeadlineExceeded ? "Timed out waiting for the leader of" : undefined;
}

/** Empty if the caller may not see them. */
async function groupsOf(
  listed: Promise<readonly Group[]>,
  topic: string,
  context: CommandContext,
): Promise<readonly Group[]> {
  try {
    return await listed;
  } catch (thrown) {
    const { code, reason } = failureOf(thrown);
    if (code === Code.PermissionDenied) return [];
    const why = whyNoLeader({ code, reason });
    if (why === undefined) throw thrown;
    context.say(`${why} topic ${topic}: cannot list its consumer groups`);
    return [];
  }
}

/** Only the leader of a partition knows the lag of its replicas, so each partition is asked. */
async function replicasOf(
  server: ServerConnection,
  topic: string,
  { partitions }: GetTopicResponse,
): Promise<readonly Replica[]> {
  if (partitions.length === 0) return await server.listReplicas({ topic });
  const found: Replica[][] = [];
  await forEachPartition(partitions.length, async (partition) => {
    found[partition] = await server.listReplicas({ topic: partitionName(topic, partition) });
  });
  return found.flat();
}

async function replicaTable(
  server: ServerConnection,
  replicas: readonly Replica[],
): Promise<string> {
  const servers = new Map((await server.listServers()).map((one) => [one.id, one]));
  const rows = replicas.map(({ serverId, role, lagEntries }) => {
    const holder = servers.get(serverId);
    return [
      serverId,
      holder?.address,
      printRole(role),
      lagEntries,
      holder && printHealth(holder.health),
    ];
  });
  return table(["SERVER", "ADDRESS", "ROLE", "LAG", "HEALTH"], rows);
}

/** The id of the topic, and what a deletion would lose. */
async function findContent(
  server: ServerConnection,
  topic: string,
): Promise<{ topicId: bigint; content: string }> {
  try {
    const timeoutMs = Math.min(server.callOptions.timeoutMs, LEADER_MS);
    const found = await getTopic(server, { topic }, timeoutMs);
    const records = printRecordCount(countAll(found));
    const where = found.partitions.length === 0 ? "" : ` in ${found.partitions.length} partitions`;
    return { topicId: found.topic?.id ?? 0n, content: `with ${records}${where}` };
  } catch (error) {
    const { reason, code } = failureOf(error);
    const isUnreadable =
      reason === "STORE_CORRUPT" || reason === "NO_QUORUM" || reason === "INTERNAL";
    const isRestoring = reason === "TOPIC_RESTORING";
    if (!isUnreadable && !isRestoring && code !== Code.DeadlineExceeded) throw error;
    // The topic can be deleted all the same: the catalogue has its id.
    const known = (await server.listTopics(topic)).find(({ name }) => name === topic);
    if (known === undefined) throw error;
    const content = isRestoring
      ? "whose restore is unfinished"
      : "whose records are currently unreadable";
    return { topicId: known.id, content };
  }
}
