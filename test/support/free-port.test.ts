// @runtimes bun node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { freePort } from "./free-port.ts";

const COUNT = 150;

test("two processes never get the same port, although nothing listens on it", async () => {
  const ours = await Promise.all(Array.from({ length: COUNT }, () => freePort()));
  const program = `
    const { freePort } = await import("./test/support/free-port.ts");
    for (let index = 0; index < ${COUNT}; index += 1) process.stdout.write(await freePort() + " ");`;
  const printed = execFileSync(process.execPath, ["-e", program], { encoding: "utf8" });
  const theirs = printed.trim().split(" ").map(Number);
  assert.equal(new Set([...ours, ...theirs]).size, 2 * COUNT);
});
