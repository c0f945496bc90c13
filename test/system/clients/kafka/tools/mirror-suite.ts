/** MirrorMaker 2 migrates the records, settings and group offsets of a real Kafka, with the recipe of the guide. */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import {
  DELETE_RECORDS,
  DESCRIBE_CONFIGS,
  INCREMENTAL_ALTER_CONFIGS,
  OFFSET_COMMIT,
} from "../../../../../src/kafka/gen/messages.ts";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { installFrameworks, JavaPrograms } from "./java.ts";
import { startKafka } from "./kafka-broker.ts";
import { writeRecipe } from "./recipes.ts";
import { numbered, produceLines, readLines } from "./records.ts";
import { committedOffsets, createTopic, request } from "./requests.ts";

const TOPIC_RESOURCE = 2;
const SETTINGS = {
  orders: { "retention.ms": "86400000", "retention.bytes": "1073741824" },
  Customer_Profiles: { "cleanup.policy": "compact", "delete.retention.ms": "3600000" },
} as const;
/** The records that each of the two partitions of `orders` gets. */
const ORDER_COUNT = 200;
/** Kafka has deleted this many records of partition 0, so its offsets are higher than proglog's. */
const DELETED_COUNT = 50;
const LAGGING_OFFSET = 150;

export const MIRROR_SUITE: Suite = {
  sizes: [1],
  async run(run) {
    await run.check("records, topic settings and group offsets", () =>
      withServers("mirror", { size: run.size }, migrate),
    );
  },
};

async function migrate({ dir }: ClusterProcesses, proglog: string): Promise<void> {
  const java = await installFrameworks();
  await JavaPrograms.during(dir, async (programs) => {
    const kafka = await startKafka(programs, join(dir, "kafka"));
    await fill(programs, kafka);
    const config = writeRecipe("mirror.properties", { dir, proglog, kafka });
    appendFileSync(config, "sync.topic.configs.interval.seconds=5\n");
    programs.start("mirror", java, ["org.apache.kafka.connect.mirror.MirrorMaker", config]);

    for (const [topic, settings] of Object.entries(SETTINGS)) {
      const records = await recordsOf(kafka, topic);
      assert.ok(records.length > 0, `Kafka has no records in ${topic}`);
      await programs.eventually(`the records of ${topic}`, async () => {
        assert.deepEqual(await recordsOf(proglog, topic), records);
      });
      assert.partialDeepStrictEqual(await settingsOf(proglog, topic), settings);
    }

    await programs.eventually("the translated offsets", async () => {
      const ends = [ORDER_COUNT - DELETED_COUNT, ORDER_COUNT];
      assert.deepEqual(await committedOffsets(proglog, "current", "orders", 2), ends);
      // MirrorMaker 2 translates older offsets only approximately, and rounds them down.
      const [lagging = -1] = await committedOffsets(proglog, "lagging", "orders", 1);
      assert.ok(lagging > 0 && lagging <= LAGGING_OFFSET - DELETED_COUNT, `Got ${lagging}`);
    });

    const change = { name: "retention.ms", configOperation: 0, value: "172800000" };
    const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: "orders", configs: [change] }];
    await request(kafka, INCREMENTAL_ALTER_CONFIGS, { resources }, 1);
    await programs.eventually("the changed setting", async () => {
      assert.equal((await settingsOf(proglog, "orders"))[change.name], change.value);
    });
  });
}

async function fill(programs: JavaPrograms, kafka: string): Promise<void> {
  await createTopic(kafka, "orders", 2, SETTINGS.orders);
  await createTopic(kafka, "Customer_Profiles", 1, SETTINGS.Customer_Profiles);
  for (const partition of ["0", "1"]) {
    const orders = numbered(ORDER_COUNT, (index) => `order-${partition}-${index}:placed ${index}`);
    const options = ["-p", partition, "-K:", "-H", "origin=shop", "-z", "lz4"];
    await produceLines(kafka, "orders", orders, options);
  }
  // With -Z, an empty value is a tombstone.
  await produceLines(kafka, "Customer_Profiles", ["ada:new", "bob:new", "eve:"], ["-K:", "-Z"]);
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, offset: DELETED_COUNT }] }];
  await request(kafka, DELETE_RECORDS, { topics, timeoutMs: 10_000 }, 2);

  const groups = { current: [ORDER_COUNT, ORDER_COUNT], lagging: [LAGGING_OFFSET] };
  for (const [groupId, offsets] of Object.entries(groups)) {
    const partitions = offsets.map((committedOffset, partitionIndex) => {
      return { partitionIndex, committedOffset };
    });
    const committed = () => committedOffsets(kafka, groupId, "orders", offsets.length);
    // Kafka creates its topic of offsets when a client first looks for a coordinator.
    await programs.eventually("Kafka's coordinator", committed);
    await request(kafka, OFFSET_COMMIT, { groupId, topics: [{ name: "orders", partitions }] }, 8);
    assert.deepEqual(await committed(), offsets);
  }
}

/** Returns the partition, key, value size, value, timestamp and headers of each record, in the order of each partition. */
async function recordsOf(address: string, topic: string): Promise<string[]> {
  const lines = await readLines(address, topic, "%p %k %S %s %T %h");
  return lines.sort((left, right) => Number.parseInt(left, 10) - Number.parseInt(right, 10));
}

async function settingsOf(address: string, topic: string): Promise<Record<string, string | null>> {
  const resources = [
    { resourceType: TOPIC_RESOURCE, resourceName: topic, configurationKeys: null },
  ];
  const { results } = await request(address, DESCRIBE_CONFIGS, { resources }, 4);
  return Object.fromEntries(results[0]?.configs.map(({ name, value }) => [name, value]) ?? []);
}
