import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { loadOf } from "../../src/console/load-samples.ts";
import { ServerHealth, ServerSchema } from "../../src/gen/proglog/v1/cluster_service_pb.ts";

/** Each topic has 2 appends a second. */
function server(topicCount: number) {
  const topics = Array.from({ length: topicCount }, (_, number) => {
    return { topic: `t${number}`, rates: { appendedRecords: 2 } };
  });
  return create(ServerSchema, { load: { rates: { appendedRecords: 2 * topicCount }, topics } });
}

test("a rate is the sum of the servers that are not down", () => {
  const servers = [server(1), server(2), create(ServerSchema, { health: ServerHealth.DOWN })];
  const rates = ["", "t0", "t1", "idle"].map((topic) => loadOf(servers, topic).appended);
  assert.deepEqual(rates, [6, 4, 2, 0]);
});

test("a rate that a server has not reported is unknown", () => {
  assert.equal(loadOf([], "").appended, undefined);
  assert.equal(loadOf([server(1), create(ServerSchema)], "t0").appended, undefined);
  assert.equal(loadOf([server(50)], "t50").appended, undefined);
  assert.equal(loadOf([server(50)], "t49").appended, 2);
});
