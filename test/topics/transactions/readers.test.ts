// @tiers fast release
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../../src/base/bytes.ts";
import { Log } from "../../../src/gen/log/v1/log_pb.ts";
import { FollowService } from "../../../src/gen/proglog/v1/follow_service_pb.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { ReadConsistency, ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { LIST_OFFSETS } from "../../../src/kafka/gen/messages.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { fetchFrom } from "../../kafka/support/batches.ts";
import { ShareMember } from "../../kafka/support/shares.ts";
import { eventually } from "../../support/eventually.ts";
import { collect, failsWith } from "../../support/in-process/api.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { isAtLeast } from "../../support/tier.ts";
import { offsetsOf, serveTopics } from "./served-topic.ts";

// Goal: every kind of reader gets exactly the committed records below the stable offset. Method: random transactions
// overlap with plain appends, and each reader is compared with a list of all records. A record's value is its offset.

type Served = Awaited<ReturnType<typeof serveTopics>>;
type Below = (end: number) => number;

const topic = "default";
const KEYS = ["a", "b", "c"];
const READ = { topic, consistency: ReadConsistency.COMMITTED };
const GROUP = { topic, group: "workers" };
const ROUNDS = 5;

/** Transactions take turns among three slots, of which the second has native ones. */
const isNative = (transaction: number) => transaction % 3 === 2;

const at = (offset: number) => ({ case: "offset", value: BigInt(offset) }) as const;

class Model {
  readonly records: { offset: number; key: string; transaction: number; timeUs: number }[] = [];
  /** By transaction. Plain appends have the number 0. */
  readonly isCommitted = new Map([[0, true]]);

  get stableOffset(): number {
    return (
      this.records.find(({ transaction }) => !this.isCommitted.has(transaction))?.offset ??
      this.records.length
    );
  }

  /** What Kafka's `read_uncommitted` returns, and where it ends. */
  get withKafkaOpen(): [number[], number] {
    const { isCommitted, records } = this;
    const end =
      records.find(({ transaction }) => isNative(transaction) && !isCommitted.has(transaction))
        ?.offset ?? records.length;
    const shown = records.slice(0, end).filter((one) => isCommitted.get(one.transaction) !== false);
    return [offsetsOf({ records: shown }), end];
  }

  committed(key = ""): number[] {
    const records = this.records.filter(
      (one) => this.isCommitted.get(one.transaction) && one.key.startsWith(key),
    );
    return offsetsOf({ records });
  }

  visible(key = "", from = 0, end = this.stableOffset): number[] {
    return this.committed(key).filter((offset) => offset >= from && offset < end);
  }
}

async function checkNative({ log, transport }: Served, model: Model, below: Below) {
  const { stableOffset, records } = model;
  for (const key of ["", KEYS[below(KEYS.length)] ?? ""]) {
    const read = { ...READ, key: encodeText(key) };
    const from = below(records.length + 1);
    const page = await log.consume({ ...read, start: at(from), maxRecords: 1 + below(30) });
    const resumeOffset = Number(page.resumeOffset);
    assert.ok(from < stableOffset ? resumeOffset <= stableOffset : resumeOffset === from);
    assert.deepEqual(offsetsOf(page), model.visible(key, from, resumeOffset));
    assert.deepEqual(
      page.records.map(({ record }) => Number(`${Buffer.from(record?.value ?? [])}`)),
      offsetsOf(page),
    );
    assert.equal(Number(page.highWatermark), stableOffset);

    const count = 1 + below(20);
    const streamed = async (request: Parameters<typeof log.consumeStream>[0]) =>
      (await collect(log.consumeStream(request))).flatMap(offsetsOf);
    assert.deepEqual(
      await streamed({
        ...read,
        start: { case: "lastRecords", value: BigInt(count) },
        endOffset: BigInt(stableOffset),
      }),
      model.visible(key).slice(-count),
    );
    assert.deepEqual(
      await streamed({ ...read, direction: ReadDirection.NEWEST_FIRST }),
      model.visible(key).reverse(),
    );
  }

  const latest = await log.getLatest({ ...READ, keys: KEYS.map(encodeText) });
  assert.deepEqual(
    [
      Number(latest.readOffset),
      ...latest.results.map(({ record }) => record && Number(record.offset)),
    ],
    [stableOffset, ...KEYS.map((key) => model.visible(key).at(-1))],
  );
  const listed = await log.listKeys(READ);
  assert.deepEqual(
    new Set(listed.records.map(({ offset }) => Number(offset))),
    new Set(KEYS.flatMap((key) => model.visible(key).slice(-1))),
  );

  const { offset = 0, timeUs = 0 } = records[below(records.length)] ?? {};
  const timed = await log.consume({
    ...READ,
    start: { case: "appendTimeUnixUs", value: BigInt(timeUs) },
    maxRecords: 1,
  });
  assert.equal(
    offsetsOf(timed)[0],
    model.visible(
      "",
      records.findIndex((one) => one.timeUs >= timeUs),
    )[0],
  );
  if (!model.committed().includes(offset))
    await failsWith(
      createClient(Log, transport).consume({ offset: BigInt(offset) }),
      "OFFSET_NOT_FOUND",
    );
}

