import assert from "node:assert/strict";
import type { Log, LogRecord, RunOptions } from "proglog";
import { type Admin, createAdmin } from "proglog/admin";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import type { ServerConnection } from "../../../src/cli/server-connection.ts";
import { seededCore } from "../../../src/testing/open-server.ts";
import { makeRandom } from "../../../src/testing/random.ts";
import { settle } from "../../../src/testing/sim-clock.ts";
import { isRunning, type Machine } from "../../../src/testing/sim-machine.ts";
import { Cluster } from "./product/cluster.ts";

/* Whole servers in simulated time, with the partitioned topic `events`. */

export const COUNT = 6;
export const NAMES = { topic: "events", group: "g" };
const RUN_MS_MAX = 600_000;

export const keysIn = (partition: number) =>
  Array.from({ length: 400 }, (_, at) => `key-${at}`).filter(
    (key) => partitionOfKey(Buffer.from(key), COUNT) === partition,
  );
export const keyIn = (partition: number) => keysIn(partition)[0] ?? "";

export class PartitionedClients {
  readonly cluster: Cluster;
  readonly rpc: ServerConnection;
  readonly log: Log;
  readonly admin: Admin;
  workerCalls = 0;
  readonly #stop = new AbortController();
  readonly #runs: Promise<void>[] = [];

  constructor(cluster: Cluster) {
    const host = cluster.addHost("client");
    this.cluster = cluster;
    this.rpc = host.services(cluster.administratorToken);
    this.log = host.connect(cluster.administratorToken);
    this.admin = createAdmin(this.log);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.cluster.clock.schedule(ms, resolve));
  }

  async until(isTrue: () => unknown): Promise<void> {
    while (!(await isTrue())) await this.sleep(200);
  }

  async produce(keys: readonly string[], value = ""): Promise<void> {
    const records = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from(value) }));
    await this.rpc.log.produce({ topic: "events", records });
  }

  leaderOf(partition: number): Machine {
    const leader = this.cluster.machines.find((machine) => {
      const view = this.cluster.nodeOf(machine)?.cluster;
      return view?.routePartition({ topic: `events~${partition}` }, "leader").kind === "here";
    });
    assert.ok(leader !== undefined);
    return leader;
  }

  work(
    handle: (record: LogRecord, attempt: number) => unknown,
    options: RunOptions = {},
    token = this.cluster.administratorToken,
  ): void {
    const host = this.cluster.addHost(`worker-${this.#runs.length}`);
    const open = host.http.open.bind(host.http);
    host.http.open = (address, fields) => {
      this.workerCalls += 1;
      return open(address, fields);
    };
    const log = host.connect(token);
    const running = log
      .topic("events")
      .group("g")
      .run(async (record, { attempt }) => void (await handle(record, attempt)), {
        ...options,
        signal: this.#stop.signal,
      });
    this.#runs.push(running);
  }

  async stopWorkers(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#runs);
  }

  async ready(seconds = 0n): Promise<number[]> {
    const request = { ...NAMES, wait: { seconds } };
    const answer = await this.rpc.groups.findReadyPartitions(request, { timeoutMs: 70_000 });
    return answer.readyPartitions;
  }
}

export function filesWith({ cluster }: PartitionedClients, text: string): string[] {
  return cluster.machines.flatMap(({ disk, name }) =>
    [...disk.dump()]
      .filter(([, bytes]) => Buffer.from(bytes).includes(text))
      .map(([path]) => `${name}:${path}`),
  );
}

export async function simulated(
  seed: number,
  replicationFactor: number,
  play: (world: PartitionedClients) => Promise<void>,
  serverCount = 3,
  hasZones = false,
) {
  await import("../../../npm/gen/sdk/groups/group.js" as string);
  const failures: string[] = [];
  const cluster = new Cluster({
    serverCount,
    hasZones,
    hasSmallCache: false,
    random: makeRandom(seed),
    core: await seededCore(seed),
    report: (text) => failures.push(text),
    trace() {},
    logger: () => SILENT_LOGGER,
  });
  const world = new PartitionedClients(cluster);
  let isDone = false;
  const result = (async () => {
    for (const machine of cluster.machines) machine.start();
    await world.until(() => cluster.machines.every(isRunning));
    await world.sleep(1_000);
    const settings = { partitions: COUNT, replicationFactor };
    await world.rpc.topics.createTopic({ topic: "events", settings });
    await play(world);
    await world.stopWorkers();
  })().finally(() => {
    isDone = true;
  });
  result.catch(() => {});
  try {
    while (!isDone) {
      await settle();
      cluster.clock.next();
      assert.ok(cluster.clock.monotonicMs() < RUN_MS_MAX, "The run does not end");
    }
    await result;
    assert.deepEqual(failures, []);
  } finally {
    for (const machine of cluster.machines) machine.kill();
  }
}

export const failsWith = (call: Promise<unknown>, reason: string, message = /./) =>
  assert.rejects(call, (thrown) => {
    assert.equal(failureOf(thrown).reason, reason);
    assert.match(failureOf(thrown).message, message);
    return true;
  });
