// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { ByteWriter, concat, encodeText } from "../../src/base/bytes.ts";
import { AccessService, Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService, type ProduceRequestSchema } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../src/gen/proglog/v1/transaction_service_pb.ts";
import { hashOfKey } from "../../src/topics/records/key-hash.ts";
import { collect, failsWith, infoOf } from "../support/in-process/api.ts";
import { bearer, type Grant } from "./matrix/callers.ts";
import { GuardedCluster } from "./matrix/cluster.ts";
import { newName } from "./matrix/requests.ts";
import { Sender } from "./matrix/sender.ts";

// Goal: what the access matrix cannot show with one request per method: each field of an append, streams of appends and
// producers. Method: two real servers. A topic has one replica, so one server serves a call and the other forwards it.

type Batch = MessageInitShape<typeof ProduceRequestSchema>;

let cluster: GuardedCluster;
let sender: Sender;
const secrets = { ann: "", bob: "", endUser: "", appender: "", producer: "" };
type Name = keyof typeof secrets;

const ownKeys = (name: string): Grant => ({
  may: ["read", "append"],
  topic: "*",
  key: `${name}/*`,
});

before(async () => {
  cluster = await GuardedCluster.start(false);
  sender = new Sender(cluster.issuer.authority.cert);
  secrets.ann = await cluster.issuer.jwt("ann", [
    ownKeys("ann"),
    { may: ["read"], topic: "*", key: "news" },
  ]);
  secrets.bob = await cluster.createToken("bob", [ownKeys("bob")]);
  secrets.endUser = await cluster.issuer.jwt("eve", [{ may: ["append"], topic: "*" }]);
  secrets.appender = await cluster.createToken("appender", [{ may: ["append"], topic: "*" }]);
  secrets.producer = await cluster.createToken("producer", [
    { may: ["produce", "delete"], topic: "*" },
  ]);
});
after(async () => {
  sender.close();
  await cluster.stop();
});

const record = (key: string) => ({ key: encodeText(key), value: encodeText("v") });

const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (thrown) => infoOf(thrown).reason,
  );

/** Runs a test with a new topic, at the server that leads it and at the one that forwards. */
function onBothServers(
  name: string,
  run: (scene: Awaited<ReturnType<typeof newScene>>) => Promise<void>,
) {
  for (const isForwarded of [false, true]) {
    test(`${name} (${isForwarded ? "forwarded" : "at the leader"})`, async () =>
      await run(await newScene(isForwarded)));
  }
}

async function newScene(isForwarded: boolean) {
  const topic = newName();
  const topics = cluster.admin(TopicService);
  const topicId = (await topics.createTopic({ topic })).topic?.id ?? assert.fail();
  await cluster.settle();
  const leader = (await topics.getTopic({ topic })).status?.leader?.address;
  const server = cluster.servers.findIndex(({ address }) => (address !== leader) === isForwarded);
  const address = cluster.servers[server]?.address ?? assert.fail();
  const log = (name: Name, at = server) => cluster.client(LogService, secrets[name], at);
  const send = async (name: Name, verb: string, path: string, headers = {}, body?: Uint8Array) => {
    const request = { verb, path, headers, isHttp1: false, ...(body && { body }) };
    return (await sender.send(address, bearer(name, secrets[name]), request)).outcome;
  };
  const stream = (name: Name, verb: string, key: string, headers = {}) =>
    send(
      name,
      verb,
      `/streams/${topic}/${key}`,
      { "content-type": "text/plain", ...headers },
      /PUT|POST/.test(verb) ? encodeText("v") : undefined,
    );
  const storedKeys = async () => {
    const { records } = await cluster.admin(LogService).consume({ topic });
    return records.map((one) => Buffer.from(one.record?.key ?? []).toString());
  };
  return { topic, topicId, server, log, send, stream, storedKeys };
}

