// @tiers fast

import assert from "node:assert/strict";
import { test } from "node:test";
import { UsageError } from "../../../src/base/command-errors.ts";
import { readDatabaseAddress } from "../../../src/relay/database-address.ts";
import fc from "../../support/fast-check.ts";

test("a password in a URL is read or refused, and never becomes another part", () => {
  const read = (password: string) => readDatabaseAddress(`postgres://app:${password}@db/shop`, {});
  const passwords = fc.string({ unit: fc.constantFrom(..."a1:/?#@&=%+[] é\n") });
  const property = fc.property(passwords, (password) => {
    assert.deepEqual(read(encodeURIComponent(password)), { ...read(""), password });
    try {
      assert.deepEqual(read(password), { ...read(""), password: decodeURIComponent(password) });
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
    }
  });
  fc.assert(property, { numRuns: 500 });
});
