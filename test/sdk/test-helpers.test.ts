// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { testJob } from "proglog/test-helpers";
import { EXECUTABLE, makeDirectory, removeDirectory } from "../support/child-process/server.ts";
import { eventually } from "../support/eventually.ts";

test("a test job shows the ID and the due time of what it has staged", async () => {
  const job = await testJob("order");
  const mails = connect("http://127.0.0.1:1").topic("mails");
  job.transaction.append(mails, "a", { id: "r1", delay: 1_500 });
  job.transaction.append(mails, { value: "b", notBefore: new Date(7_000) });
  job.transaction.append(mails, "c");
  assert.deepEqual(
    (await job.staged()).map(({ record }) => [record.id, record.notBefore?.getTime()]),
    [
      ["r1", job.record.time.getTime() + 1_500],
      [undefined, 7_000],
      [undefined, undefined],
    ],
  );
});

test("a test server stops when its test is killed, and Git ignores its data", async (t) => {
  const dir = makeDirectory("test-server");
  t.after(() => removeDirectory(dir));
  const program = `import { startTestServer } from "proglog/test-helpers";
    process.stdout.write((await startTestServer()).address, () => process.kill(process.pid, "SIGKILL"));`;
  const env = { ...process.env, PROGLOG_BIN: EXECUTABLE, TMPDIR: dir };
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { env });
  assert.match(`${stdout}`, /^http:/);
  await eventually("the server to stop", () =>
    fetch(`${stdout}/readyz`).then(
      () => false,
      () => true,
    ),
  );
  const own = readdirSync(dir).find((name) => name.startsWith("proglog-test-")) ?? "";
  assert.equal(readFileSync(join(dir, own, "data", ".gitignore"), "utf8"), "*\n");
});
