// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { parseCursor } from "../../../../src/base/cursor.ts";
import { failureOf } from "../../../../src/cli/client/failure.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import {
  type ConsumeStreamRequestSchema,
  type ConsumeStreamResponse,
  LogService,
} from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { makeRandom } from "../../../../src/testing/random.ts";
import { COUNT, failsWith, type PartitionedClients, simulated } from "../partitioned-clients.ts";
import type { Host } from "../product/cluster.ts";

// Goal: a stream that uses only names, keys, times and cursors follows one partition and many alike, through any server.

type Request = Exclude<MessageInitShape<typeof ConsumeStreamRequestSchema>, { $typeName: string }>;

const BACK = { direction: ReadDirection.NEWEST_FIRST };
const bytes = (text: string) => Buffer.from(text);
const last = (count: number) => ({ case: "lastRecords", value: BigInt(count) }) as const;
const untilTime = (value: bigint) => ({ case: "endTimeUnixUs", value }) as const;
const untilCursor = (value: string) => ({ case: "endCursor", value }) as const;
const valuesOf = ({ records }: Pick<ConsumeStreamResponse, "records">) =>
  records.map(({ record }) => `${Buffer.from(record?.value ?? [])}`.trim());

const hosts = new WeakMap<PartitionedClients, Host>();

function hostOf(world: PartitionedClients): Host {
  const host = hosts.get(world) ?? world.cluster.addHost("tails");
  hosts.set(world, host);
  return host;
}

function transportOf(world: PartitionedClients, server: number) {
  const { administratorToken, machines } = world.cluster;
  return hostOf(world).connection(`http://${machines[server]?.address}`, administratorToken)
    .transport;
}

/** Reads a stream in the background. */
class Tail {
  readonly messages: ConsumeStreamResponse[] = [];
  failure: ReturnType<typeof failureOf> | undefined;
  isOver = false;
  readonly #world: PartitionedClients;
  readonly #stop = new AbortController();

  /** @param server the index of the server to call */
  constructor(world: PartitionedClients, request: Request, server = 0) {
    this.#world = world;
    void this.#read(request, server);
  }

  get values(): string[] {
    return this.messages.flatMap(valuesOf);
  }

  get cursor(): string {
    return this.messages.at(-1)?.cursor ?? "";
  }

  /** Waits until it has caught up with at least so many records. */
  async caughtUp(count = 0): Promise<this> {
    const isThere = () => this.messages.at(-1)?.atEnd && this.values.length >= count;
    await this.#world.until(() => this.isOver || isThere());
    assert.equal(this.failure?.message, undefined);
    return this;
  }

  async ended(): Promise<this> {
    await this.#world.until(() => this.isOver);
    return this;
  }

  stop(): this {
    this.#stop.abort();
    return this;
  }

