// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { type LogFields, SILENT_LOGGER } from "../../src/base/environment.ts";
import {
  MISSING_TOPIC_KEPT_MS,
  MISSING_TOPICS_MAX,
  MissingTopics,
} from "../../src/cluster/kafka/missing-topics.ts";
import { METADATA } from "../../src/kafka/gen/messages.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { startKafka } from "./support/server.ts";
import { WireClient } from "./support/wire-client.ts";

function newList() {
  const clock = new SimClock();
  const existing = new Set<string>();
  const logged: unknown[] = [];
  const warn = (_: string, fields?: LogFields) => logged.push(fields?.["topic"]);
  const list = new MissingTopics(clock, { ...SILENT_LOGGER, warn }, (name) => existing.has(name));
  const add = (owner: string, ...topics: string[]) =>
    list.add(topics, { owner, clientId: "", address: undefined });
  return { add, clock, existing, list, logged };
}

function ask(client: WireClient, names: readonly string[], allowAutoTopicCreation = true) {
  return client.call(METADATA, { topics: names.map((name) => ({ name })), allowAutoTopicCreation });
}

test("a topic is forgotten when it exists, or when no client has asked for a while", async () => {
  const { add, clock, existing, list } = newList();
  add("", "created", "abandoned", "awaited");
  existing.add("created");
  await clock.advance(MISSING_TOPIC_KEPT_MS - 1);
  add("", "awaited");
  existing.delete("created");
  assert.deepEqual(list.list(), ["abandoned", "awaited"]);
  await clock.advance(1);
  assert.deepEqual(list.list(), ["awaited"]);
});

test("a caller that asks for many topics displaces only its own, and cannot flood the log", async () => {
  const { add, clock, list, logged } = newList();
  add("connect", "orders", "payments");
  for (let number = 0; number < 1_000; number += 1) add("scanner", `guess-${number}`);
  add("billing", "invoices");
  const names = list.list();
  assert.equal(names.length, MISSING_TOPICS_MAX);
  assert.deepEqual(
    names.filter((name) => !name.startsWith("guess")),
    ["orders", "payments", "invoices"],
  );
  assert.equal(logged.length, 10);

  await clock.advance(10_000);
  add("connect", "orders");
  add("billing", "invoices");
  assert.deepEqual(logged.slice(10), ["invoices"]);
  await clock.advance(50_000);
  add("connect", "orders");
  assert.deepEqual(logged.slice(10), ["invoices", "orders"]);
});

test("only a client with a grant that expects creation is reported, and only to a monitor", async (t) => {
  const { call, connect, lines, token } = await startKafka(t);
  const shop = await token("shop", { grants: [{ actions: ["ACTION_PRODUCE"], topic: "shop.*" }] });
  await ask(await connect(), ["anonymous"]);
  const client = await connect(shop);
  await ask(client, ["shop.probed"], false);
  await ask(client, ["foreign", "shop.<b>\n", "shop.orders"]);

  const missing = async () => (await call("ClusterService/GetStatus", {})).body["missingTopics"];
  await eventually("the missing topic to be reported", async () => `${await missing()}` !== "");
  assert.deepEqual(await missing(), ["shop.orders"]);
  assert.equal((await call("ClusterService/GetStatus", {}, shop)).outcome, "ACCESS_DENIED");
  const logged = lines.filter(({ message }) => message.startsWith("A Kafka client is waiting"));
  assert.deepEqual(
    logged.map(({ clientId, topic }) => [clientId, topic]),
    [["test", "shop.orders"]],
  );
  assert.match(`${logged[0]?.["fix"]}`, /--kafka-auto-create-partitions/);
  await call("TopicService/CreateTopic", { topic: "shop.orders" });
  assert.deepEqual(await missing(), []);
});

test("each token has its own part of the list", async (t) => {
  const { call, connect, token } = await startKafka(t);
  await ask(await connect(await token("shop")), ["orders"]);
  const scanner = await connect(await token("scanner"));
  for (let number = 0; number < MISSING_TOPICS_MAX; number += 1)
    await ask(scanner, [`guess-${number}`]);
  const missing = async () =>
    `${(await call("ClusterService/GetStatus", {})).body["missingTopics"]}`;
  await eventually("the missing topic to be reported", async () =>
    (await missing()).includes(`guess-${MISSING_TOPICS_MAX - 1}`),
  );
  assert.match(await missing(), /orders/);
});

test("doctor names a topic that a client has requested from another server", async (t) => {
  const dir = makeDirectory();
  const first = await LocalServer.start(join(dir, "1"));
  const second = await LocalServer.start(join(dir, "2"), { join: first.address });
  const client = await WireClient.connect(second.address);
  t.after(async () => {
    client.close();
    await Promise.all([first.stop(), second.stop()]);
    removeDirectory(dir);
  });
  let output = "";
  await eventually("doctor to report the missing topic", async () => {
    await ask(client, ["orders"]);
    output = `${(await first.run(["doctor", first.address])).stdout}`;
    return output.includes("Kafka");
  });
  assert.match(output, /waiting for a topic that does not exist: orders\n/);
  assert.match(output, /--kafka-auto-create-partitions/);
});
