// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { KIB } from "../../src/base/units.ts";
import { ReplicaRepair } from "../../src/cluster/replicas/repair.ts";
import { GroupService, JobState, Outcome } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../src/gen/proglog/v1/record_pb.ts";
import { FETCH } from "../../src/kafka/gen/messages.ts";
import { SystemRandom } from "../../src/platform/runtime.ts";
import type { RequestContext } from "../../src/service/context.ts";
import { Log } from "../../src/storage/log.ts";
import { KeyedRun } from "../../src/topics/keys/keyed-run.ts";
import { PartitionReader } from "../../src/topics/reading/reader.ts";
import { RecentRecords } from "../../src/topics/reading/recent-records.ts";
import { fetchFrom, readBatches } from "../kafka/support/batches.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually } from "../support/eventually.ts";
import { GRPC } from "../support/in-process/api.ts";
import { startClusterApi } from "../support/in-process/fake-cluster-api.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";
import { keyed } from "../support/keyed-records.ts";
import { appendOpen } from "../support/simulated/held-transactions.ts";

// A call that waits for one topic must not hold the memory that calls for other topics need.

const topic = "events";
const key = encodeText("wanted");

/** One reservation fills each of these budgets. */
const LIMITS = { answerBytesMax: 64 * KIB, itemBytesMax: 16 * KIB };
const FILE_RECORDS = 16;

type Scene = Awaited<ReturnType<typeof start>>;

/** The topic has several key files' worth of records, none of them indexed. Only its first record has the wanted key. */
async function start(t: TestContext) {
  const calls: RequestContext[] = [];
  const hook = (call: RequestContext) => void calls.push(call);
  const settings = { keyFileRecords: FILE_RECORDS };
  const { node, port } = await startNodeApi(
    t,
    { limits: LIMITS, hook, kafka: { random: new SystemRandom() } },
    settings,
  );
  await node.topics.create(topic, {});
  const transport = GRPC.open(port);
  const log = createClient(LogService, transport);
  const others = Array.from({ length: 3 * FILE_RECORDS }, (_, at) => ({
    key: encodeText(`${at}`),
  }));
  await log.produce({ topic, records: [{ key, value: encodeText("first") }, ...others] });
  await log.produce({ topic: "default", records: [{}] });
  const url = `http://127.0.0.1:${port}/streams/${topic}`;
  const kafka = async () => {
    const client = await WireClient.connect(`127.0.0.1:${port}`);
    t.after(() => client.close());
    return client;
  };
  return { calls, groups: createClient(GroupService, transport), kafka, log, node, url };
}

/** Holds work back until the test opens it. */
class Gate {
  isReached = false;
  readonly #opened = Promise.withResolvers<void>();
  readonly open = () => this.#opened.resolve();

  pass(): Promise<void> {
    this.isReached = true;
    return this.#opened.promise;
  }
}

function replace<T extends object, Name extends keyof T>(
  t: TestContext,
  target: T,
  name: Name,
  wrap: (original: T[Name]) => T[Name],
): void {
  const original = target[name];
  target[name] = wrap(original);
  t.after(() => {
    target[name] = original;
  });
}

/** Holds back the reads with which the records below an offset are indexed. */
function holdIndexing(t: TestContext, before = Number.POSITIVE_INFINITY): Gate {
  const gate = new Gate();
  replace(t, PartitionReader.prototype, "readKept", (readKept) => {
    return async function (this: PartitionReader, offset, limits) {
      if (limits.givesBack === true && offset < before) await gate.pass();
      return await readKept.call(this, offset, limits);
    };
  });
  return gate;
}

/** Checks that other topics are served while `work` waits at the gate. @returns the result of `work` */
async function besideOthers<T>({ calls, log }: Scene, gate: Gate, work: () => Promise<T>) {
  calls.length = 0;
  const working = work();
  working.catch(() => {}); // a check below may fail first
  try {
    await eventually("the call to wait", () => gate.isReached);
    await eventually("its reservation to be released", () =>
      calls.some(({ isAnswered, share }) => !isAnswered && share?.heldBytes === 0),
    );
    assert.equal(calls[0]?.budgets.items?.served.bytes, 0);
    assert.equal((await log.consume({ topic: "default" })).records.length, 1);
    assert.deepEqual(await firstOffsets(log.consumeStream({ topic: "default" })), [0n]);
  } finally {
    gate.open();
  }
  return await working;
}

interface Records {
  readonly records: readonly { readonly offset: bigint }[];
}

