// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import { Partitioning } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { type PartitionedClients, simulated } from "./partitioned-clients.ts";

// Goal: a batch that was routed before its topic grew is stored once and in order, whichever way the topic grows.

const KEYS = Array.from({ length: 40 }, (_, at) => `key-${at}`);
const recordOf = (key: string, value = "") => ({
  key: Buffer.from(key),
  value: Buffer.from(value),
});
const keyOf = (partition: number, count: number) =>
  KEYS.find((key) => partitionOfKey(Buffer.from(key), count) === partition) ?? "";

async function refusalOf(call: Promise<unknown>) {
  const thrown = await call.then(
    () => assert.fail("The batch was accepted"),
    (error: unknown) => error,
  );
  const { reason, metadata } = failureOf(thrown);
  const { grownFrom, outcome, stored } = metadata;
  return { reason, grownFrom, stored, isUnknown: outcome === "unknown" };
}

async function valuesOf({ rpc }: PartitionedClients, topic: string): Promise<string[]> {
  const values: string[] = [];
  for (let cursor = "", atEnd = false; !atEnd;) {
    const page = await rpc.log.consume({ topic, ...(cursor && { cursor }) });
    values.push(...page.records.map(({ record }) => `${Buffer.from(record?.value ?? [])}`));
    ({ cursor, atEnd } = page);
  }
  return values;
}

for (const partitioning of [Partitioning.KEY, Partitioning.CLIENT]) {
  const kind = partitioning === Partitioning.KEY ? "by key" : "by client";

  test(`a retry after a growth is stored once, in a topic that is partitioned ${kind}`, () =>
    simulated(1, 3, async (world) => {
      const { log, topics } = world.rpc;
      const settings = { partitions: 2, partitioning };
      const topicId = (await topics.createTopic({ topic: "t", settings })).topic?.id ?? 0n;
      const key = keyOf(4, 8);
      const { epoch } = await log.openProducer({ topic: "t~0", producerId: "p" });
      const ofProducer = (sequence: bigint) => ({
        topic: "t~0",
        topicId,
        producer: { id: "p", epoch, sequence },
        records: [recordOf(key, `sequence ${sequence}`)],
      });
      const withId = (topic: string, topicId: bigint) =>
        log.produce({
          topic,
          topicId,
          records: [recordOf(key, "id")],
          recordOptions: [{ id: "17" }],
        });
      await log.produce(ofProducer(0n));
      await withId("t~0", topicId);
      await topics.addPartitions({ topic: "t", partitions: 8 });

      const retry = await log.produce(ofProducer(0n));
      assert.deepEqual([retry.duplicate, retry.firstOffset], [true, 0n]);
      const refused = { reason: "PARTITION_REQUIRED", grownFrom: `${topicId}`, isUnknown: false };
      for (const sequence of [1n, 2n]) {
        const refusal = await refusalOf(log.produce(ofProducer(sequence)));
        assert.deepEqual(refusal, { ...refused, stored: "no" });
      }
      if (partitioning === Partitioning.KEY) {
        assert.deepEqual(await refusalOf(withId("t~0", topicId)), {
          ...refused,
          stored: undefined,
        });
        assert.ok((await withId("t~4", 0n)).duplicate);
        const withoutId = await refusalOf(log.produce({ ...ofProducer(1n), topicId: 0n }));
        assert.deepEqual([withoutId.reason, withoutId.stored], ["WRONG_PARTITION", "no"]);
      } else assert.ok((await withId("t~0", topicId)).duplicate);
      assert.ok((await withId("t", topicId)).duplicate);
      assert.deepEqual(await valuesOf(world, "t"), ["sequence 0", "id"]);
    }));

  test(`a retry with an Idempotency-Key gets the first positions after a growth ${kind}`, () =>
    simulated(3, 3, async (world) => {
      const { log, topics } = world.rpc;
      await topics.createTopic({ topic: "t", settings: { partitions: 2, partitioning } });
      const keyless = (value: string) => ({ value: Buffer.from(value) });
      const second = (id: string) => [{ index: 1, id }];
      const absent = (...partitions: number[]) =>
        partitions.map((one) => ({ key: Buffer.from(keyOf(one, 8)) }));
      const batches = [2, 3, 4, 5].flatMap((at) => [
        { records: [keyless(`a${at}`), keyless(`b${at}`)] },
        { records: [keyless(`c${at}`), recordOf(keyOf(at, 8), `d${at}`), keyless(`e${at}`)] },
        {
          records: [keyless(`f${at}`), recordOf(keyOf(at, 8), `g${at}`), keyless(`h${at}`)],
          recordOptions: second(`keyed-${at}`),
        },
        {
          records: [keyless(`i${at}`), keyless(`j${at}`), keyless(`k${at}`)],
          recordOptions: second(`keyless-${at}`),
        },
        { records: [keyless(`l${at}`)], expectedKeys: absent(6 + (at % 2)) },
        // These keys have one partition before the growth, and two after it.
        { records: [keyless(`m${at}`)], expectedKeys: absent(at % 2, 6 + (at % 2)) },
      ]);
      const sendAll = async () => {
        const places: unknown[] = [];
        for (const [at, batch] of batches.entries()) {
          const headers = { "idempotency-key": `request-${at}` };
          const done = await log.produce({ topic: "t", ...batch }, { headers });
          places.push([done.partition, done.firstOffset, done.lastOffset]);
        }
        return places;
      };
      const first = await sendAll();
      await topics.addPartitions({ topic: "t", partitions: 8 });
      const again = await sendAll();
      const values = batches.flatMap(({ records }) => records.map(({ value }) => `${value}`));
      assert.deepEqual((await valuesOf(world, "t")).sort(), values.sort());
      assert.deepEqual(again, first);
    }));

  test(`a stream of a topic's only partition gets its first responses after a growth ${kind}`, () =>
    simulated(2, 3, async (world) => {
      const { log, topics } = world.rpc;
      const topicId = (await topics.createTopic({ topic: "t" })).topic?.id;
      const { epoch } = await log.openProducer({ topic: "t", producerId: "p" });
      // The third batch would still belong to partition 0.
      const batches = [1, 1, 0].map((partition, at) => ({
        topic: "t",
        producer: { id: "p", epoch, sequence: BigInt(at) },
        records: [recordOf(keyOf(partition, 2), `${at}`)],
      }));
      for (const batch of batches.slice(0, 2)) await log.produce(batch);
      await topics.addPartitions({ topic: "t", partitions: 2, partitioning });
      const acknowledged: unknown[] = [];
      const sending = (async () => {
        const input = (async function* () {
          yield { batches };
        })();
        for await (const { acknowledgements: results } of log.produceStream(input))
          acknowledged.push(
            ...results.map(({ firstOffset, duplicate }) => [firstOffset, duplicate]),
          );
      })();
      assert.deepEqual(await refusalOf(sending), {
        reason: "PARTITION_REQUIRED",
        grownFrom: `${topicId}`,
        stored: "no",
        isUnknown: false,
      });
      assert.deepEqual(acknowledged, [
        [0n, true],
        [1n, true],
      ]);
      assert.deepEqual(await valuesOf(world, "t"), ["0", "1"]);
    }));
}

