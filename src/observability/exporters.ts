import type { CompressionAlgorithm } from "@opentelemetry/otlp-exporter-base";
import type { ISerializer } from "@opentelemetry/otlp-transformer";
import type { ResourceMetrics } from "@opentelemetry/sdk-metrics";
import type { Logger, MetricSource, SpanAttributes } from "../base/environment.ts";
import { messageOf } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import { whenNamesResolve } from "../platform/lookup.ts";
import { DELAY_MS_MAX, SystemClock } from "../platform/runtime.ts";
import { type RecordedSpan, recordingTracer, type Sampling, spanQueue } from "./tracing.ts";

/**
 * The page that Prometheus reads. OpenTelemetry's modules are loaded at the first request.
 * @returns prints the metrics as they are then
 */
export function prometheusPage(sources: readonly MetricSource[]): () => Promise<string> {
  const load = async () => {
    const { PrometheusSerializer } = await import("@opentelemetry/exporter-prometheus");
    const { emptyResource } = await import("@opentelemetry/resources");
    const { readMetrics } = await import("./metric-data.ts");
    // Neither the scope nor the target as labels: they are the same on every line.
    const serializer = new PrometheusSerializer("", false, undefined, true, true);
    return () => serializer.serialize(readMetrics(sources, "prometheus", emptyResource(), 0));
  };
  let printer: ReturnType<typeof load> | undefined;
  return async () => {
    printer ??= load().catch((error: unknown) => {
      // The cause may pass, such as a lack of descriptors.
      printer = undefined;
      throw error;
    });
    return (await printer)();
  };
}

/** Where telemetry is sent, and what names the server in it. */
interface OtlpOptions {
  /** Base address of a collector, such as `http://localhost:4318`; empty: as the variables say. */
  readonly endpoint: string;
  /** Part of the traces that start here, 0 to 1; undefined: as the variables say. */
  readonly traceRatio: number | undefined;
  readonly version: string;
  /** The attribute `service.instance.id`. */
  readonly instanceId: string;
  readonly logger: Logger;
}

type Signal = "traces" | "metrics";

/** Longest wait for the last export when the server stops. */
const FLUSH_MS_MAX = 3_000;

/** A collector may reject a part of every export, or of every other one. */
const REJECTION_LOG_MS = 3_600_000;

/** Of a collector's message in the log. */
const PROBLEM_LENGTH_MAX = 1_000;

export type OtlpSender = NonNullable<Awaited<ReturnType<typeof openOtlpSender>>>;

/**
 * Sends traces and metrics by OTLP over HTTP, as the options and OpenTelemetry's standard variables (`OTEL_…`) say.
 * The modules for it are loaded only when something is to be sent.
 * @returns undefined when nothing is to be sent
 */
export async function openOtlpSender(options: OtlpOptions) {
  const wanted = (["traces", "metrics"] as const).filter((signal) => isWanted(signal, options));
  if (wanted.length === 0) return undefined;
  const traces = wanted.includes("traces") ? await openTracer(options) : undefined;
  let stopMetrics: (() => Promise<void>) | undefined;
  return {
    /** Undefined: traces are not exported. */
    tracer: traces?.tracer,
    async sendMetrics(sources: readonly MetricSource[]): Promise<void> {
      if (wanted.includes("metrics")) stopMetrics = await startMetrics(options, sources);
    },
    /** Exports what is left, within a time limit. */
    async stop(): Promise<void> {
      const flushed = Promise.allSettled([traces?.stop(), stopMetrics?.()]);
      await waitFor(new SystemClock(), FLUSH_MS_MAX, flushed);
    },
  };
}

function isWanted(signal: Signal, { endpoint, logger }: OtlpOptions): boolean {
  if (choiceOf("OTEL_SDK_DISABLED") === "true") return false;
  const name = signal.toUpperCase();
  const exporter = choiceOf(`OTEL_${name}_EXPORTER`);
  const exporters = exporter.split(",").map((one) => one.trim());
  const isNamed = exporters.includes("otlp");
  if (exporters.some((one) => !["", "none", "otlp"].includes(one))) {
    logger.warn(
      `OTEL_${name}_EXPORTER names an unknown exporter: only otlp and none are supported`,
      { exporter },
    );
  }
  const hasPlace =
    endpoint !== "" ||
    variable("OTEL_EXPORTER_OTLP_ENDPOINT") !== "" ||
    variable(`OTEL_EXPORTER_OTLP_${name}_ENDPOINT`) !== "";
  if (!isNamed && (exporter !== "" || !hasPlace)) return false;
  const protocol = protocolOf(signal);
  if (protocol.startsWith("http/")) return true;
  logger.error(
    "Telemetry is not exported: only OTLP over HTTP is supported. Set OTEL_EXPORTER_OTLP_PROTOCOL to http/protobuf, and use the collector's HTTP port, usually 4318",
    { signal, protocol },
  );
  return false;
}

function protocolOf(signal: Signal): string {
  const own = choiceOf(`OTEL_EXPORTER_OTLP_${signal.toUpperCase()}_PROTOCOL`);
  return own || choiceOf("OTEL_EXPORTER_OTLP_PROTOCOL") || "http/protobuf";
}

