// @tiers ci release
// @runtimes bun
// @schedule own-process

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { KAFKA_CODES } from "../../src/base/kafka-errors.ts";
import { AccessService, Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../../src/gen/proglog/v1/backup_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../src/gen/proglog/v1/record_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { API_VERSIONS, METADATA } from "../../src/kafka/gen/messages.ts";
import { ACCESS_RULES, type AccessRule } from "../../src/service/access/rules.ts";
import { fetchFrom } from "../kafka/support/batches.ts";
import { startKafka } from "../kafka/support/server.ts";
import { takeCutWith } from "../support/cuts.ts";
import { failsWith } from "../support/in-process/api.ts";
import { fromTier } from "../support/tier.ts";
import { ENTRANCES } from "./matrix/entrances.ts";
import { HANDSHAKE_APIS, KAFKA_CASES, KAFKA_GUARD_NAMES } from "./matrix/kafka-cases.ts";
import { createGroup, NO_GROUP } from "./matrix/kafka-groups.ts";
import { answerOf, faultsOfRefusal, KafkaMatrix } from "./matrix/kafka-matrix.ts";
import { beginTransaction } from "./matrix/kafka-transactions.ts";
import { Matrix } from "./matrix/matrix.ts";
import { KEY, NAME_PREFIX, PARTITION } from "./matrix/requests.ts";

// The access matrix: every entrance × credential × encoding × direct or forwarded, on real servers. The entrances come
// from the generated descriptors and the server's routes. matrix/README.md says how a new one joins.
// The main and the external listener take turns.

/** `ONLY=Receive` checks the entrances with that text in their name. */
const ROWS = ENTRANCES.filter(({ name }) => name.includes(process.env["ONLY"] ?? ""));
const KAFKA_ROWS = KAFKA_CASES.filter(({ name }) =>
  `kafka/${name}`.includes(process.env["ONLY"] ?? ""),
);

/** Requests that succeed without a change that the snapshot of the state could show. */
const UNCHANGING =
  /^(?:GET|HEAD) |^grpc\.|\.internal\.|\/(?:Get|List|Find|Read|Capture|Consume|Follow|Who)|\/(?:ChangeSubscriptions|CreateTicket|AddServer|RemoveServer|MoveReplica|TransferLeadership|Rebalance|RaiseFeatureLevel|RestoreState|CheckRestore|TakeCut|EraseDeletedKeys|AbortTransaction|DeleteTransactionalId|DeleteCoordinator)$/;

let matrix: Matrix;
let kafka: KafkaMatrix;
before(async () => {
  matrix = await Matrix.start();
  kafka = new KafkaMatrix(matrix);
});
after(async () => {
  await kafka.close();
  await matrix.stop();
});

test("every rule of the server belongs to an entrance of the matrix", () => {
  const guarded = new Set([...ENTRANCES.map(({ guardName }) => guardName), ...KAFKA_GUARD_NAMES]);
  assert.deepEqual([...guarded].toSorted(), Object.keys(ACCESS_RULES).toSorted());
});

for (const entrance of ROWS) {
  test(`${entrance.name} needs: ${entrance.rule}`, async () => {
    const scene = await matrix.newScene();
    assert.deepEqual(await matrix.checkRefusals(entrance, scene), []);
    const { faults, hasChanged } = await matrix.checkAllowed(entrance, scene);
    assert.deepEqual(faults, []);
    // Otherwise "nothing changed" would say nothing about the refused requests.
    assert.ok(
      hasChanged || UNCHANGING.test(entrance.name),
      "the snapshot does not show its change",
    );
  });
}

for (const entrance of ROWS.filter(({ partitioned }) => partitioned !== undefined)) {
  test(`${entrance.name} needs the same on a partitioned topic`, async () => {
    assert.deepEqual(await matrix.checkPartitioned(entrance), []);
  });
}

test("for anonymous callers and end users, consume permits no more than read", async (t) => {
  const { cluster } = matrix;
  for (const name of ["anonymous", "jwt:*"]) {
    const grants = [{ actions: [Action.CONSUME], topic: `${NAME_PREFIX}*` }];
    await cluster.admin(AccessService).grantAccess({ name, grants });
    t.after(() => cluster.admin(AccessService).revokeAccess({ name, grants }));
  }
  const rows = ROWS.filter(({ narrow, rule }) =>
    narrow === undefined ? rule === "consume" : narrow[0] === "work",
  );
  const scene = await matrix.newScene();
  const faults: string[] = [];
  for (const entrance of rows) faults.push(...(await matrix.checkPublic(entrance, scene)));
  assert.deepEqual(faults, []);
});

test("a grant covers the partitions of exactly the topics that it names", async () => {
  const { cluster } = matrix;
  const [topic, others] = ["_Sales", ["_sales", "_Sales.eu", "Sales"]];
  for (const name of [topic, ...others])
    await cluster.admin(TopicService).createTopic({ topic: name, settings: { partitions: 2 } });
  const cases: readonly (readonly [pattern: string, covered: readonly string[]])[] = [
    ["_Sales", ["_Sales"]],
    ["_Sales*", ["_Sales", "_Sales.eu"]],
    ["_Sales.*", ["_Sales.eu"]],
  ];
  for (const [at, [pattern, covered]] of cases.entries()) {
    const grants = [{ may: ["consume"], topic: pattern }] as const;
    const secrets = [
      await cluster.createToken(`sales-${at}`, grants),
      await cluster.issuer.jwt("sales", grants),
    ];
    for (const [server, secret] of secrets.entries()) {
      const log = cluster.client(LogService, secret, server);
      for (const name of [topic, ...others]) {
        const isCovered = covered.includes(name);
        for (const address of [`${name}~1`, name]) {
          const read = log.consume({ topic: address });
          await (isCovered ? read : failsWith(read, "ACCESS_DENIED"));
        }
        const reason = isCovered ? "PARTITION_REQUIRED" : "ACCESS_DENIED";
        const metadata = await failsWith(log.consume({ topic: name, onePartition: true }), reason);
        assert.equal(metadata["partitionCount"], isCovered ? "2" : undefined);
      }
    }
  }
  await assert.rejects(cluster.createToken("part", [{ may: ["consume"], topic: "_Sales~1" }]));
});

test("only a ttl of one's own needs delete, and only manage sets key-ttl", async () => {
  const { cluster } = matrix;
  const topic = "expiring";
  await cluster.admin(TopicService).createTopic({ topic, settings: { partitions: 2 } });
  const secret = await cluster.createToken("device", [
    { may: ["append"], topic },
    { may: ["delete"], topic, key: "own/*" },
  ]);
  const update = { topic, settings: { keyTtl: { seconds: 3_600n } } };
  await failsWith(cluster.client(TopicService, secret, 0).updateTopic(update), "ACCESS_DENIED");
  await cluster.admin(TopicService).updateTopic(update);
  const [own, foreign] = ["own/1", "foreign/1"].map((key) => ({ key: Buffer.from(key) }));
  for (const server of [0, 1]) {
    const log = cluster.client(LogService, secret, server);
    await log.produce({ topic, records: [{ ...own, ttl: { seconds: 60n } }, { ...foreign }] });
    // 0 would exempt the key from the topic's setting.
    for (const seconds of [0n, 3_600n]) {
      const records = [{ ...own }, { ...foreign, ttl: { seconds } }];
      await failsWith(log.produce({ topic, records }), "ACCESS_DENIED");
    }
  }
  const { records } = await cluster
    .admin(LogService)
    .consume({ topic, consistency: ReadConsistency.LINEARIZABLE });
  const ttls = records.map(({ record }) => Number(record?.ttl?.seconds));
  assert.deepEqual(
    ttls.toSorted((left, right) => left - right),
    [60, 60, 3_600, 3_600],
  );
});

test("delete on a key is enough to await its erasure, but not to hurry that of others", async () => {
  const { cluster } = matrix;
  const topic = "erasing";
  await cluster.admin(TopicService).createTopic({ topic });
  await cluster.admin(LogService).produce({ topic, records: [{ key: Buffer.from(KEY) }] });
  const secret = await cluster.createToken("eraser", [{ may: ["delete"], topic, key: KEY }]);
  for (const server of [0, 1]) {
    const log = cluster.client(LogService, secret, server);
    const request = { topic, erase: true };
    await failsWith(log.deleteKeys({ ...request, keyPrefix: Buffer.from(KEY) }), "ACCESS_DENIED");
    const topics = cluster.client(TopicService, secret, server);
    await failsWith(topics.eraseDeletedKeys({ topic }), "ACCESS_DENIED");
    const { keyCount } = await log.deleteKeys({ ...request, key: Buffer.from(KEY) });
    assert.equal(keyCount, server === 0 ? 1n : 0n);
  }
});

test("a cut shows nothing of the topics that its caller may not consume", async () => {
  const { cluster } = matrix;
  const scene = await matrix.newScene();
  await scene.ensureTransaction();
  await cluster.admin(TopicService).createTopic({ topic: "plain" });
  const tokenFor = (name: string, topic: string) =>
    cluster.createToken(name, [{ may: ["consume"], topic }]);
  const one = await tokenFor("cut-one", scene.name);
  const both = await tokenFor("cut-both", "guarded*");
  const plain = await tokenFor("cut-plain", "plain");
  for (const server of [0, 1]) {
    const as = (secret: string) => cluster.client(BackupService, secret, server);
    const { cut, read } = await takeCutWith(as(one), scene.name);
    assert.deepEqual([cut.partitions.map(({ name }) => name), cut.hasHidden], [[scene.name], true]);
    assert.equal((await as(plain).takeCut({ topics: [scene.name] })).cut.length, 0);
    await failsWith(as(plain).readCut(read), "ACCESS_DENIED");
    assert.equal((await as(plain).readCut({ ...read, topic: "plain" })).totalBytes, 0n);
    await failsWith(as(one).readCut({ ...read, position: 2n ** 63n }), "FIELD_INVALID");
    assert.ok((await as(one).readCut(read)).totalBytes > 0n);
    // The flag is the same if the hidden topics have no transactions.
    assert.equal((await takeCutWith(as(both), scene.name)).cut.hasHidden, true);
  }
  assert.equal((await takeCutWith(cluster.admin(BackupService), scene.name)).cut.hasHidden, false);
});

/** Ways to lose the guard of a method. The second one checks the caller but forgets the topic. */
function weakenings(guardName: string): readonly AccessRule[] {
  const needs = ACCESS_RULES[guardName] ?? assert.fail(guardName);
  const removed = { needs: "nothing" } as const;
  if (needs.needs === "topic") return [removed, { needs: "some topic", action: needs.action }];
  if (needs.needs === "sight") return [removed, { needs: "some sight" }];
  return needs.needs === "nothing" ? [] : [removed];
}

test("the matrix fails when the guard of any one entrance is removed or forgets the topic", {
  ...fromTier("release"),
  timeout: 300_000,
}, async (t) => {
  const table = ACCESS_RULES as Record<string, AccessRule>;
  const survivors: string[] = [];
  let count = 0;
  for (const entrance of ROWS) {
    const original = table[entrance.guardName] ?? assert.fail(entrance.guardName);
    for (const weaker of weakenings(entrance.guardName)) {
      const scene = await matrix.newScene();
      table[entrance.guardName] = weaker;
      const faults = await matrix.checkRefusals(entrance, scene, 1).finally(() => {
        table[entrance.guardName] = original;
      });
      count += 1;
      if (faults.length === 0) survivors.push(`${entrance.name} with "${weaker.needs}"`);
    }
  }
  assert.deepEqual(survivors, []);
  t.diagnostic(`${count} weakened guards were noticed; ${matrix.requestCount} requests in all`);
});

test("every Kafka API has a case, and only valid credentials authenticate", async () => {
  const { apiKeys } = await (await kafka.connect(0)).call(API_VERSIONS, {}, 0);
  const covered = [...HANDSHAKE_APIS, ...KAFKA_CASES.map(({ spec }) => spec)].map(({ key }) => key);
  assert.deepEqual(new Set(apiKeys.map(({ apiKey }) => apiKey)), new Set(covered));
  for (const kind of ["token", "jwt", "policy"] as const) {
    const secret = matrix.cluster.credential(kind, "expired").headers["authorization"]?.slice(7);
    const { errorCode } = await (await kafka.connect(1)).authenticate(secret ?? assert.fail());
    assert.equal(errorCode, KAFKA_CODES.SASL_AUTHENTICATION_FAILED);
  }
});

for (const row of KAFKA_ROWS) {
  test(`kafka/${row.name} needs: ${row.rule}`, async () => {
    const scene = await kafka.scene(row);
    kafka.spoil(row);
    const snapshot = async () => (row.changes ? await kafka.snapshot(scene) : "");
    const before = await snapshot();
    assert.deepEqual(await kafka.checkRefusals(row, scene), []);
    assert.deepEqual(await kafka.checkExpired(row, scene), []);
    assert.equal(await snapshot(), before, "refused requests changed the state");
    assert.deepEqual(await kafka.checkAllowed(row, scene), []);
    if (row.changes) assert.notEqual(await snapshot(), before);
  });
}

test("without a policy, Kafka's APIs refuse a caller that has no fitting grant at all", async (t) => {
  const { admin, call, connect, token } = await startKafka(t, () => ({ sync: "none" }));
  await call("TopicService/CreateTopic", { topic: "hidden", settings: { partitions: 2 } });
  const reader = await token("reader", { grants: [{ actions: ["ACTION_READ"], topic: "other" }] });
  const client = await connect(admin);
  const { controllerId, topics } = await client.call(METADATA, { topics: [{ name: "hidden" }] });
  const topic = { name: "hidden", topicId: topics[0]?.topicId ?? "", newName: "new" };
  const { identity } = await beginTransaction([client], "empty", topic.name);
  const faults: string[] = [];
  for (const row of KAFKA_ROWS.filter(({ rule }) => rule !== "identity")) {
    const group = row.group ? await createGroup(client, row.group, topic.name) : NO_GROUP;
    const subject = { ...topic, ...group, ...identity, brokerId: controllerId };
    for (const header of row.rule === "some sight" ? [undefined] : [undefined, reader]) {
      const answer = await answerOf(row.send(await connect(header), subject));
      faults.push(
        ...faultsOfRefusal(row, subject, answer, true).map((one) => `${row.name}: ${one}`),
      );
    }
  }
  assert.deepEqual(faults, []);
});

test("a revoked token ends its Kafka connections, whatever the API", async () => {
  const scene = await kafka.scene();
  assert.deepEqual(await kafka.checkRevoked(KAFKA_ROWS, scene), []);
});

test("a revoked grant ends a Fetch that waits", async () => {
  const { cluster } = matrix;
  const { name: topic } = (await kafka.scene()).scene;
  const name = "kafka-reader";
  await cluster.grant(name, [{ may: ["consume"], topic }]);
  const reader = { name, headers: {}, certificate: await cluster.issuer.certificate(name) };
  const clients = await Promise.all([0, 1].map((server) => kafka.clientOf(server, reader)));
  const fetchAll = (maxWaitMs: number) =>
    clients.map((client) => fetchFrom(client, topic, 50, { partition: PARTITION, maxWaitMs }));
  const leader = (await Promise.all(fetchAll(0))).findIndex(({ errorCode }) => errorCode === 0);
  const waiting = Promise.all(fetchAll(60_000));
  await cluster.admin(AccessService).revokeAccess({ name });
  await waiting;
  const next = await Promise.all(fetchAll(0));
  assert.equal(next[leader]?.errorCode, KAFKA_CODES.TOPIC_AUTHORIZATION_FAILED);
});

test(
  "the matrix fails when the guard of a Kafka API is removed or forgets the topic",
  fromTier("release"),
  async () => {
    const table = ACCESS_RULES as Record<string, AccessRule>;
    // These apply only after the API has checked the caller in the same way.
    const seen = new Set([
      "kafka/DescribeBrokerConfigs",
      "kafka/GetGroup",
      "kafka/MoveGroup",
      "kafka/UpdateGroup",
    ]);
    const survivors: string[] = [];
    for (const row of KAFKA_ROWS) {
      for (const guardName of row.guardNames.filter((name) => !seen.has(name))) {
        seen.add(guardName);
        const original = table[guardName] ?? assert.fail(guardName);
        for (const weaker of weakenings(guardName)) {
          const scene = await kafka.scene(row);
          table[guardName] = weaker;
          const faults = await kafka.checkRefusals(row, scene);
          if (faults.length === 0) faults.push(...(await kafka.checkExpired(row, scene)));
          table[guardName] = original;
          if (faults.length === 0) survivors.push(`${guardName} with "${weaker.needs}"`);
          kafka.spoil(row);
        }
      }
    }
    assert.deepEqual(survivors, []);
  },
);
