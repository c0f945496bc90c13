import type { Feature } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";
import { historyOf, KafkaClient } from "../kafka/client.ts";
import { type Cursor, type Isolation, Reader } from "../kafka/reader.ts";
import { RECORD_TOPICS } from "../topics.ts";

const TOPICS = [...new Set(RECORD_TOPICS)];
const ISOLATIONS: readonly Isolation[] = ["read_committed", "read_committed", "read_uncommitted"];

/** Kafka consumers with assigned partitions. They keep their offsets when a topic is replaced, and now and then seek. */
export const KAFKA_CONSUMERS: Feature = {
  counts: [
    ...["Kafka: record fetched", "Kafka: compacted records passed", "Kafka: offset out of range"],
    ...["Kafka: start offset listed", "Kafka: end offset listed", "Kafka: topic read to its end"],
    ...["Kafka: append time fetched", "Kafka: fetched from a preferred replica"],
  ],
  create(world) {
    const host = world.cluster.addHost("kafka-consumer");

    const consume = async (rack?: string) => {
      const client = new KafkaClient(world, host, world.applicationToken, TOPICS);
      const readers = ISOLATIONS.map((isolation) => new Reader(client, "start", isolation, rack));
      const cursors = new Map<string, Cursor>();
      await world.repeat(10, 500 * world.kafkaSlowness, async () => {
        const assigned = TOPICS.flatMap((name) => client.placesOf(name)).map((place) => {
          const key = `${place.name} ${place.index}`;
          const cursor = { offset: undefined, ...cursors.get(key), place };
          if (world.chance(0.02)) {
            const lowest = historyOf(world, place)?.initialOffset ?? 0;
            cursor.offset = world.integer(lowest, Math.max(lowest, cursor.offset ?? 0) + 2);
          }
          cursors.set(key, cursor);
          return cursor;
        });
        await world.pick(readers).poll(assigned, 500);
      });
    };

    /** It asks any server, so that one that wrongly believes that it leads is asked too. */
    const probe = async () => {
      const client = new KafkaClient(world, host, world.applicationToken, TOPICS);
      const readers = ISOLATIONS.map((isolation) => new Reader(client, "end", isolation));
      await world.repeat(100, 600 * world.kafkaSlowness, async () => {
        const place = client.pickPlace(world.pick(TOPICS));
        const { address } = world.pick(world.cluster.machines);
        if (place !== undefined)
          world.spawn(world.pick(readers).probe({ ...place, leader: address }));
      });
    };

    const readAll = async (topic: TopicHistory) => {
      const { name } = topic.whole;
      const client = new KafkaClient(world, host, world.cluster.administratorToken, [name]);
      const reader = new Reader(client, "start");
      const { nextOffset } = topic.now;
      let offset: number | undefined;
      await client.refresh();
      await world.insist(`read ${topic} with Kafka's protocol`, async () => {
        const place = client.placesOf(name)[topic.partition ?? 0];
        if (place === undefined || historyOf(world, place) !== topic) return "Metadata lacks it";
        const cursor = { place, offset };
        do {
          offset = cursor.offset;
          await reader.poll([cursor], 0);
        } while (cursor.offset !== offset && (cursor.offset ?? 0) < nextOffset);
        offset = cursor.offset;
        return (offset ?? -1) >= nextOffset ? undefined : `it is at ${offset} of ${nextOffset}`;
      });
      client.close();
      world.count("Kafka: topic read to its end");
    };

    return {
      async run() {
        const { hasZones, machines } = world.cluster;
        const inZone = hasZones && consume(world.pick(machines).name);
        await Promise.all([consume(), inZone, probe()]);
      },
      inspect: readAll,
    };
  },
};
