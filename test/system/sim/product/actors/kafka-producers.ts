import type { Feature } from "../actor-context.ts";
import { KafkaClient } from "../kafka/client.ts";
import { Producer, sendOnce } from "../kafka/producer.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** Idempotent Kafka producers, two for the whole run and many short-lived, and a producer that never retries. */
export const KAFKA_PRODUCERS: Feature = {
  counts: [
    ...["Kafka: batch acknowledged", "Kafka: stored batch sent again"],
    ...["Kafka: large compressed batch", "Kafka: large uncompressed batch"],
    ...["Kafka: five batches in flight", "Kafka: batches in flight at two leaders"],
    ...["Kafka: producer began a new epoch", "Kafka: producer outlived its topic"],
    ...["Kafka: single attempt refused", "Kafka: single attempt with unknown outcome"],
    ...["old Kafka producer wrote to a copy", "old Kafka producer began anew in a restored topic"],
  ],
  create(world) {
    const host = world.cluster.addHost("kafka-producer");
    let lasting: readonly Producer[] = [];
    return {
      async prepare() {
        lasting = [new Producer(world, host), new Producer(world, host, true)];
      },
      async run() {
        const plain = new KafkaClient(world, host, world.applicationToken, RECORD_TOPICS);
        // The first batches of a producer are a case of their own, so new ones keep starting.
        const runBriefly = async () => {
          const producer = new Producer(world, host);
          const topic = world.pick(RECORD_TOPICS);
          const sent: Promise<unknown>[] = [];
          for (let left = world.integer(1, 5); left > 0; left -= 1) {
            sent.push(producer.sendSome(topic));
            await world.sleep(0, 1_000);
          }
          world.spawn(Promise.all(sent).then(() => producer.client.close()));
        };
        await Promise.all([
          world.repeat(100, 900 * world.kafkaSlowness, async () =>
            world.spawn(world.pick(lasting).sendSome(world.pick(RECORD_TOPICS))),
          ),
          world.repeat(0, 1_500 * world.kafkaSlowness, runBriefly),
          world.repeat(100, 700 * world.kafkaSlowness, async () => {
            const place = plain.pickPlace(world.pick(RECORD_TOPICS));
            if (place !== undefined) world.spawn(sendOnce(plain, place));
          }),
        ]);
      },
      async useCopy(name, sourceName) {
        if (!RECORD_TOPICS.includes(sourceName)) return;
        const write = (producer: Producer) =>
          producer.client.following(name, async () => {
            const places = producer.client.placesOf(name);
            const results = await Promise.all(places.map((place) => producer.send(place, 2)));
            if (results.includes(true)) world.count("old Kafka producer wrote to a copy");
          });
        await Promise.all(lasting.map(write));
      },
      async finish() {
        for (const name of new Set(RECORD_TOPICS)) {
          await world.insist(`produce to ${name} with Kafka's protocol`, async () =>
            (await world.pick(lasting).sendSome(name)) ? undefined : "a batch was not acknowledged",
          );
        }
      },
    };
  },
};
