import type { Log, LogRecord } from "proglog";
import { createAdmin } from "proglog/admin";
import { collect } from "../collect.ts";
import { proglog } from "../command-line.ts";
import { isSame } from "../compare.ts";
import { describe, fromClient } from "../history.ts";
import { KEYS } from "../topics.ts";
import { BUSY, type Check, NATIVE_TRANSFERS, QUIET, READ_TOPICS, type Stage } from "./stage.ts";

const PADDING_BYTES = [0, 0, 0, 0, 0, 100, 100, 2_000, 2_000, 40_000];

/** Appends one record of a random size. */
export function append(
  stage: Stage,
  log: Log,
  client: string,
  topic: string,
  key = stage.pickKey(),
): Promise<void> {
  const { world, progress } = stage;
  return progress.complete("append", `${client} appends key ${key} to ${topic}`, async () => {
    const sent = world.ledger.add(topic, key);
    const record = {
      key,
      value: sent.id,
      headers: { padding: "x".repeat(world.pick(PADDING_BYTES)) },
    };
    const { value, failure } = await world.attempt(() => log.topic(topic).append(record));
    if (failure === undefined) world.ledger.acknowledge(sent, value.offset, value.partition);
    else if (!failure.mayBeDone) world.ledger.refuse(sent);
    return failure?.message;
  });
}

export const appends: Check = (stage) =>
  stage.runClients((host, client) => {
    const log = stage.connect(host);
    return stage.world.repeat(20, 1_500, () => append(stage, log, client, BUSY));
  });

/** Provides records for the readers. It uses a healthy server, so that their checks do not depend on a writer's failover. */
export const feed: Check = (stage) => {
  const { world, faults, hosts } = stage;
  const write = async (topic: string, key: string) => {
    const healthy = world.cluster.machines.flatMap((machine, at) =>
      faults.kindsAt(machine).length === 0 ? (hosts[at] ?? []) : [],
    );
    const { log } = world.pick(healthy).services(world.applicationToken);
    const sent = world.ledger.add(topic, key);
    const records = [{ key: Buffer.from(key), value: Buffer.from(sent.id) }];
    const { failure } = await world.attempt(() => log.produce({ topic, records }));
    if (failure === undefined) world.ledger.acknowledge(sent);
  };
  return Promise.all([
    world.repeat(100, 1_500, () => write(BUSY, stage.pickKey())),
    world.repeat(3_000, 15_000, () => write(QUIET, world.pick(KEYS))),
  ]);
};

/** These clients are idle when a fault begins, so their routes are outdated when they next append. */
export const rareAppends: Check = (stage) =>
  stage.runClients(async (host, client) => {
    const log = stage.connect(host);
    const write = () => append(stage, log, client, QUIET, stage.world.pick(KEYS));
    await write();
    await stage.world.repeat(1_000, 3_000, async () => {
      if (stage.world.chance(0.08)) await write();
    });
  });

/** The application never restarts a tail, so an error that reaches it is a violation. */
export const tails: Check = (stage) =>
  stage.runClients(async (host, client) => {
    const { world, progress } = stage;
    const follow = async (name: string) => {
      const ends = new Map<number | undefined, number>();
      progress.expectRecords(
        "tail",
        client,
        [name],
        ({ partition }, { offset }) => offset < (ends.get(partition) ?? 0),
      );
      for await (const record of stage
        .connect(host)
        .topic(name)
        .read({ from: "start", follow: true })) {
        checkRecord(stage, name, record, ends.get(record.partition) ?? 0);
        ends.set(record.partition, record.offset + 1);
      }
    };
    for (const name of READ_TOPICS) world.spawn(follow(name));
  });

