import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";

interface Value {
  readonly stringValue?: string;
  readonly intValue?: number | string;
}

interface Attribute {
  readonly key: string;
  readonly value: Value;
}

/** A step as it is sent. */
export interface SentSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly attributes: readonly Attribute[];
  readonly links?: readonly { readonly traceId: string; readonly spanId: string }[];
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly status: { readonly code: number };
}

interface TraceRequest {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: readonly Attribute[] };
    readonly scopeSpans: readonly { readonly spans: readonly SentSpan[] }[];
  }[];
}

interface SentMetric {
  readonly name: string;
  readonly unit?: string;
}

interface MetricsRequest {
  readonly resourceMetrics: readonly {
    readonly scopeMetrics: readonly { readonly metrics: readonly SentMetric[] }[];
  }[];
}

/** A collector that takes OTLP over HTTP in its JSON encoding, and keeps what comes. */
export class Collector {
  readonly url: string;
  readonly spans: SentSpan[] = [];
  readonly metrics: SentMetric[] = [];
  /** Of all resources: `service.name` and so on. */
  readonly resource = new Map<string, string>();
  /** End the servers that send here, before it closes: at its stop each sends the rest, and tries again for seconds. */
  readonly stops: (() => Promise<void>)[] = [];

  private constructor(url: string) {
    this.url = url;
  }

  static async start(t: TestContext): Promise<Collector> {
    const server = createServer((request, response) => {
      const chunks: Buffer[] = [];
      request.on("data", (chunk: Buffer) => chunks.push(chunk));
      request.on("end", () => {
        collector.#take(request.url ?? "", Buffer.concat(chunks).toString());
        response.setHeader("content-type", "application/json").end("{}");
      });
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    const collector = new Collector(`http://127.0.0.1:${port}`);
    t.after(async () => {
      for (const stop of collector.stops) await stop();
      server.close();
      server.closeAllConnections();
    });
    return collector;
  }

  #take(path: string, body: string): void {
    if (path === "/v1/traces") {
      for (const { resource, scopeSpans } of (JSON.parse(body) as TraceRequest).resourceSpans) {
        for (const { key, value } of resource.attributes) {
          this.resource.set(key, value.stringValue ?? "");
        }
        this.spans.push(...scopeSpans.flatMap(({ spans }) => spans));
      }
    } else if (path === "/v1/metrics") {
      for (const { scopeMetrics } of (JSON.parse(body) as MetricsRequest).resourceMetrics) {
        this.metrics.push(...scopeMetrics.flatMap(({ metrics }) => metrics));
      }
    }
  }

  /** Steps of a trace, in the order in which they began. */
  trace(traceId: string): readonly SentSpan[] {
    return this.spans
      .filter((span) => span.traceId === traceId)
      .sort((left, right) =>
        Number(BigInt(left.startTimeUnixNano) - BigInt(right.startTimeUnixNano)),
      );
  }
}
