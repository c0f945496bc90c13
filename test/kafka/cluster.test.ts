// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { METADATA } from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { alter, describe } from "./support/admin.ts";
import { batchOf, fetchFrom, produce } from "./support/batches.ts";
import { WireClient } from "./support/wire-client.ts";

test("only the leader serves a partition, and its successor recognizes a retry", async (t) => {
  const dir = makeDirectory();
  const servers = new Map<number, LocalServer>();
  t.after(async () => {
    await Promise.all(Array.from(servers.values(), (server) => server.stop()));
    removeDirectory(dir);
  });
  // Each server advertises its number as its port.
  for (const number of [1, 2, 3]) {
    const seed = servers.get(1)?.address;
    const flags = { "kafka-advertise": `kafka.test:${number}`, ...(seed && { join: seed }) };
    servers.set(number, await LocalServer.start(join(dir, `${number}`), flags));
  }
  const connect = async (number = 0) => {
    const client = await WireClient.connect(servers.get(number)?.address ?? "");
    t.after(() => client.close());
    return client;
  };
  const leaderAt = async (number: number, brokerCount: number) => {
    const client = await connect(number);
    let leader: number | undefined;
    await eventually("the brokers and the leader in the metadata", async () => {
      const { brokers, topics } = await client.call(METADATA, { topics: [{ name: "orders" }] });
      const advertised = brokers.filter(({ host }) => host === "kafka.test");
      assert.equal(new Set(brokers.map(({ nodeId }) => nodeId)).size, brokers.length);
      leader = advertised.find(({ nodeId }) => nodeId === topics[0]?.partitions[0]?.leaderId)?.port;
      return advertised.length === brokerCount && servers.has(leader ?? 0);
    });
    return leader ?? 0;
  };
  assert.equal((await servers.get(1)?.run(["topic", "create", "orders"]))?.code, 0);

  const batch = batchOf(["a", "b"], { producer: { id: 9, sequence: 0 } });
  const produceAtLeader = async (asked: number, brokerCount: number) => {
    let leader = 0;
    await eventually("the leader to accept the batch", async () => {
      leader = await leaderAt(asked, brokerCount);
      const { baseOffset, errorCode } = await produce(await connect(leader), "orders", batch);
      assert.equal(baseOffset, errorCode === 0 ? 0 : -1);
      return errorCode === 0;
    });
    return leader;
  };
  const check = ["cluster", "status", "--check"];
  await eventually("a healthy cluster", async () => (await servers.get(1)?.run(check))?.code, {
    is: 0,
  });
  const first = await produceAtLeader(2, 3);
  const follower = (first % 3) + 1;
  const client = await connect(follower);
  assert.equal((await produce(client, "orders", batch)).errorCode, CODES.NOT_LEADER_OR_FOLLOWER);
  assert.equal((await fetchFrom(client, "orders", 9)).errorCode, CODES.NOT_LEADER_OR_FOLLOWER);

  // The follower forwards these, and reads the present settings from the leader.
  const configs = { "cleanup.policy": "compact", "retention.ms": "5000", "segment.ms": "9" };
  assert.equal((await alter(client, "orders", { ...configs, "flush.ms": "1" })).errorCode, 0);
  const changed = { "cleanup.policy": "delete", "flush.ms": null };
  assert.equal((await alter(client, "orders", changed)).errorCode, 0);

  await servers.get(first)?.stop();
  servers.delete(first);
  const second = await produceAtLeader(follower, 2);
  assert.equal((await fetchFrom(await connect(second), "orders", 0)).highWatermark, 2);
  const { own } = await describe(await connect(second), "orders");
  assert.deepEqual(own, { ...configs, "cleanup.policy": "delete" });
});
