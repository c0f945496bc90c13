// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { DELETE_RECORDS } from "../../../src/kafka/gen/messages.ts";
import { appendBatch } from "../../../src/service/log/narrow-append.ts";
import { Log } from "../../../src/storage/log.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { KeyIndex } from "../../../src/topics/keys/key-index.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { fetchFrom } from "../../kafka/support/batches.ts";
import { commit as commitOffset } from "../../kafka/support/offsets.ts";
import { eventually } from "../../support/eventually.ts";
import { makeRandom } from "../../support/prng.ts";
import { readRecords, readToEnd, recordsBeyond } from "../../support/topic-reads.ts";
import { KeyedTopic } from "../keys/keyed-topic.ts";
import { lettered, OPENING, offsetsOf, serveTopics } from "./served-topic.ts";

const LIMITS = { recordsMax: 1_000, bytesMax: 1_000_000 };
const A = encodeText("a");

test("the filter of transactions", async (t) => {
  const { create, groups, kafka, log, node } = await serveTopics(t, {}, { recentBytesMax: 0 });
  const receive = async (topic: string, seconds = 0n) => {
    const { records } = await groups.receive({ topic, group: "g", member: "m", wait: { seconds } });
    return records.map(({ record }) => Number(record?.offset));
  };

  await t.test("a read omits aborted records whose ranges are dropped while it runs", async (t) => {
    const { abort, append, handle } = await create("dropped");
    await Promise.all([append("a"), append("b", 1), append("c")]);
    await abort(1);
    const { readRun } = Log.prototype;
    const reads = t.mock.method(
      Log.prototype,
      "readRun",
      async function (this: Log, ...call: Parameters<Log["readRun"]>) {
        await this.written();
        const run = await readRun.apply(this, call);
        await handle.trim(2);
        return run;
      },
    );
    const read = await readRecords(handle, 0, LIMITS).finally(() => reads.mock.restore());
    assert.deepEqual([offsetsOf(read), handle.status().firstOffset], [[0, 2], 2]);
  });

  await t.test("many aborted records need few reads, in a row or interleaved", async (t) => {
    const { abort, append, handle, topic } = await create("many");
    await append("a");
    await Promise.all(Array.from({ length: 500 }, () => [append("a", 1), append("b")]).flat());
    await append("a".repeat(20_000), 1);
    await abort(1);
    const reads = t.mock.method(Log.prototype, "readRun");
    assert.equal((await readToEnd(handle, 0, LIMITS)).length, 501);
    assert.equal(await handle.resolve({ at: "last", count: 2 }), 998);
    assert.ok(reads.mock.callCount() < 10);

    const searches = t.mock.method(KeyIndex.prototype, "find");
    assert.equal((await log.getLatest({ topic, keys: [A] })).results[0]?.record?.offset, 0n);
    assert.ok(searches.mock.callCount() < 50);
  });

  await t.test("a commit wakes tails, readers of a key, groups and Fetch", async (t) => {
    const { append, commit, handle, topic } = await create("woken");
    await handle.groups.create("g", 0, {});
    const keyed = handle.ofKey(A);
    await Promise.all([
      recordsBeyond(keyed, 0),
      recordsBeyond(handle.uncommitted, 0),
      append("a", 1),
    ]);
    assert.deepEqual([keyed.mayHaveFrom(0), handle.groups.isReady("g")], [false, false]);
    const waits = t.mock.method(handle.changes, "watch");
    const [fetched] = await Promise.all([
      fetchFrom(kafka, topic, 0, { isolationLevel: 1, maxWaitMs: 60_000 }),
      recordsBeyond(keyed, 0),
      recordsBeyond(handle, 0),
      new Promise<void>((resolve) => void handle.groups.whenReady("g", resolve)),
      eventually("the Fetch waits too", () => waits.mock.callCount() > 0).then(() => commit(1)),
    ]);
    assert.deepEqual(
      [offsetsOf(fetched), [...(await keyed.readRun(0, LIMITS)).offsets]],
      [[0], [0]],
    );
  });

  await t.test(
    "read_uncommitted waits for a native transaction, and omits a refused one",
    async (t) => {
      const { abort, append, commit, handle, topic } = await create("refused");
      await Promise.all([append("a", 1), append("b", 2, "native"), append("c", 3, "native")]);
      assert.deepEqual(offsetsOf(await fetchFrom(kafka, topic, 0)), [0]);
      await commit(3);
      const waits = t.mock.method(handle.changes, "watch");
      const [fetched] = await Promise.all([
        fetchFrom(kafka, topic, 1, { maxWaitMs: 60_000 }),
        eventually("the Fetch waits", () => waits.mock.callCount() > 0).then(() => abort(2)),
      ]);
      assert.deepEqual(offsetsOf(fetched), [2]);
    },
  );

  await t.test("a group above the stable offset gets no early delivery", async (t) => {
    const { abort, append, handle, topic } = await create("above");
    await append("a", 1);
    await groups.createGroup({ topic, group: "g", start: { case: "offset", value: 1n } });
    const calls = t.mock.method(handle.groups, "receive");
    const receiving = receive(topic, 60n);
    await eventually("the member waits", () => calls.mock.callCount() > 0);
    await append("b");
    const { status } = await handle.groups.get("g");
    assert.deepEqual([status.position, status.lagRecords], [1, 1]);
    await abort(1);
    assert.deepEqual(await receiving, [1]);
  });

  await t.test(
    "a delayed record becomes due behind an open transaction, and waits for it",
    async () => {
      const { abort, append, handle, topic } = await create("delayed");
      await handle.groups.create("g", 0, {});
      await append("a", 1);
      await handle.produce({ records: lettered("b"), options: [{ index: 0, delayMs: 1 }] });
      await recordsBeyond(handle.uncommitted, 2);
      assert.deepEqual(await receive(topic), []);
      await append("c", 1);
      await abort(1);
      assert.deepEqual([await receive(topic), offsetsOf(await log.consume({ topic }))], [[2], [1]]);
      assert.equal(
        (await handle.produce({ records: lettered("d"), expectedNextOffset: 2 })).firstOffset,
        4,
      );
    },
  );

  await t.test("conditions do not pass over an open record", async () => {
    const { append, handle } = await create("conditions");
    await append("a", 1);
    const records = lettered("a");
    await assert.rejects(handle.produce({ records, expectedNextOffset: 0 }), {
      reason: "OFFSET_MISMATCH",
    });
    await assert.rejects(
      appendBatch(handle, { records, unchanged: { since: 0, keys: [A] } }, { owner: "narrow" }),
      { reason: "KEY_CHANGED" },
    );
  });

  await t.test(
    "DeleteRecords stops at the stable offset, and aborted records are not overtaken",
    async () => {
      const { abort, append, handle, topic } = await create("deleted");
      await handle.groups.create("g", 0, {});
      await Promise.all([append("a"), append("bbb", 1), append("c", 2)]);
      await abort(1);
      const topics = [{ name: topic, partitions: [{ offset: -1 }] }];
      const deleted = await kafka.call(DELETE_RECORDS, { topics });
      assert.equal(deleted.topics[0]?.partitions[0]?.lowWatermark, 4);
      assert.equal((await handle.groups.get("g")).status.overtakenRecords, 1);
      await append("d", 2);
      assert.deepEqual(await readRecords(handle, 5, LIMITS), { records: [], resumeOffset: 5 });
    },
  );

  await t.test(
    "a Kafka group can be above the stable offset, and lags up to the end of the log",
    async () => {
      const { append, topic } = await create("lag");
      await append("abc", 1);
      await commitOffset(node, "k", topic, [0], { term: 0 });
      await groups.resetKafkaOffsets({ topic, group: "k", start: { case: "offset", value: 1n } });
      assert.equal((await node.cluster.kafka.progress(topic, "k")).total.lagRecords, 2);
    },
  );
});

test("a snapshot that ends a transaction wakes readers, although it adds no record", async () => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 64 });
  const { replica } = topic;
  const key = { coordinatorId: 1, number: 1 };
  topic.appendRecords(lettered("a"), { key, opening: OPENING });
  topic.appendRecords(lettered("a"));
  const keyed = topic.ofKey("a");
  const waiting = [recordsBeyond(topic, 0), recordsBeyond(keyed, 0)];
  const captured = replica.capture();
  const state = PartitionState.decode(captured.state);
  state.transactions.end(key, false, 1);
  replica.adopt({ ...captured, state: state.encode() });
  await Promise.all(waiting);
  assert.deepEqual([...(await keyed.readRun(0, LIMITS)).offsets], [1]);
  await replica.close();
});
