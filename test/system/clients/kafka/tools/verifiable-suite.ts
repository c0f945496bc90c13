/**
 * VerifiableProducer and VerifiableConsumer run while a leader is killed every ten seconds: in turn the leader of the
 * catalogue, which coordinates the groups, and the leader of a partition. One group uses the classic protocol and one uses
 * KIP-848. Each has two members, and one of them restarts every minute, so that rebalances meet failovers.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Program } from "../../../../../bench/compare/install.ts";
import type { ServerProcess } from "../../../../../bench/compare/server-process.ts";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { eventually } from "../../../../support/eventually.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { findAnomalies, type History, type Observation } from "./history.ts";
import { installTools, JavaPrograms } from "./java.ts";
import { readLines } from "./records.ts";
import { committedOffsets, createTopic, findLeaders } from "./requests.ts";
import { readConsumerOutput, readProducerOutput } from "./verifiable-output.ts";

const TOPIC = "verified";
const PARTITION_COUNT = 6;
const RECORDS_PER_SECOND = 500;
const KILL_INTERVAL_MS = 10_000;
const DOWN_MS = 3_000;
const KILLS_PER_REBALANCE = 6;
const OBSERVE_INTERVAL_MS = 250;
const LEADER_MS_MAX = 60_000;
/** The values of `group.protocol`. They are also the names of the groups. */
const GROUPS = ["classic", "consumer"] as const;
const MEMBERS = ["steady", "restarting"] as const;

/** VerifiableProducer turns retries off, and idempotence with them. The first two lines restore the client's defaults. */
const PRODUCER_CONFIG = "retries=2147483647\nenable.idempotence=true\nlinger.ms=50\n";

export const VERIFIABLE_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    await run.check("leaders are killed", async () => {
      const java = await installTools();
      await withServers("verifiable", { size: run.size }, (cluster, bootstrap) =>
        JavaPrograms.during(cluster.dir, (programs) =>
          new FaultRun(cluster, bootstrap, programs, java).verify(run.faultSeconds),
        ),
      );
    });
  },
};

class FaultRun {
  readonly #cluster: ClusterProcesses;
  readonly #bootstrap: string;
  readonly #programs: JavaPrograms;
  readonly #java: Program;
  readonly #observations = new Map(GROUPS.map((group) => [group, [] as Observation[]]));
  #isOver = false;

  constructor(cluster: ClusterProcesses, bootstrap: string, programs: JavaPrograms, java: Program) {
    this.#cluster = cluster;
    this.#bootstrap = bootstrap;
    this.#programs = programs;
    this.#java = java;
  }

