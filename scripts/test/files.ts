/**
 * Finds the test files and reads their headers. A header consists of any of these lines at the top of the file:
 *
 *   `// @tiers ci release`       the tiers that run the file
 *   `// @runtimes bun node`      the runtimes on which it runs
 *   `// @needs go chromium`      the programs that it needs after the fast tier (`programs.ts`)
 *   `// @schedule real-timers`   what may run beside it
 *
 * An empty line must follow the header. Otherwise Biome would attach the comment to the first import, and move it when it
 * sorts the imports. docs/internals/testing.md explains how to choose the values.
 */
import { globSync, readFileSync } from "node:fs";
import { TIERS, type Tier } from "../../test/support/tier.ts";
import { PROGRAM_NAMES, type ProgramName } from "./programs.ts";

export const RUNTIMES = ["bun", "node", "deno"] as const;
export type Runtime = (typeof RUNTIMES)[number];

/**
 * - `shared`: in one process with the other files of its suite.
 * - `own-process`: in a step of its own.
 * - `background`: also with the CPU time that the steps with real timers leave, because it only computes.
 * - `real-timers`: in a step of its own, after the busy steps have finished, because it depends on timeouts in real time.
 * - `alone`: while no other step runs.
 */
const SCHEDULES = ["shared", "own-process", "background", "real-timers", "alone"] as const;
export type Schedule = (typeof SCHEDULES)[number];

export interface TestFile {
  /** The path from the root of the repository. */
  readonly path: string;
  /** Each run of the file, in the order of the tiers. */
  readonly runs: readonly { readonly tier: Tier; readonly runtime: Runtime }[];
  readonly needs: readonly ProgramName[];
  readonly schedule: Schedule;
}

const VALUES = { tiers: TIERS, runtimes: RUNTIMES, needs: PROGRAM_NAMES, schedule: SCHEDULES };

type Header = { [Key in keyof typeof VALUES]?: readonly (typeof VALUES)[Key][number][] };

/** Matches every comment that is meant as a line of the header, so that a misspelled or misplaced one is not ignored. */
const ATTEMPT = /^\s*\/?[/*]+\s*@\s*(?:tier|run|need|sched|own|real|alone)/i;

/** Matches the calls of `test/support/tier.ts` that reserve a test or a variant for a tier. Without a name, that is CI. */
const TIER_USE = /\b(?:fromTier|isAtLeast)\("(\w+)"\)|\bshareOfTier(?=\()/g;

/** Returns all test files under `test/`, sorted by path. */
export function findTestFiles(): TestFile[] {
  return globSync("test/**/*.test.ts", { exclude: ["**/node_modules"] })
    .toSorted()
    .map(readTestFile);
}

export function readTestFile(path: string): TestFile {
  return parseTestFile(path, readFileSync(path, "utf8"));
}

/** @throws if the header is malformed, or if a test of the file would belong to no tier */
export function parseTestFile(path: string, text: string): TestFile {
  const header = parseHeader(path, text.split(/\r?\n/));
  const { tiers = ["fast"], needs = [], schedule: [schedule = "shared"] = [] } = header;
  if (header.tiers === undefined && path.startsWith("test/system/")) {
    throw new Error(`${path}: A system test must declare its tier, as in "// @tiers ci".`);
  }
  const runs = runsOf(tiers, header.runtimes);
  for (const [call, name = "ci"] of text.matchAll(TIER_USE)) {
    if (runs.some(({ tier }) => tier === name && (tier === "ci" || tiers.includes(tier)))) continue;
    throw new Error(`${path}: The file calls ${call}, so its "// @tiers" must include ${name}.`);
  }
  if (!tiers.includes("fast") && text.includes("shareOfTier(")) {
    throw new Error(`${path}: The file calls shareOfTier, so its "// @tiers" must include fast.`);
  }
  if (needs.length > 0 && tiers.every((tier) => tier === "fast")) {
    throw new Error(`${path}: The fast tier has no other programs. Declare "// @tiers ci".`);
  }
  return { path, runs, needs, schedule };
}

/** The first runtime runs in each tier of the file. The others wait for CI if they are declared, or else for a release. */
function runsOf(tiers: readonly Tier[], runtimes: Header["runtimes"]): TestFile["runs"] {
  const [first = "bun", ...others] = runtimes ?? (["bun", "node"] as const);
  const othersTier = runtimes === undefined || tiers.join() === "release" ? "release" : "ci";
  const runsOthers = (tier: Tier) =>
    tier === othersTier || (tier === "release" && tiers.includes(tier));
  return TIERS.flatMap((tier) => [
    ...(tiers.includes(tier) ? [{ tier, runtime: first }] : []),
    ...(runsOthers(tier) ? others.map((runtime) => ({ tier, runtime })) : []),
  ]);
}

function parseHeader(path: string, lines: readonly string[]): Header {
  const length = lines.findLastIndex((line) => ATTEMPT.test(line)) + 1;
  const headerLines = lines.slice(0, length);
  if (length > 0 && (lines[length] !== "" || !headerLines.every((line) => ATTEMPT.test(line)))) {
    throw new Error(
      `${path}:${length}: The header must begin on the first line, and an empty line must follow it.`,
    );
  }
  const header: Record<string, string[]> = {};
  for (const [index, line] of headerLines.entries()) {
    const invalid = (advice: string) =>
      new Error(`${path}:${index + 1}: "${line}" is not a valid declaration. ${advice}`);
    const [, key = "", list = ""] = /^\/\/ @(\w+) (.+)$/.exec(line) ?? [];
    if (!Object.hasOwn(VALUES, key) || key in header) {
      throw invalid(`Write "// @KEY VALUE...", once for any of ${Object.keys(VALUES).join(", ")}.`);
    }
    const valid: readonly string[] = VALUES[key as keyof Header];
    const values = list.split(" ");
    if (valid.filter((value) => values.includes(value)).length !== values.length) {
      throw invalid(`The values are ${valid.join(", ")}.`);
    }
    if (key === "schedule" && values.length > 1) throw invalid("It takes one value.");
    if (values[0] === "deno") throw invalid("The first runtime is bun or node.");
    header[key] = values;
  }
  return header;
}
