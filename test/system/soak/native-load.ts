/** The workloads that use the TypeScript library. */
import { setTimeout as pause } from "node:timers/promises";
import { createAdmin } from "../../../src/sdk/admin.ts";
import type { Log, LogError, LogRecord, Topic } from "../../../src/sdk/index.ts";
import { connect } from "../../../src/sdk/node.ts";
import { READ_MS_MAX, Receipts, Unread, type Workload } from "./workload.ts";

const QUIET = { warn() {}, error() {} };
/** Short, so that the state which the servers keep by design stops growing early. */
const EXPIRY = { retentionAge: "3m", maxSegmentBytes: "1MiB", deduplicationWindow: "1m" };
const COMPACTED = {
  compaction: true,
  compactionMinLag: "10s",
  compactionMaxLag: "1m",
  tombstoneRetention: "1m",
  maxSegmentBytes: "1MiB",
};

export function open(urls: readonly string[], token: string, direct = true): Log {
  return connect(urls, { token, direct, logger: QUIET });
}

export async function createTopics(log: Log): Promise<void> {
  for (const name of ["events", "kafka"]) await log.createTopic(name, { ...EXPIRY, partitions: 3 });
  for (const name of ["jobs", "visits", "transfers"]) await log.createTopic(name, EXPIRY);
  await log.createTopic("kafka-visits", { ...EXPIRY, compression: true });
  for (const name of ["table", "accounts"]) await log.createTopic(name, COMPACTED);
  await createAdmin(log).createGroup("jobs", "workers", { retryDelay: "100ms", ifExists: "keep" });
}

function valuesOf(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${name}-${at}`.padEnd(300));
}

function keyed(value: string) {
  return { key: value.trim(), value };
}

/** Appends a record, and reads it with a new tail. */
async function echo(topic: Topic, value: string): Promise<void> {
  const { offset: from, partition } = await topic.append(keyed(value));
  const signal = AbortSignal.timeout(READ_MS_MAX);
  for await (const record of topic.read({ from, partition, follow: true, signal })) {
    if (record.text() === value) return;
    break;
  }
  throw new Unread(value);
}

/** Clients that stay for the whole run. @param keep runs a reader, and restarts it if it fails */
export function steadyLoad(
  log: Log,
  keep: (read: () => Promise<void>) => void,
): Record<string, Workload> {
  const tail = (topic: string) => {
    const receipts = new Receipts();
    let from = "start";
    keep(async () => {
      for await (const record of log.topic(topic).read({ from, follow: true })) {
        receipts.read(record.text());
        from = record.cursor;
      }
    });
    return receipts;
  };
  const [events, transfers, done] = [tail("events"), tail("transfers"), new Receipts()];
  const [jobs, table, accounts] = [log.topic("jobs"), log.topic("table"), log.topic("accounts")];
  const work = (record: LogRecord, { attempt }: { attempt: number }) => {
    if (attempt === 1 && record.offset % 7 === 0) throw new Error("The first attempt fails");
    done.read(record.text());
  };
  keep(() => jobs.group("workers").run(work, { concurrency: 16 }));
  const append = (name: string) => {
    const values = valuesOf(name, 100);
    return events.expect(values, () => log.topic("events").appendAll(values.map(keyed)));
  };
  const enqueue = (name: string) => {
    const values = valuesOf(name, 20);
    const records = values.map((value, at) => {
      return { ...keyed(value), id: value.trim(), ...(at === 0 && { delay: "1s" }) };
    });
    return done.expect(values, () => jobs.appendAll(records));
  };
  const update = async (name: string) => {
    const updates = valuesOf(name, 50).map((value, at) => ({ key: `${at}`, value }));
    await table.appendAll([...updates, keyed(name)]);
    const [latest] = await table.latest([name]);
    if (latest?.text() !== name) throw new Unread(name);
    await table.append({ key: name, isDeletion: true });
  };
  const transfer = (name: string) =>
    log.transaction(async (transaction) => {
      await transaction.latest(accounts, ["last"]);
      transaction.append(accounts, { key: "last", value: name });
      transaction.append(log.topic("transfers"), name);
    });
  return {
    tails: { intervalMs: 1_000, round: append },
    jobs: { intervalMs: 3_000, round: enqueue },
    compaction: { intervalMs: 3_000, round: update },
    transactions: {
      intervalMs: 3_000,
      round: (name) => transfers.expect([name], () => transfer(name)),
    },
  };
}

/** Retries a deletion, because what is left behind would look like a leak. */
async function remove(call: () => Promise<void>): Promise<void> {
  const isGone = ({ reason }: LogError) => `${reason}`.endsWith("_NOT_FOUND");
  while (!(await call().then(() => true, isGone))) await pause(1_000);
}

/** Creates a group, processes one record in it, and deletes it. */
async function useGroup(log: Log, topic: Topic, name: string): Promise<void> {
  const [admin, receipts, stop] = [createAdmin(log), new Receipts(), new AbortController()];
  try {
    await admin.createGroup(topic.name, name, { from: "end" });
    await Promise.all([
      topic.group(name).run((record) => receipts.read(record.text()), { signal: stop.signal }),
      receipts.expect([name], () => topic.append(keyed(name))).finally(() => stop.abort()),
    ]);
  } finally {
    await remove(() => admin.deleteGroup(topic.name, name));
  }
}

/** Connections, producers, tokens, groups and topics that come and go. */
export function churnLoad(
  log: Log,
  urls: readonly string[],
  token: string,
): Record<string, Workload> {
  const admin = createAdmin(log);
  let visits = 0;
  const visit = async (name: string, secret = token) => {
    visits += 1;
    const visitor = open(urls.slice(visits % urls.length), secret, visits % 2 === 0);
    await echo(visitor.topic("visits"), name).finally(() => visitor.close());
  };
  const useToken = async (name: string) => {
    const grants = [{ actions: ["produce", "consume"] as const, topic: "visits" }];
    const { secret } = await admin.createToken(name, { grants, limits: { callsPerSecond: 100 } });
    await visit(name, secret).finally(() => remove(() => admin.revokeToken(name)));
  };
  const useTopic = async (name: string) => {
    try {
      const topic = await log.createTopic(name, { partitions: 2 });
      await echo(topic, name);
      await useGroup(log, topic, name);
    } finally {
      await remove(() => admin.deleteTopic(name));
    }
  };
  return {
    connections: { intervalMs: 750, round: visit },
    tokens: { intervalMs: 15_000, round: useToken },
    groups: { intervalMs: 10_000, round: (name) => useGroup(log, log.topic("visits"), name) },
    topics: { intervalMs: 15_000, round: useTopic },
  };
}
