// Goal: `close` stops the workers, and refuses calls only after their handlers have finished.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log, readBatches } from "proglog";
import { type ServerForTests, textsOf, useServer } from "./support.ts";

const CLOSED = { code: "canceled", message: /The log was closed/ };

let server: ServerForTests;
let log: Log;
useServer(
  (client, started) => {
    log = client;
    server = started;
  },
  { sync: "none" },
);

/** A queue with one job, as a new client sees it. */
async function start(name: string) {
  await (await log.createQueue(name, "workers")).append("first");
  const own = connect(server.address);
  const topic = own.topic(name);
  return { own, topic, group: topic.group("workers") };
}

function valuesOf(name: string): Promise<string[]> {
  return textsOf(log.topic(name).read());
}

async function firstStateOf(name: string): Promise<string> {
  return (await log.topic(name).group("workers").job({ offset: 0 }).status()).state;
}

test("a handler in progress can use a client that is closing", async () => {
  const { own, topic, group } = await start("usable");
  const [begun, closeCalled] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const running = group.run(async () => {
    begun.resolve();
    await closeCalled.promise;
    await topic.append({ key: "k", value: "appended" });
    await topic.transact(["k"], () => ["transacted"]);
    await own.transaction((transaction) => transaction.append(topic, "committed"));
    await textsOf(topic.read());
    void topic.append("not awaited");
  });
  await begun.promise;
  const closing = [own.close(), own.close()];
  closeCalled.resolve();
  await Promise.race(closing);
  const expected = ["first", "appended", "transacted", "committed", "not awaited"];
  assert.deepEqual(await valuesOf("usable"), expected);
  assert.equal(await firstStateOf("usable"), "done");
  await running;
  await assert.rejects(topic.append("late"), CLOSED);
});

test("a closing client starts no worker, and ends the tails for which a handler waits", async () => {
  const { own, topic, group } = await start("tails");
  const begun = Promise.withResolvers<void>();
  const running = group.run(async () => {
    const tail = textsOf(topic.read({ follow: true }));
    for await (const _ of readBatches(topic, { follow: true })) begun.resolve();
    await tail;
  });
  await begun.promise;
  const closing = own.close();
  await assert.rejects(
    group.run(() => {}),
    CLOSED,
  );
  await Promise.all([closing, running]);
  assert.equal(await firstStateOf("tails"), "done");
});

test("shutdownTimeout limits the wait of close", async () => {
  const { own, group } = await start("limited");
  const begun = Promise.withResolvers<void>();
  const running = group.run(
    (_, { signal }) => {
      begun.resolve();
      return new Promise((resolve) => signal.addEventListener("abort", resolve));
    },
    { shutdownTimeout: 10 },
  );
  await begun.promise;
  await Promise.all([own.close(), running]);
  assert.notEqual(await firstStateOf("limited"), "done");
});

test("a close that a handler begins without awaiting it waits for that handler", async () => {
  const { own, group } = await start("begun");
  let state: Promise<string> | undefined;
  await group.run(() => {
    state = own.close().then(() => firstStateOf("begun"));
  });
  assert.equal(await state, "done");
});
