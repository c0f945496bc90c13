/** Consumers with `client.rack` (KIP-392), on three servers with a zone each. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { batchOf, fetchFrom, produce } from "../../../kafka/support/batches.ts";
import { nameOfCode, WireProducer } from "../../../kafka/support/transactions.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import type { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import { eventually, succeeds } from "../../../support/eventually.ts";
import { CLIENTS } from "./clients.ts";
import { BUILT } from "./install.ts";
import { Relays } from "./relay.ts";
import { withServers } from "./servers.ts";
import type { Suite } from "./suite.ts";

const READERS = CLIENTS.filter(({ name }) =>
  ["java", "confluent-kafka", "franz-go"].includes(name),
);

const zoneOf = (address: string) => `zone-${address.split(":")[1]}`;

export const ZONES_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    // A cluster without a secret refuses to create tokens.
    const secretFile = join(BUILT, "zones-secret");
    mkdirSync(BUILT, { recursive: true });
    writeFileSync(secretFile, randomBytes(32).toString("hex"), { mode: 0o600 });
    const flags = ["--cluster-secret-file", secretFile];
    const relays = new Map<string, Relays>();
    const flagsOf = async (address: string) => {
      const relay = new Relays();
      relays.set(address, relay);
      return ["--zone", zoneOf(address), "--kafka-advertise", await relay.add(address)];
    };
    try {
      await withServers("zones", { size: run.size, flags, flagsOf }, async (cluster) => {
        await run.check("a follower isolates transactions and resets no consumer", () =>
          checkProtocol(cluster),
        );
        await run.check("consumers leave a drained or dead follower", () =>
          checkConsumers(cluster, relays),
        );
        // The first token ends anonymous access, so this check is the last one.
        await run.check("a follower enforces grants", () => checkGrants(cluster));
      });
    } finally {
      for (const relay of relays.values()) relay.close();
    }
  },
};

async function command(cluster: ClusterProcesses, ...words: string[]): Promise<void> {
  const { code, text } = await cluster.command(...words);
  assert.equal(code, 0, text);
}

/** The balancer leaves a leader that an operator has chosen. */
async function pinLeader(cluster: ClusterProcesses, topic: string) {
  await cluster.whenSettled();
  const [leader, follower] = cluster.nodes as [ClusterNode, ClusterNode];
  const transfer = () => cluster.command("cluster", "transfer", topic, leader.address);
  await eventually(`the leader of ${topic}`, async () => (await transfer()).code === 0);
  return { leader, follower };
}

async function checkProtocol(cluster: ClusterProcesses): Promise<void> {
  const topic = "isolated";
  await command(cluster, "topic", "create", topic);
  const { leader, follower } = await pinLeader(cluster, topic);
  const clients = await Promise.all(
    cluster.nodes.map(({ address }) => WireClient.connect(address)),
  );
  const [atLeader, atFollower] = clients as [WireClient, WireClient];
  const rackId = zoneOf(follower.address);
  try {
    await produce(atLeader, topic, batchOf(["plain"]));
    await eventually("a redirection without records", async () => {
      const { preferredReadReplica, records } = await fetchFrom(atLeader, topic, 0, { rackId });
      return preferredReadReplica >= 0 && records.length === 0;
    });
    const codeOf = async (client: WireClient, offset: number, rack: string) =>
      nameOfCode((await fetchFrom(client, topic, offset, { rackId: rack })).errorCode);
    assert.equal(await codeOf(atLeader, 9, rackId), "OFFSET_OUT_OF_RANGE");
    assert.equal(await codeOf(atFollower, 9, rackId), "NOT_LEADER_OR_FOLLOWER");
    const again = await fetchFrom(atFollower, topic, 9, { rackId });
    assert.deepEqual([again.errorCode, again.preferredReadReplica >= 0], [0, true]);
    for (const other of ["", zoneOf(leader.address)])
      assert.equal(await codeOf(atFollower, 0, other), "NOT_LEADER_OR_FOLLOWER");

    const producer = new WireProducer(atLeader, "zones");
    const atCoordinator = (call: () => Promise<string>) =>
      eventually("the coordinator", async () => {
        await producer.findCoordinator();
        for (const client of clients) {
          producer.client = client;
          if ((await call()) === "NONE") return true;
        }
        return false;
      });
    const expect = (isolationLevel: number, is: string) =>
      eventually(
        `the records ${is}`,
        async () => {
          const { records } = await fetchFrom(atFollower, topic, 0, { rackId, isolationLevel });
          return `${records.map(({ value }) => value)}`;
        },
        { is },
      );
    await atCoordinator(() => producer.init());
    await eventually("the append", () => producer.copy(atLeader).produce(topic, ["open"]), {
      is: "NONE",
    });
    await produce(atLeader, topic, batchOf(["later"]));
    await expect(0, "plain,open,later");
    await expect(1, "plain");
    await atCoordinator(() => producer.end(false));
    await expect(1, "plain,later");
  } finally {
    for (const client of clients) client.close();
  }
}

