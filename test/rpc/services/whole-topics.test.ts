// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { startKafka } from "../../kafka/support/server.ts";

// Goal: requests name a partitioned topic like any other, with or without the deprecated `include_partitions`.

const topic = "events";

for (const fields of [{}, { includePartitions: true }]) {
  test(`a partitioned topic is served as a whole, with the fields ${JSON.stringify(fields)}`, async (t) => {
    const { call, server } = await startKafka(t, () => ({ sync: "none" }));
    await call("TopicService/CreateTopic", { topic, settings: { partitions: 3 } });
    for (const method of ["CreateGroup", "GetGroup", "UpdateGroup", "MoveGroup", "ListAside"])
      assert.equal(
        (await call(`GroupService/${method}`, { topic, group: "g", ...fields })).outcome,
        "ok",
        method,
      );
    assert.equal((await call("GroupService/ListGroups", { topic, ...fields })).outcome, "ok");

    const { body, outcome } = await call("TopicService/GetTopic", { topic, ...fields });
    const found = [outcome, (body["partitions"] as unknown[] | undefined)?.length];
    assert.deepEqual(found, ["ok", 3]);

    for (const args of [
      ["produce", topic, "--partition", "2", "--message", "two"],
      ["topic", "get", topic, "--partition", "2"],
      ["topic", "get", topic],
    ]) {
      const { code, stderr } = await server.run(args);
      assert.equal(code, 0, stderr);
    }
    const { stdout } = await server.run(["consume", topic, "--partition", "2", "--format", "%v"]);
    assert.equal(stdout.toString(), "two");
  });
}
