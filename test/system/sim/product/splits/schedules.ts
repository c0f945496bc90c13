import { inEachSplitTopic } from "./topics.ts";

const LISTED = "split: schedules listed";

/** Stores and deletes schedules. A listing has each once, and shows every acknowledged change. */
export const SPLIT_SCHEDULES = inEachSplitTopic([LISTED], (world, { name: topic }) => {
  const { cluster } = world;
  const { groups } = cluster.addHost(`schedules-of-${topic}`).services(cluster.administratorToken);
  /** Whether each exists. No name is used again, so a late request cannot change another one. */
  const known = new Map<string, boolean>();
  let count = 0;

  const change = async () => {
    const [old] = [...known].filter(([, exists]) => exists).map(([name]) => name);
    if (old !== undefined && world.chance(0.3)) {
      known.delete(old);
      const { value } = await world.attempt(() => groups.deleteSchedule({ topic, name: old }));
      if (value !== undefined) known.set(old, false);
      return;
    }
    count += 1;
    const name = `s${count}`;
    const { value } = await world.attempt(() =>
      groups.registerSchedule({ topic, name, cron: name }),
    );
    if (value !== undefined) known.set(name, true);
  };

  /** @returns why there is no listing */
  const check = async () => {
    const expected = [...known];
    const { value, failure } = await world.attempt(() => groups.listSchedules({ topic }));
    if (value === undefined) return failure?.message;
    for (const [name, exists] of expected) {
      const { length } = value.schedules.filter(({ cron }) => cron === name);
      if (known.get(name) === exists && length !== Number(exists))
        world.report(`${topic} lists the schedule ${name} ${length} times`);
    }
    world.count(LISTED);
    return undefined;
  };

  return {
    async run() {
      await Promise.all([
        world.repeat(500, 2_500, change),
        world.repeat(1_000, 3_000, async () => void (await check())),
      ]);
    },
    finish: () => world.insist(`list the schedules of ${topic}`, check),
  };
});
