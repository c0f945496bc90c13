import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { ActorContext, Feature } from "../actor-context.ts";
import { describe, ID_HEADER, type TopicHistory } from "../history.ts";
import { findOverdue, isOverdue, lastOf } from "../keys/deadlines.ts";

const TOPIC = "accounts";
const KEY = "lock";
const TTL_MS = 1_200;
const CONTENDERS = ["first", "second", "third"];

const COUNTS = {
  takenOver: "ttl: lock taken after its expiry",
  renewed: "ttl: lock renewed",
  late: "ttl: late renewal of a lock refused",
  released: "ttl: lock released",
};

/** What a contender knows: it holds the lock until the time of its request plus the ttl. */
interface Hold {
  readonly topic: TopicHistory;
  readonly offset: number;
  readonly untilUs: number;
}

/** Contenders take a lock with one conditional append, and then renew, release or abandon it. It never has two holders. */
export const LOCKS: Feature = {
  counts: Object.values(COUNTS),
  create(world) {
    const holds = new Map<string, Hold>();
    return {
      async run() {
        await Promise.all(CONTENDERS.map((name) => contend(world, name, holds)));
      },
    };
  },
};

async function contend(world: ActorContext, name: string, holds: Map<string, Hold>) {
  const { log } = world.cluster.addHost(`lock-${name}`).services(world.applicationToken);
  const key = Buffer.from(KEY);

  /** Appends to the lock's key if that is still at `lastOffset`, or is free. @returns the new offset */
  const write = async (topic: TopicHistory, lastOffset?: number, isRelease = false) => {
    const sent = world.ledger.add(TOPIC, KEY, isRelease);
    if (!isRelease) sent.ttlMs = TTL_MS;
    sent.condition = (history, offset) => {
      const last = lastOf(history, KEY, offset);
      const late = lastOffset === undefined ? undefined : findOverdue(history, [last], sent.sentUs);
      return late && `although its condition ${late}`;
    };
    const value = Buffer.from(sent.id);
    const record = isRelease
      ? { key, deletion: true, headers: [{ name: ID_HEADER, value }] }
      : { key, value, ttl: durationFromMs(TTL_MS) };
    const request = {
      topic: topic.name,
      topicId: BigInt(topic.id),
      records: [record],
      expectedKeys: [
        { key, lastOffset: lastOffset === undefined ? undefined : BigInt(lastOffset) },
      ],
    };
    const { value: response, failure } = await world.attempt(() => log.produce(request));
    if (response !== undefined) {
      world.ledger.acknowledge(sent, Number(response.firstOffset), topic.partition);
      return Number(response.firstOffset);
    }
    if (!failure.mayBeDone) world.ledger.refuse(sent);
    if (failure.reason !== "OFFSET_MISMATCH") return undefined;
    const last = lastOf(topic, KEY);
    if (lastOffset !== undefined && last?.cause === "expiry") world.count(COUNTS.late);
    if (lastOffset === undefined && last !== undefined && isOverdue(topic, last, sent.sentUs))
      world.report(`The lock of ${topic} is refused after the deadline of ${describe(last)}`);
    return undefined;
  };

  const hold = async (topic: TopicHistory, lastOffset?: number) => {
    const untilUs = world.nowUs + TTL_MS * 1_000;
    const offset = await write(topic, lastOffset);
    if (offset === undefined) return undefined;
    holds.set(name, { topic, offset, untilUs });
    // A trim also ends a lock.
    const holders = [...holds].filter(
      ([, one]) =>
        one.topic === topic && one.untilUs > world.nowUs && one.offset >= topic.now.firstOffset,
    );
    if (holders.length > 1)
      world.report(`The lock of ${topic} has two holders: ${holders.map(([one]) => one)}`);
    if (lastOffset !== undefined) world.count(COUNTS.renewed);
    else if (lastOf(topic, KEY, offset)?.cause === "expiry") world.count(COUNTS.takenOver);
    return offset;
  };

  await world.repeat(50, 700, async () => {
    const topic = world.witness.usableNamed(TOPIC).find((one) => one.mayHold(KEY));
    if (topic === undefined) return;
    let offset = await hold(topic);
    while (offset !== undefined && !world.isEnding && world.chance(0.6)) {
      await world.sleep(world.pick([300, TTL_MS - 10, TTL_MS + 1]));
      offset = await hold(topic, offset);
    }
    if (offset === undefined || world.chance(0.5)) return;
    holds.delete(name);
    if ((await write(topic, offset, true)) !== undefined) world.count(COUNTS.released);
  });
}
