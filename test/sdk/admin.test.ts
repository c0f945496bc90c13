// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log } from "proglog";
import { type Admin, createAdmin, type GroupSettings, type TopicSettings } from "proglog/admin";
import { GroupSettingsSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { ServerForTests, textsOf, useServer, withFetch } from "./support.ts";

// Goal: a program sets up, inspects and repairs everything without the CLI, and no mistake in an option goes unnoticed.

let log: Log;
let admin: Admin;
useServer((client) => {
  log = client;
  admin = createAdmin(client);
});

test("a topic takes every setting of the API, and reports it", async () => {
  const settings: Required<TopicSettings> = {
    retentionAge: 86_400_000,
    retentionBytes: 2 ** 33,
    replicationFactor: 1,
    maxRecordBytes: 2_048,
    maxSegmentBytes: 4_096,
    maxSegmentRecords: 7,
    conflictWindowRecords: 9,
    compaction: true,
    compactionMinLag: 1_500,
    compactionMaxLag: 60_000,
    tombstoneRetention: 5_000,
    deduplicationWindow: 7_000,
    stampWriter: true,
    compression: true,
    transactions: false,
    keyIndex: "off" as const,
    prefixDelimiter: "/",
    eraseDeletedKeys: true,
    keyTtl: 30_000,
    maxDelay: 0,
    partitions: 2,
    partitioning: "client" as const,
  };
  assert.equal(Object.keys(settings).length, TopicSettingsSchema.fields.length);
  const created = await admin.createTopic("all", settings);
  assert.deepEqual([created.ownSettings, created.settings], [settings, settings]);

  const changes = { retentionAge: "1h30m", retentionBytes: "1GiB", maxDelay: null };
  const { settings: now } = await admin.updateTopic("all", changes);
  const changed = { retentionAge: 5_400_000, retentionBytes: 2 ** 30, maxDelay: 30 * 86_400_000 };
  assert.deepEqual(now, { ...settings, ...changed });
});

test("topics are created, listed, trimmed and deleted", async () => {
  await admin.createTopic("life.a", { maxDelay: "1h" });
  await assert.rejects(admin.createTopic("life.a"), { reason: "TOPIC_EXISTS" });
  const again = (ifExists: "keep" | "update") =>
    admin.createTopic("life.a", { maxDelay: "2s", ifExists });
  assert.deepEqual((await again("keep")).ownSettings, { maxDelay: 3_600_000 });
  assert.deepEqual((await again("update")).ownSettings, { maxDelay: 2_000 });

  await log.topic("life.a").appendAll(["a", "b", "c", "d"]);
  assert.equal((await admin.trimTopic("life.a", 1)).firstOffset, 1);
  assert.equal((await admin.trimTopic("life.a", -2)).firstOffset, 2);
  assert.deepEqual(await textsOf(log.topic("life.a").read()), ["c", "d"]);
  const { firstOffset, nextOffset, lastAppendTime } = await admin.getTopic("life.a");
  assert.deepEqual([firstOffset, nextOffset, lastAppendTime instanceof Date], [2, 4, true]);

  await admin.createTopic("life.b");
  await admin.createTopic("life.c");
  await admin.deleteTopic("life.b");
  const onePerPage = (real: typeof fetch, url: string, init: RequestInit) => {
    const request = JSON.parse(new TextDecoder().decode(init.body as Uint8Array));
    return real(url, { ...init, body: JSON.stringify({ ...request, pageSize: 1 }) });
  };
  const listed = await withFetch(onePerPage, () => admin.listTopics({ prefix: "life." }));
  assert.deepEqual(
    listed.map(({ name }) => name),
    ["life.a", "life.c"],
  );
});

test("a consumer group takes every setting, shows its lag, and can be moved", async () => {
  const settings: Required<GroupSettings> = {
    order: "total",
    lease: 2_500,
    maxAttempts: 2,
    retryDelay: 0,
    maxOpenRecords: 3,
    maxDeadLetters: 4,
    maxBlockedKeys: 5,
    continuePastDeadLetters: true,
    holdsRetention: true,
    paused: false,
    maxExpiries: 6,
    decodeGrace: 7_000,
    deadLetterHold: 8_000,
    maxConcurrency: 9,
    maxRate: 10,
    ratePeriod: 11_000,
    skipTombstones: true,
  };
  assert.equal(Object.keys(settings).length, GroupSettingsSchema.fields.length);
  await (await log.createTopic("lag")).appendAll(["a", "b", "c"]);
  const created = await admin.createGroup("lag", "g", { ...settings, from: 1 });
  assert.deepEqual([created.settings, created.lag], [settings, 2]);

  const lagAfter = async (to: Parameters<Admin["seekGroup"]>[2]) => [
    (await admin.seekGroup("lag", "g", to)).offset,
    (await admin.getGroup("lag", "g")).lag,
  ];
  assert.deepEqual(await lagAfter("end"), [3, 0]);
  assert.deepEqual(await lagAfter("start"), [0, 3]);
  assert.deepEqual(await lagAfter(-1), [2, 1]);
  assert.deepEqual(await lagAfter(new Date(1)), [0, 3]);

  const updated = await admin.updateGroup("lag", "g", { lease: null, maxDeadLetters: 9 });
  assert.deepEqual(updated.settings, { ...settings, lease: 30_000, maxDeadLetters: 9 });
  const again = { ifExists: "update", maxAttempts: 7, from: "end" } as const;
  const kept = await admin.createGroup("lag", "g", { ...again, order: "total" });
  assert.deepEqual([kept.settings.maxAttempts, kept.lag], [7, 3]);
  await assert.rejects(admin.createGroup("lag", "g", { ...again, order: "none" }), /order/);

  assert.deepEqual(
    (await admin.listGroups("lag")).map(({ name }) => name),
    ["g"],
  );
  await admin.deleteGroup("lag", "g");
  assert.deepEqual(await admin.listGroups("lag"), []);
});

test("dead letters are listed with their records, retried and skipped", async () => {
  const topic = await log.createTopic("poison");
  await admin.createGroup("poison", "g", { maxAttempts: 1 });
  await topic.appendAll(["a", "b", "c"].map((key) => ({ key, value: key, id: `id-${key}` })));
  const work = async (count: number, isFailing: boolean) => {
    const stop = new AbortController();
    const seen: string[] = [];
    const handle = (record: { text(): string }) => {
      if (seen.push(record.text()) === count) stop.abort();
      if (isFailing) throw new Error(`bad ${record.text()}`);
    };
    await topic.group("g").run(handle, { signal: stop.signal });
    return seen;
  };
  await work(3, true);
  const letters = await admin.listDeadLetters("poison", "g");
  assert.deepEqual(
    letters.map(({ offset, attempts, reason, record }) => [
      offset,
      attempts,
      reason.split("\n")[0],
      record?.id,
    ]),
    ["a", "b", "c"].map((key, offset) => [offset, 1, `Error: bad ${key}`, `id-${key}`]),
  );
  assert.equal((await admin.listDeadLetters("poison", "g", { limit: 2 })).length, 2);
  const { deadLetters, members, reachedLimit, ownSettings } = await admin.getGroup("poison", "g");
  assert.deepEqual([deadLetters, members.length, reachedLimit], [3, 1, undefined]);
  assert.deepEqual(ownSettings, {
    maxAttempts: 1,
    maxOpenRecords: 10_000,
    holdsRetention: true,
    decodeGrace: 900_000,
  });
  const full = await admin.updateGroup("poison", "g", { maxDeadLetters: 3 });
  assert.equal(full.reachedLimit, "maxDeadLetters");

  assert.equal(await admin.retryDeadLetters("poison", "g", []), 0);
  assert.equal(await admin.retryDeadLetters("poison", "g", [1, 17]), 1);
  assert.deepEqual(await work(1, false), ["b"]);
  assert.equal(await admin.skipDeadLetters("poison", "g", "all"), 2);
  assert.equal(await admin.retryDeadLetters("poison", "g", "all"), 0);
});

test("unknown and invalid options are errors that name the option", async () => {
  const wrong = admin as unknown as Record<keyof Admin, (...args: unknown[]) => Promise<unknown>>;
  const grant = { actions: ["read"], topic: "t" };
  const cases: [Promise<unknown>, RegExp][] = [
    [wrong.createTopic("x", { retention: "1d" }), /"retention": expected one of retentionAge/],
    [wrong.createTopic("x", { retentionAge: "soon" }), /retentionAge: "soon" is not a duration/],
    [wrong.createTopic("x", { retentionBytes: "1GB" }), /ambiguous/],
    [wrong.createTopic("x", { compaction: "false" }), /compaction: expected true or false/],
    [wrong.createTopic("x", { ifExists: "replace" }), /ifExists/],
    [wrong.updateGroup("x", "g", { from: 0 }), /"from"/],
    [wrong.seekGroup("x", "g"), /expected "start"/],
    [wrong.trimTopic("x"), /expected "start"/],
    [wrong.deleteTopic(), /the topic/],
    [wrong.retryDeadLetters("x", "g"), /offsets/],
    [wrong.revokeAccess("u", []), /at least one grant/],
    [wrong.createToken("u", { grants: [{ ...grant, keys: "a/*" }] }), /"keys"/],
    [wrong.createToken("u", { grants: [{ ...grant, key: undefined }] }), /key of a grant/],
    [wrong.createToken("u", { grants: [grant], limits: { calls: 1 } }), /"calls"/],
  ];
  await Promise.all(
    cases.map(([call, message]) => assert.rejects(call, { name: "TypeError", message })),
  );
  await assert.rejects(admin.createTopic("x", { maxRecordBytes: 1 }), {
    reason: "SETTING_INVALID",
  });
});

test("a change whose response is lost is repeated only if that does no harm", async () => {
  let count = 0;
  const loseFirst = async (real: typeof fetch, url: string, init: RequestInit) => {
    const answer = await real(url, init);
    count += 1;
    if (count > 1) return answer;
    throw new Error("the connection was lost");
  };
  await withFetch(loseFirst, () => admin.createTopic("lost", { ifExists: "keep" }));
  count = 0;
  await assert.rejects(
    withFetch(loseFirst, () => admin.deleteTopic("lost")),
    { mayBeDone: true },
  );
  assert.equal(count, 1);
});

test("tokens and grants, with keys and groups", async () => {
  const server = await ServerForTests.start();
  try {
    const root = createAdmin(connect(server.address, { token: await server.adminToken() }));
    await root.createTopic("chats", { stampWriter: true });
    const grants = [
      { actions: ["read", "append"], topic: "chats", key: "u17/*" },
      { actions: ["work"], topic: "chats", group: "mail*" },
    ] as const;
    const limits = { bytesPerSecond: "1MiB" };
    const token = await root.createToken("u17", { grants, ttl: "1h", limits });
    assert.deepEqual([token.grants, token.limits], [grants, { bytesPerSecond: 2 ** 20 }]);
    assert.ok(token.expireTime instanceof Date);

    const user = connect(server.address, { token: token.secret });
    await user.topic("chats").append({ key: "u17/a", value: "mine" });
    const [record] = await user.topic("chats").latest(["u17/a"]);
    assert.match(record?.writer ?? "", /u17/);
    const denied = { reason: "ACCESS_DENIED" };
    await assert.rejects(user.topic("chats").append({ key: "u18/a", value: "" }), denied);
    await assert.rejects(createAdmin(user).listTokens(), denied);
    const { name, kind } = await createAdmin(user).whoAmI();
    assert.deepEqual([name, kind], ["u17", "token"]);
    const { ticket } = await createAdmin(user).createTicket("chats", "u17/a", { ttl: "1m" });
    const statusWith = async (query: string) =>
      (await fetch(`${server.address}/streams/chats/u17/a${query}`)).status;
    assert.equal(await statusWith(""), 401);
    assert.equal(await statusWith(`?ticket=${ticket}`), 200);

    const { secret } = await root.replaceToken("u17", { oldTtl: 0 });
    assert.equal(
      (await createAdmin(connect(server.address, { token: secret })).whoAmI()).name,
      "u17",
    );
    assert.deepEqual(
      (await root.listTokens()).map((one) => one.name),
      ["u17"],
    );
    await root.revokeToken("u17");
    assert.deepEqual(await root.listTokens(), []);

    const own = [{ actions: ["read"], topic: "chats", key: "{sub}/*" }] as const;
    await root.grantAccess("jwt:*", own);
    assert.deepEqual(await root.listAccess(), [{ name: "jwt:*", grants: own, limits: {} }]);
    assert.deepEqual((await root.revokeAccess("jwt:*", "all")).grants, []);
  } finally {
    await server.stop();
  }
});

test("more dead letters can be skipped than one request holds", async () => {
  await log.createTopic("many");
  await admin.createGroup("many", "g");
  assert.equal(await admin.skipDeadLetters("many", "g", [...Array(10_001).keys()]), 0);
});
