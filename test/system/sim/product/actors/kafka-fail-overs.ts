import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import { CLUSTER_TOPIC_NAME } from "../../../../../src/topics/definitions/names.ts";
import type { Feature } from "../actor-context.ts";
import { historyOf, KafkaClient, type Place } from "../kafka/client.ts";
import { Producer, sendOnce } from "../kafka/producer.ts";
import { Reader } from "../kafka/reader.ts";
import { RECORD_TOPICS } from "../topics.ts";

const STEP_MS = 120;
const STEP_COUNT = 12;

/**
 * Changes a leader at the moments that random faults rarely hit: while a new producer's first batch hangs, and so that the
 * former leader of a partition, or the former coordinator, goes on serving clients.
 */
export const KAFKA_FAIL_OVERS: Feature = {
  counts: ["behind a first batch", "from a deaf leader", "from a deaf coordinator"].map(
    (how) => `Kafka: fail-over ${how}`,
  ),
  create(world) {
    const { cluster } = world;
    const host = cluster.addHost("kafka-fail-over");
    const handOver = (leader: Machine, topic: string) => {
      world.trace(`${leader.name} hands over ${topic}`);
      // A leader that hears nothing never learns that the transfer has succeeded.
      leader.server?.cluster.transferLeadership(topic, "", {}).catch(() => {});
    };

    /** It has a connection of its own, because it must not wait behind a batch. */
    const probe = async (place: Place) => {
      const client = new KafkaClient(world, host, world.applicationToken);
      await new Reader(client, "end").probe(place);
      client.close();
    };

    const replaceLeader = async () => {
      const producer = new Producer(world, host);
      const client = new KafkaClient(world, host, world.applicationToken);
      await producer.id;
      const place = producer.client.pickPlace(world.pick(RECORD_TOPICS));
      const topic = place && historyOf(world, place);
      const leader = topic && cluster.leaderOf(topic.name);
      const sent: Promise<unknown>[] = [];
      if (place !== undefined && topic !== undefined && leader !== undefined) {
        const isDeaf = world.chance(0.6);
        if (!isDeaf) cluster.network.cut(host.port.name, leader.name);
        const repair = isDeaf ? cluster.isolate(leader, true) : () => cluster.network.heal();
        const former = { ...place, leader: leader.address };
        const current = () => ({ ...place, leader: world.pick(cluster.machines).address });
        for (let step = 0; step < STEP_COUNT; step += 1) {
          sent.push(producer.send(place, 1));
          if (isDeaf && step === 0) sent.push(sendOnce(client, former));
          if (isDeaf && step > 0) sent.push(sendOnce(client, current()), probe(former));
          await world.sleep(STEP_MS);
          if (step === 0) handOver(leader, topic.name);
          producer.client.distrust();
        }
        repair();
        world.count(`Kafka: fail-over ${isDeaf ? "from a deaf leader" : "behind a first batch"}`);
      }
      const close = () => {
        producer.client.close();
        client.close();
      };
      world.spawn(Promise.all(sent).then(close));
    };

    const replaceCoordinator = async () => {
      const leader = cluster.leaderOf(CLUSTER_TOPIC_NAME);
      if (leader === undefined) return;
      const repair = cluster.isolate(leader, true);
      handOver(leader, CLUSTER_TOPIC_NAME);
      await world.sleep(500, 2_500);
      repair();
      world.count("Kafka: fail-over from a deaf coordinator");
    };

    return {
      run: () =>
        world.repeat(300, 2_500, () =>
          world.chance(0.2) ? replaceCoordinator() : replaceLeader(),
        ),
    };
  },
};