test("a stream that names its topic can be retried after a split", () =>
  simulated(4, 3, async (world) => {
    const { log, topics } = world.rpc;
    await topics.createTopic({ topic: "t" });
    const messageOf = (id: string) => ({
      batches: [{ topic: "t", records: [recordOf(keyOf(3, 4), id)], recordOptions: [{ id }] }],
    });
    for (const partitions of [2, 4]) {
      const grown = Promise.withResolvers<void>();
      const input = (async function* () {
        yield messageOf(`before ${partitions}`);
        await grown.promise;
        yield messageOf(`after ${partitions}`);
      })();
      const responses = log.produceStream(input)[Symbol.asyncIterator]();
      await responses.next();
      await topics.addPartitions({ topic: "t", partitions });
      grown.resolve();
      await assert.rejects(responses.next(), (thrown) => failureOf(thrown).isRetryable);
      const retry = (async function* () {
        yield messageOf(`before ${partitions}`);
        yield messageOf(`after ${partitions}`);
      })();
      for await (const { acknowledgements } of log.produceStream(retry))
        assert.ok(acknowledgements.length > 0);
      if (partitions === 2) await world.sleep(10_000);
    }
    assert.deepEqual(await valuesOf(world, "t"), ["before 2", "after 2", "before 4", "after 4"]);
  }));

test("appends, look-ups and changes that name the topic notice nothing of a split", () =>
  simulated(3, 3, async (world) => {
    const { groups, log, topics } = world.rpc;
    // In each round, another server learns of the split late.
    for (const [round, slow] of world.cluster.machines.entries()) {
      const topic = `t${round}`;
      await topics.createTopic({ topic, settings: { partitions: 2 } });
      await log.produce({ topic, records: KEYS.map((key) => recordOf(key)) });
      slow.slowness = 20;
      let isSplit = false;
      const repeat = async (step: (count: number) => Promise<unknown>) => {
        let count = 0;
        for (; !isSplit; count += 1) await step(count);
        return count;
      };
      const keys = KEYS.slice(0, 8);
      const append = (count: number) =>
        log.produce({ topic, records: keys.map((key) => recordOf(key, `${key} ${count}`)) });
      const lookUp = async (count: number) => {
        const key = Buffer.from(KEYS[count % KEYS.length] ?? "");
        const { results } = await log.getLatest({ topic, keys: [key] });
        assert.ok(results[0]?.record, `${key} is missing`);
      };
      const createGroup = (count: number) =>
        count < 60 ? groups.createGroup({ topic, group: `g${count}` }) : world.sleep(50);
      const splitting = topics.addPartitions({ topic, partitions: 6 }).finally(() => {
        isSplit = true;
      });
      const [count] = await Promise.all(
        [append, lookUp, createGroup].map(repeat).concat(splitting.then(() => 0)),
      );
      slow.slowness = 1;
      const values = await valuesOf(world, topic);
      for (const key of keys) {
        const expected = Array.from({ length: count ?? 0 }, (_, at) => `${key} ${at}`);
        assert.deepEqual(
          values.filter((value) => value.startsWith(`${key} `)),
          expected,
        );
      }
      const listed = await groups.listGroups({ topic });
      assert.deepEqual(
        listed.groups.filter(({ incomplete }) => incomplete),
        [],
      );
    }
  }));
