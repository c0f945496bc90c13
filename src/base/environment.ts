// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/** Buckets for durations in seconds, from a fast disk's sync to a call that times out. */
const DURATION_LIMITS: readonly number[] = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
];

/** Counts values by buckets. Adding one allocates nothing. */
export class Histogram {
  /** Largest value of each bucket, rising. Values above the last one have a bucket of their own. */
  readonly limits: readonly number[];
  /** Values by bucket, one more than there are limits. */
  readonly counts: Float64Array;
  sum = 0;

  constructor(limits: readonly number[] = DURATION_LIMITS) {
    this.limits = limits;
    this.counts = new Float64Array(limits.length + 1);
  }

  add(value: number): void {
    const { counts, limits } = this;
    let bucket = 0;
    while (bucket < limits.length && value > limits[bucket]!) bucket += 1;
    counts[bucket] = counts[bucket]! + 1;
    this.sum += value;
  }

  /** Adds all values of a histogram with the same limits. */
  addAll({ counts, sum }: Histogram): void {
    for (const [bucket, count] of counts.entries()) {
      this.counts[bucket] = this.counts[bucket]! + count;
    }
    this.sum += sum;
  }

  get count(): number {
    return this.counts.reduce((count, inBucket) => count + inBucket, 0);
  }
}

/** Attributes of a span. Their names are those of OpenTelemetry's conventions, or begin with `proglog.`. */
export type SpanAttributes = Readonly<Record<string, string | number | boolean>>;

/** As OpenTelemetry defines the kinds of spans. */
export type SpanKind = "server" | "client" | "internal";

/** A span of a sampled trace. There are none for other traces, which therefore cost nothing. */
export interface Span {
  /** The header to send with requests to others, as W3C Trace Context writes it. */
  readonly traceparent: string;
  /** Starts a child span. */
  child(name: string, attributes?: SpanAttributes, kind?: SpanKind): Span;
  /** Links spans of other traces that have led to this one, by their `traceparent`. */
  link(traceparents: readonly string[]): void;
  /** @param failure type of the error, when the span has failed */
  end(attributes?: SpanAttributes, failure?: string): void;
}

/** The headers of W3C Trace Context in a request. */
export interface TraceHeaders {
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
}

export interface Tracer {
  /**
   * Starts the span of a request.
   * @param headers without a valid `traceparent` a new trace may start
   * @returns undefined when the trace is not sampled
   */
  begin(name: string, headers: TraceHeaders, attributes?: SpanAttributes): Span | undefined;
}

/** Time as the node sees it. Tests step it by hand, so that a run is a function of its seed. */
export interface Clock {
  /** Milliseconds since an arbitrary start; never goes back. For intervals. */
  monotonicMs(): number;
  /** Microseconds since 1970-01-01 UTC, an integer of 0 or more, well below 2^53; may jump. For timestamps. */
  wallUs(): number;
  /** Calls `callback` once, `delayMs` from now. @returns a function that cancels it. */
  schedule(delayMs: number, callback: () => void): () => void;
  /** Resolves when the promises that are ready have run, however long their chains, and before any new I/O. Simulated clocks lack it. */
  endOfTurn?(): Promise<void>;
}

/** Randomness as the node sees it. Seeded in tests, from the system otherwise. */
export interface Random {
  /** An integer from 0 to 2^53-1. */
  safeInteger(): number;
  bytes(count: number): Uint8Array;
}

/** Values beside a message. Keys are lower camel case, with the unit in the key. */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>;

/** The log. Messages are sentences without values; values are fields. */
export interface Logger {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields, cause?: unknown): void;
  error(message: string, fields?: LogFields, cause?: unknown): void;
}

/** Discards everything. For tests, and for offline tools that report in another way. */
export const SILENT_LOGGER: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Describes a metric. Its name ends with the unit, and with `_total` when it is a counter. */
export interface MetricInfo {
  readonly kind: "counter" | "gauge" | "histogram";
  /** A sentence. */
  readonly help: string;
  /** The sum over all values of all labels must mean something. Prometheus gets `_` for each `.` in them. */
  readonly labels?: readonly string[];
  /** Its name in OpenTelemetry's semantic conventions; absent: it is in none, and has the same name everywhere. */
  readonly conventionalName?: string;
}

/** Metrics by name. A table stands beside the code that counts. */
export type MetricTable = Readonly<Record<string, MetricInfo>>;

/** @typeParam Value a histogram for metrics of that kind, else a number */
export interface Reading<Name extends string = string, Value = number | Histogram> {
  readonly name: Name;
  readonly value: Value;
  readonly labels?: Readonly<Record<string, string>>;
}

/** Metrics that are only computed when they are read. */
export interface MetricSource<Value = number | Histogram> {
  readonly table: MetricTable;
  /** Cheap. Leaves out what is not known yet. */
  read(): readonly Reading<string, Value>[];
}
