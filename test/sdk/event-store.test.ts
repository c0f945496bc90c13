// @tiers fast ci
// @runtimes bun

// Goal: a program can load a key's history, decide and append, and learn what its commit did. What all libraries share is
// in test/system/clients/scenarios/cases/commands.ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { cursorCovers, jobIdentity, type Log, type Topic, type Transaction } from "proglog";
import { createAdmin } from "proglog/admin";
import { testJob } from "proglog/test-helpers";
import { simulate } from "proglog/testing";
import { z } from "zod";
import { partitionOfKey } from "../../src/base/partitions.ts";
import { connect as connectWith } from "../../src/sdk/index.ts";
import { Log as StoredLog } from "../../src/storage/log.ts";
import { fromTier } from "../support/tier.ts";
import { ServerForTests, textsOf, useServer } from "./support.ts";

let log: Log;
let address: string;
useServer(
  (client, server) => {
    log = client;
    address = server.address;
  },
  { sync: "none" },
);

async function withdraw(transaction: Transaction, events: Topic, key: string) {
  const history = await transaction.read(events, { key });
  if (history.reduce((sum, one) => sum + one.json<number>(), 0) < 100) throw new Error("no funds");
  return transaction.append(events, { key, value: -100 });
}

async function countWithdrawals(events: Topic, key: string, count: number): Promise<number> {
  const attempts = Array.from({ length: count }, () =>
    log.transaction((one) => withdraw(one, events, key)),
  );
  const outcomes = await Promise.allSettled(attempts);
  for (const one of outcomes) if (one.status === "rejected") assert.match(`${one.reason}`, /funds/);
  return outcomes.filter(({ status }) => status === "fulfilled").length;
}

test("of ten concurrent withdrawals of the whole balance, one is committed", async () => {
  const events = await log.createTopic("withdrawals", { partitions: 3 });
  await events.append({ key: "ann", value: 100 });
  assert.equal(await countWithdrawals(events, "ann", 10), 1);
});

test("loading, deciding and appending takes two calls, also with an expected offset", async () => {
  const { offset } = await (await log.createTopic("calls")).append({ key: "ann", value: 100 });
  const methods: string[] = [];
  const client = connectWith(address, {}, (url, init) => {
    methods.push(url.slice(url.lastIndexOf("/") + 1));
    return fetch(url, init);
  });
  await client.transaction((transaction) => {
    transaction.expect(client.topic("calls"), { key: "ann", lastOffset: offset });
    return withdraw(transaction, client.topic("calls"), "ann");
  });
  assert.deepEqual(methods, ["ConsumeStream", "Commit"]);
});

test("a key of a grown topic is protected in all partitions, and stays in its own", async () => {
  const events = await log.createTopic("grown");
  const [key = "", split = ""] = [..."abcdef"].filter((one) => partitionOfKey(Buffer.from(one), 4));
  await events.appendAll([key, split].map((one) => ({ key: one, value: 100 })));
  await createAdmin(log).addPartitions("grown", 4, { partitioning: "client" });
  assert.equal(await countWithdrawals(events, key, 3), 1);
  assert.deepEqual(await textsOf(events.read({ key, partition: 0 })), ["100", "-100"]);

  // A plain append goes to the partition of the key's hash.
  const overtaken = log.transaction(async (transaction) => {
    await withdraw(transaction, events, split);
    await events.append({ key: split, value: -100 });
  });
  await assert.rejects(overtaken, { reason: "KEYS_SPAN_PARTITIONS" });
});

test("a commit whose duplicates are in a delegate's transaction is whole or absent", () =>
  simulate({ servers: 3 }, async (simulation) => {
    const client = simulation.connect();
    const home = await client.createTopic("home", { replicationFactor: 1 });
    const events = await client.createTopic("events");
    const commit = (...ids: string[]) =>
      client.transaction((one) =>
        ids.map((id, at) => one.append(at === 0 ? home : events, { value: id, id })),
      );
    await commit("a", "b", "c");
    await assert.rejects(commit("a", "c", "d"), { reason: "DUPLICATE_RECORD", mayBeDone: false });
    await assert.rejects(commit("e", "c", "d"), { reason: "DUPLICATE_RECORD", mayBeDone: false });
    assert.deepEqual(await commit("a", "c"), [
      { offset: 0, partition: undefined, isDuplicate: true },
      { offset: 1, partition: undefined, isDuplicate: true },
    ]);
    assert.deepEqual(await textsOf(events.read()), ["b", "c"]);
  }));

