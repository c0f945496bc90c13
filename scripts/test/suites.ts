/**
 * Divides the test files into suites, and each suite into the commands that run it. A suite only decides which files run
 * together and with which options. Each file decides on which runtimes it runs (`files.ts`).
 */
import type { Runtime, TestFile } from "./files.ts";

interface Suite {
  /** Files and directories. A test file belongs to the suite with the longest path that is a prefix of its own. */
  readonly paths: readonly string[];
  /**
   * A system suite runs the executable or other programs, or long simulations. Its tests have no common time limit, and
   * `npm run test:quick` leaves them out. All other suites are unit suites.
   */
  readonly isSystem?: true;
  /** The tests use a simulated clock, so it does not matter if they wait while V8 compiles. */
  readonly isSimulated?: true;
}

const system = (...paths: string[]): Suite => ({ paths, isSystem: true });

const SUITES = {
  cluster: { paths: ["test/cluster/"], isSimulated: true },
  storage: {
    paths: ["test/journal/", "test/metadata/", "test/raft/", "test/storage/", "test/topics/"],
    isSimulated: true,
  },
  rpc: { paths: ["test/rpc/", "test/service/", "test/streams/"] },
  cli: { paths: ["test/cli/"] },
  rest: { paths: ["test/"] },
  "e2e:upgrade": system("test/system/e2e/upgrade.test.ts"),
  "e2e:released-growth": system("test/system/e2e/released-growth.test.ts"),
  "e2e:released-readers": system("test/system/e2e/released-readers.test.ts"),
  "e2e:released-partitions": system("test/system/e2e/released-partitions.test.ts"),
  "e2e:upgrade-first": system("test/system/e2e/upgrade-first.test.ts"),
  "e2e:cluster": system("test/system/e2e/cluster.test.ts"),
  "e2e:partitions": system("test/system/e2e/partitions.test.ts"),
  "e2e:transfers": system("test/system/e2e/transfers.test.ts"),
  "e2e:bank": system("test/system/e2e/bank/"),
  "e2e:rest": system("test/system/e2e/"),
  "clients:answers": system("test/system/clients/answers.test.ts"),
  "clients:browser": system("test/system/clients/browser.test.ts"),
  "clients:go": system("test/system/clients/go-module.test.ts"),
  "clients:go-jobs": system("test/system/clients/go-jobs.test.ts"),
  "clients:transactions-guide": system("test/system/clients/transactions-guide.test.ts"),
  "clients:go-race": system("test/system/clients/go-race.test.ts"),
  "clients:grpc-go": system("test/system/clients/grpc-go.test.ts"),
  "clients:java": system("test/system/clients/java.test.ts"),
  "clients:proxies": system("test/system/clients/proxies.test.ts"),
  "clients:python-git": system("test/system/clients/python-git.test.ts"),
  "clients:python-hosts": system("test/system/clients/python-hosts.test.ts"),
  "clients:rust": system("test/system/clients/rust.test.ts"),
  "clients:scenarios": system("test/system/clients/scenarios.test.ts"),
  "clients:shop": system("test/system/clients/shop.test.ts"),
  "clients:pages": system(
    "test/system/clients/application.test.ts",
    "test/system/clients/browser-access.test.ts",
    "test/system/clients/console.test.ts",
    "test/system/clients/outbox.test.ts",
  ),
  "clients:rest": system("test/system/clients/"),
  limits: system("test/system/limits/"),
  "limits:memory": system("test/system/limits/memory.test.ts"),
  kubernetes: system("test/system/install/kubernetes/"),
  setup: system("test/system/install/setup.test.ts"),
  bundlers: system("test/system/install/npm-bundlers.test.ts"),
  install: system("test/system/install/"),
  runtime: system("test/system/runtime/"),
  "transaction-model": { ...system("test/system/sim/transactions/"), isSimulated: true },
  sim: { ...system("test/system/sim/"), isSimulated: true },
  "archive-attacks": { ...system("test/system/sim/archive-attacks.test.ts"), isSimulated: true },
} satisfies Record<string, Suite>;

export type SuiteName = keyof typeof SUITES;

