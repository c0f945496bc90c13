// @runtimes bun node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { get } from "node:https";
import type { Socket } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import { FreshnessState } from "../../src/base/freshness.ts";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { MIB } from "../../src/base/units.ts";
import { KafkaView } from "../../src/cluster/kafka/kafka-view.ts";
import { KnownAccess } from "../../src/cluster/known-access.ts";
import { Node } from "../../src/cluster/node.ts";
import * as MESSAGES from "../../src/kafka/gen/messages.ts";
import {
  API_VERSIONS,
  DESCRIBE_CLUSTER,
  METADATA,
  PRODUCE,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
} from "../../src/kafka/gen/messages.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { KafkaDirectory } from "../../src/service/kafka/directory.ts";
import { Provider } from "../access/issuers.ts";
import { runCli } from "../support/in-process/cli.ts";
import { batchOf, fetchFrom, produce } from "./support/batches.ts";
import { commit, heartbeat, joinAlone } from "./support/groups.ts";
import { secretOf, startKafka } from "./support/server.ts";
import { ConnectionClosed, encodeRequest, WireClient } from "./support/wire-client.ts";

const ALL_TOPICS = { topics: null };

/** The beginning of a request of this size. */
function headOf(size: number, key: number, version: number): Buffer {
  const head = Buffer.alloc(8);
  head.writeInt32BE(size);
  head.writeInt16BE(key, 4);
  head.writeInt16BE(version, 6);
  return head;
}

test("versions are negotiated, and what cannot be answered closes the connection", async (t) => {
  const { connect, lines } = await startKafka(t, () => ({ "kafka-advertise": "kafka.test:19092" }));
  const client = await connect();
  // A version from the future is answered as version 0, so that the client can try a lower one.
  for (const byte of encodeRequest(API_VERSIONS, {}, 99, 7)) client.socket.write(Buffer.of(byte));
  assert.equal((await client.nextFrame()).toString("hex"), "00000007002300000001001200000004");
  const { apiKeys } = await client.call(API_VERSIONS, {}, 4);
  assert.deepEqual(apiKeys[0], { apiKey: 0, minVersion: 0, maxVersion: 13 });
  for (let version = 0; version <= METADATA.last; version += 1) {
    const { brokers, topics } = await client.call(METADATA, ALL_TOPICS, version);
    assert.deepEqual(brokers, [{ nodeId: 1, host: "kafka.test", port: 19_092, rack: null }]);
    assert.deepEqual([topics[0]?.name, topics[0]?.partitions[0]?.leaderId], ["default", 1]);
  }
  assert.match((await client.call(DESCRIBE_CLUSTER, {})).clusterId, /^[\w-]{22}$/);

  const truncated = Buffer.concat([headOf(8, 3, 1), Buffer.alloc(4)]);
  for (const bytes of [headOf(9, 999, 0), headOf(9, 0, 2), headOf(3 * MIB, 3, 9), truncated]) {
    const broken = await connect();
    const earlier = broken.call(METADATA, ALL_TOPICS);
    broken.socket.write(bytes);
    await Promise.all([earlier, broken.closed]);
  }
  const closings = lines.filter(({ message }) => message === "Closed a Kafka connection");
  assert.deepEqual(
    closings.map((line) => line["reason"]),
    ["UNIMPLEMENTED", "REQUEST_TOO_LARGE", "MESSAGE_INVALID"],
  );
});

test("the reference lists the APIs and versions that ApiVersions announces", async (t) => {
  const client = await (await startKafka(t)).connect();
  const names = new Map(Object.values(MESSAGES).map(({ key, name }) => [key, name]));
  const { apiKeys } = await client.call(API_VERSIONS, {}, 4);
  const announced = apiKeys.map(({ apiKey, maxVersion, minVersion }) => {
    // Produce is announced from version 0, which the reference explains.
    const first = apiKey === PRODUCE.key ? PRODUCE.first : minVersion;
    return `${names.get(apiKey)} ${first === maxVersion ? first : `${first}–${maxVersion}`}`;
  });
  const page = readFileSync(new URL("../../docs/reference/kafka.md", import.meta.url), "utf8");
  const table = page.split("\n\n").find((block) => block.includes("| API and versions |"));
  assert.deepEqual(table?.match(/\w+ \d+(–\d+)?(?=,| \|)/g)?.sort(), announced.sort());
});

