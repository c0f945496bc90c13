/**
 * Runs the benchmarks of proglog alone, one after the other and with few repetitions. The comparison with other systems
 * is `npm run bench:compare`.
 *
 *   node bench/all.ts [WORD]     all benchmarks, or those whose command contains the word
 */
import { spawnSync } from "node:child_process";

const RUNS: readonly (readonly string[])[] = [
  ["bun", "bench/journal.ts"],
  ["node", "bench/journal.ts"],
  ["node", "bench/data-size.ts"],
  ["node", "bench/compaction.ts", "--keys", "1000000"],
  ["bun", "bench/keys/in-process.ts", "--rounds", "5", "--segments", "400"],
  ["node", "bench/rpc/idle.ts", "--rounds", "3"],
  ["node", "bench/rpc/many-topics.ts", "--rounds", "1", "--seconds", "1", "--created", "2000"],
  ["node", "bench/partitions/run.ts", "--partitions", "1000", "--rounds", "1"],
  ["node", "bench/rpc/keys.ts", "--runtimes", "bun"],
  ["node", "bench/groups/beside-appends.ts", "--rounds", "3", "--seconds", "1"],
];
/** A benchmark that takes longer is killed. */
const MINUTES_MAX = 15;

const word = process.argv[2] ?? "";
for (const [command = "", ...args] of RUNS.filter((run) => run.join(" ").includes(word))) {
  process.stdout.write(`# ${command} ${args.join(" ")}\n`);
  const { status } = spawnSync(command, args, { stdio: "inherit", timeout: MINUTES_MAX * 60_000 });
  if (status !== 0) process.exit(status ?? 1);
}