async function checkConsumers(
  cluster: ClusterProcesses,
  relays: ReadonlyMap<string, Relays>,
): Promise<void> {
  const topic = "default";
  const { leader, follower } = await pinLeader(cluster, topic);
  const drivers = await Promise.all(READERS.map((client) => client.prepare()));
  const writer = await WireClient.connect(leader.address);
  const written: string[] = [];
  const append = async (values: string[]) => {
    assert.equal((await produce(writer, topic, batchOf(values))).errorCode, 0);
    written.push(...values);
  };
  const expectAt = async ({ address }: ClusterNode) => {
    const fetchCounts = () =>
      READERS.map(({ name }) => relays.get(address)?.requests(name, "Fetch").length ?? 0);
    const before = fetchCounts();
    await eventually(`the consumers to read from ${address}`, async () => {
      await append([`${written.length}`]);
      const counts = fetchCounts();
      const absent = READERS.filter((_, at) => (counts[at] ?? 0) <= (before[at] ?? 0) + 10);
      return absent.length === 0 || new Error(`Missing: ${absent.map(({ name }) => name)}`);
    });
  };
  try {
    const count = 20_000;
    const request = {
      operation: "assign",
      topic,
      offset: 0,
      count,
      rack: zoneOf(follower.address),
    } as const;
    const reading = Promise.all(
      drivers.map((driver, at) =>
        driver.perform({
          ...request,
          brokers: [leader.address],
          clientId: READERS[at]?.name ?? "",
        }),
      ),
    );
    // It is awaited below, unless a step fails first.
    reading.catch(() => {});
    await expectAt(follower);
    await command(cluster, "cluster", "drain", follower.address);
    await expectAt(leader);
    await command(cluster, "cluster", "undrain", follower.address);
    await cluster.whenSettled();
    await expectAt(follower);
    await follower.kill();
    await expectAt(leader);
    while (written.length < count)
      await append(Array(Math.min(5_000, count - written.length)).fill("rest"));
    for (const { error, records } of await reading)
      assert.deepEqual(error ?? records?.map(({ value }) => value), written);
  } finally {
    writer.close();
    for (const driver of drivers) driver.close();
  }
}

async function checkGrants(cluster: ClusterProcesses): Promise<void> {
  const { address, adminToken } = await cluster.followerOf("default");
  for (const [topic, is] of [
    ["default", "NONE"],
    ["other", "TOPIC_AUTHORIZATION_FAILED"],
  ] as const) {
    const secret = await eventually("a token", async () => {
      const response = await fetch(`http://${address}/proglog.v1.AccessService/CreateToken`, {
        method: "POST",
        headers: { "content-type": "application/json", authorization: `Bearer ${adminToken}` },
        body: JSON.stringify({
          name: crypto.randomUUID(),
          grants: [{ actions: ["ACTION_CONSUME"], topic }],
        }),
      });
      return ((await response.json()) as { secret?: string }).secret;
    });
    await eventually(
      `the code ${is}`,
      succeeds(async () => {
        const client = await WireClient.connect(address);
        try {
          await client.authenticate(secret);
          const { errorCode } = await fetchFrom(client, "default", 0, { rackId: zoneOf(address) });
          assert.equal(nameOfCode(errorCode), is);
        } finally {
          client.close();
        }
      }),
    );
  }
}
