// @tiers fast release
// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { tablesOf as callTables } from "../../bench/calls/report.ts";
import { publishedFiles, RESULTS_PATH } from "../../bench/compare/publish.ts";
import {
  decodeResults,
  measurementOf,
  type Results,
  withoutBaseline,
} from "../../bench/compare/results.ts";
import { sectionsOf } from "../../bench/compare/tables.ts";
import { tablesOf as keyTables, prefixTablesOf } from "../../bench/keys/report.ts";
import { archiveTableOf } from "../../bench/report/archive.ts";
import { headlineTablesOf } from "../../bench/report/headlines.ts";
import { fillSections, findInconsistentResults, generatedFiles } from "../../bench/report/pages.ts";
import { tableOf as streamTable } from "../../bench/streams/report.ts";
import { fromTier } from "../support/tier.ts";

// Goal: the published figures are those of the recorded run, and the tables represent a run correctly.
// Method: the writers run on recorded and on invented results. Nothing is measured.

const published = () => decodeResults(readFileSync(RESULTS_PATH, "utf8"));

function single(system: string, ...rates: number[]) {
  const samples = rates.map((rate) => ({
    recordsPerSecond: rate,
    p50Ms: 1_000 / rate,
    serverCpuUs: 1e6 / rate,
  }));
  return measurementOf("single", system, samples);
}

const INVENTED: Results = {
  run: {
    date: "2026-01-01",
    machine: "A machine",
    rounds: 3,
    seconds: 1,
    warmUpCalls: 10,
    systems: [
      ...["proglog", "baseline", "redis", "nats"].map((name) => ({ name, version: "1" })),
      { name: "kafka" },
    ].map((system) => ({ ...system, title: system.name, configuration: "Defaults" })),
  },
  measurements: [
    single("proglog", 9_000, 1_000, 100),
    single("baseline", 5_000, 5_000, 5_000),
    single("redis", 2_000, 2_000, 2_000),
    single("nats", 500, 500, 500),
  ],
};

test("the benchmarks page and the README match the recorded results", () => {
  for (const [path, content] of generatedFiles()) {
    const hint = `${path} is stale: run npm run bench -- publish`;
    assert.equal(readFileSync(path, "utf8"), content, hint);
  }
});

test(
  "the published results come from one version, and those of the README from one machine",
  fromTier("release"),
  () => {
    assert.deepEqual(findInconsistentResults(), []);
  },
);

test("the README compares each workload with the fastest other system, and omits none", () => {
  const workloads =
    "single post-1000 batch-8 connections three-batch-8 catch-up produce-1-json present-1000000 work-16 add-1 add-bulk 3-lz4 3-none";
  const measurements = workloads.split(" ").flatMap((workload) =>
    Object.entries({ proglog: 30, redis: 20, nats: 60 }).map(([system, rate]) =>
      measurementOf(workload, system, [
        { recordsPerSecond: rate, perSecond: rate },
        { "produce.recordsPerSecond": rate, "consume.recordsPerSecond": 2 * rate },
      ]),
    ),
  );
  const results = { ...INVENTED, measurements };
  const all = {
    api: results,
    calls: results,
    keys: results,
    streams: results,
    jobs: results,
    kafka: results,
  };
  assert.match(headlineTablesOf(all), /Produce with[^|]+\| 30 \| 60 \(nats\) \| 0\.50 \|/);
  assert.match(headlineTablesOf(all), /Consume with[^|]+\| 60 \| 120 \(nats\) \| 0\.50 \|/);
  const other = { ...results, run: { ...results.run, machine: "another machine" } };
  assert.match(headlineTablesOf(all), /^Measured on /m);
  assert.match(
    headlineTablesOf({ ...all, kafka: other }),
    /^Kafka's protocol: measured .* another machine\.$/m,
  );
  const systems = results.run.systems.map((system) => ({ ...system, version: "2 (abc)" }));
  const newer = { ...results, run: { ...results.run, systems } };
  assert.match(
    headlineTablesOf({ ...all, calls: newer, keys: newer }),
    /^Own API, .*: measured on proglog 1\..*\nJSON .* and Reads by key: measured on proglog 2\./m,
  );
  assert.throws(() => headlineTablesOf({ ...all, jobs: INVENTED }), /no comparison/);
});

