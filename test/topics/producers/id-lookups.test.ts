import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { encodeText } from "../../../src/base/bytes.ts";
import { hasReason, ProglogError } from "../../../src/base/errors.ts";
import { RELAY_PRODUCER_PREFIX } from "../../../src/base/job-identity.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { EvictedIds, FREED_RANGES_MAX } from "../../../src/topics/producers/evicted-ids.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { annotateBatch } from "../../../src/topics/records/server-headers.ts";
import { decodeEntry, encodeEntry } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { Acknowledgement } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendOpen } from "../../support/simulated/held-transactions.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";
import { applyCommand } from "../state/apply-command.ts";

// Goal: an ID holds for its window after the table has evicted it. Method: a table of 8 IDs, and files of 4 records.

const settings = { idTableSize: 8, keyFileRecords: 4 };
const NAMES = ["a", "b", "c"];

const range = (first: number, end: number) =>
  Array.from({ length: end - first }, (_, at) => first + at);

function batchOf(ids: readonly number[]) {
  const records = encodeRecords(ids.map((id) => ({ value: encodeText(`value ${id}.`) })));
  return { records, options: ids.map((id, index) => ({ index, id: `${id}` })) };
}

/** For each record of a batch, where it is or what it repeats. */
function offsetsOf({ firstOffset, duplicates = [] }: Acknowledgement, count: number): number[] {
  let next = firstOffset;
  return range(0, count).map(
    (at) => duplicates.find(({ index }) => index === at)?.offset ?? next++,
  );
}

/** The balancer may move the leadership at any time. */
function unlessMoved(error: ProglogError): undefined {
  if (error.reason !== "NOT_LEADER" || error.metadata["outcome"] !== "none") throw error;
}

const replicaOf = ({ node }: Pick<Life, "node">) => node.work.replicas.find("t");

async function append(life: Pick<Life, "node">, ids: readonly number[]): Promise<number[]> {
  return offsetsOf(await replicaOf(life).handle.produce(batchOf(ids)), ids.length);
}

/** The IDs below 40 are at their own offsets. */
async function withEvictedIds(): Promise<Life> {
  const life = await startNode({ settings });
  await life.node.topics.create("t", { deduplicationWindowMs: 100_000 });
  await append(life, range(0, 40));
  return life;
}

async function startCluster(t: TestContext, seed: number, deduplicationWindowMs: number) {
  // With even seeds, the IDs go to partial files first.
  const partial = seed % 2 === 0 && { keyFileRecords: 32, keyBufferBytes: 80 };
  const cluster = await Several.three(seed, { settings: { ...settings, ...partial } });
  t.after(() => cluster.closeAll());
  await cluster.create("t", { deduplicationWindowMs });
  await cluster.until(() => cluster.isReplicated("t"));
  return cluster;
}

for (const seed of [1, 2]) {
  test(`IDs agree with a map through failovers, damage, trims and cancellations (seed ${seed})`, async (t) => {
    const WINDOW_MS = 25_000;
    const random = makeRandom(seed);
    const draw = (max: number) => integerFrom(random, 0, max);
    const cluster = await startCluster(t, seed, WINDOW_MS);
    const known = new Map<number, { offset: number; timeUs: number }>();
    const counts = { evicted: 0, expired: 0, freed: 0, damaged: 0 };
    let [startOffset, nextOffset] = [0, 0];

    const check = (ids: readonly number[], answer: Acknowledgement, sentUs: number) => {
      for (const [at, offset] of offsetsOf(answer, ids.length).entries()) {
        const id = ids[at] ?? assert.fail();
        const first = known.get(id);
        const endUs = (first?.timeUs ?? 0) + 1_000 * WINDOW_MS;
        if (offset < nextOffset) {
          assert.equal(offset, first?.offset, `ID ${id} is no duplicate`);
          assert.ok(sentUs <= endUs, `ID ${id} has expired`);
          if (offset < nextOffset - settings.idTableSize) counts.evicted += 1;
          continue;
        }
        if (first !== undefined && first.offset >= startOffset) {
          assert.ok(answer.appendTimeUs > endUs, `ID ${id} is appended twice`);
          counts.expired += 1;
        }
        assert.equal(offset, nextOffset++);
        known.set(id, { offset, timeUs: answer.appendTimeUs });
      }
    };

    for (let round = 0; round < 40; round += 1) {
      const leader = await cluster.leads("t");
      const { handle } = replicaOf(leader);
      const batches = range(0, 1 + draw(4)).map(() => range(0, 1 + draw(11)).map(() => draw(250)));
      const sentUs = cluster.clock.wallUs();
      const answers = batches.map((ids) => handle.produce(batchOf(ids)).catch(unlessMoved));
      for (const [at, answer] of (await cluster.run(Promise.all(answers))).entries())
        if (answer !== undefined) check(batches[at] ?? [], answer, sentUs);

      for (const id of range(0, 4).map(() => draw(250))) {
        const offset = known.get(id)?.offset;
        if (offset === undefined || offset < startOffset) continue;
        const freeing = handle.delays.forgetId(offset).then(() => true, unlessMoved);
        if (!(await cluster.run(freeing))) continue;
        known.delete(id);
        counts.freed += 1;
      }
      const [name = "", action] = [NAMES[draw(2)], draw(9)];
      if (action === 0) {
        startOffset = Math.max(startOffset, nextOffset - 150);
        await cluster.run(handle.trim(startOffset).catch(unlessMoved));
      } else if (action <= 2) {
        cluster.cutPower(leader.name);
        await cluster.leads("t");
        await cluster.start(leader.name, { settings });
      } else if (action === 3) {
        await cluster.stop(name);
        for (const path of cluster.server(name).fs.dump().keys())
          if (path.endsWith(".ids") && random() < 0.5) {
            await cluster.damage(name, path, 3);
            counts.damaged += 1;
          }
        await cluster.start(name, { settings });
      }
      await cluster.clock.advance(draw(2_000));
    }
    assert.ok(Math.min(...Object.values(counts)) > 0, JSON.stringify(counts));
    const stateOn = (name: string) => replicaOf(cluster.server(name)).machine.state;
    await cluster.until(() =>
      NAMES.every((name) => cluster.serves(name, "t") && stateOn(name).nextOffset === nextOffset),
    );
  });
}

