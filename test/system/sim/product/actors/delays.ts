import type { Feature } from "../actor-context.ts";
import { describe, type TopicHistory } from "../history.ts";
import { DELETED_DELAY } from "../keys/counts.ts";
import { newRecords, pickTarget, positionIn, RECORD_TOPICS } from "../topics.ts";

const encoder = new TextEncoder();

/** Appends and cancels delayed records. Each other one is released once and not early; the actor of the groups checks that members get it. */
export const DELAYS: Feature = {
  counts: [
    "delayed record acknowledged",
    "delayed record canceled",
    "delayed record released",
    "delayed record released in a partition",
  ],
  create(world) {
    const { log, groups } = world.cluster
      .addHost("delays")
      .services(world.cluster.administratorToken);
    const { dueUs } = world.ledger;
    /** By ID of each record that was to be canceled: the topics in which that was acknowledged. */
    const cancellations = new Map<string, Set<number>>();

    world.witness.onReleased = (topic, copy, originalOffset) => {
      const original = topic.entries.get(originalOffset);
      const fault = (text: string) =>
        world.report(`${topic} has released ${describe(copy)} ${text}`);
      if (original?.content !== copy.content) fault(`in place of offset ${originalOffset}`);
      const mayBeCanceled = cancellations.get(copy.content);
      if (copy.isCancellation) {
        // A topic that is restored to a time before the setting was on also lacks the records that were erased later.
        const mayBeDeleted =
          original !== undefined &&
          (topic.mayBeHidden(original) ||
            topic.mayBeErased(original) ||
            world.ledger.mayBeCanceled(topic, original));
        if (mayBeDeleted) world.count(DELETED_DELAY);
        else if (mayBeCanceled === undefined) fault("as canceled, which nobody has asked for");
      } else if (mayBeCanceled?.has(topic.id)) fault("after it was canceled");
      else if (world.nowUs < (dueUs.get(copy.content) ?? Number.POSITIVE_INFINITY)) fault("early");
      if (topic.copies.all.some((other) => other.content === copy.content && !other.isUnrestored))
        fault("twice");
      world.count("delayed record released");
      if (topic.partition !== undefined) world.count("delayed record released in a partition");
    };

    const append = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const { address, keys } = pickTarget(world, topic);
      const batch = newRecords(world, topic, 3, keys, 0);
      const records = batch.map(({ id, key }) => ({
        key: encoder.encode(key),
        value: encoder.encode(id),
      }));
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
        if (value !== undefined) world.ledger.acknowledge(sent, ...positionIn(value, at));
        else if (!failure.mayBeDone) world.ledger.refuse(sent);
      }
      if (value !== undefined) world.count("delayed record acknowledged");
    };

    const cancel = async () => {
      for (const topic of world.witness.usable) {
        const { firstOffset, nextOffset } = topic.now;
        const entry = topic.between(firstOffset, nextOffset).find((one) => topic.waits(one));
        if (entry === undefined) continue;
        const canceledIn = cancellations.get(entry.content) ?? new Set();
        cancellations.set(entry.content, canceledIn);
        const request = {
          topic: topic.name,
          topicId: BigInt(topic.id),
          offsets: [BigInt(entry.offset)],
        };
        const { value } = await world.attempt(() => groups.cancelDelayed(request));
        if (value?.count !== 1) continue;
        canceledIn.add(topic.id);
        world.count("delayed record canceled");
      }
    };

    const findWaiting = async (topic: TopicHistory) => {
      const { firstOffset, nextOffset } = topic.now;
      const waiting = topic.between(firstOffset, nextOffset).find((entry) => topic.waits(entry));
      return waiting && `${describe(waiting)} still waits`;
    };

    return {
      async run() {
        await Promise.all([world.repeat(500, 3_000, append), world.repeat(2_000, 6_000, cancel)]);
      },
      async finish() {
        for (const topic of world.witness.usable) {
          await world.insist(`release the records of ${topic}`, () => findWaiting(topic));
        }
      },
    };
  },
};
