import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { freePort } from "../../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { writeProgram } from "./terminal.ts";

const RUN_MS_MAX = 300_000;

/** Runs a script with `-e`, and ends the servers that it began. @returns what it printed, without logs */
export async function follow(script: string): Promise<string> {
  const dir = makeDirectory();
  writeProgram(dir);
  const ports = await Promise.all(Array.from({ length: 6 }, freePort));
  const own = script
    .replaceAll(/\b850(\d)\b/g, (_, digit) => `${ports[Number(digit)]}`)
    .replaceAll("localhost:8400", `localhost:${ports[0]}`)
    // To ask takes more processor time than what is waited for.
    .replaceAll(/sleep 0\.\d/g, "sleep 0.5");
  const env = {
    PATH: `${dir}:${process.env["PATH"]}`,
    HOME: dir,
    PROGLOG_LISTEN: `127.0.0.1:${ports[0]}`,
    PROGLOG_SERVER: `127.0.0.1:${ports[0]}`,
  };
  const whole = `set -em\ntrap 'kill $(jobs -p) 2>/dev/null || true; wait || true' EXIT\n${own}`;
  const options = { cwd: dir, env, timeout: RUN_MS_MAX, maxBuffer: 2 ** 26 };
  try {
    return (await promisify(execFile)("bash", ["-c", whole], options)).stdout;
  } finally {
    removeDirectory(dir);
  }
}
