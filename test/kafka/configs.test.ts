// @runtimes bun

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { CONFIGS } from "../../src/kafka/admin/config-table.ts";
import { METADATA } from "../../src/kafka/gen/messages.ts";
import {
  alter,
  BROKER_RESOURCE,
  type Configs,
  createTopic,
  describe,
  entriesOf,
} from "./support/admin.ts";
import { startKafka } from "./support/server.ts";

const LONG_MAX = "9223372036854775807";
const [APPEND, SUBTRACT] = [2, 3];

test("Kafka's topic settings", async (t) => {
  const { call, connect } = await startKafka(t, () => ({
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
  const nativeOf = async (topic: string) => {
    const { body } = await call("TopicService/GetTopic", { topic });
    return (body["topic"] as { settings?: object }).settings ?? {};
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
      [{ "max.compaction.lag.ms": "2000" }, { compactionMaxLag: "2s", conflictWindowRecords: 1 }],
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
      ["message.timestamp.type", "LogAppendTime"],
      ["message.timestamp.before.max.ms", "1000"],
      ["message.timestamp.after.max.ms", "3600000"],
      ["unclean.leader.election.enable", "true"],
      ["remote.storage.enable", "true"],
      ["max.compaction.lag.ms", "5000"],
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

  await t.test("never switch retention on while the policy is compact", async () => {
    const topic = await create({ "cleanup.policy": "compact" });
    const compact = { "cleanup.policy": "compact", "retention.ms": "-1", "retention.bytes": "-1" };
    const after = async (configs: Configs, code = 0) => {
      assert.equal((await alter(client, topic, configs)).errorCode, code);
      return (await describe(client, topic)).own;
    };
    assert.deepEqual(await after({ "retention.ms": "5000" }, CODES.INVALID_CONFIG), compact);
    assert.deepEqual(await after({ "retention.ms": null }), compact);
    const policy = (operation: number) => ({ "cleanup.policy": { operation, value: "delete" } });
    assert.deepEqual(await after({ ...policy(APPEND), "retention.ms": "5000" }), {
      ...{ ...compact, "cleanup.policy": "compact,delete", "retention.ms": "5000" },
    });
    assert.deepEqual(await after(policy(SUBTRACT)), compact);
    // MirrorMaker deletes every setting that has its default at the source.
    const defaults = Object.fromEntries([...CONFIGS.keys()].map((name) => [name, null]));
    assert.deepEqual(await after({ ...defaults, "cleanup.policy": "compact" }), compact);
    assert.deepEqual(await after(defaults), {});
  });

  await t.test("AlterConfigs resets only the settings that Kafka has names for", async () => {
    const kept = { replicationFactor: 2, stampWriter: true, maxSegmentRecords: 9, maxDelay: "5s" };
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
    const expected = { "auto.create.topics.enable": "false", "log.retention.ms": "3600000" };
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
    [...CONFIGS.keys()].filter((name) => !page.includes(`\`${name}\``)),
    [],
  );
});
