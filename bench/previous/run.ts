/**
 * Runs this version and the previous release in turns under the same load, and prints the medians. It needs root on Linux 5.19
 * or later, Go, and a clone with its history.
 *
 *   npm run build && node bench/previous/run.ts | node bench/table.ts
 *
 *   CONDITION...     only these conditions of `conditions.ts`
 *   --rounds N       turns per version and condition; the default is 3
 *   --seconds N      measured time of a turn; the default is 10
 *   --baseline FILE  compare with this executable instead of the previous release
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { EXECUTABLE } from "../../test/support/child-process/server.ts";
import { releasedExecutable } from "../../test/system/e2e/released-executable.ts";
import { PREVIOUS_RELEASE } from "../../test/system/released/releases.ts";
import { buildGenerator } from "../compare/generator.ts";
import { select } from "../compare/setup.ts";
import { DISK_PROGRAM } from "../pauses/disk.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { compare } from "../rpc/rounds.ts";
import { printBanner } from "../support/banner.ts";
import { CONDITIONS } from "./conditions.ts";
import { runTurn } from "./turn.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "10" },
    baseline: { type: "string" },
  },
});
const byName = new Map(CONDITIONS.map((condition) => [condition.name, condition]));
const conditions =
  positionals.length === 0 ? CONDITIONS : select("condition", positionals.join(), byName);
const { revision } = PREVIOUS_RELEASE;
const previous = resolve(values.baseline ?? releasedExecutable(revision));
buildGenerator(DISK_PROGRAM);

await withBench("previous", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always" });
  for (const condition of conditions) {
    const entrantOf = (name: string, executable: string) => ({
      name,
      fields: {},
      run: () => runTurn(bench, condition, executable, Number(values.seconds)),
    });
    const current = { ...entrantOf("current", EXECUTABLE), ratios: { toPrevious: "previous" } };
    await compare([entrantOf("previous", previous), current], {
      rounds: Number(values.rounds),
      rate: "mbPerSecond",
      what: condition.name,
    });
  }
});
