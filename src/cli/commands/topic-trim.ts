import { CommandError, UsageError } from "../../base/command-errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { namePartitions, partitionName } from "../../base/partitions.ts";
import { CALLS_AT_ONCE } from "../../client-core/partition-layout.ts";
import { mayHaveGaps, printJobCount, printRecordCount, sumOf } from "../../client-core/removals.ts";
import { failureOf } from "../client/failure.ts";
import { flag, YES_FLAG } from "../command.ts";
import { findExactPlace, parseStartPlace, type StartPlace } from "../consume/selection.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import {
  addressOf,
  forEachPartition,
  getTopic,
  type Layout,
  layoutIn,
  readPartition,
} from "../partitions.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { printTime } from "../time.ts";

export const trimCommand = serverCommand({
  words: ["topic", "trim"],
  summary: "Remove the oldest records of a topic.",
  examples: {
    "proglog topic trim orders --before 500": "Remove the records before offset 500.",
    "proglog topic trim orders --before @2026-11-01 --yes":
      "Remove the records appended before November, without a prompt.",
  },
  arguments: [{ name: "NAME", help: "Name of the topic.", offers: "topics" }],
  flags: [
    flag(
      "--before end|N|-N|@TIME",
      "First record to keep. N is an offset, -N keeps the last N records, @TIME keeps those appended at or after TIME, and end removes all records.",
    ),
    flag("--partition N", "Trim only this partition."),
    YES_FLAG,
  ],
  details: [
    "Disk space is freed later, one whole segment at a time. TIME cannot be in the future; for its formats, see `proglog consume --help`.",
    "A trim also drops the jobs that consumer groups have not finished, including delayed jobs and dead letters. The command says how many, before it asks and afterwards.",
    "In a partitioned topic, @TIME and end apply to all partitions, while N and -N need --partition.",
  ],
  async call(server, input, context) {
    const named = readPartition(input, input.argument("NAME"));
    const place = readPlace(input.value("before"));
    const topic = await addressOf(server, named.topic, named.partition);
    const found = await findExactPlace(server, topic, place).catch(layoutIn);
    const time = place.at === "time" ? `, appended before ${printTime(place.timeUs)}` : "";
    const confirm = async (count: number, where: string, trims: readonly Trim[]) => {
      if (count <= 0 || input.has("yes")) return;
      const isUpperBound = mayHaveGaps(await getTopic(server, { topic }).catch(() => undefined));
      const records = printRecordCount({ count: BigInt(count), isUpperBound });
      const jobCount = await countDropped(server, trims);
      const jobs = jobCount === 0n ? "" : `, and drop ${printJobCount(jobCount)}`;
      await context.confirm(`Remove ${records} ${where}${time}${jobs}`, false);
    };
    if ("partitionCount" in found) {
      return await trimPartitions(server, context, found, place, (count, trims) =>
        confirm(count, `from all ${found.partitionCount} partitions of topic ${topic}`, trims),
      );
    }
    const { offset, firstOffset, topicId } = found;
    const trim = { topic, topicId, beforeOffset: BigInt(offset) };
    await confirm(offset - firstOffset, `of topic ${topic}, below offset ${offset}`, [trim]);
    const answer = await server.topics.trimTopic(trim);
    const dropped = describeDropped(offset > firstOffset ? answer.droppedJobs : 0n);
    context.say(`Trimmed topic ${topic}: its first offset is ${answer.firstOffset}${dropped}`);
  },
});

interface Trim {
  readonly topic: string;
  readonly topicId: bigint;
  readonly beforeOffset: bigint;
}

async function countDropped(server: ServerConnection, trims: readonly Trim[]) {
  const counts: (bigint | undefined)[] = [];
  await forEachOf(trims, CALLS_AT_ONCE, async ({ beforeOffset, ...address }) => {
    const preview = { ...address, previewBeforeOffset: beforeOffset };
    counts.push((await server.topics.trimTopic(preview)).droppedJobs);
  });
  return sumOf(counts);
}

function describeDropped(jobCount: bigint | undefined): string {
  return jobCount === 0n ? "" : `. Dropped ${printJobCount(jobCount)}`;
}

function readPlace(before: string | undefined): StartPlace {
  if (before === undefined) {
    throw new UsageError("Cannot trim without --before: specify the first record to keep");
  }
  const place = parseStartPlace(before, "--before");
  if (place.at === "start")
    throw new UsageError(
      'Cannot trim before "start": there are no records before the start of a topic',
    );
  if (place.at === "time" && Math.floor(place.timeUs / 1_000) > Date.now()) {
    throw new UsageError(
      `Cannot trim before ${printTime(place.timeUs)}: that is in the future. To remove all records, use --before end`,
    );
  }
  return place;
}

/** Nothing is removed unless every partition has said what it would lose. */
async function trimPartitions(
  server: ServerConnection,
  context: CommandContext,
  { topic, topicId, partitionCount }: Layout,
  place: StartPlace,
  confirm: (recordCount: number, trims: readonly Trim[]) => Promise<void>,
): Promise<void> {
  if (place.at === "offset" || (place.at === "last" && place.count > 0)) {
    throw new UsageError(
      `Cannot trim topic ${topic} by an offset or a count: each of its ${partitionCount} partitions has its own offsets. Add --partition N, or use --before @TIME`,
    );
  }
  const fail = (cause: unknown, partition: number, outcome: string) => {
    const failure = failureOf(cause);
    const what = `Cannot trim partition ${partition} of ${topic}: ${failure.message}`;
    const message = [...withFix(what, failure.reason), outcome].join("\n");
    return new CommandError(message, { exitCode: exitCodeOf(failure), cause });
  };
  const trims = new Map<number, Trim>();
  const shrinking = new Set<number>();
  let removed = 0;
  await forEachPartition(partitionCount, async (partition) => {
    const { offset, firstOffset } = await findExactPlace(
      server,
      partitionName(topic, partition),
      place,
    ).catch((cause: unknown) => {
      throw fail(cause, partition, "Nothing was removed");
    });
    const address = { topic: partitionName(topic, partition), topicId: BigInt(topicId) };
    trims.set(partition, { ...address, beforeOffset: BigInt(offset) });
    if (offset > firstOffset) shrinking.add(partition);
    removed += Math.max(0, offset - firstOffset);
  });
  await confirm(removed, [...trims.values()]);
  const jobCounts: (bigint | undefined)[] = [];
  const failed: { readonly partition: number; readonly cause: unknown }[] = [];
  await forEachOf([...trims], CALLS_AT_ONCE, async ([partition, trim]) => {
    await server.topics.trimTopic(trim).then(
      ({ droppedJobs }) => jobCounts.push(shrinking.has(partition) ? droppedJobs : 0n),
      (cause: unknown) => failed.push({ partition, cause }),
    );
  });
  const dropped = describeDropped(sumOf(jobCounts));
  const [first] = failed.sort((one, other) => one.partition - other.partition);
  if (first !== undefined) {
    const which = namePartitions(failed.map(({ partition }) => partition));
    throw fail(
      first.cause,
      first.partition,
      `The trim may be missing only in ${which}${dropped && `${dropped} in the others`}`,
    );
  }
  context.say(`Trimmed all ${partitionCount} partitions of topic ${topic}${dropped}`);
}
