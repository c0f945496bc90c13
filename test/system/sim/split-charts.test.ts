// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { HISTORY_INTERVAL_MS } from "../../../src/cluster/cluster-view.ts";
import { simulated } from "./partitioned-clients.ts";

const RECORDS = [..."abcdefghijkl"].map((key) => ({ key: Buffer.from(key) }));
/** Their splits are spread over one interval, so that a sample falls into some. */
const TOPICS = Array.from({ length: 10 }, (_, at) => `orders-${at}`);

test("the history of a group's lag counts no job twice during a split", () =>
  simulated(
    1,
    1,
    async (world) => {
      const { groups, log, topics } = world.rpc;
      for (const topic of TOPICS) {
        await topics.createTopic({ topic });
        await log.produce({ topic, records: RECORDS });
        await groups.createGroup({ topic, group: "billing" });
      }
      await Promise.all(
        TOPICS.map(async (topic, at) => {
          await world.sleep(Math.round((at * HISTORY_INTERVAL_MS) / TOPICS.length));
          await world.admin.addPartitions(topic, 2);
        }),
      );
      await world.sleep(3 * HISTORY_INTERVAL_MS);
      for (const topic of TOPICS) {
        const request = { topic, group: "billing", includeLagHistory: true };
        const samples = (await groups.getGroup(request)).lagHistory?.samples ?? [];
        const known = samples.flatMap(({ lagRecords }) => lagRecords ?? []);
        assert.deepEqual([...new Set(known)], [BigInt(RECORDS.length)], topic);
      }
    },
    1,
  ));