test("with --kafka off the port speaks only HTTP", async (t) => {
  const client = await (await startKafka(t, () => ({ kafka: "off" }))).connect();
  await assert.rejects(client.call(API_VERSIONS, {}, 0), ConnectionClosed);
});

/** Stops a server, and connects while its transfers take too long. @returns the code of the connection's error */
async function errorWhileStopping(
  t: TestContext,
  server: { stop(): Promise<void> },
  connect: () => Promise<WireClient>,
) {
  let code: string | undefined;
  const earlier = await connect();
  await earlier.call(API_VERSIONS, {}, 0);
  const handOver = t.mock.method(Node.prototype, "handOver", async () => {
    handOver.mock.restore();
    // The server keeps serving for the time that transfers normally take. Its next timer ends that time.
    const timers = t.mock.method(SystemClock.prototype, "schedule", () => {
      timers.mock.restore();
      return () => {};
    });
    await earlier.call(API_VERSIONS, {}, 0);
    const [delayMs = 0, expire] = timers.mock.calls[0]?.arguments ?? [];
    assert.ok(delayMs > 0 && delayMs <= 1_000);
    expire?.();
    await earlier.closed;
    code = await errorOfRequest(await connect());
  });
  await server.stop();
  return code;
}

test("a server that stops answers a waiting Fetch, closes its connections and resets new ones", async (t) => {
  const { connect, server } = await startKafka(t);
  const [idle, client] = [await connect(), await connect()];
  await client.call(METADATA, ALL_TOPICS);
  const waiting = fetchFrom(client, "default", 0, { maxWaitMs: 60_000 });
  await idle.call(METADATA, ALL_TOPICS);
  await produce(idle, "missing", batchOf(["gives the Fetch time to arrive"]));
  assert.equal(await errorWhileStopping(t, server, connect), "ECONNRESET");
  await Promise.all([idle.closed, client.closed]);
  assert.deepEqual((await waiting).records, []);
});

/** Sends a request that gets no response. @returns the code of the connection's error */
async function errorOfRequest(client: WireClient): Promise<string | undefined> {
  let code: string | undefined;
  (client.socket as Socket).on("error", (error: NodeJS.ErrnoException) => {
    code = error.code;
  });
  client.send(METADATA, ALL_TOPICS);
  await client.closed;
  return code;
}

test("a connection that has not been served is reset, and any other is closed in order", async (t) => {
  const { connect } = await startKafka(t);
  const [negotiated, served] = [await connect(), await connect()];
  await negotiated.call(API_VERSIONS, {}, 0);
  await served.call(METADATA, ALL_TOPICS);
  t.mock.method(KafkaView.prototype, "brokers", () => {
    throw new ProglogError("RATE_LIMITED", "No memory is left");
  });
  assert.equal(await errorOfRequest(negotiated), "ECONNRESET");
  assert.equal(await errorOfRequest(served), undefined);
});

test("a stale server resets new connections, and does not name itself as the coordinator", async (t) => {
  const { connect } = await startKafka(t);
  const freshness = new FreshnessState();
  freshness.setStale(true);
  t.mock.getter(KafkaDirectory.prototype, "freshness", () => freshness);
  assert.equal(await errorOfRequest(await connect()), "ECONNRESET");
  const { errorCode } = await (await connect()).call(MESSAGES.FIND_COORDINATOR, { key: "g" }, 3);
  assert.equal(errorCode, CODES.COORDINATOR_NOT_AVAILABLE);
});

