// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { durationMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { allPartitions } from "../../../src/base/partitions.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import {
  GroupService,
  Outcome,
  type ReceiveResponse,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import {
  COUNT,
  failsWith,
  keyIn,
  keysIn,
  NAMES,
  type PartitionedClients,
  simulated,
} from "./partitioned-clients.ts";

// Goal: a worker that knows only the name of its topic needs no code for partitions. Method: three whole servers in simulated
// time, and a generated client for each of them.

const MEMBER = { ...NAMES, member: "m" };

/** @returns a function that selects the client of one server by any number */
function clientsOf({ cluster }: PartitionedClients, token = cluster.administratorToken) {
  const host = cluster.addHost("worker");
  const clients = host.urls.map((url) =>
    createClient(GroupService, host.connection(url, token).transport),
  );
  return (at: number) => clients[at % clients.length] ?? assert.fail();
}

function settlementOf({ deliveryId, records }: ReceiveResponse, outcome: Outcome = Outcome.DONE) {
  return { deliveryId, offsets: records.map(({ record }) => record?.offset ?? 0n), outcome };
}

for (const [way, hasSequence] of [
  ["Receive", true],
  ["Receive", false],
  ["Settle", true],
  ["Commit", false],
] as const) {
  const title = `a loop that settles in ${way} ${hasSequence ? "with" : "without"} sequence numbers`;
  test(`${title} runs through all servers while its topic grows`, () =>
    simulated(1, 3, async (world) => {
      const { admin, rpc } = world;
      const names = { ...MEMBER, topic: "jobs" };
      await admin.createTopic("jobs");
      await admin.createGroup("jobs", "g", { order: "none" });
      const grants = [{ actions: ["work"], topic: "jobs", group: "g" }] as const;
      const server = clientsOf(world, (await admin.createToken("worker", { grants })).secret);
      const produce = (topic: string) => rpc.log.produce({ topic, records: [{}, {}] });
      const grow = async (count: number) => {
        await admin.addPartitions("jobs", count, { partitioning: "client" });
        for (const partition of allPartitions(count)) await produce(`jobs~${partition}`);
      };
      await produce("jobs");
      const growths = [3, 5];
      const keys: string[] = [];
      let last: ReceiveResponse | undefined;
      for (let call = 1; last?.allSettled !== true; call += 1) {
        const sequence = hasSequence ? BigInt(call) : 0n;
        const own = { ...names, sequence, topicId: last?.topicId ?? 0n };
        const settlements = last === undefined ? [] : [settlementOf(last)];
        if (way === "Settle")
          assert.equal((await server(call + 1).settle({ ...own, settlements })).lostCount, 0);
        if (way === "Commit" && last?.records.length) {
          const settlement = { ...own, deliveries: settlements };
          await rpc.transactions.commit({ id: `commit-${call}`, settlement });
        }
        last = await server(call).receive({
          ...own,
          settlements: way === "Receive" ? settlements : [],
          wait: { seconds: 1n },
        });
        assert.equal(last.lostCount, 0);
        assert.ok(last.deliveryId <= Number.MAX_SAFE_INTEGER);
        for (const { attempt, record } of last.records)
          keys.push(`${last.originalName || "jobs"}:${record?.offset} ${attempt}`);
        const count = growths.shift();
        if (count !== undefined) await grow(count);
      }
      const expected = [6, 4, 4, 2, 2].flatMap((count, at) =>
        Array.from({ length: count }, (_, offset) => `jobs${at ? `~${at}` : ""}:${offset} 1`),
      );
      assert.deepEqual(keys.toSorted(), expected.toSorted());
      await failsWith(server(0).receive(MEMBER), "ACCESS_DENIED");
    }));
}

test("a retry through another server gets the same records, and settles nothing twice", () =>
  simulated(2, 3, async (world) => {
    const server = clientsOf(world);
    await failsWith(server(0).receive({ ...MEMBER, wait: { seconds: 60n } }), "GROUP_NOT_FOUND");
    await world.admin.createGroup("events", "g");
    for (const partition of allPartitions(COUNT))
      await world.produce(keysIn(partition).slice(0, 9));
    // The sequence numbers of Settle are independent of those of Receive.
    await server(0).settle({ ...MEMBER, sequence: 100n });
    const served = new Set<number | undefined>();
    let settlements: ReturnType<typeof settlementOf>[] = [];
    for (let call = 1; call <= 2 * COUNT; call += 1) {
      const request = { ...MEMBER, sequence: BigInt(call), settlements, maxRecords: 1 };
      const first = await server(0).receive(request);
      const retry = await server(1 + (call % 2)).receive(request);
      assert.deepEqual([settlementOf(retry), retry.lostCount], [settlementOf(first), 0]);
      settlements = [settlementOf(first)];
      served.add(first.partition);
    }
    assert.equal(served.size, COUNT, "A backlog has starved a partition");
    assert.equal((await world.rpc.groups.getGroup(NAMES)).group?.status?.inFlightRecords, 1);
    await failsWith(server(2).receive({ ...MEMBER, sequence: 1n }), "CALL_SUPERSEDED");
  }));

