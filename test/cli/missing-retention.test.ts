// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { globSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("doctor and the status report an archive without a retention until one is set, and exit with 0", async (t) => {
  const dir = makeDirectory();
  const [data, archive] = [join(dir, "data"), join(dir, "archive")];
  let server = await LocalServer.start(data);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (...words: string[]) => {
    const { code, stdout, stderr } = await server.run(words);
    assert.equal(code, 0, `${stdout}${stderr}`);
    return stdout.toString();
  };
  const reportsWith = async (flags: Record<string, string>) => {
    await server.stop();
    server = await LocalServer.start(data, { archive, "archive-interval": "1s", ...flags });
    await eventually("the server has read the retention", async () =>
      (await run("cluster", "status", "-ojson")).includes("retentionMissing"),
    );
    await run("cluster", "status", "--check");
    return [await run("doctor", server.address), await run("cluster", "status")];
  };
  await run("backup", archive);
  // Version 0.18.0 writes no such object.
  for (const path of globSync(join(archive, "*/retention-*"))) rmSync(path);

  for (const report of await reportsWith({}))
    assert.match(report, /never\s+expire.*--archive-retention/s);
  for (const flags of [{ "archive-retention": "7d" }, {}])
    for (const report of await reportsWith(flags))
      assert.doesNotMatch(report, /--archive-retention/);
});
