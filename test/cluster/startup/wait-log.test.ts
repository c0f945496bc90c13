import assert from "node:assert/strict";
import { test } from "node:test";
import { Several } from "../../support/simulated/cluster.ts";

const ALL = ["a:7420", "b:7420", "c:7420"];

/** Starts a server for each join list, and returns the warnings of all after half a minute. */
async function warningsOf(
  lists: Record<string, string[]>,
  bootstrapExpect: number,
): Promise<string> {
  const cluster = new Several();
  for (const [name, join] of Object.entries(lists))
    void cluster.begin(name, { join, bootstrapExpect });
  await cluster.clock.advance(30_000);
  const lines = Object.keys(lists).flatMap((name) => cluster.server(name).lines);
  return lines.filter((line) => line.startsWith("warn Waiting")).join("\n");
}

test("a bootstrap that succeeds logs no warning", async () => {
  assert.equal(await warningsOf({ a: ALL, b: ALL, c: ALL }, 3), "");
});

test("a server that keeps waiting warns with the result for each address", async () => {
  for (const bootstrapExpect of [0, 3]) {
    const warnings = await warningsOf({ a: ALL }, bootstrapExpect);
    assert.match(warnings, /"why":.*b:7420: /);
    assert.match(warnings, /"why":.*c:7420: /);
    assert.ok(warnings.split("\n").length <= 3, warnings);
  }
});

test("join lists that cannot create a cluster are named", async () => {
  const twice = ["a:7420", "b:7420", "b:7420"];
  assert.match(await warningsOf({ a: twice, b: twice }, 3), /Two addresses in --join/);
  const other = ["b:7420", "c:7420", "d:7420"];
  assert.match(await warningsOf({ a: ALL, b: ALL, c: other, d: other }, 3), /Use the same --join/);
});
