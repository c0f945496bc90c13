/**
 * Checks a change within 90 seconds: lint, types, the generated files that need no other program, and the unit tests that
 * are related to the changed files, closest first (`related-tests.ts`). Each test file runs once, on Bun unless it is
 * declared for Node.js only. The files that do not fit into the time are listed. Tests that need other programs do not run.
 *
 *   node scripts/test/quick.ts                       checks what differs from `main`, committed or not
 *   node scripts/test/quick.ts --base HEAD~3         checks what differs from another commit
 *   node scripts/test/quick.ts raft topics/groups    runs the tests in these directories of test/
 */
import { spawn, spawnSync } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { environmentOf } from "./environment.ts";
import { findTestFiles, type TestFile } from "./files.ts";
import { relatedTests } from "./related-tests.ts";
import { isUnitTest, testCommand } from "./suites.ts";

const TIME_MS = 80_000;
/** A test file that takes longer than this is stopped and left out. */
const FILE_MS_MAX = 25_000;

const env = environmentOf("fast");

type Verdict = "passed" | "failed" | "left out";

const { values, positionals: directories } = parseArgs({
  options: { base: { type: "string", default: "main" } },
  allowPositionals: true,
});

function git(...args: readonly string[]): string[] {
  const { status, stdout, stderr } = spawnSync("git", args, { encoding: "utf8" });
  if (status === 0) return stdout.split("\n").filter((line) => line !== "");
  process.stderr.write(`git ${args.join(" ")}: ${stderr}`);
  process.exit(2);
}

function changedFiles(): string[] {
  const [since = ""] = git("merge-base", "HEAD", values.base);
  return [...git("diff", "--name-only", since), ...git("ls-files", "-o", "--exclude-standard")];
}

/** Returns the unit tests to run, in the order in which they start. */
function selectTests(): TestFile[] {
  const files = findTestFiles()
    .filter(isUnitTest)
    .filter(({ needs, runs }) => needs.length === 0 || runs[0]?.tier === "fast");
  if (directories.length === 0) return relatedTests(changedFiles(), files);
  return files.filter(({ path }) =>
    directories.some((directory) => path.startsWith(join("test", directory, "/"))),
  );
}

/** Runs a command for at most `timeMs`, and prints its output if it fails. */
function run([command = "", ...args]: readonly string[], timeMs: number): Promise<Verdict> {
  if (timeMs <= 0) return Promise.resolve("left out");
  return new Promise((resolve) => {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"], detached: true, env });
    let output = "";
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      if (child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
    }, timeMs);
    const take = (chunk: Buffer): void => {
      output += chunk.toString();
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    child.on("error", (error) => take(Buffer.from(error.message)));
    child.on("close", (code) => {
      clearTimeout(timer);
      if (code !== 0 && !isLate) process.stdout.write(`${output}\n`);
      resolve(isLate ? "left out" : code === 0 ? "passed" : "failed");
    });
  });
}

const begunMs = performance.now();
const leftMs = () => TIME_MS - (performance.now() - begunMs);
const commands = new Map<string, readonly string[]>([
  ["lint", ["biome", "check", "--error-on-warnings", "."]],
  ["types", ["tsc", "-p", "."]],
  ["generated:code", ["node", "scripts/generate/code.ts", "--check"]],
  ["generated:docs", ["node", "scripts/docs/main.ts", "--check"]],
  ["types:console", ["tsc", "-p", "src/console"]],
  ["test/architecture.test.ts", testCommand("bun", ["test/architecture.test.ts"])],
]);
for (const { path, runs } of selectTests())
  commands.set(path, testCommand(runs[0]?.runtime ?? "bun", [path]));
const found: Record<Verdict, string[]> = { passed: [], failed: [], "left out": [] };
const next = commands.entries();
await Promise.all(
  Array.from({ length: availableParallelism() }, async () => {
    for (const [name, command] of next) {
      const timeMs = name.endsWith(".test.ts") ? Math.min(leftMs(), FILE_MS_MAX) : leftMs();
      found[await run(command, timeMs)].push(name);
    }
  }),
);
const { passed, failed, "left out": leftOut } = found;
if (leftOut.length > 0) process.stdout.write(`no time for ${leftOut.join(", ")}\n`);
if (failed.length > 0) process.stdout.write(`failed: ${failed.join(", ")}\n`);
const seconds = ((performance.now() - begunMs) / 1000).toFixed(0);
process.stdout.write(
  `${passed.length} passed, ${failed.length} failed, ${leftOut.length} left out (${seconds} s)\n`,
);
process.exitCode = failed.length === 0 ? 0 : 1;
