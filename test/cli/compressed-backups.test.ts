// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { createRouterTransport } from "@connectrpc/connect";
import { remoteTarget } from "../../src/cli/backup/backup-client.ts";
import { BackupService } from "../../src/gen/proglog/v1/backup_service_pb.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const LINES = `${"a line that repeats ".repeat(10)}\n`.repeat(500);

async function run(server: LocalServer, line: string, input = ""): Promise<string> {
  const { code, stdout, stderr } = await server.run(line.split(" "), input);
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

test("backups of a compressed topic", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "new"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const archive = join(dir, "backup");
  await run(server, "topic create packed --compression on");
  await run(server, "produce packed", LINES);

  await t.test("are small, and restore the records and the setting", async () => {
    const { uploadedBytes } = JSON.parse(await run(server, `backup ${archive} packed -o json`));
    assert.ok(uploadedBytes < LINES.length / 10, uploadedBytes);
    await run(server, `restore ${archive} packed --as copy`);
    assert.equal(await run(server, "consume copy"), LINES);
    assert.match(await run(server, "topic get copy"), /^compression +on/m);
  });
});

test("a restore refuses a cluster that cannot restore a topic exactly", async () => {
  const transport = createRouterTransport(({ service }) =>
    service(BackupService, { beginRestore: () => ({}), checkRestore: () => ({ exactEnd: true }) }),
  );
  const limits = { timeoutMs: 60_000, signal: new AbortController().signal };
  const target = remoteTarget(transport, false, limits);
  const bytes = PartitionState.empty({}).encode();
  await target.begin("t", { bytes, timeUs: 0, startOffset: 0, nextOffset: 0, topicsMade: 0 });
  const range = { firstOffset: 0, endOffset: 0, checksum: 0, ignored: new Uint8Array() };
  await assert.rejects(async () => target.check?.("source", range), {
    reason: "FEATURE_LEVEL_LOW",
  });
});
