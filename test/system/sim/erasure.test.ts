// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { deleteKeys } from "proglog";
import { describeErasure } from "../../../src/base/erasure-status.ts";
import { isRunning } from "../../../src/testing/sim-machine.ts";
import {
  COUNT,
  failsWith,
  filesWith,
  keyIn,
  type PartitionedClients,
  simulated,
} from "./partitioned-clients.ts";

// TopicService.EraseDeletedKeys on three servers, in a topic with the default settings.

const EVENTS = { topic: "events" };
const KEYS = Array.from({ length: COUNT }, (_, partition) => keyIn(partition));

async function appendTombstones({ rpc }: PartitionedClients, topic = "events"): Promise<void> {
  const records = KEYS.map((key) => ({ key: Buffer.from(key), deletion: true }));
  for (const record of records) await rpc.log.produce({ topic, records: [record] });
}

/** Every partition gets a record with the secret in its value, a header and its ID. */
async function appendSecrets({ rpc }: PartitionedClients): Promise<void> {
  const value = Buffer.from("secret");
  for (const key of KEYS) {
    const records = [{ key: Buffer.from(key), value, headers: [{ name: "note", value }] }];
    await rpc.log.produce({ ...EVENTS, records, recordOptions: [{ id: `secret-${key}` }] });
  }
}

test("after the call, no file has a deleted record, and nothing is waiting", () =>
  simulated(1, 3, async (world) => {
    const { topics } = world.rpc;
    await topics.eraseDeletedKeys(EVENTS);
    await appendSecrets(world);
    await world.produce(["another user"], "kept");
    await appendTombstones(world);
    assert.notDeepEqual(filesWith(world, "secret"), []);
    await topics.eraseDeletedKeys(EVENTS);
    assert.deepEqual(filesWith(world, "secret"), []);
    assert.ok(filesWith(world, "kept").length >= 3);
    assert.deepEqual(describeErasure(await topics.getTopic(EVENTS), String), [
      "nothing is waiting",
    ]);

    await topics.createTopic({ topic: "histories", settings: { eraseDeletedKeys: false } });
    await appendTombstones(world, "histories");
    await failsWith(topics.eraseDeletedKeys({ topic: "histories" }), "ERASURE_OFF");
    await failsWith(topics.eraseDeletedKeys({ topic: "missing" }), "TOPIC_NOT_FOUND");
  }));

test("after deleteKeys, no file of three idle servers has the data of a deleted user", async () => {
  // Simulated time would pass while the library loads it.
  await import("../../../npm/gen/sdk/delete-keys.js" as string);
  await simulated(3, 3, async (world) => {
    const { administratorToken } = world.cluster;
    const host = world.cluster.addHost("browser");
    const send = async (method: string, key: string, body = "", headers = {}) => {
      const url = `${host.urls[0]}/streams/events/${key}`;
      const init = { method, headers, ...(body && { body }) };
      return (await host.request(url, administratorToken, init))?.status;
    };
    for (const user of ["ann", "bob"]) {
      const text = `secret-of-${user}`;
      for (const key of KEYS) await world.produce([`${user}/${key}`], text);
      // The state of a stream has its content type, its producers and its last sequence value.
      const type = { "content-type": `text/${text}` };
      const producer = { "producer-id": text, "producer-epoch": "0", "producer-seq": "0" };
      const statuses = [
        await send("PUT", `${user}/empty`, "", { ...type, "stream-ttl": "86400" }),
        await send("PUT", `${user}/chat`, text, type),
        await send("POST", `${user}/chat`, text, { ...type, ...producer, "stream-seq": text }),
        await send("POST", `${user}/chat`, text, { ...type, "idempotency-key": text }),
        await send("POST", `${user}/chat`, "", { "stream-closed": "true" }),
      ];
      assert.deepEqual(statuses, [201, 201, 200, 204, 204]);
    }
    const serversWith = (text: string) =>
      new Set(filesWith(world, text).map((file) => file.split(":")[0])).size;
    await world.until(() => serversWith("secret-of-ann") === 3);

    const deleted = await deleteKeys(world.log.topic("events"), { keyPrefix: "ann/", erase: true });
    assert.deepEqual(filesWith(world, "secret-of-ann"), []);
    assert.deepEqual(deleted, { count: KEYS.length + 2, canceledJobs: 0, keepsHistory: false });
    assert.equal(serversWith("secret-of-bob"), 3);
    for (const name of ["empty", "chat"]) {
      const statuses = [await send("GET", `ann/${name}`), await send("GET", `bob/${name}`)];
      assert.deepEqual(statuses, [404, 200], name);
    }
  });
});

test("the call fails while a replica is down, and a new leader finishes the erasure", () =>
  simulated(2, 3, async (world) => {
    const { topics } = world.rpc;
    await appendSecrets(world);
    await appendTombstones(world);
    const leader = world.leaderOf(0);
    const { nodeId = "" } = world.cluster.nodeOf(leader)?.identity ?? {};
    const interrupted = topics.eraseDeletedKeys(EVENTS, { timeoutMs: 5_000 });
    await world.sleep(20);
    leader.kill();
    await assert.rejects(interrupted);
    await world.sleep(5_000);
    const pending = topics.eraseDeletedKeys(EVENTS, { timeoutMs: 5_000 });
    await failsWith(pending, "ERASURE_PENDING", new RegExp(`files of server ${nodeId}`));

    leader.start();
    await world.until(() => isRunning(leader));
    await topics.eraseDeletedKeys(EVENTS, { timeoutMs: 60_000 });
    assert.deepEqual(filesWith(world, "secret"), []);
  }));
