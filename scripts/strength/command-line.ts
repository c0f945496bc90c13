/** The arguments that `coverage.ts` and `mutate.ts` have in common, and the steps that use them. */
import { readFileSync, rmSync } from "node:fs";
import { normalize } from "node:path";
import type { parseArgs } from "node:util";
import { findTestFiles } from "../test/files.ts";
import { isUnitTest } from "../test/suites.ts";
import { measureReach, type Reach } from "./reach.ts";
import { selectTests } from "./select-tests.ts";
import { parseSources, type Source } from "./sources.ts";
import { changedTargets, namedTargets, type Target } from "./targets.ts";

const CACHE = "dist/strength";

export const OPTIONS = {
  base: { type: "string", default: "main" },
  nearest: { type: "string", default: "3" },
  with: { type: "string", multiple: true },
  without: { type: "string", multiple: true },
  only: { type: "string", multiple: true },
  fresh: { type: "boolean" },
  help: { type: "boolean" },
} as const;

export const OPTIONS_HELP = `\
  --base REV      Without a PATH, examine the lines of src/ that differ from REV (default: main).
  --nearest N     Run the N nearest tests of each file besides those of its feature (default: 3).
  --with TEST     Also run the test files whose path begins with TEST. It can be repeated.
  --without TEST  Leave out these test files.
  --only TEST     Run these test files instead of the related ones.
  --fresh         Discard ${CACHE}. It is renewed only when a test file or examined file changes.

A PATH is a directory, a file or FILE:LINE. Tests run on Bun. Code in child processes is not seen.
`;

type Options = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>["values"];

export function wholeNumber(option: string, text: string): number {
  if (!/^\d+$/.test(text)) throw new Error(`--${option} must be a whole number, but is "${text}".`);
  return Number(text);
}

export async function readTargets(
  paths: readonly string[],
  { base }: Options,
): Promise<{ targets: Target[]; sources: Source[] }> {
  const targets = paths.length > 0 ? paths.flatMap(namedTargets) : changedTargets(base);
  const files = [...new Set(targets.map(({ path }) => path))]
    .sort()
    .map((path) => ({ path, text: readFileSync(path, "utf8") }));
  return { targets, sources: await parseSources(files) };
}

/** Measures what each selected test reaches, and reports the progress on standard error. */
export function measureTests(sources: readonly Source[], options: Options): Reach[] {
  if (options.fresh) rmSync(CACHE, { recursive: true, force: true });
  const tests = testsOf(sources, options);
  return tests.map((test, index) => {
    const reach = measureReach(test, sources, CACHE);
    if (!reach.isCached)
      process.stderr.write(`[${index + 1}/${tests.length}] ${test} (${reach.durationMs} ms)\n`);
    return reach;
  });
}

function testsOf(sources: readonly Source[], options: Options): string[] {
  const files = findTestFiles();
  const expand = (prefix: string): string[] => {
    const found = files.filter(({ path }) => path.startsWith(normalize(prefix)));
    if (found.length === 0) throw new Error(`No test file begins with "${prefix}".`);
    return found.map(({ path }) => path);
  };
  const paths = sources.map(({ path }) => path);
  const selected =
    options.only?.flatMap(expand) ??
    selectTests(paths, files.filter(isUnitTest), wholeNumber("nearest", options.nearest));
  const tests = new Set([...selected, ...(options.with?.flatMap(expand) ?? [])]);
  for (const test of options.without?.flatMap(expand) ?? []) tests.delete(test);
  return [...tests];
}

/** Exits with 0 if the command returns true, with 1 if it returns false, and with 2 if it throws. */
export async function runCommand(command: () => Promise<boolean>): Promise<void> {
  try {
    process.exitCode = (await command()) ? 0 : 1;
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 2;
  }
}
