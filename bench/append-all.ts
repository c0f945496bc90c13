/**
 * How fast programs append many records with `appendAll`, beside `proglog produce` with the same lines. Each is a process
 * of its own, as users run them, and its time is that of the whole process. The server is the executable.
 * `--go` measures the Go library instead of the TypeScript client.
 *
 *   npm run build && node scripts/build/npm-package.ts && node bench/append-all.ts --rounds 5 --bytes 14 --records 4000000
 */
import { execFileSync, spawnSync } from "node:child_process";
import { closeSync, openSync, writeFileSync, writeSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { type Bench, withBench } from "./rpc/bench-directory.ts";
import { compare, type Entrant, type Sample } from "./rpc/rounds.ts";
import { cpuSecondsOf, RUNTIMES, type Server, startExecutable } from "./rpc/servers.ts";
import { printBanner } from "./support/banner.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    bytes: { type: "string", default: "14" },
    records: { type: "string", default: "4000000" },
    go: { type: "boolean", default: false },
  },
});
const [rounds, valueBytes, count] = [values.rounds, values.bytes, values.records].map(Number) as [
  number,
  number,
  number,
];

/** What both send. @param at below 10^8 */
const LINE = `(at) => \`\${10 ** 8 + at} \${"line".padEnd(${valueBytes - 10}, "x")}\``;

const PROGRAM = `import { connect } from ${JSON.stringify(resolve("npm/gen/sdk/index.js"))};
const line = ${LINE};
function* lines() {
  for (let at = 0; at < ${count}; at += 1) yield line(at);
}
const log = connect(process.argv[2]);
const { count } = await log.topic("default").appendAll(lines());
if (count !== ${count}) throw new Error("Not all was appended");
await log.close();
`;

/** Runs a program to its end, and looks what it and the server needed. */
function measured(server: Server, command: string, args: readonly string[]): Sample {
  const [cpu, began] = [cpuSecondsOf(server.pid), performance.now()];
  const env = { ...process.env, PROGLOG_SERVER: server.address };
  const { status } = spawnSync(command, args, { env, stdio: ["ignore", "ignore", "inherit"] });
  if (status !== 0) throw new Error(`${command} ended with ${status}`);
  const seconds = (performance.now() - began) / 1_000;
  const serverCpuUs = ((cpuSecondsOf(server.pid) - cpu) * 1e6) / count;
  return { recordsPerSecond: count / seconds, serverCpuUs };
}

function writeLines(path: string): void {
  const line = new Function(`return ${LINE}`)() as (at: number) => string;
  const file = openSync(path, "w");
  for (let at = 0; at < count; at += 10_000) {
    const some = Array.from({ length: Math.min(10_000, count - at) }, (_, more) => line(at + more));
    writeSync(file, `${some.join("\n")}\n`);
  }
  closeSync(file);
}

function goEntrants(bench: Bench, server: Server, lines: string): readonly Entrant[] {
  const program = resolve(bench.directory("go-client"));
  execFileSync("go", ["build", "-o", program, "./internal/bench"], { cwd: "clients/go" });
  return Object.entries({ AppendAll: "all", AppendAsync: "async" }).map(([method, mode]) => ({
    name: `${method}, Go`,
    fields: { valueBytes },
    run: async () => measured(server, program, [`http://${server.address}`, lines, mode]),
    ratios: { toProduce: "proglog produce" },
  }));
}

function entrants(bench: Bench, server: Server): readonly Entrant[] {
  const [lines, program] = [bench.directory("lines"), bench.directory("program.mjs")];
  writeLines(lines);
  writeFileSync(program, PROGRAM);
  const produce = ["produce", "default", lines];
  const cli = {
    name: "proglog produce",
    fields: { valueBytes },
    run: async () => measured(server, "dist/proglog", produce),
  };
  if (values.go) return [cli, ...goEntrants(bench, server, lines)];
  return [
    cli,
    ...RUNTIMES.map((runtime) => ({
      name: `appendAll, ${runtime}`,
      fields: { valueBytes },
      run: async () =>
        measured(server, `node_modules/.bin/${runtime}`, [program, `http://${server.address}`]),
      ratios: { toProduce: "proglog produce" },
    })),
  ];
}

await withBench("append-all", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes: RUNTIMES });
  const server = await bench.start(startExecutable(bench.directory("data")));
  const all = entrants(bench, server);
  for (const { run } of all) await run(); // the first run of a server is slower
  await compare(all, { rounds, rate: "recordsPerSecond", what: "append-all" });
});
