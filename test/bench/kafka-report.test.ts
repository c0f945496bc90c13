// @runtimes node

import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { encodeResults, measurementOf, type Results } from "../../bench/compare/results.ts";
import {
  publishedFiles,
  RESULTS_DIR,
  readPart,
  readResults,
  resultsPath,
  separateFiles,
} from "../../bench/kafka/publish.ts";
import { completedMeasurements } from "../../bench/kafka/stage.ts";
import { steadyRemarks } from "../../bench/kafka/steady.ts";
import {
  DEFAULTS_ROWS,
  type Row,
  STEADY_ROWS,
  SYNCED_ROWS,
  TRANSACTION_ROWS,
} from "../../bench/kafka/tables.ts";

// Goal: the comparison with Kafka publishes only complete runs, and attributes each figure to the right configuration.
// Method: the writers run on recorded and on invented results. Nothing is measured.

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
const synced = invent(SYNCED_ROWS, { recordsPerSecond: 200, peakMb: 30 });
const incomplete = { ...defaults, measurements: defaults.measurements.slice(0, -1) };

test("the pages and the chart match the recorded comparison with Kafka", () => {
  for (const [path, content] of publishedFiles(readResults(RESULTS_DIR))) {
    const hint = `${path} is stale: run npm run bench:kafka -- --from ${RESULTS_DIR}`;
    assert.equal(readFileSync(path, "utf8"), content, hint);
  }
  for (const part of ["transactions", "steady"] as const) {
    if (!existsSync(resultsPath(RESULTS_DIR, part))) continue;
    for (const [path, content] of separateFiles(part, readPart(RESULTS_DIR, part)))
      assert.equal(readFileSync(path, "utf8"), content, `${path} has stale figures of ${part}`);
  }
});

test("the README has the ratios to both configurations of Kafka, and the chart has no baseline", () => {
  const files = publishedFiles({ defaults, synced });
  const readme = files.get("README.md") ?? "";
  assert.match(readme, /\| Defaults \| Three servers, zstd \| 0\.50 \| 0\.70 \| 1\.10 \|/);
  assert.match(readme, /of proglog 1 divided by that of Kafka 1:/);
  assert.match(readme, /\| Synced \|[^|]+\| 2\.00 \| 2\.00 \|/);
  const chart = files.get("docs/images/kafka-benchmarks.svg") ?? "";
  assert.match(chart, /its defaults.*>50<.*>70<.*configured to sync.*>200</s);
  assert.doesNotMatch(chart, /baseline/);
});

test("a comparison with Kafka that lacks a result is not published", () => {
  assert.throws(
    () => publishedFiles({ defaults: incomplete, synced }),
    /kafka has no result for "Three servers, zstd"/,
  );
});

test("transactions are published beside the idempotent rate, and only if they are complete", () => {
  const results = invent(TRANSACTION_ROWS, {
    "full.recordsPerSecond": 45,
    "idempotent.recordsPerSecond": 50,
    "full.commitP50Ms": 1,
    "light.commitP50Ms": 1,
    peakMb: 30,
  });
  const page = separateFiles("transactions", results).get("docs/reference/benchmarks.md") ?? "";
  assert.match(page, /\| Three servers, lz4 \| 45 \(50\) \| 100 \(100\) \|/);
  const measurements = results.measurements.slice(0, -1);
  assert.throws(
    () => separateFiles("transactions", { ...results, measurements }),
    /kafka has no result/,
  );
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
  const page = separateFiles("steady", results).get("docs/reference/benchmarks.md") ?? "";
  assert.match(page, /\| 3 \/ 2,000 \/ 50 \|.* 0\.70 .*\| kafka: saturated, 100 missing \|/);
});
