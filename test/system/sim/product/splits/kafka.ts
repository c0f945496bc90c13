import assert from "node:assert/strict";
import { allPartitions, partitionOfKey } from "../../../../../src/base/partitions.ts";
import { collect } from "../collect.ts";
import { KafkaSession } from "./kafka-session.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "kafka/";

interface Sent {
  readonly key: string;
  readonly value: string;
}

function byKey(records: readonly { key: string | null; value: string | null }[]) {
  const own = records.filter(({ key }) => key?.startsWith(PREFIX));
  const groups = Map.groupBy(own, ({ key }) => key);
  return new Map(Array.from(groups, ([key, some]) => [key, some.map(({ value }) => value)]));
}

/**
 * An idempotent and a transactional producer, which route by the number of partitions that they have heard last, and a consumer
 * that commits its offsets in transactions. It processes exactly the acknowledged records, once, and in order for each key.
 */
export const SPLIT_KAFKA = inEachSplitTopic(
  [
    ...["split: Kafka batch with a foreign key refused", "split: Kafka consumer rewound"],
    ...["split: Kafka transaction spanned a split", "split: Kafka consumer compared"],
  ],
  (world, { name, timesMs }) => {
    const sessionOf = (role: string) => new KafkaSession(world, name, `${role}-of-${name}`);
    const [plain, transactional] = [sessionOf("kafka-plain"), sessionOf("kafka-transactional")];
    const consumer = sessionOf("kafka-consumer");
    const acknowledged: Sent[] = [];
    const processed: Parameters<typeof byKey>[0][number][] = [];
    const positions = new Map<number, number>();
    let sentCount = 0;

    /** @returns undefined if the batch was refused */
    const send = async (session: KafkaSession, prefix: string) => {
      const key = `${PREFIX}${prefix}${world.integer(0, 7)}`;
      const count = await session.partitionCount();
      const records = [0, 1].map(() => ({ key, value: `${sentCount++}` }));
      // A real producer has chosen the partition when it sends the batch, and does so again after an error.
      await world.sleep(0, 800);
      if (await session.produce(partitionOfKey(Buffer.from(key), count) ?? 0, records))
        return records;
      world.count("split: Kafka batch with a foreign key refused");
      return undefined;
    };
    const transact = async () => {
      const splitCount = timesMs.size;
      const batches = [await send(transactional, "t")];
      await world.sleep(0, 1_500);
      if (batches[0] !== undefined) batches.push(await send(transactional, "t"));
      const isCommitted = !batches.includes(undefined) && world.chance(0.7);
      await transactional.end(isCommitted);
      if (isCommitted) acknowledged.push(...batches.flatMap((records) => records ?? []));
      if (timesMs.size > splitCount) world.count("split: Kafka transaction spanned a split");
    };
    const consume = async () => {
      const fetched = [];
      for (const partition of allPartitions(await consumer.partitionCount())) {
        const from = positions.get(partition) ?? (await consumer.committedOffset(partition));
        const { records, position } = await consumer.fetch(partition, from);
        positions.set(partition, position);
        if (position > from) fetched.push({ partition, position, records });
      }
      if (fetched.length === 0) return;
      await world.sleep(0, 1_000);
      let isStaged = true;
      for (const { partition, position } of fetched)
        isStaged &&= await consumer.stageOffset(partition, position);
      await world.sleep(0, 1_000);
      await consumer.end(isStaged);
      if (isStaged) processed.push(...fetched.flatMap(({ records }) => records));
      else {
        positions.clear();
        world.count("split: Kafka consumer rewound");
      }
    };

    return {
      async prepare() {
        await Promise.all([plain.init(false), transactional.init(true), consumer.init(true)]);
      },
      async run() {
        await Promise.all([
          world.repeat(200, 1_500, async () => {
            acknowledged.push(...((await send(plain, "p")) ?? []));
          }),
          world.repeat(500, 4_000, transact),
          world.repeat(500, 2_500, consume),
        ]);
      },
      async finish() {
        const log = world.cluster.addHost(`kafka-check-of-${name}`);
        const topic = log.connect(world.cluster.administratorToken).topic(name);
        let stored: Sent[] = [];
        await insistOn(world, `read ${name}`, async () => {
          const records = await collect(topic.read());
          stored = records.map((one) => ({ key: `${Buffer.from(one.key)}`, value: one.text() }));
        });
        assert.deepEqual(byKey(stored), byKey(acknowledged), "Other records are stored");
        await world.insist(`consume all of ${name}`, async () => {
          await consumer.refresh();
          await consume();
          const count = [...byKey(processed).values()].flat().length;
          return count < acknowledged.length ? `${count} of ${acknowledged.length}` : undefined;
        });
        assert.deepEqual(byKey(processed), byKey(acknowledged), "Other records are processed");
        world.count("split: Kafka consumer compared");
      },
    };
  },
  ({ isForKafka }) => isForKafka,
);
