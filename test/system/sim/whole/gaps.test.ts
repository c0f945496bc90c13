// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ServerConnection } from "../../../../src/cli/server-connection.ts";
import type {
  ConsumeRequestSchema,
  ConsumeResponse,
} from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency, ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { failsWith, simulated } from "../partitioned-clients.ts";
import { KafkaClient } from "../product/kafka/client.ts";
import { TransactionalProducer } from "../product/kafka/transactional-producer.ts";
import { runScript, type Stage } from "../product/transactions/stage.ts";

// Goal: beside open transactions and compaction, a read of a whole topic skips and repeats no record, or else it fails.

type Request = Exclude<MessageInitShape<typeof ConsumeRequestSchema>, { $typeName: string }>;
type StreamRequest = Pick<Request, "cursor" | "consistency" | "requireUncompacted">;

const TOPIC = "merged";
const BACK = { direction: ReadDirection.NEWEST_FIRST };
const LINEARIZABLE = { consistency: ReadConsistency.LINEARIZABLE };
/** With one replica, most partitions are on another server than the one that merges them. */
const LAYOUT = { partitions: 3, replicationFactor: 1, partitioning: Partitioning.CLIENT };

const valuesOf = ({ records }: Pick<ConsumeResponse, "records">) =>
  records.map(({ record }) => `${Buffer.from(record?.value ?? [])}`);

/** Reads one record at a time, until a response has `at_end`. */
async function paged({ log }: ServerConnection, request: Request = {}) {
  const values: string[] = [];
  let response = await log.consume({ topic: TOPIC, maxRecords: 1, ...request });
  const { startCursor } = response;
  for (;;) {
    const { atEnd, cursor } = response;
    values.push(...valuesOf(response));
    if (atEnd) return { values, cursor, startCursor };
    response = await log.consume({ topic: TOPIC, maxRecords: 1, ...request, cursor });
  }
}

/** Reads a stream until a message has `at_end`, and at least `count` records have come. */
async function streamed({ log }: ServerConnection, request: StreamRequest = {}, count = 0) {
  const values: string[] = [];
  for await (const message of log.consumeStream({ topic: TOPIC, ...request })) {
    values.push(...valuesOf(message));
    if (message.atEnd && values.length >= count) return { values, cursor: message.cursor };
  }
  assert.fail("The stream has ended");
}

async function openTopic({ world }: Stage) {
  const host = world.cluster.addHost("merging");
  const rpc = host.services(world.applicationToken);
  await rpc.topics.createTopic({ topic: TOPIC, settings: LAYOUT });
  await world.sleep(500);
  const newRecord = () => world.ledger.add(TOPIC, "a");
  const append = async (partition: number) => {
    const { id } = newRecord();
    const records = [{ key: Buffer.from("a"), value: Buffer.from(id) }];
    await rpc.log.produce({ topic: `${TOPIC}~${partition}`, records });
    return id;
  };
  const historyOf = (partition: number) => world.witness.named(TOPIC)[partition] ?? assert.fail();
  return { host, rpc, newRecord, append, historyOf };
}

for (const isCommitted of [true, false]) {
  test(`a read stops at a transaction of Kafka, and continues after its ${isCommitted ? "commit" : "abort"}`, async () => {
    const { violations } = await runScript(async (stage) => {
      const { world } = stage;
      const { host, rpc, newRecord, append, historyOf } = await openTopic(stage);
      const client = new KafkaClient(world, host, world.applicationToken, [TOPIC]);
      await client.refresh();
      const producer = new TransactionalProducer(client, {
        name: "open",
        version: 2,
        timeoutMs: 60_000,
      });
      const before = [await append(1), await append(0)];
      const open = newRecord();
      assert.ok((await producer.begin()) && (await producer.send(historyOf(1), [open])));
      const [held, beside] = [await append(1), await append(2)];
      await world.sleep(1_000);

      const visible = [...before, beside];
      const later = isCommitted ? [open.id, held] : [held];
      const back = await paged(rpc, BACK);
      assert.deepEqual(back.values, visible.toReversed());
      const cursors = [back.startCursor];
      for (const read of [paged, streamed]) {
        const { cursor, values } = await read(rpc);
        assert.deepEqual(values, visible);
        cursors.push(cursor);
        await failsWith(read(rpc, LINEARIZABLE), "TRANSACTION_PENDING");
        await failsWith(read(rpc, { ...LINEARIZABLE, cursor }), "TRANSACTION_PENDING");
      }
      await failsWith(paged(rpc, { ...BACK, ...LINEARIZABLE }), "TRANSACTION_PENDING");

      const tail = streamed(rpc, {}, visible.length + later.length);
      const cursor = back.startCursor;
      const poll = rpc.log.consume({ topic: TOPIC, cursor, wait: { seconds: 2n } });
      await world.sleep(200);
      assert.equal(await producer.end(isCommitted), "NONE");
      assert.deepEqual((await tail).values, [...visible, ...later]);
      assert.deepEqual(valuesOf(await poll), later);
      for (const read of [paged, streamed]) {
        for (const cursor of cursors) assert.deepEqual((await read(rpc, { cursor })).values, later);
        assert.deepEqual((await read(rpc, LINEARIZABLE)).values, [...before, ...later, beside]);
      }
      const end = { case: "endCursor", value: cursor } as const;
      assert.deepEqual((await paged(rpc, { ...BACK, end })).values, later.toReversed());
      assert.deepEqual((await paged(rpc, { end })).values, visible);
    });
    assert.deepEqual(violations, []);
  });
}

