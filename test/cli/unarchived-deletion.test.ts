// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { DirectoryStore } from "../../src/archive/stores/directory-store.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { ArchivedServer } from "./support/archived-server.ts";

test("a topic is deleted although its last upload fails, and the command says so", async (t) => {
  const site = await ArchivedServer.start(t);
  const { putIfAbsent } = DirectoryStore.prototype;
  DirectoryStore.prototype.putIfAbsent = () =>
    Promise.reject(new ProglogError("ARCHIVE_REFUSED", "The archive is read-only"));
  try {
    await site.create("orders", "unsaved");
    assert.match(
      await site.run("topic delete orders --yes"),
      /Deleted topic orders.*may lack the last changes of orders,/s,
    );
  } finally {
    DirectoryStore.prototype.putIfAbsent = putIfAbsent;
  }
});
