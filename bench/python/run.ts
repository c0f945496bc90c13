/**
 * How fast the Python library appends records of 100 bytes, beside kafka-python on the same server. One thread appends
 * and then waits for all acknowledgements. The time excludes the start of the process.
 *
 *   npm run build && node bench/python/run.ts --rounds 5 --records 500000
 */
import { execFileSync } from "node:child_process";
import { delimiter, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { installPython } from "../../test/system/clients/support/python-packages.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { compare } from "../rpc/rounds.ts";
import { startExecutable } from "../rpc/servers.ts";
import { printBanner } from "../support/banner.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "5" },
    records: { type: "string", default: "500000" },
  },
});

const [OURS, KAFKA] = [resolve("dist/bench/python"), resolve("dist/bench/kafka-python")];
await installPython(OURS, "clients/python/tests/requirements.txt");
await installPython(KAFKA, "test/system/clients/kafka/python/requirements.txt");
const env = {
  ...process.env,
  PYTHONPATH: [resolve("clients/python/src"), OURS, KAFKA].join(delimiter),
};

await withBench("python", async (bench) => {
  const python = execFileSync("python3", ["--version"], { encoding: "utf8" }).trim();
  printBanner({ disk: bench.dir, sync: "always", runtimes: [python] });
  const { address } = await bench.start(startExecutable(bench.directory("data")));
  const entrants = ["kafka-python", "submit", "append_all"].map((name) => ({
    name,
    fields: {},
    async run() {
      const args = [join(import.meta.dirname, "produce.py"), name, address, values.records];
      const seconds = Number(execFileSync("python3", args, { env, encoding: "utf8" }));
      return { recordsPerSecond: Number(values.records) / seconds };
    },
  }));
  await compare(entrants, {
    rounds: Number(values.rounds),
    rate: "recordsPerSecond",
    what: "python",
  });
});
