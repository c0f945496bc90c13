// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Budget } from "../../src/base/budget.ts";
import type { FreshnessState } from "../../src/base/freshness.ts";
import { KafkaCall } from "../../src/kafka/call.ts";
import { isDenial } from "../../src/kafka/errors.ts";
import { Source } from "../../src/kafka/fetch/source.ts";
import { SourceSet } from "../../src/kafka/fetch/source-set.ts";
import { DELETE_TOPICS } from "../../src/kafka/gen/messages.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { CallAccount } from "../../src/service/admission/call-account.ts";
import { CallPool } from "../../src/service/admission/call-pool.ts";
import { ItemHold } from "../../src/service/admission/item-hold.ts";
import { FETCH_PARTITION } from "../../src/service/kafka/fetch.ts";
import type { PartitionHandle } from "../../src/topics/partition-handle.ts";
import { eventually } from "../support/eventually.ts";
import { createTopic, deleteRecords } from "./support/admin.ts";
import { batchOf, produce } from "./support/batches.ts";
import { WAITING, WireSession } from "./support/fetch-session.ts";
import { secretOf, startKafka } from "./support/server.ts";
import { startProducer } from "./support/transactions.ts";
import { ConnectionClosed } from "./support/wire-client.ts";
import { gets } from "./transactions/scene.ts";

const NOT_FOUND = "FETCH_SESSION_ID_NOT_FOUND";

/** Runs `change` while a Fetch of the session waits. @returns the response */
async function whileWaiting(t: TestContext, session: WireSession, change: () => Promise<unknown>) {
  const { mock } = t.mock.method(ItemHold.prototype, "beginWaiting");
  const changing = eventually("the Fetch to wait", () => mock.callCount() > 0).then(() => {
    mock.restore();
    return change();
  });
  return await session.fetch({}, WAITING).finally(() => changing);
}

