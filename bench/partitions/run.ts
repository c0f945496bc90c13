/**
 * What partitions cost, and how evenly they spread the work. README.md has the results. Linux only.
 *
 *   node bench/partitions/run.ts [--parts batches,shares,many,tails] [--runtime bun] [--rounds 3] [--seconds 3]
 *     [--rate 24000] [--partitions 10000]
 *
 * - batches: one server gets batches for 1 and for 16 partitions. `cpuToOne` is the ratio of the CPU time per record.
 * - shares: the client library appends `--rate` keyed records per second to 12 partitions, on 3 and on 6 servers.
 *   `cpuOffPercent` and `diskOffPercent` are the largest deviations from an equal share.
 * - many: three servers with `--partitions` partitions are idle, lose a server, and get it back.
 * - tails: one server sends a backlog, and then small batches, to a tail of a whole topic or to one tail of each partition.
 *   `cpuToPartitions` is the ratio of the CPU time. The live figures include the appends, which "no tail" shows alone.
 *
 * Prints JSON lines.
 */
import { parseArgs } from "node:util";
import { type Bench, withBench } from "../rpc/bench-directory.ts";
import { RUNTIMES } from "../rpc/servers.ts";
import { printBanner } from "../support/banner.ts";
import { measureBatches } from "./batches.ts";
import { measureMany } from "./many.ts";
import { measureShares } from "./shares.ts";
import { measureTails } from "./tails.ts";

const { values } = parseArgs({
  options: {
    parts: { type: "string", default: "batches,shares,many,tails" },
    runtime: { type: "string", default: "bun" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" },
    rate: { type: "string", default: "24000" },
    partitions: { type: "string", default: "10000" },
  },
});
const runtime = RUNTIMES.find((name) => name === values.runtime);
if (runtime === undefined) throw new Error(`--runtime must be ${RUNTIMES.join(" or ")}`);
const options = { runtime, rounds: Number(values.rounds), seconds: Number(values.seconds) };

const PARTS: Readonly<Record<string, (bench: Bench) => Promise<void>>> = {
  batches: (bench) => measureBatches(bench, options),
  shares: (bench) => measureShares(bench, options, Number(values.rate)),
  many: (bench) => measureMany(bench, runtime, Number(values.partitions)),
  tails: (bench) => measureTails(bench, options),
};

for (const name of values.parts.split(",")) {
  const measure = PARTS[name];
  if (measure === undefined) throw new Error(`--parts takes ${Object.keys(PARTS).join(", ")}`);
  await withBench(name, async (bench) => {
    printBanner({
      disk: bench.dir,
      sync: name === "tails" ? "none" : "always",
      runtimes: [runtime],
    });
    await measure(bench);
  });
}
