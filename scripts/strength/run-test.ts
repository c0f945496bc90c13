/** Runs one test file on Bun with some sources replaced in memory. No source file is written. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import type { Source } from "./sources.ts";

const BUN = resolve(import.meta.dirname, "../../node_modules/.bin/bun");
const PRELOAD = join(import.meta.dirname, "preload.ts");
const UNMUTATED_TIMEOUT_MS = 600_000;

type Replacements = readonly Pick<Source, "path" | "text">[];

export interface Run {
  readonly outcome: "passed" | "failed" | "timed out";
  readonly durationMs: number;
  readonly output: string;
  /** For each replacement, the indexes of the instrumented sites that were reached. */
  readonly reached: readonly number[][];
}

export function runTest(test: string, replacements: Replacements, timeoutMs: number): Run {
  const directory = mkdtempSync(join(tmpdir(), "strength-"));
  try {
    const [textsPath, logPath] = [join(directory, "texts.json"), join(directory, "reached.log")];
    const texts = replacements.map(({ path, text }) => [realpathSync(path), text]);
    writeFileSync(textsPath, JSON.stringify(texts));
    writeFileSync(logPath, "");
    const startMs = performance.now();
    // Bun's own limit is longer than ours, so that a test that hangs is not reported as failed.
    const options = ["--bail", `--timeout=${2 * timeoutMs}`, `--preload=${PRELOAD}`];
    const { status, error, stderr } = spawnSync(BUN, ["test", ...options, resolve(test)], {
      env: {
        TEST_TIER: "ci",
        ...process.env,
        STRENGTH_TEXTS: textsPath,
        STRENGTH_LOG: logPath,
        // A test that is stopped cannot remove its temporary files.
        TMPDIR: directory,
      },
      stdio: ["ignore", "ignore", "pipe"],
      encoding: "utf8",
      maxBuffer: 2 ** 28,
      timeout: timeoutMs,
      killSignal: "SIGKILL",
    });
    const durationMs = Math.round(performance.now() - startMs);
    if (error !== undefined && !("code" in error && error.code === "ETIMEDOUT")) throw error;
    const reached = replacements.map((): number[] => []);
    for (const [, source, site] of readFileSync(logPath, "utf8").matchAll(/(\d+) (\d+)/g))
      reached[Number(source)]?.push(Number(site));
    const outcome = error !== undefined ? "timed out" : status === 0 ? "passed" : "failed";
    return { outcome, durationMs, output: stderr, reached };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** @throws unless the test passes, because it would then appear to catch every mutant */
export function runUnmutated(test: string, replacements: Replacements = []): Run {
  const run = runTest(test, replacements, UNMUTATED_TIMEOUT_MS);
  if (run.outcome === "passed") return run;
  throw new Error(
    `${test} ${run.outcome} on Bun without a mutation. ` +
      `Fix it, or leave it out with --without.\n${run.output}`,
  );
}
