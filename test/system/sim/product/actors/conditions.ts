import type { Topic } from "proglog";
import { parsePartitionName } from "../../../../../src/base/partitions.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import { latestByKey } from "../compare.ts";
import { describe, type Entry, fromClient, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { pickTarget, RECORD_TOPICS } from "../topics.ts";

/** Appends under conditions, which are checked against the history at the offset that the record gets. */
export const CONDITIONS: Feature = {
  counts: [
    "transact committed",
    "transact retried after a conflict",
    "transact committed in a partition",
    "transact refused across partitions",
    "ifNextOffset held",
    "ifNextOffset refused",
  ],
  create(world) {
    const host = world.cluster.addHost("conditions");
    return {
      async run() {
        const log = host.connect(world.applicationToken);
        const topics = RECORD_TOPICS.map((name) => log.topic(name));
        await world.repeat(100, 1_200, () =>
          world.pick([transact, appendAt])(world, world.pick(topics)),
        );
      },
    };
  },
};

async function transact(world: ActorContext, topic: Topic): Promise<void> {
  const target = pickTarget(world, topic.name);
  const keys = [...new Set([world.pick(target.keys), world.pick(target.keys)])];
  const partition = parsePartitionName(target.address)?.partition;
  let decided: Sent[] = [];
  const { value, failure } = await world.attempt(() =>
    topic.transact(
      keys,
      async (records) => {
        // The client asks again only when the decision before was refused.
        for (const sent of decided) world.ledger.refuse(sent);
        if (decided.length > 0) world.count("transact retried after a conflict");
        decided = keys.map((key, at) => {
          const [sent, record] = [world.ledger.add(topic.name, key), records[at]];
          sent.condition = (history, offset) =>
            findChange(history, offset, key, record && fromClient(record));
          return sent;
        });
        await world.sleep(0, 300);
        return decided.map(({ key, id }) => ({ key, value: id }));
      },
      { partition },
    ),
  );
  for (const [at, sent] of decided.entries()) {
    if (value !== undefined)
      world.ledger.acknowledge(
        sent,
        (value.firstOffset ?? 0) + at,
        value.partitions?.[0]?.partition,
      );
    else if (!failure.mayBeDone) world.ledger.refuse(sent);
  }
  if (value !== undefined) world.count("transact committed");
  if (value?.partitions !== undefined) world.count("transact committed in a partition");
  if (failure?.reason === "KEYS_SPAN_PARTITIONS") world.count("transact refused across partitions");
}

/** Checks that `read` was still the latest record of the key at `offset`. */
function findChange(
  topic: TopicHistory,
  offset: number,
  key: string,
  read: Entry | undefined,
): string | undefined {
  const latest = latestByKey(topic.between(topic.now.firstOffset, offset)).get(key);
  if (latest === undefined || latest.content === read?.content) return undefined;
  if (read === undefined && latest.isDeletion && topic.isCompacted) return undefined;
  return `although its decision was made from ${read ? describe(read) : "no record"} and the latest is ${describe(latest)}`;
}

async function appendAt(world: ActorContext, topic: Topic): Promise<void> {
  const { now, partition } = world.pick(world.witness.named(topic.name).at(-1)?.siblings ?? []);
  const ifNextOffset = now.nextOffset;
  await world.sleep(0, 300);
  const sent = world.ledger.add(topic.name);
  sent.condition = (history, offset) =>
    // Only the copies of delayed records may come between.
    offset >= ifNextOffset && history.between(ifNextOffset, offset).length === 0
      ? undefined
      : `although ifNextOffset was ${ifNextOffset}`;
  const { value, failure } = await world.attempt(() =>
    topic.append(sent.id, { ifNextOffset, partition }),
  );
  if (value !== undefined) {
    world.ledger.acknowledge(sent, value.offset, value.partition);
    world.count("ifNextOffset held");
  } else if (!failure.mayBeDone) {
    world.ledger.refuse(sent);
    if (failure.reason === "OFFSET_MISMATCH") world.count("ifNextOffset refused");
  }
}
