import type { Feature } from "../actor-context.ts";
import { describe, ID_HEADER, type TopicHistory } from "../history.ts";
import { newRecords, pickTarget, RECORD_TOPICS } from "../topics.ts";

const encoder = new TextEncoder();

/** Appends delayed records. Each is released once and not early; the actor of the groups checks that members get it. */
export const DELAYS: Feature = {
  counts: [
    "delayed record acknowledged",
    "delayed record released",
    "delayed record released in a partition",
  ],
  create(world) {
    const { log } = world.cluster.addHost("delays").services(world.cluster.administratorToken);
    /** By ID: the earliest time at which the record may be released. */
    const dueUs = new Map<string, number>();

    world.witness.onReleased = (topic, copy, originalOffset) => {
      const original = topic.entries[originalOffset];
      const fault = (text: string) =>
        world.report(`${topic} has released ${describe(copy)} ${text}`);
      if (original?.content !== copy.content) fault(`in place of offset ${originalOffset}`);
      if (world.nowUs < (dueUs.get(copy.content) ?? Number.POSITIVE_INFINITY)) fault("early");
      if (topic.copies.some((other) => other?.content === copy.content)) fault("twice");
      world.count("delayed record released");
      if (topic.partition !== undefined) world.count("delayed record released in a partition");
    };

    const append = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const { address, keys } = pickTarget(world, topic);
      const batch = newRecords(world, topic, 3, keys);
      const records = batch.map(({ id, key, isDeletion: deletion }) => {
        const [value, fields] = [encoder.encode(id), { key: encoder.encode(key), deletion }];
        return deletion
          ? { ...fields, headers: [{ name: ID_HEADER, value }] }
          : { ...fields, value };
      });
      const recordOptions = batch.map(({ id }, index) => {
        const seconds = world.integer(1, 3);
        const timeUs = world.nowUs + seconds * 1_000_000;
        dueUs.set(id, timeUs);
        const due = world.chance(0.5)
          ? ({ case: "delay", value: { seconds: BigInt(seconds) } } as const)
          : ({ case: "notBeforeUnixUs", value: BigInt(timeUs) } as const);
        return { index, due };
      });
      const { value, failure } = await world.attempt(() =>
        log.produce({ topic: address, records, recordOptions }),
      );
      for (const [at, sent] of batch.entries()) {
        if (value !== undefined)
          world.ledger.acknowledge(sent, Number(value.firstOffset) + at, value.partition);
        else if (!failure.mayBeDone) world.ledger.refuse(sent);
      }
      if (value !== undefined) world.count("delayed record acknowledged");
    };

    const findWaiting = async (topic: TopicHistory) => {
      const { firstOffset, nextOffset } = topic.now;
      const waiting = topic.between(firstOffset, nextOffset).find((entry) => topic.waits(entry));
      return waiting && `${describe(waiting)} still waits`;
    };

    return {
      run: () => world.repeat(500, 3_000, append),
      async finish() {
        for (const topic of world.witness.usable) {
          await world.insist(`release the records of ${topic}`, () => findWaiting(topic));
        }
      },
    };
  },
};
