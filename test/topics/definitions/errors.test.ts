// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { topicNotFound } from "../../../src/topics/definitions/errors.ts";

test("a topic that nobody can create is not told to be missing", () => {
  assert.equal(topicNotFound("a").message, 'Cannot use topic "a": the topic does not exist');
  const { reason, message } = topicNotFound("_cluster");
  assert.equal(reason, "TOPIC_NOT_FOUND");
  assert.match(message, /the name is reserved for the server/);
});
