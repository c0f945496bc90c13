/**
 * Runs Kafka's clients and tools against the executable, and ends with "N passed, N failed".
 *
 *   npm run suite -- kafka
 *   npm run suite -- kafka clients --servers 1 --run 'kcat: codec'
 *
 *   SUITE...        only these suites
 *   --servers 1|3   only with this number of servers; may be repeated
 *   --run PATTERN   only the checks whose name matches this regular expression
 *   --seconds N     how long the suite `verifiable` kills leaders; the default is 600
 *
 * The clients and tools are installed once, into dist/clients/kafka. The servers' logs are in its directory `runs`.
 */
import { parseArgs } from "node:util";
import type { Suite, SuiteRun } from "../../test/system/clients/kafka/suite.ts";
import { KAFKA_SUITES } from "../../test/system/clients/kafka/suites.ts";
import { KNOWN_FAILURE } from "../test/failures.ts";
import { findMissing, lacksOptional, TEST_PATH } from "../test/programs.ts";
import { type Count, runAll } from "./suite.ts";

const IS_RUN_DIRECTLY = process.env["TEST_TIER"] === undefined;
/** The test runner shows only the end of the output, so faster checks that pass are not listed for it. */
const LISTED_SECONDS_MIN = IS_RUN_DIRECTLY ? 0 : 20;
/** The number of failures that are listed again at the end. */
const REPEATED_FAILURES_MAX = 15;

function refuse(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}

const { values: options, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    servers: { type: "string", multiple: true },
    run: { type: "string", default: "" },
    seconds: { type: "string", default: "600" },
  },
});
const pattern = new RegExp(options.run);
const faultSeconds = Number(options.seconds);
if (!(faultSeconds > 0 && faultSeconds <= 3_600)) {
  refuse("--seconds must be above 0 and at most 3600.");
}

/** One line for each failure so far. */
const failures: string[] = [];
const knownFailures: string[] = [];

/** @returns the number of checks that passed */
async function runSuite(suiteName: string, suite: Suite, size: number): Promise<number> {
  let passed = 0;
  const title = `${suiteName}, ${size === 1 ? "1 server" : `${size} servers`}`;
  const fail = (name: string, error: unknown, knownFailure?: RegExp): void => {
    const reason = error instanceof Error ? error.message : String(error);
    const summary = `${title}: ${name}: ${reason.split("\n")[0]}\n`;
    if (knownFailure?.test(reason)) {
      knownFailures.push(`${KNOWN_FAILURE}${summary}`);
      return;
    }
    failures.push(`failed: ${summary}`);
    process.stdout.write(`not ok ${title}: ${name}\n${reason.replace(/^/gm, "    ")}\n`);
  };
  const run: SuiteRun = {
    size,
    faultSeconds,
    isSelected: (name) => pattern.test(name),
    async check(name, check, knownFailure) {
      if (!run.isSelected(name)) return;
      const startMs = performance.now();
      try {
        await check();
        passed += 1;
        const seconds = Math.round((performance.now() - startMs) / 1_000);
        if (seconds >= LISTED_SECONDS_MIN)
          process.stdout.write(`ok ${title}: ${name} (${seconds} s)\n`);
      } catch (error) {
        fail(name, error, knownFailure);
      }
    },
  };
  await suite.run(run).catch((error) => fail("setup", error));
  return passed;
}

async function runSuites(entries: typeof KAFKA_SUITES): Promise<Count> {
  let passed = 0;
  for (const { name, load } of entries) {
    const suite = await load();
    const sizes = suite.sizes.filter((size) => options.servers?.includes(`${size}`) ?? true);
    for (const size of sizes) passed += await runSuite(name, suite, size);
  }
  process.stdout.write(knownFailures.join(""));
  if (passed + failures.length + knownFailures.length === 0)
    refuse("No check matches --run and --servers.");
  process.stdout.write(failures.slice(0, REPEATED_FAILURES_MAX).join(""));
  return { passed, failed: failures.length };
}

const known = KAFKA_SUITES.map(({ name }) => name);
const unknown = names.filter((name) => !known.includes(name));
if (unknown.length > 0) {
  refuse(`No suite is named ${unknown.join(", ")}. The suites are ${known.join(", ")}.`);
}
const unavailable = names.length === 0 ? KAFKA_SUITES.filter(lacksOptional) : [];
for (const { name } of unavailable) {
  process.stdout.write(`Left out: ${name}, which is optional and not installed.\n`);
}
const selected = KAFKA_SUITES.filter((suite) =>
  names.length === 0 ? !unavailable.includes(suite) : names.includes(suite.name),
);
const missing = findMissing(selected.flatMap(({ needs }) => needs));
if (missing.length > 0) {
  refuse(`Programs are missing. Run "npm run test:setup -- ${missing.join(" ")}".`);
}
if (IS_RUN_DIRECTLY) process.env["PATH"] = TEST_PATH;
await runAll([selected], runSuites);
