// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { refusalError } from "../../src/topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME } from "../../src/topics/definitions/names.ts";
import { serverOf } from "./catalogue-arbitrary.ts";
import { PlacementWorld } from "./placement-world.ts";

/** The message of a command that is refused. */
function messageOf(outcome: ReturnType<PlacementWorld["apply"]>): string {
  assert.ok(outcome.kind === "refused");
  const error = refusalError(outcome, CLUSTER_TOPIC_NAME);
  assert.equal(error.reason, outcome.reason);
  return error.message;
}

test("what the catalogue refuses about servers is said with what is in the way", () => {
  const world = new PlacementWorld();
  world.join();
  world.create(2);
  const server = (nodeId: string, folderNonce = "ab") => serverOf(nodeId, { folderNonce });
  const remove = (nodeId: string, force: boolean) =>
    messageOf(world.apply({ kind: "removeServer", nodeId, force }));
  assert.equal(
    messageOf(world.apply({ kind: "found", clusterId: "c2", server: server("n01") })),
    'Cannot bootstrap a cluster: this server already belongs to cluster "c1"',
  );
  assert.equal(
    messageOf(world.apply({ kind: "addServer", server: server("n02", "cd") })),
    'Cannot add server "n02": a member with a different data directory already has this ID',
  );
  assert.equal(
    messageOf(world.apply({ kind: "addServer", server: server("n 3") })),
    "Cannot change the cluster: nodeId is too long or contains invalid characters",
  );
  assert.equal(remove("n09", true), 'Cannot use server "n09": it is not a member of the cluster');
  assert.equal(
    remove("n01", false),
    'Cannot remove server "n01": it still holds replicas (1 remaining)',
  );
  assert.equal(
    remove("n01", true),
    'Cannot remove server "n01": topic "_cluster" would be left without a voter',
  );
  world.join();
  world.apply({ kind: "removeServer", nodeId: "n03", force: false });
  assert.equal(
    messageOf(world.apply({ kind: "addServer", server: server("n03") })),
    'Cannot add server "n03": it was removed from the cluster, and a server ID cannot be reused',
  );
  assert.equal(
    messageOf(world.apply({ kind: "place", partitionId: 9, placementVersion: 1, places: [] })),
    "Cannot place replicas: the servers or replicas changed after the placement was planned; try again",
  );
});
