// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { allPartitions } from "../../../src/base/partitions.ts";
import { cursorCovers } from "../../../src/sdk/read/cursor-covers.ts";
import { COUNT, failsWith, keysIn, simulated } from "./partitioned-clients.ts";

const topic = "events";

test("a limit that is lowered during the request for a split leaves every partition a share", () =>
  simulated(1, 1, async (world) => {
    const { groups, topics } = world.rpc;
    const names = { topic, group: "g" };
    await groups.createGroup({ ...names, settings: { maxConcurrency: 2 * COUNT } });
    const splitting = topics.addPartitions({ topic, partitions: 2 * COUNT });
    const handle = world.cluster.nodeOf(world.leaderOf(0))?.topics.topic("events~0");
    while (handle?.isGrowing !== true) await world.sleep(0.05);
    const lowered = {
      settings: { maxConcurrency: COUNT },
      updateMask: { paths: ["max_concurrency"] },
    };
    await failsWith(groups.updateGroup({ ...names, ...lowered }), "SETTING_INVALID");
    await splitting;
    for (const partition of allPartitions(2 * COUNT)) {
      const { group } = await groups.getGroup({ ...names, topic: `${topic}~${partition}` });
      assert.equal(group?.settings?.maxConcurrency, 2 * COUNT, `partition ${partition}`);
    }
  }));

test("a split is refused if a lower limit has not reached partition 0", () =>
  simulated(2, 1, async (world) => {
    const { groups, topics } = world.rpc;
    await groups.createGroup({ topic, group: "g", settings: { maxConcurrency: 2 * COUNT } });
    const second = world.cluster.nodeOf(world.leaderOf(1))?.topics.topic("events~1");
    await second?.groups.update("g", { concurrencyMax: COUNT }, []);
    const splitting = topics.addPartitions({ topic, partitions: 2 * COUNT });
    await failsWith(splitting, "SPLIT_BLOCKED", /consumer group "g" in "events~1"/);
  }));

test("the server's cursors cover an append from before a split only once the record has been read", () =>
  simulated(3, 1, async (world) => {
    const { log, topics } = world.rpc;
    const { cursor: start } = await log.consume({ topic });
    const appended: { key: string; partition: number; offset: number }[] = [];
    for (const partition of allPartitions(COUNT)) {
      for (const [offset, key] of keysIn(partition).slice(0, 4).entries()) {
        // A message of a stream holds only a few such records.
        await world.produce([key], "v".repeat(100_000));
        appended.push({ key, partition, offset });
      }
    }
    await topics.addPartitions({ topic, partitions: 2 * COUNT });
    const read = new Set<string>();
    /** @returns whether the cursor covers all */
    const check = ({
      cursor,
      records,
    }: Pick<Awaited<ReturnType<typeof log.consume>>, "cursor" | "records">) => {
      for (const { record } of records) read.add(`${Buffer.from(record?.key ?? [])}`);
      const covered = appended.filter((one) => cursorCovers(cursor, one));
      assert.deepEqual(
        covered.filter(({ key }) => !read.has(key)),
        [],
        cursor,
      );
      return covered.length === appended.length;
    };

    let page = await log.consume({ topic, maxRecords: 1 });
    while (!check(page)) page = await log.consume({ topic, cursor: page.cursor, maxRecords: 1 });

    read.clear();
    assert.ok(!check(await log.consume({ topic: "events~0", cursor: start })));

    read.clear();
    for await (const message of log.consumeStream({ topic })) if (check(message)) break;
  }));