function isJson(signal: Signal): boolean {
  return protocolOf(signal) === "http/json";
}

async function openTracer(options: OtlpOptions) {
  const { JsonTraceSerializer, ProtobufTraceSerializer } = await import(
    "@opentelemetry/otlp-transformer"
  );
  const { encodeSpans, spansToJson } = await import("./span-encoding.ts");
  const resource = (await resourceOf(options)).attributes as SpanAttributes;
  const sender = await openSender<readonly RecordedSpan[]>(
    "traces",
    options,
    isJson("traces")
      ? {
          ...JsonTraceSerializer,
          serializeRequest: (spans) => Buffer.from(spansToJson(spans, resource)),
        }
      : { ...ProtobufTraceSerializer, serializeRequest: (spans) => encodeSpans(spans, resource) },
  );
  const queue = spanQueue((spans, done) => sender.send(spans).then(done), {
    delayMs: delayOf("OTEL_BSP_SCHEDULE_DELAY", 5_000),
    sendMsMax: delayOf("OTEL_BSP_EXPORT_TIMEOUT", 30_000) || DELAY_MS_MAX,
    spansMax: numberOf("OTEL_BSP_MAX_QUEUE_SIZE", 2_048),
    batchMax: Math.max(1, numberOf("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512)),
  });
  const tracer = recordingTracer(new SystemClock(), queue, samplingOf(options));
  const stop = async () => {
    await queue.flush();
    await sender.close();
  };
  return { tracer, stop };
}

async function startMetrics(
  options: OtlpOptions,
  sources: readonly MetricSource[],
): Promise<() => Promise<void>> {
  const { JsonMetricsSerializer, ProtobufMetricsSerializer } = await import(
    "@opentelemetry/otlp-transformer"
  );
  const { readMetrics } = await import("./metric-data.ts");
  const { MetricDeltas } = await import("./metric-deltas.ts");
  const serializer = isJson("metrics") ? JsonMetricsSerializer : ProtobufMetricsSerializer;
  const sender = await openSender("metrics", options, serializer);
  const deltas = wantsDeltas(options) ? new MetricDeltas() : undefined;
  const resource = await resourceOf(options);
  const startMs = Date.now();
  const send = async () => {
    let totals: ResourceMetrics;
    try {
      totals = readMetrics(sources, "conventional", resource, startMs);
    } catch (error) {
      options.logger.error("Cannot collect metrics", {}, error);
      return;
    }
    await sender.send(deltas?.next(totals) ?? totals);
  };
  const timer = setInterval(send, delayOf("OTEL_METRIC_EXPORT_INTERVAL", 0) || 60_000);
  timer.unref();
  return async () => {
    clearInterval(timer);
    await send();
    await sender.close();
  };
}

/** The server's counters correspond to the synchronous ones of an SDK, for which `lowmemory` also means deltas. */
function wantsDeltas({ logger }: OtlpOptions): boolean {
  const name = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
  const preference = choiceOf(name) || "cumulative";
  if (preference === "delta" || preference === "lowmemory") return true;
  if (preference !== "cumulative") {
    logger.warn(`${name} is not cumulative, delta or lowmemory: metrics are cumulative`, {
      preference,
    });
  }
  return false;
}

/** A collector's response to an export that it has accepted. JSON has the counts as strings. */
interface ExportResponse {
  readonly partialSuccess?: {
    readonly rejectedSpans?: number | string;
    readonly rejectedDataPoints?: number | string;
    readonly errorMessage?: string;
  };
}

/**
 * Retries, compression, certificates and headers are those of OpenTelemetry's exporters. Those classes are not used
 * whole, because they report a partial success only to a logger that the whole process shares.
 */
async function openSender<Data>(
  signal: Signal,
  options: OtlpOptions,
  serializer: ISerializer<Data, ExportResponse>,
) {
  const { convertLegacyHttpOptions, createOtlpHttpExportDelegate } = await import(
    "@opentelemetry/otlp-exporter-base/node-http"
  );
  const headers = {
    "Content-Type": isJson(signal) ? "application/json" : "application/x-protobuf",
  };
  const place = placeOf(signal, options);
  const config = convertLegacyHttpOptions(place, signal.toUpperCase(), `v1/${signal}`, headers);
  const onResponse = reportingRejections(signal, options);
  const exporter = createOtlpHttpExportDelegate<Data, void>(
    { ...config, timeoutMillis: Math.min(config.timeoutMillis, DELAY_MS_MAX) },
    {
      serializeRequest: (data) => serializer.serializeRequest(data),
      deserializeResponse: (body) => onResponse(serializer.deserializeResponse(body)),
    },
    `otlp_http_${signal}_exporter`,
    // Only the exporter's own metrics use these, and they are off.
    { name: signal === "traces" ? "span" : "metric_data_point", countItems: () => 0 },
    undefined,
  );
  const whenSent = reporting(signal, options);
  return {
    /** Resolves when the export has ended, with or without success. */
    send: (data: Data) => whenSent((report) => exporter.export(data, report)),
    close: () => exporter.shutdown(),
  };
}

/** Logs a partial success, at most once in {@link REJECTION_LOG_MS}. Without a count, it is a collector's advice. */
function reportingRejections(signal: Signal, { logger }: OtlpOptions) {
  let loggedMs = Number.NEGATIVE_INFINITY;
  return ({ partialSuccess }: ExportResponse): void => {
    const { rejectedSpans, rejectedDataPoints, errorMessage } = partialSuccess ?? {};
    const rejectedCount = Number(rejectedSpans ?? rejectedDataPoints ?? 0);
    if (rejectedCount === 0 && !errorMessage) return;
    if (performance.now() - loggedMs < REJECTION_LOG_MS) return;
    loggedMs = performance.now();
    logger.warn(
      rejectedCount === 0
        ? "The collector has accepted telemetry with a warning"
        : "The collector has rejected some telemetry",
      { signal, rejectedCount, problem: `${errorMessage ?? ""}`.slice(0, PROBLEM_LENGTH_MAX) },
    );
  };
}

/** The exporters read the variables for what this leaves out. They would compare the compression by case. */
function placeOf(signal: Signal, { endpoint }: OtlpOptions) {
  const own = choiceOf(`OTEL_EXPORTER_OTLP_${signal.toUpperCase()}_COMPRESSION`);
  const compression = own || choiceOf("OTEL_EXPORTER_OTLP_COMPRESSION");
  return {
    ...(endpoint !== "" && { url: `${endpoint.replace(/\/+$/, "")}/v1/${signal}` }),
    ...(compression === "gzip" && { compression: compression as CompressionAlgorithm }),
  };
}

/** `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` have the last word. */
async function resourceOf({ instanceId, version }: OtlpOptions) {
  const { defaultResource, detectResources, envDetector, resourceFromAttributes } = await import(
    "@opentelemetry/resources"
  );
  const own = resourceFromAttributes({
    "service.name": "proglog",
    "service.version": version,
    "service.instance.id": instanceId,
  });
  return defaultResource()
    .merge(own)
    .merge(detectResources({ detectors: [envDetector] }));
}

function samplingOf({ logger, traceRatio }: OtlpOptions): Sampling {
  const sampler = choiceOf("OTEL_TRACES_SAMPLER") || "parentbased_always_on";
  const [, parent = "", kind = ""] =
    /^(parentbased_)?(always_on|always_off|traceidratio)$/.exec(sampler) ?? [];
  if (kind === "")
    logger.warn("OTEL_TRACES_SAMPLER names an unknown sampler: all traces are exported", {
      sampler,
    });
  const ratios: Readonly<Record<string, number>> = {
    always_off: 0,
    traceidratio: Math.min(1, Math.max(0, numberOf("OTEL_TRACES_SAMPLER_ARG", 1))),
  };
  const followsCaller = parent !== "" || kind === "" || traceRatio !== undefined;
  return { ratio: traceRatio ?? ratios[kind] ?? 1, followsCaller };
}

type StartExport = (report: (result: { readonly error?: Error }) => void) => void;

/**
 * Logs when exports of traces or of metrics start to fail, and when they succeed again.
 * @returns resolves when an export has ended, or could not start
 */
function reporting(signal: Signal, { endpoint, logger }: OtlpOptions) {
  const own = variable(`OTEL_EXPORTER_OTLP_${signal.toUpperCase()}_ENDPOINT`);
  const text = endpoint || own || variable("OTEL_EXPORTER_OTLP_ENDPOINT");
  const url = new URL(URL.canParse(text) ? text : "http://localhost");
  let hasFailed = false;
  return async (start: StartExport): Promise<void> => {
    let fault: unknown;
    try {
      await whenNamesResolve(url);
      fault = (await new Promise<{ readonly error?: Error }>(start)).error;
    } catch (cause) {
      fault = cause;
    }
    if ((fault !== undefined) === hasFailed) return;
    hasFailed = fault !== undefined;
    if (hasFailed) {
      // The runtime's message quotes the name, which includes the secret if a colon was written for "=".
      const problem =
        (fault as NodeJS.ErrnoException).code === "ERR_INVALID_HTTP_TOKEN"
          ? "a header in the OTEL_EXPORTER_OTLP variables has an invalid name, expected NAME=VALUE"
          : messageOf(fault);
      const fields = { signal, problem };
      logger.warn(
        "Cannot export telemetry: data is dropped until the export succeeds again",
        fields,
      );
    } else logger.info("Telemetry export has resumed", { signal });
  };
}

function variable(name: string): string {
  return process.env[name]?.trim() ?? "";
}

/** The value of a variable that names one of several choices, which OpenTelemetry compares without regard to case. */
function choiceOf(name: string): string {
  return variable(name).toLowerCase();
}

/** `fallback` for what is no number of 0 or more. */
function numberOf(name: string, fallback: number): number {
  const text = variable(name);
  const value = Number(text);
  return text !== "" && value >= 0 ? value : fallback;
}

/** Whole milliseconds, and no more than a timer holds. */
function delayOf(name: string, fallback: number): number {
  return Math.min(Math.floor(numberOf(name, fallback)), DELAY_MS_MAX);
}
