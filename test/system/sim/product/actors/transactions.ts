import type { ActorContext, Feature } from "../actor-context.ts";
import { TIMEOUT_MS } from "../cluster.ts";
import { KafkaClient } from "../kafka/client.ts";
import { TransactionalProducer } from "../kafka/transactional-producer.ts";
import { RECORD_TOPICS, STANDING_TOPICS, STREAM_TOPIC } from "../topics.ts";
import { WRITE_CYCLE } from "../transactions/checker.ts";
import { type Append, NativeClient } from "../transactions/native-client.ts";
import { Observer } from "../transactions/observer.ts";
import { TRANSACTION_STREAM } from "./streams.ts";

const SHORT_TIMEOUT_MS = 3_000;
const CHECKPOINT_TIMEOUT_MS = 30_000;

/** Writes to the standing topics in transactions, with both versions of Kafka's protocol and with the native call. */
export const TRANSACTIONS: Feature = {
  counts: [
    ...["commit in version 1", "commit in version 2", "abort in version 1", "abort in version 2"],
    ...["producer fenced", "commit resumed", "commit repeated after a crash"],
    ...["native commit", "native retry recognized", "refused with KEY_CHANGED"],
    ...["delay committed", "delay refused"],
  ]
    .map((one) => `transactions: ${one}`)
    .concat(WRITE_CYCLE),
  create(world) {
    const host = world.cluster.addHost("transactions");
    const connect = () => new KafkaClient(world, host, world.applicationToken, STANDING_TOPICS);
    const start = async (name: string, timeoutMs: number) => {
      const client = connect();
      await client.refresh();
      return new TransactionalProducer(client, {
        name,
        timeoutMs,
        version: world.pick([1, 2] as const),
      });
    };

    const write = async (producer: TransactionalProducer) => {
      const appends = pickAppends(world);
      for (const { topic, records } of appends) {
        if (!(await producer.send(topic, records))) return false;
        await world.sleep(0, 100);
      }
      return appends.length > 0;
    };

    /** One process of an application. It may stall beyond its timeout, or exit with an open transaction. */
    const live = async (name: string) => {
      const producer = await start(name, SHORT_TIMEOUT_MS);
      for (
        let left = world.integer(1, 8);
        left > 0 && !world.isEnding && (await producer.begin());
        left -= 1
      ) {
        const isWritten = await write(producer);
        if (world.chance(0.03)) break;
        if (world.chance(0.03)) await world.sleep(2 * SHORT_TIMEOUT_MS);
        await producer.end(isWritten && world.chance(0.7));
        await world.sleep(0, 400 * world.kafkaSlowness);
      }
      producer.client.close();
    };

    let checkpointCount = 0;
    /** As Flink, which loses data unless it can commit the transaction of a checkpoint after a crash. */
    const checkpoint = async () => {
      checkpointCount += 1;
      const endUs = world.nowUs + CHECKPOINT_TIMEOUT_MS * 1_000;
      const producer = await start(`checkpoint-${checkpointCount}`, CHECKPOINT_TIMEOUT_MS);
      if (!(await producer.begin())) return producer.client.close();
      const isWritten = await write(producer);
      const resumed = producer.resumedBy(connect());
      const hasEnded =
        (!isWritten || world.chance(0.5)) && (await producer.end(isWritten)) === "NONE";
      producer.client.close();
      if (!isWritten) return;
      await world.sleep(0, 500);
      const code = await resumed.end(true);
      resumed.client.close();
      if (code === "NONE")
        world.count(`transactions: commit ${hasEnded ? "repeated after a crash" : "resumed"}`);
      else if (code !== "retry" && !producer.mayFenceItself && world.nowUs < endUs)
        world.report(`The resumed commit of ${producer.transaction.name} got ${code}`);
    };

    const commitNatively = async (client: NativeClient) => {
      const appends = pickAppends(world);
      const written = appends.flatMap(({ topic, records }) =>
        records.map(({ key }) => ({ topic, key })),
      );
      const others = world.witness
        .usableNamed("accounts")
        .map((topic) => ({ topic, key: world.pick(world.keys) }));
      const keys = [...written, ...others].filter(
        ({ topic, key }) => key !== "" && topic.mayHold(key) && world.chance(0.3),
      );
      const reads = (
        await Promise.all(keys.map(({ topic, key }) => client.read(topic, key)))
      ).flat();
      await world.sleep(0, 200);
      const delayed = appends
        .flatMap(({ records }) => records)
        .filter(
          ({ topic, isDeletion }) => topic !== STREAM_TOPIC && !isDeletion && world.chance(0.2),
        );
      for (const { id } of delayed)
        world.ledger.dueUs.set(id, world.nowUs + world.pick([5e3, 2e6]));
      if (appends.length === 0) return;
      const isCommitted = await client.commit({ appends, reads, ...pickTiming(world) });
      if (delayed.length > 0)
        world.count(`transactions: delay ${isCommitted ? "committed" : "refused"}`);
    };

    return {
      async run() {
        const native = new NativeClient(world, host);
        const observer = new Observer(world, host);
        const pauseMs = 1_000 * world.kafkaSlowness;
        await Promise.all([
          world.repeat(0, pauseMs, () => live("first")),
          // With the same ID, each of the two processes makes a zombie of the other.
          world.repeat(0, 4 * pauseMs, () => live(world.pick(["first", "second"]))),
          world.repeat(0, 4 * pauseMs, checkpoint),
          world.repeat(0, pauseMs, () => commitNatively(native)),
          world.repeat(10, 100, () => observer.check()),
        ]);
      },
      finish: () => world.transactions.verify(),
    };
  },
};

/** Some callers give up in the middle of a commit, and some requests arrive twice. */
export function pickTiming(world: ActorContext) {
  return {
    firstTimeoutMs: world.chance(0.2) ? world.integer(2, 30) : TIMEOUT_MS,
    repeatMs: world.chance(0.15) ? world.pick([0, 5, 1_000]) : undefined,
  };
}

function pickAppends(world: ActorContext): Append[] {
  const names = Array.from({ length: world.integer(1, 4) }, () =>
    world.pick([...RECORD_TOPICS, "orders", STREAM_TOPIC]),
  );
  return names.flatMap((name) => {
    const key = name === STREAM_TOPIC ? TRANSACTION_STREAM : world.pick(world.keys);
    const holders = world.witness.usableNamed(name).filter((one) => one.mayHold(key));
    if (holders.length === 0) return [];
    const records = Array.from({ length: world.integer(1, 3) }, () =>
      world.ledger.add(name, key, name !== STREAM_TOPIC && world.chance(0.2)),
    );
    return [{ topic: world.pick(holders), records }];
  });
}
