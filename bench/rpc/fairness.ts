/**
 * What a caller that floods the server costs another one, which has one call in flight: single appends of 100 B, the
 * same as batches of a stream, and reads of the newest record,
 *
 * - alone,
 * - beside another token with one single append in flight, or 1,000,
 * - beside another token with a stream of appends as fast as it goes,
 * - beside the same floods at another server, with a directory on the same disk: what of it is the machine's.
 *
 *   node bench/rpc/fairness.ts [--rounds 5] [--seconds 1] [--runtimes bun,node] [--only append|batch|read]
 *
 * A host may stop a virtual machine for some milliseconds, many times a second, while its processors are busy, as a
 * flood keeps them. Calls that such a stall has met are left out of the latencies; `allP99Ms` has them.
 *
 * The server and the caller that is measured have real-time priority, and the flood's generator has not: it would
 * otherwise take their processors, which a client on another machine does not. Linux only, as root. Prints JSON lines.
 * Takes about 3 minutes a runtime; `--rounds 3 --only append` takes 40 seconds.
 */
import { execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { printBanner } from "../support/banner.ts";
import { type AccessClient, accessOf } from "./access.ts";
import { withBench } from "./bench-directory.ts";
import { runClient } from "./load.ts";
import { compare, type Entrant, type Sample } from "./rounds.ts";
import { parseRunOptions } from "./run-options.ts";
import { type Server, startProglog } from "./servers.ts";
import { buildClient } from "./tools.ts";

/** Until the flood is at its full rate. */
const BEFORE_MS = 500;

/** What the other caller does: a workload of the load generator. */
const MEASURED = [
  ["append", "produce", { inflight: 1 }, "call"],
  ["batch", "produce-stream", { window: 1 }, "record"],
  ["read", "read", { inflight: 1 }, "call"],
] as const;

const parts = MEASURED.map(([what]) => what);
const options = parseRunOptions({ rounds: 5, seconds: 1, parts });
const client = buildClient();
// What this process starts inherits it.
execFileSync("chrt", ["--all-tasks", "--rr", "--pid", "1", `${process.pid}`]);

async function tokenFile(access: AccessClient, dir: string, name: string): Promise<string> {
  const path = join(dir, `${name}-token`);
  writeFileSync(path, await access.createToken(name, "default"));
  return path;
}

/** Runs `measured` while another client makes the load of these arguments at `flooded`; none: alone. */
async function beside(
  flooded: Server,
  flood: readonly string[],
  measured: () => Promise<Sample>,
): Promise<Sample> {
  if (flood.length === 0) return await measured();
  const args = [...flood, "-addr", flooded.address, "-dur", "60s"];
  const child = spawn("chrt", ["--other", "0", client, ...args], { stdio: "ignore" });
  const ended = new Promise((done) => child.once("exit", done));
  try {
    await pause(BEFORE_MS);
    return await measured();
  } finally {
    child.kill("SIGKILL");
    await ended;
  }
}

await withBench("rpc-fairness", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes: options.runtimes });
  for (const runtime of options.runtimes) {
    const open = async (name: string) => {
      const dir = bench.directory(`${name}-${runtime}`);
      const server = await bench.start(startProglog(runtime, dir));
      const access = accessOf(server, dir);
      const flooding = await tokenFile(access, dir, "flooding");
      return { server, flooding, calm: await tokenFile(access, dir, "calm") };
    };
    const [own, other] = [await open("own"), await open("other")];
    const calls = ["produce", "-inflight", "1000", "-conns", "8"];
    const stream = ["produce-stream", "-window", "10000"];
    const floods = {
      alone: { at: own, args: [] },
      "1-call": { at: own, args: ["produce", "-inflight", "1"] },
      "1000-calls": { at: own, args: calls },
      "1000-calls-elsewhere": { at: other, args: calls },
      stream: { at: own, args: stream },
      "stream-elsewhere": { at: other, args: stream },
    };
    const measured = MEASURED.filter(([what]) => options.only === "" || what === options.only);
    const entrants = measured.flatMap(([what, workload, flags, per]) =>
      Object.entries(floods).map(([flood, { at, args }]): Entrant => {
        const common = { "token-file": own.calm, dur: `${options.seconds}s`, stalls: 1 };
        const one = () =>
          runClient(client, own.server, { workload, flags: { ...common, ...flags }, per });
        const load = args.length === 0 ? [] : [...args, "-token-file", at.flooding];
        return {
          name: `${what}-${flood}-${runtime}`,
          fields: { runtime },
          ratios: flood === "alone" ? {} : { toAlone: `${what}-alone-${runtime}` },
          run: () => beside(at.server, load, one),
        };
      }),
    );
    for (const { run } of entrants) await run(); // compiled code first
    await compare(entrants, { what: "fairness", rounds: options.rounds, rate: "p99Ms" });
  }
});