test("followers keep the index, and delete it after the window", async (t) => {
  const cluster = await startCluster(t, 1, 60_000);
  const filesOn = (name: string) => cluster.files(name, "t").filter((one) => one.endsWith(".ids"));
  const first = await cluster.leads("t");
  await cluster.run(append(first, [0]));
  await cluster.clock.advance(5_000);
  assert.deepEqual(NAMES.flatMap(filesOn), []);
  await cluster.run(append(first, range(0, 40)));
  await cluster.until(() => NAMES.every((name) => filesOn(name).length === 10));

  await cluster.stop(first.name);
  const second = await cluster.leads("t");
  const { mock } = t.mock.method(replicaOf(second).machine.unfiltered, "readKept");
  assert.deepEqual(await cluster.run(append(second, [40])), [40]);
  assert.equal(mock.callCount(), 0);
  assert.deepEqual(await cluster.run(append(second, [3, 41])), [3, 41]);

  await cluster.clock.advance(61_000);
  assert.deepEqual(await cluster.run(append(second, [3])), [42]);
  await cluster.until(() => filesOn(second.name).length === 0);
});

test("a leader that cannot read a record refuses new IDs until it can", async (t) => {
  const cluster = await startCluster(t, 1, 60_000);
  const leader = await cluster.leads("t");
  await cluster.run(append(leader, range(0, 40)));
  const { machine } = replicaOf(leader);
  const read = machine.unfiltered.readKept.bind(machine.unfiltered);
  const { mock } = t.mock.method(machine.unfiltered, "readKept", ((offset, limits) => {
    if (offset === 5) return Promise.reject(new ProglogError("STORE_CORRUPT", "It is corrupt"));
    return read(offset, offset < 5 ? { ...limits, recordsMax: 1 } : limits);
  }) satisfies typeof read);
  await cluster.run(machine.discardIndexes());
  await assert.rejects(cluster.run(append(leader, [5])), (error) =>
    hasReason(error, "STORE_CORRUPT"),
  );
  mock.restore();
  assert.deepEqual(await cluster.run(append(leader, [5, 40])), [5, 40]);
});

test("batches keep their order behind a search, and a caller that gives up leaves at once", async (t) => {
  const life = await withEvictedIds();
  const { handle, machine } = replicaOf(life);
  const index = machine.idIndex ?? assert.fail();
  const [find, gate] = [index.find.bind(index), Promise.withResolvers<void>()];
  t.mock.method(index, "find", ((...input) =>
    gate.promise.then(() => find(...input))) satisfies typeof find);
  const caller = new AbortSource();
  const first = append(life, [40, 1]);
  const abandoned = handle.produce(batchOf([41]), { caller });
  const plain = handle.produce({ records: batchOf([0]).records });
  const flood = append(life, range(100, 130));
  const repeat = append(life, [40, 100, 41]);
  caller.abort(new ProglogError("CANCELED", "The caller has left"));
  await assert.rejects(abandoned, ({ metadata }: ProglogError) => metadata["outcome"] === "none");
  gate.resolve();
  assert.deepEqual(await first, [40, 1]);
  assert.equal((await plain).firstOffset, 41);
  assert.deepEqual(await flood, range(42, 72));
  assert.deepEqual(await repeat, [40, 42, 72]);
});