async function firstOffsets(responses: AsyncIterable<Records>): Promise<bigint[]> {
  for await (const { records } of responses)
    if (records.length > 0) return records.map(({ offset }) => offset);
  return [];
}

/** A search by key returns after a second, also without records. */
async function* repeated(call: () => Promise<Records>): AsyncGenerator<Records> {
  for (;;) yield await call();
}

const direction = ReadDirection.NEWEST_FIRST;

const READS_BY_KEY: Record<string, (log: Scene["log"]) => AsyncIterable<Records>> = {
  Consume: (log) => repeated(() => log.consume({ topic, key })),
  "Consume, newest first,": (log) => repeated(() => log.consume({ topic, key, direction })),
  ConsumeStream: (log) => log.consumeStream({ topic, key }),
  "ConsumeStream, newest first,": (log) => log.consumeStream({ topic, key, direction }),
};

for (const [name, read] of Object.entries(READS_BY_KEY)) {
  test(`${name} holds no memory while it waits for the key index`, async (t) => {
    const scene = await start(t);
    const offsets = await besideOthers(scene, holdIndexing(t), () => firstOffsets(read(scene.log)));
    assert.deepEqual(offsets, [0n]);
  });
}

const READS_BY_PREFIX: typeof READS_BY_KEY = {
  Consume: (log) => repeated(() => log.consume({ topic, key, keyIsPrefix: true })),
  ConsumeStream: (log) => log.consumeStream({ topic, key, keyIsPrefix: true }),
  ListKeys: (log) => repeated(() => log.listKeys({ topic, keyPrefix: key })),
};

for (const [name, read] of Object.entries(READS_BY_PREFIX)) {
  test(`${name} holds no memory while it waits for the index of prefixes`, async (t) => {
    const scene = await start(t);
    const gate = holdIndexing(t);
    // The wanted key ends with this delimiter.
    await scene.node.topics.update(topic, { prefixDelimiter: key.at(-1) ?? 0 }, []);
    assert.deepEqual(await besideOthers(scene, gate, () => firstOffsets(read(scene.log))), [0n]);
  });
}

const LAST_ONE = { case: "lastRecords", value: 1n } as const;

const READS_OF_LAST: typeof READS_BY_KEY = {
  "Consume by key": (log) => repeated(() => log.consume({ topic, key, start: LAST_ONE })),
  "Consume by prefix": (log) =>
    repeated(() => log.consume({ topic, key, keyIsPrefix: true, start: LAST_ONE })),
  "ConsumeStream by prefix": (log) =>
    log.consumeStream({ topic, key, keyIsPrefix: true, start: LAST_ONE }),
};

for (const [name, read] of Object.entries(READS_OF_LAST)) {
  test(`${name} reserves memory while it counts the last records, but not while it waits for an index`, async (t) => {
    const scene = await start(t);
    const heldBytes: number[] = [];
    replace(t, KeyedRun.prototype, "add", (add) => {
      return function (this: KeyedRun, run) {
        heldBytes.push(scene.calls[0]?.share?.heldBytes ?? 0);
        add.call(this, run);
      };
    });
    const gate = holdIndexing(t);
    await scene.node.topics.update(topic, { prefixDelimiter: key.at(-1) ?? 0 }, []);
    assert.deepEqual(await besideOthers(scene, gate, () => firstOffsets(read(scene.log))), [0n]);
    assert.ok((heldBytes[0] ?? 0) > 0);
  });
}

test("a later page of ListKeys holds no memory while it waits for the key index", async (t) => {
  const scene = await start(t);
  const { nextPageToken: pageToken } = await scene.log.listKeys({ topic, pageSize: 1 });
  const offsets = await besideOthers(scene, holdIndexing(t), () =>
    firstOffsets(repeated(() => scene.log.listKeys({ topic, pageSize: 20, pageToken }))),
  );
  assert.deepEqual([offsets.length, offsets[0]], [20, 47n]);
});

test("a read by key holds no memory while it waits for the index of tombstones", async (t) => {
  const scene = await start(t);
  const gate = holdIndexing(t);
  await scene.node.topics.update(topic, { eraseDeletedKeys: 1 }, []);
  const read = () => firstOffsets(repeated(() => scene.log.consume({ topic, key })));
  assert.deepEqual(await besideOthers(scene, gate, read), [0n]);
});

test("GetLatest holds no memory while one of its keys waits for the index, and then returns all", async (t) => {
  const scene = await start(t);
  const keys = ["47", "46", "wanted", "missing", "20"].map(encodeText);
  const { results } = await besideOthers(scene, holdIndexing(t, FILE_RECORDS), () =>
    scene.log.getLatest({ topic, keys }),
  );
  const offsets = results.map(({ record }) => record?.offset);
  assert.deepEqual(offsets, [48n, 47n, 0n, undefined, 21n]);
});

