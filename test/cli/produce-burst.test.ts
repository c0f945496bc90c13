import assert from "node:assert/strict";
import { test } from "node:test";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { StubServer } from "./support/stub-server.ts";

test("produce sends the end of a burst without waiting for more input", async (t) => {
  const server = await new StubServer().start();
  t.after(() => {
    killLeftovers();
    return server.stop();
  });
  const command = new CliProcess([
    "produce",
    "orders",
    "--server",
    server.address,
    "--batch-records=2",
  ]);
  command.write("x\n".repeat(21));
  await eventually("all records", async () => server.records.length === 21 || undefined);
  assert.equal((await command.end()).code, 0);
});
