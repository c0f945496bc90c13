import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { ID_HASH_BYTES } from "../../../../../src/topics/records/annotations.ts";
import { WRITER_HEADER } from "../../../../../src/topics/records/server-headers.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import { type Entry, isErasing, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { pickTarget } from "../topics.ts";

/** `orders` stamps its writers, and `accounts` is compacted. */
const TOPICS = ["orders", "accounts"];

/** Few enough that they repeat, under each key. */
const IDS = ["evt-1", "evt-2", "evt-3", "evt-4"];

/** One attempt to append an event. Each has a value of its own, so the history shows which one was appended. */
interface Delivery {
  readonly sent: Sent;
  readonly id: string;
  readonly writer: string;
}

interface Sender {
  readonly services: ServerConnection;
  readonly writer: string;
}

/** Sends events with IDs more than once, from several callers without producers, and checks the stamps of all records. */
export const WEBHOOKS: Feature = {
  counts: [
    "record with an ID appended",
    "duplicate ID reported",
    "duplicate ID reported by a partition",
    "duplicate of an evicted ID reported",
    "writer's stamp checked",
  ],
  create(world) {
    const { cluster } = world;
    const admin = cluster.addHost("webhook-1").services(cluster.administratorToken);
    const host = cluster.addHost("webhook-2");
    const deliveries = new Map<string, Delivery>();

    const isOfEvent = (entry: Entry | undefined, { id, sent }: Delivery) =>
      entry?.key === sent.key && deliveries.get(entry.content)?.id === id;

    /** An evicted ID lasts only as long as its record. */
    const mayBeLost = (topic: TopicHistory, entry: Entry, endOffset: number) =>
      cluster.hasSmallCache &&
      (entry.offset < topic.now.firstOffset || topic.mayBeRemoved(entry, endOffset));

    const isEvicted = ({ id }: TopicHistory, offset: number) =>
      cluster.machines.some((machine) => {
        const ids = cluster.nodeOf(machine)?.work.replicas.get(id)?.machine.state.ids;
        return ids?.hasAt(offset) && !ids.copyHashAt(offset, new Uint8Array(ID_HASH_BYTES));
      });

    const newDelivery = (topic: string, key: string, writer: string): Delivery => {
      const sent = world.ledger.add(topic, key);
      const delivery = { sent, id: world.pick(IDS), writer };
      deliveries.set(sent.id, delivery);
      sent.condition = (history, offset) => {
        const first = history
          .between(0, offset)
          .find(
            (entry) =>
              isOfEvent(entry, delivery) &&
              !mayBeForgotten(history, entry) &&
              !mayHaveEnded(history, entry, offset) &&
              !mayBeLost(history, entry, offset),
          );
        return first && `although the record at offset ${first.offset} has its ID ${delivery.id}`;
      };
      return delivery;
    };

    const send = async ({ services, writer }: Sender) => {
      const topic = world.pick(TOPICS);
      const { address, keys } = pickTarget(world, topic);
      const batch = Array.from({ length: world.integer(1, 3) }, () =>
        newDelivery(topic, world.pick(keys), writer),
      );
      const records = batch.map(({ sent }) => ({
        key: Buffer.from(sent.key),
        value: Buffer.from(sent.id),
      }));
      const recordOptions = batch.map(({ id }, index) => ({ index, id }));
      const { value, failure } = await world.attempt(() =>
        services.log.produce({ topic: address, records, recordOptions }),
      );
      if (failure !== undefined) {
        if (!failure.mayBeDone) for (const { sent } of batch) world.ledger.refuse(sent);
        return;
      }
      let next = Number(value.firstOffset);
      for (const [index, delivery] of batch.entries()) {
        const { sent } = delivery;
        const duplicate = value.duplicateRecords.find((one) => one.index === index);
        const own = value.records[index];
        const chosen = own?.partition ?? value.partition;
        if (duplicate === undefined) {
          world.ledger.acknowledge(sent, Number(own?.offset ?? next), chosen);
          world.count("record with an ID appended");
          next += 1;
          continue;
        }
        world.ledger.refuse(sent);
        const offset = Number(duplicate.offset);
        const histories = world.witness
          .named(topic, sent.sentUs)
          .filter(({ partition }) => partition === chosen);
        if (histories.some((history) => mayHave(history, offset, (e) => isOfEvent(e, delivery)))) {
          world.count("duplicate ID reported");
          if (histories.some((history) => isEvicted(history, offset)))
            world.count("duplicate of an evicted ID reported");
          if (value.partition !== undefined) world.count("duplicate ID reported by a partition");
        } else {
          world.report(`Record ${sent.id} repeats no ID at offset ${offset} of ${topic}`);
        }
      }
    };

    return {
      async run() {
        const services = host.services(world.applicationToken);
        const senders = [
          { services: admin, writer: "administrator" },
          { services, writer: `token:${world.applicationName}` },
        ];
        await Promise.all(senders.map((sender) => world.repeat(300, 2_000, () => send(sender))));
      },
      inspect: (topic) => checkStamps(world, admin, topic, deliveries),
    };
  },
};

/** An erasing tombstone ends the IDs of its key. */
function mayHaveEnded(topic: TopicHistory, { key, offset }: Entry, endOffset: number): boolean {
  const unmarkedTo = topic.hasErasedAll ? endOffset : topic.unmarkedToMax;
  const later = topic.between(offset + 1, endOffset);
  return later.some((one) => one.key === key && isErasing(one, unmarkedTo));
}

/** A restore to a time between two backups finds the IDs since the first one in the records that the archive has. */
function mayBeForgotten(topic: TopicHistory, entry: Entry): boolean {
  const { firstOffset = 0, nextOffset = 0 } = topic.moments[0] ?? {};
  if (entry.offset >= nextOffset) return false;
  return entry.offset < firstOffset || topic.mayBeRemoved(entry, nextOffset);
}

/** A restored topic remembers the IDs of records that were trimmed before the backup, which its history may lack. */
function mayHave(topic: TopicHistory, offset: number, fits: (entry: Entry) => boolean): boolean {
  const entry = topic.entries.get(offset);
  return entry === undefined ? offset < (topic.moments[0]?.firstOffset ?? 0) : fits(entry);
}

/** In `orders`, also when it was restored, every record has one stamp, and it names the caller that sent the record. */
async function checkStamps(
  world: ActorContext,
  { log }: ServerConnection,
  topic: TopicHistory,
  deliveries: ReadonlyMap<string, Delivery>,
): Promise<void> {
  if (topic.whole.name !== "orders") return;
  const { value } = await world.attempt(() => log.consume({ topic: topic.name }));
  for (const { offset, record } of value?.records ?? []) {
    const stamps = (record?.headers ?? []).filter(({ name }) => name === WRITER_HEADER);
    const writers = stamps.map((stamp) => `${Buffer.from(stamp.value)}`);
    const expected = deliveries.get(`${Buffer.from(record?.value ?? [])}`)?.writer;
    if (writers.length !== 1 || writers[0] !== (expected ?? writers[0])) {
      world.report(`The record at offset ${offset} of ${topic} has the writers [${writers}]`);
    } else if (expected !== undefined) world.count("writer's stamp checked");
  }
}
