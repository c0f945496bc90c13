import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import { INIT_PRODUCER_ID, PRODUCE } from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import type { Sent } from "../ledger.ts";
import { RECORD_TOPICS } from "../topics.ts";
import { codeOf, historyOf, KafkaClient, type Place, RETRIABLE } from "./client.ts";
import { PartitionProducer } from "./partition-producer.ts";
import { PRODUCE_BY_NAME, produceOnce } from "./produce.ts";

/** A producer with this many unfinished batches for a partition waits, as for its buffer memory. */
const BACKLOG_MAX = 12;

/** An idempotent producer. */
export class Producer {
  readonly client: KafkaClient;
  readonly id: Promise<number>;
  readonly #version: number;
  readonly #purgesTopics: boolean;
  readonly #partitions = new Map<string, PartitionProducer>();

  /** @param purgesTopics it counts from 0 again in a topic that was replaced, as franz-go does after `PurgeTopicsFromClient` */
  constructor(world: ActorContext, host: Host, purgesTopics = false) {
    this.#purgesTopics = purgesTopics;
    this.client = new KafkaClient(world, host, world.applicationToken, RECORD_TOPICS);
    this.#version = purgesTopics ? PRODUCE.last : world.pick([PRODUCE_BY_NAME, PRODUCE.last]);
    this.id = initProducerId(this.client);
  }

  /** Sends some batches to any partition of a topic. */
  async sendSome(name: string): Promise<boolean> {
    await this.id;
    const place = this.client.pickPlace(name);
    return place !== undefined && (await this.send(place, this.client.world.pick([1, 1, 2, 6])));
  }

  /** Sends `length` batches without waiting between them. @returns whether all were acknowledged */
  async send(place: Place, length: number): Promise<boolean> {
    const { client } = this;
    const { world } = client;
    const id = await this.id;
    const key = `${place.name} ${place.index}`;
    const known = this.#partitions.get(key);
    if (this.#purgesTopics && known?.backlog === 0 && place.topicId > known.topicId) {
      this.#partitions.delete(key);
      if (historyOf(world, place)?.origin)
        world.count("old Kafka producer began anew in a restored topic");
    }
    const partition =
      this.#partitions.get(key) ??
      new PartitionProducer(client, place, { id, version: this.#version });
    this.#partitions.set(key, partition);
    if (partition.backlog >= BACKLOG_MAX) return false;
    const sent = Array.from({ length }, () => partition.send(newRecords(world, place)));
    return (await Promise.all(sent)).every(Boolean);
  }
}

/** Retries until a broker assigns an ID. */
export async function initProducerId(client: KafkaClient): Promise<number> {
  for (await client.refresh(); ; await client.world.sleep(100)) {
    const address = client.policy.pickBroker();
    const response = await client.call(address, INIT_PRODUCER_ID, { transactionalId: null });
    if (response?.errorCode === 0) return response.producerId;
    if (response !== undefined)
      client.expect("InitProducerId", codeOf(response), ["COORDINATOR_LOAD_IN_PROGRESS"]);
  }
}

/** Without retries, each error code is a claim about the batch. */
export async function sendOnce(client: KafkaClient, place: Place): Promise<void> {
  const { world } = client;
  if (place.leader === undefined) return;
  const records = newRecords(world, place);
  const options = { version: PRODUCE.last, acks: world.pick([-1, 1]) };
  const code = await produceOnce(client, place.leader, place, records, options);
  if (code === "unknown") world.count("Kafka: single attempt with unknown outcome");
  if (code === "unknown" || code === "NONE") return;
  for (const sent of records) world.ledger.refuse(sent);
  client.expect(`Produce to ${place.name}`, code, [...RETRIABLE, "INVALID_RECORD"]);
  world.count("Kafka: single attempt refused");
}

/** Records with keys that Java's partitioner sends there. Now and then one has no key, which a compacted topic refuses. */
function newRecords(world: ActorContext, { name, index, partitionCount }: Place): Sent[] {
  const keys = world.keys.filter(
    (key) => partitionOfKey(Buffer.from(key), partitionCount) === index,
  );
  return Array.from({ length: world.integer(1, 2) }, () => {
    const key = keys.length === 0 || world.chance(0.03) ? "" : world.pick(keys);
    return world.ledger.add(name, key, key !== "" && world.chance(0.2));
  });
}
