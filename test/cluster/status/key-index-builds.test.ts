// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyIndex } from "../../../src/topics/keys/key-index.ts";
import { eventually } from "../../support/eventually.ts";
import { startServer } from "../../support/in-process/start-server.ts";

test("the status names an index that is being built", async (t) => {
  const { call, server } = await startServer(t);
  await call("TopicService/CreateTopic", { topic: "orders" });
  await call("LogService/Produce", { topic: "orders", records: [{ key: "YQ==" }] });
  await call("LogService/GetLatest", { topic: "orders", keys: ["YQ=="] });
  t.mock.getter(KeyIndex.prototype, "isBehind", () => true);
  t.mock.getter(KeyIndex.prototype, "missingCount", () => 70_000);
  const { keyIndexBuilds, serverId } = await eventually("a new survey", async () => {
    const { body } = await call("ClusterService/GetStatus", {});
    return "keyIndexBuilds" in body && body;
  });
  assert.deepEqual(keyIndexBuilds, [{ topic: "orders", serverId, remainingRecords: "70000" }]);
  const { stdout } = await server.run(["cluster", "status"]);
  assert.match(`${stdout}`, /^indexing keys +orders on \w+, 70,?000 records left$/m);
});
