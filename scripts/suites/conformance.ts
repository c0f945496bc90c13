/**
 * Runs the official Connect conformance suite against this server's listener and call
 * server, by both paths and on every runtime, and ends with "N passed, N failed".
 *
 *   npm run suite -- conformance
 *   npm run suite -- conformance --runtime bun --path fast
 *   npm run suite -- conformance --path fast --run 'Timeouts/**' --trace
 *
 *   --runtime node|bun|deno  only this runtime; may be repeated
 *   --path library|fast  only this path; may be repeated
 *   --run PATTERN        only these cases; may be repeated
 *   --trace              show the HTTP traffic of cases that fail
 *
 * Needs Go and its module proxy, once: the runner and the suite's protos come from there.
 */
import { execFileSync, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { isAtLeast } from "../../test/support/tier.ts";
import type { PathCounts } from "../../test/system/conformance/methods.ts";
import {
  PROTOS_FILE,
  SUITE_DIR,
  SUITE_MODULE,
  SUITE_VERSION,
} from "../../test/system/conformance/suite.ts";
import { bundle } from "../build/compile.ts";
import { buildWithGo, type Count, collect, runAll } from "./suite.ts";

const RUNNER = join(SUITE_DIR, "connectconformance");
const SERVER = join(SUITE_DIR, "server.js");
const SERVER_SOURCE = "test/system/conformance/server.ts";
const CONFIG = "test/system/conformance/config.yaml";
const KNOWN_FAILING = "test/system/conformance/known-failing.txt";

/**
 * The suite's client has the same deadline as the server. If it expires between the headers and the body of the server's
 * error, the client reports the unread body as invalid JSON. `test/rpc/protocols.test.ts` checks that response instead.
 * Only CI tolerates this. The release tier, which can repeat a step, requires these cases too.
 */
const KNOWN_FLAKY = "Timeouts/*/Protocol:PROTOCOL_CONNECT/**/unary";

const RUNTIMES = ["node", "bun", "deno"] as const;
const DENO_RUN = ["run", "--no-prompt", "--no-lock", "-NRWES"];
const PATHS = ["library", "fast"] as const;

/** A whole run that has fewer cases did not run what it was to run. */
const CASES_MIN = 5_000;

/** Calls that the fast path has to take of a run, in short or not: those that are sent as they are. */
const FAST_CALLS_MIN = 800;

/** CI leaves out these variations of cases that stay. TLS stays, with one encoding. */
const CI_SKIPS = [
  "**/Compression:COMPRESSION_BR/**",
  "**/Codec:CODEC_JSON/*/TLS:true/**",
  "**/Compression:COMPRESSION_GZIP/TLS:true/**",
  "**/Codec:CODEC_JSON/Compression:COMPRESSION_GZIP/**",
];
/** These cases stay on Bun, where they reach both paths. */
const CI_NODE_SKIPS = ["**/Codec:CODEC_JSON/**", "**/Compression:COMPRESSION_GZIP/**"];

const { values: options } = parseArgs({
  options: {
    runtime: { type: "string", multiple: true },
    path: { type: "string", multiple: true },
    run: { type: "string", multiple: true },
    trace: { type: "boolean" },
  },
});

/** Runs the suite once, shows what failed, and counts. */
async function runSuite(runtime: string, path: string): Promise<Count> {
  const began = performance.now();
  const servers = await startServers(runtime, path);
  const { output, code } = await runRunner(servers.port, runtime, options.run);
  const count = countCases(output);
  const calls = await servers.stop();
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  const faults = faultsOf(path, count, calls);
  if (code !== 0 && count.failed === 0) faults.push(`the runner ended with status ${code}`);
  if (count.failed > 0 || faults.length > 0) process.stdout.write(`${output}\n`);
  for (const fault of faults) process.stdout.write(`${runtime} ${path}: ${fault}\n`);
  process.stdout.write(
    `${runtime} ${path}: ${count.passed} passed, ${count.failed} failed (${seconds} s; ` +
      `${calls.fast} calls by the fast path, ${calls.library} by the library)\n`,
  );
  return { passed: count.passed, failed: count.failed + faults.length };
}

/** The process that has the servers of a run. */
interface Servers {
  readonly port: string;
  /** @returns how many calls came by which path */
  stop(): Promise<PathCounts>;
}

async function startServers(runtime: string, path: string): Promise<Servers> {
  const child = spawn(runtime, [...(runtime === "deno" ? DENO_RUN : []), SERVER, path], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const readLine = async (): Promise<string> => {
    const { value } = await lines.next();
    if (value === undefined) throw new Error(`${SERVER} ended on ${runtime}`);
    return value;
  };
  return {
    port: await readLine(),
    async stop() {
      child.stdin.end();
      return JSON.parse(await readLine()) as PathCounts;
    },
  };
}

/** @param port connects to the servers' process, which then has one more of them */
function runRunner(
  port: string,
  runtime: string,
  cases: readonly string[] = [],
): Promise<{ output: string; code: number | null }> {
  const only = cases.flatMap((pattern) => ["--run", pattern]);
  const skipped = [...CI_SKIPS, ...(runtime === "node" ? CI_NODE_SKIPS : [])];
  const skips = isAtLeast("release") ? [] : skipped.flatMap((pattern) => ["--skip", pattern]);
  return collect(RUNNER, [
    ...["--mode", "server", "--conf", CONFIG, "--known-failing", `@${KNOWN_FAILING}`],
    ...(isAtLeast("release") ? [] : ["--known-flaky", KNOWN_FLAKY]),
    ...(options.trace ? ["--trace"] : []),
    ...only,
    ...skips,
    ...["--", "bash", "-c", `exec 3<>/dev/tcp/127.0.0.1/${port}; cat >&3; exec cat <&3`],
  ]);
}

/** The runner's own closing line; without it nothing has passed. */
function countCases(output: string): Count {
  const [, passed, failed] = /^(\d+) passed, (\d+) failed/m.exec(output) ?? [];
  if (passed === undefined || failed === undefined) return { passed: 0, failed: 1 };
  return { passed: Number(passed), failed: Number(failed) };
}

/** Faults of a run besides failed cases. */
function faultsOf(path: string, count: Count, calls: PathCounts): string[] {
  const faults: string[] = [];
  const isWhole = options.run === undefined && isAtLeast("release");
  const cases = count.passed + count.failed;
  if (isWhole && cases < CASES_MIN)
    faults.push(`only ${cases} cases, at least ${CASES_MIN} wanted`);
  if (calls.library + calls.fast === 0) faults.push("no call reached the service");
  if (path === "library" && calls.fast > 0) faults.push("calls came by the fast path");
  if (path === "fast" && options.run === undefined && calls.fast < FAST_CALLS_MIN) {
    faults.push(
      `only ${calls.fast} calls came by the fast path, at least ${FAST_CALLS_MIN} should`,
    );
  }
  return faults;
}

/** Gets the runner and the protos, once. */
function prepare(): void {
  if (existsSync(RUNNER) && existsSync(PROTOS_FILE)) return;
  const runner = `${SUITE_MODULE}/cmd/connectconformance@${SUITE_VERSION}`;
  const go = buildWithGo(SUITE_DIR, runner);
  const found = go("mod", "download", "-json", `${SUITE_MODULE}@${SUITE_VERSION}`);
  const { Dir } = JSON.parse(found) as { Dir: string };
  execFileSync("buf", ["build", join(Dir, "proto"), "-o", PROTOS_FILE], { stdio: "inherit" });
}

/** Those of `all` that were asked for. */
function choose<T extends string>(all: readonly T[], wanted: readonly string[] = all): T[] {
  const unknown = wanted.filter((name) => !all.some((one) => one === name));
  if (unknown.length > 0) {
    process.stderr.write(`No such choice: ${unknown.join(", ")}; there are ${all.join(", ")}\n`);
    process.exit(2);
  }
  return all.filter((one) => wanted.includes(one));
}

const runtimes = choose(RUNTIMES, options.runtime);
const paths = choose(PATHS, options.path);
prepare();
bundle([SERVER_SOURCE], SUITE_DIR);
const ways = runtimes
  .flatMap((runtime) => paths.map((path) => [runtime, path] as const))
  .filter(
    ([runtime, path]) =>
      isAtLeast("release") || runtime === "node" || (runtime === "bun" && path === "fast"),
  );
await runAll(ways, ([runtime, path]) => runSuite(runtime, path));