test("a producer's retry gets its first response, and a relay's canceled ID stays in use", async () => {
  const life = await withEvictedIds();
  const { handle } = replicaOf(life);
  const id = `${RELAY_PRODUCER_PREFIX}outbox`;
  const { epoch } = await handle.openProducer(id);
  const batch = { ...batchOf([2, ...range(40, 70), 41]), producer: { id, epoch, sequence: 0 } };
  const first = await handle.produce(batch);
  assert.deepEqual(await handle.produce(batch), { ...first, duplicate: true });
  await handle.delays.forgetId(45);
  const repeat = await handle.produce({ ...batchOf([45]), producer: { id, epoch, sequence: 1 } });
  assert.deepEqual([repeat.firstOffset, repeat.appendTimeUs], [45, first.appendTimeUs]);
});

test("the ID of a transaction is found after its commit and eviction, but not after an abort", async () => {
  const life = await withEvictedIds();
  const open = (id: number) => {
    const { records, options } = batchOf([id]);
    return appendOpen(life.node, "t", [records.bytes], options);
  };
  const [kept, aborted] = [await open(40), await open(41)];
  await append(life, range(42, 70));
  await assert.rejects(append(life, [40]), { reason: "TRANSACTION_PENDING" });
  await kept("commit");
  await aborted("abort");
  await append(life, range(70, 100));
  assert.deepEqual(await append(life, [40, 41]), [40, 100]);
});

test("a restore to any time knows the evicted IDs, and those that were freed", async () => {
  const life = await withEvictedIds();
  const store = new MemoryStore();
  await replicaOf(life).handle.delays.forgetId(7);
  await backUpTopic(store, sourceOf(life.node, "t"), 0);
  await life.clock.advance(1_000);
  const { appendTimeUs } = await replicaOf(life).handle.produce(batchOf(range(40, 70)));
  await life.clock.advance(1_000);
  await append(life, range(70, 100));
  await backUpTopic(store, sourceOf(life.node, "t"), 0);
  for (const [timeUs, expected] of [
    [appendTimeUs + 1_000, [1, 41, 70, 71]],
    [undefined, [1, 41, 71, 100]],
  ] as const) {
    const other = await startNode({ seed: 3, settings });
    await restoreAll(store, other.node, timeUs);
    assert.deepEqual(await append(other, [1, 41, 71, 7]), expected);
  }
});

test("a batch is refused if an ID from after its look-up was evicted", () => {
  let state = PartitionState.empty({});
  const apply = (ids: readonly number[], endOffset?: number) => {
    const { records, options } = batchOf(ids);
    const batch = annotateBatch(records, { options, writer: undefined, isStamped: false });
    const lookup = endOffset === undefined ? undefined : { tableSize: 8, endOffset, found: [] };
    const unused = { expectedNextOffset: undefined, producer: undefined, fencingToken: undefined };
    const entry = encodeEntry([{ kind: "append", ...unused, ...batch, lookup }], 1);
    state = PartitionState.decode(state.encode());
    return applyCommand(state, decodeEntry(entry).commands[0] ?? assert.fail(), 2).kind;
  };
  // Without a look-up, the state stays as 0.21.0 has it.
  assert.equal(apply(range(0, 20)), "appended");
  assert.deepEqual([state.ids.count, state.ids.evicted], [20, undefined]);
  assert.equal(apply(range(20, 40), 20), "appended");
  assert.deepEqual([state.ids.evicted?.firstOffset, state.ids.evicted?.endOffset], [0, 32]);
  assert.deepEqual(
    [apply([21], 20), apply([21]), apply([40], 32)],
    ["refused", "refused", "appended"],
  );
});

test("too many freed IDs end the window of the oldest, and none of them counts again", () => {
  const evicted = new EvictedIds(0);
  const freed = range(0, FREED_RANGES_MAX + 1).map((number) => 2 * number);
  for (let end = 1; end <= 200; end += 1) evicted.add(end * 5_000, end);
  evicted.free(freed);
  assert.ok(freed.every((offset) => !evicted.covers(offset) || evicted.isFreed(offset)));
  assert.deepEqual([evicted.covers(1), evicted.covers(FREED_RANGES_MAX + 1)], [false, true]);
  evicted.expire(151);
  assert.deepEqual([evicted.covers(700_000), evicted.covers(750_000)], [false, true]);
});
