import assert from "node:assert/strict";
import { test } from "node:test";
import { selectTests } from "../../../scripts/strength/select-tests.ts";
import { findTestFiles } from "../../../scripts/test/files.ts";

test("a source selects the tests of its feature in other layers, by whole words", () => {
  const paths = ["test/kafka/share-groups.test.ts", "test/raft/shared-entries.test.ts"];
  const files = findTestFiles().filter(({ path }) => paths.includes(path));
  assert.deepEqual(selectTests(["src/service/kafka/shares/records.ts"], files, 3), [paths[0]]);
  assert.deepEqual(selectTests(["src/raft/wasm/core.ts"], files, 1), [paths[1]]);
  assert.deepEqual(selectTests(["src/raft/wasm/core.ts"], files, 0), []);
});
