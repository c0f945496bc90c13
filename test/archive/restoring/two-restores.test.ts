// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { startNode, texts } from "../../support/simulated/node.ts";

// Goal: two restores of one topic cannot end it by what one sends between the reading and the end of the other. Method:
// the end is asked for while a piece of another state, which no version can read, is not applied yet.
test("a restore does not end with the state of another one", async () => {
  const { node } = await startNode({ seed: 1 });
  await node.topics.topic("default").produce({ records: texts("a") });
  const { state } = await node.topics.backups.capture("default", 0, {});
  await node.close();

  const { node: other } = await startNode({ seed: 2 });
  const { backups } = other.topics;
  const topicId = await backups.begin("t", state, 0, {});
  await backups.restore("t", topicId, "s", emptyBlock(0), {});
  const send = (stateId: string, piece: Uint8Array) => {
    const part = { stateId, totalBytes: piece.length, position: 0, piece };
    return backups.restoreState("t", topicId, "s", part, {});
  };
  const end = () => {
    const all = { endOffset: 0, keepsRecords: false, state: EMPTY_BYTES };
    return backups.end("t", topicId, "s", all, {});
  };
  await send("ours", state);
  const theirs = send("theirs", Uint8Array.of(99));
  await assert.rejects(end(), { reason: "TOPIC_NOT_EMPTY" });
  assert.equal(await theirs, 1);
  await assert.rejects(end(), { reason: "FIELD_INVALID" });
  assert.equal(await send("ours", state), state.length);
  assert.deepEqual(await end(), { nextOffset: 0, isDone: true, countedBytes: 0 });
  await other.topics.topic("t").produce({ records: texts("b") });
  await other.close();
});
