import type { Feature } from "../actor-context.ts";
import { ClassicMember, Plans } from "../kafka/classic-member.ts";
import { KafkaClient } from "../kafka/client.ts";
import { ConsumerMember } from "../kafka/consumer-member.ts";
import { Processor } from "../kafka/processor.ts";
import { TransactionalProducer } from "../kafka/transactional-producer.ts";
import { KEYS } from "../topics.ts";
import { LEASE_MS, NativeClient, STEP_GROUP } from "../transactions/native-client.ts";
import { Outputs } from "../transactions/outputs.ts";
import { groupActor } from "./kafka-groups.ts";
import { pickTiming } from "./transactions.ts";

/** It keeps all its records, and has aborted ones too. */
const INPUT = "orders";

/** Longer than a member's pause, so that a zombie still has its transaction. */
const TRANSACTION_TIMEOUT_MS = 12_000;

/** Consumes, transforms and produces exactly once, in a group of either protocol whose members come, stall and go. */
export const KAFKA_PIPELINE: Feature = {
  counts: ["offsets committed", "former member fenced"].map((one) => `transactions: ${one}`),
  create(world) {
    const host = world.cluster.addHost("kafka-pipeline-producer");
    const outputs = new Outputs(world);
    const [plans, members, isClassic] = [new Plans(), new Set<ConsumerMember>(), world.chance(0.5)];
    world.pipelines.push({ topic: INPUT, group: "pipeline", isKafka: true, outputs });
    let producerCount = 0;
    const actor = groupActor(
      world,
      "pipeline",
      [INPUT],
      (client, instanceId) =>
        isClassic
          ? new ClassicMember(client, plans, instanceId)
          : new ConsumerMember(client, members, instanceId),
      (client, group) => {
        producerCount += 1;
        const producer = new TransactionalProducer(
          new KafkaClient(world, host, world.applicationToken, ["events"]),
          {
            name: `pipeline-${producerCount}`,
            version: world.pick([1, 2] as const),
            timeoutMs: TRANSACTION_TIMEOUT_MS,
          },
        );
        const before = async (step: string) => {
          await processor.pauseByChance(step === "offsets" ? 0.12 : 0.04);
          return world.chance(0.95);
        };
        const targets = world.witness.usableNamed("events");
        const processor = new Processor(client, group, { producer, outputs, targets, before });
        return processor;
      },
    );
    return {
      ...actor,
      async finish() {
        await actor.finish?.();
        await world.transactions.verify();
        for (const topic of world.witness.usableNamed(INPUT))
          outputs.verify(topic, topic.between(0, topic.now.nextOffset));
      },
    };
  },
};

/** Workers that settle their inputs and append their outputs in one call. Some stall beyond their leases. */
export const NATIVE_PIPELINE: Feature = {
  counts: ["input settled", "refused with LEASE_LOST"].map((one) => `transactions: ${one}`),
  create(world) {
    const { witness } = world;
    const host = world.cluster.addHost("native-pipeline");
    const outputs = new Outputs(world);
    world.pipelines.push({ topic: INPUT, group: STEP_GROUP, isKafka: false, outputs });
    let client: NativeClient;

    const step = async (input = world.pick(witness.usableNamed(INPUT))) => {
      const delivery = await client.receive(input);
      if (delivery === undefined) return;
      const appends = delivery.entries.map((entry) => {
        const [name, key] = [world.pick(["accounts", "events"]), world.pick(KEYS)];
        const topic = world.pick(witness.usableNamed(name).filter((one) => one.mayHold(key)));
        return { topic, key, records: [outputs.add(entry, name, key)] };
      });
      const { topic, key } = world.pick(appends);
      const reads = world.chance(0.3) ? await client.read(topic, key) : [];
      if (!world.isEnding && world.chance(0.1)) await world.sleep(LEASE_MS, 2 * LEASE_MS);
      if (await client.commit({ appends, reads, delivery, ...pickTiming(world) }))
        world.count("transactions: input settled");
    };

    return {
      async prepare() {
        client = new NativeClient(world, host);
        await client.createGroup(INPUT);
        await client.setReplicas(INPUT, 2);
      },
      async run() {
        // Until then, an output decides each transaction in a cluster.
        const replicated = world.sleep(30_000, 40_000).then(() => client.setReplicas(INPUT, 3));
        await Promise.all([world.repeat(0, 800, step), world.repeat(0, 800, step), replicated]);
      },
      async finish() {
        for (const topic of witness.usableNamed(INPUT)) {
          const { nextOffset } = topic.now;
          await world.insist(`process ${topic}`, async () => {
            await step(topic);
            const position = topic.now.groups.get(STEP_GROUP) ?? 0;
            return position >= nextOffset
              ? undefined
              : `the group is at ${position} of ${nextOffset}`;
          });
          await world.transactions.verify();
          outputs.verify(topic, topic.deliveredBetween(0, nextOffset));
        }
      },
    };
  },
};
