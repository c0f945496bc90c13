// @runtimes bun

// Goal: a search for offsets in all partitions disturbs neither the server nor other groups.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { PartitionOffsets } from "../../../src/cluster/kafka/partition-offsets.ts";
import { DELETE_GROUPS, DESCRIBE_GROUPS, OFFSET_FETCH } from "../../../src/kafka/gen/messages.ts";
import { createTopic } from "../support/admin.ts";
import { commit } from "../support/groups.ts";
import { startKafka } from "../support/server.ts";

test("searches for offsets", async (t) => {
  const { admin, connect } = await startKafka(t);
  const client = await connect(admin);
  await createTopic(client, "orders", { numPartitions: 4 });
  assert.equal(await commit(client, { groupId: "billing" }, "orders", 1), 0);
  const { find, groups } = PartitionOffsets.prototype;
  t.after(() => void Object.assign(PartitionOffsets.prototype, { find, groups }));

  await t.test("timers run between the groups of one request", async () => {
    const events: string[] = [];
    PartitionOffsets.prototype.find = async function (...args) {
      const found = await find.apply(this, args);
      if (events.push("found") === 1) setTimeout(() => events.push("timer"), 0);
      return found;
    };
    const all = Array.from({ length: 300 }, (_, at) => ({ groupId: `g${at}`, topics: null }));
    await client.call(OFFSET_FETCH, { groups: all }, 8);
    assert.ok(events.slice(0, all.length).includes("timer"));
  });

  await t.test("a request with many groups does not scan all topics for each", async () => {
    let fullScanCount = 0;
    PartitionOffsets.prototype.find = function (group, topics) {
      if (topics === undefined) fullScanCount += 1;
      return find.call(this, group, topics);
    };
    const groupsNames = Array.from({ length: 30 }, (_, at) => `g${at}`);
    await commit(client, { groupId: "g29" }, "orders", 7);
    const all = groupsNames.map((groupId) => ({ groupId, topics: null }));
    const fetched = await client.call(OFFSET_FETCH, { groups: all }, 8);
    assert.equal(fetched.groups.at(-1)?.topics[0]?.partitions[0]?.committedOffset, 7);
    assert.equal((await client.call(DELETE_GROUPS, { groupsNames })).results.at(-1)?.errorCode, 0);
    assert.ok(fullScanCount < groupsNames.length, `${fullScanCount} scans`);
  });

  await t.test("a group is described while the offsets of others are unavailable", async () => {
    PartitionOffsets.prototype.groups = () =>
      Promise.reject(new ProglogError("NO_QUORUM", "Another topic has no leader"));
    const described = await client.call(DESCRIBE_GROUPS, { groups: ["billing", "unknown"] }, 5);
    assert.deepEqual(
      described.groups.map(({ errorCode, groupState }) => `${errorCode} ${groupState}`),
      ["0 Empty", "0 Dead"],
    );
  });
});
