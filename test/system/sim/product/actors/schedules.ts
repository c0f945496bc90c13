import type { Feature } from "../actor-context.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** Stores and deletes schedules. A listing has every acknowledged change until its topic is replaced. */
export const SCHEDULES: Feature = {
  counts: ["schedule listed"],
  create(world) {
    const { groups, topics } = world.cluster
      .addHost("schedules")
      .services(world.cluster.administratorToken);
    const idOf = async (topic: string) =>
      (await world.attempt(() => topics.getTopic({ topic }))).value?.topic?.id;
    /** Each has a name of its own, so that a late request cannot change another one. */
    const known = new Map<string, { topic: string; topicId: bigint; exists: boolean }>();
    let count = 0;

    const change = async () => {
      count += 1;
      const [topic, name] = [world.pick(RECORD_TOPICS), `s${count}`];
      const topicId = await idOf(topic);
      const stored = await world.attempt(() =>
        groups.registerSchedule({ topic, name, cron: name }),
      );
      if (topicId === undefined || stored.value === undefined) return;
      const exists = world.chance(0.7);
      if (exists || (await world.attempt(() => groups.deleteSchedule({ topic, name }))).value)
        known.set(name, { topic, topicId, exists });
    };

    const check = async () => {
      const topic = world.pick(RECORD_TOPICS);
      const expected = [...known];
      const { value } = await world.attempt(() => groups.listSchedules({ topic }));
      const topicId = await idOf(topic);
      if (value?.nextPageToken !== "") return;
      for (const [name, one] of expected) {
        if (one.topic !== topic || one.topicId !== topicId) continue;
        if (value.schedules.some(({ cron }) => cron === name) === one.exists)
          world.count("schedule listed");
        else world.report(`${topic} has ${one.exists ? "lost" : "kept"} the schedule ${name}`);
      }
    };

    return {
      async run() {
        await Promise.all([world.repeat(1_000, 4_000, change), world.repeat(1_000, 4_000, check)]);
      },
    };
  },
};
