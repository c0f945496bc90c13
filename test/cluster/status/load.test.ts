// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Rates } from "../../../src/cluster/cluster-view.ts";
import { quantile, ratesOfAll } from "../../../src/cluster/status/load.ts";
import { Several } from "../../support/simulated/cluster.ts";

test("a quantile lies in its bucket, and above the last limit it is that", () => {
  const limits = [1, 2, 4];
  assert.equal(quantile(limits, Float64Array.of(0, 0, 0, 0), 0.5), undefined);
  assert.equal(quantile(limits, Float64Array.of(2, 0, 0, 0), 0.5), 0.5);
  assert.equal(quantile(limits, Float64Array.of(0, 4, 0, 0), 0.25), 1.25);
  assert.equal(quantile(limits, Float64Array.of(1, 1, 2, 0), 1), 4);
  assert.equal(quantile(limits, Float64Array.of(0, 0, 0, 9), 0.5), 4);
});

test("what several servers say of a topic is one load", () => {
  const rates = (appendedBytes: number, readBytes: number, p50?: number): Rates => ({
    appends: 0,
    appendedRecords: 0,
    readRecords: 0,
    appendedBytes,
    readBytes,
    appendP50Seconds: p50,
    appendP99Seconds: p50,
  });
  const found = ratesOfAll([
    { topic: "a", rates: rates(10, 5, 0.1), lagEntries: 3 },
    { topic: "b", rates: rates(1, 0), lagEntries: 0 },
    { topic: "a", rates: rates(0, 7), lagEntries: 0 },
  ]);
  assert.deepEqual(found, [
    { topic: "a", rates: rates(10, 12, 0.1), lagEntries: 3 },
    { topic: "b", rates: rates(1, 0), lagEntries: 0 },
  ]);
});

test("the topic's leader tells rates and latency of appends, and nothing of what rests", async () => {
  const cluster = await Several.three();
  await cluster.create("busy");
  await cluster.create("idle");
  await cluster.until(() => cluster.isReplicated("busy"));
  await cluster.clock.advance(10_000);
  for (let batch = 0; batch < 10; batch += 1) await cluster.append("busy", `${batch}`);
  const { node } = await cluster.leads("busy");
  const { reports } = await cluster.run(node.cluster.survey());
  const report = reports.get(node.identity.nodeId);
  const [busy] = report?.load?.topics ?? [];
  assert.deepEqual([report?.load?.topics.length, busy?.topic], [1, "busy"]);
  assert.ok((busy?.rates.appends ?? 0) > 0);
  assert.notEqual(busy?.rates.appendP99Seconds, undefined);
  assert.equal(report?.load?.rates.appends, busy?.rates.appends);
  await cluster.clock.advance(10_000);
  const later = await cluster.run(node.cluster.survey());
  assert.deepEqual(later.reports.get(node.identity.nodeId)?.load?.topics, []);
});
