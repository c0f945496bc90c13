// @tiers ci
// @runtimes bun
// @needs curl jq openssl

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { freePort } from "../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { writeProgram } from "./support/terminal.ts";

// Goal: whoever follows docs/operations/authentication.md gets what it says. Method: its blocks are run as they stand there, by a
// shell in an empty directory; only the port is a free one.

const run = promisify(execFile);
const PATIENCE_MS = 30_000;

interface Block {
  readonly language: string;
  readonly code: string;
}

function blocksOf(recipe: string): readonly Block[] {
  const text = readFileSync("docs/operations/authentication.md", "utf8");
  const fences = text.matchAll(/^```(\w+) recipe=(\w+)\n([\s\S]*?)^```$/gm);
  return [...fences]
    .filter(([, , name]) => name === recipe)
    .map(([, language = "", , code = ""]) => ({ language, code }));
}

/** A directory where `proglog` is the command line under test. */
class Shell {
  readonly #dir: string;
  readonly #port: number;
  readonly #env: Record<string, string>;

  private constructor(dir: string, port: number) {
    this.#dir = dir;
    this.#port = port;
    writeProgram(dir);
    const listen = `127.0.0.1:${port}`;
    this.#env = {
      PATH: `${dir}:${process.env["PATH"]}`,
      PROGLOG_LISTEN: listen,
      PROGLOG_SERVER: listen,
    };
  }

  static async open(t: TestContext): Promise<Shell> {
    const dir = makeDirectory();
    t.after(() => removeDirectory(dir));
    return new Shell(dir, await freePort());
  }

  /** Runs a block; a server in it goes on until the test ends. @returns what it printed */
  async run(t: TestContext, { language, code }: Block, before = ""): Promise<string> {
    if (language === "js") {
      const file = join(this.#dir, "backend.mjs");
      // The directory may be outside the checkout.
      writeFileSync(file, code.replace('"jose"', JSON.stringify(import.meta.resolve("jose"))));
      return (await run(process.execPath, [file], { cwd: this.#dir })).stdout;
    }
    const text = code.replaceAll(":8400", `:${this.#port}`);
    const at = text.search(/^proglog serve/m);
    const commands = at < 0 ? text : text.slice(0, at);
    const serve = at < 0 ? undefined : text.slice(at);
    const options = { cwd: this.#dir, env: this.#env };
    const { stdout } = await run("bash", ["-ec", before + commands], options);
    if (serve !== undefined) await this.#serve(t, serve);
    return stdout;
  }

  async #serve(t: TestContext, command: string): Promise<void> {
    const server: ChildProcess = spawn("bash", ["-c", `exec ${command}`], {
      cwd: this.#dir,
      env: this.#env,
      stdio: ["ignore", "ignore", "pipe"],
    });
    const ended = new Promise((done) => server.once("close", done));
    t.after(async () => {
      server.kill("SIGTERM");
      await ended;
    });
    let said = "";
    await new Promise<void>((ready, fail) => {
      setTimeout(() => fail(new Error(`Not ready: ${said}`)), PATIENCE_MS).unref();
      server.stderr?.on("data", (chunk: Buffer) => {
        said += chunk.toString();
        if (/^listening on/m.test(said)) ready();
      });
      server.once("close", () => fail(new Error(said)));
    });
  }
}

const SERVE = { language: "sh", code: "proglog serve\n" };

test("a script with a token", async (t) => {
  const shell = await Shell.open(t);
  await shell.run(t, SERVE);
  for (const block of blocksOf("token")) await shell.run(t, block);
  assert.equal(
    await shell.run(t, { language: "sh", code: "proglog consume events\n" }),
    "build 17 passed\n",
  );
  const refused = "proglog consume events --token-file ci.token 2>&1 || echo $?\n";
  assert.match(
    await shell.run(t, { language: "sh", code: refused }),
    /does not have the "read" permission[\s\S]*\n6\n$/,
  );
});

test("services with certificates", async (t) => {
  const shell = await Shell.open(t);
  const blocks = blocksOf("certificates");
  assert.equal(blocks.length, 2);
  for (const block of blocks) await shell.run(t, block);
  const [environment = ""] = blocks[1]?.code.match(/^export .*\n/) ?? [];
  const read = { language: "sh", code: `${environment}proglog consume orders\n` };
  assert.equal(await shell.run(t, read), "order 1\n");
});

test("a browser with a JWT", async (t) => {
  const shell = await Shell.open(t);
  const [serve, backend] = blocksOf("jwt");
  assert.ok(serve && backend);
  await shell.run(t, serve);
  const token = await shell.run(t, backend);
  const whoami = { language: "sh", code: "proglog whoami\n" };
  const self = await shell.run(t, whoami, `export PROGLOG_TOKEN=${token.trim()}\n`);
  assert.match(self, /^name +user-17\nknown +by a JWT\nmay +read on default\nuntil /);
});
