/**
 * Runs the same scenarios on Apache Kafka and on proglog. Each case must have the same result on both, unless the manual
 * lists it with exactly the two results. `results.txt` in the directory of the run has all results.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { CLIENTS } from "../clients.ts";
import type { Driver } from "../driver.ts";
import { withServers } from "../servers.ts";
import type { Suite, SuiteRun } from "../suite.ts";
import { JavaPrograms } from "../tools/java.ts";
import { startKafka } from "../tools/kafka-broker.ts";
import { committedOffsets } from "../tools/requests.ts";
import { CLIENT_SCENARIOS } from "./client-scenarios.ts";
import { findMismatches, MANUAL_PAGE, readDifferences } from "./differences.ts";
import { GROUP_SCENARIOS } from "./group-scenarios.ts";
import { RECORD_SCENARIOS } from "./record-scenarios.ts";
import { type Scenario, ServerUnderTest } from "./scenario.ts";
import { SHARE_SCENARIOS } from "./share-scenarios.ts";
import { TOOL_SCENARIOS } from "./tool-scenarios.ts";
import { TOPIC_SCENARIOS } from "./topic-scenarios.ts";
import { TRANSACTION_SCENARIOS } from "./transaction-scenarios.ts";

const SCENARIOS = [
  ...RECORD_SCENARIOS,
  ...TOPIC_SCENARIOS,
  ...TOOL_SCENARIOS,
  ...GROUP_SCENARIOS,
  ...SHARE_SCENARIOS,
  ...TRANSACTION_SCENARIOS,
  ...CLIENT_SCENARIOS,
];

/** Both servers have their defaults, but check retention and compaction every second. */
const PROGLOG_FLAGS = ["--retention-interval", "1s"];
const KAFKA_SETTINGS = [
  "log.retention.check.interval.ms=1000",
  "log.initial.task.delay.ms=1000",
  "log.cleaner.backoff.ms=1000",
  // The benchmarks change these two defaults.
  "auto.create.topics.enable=true",
  "group.initial.rebalance.delay.ms=3000",
  // The internal topics must fit one node.
  "transaction.state.log.replication.factor=1",
  "transaction.state.log.min.isr=1",
  "transaction.state.log.num.partitions=1",
  "share.coordinator.state.topic.replication.factor=1",
  "share.coordinator.state.topic.min.isr=1",
  "share.coordinator.state.topic.num.partitions=1",
];

export const COMPARISON_SUITE: Suite = {
  sizes: [1],
  async run(run) {
    const scenarios = SCENARIOS.filter(({ name }) => run.isSelected(name));
    const clients = CLIENTS.filter(({ name }) => scenarios.some((one) => one.client === name));
    if (scenarios.length === 0) return;
    const drivers = new Map<string, Driver>();
    for (const client of clients) drivers.set(client.name, await client.prepare());
    await withServers("comparison", { size: run.size, flags: PROGLOG_FLAGS }, (cluster, proglog) =>
      JavaPrograms.during(cluster.dir, async (programs) => {
        const kafka = await startKafka(programs, join(cluster.dir, "kafka"), KAFKA_SETTINGS);
        // Kafka creates its topic of offsets when a client first looks for a coordinator.
        await programs.eventually("Kafka's coordinator", () =>
          committedOffsets(kafka, "g", "t", 1),
        );
        await compare(run, scenarios, { cluster, drivers, kafka, proglog });
      }),
    );
  },
};

interface Setup {
  readonly cluster: ClusterProcesses;
  readonly drivers: ReadonlyMap<string, Driver>;
  /** The addresses of the two servers. */
  readonly kafka: string;
  readonly proglog: string;
}

async function compare(run: SuiteRun, scenarios: readonly Scenario[], setup: Setup): Promise<void> {
  const listed = readDifferences(readFileSync(MANUAL_PAGE, "utf8"));
  const lines = new Map<string, string>();
  let finishedCount = 0;
  const check = (scenario: Scenario) =>
    run.check(scenario.name, async () => {
      const [kafka, proglog] = await runOnBoth(scenario, setup);
      finishedCount += 1;
      for (const name of new Set([...kafka.keys(), ...proglog.keys()])) {
        assert.ok(!lines.has(name), `Two scenarios have a case named "${name}"`);
        lines.set(name, `${name} | ${kafka.get(name)} | ${proglog.get(name)}\n`);
      }
      const mismatches = findMismatches(kafka, proglog, listed);
      assert.ok(
        mismatches.length === 0,
        `Fix these, or correct ${MANUAL_PAGE}:\n${mismatches.join("\n")}`,
      );
    });
  // Most scenarios mainly wait. Those with a client need much memory, and run one at a time.
  const withClients = async () => {
    for (const scenario of scenarios.filter(({ client }) => client)) await check(scenario);
  };
  await Promise.all([...scenarios.filter(({ client }) => !client).map(check), withClients()]);
  writeFileSync(join(setup.cluster.dir, "results.txt"), [...lines.values()].join(""));

  if (finishedCount < SCENARIOS.length) return;
  await run.check("every listed difference has a case", async () => {
    assert.deepEqual(
      [...listed.keys()].filter((name) => !lines.has(name)),
      [],
    );
  });
}

async function runOnBoth(scenario: Scenario, { cluster, drivers, kafka, proglog }: Setup) {
  const driver = drivers.get(scenario.client ?? "");
  const runOn = async (title: string, server: ServerUnderTest) => {
    await scenario.run(server, driver).catch((error: Error) => {
      throw new Error(`On ${title}: ${error.stack}`);
    });
    return server.results;
  };
  const onKafka = () => runOn("Kafka", new ServerUnderTest(kafka));
  const onProglog = () => runOn("proglog", new ServerUnderTest(proglog, cluster.nodes[0]?.calls));
  if (driver === undefined) return await Promise.all([onKafka(), onProglog()]);
  try {
    return [await onKafka(), await onProglog()] as const;
  } finally {
    driver.close();
  }
}
