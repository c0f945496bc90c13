// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { failureOf } from "../../../../src/cli/client/failure.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import {
  type ConsumeResponse,
  KeyOrder,
  LogService,
} from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { simFetch } from "../../../../src/testing/sim-http.ts";
import { failsWith, type PartitionedClients, simulated } from "../partitioned-clients.ts";

// Goal: cursors, tokens, tails and HTTP streams continue across splits, and whatever cannot continue fails.

const topic = "orders";
const KEYS = Array.from({ length: 12 }, (_, at) => `k/${at}`);
const bytes = (text: string) => Buffer.from(text);
const namesIn = ({ records }: Pick<ConsumeResponse, "records">) =>
  records.map(({ record }) => `${Buffer.from(record?.value ?? [])}`.trim());
const round = (number: number, keys = KEYS) => keys.map((key) => `${key}:${number}`);

function assertSame(found: readonly string[], wanted: readonly string[]): void {
  assert.deepEqual(found.toSorted(), wanted.toSorted());
}

async function append({ rpc }: PartitionedClients, number: number, size = 0): Promise<void> {
  const records = KEYS.map((key) => ({
    key: bytes(key),
    value: bytes(`${key}:${number}`.padEnd(size)),
  }));
  await rpc.log.produce({ topic, records });
}

function split(world: PartitionedClients, partitions: number): Promise<void> {
  return world.until(() =>
    world.rpc.topics.addPartitions({ topic, partitions }).catch((thrown) => {
      if (failureOf(thrown).reason !== "SPLIT_BLOCKED") throw thrown;
    }),
  );
}

/** The topic has one partition, and two of the three servers have no replica of it. */
function withTopic(seed: number, play: (world: PartitionedClients) => Promise<void>) {
  return simulated(seed, 1, async (world) => {
    await world.rpc.topics.createTopic({ topic, settings: { replicationFactor: 1 } });
    await play(world);
  });
}

test("cursors, offsets of a key and page tokens continue after two splits", () =>
  withTopic(1, async (world) => {
    const { log } = world.rpc;
    await append(world, 0);
    await append(world, 1);
    const back = { topic, direction: ReadDirection.NEWEST_FIRST };
    const forwards = await log.consume({ topic, maxRecords: 5 });
    const backwards = await log.consume({ ...back, maxRecords: 5 });
    const ofKeys = [];
    for (const key of KEYS)
      ofKeys.push(await log.consume({ topic, key: bytes(key), maxRecords: 1 }));
    const lists = [KeyOrder.UNSPECIFIED, KeyOrder.ASCENDING].map((order) => ({ topic, order }));
    const pages = await Promise.all(lists.map((list) => log.listKeys({ ...list, pageSize: 5 })));
    await split(world, 2);
    await append(world, 2);
    await split(world, 8);

    const rest = await log.consume({ topic, cursor: forwards.cursor });
    assertSame(
      [forwards, rest].flatMap(namesIn),
      [0, 1, 2].flatMap((one) => round(one)),
    );
    const older = await log.consume({ ...back, cursor: backwards.cursor });
    assertSame([backwards, older].flatMap(namesIn), [...round(0), ...round(1)]);
    const end = { case: "endCursor", value: backwards.startCursor } as const;
    assertSame(namesIn(await log.consume({ topic, end })), [...round(0), ...round(1)]);
    for (const [at, { cursor, resumeOffset, topicId }] of ofKeys.entries()) {
      const request = { topic, key: bytes(`k/${at}`) };
      const start = { case: "offset", value: resumeOffset } as const;
      for (const place of [{ cursor }, { start, topicId }]) {
        const found = namesIn(await log.consume({ ...request, ...place }));
        assert.deepEqual(found, [`k/${at}:1`, `k/${at}:2`]);
      }
    }
    for (const [at, first] of pages.entries()) {
      const last = await log.listKeys({ ...lists[at], pageToken: first.nextPageToken });
      assertSame([first, last].flatMap(namesIn), round(1));
      assertSame(namesIn(await log.consume({ topic, cursor: last.cursor })), round(2));
    }

    // A reader that knows only `grownFrom` would read the new partitions from their first records.
    await assert.rejects(log.consume({ topic, topicId: forwards.topicId }), (thrown) => {
      const { grownFrom, splitFrom } = failureOf(thrown).metadata;
      return grownFrom === undefined && splitFrom === `${forwards.topicId}`;
    });
    // Partition 0 still has the topic's first ID.
    const { cursor } = await log.consume({ topic: `${topic}~0` });
    await failsWith(log.consume({ topic, cursor }), "TOPIC_REPLACED");
  }));

