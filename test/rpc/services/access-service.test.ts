// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { NO_LIMITS, newSecret } from "../../../src/access/access-state.ts";
import { actionsOf } from "../../../src/access/grants.ts";
import { AccessService } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { ClusterService } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { FollowService } from "../../../src/gen/proglog/v1/follow_service_pb.ts";
import { SystemRandom } from "../../../src/platform/runtime.ts";
import { ACCESS_RULES, type AccessRule } from "../../../src/service/access/rules.ts";
import { clientsOf, failsWith, GRPC, WAYS, type Way } from "../../support/in-process/api.ts";
import { startGuarded } from "../../support/in-process/guarded-api.ts";

const random = new SystemRandom();

const records = [{ value: new TextEncoder().encode("x") }];

test("as long as nobody was given anything, nobody is kept out", async (t) => {
  const { port } = await startGuarded(t);
  const { log, transport } = clientsOf(port);
  await log.produce({ topic: "orders", records });
  // Whatever a proxy or an old program sends.
  await log.produce({ topic: "orders", records }, { headers: { authorization: "Basic YTpi" } });
  const self = await createClient(AccessService, transport).whoAmI({});
  assert.equal(self.name, "anonymous");
  assert.equal(self.unguarded, true);
});

for (const way of WAYS) {
  test(`a token opens what it was made for, and nothing else: ${way.name}`, async (t) => {
    await checkToken(t, way);
  });
}

async function checkToken(t: TestContext, way: Way): Promise<void> {
  const api = await startGuarded(t);
  const headers = await api.token("writer", "orders*", "produce");
  const { log, topics, transport } = clientsOf(api.port, way);
  const cluster = createClient(ClusterService, transport);
  const { firstOffset } = await log.produce({ topic: "orders-eu", records }, { headers });
  assert.equal(firstOffset, 0n);
  const { topics: seen } = await topics.listTopics({}, { headers });
  assert.deepEqual(
    seen.map(({ name }) => name),
    ["orders", "orders-eu"],
  );
  assert.equal((await topics.getTopic({ topic: "orders" }, { headers })).topic?.name, "orders");

  await failsWith(log.produce({ topic: "payments", records }, { headers }), "ACCESS_DENIED");
  await failsWith(log.produce({ topic: "missing", records }, { headers }), "ACCESS_DENIED");
  const long = "x".repeat(100_000);
  await failsWith(log.produce({ topic: long, records }, { headers }), "TOPIC_NAME_INVALID");
  await failsWith(log.consume({ topic: "orders" }, { headers }), "ACCESS_DENIED");
  await failsWith(topics.getTopic({ topic: "payments" }, { headers }), "ACCESS_DENIED");
  await failsWith(topics.deleteTopic({ topic: "orders" }, { headers }), "ACCESS_DENIED");
  await failsWith(cluster.getStatus({}, { headers }), "ACCESS_DENIED");
  await failsWith(
    createClient(AccessService, transport).listTokens({}, { headers }),
    "ACCESS_DENIED",
  );

  await failsWith(log.produce({ topic: "orders", records }), "CREDENTIALS_MISSING");
  const wrong = { headers: { authorization: `${headers["authorization"]?.slice(0, -1)}` } };
  await failsWith(log.produce({ topic: "orders", records }, wrong), "CREDENTIALS_INVALID");
}

test("a stream of batches is for the topic that it names first", async (t) => {
  const api = await startGuarded(t);
  const headers = await api.token("writer", "orders", "produce");
  const { log } = clientsOf(api.port);
  const send = async (...topics: string[]) => {
    const requests = (async function* () {
      for (const topic of topics) yield { batches: [{ topic, records }] };
    })();
    const offsets: bigint[] = [];
    for await (const { acknowledgements } of log.produceStream(requests, { headers })) {
      for (const { firstOffset } of acknowledgements) offsets.push(firstOffset);
    }
    return offsets;
  };
  assert.deepEqual(await send("orders", ""), [0n, 1n]);
  await failsWith(send("payments"), "ACCESS_DENIED");
  await failsWith(send("", "payments"), "TOPIC_NAME_INVALID");
});

