import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { proglog } from "../command-line.ts";
import { simulateInput } from "../process.ts";
import { historiesOf, readEntries } from "./histories.ts";
import { inEachSplitTopic } from "./topics.ts";

const PREFIX = "shell/";
const KEYS = Array.from({ length: 10 }, (_, at) => `${PREFIX}${at}`);
const COMPARED = "split: lines of proglog produce compared";

/** One `proglog produce` reads a pipe during all splits. It stores each line once, in the order of its key. */
export const SPLIT_PRODUCE_COMMAND = inEachSplitTopic(
  [COMPARED],
  (world, { name }) => {
    const host = world.cluster.addHost(`shell-of-${name}`);
    const lines: { key: string; content: string }[] = [];
    return {
      async run() {
        const pipe = new PassThrough();
        const undo = simulateInput(pipe);
        const words = ["produce", name, "--input=json", "--batch-records=2", "--retry-for=5m"];
        // Without this flag, the command does not wait for a single server that is down.
        if (world.cluster.machines.length === 1 || world.chance(0.5))
          words.push("--producer-id=pipe");
        const running = proglog(world, host, words).finally(undo);
        await world.repeat(50, 800, async () => {
          for (let left = world.integer(1, 3); left > 0; left -= 1) {
            const [key, value] = [world.pick(KEYS), `${lines.length}`];
            lines.push({ key, content: value });
            pipe.write(`${JSON.stringify({ key, value })}\n`);
          }
        });
        pipe.end();
        const { exitCode, messages } = await running;
        assert.equal(exitCode, 0, messages);
      },
      async finish() {
        const topic = host.connect(world.cluster.administratorToken).topic(name);
        const stored = await readEntries(world, topic, PREFIX);
        assert.deepEqual(historiesOf(stored), historiesOf(lines), `${name} has other lines`);
        world.count(COMPARED);
      },
    };
  },
  // The process has only one standard input.
  ({ counts, isForKafka }) => counts[0] === 1 && !isForKafka,
);
