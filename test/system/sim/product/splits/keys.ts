import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type LogRecord, listKeys } from "proglog";
import { createAdmin } from "proglog/admin";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { collect } from "../collect.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const TTL_MS = 1_500;
const keysOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => `${prefix}${at}`);
const LOCKS = keysOf("lock/", 4);
const COUNTERS = keysOf("counter/", 6);
const CODES = keysOf("code/", 12);

const COUNTS = {
  locked: "split: lock taken",
  counted: "split: counter raised",
  erased: "split: key erased from all files",
  compared: "split: keys compared",
};

const keyOf = (record: LogRecord) => Buffer.from(record.key).toString();

/** Uses locks, counters, expiring keys and erasure in each topic that is split. */
export const SPLIT_KEYS = inEachSplitTopic(Object.values(COUNTS), (world, { name }) =>
  keysActor(world, name, false),
);

/** The same in a compacted topic. The other actors need whole histories, so it has its own. */
export const SPLIT_COMPACTED: Feature = {
  counts: [],
  create(world) {
    const { cluster } = world;
    const name = `${UNWATCHED_PREFIX}split-compacted`;
    const host = cluster.addHost(`splitter-of-${name}`);
    const admin = createAdmin(host.connect(cluster.administratorToken));
    const { topics } = host.services(cluster.administratorToken);
    const actor = keysActor(world, name, true);
    const settings = {
      compaction: true,
      compactionMaxLag: durationFromMs(4_000),
      conflictWindowRecords: 8,
      maxSegmentRecords: 16,
    };
    const split = async () => {
      for (const count of [2, 4]) {
        await world.sleep(3_000, 8_000);
        await insistOn(world, `split ${name}`, () => admin.addPartitions(name, count));
      }
    };
    return {
      ...actor,
      async prepare() {
        await topics.createTopic({ topic: name, settings });
        await actor.prepare?.();
      },
      run: async () => void (await Promise.all([split(), actor.run()])),
    };
  },
};

