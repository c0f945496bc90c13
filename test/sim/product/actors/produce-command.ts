import { PassThrough } from "node:stream";
import { type CommandResult, proglog } from "../command-line.ts";
import { ID_HEADER } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { simulateInput } from "../process.ts";
import { newRecords, RECORD_TOPICS } from "../topics.ts";
import type { Feature, World } from "../world.ts";

/** Runs `proglog produce`: with a few records as arguments, and behind a pipe that stays open while topics are replaced. */
export const PRODUCE_COMMAND: Feature = {
  counts: [
    "produce from arguments",
    "produce from a pipe",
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
      // With several servers the command would choose a producer id that does not depend on the seed.
      if (host.urls.length > 1 || world.chance(0.7)) words.push(`--producer-id=${producerId}`);
      return proglog(world, host, words, { token: world.applicationToken });
    };

    const fromArguments = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const records = newRecords(world, topic, 6);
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
        const more = newRecords(world, topic, 3);
        records.push(...more);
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

/** A line for `--input json`. */
function toLine({ id, key, isDeletion }: Sent): string {
  const tombstone = { deletion: true, headers: [{ name: ID_HEADER, value: id }] };
  return JSON.stringify({ key, ...(isDeletion ? tombstone : { value: id }) });
}

/** Takes the command at its word: which lines it has appended, and which it has not. */
function noteOutcomes(
  world: World,
  records: readonly Sent[],
  { exitCode, messages }: CommandResult,
): void {
  const count = exitCode === 0 ? records.length : Number(/Produced (\d+)/.exec(messages)?.[1] ?? 0);
  for (const sent of records.slice(0, count)) world.ledger.acknowledge(sent);
  const [, first, last = first] = /Lines? (\d+)(?:-(\d+))? \w+ not appended/.exec(messages) ?? [];
  if (first === undefined) return;
  for (const sent of records.slice(Number(first) - 1, Number(last))) world.ledger.refuse(sent);
}