/** Each worker has its own consumer group, so that no other one can do its work. */
export const workers: Check = (stage) =>
  stage.runClients(async (host, client) => {
    const { world, progress } = stage;
    const name = world.pick([BUSY, ...READ_TOPICS]);
    const handled = new Set<string>();
    progress.expectRecords(
      "worker",
      client,
      [name],
      (topic, { content, offset }) =>
        handled.has(content) && offset < (topic.now.groups.get(client) ?? 0),
    );
    const handle = (record: LogRecord) => {
      checkRecord(stage, name, record, record.offset);
      handled.add(fromClient(record).content);
    };
    const log = stage.connect(host);
    const created = createAdmin(log).createGroup(name, client, { ifExists: "keep" });
    world.spawn(created.then(() => log.topic(name).group(client).run(handle, { concurrency: 4 })));
  });

/** Reads the latest record of a key, or a partition up to its end. Neither may miss a committed record. */
export const reads: Check = (stage) =>
  stage.runClients((host, client) => {
    const { world, progress } = stage;
    const log = stage.connect(host);
    return world.repeat(200, 3_000, async () => {
      const name = world.chance(0.05) ? QUIET : BUSY;
      const history = world.pick(world.witness.usableNamed(name));
      const last = history.entries.all.at(-1);
      if (last === undefined) return;
      const [topic, isByKey] = [log.topic(name), world.chance(0.5)];
      const what = `${client} reads ${isByKey ? "a key of " : ""}${history}`;
      const records = await progress.call("read", what, async () =>
        isByKey
          ? await topic.latest([last.key])
          : await collect(topic.read({ partition: history.partition ?? 0, from: last.offset })),
      );
      const record = records.at(-1);
      if (record === undefined || record.offset < last.offset)
        world.report(`${what}, and misses ${describe(last)}`);
      else checkRecord(stage, name, record, record.offset);
    });
  });

/** Each client reads and writes its own keys, so only its own earlier attempts can be in its way. */
export const transactions: Check = (stage) =>
  stage.runClients((host, client) => {
    const { world, progress } = stage;
    const log = stage.connect(host);
    const topic = log.topic(NATIVE_TRANSFERS);
    return world.repeat(200, 4_000, async () => {
      const keys = [stage.pickKey(), world.pick(KEYS)].map((key) => `${client}/${key}`);
      const committed = await progress.call("transaction", client, () =>
        log.transaction(async (transaction) => {
          await transaction.latest(topic, keys.slice(0, 1));
          const records = keys.map((key) => world.ledger.add(NATIVE_TRANSFERS, key));
          const checked = world.transactions.begin();
          world.transactions.add(checked, records);
          checked.isCommitRequested = true;
          for (const { key, id } of records) transaction.append(topic, { key, value: id });
          return checked;
        }),
      );
      world.transactions.acknowledge(committed);
    });
  });

const COMMANDS = [
  ["cluster", "status"],
  ["topic", "list"],
  ["token", "list"],
  ["group", "list", BUSY],
];

/** Runs commands, each as a new process that begins at the host's first address. It also creates topics and uses them. */
export const adminCalls: Check = (stage) =>
  stage.runClients((host, client) => {
    const { world, progress, replicationFactor } = stage;
    const run = (words: readonly string[]) =>
      progress.complete("admin call", `${client} runs ${words.join(" ")}`, async () => {
        const { exitCode, messages } = await proglog(world, host, [...words, "--output=json"]);
        // An earlier attempt may have created the topic.
        return exitCode === 0 || messages.includes("already exists") ? undefined : messages;
      });
    let topicCount = 0;
    return world.repeat(1_000, 8_000, async () => {
      if (world.chance(0.9)) return await run(world.pick(COMMANDS));
      topicCount += 1;
      const name = `${client}-${topicCount}`;
      await run(["topic", "create", name, `--replication-factor=${replicationFactor}`]);
      await append(stage, stage.connect(host), client, name);
    });
  });

function checkRecord({ world }: Stage, name: string, record: LogRecord, offset: number): void {
  const topic = world.witness.usableNamed(name)[record.partition ?? 0];
  const entry = fromClient(record);
  if (!isSame(entry, topic?.entries.get(offset)))
    world.report(
      `A reader of ${topic} got ${describe(entry)}, expected the record at offset ${offset}`,
    );
}
