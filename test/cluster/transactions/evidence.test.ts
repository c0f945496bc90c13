import assert from "node:assert/strict";
import { test } from "node:test";
import { joinPath, TRANSACTIONS_NAME, topicDir } from "../../../src/storage/layout.ts";
import { appendAborted } from "../../support/simulated/held-transactions.ts";
import { startNode, texts } from "../../support/simulated/node.ts";

// Goal: `log import` does not take the records of a transaction for committed ones, also if it has only the topic's directory.

test("a clean stop leaves evidence of a transaction that no checkpoint has", async (t) => {
  const { node } = await startNode();
  const { id } = await node.topics.create("t", {});
  t.mock.method(node.work.replicas.find("t").checkpointer, "checkpoint", async () => false);
  await appendAborted(node, "t", texts("aborted"));
  const hasEvidence = () => node.work.fs.exists(joinPath(topicDir(id), TRANSACTIONS_NAME));
  assert.equal(await hasEvidence(), false);
  await node.close();
  assert.equal(await hasEvidence(), true);
});
