// @tiers release
// @runtimes node
// @needs root ip kcat docker-compose postgres
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { createTableSql } from "../../../src/relay/schema.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { Postgres } from "../../support/postgres.ts";
import { ComposeProject, PROGLOG, servicesOf } from "./compose/project.ts";

// Goal: with the Compose files as they are shipped, clients work on the host and in containers, although neither can
// reach the addresses of the other. Method: librdkafka and the CLI on both sides, in network namespaces.

interface Metadata {
  readonly brokers: readonly { id: number; name: string }[];
  readonly topics: readonly { partitions: readonly { leader: number }[] }[];
}

/** The clients in one place. @param addresses as the comment of the Compose file lists them */
function clientsAt(project: ComposeProject, place: string, addresses: readonly string[]) {
  const kcat = ["kcat", "-b", addresses.join()];
  const cli = [PROGLOG, "--server", addresses.map((address) => `http://${address}`).join()];
  const group = ["-G", place, "-u", "-E", "-X", "auto.offset.reset=earliest", "orders"];
  const metadata = async (): Promise<Metadata> =>
    JSON.parse(await project.run(place, [...kcat, "-L", "-J", "-t", "orders"]));
  return {
    metadata,
    run: (...args: string[]) => project.run(place, [...cli, ...args]),
    /** @returns the values, of which Kafka's client has sent the first */
    async produce(label: string): Promise<string[]> {
      const values = [`${label}-kafka-${place}`, `${label}-native-${place}`];
      await project.run(
        place,
        [...kcat, "-P", "-E", "-t", "orders", "-X", "enable.idempotence=true"],
        `${values[0]}\n`,
      );
      await project.run(place, [...cli, "produce", "orders"], `${values[1]}\n`);
      return values;
    },
    follow: () => [
      project.spawn(place, [...kcat, ...group]),
      project.spawn(place, [...cli, "consume", "orders", "--follow"]),
    ],
    async checkAddresses(): Promise<void> {
      assert.deepEqual((await metadata()).brokers.map(({ name }) => name).sort(), addresses);
      const servers = await project.run(place, [...cli, "cluster", "servers"]);
      assert.deepEqual(servers.match(/\S+:\d{4}/g)?.sort(), addresses);
    },
  };
}

/** Starts consumers on both sides. @returns a function that produces on both sides, and waits for all consumers */
async function startTraffic(sides: readonly ReturnType<typeof clientsAt>[]) {
  const sent: string[] = [];
  // The first of these creates the topic.
  for (const side of sides) sent.push(...(await side.produce("first")));
  for (const side of sides) await eventually("the addresses", succeeds(side.checkAddresses));
  const consumers = sides.flatMap((side) => side.follow());
  return async (label: string) => {
    for (const side of sides) sent.push(...(await side.produce(label)));
    for (const consumer of consumers) {
      // A Kafka group may deliver records again after a rebalance.
      const received = () => [...new Set(consumer.stdout.trim().split("\n"))];
      await eventually(
        "all records",
        succeeds(() => assert.deepEqual(received(), sent, consumer.stderr || undefined)),
      );
    }
  };
}

test("one server serves the host and the containers, and keeps its data in the volume", async (t) => {
  const project = new ComposeProject(t, "deploy/compose.yaml");
  await project.up();
  const reach = (place: string, address: string) =>
    project.run(place, [PROGLOG, "health", address]);
  await assert.rejects(reach("inside", "127.0.0.1:8400"), /No response/);
  await assert.rejects(reach("outside", "proglog:8400"), /No response/);
  const exchange = await startTraffic([
    clientsAt(project, "outside", ["127.0.0.1:8400"]),
    clientsAt(project, "inside", ["proglog:8400"]),
  ]);
  await exchange("before");
  const { child, stderr } = await project.stop("proglog", "SIGTERM");
  assert.equal(child.exitCode, 0, stderr);
  assert.match(stderr, /0\.0\.0\.0:8400.*have full access/);
  assert.match(stderr, /0\.0\.0\.0:9400.*have full access/);
  await project.start("proglog");
  await exchange("after");
  assert.match(
    await project.run("proglog", [PROGLOG, "consume", "orders"]),
    /^first-kafka-outside/,
  );
});

test("three servers serve the host and the containers through a failover", async (t) => {
  const project = new ComposeProject(t, "deploy/compose.cluster.yaml");
  await project.up();
  const outside = clientsAt(project, "outside", [
    "127.0.0.1:8400",
    "127.0.0.1:8401",
    "127.0.0.1:8402",
  ]);
  const inside = clientsAt(project, "inside", [
    "proglog-0:8400",
    "proglog-1:8400",
    "proglog-2:8400",
  ]);
  const exchange = await startTraffic([outside, inside]);
  await exchange("before");
  const partitionLeader = async () => {
    const { brokers, topics } = await inside.metadata();
    return brokers.find(({ id }) => id === topics[0]?.partitions[0]?.leader)?.name.split(":")[0];
  };
  const coordinator = async () =>
    /^leader.* at (\S+):/m.exec(await inside.run("cluster", "status"))?.[1];
  for (const find of [partitionLeader, coordinator]) {
    await eventually(
      "a healthy cluster",
      succeeds(() => outside.run("cluster", "status", "--check")),
    );
    const victim = await eventually(find.name, find);
    await project.stop(victim, "SIGKILL");
    await exchange(find.name);
    await project.start(victim);
  }
  for (const side of [outside, inside])
    await eventually("the addresses", succeeds(side.checkAddresses));
});

for (const file of ["deploy/compose.yaml", "deploy/compose.cluster.yaml"]) {
  test(`no service of ${file} reuses the image of an earlier release`, () => {
    const services = Object.values(servicesOf(file, { COMPOSE_PROFILES: "relay" }));
    assert.deepEqual([...new Set(services.map((service) => service.pull_policy))], ["build"]);
  });

  test(`the relay of ${file} passes the image's health check, and moves a row`, async (t) => {
    const postgres = await Postgres.start("fsync=off");
    t.after(() => postgres.close());
    await postgres.query(`${createTableSql("proglog_outbox")}
      INSERT INTO proglog_outbox (topic, value) VALUES ('default', 'mail')`);
    // A Unix socket is reachable from every network namespace.
    const DATABASE_URL = `postgres://postgres@/postgres?host=${postgres.dir}&port=${postgres.port}`;
    const project = new ComposeProject(t, file, { COMPOSE_PROFILES: "relay", DATABASE_URL });
    await project.up();
    const consume = [PROGLOG, "consume", "default", "--follow", "-n", "1"];
    assert.equal(await project.run("relay", consume), "mail\n");
    // The health check also passes just before the relay has the lock.
    assert.equal(await project.run("relay", [PROGLOG, "health"]), "active\n");
  });
}