async function checkKafka({ kafka }: Served, model: Model, below: Below) {
  const { stableOffset, records } = model;
  for (const isolationLevel of [0, 1]) {
    const [wanted, end] =
      isolationLevel === 0 ? model.withKafkaOpen : [model.visible(), stableOffset];
    let position = below(records.length + 1);
    do {
      const partitionMaxBytes = 1 + below(4) ** 8;
      const fetched = await fetchFrom(kafka, topic, position, {
        isolationLevel,
        partitionMaxBytes,
      });
      assert.deepEqual(
        [fetched.errorCode, fetched.lastStableOffset, fetched.highWatermark],
        [0, stableOffset, records.length],
      );
      const next = fetched.position ?? position;
      assert.ok(position < end ? next > position && next <= end : next === position);
      assert.deepEqual(
        fetched.records.map(({ offset, value }) => [offset, Number(value)]),
        wanted
          .filter((offset) => offset >= position && offset < next)
          .map((offset) => [offset, offset]),
      );
      position = next;
    } while (position < end);

    const topics = [{ name: topic, partitions: [{ timestamp: -1 }, { timestamp: 0 }] }];
    const listed = await kafka.call(LIST_OFFSETS, { isolationLevel, topics });
    assert.deepEqual(
      listed.topics[0]?.partitions.map(({ offset }) => offset),
      isolationLevel === 0 ? [records.length, 0] : [end, wanted[0] ?? -1],
    );
  }
}

/** Receives and settles everything that can be delivered, and adds it to `done`. */
async function checkGroup({ groups, open }: Served, model: Model, below: Below, done: number[]) {
  for (;;) {
    const { status } = await open(topic).handle.groups.get(GROUP.group);
    assert.equal(status.lagRecords, model.committed().length - done.length);
    const member = { ...GROUP, member: "one" };
    const { allSettled, deliveryId, records } = await groups.receive({
      ...member,
      maxRecords: 1 + below(40),
    });
    if (records.length === 0) {
      assert.equal(allSettled, status.lagRecords === 0);
      break;
    }
    const offsets = records.map(({ record }) => record?.offset ?? -1n);
    done.push(...offsets.map(Number));
    await groups.settle({
      ...member,
      settlements: [{ deliveryId, offsets, outcome: Outcome.DONE }],
    });
  }
  for (const key of KEYS)
    assert.deepEqual(
      done.filter((offset) => model.records[offset]?.key === key),
      model.visible(key),
    );
}

