// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { describeTolerance } from "../../../src/base/failure-tolerance.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { SlowDisks, STALLED } from "../../support/simulated/slow-disks.ts";

async function begin(t: TestContext) {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  const tolerance = async () => {
    await cluster.clock.advance(6_000);
    return describeTolerance((await cluster.run(cluster.node("a").cluster.survey())).tolerance);
  };
  return { cluster, tolerance };
}

test("the tolerance falls with each failure, and is unknown on a stale server", async (t) => {
  const { cluster, tolerance } = await begin(t);
  assert.equal(await tolerance(), "1 server");
  cluster.kill("c");
  assert.equal(await tolerance(), "0 servers");
  cluster.kill("b");
  await cluster.until(() => cluster.node("a").cluster.freshness.isStale);
  assert.equal(await tolerance(), "unknown");
});

test("a server with a stalled disk counts as failed, although no replica lags", async () => {
  const cluster = await SlowDisks.of();
  Object.assign(cluster.syncMs, { c: STALLED });
  cluster.node("c").work.journal.probe(() => {});
  await cluster.clock.advance(10_000);
  assert.equal(cluster.node("a").work.survey.tolerance()?.servers, 0);
  const { tolerance, problems } = await cluster.run(cluster.node("a").cluster.survey());
  assert.equal(tolerance?.servers, 0);
  assert.match(problems[0]?.message ?? "", /c:7420 has stalled.* is stale/);
});

test("the status of a server that is cut off says that it may be out of date", async (t) => {
  const { cluster } = await begin(t);
  for (const name of "bc") cluster.kill(name);
  await cluster.clock.advance(10_000);
  const { problems } = await cluster.run(cluster.node("a").cluster.survey());
  const problem = problems.find(({ kind }) => kind === "serverNotReady");
  assert.match(problem?.message ?? "", /a:7420 is stale/);
});

test("zones are counted once every server has one", async (t) => {
  const { cluster, tolerance } = await begin(t);
  for (const [name, zone, expected] of [
    ["a", "east", "1 server"],
    ["b", "west", "1 server"],
    ["c", "west", "1 server or 0 zones"],
    ["c", "north", "1 server or 1 zone"],
  ] as const) {
    await cluster.run(
      cluster.node("a").cluster.updateServer(cluster.server(name).id, { zone }, {}),
    );
    assert.equal(await tolerance(), expected);
  }
});

test("planned voters count only when they vote", async (t) => {
  const { cluster, tolerance } = await begin(t);
  await cluster.create("debug", { replicationFactor: 1 });
  const { node } = await cluster.leads("debug");
  const { raft } = node.work.replicas.find("debug");
  const held = t.mock.method(raft, "changeConf", () => Promise.reject(new Error("held")));
  await cluster.run(node.topics.update("debug", { replicationFactor: 3 }, []));
  assert.equal(await tolerance(), "0 servers (limited by debug)");
  held.mock.restore();
  assert.equal(await tolerance(), "1 server");
});

test("a server with a full disk counts as failed, and one without a figure makes it unknown", async (t) => {
  const { cluster, tolerance } = await begin(t);
  const { fs, survey } = cluster.node("b").work;
  t.mock.method(fs, "space", async () => ({ freeBytes: 0, totalBytes: 1e9 }));
  assert.equal(await tolerance(), "0 servers");
  t.mock.method(survey, "tolerance", () => undefined);
  assert.equal(await tolerance(), "unknown");
});
