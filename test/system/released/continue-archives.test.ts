// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { extract } from "tar";
import { PARTITION_FORMAT } from "../../../src/archive/format/heads.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { WEEK_MS } from "../../archive/backed-up-topic.ts";
import { contentOf, restoreAll, sourceOf, topicsIn } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { withServer } from "./with-server.ts";

// Goal: a backup continues the archive of any release. Method: the cluster that wrote the archive gets new records, and is backed
// up to it again. A new cluster that is restored from it must have the same records.

const FIXTURES = import.meta.dirname;

/** The archive of this revision is continued by a restored topic, because the directory of its cluster is not stored. */
const WITHOUT_DIRECTORY = "b06a3a58";

for (const revision of globSync("*/archive.tar.gz", { cwd: FIXTURES }).map(dirname).sort()) {
  if (revision === WITHOUT_DIRECTORY) continue;
  const origin = revision === "ce4060f" ? "b5c9747" : revision;
  test(`a backup continues the archive of ${revision}`, async (t) => {
    const dir = await mkdtemp(join(tmpdir(), "proglog-released-"));
    t.after(() => rm(dir, { recursive: true, force: true }));
    const [archive, data, restored] = [join(dir, "archive"), join(dir, "data"), join(dir, "new")];
    await extract({ file: join(FIXTURES, revision, "archive.tar.gz"), cwd: dir });
    await extract({
      file: join(FIXTURES, origin, "crash.tar.gz"),
      cwd: dir,
    });
    const oldHeads = new Set(globSync("*/topics/*/heads/*", { cwd: archive }));
    const oldDirectories = new Set(Array.from(oldHeads, dirname));

    const original = await withServer(data, async ({ address }) => {
      const run = commandsOf(data, address);
      // This directory has an open transaction, which would hold the new records back.
      if (revision === "3aef8f58")
        await run("transaction", "abort", "kafka", "730933330224:1798504385794201", "--yes");
      for (const { name: topic } of await topicsOf(run))
        await run("produce", topic, "--key=new", "--message=later");
      await run("backup", archive, "--retention", "36500d");
      return await recordsOf(run);
    });
    const continued = globSync("*/topics/*/heads/*", { cwd: archive }).filter(
      (head) => !oldHeads.has(head) && oldDirectories.has(dirname(head)),
    );
    assert.notDeepEqual(continued, []);
    for (const head of continued)
      assert.ok(
        readFileSync(join(archive, head), "utf8").startsWith(
          `proglog-archive ${PARTITION_FORMAT} `,
        ),
      );

    await withServer(restored, async ({ address }) => {
      const run = commandsOf(restored, address);
      await run("restore", archive);
      const records = await recordsOf(run);
      // The archive may still have records that compaction has removed, and that it will remove again.
      for (const { name, settings } of await topicsOf(run))
        if (settings?.compaction)
          records[name] = records[name]?.filter((line) => original[name]?.includes(line)) ?? [];
      assert.deepEqual(records, original);
    });
  });
}

test(`a backup continues the archive of ${WITHOUT_DIRECTORY}`, async (t) => {
  const dir = await mkdtemp(join(tmpdir(), "proglog-released-"));
  t.after(() => rm(dir, { recursive: true, force: true }));
  await extract({ file: join(FIXTURES, WITHOUT_DIRECTORY, "archive.tar.gz"), cwd: dir });
  const [archive, store] = [join(dir, "archive"), new MemoryStore()];
  for (const key of globSync("**/{heads,parts}/*", { cwd: archive }))
    await store.putIfAbsent(key, readFileSync(join(archive, key)));
  const restore = async (seed: number) => {
    const { node } = await startNode({ seed });
    t.after(() => node.close());
    await restoreAll(store, node);
    return node;
  };
  const node = await restore(1);
  const { clusterId, topicId, state } =
    (await topicsIn(store)).find(({ name }) => name === "stuck") ?? assert.fail();
  await node.topics.topic("stuck").produce({ records: texts("later") });
  const { capture, read } = sourceOf(node, "stuck");
  const asOriginal = { clusterId, topicId, timeUs: (state?.timeUs ?? 0) + 1 };
  const source = { capture: async () => ({ ...(await capture()), ...asOriginal }), read };
  const { fault, nextOffset } = await backUpTopic(store, source, WEEK_MS);
  assert.deepEqual([fault, nextOffset], [undefined, 1_001]);
  assert.deepEqual(await contentOf(await restore(2), "stuck"), await contentOf(node, "stuck"));
});

type Run = (...args: string[]) => Promise<string>;

function commandsOf(data: string, address: string): Run {
  const [, token = ""] = readFileSync(join(data, "admin-token"), "utf8").split("\n");
  return async (...args) => {
    const env = { PROGLOG_SERVER: address, PROGLOG_TOKEN: token };
    const { code, stdout, stderr } = await runCli(args, { env });
    assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
    return stdout.toString();
  };
}

async function topicsOf(
  run: Run,
): Promise<{ name: string; settings?: { compaction?: boolean } }[]> {
  const lines = (await run("topic", "list", "--output", "json")).trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line));
}

/** The lines are sorted, because partitions are read side by side. */
async function recordsOf(run: Run): Promise<Record<string, string[]>> {
  const records: Record<string, string[]> = {};
  for (const { name: topic } of await topicsOf(run))
    records[topic] = (await run("consume", topic, "--format", "%o %d %k %v\\n")).split("\n").sort();
  return records;
}