onBothServers(
  "every field of an append must be within the grant",
  async ({ topic, topicId, log, send, storedKeys }) => {
    const records = [record("ann/1")];
    const unchanged = (key: string) => ({
      records,
      topicId,
      unchangedKeys: [encodeText(key)],
      unchangedSince: 0n,
    });
    const [ann, appender] = [log("ann"), log("appender")];
    const neverNarrow: Batch[] = [
      { records: [{ ...record("ann/1"), deletion: true }] },
      { records: [record("$stream/ann/1")] },
      { records, fencingToken: 9n },
      { records, fencingToken: 9n, fencingScope: "ann/1" },
    ];
    const foreign: Batch[] = [
      ...["bob/1", "ann", "anna/1", "news", ""].map((key) => ({
        records: [...records, record(key)],
      })),
      unchanged("bob/1"),
      { records, expectedKeys: [{ key: encodeText("bob/1") }] },
    ];
    for (const batch of [...neverNarrow, ...foreign])
      assert.equal(await outcomeOf(ann.produce({ topic, ...batch })), "ACCESS_DENIED");
    for (const batch of neverNarrow)
      assert.equal(await outcomeOf(appender.produce({ topic, ...batch })), "ACCESS_DENIED");

    // Of a repeated field, every decoder takes the last value.
    const withKeys = (keys: readonly string[], rest: readonly number[] = []) => {
      const fields = concat(keys.map((key) => new ByteWriter().u8(0x0a).text(key).finish()));
      const body = new ByteWriter()
        .u8(0x0a)
        .text(topic)
        .u8(0x12)
        .sized(fields)
        .raw(Uint8Array.from(rest));
      return send(
        "ann",
        "POST",
        "/proglog.v1.LogService/Produce",
        { "content-type": "application/proto" },
        body.finish(),
      );
    };
    assert.equal(await withKeys(["ann/1", "bob/1"]), "ACCESS_DENIED");
    assert.equal(await withKeys(["ann/1", ""]), "ACCESS_DENIED");
    assert.equal(await withKeys(["ann/1"], [0xf8, 0x07, 1]), "FIELD_UNKNOWN");
    assert.equal(await withKeys(["bob/1", "ann/0"]), "ok");
    await ann.produce({ topic, ...unchanged("news"), expectedNextOffset: 1n });
    assert.deepEqual(await storedKeys(), ["ann/0", "ann/1"]);
    const latest = ann.getLatest({ topic, keys: ["ann/1", "bob/1"].map(encodeText) });
    assert.equal(await outcomeOf(latest), "ACCESS_DENIED");
  },
);

onBothServers(
  "a stream of appends ends at its first foreign batch",
  async ({ topic, log, storedKeys }) => {
    const batches = (...keys: string[]) => ({
      batches: keys.map((key) => ({ topic, records: [record(key)] })),
    });
    for (const [messages, allowedCount] of [
      [[batches(), batches("bob/1", "ann/x")], 0],
      [[batches("ann/1", "bob/1", "ann/x")], 1],
      [[batches("ann/2"), batches("ann/3", "bob/1"), batches("ann/x")], 2],
    ] as const) {
      let count = 0;
      async function* requests() {
        for (const [at, message] of messages.entries()) {
          // Later messages arrive when the stream is already being forwarded.
          if (at > 0 && allowedCount > 0) await answered.promise;
          yield message;
        }
      }
      const answered = Promise.withResolvers<void>();
      const run = async () => {
        for await (const { acknowledgements } of log("ann").produceStream(requests())) {
          count += acknowledgements.length;
          answered.resolve();
        }
      };
      const { reason, metadata } = infoOf(await run().catch((thrown: unknown) => thrown));
      assert.deepEqual(
        [reason, metadata["batchNumber"], count],
        ["ACCESS_DENIED", `${allowedCount}`, allowedCount],
      );
    }
    assert.deepEqual(await storedKeys(), ["ann/1", "ann/2", "ann/3"]);
  },
);

