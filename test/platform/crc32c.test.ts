// @runtimes bun node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { crc32c, crc32cByTables } from "../../src/platform/crc32c.ts";
import { loadCrcAddon } from "../../src/platform/crc32c-addon.ts";

test("CRC-32C has the check values of RFC 3720", () => {
  assert.equal(crc32c(Buffer.from("--123456789"), 2, 11), 0xe3069283);
  assert.equal(crc32c(Buffer.alloc(32, 255), 0, 32), 0x62a8ab43);
  const rising = Uint8Array.from({ length: 32 }, (_, at) => at);
  assert.equal(crc32c(rising, 0, 32), 0x46dd794e);
});

test("the addon agrees with the tables at every alignment", () => {
  assert.ok(loadCrcAddon());
  const bytes = createHash("shake128", { outputLength: 70_000 }).digest().subarray(3);
  for (let start = 0; start < 16; start += 1) {
    for (const end of [1_030, 5_000 + 3 * start, bytes.length])
      assert.equal(crc32c(bytes, start, end), crc32cByTables(bytes, start, end));
  }
});

test("the tables serve a process that cannot load the addon", () => {
  const program = `
    import { crc32c } from "./src/platform/crc32c.ts";
    import { loadCrcAddon } from "./src/platform/crc32c-addon.ts";
    process.stdout.write(loadCrcAddon() + " " + crc32c(new Uint8Array(5000), 0, 5000));`;
  const output = execFileSync(process.execPath, ["--no-addons", "-e", program], {
    encoding: "utf8",
  });
  assert.equal(output, `undefined ${crc32c(new Uint8Array(5_000), 0, 5_000)}`);
});
