/**
 * Measures the time and the peak memory of an import, a backup, both kinds of verification, and a restore.
 *
 *   npm run bench -- archive [--bytes 10GiB] [--json] [--bucket] [--publish]     default 1 GiB in a directory
 *
 * The records are lines of 1 KiB in base64, or with `--json` objects of about 100 bytes. The servers run with
 * `--memory-limit 256MiB`. With `--bucket`, the archive is in Garage on this machine. Prints JSON lines, in which
 * `rateToImport` is the import's time divided by that of the step, and `cpuRateToImport` the same for the CPU time of the
 * command and the server. Needs `npm run build`, Linux, and free disk space of about twice the size. `--publish` also
 * replaces the published results.
 */
import { spawn } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { findMissing, TEST_PATH } from "../scripts/test/programs.ts";
import { KIB, parseSize } from "../src/base/units.ts";
import { setAwsVariables } from "../test/support/aws-variables.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../test/support/child-process/server.ts";
import { Garage } from "../test/support/garage.ts";
import { describeProglog } from "./compare/install.ts";
import { writeFiles } from "./compare/publish.ts";
import { encodeResults, type Measurement, measurementOf } from "./compare/results.ts";
import { ARCHIVE_RESULTS_PATH } from "./report/archive.ts";
import { describeMachine, printBanner } from "./support/banner.ts";

const WRITTEN_LINES = 1_000;
const SAMPLE_MS = 50;

const { values } = parseArgs({
  options: {
    bytes: { type: "string", default: "1GiB" },
    json: { type: "boolean" },
    bucket: { type: "boolean" },
    publish: { type: "boolean" },
  },
});
const measurements: Measurement[] = [];
let imported: { readonly seconds: number; readonly cpuSeconds: number } | undefined;

/** The memory that counts against a limit, and the CPU time. Undefined when the process has ended. */
function usageOf(pid: number | undefined) {
  try {
    const kib = /^RssAnon:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
    const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ").slice(13, 15);
    if (kib === undefined) return undefined;
    return { mib: Math.round(Number(kib) / KIB), seconds: (Number(user) + Number(system)) / 100 };
  } catch {
    return undefined;
  }
}

async function measure(what: string, args: readonly string[], server?: ServerProcess) {
  const [beganMs, serverBegan] = [performance.now(), usageOf(server?.pid)?.seconds ?? 0];
  const flags = server === undefined ? [] : ["--server", server.address];
  const child = spawn(EXECUTABLE, [...args, ...flags], { stdio: ["ignore", "ignore", "inherit"] });
  const command = { commandMib: 0, commandCpuSeconds: 0 };
  let serverMib = 0;
  const sampling = setInterval(() => {
    const usage = usageOf(child.pid);
    command.commandMib = Math.max(command.commandMib, usage?.mib ?? 0);
    command.commandCpuSeconds = usage?.seconds ?? command.commandCpuSeconds;
    serverMib = Math.max(serverMib, usageOf(server?.pid)?.mib ?? 0);
  }, SAMPLE_MS);
  const [code] = await once(child, "exit");
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${what} exited with ${code}`);
  const seconds = (performance.now() - beganMs) / 1_000;
  const serverCpuSeconds = (usageOf(server?.pid)?.seconds ?? 0) - serverBegan;
  const cpuSeconds = command.commandCpuSeconds + serverCpuSeconds;
  const ratios = server &&
    imported && {
      rateToImport: imported.seconds / seconds,
      cpuRateToImport: imported.cpuSeconds / cpuSeconds,
    };
  const figures = {
    seconds,
    ...command,
    ...(server && { serverMib, serverCpuSeconds }),
    ...ratios,
  };
  const rounded = Object.entries(figures).map(([name, value]) => [name, Number(value.toFixed(2))]);
  const row = { what: "archive", step: what, bytes: values.bytes };
  console.log(JSON.stringify({ ...row, ...Object.fromEntries(rounded) }));
  measurements.push(measurementOf(what, "proglog", [figures]));
  return { seconds, cpuSeconds };
}

function publish(disk: string): void {
  const { version } = describeProglog(EXECUTABLE);
  const place = values.bucket ? "a bucket of Garage" : "a directory";
  const run = {
    date: new Date().toISOString().slice(0, 10),
    machine: describeMachine(disk),
    rounds: 1,
    seconds: 0,
    notes: [
      `The topic has ${values.bytes}${values.json ? " of small JSON records" : ""}, and the archive is ${place} on the server's disk`,
    ],
    systems: [
      { name: "proglog", title: "proglog", version, configuration: "`--memory-limit 256MiB`" },
    ],
  };
  writeFiles(new Map([[ARCHIVE_RESULTS_PATH, encodeResults({ run, measurements })]]));
}

async function withServer(dir: string, use: (server: ServerProcess) => Promise<unknown>) {
  const server = await ServerProcess.start(dir, { flags: ["--memory-limit", "256MiB"] });
  try {
    await use(server);
  } finally {
    await server.stop();
    removeDirectory(dir);
  }
}

function lineOf(id: number): string {
  if (!values.json) return `${randomBytes((KIB * 3) / 4).toString("base64")}\n`;
  const order = { id, customer: `c-${randomInt(1e6)}`, amount: randomInt(1e4), currency: "EUR" };
  return `${JSON.stringify({ ...order, status: "paid", at: "2027-01-01" })}\n`;
}

function writeInput(path: string): void {
  for (let [left, id] = [parseSize(values.bytes), 0]; left > 0; id += WRITTEN_LINES) {
    const text = Array.from({ length: WRITTEN_LINES }, (_, at) => lineOf(id + at)).join("");
    appendFileSync(path, text);
    left -= text.length;
  }
}

async function startBucket(): Promise<Garage> {
  if (findMissing(["garage"]).length > 0)
    throw new Error('Run "npm run test:setup -- garage" first.');
  process.env["PATH"] = TEST_PATH;
  const garage = await Garage.start();
  setAwsVariables(garage.variables);
  return garage;
}

const dir = makeDirectory("bench");
const garage = values.bucket ? await startBucket() : undefined;
try {
  printBanner({ disk: dir, sync: "always" });
  const archive = garage ? `s3://${garage.bucket}/bench` : join(dir, "archive");
  await withServer(join(dir, "source"), async (server) => {
    const input = join(dir, "input");
    writeInput(input);
    imported = await measure("produce", ["produce", "default", input], server);
    rmSync(input);
    await measure("backup", ["backup", archive], server);
  });
  await measure("archive verify --quick", ["archive", "verify", archive, "--quick"]);
  await measure("archive verify", ["archive", "verify", archive]);
  await withServer(join(dir, "target"), (server) =>
    measure("restore", ["restore", archive], server),
  );
  if (values.publish) publish(dir);
} finally {
  await garage?.stop();
  removeDirectory(dir);
}
