import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, rmSync, symlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { isAtLeast } from "../../../support/tier.ts";
import { extractRevision } from "../../released/extract.ts";
import type { Release } from "../../released/releases.ts";
import { EXCEPTIONS, type Exception } from "./exceptions.ts";
import type { Outcome } from "./reporter.ts";

const REPORTER = join(import.meta.dirname, "reporter.ts");
const LANGUAGE = /^(?:typescript|python|asyncio|go|all): /;

/** The files of a release, from its commit, in which the current product replaces the released one. */
export class ReleasedCheckout {
  readonly dir: string;

  /** @param current the paths that become links into this checkout. A linked module also imports the current modules */
  constructor(name: string, { version, revision }: Release, current: readonly string[]) {
    // Go finds the results of an earlier build only if the directory is the same.
    this.dir = resolve("dist/released", `${name}-${version}`);
    rmSync(this.dir, { recursive: true, force: true });
    mkdirSync(this.dir, { recursive: true });
    extractRevision(revision, this.dir);
    for (const path of ["node_modules", "npm", "dist/proglog", ...current]) {
      const link = join(this.dir, path);
      rmSync(link, { recursive: true, force: true });
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(resolve(path), link);
    }
  }

  /** Runs a test file of the release, and checks that only its exceptions fail. */
  async check(file: string, variables: Readonly<Record<string, string>>): Promise<Outcome[]> {
    // `--test` reports a file that cannot be loaded, or whose process ends early, as a failed test.
    const options = [
      "--test",
      // A test that fails may leave its servers running.
      "--test-force-exit",
      "--import=./test/support/node-test-hooks.ts",
      `--test-reporter=${REPORTER}`,
    ];
    // With this variable, the child would report to the runner of this process.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...variables };
    const child = spawn("node", [...options, file], {
      cwd: this.dir,
      env,
      stdio: ["ignore", "pipe", "inherit"],
    });
    const [report] = await Promise.all([text(child.stdout), once(child, "exit")]);
    assert.equal(child.signalCode, null);
    const lines = report.split("\n").slice(0, -1);
    const outcomes = lines.map((line): Outcome => JSON.parse(line));
    const excepted = EXCEPTIONS.filter((one) => one.file === file);
    const problems = problemsOf(outcomes, excepted);
    if (problems.length > 0) assert.fail(problems.join("\n\n"));
    return outcomes;
  }
}

function problemsOf(outcomes: readonly Outcome[], excepted: readonly Exception[]): string[] {
  if (outcomes.length === 0) return ["No test ran."];
  const unused = new Set(excepted);
  const problems = outcomes.flatMap(({ name, error }) => {
    const exception = excepted.find((one) => one.name === name.replace(LANGUAGE, ""));
    if (exception !== undefined) unused.delete(exception);
    // A stall of the machine can make an exception pass, which must not fail CI.
    if (error === undefined)
      return exception && isAtLeast("release") ? `"${name}" passed, but is an exception.` : [];
    return exception?.error.test(error) ? [] : `"${name}" failed: ${error}`;
  });
  return [...problems, ...[...unused].map(({ name }) => `The exception "${name}" did not run.`)];
}
