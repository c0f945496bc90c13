import type { Log, LogError, Topic } from "proglog";
import type { ActorContext, Feature } from "../actor-context.ts";
import { ID_HEADER } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { BY_CLIENT_TOPIC, newRecords, RECORD_TOPICS } from "../topics.ts";

const CLIENT_COUNT = 2;

/** Appends with TypeScript clients that live for the whole run. */
export const PRODUCERS: Feature = {
  counts: [
    ...[
      "append acknowledged",
      "append refused",
      "append with unknown outcome",
      "tombstone acknowledged",
    ],
    ...["appendAll acknowledged", "append by an old client to a replaced topic"],
    ...["append to a partition", "append to a chosen partition", "appendAll to several partitions"],
    "append by an old client to a copy",
  ],
  create(world) {
    const { cluster } = world;
    const logs: Log[] = [];
    const clients: Topic[][] = [];

    const work = (topics: readonly Topic[]) =>
      world.repeat(20, 500, async () => {
        const topic = world.pick(topics);
        if (world.chance(0.15)) await appendAll(world, topic);
        else
          await Promise.all(
            newRecords(world, topic.name, 2).map((sent) => append(world, topic, sent)),
          );
      });

    return {
      async prepare() {
        for (let at = 1; at <= CLIENT_COUNT; at += 1) {
          const log = cluster.addHost(`producer-${at}`).connect(world.applicationToken);
          logs.push(log);
          clients.push(RECORD_TOPICS.map((name) => log.topic(name)));
        }
      },
      async run() {
        await Promise.all(clients.map(work));
      },
      async useCopy(name, sourceName) {
        if (!RECORD_TOPICS.includes(sourceName)) return;
        const topic = world.pick(logs).topic(name);
        const failures = await Promise.all(
          newRecords(world, name, 3).map((sent) => append(world, topic, sent)),
        );
        if (failures.includes(undefined)) world.count("append by an old client to a copy");
      },
      async finish() {
        for (const topic of new Set(clients.flat())) {
          await world.insist(`append to ${topic.name}`, () =>
            append(world, topic, world.ledger.add(topic.name)),
          );
        }
      },
    };
  },
};

function toRecord({ id, key, isDeletion }: Sent) {
  if (isDeletion) return { key, isDeletion, headers: { [ID_HEADER]: id } };
  return key === "" ? id : { key, value: id };
}

/** @returns why it was not acknowledged */
async function append(world: ActorContext, topic: Topic, sent: Sent): Promise<string | undefined> {
  const usable = world.witness.usableNamed(BY_CLIENT_TOPIC).filter(({ whole }) => !whole.isByKey);
  const isChosen = topic.name === BY_CLIENT_TOPIC && usable.length > 0 && world.chance(0.5);
  const partition = isChosen ? world.pick(usable).partition : undefined;
  if (isChosen) {
    sent.condition = (history) =>
      (history.partition ?? 0) === partition
        ? undefined
        : `which was sent to partition ${partition}`;
  } else sent.isPlacedByClient = true;
  const { value, failure } = await world.attempt(() => topic.append(toRecord(sent), { partition }));
  if (failure !== undefined) {
    world.trace(`append ${sent.id} to ${topic.name}: ${failure.reason} ${failure.message}`);
    if (!failure.mayBeDone) world.ledger.refuse(sent);
    world.count(failure.mayBeDone ? "append with unknown outcome" : "append refused");
    return failure.message;
  }
  world.ledger.acknowledge(sent, value.offset, value.partition);
  if (value.partition !== undefined)
    world.count(`append to a ${isChosen ? "chosen " : ""}partition`);
  world.count(sent.isDeletion ? "tombstone acknowledged" : "append acknowledged");
  if (world.witness.named(topic.name).filter(({ isFirst }) => isFirst).length > 1)
    world.count("append by an old client to a replaced topic");
  return undefined;
}

async function appendAll(world: ActorContext, topic: Topic): Promise<void> {
  const records = newRecords(world, topic.name, 8);
  for (const sent of records) sent.isPlacedByClient = true;
  world.ledger.requireOrder(records);
  const { value, failure } = await world.attempt(() => topic.appendAll(records.map(toRecord)));
  const count = failure === undefined ? records.length : ((failure as LogError).appendedCount ?? 0);
  const { firstOffset, partitions } = value ?? {};
  const partition = partitions?.[0]?.partition;
  // Records that a client had split for an earlier, partitioned topic of this name keep only the order within each key.
  const wasSplit = world.witness.named(topic.name).some((one) => one.partition !== undefined);
  const isAtFirstOffset = ({ id }: Sent) =>
    world.witness
      .named(topic.name)
      .some((one) => one.entries.get(firstOffset ?? -1)?.content === id);
  const first = (wasSplit && records.find(isAtFirstOffset)) || records[0];
  for (const [at, sent] of records.entries()) {
    if (at < count)
      world.ledger.acknowledge(sent, sent === first ? firstOffset : undefined, partition);
    else if (failure?.mayBeDone === false) world.ledger.refuse(sent);
  }
  if (failure === undefined) world.count("appendAll acknowledged");
  if ((value?.partitions?.length ?? 0) > 1) world.count("appendAll to several partitions");
}
