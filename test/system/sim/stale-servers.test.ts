// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { AccessService, Action } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { Machine } from "../../../src/testing/sim-machine.ts";
import {
  failsWith,
  keyIn,
  NAMES,
  type PartitionedClients,
  simulated,
} from "./partitioned-clients.ts";

// Goal: a server that runs but is out of date says so, and does not hold or mislead its clients (ADR 81).
// Method: each client calls one server only. No fault is healed before the server's behavior has been checked.

// Loading it on first use would take real time, during which the simulated clock runs on.
await import("../../../src/kafka/kafka-server.ts");

const topic = "events~0";
const GRANTS = [{ topic: "events", actions: [Action.CONSUME] }];
const LONG = { timeoutMs: 60_000 };
const from = (offset: number) => ({
  topic,
  start: { case: "offset" as const, value: BigInt(offset) },
});

/** Appends one record. `follower` leads neither its partition nor the catalogue. */
async function setUp(world: PartitionedClients) {
  const { cluster } = world;
  await world.produce([keyIn(0)]);
  await world.sleep(1_000);
  const leader = world.leaderOf(0);
  const [follower, other] = cluster.machines
    .filter((machine) => machine !== leader)
    .sort((one) => (one === cluster.leaderOf("_cluster") ? 1 : -1));
  assert.ok(follower && other);
  const host = cluster.addHost("direct");
  const at = ({ address }: Machine, token = cluster.administratorToken) => {
    const { transport } = host.connection(`http://${address}`, token);
    return {
      access: createClient(AccessService, transport),
      groups: createClient(GroupService, transport),
      log: createClient(LogService, transport),
      readiness: async () => (await host.request(`http://${address}/readyz`, ""))?.status,
    };
  };
  const tail = async (machine: Machine, offset: number, key = "") => {
    const request = { ...from(offset), key: Buffer.from(key) };
    for await (const { records } of at(machine).log.consumeStream(request, LONG))
      if (records.length > 0) return records[0]?.offset;
    return undefined;
  };
  const append = (machine: Machine) =>
    at(machine).log.produce({ topic, records: [{ key: Buffer.from(keyIn(0)) }] }, LONG);
  const within = async (limitMs: number, work: Promise<unknown>) => {
    const startMs = cluster.clock.monotonicMs();
    await work;
    const tookMs = cluster.clock.monotonicMs() - startMs;
    assert.ok(tookMs <= limitMs, `It took ${tookMs} ms of simulated time`);
  };
  return { append, at, cluster, follower, host, leader, other, tail, within };
}

for (const role of ["leader", "follower"] as const) {
  for (const [state, idleMs] of [
    ["active", 100],
    ["quiesced", 20_000],
  ] as const) {
    test(`a cut-off ${role} releases the clients of a partition that is ${state}`, () =>
      simulated(1, 3, async (world) => {
        await world.rpc.groups.createGroup(NAMES);
        const { append, at, cluster, host, tail, within, ...roles } = await setUp(world);
        const victim = roles[role];
        const wait = { seconds: 30n };
        const waiting: Promise<unknown>[] = [tail(victim, 1), tail(victim, 1, keyIn(0))];
        const kafka = cluster.dialKafka(host, victim.address) ?? assert.fail();
        kafka.resume();
        await world.sleep(idleMs);
        assert.equal(kafka.destroyed, false);

        const heal = cluster.isolate(victim);
        waiting.push(
          at(victim).log.consume({ ...from(1), wait }, LONG),
          at(victim).groups.findReadyPartitions({ ...NAMES, partitions: [1, 2, 3], wait }, LONG),
        );
        await within(5_000, Promise.all(waiting.map((call) => failsWith(call, "NO_QUORUM"))));
        await within(1_000, failsWith(append(victim), "NO_QUORUM"));
        assert.equal(await at(victim).readiness(), 503);
        assert.equal(kafka.destroyed, true);
        assert.equal(victim.server?.cluster.kafka.brokers().length, 3);

        heal();
        await world.sleep(4_000);
        assert.equal(await at(victim).readiness(), 200);
        const [offset] = await Promise.all([tail(victim, 1), append(victim)]);
        assert.equal(offset, 1n);
      }));
  }
}

test("a failover interrupts no tail on the other servers, and they stay ready", () =>
  simulated(2, 3, async (world) => {
    const { append, cluster, follower, leader, other, tail } = await setUp(world);
    let changeCount = 0;
    for (const { server } of [follower, other])
      server?.cluster.freshness.subscribe(() => {
        changeCount += 1;
      });
    const tails = Promise.all([tail(follower, 1), tail(other, 1)]);
    cluster.isolate(leader);
    await world.sleep(30_000);
    await append(other);
    assert.deepEqual(await tails, [1n, 1n]);
    assert.equal(changeCount, 0);
  }));

test("a follower with a stalled disk ends its tails, and forwards new reads to the leader", () =>
  simulated(1, 3, async (world) => {
    const { append, follower, leader, tail, within } = await setUp(world);
    follower.disk.hold({ op: "write" });
    const starved = failsWith(tail(follower, 1), "NO_QUORUM", /may be missing newer records/);
    await append(leader);
    await within(5_000, starved);
    assert.equal(await tail(follower, 1), 1n);
  }));

test("a server with a stalled disk refuses a token within 10 s of its revocation", () =>
  simulated(1, 3, async (world) => {
    const { at, follower, other } = await setUp(world);
    const { secret } = await at(other).access.createToken({ name: "old", grants: GRANTS });
    await at(follower, secret).log.consume(from(0));
    follower.disk.hold({ op: "write" });
    await at(other).access.revokeToken({ name: "old" });
    await world.sleep(9_500);
    await failsWith(at(follower, secret).log.consume(from(0)), "ACCESS_UNKNOWN");
    assert.equal(await at(follower).readiness(), 503);
    await failsWith(at(other, secret).log.consume(from(0)), "CREDENTIALS_INVALID", /revoked/);
  }));

test("a server that is behind never calls a new token revoked", () =>
  simulated(1, 3, async (world) => {
    const { at, cluster, follower, other } = await setUp(world);
    await at(follower).log.consume(from(0));
    const release = follower.disk.hold({ op: "write" });
    const { secret } = await at(other).access.createToken({ name: "new", grants: GRANTS });
    await failsWith(at(follower, secret).log.consume(from(0)), "ACCESS_UNKNOWN");
    cluster.clock.schedule(500, release);
    assert.equal((await at(follower, secret).log.consume(from(0))).records.length, 1);
  }));

test("the administrator can read the records of the last survivor", () =>
  simulated(1, 3, async (world) => {
    const { at, follower, leader, other } = await setUp(world);
    for (const machine of [leader, other]) machine.kill();
    await world.sleep(20_000);
    const { log } = at(follower);
    const consistency = ReadConsistency.COMMITTED;
    assert.equal((await log.consume({ ...from(0), consistency })).records.length, 1);
    await failsWith(log.consume(from(0)), "NO_QUORUM");
    let count = 0;
    for await (const { records } of log.consumeStream({ ...from(0), endOffset: 1n }))
      count += records.length;
    assert.equal(count, 1);
    await failsWith(log.consume(from(1)), "NO_QUORUM");
    const end = await log.consume({ ...from(1), consistency });
    assert.deepEqual(end.records, []);
  }));