test("a read from a snapshot gets the tombstone of its key, and fails if later records are gone", async () => {
  const events = await log.createTopic("snapshots");
  await events.appendAll(["ann", "ben", "ann"].map((key, value) => ({ key, value })));
  await events.append({ key: "ben", isDeletion: true });
  const read = (key: string, from: number) =>
    log.transaction((one) => one.read(events, { key, from }));
  assert.deepEqual(
    (await read("ben", 2)).map((one) => one.isDeletion),
    [true],
  );
  await createAdmin(log).trimTopic("snapshots", 3);
  await assert.rejects(read("ann", 1), { reason: "OFFSET_OUT_OF_RANGE" });
});

test("a transaction cancels a delayed job with a tombstone, and names the job that it adds", () =>
  simulate({ servers: 1 }, async (simulation) => {
    const client = simulation.connect();
    const reminders = await client.createQueue("reminders", "mail", { schema: z.string() });
    const [paid, unpaid] = await client.transaction((one) =>
      ["paid", "unpaid"].map((key) => one.append(reminders, { key, value: key, delay: "1m" })),
    );
    assert.ok(paid && unpaid);
    assert.equal(jobIdentity(unpaid), "0-1");
    await client.transaction((one) => one.append(reminders, { key: "paid", isDeletion: true }));
    const group = reminders.group("mail");
    const [stop, sent] = [new AbortController(), [] as string[]];
    await group.run(
      (record) => {
        if (!record.isDeletion && sent.push(record.text())) stop.abort();
      },
      { signal: stop.signal },
    );
    assert.deepEqual(sent, ['"unpaid"']);
    assert.equal((await group.job(paid).status()).state, "canceled");
  }));

test("a test job reads the records that it was given, without a server", async () => {
  const offline = connectWith(address, {}, () => assert.fail("a server was called"));
  const [events, other] = [offline.topic("events"), offline.topic("other")];
  const job = await testJob("input");
  await job.given(events, [
    { key: "ben", value: 1 },
    { key: "ann", value: 100 },
  ]);
  assert.deepEqual(await job.transaction.latest(other, ["ann"]), [undefined]);
  await withdraw(job.transaction, events, "ann");
  job.transaction.expect(events, { key: "ann", lastOffset: 1 });
  assert.deepEqual(
    (await job.staged()).map(({ record }) => record.json()),
    [-100],
  );
  job.transaction.expect(events, { key: "ben", lastOffset: null });
  await assert.rejects(job.staged(), { reason: "OFFSET_MISMATCH" });
});

test("a missing key, offset or cursor is refused", async () => {
  const events = await log.createTopic("arguments");
  const cases: [(transaction: Transaction) => unknown, RegExp][] = [
    [(one) => one.read(events, {} as never), /key/],
    [(one) => one.read(events, { key: "k", from: -1 }), /as from/],
    [(one) => one.expect(events, { key: "k" } as never), /as lastOffset/],
    [(one) => cursorCovers("c1-1", one.append(events, "x")), /committed record/],
    [() => cursorCovers("17", { offset: 0 }), /as a cursor/],
  ];
  for (const [work, message] of cases) await assert.rejects(log.transaction(work), message);
});

test(
  "a history is refused while the first compaction is still removing it",
  fromTier("ci"),
  async (t) => {
    const [shortened, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    t.after(() => released.resolve());
    const { rewrite } = StoredLog.prototype;
    t.mock.method(
      StoredLog.prototype,
      "rewrite",
      async function (this: StoredLog, ...args: Parameters<typeof rewrite>) {
        const freedBytes = await rewrite.apply(this, args);
        shortened.resolve();
        await released.promise;
        return freedBytes;
      },
    );
    const server = await ServerForTests.start({ sync: "none", "retention-interval": "1s" });
    const client = connectWith(server.address);
    t.after(async () => {
      await client.close();
      await server.stop();
    });
    const settings = { compaction: true, compactionMaxLag: 1_000, conflictWindowRecords: 1_024 };
    const events = await client.createTopic("events", settings);
    // These move the history out of the conflict window, and out of the recent records in memory.
    const filler = Array.from({ length: 2_048 }, () => ({ key: "bob", value: "x".repeat(10_000) }));
    await events.appendAll([...[1, 2, 3].map((value) => ({ key: "ann", value })), ...filler]);
    await shortened.promise;
    const history = client.transaction(async (one) =>
      (await one.read(events, { key: "ann" })).map((record) => record.text()),
    );
    const outcome = await history.catch(({ reason }) => reason);
    assert.equal(outcome, "OFFSET_OUT_OF_RANGE");
  },
);
