import { protoSnakeCase } from "@bufbuild/protobuf/reflect";
import { KeyIndexMode } from "../../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { isRunning } from "../../../../../src/testing/sim-machine.ts";
import type { Feature } from "../actor-context.ts";
import { ARCHIVE_INTERVAL_MS } from "../cluster.ts";
import { dueErasure, ID_HEADER, type TopicHistory } from "../history.ts";
import { KafkaClient } from "../kafka/client.ts";
import { TransactionalProducer } from "../kafka/transactional-producer.ts";
import { DELETED_DELAY, GROUP_GAP, KAFKA_GAP } from "../keys/counts.ts";
import { checkFiles, checkReplicas, FILES_CHECKED, FILTER_CHECKED } from "../keys/files.ts";
import { DELIMITERS, NESTED_KEYS } from "../keys/names.ts";
import { KeyReader, READER_COUNTS } from "../keys/reader.ts";
import { RECORD_TOPICS, STANDING_TOPICS } from "../topics.ts";

/** An erasure is due after half of the lag, and needs the archive. So only with this lag is the archive never late. */
const LAG_MS = 2 * ARCHIVE_INTERVAL_MS + 2_000;

/** Whether a group that holds retention may have an unfinished job of the tombstone's key. */
function mayBeHeld(topic: TopicHistory, tombstone: number): boolean {
  const { groups, holders = [], logEndOffset } = topic.now;
  const from = Math.min(...[...holders].map((name) => groups.get(name) ?? 0));
  const { key } = topic.entries.get(tombstone) ?? {};
  return topic
    .deliveredBetween(from, logEndOffset)
    .some((one) => one.key === key && (one.originalOffset ?? one.offset) < tombstone);
}

