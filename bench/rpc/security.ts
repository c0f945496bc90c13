/**
 * What security costs a server.
 *
 * - handshakes: 1,000 connections, 8 at a time, each with a client certificate and a whole handshake; and the same of
 *   grpc-go. One that fails ends the run.
 * - calls: unary Produce of 100 B with 50 in flight, on two servers in turns of 100 ms. `guarded` has 1,000 tokens and
 *   10,000 names with grants, and the load has a token for the topic; `open` was never told who may do what, and gets as
 *   long a header. `guarded` is started again when it has its grants, so that both have served the same calls.
 *
 *   node bench/rpc/security.ts [--rounds 7] [--runtimes bun,node]
 *
 * Prints JSON lines. Takes about 3 minutes.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { printBanner } from "../support/banner.ts";
import { accessOf } from "./access.ts";
import { type Bench, withBench } from "./bench-directory.ts";
import { compareInTurns, runClient } from "./load.ts";
import { compare, type Entrant } from "./rounds.ts";
import { parseRunOptions } from "./run-options.ts";
import { type Runtime, type Server, startGrpcGo, startProglog } from "./servers.ts";
import { buildClient } from "./tools.ts";

const HANDSHAKES = 1_000;
const TOKENS = 1_000;
const NAMES = 10_000;
/** Changes of access that are under way at a time. */
const CHANGES = 100;

const options = parseRunOptions({ rounds: 7, seconds: 1 });
const client = buildClient();

async function compareHandshakes(bench: Bench): Promise<void> {
  const certs = bench.directory("certs");
  const words = ["cert", certs, "--client", "bench"];
  execFileSync("node_modules/.bin/node", ["src/main.ts", ...words], { stdio: "ignore" });
  const file = (name: string) => join(certs, name);
  const flags = [
    ...["--tls-cert", file("server.pem"), "--tls-key", file("server.key")],
    ...["--tls-client-ca", file("ca.pem")],
  ];
  const entrantOf = (name: string, server: Server): Entrant => ({
    name,
    fields: { connections: HANDSHAKES },
    ...(name === "grpc-go" ? {} : { ratios: { toGrpcGo: "grpc-go" } }),
    run: () =>
      runClient(client, server, {
        workload: "handshakes",
        flags: { certs, records: HANDSHAKES, conns: 8 },
        per: "call",
      }),
  });
  const entrants: Entrant[] = [];
  for (const runtime of options.runtimes) {
    const starting = startProglog(runtime, bench.directory(`tls-${runtime}`), flags);
    entrants.push(entrantOf(runtime, await bench.start(starting)));
  }
  const grpcGo = await bench.start(startGrpcGo(client, ["-certs", certs]));
  entrants.push(entrantOf("grpc-go", grpcGo));
  await compare(entrants, { what: "handshakes", rounds: options.rounds, rate: "callsPerSecond" });
}

/** @returns the file with a token that may produce */
async function guard(server: Server, dir: string): Promise<string> {
  const access = accessOf(server, dir);
  const each = async (count: number, change: (at: number) => Promise<unknown>) => {
    let next = 0;
    const work = async () => {
      while (next < count) {
        next += 1;
        await change(next);
      }
    };
    await Promise.all(Array.from({ length: CHANGES }, work));
  };
  await each(NAMES, (at) => access.grant(`name-${at}`, `topic-${at}*`));
  await each(TOKENS - 1, (at) => access.createToken(`token-${at}`, `topic-${at}`));
  const path = join(dir, "bench-token");
  writeFileSync(path, await access.createToken("bench", "default"));
  return path;
}

async function compareCalls(bench: Bench, runtime: Runtime): Promise<void> {
  const [openDir, guardedDir] = [
    bench.directory(`open-${runtime}`),
    bench.directory(`guarded-${runtime}`),
  ];
  const first = await bench.start(startProglog(runtime, guardedDir));
  const tokenFile = await guard(first, guardedDir);
  await first.stop();
  const flags = ["--sync", "none"]; // the disk's delays differ more than the servers do
  const guarded = await bench.start(startProglog(runtime, guardedDir, flags));
  const open = await bench.start(startProglog(runtime, openDir, flags));
  // Both loads send as much, and one of the servers looks at it.
  const contenders = [
    { name: `open-${runtime}`, server: open },
    { name: `guarded-${runtime}`, server: guarded, field: "authorization" },
  ];
  await compareInTurns(client, contenders, { what: "calls", tokenFile });
}

await withBench("rpc-security", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes: options.runtimes });
  await compareHandshakes(bench);
  for (const runtime of options.runtimes) {
    await compareCalls(bench, runtime);
  }
});