test("GetLatest that has waited for the index returns the keys that fit, as any other", async (t) => {
  const { log } = await start(t);
  const request = { topic, keys: ["1", "missing", "2", "3", "4"].map(encodeText) };
  const waited = await log.getLatest({ ...request, maxBytes: 50 });
  assert.ok(waited.results.length > 1 && waited.results.length < request.keys.length);
  await log.getLatest(request);
  assert.deepEqual(await log.getLatest({ ...request, maxBytes: 50 }), waited);
});

test("a call that has waited for the index reserves its memory again before it reads", async (t) => {
  const { calls, log } = await start(t);
  const gate = holdIndexing(t);
  const latest = log.getLatest({ topic, keys: [key] });
  await eventually("the call to wait", () => gate.isReached);
  const share = calls.at(-1)?.share;
  const heldBytes = new Set<number | undefined>();
  replace(t, PartitionReader.prototype, "readScattered", (readScattered) => {
    return function (this: PartitionReader, offsets, limits) {
      heldBytes.add(share?.heldBytes);
      return readScattered.call(this, offsets, limits);
    };
  });
  gate.open();
  await latest;
  assert.deepEqual([...heldBytes], [1_024 * KIB]);
});

test("a read by key that has found records returns them instead of waiting for the index", async (t) => {
  const { log } = await start(t);
  await eventually("the first record", async () => {
    return (await log.consume({ topic, key, maxRecords: 1 })).records.length === 1;
  });
  const gate = new Gate();
  replace(t, PartitionReader.prototype, "readKept", (readKept) => {
    return async function (this: PartitionReader, offset, limits) {
      await gate.pass();
      return await readKept.call(this, offset, limits);
    };
  });
  const { records } = await log.consume({ topic, key }, { timeoutMs: 60_000 }).finally(gate.open);
  assert.equal(records.length, 1);
});

test("a read behind an open transaction holds no memory while it waits for the key index", async (t) => {
  const scene = await start(t);
  await appendOpen(scene.node, topic, [keyed("other", "")]);
  // A read as of an offset above the stable one first searches the open records for its keys.
  const { results } = await besideOthers(scene, holdIndexing(t), () =>
    scene.log.getLatest({ topic, keys: [key], readOffset: 50n }),
  );
  assert.equal(results[0]?.record?.offset, 0n);
});

test("RegisterSchedule holds no memory while it waits for the key index", async (t) => {
  const scene = await start(t);
  await besideOthers(scene, holdIndexing(t), () =>
    scene.groups.registerSchedule({ topic, name: "daily" }),
  );
});

test("GetJob holds no memory while it waits for the key index", async (t) => {
  const scene = await start(t);
  const { groups, log } = scene;
  await groups.createGroup({ topic, group: "g" });
  const recordOptions = [{ index: 0, due: { case: "delay", value: { seconds: 600n } } } as const];
  const { firstOffset: offset } = await log.produce({ topic, records: [{ key }], recordOptions });
  await groups.cancelDelayed({ topic, offsets: [offset] });
  const { job } = await besideOthers(scene, holdIndexing(t), () =>
    groups.getJob({ topic, group: "g", offset }),
  );
  assert.equal(job?.state, JobState.CANCELED);
});

for (const method of ["PUT", "POST"]) {
  test(`a ${method} of many messages to a stream holds no memory while it waits for the key index`, async (t) => {
    const scene = await start(t);
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify(Array.from({ length: 100 }, (_, at) => ({ at })));
    const write = (name: string) => fetch(`${scene.url}/${name}`, { method, headers, body });
    // Only one of them has room for its messages when the index is ready.
    const responses = await besideOthers(scene, holdIndexing(t), () =>
      Promise.all(["a", "b", "c"].map(write)),
    );
    for (const { ok, url } of responses) {
      assert.ok(ok);
      assert.equal(await (await fetch(url)).text(), body);
    }
  });
}

