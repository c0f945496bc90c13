import type { Feature } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";
import { createTopic, deleteTopic, STANDING_TOPICS, tidyTopics } from "../topics.ts";

/** Trims and updates topics, and deletes and creates them again while applications keep running. */
export const OPERATOR: Feature = {
  counts: [
    ...["topic trimmed", "partition trimmed", "partitioned topic updated", "compression changed"],
    ...["topic created again", "topic created again with another partition count"],
  ],
  create(world) {
    const admin = world.cluster.addHost("operator").services(world.cluster.administratorToken);
    const pickTopic = () => {
      const usable = world.witness.usableNamed(world.pick(STANDING_TOPICS));
      return usable.length > 0 ? world.pick(usable) : undefined;
    };
    const trim = async () => {
      const topic = pickTopic();
      if (topic === undefined) return;
      const { firstOffset, nextOffset } = topic.now;
      const before = world.integer(firstOffset, nextOffset);
      topic.trimmedTo = Math.max(topic.trimmedTo, before);
      world.trace(`trim ${topic} to ${before}`);
      const request = {
        topic: topic.name,
        topicId: BigInt(topic.id),
        beforeOffset: BigInt(before),
      };
      const { failure } = await world.attempt(() => admin.topics.trimTopic(request));
      if (failure !== undefined) return;
      if (topic.now.firstOffset < before) world.report(`${topic} was not trimmed to ${before}`);
      else if (before > firstOffset)
        world.count(`${topic.partition === undefined ? "topic" : "partition"} trimmed`);
    };
    /** No record comes near this limit. Each update has a new value. */
    let maxRecordBytes = 100_000;
    const update = async () => {
      const topic = pickTopic();
      if (topic === undefined) return;
      maxRecordBytes += 1;
      const { name } = topic.whole;
      const compression = { compression: world.chance(0.5) };
      const request = { topic: name, settings: { maxRecordBytes, ...compression } };
      const { failure } = await world.attempt(() => admin.topics.updateTopic(request));
      if (compression && failure === undefined) world.count("compression changed");
      // The request has only a name, so it may reach a topic that was created again meanwhile.
      const isChanged = (one: TopicHistory) => one.recordLimits.has(maxRecordBytes);
      const changed = world.witness.named(name).filter(isChanged);
      if (
        failure === undefined
          ? !changed.some(({ siblings }) => siblings.every(isChanged))
          : !failure.mayBeDone && changed.length > 0
      ) {
        world.report(
          `An update of ${name} has changed [${changed}], with the result ${failure?.message ?? "ok"}`,
        );
      } else if (failure === undefined && topic.partition !== undefined)
        world.count("partitioned topic updated");
    };
    const createAgain = async () => {
      const topic = pickTopic();
      if (topic === undefined) return;
      await deleteTopic(world, admin, topic);
      await world.sleep(0, 500);
      await createTopic(world, admin, topic.whole.name);
      world.count("topic created again");
      const { name, partitionCount } = topic.whole;
      if (world.witness.named(name).at(-1)?.whole.partitionCount !== partitionCount)
        world.count("topic created again with another partition count");
    };
    return {
      prepare: () => tidyTopics(world, admin),
      async run() {
        await Promise.all([
          world.repeat(2_000, 8_000, trim),
          world.repeat(2_000, 8_000, update),
          world.repeat(3_000, 12_000, () => world.operators.run(createAgain)),
        ]);
      },
      finish: () => tidyTopics(world, admin),
    };
  },
};
