import type { Topic } from "proglog";
import { parsePartitionName } from "../../../../../src/base/partitions.ts";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import { latestByKey } from "../compare.ts";
import { describe, type Entry, fromClient, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";
import { pickTarget, positionIn, RECORD_TOPICS } from "../topics.ts";

/** Appends under conditions, which are checked against the history at the offset that the record gets. */
export const CONDITIONS: Feature = {
  counts: [
    "transact committed",
    "transact retried after a conflict",
    "transact committed in a partition",
    "transact refused across partitions",
    "expected keys held",
    "expected keys refused",
    "ifNextOffset held",
    "ifNextOffset refused",
  ],
  create(world) {
    const host = world.cluster.addHost("conditions");
    return {
      async run() {
        const log = host.connect(world.applicationToken);
        const topics = RECORD_TOPICS.map((name) => log.topic(name));
        const rpc = host.services(world.applicationToken);
        const expect = (_: ActorContext, topic: Topic) => appendExpecting(world, rpc, topic.name);
        await world.repeat(100, 800, () =>
          world.pick([transact, appendAt, expect])(world, world.pick(topics)),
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
  if (read === undefined && topic.mayHaveLeft(latest)) return undefined;
  return `although its decision was made from ${read ? describe(read) : "no record"} and the latest is ${describe(latest)}`;
}

/** Two writers expect the same versions of keys, which may be in different partitions. */
async function appendExpecting(world: ActorContext, { log }: ServerConnection, name: string) {
  const { address: topic, keys: candidates } = pickTarget(world, name);
  const names = [...new Set([world.pick(candidates), world.pick(candidates)])];
  const keys = names.map((key) => Buffer.from(key));
  const { value: found } = await world.attempt(() => log.getLatest({ topic, keys }));
  if (found?.results.length !== keys.length) return;
  const versions = found.results.map(({ record }) => record?.offset);
  const expectedKeys = keys.map((key, at) => ({ key, lastOffset: versions[at] }));
  const write = async () => {
    const batch = names.map((key, at) => {
      const sent = world.ledger.add(name, key);
      sent.condition = (history, offset) => {
        const latest = latestByKey(history.between(history.now.firstOffset, offset)).get(key);
        if (
          latest === undefined ||
          (versions[at] === undefined ? latest.isDeletion : latest.offset === Number(versions[at]))
        )
          return;
        return `although it expected version ${versions[at]} and the latest is ${describe(latest)}`;
      };
      return sent;
    });
    const records = batch.map(({ id }, at) => ({
      key: Buffer.from(names[at] ?? ""),
      value: Buffer.from(id),
    }));
    const { value, failure } = await world.attempt(() =>
      log.produce({ topic, records, expectedKeys }),
    );
    for (const [at, sent] of batch.entries()) {
      if (value !== undefined) world.ledger.acknowledge(sent, ...positionIn(value, at));
      else if (!failure.mayBeDone) world.ledger.refuse(sent);
    }
    if (value !== undefined) world.count("expected keys held");
    if (failure?.reason === "OFFSET_MISMATCH") world.count("expected keys refused");
  };
  await Promise.all([write(), write()]);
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