test("streams of records continue while their topic is split", () =>
  withTopic(2, async (world) => {
    const host = world.cluster.addHost("tails");
    const transports = host.urls.map(
      (url) => host.connection(url, world.cluster.administratorToken).transport,
    );
    const stop = new AbortController();
    const { signal } = stop;
    const released = Promise.withResolvers<void>();
    const checks: (() => Promise<void>)[] = [];
    type Messages = AsyncIterable<{ read?: Pick<ConsumeResponse, "records"> | undefined }>;
    const expect = (messages: Messages, wanted: string[], isSlow = false) => {
      const found: string[] = [];
      let failure: unknown;
      const read = async () => {
        for await (const { read } of messages) {
          found.push(...namesIn(read ?? { records: [] }));
          if (isSlow) await released.promise;
        }
      };
      read().catch((thrown) => (failure = thrown));
      checks.push(async () => {
        await world.until(() => failure ?? found.length >= wanted.length);
        assert.ifError(failure);
        assertSame(found, wanted);
      });
    };
    for (let number = 0; number < 8; number += 1) await append(world, number, 40_000);
    const before = Array.from({ length: 8 }, (_, number) => round(number)).flat();
    const end = {
      case: "endCursor",
      value: (await world.rpc.log.listKeys({ topic, omitValues: true })).cursor,
    } as const;
    const start = { case: "offset", value: BigInt(before.length) } as const;
    const last = { case: "lastRecords", value: 0n } as const;
    const later = (keys = KEYS) => [...round(8, keys), ...round(9, keys)];
    for (const [at, transport] of transports.entries()) {
      const log = createClient(LogService, transport);
      async function* stream(request: object): Messages {
        for await (const read of log.consumeStream({ topic, ...request }, { signal }))
          yield { read };
      }
      for (const key of KEYS.slice(4 * at, 4 * at + 4))
        expect(stream({ key: bytes(key), start }), later([key]));
      const subscriptions = [{ id: 1n, read: { topic, start: last } }];
      expect(createClient(FollowService, transport).follow({ subscriptions }, { signal }), later());
      expect(stream({}), [...before, ...later()], true);
      expect(stream({ end }), before, true);
      expect(stream({ direction: ReadDirection.NEWEST_FIRST }), before, true);
    }
    await world.sleep(1_000);
    await split(world, 2);
    await append(world, 8);
    await split(world, 4);
    await append(world, 9);
    released.resolve();
    for (const check of checks) await check();
    stop.abort();
  }));

test("an HTTP stream keeps its producers, its ETag, its readers and its deadline", () =>
  withTopic(4, async (world) => {
    const host = world.cluster.addHost("browser");
    const token = world.cluster.administratorToken;
    const names = ["a", "b", "c", "d"];
    const urlOf = (name: string) => `${host.urls[name.charCodeAt(0) % 3]}/streams/${topic}/${name}`;
    const send = async (name: string, method = "GET", more = {}, body?: string) => {
      const init = {
        method,
        headers: { "content-type": "text/plain", ...more },
        ...(body && { body }),
      };
      return (await host.request(urlOf(name), token, init)) ?? assert.fail("No response");
    };
    const post = async (name: string, id: string, seq: number, more = {}) => {
      const producer = { "producer-id": id, "producer-epoch": "0", "producer-seq": `${seq}` };
      return (await send(name, "POST", { ...producer, ...more }, `${id}.${seq} `)).status;
    };
    const tagOf = async (name: string) => (await send(name)).headers.get("etag");
    const followed = [];
    for (const name of names) {
      await send(name, "PUT");
      await send(`${name}-brief`, "PUT", { "stream-ttl": "20" }, "brief");
      // The first producer is evicted from the state.
      for (let id = 0; id <= 64; id += 1) await post(name, `p${id}`, 0);
      const init = { headers: { authorization: `Bearer ${token}` } };
      followed.push((await simFetch(host.http, `${urlOf(name)}?offset=now&live=sse`, init)).text());
    }
    const tags = await Promise.all(names.map(tagOf));
    await split(world, 8);

    assert.deepEqual(await Promise.all(names.map(tagOf)), tags);
    for (const name of names) {
      assert.deepEqual([await post(name, "p0", 0), await post(name, "p0", 2)], [204, 409]);
      assert.equal(await post(name, "p0", 1, { "stream-closed": "true" }), 200);
      assert.equal((await send(`${name}-brief`)).text, "brief");
    }
    for (const events of await Promise.all(followed)) assert.match(events, /p0\.1 .*streamClosed/s);
    await world.sleep(30_000);
    const { records } = await world.rpc.log.listKeys({ topic });
    assertSame(
      records.map(({ record }) => `${Buffer.from(record?.key ?? [])}`),
      names,
    );
  }));

test("the list of one partition cannot be kept current across a split, but a new list can", () =>
  withTopic(7, async (world) => {
    const { log } = world.rpc;
    const listOf = async (name: string) => {
      const { cursor, readOffset, cleanOffset, topicId } = await log.listKeys({ topic: name });
      const start = { case: "offset", value: readOffset } as const;
      return [
        () => log.consume({ topic: name, cursor }),
        () => log.consume({ topic: name, start, cleanOffset, topicId }),
      ] as const;
    };
    await append(world, 0);
    await split(world, 2);
    const [[ofWhole], earlier] = [await listOf(topic), await listOf(`${topic}~0`)];
    await split(world, 4);
    for (const resume of earlier) await failsWith(resume(), "DELETIONS_MISSED", /split/);
    // Nothing was appended, so this list ends at the same offset.
    for (const resume of await listOf(`${topic}~0`)) assert.deepEqual(namesIn(await resume()), []);
    await append(world, 1);
    assertSame(namesIn(await ofWhole()), round(1));
  }));
