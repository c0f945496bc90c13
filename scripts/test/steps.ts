/** The steps of `npm test` in the order in which they start, and how the result of each one is counted. */
import { OLDEST_AND_NEWEST } from "../../test/system/released/releases.ts";
import { findTestFiles } from "./files.ts";
import { type SuiteName, suiteRuns } from "./suites.ts";

export interface Count {
  passed: number;
  failed: number;
  skipped: number;
}

export interface Step {
  /** Words that are joined by colons. The command line selects steps by these words. */
  readonly name: string;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Reads the numbers of tests from the output. A step without it counts as one test, and its exit code decides. */
  readonly count?: (output: string) => Count | undefined;
  readonly minutesMax: number;
  /** It runs only in `npm run test:release`, or when the command line names it. */
  readonly isReleaseOnly?: true;
}

const TEST_FILES = findTestFiles();

/** Builds the executable and the npm package. */
export const BUILD: Step = {
  name: "release",
  command: ["node", "scripts/release/main.ts", "--quick"],
  minutesMax: 5,
};

/** These steps run during the build. The cheap checks come first, because they find most mistakes. */
export const SOURCE_STEPS: readonly Step[] = [
  { name: "lint", command: ["biome", "check", "."], minutesMax: 2 },
  { name: "proto", command: ["buf", "lint"], minutesMax: 2 },
  { name: "proto-format", command: ["buf", "format", "-d", "--exit-code"], minutesMax: 2 },
  ...OLDEST_AND_NEWEST.map(({ version, revision }) => ({
    name: `proto-breaking:${version}`,
    command: ["buf", "breaking", "--against", `test/system/released/${revision}/api.binpb`],
    minutesMax: 2,
  })),
  // With several threads, tsc does part of its work more than once.
  { name: "types", command: ["tsc", "-p", ".", "--singleThreaded"], minutesMax: 3 },
  { name: "types:console", command: ["tsc", "-p", "src/console"], minutesMax: 3 },
  { name: "generated", command: ["node", "scripts/generate/main.ts", "--check"], minutesMax: 3 },
  { name: "docs", command: ["node", "scripts/docs/main.ts", "--check"], minutesMax: 2 },
  { name: "codecs", command: ["node", "scripts/build/codecs-wasm.ts", "--check"], minutesMax: 1 },
  {
    name: "raft",
    command: ["node", "scripts/build/raft-wasm.ts", "--check"],
    count: countOptional("raft"),
    minutesMax: 5,
  },
  ...testSteps("cluster", "storage", "limits"),
];

/** These steps are slow and rarely fail, so they run only before a release. */
const RELEASE_STEPS = [
  {
    name: "kafka-comparison",
    command: ["node", "scripts/suites/kafka.ts", "comparison", "--optional"],
    count: countOptional("kafka-comparison"),
    minutesMax: 20,
  },
  {
    name: "kafka-recipes",
    command: [
      ...["node", "scripts/suites/kafka.ts", "--optional"],
      ...["kafkactl", "kminion", "kafdrop", "karapace", "debezium", "spring", "flink", "spark"],
    ],
    count: countOptional("kafka-recipes"),
    minutesMax: 30,
  },
  {
    name: "kafka-shares",
    command: ["node", "scripts/suites/kafka.ts", "shares", "share-faults", "--optional"],
    count: countOptional("kafka-shares"),
    minutesMax: 20,
  },
  {
    name: "kafka-exactly-once",
    command: ["node", "scripts/suites/kafka.ts", "exactly-once", "commands", "--optional"],
    count: countOptional("kafka-exactly-once"),
    minutesMax: 60,
  },
  // Each of about 150 rows starts a server, and floods it for several seconds.
  ...testSteps("limits:memory").map((step) => ({ ...step, minutesMax: 90 })),
  ...testSteps("clients:transactions-guide", "clients:proxies"),
  ...testSteps("clients:go-jobs", "e2e:released-growth", "e2e:released-readers", "e2e:partitions"),
  ...testSteps("archive-attacks", "clients:answers", "e2e:released-partitions"),
  ...testSteps("transaction-model", "e2e:bank").map((step) => ({ ...step, minutesMax: 30 })),
  ...testSteps("e2e:upgrade-first", "e2e:transfers", "kubernetes", "bundlers", "setup"),
  ...testSteps(
    "clients:grpc-go",
    "clients:java",
    "clients:python-git",
    "clients:python-hosts",
    "clients:rust",
    "clients:shop",
  ),
].map((step): Step => ({ ...step, isReleaseOnly: true }));