  async #read(request: Request, server: number): Promise<void> {
    const { signal } = this.#stop;
    try {
      const log = createClient(LogService, transportOf(this.#world, server));
      for await (const message of log.consumeStream({ topic: "events", ...request }, { signal }))
        this.messages.push(message);
    } catch (thrown) {
      if (!signal.aborted) this.failure = failureOf(thrown);
    }
    this.isOver = true;
  }
}

async function createAgain({ rpc }: PartitionedClients, partitions: number, replicationFactor = 1) {
  const partitioning = partitions > 1 ? Partitioning.CLIENT : Partitioning.UNSPECIFIED;
  await rpc.topics.deleteTopic({ topic: "events" });
  await rpc.topics.createTopic({
    topic: "events",
    settings: { partitions, replicationFactor, partitioning },
  });
}

function append({ rpc }: PartitionedClients, topic: string, value: string, key = "a/0") {
  return rpc.log.produce({ topic, records: [{ key: bytes(key), value: bytes(value) }] });
}

function grow({ rpc }: PartitionedClients, partitions: number) {
  return rpc.topics.addPartitions({
    topic: "events",
    partitions,
    partitioning: Partitioning.CLIENT,
  });
}

/** Appends several messages' worth of batches. @returns the records in the order of a read */
async function fill(world: PartitionedClients, partitionCount: number, name = "") {
  const random = makeRandom(7);
  const below = (end: number) => Math.floor(random() * end);
  const all: { value: string; key: string; timeUs: bigint }[] = [];
  for (let batch = 0; batch < 24; batch += 1) {
    const items = Array.from({ length: below(3) === 0 ? 30 : 1 + below(2) }, (_, at) => ({
      key: `${"ab"[below(2)]}/${below(3)}`,
      value: `${name}${batch}.${at}`,
    }));
    const { appendTimeUnixUs: timeUs } = await world.rpc.log.produce({
      topic: partitionCount === 1 ? "events" : `events~${below(partitionCount)}`,
      records: items.map(({ key, value }) => ({
        key: bytes(key),
        value: bytes(value.padEnd(below(8_000))),
      })),
    });
    all.push(...items.map((item) => ({ ...item, timeUs })));
    // The clocks of the servers differ.
    await world.sleep(200);
  }
  return all;
}

for (const [partitionCount, replicationFactor] of [
  [1, 1],
  [COUNT, 1],
  [COUNT, 3],
] as const) {
  test(`every selection, start and end streams the same records (${partitionCount} partitions, ${replicationFactor} replicas)`, () =>
    simulated(partitionCount, 1, async (world) => {
      await createAgain(world, partitionCount, replicationFactor);
      const all = await fill(world, partitionCount);
      const timeUs = all[Math.floor(all.length / 2)]?.timeUs ?? 0n;
      const live: [Tail, string, string[]][] = [];
      for (const { key = "", keyIsPrefix = false } of [
        {},
        { key: "a/", keyIsPrefix: true },
        { key: "b/1" },
      ]) {
        const chosen = all.filter((one) => one.key.startsWith(key));
        const values = chosen.map(({ value }) => value);
        const earlier = chosen.flatMap((one) => (one.timeUs < timeUs ? [one.value] : []));
        const open = (request: Request) =>
          new Tail(world, { key: bytes(key), keyIsPrefix, ...request });
        const expect = async (request: Request, expected: readonly string[]) => {
          const tail = await open(request).ended();
          assert.deepEqual([tail.failure, tail.values], [undefined, expected]);
          assert.equal(tail.messages.at(-1)?.atEnd, true);
          return tail;
        };
        const whole = await open({}).caughtUp();
        assert.deepEqual(whole.values, values);
        // A reader may take the first high watermark as the end of the topic.
        assert.equal(whole.messages[0]?.highWatermark, BigInt(all.length));
        let count = 0;
        for (const message of whole.messages) {
          count += message.records.length;
          const rest = await open({ cursor: message.cursor }).caughtUp();
          assert.deepEqual(rest.stop().values, values.slice(count));
        }
        const back = await expect(BACK, values.toReversed());
        await expect({ ...BACK, start: last(9) }, values.slice(-9).reverse());
        const { cursor } = await expect({ end: untilTime(timeUs) }, earlier);
        await expect({ end: untilCursor(cursor) }, earlier);
        await expect({ ...BACK, cursor }, earlier.toReversed());
        await expect({ ...BACK, end: untilTime(timeUs) }, values.slice(earlier.length).reverse());
        live.push([whole, key, values]);
        live.push([await open({ start: last(9) }).caughtUp(), key, values.slice(-9)]);
        live.push([await open({ start: last(0) }).caughtUp(), key, []]);
        live.push([open({ cursor: back.messages[0]?.startCursor ?? "" }), key, []]);
      }
      const later = await fill(world, partitionCount, "later");
      for (const [tail, key, before] of live) {
        const added = later.flatMap((one) => (one.key.startsWith(key) ? [one.value] : []));
        assert.deepEqual((await tail.caughtUp()).values, [...before, ...added]);
      }
    }));
}

for (const countBefore of [1, 2]) {
  test(`a tail continues when its topic grows from ${countBefore} partitions, through every server`, () =>
    simulated(2, 1, async (world) => {
      for (const server of [0, 1, 2]) {
        await createAgain(world, countBefore);
        await append(world, countBefore === 1 ? "events" : "events~1", "old");
        const { topicId } = await world.rpc.log.consume({ topic: "events" });
        const endUs = BigInt(world.cluster.clock.wallUs() + 30e6);
        const requests = [{}, { key: bytes("a/0") }, { end: untilTime(endUs) }];
        const tails = await Promise.all(
          requests.map((one) => new Tail(world, one, server).caughtUp(1)),
        );
        const pinned = [{ topicId }, ...(countBefore === 1 ? [{ onePartition: true }] : [])];
        const ending = await Promise.all(
          pinned.map((one) => new Tail(world, one, server).caughtUp(1)),
        );
        for (const count of [4, 5]) {
          await grow(world, count);
          await append(world, `events~${count - 1}`, `in ${count}`);
        }
        for (const tail of tails) {
          assert.deepEqual((await tail.caughtUp(3)).values, ["old", "in 4", "in 5"]);
          assert.equal(parseCursor(tail.cursor)?.positions.length, 5);
        }
        for (const tail of ending)
          assert.equal((await tail.ended()).failure?.reason, "PARTITION_REQUIRED");
        assert.equal((await tails[2]?.ended())?.failure, undefined);
        assert.ok(world.cluster.clock.wallUs() > endUs - 1_000_000n);
        for (const tail of tails) tail.stop();
      }
    }));
}

test("a tail that keeps a list current includes new partitions or ends, and notices removed keys", () =>
  simulated(3, 1, async (world) => {
    await createAgain(world, 2);
    await append(world, "events~0", "old");
    const prefix = { key: bytes("a/"), keyIsPrefix: true };
    const list = (topic: string) => world.rpc.log.listKeys({ topic, keyPrefix: prefix.key });
    const { cleanOffset, readOffset, topicId } = await list("events~0");
    const start = { case: "offset", value: readOffset } as const;
    const named = { ...prefix, topic: "events~0", start, topicId };
    const [ofPartition, plain] = [
      new Tail(world, { ...named, cleanOffset }),
      new Tail(world, named),
    ];
    const whole = new Tail(world, { ...prefix, cursor: (await list("events")).cursor });
    for (const tail of [ofPartition, plain, whole]) await tail.caughtUp();
    await grow(world, 8);
    await append(world, "events~4", "new", "a/1");
    assert.equal((await ofPartition.ended()).failure?.reason, "PARTITION_REQUIRED");
    assert.deepEqual((await whole.caughtUp(1)).values, ["new"]);
    assert.equal(plain.isOver, false);

    await world.rpc.topics.trimTopic({ topic: "events~0", beforeOffset: 1n });
    const { failure, cursor } = await whole.ended();
    assert.deepEqual([failure?.reason, failure?.metadata["partition"]], ["DELETIONS_MISSED", "0"]);
    assert.equal(
      (await new Tail(world, { ...prefix, cursor }).ended()).failure?.reason,
      "DELETIONS_MISSED",
    );
  }));

test("the cursor of a prefix passes the records of other keys while the tail is busy", () =>
  simulated(4, 1, async (world) => {
    await createAgain(world, COUNT);
    const tail = await new Tail(world, { key: bytes("a/"), keyIsPrefix: true }).caughtUp();
    for (let at = 1; at < COUNT; at += 1) await append(world, `events~${at}`, "", "b/0");
    for (let second = 0; second < 12; second += 1) {
      await append(world, "events~0", "");
      await world.sleep(1_000);
    }
    const offsets = parseCursor(tail.cursor)?.positions.map((position) => position?.offset);
    assert.deepEqual(offsets, [12, 1, 1, 1, 1, 1]);
  }));

for (const replicationFactor of [1, 3]) {
  test(`a tail fails or continues when a server dies (${replicationFactor} replicas)`, () =>
    simulated(5, replicationFactor, async (world) => {
      await createAgain(world, COUNT, replicationFactor);
      await append(world, "events~0", "before");
      const tail = await new Tail(world, {}).caughtUp(1);
      const [first] = world.cluster.machines;
      const partition = [0, 1, 2, 3, 4, 5].find((at) => world.leaderOf(at) !== first) ?? 0;
      world.leaderOf(partition).kill();
      if (replicationFactor === 1) {
        assert.equal((await tail.ended()).failure?.reason, "NO_QUORUM");
        const again = await new Tail(world, { cursor: tail.cursor }).ended();
        assert.deepEqual([again.failure?.reason, again.messages], ["NO_QUORUM", []]);
        return;
      }
      await world.sleep(10_000);
      await append(world, `events~${partition}`, "after");
      assert.deepEqual((await tail.caughtUp(2)).values, ["before", "after"]);
      for (const machine of world.cluster.machines.slice(1)) machine.kill();
      assert.equal((await tail.ended()).failure?.reason, "NO_QUORUM");
    }));
}

test("a whole topic is one subscription of Follow, and leaves nothing behind", () =>
  simulated(6, 1, async (world) => {
    await createAgain(world, 24);
    const tailCount = () =>
      Array.from({ length: 30 }, (_, at) => {
        const topics = world.cluster.nodeOf(world.leaderOf(at))?.topics;
        return topics?.topic(`events~${at}`).usage.tails.size ?? 0;
      }).reduce((sum, count) => sum + count);
    const follow = createClient(FollowService, transportOf(world, 0));
    const subscriptions = [{ id: 1n, read: { topic: "events", start: last(0) } }];
    const messages = follow.follow({ subscriptions })[Symbol.asyncIterator]();
    const { streamId } = (await messages.next()).value;
    const until = async (isWanted: (read: ConsumeStreamResponse) => boolean) => {
      for (;;) {
        const { read, end } = (await messages.next()).value;
        assert.equal(end, undefined);
        if (read !== undefined && isWanted(read)) return read;
      }
    };
    await until(({ atEnd }) => atEnd);
    await grow(world, 30);
    await append(world, "events~29", "new");
    assert.equal((await until(({ records }) => records.length > 0)).records[0].partition, 29);
    assert.equal(tailCount(), 30);
    await follow.changeSubscriptions({ streamId, endedIds: [1n] });
    await world.sleep(1_000);
    assert.equal(tailCount(), 0);
  }));

test("a read of a whole topic waits for the first record of any partition", () =>
  simulated(7, 1, async (world) => {
    await createAgain(world, COUNT);
    const poll = (cursor: string, more = {}) =>
      world.rpc.log.consume(
        { topic: "events", cursor, wait: { seconds: 5n }, ...more },
        { timeoutMs: 60_000 },
      );
    let { cursor, atEnd, records } = await poll("");
    assert.deepEqual([records, atEnd], [[], true]);
    for (let partition = 0; partition < COUNT; partition += 1) {
      const polling = poll(cursor, { maxRecords: 1 });
      await world.sleep(1_000);
      const batch = ["a", "b"].map((value) => ({ value: bytes(value) }));
      await world.rpc.log.produce({ topic: `events~${partition}`, records: batch });
      const first = await polling;
      assert.deepEqual(
        [valuesOf(first), first.records[0]?.partition, first.atEnd],
        [["a"], partition, false],
      );
      ({ cursor, records } = await poll(first.cursor));
      assert.deepEqual(valuesOf({ records }), ["b"]);
    }
    const polling = poll(cursor);
    await world.sleep(1_000);
    await grow(world, COUNT + 1);
    await append(world, `events~${COUNT}`, "new");
    assert.deepEqual(valuesOf(await poll((await polling).cursor)), ["new"]);
  }));

test("a stream refuses what belongs to one partition, or to servers", () =>
  simulated(8, 1, async (world) => {
    const first = (request: Request) =>
      world.rpc.log
        .consumeStream({ topic: "events", ...request })
        [Symbol.asyncIterator]()
        .next();
    const { cursor } = await world.rpc.log.consume({ topic: "events" });
    await failsWith(first({ start: { case: "offset", value: 0n } }), "PARTITION_REQUIRED");
    await failsWith(first({ endOffset: 1n }), "PARTITION_REQUIRED");
    await failsWith(first({ onePartition: true }), "PARTITION_REQUIRED");
    await failsWith(first({ endOffset: 1n, end: untilTime(1n) }), "FIELD_INVALID", /end_offset/);
    for (const topic of ["events", "events~0", "events~1", "events~2"])
      await failsWith(first({ topic, cursor, partitions: [0] }), "FIELD_INVALID", /partitions/);
  }));