  async verify(seconds: number): Promise<void> {
    await createTopic(this.#bootstrap, TOPIC, PARTITION_COUNT);
    await this.#cluster.whenSettled();
    const steady = GROUPS.map((group) => this.#startConsumer(group, "steady"));
    const restarting = GROUPS.map((group) => this.#startConsumer(group, "restarting"));
    const producer = this.#startProducer();
    await this.#whenCommitted("the first commits", (offsets) => offsets.every((one) => one > 0));

    const observing = Promise.all(GROUPS.map((group) => this.#observe(group)));
    try {
      await this.#killLeaders(seconds, restarting);
      producer.assertRunning();
      await this.#programs.stop(producer);
      const log = await this.#readLog();
      const ends = Array.from({ length: PARTITION_COUNT }, (_, index) => {
        return (log.findLast(({ partition }) => partition === index)?.offset ?? -1) + 1;
      });
      await this.#whenCommitted("the last commits", (offsets) => `${offsets}` === `${ends}`);
      await Promise.all([...steady, ...restarting].map((one) => this.#programs.stop(one)));
      this.#judge(log);
    } finally {
      this.#isOver = true;
      await observing;
    }
  }

  #startProducer(): ServerProcess {
    const config = join(this.#cluster.dir, "producer.properties");
    writeFileSync(config, PRODUCER_CONFIG);
    return this.#startTool("producer", "VerifiableProducer", [
      ...["--throughput", RECORDS_PER_SECOND, "--repeating-keys", 100, "--command-config", config],
    ]);
  }

  #startConsumer(group: string, member: string): ServerProcess {
    const args = ["--group-id", group, "--group-protocol", group, "--verbose"];
    return this.#startTool(`${group}-${member}`, "VerifiableConsumer", args);
  }

  #startTool(name: string, tool: string, args: readonly (string | number)[]): ServerProcess {
    const common = ["--bootstrap-server", this.#bootstrap, "--topic", TOPIC];
    return this.#programs.start(name, this.#java, [
      `org.apache.kafka.tools.${tool}`,
      ...common,
      ...args,
    ]);
  }

  /** A kill waits until the previous server is ready again, so a slow machine takes longer than `seconds`. */
  async #killLeaders(seconds: number, restarting: readonly ServerProcess[]): Promise<void> {
    const killCount = Math.ceil((seconds * 1_000) / KILL_INTERVAL_MS);
    const startMs = performance.now();
    let restarts: Promise<unknown> = Promise.resolve();
    for (let count = 0; count < killCount; count += 1) {
      if (count % KILLS_PER_REBALANCE === 2) {
        await restarts;
        for (const member of restarting) member.assertRunning();
        restarts = Promise.all(
          restarting.map((one) => one.kill("SIGTERM").then(() => one.launch())),
        );
      }
      const leader = await eventually(
        "a leader",
        async () => {
          const leaders = await findLeaders(this.#someAddress(), [TOPIC]);
          const partition = Math.floor(count / 2) % PARTITION_COUNT;
          const address = count % 2 === 0 ? leaders.controller : leaders.partitions[partition];
          return this.#cluster.nodes.find((node) => node.address === address);
        },
        { deadlineMs: LEADER_MS_MAX },
      );
      await leader.kill();
      await pause(DOWN_MS);
      await this.#cluster.restart(leader);
      await pause(Math.max(0, startMs + (count + 1) * KILL_INTERVAL_MS - performance.now()));
      const crashed = this.#cluster.nodes.find(({ isRunning }) => !isRunning);
      assert.ok(crashed === undefined, `A server has exited: ${crashed?.log.slice(-2_000)}`);
    }
    await restarts;
    const tookSeconds = Math.round((performance.now() - startMs) / 1_000);
    process.stdout.write(`# ${killCount} kills in ${tookSeconds} s\n`);
  }

  async #observe(group: (typeof GROUPS)[number]): Promise<void> {
    while (!this.#isOver) {
      const sentMs = Date.now();
      // Requests fail during a failover.
      const offsets = await this.#committed(group).catch(() => []);
      const found = offsets.map((offset, partition) => ({ partition, offset, sentMs }));
      this.#observations.get(group)?.push(...found);
      await pause(OBSERVE_INTERVAL_MS);
    }
  }

  #whenCommitted(what: string, isDone: (offsets: number[]) => boolean): Promise<void> {
    return this.#programs.eventually(what, async () => {
      for (const group of GROUPS) {
        const offsets = await this.#committed(group);
        assert.ok(isDone(offsets), `The group ${group} has committed ${offsets}`);
      }
    });
  }

  #committed(group: string): Promise<number[]> {
    return committedOffsets(this.#someAddress(), group, TOPIC, PARTITION_COUNT);
  }

  #someAddress(): string {
    return this.#cluster.nodes.find(({ isRunning }) => isRunning)?.address ?? "";
  }

  async #readLog(): Promise<History["log"]> {
    return (await readLines(this.#bootstrap, TOPIC, "%p %o %s")).map((line) => {
      const [partition = NaN, offset = NaN, value = NaN] = line.split(" ").map(Number);
      return { partition, offset, value };
    });
  }

  #judge(log: History["log"]): void {
    const produced = readProducerOutput(this.#programs.outputOf("producer"));
    const groups = [...this.#observations].map(([name, observations]) => {
      const outputs = MEMBERS.map((member) => this.#programs.outputOf(`${name}-${member}`));
      return { name, observations, members: outputs.map(readConsumerOutput) };
    });
    const anomalies = findAnomalies({ ...produced, log, groups });
    const lines = [
      `${produced.sentCount} records sent, ${produced.acknowledged.length} acknowledged, ` +
        `${log.length} stored; the longest pause of a partition was ${produced.pauseMsMax} ms`,
      ...groups.map(({ name, members, observations }) => {
        const count = (kind: string) => members.flat().filter((one) => one.kind === kind).length;
        return (
          `group ${name}: ${count("consumed")} records read, ${count("assigned")} assignments, ` +
          `${count("committed")} offsets committed, ${observations.length} offsets observed`
        );
      }),
      `${anomalies.length} anomalies`,
    ];
    process.stdout.write(lines.map((line) => `# ${line}\n`).join(""));
    const examples = anomalies.slice(0, 20).map(({ kind, detail }) => `${kind}: ${detail}`);
    assert.ok(anomalies.length === 0, examples.join("\n"));
    // The producer retries for two minutes, so only an error that it takes as final can fail a record.
    assert.deepEqual([...new Set(produced.errors)], []);
    assert.equal(produced.acknowledged.length, produced.sentCount);
  }
}