onBothServers(
  "end users and callers that are limited to keys cannot delay records",
  async ({ topic, log, send, stream, storedKeys }) => {
    const outcomesOf = async (name: Name) => {
      const key = `${name}/1`;
      const plain = { topic, records: [record(key)] };
      const due = { case: "delay", value: { seconds: 60n } } as const;
      const delayed = { ...plain, recordOptions: [{ index: 0, due }] };
      const requests = (async function* () {
        yield { batches: [delayed] };
      })();
      const soonMs = Date.now() + 60_000;
      const json = JSON.stringify({
        topic,
        records: [{ key: btoa(key) }],
        recordOptions: [{ notBeforeUnixUs: `${soonMs}000` }],
      });
      const type = { "content-type": "application/json" };
      return new Set([
        await outcomeOf(log(name).produce(delayed)),
        await outcomeOf(collect(log(name).produceStream(requests))),
        await send(name, "POST", "/proglog.v1.LogService/Produce", type, encodeText(json)),
        await stream(name, "POST", key, { "proglog-delay": "1m" }),
        await stream(name, "POST", key, { "proglog-not-before": new Date(soonMs).toISOString() }),
      ]);
    };
    for (const name of ["ann", "bob", "endUser"] as const)
      assert.deepEqual(await outcomesOf(name), new Set(["ACCESS_DENIED"]), name);
    assert.equal(await stream("endUser", "POST", "", { "proglog-delay": "1m" }), "ACCESS_DENIED");
    assert.deepEqual(await storedKeys(), []);
    for (const name of ["appender", "producer"] as const)
      assert.deepEqual(await outcomesOf(name), new Set(["ok"]), name);
    const undelayed = { "proglog-delay": "0s", "idempotency-key": "a" };
    assert.equal(await stream("ann", "POST", "ann/1", undelayed), "ok");
  },
);

onBothServers(
  "producer IDs belong to their caller, on every server",
  async ({ topic, log, server }) => {
    const names = ["producer", "appender", "bob", "ann"] as const;
    const epochs = new Map<Name, bigint>();
    for (const name of names)
      epochs.set(name, (await log(name).openProducer({ topic, producerId: "p" })).epoch);
    const batchOf = (name: Name, epochOf: Name = name) => ({
      topic,
      records: [record(`${name}/1`)],
      producer: { id: "p", epoch: epochs.get(epochOf) ?? 0n, sequence: 0n },
    });
    for (const name of names) {
      assert.equal((await log(name, 1 - server).produce(batchOf(name))).duplicate, false);
      const retry = (async function* () {
        yield { batches: [batchOf(name)] };
      })();
      const responses = await collect(log(name).produceStream(retry));
      assert.equal(responses[0]?.acknowledgements[0]?.duplicate, true);
    }
    const error = await log("bob")
      .produce(batchOf("bob", "ann"))
      .catch((thrown: unknown) => thrown);
    assert.deepEqual(
      [infoOf(error).reason, infoOf(error).metadata["producerId"]],
      ["PRODUCER_UNKNOWN", "p"],
    );
  },
);

onBothServers(
  "conditions and reads do not reveal a foreign key with the same hash",
  async ({ topic, topicId, log }) => {
    const own = concat([encodeText("ann/"), Buffer.from("f22d0000c1f82a3d", "hex")]);
    const foreign = concat([encodeText("bob/"), Buffer.from("0d0eef0b00000000", "hex")]);
    assert.deepEqual(hashOfKey(own), hashOfKey(foreign));
    const batch = {
      topic,
      topicId,
      records: [{ key: own }],
      unchangedKeys: [own],
      unchangedSince: 0n,
    };
    const poll = log("ann").consume({ topic, key: own, wait: { seconds: 30n } });
    await log("bob").produce({ topic, records: [{ key: foreign }] });
    assert.equal(await outcomeOf(log("producer").produce(batch)), "KEY_CHANGED");

    const requests = (async function* () {
      yield { batches: [batch, { records: [record("ann/next")] }] };
    })();
    const responses = await collect(log("ann").produceStream(requests));
    const offsets = responses.flatMap((one) =>
      one.acknowledgements.map(({ firstOffset }) => firstOffset),
    );
    assert.deepEqual(offsets, [1n, 2n]);
    assert.deepEqual(
      (await poll).records.map(({ offset }) => offset),
      [1n],
    );

    await log("bob").produce({ topic, records: [{ key: foreign }] });
    const { reason, metadata } = infoOf(
      await log("ann")
        .produce(batch)
        .catch((thrown: unknown) => thrown),
    );
    assert.deepEqual([reason, metadata["offset"]], ["KEY_CHANGED", "1"]);
    assert.equal((await log("ann").produce({ ...batch, unchangedSince: 2n })).firstOffset, 4n);
    // The second record with the hash is the foreign one at offset 3.
    const start = { case: "offset", value: 1n } as const;
    const page = await log("ann").consume({ topic, key: own, start, maxRecords: 2 });
    assert.equal(page.resumeOffset, 5n);
  },
);