test("a read does not reach its end with only a part of a native transaction", async () => {
  const { violations } = await runScript(async (stage) => {
    const { rpc, newRecord, append, historyOf } = await openTopic(stage);
    const before = await append(2);
    const { cursor } = await paged(rpc);
    const parts = [newRecord(), newRecord()];
    // One partition has the outcome, and the other is about to get it.
    const held = stage.at("request end", async () => {
      await stage.world.sleep(100);
      const lagging = stage.world.transactions.findLagging();
      const end = { case: "endCursor", value: cursor } as const;
      const reading = [
        paged(rpc, { cursor }),
        paged(rpc, { ...BACK, end }),
        streamed(rpc, { ...LINEARIZABLE, cursor }),
      ];
      await stage.world.sleep(300);
      return { lagging, reading };
    });
    const appends = parts.map((sent, at) => ({ topic: historyOf(at), records: [sent] }));
    await stage.native.commit({ appends, firstTimeoutMs: 20_000 });
    const ids = parts.map(({ id }) => id).sort();
    const { lagging, reading } = await held;
    assert.equal(lagging.length, 1);
    for (const { values } of await Promise.all(reading)) assert.deepEqual(values.sort(), ids);
    assert.deepEqual((await paged(rpc)).values.sort(), [before, ...ids].sort());
  });
  assert.deepEqual(violations, []);
});

test("a cursor crosses the gaps of compaction, unless its reader would miss a deletion or wants every record", () =>
  simulated(1, 1, async (world) => {
    const { rpc } = world;
    const settings = {
      ...LAYOUT,
      compaction: true,
      maxSegmentRecords: 2,
      conflictWindowRecords: 1,
      compactionMaxLag: { seconds: 2n },
      deletionRetention: { seconds: 1n },
    };
    await rpc.topics.createTopic({ topic: TOPIC, settings });
    /** An item is a key with a version, or a key alone for a tombstone. */
    const append = async (partition: number, ...items: string[]) => {
      const records = items.map((item) => ({
        key: Buffer.from(item.charAt(0)),
        ...(item.length === 1 ? { deletion: true } : { value: Buffer.from(item) }),
      }));
      await rpc.log.produce({ topic: `${TOPIC}~${partition}`, records });
    };
    const compacted = (partition: number, count: number) =>
      world.until(async () => {
        const { records } = await rpc.log.consume({ topic: `${TOPIC}~${partition}` });
        return records.length === count;
      });
    const whole = { requireUncompacted: true };

    // The partitions take turns, so that the test covers local and remote ones.
    const kept: string[] = [];
    for (const partition of [0, 1, 2]) {
      const [gone, key, other] = [..."abcdefghi".slice(3 * partition)];
      const last = `${partition}`;
      await append(partition, `${gone}1`);
      const early = await paged(rpc);
      await append(partition, `${key}1`, `${key}2`, `${other}1`, `${last}1`);
      for (const read of [paged, streamed])
        assert.equal((await read(rpc, { ...whole, cursor: early.cursor })).values.length, 4);

      await compacted(partition, 4);
      const rest = [`${key}2`, `${other}1`, `${last}1`];
      for (const read of [paged, streamed]) {
        assert.deepEqual((await read(rpc, { cursor: early.cursor })).values, rest);
        await failsWith(read(rpc, { ...whole, cursor: early.cursor }), "OFFSET_OUT_OF_RANGE");
      }

      const fillers = ["x1", "y1", "z1"];
      await append(partition, `${gone}`, ...fillers);
      const informed = await paged(rpc);
      await compacted(partition, rest.length + fillers.length);
      await append(partition, "w1");
      kept.push(...rest, ...fillers, "w1");
      for (const read of [paged, streamed]) {
        await failsWith(read(rpc, { cursor: early.cursor }), "DELETIONS_MISSED");
        assert.deepEqual((await read(rpc, { cursor: informed.cursor })).values, ["w1"]);
        // The cursors of a new reader lie below the removed tombstone, but it never had the deleted record.
        assert.deepEqual((await read(rpc)).values, kept);
      }
      assert.deepEqual((await paged(rpc, BACK)).values, kept.toReversed());
    }
  }));
