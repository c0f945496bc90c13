import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import type { ProglogError } from "../../../src/base/errors.ts";
import { RELAY_PRODUCER_PREFIX } from "../../../src/base/job-identity.ts";
import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { DELETIONS_MAX } from "../../../src/topics/producers/ended-ids.ts";
import { withMark } from "../../../src/topics/records/erasing-mark.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { Acknowledgement, ProduceBatch } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { advanceThrough } from "../../support/simulated/clock.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendOpen } from "../../support/simulated/held-transactions.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";
import { toBody } from "../cleanup/mirror.ts";

// Goal: an erasing tombstone ends the record IDs of its key, and no others. Method: a table of 8 IDs.

const settings = { idTableSize: 8, keyFileRecords: 4 };

/** `ann:1` is a record of that key with the ID 1. `-ann` is its tombstone, and `-ann:2` one with an ID. */
function batchOf(texts: readonly string[]) {
  const parsed = texts.map((text) => text.replace("-", "").split(":"));
  const records = parsed.map(([key = ""], at) =>
    toBody({ key, value: texts[at]?.startsWith("-") ? undefined : "value" }),
  );
  const options = parsed.flatMap(([, id], index) => (id === undefined ? [] : { index, id }));
  return { records, options: options.length === 0 ? undefined : options };
}

const replicaOf = ({ node }: Pick<Life, "node">) => node.work.replicas.find("t");

/** For each record, "new" or the offset that it repeats. */
function verdictsOf({ duplicates = [] }: Acknowledgement, texts: readonly string[]): string {
  return texts.map((_, at) => duplicates.find(({ index }) => index === at)?.offset ?? "new").join();
}

function appenderOf(life: Pick<Life, "node">) {
  return async (line: string, more: Partial<ProduceBatch> = {}) => {
    const texts = line.split(" ");
    return verdictsOf(await replicaOf(life).handle.produce({ ...batchOf(texts), ...more }), texts);
  };
}

async function begin(t: TestContext, eraseDeletedKeys = ERASE_AUTO, idTableSize = 8) {
  const life = await startNode({ settings: { idTableSize } });
  t.after(() => life.node.close());
  await life.node.topics.create("t", { eraseDeletedKeys });
  const open = (line: string) => {
    const { records, options } = batchOf(line.split(" "));
    return appendOpen(life.node, "t", records, options);
  };
  return { ...life, ...replicaOf(life), append: appenderOf(life), open };
}

const many = (count: number, textOf: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => textOf(at)).join(" ");

test("a deletion ends the IDs of its key, also within a batch", async (t) => {
  const { append } = await begin(t);
  await append("ann:1 bob:1");
  await append("-ann");
  assert.equal(await append("ann:1 bob:1 ann:1"), "new,1,3");
  assert.equal(await append("ann:1 -ann ann:1 ann:1 -bob"), "3,new,new,5,new");
  assert.equal(await append("ann:1 bob:1"), "5,new");
});

test("a repeated tombstone stays a duplicate, and a repeated batch brings nothing back", async (t) => {
  const { append } = await begin(t);
  await append("ann:1 -ann:2");
  assert.equal(await append("ann:1 -ann:2"), "0,1");
  assert.equal(await append("-ann:2 ann:1"), "1,new");
  assert.equal(await append("-ann:2 ann:1"), "1,2");
  await append("-ann");
  assert.equal(await append("-ann:2"), "1");
});

test("only a tombstone that erases ends IDs", async (t) => {
  const copy = { records: [withMark(toBody({ key: "ann", value: undefined }), true)] };
  for (const [mode, more, expected] of [
    [ERASE_OFF, {}, "0"],
    [ERASE_AUTO, copy, "0"],
    [ERASE_AUTO, { isFromKafka: true }, "0"],
    [ERASE_ON, { isFromKafka: true }, "new"],
  ] as const) {
    const { append } = await begin(t, mode);
    await append("ann:1");
    await append("-ann", more);
    assert.equal(await append("ann:1"), expected);
  }
});

test("a deletion in a transaction ends IDs at its commit, including those of open transactions", async (t) => {
  const { append, open } = await begin(t);
  const adding = await open("bob:1");
  await append("-bob");
  await adding("commit");
  assert.equal(await append("bob:1 ann:1"), "new,new");
  await (await open("-ann"))("abort");
  const deleting = await open("cy:1 -ann -cy");
  assert.equal(await append("ann:1"), "3");
  await deleting("commit");
  assert.equal(await append("ann:1 bob:1 cy:1"), "new,2,new");
});

