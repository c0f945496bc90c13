import { createAdmin } from "proglog/admin";
import { partitionName } from "../../../../../src/base/partitions.ts";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { SERVER_FAULTS } from "../actors/faults.ts";
import { inEachSplitTopic, insistOn, type SplitTopic } from "./topics.ts";

export const SPLITTER = inEachSplitTopic(
  ["topic split", "split interrupted"],
  splitterOf,
  () => true,
);

/** A feature that has topics of its own. @param countsByName the numbers of partitions of each */
export function inOwnSplitTopics(
  counts: readonly string[],
  countsByName: Readonly<Record<string, readonly number[]>>,
  actorOf: (world: ActorContext, topics: readonly SplitTopic[]) => Actor,
): Feature {
  return {
    counts,
    create(world) {
      const topics = Object.entries(countsByName).map(([name, counts]) => ({
        name,
        counts,
        timesMs: new Map(),
        isForKafka: false,
      }));
      const splitters = topics.map((topic) => splitterOf(world, topic));
      const actor = actorOf(world, topics);
      return {
        ...actor,
        async prepare() {
          for (const one of [...splitters, actor]) await one.prepare?.();
        },
        async finish() {
          for (const one of [...splitters, actor]) await one.finish?.();
        },
        run: async () => void (await Promise.all([...splitters, actor].map((one) => one.run()))),
      };
    },
  };
}

/** Creates a topic, splits it, and moves its leaders. Half of the splits are followed by a fault within their first steps. */
function splitterOf(world: ActorContext, { name, counts, timesMs }: SplitTopic): Actor {
  const { cluster } = world;
  const host = cluster.addHost(`splitter-of-${name}`);
  const admin = createAdmin(host.connect(cluster.administratorToken));
  const services = host.services(cluster.administratorToken);
  let [count = 1] = counts;

  const interrupt = async (total: number) => {
    const isKnown = () =>
      cluster.machines.some(
        (one) => cluster.nodeOf(one)?.work.catalogue.state.partitionsOf(name).length === total,
      );
    while (!isKnown() && !world.isEnding) await world.sleep(2);
    await world.sleep(0, 40);
    const isHealthy = Number.isFinite(world.healthySinceUs) && !world.beforeServerFault;
    if (world.isEnding || !isHealthy) return;
    const [fault, start] = world.pick(Object.entries(SERVER_FAULTS));
    world.trace(`${fault} during the split of ${name}`);
    world.beforeServerFault = world.sleep(100, 2_000).then(start(world));
    await world.beforeServerFault;
    world.beforeServerFault = undefined;
    world.count("split interrupted");
  };
  const splitAll = async () => {
    for (const total of counts.slice(1)) {
      await world.sleep(3_000, 8_000);
      timesMs.set(count, Math.floor(world.nowUs / 1_000));
      await world.sleep(1);
      await Promise.all([
        insistOn(world, `split ${name}`, () =>
          admin.addPartitions(name, total, { partitioning: "key" }),
        ),
        world.chance(0.5) && interrupt(total),
      ]);
      count = total;
      world.count("topic split");
    }
  };
  const transfer = async () => {
    if (cluster.machines.length === 1) return;
    const topic = count === 1 ? name : partitionName(name, world.integer(0, count - 1));
    await world.attempt(() => services.cluster.transferLeadership({ topic }));
  };

  return {
    prepare: () =>
      insistOn(world, `create ${name}`, () =>
        admin.createTopic(name, { partitions: count, ifExists: "keep" }),
      ),
    async run() {
      await Promise.all([splitAll(), world.repeat(1_000, 6_000, transfer)]);
    },
    async finish() {
      timesMs.set(count, Math.floor(world.nowUs / 1_000));
    },
  };
}