test("the README's cells say which systems do not sync, and where only one was compared", () => {
  const readme = generatedFiles().get("README.md") ?? "";
  assert.match(readme, /\| [\d,]+ \(no sync\) \| [\d,]+ \(connect-go, stores nothing\) † \|/);
  const [, alike = "", unlike = ""] = readme.split(/^\| Interface \|/m);
  assert.doesNotMatch(alike, /no sync|stores nothing|in memory/);
  assert.match(alike, /^\| Job queue \|.*\(BullMQ, synced\) † \|/m);
  assert.match(unlike, /^\| Job queue \|.*\(BullMQ, no sync\) † \|/m);
  assert.match(readme, /^\| Kafka's protocol \|.*Kafka, no sync\) † \|/m);
  assert.match(readme, /^\| Own API \|.*three servers.*\(JetStream, synced\) † \|/m);
  assert.match(readme, /^† This is the only other system/m);
});

test("a call has a row for each runtime, and a ratio only where the other server was measured", () => {
  const costing = (workload: string, costs: Record<string, number>) =>
    Object.entries(costs).map(([system, serverUs]) =>
      measurementOf(workload, system, [{ serverUs, perSecond: 7 }]),
    );
  const measurements = [
    ...costing("produce-1-json", {
      proglog: 60,
      baseline: 120,
      "proglog-deno": 90,
      "connect-go": 30,
    }),
    ...costing("paced-json-safari", { proglog: 200, baseline: 250 }),
  ];
  const lines = callTables({ ...INVENTED, measurements }).split("\n");
  assert.deepEqual(
    lines.filter((line) => line.includes("JSON")),
    [
      "| Produce 1, JSON, HTTP/1.1, separate connections | 60 (7) | 120 (7) | 0.50 | 30 (7) | 2.00 |",
      "| Produce 1, JSON, HTTP/1.1, separate connections, Deno | 90 (7) | – | – | 30 (7) | 3.00 |",
      "| One record per second, JSON, HTTP/1.1, separate connections, Safari | 200 (7) | 250 (7) | 0.80 | – | – |",
    ],
  );
});

test("shared and separate connections have their own rows, and what was not measured is absent", () => {
  const labelsOf = (tablesOf: (results: Results) => string, ...workloads: string[]) => {
    const sample = { serverUs: 1, perSecond: 1 };
    const measurements = workloads.map((id) => measurementOf(id, "proglog", [sample]));
    const rows = tablesOf({ ...INVENTED, measurements })
      .split("\n")
      .slice(2);
    return rows.map((row) => row.split("|")[1]?.trim());
  };
  assert.deepEqual(
    labelsOf(
      callTables,
      "consume-1-json-tls-h2-separate",
      "latest-1-grpc",
      "latest-1-grpc-h2-separate",
    ),
    [
      "Consume 1, JSON, HTTP/2 with TLS, separate connections",
      "GetLatest 1, gRPC, HTTP/2, shared connection",
      "GetLatest 1, gRPC, HTTP/2, separate connections",
    ],
  );
  assert.deepEqual(labelsOf(keyTables, "hot-1000000", "hot-1000000-separate"), [
    "proglog, 1 million keys, hot",
    "proglog, 1 million keys, hot, separate connections",
  ]);
});

/** Results with one figure, from its value by the names of the workload and the system. */
function withFigure(figure: string, values: Record<string, number>): Results {
  const measurements = Object.entries(values).map(([names, value]) => {
    const [workload = "", system = ""] = names.split(" ");
    return measurementOf(workload, system, [{ [figure]: value }]);
  });
  return { ...INVENTED, measurements };
}

const linesOf = (table: string) => table.split("\n").toSpliced(1, 1);

test("look-ups of many keys are compared with JetStream's faster way", () => {
  for (const [many, pipelined] of [
    [50, 20],
    [20, 50],
  ] as const) {
    const results = withFigure("perSecond", {
      "many-1000000 proglog": 100,
      "many-1000000 nats": many,
      "pipelined-1000000 nats": pipelined,
      "many-2000000 proglog": 90,
    });
    assert.deepEqual(linesOf(keyTables(results)), [
      "| Look-ups on one server | Per second | Rate, to JetStream's |",
      "| proglog, 1 million keys, 100 per call | 100 | 2.00 |",
      `| nats, 1 million keys, 100 per call | ${many} |  |`,
      `| nats, 1 million keys, 100 pipelined calls | ${pipelined} |  |`,
      "| proglog, 2 million keys, 100 per call | 90 |  |",
    ]);
  }
});

test("each memory limit has its own baseline, and neither is published", () => {
  const results = withFigure("perSecond", {
    "present-1000000 proglog": 30,
    "present-1000000 proglog-default": 80,
    "present-1000000 baseline": 10,
    "present-1000000 baseline-default": 40,
  });
  assert.match(keyTables(results), /\| 30 \| 3\.00 \|\n.*\| 80 \| 2\.00 \|\n/);
  assert.doesNotMatch(keyTables(withoutBaseline(results)), /baseline/);
});

test("a list of long histories is compared with that of short ones on the same server", () => {
  const results = withFigure("serverUs", {
    "shallow proglog": 200,
    "deep-5000 proglog": 300,
    "long-50000 proglog": 900,
  });
  assert.deepEqual(linesOf(prefixTablesOf(results)), [
    "| Long histories | CPU time, µs | CPU time, to that with 10 each |",
    "| proglog, list 20 keys with 10 records each | 200 |  |",
    "| proglog, list 20 keys with 5,000 records each | 300 | 1.50 |",
    "| proglog, read 50,000 records of one key | 900 |  |",
  ]);
});

test("HTTP streams are compared with Electric's server only where it was measured", () => {
  const results = withFigure("perSecond", {
    "get-20 proglog": 47,
    "get-20 electric": 1_000,
    "post-1 proglog": 5,
  });
  assert.deepEqual(linesOf(streamTable(results)), [
    "| HTTP streams | Calls per second | Rate, to Electric's |",
    "| proglog, GET of 20 records | 47 | 0.047 |",
    "| electric, GET of 20 records | 1,000 |  |",
    "| proglog, POST to one stream | 5 |  |",
  ]);
});

test("a run with an import shows the rates of the other commands in relation to it", () => {
  const measurements = [
    measurementOf("produce", "proglog", [{ seconds: 4 }]),
    measurementOf("restore", "proglog", [{ seconds: 5, rateToImport: 0.8 }]),
  ];
  const table = archiveTableOf({ ...INVENTED, measurements });
  assert.match(table, /\| 4\.0 \| – \| – \| – \|\n.*\| 5\.0 \| 0\.80 \| – \| – \|$/);
});

test("memory that was not sampled is not shown as zero", () => {
  const sample = { seconds: 2, commandMib: 25, serverMib: 0 };
  const measurements = [measurementOf("archive verify", "proglog", [sample])];
  assert.match(archiveTableOf({ ...INVENTED, measurements }), /\| 2\.0 \| 25 MiB \| – \|$/);
});

test("a row has the medians, the best value in bold, and the ratio to the best other system", () => {
  const { throughput, latency } = sectionsOf(INVENTED);
  assert.deepEqual(throughput?.split("\n").toSpliced(1, 1), [
    "| Records per second | proglog | baseline | redis | nats | kafka | Ratio | CPU ratio |",
    "| One call in flight | 1,000 | **5,000** | 2,000 | 500 | – | 0.50 | 2.00 |",
  ]);
  assert.equal(
    latency?.split("\n")[2],
    "| One call in flight, p50 | 1 | **0.2** | 0.5 | 2 | – | 2.00 |",
  );
});

test("a system that could not be installed is reported as skipped", () => {
  assert.match(sectionsOf(INVENTED)["method"] ?? "", /kafka: Skipped/);
});

test("the baseline is in no published file", () => {
  const { run, measurements } = published();
  const baseline = { name: "baseline", title: "baseline", version: "1", configuration: "" };
  const withBaseline = {
    run: { ...run, systems: [...run.systems, baseline] },
    measurements: [...measurements, single("baseline", 1e9)],
  };
  assert.deepEqual(publishedFiles(withBaseline), publishedFiles(published()));
});

test("only the text between markers is replaced", () => {
  const page = (text: string) => `a\n<!-- bench:x -->\n\n${text}\n\n<!-- /bench -->\nb\n`;
  assert.equal(fillSections(page("old").repeat(2), { x: "$& new" }), page("$& new").repeat(2));
});

test("a page is not filled if a marker is open or a section was not measured", () => {
  const open = "<!-- bench:x -->\nprose\n<!-- bench:x -->\n<!-- /bench -->";
  assert.throws(() => fillSections(open, { x: "new" }), /no end marker/);
  assert.throws(
    () => fillSections("<!-- bench:idle --><!-- /bench -->", sectionsOf(INVENTED)),
    /nothing for the section/,
  );
});
