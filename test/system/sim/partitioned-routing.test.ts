// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { partitionOfId, partitionOfKey } from "../../../src/base/partitions.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { CLUSTER_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { COUNT, keysIn, type PartitionedClients, simulated } from "./partitioned-clients.ts";

// Goal: a server whose cluster metadata is behind does not route a request by the partitions of a deleted topic.
// Method: the server's disk stalls until the requests have been in flight for a while.

/** Creates a topic, and deletes `events` first if it has that name. One server learns of that late. */
async function createUnseen(world: PartitionedClients, topic: string, settings: object) {
  // The replicas of `events` are still being created.
  await world.sleep(1_000);
  const { cluster } = world;
  const { administratorToken: token, machines } = cluster;
  const leader = machines.find((machine) => {
    const view = cluster.nodeOf(machine)?.cluster;
    return view?.routePartition({ topic: CLUSTER_TOPIC_NAME }, "leader").kind === "here";
  });
  const [stale, third] = machines.filter((machine) => machine !== leader);
  assert.ok(leader && stale && third);
  const partitions = Array.from({ length: COUNT }, (_, partition) => partition);
  /** The keys that the stale server would send to one that knows better. */
  const keys = partitions
    .filter((partition) => world.leaderOf(partition) === third)
    .flatMap((partition) => keysIn(partition).slice(0, 4));
  const host = cluster.addHost("unlucky");
  const at = ({ address }: typeof leader) => host.connection(`http://${address}`, token).transport;
  const release = stale.disk.hold({ op: "write" });
  const topics = createClient(TopicService, at(leader));
  if (topic === "events") await topics.deleteTopic({ topic });
  await topics.createTopic({ topic, settings: { replicationFactor: 1, ...settings } });
  await world.sleep(200);
  // A server holds requests back for a second while it expects changes of the catalogue.
  cluster.clock.schedule(2_500, release);
  return { keys, log: createClient(LogService, at(stale)) };
}

test("a read by key is not served by one partition of a topic that is now partitioned by client", () =>
  simulated(1, 1, async (world) => {
    const settings = { partitions: COUNT, partitioning: Partitioning.CLIENT };
    const { keys, log } = await createUnseen(world, "events", settings);
    const reads = keys.map((key) => log.getLatest({ topic: "events", keys: [Buffer.from(key)] }));
    for (const { snapshots } of await Promise.all(reads)) assert.equal(snapshots.length, COUNT);
    assert.ok(reads.length > 0);
  }));

test("a look-up of several partitions is not split by those of a deleted topic", () =>
  simulated(1, 1, async (world) => {
    const settings = { partitions: 2 * COUNT, partitioning: Partitioning.CLIENT };
    const { keys, log } = await createUnseen(world, "events", settings);
    const request = { topic: "events", keys: keys.map((key) => Buffer.from(key)) };
    assert.equal((await log.getLatest(request)).snapshots.length, 2 * COUNT);
  }));

test("keys and record IDs reach their partitions in a topic that now has another number of them", () =>
  simulated(1, 1, async (world) => {
    const [topic, partitions] = ["events", 2 * COUNT];
    const { keys, log } = await createUnseen(world, topic, { partitions });
    const appends = keys.flatMap((id) => [
      log.produce({ topic, records: [{ key: Buffer.from(id) }] }),
      log.produce({ topic, records: [{}], recordOptions: [{ id }] }),
    ]);
    assert.deepEqual(
      (await Promise.all(appends)).map(({ partition }) => partition),
      keys.flatMap((id) => [
        partitionOfKey(Buffer.from(id), partitions),
        partitionOfId(id, partitions),
      ]),
    );
  }));

test("a stream of appends is routed by its key in a topic that its server does not know yet", () =>
  simulated(1, 1, async (world) => {
    const { log } = await createUnseen(world, "new", { partitions: COUNT });
    const key = Buffer.from(keysIn(4)[0] ?? "");
    const requests = async function* () {
      yield { batches: [{ topic: "new", records: [{ key }] }] };
    };
    const seen = [];
    for await (const { acknowledgements } of log.produceStream(requests()))
      seen.push(...acknowledgements.map(({ partition }) => partition));
    assert.deepEqual(seen, [4]);
  }));
