// @runtimes bun

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { LIST_TRANSACTIONS } from "../../../src/kafka/gen/messages.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { Issuer } from "../../access/matrix/callers.ts";
import { startProducer, WireProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

const DENIED = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";

async function begin(client: WireProducer["client"], id: string, topic = "default") {
  const producer = await startProducer(client, id);
  await gets(producer.produce(topic, ["x"]));
  return producer;
}

async function checkSeparate({ client, identity }: WireProducer, others: readonly WireProducer[]) {
  for (const other of others) {
    await gets(other.copy(client).end(true), DENIED);
    await gets(new WireProducer(client, other.identity.transactionalId).init(), DENIED);
  }
  const { transactionStates } = await client.call(LIST_TRANSACTIONS, {});
  assert.deepEqual(
    transactionStates.map((one) => one.transactionalId),
    [identity.transactionalId],
  );
}

test("an end user can see and end only its own transactions", async (t) => {
  const issuer = await Issuer.create();
  const { call, client, connect } = await startScene(t, async (dir) => {
    await writeFile(join(dir, "keys"), issuer.publicKey);
    return { "jwt-keys": join(dir, "keys"), "jwt-end-users": "all" };
  });
  const user = async (name: string) => ({
    authorization: `Bearer ${await issuer.jwt(name, [{ may: ["produce", "manage"], topic: "default" }])}`,
  });
  const others = [
    await begin(client, "backend"),
    await begin(await connect(await user("bob")), "of-bob"),
  ];
  const ann = await user("ann");
  const own = await begin(await connect(ann), "of-ann");
  const listed = JSON.stringify(
    await call("TransactionService/ListTransactions", { topic: "default" }, ann),
  );
  assert.match(listed, /of-ann/);
  assert.doesNotMatch(listed, /bob|backend|administrator/);
  await checkSeparate(own, others);
  await gets(own.end(true));
});

test("an anonymous caller does not own the IDs from before access control", async (t) => {
  const { call, client, connect, createTopic, token } = await startScene(t);
  const old = await begin(await connect(), "old", await createTopic("private"));
  await token("first");
  const grants = [{ actions: ["ACTION_PRODUCE"], topic: "default" }];
  await call("AccessService/GrantAccess", { name: "anonymous", grants });
  const own = await begin(await connect(), "own");
  await checkSeparate(own, [old, await begin(client, "backend")]);
  await gets(own.end(true));
});

test("the metrics name the owner of an old transaction, but not to an anonymous caller", async (t) => {
  const { call, connect, server, token } = await startScene(t);
  await begin(await connect(await token("etl")), "stuck");
  const grants = [{ actions: ["ACTION_MONITOR"], topic: "*" }];
  await call("AccessService/GrantAccess", { name: "anonymous", grants });
  const monitor = await token("monitor", { grants });
  const scrape = async (headers = {}) =>
    await (await fetch(`http://${server.address}/metrics`, { headers })).text();
  assert.doesNotMatch(await scrape(monitor), /token:etl/);
  t.mock.method(SystemClock.prototype, "wallUs", () => (Date.now() + 90_000) * 1_000);
  assert.match(await scrape(monitor), /oldest_open_info\{topic="default",owner="token:etl"\} 1/);
  const page = await scrape();
  assert.match(page, /^proglog_transactions_open 1$/m);
  assert.doesNotMatch(page, /token:etl/);
});
