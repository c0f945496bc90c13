/**
 * A first verdict on a change, in less than 90 seconds: lint, types, and the unit tests of the folders that
 * changed, on Bun. Tests that changed or import a changed file come first. What does not fit into the time
 * is named; `npm test` runs everything.
 *
 *   node scripts/quick.ts                  what differs from `main`, committed or not
 *   node scripts/quick.ts --base HEAD~3    what differs from another commit
 *   node scripts/quick.ts raft journal     these folders of test/
 */
import { spawn, spawnSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { basename } from "node:path";
import { parseArgs } from "node:util";

const TIME_MS = 80_000;
/** A file that takes longer is left to `npm test`. */
const FILE_MS_MAX = 25_000;

type Verdict = "passed" | "failed" | "left out";

const { values, positionals: folders } = parseArgs({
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

/** The unit tests to run, those first that say most about the change. */
function testFiles(changed: readonly string[]): string[] {
  const ofChange = changed.map((path) => /^(?:src|test)\/([^/]+)\//.exec(path)?.[1]);
  const chosen = new Set(folders.length > 0 ? folders : ofChange);
  const sources = changed.filter((path) => path.endsWith(".ts")).map((path) => basename(path));
  const rank = (file: string): number => {
    if (changed.includes(file)) return 0;
    const text = readFileSync(file, "utf8");
    return sources.some((name) => text.includes(`/${name}"`)) ? 1 : 2;
  };
  const files = globSync("test/*/**/*.test.ts")
    .filter((file) => chosen.has(file.split("/")[1]))
    // These run the executable or other programs.
    .filter((file) => !/^test\/(?:clients|e2e|install|runtime|sim)\//.test(file));
  const ranks = new Map(files.map((file) => [file, rank(file)]));
  return files.toSorted(
    (one, other) => (ranks.get(one) ?? 0) - (ranks.get(other) ?? 0) || (one < other ? -1 : 1),
  );
}

/** Runs a command, and prints what it says when it fails. */
function run([command = "", ...args]: readonly string[], timeMs: number): Promise<Verdict> {
  if (timeMs <= 0) return Promise.resolve("left out");
  return new Promise((resolve) => {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"], detached: true });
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
  ["lint", ["biome", "check", "."]],
  ["types", ["tsc", "-p", "."]],
  // Tests import the compiled client.
  ["generated", ["node", "scripts/generate.ts", "--check", "npm/gen"]],
  ["types:console", ["tsc", "-p", "src/console"]],
  ["test/architecture.test.ts", ["bun", "test", "./test/architecture.test.ts"]],
]);
const tests = testFiles(changedFiles());
for (const file of tests) commands.set(file, ["bun", "test", "--timeout=120000", `./${file}`]);
const found: Record<Verdict, string[]> = { passed: [], failed: [], "left out": [] };
const next = commands.entries();
await Promise.all(
  Array.from({ length: availableParallelism() }, async () => {
    for (const [name, command] of next) {
      const timeMs = tests.includes(name) ? Math.min(leftMs(), FILE_MS_MAX) : leftMs();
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