/**
 * These steps kill the servers of real clusters and wait for elections. They have a queue of their own, so that they do not
 * compete with each other for the cores and miss their timeouts.
 */
export const CLUSTER_STEPS: readonly Step[] = testSteps(
  "e2e:upgrade",
  "e2e:cluster",
  "clients:scenarios",
  "clients:pages",
);

/** These steps wait for the build too. The longest ones start first, so that all cores stay busy until the end. */
export const BUILT_STEPS: readonly Step[] = [
  ...RELEASE_STEPS,
  ...testSteps("rest", "rpc", "cli", "e2e:rest"),
  {
    name: "clients:kafka",
    command: ["node", "scripts/suites/kafka.ts", "--smoke", "--optional"],
    count: countOptional("clients:kafka"),
    minutesMax: 20,
  },
  ...testSteps("install", "sim", "clients:browser", "clients:rest"),
  ...testSteps("clients:go-race"),
  {
    name: "conformance",
    command: ["node", "scripts/suites/conformance.ts", "--smoke", "--optional"],
    count: countOptional("conformance"),
    minutesMax: 10,
  },
  {
    name: "streams",
    command: ["node", "scripts/suites/streams.ts", "--smoke", "--optional"],
    count: countOptional("streams"),
    minutesMax: 10,
  },
  ...testSteps("clients:go"),
  {
    name: "h2spec",
    command: ["node", "scripts/suites/h2spec.ts", "--optional"],
    count: countOptional("h2spec"),
    minutesMax: 5,
  },
  ...testSteps("runtime"),
];

/** This step runs alone at the end, because its tests call streams only half a second before they expire. */
export const LAST_STEP: Step = {
  name: "streams:expiry",
  command: [
    ...["node", "scripts/suites/streams.ts", "--servers", "3", "--run", "^TTL Expiration"],
    "--optional",
  ],
  count: countOptional("streams:expiry"),
  minutesMax: 5,
};

export const ALL_STEPS: readonly Step[] = [
  BUILD,
  ...SOURCE_STEPS,
  ...CLUSTER_STEPS,
  ...BUILT_STEPS,
  LAST_STEP,
];

function testSteps(...suites: SuiteName[]): Step[] {
  return suites
    .flatMap((suite) => suiteRuns(suite, TEST_FILES))
    .map(({ runtime, ...run }) => ({
      ...run,
      count: runtime === "bun" ? countBun : countNode,
      minutesMax: 20,
    }));
}

/** Reads the summary of Node's spec reporter, which has lines such as "ℹ pass 12". */
function countNode(output: string): Count | undefined {
  const value = (word: string): number | undefined => {
    const found = [...output.matchAll(new RegExp(`^. ${word} (\\d+)\\s*$`, "gm"))].at(-1)?.[1];
    return found === undefined ? undefined : Number(found);
  };
  const passed = value("pass");
  const failed = value("fail");
  if (passed === undefined || failed === undefined) return undefined;
  return { passed, failed: failed + (value("cancelled") ?? 0), skipped: value("skipped") ?? 0 };
}

/** Reads the summary of Bun's test runner, which has lines such as " 12 pass". */
function countBun(output: string): Count | undefined {
  const value = (word: string): number | undefined => {
    const found = [...output.matchAll(new RegExp(`^\\s*(\\d+) ${word}\\s*$`, "gm"))].at(-1)?.[1];
    return found === undefined ? undefined : Number(found);
  };
  const passed = value("pass");
  const failed = value("fail");
  if (passed === undefined || failed === undefined) return undefined;
  return { passed, failed: failed + (value("errors?") ?? 0), skipped: value("skip") ?? 0 };
}

/** Reads the summary of a script that prints "skipped: REASON" when a program that it needs, such as Go, is missing. */
function countOptional(step: string): (output: string) => Count | undefined {
  return (output) => {
    const reason = /^skipped: .*$/m.exec(output)?.[0];
    if (reason !== undefined) process.stdout.write(`${step}: ${reason}\n`);
    const [, passed, failed] = [...output.matchAll(/^(\d+) passed, (\d+) failed$/gm)].at(-1) ?? [];
    if (passed === undefined || failed === undefined) return undefined;
    return {
      passed: Number(passed),
      failed: Number(failed),
      skipped: reason === undefined ? 0 : 1,
    };
  };
}
