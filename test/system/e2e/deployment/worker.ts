/** The TypeScript worker of the deployment test. `fleet.ts` describes its arguments. */
import { openSync, writeSync } from "node:fs";
import { connect } from "proglog";
import { z } from "zod";

const [url = "", version, runsPath = ""] = process.argv.slice(2);
const runs = openSync(runsPath, "a");
const kind = z.enum(version === "old" ? ["mail"] : ["mail", "report"]);
const schema = z.object({ id: z.number(), kind, outcome: z.string() });
const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());

const log = connect(url);
const group = log.topic("jobs", { schema }).group("workers");
await group.run(
  (job) => {
    if (job.isDeletion) return;
    const { id, outcome } = job.data;
    writeSync(runs, `typescript ${version} ${id}\n`);
    if (outcome === "kill") process.kill(process.pid, "SIGKILL");
    if (outcome !== "succeed") throw new Error(`Order ${id} not found`);
  },
  { concurrency: 8, signal: stop.signal },
);
await log.close();