/** The paths of all suites, longest first. */
export const SUITE_PATHS = Object.entries(SUITES)
  .flatMap(([name, { paths }]) => paths.map((path) => ({ path, name: name as SuiteName })))
  .toSorted((one, other) => other.path.length - one.path.length);

/** One command that runs test files on one runtime. */
export interface TestRun {
  readonly name: string;
  readonly runtime: Runtime;
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** It repeats portable files on their second runtime, which `npm test` leaves out. */
  readonly isReleaseOnly?: true;
}

/** A unit test that takes longer than this fails, so that the output names the test that hangs. */
const UNIT_TEST_MS_MAX = 120_000;

const NODE_OPTIONS = ["--import=./test/support/node-test-hooks.ts", "--test-reporter=spec"];

/** Unit tests start `proglog` in the form in which users install it for the runtime. */
const PROGRAMS = { bun: "dist/proglog", node: "dist/npm/npm/proglog.js" };

function suiteNameOf(file: TestFile): SuiteName | undefined {
  return SUITE_PATHS.find(({ path }) => file.path.startsWith(path))?.name;
}

export function isUnitTest(file: TestFile): boolean {
  const suite: Suite = SUITES[suiteNameOf(file) ?? "rest"];
  return suite.isSystem !== true;
}

/** Returns the command that isolates files: Node.js starts a process for each one, and Bun a new global object. */
export function testCommand(
  runtime: Runtime,
  paths: readonly string[],
  options: readonly string[] = [],
): string[] {
  return runtime === "bun"
    ? bunCommand(paths, ["--isolate", ...options])
    : ["node", "--test", "--test-concurrency=1", ...NODE_OPTIONS, ...options, ...paths];
}

/** Returns the runs `RUNTIME:NAME`, `RUNTIME:NAME:own-process` and `node:NAME:portable` of a suite, without those that have no files. */
export function suiteRuns(name: SuiteName, allFiles: readonly TestFile[]): TestRun[] {
  const suite: Suite = SUITES[name];
  const runs: TestRun[] = [];
  for (const runtime of ["node", "bun"] as const) {
    const files = allFiles.filter(
      (file) => suiteNameOf(file) === name && file.runtimes.includes(runtime),
    );
    const isRepeated = (file: TestFile) => file.isPortable === true && runtime === "node";
    const repeated = files.filter(isRepeated).map(({ path }) => path);
    const shared = files
      .filter((file) => !file.needsOwnProcess && !isRepeated(file))
      .map(({ path }) => path);
    const isolated = files.filter((file) => file.needsOwnProcess).map(({ path }) => path);
    const env = suite.isSystem ? {} : { PROGLOG_BIN: PROGRAMS[runtime] };
    if (shared.length > 0) {
      const command = runtime === "bun" ? bunCommand(shared) : sharedNodeCommand(suite, shared);
      runs.push({ name: `${runtime}:${name}`, runtime, command, env });
    }
    if (repeated.length > 0) {
      const command = sharedNodeCommand(suite, repeated);
      runs.push({
        name: `${runtime}:${name}:portable`,
        runtime,
        command,
        env,
        isReleaseOnly: true,
      });
    }
    if (isolated.length > 0) {
      const command = testCommand(runtime, isolated);
      runs.push({ name: `${runtime}:${name}:own-process`, runtime, command, env });
    }
  }
  return runs;
}

function bunCommand(paths: readonly string[], options: readonly string[] = []): string[] {
  // Bun treats an argument as a filter unless it starts like a path.
  const explicit = paths.map((path) => (path.startsWith("/") ? path : `./${path}`));
  return ["bun", "test", `--timeout=${UNIT_TEST_MS_MAX}`, ...options, ...explicit];
}

/** Returns the command that runs files in one Node.js process, which loads the sources only once. */
function sharedNodeCommand(suite: Suite, paths: readonly string[]): string[] {
  return [
    ...["node", ...NODE_OPTIONS],
    ...(suite.isSystem ? [] : [`--test-timeout=${UNIT_TEST_MS_MAX}`]),
    // V8 uses about a tenth less CPU time without its background threads.
    ...(suite.isSimulated ? ["--single-threaded"] : []),
    ...["test/support/one-process.ts", ...paths],
  ];
}
