// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { assertShared, InvariantError, ProglogError } from "../../src/base/errors.ts";
import type { LocalReplica } from "../../src/cluster/replicas/reconciler.ts";
import { TaskRunner } from "../../src/cluster/task-runner.ts";
import type { Joined } from "../../src/service/kafka/groups/classic-group.ts";
import { Coordinator } from "../../src/service/kafka/groups/coordinator.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { ANYONE, joinRequest, NEVER } from "../kafka/groups/fake-cluster.ts";
import { Several, type StartOptions } from "../support/simulated/cluster.ts";
import { toBody } from "../topics/cleanup/mirror.ts";

const PRODUCTION = { onBrokenInvariant: "quarantine" } as const;
const ASSERTION = new InvariantError("planted");

function throwing(error: unknown): () => never {
  return () => {
    throw error;
  };
}

async function start(t: TestContext, options: StartOptions = PRODUCTION) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a", options);
  await cluster.create("orders");
  await cluster.clock.advance(1_000);
  const { failures, fs, lines } = cluster.server("a");
  lines.length = 0;
  const logged = (level: string) => lines.filter((line) => line.startsWith(level));
  const orders = node.work.replicas.find("orders");
  return { cluster, clock: cluster.clock, node, failures, fs, logged, orders };
}

test("a failed assertion in a task of the whole server stops the server", async (t) => {
  const { clock, failures, fs } = await start(t);
  fs.space = () => Promise.reject(ASSERTION);
  await clock.advance(11_000);
  assert.deepEqual(failures.splice(0), [ASSERTION]);
});

const PARTITION_WORK: Record<string, (replica: LocalReplica) => void> = {
  "the check of its files": ({ machine }) => {
    machine.lostFile = throwing(ASSERTION);
  },
  retention: ({ machine }) => {
    machine.closeOldSegment = throwing(ASSERTION);
  },
  "the planning of an erasure of keys": ({ handle, machine }) => {
    machine.tombstones.list = throwing(ASSERTION);
    void handle.produce({ records: [toBody({ key: "k", value: undefined })] });
  },
  "the erasure of keys": ({ handle, machine }) => {
    const begin = { value: () => Promise.reject(ASSERTION) };
    Object.defineProperties(machine.keyEraser, { isDue: { value: true }, begin });
    void handle.update({ eraseDeletedKeys: 1 }, []);
  },
  "the indexing of keys": ({ handle, machine }) => {
    machine.keys.catchUp = () => Promise.reject(ASSERTION);
    void handle.update({ prefixDelimiter: "/".charCodeAt(0) }, []);
  },
  "the sweep of transactions": ({ machine }) => {
    const open = { value: throwing(ASSERTION) };
    Object.defineProperties(machine.state.transactions, {
      openCount: { value: 1 },
      open,
    });
  },
};

for (const [work, plant] of Object.entries(PARTITION_WORK)) {
  test(`a failed assertion stops only the partition in ${work}`, async (t) => {
    const { cluster, clock, failures, node, orders } = await start(t);
    plant(orders);
    node.entriesApplied(orders.entry.id);
    await clock.advance(11_000);
    assert.equal(cluster.serves("a", "orders"), false);
    await cluster.append("default", "served");
    assert.deepEqual(failures, []);
  });
}

test("a failed assertion in the archive stops nothing, unless it concerns shared state", async (t) => {
  const { cluster, clock, failures, logged, node } = await start(t);
  node.work.archiver.watch = throwing(ASSERTION);
  await clock.advance(5_000);
  await cluster.append("orders", "served");
  assert.equal(logged("error").length, 1);
  node.work.archiver.watch = async () => assertShared(false, "shared");
  await clock.advance(1_000);
  assert.match(`${failures.splice(0)}`, /shared/);
});

test("a TypeError is logged in production, and fails a test", async (t) => {
  for (const options of [PRODUCTION, {}]) {
    const { clock, failures, fs, logged } = await start(t, options);
    fs.space = () => Promise.reject(new TypeError("planted"));
    await clock.advance(30_000);
    assert.equal(logged("error").length, 1);
    assert.equal(failures.splice(0).length, options === PRODUCTION ? 0 : 1);
  }
});

