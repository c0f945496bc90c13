import assert from "node:assert/strict";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import { KAFKA_CONSUMERS } from "../actors/kafka-consumers.ts";
import { READERS } from "../actors/readers.ts";
import { TAILS } from "../actors/tails.ts";
import type { Host } from "../cluster.ts";
import type { TopicHistory } from "../history.ts";
import { KafkaClient } from "../kafka/client.ts";
import { Commits } from "../kafka/commits.ts";
import type { Group } from "../kafka/group-client.ts";
import { Processor } from "../kafka/processor.ts";
import { TransactionalProducer } from "../kafka/transactional-producer.ts";
import { type ProductResult, runProduct } from "../run.ts";
import { type Append, NativeClient } from "./native-client.ts";
import { Observer } from "./observer.ts";
import { Outputs } from "./outputs.ts";
import type { Step } from "./steps.ts";

const TOPICS = ["source", "left", "right"];

/** It only arranges events. The checks are those of the random runs. */
export type Script = (stage: Stage) => Promise<void>;

/** Runs a script on three servers without random faults, and then all checks of transactions and readers. */
export function runScript(script: Script): Promise<ProductResult> {
  const create: Feature["create"] = (world) => {
    const [tails, readers] = [
      TAILS.create(world),
      [READERS.create(world), KAFKA_CONSUMERS.create(world)],
    ];
    return {
      async run() {
        const stage = await Stage.open(world);
        await tails.run();
        await script(stage);
        world.isEnding = true;
        await world.transactions.verify();
        await tails.finish?.();
      },
      async inspect(topic) {
        for (const reader of readers) await reader.inspect?.(topic);
      },
    };
  };
  return runProduct(2, { script: { counts: [], create } });
}

/** Three topics, and the means to arrange a race between their transactions. */
export class Stage {
  readonly world: ActorContext;
  readonly source: TopicHistory;
  readonly left: TopicHistory;
  readonly right: TopicHistory;
  readonly native: NativeClient;
  readonly observer: Observer;
  readonly outputs: Outputs;
  readonly #host: Host;
  readonly #group: Group;

  private constructor(world: ActorContext, host: Host) {
    const named = (name: string) => world.witness.named(name)[0] ?? assert.fail(name);
    this.world = world;
    this.source = named("source");
    this.left = named("left");
    this.right = named("right");
    this.native = new NativeClient(world, host);
    this.observer = new Observer(world, host);
    this.outputs = new Outputs(world);
    this.#host = host;
    this.#group = { id: "pipeline", topics: ["source"], commits: new Commits(world, "pipeline") };
  }

  static async open(world: ActorContext): Promise<Stage> {
    world.applicationToken = world.cluster.administratorToken;
    const host = world.cluster.addHost("script");
    const admin = host.services(world.applicationToken);
    await world.sleep(2_000);
    for (const topic of TOPICS) await admin.topics.createTopic({ topic });
    return new Stage(world, host);
  }

  async connect(): Promise<KafkaClient> {
    const client = new KafkaClient(this.world, this.#host, this.world.applicationToken, TOPICS);
    await client.refresh();
    return client;
  }

  async producer(version: 1 | 2, name = "producer"): Promise<TransactionalProducer> {
    return new TransactionalProducer(await this.connect(), { name, version, timeoutMs: 20_000 });
  }

  /** Begins a transaction, with a record in each topic. */
  async begin(producer: TransactionalProducer, ...topics: TopicHistory[]): Promise<void> {
    assert.ok(await producer.begin());
    for (const topic of topics) assert.ok(await this.send(producer, topic));
  }

  send(producer: TransactionalProducer, topic: TopicHistory): Promise<boolean> {
    return producer.send(topic, this.append(topic).records);
  }

  /** Registers a record with the key `a`. */
  append(topic: TopicHistory): Append {
    return { topic, records: [this.world.ledger.add(topic.name, "a")] };
  }

  /** It turns the records of `source` into records of the other topics. */
  processor(
    producer: TransactionalProducer,
    before = async (_step: "offsets" | "commit") => true,
  ): Processor {
    const parts = { producer, before, outputs: this.outputs, targets: [this.left, this.right] };
    return new Processor(producer.client, this.#group, parts);
  }

  /** Runs `action` at the next step with this name. Meanwhile, a request or a response is held. */
  at<T>(name: Step["name"], action: (step: Step) => Promise<T>): Promise<T> {
    const { cluster } = this.world;
    return new Promise((resolve) => {
      cluster.onStep = (step) => {
        if (step.name !== name) return undefined;
        cluster.onStep = () => undefined;
        return action(step).then(resolve);
      };
    });
  }

  /** Makes the server with this index lead a partition. */
  async lead(topic: string, index: number): Promise<Machine> {
    const { cluster } = this.world;
    const machine = cluster.machines[index] ?? assert.fail();
    const transfer = async () => {
      const leader = cluster.leaderOf(topic);
      if (leader === machine) return undefined;
      // The API does not know the partition of Kafka's coordinator.
      await leader?.server?.cluster
        .transferLeadership(topic, machine.nodeId ?? "", {})
        .catch(() => {});
      return `${leader?.name} leads it`;
    };
    await this.world.insist(`move ${topic} to ${machine.name}`, transfer, true);
    return machine;
  }
}
