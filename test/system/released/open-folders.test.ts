// @tiers fast
// @runtimes node

import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { extract } from "tar";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { compactOn, goOn, readBack, readOn } from "./read-back.ts";
import type { ReleasedFolder } from "./released-folder.ts";
import { FOLDERS } from "./releases.ts";
import { withServer } from "./with-server.ts";

// Goal: the data directories of every released version open whole. Method: `log verify` reads each of them. Today's server on
// two of them reads all that was written down by hand, goes on writing, and reads again after a restart.
// test/system/e2e/released-folders.test.ts does that with the executable on all of them.

/** A server on Node.js opens directories as the executable does: what a killed server of the first version left, and the newest. */
const OPENED = FOLDERS.filter(
  ({ name }, at) => name === "4b59b1a, killed" || at === FOLDERS.length - 1,
);

for (const directory of FOLDERS) {
  test(`a folder of ${directory.name}: is sound`, async (t) => {
    await isSound(await unpacked(t, directory));
  });
}

for (const directory of OPENED) {
  test(`a folder of ${directory.name}: opens whole, and goes on`, async (t) => {
    const data = await unpacked(t, directory);
    const featureLevel = await withServer(data, async ({ transport }) => {
      await readBack(transport, directory);
      return await goOn(transport, directory);
    });
    assert.equal(featureLevel, FEATURE_LEVEL);
    await isSound(data);
    await withServer(data, ({ transport }) => readOn(transport, directory, featureLevel));
    if (directory.topics.every(({ compaction }) => compaction === undefined)) return;
    await withServer(data, ({ transport }) => compactOn(transport, directory), "1s");
  });
}

async function unpacked(t: TestContext, { file }: ReleasedFolder): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "proglog-released-"));
  t.after(() => rm(dir, { recursive: true, force: true }));
  await extract({ file: fileURLToPath(file), cwd: dir });
  return join(dir, "data");
}

async function isSound(data: string): Promise<void> {
  const { code, stdout, stderr } = await runCli(["log", "verify", data]);
  assert.equal(code, 0, `${stdout}${stderr}`);
}