/** Reads and tails by prefix, lists keys and erases deleted ones, while the settings for all that change. */
export const KEY_STREAMS: Feature = {
  counts: [
    ...READER_COUNTS,
    ...[FILES_CHECKED, FILTER_CHECKED, DELETED_DELAY, GROUP_GAP, KAFKA_GAP],
    ...["keys: settings changed", "keys: erasing topic restored", "keys: partition erased"],
  ],
  create(world) {
    const host = world.cluster.addHost("keys");
    const { log, topics } = host.services(world.cluster.administratorToken);
    // No fault may cut these clients off, because a silent tail is then a violation.
    world.cluster.hosts.splice(world.cluster.hosts.indexOf(host), 1);
    const reader = new KeyReader(world, host);

    const drawSettings = () => ({
      // Undefined selects `auto`.
      eraseDeletedKeys: world.chance(0.4) ? undefined : world.chance(0.7),
      prefixDelimiter: world.pick(["", "/", ...DELIMITERS]),
      keyIndex: world.pick([KeyIndexMode.AUTO, KeyIndexMode.ON, KeyIndexMode.OFF]),
    });
    world.keys = NESTED_KEYS;
    world.drawKeySettings = drawSettings;

    const withTopic = (step: (topic: TopicHistory) => Promise<unknown>) => async () => {
      const usable = world.witness.usableNamed(world.pick([...RECORD_TOPICS, ...STANDING_TOPICS]));
      if (usable.length > 0) await step(world.pick(usable));
    };

    const update = async ({ whole }: TopicHistory) => {
      const [name, value] = world.pick(Object.entries(drawSettings()));
      const [settings, updateMask] = [{ [name]: value }, { paths: [protoSnakeCase(name)] }];
      world.trace(`update ${whole.name} with ${name} ${JSON.stringify(value)}`);
      const { failure } = await world.attempt(() =>
        topics.updateTopic({ topic: whole.name, settings, updateMask }),
      );
      if (failure === undefined) world.count("keys: settings changed");
    };

    /** Appends a record and a tombstone, and reads their key at once. @returns why that has failed */
    const writeAndDelete = async (topic: TopicHistory): Promise<string | undefined> => {
      const keys = NESTED_KEYS.filter((one) => topic.mayHold(one));
      if (keys.length === 0 || !RECORD_TOPICS.includes(topic.whole.name)) return undefined;
      const key = world.pick(keys);
      const written = world.ledger.add(topic.whole.name, key);
      const deleted = world.ledger.add(topic.whole.name, key, true);
      const records = [
        { key: Buffer.from(key), value: Buffer.from(written.id) },
        {
          key: Buffer.from(key),
          deletion: true,
          headers: [{ name: ID_HEADER, value: Buffer.from(deleted.id) }],
        },
      ];
      const { failure } = await world.attempt(() => log.produce({ topic: topic.name, records }));
      if (failure !== undefined) return failure.message;
      for (const sent of [written, deleted]) world.ledger.acknowledge(sent);
      return await reader.readKey(topic, key);
    };

    /** @returns whether every replica has finished */
    const eraseAtOnce = async ({ name }: TopicHistory): Promise<boolean> => {
      world.trace(`erase the deleted keys of ${name}`);
      const { failure } = await world.attempt(() =>
        topics.eraseDeletedKeys({ topic: name }, { timeoutMs: 3_000 }),
      );
      return failure === undefined;
    };

    let nullCount = 0;
    /** Commits or aborts a Kafka producer's null value for a key that has a recent record, and reads that key. */
    const sendNull = async (topic: TopicHistory) => {
      const { name } = topic.whole;
      const last = topic.entries.all.findLast(({ key }) => NESTED_KEYS.includes(key));
      if (last === undefined || !topic.now.erasesKeys || !RECORD_TOPICS.includes(name)) return;
      const client = new KafkaClient(world, host, world.applicationToken, STANDING_TOPICS);
      await client.refresh();
      nullCount += 1;
      const options = { name: `deleter-${nullCount}`, timeoutMs: 3_000, version: 2 } as const;
      const producer = new TransactionalProducer(client, options);
      if (await producer.begin()) {
        const isSent = await producer.send(topic, [world.ledger.add(name, last.key, true)]);
        await producer.end(world.chance(0.4) && isSent);
        await reader.readKey(topic, last.key);
      }
      client.close();
    };

    return {
      async run() {
        await Promise.all([
          world.repeat(1_000, 4_000, withTopic(sendNull)),
          world.repeat(
            100,
            1_000,
            withTopic((topic) => reader.readPrefix(topic)),
          ),
          world.repeat(
            100,
            1_000,
            withTopic((topic) => reader.readKey(topic)),
          ),
          world.repeat(
            100,
            1_000,
            withTopic((topic) => reader.list(topic, true)),
          ),
          world.repeat(
            100,
            1_000,
            withTopic((topic) => checkReplicas(world, topic)),
          ),
          world.repeat(500, 2_000, withTopic(writeAndDelete)),
          world.repeat(1_000, 4_000, withTopic(update)),
          world.repeat(4_000, 12_000, withTopic(eraseAtOnce)),
        ]);
      },
      async inspect(topic) {
        await checkReplicas(world, topic);
        await reader.inspect(topic, world.isEnding && world.cluster.machines.every(isRunning));
        if (topic.isRestored && topic.now.erasedTo > topic.now.firstOffset)
          world.count("keys: erasing topic restored");
      },
      async finish() {
        const erasing = world.witness.usable.filter(({ now }) => now.erasesKeys);
        for (const topic of erasing) {
          const request = {
            topic: topic.whole.name,
            settings: { compactionMaxLag: { seconds: BigInt(LAG_MS / 1_000) } },
          };
          await world.insist(`update ${topic}`, async () => {
            return (await world.attempt(() => topics.updateTopic(request))).failure?.message;
          });
        }
        const waitForErasure = async (topic: TopicHistory) => {
          await world.insist(`delete a key of ${topic}`, () => writeAndDelete(topic));
          const [{ erasedTo }, due] = [topic.now, dueErasure(topic.now)];
          if (!(world.chance(0.5) && (await eraseAtOnce(topic)))) await world.sleep(LAG_MS);
          const { postponed } = topic.now;
          for (const offset of postponed.filter((one) => !mayBeHeld(topic, one)))
            world.report(`The tombstone at offset ${offset} of ${topic} waits for no job`);
          await checkFiles(world, topic, { ...due, postponed });
          if (topic.partition !== undefined && topic.now.erasedTo > erasedTo)
            world.count("keys: partition erased");
        };
        await Promise.all(
          world.witness.usable.filter((one) => one.mayHaveGaps).map(waitForErasure),
        );
      },
    };
  },
};