test("requests for streams need the same grants", async (t) => {
  const api = await startGuarded(t);
  const headers = await api.token("writer", "orders*", "produce");
  const send = async (path: string, init: RequestInit) => {
    const response = await fetch(`http://127.0.0.1:${api.port}/streams/${path}`, init);
    return [response.status, ((await response.json()) as { reason: string }).reason];
  };
  const body = { method: "POST", body: "x" };
  assert.deepEqual(await send("payments", { ...body, headers }), [403, "ACCESS_DENIED"]);
  assert.deepEqual(await send("payments/a", { ...body, headers }), [403, "ACCESS_DENIED"]);
  assert.deepEqual(await send("orders/a", { headers }), [403, "ACCESS_DENIED"]);
  assert.deepEqual(await send("orders/a?offset=-1&live=sse", { headers }), [403, "ACCESS_DENIED"]);
  assert.deepEqual(await send("orders", body), [401, "CREDENTIALS_MISSING"]);
  const url = `http://127.0.0.1:${api.port}/streams/orders`;
  assert.equal((await fetch(url, { ...body, headers })).status, 204);
});

test("tails end soon when the token is revoked, and go on when another one is", async (t) => {
  const api = await startGuarded(t);
  const gone = await api.token("gone", "orders", "consume");
  const kept = await api.token("kept", "orders", "consume");
  const { log } = clientsOf(api.port);
  await log.produce(
    { topic: "orders", records },
    { headers: await api.token("w", "*", "produce") },
  );
  const tails = [gone, kept].map((headers) => {
    const stream = log.consumeStream({ topic: "orders" }, { headers });
    return stream[Symbol.asyncIterator]();
  });
  const first = await Promise.all(tails.map((tail) => tail.next()));
  assert.deepEqual(
    first.map(({ value }) => value?.records.length),
    [1, 1],
  );
  await api.change({ kind: "revokeToken", name: "gone" });
  const [ending, going] = tails.map((tail) => tail.next());
  await failsWith(ending ?? assert.fail(), "CREDENTIALS_INVALID");
  await log.produce(
    { topic: "orders", records },
    { headers: await api.token("v", "*", "produce") },
  );
  assert.equal((await going)?.value?.records.length, 1);
  await tails[1]?.return?.();
});

test("each subscription of a stream is for who reads it, and ends with that access", async (t) => {
  const api = await startGuarded(t);
  const opener = await api.token("opener", "orders", "consume");
  const reader = await api.token("reader", "payments", "consume");
  const client = createClient(FollowService, clientsOf(api.port).transport);
  const token = reader["authorization"]?.slice("Bearer ".length) ?? "";
  const subscriptions = [
    { id: 1n, read: { topic: "orders" } },
    { id: 2n, read: { topic: "payments" } },
    { id: 3n, read: { topic: "payments" }, token },
    { id: 4n, read: { topic: "orders" }, token },
  ];
  await failsWith(client.follow({})[Symbol.asyncIterator]().next(), "CREDENTIALS_MISSING");
  const stream = client.follow({ subscriptions }, { headers: opener })[Symbol.asyncIterator]();
  await stream.next();
  const next = async () => {
    const { subscriptionId, end } = (await stream.next()).value ?? assert.fail();
    return `${subscriptionId} ${end?.reason ?? "open"}`;
  };
  const first = [await next(), await next(), await next(), await next()];
  assert.deepEqual(first.toSorted(), [
    ...["1 open", "2 ACCESS_DENIED", "3 open", "4 ACCESS_DENIED"],
  ]);
  await api.change({ kind: "revokeToken", name: "reader" });
  assert.equal(await next(), "3 CREDENTIALS_INVALID");
  await api.change({ kind: "revokeToken", name: "opener" });
  await failsWith(stream.next(), "CREDENTIALS_INVALID");
});

test("refusals and changes are in the log, without a secret", async (t) => {
  const api = await startGuarded(t);
  const headers = await api.token("boss", "*", "admin");
  const { log, topics, transport } = clientsOf(api.port);
  await topics.createTopic({ topic: "new" }, { headers: { ...headers, "x-request-id": "r-1" } });
  const access = createClient(AccessService, transport);
  const makeJob = () =>
    access.createToken({ name: "job", grants: [{ actions: [2], topic: "new" }] }, { headers });
  const made = await makeJob();
  await failsWith(makeJob(), "TOKEN_EXISTS");
  await failsWith(log.produce({ topic: "new", records }), "CREDENTIALS_MISSING");
  await fetch(`http://127.0.0.1:${api.port}/metrics`, { headers: { "x-request-id": "r-2" } });
  const told = api.lines.map(({ message, fields }) => {
    const { method, caller, subject, outcome, reason, requestId } = fields;
    return [message, method, caller, subject ?? reason, outcome, requestId];
  });
  assert.deepEqual(told, [
    ["Made a change", "proglog.v1.TopicService/CreateTopic", "boss", "new", "done", "r-1"],
    ["Made a change", "proglog.v1.AccessService/CreateToken", "boss", "job", "done", undefined],
    [
      ...["A change ended with an error", "proglog.v1.AccessService/CreateToken", "boss", "job"],
      ...["TOKEN_EXISTS", undefined],
    ],
    [
      ...["Refused a call", "proglog.v1.LogService/Produce", "anonymous", "CREDENTIALS_MISSING"],
      ...[undefined, undefined],
    ],
    ["Refused a call", "/metrics", "anonymous", "CREDENTIALS_MISSING", undefined, "r-2"],
  ]);
  assert.ok(api.lines.every(({ fields }) => fields["from"] === "127.0.0.1"));
  assert.equal(api.lines[1]?.fields["grants"], "consume on new");
  const all = JSON.stringify(api.lines);
  assert.ok(!all.includes(made.secret) && !all.includes(headers["authorization"] ?? "?"));
});