onBothServers(
  "append writes streams, but neither deletes them nor fences their producers",
  async ({ stream }) => {
    const producer = (epoch: number, seq: number) => ({
      "producer-id": "p",
      "producer-epoch": `${epoch}`,
      "producer-seq": `${seq}`,
    });
    // The tombstone of an expiry would erase what other callers append later.
    for (const expiry of [{ "stream-ttl": "60" }, { "stream-expires-at": "2999-01-01T00:00:00Z" }])
      assert.equal(await stream("ann", "PUT", "ann/1", expiry), "ACCESS_DENIED");
    assert.equal(await stream("producer", "PUT", "ann/brief", { "stream-ttl": "3600" }), "ok");
    assert.equal(await stream("ann", "POST", "ann/brief"), "ok");
    assert.equal(await stream("ann", "PUT", "ann/1"), "ok");
    assert.equal(await stream("producer", "POST", "ann/1", producer(1, 0)), "ok");
    assert.equal(await stream("ann", "POST", "ann/1", producer(5, 0)), "ok");
    assert.equal(await stream("producer", "POST", "ann/1", producer(1, 1)), "ok");
    assert.equal(await stream("ann", "POST", "ann/1", producer(4, 0)), "PRODUCER_FENCED");
    assert.equal(await stream("ann", "POST", "ann/1", { "stream-closed": "true" }), "ok");
    assert.equal(await stream("ann", "DELETE", "ann/1"), "ACCESS_DENIED");
    assert.equal(await stream("ann", "GET", "ann/1"), "ok");
    // An existing stream and a missing one look the same.
    for (const key of ["ann/1", "ann/missing"])
      assert.equal(await stream("bob", "GET", key), "ACCESS_DENIED");

    assert.equal(await stream("producer", "POST", "ann/plain"), "ok");
    assert.equal(await stream("ann", "PUT", "ann/plain", { "stream-ttl": "0" }), "ACCESS_DENIED");
    assert.equal(await stream("ann", "GET", "ann/plain"), "ok");
  },
);

onBothServers("open calls end when their part of a grant is revoked", async ({ topic, server }) => {
  const name = newName();
  const keys = ["a", "b"].map((key): Grant => ({ may: ["read", "append"], topic, key }));
  await cluster.grant(name, [...keys, { may: ["produce"], topic }]);
  const log = cluster.client(LogService, await cluster.issuer.jwt(name, []), server);
  const tails = ["a", "b"].map((key) =>
    log.consumeStream({ topic, key: encodeText(key) })[Symbol.asyncIterator](),
  );
  const idle = Promise.withResolvers<void>();
  const requests = (async function* () {
    yield { batches: [{ topic, records: [record("c")] }] };
    await idle.promise;
  })();
  const appends = log.produceStream(requests)[Symbol.asyncIterator]();
  await Promise.all([...tails, appends].map((one) => one.next()));

  const grants = [
    { actions: [Action.READ], topic, key: "a" },
    { actions: [Action.PRODUCE], topic },
  ];
  await cluster.admin(AccessService).revokeAccess({ name, grants });
  const [revoked = assert.fail(), kept = assert.fail()] = tails;
  await Promise.all([revoked, appends].map((one) => failsWith(one.next(), "ACCESS_DENIED")));
  idle.resolve();
  await log.produce({ topic, records: [record("b")] });
  assert.equal((await kept.next()).value?.records.length, 1);
});

