// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { DESCRIBE_LOG_DIRS, LIST_CONFIG_RESOURCES } from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { alter, createTopic, TOPIC_RESOURCE } from "./support/admin.ts";
import { batchOf, produce } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { GROUP_RESOURCE } from "./support/shares.ts";

test("a caller gets the sizes and names of only those topics and groups that it may know", async (t) => {
  const { admin, connect, token } = await startKafka(t);
  const grants = [{ actions: ["ACTION_CONSUME"], topic: "shown" }];
  const client = await connect(await token("reader", { grants }));
  const operator = await connect(admin);
  for (const name of ["shown", "hidden"]) {
    await createTopic(operator, name, { numPartitions: 3 });
    await alter(operator, name, { "proglog.order": "none" }, { resourceType: GROUP_RESOURCE });
  }
  await produce(operator, "shown", batchOf(["x".repeat(50_000)]), 1);

  const topics = ["shown", "shown", "shown~1", "hidden", "missing"].map((topic, at) => ({
    topic,
    partitions: [at === 1 ? 1 : 0, 7],
  }));
  const sizes = async () => {
    const [dir] = (await client.call(DESCRIBE_LOG_DIRS, { topics })).results;
    assert.deepEqual([dir?.totalBytes, dir?.usableBytes], [-1, -1]);
    return dir?.topics
      .flatMap(({ name, partitions }) =>
        partitions.map((one) => `${name} ${one.partitionIndex} ${one.partitionSize > 50_000}`),
      )
      .join();
  };
  await eventually("the size of the record", sizes, { is: "shown 0 false,shown 1 true" });
  const [own] = (await client.call(DESCRIBE_LOG_DIRS, { topics: null })).results;
  assert.deepEqual(
    own?.topics.map(({ name }) => name),
    ["shown"],
  );
  const [all] = (await operator.call(DESCRIBE_LOG_DIRS, { topics: null })).results;
  assert.deepEqual(
    all?.topics.map(({ partitions }) => partitions.length),
    [1, 3, 3],
  );
  assert.ok(all.usableBytes > 0 && all.usableBytes <= all.totalBytes);

  const types = [TOPIC_RESOURCE, GROUP_RESOURCE];
  const listed = await client.call(LIST_CONFIG_RESOURCES, { resourceTypes: [...types, ...types] });
  assert.deepEqual(
    listed.configResources,
    types.map((resourceType) => ({ resourceName: "shown", resourceType })),
  );
});
