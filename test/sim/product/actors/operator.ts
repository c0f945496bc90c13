import { createTopic, deleteTopic, STANDING_TOPICS, tidyTopics } from "../topics.ts";
import type { Feature } from "../world.ts";

/** Trims topics, and deletes and creates them again while applications keep running. */
export const OPERATOR: Feature = {
  counts: ["topic trimmed", "topic created again"],
  create(world) {
    const admin = world.cluster.addHost("operator").services(world.cluster.administratorToken);
    const pickTopic = () => {
      const name = world.pick(STANDING_TOPICS);
      return world.witness.usable.find((topic) => topic.name === name);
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
      else if (before > firstOffset) world.count("topic trimmed");
    };
    const createAgain = async () => {
      const topic = pickTopic();
      if (topic === undefined) return;
      await deleteTopic(world, admin, topic);
      await world.sleep(0, 500);
      await createTopic(world, admin, topic.name);
      world.count("topic created again");
    };
    return {
      prepare: () => tidyTopics(world, admin),
      async run() {
        await Promise.all([
          world.repeat(2_000, 8_000, trim),
          world.repeat(3_000, 12_000, () => world.operators.run(createAgain)),
        ]);
      },
      finish: () => tidyTopics(world, admin),
    };
  },
};