/** @returns what a tail of the whole topic and one of each key have got so far, by key */
function follow({ transport }: Served, signal: AbortSignal) {
  const tails = ["", ...KEYS].map((key) => ({ key, offsets: [] as number[] }));
  const subscriptions = tails.map(({ key }, index) => ({
    id: BigInt(index + 1),
    read: { topic, key: encodeText(key) },
  }));
  const run = async () => {
    for await (const { read, subscriptionId } of createClient(FollowService, transport).follow(
      { subscriptions },
      { signal },
    ))
      if (read !== undefined) tails[Number(subscriptionId) - 1]?.offsets.push(...offsetsOf(read));
  };
  run().catch((error) => assert.ok(signal.aborted, error));
  return tails;
}

for (const seed of seedsFromEnv(isAtLeast("release") ? 6 : [3])) {
  test(`all readers see exactly the committed records, seed ${seed}`, async (t) => {
    const random = makeRandom(seed);
    const below: Below = (end) => Math.floor(random() * end);
    const stop = new AbortController();
    t.after(() => stop.abort());
    const [isInMemory, isCompressed] = [seed % 2 === 1, seed % 3 === 0];
    const served = await serveTopics(t, {}, isInMemory ? {} : { recentBytesMax: 0 });
    await served.node.topics.update(
      topic,
      { compression: Number(isCompressed), maxSegmentRecords: 100 },
      [],
    );
    await served.groups.createGroup(GROUP);
    const sharer = new ShareMember(served.kafka, "sharers", "one");
    await served.groups.createGroup({ topic, group: "sharers" });
    const { abort, append, commit } = served.open(topic);
    const model = new Model();
    const tails = follow(served, stop.signal);
    const done: number[] = [];
    const open = [1, 2, 3];

    const end = async (slot: number) => {
      const [number = 0, isCommitted] = [open[slot], below(2) === 0];
      await (isCommitted ? commit : abort)(number);
      model.isCommitted.set(number, isCommitted);
      open[slot] = number + open.length;
    };
    const appendSome = async (transaction: number) => {
      const isKept = isCompressed && below(2) === 0;
      const added = Array.from({ length: 1 + below(4) }, (_, index) => {
        const offset = model.records.length + index;
        return {
          offset,
          key: KEYS[below(KEYS.length)] ?? "",
          value: `${offset}`.padEnd(isKept ? 4_200 : 0),
        };
      });
      const records = isKept
        ? keptBatch(added, below(2) === 0).records
        : encodeRecords(
            added.map(({ key, value }) => ({ key: encodeText(key), value: encodeText(value) })),
          );
      const { appendTimeUs: timeUs } = await append(
        records,
        transaction,
        isNative(transaction) ? "native" : "kafka",
      );
      model.records.push(...added.map((one) => ({ ...one, transaction, timeUs })));
    };

    for (let round = 1; round <= ROUNDS; round += 1) {
      for (let step = 0; step < 12; step += 1) {
        if (below(3) === 0) await end(below(open.length));
        else await appendSome(open[below(open.length + 1)] ?? 0);
      }
      await checkKafka(served, model, below);
      // The other readers would wait for the native transaction.
      await end(open.findIndex(isNative));
      if (round === ROUNDS) for (const slot of open.keys()) await end(slot);
      await checkNative(served, model, below);
      await checkKafka(served, model, below);
      await checkGroup(served, model, below, done);
      for (const { key, offsets } of tails) {
        await eventually("a tail catches up", () => offsets.length >= model.visible(key).length);
        assert.deepEqual(offsets, model.visible(key));
      }
    }

    const stream = await fetch(`http://${served.address}/streams/${topic}/a`);
    assert.equal((await stream.text()).replace(/\D/g, ""), model.visible("a").join(""));
    assert.equal(stream.headers.get("stream-up-to-date"), "true");

    assert.equal((await sharer.join(topic)).errorMessage, null);
    const shared: number[] = [];
    for (let held: number[] = []; shared.length < done.length; shared.push(...held)) {
      const accepted = Object.fromEntries(held.map((offset) => [offset, "accept"] as const));
      held = (await sharer.fetch(accepted, { maxWaitMs: 60_000 })).map((one) =>
        Number.parseInt(one, 10),
      );
    }
    assert.deepEqual(
      shared.sort((left, right) => left - right),
      model.visible(),
    );
  });
}
