import { printPartitions } from "../../archive/format/partitioned-topics.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { hasReason } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { toOffset } from "../../base/units.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { readCheckpoint } from "../../storage/checkpoint.ts";
import { checkFrame } from "../../storage/frame.ts";
import { topicDir } from "../../storage/layout.ts";
import { Log } from "../../storage/log.ts";
import { readNodeFile } from "../../storage/node-file.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import { COUNT, type Command, OUTPUT_FLAG, readValue } from "../command.ts";
import {
  type DataDirectory,
  DIR_ARGUMENT,
  openDirectory,
  readEntries,
  readState,
  topicIds,
  warnOfHolder,
} from "../offline/data-directory.ts";
import { readJournal } from "../offline/verify-directory.ts";
import { columns, plural, table } from "../results.ts";
import { printTime } from "../time.ts";

export const logInspectCommand: Command = {
  words: ["log", "inspect"],
  summary: "Show the topics, segments, checkpoints and journal in a data directory.",
  examples: {
    "proglog log inspect ./data": "Show the journal and all topics.",
    "proglog log inspect ./data 1": "Show the segments of the topic with ID 1.",
  },
  arguments: [
    DIR_ARGUMENT,
    { name: "TOPIC-ID", help: "Show the segments of this topic.", isOptional: true },
  ],
  flags: [OUTPUT_FLAG],
  details: [
    "This command modifies nothing, and works whether or not a server is using the directory. Topic names are taken from the last checkpoint. Each partition of a partitioned topic has its own ID, and a name such as events~3.",
  ],
  async run(input, context) {
    const directory = await openDirectory(input.argument("DIR"));
    const text = input.optionalArgument("TOPIC-ID");
    const topicId = text === undefined ? undefined : readValue(text, "TOPIC-ID", COUNT);
    await warnOfHolder(context, directory);
    if (directory.kind === "raw") {
      if (topicId !== undefined) {
        const what = `${directory.name} contains a single log, not a server's topics`;
        throw new UsageError(`Cannot show topic ${topicId}: ${what}`);
      }
      const survey = await surveyLog(directory.fs, "");
      return context.print(JSON.stringify(survey), describeLog(survey));
    }
    if (topicId !== undefined) {
      const [topic] = await surveyTopics(directory, topicId);
      if (topic === undefined) {
        throw new CommandError(`Cannot show topic ${topicId}: it is not in ${directory.name}`, {
          exitCode: EXIT.notFound,
        });
      }
      const head = columns([
        ["topic", `${topic.name ?? "-"}, id ${topic.id}`],
        ["checkpoint", describeCheckpoint(topic)],
        ...describeTransactions(topic),
      ]);
      return context.print(JSON.stringify(toJson(topic)), head + describeLog(topic));
    }
    const node = await surveyNode(directory);
    const topics = await surveyTopics(directory);
    const json = JSON.stringify({ ...node, topics: topics.map(toJson) });
    context.print(json, describeNode(node) + describeTopics(topics));
  },
};

/** With the size of the checkpoint's state instead of its bytes. */
function toJson(topic: TopicSurvey): unknown {
  const { checkpoint, ...rest } = topic;
  if (checkpoint === undefined || checkpoint === "damaged") return { ...rest, checkpoint };
  const { state, confState, ...known } = checkpoint;
  return { ...rest, checkpoint: { ...known, stateBytes: state.length } };
}

function describeNode({ node, journal, faults }: Awaited<ReturnType<typeof surveyNode>>): string {
  const rows = [
    ["node", node?.nodeId],
    ["cluster", node?.clusterId],
    ["created", node && printTime(node.createTimeUs)],
  ];
  if (journal !== undefined) {
    const { fileCount, flushCount, entryCount, flushBytes } = journal;
    rows.push(
      [
        "journal",
        `${plural(fileCount, "file")}, ${plural(flushCount, "flush", "flushes")}, ${plural(flushBytes, "byte")}`,
      ],
      ["entries", `${entryCount} in its files`],
      ["last stop", journal.isCleanStop ? "clean" : "not clean, or still in use"],
      ["journal end", `${journal.endFile} at byte ${journal.endPosition}`],
    );
  }
  for (const fault of faults) rows.push(["fault", fault]);
  return `${columns(rows)}\n`;
}

function describeTopics(topics: readonly TopicSurvey[]): string {
  const rows = topics.map((topic) => [
    topic.id,
    topic.name,
    topic.firstOffset,
    Math.max(topic.nextOffset, savedNextOffset(topic)),
    topic.segments.length,
    topic.diskBytes,
    describeCheckpoint(topic),
  ]);
  const head = ["ID", "NAME", "FIRST", "NEXT", "SEGMENTS", "BYTES", "CHECKPOINT"];
  return table(head, rows) + describePartitioned(topics) + topics.map(describeRecovery).join("");
}

/** Says which partitions of each partitioned topic the directory has. The others are on other servers. */
function describePartitioned(topics: readonly TopicSurvey[]): string {
  const partitions = topics.filter(({ partition }) => partition !== undefined);
  const byTopic = Map.groupBy(partitions, ({ name = "" }) => topicOfName(name));
  const lines = [...byTopic].map(([topic, held]) => {
    const here = printPartitions(held.flatMap(({ partition }) => partition ?? []));
    return `topic ${topic} has ${held[0]?.partitionCount} partitions; this directory has ${here}\n`;
  });
  return lines.join("");
}

