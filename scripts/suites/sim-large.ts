/**
 * Simulates a large cluster through adding, draining and losing servers, and prints a line of JSON for each step.
 *
 *   bun scripts/suites/sim-large.ts [--machines 10] [--servers-per-machine 5] [--topics 5] [--partitions 1000] [--seed 1]
 *
 * It needs Bun: at this size, Node.js spends most of its time collecting garbage.
 */
import { parseArgs } from "node:util";
import { runLargeCluster } from "../../test/system/sim/large-cluster.ts";

const { values } = parseArgs({
  options: {
    machines: { type: "string", default: "10" },
    "servers-per-machine": { type: "string", default: "5" },
    topics: { type: "string", default: "5" },
    partitions: { type: "string", default: "1000" },
    seed: { type: "string", default: "1" },
  },
});

function integerOf(name: keyof typeof values, min: number): number {
  const value = Number(values[name]);
  if (Number.isSafeInteger(value) && value >= min) return value;
  process.stderr.write(`--${name} must be an integer of at least ${min}\n`);
  return process.exit(2);
}

const size = {
  machines: integerOf("machines", 5),
  serversPerMachine: integerOf("servers-per-machine", 2),
  topics: integerOf("topics", 1),
  partitionsPerTopic: integerOf("partitions", 2),
};
await runLargeCluster(size, integerOf("seed", 1), (step) => {
  const realSeconds = Math.round(performance.now() / 1_000);
  process.stdout.write(`${JSON.stringify({ ...step, realSeconds })}\n`);
});
