import type { LogError, Topic } from "proglog";
import { ID_HEADER } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { newRecords, RECORD_TOPICS } from "../topics.ts";
import type { Feature, World } from "../world.ts";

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
  ],
  create(world) {
    const { cluster } = world;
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
          clients.push(RECORD_TOPICS.map((name) => log.topic(name)));
        }
      },
      async run() {
        await Promise.all(clients.map(work));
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
async function append(world: World, topic: Topic, sent: Sent): Promise<string | undefined> {
  const { value, failure } = await world.attempt(() => topic.append(toRecord(sent)));
  if (failure !== undefined) {
    world.trace(`append ${sent.id} to ${topic.name}: ${failure.reason} ${failure.message}`);
    if (!failure.mayBeDone) world.ledger.refuse(sent);
    world.count(failure.mayBeDone ? "append with unknown outcome" : "append refused");
    return failure.message;
  }
  world.ledger.acknowledge(sent, value.offset);
  world.count(sent.isDeletion ? "tombstone acknowledged" : "append acknowledged");
  if (world.witness.named(topic.name).length > 1)
    world.count("append by an old client to a replaced topic");
  return undefined;
}

async function appendAll(world: World, topic: Topic): Promise<void> {
  const records = newRecords(world, topic.name, 8);
  const { value, failure } = await world.attempt(() => topic.appendAll(records.map(toRecord)));
  const count = failure === undefined ? records.length : ((failure as LogError).appendedCount ?? 0);
  for (const [at, sent] of records.entries()) {
    if (at < count) world.ledger.acknowledge(sent, at === 0 ? value?.firstOffset : undefined);
    else if (failure?.mayBeDone === false) world.ledger.refuse(sent);
  }
  if (failure === undefined) world.count("appendAll acknowledged");
}
