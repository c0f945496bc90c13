import { LEVELS } from "../../../../../src/base/features.ts";
import { METADATA } from "../../../../../src/kafka/gen/messages.ts";
import type { Feature } from "../actor-context.ts";
import { KafkaClient } from "../kafka/client.ts";

/**
 * Begins with servers that announce the feature level before Kafka's protocol, and upgrades them while Kafka's clients
 * already try to connect. So the topics of the run were created, and their first records stored, at that level.
 */
export const UPGRADE: Feature = {
  counts: ["Kafka: refused before the upgrade", "cluster upgraded"],
  create(world) {
    const { cluster } = world;
    const host = cluster.addHost("upgrade");
    const admin = host.services(cluster.administratorToken);
    return {
      async run() {
        if (cluster.outdated.size === 0) return;
        const client = new KafkaClient(world, host, world.applicationToken);
        for (const machine of cluster.machines) {
          await world.sleep(200, 1_500);
          if ((await client.call(machine.address, METADATA, { topics: [] })) !== undefined)
            world.report(`${machine.name} serves Kafka's protocol before the upgrade`);
          world.count("Kafka: refused before the upgrade");
          cluster.outdated.delete(machine.name);
          machine.kill();
          machine.start();
        }
        await world.insist("upgrade the cluster", async () => {
          const request = { featureLevel: LEVELS.kafka };
          const { failure } = await world.attempt(() => admin.cluster.raiseFeatureLevel(request));
          return failure?.message;
        });
        world.count("cluster upgraded");
      },
    };
  },
};
