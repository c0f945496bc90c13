/**
 * Groups the test files into steps. A suite only decides which files share a process, and with which options. The header
 * of each file decides when and where it runs (`files.ts`).
 */
import type { Tier } from "../../test/support/tier.ts";
import { countBun, countDeno, countNode } from "./counts.ts";
import type { Runtime, TestFile } from "./files.ts";
import type { Step } from "./step.ts";

export interface Suite {
  readonly name: string;
  /** Directories of `test/`. */
  readonly directories: readonly string[];
  /** Its tests drive other programs or run long simulations. They have no common time limit, and `test:quick` omits them. */
  readonly isLong?: true;
  /** Its tests use a simulated clock, so it does not matter if they wait while V8 compiles. */
  readonly isSimulated?: true;
}

const long = (name: string): Suite => ({ name, directories: [`system/${name}`], isLong: true });

/** The files that belong to no other suite. */
const REST: Suite = { name: "rest", directories: [] };

/** The suites start in this order. The slowest come first, so that all cores stay busy until the end. */
export const SUITES: readonly Suite[] = [
  { ...long("sim"), isSimulated: true },
  long("limits"),
  { name: "cli", directories: ["cli", "relay"] },
  { name: "cluster", directories: ["cluster"], isSimulated: true },
  { name: "rpc", directories: ["rpc", "service", "streams"] },
  long("clients"),
  { name: "access", directories: ["access"] },
  { name: "sdk", directories: ["client-core", "sdk", "testing"] },
  { name: "archive", directories: ["archive"] },
  { name: "topics", directories: ["topics"], isSimulated: true },
  { name: "storage", directories: ["journal", "metadata", "raft", "storage"], isSimulated: true },
  { name: "kafka", directories: ["kafka", "schemas"] },
  REST,
  long("e2e"),
  long("install"),
  long("runtime"),
];

/** A unit test that takes longer than this fails, so that the output names the test that hangs. */
const UNIT_TEST_MS_MAX = 120_000;

const NODE_OPTIONS = ["--import=./test/support/node-test-hooks.ts", "--test-reporter=spec"];

/** Unit tests start `proglog` in the form in which users install it for the runtime. */
const EXECUTABLES = {
  bun: "dist/proglog",
  node: "dist/npm/npm/proglog.js",
  deno: "test/support/child-process/proglog-on-deno",
};

const COUNTERS = { bun: countBun, node: countNode, deno: countDeno };

function suiteOf({ path }: TestFile): Suite {
  const isInside = (directory: string) => path.startsWith(`test/${directory}/`);
  return SUITES.find(({ directories }) => directories.some(isInside)) ?? REST;
}

export function isUnitTest(file: TestFile): boolean {
  return suiteOf(file).isLong !== true;
}

/** Returns the command that isolates files: Node.js starts a process for each one, and the others a new global object. */
export function testCommand(
  runtime: Runtime,
  paths: readonly string[],
  options: readonly string[] = [],
): string[] {
  if (runtime === "deno") return denoCommand(paths, options);
  return runtime === "bun"
    ? bunCommand(paths, ["--isolate", ...options])
    : ["node", "--test", "--test-concurrency=1", ...NODE_OPTIONS, ...options, ...paths];
}

/**
 * Returns the steps that run the test files of a tier. Files that share a process are in a step such as `bun:rpc`, and
 * each other file is in a step such as `node:e2e:upgrade`.
 */
export function fileSteps(tier: Tier, files: readonly TestFile[]): Step[] {
  return SUITES.flatMap((suite) =>
    (["node", "bun", "deno"] as const).flatMap((runtime) => {
      const members = files
        .filter((file) => suiteOf(file) === suite)
        .filter(({ runs }) => runs.some((run) => run.tier === tier && run.runtime === runtime))
        .map((file) => (tier === "fast" ? { ...file, needs: [] } : file));
      return suiteSteps(suite, runtime, members);
    }),
  );
}

function suiteSteps(suite: Suite, runtime: Runtime, files: readonly TestFile[]): Step[] {
  const common = {
    count: COUNTERS[runtime],
    env: suite.isLong ? {} : { PROGLOG_BIN: EXECUTABLES[runtime] },
  };
  // A file that needs a program has its own step, so that no other file is left out if the program is missing.
  const { shared = [], separate = [] } = Object.groupBy(files, ({ schedule, needs }) =>
    schedule === "shared" && needs.length === 0 ? "shared" : "separate",
  );
  const steps = separate.map(({ path, needs, schedule }): Step => {
    const words = path.replace(/^test\/(?:system\/)?|\.test\.ts$/g, "").split("/");
    const name = [runtime, ...new Set(words)].join(":");
    return { ...common, name, command: stepCommand(suite, runtime, [path]), needs, schedule };
  });
  if (shared.length === 0) return steps;
  const paths = shared.map(({ path }) => path);
  const loader = runtime === "node" ? ["test/support/one-process.ts"] : [];
  const command = stepCommand(suite, runtime, [...loader, ...paths]);
  const name = `${runtime}:${suite.name}`;
  return [{ ...common, name, command, needs: [], schedule: "shared" }, ...steps];
}

function stepCommand(suite: Suite, runtime: Runtime, paths: readonly string[]): string[] {
  if (runtime === "deno") return denoCommand(paths);
  return runtime === "bun" ? bunCommand(paths) : nodeCommand(suite, ...paths);
}

function denoCommand(paths: readonly string[], options: readonly string[] = []): string[] {
  const translated = options.map((one) =>
    one.replace(/^--test-name-pattern=(.*)/, "--filter=/$1/"),
  );
  return ["deno", "test", "--allow-all", "--no-check", "--no-lock", ...translated, ...paths];
}

function bunCommand(paths: readonly string[], options: readonly string[] = []): string[] {
  // Bun treats an argument as a filter unless it starts like a path.
  const explicit = paths.map((path) => (path.startsWith("/") ? path : `./${path}`));
  return ["bun", "test", `--timeout=${UNIT_TEST_MS_MAX}`, ...options, ...explicit];
}

function nodeCommand(suite: Suite, ...args: string[]): string[] {
  return [
    ...["node", ...NODE_OPTIONS],
    ...(suite.isLong ? [] : [`--test-timeout=${UNIT_TEST_MS_MAX}`]),
    // V8 uses about a tenth less CPU time without its background threads.
    ...(suite.isSimulated ? ["--single-threaded"] : []),
    ...args,
  ];
}
