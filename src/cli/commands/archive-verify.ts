import type { RestorableSpan } from "../../archive/cuts/restorable-times.ts";
import { type VerifiedCuts, verifyCuts } from "../../archive/cuts/verify-cuts.ts";
import { archivedClusters } from "../../archive/format/archived-topics.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import {
  isNamed,
  partBytesOf,
  type VerifiedPartition,
  type VerifyOptions,
  verifyLists,
  verifyTopics,
} from "../../archive/verify-archive.ts";
import { type Damage, describeDamage } from "../../archive/verifying/verify.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { printFirst } from "../../base/text.ts";
import { ARCHIVE_HELP, withStore } from "../backup/archive-commands.ts";
import { type Command, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import {
  type Cell,
  type Progress,
  plural,
  printSizeRoughly,
  progressOf,
  table,
} from "../results.ts";
import { printRoughly, printTime } from "../time.ts";

/** Damaged objects of one topic that are named in the text. JSON has all of them. */
const NAMED_MAX = 10;

const HEAD = ["TOPIC", "ID", "STATUS", "SIZE", "LAST VERIFIED", "RESTORABLE BACKUPS"];

export const archiveVerifyCommand: Command = {
  words: ["archive", "verify"],
  summary: "Check an archive for damage, and show which times can be restored.",
  examples: {
    "proglog archive verify /mnt/backup": "Read every object, and verify its hash and its records.",
    "proglog archive verify s3://backups/cluster-a orders --quick":
      "Check only that the objects of one topic exist and have the right sizes.",
  },
  arguments: [
    { name: "ARCHIVE", help: ARCHIVE_HELP },
    {
      name: "TOPIC",
      help: "Topics to verify, or single partitions such as events~3. Default: all topics, and the lists of topics.",
      isOptional: true,
      isRepeatable: true,
    },
  ],
  flags: [
    flag(
      "--quick",
      "Only list the objects that contain records, and compare their sizes. This misses changed or unreadable records.",
    ),
    flag("--full", "Read every object. This is the default."),
    flag("--cluster ID", "Verify only this cluster. Default: all clusters in the archive."),
    OUTPUT_FLAG,
  ],
  details: [
    "The command needs no server, and never writes to the archive. Backups and servers can write to it meanwhile.",
    "If topics have transactions, it also checks the consistent cuts, and shows the age of the one that a restore would use.",
    "It exits with code 1 if an object is damaged or missing, or if a topic has no complete backup. To repair the archive, run `proglog backup --verify`. A server with --archive repairs its archive by itself.",
  ],
  async run(input, context) {
    const names = [...new Set(input.repeatedArgument("TOPIC"))];
    const wanted = input.value("cluster");
    const isFull = !input.has("quick");
    if (!isFull && input.has("full"))
      throw new UsageError("Cannot use --quick with --full: specify only one");
    await withStore(input.argument("ARCHIVE"), context, async (store) => {
      const clusters = (await archivedClusters(store)).filter((id) => id === (wanted ?? id));
      if (clusters.length === 0) {
        const of = wanted === undefined ? "" : ` of cluster ${wanted}`;
        const message = `There is no archive${of} in ${store.name}`;
        throw new CommandError(message, { exitCode: EXIT.notFound });
      }
      const found = new Set<string>();
      for (const clusterId of clusters) {
        const options = { isFull, names };
        for (const name of await verifyCluster(store, clusterId, options, context)) {
          found.add(name).add(topicOfName(name));
        }
      }
      const absent = names.filter((name) => !found.has(name)).map((name) => `"${name}"`);
      if (absent.length === 0) return;
      const exitCode = context.exitCode === EXIT.fine ? EXIT.notFound : EXIT.failed;
      throw new CommandError(`There is no topic ${absent.join(", ")} in ${store.name}`, {
        exitCode,
      });
    });
  },
};

/** @returns the names of the topics and partitions that it has verified */
async function verifyCluster(
  store: ArchiveStore,
  clusterId: string,
  options: VerifyOptions,
  context: CommandContext,
): Promise<readonly string[]> {
  const mode = options.isFull ? "full" : "quick";
  const [rows, names, problems]: [Cell[][], string[], string[]] = [[], [], []];
  const notes: string[] = [];
  let current: string | undefined;
  let meter: Progress | undefined;
  let [doneBytes, bytes] = [0, 0];
  const endProgress = context.showProgress("none", () => {
    if (current === undefined) return `Listing cluster ${clusterId}`;
    if (meter === undefined) return `${rows.length} verified; ${current}`;
    return `${current}: ${meter(doneBytes, doneBytes / bytes)}`;
  });
  const onRead = (name: string, partBytes: number) => {
    current = name;
    doneBytes += partBytes;
  };
  let cuts: VerifiedCuts;
  let hasTransactions = false;
  try {
    const isWanted = ({ name }: { readonly name: string }) => isNamed(name, options);
    cuts = await verifyCuts(store, clusterId, {
      isFull: options.isFull,
      ...(options.names.length > 0 && { isWanted }),
    });
    if (options.isFull && context.isStderrTerminal)
      bytes = await partBytesOf(store, clusterId, options);
    const what = `of ${printSizeRoughly(bytes)} verified`;
    if (bytes > 0) meter = progressOf(what, performance.now(), { print: printSizeRoughly });
    for await (const topic of verifyTopics(store, clusterId, { ...options, cuts, onRead })) {
      hasTransactions ||= topic.hasTransactions === true;
      rows.push(rowOf(topic));
      if (topic.name !== undefined) names.push(topic.name);
      problems.push(...problemsOf(topic));
      if (topic.held)
        notes.push(`Topic ${topic.name}: its last backup lacks ${topic.held.description}`);
      if (!context.isJson) continue;
      context.print(JSON.stringify({ kind: "topic", clusterId, mode, ...jsonOf(topic) }), "");
      await context.stdout.flush();
    }
  } finally {
    endProgress();
  }
  let summary = "";
  if (hasTransactions || (options.names.length === 0 && cuts.damage.length > 0)) {
    if (context.isJson)
      context.print(JSON.stringify({ kind: "cuts", clusterId, mode, ...cutsJson(cuts) }), "");
    summary = describeCuts(cuts);
    problems.push(...describeAll("Consistent cuts", cuts.damage));
  }
  if (options.names.length === 0) {
    const { count, damage, lack, verifiedUs } = await verifyLists(store, clusterId);
    const status = damage.length > 0 ? "damaged" : lack?.isLoss ? "incomplete" : "ok";
    if (lack !== undefined && !damage.some(({ isCurrent }) => isCurrent)) {
      (lack.isLoss ? problems : notes).push(
        `Cluster ${clusterId}: ${lack.why}. Only a backup of all topics with the admin permission saves them`,
      );
    }
    const fields = { lists: count, status, verifiedTimeUs: verifiedUs?.toString() };
    const line = { kind: "cluster", clusterId, mode, ...fields, damage: damage.map(damageJson) };
    if (context.isJson) context.print(JSON.stringify(line), "");
    summary += `Lists of topics: ${count === 0 && status === "ok" ? "none" : `${count}, ${status}`}\n`;
    problems.push(...describeAll(`Cluster ${clusterId}`, damage));
  }
  if (!context.isJson && (rows.length > 0 || summary !== "")) {
    const how = options.isFull ? "every byte was read" : "records were not read";
    context.print("", `Cluster ${clusterId} (${how})\n${table(HEAD, rows)}${summary}`);
  }
  await context.stdout.flush();
  for (const line of [...notes, ...problems]) context.say(line);
  if (problems.length > 0) context.exitCode = EXIT.failed;
  return names;
}

function printSpans(spans: readonly RestorableSpan[]): string {
  const times = spans.map(({ fromUs, toUs, backups }) => {
    return backups === 1
      ? printTime(toUs)
      : `${printTime(fromUs)} to ${printTime(toUs)} (${backups})`;
  });
  return times.join(", ") || "none";
}

function describeCuts({
  isKnown,
  latest,
  isCurrent,
  delaying,
  spans,
  damagedNumbers,
}: VerifiedCuts): string {
  let text = isKnown
    ? "none, so a restore may split transactions"
    : "unknown, because a topic is damaged";
  if (latest !== undefined) {
    const { timeUs } = latest.stored;
    const age = printRoughly(Math.max(0, Date.now() - timeUs / 1_000));
    text = `${latest.number} (${printTime(timeUs)}), ${age} old; the archive shows ${isCurrent ? "no later transaction" : "later changes"}`;
  }
  const listOf = (title: string, items: readonly string[]) =>
    items.length === 0 ? "" : `${title}: ${printFirst(items.slice(0, NAMED_MAX), items.length)}\n`;
  return [
    `Latest consistent cut: ${text}\n`,
    latest === undefined ? "" : `Usable cuts: ${printSpans(spans)}\n`,
    listOf("A later cut waits for", delaying),
    listOf("Damaged cuts", damagedNumbers.map(String)),
  ].join("");
}

function rowOf(topic: VerifiedPartition): Cell[] {
  const { name, topicId, condition, bytes, verifiedUs, spans, hasTransactions } = topic;
  const times = `${hasTransactions ? "see the cuts; with --ignore-cuts: " : ""}${printSpans(spans)}`;
  const verified = verifiedUs === undefined ? "never" : printTime(verifiedUs);
  return [name, topicId, condition, printSizeRoughly(bytes), verified, times];
}

function problemsOf({
  name,
  topicId,
  condition,
  damage,
  isLatestExact,
}: VerifiedPartition): string[] {
  const subject = name === undefined ? `The topic with ID ${topicId}` : `Topic ${name}`;
  if (condition === "missing") {
    return [
      `${subject} cannot be restored: its manifests are missing, or its first backup has not begun`,
    ];
  }
  if (condition === "incomplete") {
    return [`${subject} cannot be restored: its first backup has not finished`];
  }
  if (condition === "ok" && !isLatestExact) {
    return [`${subject}: its last backup cannot be restored exactly. Run another backup`];
  }
  return describeAll(subject, damage);
}

function describeAll(subject: string, damage: readonly Damage[]): string[] {
  const lines = damage.slice(0, NAMED_MAX).map((one) => `${subject}: ${describeDamage(one)}`);
  const more = damage.length - lines.length;
  return more === 0 ? lines : [...lines, `${subject}: ${plural(more, "more damaged object")}`];
}

/** As the API writes JSON: numbers of 64 bits are strings. */
function jsonOf(topic: VerifiedPartition) {
  const { name, topicId, condition, partCount, bytes, verifiedUs, spans, damage } = topic;
  return {
    ...(name !== undefined && (parsePartitionName(name) ?? { topic: name })),
    topicId: `${topicId}`,
    status: condition,
    parts: partCount,
    bytes: `${bytes}`,
    verifiedTimeUs: verifiedUs?.toString(),
    latestRestorable: topic.isLatestExact,
    heldRecords: topic.held?.count.toString(),
    hasTransactions: topic.hasTransactions,
    restorable: spans.map(spanJson),
    damage: damage.map(damageJson),
  };
}

function cutsJson({
  isKnown,
  latest,
  isCurrent,
  delaying,
  spans,
  damage,
  damagedNumbers,
}: VerifiedCuts) {
  const withoutCut = isKnown ? "missing" : "unknown";
  return {
    status: damage.length > 0 ? "damaged" : latest === undefined ? withoutCut : "ok",
    latest: latest && {
      number: `${latest.number}`,
      timeUs: `${latest.stored.timeUs}`,
      current: isCurrent,
    },
    delayingPartitions: delaying,
    restorable: spans.map(spanJson),
    damagedCuts: damagedNumbers.map(String),
    damage: damage.map(damageJson),
  };
}

function spanJson({ fromUs, toUs, backups }: RestorableSpan) {
  return { fromTimeUs: `${fromUs}`, toTimeUs: `${toUs}`, backups };
}

function damageJson({ kind, key, why, part, isCurrent }: Damage) {
  const offsets = part && { firstOffset: `${part.first}`, endOffset: `${part.end}` };
  return { kind, key, problem: why, ...offsets, affectsLatest: isCurrent };
}
