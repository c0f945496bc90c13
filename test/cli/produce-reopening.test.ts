import assert from "node:assert/strict";
import { test } from "node:test";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { refusal, StubServer } from "./support/stub-server.ts";

test("a late attempt to open the producer of produce does not fence the next one", async (t) => {
  const [server, other] = [await new StubServer().start(), await new StubServer().start()];
  t.after(() => {
    killLeftovers();
    return Promise.all([server.stop(), other.stop()]);
  });
  other.share(server);
  let firstId: string | undefined;
  server.onBatch = ({ producer }) => {
    if (producer?.id === firstId) throw refusal("PRODUCER_FENCED", "It was opened again");
    if (firstId !== undefined) return;
    firstId = producer?.id;
    throw refusal("PRODUCER_UNKNOWN", "It is not open");
  };
  other.onBatch = server.onBatch;
  const command = new CliProcess([
    "produce",
    "orders",
    `--server=${server.address},${other.address}`,
  ]);
  command.write("x\n");
  assert.equal((await command.end()).code, 0);
  assert.equal(server.records.length, 1);
});