test("SASL", async (t) => {
  const provider = new Provider("idp");
  const { call, connect, token } = await startKafka(t, (dir) => ({
    "jwt-keys": provider.writeKeys(dir),
  }));
  const tokenOf = async (name: string, more?: object) =>
    (await token(name, more)) as { authorization: string };
  const app = await tokenOf("app");
  const mayProduce = async (client: WireClient) =>
    (await produce(client, "default", batchOf(["x"]))).errorCode === 0;

  await t.test("both mechanisms, and the bare frames of version 0", async () => {
    for (const mechanism of ["PLAIN", "OAUTHBEARER"] as const) {
      const client = await connect();
      assert.equal(await mayProduce(client), false);
      assert.equal((await client.authenticate(secretOf(app), mechanism)).errorCode, 0);
      assert.equal(await mayProduce(client), true);
    }
    const old = await connect();
    await old.call(SASL_HANDSHAKE, { mechanism: "PLAIN" }, 0);
    const message = Buffer.from(`\0\0${secretOf(app)}`);
    old.socket.write(Buffer.concat([headOf(message.length, 0, 0).subarray(0, 4), message]));
    assert.equal((await old.nextFrame()).length, 0);
    assert.equal(await mayProduce(old), true);
  });

  await t.test("a failure names its cause, and closes the connection", async () => {
    const other = secretOf(await tokenOf("other"));
    for (const [attempt, code] of [
      [(client: WireClient) => client.authenticate("wrong"), CODES.SASL_AUTHENTICATION_FAILED],
      [(client: WireClient) => client.authenticate("a\nb"), CODES.SASL_AUTHENTICATION_FAILED],
      [(client: WireClient) => client.authenticate(other), CODES.SASL_AUTHENTICATION_FAILED],
      [(client: WireClient) => client.call(SASL_AUTHENTICATE, {}), CODES.ILLEGAL_SASL_STATE],
      [(client: WireClient) => client.call(SASL_HANDSHAKE, { mechanism: "SCRAM-SHA-256" }), 33],
    ] as const) {
      const client = await connect(app);
      assert.equal((await attempt(client)).errorCode, code);
      await client.closed;
    }
  });

  await t.test("a server that cannot check tokens closes the connection at once", async () => {
    const [early, late] = [await connect(), await connect()];
    await late.call(SASL_HANDSHAKE, { mechanism: "PLAIN" });
    const isCurrent = t.mock.getter(KnownAccess.prototype, "isCurrent", () => false);
    try {
      await assert.rejects(early.call(SASL_HANDSHAKE, { mechanism: "PLAIN" }), ConnectionClosed);
      const authBytes = Buffer.from(`\0\0${secretOf(app)}`);
      await assert.rejects(late.call(SASL_AUTHENTICATE, { authBytes }), ConnectionClosed);
    } finally {
      isCurrent.mock.restore();
    }
  });

  await t.test("a JWT's expiry is the session's lifetime, and it can be renewed", async () => {
    const client = await connect();
    const proglog = [{ may: ["produce"], topic: "*" }];
    for (const seconds of [100, 1_000]) {
      const exp = Math.floor(Date.now() / 1_000) + seconds;
      const jwt = secretOf(await provider.user("ada", { exp, proglog }));
      const { sessionLifetimeMs } = await client.authenticate(jwt, "OAUTHBEARER");
      assert.ok(Math.abs(sessionLifetimeMs / 1_000 - seconds) < 90, `${sessionLifetimeMs}`);
      assert.equal(await mayProduce(client), true);
    }
  });

  await t.test("a revoked token ends a waiting Fetch and an idle connection", async () => {
    const revoked = await tokenOf("revoked");
    const [waiter, idle] = [await connect(revoked), await connect(revoked)];
    const { highWatermark } = await fetchFrom(waiter, "default", 0);
    const waiting = fetchFrom(waiter, "default", highWatermark, { maxWaitMs: 60_000 });
    const closed = assert.rejects(waiting, ConnectionClosed);
    await call("AccessService/RevokeToken", { name: "revoked" });
    await closed;
    await idle.closed;
  });

  await t.test(
    "an idle connection ends when its JWT expires, unless that was renewed",
    async () => {
      const [expiring, renewed] = [await connect(), await connect()];
      const jwtFor = async (seconds: number) => {
        const claims = {
          exp: Math.floor(Date.now() / 1_000) + seconds,
          proglog: [{ may: ["produce"], topic: "*" }],
        };
        return secretOf(await provider.user("ada", claims));
      };
      for (const client of [expiring, renewed]) await client.authenticate(await jwtFor(100));
      await renewed.authenticate(await jwtFor(10_000));
      const { wallUs } = SystemClock.prototype;
      const later = t.mock.method(SystemClock.prototype, "wallUs", function (this: SystemClock) {
        return wallUs.call(this) + 1_000e6;
      });
      await expiring.closed;
      later.mock.restore();
      assert.equal(await mayProduce(renewed), true);
    },
  );

  await t.test(
    "without credentials only a Produce may be large, and a denial names its cause",
    async () => {
      for (const key of [3, 18]) {
        const anonymous = await connect();
        anonymous.socket.write(headOf(100_000, key, 3));
        await anonymous.closed;
      }
      const grants = [{ actions: ["ACTION_CONSUME"], topic: "*" }];
      const reader = await connect(await tokenOf("reader", { grants }));
      for (const client of [reader, await connect()]) {
        const { errorCode } = await produce(client, "default", batchOf(["x".repeat(100_000)]));
        assert.equal(errorCode, CODES.TOPIC_AUTHORIZATION_FAILED);
      }
    },
  );

  await t.test("a quota delays requests and reports that, but fails none", async () => {
    const limited = await tokenOf("limited", { limits: { recordsPerSecond: 100 } });
    const [first, second] = [await connect(limited), await connect(limited)];
    const partitionData = [{ records: batchOf(Array(250).fill("x")) }];
    const request = { acks: -1, topicData: [{ name: "default", partitionData }] };
    assert.ok((await first.call(PRODUCE, request, 12)).throttleTimeMs > 0);
    assert.deepEqual(await Promise.all([first, second].map(mayProduce)), [true, true]);
  });

  await t.test("a Fetch takes only a second's worth of a quota", async () => {
    const records = batchOf(Array(100).fill("x".repeat(100)));
    const { baseOffset } = await produce(await connect(app), "default", records);
    for (const [name, limit] of Object.entries({ recordsPerSecond: 10, bytesPerSecond: 1_000 })) {
      const client = await connect(await tokenOf(name, { limits: { [name]: limit } }));
      const { length } = (await fetchFrom(client, "default", baseOffset)).records;
      assert.ok(length > 0 && length <= 10, `${length} records with ${name}`);
    }
  });

  await t.test("a caller whose records are delayed connects, joins and commits", async () => {
    const limited = await tokenOf("member", { limits: { recordsPerSecond: 1 } });
    await produce(await connect(limited), "default", batchOf(Array(3_600).fill("x")));
    const client = await connect(limited);
    const member = await joinAlone(client, "g", ["default"]);
    assert.equal(await heartbeat(client, member), 0);
    assert.equal(await commit(client, member, "default", 1), 0);
  });
});

test("with TLS, a connection without ALPN is Kafka's or HTTP by its first byte", async (t) => {
  let certs = "";
  const { port, server } = await startKafka(t, async (dir) => {
    certs = join(dir, "certs");
    assert.equal((await runCli(["cert", certs])).code, 0);
    return { "tls-cert": join(certs, "server.pem"), "tls-key": join(certs, "server.key") };
  });
  const ca = readFileSync(join(certs, "ca.pem"));
  const client = await WireClient.connect(`127.0.0.1:${port}`, { ca });
  const value = "x".repeat(500_000);
  assert.equal((await produce(client, "default", batchOf([value]))).errorCode, 0);
  assert.equal((await fetchFrom(client, "default", 0)).records[0]?.value, value);
  client.close();
  const options = { ca, host: "127.0.0.1", port, path: "/livez", ALPNProtocols: [], agent: false };
  const status = await new Promise((resolve) =>
    get(options, (one) => resolve(one.resume().statusCode)),
  );
  assert.equal(status, 200);
  const connect = () => WireClient.connect(`127.0.0.1:${port}`, { ca });
  assert.equal(await errorWhileStopping(t, server, connect), "ECONNRESET");
});
