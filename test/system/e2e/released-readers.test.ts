// @tiers ci
// @runtimes node
// @needs git

import assert from "node:assert/strict";
import { test } from "node:test";
import { EXECUTABLE, runCommand } from "../../support/child-process/server.ts";
import { serveTopics } from "../../topics/transactions/served-topic.ts";
import { releasedExecutable } from "./released-executable.ts";

/** The last release without transactions, 0.10.0. */
const RELEASE = "926748b2";

test(`the command lines of ${RELEASE} and of today print only committed records`, {
  timeout: 600_000,
}, async (t) => {
  const released = releasedExecutable(RELEASE);
  const { address, create, open } = await serveTopics(t);
  const run = (command: string, line: string) =>
    runCommand(line.split(" "), { command, env: { PROGLOG_SERVER: address } });
  const printed = async (line: string) => {
    const { code, stdout, stderr } = await run(released, line);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`.replaceAll("\n", "");
  };
  await printed("topic create parts --partitions=2 --partitioning=client");
  const partitions = [await create("events"), open("parts~1")];
  for (const { abort, append, commit } of partitions) {
    await Promise.all([
      append("a"),
      append("ax", 1),
      append("b", 2),
      append("y", 1),
      append("c", 3),
      append("d"),
    ]);
    await Promise.all([abort(1), commit(2)]);
  }

  assert.equal(await printed("consume events"), "ab");
  assert.equal(await printed("consume events --offset=-1"), "b");
  assert.equal(await printed("consume events --offset=6"), "");
  assert.equal(await printed("consume events --newest-first"), "ba");
  assert.equal(await printed("consume events --key=a"), "a");
  assert.equal(await printed("latest events --key=a --format=%o"), "0");
  // Only the read of a partitioned topic specifies that it is linearizable.
  const refused = await run(released, "consume parts --offset=-1");
  assert.notEqual(refused.code, 0);
  assert.match(`${refused.stderr}`, /an open transaction holds up/);
  for (const source of ["events", "parts", "parts --partition=1"]) {
    const { code, stdout, stderr } = await run(EXECUTABLE, `consume ${source} --offset=-1`);
    assert.deepEqual([code, `${stdout}`], [0, "b\n"]);
    assert.match(`${stderr}`, /omits the records that follow an open transaction/);
  }

  await printed("group create events workers");
  const waiting = [
    "events --follow --count=4",
    "events --group=workers",
    "parts --follow --count=4",
  ].map((line) => printed(`consume ${line}`));
  for (const { commit } of partitions) await commit(3);
  assert.deepEqual(await Promise.all(waiting), ["abcd", "abcd", "abcd"]);
  assert.equal(await printed("consume parts"), "abcd");
});
