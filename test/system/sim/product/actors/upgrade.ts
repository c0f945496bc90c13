import { FEATURE_LEVEL } from "../../../../../src/base/features.ts";
import type { Feature } from "../actor-context.ts";

/** Begins with servers that announce the feature level of the previous release, and upgrades them while the clients work. */
export const UPGRADE: Feature = {
  counts: ["cluster upgraded"],
  create(world) {
    const { cluster } = world;
    const admin = cluster.addHost("upgrade").services(cluster.administratorToken);
    return {
      async run() {
        if (cluster.outdated.size === 0) return;
        for (const machine of cluster.machines) {
          await world.sleep(200, 1_500);
          cluster.outdated.delete(machine.name);
          machine.kill();
          machine.start();
        }
        await world.insist("upgrade the cluster", async () => {
          const request = { featureLevel: FEATURE_LEVEL };
          const { failure } = await world.attempt(() => admin.cluster.raiseFeatureLevel(request));
          return failure?.message;
        });
        world.count("cluster upgraded");
      },
    };
  },
};