function describeLog(survey: LogSurvey): string {
  const rows = survey.segments.map(({ base, nextOffset, storeBytes, indexBytes, isOpen }) => [
    base,
    nextOffset,
    nextOffset - base,
    storeBytes,
    indexBytes,
    isOpen ? "open" : "closed",
  ]);
  const head = ["BASE", "NEXT", "RECORDS", "STORE BYTES", "INDEX BYTES", "STATE"];
  return `${columns([
    ["first offset", survey.firstOffset],
    ["next offset", Math.max(survey.nextOffset, savedNextOffset(survey))],
    ["disk bytes", survey.diskBytes],
  ])}\n${table(head, rows)}${describeRecovery(survey)}`;
}

function describeCheckpoint({ checkpoint }: TopicSurvey): string {
  if (checkpoint === undefined) return "none";
  if (checkpoint === "damaged") return "damaged";
  return `next offset ${checkpoint.nextOffset}, applied ${checkpoint.appliedIndex}`;
}

function describeTransactions({ transactions }: TopicSurvey): string[][] {
  if (transactions === undefined) return [];
  const { open, stableOffset, abortedRecords, pendingDecisions } = transactions;
  const counts = `${plural(abortedRecords, "aborted record")}, ${plural(pendingDecisions, "pending decision")}`;
  return [["transactions", `${open} open, stable offset ${stableOffset}, ${counts}`]];
}

/** What a topic's checkpoint says about transactions; undefined if none has used it. */
function surveyTransactions(bytes: Uint8Array) {
  const state = readState(bytes);
  if (!state?.usesTransactions) return undefined;
  const { startOffset, stableOffset, nextOffset, transactions, decisions } = state;
  const abortedRecords = transactions.aborted.countBetween(startOffset, nextOffset);
  return {
    open: transactions.openCount,
    stableOffset,
    abortedRecords,
    pendingDecisions: decisions.pending.size,
  };
}

/** The next offset of the last checkpoint; 0 without one. */
function savedNextOffset({ checkpoint }: LogSurvey): number {
  return typeof checkpoint === "object" ? checkpoint.nextOffset : 0;
}

/** What the next start will repair in the log, and what it cannot. */
function describeRecovery(survey: LogSurvey): string {
  const { cutBytes, stopped, rebuiltIndexes, damaged, unvouchedFrom } = survey.recovery;
  const lines: string[] = [];
  const savedNext = savedNextOffset(survey);
  if (cutBytes > 0 && survey.nextOffset < savedNext) {
    lines.push(
      `the record at offset ${survey.nextOffset} is corrupt; the records after it, up to at least offset ${savedNext - 1}, may be intact. Run "proglog log verify" to find all corruption`,
    );
  } else if (cutBytes > 0) {
    lines.push(`${plural(cutBytes, "byte")} after the last complete record (${stopped})`);
  }
  if (rebuiltIndexes > 0)
    lines.push(
      `${plural(rebuiltIndexes, "index does not match its segment", "indexes do not match their segments")}`,
    );
  if (unvouchedFrom !== undefined) {
    lines.push(
      `the empty records from offset ${unvouchedFrom.offset} onward are probably zero padding at the end of the file`,
    );
  }
  for (const error of damaged) lines.push(error.message);
  const prefix = survey.id === undefined ? "" : `topic ${survey.id}: `;
  return lines.map((line) => `${prefix}${line}\n`).join("");
}

type LogSurvey = Awaited<ReturnType<typeof surveyLog>> &
  Partial<Pick<TopicSurvey, "id" | "checkpoint">>;
type TopicSurvey = Awaited<ReturnType<typeof surveyTopics>>[number];

/** A data directory without its topics. `faults` say why node file or journal could not be read. */
export async function surveyNode(directory: DataDirectory) {
  const faults: string[] = [];
  const node = await orFault(faults, () => readNodeFile(directory.fs));
  const journal = await orFault(faults, () => readJournal(directory));
  return { node, journal, faults };
}

/** All topics, or only that one, by id. */
export async function surveyTopics(directory: DataDirectory, only?: number) {
  const entries = await readEntries(directory.fs);
  const surveys = [];
  for (const id of await topicIds(directory)) {
    if (only !== undefined && id !== only) continue;
    const dir = topicDir(id);
    const checkpoint = await readCheckpoint(directory.fs, dir);
    // As the last checkpoint of the catalogue knows it: a newer topic has none.
    const entry = entries.get(id);
    const name = id === CATALOGUE_PARTITION_ID ? CLUSTER_TOPIC_NAME : entry?.name;
    const { index: partition, topic } = (entry && partitionOf(entry)) ?? {};
    const log = await surveyLog(directory.fs, dir, checkFrame);
    const start = typeof checkpoint === "object" ? checkpoint.startOffset : 0;
    const firstOffset = toOffset(Math.max(log.firstOffset, start));
    const hasState = typeof checkpoint === "object" && id !== CATALOGUE_PARTITION_ID;
    surveys.push({
      ...log,
      firstOffset,
      id,
      name,
      partition,
      partitionCount: topic?.partitionCount,
      checkpoint,
      transactions: hasState ? surveyTransactions(checkpoint.state) : undefined,
    });
  }
  return surveys;
}

/** @param check absent for raw logs */
async function surveyLog(fs: FileSystem, dir: string, check?: typeof checkFrame) {
  const log = await Log.openReadOnly({ fs, dir, ...(check === undefined ? {} : { check }) });
  try {
    const { firstOffset, nextOffset, diskBytes, recovery } = log;
    return { firstOffset, nextOffset, diskBytes, segments: log.segments(), recovery };
  } finally {
    await log.close();
  }
}

async function orFault<T>(faults: string[], work: () => Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!hasReason(error, "DATA_DIR_INVALID") && !hasReason(error, "JOURNAL_CORRUPT")) throw error;
    faults.push(error.message);
    return undefined;
  }
}
