/**
 * Runs the official suite and the official client of the Durable Streams protocol against the executable, on one server
 * and on three, each request to the next one, and ends with "N passed, N failed".
 *
 *   npm run suite -- streams
 *   npm run suite -- streams --servers 1 --run 'Long-Poll'
 *
 *   --servers 1|3   only with so many; may be repeated
 *   --run PATTERN   only tests whose whole name has this regular expression
 *
 * Both are installed once, into dist/.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ClusterProcesses } from "../../test/support/child-process/cluster.ts";
import { isAtLeast } from "../../test/support/tier.ts";
import { type Count, collect, runAll } from "./suite.ts";

const PACKAGES = {
  "@durable-streams/server-conformance-tests": "0.3.6",
  "@durable-streams/client": "0.2.7",
};
const SUITE_DIR = "dist/streams-suite";
const SOURCE_DIR = "test/system/conformance/streams";
const FILES = ["suite", "client"];

/**
 * There are no forks, as docs/reference/http.md says. The tests of expiry are a step that runs alone, because a stream lives
 * only half a second longer than they sleep. CI also leaves out the random tests, which have no fixed seed.
 */
const LEFT_OUT = ["Fork ", "TTL Expiration", ...(isAtLeast("release") ? [] : ["Property-Based"])];

/** A run without a pattern of its own that has fewer did not run what it was to run. */
const TESTS_MIN = 200;

const { values: options } = parseArgs({
  options: {
    servers: { type: "string", multiple: true },
    run: { type: "string" },
  },
});

const sizes = options.servers ?? (isAtLeast("release") ? ["1", "3"] : ["3"]);
const pattern = options.run ?? `^(?!${LEFT_OUT.join("|")})`;

/** A line of Bun's test runner. */
const RESULT = /^\((pass|fail)\) (.+?)(?: \[[\d.]+m?s\])?$/gm;
/** Its last line. */
const END = /^Ran \d+ tests? across /m;

function install(): void {
  const isInstalled = Object.entries(PACKAGES).every(([name, version]) => {
    const path = join(SUITE_DIR, "node_modules", name, "package.json");
    return existsSync(path) && JSON.parse(readFileSync(path, "utf8")).version === version;
  });
  if (isInstalled) return;
  mkdirSync(SUITE_DIR, { recursive: true });
  const manifest = { private: true, type: "module", dependencies: PACKAGES };
  writeFileSync(join(SUITE_DIR, "package.json"), JSON.stringify(manifest));
  execFileSync("bun", ["install", "--no-save", "--silent"], {
    cwd: SUITE_DIR,
    stdio: ["ignore", "ignore", "inherit"],
  });
}

/** Runs the suite once. @returns how many passed and failed, those among the latter that should have failed */
async function runSuite(size: number): Promise<Count> {
  const dir = join(SUITE_DIR, `servers-${size}`);
  rmSync(dir, { recursive: true, force: true });
  const cluster = await ClusterProcesses.start({ dir, size, flags: ["--cors-origins", "*"] });
  let output: string;
  try {
    const { code, text } = await cluster.command("topic", "create", "v1");
    if (code !== 0) throw new Error(text);
    output = await runTests(cluster.nodes.map(({ address }) => address).join(","));
  } finally {
    await cluster.close();
  }
  const known = knownFailing();
  // Failures are repeated at the end.
  const results = new Map(
    [...output.matchAll(RESULT)].map(([, result, name = ""]) => [
      name.replaceAll(" > ", " "),
      result,
    ]),
  );
  let failed = 0;
  for (const [name, result] of results) {
    const isKnown = known.has(name);
    if ((result === "fail") === isKnown) continue;
    failed += 1;
    const why = isKnown ? "passes, and is listed as failing" : "fails";
    process.stdout.write(`${size} servers: ${name}: ${why}\n`);
  }
  const passed = results.size - failed;
  const testsMin = options.run === undefined ? TESTS_MIN : 1;
  if (results.size < testsMin || !END.test(output)) {
    process.stdout.write(
      `Broken off, or too short: ${results.size} tests of at least ${testsMin}\n`,
    );
    failed += 1;
  }
  if (failed > 0) process.stdout.write(`${output}\n`);
  process.stdout.write(`${size} servers: ${passed} passed, ${failed} failed\n`);
  return { passed, failed };
}

/**
 * Most tests wait most of the time, so some run at once: not more, since streams expire after a second or two in some.
 * A long poll without data takes 4 seconds.
 */
async function runTests(servers: string): Promise<string> {
  const args = ["--concurrent", "--max-concurrency=12", "--timeout=30000"];
  const files = FILES.map((name) => `./${join(SUITE_DIR, `${name}.test.js`)}`);
  const { output } = await collect("bun", ["test", ...args, "-t", pattern, ...files], {
    PROGLOG_SERVERS: servers,
  });
  return output;
}

function knownFailing(): ReadonlySet<string> {
  const lines = readFileSync(join(SOURCE_DIR, "known-failing.txt"), "utf8").split("\n");
  return new Set(lines.filter((line) => line !== "" && !line.startsWith("#")));
}

install();
for (const name of FILES) {
  copyFileSync(join(SOURCE_DIR, `${name}.js`), join(SUITE_DIR, `${name}.test.js`));
}
await runAll(sizes.map(Number), runSuite);
