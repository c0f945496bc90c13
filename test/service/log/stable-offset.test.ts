// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { encodeText } from "../../../src/base/bytes.ts";
import { KAFKA_CODES } from "../../../src/base/kafka-errors.ts";
import { Log } from "../../../src/gen/log/v1/log_pb.ts";
import { ReadConsistency, ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { DELETE_RECORDS, LIST_OFFSETS } from "../../../src/kafka/gen/messages.ts";
import { STABLE_WAIT_MS } from "../../../src/service/log/stable-offset.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { PartitionHandle } from "../../../src/topics/partition-handle.ts";
import { eventually } from "../../support/eventually.ts";
import { collect, failsWith } from "../../support/in-process/api.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { offsetsOf, serveTopics } from "../../topics/transactions/served-topic.ts";

// The clock of the service stands still, so a request that waits by mistake never ends.

const consistency = ReadConsistency.LINEARIZABLE;
const END = { case: "lastRecords", value: 0n } as const;
const keysOf = (letters: string) => [...letters].map(encodeText);

test("requests behind an open transaction", async (t) => {
  const clock = new SimClock();
  // The topics have the system's clock, by which no deadline that the service passes to them may be over.
  await clock.advance(3_600_000);
  const { address, create, groups, kafka, log, open, topics, transport } = await serveTopics(t, {
    clock,
  });
  const waits = t.mock.method(PartitionHandle.prototype, "whenAppended").mock;
  /** Runs `action` each time that the request has begun to wait, `count` times. */
  const whileWaiting = async <T>(
    request: Promise<T>,
    action: () => Promise<unknown>,
    count = 1,
  ) => {
    const before = waits.callCount();
    const act = async () => {
      for (let done = 0; done < count; done += 1) {
        await eventually("the request waits", () => waits.callCount() > before + done);
        await action();
      }
    };
    return (await Promise.all([request, act()]))[0];
  };
  const expire = () => clock.advance(STABLE_WAIT_MS);
  const failsLater = (request: Promise<unknown>) =>
    whileWaiting(failsWith(request, "TRANSACTION_PENDING"), expire);

  await t.test("a linearizable read waits only for committed records of its keys", async () => {
    const { abort, append, commit, topic } = await create("strict");
    await Promise.all([
      append("a"),
      append("a", 1),
      append("a", 2),
      append("b", 3),
      append("a", 4),
    ]);
    await abort(2);
    assert.deepEqual(offsetsOf(await log.consume({ topic, consistency })), [0]);
    await commit(3);
    assert.equal((await log.getLatest({ topic, keys: keysOf("ac") })).readOffset, 1n);
    assert.deepEqual(
      offsetsOf(await log.consume({ topic, consistency, key: encodeText("a") })),
      [0],
    );
    await failsLater(log.consume({ topic, consistency }));
    await failsLater(log.getLatest({ topic, keys: keysOf("ab") }));
    const { results } = await whileWaiting(log.getLatest({ topic, keys: keysOf("ab") }), () =>
      abort(1),
    );
    assert.deepEqual(
      results.map(({ record }) => record?.offset),
      [0n, 3n],
    );
  });

  await t.test(
    "the end of the topic waits for a short transaction, and not for a long one",
    async (t) => {
      const { append, commit, handle, topic } = await create("lenient");
      await Promise.all([append("a", 1), append("b")]);
      let ageUs = 0;
      const wall = t.mock.method(clock, "wallUs", () => handle.outcomes.firstOpenUs + ageUs);
      const last = () =>
        log.consume({ topic, start: { case: "lastRecords", value: 1n } }).then(offsetsOf);
      assert.deepEqual(await whileWaiting(last(), expire), []);
      assert.deepEqual(await whileWaiting(last(), () => commit(1)), [1]);
      await Promise.all([append("a", 2), append("b")]);
      ageUs = STABLE_WAIT_MS * 1_000;
      assert.deepEqual(await last(), [1]);
      assert.equal((await topics.getTopic({ topic })).status?.nextOffset, 2n);
      wall.mock.restore();
    },
  );

  await t.test(
    "a read that goes back from above the stable offset skips no open record",
    async () => {
      const { append, commit, topic } = await create("back");
      await append("a", 1);
      assert.equal(
        (await log.getLatest({ topic, keys: keysOf("b"), readOffset: 1n })).readOffset,
        1n,
      );
      await failsLater(log.getLatest({ topic, keys: keysOf("a"), readOffset: 1n }));
      const reading = log.consume({
        topic,
        direction: ReadDirection.NEWEST_FIRST,
        start: { case: "offset", value: 1n },
      });
      assert.deepEqual(offsetsOf(await whileWaiting(reading, () => commit(1))), [0]);
    },
  );

  /** Each returns the number of records that it finds in a topic with one record of the key `a`. */
  const reads: Record<string, (topic: string) => Promise<number | bigint | undefined>> = {
    latest: async (topic) => (await log.getLatest({ topic, keys: keysOf("a") })).readOffset,
    list: async (topic) => (await log.listKeys({ topic })).records.length,
    prefix: async (topic) =>
      (await log.consume({ topic, consistency, key: encodeText("a"), keyIsPrefix: true })).records
        .length,
    consume: async (topic) => (await log.consume({ topic, consistency })).records.length,
    "consume-by-default": async (topic) => (await log.consume({ topic })).records.length,
    last: async (topic) =>
      (await log.consume({ topic, start: { ...END, value: 1n } })).records.length,
    "newest-first": async (topic) =>
      (await collect(log.consumeStream({ topic, direction: ReadDirection.NEWEST_FIRST }))).flatMap(
        offsetsOf,
      ).length,
    "find-offset": async (topic) => (await topics.findOffset({ topic })).nextOffset,
    "get-topic": async (topic) => (await topics.getTopic({ topic })).status?.nextOffset,
    lag: async (topic) => (await groups.getGroup({ topic, group: "g" })).group?.status?.lagRecords,
    http: async (topic) =>
      (await (await fetch(`http://${address}/streams/${topic}/a`)).text()).length,
    async "list-offsets"(name) {
      const request = { isolationLevel: 1, topics: [{ name, partitions: [{ timestamp: -1 }] }] };
      return (await kafka.call(LIST_OFFSETS, request)).topics[0]?.partitions[0]?.offset;
    },
    default: async () =>
      (await createClient(Log, transport).consume({ offset: 0n })).record?.length,
  };
  for (const [name, read] of Object.entries(reads)) {
    await t.test(`a linearizable read waits for a native transaction: ${name}`, async () => {
      // The API of proglog-rs reads only the default topic.
      const { append, commit, topic } = await (name === "default" ? open(name) : create(name));
      await groups.createGroup({ topic, group: "g" });
      await append("a", 1, "native");
      assert.equal(Number(await whileWaiting(read(topic), () => commit(1))), 1);
    });
  }

  await t.test("no response hides a native transaction that stays open", async () => {
    const { append, topic } = await create("stuck");
    await groups.createGroup({ topic, group: "g" });
    await append("a", 1, "native");
    assert.equal((await log.getLatest({ topic, keys: keysOf("b") })).readOffset, 0n);
    await failsLater(log.getLatest({ topic, keys: keysOf("a") }));
    await failsLater(log.consume({ topic, start: { ...END, value: 1n } }));
    await failsLater(topics.getTopic({ topic, consistency }));
    assert.equal((await whileWaiting(topics.findOffset({ topic }), expire)).heldBack, true);
    const { status } = await whileWaiting(topics.getTopic({ topic }), expire);
    assert.equal(status?.openTransactions?.heldBackRecords, 1n);
    assert.equal((await groups.receive({ topic, group: "g", member: "m" })).allSettled, false);
  });

  await t.test(
    "Kafka's clients find offsets although a native transaction stays open",
    async () => {
      const { append, topic: name } = await create("watermarks");
      await append("a");
      await append("a", 1, "native");
      for (const [timestamp, offset] of [
        [-1, 1],
        [0, 0],
      ] as const) {
        const request = { isolationLevel: 1, topics: [{ name, partitions: [{ timestamp }] }] };
        const found = await whileWaiting(kafka.call(LIST_OFFSETS, request), expire);
        assert.equal(found.topics[0]?.partitions[0]?.offset, offset);
      }
    },
  );

  await t.test("no change takes the stable offset for the end or for a later time", async (t) => {
    const { append, commit, topic } = await create("purged");
    const group = "g";
    await groups.createGroup({ topic, group });
    const [first, , last] = [await append("a"), await append("a", 1), await append("bb")];
    const time = (us: number) => ({ case: "appendTimeUnixUs", value: BigInt(us) }) as const;
    const later = time(last.appendTimeUs + 1);
    for (const start of [END, later]) {
      await failsLater(groups.moveGroup({ topic, group, start }));
      await failsLater(groups.resetKafkaOffsets({ topic, group: "kafka", start }));
      const created = await groups.createGroup({ topic, group: start.case.toLowerCase(), start });
      assert.equal(created.group?.status?.position, 4n);
    }
    assert.equal(
      (await whileWaiting(log.consume({ topic, start: later }), expire)).resumeOffset,
      4n,
    );
    assert.equal(
      (await groups.moveGroup({ topic, group, start: time(first.appendTimeUs) })).offset,
      0n,
    );
    const again = groups.createGroup({ topic, group, start: { ...END, value: 1n } });
    await whileWaiting(failsWith(again, "GROUP_EXISTS"), expire);

    const request = { timeoutMs: 60_000, topics: [{ name: topic, partitions: [{ offset: -1 }] }] };
    const deleted = await whileWaiting(kafka.call(DELETE_RECORDS, request), expire);
    assert.equal(deleted.topics[0]?.partitions[0]?.errorCode, KAFKA_CODES.REQUEST_TIMED_OUT);
    for (const line of [
      "topic trim purged --before end --yes",
      "group move purged g --offset end --yes",
    ]) {
      const { code, stderr } = await whileWaiting(
        runCli(line.split(" "), { env: { PROGLOG_SERVER: address } }),
        expire,
      );
      assert.notEqual(code, 0);
      assert.match(stderr, /an open transaction holds up the records from offset 1/);
    }

    const client = connect(`http://${address}`);
    t.after(() => client.close());
    const steps = [expire, () => commit(1)];
    assert.deepEqual(
      await whileWaiting(
        createAdmin(client).trimTopic(topic, "end"),
        async () => await steps.shift()?.(),
        2,
      ),
      { firstOffset: 4, droppedJobs: 4 },
    );
  });

  await t.test("a conflict with an open record is reported after a wait", async () => {
    const { abort, append, handle, topic } = await create("conflict");
    await append("a", 1);
    const batch = {
      topic,
      topicId: BigInt(handle.info.id),
      records: [{}],
      unchangedKeys: keysOf("a"),
      unchangedSince: 0n,
    };
    await whileWaiting(failsWith(log.produce(batch), "KEY_CHANGED"), expire);
    const put = () => fetch(`http://${address}/streams/${topic}/a`, { method: "PUT" });
    assert.equal((await whileWaiting(put(), expire, 10)).status, 503);
    assert.equal((await whileWaiting(put(), () => abort(1))).status, 201);
  });

  await t.test("an HTTP stream is not up to date without an acknowledged append", async () => {
    const { abort, append, topic } = await create("stream");
    await Promise.all([append("a"), append("a", 1)]);
    const get = () => fetch(`http://${address}/streams/${topic}/a`);
    assert.equal(await (await get()).text(), "a");
    await append("a");
    assert.equal((await whileWaiting(get(), expire)).status, 503);
    assert.equal(await (await whileWaiting(get(), () => abort(1))).text(), "aa");
  });
});
