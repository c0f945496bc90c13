/**
 * What traces cost: unary Produce of 100 B with 50 in flight, on servers without traces, with one call in a hundred
 * traced, and with all of them, sent to a collector that only counts them. They take turns of 30 ms, and sync nothing:
 * the disk's delays differ more than the servers do.
 *
 *   node bench/rpc/traces.ts [--runtimes bun,node]
 *
 * Prints JSON lines. Takes about 3 minutes.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { printBanner } from "../support/banner.ts";
import { withBench } from "./bench-directory.ts";
import { type Contender, compareInTurns } from "./load.ts";
import { parseRunOptions } from "./run-options.ts";
import { startProglog } from "./servers.ts";
import { buildClient } from "./tools.ts";

const RATIOS = { off: undefined, "1 %": "0.01", all: "1" } as const;

const options = parseRunOptions({ rounds: 1, seconds: 1 });
const client = buildClient();

/** Answers as a collector does that has taken everything. */
async function startCollector() {
  let bytes = 0;
  const server = createServer((request, response) => {
    request.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
    });
    request.on("end", () => response.end());
  });
  await new Promise<void>((ready) => server.listen(0, "127.0.0.1", ready));
  const { port } = server.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}`, bytes: () => bytes, close: () => server.close() };
}

await withBench("rpc-traces", async (bench) => {
  printBanner({ disk: bench.dir, sync: "none", runtimes: options.runtimes });
  const collector = await startCollector();
  for (const runtime of options.runtimes) {
    const contenders: Contender[] = [];
    for (const [name, ratio] of Object.entries(RATIOS)) {
      const flags =
        ratio === undefined ? [] : ["--otlp-endpoint", collector.url, "--trace-ratio", ratio];
      const directory = bench.directory(`${name.replace(" %", "")}-${runtime}`);
      const starting = startProglog(runtime, directory, ["--sync", "none", ...flags]);
      contenders.push({ name: `${name}, ${runtime}`, server: await bench.start(starting) });
    }
    await compareInTurns(client, contenders, { what: "traces" });
  }
  if (collector.bytes() === 0) throw new Error("The collector got nothing: nothing was measured");
  collector.close();
});
