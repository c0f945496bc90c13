/**
 * Runs Kafka's clients and tools against the executable, and ends with "N passed, N failed".
 *
 *   npm run test:kafka
 *   npm run test:kafka -- clients --servers 1 --run 'kcat: codec'
 *
 *   SUITE...        only these suites
 *   --servers 1|3   only with this number of servers; may be repeated
 *   --run PATTERN   only the checks whose name matches this regular expression
 *   --seconds N     how long the suite `verifiable` kills leaders; the default is 600
 *   --smoke         only what `npm test` runs
 *   --optional      a missing program, such as Java, skips its checks and is no failure
 *
 * The clients and tools are installed once, into dist/clients/kafka. The servers' logs are in its directory `runs`.
 */
import { parseArgs } from "node:util";
import {
  CLIENTS_SUITE,
  END_GAP_SUITE,
  SECURITY_SUITE,
  SHARES_SUITE,
} from "../../test/system/clients/kafka/client-suites.ts";
import { COMPARISON_SUITE } from "../../test/system/clients/kafka/comparison/comparison-suite.ts";
import { EXACTLY_ONCE_SUITE } from "../../test/system/clients/kafka/exactly-once/exactly-once-suite.ts";
import { GUIDE_SUITE } from "../../test/system/clients/kafka/guide-suite.ts";
import type { Suite, SuiteRun } from "../../test/system/clients/kafka/suite.ts";
import { COMMANDS_SUITE } from "../../test/system/clients/kafka/tools/commands-suite.ts";
import { CONNECT_SUITE } from "../../test/system/clients/kafka/tools/connect-suite.ts";
import { DEBEZIUM_SUITE } from "../../test/system/clients/kafka/tools/debezium-suite.ts";
import { KGO_SUITE } from "../../test/system/clients/kafka/tools/kgo-suite.ts";
import { MIRROR_SUITE } from "../../test/system/clients/kafka/tools/mirror-suite.ts";
import {
  KAFDROP_SUITE,
  KAFKACTL_SUITE,
  KARAPACE_SUITE,
  KMINION_SUITE,
} from "../../test/system/clients/kafka/tools/operator-suites.ts";
import {
  FLINK_SUITE,
  SPARK_SUITE,
} from "../../test/system/clients/kafka/tools/processor-suites.ts";
import { SHARE_FAULTS_SUITE } from "../../test/system/clients/kafka/tools/share-faults-suite.ts";
import { SPRING_SUITE } from "../../test/system/clients/kafka/tools/spring-suite.ts";
import { STREAMS_SUITE } from "../../test/system/clients/kafka/tools/streams-suite.ts";
import { VERIFIABLE_SUITE } from "../../test/system/clients/kafka/tools/verifiable-suite.ts";
import { skipWithout } from "../../test/system/clients/support/test-client.ts";
import { type Count, runAll } from "./suite.ts";

const SUITES: readonly Suite[] = [
  CLIENTS_SUITE,
  END_GAP_SUITE,
  SECURITY_SUITE,
  SHARES_SUITE,
  SHARE_FAULTS_SUITE,
  GUIDE_SUITE,
  COMPARISON_SUITE,
  KGO_SUITE,
  COMMANDS_SUITE,
  CONNECT_SUITE,
  STREAMS_SUITE,
  MIRROR_SUITE,
  KAFKACTL_SUITE,
  KAFDROP_SUITE,
  KMINION_SUITE,
  KARAPACE_SUITE,
  DEBEZIUM_SUITE,
  SPRING_SUITE,
  FLINK_SUITE,
  SPARK_SUITE,
  EXACTLY_ONCE_SUITE,
  VERIFIABLE_SUITE,
];

const { values: options, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    servers: { type: "string", multiple: true },
    run: { type: "string", default: "" },
    seconds: { type: "string", default: "600" },
    smoke: { type: "boolean", default: false },
    optional: { type: "boolean", default: false },
  },
});
const pattern = new RegExp(options.run);
const faultSeconds = Number(options.seconds);
if (!(faultSeconds > 0 && faultSeconds <= 3_600)) {
  process.stderr.write("--seconds must be above 0 and at most 3600.\n");
  process.exit(2);
}

async function runSuite({ suite, size }: { suite: Suite; size: number }): Promise<Count> {
  const count = { passed: 0, failed: 0 };
  const title = `${suite.name}, ${size === 1 ? "1 server" : `${size} servers`}`;
  const fail = (name: string, error: unknown): void => {
    count.failed += 1;
    const reason = error instanceof Error ? error.message : String(error);
    process.stdout.write(`not ok ${title}: ${name}\n${reason.replace(/^/gm, "    ")}\n`);
  };
  const run: SuiteRun = {
    size,
    isSmoke: options.smoke,
    faultSeconds,
    isSelected: (name) => pattern.test(name),
    async check(name, check) {
      if (!run.isSelected(name)) return;
      try {
        await check();
        count.passed += 1;
        // `npm test` shows the end of the output, which must be the failures.
        if (!options.smoke) process.stdout.write(`ok ${title}: ${name}\n`);
      } catch (error) {
        fail(name, error);
      }
    },
    hasTools(name, tools) {
      const reason = skipWithout(tools);
      if (reason === false) return true;
      if (options.optional) process.stdout.write(`skipped: ${name} ${reason}\n`);
      else fail(name, reason);
      return false;
    },
  };
  await suite.run(run).catch((error) => fail("setup", error));
  return count;
}

const unknown = names.filter((name) => !SUITES.some((suite) => suite.name === name));
if (unknown.length > 0) {
  const known = SUITES.map(({ name }) => name).join(", ");
  process.stderr.write(`No suite is named ${unknown.join(", ")}. The suites are ${known}.\n`);
  process.exit(2);
}
const runs = SUITES.filter(({ name }) => names.length === 0 || names.includes(name))
  .filter(({ hasSmoke }) => !options.smoke || hasSmoke === true)
  .flatMap((suite) => suite.sizes.map((size) => ({ suite, size })))
  .filter(({ size }) => options.servers?.includes(`${size}`) ?? true);
await runAll(runs, runSuite);
