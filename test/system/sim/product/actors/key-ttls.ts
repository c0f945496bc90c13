import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { ReadConsistency, ReadDirection } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { Feature } from "../actor-context.ts";
import { describe, fromWire, type TopicHistory } from "../history.ts";
import {
  deadlineUsOf,
  expiringOf,
  findOverdue,
  findOverdueInList,
  lastOf,
} from "../keys/deadlines.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** No other actor writes these keys, so they live long enough to expire. */
const KEYS = ["ttl/1", "ttl/2", "ttl/3", "ttl/4", "ttl/5", "ttl/6"];

const TTLS_MS = [0, 1, 300, 300, 1_000, 1_000, 3_000];

/** A healthy cluster appends the tombstone within this time after the deadline. */
const TOMBSTONE_MS = 2_000;

const COUNTS = {
  expired: "ttl: key expired",
  byTopic: "ttl: key expired by key-ttl",
  renewed: "ttl: key renewed",
  compacted: "ttl: key expired in a compacted topic",
  restored: "ttl: restored key expired",
  hidden: "ttl: key read just after its deadline",
};

/**
 * Appends records with a `ttl`, changes `key-ttl` for the records of all other actors, and reads keys just after their deadlines.
 * The ledger checks that no key expires early.
 */
export const KEY_TTLS: Feature = {
  counts: Object.values(COUNTS),
  create(world) {
    const { log, topics } = world.cluster.addHost("ttl").services(world.cluster.administratorToken);
    const addressOf = ({ name, id }: TopicHistory) => ({ topic: name, topicId: BigInt(id) });
    const withTopic = (step: (topic: TopicHistory) => Promise<unknown>) => async () => {
      const usable = world.witness.usableNamed(world.pick(RECORD_TOPICS));
      if (usable.length > 0) await step(world.pick(usable));
    };

    const append = async (topic: TopicHistory, key: string, ttlMs: number) => {
      const sent = Object.assign(world.ledger.add(topic.whole.name, key), { ttlMs });
      const records = [
        { key: Buffer.from(key), value: Buffer.from(sent.id), ttl: durationFromMs(ttlMs) },
      ];
      const { value, failure } = await world.attempt(() =>
        log.produce({ ...addressOf(topic), records }),
      );
      if (failure?.mayBeDone === false) world.ledger.refuse(sent);
      if (value === undefined) return undefined;
      world.ledger.acknowledge(sent, Number(value.firstOffset), topic.partition);
      return topic.entries.get(Number(value.firstOffset));
    };

    const reads = {
      "A look-up": async (topic: TopicHistory, key: Buffer) => {
        const { results } = await log.getLatest({ ...addressOf(topic), keys: [key] });
        return results.flatMap(({ record }) => record ?? []);
      },
      "A list": async (topic: TopicHistory, keyPrefix: Buffer) =>
        (await log.listKeys({ ...addressOf(topic), keyPrefix })).records,
      "A read by key": async (topic: TopicHistory, key: Buffer) => {
        const newest = { direction: ReadDirection.NEWEST_FIRST, maxRecords: 1 };
        const consistency = ReadConsistency.LINEARIZABLE;
        return (await log.consume({ ...addressOf(topic), key, consistency, ...newest })).records;
      },
    };

    const read = async (topic: TopicHistory, key: string): Promise<boolean> => {
      const [what, call] = world.pick(Object.entries(reads));
      const sinceUs = world.nowUs;
      const { value } = await world.attempt(() => call(topic, Buffer.from(key)));
      const latest = value?.map((one) => fromWire(one.offset, one.appendTimeUnixUs, one.record));
      const judge = call === reads["A list"] ? findOverdueInList : findOverdue;
      const problem = latest && judge(topic, latest, sinceUs);
      if (problem !== undefined) world.report(`${what} of ${topic} ${problem}`);
      return value !== undefined;
    };

    const appendAndRead = async (topic: TopicHistory) => {
      const key = world.pick(world.chance(0.2) ? world.keys : KEYS);
      if (!topic.mayHold(key)) return;
      const ttlMs = world.pick(TTLS_MS);
      const entry = await append(topic, key, ttlMs);
      if (entry === undefined || ttlMs === 0) return;
      const leftMs = Math.floor((deadlineUsOf(entry) - world.nowUs) / 1_000);
      await world.sleep(Math.max(0, Math.min(leftMs, ttlMs)));
      // The renewal races with the tombstone.
      if (world.chance(0.25)) await append(topic, key, world.pick(TTLS_MS));
      await world.sleep(1, 5 + (2 * topic.clockErrorUs) / 1_000);
      if (await read(topic, key)) world.count(COUNTS.hidden);
    };

    const setKeyTtl = async (topic: string, ms: number) => {
      const request = { topic, settings: { keyTtl: durationFromMs(ms) } };
      return (await world.attempt(() => topics.updateTopic(request))).failure?.message;
    };

    const count = (topic: TopicHistory) => {
      for (const entry of topic.entries.all) {
        const last = lastOf(topic, entry.key, entry.offset);
        if (!last?.ttlMs || entry.timeUs < topic.createdUs) continue;
        if (!entry.isDeletion) world.count(COUNTS.renewed);
        if (entry.cause !== "expiry") continue;
        world.count(world.ledger.hasOwnTtl(last) ? COUNTS.expired : COUNTS.byTopic);
        if (topic.hasCompaction) world.count(COUNTS.compacted);
        if (topic.isRestored && last.timeUs < topic.createdUs) world.count(COUNTS.restored);
      }
    };

    return {
      async run() {
        await Promise.all([
          ...[1, 2, 3].map(() => world.repeat(50, 800, withTopic(appendAndRead))),
          world.repeat(2_000, 6_000, async () => {
            await setKeyTtl(world.pick(RECORD_TOPICS), world.pick([0, 1_000, 2_000]));
          }),
        ]);
      },
      async inspect(topic) {
        const overdue = expiringOf(topic).find((one) => deadlineUsOf(one) < world.nowUs);
        if (overdue !== undefined) await read(topic, overdue.key);
      },
      // It leaves no deadline behind, because other actors then expect topics that do not change.
      async finish() {
        for (const name of new Set(RECORD_TOPICS))
          await world.insist(`update ${name}`, () => setKeyTtl(name, 0));
        for (const topic of world.witness.usable) {
          await world.insist(`let the keys of ${topic} expire`, async () => {
            const [open] = [...topic.undecided.values()].filter(
              ({ offset }) => offset >= topic.now.firstOffset,
            );
            // A clock that was ahead has given some keys a distant deadline.
            const left = open ?? expiringOf(topic).find(({ timeUs }) => timeUs <= world.nowUs);
            return left && `${describe(left)} is left`;
          });
        }
        await withTopic(async (topic) => {
          const key = KEYS.find((one) => topic.mayHold(one));
          const entry = key === undefined ? undefined : await append(topic, key, 300);
          await world.sleep(300 + TOMBSTONE_MS);
          if (
            entry !== undefined &&
            entry.timeUs <= world.nowUs &&
            expiringOf(topic).includes(entry)
          )
            world.report(`${topic} has no tombstone ${TOMBSTONE_MS} ms after ${describe(entry)}`);
        })();
        for (const topic of world.witness.topics) count(topic);
      },
    };
  },
};
