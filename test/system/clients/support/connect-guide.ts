/** Follows docs/guides/connect.md and kotlin.md in an empty directory outside the checkout. Only the guide's ports are replaced. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve, sep } from "node:path";
import { EXECUTABLE, removeDirectory, runCommand } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/free-port.ts";
import { codeBlocks } from "./go-module.ts";

const GUIDE = ["connect", "kotlin"]
  .map((name) => readFileSync(`docs/guides/${name}.md`, "utf8"))
  .join("\n");

/** Long enough for a program that is compiled when it starts, on a machine with empty caches. */
const START_MS_MAX = 10 * 60_000;

type Environment = Readonly<Record<string, string>>;

export interface Running {
  /** Returns what the script has printed so far. @throws if it has exited */
  output(): { readonly stdout: string; readonly stderr: string };
  stop(): Promise<void>;
}

export class GuideUser {
  readonly #root = mkdtempSync(join(tmpdir(), "proglog-connect-"));
  readonly #running = new Set<Running>();
  readonly #guide: string;
  readonly #env: Environment;
  /** The directory of the server. */
  readonly home = join(this.#root, "home");
  readonly pageUrl: string;

  private constructor(port: number, pagePort: number) {
    const ports: Environment = { 8400: `${port}`, 5173: `${pagePort}` };
    this.#guide = GUIDE.replaceAll(/(?<=localhost:)\d+/g, (found) => ports[found] ?? found);
    this.pageUrl = `http://localhost:${pagePort}`;
    const bin = join(this.#root, "bin");
    for (const dir of [bin, this.home]) mkdirSync(dir);
    symlinkSync(EXECUTABLE, join(bin, "proglog"));
    symlinkSync(resolve("node_modules/.bin/buf"), join(bin, "buf"));
    symlinkSync(process.execPath, join(bin, "node"));
    // The checkout's own plugins must not stand in for those that the guide installs.
    const inherited = (process.env["PATH"] ?? "").split(delimiter);
    const path = inherited.filter((dir) => !dir.endsWith(`node_modules${sep}.bin`));
    this.#env = {
      PATH: [bin, ...path].join(delimiter),
      PROGLOG_LISTEN: `127.0.0.1:${port}`,
      PROGLOG_SERVER: `127.0.0.1:${port}`,
    };
  }

  static async create(): Promise<GuideUser> {
    return new GuideUser(await freePort(), await freePort());
  }

  async close(): Promise<void> {
    for (const running of this.#running) await running.stop();
    removeDirectory(this.#root);
  }

  /** Returns the shell blocks of the section whose title begins with `title`. */
  scripts(title: string): string[] {
    return codeBlocks(this.#section(title), "sh");
  }

  /** Runs a script to its end. @returns its standard output */
  async run(script: string, cwd = this.home, env: Environment = {}): Promise<string> {
    const options = { command: "sh", cwd, env: { ...this.#env, ...env } };
    const { code, stdout, stderr } = await runCommand(["-ec", script], options);
    assert.equal(code, 0, `${script}\n${stdout}${stderr}`);
    return String(stdout);
  }

  /** Starts a script that runs until it is stopped, together with the processes that it starts. */
  start(script: string, cwd = this.home, env: Environment = {}): Running {
    const options = { cwd, env: { ...process.env, ...this.#env, ...env }, detached: true };
    const child = spawn("sh", ["-ec", script], options);
    const printed = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const) {
      child[name].on("data", (chunk) => {
        printed[name] += String(chunk);
      });
    }
    let isClosed = false;
    const closed = once(child, "close").then(() => {
      isClosed = true;
    });
    const running = {
      output() {
        assert.ok(!isClosed, `${script}\nexited: ${printed.stdout}${printed.stderr}`);
        return printed;
      },
      async stop() {
        if (!isClosed && child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
        await closed;
      },
    };
    this.#running.add(running);
    return running;
  }

  async serve(script: string): Promise<Running> {
    const server = this.start(script);
    await eventually("the server", () => server.output().stderr.includes("listening on"));
    return server;
  }

  /** Starts the server with TLS, creates the token and writes the protos. */
  async setUp(): Promise<void> {
    const [serve = "", prepare = ""] = this.scripts("Set up");
    await this.serve(serve);
    await this.run(prepare);
  }

  /**
   * Creates a directory with the results of {@link setUp} and the files of a section, so that no language depends on
   * the steps of another. Also checks that the language's template gives the same commands as the guide.
   */
  project(title: string, language: string): { dir: string; install: string; program: string } {
    const dir = join(this.#root, language);
    for (const name of ["api", "certs/ca.pem", "token"]) {
      cpSync(join(this.home, name), join(dir, name), { recursive: true });
    }
    const files = this.#section(title).matchAll(/Save this as `(.+?)`:\n\n```\w+\n(.*?)^```$/gms);
    for (const [, name = "", text = ""] of files) writeFileSync(join(dir, name), text);
    const [install = "", program = ""] = this.scripts(title);
    const template = readFileSync(join(dir, `api/buf.gen.${language}.yaml`), "utf8");
    const commands = template.match(/(?<=^# {3}).+/gm) ?? assert.fail("no commands");
    for (const command of commands) {
      assert.ok(install.includes(`${command.replaceAll("DIR", "api")}\n`), command);
    }
    return { dir, install, program };
  }

  /** Checks that a program prints the reason of its error, its own record, and then a record that arrives later. */
  async checkOutput(output: () => string | Promise<string>, idle?: () => Promise<void>) {
    const hasLines = (count: number) => async () => {
      const text = await output();
      return text.split("\n").length > count ? text : new Error(`It printed: ${text}`);
    };
    const first = await eventually("two lines", hasLines(2), { deadlineMs: START_MS_MAX });
    const [, offset] = /^TOPIC_NOT_FOUND\n(\d+) hello\n$/.exec(first) ?? assert.fail(first);
    await idle?.();
    await this.run("echo later | proglog produce default --tls-ca certs/ca.pem --token-file token");
    const all = await eventually("the third line", hasLines(3));
    assert.equal(all, `${first}${Number(offset) + 1} later\n`);
  }

  async checkProgram(script: string, cwd: string, env: Environment = {}): Promise<void> {
    const program = this.start(script, cwd, env);
    await this.checkOutput(() => program.output().stdout).finally(program.stop);
  }

  #section(title: string): string {
    const section = this.#guide.split(/^## /m).find((text) => text.startsWith(title));
    return section ?? assert.fail(`The guide has no section "${title}".`);
  }
}
