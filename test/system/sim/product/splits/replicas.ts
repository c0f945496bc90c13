import type { Feature } from "../actor-context.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const COUNTS = {
  removed: "split: replica removed before the split had finished",
  added: "split: replica added before the split had finished",
};

/** Removes and adds replicas just after a split has begun. Half of the topics have only two at that time. */
export const SPLIT_REPLICAS = inEachSplitTopic(
  Object.values(COUNTS),
  (world, { name, counts }) => {
    const { cluster } = world;
    const { topics } = cluster.addHost(`replicas-of-${name}`).services(cluster.administratorToken);
    const nodes = () => cluster.machines.flatMap((machine) => cluster.nodeOf(machine) ?? []);
    const replicas = () =>
      nodes().flatMap(({ work }) =>
        work.catalogue.state.partitionsOf(name).flatMap(({ id }) => work.replicas.get(id) ?? []),
      );
    const hasPartitions = (count: number) =>
      nodes().some(({ work }) => work.catalogue.state.partitionsOf(name).length >= count);
    let factor = cluster.machines.length;

    const setFactor = async (replicationFactor: number, count: number) => {
      if (replicationFactor === factor) return;
      factor = replicationFactor;
      world.trace(`${name} gets ${factor} replicas`);
      await insistOn(world, `update ${name}`, () =>
        topics.updateTopic({ topic: name, settings: { replicationFactor } }),
      );
      const isSplitting = replicas().some(({ machine }) => machine.state.isSplitUnfinished);
      if (isSplitting) world.count(factor === 2 ? COUNTS.removed : COUNTS.added);
      await world.insist(`give ${name} ${factor} replicas`, async () => {
        const { length } = replicas();
        const isDone = length === factor * count || hasPartitions(count + 1);
        return isDone ? undefined : `its ${count} partitions have ${length}`;
      });
    };

    return {
      async run() {
        if (factor === 1) return;
        const [first = 1, ...later] = counts;
        if (world.chance(0.5)) await setFactor(2, first);
        for (const count of later) {
          while (!hasPartitions(count)) await world.sleep(20);
          await world.sleep(0, 500);
          await setFactor(factor === 2 ? 3 : 2, count);
          await setFactor(3, count);
        }
      },
    };
  },
  () => true,
);

/** Replicas at the same entry have the same state. Once the faults have ended, every split finishes and leaves no seed. */
export const SPLIT_STATES: Feature = {
  counts: [],
  create(world) {
    const { cluster, transactions } = world;
    const findUnfinished = () => {
      for (const machine of cluster.machines) {
        const replicas = cluster.nodeOf(machine)?.work.replicas.list() ?? [];
        const found = replicas.find((one) => one.machine.state.isSplitUnfinished)?.entry.name;
        const left = found ?? [...machine.disk.dump().keys()].find((path) => /seed/.test(path));
        if (left !== undefined) return `${left} on ${machine.name}`;
      }
      return undefined;
    };
    return {
      run: () => world.repeat(100, 500, async () => void transactions.compareReplicas()),
      finish: () =>
        world.insist(
          "finish all splits",
          async () => findUnfinished() ?? transactions.compareReplicas(),
        ),
    };
  },
};
