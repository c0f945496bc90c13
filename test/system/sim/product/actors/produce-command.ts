import { PassThrough } from "node:stream";
import type { ActorContext, Feature } from "../actor-context.ts";
import { type CommandResult, proglog } from "../command-line.ts";
import { ID_HEADER } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { simulateInput } from "../process.ts";
import { newRecords, RECORD_TOPICS } from "../topics.ts";

/** Runs `proglog produce`: with a few records as arguments, and behind a pipe that stays open while topics are replaced. */
export const PRODUCE_COMMAND: Feature = {
  counts: [
    "produce from arguments",
    "produce from a pipe",
    "produce to several partitions",
    "produce continued in a replaced topic",
  ],
  create(world) {
    const host = world.cluster.addHost("shell");
    const produce = (topic: string, producerId: string, more: readonly string[] = []) => {
      const words = [
        "produce",
        topic,
        "--input=json",
        "--batch-records=2",
        "--retry-for=4s",
        ...more,
      ];
      if (world.chance(0.7)) words.push(`--producer-id=${producerId}`);
      return proglog(world, host, words, { token: world.applicationToken });
    };

    const fromArguments = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const records = newLines(world, topic, 6);
      world.ledger.requireOrder(records);
      const result = await produce(
        topic,
        "arguments",
        records.map((sent) => `--message=${toLine(sent)}`),
      );
      noteOutcomes(world, records, result);
      if (result.exitCode === 0) world.count("produce from arguments");
    };

    const fromPipe = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const records: Sent[] = [];
      const pipe = new PassThrough();
      const undo = simulateInput(pipe);
      let hasExited = false;
      const running = produce(topic, "pipe").finally(() => {
        hasExited = true;
        undo();
      });
      for (let left = world.integer(5, 30); left > 0 && !hasExited && !world.isEnding; left -= 1) {
        const more = newLines(world, topic, 3);
        records.push(...more);
        world.ledger.requireOrder(records);
        pipe.write(more.map((sent) => `${toLine(sent)}\n`).join(""));
        await world.sleep(100, 1_500);
      }
      pipe.end();
      const result = await running;
      noteOutcomes(world, records, result);
      if (result.exitCode === 0) world.count("produce from a pipe");
      if (result.messages.includes("appending to the new one"))
        world.count("produce continued in a replaced topic");
    };

    return {
      async run() {
        await Promise.all([
          world.repeat(1_000, 4_000, fromArguments),
          world.repeat(100, 1_000, fromPipe),
        ]);
      },
    };
  },
};

function newLines(world: ActorContext, topic: string, countMax: number): Sent[] {
  const records = newRecords(world, topic, countMax);
  for (const sent of records) sent.isPlacedByClient = true;
  return records;
}

/** A line for `--input json`. */
function toLine({ id, key, isDeletion }: Sent): string {
  const tombstone = { deletion: true, headers: [{ name: ID_HEADER, value: id }] };
  return JSON.stringify({ key, ...(isDeletion ? tombstone : { value: id }) });
}

/** Takes the command at its word: which lines it has appended, and which it has not. */
function noteOutcomes(
  world: ActorContext,
  records: readonly Sent[],
  { exitCode, messages }: CommandResult,
): void {
  if (exitCode === 0 && /in \d+ partitions/.test(messages))
    world.count("produce to several partitions");
  const [, stop] = /The command stopped after line (\d+)/.exec(messages) ?? [];
  if (stop !== undefined) {
    notePartitionOutcomes(world, records, messages, Number(stop));
    return;
  }
  const count = exitCode === 0 ? records.length : Number(/Produced (\d+)/.exec(messages)?.[1] ?? 0);
  for (const sent of records.slice(0, count)) world.ledger.acknowledge(sent);
  const [, first, last = first] = /Lines? (\d+)(?:-(\d+))? \w+ not appended/.exec(messages) ?? [];
  if (first === undefined) return;
  for (const sent of records.slice(Number(first) - 1, Number(last))) world.ledger.refuse(sent);
}

/** The command lists the lines of the partitions that have failed. It has appended all others up to `lastLine`. */
function notePartitionOutcomes(
  world: ActorContext,
  records: readonly Sent[],
  messages: string,
  lastLine: number,
): void {
  const missing = linesIn(messages, /, lines? (.*) \w+ not appended/g);
  const unknown = linesIn(messages, /, lines? (.*) may or may not/g);
  const isAbridged = messages.includes(" more up to line ");
  for (const [at, sent] of records.entries()) {
    if (missing.has(at + 1) || at >= lastLine) world.ledger.refuse(sent);
    else if (!unknown.has(at + 1) && !isAbridged) world.ledger.acknowledge(sent);
  }
}

/** @param pattern its first group is a list such as `1, 3-5` */
function linesIn(messages: string, pattern: RegExp): Set<number> {
  const lines = new Set<number>();
  for (const [, list = ""] of messages.matchAll(pattern)) {
    for (const [, first, last = first] of list.replace(/ and .*/, "").matchAll(/(\d+)(?:-(\d+))?/g))
      for (let line = Number(first); line <= Number(last); line += 1) lines.add(line);
  }
  return lines;
}
