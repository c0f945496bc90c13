// @tiers ci release
// @runtimes bun
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { type ConnectOptions, connect, type Log } from "proglog";
import { NEW_CLUSTER_MS } from "../../src/cluster/startup/address-claim.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import {
  LocalServer,
  makeDirectory,
  makeOldDataDir,
  removeDirectory,
} from "../support/in-process/server.ts";
import { isAtLeast } from "../support/tier.ts";
import { textsOf, withFetch } from "./support.ts";

// Goal: both clients reach the leader of a real cluster, and append every record once and in order while it changes.
// Method: three servers in processes of their own, and clients that begin at a follower.

const TOPIC = "default";

const dir = makeDirectory();
const addresses: string[] = [];
const servers = new Map<string, RealServer>();
let admin: Log;

async function start(address: string): Promise<void> {
  const flags = ["--listen", address, "--join", addresses.join(","), "--bootstrap-expect", "3"];
  servers.set(address, await RealServer.start(join(dir, `${addresses.indexOf(address)}`), flags));
}

before(async () => {
  for (let count = 0; count < 3; count += 1) addresses.push(`127.0.0.1:${await freePort()}`);
  await Promise.all(addresses.map(start));
  admin = connect(
    addresses.map((address) => `http://${address}`),
    { direct: false },
  );
});
after(async () => {
  await Promise.all([...servers.values()].map((server) => server.kill()));
  killLeftovers();
  removeDirectory(dir);
});

function post(address: string, method: string, body: object, headers = {}): Promise<Response> {
  return fetch(`http://${address}/${method}`, {
    method: "POST",
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers },
  });
}

/** Waits until the cluster has no reason to move the leader, and appends the record "first". */
async function roles() {
  const ask = async (method: string, request: object = {}) => {
    const response = await post(addresses[0] ?? "", `proglog.v1.ClusterService/${method}`, request);
    return (await response.json()) as { problems?: object[]; transfers?: object[] };
  };
  await eventually("a balanced cluster", async () => {
    if ((await ask("GetStatus")).problems?.length !== 0) return undefined;
    // The cluster's own transfers back off after a failure.
    const { transfers } = await ask("Rebalance", { validateOnly: true });
    for (const transfer of transfers ?? []) await ask("TransferLeadership", transfer);
    return transfers?.length === 0 || undefined;
  });
  const { offset } = await admin.topic(TOPIC).append("first");
  const leader = await eventually("a leader", async () => {
    const response = await post(addresses[0] ?? "", "proglog.v1.TopicService/GetTopic", {
      topic: TOPIC,
    });
    const { status } = (await response.json()) as { status?: { leader?: { address: string } } };
    return status?.leader?.address;
  });
  return { leader, offset, follower: addresses.find((address) => address !== leader) ?? "" };
}

async function assertEndsWith(texts: readonly string[]): Promise<void> {
  assert.deepEqual(await textsOf(admin.topic(TOPIC).read({ from: -texts.length })), texts);
}

