import assert from "node:assert/strict";
import { test } from "node:test";
import { openStore } from "../../src/sdk/outbox/store.ts";

// Goal: a page learns in words why its browser keeps nothing; test/system/clients/outbox.test.ts has the databases of browsers.

test("a browser that does not let the page ask for its database keeps nothing", async () => {
  Object.defineProperty(globalThis, "indexedDB", {
    configurable: true,
    get() {
      throw new DOMException("The operation is insecure.", "SecurityError");
    },
  });
  try {
    await assert.rejects(
      openStore("box"),
      /Cannot use the outbox: the browser does not let this page store data/,
    );
  } finally {
    Reflect.deleteProperty(globalThis, "indexedDB");
  }
});