test("fetch sessions", async (t) => {
  const { admin, call, connect, token } = await startKafka(t);
  const client = await connect(admin);

  // The periodic check of all partitions would hide a missed change, and make the counts depend on the machine's speed.
  let nowMs = 0;
  const { expireChecks } = SourceSet.prototype;
  SourceSet.prototype.expireChecks = function (request, { access, refusal }) {
    const server = { clock: { monotonicMs: () => nowMs } };
    expireChecks.call(this, request, { access, refusal, server } as KafkaCall);
  };
  t.after(() => {
    SourceSet.prototype.expireChecks = expireChecks;
  });

  /** A new topic with three partitions, and a session on the first two. */
  const open = async (
    name: string,
    { isById = false, header = undefined as typeof admin | undefined } = {},
  ) => {
    const created = await createTopic(client, name, { numPartitions: 3 });
    const session = new WireSession(await connect(header), isById ? created : name);
    await gets(session.fetch([0, 0]), "0:0/0/0 1:0/0/0");
    assert.ok(session.id > 0);
    const append = (index: number, ...values: string[]) =>
      produce(client, name, batchOf(values), index);
    return { append, session };
  };

  await t.test("a response has the changes, and only the client moves an offset", async (t) => {
    const { append, session } = await open("changes", { isById: true });
    await gets(session.fetch(), "");
    await gets(
      whileWaiting(t, session, () => append(1, "a")),
      "1:0/1/1=a",
    );
    await gets(session.fetch(), "1:0/1/1=a");
    await gets(session.fetch({ 1: 1, 2: 0 }), "2:0/0/0");
    await gets(session.fetch({ 1: 0 }), "1:0/1/1=a");
    await gets(session.fetch({ 1: null, 7: null }), "");
    await append(1, "b");
    await gets(session.fetch(), "");
    await gets(session.fetch({ 1: 1 }), "1:0/2/2=b");
    await gets(session.fetch([null, null, null], WAITING), "");
    assert.equal(session.id, 0);
  });

  await t.test("a wrong ID, epoch or version changes nothing", async () => {
    const { session } = await open("epochs");
    await gets(session.fetch({ 2: 0 }, { sessionId: session.id + 1 }), NOT_FOUND);
    for (const sessionEpoch of [2, -2])
      await gets(session.fetch({ 2: 0 }, { sessionEpoch }), "INVALID_FETCH_SESSION_EPOCH");
    session.version = 13;
    await gets(session.fetch(), "FETCH_SESSION_TOPIC_ID_ERROR");
    session.version = 7;
    await gets(session.fetch(), "");
  });

  await t.test("a full request replaces or closes the session", async () => {
    const { append, session } = await open("full");
    const first = { sessionId: session.id, sessionEpoch: 1 };
    await gets(session.fetch([0], { sessionEpoch: 0 }), "0:0/0/0");
    await gets(session.fetch({}, first), NOT_FOUND);
    await append(1, "a");
    await gets(session.fetch(), "");
    const second = { sessionId: session.id, sessionEpoch: session.epoch };
    await gets(session.fetch([0], { sessionEpoch: -1 }), "0:0/0/0");
    await gets(session.fetch({}, second), NOT_FOUND);
  });

  await t.test("only changed partitions are read, also without a session", async (t) => {
    const { append, session } = await open("cost");
    const { mock } = t.mock.method(FETCH_PARTITION, "serve");
    const readBy = async (fetching: Promise<string>, expected: string) => {
      mock.resetCalls();
      await gets(fetching, expected);
      return [...new Set(mock.calls.map((one) => one.arguments[1].topic))].sort();
    };
    await append(1, "a");
    assert.deepEqual(await readBy(session.fetch(), "1:0/1/1=a"), ["cost~1"]);
    const full = () => readBy(session.fetch([0, 1], { sessionEpoch: -1 }), "0:0/0/0 1:0/1/1");
    assert.deepEqual([await full(), await full()], [[], []]);
    nowMs += 10_000;
    assert.deepEqual(await full(), ["cost~0", "cost~1"]);

    // These two changes of a replica apply no entry.
    const topic = mock.calls[0]?.arguments[0].topicOf({ topic: "cost~0" }) as PartitionHandle;
    topic.leaderChanged();
    assert.deepEqual(await full(), ["cost~0"]);
    for (const isStale of [true, false]) (topic.freshness as FreshnessState).setStale(isStale);
    assert.deepEqual(await full(), ["cost~0"]);
  });

  await t.test("partitions take turns when one record fills the response", async () => {
    const { append, session } = await open("turns");
    await append(0, "a", "b");
    await append(1, "c", "d");
    await gets(session.fetch({}, { maxBytes: 1 }), "0:0/2/2=a 1:0/2/2");
    await gets(session.fetch({ 0: 1 }, { maxBytes: 1 }), "1:0/2/2=c");
    await gets(session.fetch({ 1: 1 }, { maxBytes: 1 }), "0:0/2/2=b");
  });

  await t.test("a trim is reported, and an error is repeated until it ends", async () => {
    const { append, session } = await open("trimmed");
    await append(0, "a", "b");
    await gets(session.fetch([2]), "0:0/2/2");
    await deleteRecords(client, "trimmed", 1);
    await gets(session.fetch(), "0:1/2/2");
    for (const offsets of [[0], [], [3], [-1]])
      await gets(session.fetch(offsets, WAITING), "0:OFFSET_OUT_OF_RANGE");
    await gets(session.fetch([2]), "0:1/2/2");
  });

  await t.test("the stable offset and the isolation level take effect", async () => {
    const { session } = await open("stable");
    const committed = { isolationLevel: 1 };
    const producer = await startProducer(client, "stable");
    await gets(session.fetch({}, committed), "");
    await gets(producer.produce("stable", ["a"]));
    await gets(session.fetch({}, committed), "0:0/0/1");
    await gets(session.fetch(), "0:0/0/1=a");
    await gets(session.fetch({}, committed), "");
    const waiting = session.fetch({}, { ...committed, ...WAITING });
    await gets(producer.end(true));
    await gets(waiting, "0:0/1/1=a");
  });

  await t.test("a topic that is created again is found by its name, not its old ID", async (t) => {
    const { append, session: byId } = await open("again", { isById: true });
    const byName = new WireSession(await connect(), "again");
    await byName.fetch([0]);
    const remove = () => client.call(DELETE_TOPICS, { topics: [{ name: "again" }] });
    await gets(whileWaiting(t, byName, remove), "0:UNKNOWN_TOPIC_OR_PARTITION");
    await createTopic(client, "again", { numPartitions: 3 });
    await gets(byName.fetch(), "0:0/0/0");
    await append(0, "new");
    await gets(byName.fetch(), "0:0/1/1=new");
    await gets(byId.fetch(), "0:UNKNOWN_TOPIC_ID 1:UNKNOWN_TOPIC_ID");
  });

  await t.test("a small request cannot repeat many errors", async () => {
    const { session } = await open("errors");
    await session.fetch(Array(300).fill(0));
    await gets(session.fetch(), NOT_FOUND);
  });

  await t.test("a session gives way to calls, and leaves nothing behind", async (t) => {
    const budget = new Budget(100_000);
    const holder = { owner: "", isEndUser: false, whose: "" };
    t.mock.method(CallPool.prototype, "accountOf", () => new CallAccount(budget, holder));
    const { append, session } = await open("memory");
    const heldBytes = budget.bytes;
    await session.fetch({ 2: 0 });
    assert.ok(heldBytes > 0 && budget.bytes > heldBytes);
    budget.add("another", 25_000);
    await gets(session.fetch(), NOT_FOUND);
    await append(0, "a");
    await gets(session.fetch([0], { sessionEpoch: 0 }), "0:0/1/1=a");
    assert.deepEqual([session.id, budget.bytes], [0, 25_000]);
    budget.release("another", 25_000);
    await session.fetch([1, 0]);
    assert.ok(session.id > 0);
    session.client.close();
    await eventually("the memory to be released", () => budget.bytes === 0);
    const { mock } = t.mock.method(Source.prototype, "onChanged");
    for (const index of [0, 1, 2]) await append(index, "b");
    assert.ok(mock.calls.every((one) => (one.this as Source).topic.name !== "memory"));
  });

  const grantOf = (topic: string) => ({
    name: "anonymous",
    grants: [{ actions: ["ACTION_CONSUME"], topic }],
  });

  await t.test("no other caller can use or close a session", async () => {
    await call("AccessService/GrantAccess", grantOf("owned"));
    const header = await token("other");
    const { session } = await open("owned");
    const other = new WireSession(await connect(header), "owned");
    await gets(other.fetch({}, { sessionId: session.id, sessionEpoch: 1 }), NOT_FOUND);
    await other.fetch({}, { sessionId: session.id, sessionEpoch: -1 });
    await gets(session.fetch(), "");
    await session.client.authenticate(secretOf(header));
    await gets(session.fetch(), NOT_FOUND);
  });

  await t.test("one caller leaves memory for the sessions of others", async (t) => {
    const [greedy, modest] = [await token("greedy"), await token("modest")];
    await createTopic(client, "shared", { numPartitions: 3 });
    const budget = new Budget(200_000);
    const holder = { owner: "", isEndUser: false, whose: "" };
    t.mock.method(CallPool.prototype, "accountOf", () => new CallAccount(budget, holder));
    const sessions: WireSession[] = [];
    const opens = async (header: typeof admin) => {
      const session = new WireSession(await connect(header), "shared");
      sessions.push(session);
      await gets(session.fetch([0, 0]), "0:0/0/0 1:0/0/0");
      return session.id > 0;
    };
    while (await opens(greedy)) assert.ok(sessions.length < 50);
    assert.ok(await opens(modest));
    for (const session of sessions) session.client.close();
    await eventually("the sessions to be released", () => budget.bytes === 0);
  });

  await t.test("a revoked grant takes effect on idle partitions", async (t) => {
    for (const topic of ["kept", "revoked"])
      await call("AccessService/GrantAccess", grantOf(topic));
    const { session } = await open("revoked");
    const idle = new WireSession(await connect(), "revoked");
    await idle.fetch([0, 0]);
    const revoke = () => call("AccessService/RevokeAccess", grantOf("revoked"));
    const denied = "0:TOPIC_AUTHORIZATION_FAILED 1:TOPIC_AUTHORIZATION_FAILED";
    const { mock } = t.mock.method(KafkaCall.prototype, "abort");
    const response = await whileWaiting(t, session, revoke);
    // If this Fetch has checked a partition, the guard ends it first, and only the next one has the errors.
    const isEnded = mock.calls.some((one) => isDenial(one.arguments[0]));
    assert.equal(isEnded ? await session.fetch() : response, denied);
    await gets(idle.fetch(), denied);
  });

  await t.test("an expired token ends a session", async (t) => {
    const { session } = await open("expiry", { header: await token("brief", { ttl: "1000s" }) });
    const { wallUs } = SystemClock.prototype;
    t.mock.method(SystemClock.prototype, "wallUs", function (this: SystemClock) {
      return wallUs.call(this) + 2_000e6;
    });
    await assert.rejects(session.fetch(), ConnectionClosed);
  });

  await t.test("a revoked token ends a session that waits", async (t) => {
    const { session } = await open("token", { header: await token("gone") });
    const revoke = () => call("AccessService/RevokeToken", { name: "gone" });
    await assert.rejects(whileWaiting(t, session, revoke), ConnectionClosed);
  });
});

test("a session ID from another run of the server does not reach a new session", async (t) => {
  const open = async () => {
    const { admin, connect } = await startKafka(t);
    const session = new WireSession(await connect(admin), "default");
    await session.fetch({ 0: 0 });
    return session;
  };
  const [earlier, later] = [await open(), await open()];
  assert.equal(await later.fetch({}, { sessionId: earlier.id }), NOT_FOUND);
});
