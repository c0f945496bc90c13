import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { writeProgram } from "../cli/support/terminal.ts";
import { freePort } from "../support/free-port.ts";

const END_OF_OUTPUT = "end of output, status ";
const POLL_MS = 500;
const POLLS_MAX = 120;

/**
 * Follows a page in one shell, as its reader would. Only the ports differ. The label of a code block says what to do:
 *
 * | label | action |
 * | --- | --- |
 * | `sh` | Run the commands, which must succeed. |
 * | `console` | Run each `$` line, and compare its output with the lines below it. `…` matches any text in a line. |
 * | `console eventually` | The same, but repeat the command until its output matches. |
 * | `js file=NAME` | Save the block as a file. |
 *
 * Blocks with any other label are skipped.
 */
export class Walkthrough {
  readonly #dir: string;
  readonly #ports: readonly number[];
  readonly #shell;
  readonly #lines: AsyncIterator<string>;

  static async start(): Promise<Walkthrough> {
    return new Walkthrough(await Promise.all([freePort(), freePort(), freePort()]));
  }

  private constructor(ports: readonly number[]) {
    // Inside the checkout, the import "proglog" resolves to this package.
    mkdirSync("dist", { recursive: true });
    this.#dir = mkdtempSync(resolve("dist/walkthrough-"));
    this.#ports = ports;
    writeProgram(this.#dir);
    const env = { PATH: `${this.#dir}:${process.env["PATH"]}`, HOME: this.#dir };
    this.#shell = spawn("bash", { cwd: this.#dir, env, stdio: ["pipe", "pipe", "ignore"] });
    this.#lines = createInterface(this.#shell.stdout)[Symbol.asyncIterator]();
  }

  /** Runs the blocks of a page in order. */
  async follow(text: string): Promise<void> {
    for (const [, label = "", code = ""] of text.matchAll(/^```(.*)\n([\s\S]*?)^```$/gm)) {
      const file = /^js file=(.+)$/.exec(label)?.[1];
      if (file !== undefined) writeFileSync(join(this.#dir, file), this.#withOwnPorts(code));
      if (label === "sh") await this.run(code);
      if (!label.startsWith("console")) continue;
      for (const step of code.split(/^\$ /m).slice(1)) {
        const [command = "", ...expected] = step.trimEnd().split(/(?<!\\)\n/);
        await this.expect(command, expected, label === "console eventually");
      }
    }
  }

  /** Runs commands that must succeed, and returns their output. */
  async run(commands: string): Promise<string> {
    const { status, output } = await this.#attempt(commands);
    assert.equal(status, 0, `${commands}\n${output}`);
    return output;
  }

  async expect(command: string, expected: readonly string[], isRepeated: boolean): Promise<void> {
    const parts = this.#withOwnPorts(expected.join("\n")).split("…");
    const pattern = new RegExp(`^${parts.map(escapeRegExp).join(".*")}$`);
    let result = await this.#attempt(command);
    for (let polls = 0; isRepeated && polls < POLLS_MAX; polls += 1) {
      if (result.status === 0 && pattern.test(result.output)) break;
      await setTimeout(POLL_MS);
      result = await this.#attempt(command);
    }
    assert.equal(result.status, 0, `${command}\n${result.output}`);
    assert.match(result.output, pattern, `${command}\n${result.output}`);
  }

  /** Kills the shell's background jobs, and removes its directory. */
  async close(): Promise<void> {
    const exited = once(this.#shell, "exit");
    this.#shell.stdin.end("kill -9 $(jobs -p); wait\n");
    await exited;
    rmSync(this.#dir, { recursive: true, force: true });
  }

  async #attempt(commands: string): Promise<{ status: number; output: string }> {
    const script = `{ ${this.#withOwnPorts(commands).trim()}\n} 2>&1 </dev/null`;
    this.#shell.stdin.write(`${script}; echo "${END_OF_OUTPUT}$?"\n`);
    const lines: string[] = [];
    for (;;) {
      const { done, value: line } = await this.#lines.next();
      assert.ok(done !== true, `The shell exited during: ${commands}`);
      // The output need not end with a line break.
      const [last = "", status] = line.split(END_OF_OUTPUT);
      if (status !== undefined) {
        return {
          status: Number(status),
          output: [...lines, ...(last === "" ? [] : [last])].join("\n"),
        };
      }
      // The shell reports background jobs that a signal has killed.
      if (!line.startsWith("bash: line ")) lines.push(line);
    }
  }

  #withOwnPorts(text: string): string {
    return text.replaceAll(/\b840([0-2])\b/g, (_, digit) => `${this.#ports[Number(digit)]}`);
  }
}

function escapeRegExp(text: string): string {
  return text.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}