test("the retry of a producer gets its first response, and a relay's IDs never end", async (t) => {
  const { append, handle } = await begin(t);
  const producerOf = async (id: string) => {
    const { epoch } = await handle.openProducer(id);
    return (sequence: number) => ({ producer: { id, epoch, sequence } });
  };
  const [own, relay] = [await producerOf("p"), await producerOf(`${RELAY_PRODUCER_PREFIX}1`)];
  await append("ann:1");
  await append("bob:1", relay(0));
  assert.equal(await append("ann:1 cy:1", own(0)), "0,new");
  await append("-ann -bob");
  assert.equal(await append("ann:1 cy:1", own(0)), "0,new");
  assert.equal(await append("bob:1", relay(1)), "1");
});

for (const [where, idTableSize] of [
  ["in memory", 1_000],
  ["evicted", 8],
] as const)
  for (const inTransaction of [false, true])
    test(`IDs that are ${where} stay right after more deletions than the state holds (${inTransaction ? "a transaction" : "a batch"})`, async (t) => {
      const { machine, open, clock, ...life } = await begin(t, ERASE_AUTO, idTableSize);
      const append = (line: string) => advanceThrough(clock, life.append(line));
      await append(`ann:1 bob:1 ${many(20, (at) => `other:${at}`)}`);
      const flood = `-ann ${many(DELETIONS_MAX + 1, (at) => `-key${at}`)}`;
      await (inTransaction ? (await open(flood))("commit") : append(flood));
      assert.ok(machine.state.endedIds.forgottenEnd > 22);
      assert.equal(await append("ann:1 bob:1"), "new,1");
      assert.equal(await append("ann:1"), `${DELETIONS_MAX + 24}`);
    });

test("a restored topic knows which IDs have ended, although its state does not", async (t) => {
  const life = await begin(t);
  await life.append("ann:1 bob:1");
  await life.append("-ann");
  // This is the state of an archive whose last manifest by that time precedes the tombstone.
  life.machine.state.endedIds.restored(0);
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(life.node, "t"), 0);
  const other = await startNode({ seed: 2 });
  t.after(() => other.node.close());
  await restoreAll(store, other.node);
  assert.equal(await appenderOf(other)("ann:1 bob:1"), "new,1");
});

test("a topic without IDs keeps no deletions", async (t) => {
  const { append, clock, handle, machine } = await begin(t);
  await append("-ann");
  assert.ok(machine.state.endedIds.isUnused);
  await handle.update({ deduplicationWindowMs: 1_000 }, []);
  await append("ann:1 -ann");
  assert.ok(!machine.state.endedIds.isUnused);
  await clock.advance(2_000);
  await append("-bob");
  assert.ok(machine.state.endedIds.isUnused);
});

function unlessMoved(error: ProglogError): undefined {
  if (error.reason !== "NOT_LEADER" || error.metadata["outcome"] !== "none") throw error;
}

for (const seed of [1, 2])
  test(`IDs agree with a map through deletions, evictions and failovers (seed ${seed})`, async (t) => {
    const random = makeRandom(seed);
    const draw = (max: number) => integerFrom(random, 0, max);
    const cluster = await Several.three(seed, { settings });
    t.after(() => cluster.closeAll());
    await cluster.create("t", { eraseDeletedKeys: ERASE_AUTO, deduplicationWindowMs: 3_600_000 });
    await cluster.until(() => cluster.isReplicated("t"));
    const known = new Map<string, number>();
    let [nextOffset, endedCount] = [0, 0];
    const expect = (text: string) => {
      const offset = known.get(text);
      if (offset !== undefined) return offset;
      if (!text.startsWith("-")) known.set(text, nextOffset);
      for (const name of known.keys())
        if (name.startsWith(`${text.slice(1)}:`) && known.delete(name)) endedCount += 1;
      nextOffset += 1;
      return "new";
    };
    const drawRecord = () => (draw(11) === 0 ? `-k${draw(5)}` : `k${draw(5)}:${draw(7)}`);
    for (let round = 0; round < 40; round += 1) {
      const leader = await cluster.leads("t");
      const lines = Array.from({ length: 1 + draw(3) }, () => many(1 + draw(5), drawRecord));
      const answers = lines.map((line) => appenderOf(leader)(line).catch(unlessMoved));
      for (const [at, answer] of (await cluster.run(Promise.all(answers))).entries())
        if (answer !== undefined) assert.equal(answer, lines[at]?.split(" ").map(expect).join());
      const { state } = replicaOf(leader).machine;
      assert.deepEqual(PartitionState.decode(state.encode()).encode(), state.encode());
      if (draw(5) > 0) continue;
      cluster.cutPower(leader.name);
      await cluster.leads("t");
      await cluster.start(leader.name, { settings });
    }
    assert.ok(endedCount > 30, `${endedCount} IDs have ended`);
  });
