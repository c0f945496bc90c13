import assert from "node:assert/strict";
import { type SpawnOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/** All examples in TypeScript of a document, as one program. */
export function examplesOf(path: string): string {
  const examples = readFileSync(path, "utf8").matchAll(/^```ts\n(.*?)^```$/gms);
  return Array.from(examples, ([, example]) => example).join("\n");
}

/** Runs a worker until it has printed all `expected` lines, and checks that SIGTERM stops it cleanly. @returns all its lines */
export async function runUntilPrinted(
  args: readonly string[],
  options: SpawnOptions,
  expected: readonly string[],
): Promise<string[]> {
  const limit = { timeout: 100_000, killSignal: "SIGKILL" } as const;
  const child = spawn(process.execPath, args, {
    ...options,
    ...limit,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const closed = once(child, "close");
  const [lines, missing] = [[] as string[], new Set(expected)];
  for await (const line of createInterface(child.stdout)) {
    lines.push(line);
    if (missing.delete(line) && missing.size === 0) child.kill("SIGTERM");
  }
  assert.deepEqual([await closed, [...missing]], [[0, null], []]);
  return lines;
}