function keysActor(world: ActorContext, name: string, isCompacted: boolean): Actor {
  const { cluster } = world;
  const host = cluster.addHost(`keys-of-${name}`);
  const { log } = host.services(cluster.administratorToken);
  const topic = host.connect(cluster.administratorToken).topic(name);
  /** Until when the last holder of each lock may rely on it. */
  const heldUntilUs = new Map<string, number>();
  /** The acknowledged values of each counter. */
  const counted = new Map(COUNTERS.map((key) => [key, new Set([0])]));
  /** The users that were appended and not deleted since, with their values. */
  const users = new Map<string, string>();
  const erasedUsers: string[] = [];
  let userCount = 0;

  /** Appends if the key is at `lastOffset`, or has no record. @returns the new offset */
  const write = async (keyText: string, value: string, lastOffset?: bigint, ttlMs?: number) => {
    const key = Buffer.from(keyText);
    const ttl = ttlMs === undefined ? undefined : durationFromMs(ttlMs);
    const request = {
      topic: name,
      records: [{ key, value: Buffer.from(value), ttl }],
      expectedKeys: [{ key, lastOffset }],
    };
    return (await world.attempt(() => log.produce(request))).value?.firstOffset;
  };

  const lock = async () => {
    const key = world.pick(LOCKS);
    for (let offset: bigint | undefined, isFirst = true; isFirst || world.chance(0.5);) {
      const untilUs = world.nowUs + TTL_MS * 1_000;
      offset = await write(key, "held", offset, TTL_MS);
      if (offset === undefined) return;
      if (isFirst && (heldUntilUs.get(key) ?? 0) > world.nowUs && untilUs > world.nowUs)
        world.report(`The lock ${key} of ${name} has two holders`);
      heldUntilUs.set(key, Math.max(untilUs, heldUntilUs.get(key) ?? 0));
      world.count(COUNTS.locked);
      isFirst = false;
      await world.sleep(200, TTL_MS);
    }
  };

  const raise = async () => {
    const key = world.pick(COUNTERS);
    const values = counted.get(key) ?? assert.fail();
    const floor = Math.max(...values);
    const { value: found } = await world.attempt(() => topic.latest([key]));
    if (found === undefined) return;
    const [latest] = found;
    const value = Number(latest?.text() ?? 0);
    assert.ok(value >= floor, `${key} of ${name} has fallen from ${floor} to ${value}`);
    await world.sleep(0, 600);
    if ((await write(key, `${value + 1}`, latest && BigInt(latest.offset))) === undefined) return;
    assert.ok(!values.has(value + 1), `Two writers have raised ${key} of ${name} from ${value}`);
    values.add(value + 1);
    world.count(COUNTS.counted);
  };

  const addUser = async () => {
    userCount += 1;
    const [key, value] = [`user/${userCount}`, `secret-${userCount}-of-${name};`];
    if ((await write(key, value)) !== undefined) users.set(key, value);
  };

  const eraseUser = async () => {
    if (users.size === 0) return;
    const [key, value] = world.pick([...users]);
    users.delete(key);
    const request = { topic: name, key: Buffer.from(key), erase: true };
    await insistOn(world, `erase ${key} of ${name}`, () => log.deleteKeys(request));
    for (const machine of cluster.machines)
      for (const [path, bytes] of machine.disk.dump())
        if (Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(value))
          world.report(`The erased ${key} of ${name} is in ${path} on ${machine.name}`);
    erasedUsers.push(key);
    world.count(COUNTS.erased);
  };

  /** Nothing touches the codes, so only the walk can have expired them. A partition must not do that for another. */
  const compareCodes = async () => {
    const records = await collect(topic.read());
    for (const key of CODES) {
      const history = records.filter((one) => keyOf(one) === key);
      const kinds = history.map(({ isDeletion }) => isDeletion);
      if (kinds.at(-1) !== true) return `${key} has not expired`;
      assert.equal(kinds.filter(Boolean).length, 1, `${key} of ${name} has several tombstones`);
      if (!isCompacted) assert.ok(kinds.length <= 2, `${key} of ${name} is read twice`);
    }
    return undefined;
  };

  const compareLists = async () => {
    for (const order of ["newest", "key"] as const) {
      const listed = (await collect(await listKeys(topic, { keyPrefix: "user/", order }))).map(
        keyOf,
      );
      assert.equal(new Set(listed).size, listed.length, `${name} lists a key twice`);
      const missing = [...users.keys()].filter((key) => !listed.includes(key));
      assert.deepEqual(missing, [], `${name} has lost keys`);
      const back = erasedUsers.filter((key) => listed.includes(key));
      assert.deepEqual(back, [], `${name} lists erased keys`);
    }
  };

  /** Each server has the record of a key in at most one partition. */
  const findShared = () => {
    for (const machine of cluster.machines) {
      const files = [...machine.disk.dump()].filter(([path]) => path.startsWith("topics/"));
      const texts = files.map(([path, bytes]) => [path, Buffer.from(bytes)] as const);
      for (const value of users.values()) {
        const paths = texts.filter(([, text]) => text.includes(value)).map(([path]) => path);
        if (new Set(paths.map((path) => path.split("/")[1])).size > 1)
          return `${value} is in ${paths.join(", ")} on ${machine.name}`;
      }
    }
    return undefined;
  };

  return {
    async prepare() {
      for (const key of CODES) await write(key, "code", undefined, world.integer(2_000, 25_000));
      for (let left = 12; left > 0; left -= 1) await addUser();
    },
    async run() {
      await Promise.all([
        ...[lock, lock, raise, raise].map((step) => world.repeat(500, 4_000, step)),
        world.repeat(1_000, 4_000, addUser),
        world.repeat(2_000, 12_000, eraseUser),
      ]);
    },
    async finish() {
      await world.insist(`expire the keys of ${name}`, async () => {
        const { value, failure } = await world.attempt(compareCodes);
        return failure?.message ?? value;
      });
      await insistOn(world, `list ${name}`, compareLists);
      await world.insist(`remove the foreign records of ${name}`, async () => findShared());
      world.count(COUNTS.compared);
    },
  };
}
