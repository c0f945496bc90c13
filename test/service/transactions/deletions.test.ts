// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, listKeys } from "proglog";
import { createAdmin } from "proglog/admin";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

test("a transaction deletes a key in every partition of a topic that is partitioned by client", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"), { sync: "none" });
  const log = connect(`http://${server.address}`);
  t.after(async () => {
    await log.close();
    await server.stop();
    removeDirectory(dir);
  });
  await createAdmin(log).createTopic("users", { partitions: 3, partitioning: "client" });
  const users = log.topic("users");
  for (const partition of [0, 1, 2])
    await users.append({ key: "ann", value: "old" }, { partition });
  const tombstone = { key: "ann", isDeletion: true } as const;

  const reusing = log.transaction((tx) => {
    tx.append(users, tombstone);
    tx.append(users, { key: "ann", value: "new" });
  });
  await assert.rejects(reusing, /appended after its tombstone/);
  await log.transaction((tx) => tx.append(users, tombstone));
  for await (const { partition } of await listKeys(users))
    assert.fail(`Partition ${partition} has the key`);
});