test("an operating error is retried, with one warning if it lasts", async (t) => {
  for (const error of [
    new ProglogError("NO_QUORUM", "planted"),
    Object.assign(new TypeError("planted"), { code: "ERR_INVALID_URL" }),
    new (class LibraryError extends Error {})("planted"),
  ]) {
    const { clock, failures, fs, logged } = await start(t, {});
    const { space } = fs;
    fs.space = () => Promise.reject(error);
    await clock.advance(50_000);
    assert.deepEqual(logged("warn"), []);
    await clock.advance(50_000);
    fs.space = space;
    await clock.advance(10_000);
    assert.equal(logged("warn A background task keeps failing").length, 1);
    assert.equal(logged("info A background task works again").length, 1);
    assert.deepEqual(failures, []);
    const isKnown = error instanceof ProglogError || "code" in error;
    assert.equal(logged("error").length === 0, isKnown);
  }
});

test("the replay at startup does not repeat an entry that a bug has interrupted", async (t) => {
  const { cluster } = await start(t);
  await cluster.append("orders", "once");
  cluster.kill("a");
  const { apply } = PartitionState.prototype;
  const restore = () => Object.assign(PartitionState.prototype, { apply });
  t.after(restore);
  PartitionState.prototype.apply = () => {
    restore();
    throw new TypeError("planted");
  };
  await assert.rejects(cluster.start("a", PRODUCTION));
  assert.match(`${cluster.server("a").failures.splice(0)}`, /planted/);
});

test("an idle node passes over its partitions at most 100 times a minute", async (t) => {
  const { clock, node, orders } = await start(t);
  await clock.advance(10_000);
  const { replicas } = node.work;
  const list = replicas.list.bind(replicas);
  let passCount = 0;
  replicas.list = () => {
    passCount += 1;
    return list();
  };
  const visited = new Set<string>();
  const { state } = orders.machine;
  for (const feature of ["decisions", "kafkaOffsets", "kafkaProducers"] as const) {
    const value = state[feature];
    Object.defineProperty(state, feature, { get: () => visited.add(feature) && value });
  }
  await clock.advance(60_000);
  assert.ok(passCount > 0 && passCount <= 100, `${passCount} passes`);
  assert.deepEqual([...visited], [], "unused features visit no partition");
});

test("a slow task neither overlaps itself nor delays others, and a stop waits for it", async (t) => {
  const { clock, node } = await start(t);
  const runner = new TaskRunner(node.work);
  const slow = Promise.withResolvers<void>();
  const events: string[] = [];
  const task = (name: string, everyMs: number, result?: Promise<void>) => {
    const run = () => {
      events.push(name);
      return result;
    };
    return { name, everyMs, run };
  };
  runner.start([
    task("slow", 100, slow.promise),
    { ...task("silent", 100, new Promise(() => {})), isDetached: true },
    task("quick", 100),
    { ...task("changed", 60_000), followsChanges: true },
  ]);
  runner.changed();
  runner.changed();
  await clock.advance(250);
  const closed = runner.close().then(() => events.push("closed"));
  await clock.advance(1_000);
  assert.deepEqual(events, ["changed", "slow", "silent", "quick", "quick"]);
  slow.resolve();
  await closed;
});

test("a failed assertion in the background work of Kafka's group coordinator stops the server", async (t) => {
  const { clock, cluster, failures, node } = await start(t);
  const { kafka } = node.cluster;
  const term = kafka.beginCoordinating();
  const coordinator = new Coordinator({
    ...{ term, clock, logger: SILENT_LOGGER, offsets: kafka.offsets },
    memory: kafka.coordinatorMemory(term),
    findTopic: () => undefined,
    topicNames: () => [],
  });
  const request = joinRequest({ sessionTimeoutMs: 6_000 });
  const joined = (await cluster.run(coordinator.join("billing", request, ANYONE, NEVER))) as Joined;
  const unnamed = { instanceId: undefined, protocolType: undefined, protocolName: undefined };
  await cluster.run(
    coordinator.sync("billing", { ...joined, ...unnamed, assignments: [] }, ANYONE, NEVER),
  );
  // The member's session expires, and no request waits for that change.
  term.save = () => Promise.reject(ASSERTION);
  await clock.advance(7_000);
  term.end();
  assert.deepEqual(failures.splice(0).slice(0, 1), [ASSERTION]);
});
