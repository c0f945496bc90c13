// @runtimes bun node

// Goal: the exporter follows OpenTelemetry's variables for temporality and timing, and logs what a collector rejects.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { emptyResource } from "@opentelemetry/resources";
import {
  Histogram,
  type MetricSource,
  type Reading,
  SILENT_LOGGER,
} from "../../src/base/environment.ts";
import { openOtlpSender } from "../../src/observability/exporters.ts";
import { readMetrics } from "../../src/observability/metric-data.ts";
import { MetricDeltas } from "../../src/observability/metric-deltas.ts";
import { eventually } from "../support/eventually.ts";

const TABLE = {
  calls_total: { kind: "counter", help: "Calls." },
  seconds: { kind: "histogram", help: "Durations." },
  open: { kind: "gauge", help: "Open calls." },
} as const;

/** Each reading finds three more calls, one more duration, and seven open calls. */
function growingSource(): MetricSource {
  const durations = new Histogram([1]);
  return {
    table: TABLE,
    read() {
      durations.add(2);
      return [
        { name: "calls_total", value: 3 * durations.count },
        { name: "seconds", value: durations },
        { name: "open", value: 7 },
      ];
    },
  };
}

/** Starts a collector that always gives this response, and an exporter that sends to it. */
async function exporting(
  t: TestContext,
  variables: Readonly<Record<string, string>>,
  answer: string | Uint8Array = "{}",
) {
  const bodies: string[] = [];
  const server = createServer(async (request, response) => {
    bodies.push((await buffer(request)).toString());
    response.end(answer);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const warnings: unknown[][] = [];
  const logger = { ...SILENT_LOGGER, warn: (...line: unknown[]) => void warnings.push(line) };
  const all = {
    OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
    OTEL_METRIC_EXPORT_INTERVAL: "20",
    OTEL_BSP_SCHEDULE_DELAY: "20",
    ...variables,
  };
  const before = Object.keys(all).map((name) => [name, process.env[name]] as const);
  Object.assign(process.env, all);
  try {
    const sender = await openOtlpSender({
      endpoint,
      traceRatio: 1,
      version: "0",
      instanceId: "i",
      logger,
    });
    assert.ok(sender?.tracer);
    await sender.sendMetrics([growingSource()]);
    t.after(async () => {
      await sender.stop();
      server.close();
      server.closeAllConnections();
    });
    const { tracer } = sender;
    return { bodies, warnings, addSpan: () => tracer.begin("call", {})?.end() };
  } finally {
    for (const [name, value] of before) {
      if (value === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = value;
    }
  }
}

for (const [preference, temporality, calls, warningCount] of [
  ["Delta", 1, [3, 3, 3], 0],
  ["lowmemory", 1, [3, 3, 3], 0],
  ["", 2, [3, 6, 9], 0],
  ["deltas", 2, [3, 6, 9], 1],
] as const) {
  test(`the temporality preference "${preference}" exports ${calls}`, async (t) => {
    const variables = { OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE: preference };
    const { bodies, warnings } = await exporting(t, variables);
    const exports = () =>
      bodies
        .map((body) => JSON.parse(body).resourceMetrics[0].scopeMetrics[0].metrics)
        .sort(([a], [b]) => a.sum.dataPoints[0].timeUnixNano - b.sum.dataPoints[0].timeUnixNano);
    await eventually("several exports", () => bodies.length >= 8);
    let startTime = exports()[0][0].sum.dataPoints[0].startTimeUnixNano;
    for (const [at, count] of calls.entries()) {
      const [{ sum }, { histogram }, { gauge }] = exports()[at];
      assert.equal(sum.aggregationTemporality, temporality);
      assert.equal(histogram.aggregationTemporality, temporality);
      assert.equal(sum.dataPoints[0].asDouble, count);
      assert.deepEqual(histogram.dataPoints[0].bucketCounts, [0, count / 3]);
      assert.equal(histogram.dataPoints[0].sum, (2 * count) / 3);
      assert.equal(gauge.dataPoints[0].asDouble, 7);
      assert.equal(sum.dataPoints[0].startTimeUnixNano, startTime);
      if (temporality === 1) startTime = sum.dataPoints[0].timeUnixNano;
    }
    assert.equal(warnings.length, warningCount);
  });
}

test("a series that returns is not counted twice, and one that starts again is not negative", () => {
  const deltas = new MetricDeltas();
  const next = (totals: Readonly<Record<string, number>>) => {
    const read = (): Reading[] =>
      Object.entries(totals).map(([topic, value]) => ({
        name: "calls_total",
        value,
        labels: { topic },
      }));
    const metrics = readMetrics([{ table: TABLE, read }], "conventional", emptyResource(), 0);
    return deltas.next(metrics).scopeMetrics[0]?.metrics[0]?.dataPoints.map(({ value }) => value);
  };
  assert.deepEqual(next({ a: 10, b: 5 }), [10, 5]);
  assert.deepEqual(next({ b: 6 }), [1]);
  assert.deepEqual(next({ a: 14, b: 2 }), [4, 2]);
});

for (const [protocol, answer] of [
  [
    "http/json",
    '{"partialSuccess":{"rejectedSpans":"5","rejectedDataPoints":"5","errorMessage":"no"}}',
  ],
  ["http/protobuf", Uint8Array.of(0x0a, 6, 0x08, 5, 0x12, 2, ...Buffer.from("no"))],
] as const) {
  test(`a partial success in ${protocol} is logged once for each signal`, async (t) => {
    const { addSpan, bodies, warnings } = await exporting(
      t,
      { OTEL_EXPORTER_OTLP_PROTOCOL: protocol },
      answer,
    );
    await eventually("several exports", () => bodies.length >= 5 && warnings.length > 0);
    addSpan();
    await eventually("another warning", () => warnings.length > 1);
    assert.deepEqual(
      warnings,
      ["metrics", "traces"].map((signal) => [
        "The collector has rejected some telemetry",
        { signal, rejectedCount: 5, problem: "no" },
      ]),
    );
  });
}

for (const interval of ["2592000000", "Infinity", "0"]) {
  test(`an export interval of ${interval} does not export without a pause`, async (t) => {
    const slow = await exporting(t, {
      OTEL_METRIC_EXPORT_INTERVAL: interval,
      OTEL_BSP_SCHEDULE_DELAY: "2592000000",
    });
    slow.addSpan();
    const fast = await exporting(t, {});
    await eventually("the exports of a later exporter", () => fast.bodies.length >= 5);
    assert.deepEqual(slow.bodies, []);
  });
}
