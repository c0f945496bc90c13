import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";
import { ClassicMember, Plans } from "../kafka/classic-member.ts";
import { historyOf, KafkaClient } from "../kafka/client.ts";
import { Commits } from "../kafka/commits.ts";
import { ConsumerMember } from "../kafka/consumer-member.ts";
import { type Group, GroupClient, type Owned } from "../kafka/group-client.ts";

interface Member {
  readonly isFenced: boolean;
  maintain(): Promise<Owned[]>;
  commit(): Promise<void>;
  leave(): Promise<void>;
}

type NewMember = (client: GroupClient, instanceId: string | null) => Member;

export const KAFKA_CLASSIC_GROUP: Feature = {
  counts: [
    ...["Kafka: commit acknowledged", "Kafka: former owner fenced", "Kafka: group caught up"],
    ...["Kafka: committed offset fetched", "Kafka: restored offset fetched"],
    ...["Kafka: classic member assigned", "Kafka: static member replaced without a rebalance"],
  ],
  create(world) {
    const plans = new Plans();
    return groupActor(world, "classic", ["orders", "accounts"], (client, instanceId) => {
      return new ClassicMember(client, plans, instanceId);
    });
  },
};

export const KAFKA_CONSUMER_GROUP: Feature = {
  counts: ["assigned", "gave up a partition"].map((one) => `Kafka: KIP-848 member ${one}`),
  create(world) {
    const members = new Set<ConsumerMember>();
    return groupActor(world, "kip-848", ["accounts", "events"], (client, instanceId) => {
      return new ConsumerMember(client, members, instanceId);
    });
  },
};

/** Members that come, pause and go, one of them static, and a monitor that reads their offsets. */
export function groupActor(
  world: ActorContext,
  id: string,
  topics: string[],
  newMember: NewMember,
  newClient = (client: KafkaClient, group: Group) => new GroupClient(client, group),
): Actor {
  const host = world.cluster.addHost(`kafka-${id}`);
  const group = { id, topics, commits: new Commits(world, id) };
  const connect = (token = world.applicationToken, names = topics) =>
    newClient(new KafkaClient(world, host, token, names), group);
  let isStopped = false;
  let working: Promise<unknown> | undefined;

  const live = async (instanceId: string | null) => {
    const client = connect();
    const member = newMember(client, instanceId);
    const endUs = world.nowUs + world.integer(2, instanceId === null ? 25 : 8) * 1e6;
    await client.client.refresh();
    while (!isStopped && !member.isFenced && (world.isEnding || world.nowUs < endUs)) {
      await client.poll(await member.maintain());
      await client.pauseByChance(0.01);
      await member.commit();
      await world.sleep(100, 700 * world.kafkaSlowness);
    }
    await member.leave();
    world.spawn(commitLate(client, member));
  };

  /** As a request that was delayed until others have the member's partitions. */
  const commitLate = async (client: GroupClient, member: Member) => {
    await world.sleep(1_000, 6_000);
    client.forgetCommits();
    await member.commit();
    client.client.close();
  };

  const keepAlive = async (instanceId: string | null) => {
    for (; !isStopped; await world.sleep(0, instanceId === null && !world.isEnding ? 4_000 : 200))
      await live(instanceId);
  };

  /** It asks any server, so that one that wrongly believes that it is the coordinator is asked too. */
  const monitor = async () => {
    const client = connect();
    await world.repeat(100, 900 * world.kafkaSlowness, async () => {
      client.coordinator = world.pick(world.cluster.machines).address;
      world.spawn(client.fetchOffsets(client.places));
    });
  };

  return {
    async run() {
      working = Promise.all([null, null, "static"].map(keepAlive));
      world.spawn(working);
      await monitor();
    },
    async inspect(topic: TopicHistory) {
      const { name } = topic.whole;
      const client = connect(world.cluster.administratorToken, [name]);
      await world.insist(`fetch the offset of group ${id} in ${topic}`, async () => {
        await client.client.refresh();
        const places = client.client
          .placesOf(name)
          .filter((one) => historyOf(world, one) === topic);
        return (await client.fetchOffsets(places)).size > 0 ? undefined : "the request fails";
      });
      client.client.close();
    },
    async finish() {
      for (const topic of topics.flatMap((name) => world.witness.usableNamed(name))) {
        const { nextOffset } = topic.now;
        await world.insist(`consume ${topic} in group ${id}`, async () =>
          group.commits.hasReached(topic, nextOffset) ? undefined : `it is before ${nextOffset}`,
        );
      }
      world.count("Kafka: group caught up");
      isStopped = true;
      await working;
    },
  };
}
