// @tiers fast ci
// @runtimes bun

/** Members come and go while messages are lost, writes fail and coordinators are replaced. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { pause } from "../../../src/base/pause.ts";
import { byTopic, keysOf } from "../../../src/service/kafka/groups/assignors.ts";
import type { Coordinator } from "../../../src/service/kafka/groups/coordinator.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";
import { ANYONE, beatRequest, codeOf, FakeCluster, joinRequest, NEVER } from "./fake-cluster.ts";

const SEEDS = shareOfTier(seedsFromEnv(12), 2);
const PARTITIONS = ["1/0", "1/1", "1/2", "1/3", "2/0", "2/1", "2/2"];
const TRANSIENT = new Set(["NO_QUORUM", "NOT_LEADER", "COORDINATOR_NOT_AVAILABLE"]);

interface Client {
  readonly id: string;
  owned: ReadonlySet<string>;
  isAlive: boolean;
}

class GroupSimulation {
  readonly cluster = new FakeCluster();
  readonly clients = new Set<Client>();
  readonly random: () => number;
  faultRate = 0.05;

  constructor(seed: number) {
    this.random = makeRandom(seed);
    this.cluster.createTopic("refunds", 3);
    this.cluster.write = async (apply) => {
      await this.wait(400);
      this.#mayFail();
      apply();
      this.#mayFail();
    };
  }

  wait(msMax: number): Promise<void> {
    return pause(this.cluster.clock, integerFrom(this.random, 0, msMax));
  }

  /** The request or the response may be lost. */
  async send<T>(request: (coordinator: Coordinator) => T | Promise<T>): Promise<T> {
    this.#mayFail();
    const response = await request(this.cluster.coordinator);
    this.#mayFail();
    return response;
  }

  take(client: Client, partitions: Iterable<string>): void {
    if (!client.isAlive) return;
    client.owned = new Set(partitions);
    assert.equal(new Set(this.owned()).size, this.owned().length, "a partition has two owners");
  }

  owned(): string[] {
    return [...this.clients].flatMap(({ owned }) => [...owned]).sort();
  }

  #mayFail(): void {
    if (this.random() < this.faultRate) throw new ProglogError("NO_QUORUM", "An injected fault");
  }
}

async function runClassicMember(world: GroupSimulation, client: Client): Promise<void> {
  const name = { memberId: "", instanceId: undefined, generation: -1 };
  let isAssigned = false;
  const rejoin = async () => {
    world.take(client, []);
    const request = joinRequest({ memberId: name.memberId, canRetryWithId: true });
    const joined = await world.send((to) => to.join("g", request, ANYONE, NEVER));
    if ("requiredId" in joined) {
      name.memberId = joined.requiredId;
      return;
    }
    name.generation = joined.generation;
    const assignments = joined.members.map(({ memberId }, at, { length }) => ({
      memberId,
      assignment: Buffer.from(PARTITIONS.filter((_, index) => index % length === at).join()),
    }));
    await world.wait(300);
    const sync = { ...name, assignments, protocolType: undefined, protocolName: undefined };
    const { assignment } = await world.send((to) => to.sync("g", sync, ANYONE, NEVER));
    world.take(client, Buffer.from(assignment).toString().split(",").filter(Boolean));
    isAssigned = true;
  };
  while (client.isAlive) {
    const beat = () => world.send((to) => to.heartbeat("g", name, ANYONE));
    const code = await codeOf(isAssigned ? beat : rejoin);
    if (code === "UNKNOWN_MEMBER_ID") {
      assert.ok(!isAssigned || !client.isAlive, "a member with an assignment was forgotten");
      name.memberId = "";
    }
    if (code !== "NONE" && !TRANSIENT.has(code)) isAssigned = false;
    await world.wait(1_500);
  }
}

async function runConsumerMember(world: GroupSimulation, client: Client): Promise<void> {
  let epoch = 0;
  let told = new Set<string>();
  while (client.isAlive) {
    const fields = { epoch, topicNames: ["orders", "refunds"], owned: byTopic(client.owned) };
    const code = await codeOf(async () => {
      const request = beatRequest(client.id, fields);
      const beat = await world.send((to) => to.consumerHeartbeat("g", request, ANYONE));
      epoch = beat.epoch;
      told = beat.assignment === undefined ? told : keysOf(beat.assignment);
      // It takes new partitions at once, and may need some heartbeats to release others.
      world.take(client, world.random() < 0.5 ? told : [...told, ...client.owned]);
    });
    assert.ok(code === "NONE" || TRANSIENT.has(code), `a healthy member got ${code}`);
    await world.wait(1_500);
  }
}

async function simulate(seed: number, runMember: typeof runClassicMember): Promise<void> {
  const world = new GroupSimulation(seed);
  const { clients, cluster, random } = world;
  const failures: unknown[] = [];
  const add = (id: string) => {
    const client = { id, owned: new Set<string>(), isAlive: true };
    clients.add(client);
    runMember(world, client).catch((error: unknown) => failures.push(error));
  };
  const pass = async (durationMs: number) => {
    await cluster.clock.advance(durationMs);
    assert.ifError(failures[0]);
  };
  for (let step = 0; step < 60; step += 1) {
    const choice = random();
    const some = [...clients][integerFrom(random, 0, clients.size)];
    if (choice < 0.3 && clients.size < 5) add(`m${step}`);
    else if (choice < 0.45) cluster.failOver();
    else if (choice < 0.53 && some !== undefined) some.isAlive = !clients.delete(some);
    await pass(integerFrom(random, 0, 3_000));
  }
  add("last");
  world.faultRate = 0;
  await pass(75_000);
  assert.deepEqual(world.owned(), PARTITIONS);
  const sizes = Array.from(clients, ({ owned }) => owned.size);
  assert.ok(Math.max(...sizes) - Math.min(...sizes) <= 1);

  const writeCount = cluster.writes.length;
  cluster.failOver();
  await pass(5_000);
  assert.deepEqual([cluster.coordinator.group("g")?.state, world.owned()], ["Stable", PARTITIONS]);
  assert.equal(cluster.writes.length, writeCount, "a fail-over has caused a rebalance");
}

for (const [protocol, runMember] of [
  ["classic", runClassicMember],
  ["consumer", runConsumerMember],
] as const) {
  test(`no partition has two owners, and a ${protocol} group converges`, async () => {
    for (const seed of SEEDS) {
      await simulate(seed, runMember).catch((cause: unknown) => {
        throw new Error(`Seed ${seed} has failed: ${cause}`, { cause });
      });
    }
  });
}
