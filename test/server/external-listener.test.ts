// @tiers ci
// @runtimes bun
// @schedule real-timers

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { extract } from "tar";
import { KAFKA_CODES } from "../../src/base/kafka-errors.ts";
import { DESCRIBE_CLUSTER, FIND_COORDINATOR, METADATA } from "../../src/kafka/gen/messages.ts";
import { connect } from "../../src/sdk/node.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually, succeeds } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { request } from "../support/in-process/ports.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const EXTERNAL = { "external-listen": "127.0.0.1:0" };

function serversOf(t: TestContext) {
  const dir = makeDirectory();
  const servers: LocalServer[] = [];
  t.after(async () => {
    await Promise.all(servers.map((server) => server.stop()));
    removeDirectory(dir);
  });
  return async (flags: Record<string, string>, archive?: string) => {
    if (archive !== undefined) await extract({ cwd: dir, file: archive });
    const server = await LocalServer.start(join(dir, `data${servers.length || ""}`), flags);
    servers.push(server);
    return server;
  };
}

/** Calls a method with JSON, as the console does. */
function post(address: string, method: string, message = {}, headers = {}) {
  return request(Number(address.split(":")[1]), `/proglog.v1.${method}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(message),
  });
}

/** The distinct addresses in a response, sorted. */
async function addressesIn(...call: Parameters<typeof post>): Promise<string[]> {
  const { status, body } = await post(...call);
  assert.equal(status, 200, body);
  return [...new Set(body.match(/127\.0\.0\.1:\d+/g))].sort();
}

async function kafkaAt(t: TestContext, address: string): Promise<WireClient> {
  const client = await WireClient.connect(address);
  t.after(() => client.close());
  return client;
}

function printed(brokers: readonly { host: string; port: number }[]): string[] {
  return brokers.map(({ host, port }) => `${host}:${port}`).sort();
}

test("a client gets the addresses of its listener, and none for a server without it", async (t) => {
  const start = serversOf(t);
  const first = await start(EXTERNAL);
  const second = await start({ ...EXTERNAL, join: first.address });
  const third = await start({ join: second.externalAddress });
  const settings = { partitions: 6, replicationFactor: 1 };
  await eventually(
    "a healthy cluster",
    async () => (await first.run(["cluster", "status", "--check"])).code,
    { is: 0 },
  );
  await addressesIn(first.address, "TopicService/CreateTopic", { topic: "spread", settings });

  const inside = [second, first, third].map(({ address }) => address);
  const outside = [second, first].map(({ externalAddress }) => externalAddress);
  for (const addresses of [inside, outside]) {
    const [[address = ""], all] = [addresses, addresses.toSorted()];
    const kafka = await kafkaAt(t, address);
    await eventually(
      "all addresses",
      succeeds(async () => {
        assert.deepEqual(await addressesIn(address, "ClusterService/ListServers"), all);
        assert.deepEqual(
          await addressesIn(address, "TopicService/GetTopic", {
            topic: "spread",
          }),
          all,
        );
        assert.deepEqual(printed((await kafka.call(DESCRIBE_CLUSTER, {})).brokers), all);
        const { brokers, topics } = await kafka.call(METADATA, { topics: [{ name: "spread" }] });
        assert.deepEqual(printed(brokers), all);
        assert.deepEqual(
          new Set(topics[0]?.partitions.map(({ leaderId }) => leaderId)),
          new Set([...brokers.map(({ nodeId }) => nodeId), ...(addresses === outside ? [-1] : [])]),
        );
      }),
    );
    await eventually(
      "the first server to coordinate",
      succeeds(async () => {
        await first.run(["cluster", "transfer", "_cluster", first.address]);
        const coordinator = await kafka.call(FIND_COORDINATOR, { key: "group" }, 2);
        assert.deepEqual(printed([coordinator]), [addresses[1]]);
      }),
    );
  }

  const status = async (address: string) => (await post(address, "ClusterService/GetStatus")).body;
  assert.match(
    await status(second.address),
    RegExp(`no address for server \\S+ at ${third.address}: set --external-listen`),
  );
  assert.match(
    await status(second.externalAddress),
    /no address for server \S+: set --external-listen/,
  );

  const offered = new Set<string>();
  const client = connect(`http://${second.externalAddress}`, {
    direct: (url) => offered.add(url).has(url),
  });
  t.after(() => client.close());
  await eventually("the library to look for a leader", async () => {
    for (let index = 0; index < 12; index += 1)
      await client.topic("spread").append({ value: "value", key: `${index}` });
    return offered.size > 0;
  });
  assert.deepEqual([...offered], [`http://${first.externalAddress}`]);
});

test("the status reports servers that advertise the same external address", async (t) => {
  const start = serversOf(t);
  const flags = { ...EXTERNAL, "external-advertise": "out.test:1" };
  const first = await start(flags);
  await start({ ...flags, join: first.address });
  await eventually("the problem", async () =>
    /both advertise out\.test:1: give each server its own --external-advertise/.test(
      (await post(first.address, "ClusterService/GetStatus")).body,
    ),
  );
});

test("servers learn each other's external addresses, also with data from an older release", async (t) => {
  const start = serversOf(t);
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const flags = { ...EXTERNAL, "cluster-secret-file": join(dir, "secret") };
  writeFileSync(flags["cluster-secret-file"], randomUUID(), { mode: 0o600 });
  const first = await start(flags, "test/system/released/e9e6049c/crash.tar.gz");
  const second = await start({ ...flags, join: first.address });
  const token =
    `${(await first.run(["token", "create", "operator", "--may", "admin"])).stdout}`.trim();
  const headers = { authorization: `Bearer ${token}` };
  const listed = async () =>
    (await addressesIn(first.externalAddress, "ClusterService/ListServers", {}, headers)).join();
  await eventually("both addresses", listed, {
    is: [first.externalAddress, second.externalAddress].sort().join(),
  });
});

test("the external listener checks browsers' hosts and access, and ignores --kafka-advertise", async (t) => {
  const flags = {
    ...EXTERNAL,
    "external-advertise": "out.test:1",
    "kafka-advertise": "kafka.test:2",
  };
  const start = serversOf(t);
  const open = await start(flags);
  const statusFor = async ({ externalAddress }: LocalServer, host: string) =>
    (await post(externalAddress, "TopicService/ListTopics", {}, { host, origin: `http://${host}` }))
      .status;
  assert.deepEqual(
    [await statusFor(open, "out.test"), await statusFor(open, "other.test")],
    [200, 403],
  );

  const closed = await start({ ...flags, access: "closed" });
  assert.equal(await statusFor(closed, "out.test"), 401);
  for (const server of [open, closed]) {
    for (const [address, told] of [
      [server.address, "kafka.test:2"],
      [server.externalAddress, "out.test:1"],
    ] as const) {
      const { brokers, topics } = await (await kafkaAt(t, address)).call(METADATA, {
        topics: [{ name: "default" }],
      });
      assert.deepEqual(printed(brokers), [told]);
      assert.equal(
        topics[0]?.errorCode === KAFKA_CODES.TOPIC_AUTHORIZATION_FAILED,
        server === closed,
      );
    }
  }
});

test("a server that cannot open its external listener releases its main port", async (t) => {
  const start = serversOf(t);
  const { address } = await start({});
  const listen = `127.0.0.1:${await freePort()}`;
  await assert.rejects(
    start({ listen, "external-listen": address }),
    RegExp(`Cannot listen on ${address}`),
  );
  await start({ listen });
});
