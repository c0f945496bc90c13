import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

const READY_MS_MAX = 60_000;

/** A directory outside the checkout, so that nothing of the checkout is found by chance. */
export function outside(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "proglog-install-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

/** An installed proglog as a command line: the program, and the arguments before those of proglog. */
export interface Installed {
  readonly command: readonly [string, ...string[]];
  readonly cwd: string;
  readonly env?: NodeJS.ProcessEnv;
}

/**
 * Does what the README begins with: starts a server, appends a record, tails it, and stops the server.
 * @param runtime what the server's log must name as its runtime
 */
export async function tailFirstRecord(installed: Installed, runtime = ""): Promise<void> {
  const server = start(installed, ["serve", "--listen=127.0.0.1:0", "--data-dir=data"]);
  const ended = once(server, "exit");
  try {
    const { address, said } = await ready(server);
    assert.ok(said.includes(`"runtime":"${runtime}`), said);
    await run(installed, ["produce", "default", "--server", address], "hello\n");
    const tail = ["consume", "default", "--follow", "-n", "1", "--server", address];
    assert.equal(await run(installed, tail), "hello\n");
    server.kill("SIGTERM");
    assert.deepEqual(await ended, [0, null]);
  } finally {
    server.kill("SIGKILL");
  }
  rmSync(join(installed.cwd, "data"), { recursive: true });
}

/** @returns what it wrote to standard output */
async function run(installed: Installed, args: readonly string[], input = ""): Promise<string> {
  const child = start(installed, args);
  let output = "";
  let errors = "";
  child.stdout?.on("data", (chunk: Buffer) => {
    output += chunk.toString();
  });
  child.stderr?.on("data", (chunk: Buffer) => {
    errors += chunk.toString();
  });
  child.stdin?.end(input);
  const [code] = await once(child, "close");
  assert.equal(code, 0, `${args.join(" ")} ended with ${code}: ${errors}`);
  return output;
}

function start({ command, cwd, env }: Installed, args: readonly string[]): ChildProcess {
  const [program, ...before] = command;
  return spawn(program, [...before, ...args], { cwd, env: { ...process.env, ...env } });
}

function ready(server: ChildProcess): Promise<{ readonly address: string; readonly said: string }> {
  return new Promise((resolve, reject) => {
    let said = "";
    const fail = () => reject(new Error(`The server did not become ready: ${said}`));
    const timer = setTimeout(fail, READY_MS_MAX);
    server.once("error", reject);
    server.once("exit", fail);
    server.stderr?.on("data", (chunk: Buffer) => {
      said += chunk.toString();
      const address = /^listening on (\S+)$/m.exec(said)?.[1];
      if (address === undefined) return;
      clearTimeout(timer);
      resolve({ address, said });
    });
  });
}
