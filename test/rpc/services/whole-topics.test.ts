// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { startKafka } from "../../kafka/support/server.ts";

// Goal: no request needs `include_partitions`, except GetTopic until the upgrade is finalized.

const topic = "events";

for (const isFinalized of [true, false]) {
  test(`plain requests name a partitioned topic ${isFinalized ? "after" : "before"} the finalization`, async (t) => {
    if (!isFinalized) t.mock.getter(CatalogueState.prototype, "featureLevel", () => LEVEL_FLOOR);
    const { call, server } = await startKafka(t, () => ({ sync: "none" }));
    await call("TopicService/CreateTopic", { topic, settings: { partitions: 3 } });
    for (const method of ["CreateGroup", "GetGroup", "UpdateGroup", "MoveGroup", "ListAside"])
      assert.equal(
        (await call(`GroupService/${method}`, { topic, group: "g" })).outcome,
        "ok",
        method,
      );
    assert.equal((await call("GroupService/ListGroups", { topic })).outcome, "ok");

    const { body, outcome } = await call("TopicService/GetTopic", { topic });
    const found = [outcome, (body["partitions"] as unknown[] | undefined)?.length];
    assert.deepEqual(found, isFinalized ? ["ok", 3] : ["PARTITION_REQUIRED", undefined]);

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
