import { type ChildProcess, spawn } from "node:child_process";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PROGLOG } from "../../support/child-process/cli.ts";

const PATIENCE_MS = 20_000;

/** Writes a program `proglog` into a directory, which runs {@link PROGLOG}. */
export function writeProgram(dir: string): void {
  const path = join(dir, "proglog");
  writeFileSync(path, `#!/bin/sh\nexec ${PROGLOG.map((word) => `"${word}"`).join(" ")} "$@"\n`);
  chmodSync(path, 0o755);
}

/** A command in a real terminal. What it prints to standard output and error comes as one stream, as on a screen. */
export class Terminal {
  /** Everything so far, with the control sequences. */
  screen = "";
  readonly #child: ChildProcess;
  readonly #ended: Promise<number>;

  /** @param command for `sh`, in a terminal of so many columns */
  constructor(command: string, env: Readonly<Record<string, string>>, columns = 80) {
    const sized = `stty cols ${columns} rows 40; ${command}`;
    this.#child = spawn("script", ["--quiet", "--return", "--flush", "-c", sized, "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
      env: { PATH: process.env["PATH"] ?? "", TERM: "xterm", LC_ALL: "C.UTF-8", ...env },
    });
    this.#child.stdout?.on("data", (chunk: Buffer) => {
      this.screen += chunk.toString();
    });
    this.#child.stdin?.on("error", () => {});
    this.#ended = new Promise((resolve) =>
      this.#child.once("close", (code) => resolve(code ?? -1)),
    );
  }

  type(text: string): void {
    this.#child.stdin?.write(text);
  }

  /** Resolves when the screen has what is wanted, behind what was there when it was called with `from`. */
  async until(wanted: RegExp, from = 0): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const look = () => {
        if (!wanted.test(this.screen.slice(from))) return;
        clearTimeout(timer);
        resolve();
      };
      // No measure of speed: without it a test that waits in vain would say nothing.
      const timer = setTimeout(() => {
        this.#child.kill("SIGKILL");
        reject(new Error(`Waited in vain for ${wanted}: ${JSON.stringify(this.screen)}`));
      }, PATIENCE_MS);
      this.#child.stdout?.on("data", look);
      look();
    });
  }

  /** Resolves with the exit code of the command. */
  end(): Promise<number> {
    return this.#ended;
  }
}