test("a call that ends while the server is starting is not logged as refused", async (t) => {
  const { lines, port } = await startGuarded(t, { topics: new Promise(() => {}) });
  const { log } = clientsOf(port);
  const read = { topic: "default" };
  const caller = new AbortController();
  const canceled = assert.rejects(log.consume(read, { signal: caller.signal }));
  const expire = () =>
    failsWith(log.consume(read, { headers: { "grpc-timeout": "20m" } }), "DEADLINE_EXCEEDED");
  // The calls share a connection, so each answer shows that the server has seen what was sent before.
  await expire();
  caller.abort();
  await canceled;
  await expire();
  assert.deepEqual(lines, []);
});

test("the metrics are for whoever may see the state of the server", async (t) => {
  const api = await startGuarded(t);
  const url = `http://127.0.0.1:${api.port}`;
  assert.equal((await fetch(`${url}/metrics`)).status, 200);
  const monitor = await api.token("prometheus", "*", "monitor");
  const reader = await api.token("reader", "*", "consume");
  const nobody = await fetch(`${url}/metrics`);
  assert.equal(nobody.status, 401);
  assert.equal(nobody.headers.get("www-authenticate"), "Bearer");
  assert.equal((await fetch(`${url}/metrics`, { headers: reader })).status, 403);
  assert.equal(await (await fetch(`${url}/metrics`, { headers: monitor })).text(), "up 1\n");
  for (const open of ["/livez", "/readyz", "/"]) {
    assert.equal((await fetch(url + open)).status, 200, open);
  }
});

test("a call of nobody is answered with the scheme that is wanted", async (t) => {
  const api = await startGuarded(t);
  await api.token("t", "orders", "consume");
  for (const way of ["TopicService/GetTopic", "LogService/Produce", "TopicService/CreateTopic"]) {
    const response = await fetch(`http://127.0.0.1:${api.port}/proglog.v1.${way}`, {
      method: "POST",
      body: '{"topic":"orders"}',
      headers: { "content-type": "application/json" },
    });
    assert.equal(response.status, 401, way);
    assert.equal(response.headers.get("www-authenticate"), "Bearer", way);
  }
});

test("a caller that has used what it may is told when to come back, others are not held up", async (t) => {
  const api = await startGuarded(t);
  const other = await api.token("other", "orders", "produce");
  const { secret, hash } = newSecret(random);
  await api.change({
    kind: "createToken",
    name: "slow",
    hash,
    expireTimeUs: 0,
    limits: { ...NO_LIMITS, callsPerSecond: 2, streams: 1 },
    grants: [{ actions: actionsOf(["produce", "consume"]), topic: "orders" }],
  });
  const headers = { authorization: `Bearer ${secret}` };
  const { log } = clientsOf(api.port, GRPC);
  const calls = Array.from({ length: 6 }, () =>
    log.produce({ topic: "orders", records }, { headers }),
  );
  const outcomes = await Promise.allSettled(calls);
  const refused = outcomes.filter(({ status }) => status === "rejected");
  assert.ok(refused.length >= 2 && refused.length <= 4, `${refused.length} refused`);
  for (const { reason } of refused as PromiseRejectedResult[]) {
    await failsWith(Promise.reject(reason), "RATE_LIMITED");
  }
  await log.produce({ topic: "orders", records }, { headers: other });
});

test("a method without a rule, or one whose request names no topic, is refused", async (t) => {
  const api = await startGuarded(t);
  const headers = await api.token("boss", "*", "admin");
  const { topics } = clientsOf(api.port);
  const table = ACCESS_RULES as Record<string, AccessRule | undefined>;
  const name = "proglog.v1.TopicService/ListTopics";
  const original = table[name];
  t.after(() => {
    table[name] = original;
  });
  for (const rule of [
    undefined,
    { needs: "sight" },
    { needs: "topic", action: "consume" },
  ] as const) {
    table[name] = rule;
    await assert.rejects(topics.listTopics({}, { headers }), /did not authorize the call/);
  }
});
