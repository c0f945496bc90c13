/**
 * What appends pay for reading by key: Produce of 100 records of 100 B with keys, on a server whose topic is not read by
 * key, and on one where it is, ten times a second. They take turns of 30 ms, and sync nothing.
 *
 *   node bench/rpc/keys.ts [--runtimes bun,node]
 *
 * Prints JSON lines: `cpu` is the processor time of the second server for each call, divided by that of the first, its
 * own reads included. Takes about a minute for each runtime.
 */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { printBanner } from "../support/banner.ts";
import { withBench } from "./bench-directory.ts";
import { type Contender, compareInTurns } from "./load.ts";
import { parseRunOptions } from "./run-options.ts";
import { type Server, startProglog } from "./servers.ts";
import { buildClient } from "./tools.ts";

const READ_EVERY_MS = 100;
const BATCH = ["-batch", "100", "-keyed", "-inflight", "8"];

const options = parseRunOptions({ rounds: 1, seconds: 1 });
const client = buildClient();

/** Asks for the latest record of a key again and again. @returns ends it, and says how often it was answered */
function readByKey({ address }: Server): () => number {
  const log = createClient(LogService, createGrpcTransport({ baseUrl: `http://${address}` }));
  const keys = [Buffer.from("order-0000007")];
  let answers = 0;
  const timer = setInterval(() => {
    log.getLatest({ topic: "default", keys }).then(
      () => {
        answers += 1;
      },
      () => {},
    );
  }, READ_EVERY_MS);
  return () => {
    clearInterval(timer);
    return answers;
  };
}

await withBench("rpc-keys", async (bench) => {
  printBanner({ disk: bench.dir, sync: "none", runtimes: options.runtimes });
  for (const runtime of options.runtimes) {
    const contenders: Contender[] = [];
    for (const name of ["not read by key", "read by key"]) {
      const starting = startProglog(runtime, bench.directory(`${runtime}-${contenders.length}`), [
        ...["--sync", "none", "--topic-retention-bytes", "1GiB"],
      ]);
      contenders.push({ name: `${name}, ${runtime}`, server: await bench.start(starting) });
    }
    const [, read] = contenders;
    const end = read && readByKey(read.server);
    await compareInTurns(client, contenders, { what: "appends and keys", flags: BATCH });
    if (end?.() === 0) throw new Error("No read by key was answered: nothing was measured");
  }
});
