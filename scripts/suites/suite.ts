/** Shared by the scripts that run other projects' test suites and end with "N passed, N failed". */
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { resolve } from "node:path";

export interface Count {
  readonly passed: number;
  readonly failed: number;
}

/** @returns all that the program has printed */
export function collect(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<{ output: string; code: number | null }> {
  return new Promise((resolve) => {
    const child = spawn(program, args, {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, ...env },
    });
    let output = "";
    const take = (chunk: Buffer): void => {
      output += chunk.toString();
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    child.on("error", (error) => take(Buffer.from(error.message)));
    child.on("close", (code) => resolve({ output, code }));
  });
}

/**
 * Builds a program into `dir`.
 * @param name of its package, and the version behind an `@`
 * @returns a function that runs Go with the same settings
 */
export function buildWithGo(dir: string, name: string): (...args: readonly string[]) => string {
  mkdirSync(dir, { recursive: true });
  const env = { ...process.env, GOBIN: resolve(dir), GOFLAGS: "" };
  const go = (...args: readonly string[]) =>
    execFileSync("go", args, { stdio: ["ignore", "pipe", "inherit"], env }).toString();
  go("install", "-ldflags=-s -w", name);
  return go;
}

/** Runs a suite in each of the ways, one after the other, and ends the script with what they have come to together. */
export async function runAll<T>(
  ways: readonly T[],
  run: (way: T) => Promise<Count>,
): Promise<void> {
  const total = { passed: 0, failed: 0 };
  for (const way of ways) {
    const count = await run(way);
    total.passed += count.passed;
    total.failed += count.failed;
  }
  process.stdout.write(`${total.passed} passed, ${total.failed} failed\n`);
  process.exitCode = total.failed === 0 && total.passed > 0 ? 0 : 1;
}
