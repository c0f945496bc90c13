// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { RECORD_IDS_MAX } from "../../src/topics/producers/record-ids.ts";
import { runCli } from "../support/in-process/cli.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";

test("produce warns if its input has more IDs than a partition remembers", async (t) => {
  const { port } = await startNodeApi(t);
  const env = { PROGLOG_SERVER: `127.0.0.1:${port}` };
  for (const count of [2, RECORD_IDS_MAX + 1]) {
    const input = "a\n".repeat(count);
    const { code, stderr } = await runCli(["produce", "default", "--id", "x"], { env, input });
    assert.equal(code, 0, stderr);
    assert.equal(stderr.includes("may append duplicates"), count > RECORD_IDS_MAX);
  }
});
