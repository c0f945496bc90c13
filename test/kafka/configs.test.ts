// @runtimes bun

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { DESCRIBE_CONFIGS, METADATA } from "../../src/kafka/gen/messages.ts";
import { KAFKA_CONFIG_NAMES } from "../../src/topics/definitions/kafka-configs.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import {
  alter,
  BROKER_RESOURCE,
  type Configs,
  createTopic,
  deleteRecords,
  describe,
  entriesOf,
  TOPIC_RESOURCE,
} from "./support/admin.ts";
import { startKafka } from "./support/server.ts";

const LONG_MAX = "9223372036854775807";
const TYPE = "compression.type";
const [APPEND, SUBTRACT] = [2, 3];

test("Kafka's topic settings", async (t) => {
  const { call, connect, server } = await startKafka(t, () => ({
    "topic-retention-age": "1h",
    sync: "none",
  }));
  const client = await connect();
  let count = 0;
  const create = async (configs: Configs) => {
    count += 1;
    const created = await createTopic(client, `t${count}`, { configs: entriesOf(configs) });
    assert.equal(created.errorMessage, null);
    return created.name;
  };
  const settingsOf = async (topic: string) => {
    const { body } = await call("TopicService/GetTopic", { topic });
    return (
      (body["topic"] as { settings?: { compression?: boolean; partitioning?: string } }).settings ??
      {}
    );
  };
  const nativeOf = async (topic: string) => {
    const { compression: _, partitioning: __, ...others } = await settingsOf(topic);
    return others;
  };
  const OFF = { retentionAge: "0s", retentionBytes: "0" };

  await t.test("are stored in ours", async () => {
    const cases: readonly (readonly [Configs, object])[] = [
      [
        { "retention.ms": "0", "retention.bytes": "0" },
        { retentionAge: "1s", retentionBytes: "1" },
      ],
      [{ "retention.ms": "-1", "retention.bytes": "-1" }, OFF],
      [{ "retention.ms": LONG_MAX, "retention.bytes": LONG_MAX }, OFF],
      [
        { "cleanup.policy": "compact", "retention.ms": "5000" },
        { compaction: true, ...OFF },
      ],
      [{ "cleanup.policy": "" }, { compaction: false, ...OFF }],
      [
        { "cleanup.policy": "delete, compact", "retention.ms": " 5000" },
        { compaction: true, retentionAge: "5s" },
      ],
      [
        { "min.compaction.lag.ms": "1", "delete.retention.ms": "0" },
        { compactionMinLag: "1s", deletionRetention: "0s" },
      ],
      [{ "max.compaction.lag.ms": LONG_MAX }, { compactionMaxLag: "0s" }],
      [{ "max.compaction.lag.ms": "2000" }, { compactionMaxLag: "2s" }],
      [
        { "segment.bytes": "2147483647", "max.message.bytes": "2048" },
        { maxSegmentBytes: 2 ** 30, maxRecordBytes: 2048 },
      ],
      [{ "message.timestamp.type": "CreateTime", "message.timestamp.after.max.ms": LONG_MAX }, {}],
      [{ "segment.ms": "600000", "compression.type": "lz4", "min.insync.replicas": "2" }, {}],
      [{ "unclean.leader.election.enable": "FALSE", "min.cleanable.dirty.ratio": "0.01" }, {}],
    ];
    for (const [configs, expected] of cases)
      assert.deepEqual(await nativeOf(await create(configs)), expected, JSON.stringify(configs));
  });

  await t.test("are refused if they are unknown, malformed or cannot be honoured", async () => {
    const topic = await create({});
    const cases = [
      ["retention.hours", "1"],
      ["constructor", "1"],
      ["retention.ms", "-2"],
      ["retention.ms", "1e3"],
      ["retention.ms", ""],
      ["retention.ms", "9223372036854775808"],
      ["cleanup.policy", "compact,drop"],
      ["max.message.bytes", "100"],
      ["max.message.bytes", "2147483647"],
      ["min.insync.replicas", "3"],
      ["max.decompressed.message.bytes", "2000"],
      ["message.timestamp.type", "AppendTime"],
      ["message.timestamp.before.max.ms", "1000"],
      ["message.timestamp.after.max.ms", "3600000"],
      ["unclean.leader.election.enable", "true"],
      ["remote.storage.enable", "true"],
      ["message.format.version", "x".repeat(33)],
      ["leader.replication.throttled.replicas", "0:1,\u001b"],
      ["preallocate", "maybe"],
      ["min.cleanable.dirty.ratio", "2"],
    ] as const;
    for (const [name, value] of cases) {
      const refused = await alter(client, topic, { "segment.bytes": "5000", [name]: value });
      assert.equal(refused.errorCode, CODES.INVALID_CONFIG, `${name}=${value}`);
      assert.ok(refused.errorMessage?.includes(name));
    }
    const tried = await alter(client, topic, { "retention.ms": "5000" }, { validateOnly: true });
    assert.equal(tried.errorCode, 0);
    assert.deepEqual(await nativeOf(topic), {});
  });

  const ownAfter = async (topic: string, configs: Configs) => {
    assert.equal((await alter(client, topic, configs)).errorMessage, null);
    return (await describe(client, topic)).own;
  };
  const GIVEN = {
    "cleanup.policy": "delete,compact",
    "retention.ms": "0",
    "retention.bytes": LONG_MAX,
    "segment.ms": "3600000",
    "segment.bytes": "2147483647",
    "compression.type": "lz4",
    "min.cleanable.dirty.ratio": "0.1",
    "min.insync.replicas": "2",
    "message.format.version": "3.0-IV1",
  };

  await t.test("read back as they were set, in Kafka's notation", async () => {
    const topic = await create(GIVEN);
    assert.deepEqual((await describe(client, topic)).own, GIVEN);
    const loose = {
      "min.cleanable.dirty.ratio": "0.00010",
      preallocate: "TRUE",
      "flush.ms": "+07",
    };
    assert.deepEqual(await ownAfter(topic, loose), {
      ...GIVEN,
      "min.cleanable.dirty.ratio": "1.0E-4",
      preallocate: "true",
      "flush.ms": "7",
    });
    await alter(client, topic, { "min.cleanable.dirty.ratio": "1" }, { isComplete: true });
    const { all, own } = await describe(client, topic);
    assert.deepEqual(own, { "min.cleanable.dirty.ratio": "1.0" });
    assert.equal(Object.keys(all).length, 37, "as many as Kafka 4.4 describes");

    const name = "leader.replication.throttled.replicas";
    await ownAfter(topic, { [name]: { operation: APPEND, value: "0:1, 0:2" } });
    await ownAfter(topic, { [name]: { operation: APPEND, value: "0:2,1:3" } });
    const left = await ownAfter(topic, { [name]: { operation: SUBTRACT, value: "0:1" } });
    assert.equal(left[name], "0:2,1:3");
  });

  await t.test("name their source", async () => {
    const resourceName = await create({ "segment.ms": "5" });
    const configurationKeys = ["retention.ms", "retention.bytes", "segment.ms"];
    const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys }];
    const { results } = await client.call(DESCRIBE_CONFIGS, { resources, includeSynonyms: true });
    assert.deepEqual(
      results[0]?.configs.map(({ configSource, synonyms }) => [
        configSource,
        ...synonyms.map(({ name, source, value }) => `${source} ${name}=${value}`),
      ]),
      [
        [4, "4 log.retention.ms=3600000"],
        [5, "5 log.retention.bytes=-1"],
        [1, "1 segment.ms=5", "5 log.roll.ms=604800000"],
      ],
    );
  });

  await t.test(
    "keep retention limits that apply only while the policy includes delete",
    async () => {
      const topic = await create({ "cleanup.policy": "compact" });
      assert.deepEqual((await describe(client, topic)).own, { "cleanup.policy": "compact" });
      const kept = { "cleanup.policy": "compact", "retention.ms": "5000" };
      assert.deepEqual(await ownAfter(topic, { "retention.ms": "5000" }), kept);
      assert.deepEqual(await nativeOf(topic), { compaction: true, ...OFF });
      assert.equal((await deleteRecords(client, topic, 0))[0], CODES.POLICY_VIOLATION);

      const policy = (operation: number) => ({ "cleanup.policy": { operation, value: "delete" } });
      const both = { "cleanup.policy": "compact,delete" };
      assert.deepEqual(await ownAfter(topic, policy(APPEND)), { ...kept, ...both });
      assert.deepEqual(await nativeOf(topic), { compaction: true, retentionAge: "5s" });
      assert.deepEqual(await ownAfter(topic, policy(SUBTRACT)), kept);
      assert.deepEqual(await nativeOf(topic), { compaction: true, ...OFF });

      const unlimited = { ...both, "retention.ms": "-1" };
      assert.deepEqual(await ownAfter(topic, unlimited), unlimited);
      assert.equal((await deleteRecords(client, topic, 0))[0], 0);

      // MirrorMaker deletes every setting that has its default at the source.
      const defaults = Object.fromEntries(KAFKA_CONFIG_NAMES.map((name) => [name, null]));
      const compact = { "cleanup.policy": "compact" };
      assert.deepEqual(await ownAfter(topic, { ...defaults, ...compact }), compact);
      assert.deepEqual(await nativeOf(topic), { compaction: true, ...OFF });
      assert.deepEqual(await ownAfter(topic, defaults), {});
      assert.deepEqual(await nativeOf(topic), {});
    },
  );

  await t.test("follow changes through our own API", async () => {
    const topic = await create({ "cleanup.policy": "compact", "retention.ms": "5000" });
    const update = async (settings: object) => {
      await call("TopicService/UpdateTopic", { topic, settings });
      return (await describe(client, topic)).own;
    };
    const limited = {
      "cleanup.policy": "compact,delete",
      "retention.ms": "9000",
      "retention.bytes": "-1",
    };
    assert.deepEqual(await update({ retentionAge: "9s" }), limited);
    assert.deepEqual(await update({ compaction: false }), {
      ...limited,
      "cleanup.policy": "delete",
    });
    await ownAfter(topic, { "cleanup.policy": "compact" });
    assert.deepEqual(await ownAfter(topic, { "cleanup.policy": "compact,delete" }), limited);

    // A config that is written past the checks of Kafka's protocol is not described as if it applied.
    await call("TopicService/UpdateTopic", { topic, kafkaConfigs: ["remote.storage.enable=true"] });
    assert.deepEqual((await describe(client, topic)).own, limited);
    for (const config of ["retention.hours=1", `segment.ms=${"1".repeat(33)}`]) {
      const refused = await call("TopicService/UpdateTopic", { topic, kafkaConfigs: [config] });
      assert.equal(refused.body["code"], "invalid_argument");
    }
  });

  await t.test("compression.type and our setting agree, whichever API changes them", async () => {
    const stateOf = async (topic: string) => {
      const { all, own } = await describe(client, topic);
      return [(await settingsOf(topic)).compression, all[TYPE], own[TYPE]];
    };
    const DEFAULT = [true, "producer", undefined];
    const UNSET = [undefined, "uncompressed", undefined];
    const UNCOMPRESSED = [false, "uncompressed", "uncompressed"];
    assert.deepEqual(await stateOf(await create({ [TYPE]: "uncompressed" })), UNCOMPRESSED);
    const topic = await create({});
    assert.deepEqual(await stateOf(topic), DEFAULT);
    const kafka = (value: string | null) => () => ownAfter(topic, { [TYPE]: value });
    const ours = (flag: string) => () => server.run(["topic", "update", topic, flag]);
    const steps = [
      [kafka("uncompressed"), UNCOMPRESSED],
      [kafka(null), DEFAULT],
      [kafka("producer"), [true, "producer", "producer"]],
      [kafka("zstd"), [true, "zstd", "zstd"]],
      [ours("--compression=on"), [true, "zstd", "zstd"]],
      [ours("--compression=off"), UNCOMPRESSED],
      [ours("--compression=on"), DEFAULT],
      [kafka("uncompressed"), UNCOMPRESSED],
      [ours("--compression=on"), DEFAULT],
      [kafka("lz4"), [true, "lz4", "lz4"]],
      [ours("--reset=compression"), UNSET],
      [kafka(null), UNSET],
      [() => alter(client, topic, {}, { isComplete: true }), UNSET],
    ] as const;
    for (const [at, [change, expected]] of steps.entries()) {
      await change();
      assert.deepEqual(await stateOf(topic), expected, `step ${at}`);
    }
  });

  await t.test("describe a bound on compaction only where it holds", async () => {
    await call("TopicService/CreateTopic", { topic: "spared", settings: { compaction: true } });
    const bounds = async () => {
      const { all } = await describe(client, "spared");
      return [all["max.compaction.lag.ms"], all["segment.ms"]];
    };
    assert.deepEqual(await bounds(), [LONG_MAX, LONG_MAX]);
    await ownAfter("spared", { "max.compaction.lag.ms": "5000" });
    assert.deepEqual(await bounds(), ["5000", "604800000"]);
    await ownAfter("spared", { "min.compaction.lag.ms": "9000" });
    assert.deepEqual(await bounds(), ["9000", "604800000"]);
    const below = await alter(client, "spared", { "max.compaction.lag.ms": "8000" });
    assert.equal(below.errorCode, CODES.INVALID_CONFIG);
  });

  await t.test("are restored from a backup", async () => {
    const { name } = await createTopic(client, "saved", {
      numPartitions: 2,
      configs: entriesOf(GIVEN),
    });
    const directory = makeDirectory();
    t.after(() => removeDirectory(directory));
    const archive = join(directory, "archive");
    assert.equal((await server.run(["backup", archive, name])).code, 0);
    assert.equal((await server.run(["restore", archive, name, "--as", "copy"])).code, 0);
    const unlimited = { ...GIVEN, "cleanup.policy": "delete", "retention.ms": "-1" };
    assert.deepEqual((await describe(client, "copy")).own, unlimited);
    assert.equal((await server.run(["topic", "delete", name, "--yes"])).code, 0);
    assert.equal((await server.run(["restore", archive, name])).code, 0);
    assert.deepEqual((await describe(client, name)).own, GIVEN);
  });

  await t.test("AlterConfigs resets only the settings that Kafka has names for", async () => {
    const kept = {
      ...{ replicationFactor: 2, stampWriter: true, maxSegmentRecords: 9, maxDelay: "5s" },
      ...{ keyIndex: "KEY_INDEX_MODE_ON", prefixDelimiter: "/", eraseDeletedKeys: true },
    };
    const settings = { ...kept, retentionAge: "9s", compaction: true };
    await call("TopicService/CreateTopic", { topic: "native", settings });
    await alter(client, "native", { "segment.bytes": "5000" }, { isComplete: true });
    assert.deepEqual(await nativeOf("native"), { ...kept, maxSegmentBytes: 5000 });
  });

  await t.test("what is described can be set again", async () => {
    const { all, own } = await describe(client, await create({}));
    assert.deepEqual([all["retention.ms"], all["cleanup.policy"], own], ["3600000", "delete", {}]);
    assert.deepEqual((await describe(client, await create(all))).all, all);
    assert.equal((await describe(client, "none")).errorCode, CODES.UNKNOWN_TOPIC_OR_PARTITION);
  });

  await t.test("a broker describes its defaults, and refuses changes", async () => {
    const id = `${(await client.call(METADATA, {})).controllerId}`;
    const expected = {
      "auto.create.topics.enable": "false",
      "log.retention.ms": "3600000",
      [TYPE]: "producer",
    };
    const keys = [...Object.keys(expected), "unknown"];
    assert.deepEqual((await describe(client, id, BROKER_RESOURCE, keys)).all, expected);
    assert.equal((await describe(client, "99", BROKER_RESOURCE)).errorCode, CODES.INVALID_REQUEST);
    const changed = await alter(client, id, expected, { resourceType: BROKER_RESOURCE });
    assert.equal(changed.errorCode, CODES.INVALID_REQUEST);
  });
});

test("the manual lists every topic setting", async () => {
  const page = await readFile("docs/reference/kafka-settings.md", "utf8");
  assert.deepEqual(
    KAFKA_CONFIG_NAMES.filter((name) => !page.includes(`\`${name}\``)),
    [],
  );
});
