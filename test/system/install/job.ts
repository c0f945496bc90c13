import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

const POLL_MS = 20;
const POLLS_MAX = 6_000;

/** A shell command in a process group of its own, as a terminal runs it. */
export class Job {
  stdout = "";
  stderr = "";
  /** The exit code or the signal. Resolves when all processes of the job have closed their output. */
  readonly status: Promise<number | string>;
  readonly child: ChildProcessWithoutNullStreams;
  #isClosed = false;

  constructor(t: TestContext, command: string, options: { cwd: string; env: NodeJS.ProcessEnv }) {
    this.child = spawn("/bin/sh", ["-c", command], { ...options, detached: true });
    // One character for each byte.
    this.child.stdout.setEncoding("latin1").on("data", (text: string) => {
      this.stdout += text;
    });
    this.child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
    });
    this.status = once(this.child, "close").then(([code, signal]) => {
      this.#isClosed = true;
      return code ?? signal;
    });
    t.after(() => {
      if (!this.#isClosed) this.signalGroup("SIGKILL");
    });
  }

  /** What a terminal does for Ctrl-C. */
  signalGroup(signal: NodeJS.Signals): void {
    process.kill(-(this.child.pid ?? assert.fail("the job did not start")), signal);
  }

  /** Waits for output. @returns the first group of the pattern */
  async printed(pattern: RegExp): Promise<string> {
    for (let polls = 0; ; polls += 1) {
      const found = pattern.exec(`${this.stdout}\n${this.stderr}`);
      if (found !== null) return found[1] ?? found[0];
      assert.ok(
        !this.#isClosed && polls < POLLS_MAX,
        `No ${pattern} in ${this.stdout}${this.stderr}`,
      );
      await setTimeout(POLL_MS);
    }
  }

  /** Waits for exit code 0. @returns the standard output */
  async output(): Promise<string> {
    assert.equal(await this.status, 0, `${this.stdout}${this.stderr}`);
    return this.stdout;
  }
}
