// @tiers ci
// @runtimes bun
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect, listKeys, readPage } from "proglog";
import { createAdmin } from "proglog/admin";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { textsOf, withFetch } from "./support.ts";

// Goal: no append of the library is forwarded, and a follower, a writer and a list outlive a server with some partitions.
// Method: three servers in processes of their own, and a client that knows one of them.

const dir = makeDirectory();
const servers: RealServer[] = [];
after(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  removeDirectory(dir);
});

test("appends go straight to the leader of each partition, and others work while some have none", async () => {
  const addresses: string[] = [];
  for (let count = 0; count < 3; count += 1) addresses.push(`127.0.0.1:${await freePort()}`);
  const start = (address: string, at: number) => {
    const flags = ["--listen", address, "--join", addresses.join(","), "--bootstrap-expect", "3"];
    return RealServer.start(join(dir, `${at}`), flags);
  };
  servers.push(...(await Promise.all(addresses.map(start))));
  const url = `http://${addresses[0]}`;
  const setup = connect(url, { waitForServer: true });
  const admin = createAdmin(setup);
  const ask = async (method: string, request: object) => {
    const init = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(request),
    };
    const response = await fetch(`${url}/proglog.v1.ClusterService/${method}`, init);
    return (await response.json()) as { problems?: object[]; transfers?: object[] };
  };
  const whenBalanced = () =>
    eventually("a balanced cluster", async () => {
      if ((await ask("GetStatus", {})).problems?.length !== 0) return undefined;
      const { transfers } = await ask("Rebalance", { validateOnly: true });
      for (const transfer of transfers ?? []) await ask("TransferLeadership", transfer);
      return transfers?.length === 0 || undefined;
    });
  await whenBalanced();
  // With one replica, the server that the client knows has no replica of most partitions.
  for (const replicationFactor of [3, 1]) {
    await admin.createTopic(`r${replicationFactor}`, { partitions: 6, replicationFactor });
  }
  await whenBalanced();

  for (const name of ["r3", "r1"]) {
    const log = connect(url);
    const topic = log.topic(name);
    const [hosts, forwarded] = [new Set<string>(), [] as string[]];
    await withFetch(
      async (real, to, init) => {
        const response = await real(to, init);
        if (!/\/Produce(Stream)?$/.test(to)) return response;
        hosts.add(new URL(to).host);
        if (response.headers.has("proglog-forwarded-to")) forwarded.push(to);
        return response;
      },
      async () => {
        for (let at = 0; at < 12; at += 1) await topic.append("without a key");
        await topic.appendAll(
          Array.from({ length: 100 }, (_, value) => ({ key: `k${value}`, value })),
        );
        await topic.transact(["k1"], () => [{ key: "k1", value: 0 }]);
      },
    );
    assert.deepEqual([hosts.size, forwarded], [3, []], name);
    assert.equal((await textsOf(topic.read())).length, 113);
    await log.close();
  }

  const reader = connect(
    addresses.toReversed().map((address) => `http://${address}`),
    { direct: false },
  );
  const [chats, keyPrefix] = [reader.topic("r3"), "ann/"];
  const texts = Array.from({ length: 300 }, (_, at) => `${at}`).sort();
  await chats.appendAll(texts.map((value) => ({ key: keyPrefix + value, value })));
  const list = await listKeys(chats, { keyPrefix });
  const newest = await readPage(chats, { keyPrefix, limit: 10 });

  await servers[2]?.kill();
  const [listed, rest, again] = await Promise.all([
    textsOf(list),
    readPage(chats, { keyPrefix, before: newest.older, limit: 1_000 }),
    listKeys(chats, { keyPrefix }).then(textsOf),
  ]);
  const paged = [...newest.records, ...rest.records].map((record) => record.text());
  assert.deepEqual([listed.toSorted(), paged, again], [texts, listed, listed]);
  await reader.close();

  const topic = setup.topic("r1");
  const lost = await eventually("partitions without a leader", async () => {
    const { partitions = [], diskBytes } = await admin.getTopic("r1");
    return diskBytes === undefined ? partitions.filter(({ error }) => error) : undefined;
  });
  const working = [0, 1, 2, 3, 4, 5].filter(
    (one) => !lost.some(({ partition }) => partition === one),
  );
  const missing = new Set(working);
  await Promise.all(working.map((partition) => topic.append("later", { partition })));
  for await (const record of topic.read({ follow: true })) {
    if (record.text() === "later") missing.delete(record.partition as number);
    if (missing.size === 0) break;
  }
  await setup.close();
});