test("a caller with grants on keys appends, expects and deletes them in all partitions", async () => {
  const topic = newName();
  const settings = { partitions: 4, partitioning: Partitioning.CLIENT };
  await cluster.admin(TopicService).createTopic({ topic, settings });
  await cluster.settle();
  const admin = cluster.admin(LogService);
  const secret = await cluster.issuer.jwt("dan", [
    { may: ["append", "delete"], topic, key: "dan/*" },
  ]);
  for (const server of [0, 1]) {
    const log = cluster.client(LogService, secret, server);
    const keys = [0, 1, 2, 3, 4].map((at) => `dan/${server}${at}`);
    const records = keys.map(record);
    await failsWith(
      log.produce({ topic, records: [...records, record("bob/1")] }),
      "ACCESS_DENIED",
    );
    const foreign = [{ key: encodeText("bob/1") }];
    await failsWith(log.produce({ topic, records, expectedKeys: foreign }), "ACCESS_DENIED");
    await log.produce({ topic, records, expectedKeys: records.map(({ key }) => ({ key })) });
    assert.equal((await log.produce({ topic, records })).records.length, keys.length);

    const kept = record(`dan/${server}`);
    const names = [0, 1, 2, 3].map((partition) => `${topic}~${partition}`);
    for (const name of names) await admin.produce({ topic: name, records: [kept] });
    await log.produce({ topic, records: [{ key: kept.key, deletion: true }] });
    for (const name of names) {
      const { results } = await admin.getLatest({ topic: name, keys: [kept.key] });
      assert.equal(results[0]?.record?.record?.deletion, true);
    }
  }
});

onBothServers("each part of a transaction needs its own grant", async ({ topic, server }) => {
  const [output, watched] = [newName(), newName()];
  const [topics, groups, log] = [
    cluster.admin(TopicService),
    cluster.admin(GroupService),
    cluster.admin(LogService),
  ];
  await topics.createTopic({ topic: output, settings: { stampWriter: true } });
  const topicId = (await topics.createTopic({ topic: watched })).topic?.id ?? assert.fail();
  await log.produce({ topic, records: [record("in")] });
  await groups.createGroup({ topic, group: "billing" });
  const { deliveryId } = await groups.receive({ topic, group: "billing", member: "one" });
  const commit = async (name: string, grants: readonly Grant[]) => {
    const secret = await cluster.issuer.jwt(name, [...grants]);
    return await cluster.client(TransactionService, secret, server).commit({
      id: "one",
      appends: [{ topic: output, records: [record("out")] }],
      conditions: [{ topic: watched, topicId, keys: [encodeText("k")] }],
      settlement: { topic, group: "billing", deliveries: [{ deliveryId, offsets: [0n] }] },
    });
  };
  const enough: Grant[] = [
    { may: ["work"], topic, group: "billing" },
    { may: ["produce"], topic: output },
    { may: ["read"], topic: watched },
  ];
  const tooLittle: Grant[] = [
    { may: ["work"], topic, group: "other" },
    { may: ["append"], topic: output },
    { may: ["read"], topic: watched, key: "k" },
  ];
  for (const [at, grant] of tooLittle.entries())
    await failsWith(commit("eve", enough.with(at, grant)), "ACCESS_DENIED");
  await commit("ann", enough);
  const expect = async (grant: Grant) => {
    const secret = await cluster.issuer.jwt("ann", [grant]);
    const expectations = [{ topic: watched, keys: [{ key: encodeText("k") }] }];
    await cluster.client(TransactionService, secret, server).commit({ id: "two", expectations });
  };
  await failsWith(expect({ may: ["read"], topic: watched, key: "k" }), "ACCESS_DENIED");
  await failsWith(expect({ may: ["read"], topic: output }), "ACCESS_DENIED");
  await expect({ may: ["read"], topic: watched });
  const { records } = await log.consume({ topic: output });
  assert.deepEqual(
    records.map((one) => `${Buffer.from(one.record?.headers[0]?.value ?? [])}`),
    ["jwt:ann"],
  );
});

onBothServers("a worker sees the state of a job, but not its record", async ({ topic, server }) => {
  const job = { topic, group: "billing", offset: 0n };
  await cluster.admin(LogService).produce({ topic, records: [record("in")] });
  await cluster.admin(GroupService).createGroup({ topic, group: job.group });
  const secret = await cluster.issuer.jwt("ann", [{ may: ["work"], topic, group: job.group }]);
  const groups = cluster.client(GroupService, secret, server);
  await groups.getJob(job);
  await failsWith(groups.getJob({ ...job, includeRecord: true }), "ACCESS_DENIED");
  const queue = { topic: job.topic, group: job.group };
  await groups.listQueued(queue);
  await failsWith(groups.listQueued({ ...queue, includeRecords: true }), "ACCESS_DENIED");
});
