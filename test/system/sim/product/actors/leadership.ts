import type { Feature } from "../actor-context.ts";

/** Moves the leadership of partitions and of the catalogue, and slows disks so that more writes are in flight then. */
export const LEADERSHIP: Feature = {
  counts: ["leadership transferred", "leadership of the catalogue transferred"],
  create(world) {
    const { cluster, witness } = world;
    const admin = cluster.addHost("leadership").services(cluster.administratorToken);
    const transfer = async () => {
      const isCatalogue = witness.usable.length === 0 || world.chance(0.25);
      const topic = isCatalogue ? "_cluster" : world.pick(witness.usable).name;
      const { failure } = await world.attempt(() => admin.cluster.transferLeadership({ topic }));
      if (failure === undefined)
        world.count(`leadership ${isCatalogue ? "of the catalogue " : ""}transferred`);
    };
    const slowDown = async () => {
      for (const machine of cluster.machines) machine.slowness = world.integer(1, 100);
      await world.sleep(500, 3_000);
      for (const machine of cluster.machines) machine.slowness = 1;
    };
    return {
      async run() {
        if (cluster.machines.length === 1) return;
        await Promise.all([world.repeat(300, 3_000, transfer), world.repeat(500, 6_000, slowDown)]);
      },
    };
  },
};
