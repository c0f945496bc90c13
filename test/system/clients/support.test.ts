// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type CheckResult, runClientPrograms } from "./support/client-program.ts";

// The runner must see every way in which a client program can go wrong. Each
// program here is a line of JavaScript.
function run(sources: readonly string[], timeoutMs = 60_000): Promise<CheckResult[][]> {
  const commands = sources.map((source) => [process.execPath, "-e", source]);
  return runClientPrograms(commands, { timeoutMs });
}

function failureOf(results: readonly CheckResult[] | undefined, name: string): string | undefined {
  const found = results?.find((result) => result.name === name);
  assert.ok(found !== undefined, `no ${name} in ${JSON.stringify(results)}`);
  return found.failure;
}

test("programs pass when their checks pass, and else say why not", async () => {
  const [good, refused, broken, wrong] = await run([
    `console.log("starting\\nok produce\\nok tail")`,
    `console.log("not ok tail: no record: none"); process.exit(1)`,
    `console.log("ok produce"); console.error("boom"); process.exit(3)`,
    `console.log("not ok produce: no")`,
  ]);
  assert.deepEqual(good, [
    { name: "produce", failure: undefined },
    { name: "tail", failure: undefined },
    { name: "exit-code", failure: undefined },
    { name: "server", failure: undefined },
  ]);
  assert.equal(failureOf(refused, "tail"), "no record: none");
  assert.equal(failureOf(refused, "exit-code"), undefined);
  // It fails without a failed check, or ends with 0 in spite of one.
  assert.match(failureOf(broken, "exit-code") ?? "", /ended with 3.*boom/);
  assert.match(failureOf(wrong, "exit-code") ?? "", /ended with 0/);
});

test("a program that does not end is killed, with its children", async () => {
  const child = `require("child_process").spawn("sleep", ["1000"], { stdio: "inherit" })`;
  const [results] = await run([`${child}; console.log("ok produce")`], 1_000);
  assert.match(failureOf(results, "exit-code") ?? "", /killed after 1000 ms/);
});

test("a program that cannot be started is an error", async () => {
  await assert.rejects(runClientPrograms([["no-such-program"]], { timeoutMs: 1_000 }), /ENOENT/);
});

test("the server is restarted on the same address when all programs ask or have ended", async () => {
  const program = `
    const { connect } = require("net");
    const [host, port] = process.argv.at(-1).split(":");
    // A server that is killed may reset its connections: that closes them, too.
    const dial = (done) => connect(port, host, done).on("error", () => {});
    dial(() => console.log("restart?")).on("close", () => console.log("ok closed"));
    process.stdin.once("data", (line) => {
      if (String(line) === "restarted\\n") dial(() => console.log("ok again") || process.exit(0));
    });
  `;
  const [first, other, last] = await run([program, `console.log("ok produce")`, program]);
  for (const results of [first, last]) {
    assert.equal(failureOf(results, "closed"), undefined);
    assert.equal(failureOf(results, "again"), undefined);
  }
  assert.equal(failureOf(other, "exit-code"), undefined);
});
