// @tiers fast ci
// @runtimes bun node
// @needs root ip

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { ClusterService, ReplicaRole } from "../../src/gen/proglog/v1/cluster_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { openOtlpSender } from "../../src/observability/exporters.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { Server } from "../../src/server/server.ts";
import { eventually } from "../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { readFileWithoutNames } from "../support/silent-names.ts";
import { fromTier } from "../support/tier.ts";
import { Collector, type SentSpan } from "./collector.ts";

process.env["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/json";
process.env["OTEL_BSP_SCHEDULE_DELAY"] = "20";

const PRODUCER = { traceId: "0af7651916cd43dd8448eb211c80319c", spanId: "b7ad6b7169203331" };
const CONSUMER = { traceId: "1bf7651916cd43dd8448eb211c80319d", spanId: "c7ad6b7169203332" };

function headersOf({ traceId, spanId }: typeof PRODUCER, flags = "01") {
  return { headers: { traceparent: `00-${traceId}-${spanId}-${flags}` } };
}

async function startServer(
  collector: Collector,
  flags: Readonly<Record<string, string>> = {},
): Promise<Server> {
  const dir = makeDirectory();
  const { settings } = resolveSettings({
    flags: { "data-dir": dir, listen: "127.0.0.1:0", "otlp-endpoint": collector.url, ...flags },
    env: {},
  });
  const fail = (error: unknown) => assert.fail(String(error));
  const server = await Server.open(settings, SILENT_LOGGER, new AbortController().signal, fail);
  collector.stops.push(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  return server;
}

function clientsOf({ address }: Server) {
  const transport = createGrpcTransport({ baseUrl: `http://${address}` });
  return {
    log: createClient(LogService, transport),
    cluster: createClient(ClusterService, transport),
  };
}

/** Names of the steps below one, each with those below it. */
function below(spans: readonly SentSpan[], parentId: string): string[] {
  return spans
    .filter(({ parentSpanId }) => parentSpanId === parentId)
    .map(({ name, spanId }) => {
      const children = below(spans, spanId).join(", ");
      return children === "" ? name : `${name} (${children})`;
    })
    .sort();
}

test("a record is one trace from its caller by a follower and the leader to all replicas", async (t) => {
  const collector = await Collector.start(t);
  const first = await startServer(collector);
  const join = { join: first.address };
  const servers = [
    first,
    ...(await Promise.all([startServer(collector, join), startServer(collector, join)])),
  ];
  const { cluster } = clientsOf(first);
  let leader: string | undefined;
  await eventually("a leader and three voters", async () => {
    const { replicas } = await cluster.listReplicas({ topic: "default" });
    leader = replicas.find(({ role }) => role === ReplicaRole.LEADER)?.serverId;
    const voters = replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
    return leader !== undefined && voters.length === 3;
  });
  const { servers: members } = await cluster.listServers({});
  const follower = servers.find(({ address }) =>
    members.some((member) => member.address === address && member.id !== leader),
  );
  assert.ok(follower !== undefined);
  const { log } = clientsOf(follower);
  await log.produce({ topic: "default", records: [{}] }, headersOf(PRODUCER));
  const method = "proglog.v1.LogService/Produce";
  const replicate = "proglog.replicate (proglog.receive (proglog.apply, proglog.sync))";
  const whole = `${method} (${method} (proglog.apply, ${replicate}, ${replicate}, proglog.sync))`;
  await eventually(
    "the spans to be exported",
    () => collector.trace(PRODUCER.traceId).length >= 12,
  );
  assert.deepEqual(below(collector.trace(PRODUCER.traceId), PRODUCER.spanId), [whole]);
  assert.equal(collector.resource.get("service.name"), "proglog");
});

test("a consumer is linked to who produced its records, and callers decide what is recorded", async (t) => {
  const collector = await Collector.start(t);
  const { log } = clientsOf(await startServer(collector, { "trace-ratio": "0" }));
  const traceparent = new TextEncoder().encode(headersOf(PRODUCER).headers.traceparent);
  const records = [{ headers: [{ name: "traceparent", value: traceparent }] }, {}];
  await log.produce({ topic: "default", records });
  await log.produce({ topic: "default", records: [{}] }, headersOf(PRODUCER, "00"));
  for await (const _ of log.consumeStream(
    { topic: "default", endOffset: 3n },
    headersOf(CONSUMER),
  ));
  await assert.rejects(log.consume({ topic: "nowhere" }, headersOf(CONSUMER)));
  await eventually("the spans to be exported", () => collector.spans.length >= 3);
  // They come in any order: each is sent when it has ended.
  const named = (name: string) =>
    collector.trace(CONSUMER.traceId).find((span) => span.name === name);
  const stream = named("proglog.v1.LogService/ConsumeStream");
  const delivery = named("proglog.deliver");
  const refused = named("proglog.v1.LogService/Consume");
  assert.ok(stream !== undefined && delivery !== undefined);
  assert.equal(delivery.parentSpanId, stream.spanId);
  assert.deepEqual(
    delivery.links?.map(({ traceId, spanId }) => ({ traceId, spanId })),
    [PRODUCER],
  );
  assert.equal(stream.status.code, 0);
  const status = refused?.attributes.find(({ key }) => key === "rpc.status_code");
  assert.equal(status?.value.stringValue, "NOT_FOUND");
  assert.equal(collector.spans.length, 3, "nothing else was to be recorded");
});

test("metrics are sent by the names of the conventions, at the latest when the server stops", async (t) => {
  const collector = await Collector.start(t);
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const flags = { "data-dir": dir, listen: "127.0.0.1:0", "otlp-endpoint": `${collector.url}/` };
  const { settings } = resolveSettings({ flags, env: {} });
  const fail = (error: unknown) => assert.fail(String(error));
  const server = await Server.open(settings, SILENT_LOGGER, new AbortController().signal, fail);
  await clientsOf(server).log.produce({ topic: "default", records: [{}] });
  await server.stop();
  const units = new Map(collector.metrics.map(({ name, unit }) => [name, unit]));
  assert.equal(units.get("rpc.server.call.duration"), "s");
  assert.equal(units.get("process.memory.usage"), "By");
  assert.ok(units.has("proglog_topic_append_records_total"));
  assert.equal(units.get("proglog_topic_append_records_total"), undefined);
});

const SENDER = JSON.stringify(
  new URL("../../src/observability/exporters.ts", import.meta.url).href,
);

test("a collector whose name is not found does not stop the disk", fromTier("ci"), () => {
  const outcome = readFileWithoutNames(`
    const { openOtlpSender } = await import(${SENDER});
    const logger = { warn() {}, error() {}, info() {} };
    for (let n = 0; n < 8; n++) {
      const endpoint = "http://collector-" + n + ".example:4318";
      const options = { endpoint, traceRatio: 1, version: "1", instanceId: "1", logger };
      const sender = await openOtlpSender(options);
      await sender.sendMetrics([]);
      void sender.stop();
    }
  `);
  assert.equal(outcome, "a file was read");
});

test("the values of OpenTelemetry's variables are read without regard to case", async (t) => {
  const warnings: string[] = [];
  const logger = {
    ...SILENT_LOGGER,
    warn: (line: string) => warnings.push(line),
    error: (line: string) => warnings.push(line),
  };
  const open = async (variables: Readonly<Record<string, string>>) => {
    const before = Object.keys(variables).map((name) => [name, process.env[name]] as const);
    Object.assign(process.env, variables);
    try {
      const sender = await openOtlpSender({
        endpoint: "",
        traceRatio: undefined,
        version: "0",
        instanceId: "i",
        logger,
      });
      t.after(() => sender?.stop());
      return sender;
    } finally {
      for (const [name, value] of before) {
        if (value === undefined) Reflect.deleteProperty(process.env, name);
        else process.env[name] = value;
      }
    }
  };
  const sender = await open({
    OTEL_TRACES_EXPORTER: "None, OTLP",
    OTEL_EXPORTER_OTLP_PROTOCOL: "HTTP/JSON",
    OTEL_TRACES_SAMPLER: "ALWAYS_OFF",
  });
  assert.ok(sender?.tracer);
  assert.deepEqual(warnings, []);
  assert.equal(await open({ OTEL_TRACES_EXPORTER: "zipkin" }), undefined);
  assert.match(warnings.join(), /OTEL_TRACES_EXPORTER names an unknown exporter/);
});
