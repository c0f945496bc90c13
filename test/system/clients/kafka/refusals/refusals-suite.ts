/**
 * Runs applications with each library while servers refuse them. Every application must continue and receive all records
 * that were acknowledged, and must get no error unless `known-errors.ts` explains it. Pauses are only reported.
 */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { Partitioning } from "../../../../../src/gen/proglog/v1/topic_service_pb.ts";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../../support/child-process/cluster-node.ts";
import { eventually, succeeds } from "../../../../support/eventually.ts";
import { isAtLeast } from "../../../../support/tier.ts";
import { CLIENTS } from "../clients.ts";
import { withServers } from "../servers.ts";
import type { Suite, SuiteRun } from "../suite.ts";
import {
  Applications,
  clientOf,
  LIBRARIES_WITH_DEFAULTS,
  PARTITIONS,
  SHARE_LIBRARY,
  STARTS,
} from "./applications.ts";
import { FAULTS, type Fault } from "./faults.ts";
import { isKnownError } from "./known-errors.ts";

/** kcat is a command, and confluent-kafka covers its library. */
const LIBRARIES = [
  ...CLIENTS.map(({ name }) => name).filter((name) => name !== "kcat"),
  SHARE_LIBRARY,
  ...LIBRARIES_WITH_DEFAULTS,
];

const MISSING_RECORDS = /^Waited \d+ ms for the consumer of /;

const CHECKS_OF_CI = /^(isolated server|rolling restart): (java|confluent-kafka|franz-go)$/;

export const REFUSALS_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    const isSelected = (name: string) =>
      run.isSelected(name) && (isAtLeast("release") || CHECKS_OF_CI.test(name));
    for (const fault of FAULTS) {
      const libraries = LIBRARIES.filter((library) => isSelected(`${fault.name}: ${library}`));
      if (libraries.length === 0) continue;
      const options = { size: run.size, ...(await fault.options?.()) };
      await withServers(`refusals-${fault.name.replace(" ", "-")}`, options, (cluster) =>
        checkFault(run, fault, cluster, libraries),
      );
    }
  },
};

async function checkFault(
  run: SuiteRun,
  fault: Fault,
  cluster: ClusterProcesses,
  libraries: readonly string[],
) {
  const brokers = cluster.nodes.map(({ address }) => address);
  const all = await Promise.all(libraries.map((library) => Applications.of(library, brokers)));
  const forAll = async (work: (one: Applications) => Promise<void>) => {
    await Promise.all(all.map(work));
  };
  try {
    for (const one of all) await createTopics(cluster, one);
    const [victim = assert.fail(), ...others] = cluster.nodes;
    await eventually(
      "the coordinator to move",
      succeeds(() => makeCoordinator(victim)),
    );
    await forAll((one) => one.start("early"));
    await forAll((one) => one.awaitProgress());
    const sinceMs = Date.now();
    await fault.inject({
      cluster,
      victim,
      others,
      startLate: () => forAll((one) => one.start("late")),
    });
    await forAll((one) => {
      const name = `${fault.name}: ${one.library}`;
      const checkErrors = () => {
        one.close();
        const summary = one.summary(sinceMs);
        report(name, summary, cluster.dir);
        const unknown = [...summary.producerErrors, ...summary.consumerErrors].filter(
          (error) => !isKnownError(fault.name, clientOf(one.library), error),
        );
        assert.deepEqual([...new Set(unknown.map(({ kind, text }) => `${kind}: ${text}`))], []);
      };
      const knownFailure = LIBRARIES_WITH_DEFAULTS.includes(one.library)
        ? MISSING_RECORDS
        : undefined;
      return run.check(name, () => one.awaitProgress().finally(checkErrors), knownFailure);
    });
  } finally {
    for (const one of all) one.close();
  }
}

async function makeCoordinator({ address, calls }: ClusterNode): Promise<void> {
  const { servers } = await calls.cluster.listServers({});
  const { id } = servers.find((server) => server.address === address) ?? assert.fail();
  await calls.cluster.transferLeadership({ topic: "_cluster", serverId: id });
}

async function createTopics({ nodes }: ClusterProcesses, applications: Applications) {
  const { groups, topics } = nodes[0]?.calls ?? assert.fail();
  for (const start of STARTS) {
    const topic = applications.topicOf(start);
    const settings = { partitions: PARTITIONS, partitioning: Partitioning.CLIENT };
    await topics.createTopic({ topic, settings });
    // A share group would otherwise begin at the end of its topic.
    if (applications.library === SHARE_LIBRARY) await groups.createGroup({ topic, group: topic });
  }
}

/** Prints the counts, and adds them to `results.jsonl` together with the errors. */
function report(name: string, summary: ReturnType<Applications["summary"]>, dir: string): void {
  const side = ({ length }: readonly unknown[], pauseMs: number) =>
    `${length} errors, pause ${(pauseMs / 1_000).toFixed(1)} s`;
  const producer = side(summary.producerErrors, summary.producerPauseMs);
  const consumer = side(summary.consumerErrors, summary.consumerPauseMs);
  process.stdout.write(
    `# ${name}: ${summary.sentCount} records; producer ${producer}; consumer ${consumer}\n`,
  );
  appendFileSync(join(dir, "results.jsonl"), `${JSON.stringify({ name, ...summary })}\n`);
}