/** The calls of a method that a server has completed. */
async function callsAt(address: string, method: string): Promise<number> {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split("\n");
  return lines
    .filter((line) => /^rpc_server_call_duration\w*_count/.test(line))
    .filter((line) => line.includes(`/${method}"`))
    .reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

/** Runs `work` with a client, and records where each method was last sent. */
function watching(
  address: string,
  options: ConnectOptions,
  work: (log: Log, last: Map<string, string>) => Promise<void>,
): Promise<void> {
  const last = new Map<string, string>();
  const log = connect(`http://${address}`, options);
  return withFetch(
    (real, url, init) => {
      const { host, pathname } = new URL(url);
      if (init?.body instanceof Uint8Array) last.set(pathname.split("/").at(-1) ?? "", host);
      return real(url, init);
    },
    () => work(log, last).finally(() => log.close()),
  );
}

/** Appends numbers until a condition holds. */
function counter(log: Log) {
  const texts = ["first"];
  const append = async () => {
    texts.push(`${texts.length}`);
    await log.topic(TOPIC).append(texts.at(-1) ?? "");
  };
  const appendUntil = (isDone: () => boolean) =>
    eventually("a route", async () => {
      await append();
      return isDone() || undefined;
    });
  return { texts, append, appendUntil };
}

test("a forwarded call names its leader, and a request for one server is refused by the others", async () => {
  const { leader, follower } = await roles();
  const health = await post(leader, "grpc.health.v1.Health/Check", {});
  const id = health.headers.get("proglog-server-id");
  const produce = (address: string, headers = {}) =>
    post(address, "proglog.v1.LogService/Produce", { topic: TOPIC, records: [{}] }, headers);
  assert.equal((await produce(follower)).headers.get("proglog-forwarded-to"), `${id}@${leader}`);
  const served = await produce(leader, { "proglog-server-id": id });
  assert.deepEqual([served.status, served.headers.get("proglog-forwarded-to")], [200, null]);
  const refused = await produce(follower, { "proglog-server-id": id });
  assert.match(await refused.text(), /WRONG_SERVER/);
  await assertEndsWith(["first", "", ""]);
});

test("appends, transactions and consumer groups of the library go to the leader", async () => {
  const { leader, follower } = await roles();
  await watching(follower, {}, async (log, last) => {
    const topic = log.topic(TOPIC);
    await counter(log).appendUntil(() => last.get("Produce") === leader);
    await topic.appendAll(Array.from({ length: 50 }, () => "x".repeat(100_000)));
    await topic.transact(["k"], () => [{ key: "k", value: "last" }]);
    const stop = new AbortController();
    await log.createQueue(TOPIC, "g");
    await topic.group("g").run(() => stop.abort(), { signal: stop.signal });
    const read = new AbortController();
    await topic
      .group("g")
      .run((_, { transaction }) => transaction.latest(topic, ["k"]).then(() => read.abort()), {
        signal: read.signal,
      });
    for (const method of ["Produce", "ProduceStream", "GetLatest", "Receive", "Settle", "Commit"])
      assert.equal(last.get(method), leader, method);
  });
});

test("with direct: false, the library calls only its server", async () => {
  const { follower } = await roles();
  await watching(follower, { direct: false }, async (log, last) => {
    const { texts, appendUntil } = counter(log);
    await appendUntil(() => texts.length > 10);
    assert.deepEqual([...new Set(last.values())], [follower]);
  });
});

test("another cluster that takes over the leader's address gets no record", async () => {
  // A new cluster would itself refuse the records.
  await makeOldDataDir(join(dir, "stranger"), NEW_CLUSTER_MS);
  const { leader, follower } = await roles();
  await watching(follower, {}, async (log, last) => {
    const { texts, append, appendUntil } = counter(log);
    await appendUntil(() => last.get("Produce") === leader);
    await servers.get(leader)?.kill();
    const stranger = await LocalServer.start(join(dir, "stranger"), { listen: leader });
    try {
      await append();
      await log.topic(TOPIC).appendAll(["all"]);
      assert.equal(await stranger.nextOffset(TOPIC), 0);
    } finally {
      await stranger.stop();
      await start(leader);
    }
    await assertEndsWith([...texts, "all"]);
  });
});

for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
  test(`the library appends each record once when its leader gets ${signal}`, async () => {
    const { leader, follower } = await roles();
    await watching(follower, {}, async (log, last) => {
      const { texts, append, appendUntil } = counter(log);
      await appendUntil(() => last.get("Produce") === leader);
      const inFlight = Array.from({ length: 20 }, append);
      servers.get(leader)?.process.child.kill(signal);
      await Promise.all(inFlight);
      await appendUntil(() => last.get("Produce") !== leader);
      await servers.get(leader)?.kill();
      await start(leader);
      await assertEndsWith(texts);
    });
  });
}

/** Feeds `proglog produce` with numbers, a batch each, until the follower has no more of its streams. */
async function produceAt(follower: string, flags: readonly string[]) {
  const streamCount = await callsAt(follower, "ProduceStream");
  const command = new CliProcess([
    "produce",
    TOPIC,
    "--server",
    follower,
    "--batch-records=1",
    ...flags,
  ]);
  const texts = ["first"];
  const feed = (count: number) => {
    for (let left = count; left > 0; left -= 1)
      command.write(`${texts.push(`${texts.length}`) - 1}\n`);
  };
  await eventually("the end of the forwarded stream", async () => {
    feed(50);
    return (await callsAt(follower, "ProduceStream")) > streamCount || undefined;
  });
  const finish = async () => {
    feed(50);
    const { code, stderr } = await command.end();
    assert.equal(code, 0, stderr);
    await assertEndsWith(texts);
    return { stderr, forwardedCount: (await callsAt(follower, "ProduceStream")) - streamCount };
  };
  return { feed, finish, texts };
}

test("produce moves its stream to the leader in order, even without a producer", async () => {
  const { follower } = await roles();
  const { stderr, forwardedCount } = await (await produceAt(follower, [])).finish();
  assert.equal(forwardedCount, 1);
  assert.doesNotMatch(stderr, /Lost/);
});

for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
  if (!isAtLeast("release") && signal === "SIGSTOP") continue;
  test(`produce appends each record once when its leader gets ${signal}`, async () => {
    const { leader, follower, offset } = await roles();
    const { feed, finish, texts } = await produceAt(follower, ["--producer-id=p"]);
    feed(1);
    await eventually(
      "the records to reach the leader",
      async () => (await servers.get(leader)?.nextOffset(TOPIC)) === offset + texts.length,
    );
    feed(200);
    servers.get(leader)?.process.child.kill(signal);
    const { stderr } = await finish();
    await servers.get(leader)?.kill();
    await start(leader);
    assert.match(stderr, new RegExp(`Lost the connection to ${leader}: (?!the request timed out)`));
  });
}