test("leases, cancellations and late settlements stay with their partitions", () =>
  simulated(3, 3, async (world) => {
    const server = clientsOf(world);
    await world.admin.createGroup("events", "g", { lease: "30s" });
    const deliveries: ReceiveResponse[] = [];
    for (const partition of [1, 2, 3]) {
      const waiting = server(0).receive({ ...MEMBER, wait: { seconds: 20n } });
      await world.sleep(3_000);
      await world.produce([keyIn(partition)]);
      const delivery = await waiting;
      assert.equal(delivery.partition, partition);
      // The time counts from the start of the call.
      assert.equal(Math.round(durationMs(delivery.leaseEndsAfter ?? assert.fail()) / 1_000), 33);
      deliveries.push(delivery);
    }
    const waiting = server(1).receive({ ...MEMBER, wait: { seconds: 10n } });
    await world.sleep(100);
    const job = { ...NAMES, topic: "events~2", offset: 0n, includeRunning: true };
    await world.rpc.groups.cancelJob(job);
    const { canceledOffsets, canceledPartitions } = await waiting;
    assert.deepEqual([canceledOffsets, canceledPartitions], [[0n], [2]]);

    const [first, , third] = deliveries;
    assert.ok(first && third);
    await server(0).settle({ ...MEMBER, topic: "events~3", settlements: [settlementOf(third)] });
    const misplaced = { ...MEMBER, topic: "events~2", settlements: [settlementOf(first)] };
    assert.equal((await server(0).settle(misplaced)).lostCount, 1);
    const settlements = deliveries.map((one) => settlementOf(one, Outcome.RENEWED));
    const renewed = await server(2).settle({ ...MEMBER, settlements });
    assert.deepEqual([renewed.lostPartitions, renewed.canceledPartitions], [[2, 3], [2]]);
    assert.ok(renewed.leaseEndsAfter);
    const settlement = { ...NAMES, deliveries: settlements };
    const commit = world.rpc.transactions.commit({ id: "spans", settlement });
    await failsWith(commit, "FIELD_INVALID", /only one partition/);

    await world.produce([keyIn(4)]);
    const byName = await server(0).receive({ ...MEMBER, topic: "events~4" });
    const unplaced = { ...MEMBER, settlements: [settlementOf(byName)] };
    await failsWith(server(0).settle(unplaced), "PARTITION_REQUIRED");
    await failsWith(server(0).receive(unplaced), "PARTITION_REQUIRED");
  }));

test("an unavailable partition holds up no other, and is never taken for an empty one", () =>
  simulated(5, 1, async (world) => {
    const { groups } = world.rpc;
    await world.admin.createGroup("events", "g", { lease: "10m" });
    await world.produce([keyIn(0)]);
    const held = await groups.receive(MEMBER);
    const leader = world.leaderOf(0);
    const others = allPartitions(COUNT).filter((one) => world.leaderOf(one) !== leader);
    for (const partition of others) await world.produce([keyIn(partition)]);
    const server = clientsOf(world)(world.cluster.machines.indexOf(leader) + 1);
    leader.kill();
    await world.sleep(5_000);
    for (const _ of others) {
      const delivery = await server.receive(MEMBER);
      assert.equal(delivery.records.length, 1);
      await server.settle({ ...MEMBER, settlements: [settlementOf(delivery)] });
    }
    const request = { ...MEMBER, settlements: [settlementOf(held)] };
    await assert.rejects(server.receive(MEMBER), (thrown) => {
      const { metadata, reason } = failureOf(thrown);
      assert.deepEqual([reason, metadata["partition"]], ["NO_QUORUM", "0"]);
      return true;
    });
    await failsWith(server.receive(request), "NO_QUORUM", /events~0/);
    leader.start();
    await world.sleep(5_000);
    assert.equal((await server.receive(MEMBER)).allSettled, false);
    assert.equal((await server.receive(request)).allSettled, true);
  }));