/** Makes a record corrupt, and holds back its repair. */
function holdRepair(t: TestContext, damagedOffset: number, succeeds = true): Gate {
  const gate = new Gate();
  let isRepaired = false;
  replace(t, RecentRecords.prototype, "read", () => () => undefined);
  replace(t, RecentRecords.prototype, "readEntry", () => () => undefined);
  replace(t, RecentRecords.prototype, "addTo", () => () => false);
  replace(t, Log.prototype, "readRun", () => async () => undefined);
  replace(t, Log.prototype, "readScattered", () => async () => 0);
  replace(t, Log.prototype, "readFrames", (readFrames) => {
    return async function (this: Log, from, limits) {
      if (isRepaired || from > damagedOffset) return await readFrames.call(this, from, limits);
      if (from === damagedOffset) throw new ProglogError("STORE_CORRUPT", "Damaged");
      return await readFrames.call(this, from, { ...limits, recordsMax: damagedOffset - from });
    };
  });
  replace(t, ReplicaRepair.prototype, "repair", () => async () => {
    await gate.pass();
    isRepaired = succeeds;
    return succeeds;
  });
  return gate;
}

for (const name of ["Consume", "ConsumeStream"]) {
  test(`${name} holds no memory while it waits for a repair`, async (t) => {
    const scene = await start(t);
    const { log } = scene;
    const gate = holdRepair(t, 5);
    let count = 0;
    const consume = () => log.consume({ topic, start: { case: "offset", value: BigInt(count) } });
    await besideOthers(scene, gate, async () => {
      const responses = name === "Consume" ? repeated(consume) : log.consumeStream({ topic });
      for await (const { records } of responses) {
        for (const { offset } of records) assert.equal(offset, BigInt(count++));
        if (count > 3 * FILE_RECORDS) break;
      }
    });
  });
}

for (const succeeds of [true, false]) {
  test(`a Fetch holds no memory during a repair that ${succeeds ? "succeeds" : "fails"}`, async (t) => {
    const scene = await start(t);
    const client = await scene.kafka();
    const gate = holdRepair(t, 5, succeeds);
    const topics = [
      { topic, partitions: [{ fetchOffset: 5, partitionMaxBytes: KIB }] },
      { topic: "default", partitions: [{ partitionMaxBytes: KIB }] },
    ];
    const { responses } = await client.call(FETCH, { topics }, 12);
    const partitions = responses.flatMap((response) => response.partitions);
    const counts = partitions.map((one) => [
      one.errorCode,
      readBatches(one.records).records.length,
    ]);
    assert.deepEqual(counts, [
      [0, 0],
      [0, 1],
    ]);
    const { errorCode, records } = await besideOthers(scene, gate, async () => {
      for (;;) {
        const fetched = await fetchFrom(client, topic, 5);
        if (fetched.errorCode !== 0 || fetched.records.length > 0) return fetched;
      }
    });
    assert.deepEqual(
      [errorCode === 0, records[0]?.offset],
      succeeds ? [true, 5] : [false, undefined],
    );
  });
}

for (const isRedelivery of [false, true]) {
  test(`Receive holds no memory while ${isRedelivery ? "its response" : "a scan"} waits for a repair`, async (t) => {
    const scene = await start(t);
    const { groups } = scene;
    const member = { topic, group: "g", member: "m" };
    await groups.createGroup({ topic, group: "g" });
    const receive = (maxRecords: number) =>
      groups.receive({ ...member, maxRecords, wait: { seconds: 30n } });
    if (isRedelivery) {
      const { deliveryId } = await receive(6);
      const settlements = [{ deliveryId, offsets: [5n], outcome: Outcome.RELEASED }];
      await groups.settle({ ...member, settlements });
    }
    const { records } = await besideOthers(scene, holdRepair(t, 5), () =>
      receive(isRedelivery ? 1 : 6),
    );
    assert.ok(records.some(({ record }) => record?.offset === 5n));
  });
}

test("an append with IDs holds no memory for them while it waits for a leader", async (t) => {
  const calls: RequestContext[] = [];
  const hook = (call: RequestContext) => void calls.push(call);
  const server = await startClusterApi(t, "one", { limits: LIMITS, hook });
  await server.topics.create(topic, {});
  server.cluster.lead(topic, { kind: "unknown" });
  const { log } = server.clients();
  const recordOptions = Array.from({ length: 10 }, (_, index) => ({ index, id: `${index}` }));
  const batch = { records: recordOptions.map(() => ({})), recordOptions };
  const waiting = log.produce({ topic, ...batch }, { timeoutMs: 600_000 });
  await eventually("the append to be routed", () => calls[0]?.partition !== undefined);
  await log.produce({ topic: "default", ...batch });

  const items = calls[0]?.budgets.items?.served;
  assert.ok(items?.tryTake("another", LIMITS.itemBytesMax));
  server.cluster.lead(topic, { kind: "here" });
  await eventually("the append to wait for memory again", () => items?.hasWaiting === true);
  items?.release("another", LIMITS.itemBytesMax);
  assert.equal((await waiting).lastOffset, 9n);
});
