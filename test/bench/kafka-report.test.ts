// @runtimes node

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  decodeResults,
  encodeResults,
  measurementOf,
  type Results,
  withoutBaseline,
} from "../../bench/compare/results.ts";
import { delaysBetween, parseDelays } from "../../bench/kafka/loop-delay.ts";
import { isPublished, type Options } from "../../bench/kafka/options.ts";
import { publishedFiles, resultsPath } from "../../bench/kafka/publish.ts";
import { completedMeasurements } from "../../bench/kafka/stage.ts";
import { steadyRemarks } from "../../bench/kafka/steady.ts";
import {
  DEFAULTS_ROWS,
  overviewOf,
  type Row,
  STEADY_ROWS,
  steadySections,
  TRANSACTION_ROWS,
  transactionSections,
} from "../../bench/kafka/tables.ts";

// Goal: the comparison with Kafka publishes only complete runs, and attributes each figure to the right configuration.
// Method: the writers run on invented results. Nothing is measured.

/** Kafka's figures are all 100, and those of proglog are given. */
function invent(rows: readonly Row[], own: Record<string, number>): Results {
  const other = Object.fromEntries(Object.keys(own).map((figure) => [figure, 100]));
  const names = ["proglog", "baseline", "kafka"];
  const systems = names.map((name) => ({ name, title: name, version: "1", configuration: "" }));
  return {
    run: { date: "2026-01-01", machine: "A machine", rounds: 1, seconds: 1, systems },
    measurements: rows.flatMap(({ workload }) =>
      names.map((name) => measurementOf(workload, name, [name === "proglog" ? own : other])),
    ),
  };
}

const defaults = invent(DEFAULTS_ROWS, {
  "produce.recordsPerSecond": 50,
  "consume.recordsPerSecond": 70,
  "steady.p99Ms": 1,
  storedPerByte: 110,
  peakMb: 30,
});
const incomplete = { ...defaults, measurements: defaults.measurements.slice(0, -1) };

test("the published table has the ratio of each action, and the published results have no baseline", () => {
  const text = publishedFiles("defaults", defaults).get("bench/kafka/defaults.jsonl") ?? "";
  assert.doesNotMatch(text, /baseline/);
  const overview = overviewOf(decodeResults(text));
  assert.match(overview, /Three servers, zstd, produce \| 50 .* 0\.50 \|/);
  assert.match(overview, /Three servers, zstd, consume \| 70 .* 0\.70 \|/);
  assert.match(overview, /30 MB for proglog.* 1\.10 times/s);
});

test("the published table has the plain write and the rate until records are on disk, if they were measured", () => {
  assert.doesNotMatch(overviewOf(withoutBaseline(defaults)), /plain|on disk/);
  const figures = { "flushed.recordsPerSecond": 90, "plain.mbPerSecond": 500, "plain.ratio": 0.4 };
  const overview = overviewOf(withoutBaseline(invent(DEFAULTS_ROWS, figures)));
  assert.match(overview, /\| One server, none, produce until on disk \| 90 \| 100 \| 0\.90 \|/);
  assert.match(overview, /reached 500 MB\/s.* at 0\.40 times that rate/);
});

test("the event loop's delay is that of all servers between two readings, and only proglog has a column for it", () => {
  const page = (...counts: number[]) =>
    ["0.001", "0.025", "0.1", "+Inf"]
      .map((bound, at) => `proglog_event_loop_delay_seconds_bucket{le="${bound}"} ${counts[at]}\n`)
      .join("");
  const before = parseDelays([page(0, 0, 50, 51), page(0, 0, 0, 0)]);
  const delays = delaysBetween(
    before,
    parseDelays([page(90, 99, 150, 151), page(100, 100, 100, 100)]),
  );
  assert.deepEqual(delays, { loopP99Ms: 25, loopMaxMs: 100 });
  assert.throws(() => delaysBetween(before, before), /no sample/);
  assert.throws(() => delaysBetween(before, parseDelays([page(0, 0, 50, 52)])), /stalled/);
  const { run } = withoutBaseline(defaults);
  const measurements = [measurementOf("3-200-50", "proglog", [delays])];
  const table = steadySections({ run, measurements })["latency"] ?? "";
  assert.match(table, /\| proglog, event loop delay[^|]*\| Remarks \|.*\| 25 \(100\) \| – \|/s);
});

test("only a run with the published load replaces the results", () => {
  const flags = { quick: false, continue: false, help: false };
  const options: Options = { ...flags, "peers-dir": "", "results-dir": "" };
  assert.ok(isPublished("defaults", { ...options, codecs: "none,lz4,zstd", rate: "0" }));
  assert.ok(isPublished("steady", { ...options, parts: "steady", partitions: "200" }));
  assert.ok(!isPublished("steady", { ...options, parts: "steady", servers: "1" }));
  assert.ok(!isPublished("steady", { ...options, parts: "steady", rounds: "2" }));
  assert.ok(!isPublished("defaults", { ...options, codecs: "lz4" }));
  assert.ok(!isPublished("defaults", { ...options, sources: true }));
  assert.ok(!isPublished("steady", { ...options, parts: "steady", seconds: "10" }));
  assert.ok(!isPublished("synced", options));
});

test("a comparison with Kafka that lacks a result is not published", () => {
  assert.throws(
    () => publishedFiles("defaults", incomplete),
    /kafka has no result for "Three servers, zstd"/,
  );
});

test("transactions are shown beside the idempotent rate", () => {
  const results = invent(TRANSACTION_ROWS, {
    "full.recordsPerSecond": 45,
    "idempotent.recordsPerSecond": 50,
    "full.commitP50Ms": 1,
    "light.commitP50Ms": 1,
    peakMb: 30,
  });
  const page = transactionSections(results)["rates"] ?? "";
  assert.match(page, /\| Three servers, lz4 \| 45 \(50\) \| 100 \(100\) \|/);
});

test("a continued run keeps only the workloads that all systems completed with the same options", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-bench-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const path = resultsPath(dir, "defaults");
  writeFileSync(path, encodeResults(incomplete));
  const run = { ...defaults.run, date: "2026-01-02" };
  assert.deepEqual(completedMeasurements(path, run), defaults.measurements.slice(0, -3));
  assert.throws(() => completedMeasurements(path, { ...run, seconds: 2 }), /Cannot continue/);
});

test("a row of the steady load says if any round saturated, lost records or had no retention", () => {
  const sound = { cpuShare: 0.5, lastFifthP50Ms: 9, missing: 0, removed: 5 };
  const remarks = (faults: Record<string, number>) => {
    const { figures } = measurementOf("", "", [sound, { ...sound, ...faults }, sound]);
    return steadyRemarks((figure) => figures[figure] ?? []);
  };
  assert.deepEqual(remarks({}), []);
  assert.deepEqual(remarks({ cpuShare: 0.95 }), ["saturated"]);
  assert.deepEqual(remarks({ lastFifthP50Ms: 2_000, missing: 1 }), ["saturated", "1 missing"]);
  assert.deepEqual(remarks({ removed: 0 }), ["no records expired"]);
  const results = invent(STEADY_ROWS, { ...sound, p99Ms: 50, serverCpuUs: 70, peakMb: 30 });
  const page = steadySections(withoutBaseline(results))["cpu"] ?? "";
  assert.match(page, /\| 3 \/ 2,000 \/ 50 \|.* 0\.70 .*\| kafka: saturated, 100 missing \|/);
});
