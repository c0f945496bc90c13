import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import type { Program } from "./install.ts";
import type { Addresses } from "./systems.ts";

/** A server of any system, which can be killed and launched again. */
export class ServerProcess {
  readonly #program: Program;
  readonly #args: readonly string[];
  readonly #logPath: string;
  #child: ChildProcess | undefined;

  /** @param dir receives the output of the server */
  constructor(program: Program, args: readonly string[], dir: string) {
    this.#program = program;
    this.#args = args;
    this.#logPath = join(dir, "output.log");
  }

  get pid(): number {
    return this.#child?.pid ?? -1;
  }

  /** Starts the process, and does not wait until it is ready. */
  launch(): void {
    const [executable = "", ...args] = this.#program.command;
    const output = openSync(this.#logPath, "a");
    this.#child = spawn(executable, [...args, ...this.#args], {
      stdio: ["ignore", output, output],
      env: { ...process.env, ...this.#program.env },
    });
    // A process that cannot be spawned gets an exit code, which `assertRunning` reports.
    this.#child.once("error", () => {});
    closeSync(output);
  }

  /** @throws with the end of the server's output if it has exited */
  assertRunning(): void {
    if (this.#isRunning()) return;
    throw new Error(`The server exited: ${readFileSync(this.#logPath, "utf8").slice(-1_000)}`);
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    if (!this.#isRunning()) return;
    const exited = new Promise((resolve) => this.#child?.once("exit", resolve));
    this.#child?.kill(signal);
    await exited;
  }

  #isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }
}

/**
 * Ports start below the ephemeral range, so that no client takes that of a server that restarts. The start depends on
 * the process, because a reserved port looks free to another benchmark until its server listens.
 */
let nextPort = 21_000 + (process.pid % 100) * 100;

export async function reserveAddresses(): Promise<Addresses> {
  return { client: await freeAddress(), peer: await freeAddress(), monitor: await freeAddress() };
}

async function freeAddress(): Promise<string> {
  for (;;) {
    const port = nextPort++;
    const isFree = await new Promise((resolve) => {
      const server = createServer().once("error", () => resolve(false));
      server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
    });
    if (isFree) return `127.0.0.1:${port}`;
  }
}
