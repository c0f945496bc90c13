import { topicDir } from "../../../../../src/storage/layout.ts";
import type { Feature } from "../actor-context.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** After this time, a repaired server reaches its peers again. */
export const REJOIN_US = 1_500_000;

/** Makes replicas fetch records from their peers: it corrupts the files of one server, and removes and adds replicas. */
export const REPLICA_FAULTS: Feature = {
  counts: [
    "keys: replica of an erasing topic repaired",
    "keys: replica of an erasing topic copied",
  ],
  create(world) {
    const { cluster } = world;
    const { topics } = cluster.addHost("replicas").services(cluster.administratorToken);
    // Every partition keeps at least two replicas, so one of them is always intact.
    const victim = world.pick(cluster.machines);

    const corrupt = async () => {
      const topic = world.pick(world.witness.usableNamed(world.pick(RECORD_TOPICS)));
      const replica = cluster.nodeOf(victim)?.work.replicas.get(topic.id);
      if (replica === undefined || world.nowUs < world.healthySinceUs + REJOIN_US) return;
      const { startOffset: firstOffset, stableOffset: nextOffset } = replica.machine.state;
      // The witness may still need the last records, and the search would also find the copy of a delayed one.
      const old = topic
        .between(firstOffset, nextOffset)
        .slice(0, -4)
        .slice(-30)
        .filter((one) => !one.isDelayed);
      if (old.length === 0) return;
      const { content, offset } = world.pick(old);
      // A file that was replaced may still have the record too.
      const files = [...victim.disk.dump()]
        .filter(([path]) => path.startsWith(`${topicDir(topic.id)}/`) && path.endsWith(".log"))
        .map(([path, bytes]) => ({
          path,
          at: Buffer.from(bytes).indexOf(`${String.fromCharCode(content.length)}${content}`),
        }))
        .filter(({ at }) => at >= 0);
      if (files.length === 0) return;
      world.trace(`corrupt ${content} of ${topic} on ${victim.name}`);
      for (const { path, at } of files) victim.disk.corrupt(path, at + 1);
      // As the scrubber, which would come much later.
      const repairing = replica.machine.repair(offset).catch(() => false);
      world.beforeServerFault = Promise.race([repairing, world.sleep(2_000)]);
      if ((await world.beforeServerFault) && topic.now.erasedTo > 0)
        world.count("keys: replica of an erasing topic repaired");
    };

    const replace = async () => {
      const name = world.pick(RECORD_TOPICS);
      const topic = world.pick(world.witness.usableNamed(name));
      const replicaCount = () =>
        cluster.machines.filter((one) => cluster.nodeOf(one)?.work.replicas.get(topic.id)).length;
      const setFactor = (replicationFactor: number) =>
        world.insist(`update ${topic}`, async () => {
          const request = { topic: name, settings: { replicationFactor } };
          return (await world.attempt(() => topics.updateTopic(request))).failure?.message;
        });
      await setFactor(2);
      await world.sleep(1_000, 3_000);
      const isRemoved = replicaCount() === 2;
      await setFactor(3);
      await world.insist(`copy ${topic}`, async () =>
        replicaCount() === 3 ? undefined : "it has too few replicas",
      );
      if (isRemoved && topic.now.erasedTo > 0)
        world.count("keys: replica of an erasing topic copied");
    };

    return {
      async run() {
        if (cluster.machines.length === 1) return;
        await Promise.all([world.repeat(200, 1_500, corrupt), world.repeat(3_000, 9_000, replace)]);
      },
    };
  },
};
