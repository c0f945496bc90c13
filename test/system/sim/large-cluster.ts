import assert from "node:assert/strict";
import { ProglogError } from "../../../src/base/errors.ts";
import { pause } from "../../../src/base/pause.ts";
import { DEFAULT_NODE_SETTINGS } from "../../../src/cluster/node-options.ts";
import type { CatalogueEntry } from "../../../src/metadata/catalogue-topics.ts";
import { makeRandom } from "../../support/prng.ts";
import { type Server, Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";

export interface ClusterSize {
  /** At least five. */
  readonly machines: number;
  readonly serversPerMachine: number;
  readonly topics: number;
  readonly partitionsPerTopic: number;
}

/** What a step has taken, in simulated time and in Raft messages, and how even it has left the topics. */
export interface StepReport {
  readonly step: string;
  readonly seconds: number;
  readonly messages: number;
  /** The longest time for which an append was retried. */
  readonly outageSeconds: number;
  /** The fewest and the most of one topic on an active server that runs. */
  readonly replicas: string;
  readonly leaders: string;
}

const MIB = 2 ** 20;
const SETTINGS = { ...DEFAULT_NODE_SETTINGS, journalFileBytes: MIB / 4, checkpointBytes: 4 * MIB };
const POLL_MS = 500;
const STEP_MS_MAX = 300_000;
const WRITERS = 2;
const APPEND_PAUSE_MS = 250;
/** The aim for the loss of a server. */
const OUTAGE_MS_MAX = 10_000;

/** Runs a cluster through growth, a drain and failures, while clients append. Throws when an assertion fails. */
export async function runLargeCluster(
  size: ClusterSize,
  seed: number,
  report: (step: StepReport) => void = () => {},
): Promise<void> {
  const cluster = new LargeCluster(size, seed, report);
  const { several, names } = cluster;
  const added = names.slice(-2);
  const [drained = "", lost = ""] = names.slice(size.machines - 2);
  // It has a voter of the catalogue, and at first its leader.
  const machine = names.filter((name) => machineOf(name) === machineOf(names[0] ?? ""));

  for (const name of names.slice(0, -added.length)) await cluster.start(name);
  await cluster.step("create the topics", 1, async () => {
    for (const topic of cluster.topics) {
      await several.create(topic, { partitions: size.partitionsPerTopic });
    }
    await cluster.until(() => cluster.isLed());
    for (const topic of cluster.topics) assert.ok(cluster.hasEvenLeaders(topic), "first leaders");
    cluster.startWriters();
  });
  await cluster.step("add two servers and rebalance", 1, async () => {
    for (const name of added) await cluster.start(name);
    await cluster.administer((view) => view.rebalance(false, {}));
  });
  await cluster.step("drain and remove a server", 3, async () => {
    const { id } = several.server(drained);
    await cluster.administer((view) => view.updateServer(id, { state: "draining" }, {}));
    await cluster.until(() => several.node(drained).work.replicas.list().length === 0);
    await cluster.until(() => cluster.isPlaced());
    await cluster.administer((view) => view.removeServer(id, false, {}));
    several.kill(drained);
  });
  await cluster.step("lose a machine", undefined, () => cluster.lose(machine));
  await cluster.step("restart the machine", 3, async () => {
    for (const name of machine) await cluster.start(name);
  });
  await cluster.step("lose a server, remove it and rebalance", 1, async () => {
    const { id } = several.server(lost);
    await cluster.lose([lost]);
    await cluster.administer((view) => view.removeServer(id, true, {}));
    await cluster.until(() => cluster.isPlaced());
    await cluster.administer((view) => view.rebalance(false, {}));
  });
  await cluster.verifyRecords();
  await several.closeAll();
}

/** A server's name is its address. */
function machineOf(name: string): string {
  return name.split(":")[0] ?? "";
}

class LargeCluster {
  readonly several: Several;
  /** One server of each machine, then the second of each, and so on. */
  readonly names: readonly string[];
  readonly topics: readonly string[];
  readonly #random: () => number;
  readonly #report: (step: StepReport) => void;
  /** The acknowledged records of each partition, by offset. */
  readonly #acknowledged = new Map<string, Map<number, string>>();
  /** The messages of each life of a server. */
  readonly #counts = new Set<{ readonly sentMessages: number }>();
  #writers: Promise<unknown> | undefined;
  #isWriting = false;
  #recordCount = 0;
  #outageMs = 0;

  constructor(size: ClusterSize, seed: number, report: (step: StepReport) => void) {
    const { machines, serversPerMachine, topics } = size;
    this.several = new Several(seed);
    this.#random = makeRandom(seed);
    this.#report = report;
    this.names = Array.from(
      { length: machines * serversPerMachine },
      (_, at) => `m${at % machines}:${8400 + Math.floor(at / machines)}`,
    );
    this.topics = Array.from({ length: topics }, (_, at) => `topic-${at}`);
  }

  async start(name: string): Promise<void> {
    // A write that was in progress when the server was killed has failed.
    this.several.server(name).failures.length = 0;
    const node = await this.several.start(name, { address: name, settings: SETTINGS });
    this.#counts.add(node.work.raft.counts);
  }

  /**
   * Does `work`, and waits until the partitions are where they should be. Then the writers pause, and all partitions
   * must quiesce.
   *
   * @param spreadMax by how many replicas of a topic two servers may differ; undefined while servers are down
   */
  async step(step: string, spreadMax: number | undefined, work: () => Promise<void>) {
    const { clock } = this.several;
    const [beganMs, messagesBefore] = [clock.monotonicMs(), this.#messageCount()];
    this.#outageMs = 0;
    if (this.#writers !== undefined) this.startWriters();
    await work();
    if (spreadMax !== undefined) {
      await this.until(
        () => this.isPlaced() && this.topics.every((one) => this.hasEvenLeaders(one)),
      );
    }
    const seconds = (clock.monotonicMs() - beganMs) / 1_000;
    this.#isWriting = false;
    await this.several.run(this.#writers ?? Promise.resolve());
    await this.until(() =>
      this.several.running().every(({ node }) => node.work.raft.awakeCount === 0),
    );
    for (const { name, failures } of this.several.running()) assert.deepEqual(failures, [], name);
    assert.ok(this.#outageMs <= OUTAGE_MS_MAX, `${step}: an append took ${this.#outageMs} ms`);
    this.#checkMachines();
    const replicas = this.topics.map((topic) => this.#countsOf(topic, () => true));
    for (const counts of replicas) {
      assert.ok(spreadOf(counts) <= (spreadMax ?? Infinity), `${step}: replicas ${counts}`);
    }
    this.#report({
      step,
      seconds,
      messages: this.#messageCount() - messagesBefore,
      outageSeconds: Math.round(this.#outageMs / 100) / 10,
      replicas: rangeOf(replicas.flat()),
      leaders: rangeOf(this.topics.flatMap((topic) => this.#leaderCounts(topic))),
    });
  }

  async until(isSo: () => boolean, msMax = STEP_MS_MAX): Promise<void> {
    for (let waitedMs = 0; !isSo(); waitedMs += POLL_MS) {
      assert.ok(waitedMs < msMax, `It is not so after ${msMax} ms: ${isSo}`);
      await this.several.clock.advance(POLL_MS);
    }
  }

  async administer(call: (view: Server["node"]["cluster"]) => Promise<unknown>): Promise<void> {
    const { node } = await this.several.leads("_cluster");
    await this.several.run(call(node.cluster));
  }

  /** Kills servers. Every partition must have a leader again in time. */
  async lose(names: readonly string[]): Promise<void> {
    for (const name of names) this.several.kill(name);
    assert.ok(!this.isLed(), "the servers led nothing");
    await this.until(() => this.isLed(), OUTAGE_MS_MAX);
  }

  isLed(): boolean {
    return this.#entries().every((entry) => this.#leaderOf(entry) !== undefined);
  }

  /** Each partition has three voters on active servers, its leader agrees, and no server holds anything else. */
  isPlaced(): boolean {
    const { state } = this.#catalogue();
    const entries = this.#entries();
    const isAsWanted = (entry: CatalogueEntry) => {
      const { id, replicas, leaving } = entry;
      const voters = this.#leaderOf(entry)?.node.work.replicas.get(id)?.raft.conf.voters;
      const isVoter = ({ nodeId, replicaId }: CatalogueEntry["replicas"][number]) =>
        state.member(nodeId)?.state === "active" && voters?.includes(replicaId) === true;
      return leaving.length === 0 && replicas.length === 3 && replicas.every(isVoter);
    };
    const open = this.several.running().flatMap(({ node }) => node.work.replicas.list());
    return open.length === 3 * entries.length && entries.every(isAsWanted);
  }

  hasEvenLeaders(topic: string): boolean {
    return this.isLed() && spreadOf(this.#leaderCounts(topic)) <= 1;
  }

  startWriters(): void {
    this.#isWriting = true;
    this.#writers = Promise.all(Array.from({ length: WRITERS }, () => this.#write()));
  }

  /** Every replica has every acknowledged record at its offset. */
  async verifyRecords(): Promise<void> {
    assert.ok(this.#acknowledged.size > 0, "nothing was appended");
    for (const { node, name: server } of this.several.running()) {
      for (const { entry } of node.work.replicas.list()) {
        const acknowledged = this.#acknowledged.get(entry.name);
        if (acknowledged === undefined) continue;
        const records = await this.several.run(readAll(node, entry.name));
        for (const [offset, text] of acknowledged) {
          assert.equal(records[offset], text, `offset ${offset} of ${entry.name} on ${server}`);
        }
      }
    }
  }

  async #write(): Promise<void> {
    const { clock } = this.several;
    const names = this.#entries().map(({ name }) => name);
    while (this.#isWriting) {
      const name = names[Math.floor(this.#random() * names.length)] ?? "";
      const beganMs = clock.monotonicMs();
      while (!(await this.#append(name))) await pause(clock, APPEND_PAUSE_MS);
      this.#outageMs = Math.max(this.#outageMs, clock.monotonicMs() - beganMs);
      await pause(clock, APPEND_PAUSE_MS);
    }
  }

  /** @returns false when the append has failed, or its server was killed before it responded */
  async #append(name: string): Promise<boolean> {
    const entry = this.#catalogue().state.get(name);
    const leader = entry && this.#leaderOf(entry);
    if (leader === undefined) return false;
    this.#recordCount += 1;
    const text = `record ${this.#recordCount}`;
    try {
      const appended = leader.node.topics.topic(name).produce({ records: texts(text) });
      const answer = await Promise.race([appended, pause(this.several.clock, 1_000)]);
      if (answer === undefined) return false;
      const records = this.#acknowledged.get(name) ?? new Map();
      assert.ok(!records.has(answer.firstOffset), `${name} has given an offset twice`);
      this.#acknowledged.set(name, records.set(answer.firstOffset, text));
      return true;
    } catch (error) {
      if (error instanceof ProglogError) return false;
      throw error;
    }
  }

  #checkMachines(): void {
    const { state } = this.#catalogue();
    for (const { name, replicas } of [...this.#entries(), { ...state.cluster, name: "_cluster" }]) {
      const voters = replicas.filter(({ role }) => role === "voter");
      const machines = voters.map(({ nodeId }) => machineOf(state.member(nodeId)?.address ?? ""));
      const wanted = Math.min(Math.max(3, voters.length), new Set(this.names.map(machineOf)).size);
      assert.equal(new Set(machines).size, wanted, `${name} is on ${machines}`);
    }
  }

  #leaderCounts(topic: string): number[] {
    return this.#countsOf(topic, (isLeader) => isLeader);
  }

  /** By running server: its open replicas of the topic that are selected. */
  #countsOf(topic: string, isCounted: (isLeader: boolean) => boolean): number[] {
    return this.several.running().map(({ node }) => {
      const open = node.work.replicas.list();
      const own = open.filter(({ entry }) => entry.name.startsWith(`${topic}~`));
      return own.filter(({ raft }) => isCounted(raft.isLeaderReady)).length;
    });
  }

  #leaderOf({ id, replicas, leaving }: CatalogueEntry): Server | undefined {
    const { state } = this.#catalogue();
    return [...replicas, ...leaving]
      .map(({ nodeId }) => this.several.servers.get(state.member(nodeId)?.address ?? ""))
      .find((server) => server?.opened?.work.replicas.get(id)?.raft.isLeaderReady);
  }

  #entries(): readonly CatalogueEntry[] {
    return this.#catalogue().state.entries();
  }

  /** That of the second server, which runs throughout. */
  #catalogue() {
    return this.several.node(this.names[1] ?? "").work.catalogue;
  }

  #messageCount(): number {
    return [...this.#counts].reduce((sum, { sentMessages }) => sum + sentMessages, 0);
  }
}

function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

function rangeOf(counts: readonly number[]): string {
  return `${Math.min(...counts)} to ${Math.max(...counts)}`;
}
