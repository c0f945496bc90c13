import {
  Histogram,
  type MetricSource,
  type MetricTable,
  type Reading,
} from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import { type ErrorCode, REASONS, type Reason } from "../base/reasons.ts";

export const CALL_METRICS = {
  rpc_server_call_duration_seconds: {
    kind: "histogram",
    help: "Duration of calls, from the request headers to the end of the response. A stream is counted when it finishes. A forwarded call is counted on both servers.",
    labels: ["rpc.system.name", "rpc.method", "rpc.status_code"],
    conventionalName: "rpc.server.call.duration",
  },
  proglog_rpc_calls_active: {
    kind: "gauge",
    help: "Number of calls in flight, including streams.",
    labels: ["rpc.method"],
  },
  proglog_rpc_errors_total: {
    kind: "counter",
    help: "Number of calls that were refused or failed, by error reason. docs/reference/errors.md explains each reason.",
    labels: ["reason"],
  },
  proglog_rpc_forwarded_total: {
    kind: "counter",
    help: "Number of calls that this server has forwarded to other servers. Each attempt counts, and a stream counts once.",
  },
} as const satisfies MetricTable;

/** The value of the label `rpc.system.name`. */
export type RpcSystem = "connectrpc" | "grpc" | "kafka";

type CallReading = Reading<keyof typeof CALL_METRICS>;

/** The calls of one method, whatever protocol they had. */
interface MethodSummary {
  readonly method: string;
  readonly active: number;
  /** Covers the calls that have ended, including those that failed. */
  readonly durations: Histogram;
  readonly failedCount: number;
}

/** Counts the calls of one method by their results. */
export class MethodStats {
  activeCount = 0;
  readonly #reasons: Map<Reason, number>;
  readonly #durations = {
    connectrpc: new Map<ErrorCode | "ok", Histogram>(),
    grpc: new Map<ErrorCode | "ok", Histogram>(),
    kafka: new Map<ErrorCode | "ok", Histogram>(),
  };

  /** @param reasons counts errors of all methods together */
  constructor(reasons: Map<Reason, number>) {
    this.#reasons = reasons;
  }

  ended(system: RpcSystem, outcome: ProglogError | undefined, durationMs: number): void {
    this.activeCount -= 1;
    const code = outcome === undefined ? "ok" : REASONS[outcome.reason].code;
    const durations = this.#durations[system];
    let histogram = durations.get(code);
    if (histogram === undefined) {
      histogram = new Histogram();
      durations.set(code, histogram);
    }
    histogram.add(durationMs / 1_000);
    if (outcome === undefined) return;
    this.#reasons.set(outcome.reason, (this.#reasons.get(outcome.reason) ?? 0) + 1);
  }

  summary(method: string): MethodSummary {
    const all = new Histogram();
    const succeeded = new Histogram();
    for (const durations of Object.values(this.#durations)) {
      for (const histogram of durations.values()) all.addAll(histogram);
      const fine = durations.get("ok");
      if (fine !== undefined) succeeded.addAll(fine);
    }
    const failedCount = all.count - succeeded.count;
    return { method, active: this.activeCount, durations: all, failedCount };
  }

  readings(method: string): CallReading[] {
    const readings: CallReading[] = [];
    for (const [system, durations] of Object.entries(this.#durations)) {
      for (const [code, value] of durations) {
        readings.push({
          name: "rpc_server_call_duration_seconds",
          value,
          labels: {
            "rpc.system.name": system,
            "rpc.method": method,
            "rpc.status_code": code.toUpperCase(),
          },
        });
      }
    }
    if (readings.length > 0 || this.activeCount > 0) {
      const labels = { "rpc.method": method };
      readings.push({ name: "proglog_rpc_calls_active", value: this.activeCount, labels });
    }
    return readings;
  }
}

/** Counts the calls of a server by their results. */
export class CallStats implements MetricSource {
  readonly table = CALL_METRICS;
  forwardedCount = 0;
  readonly #methods = new Map<string, MethodStats>();
  readonly #reasons = new Map<Reason, number>();

  /** @param method such as `proglog.v1.LogService/Produce`: one of those that are served */
  of(method: string): MethodStats {
    const known = this.#methods.get(method);
    if (known !== undefined) return known;
    const stats = new MethodStats(this.#reasons);
    this.#methods.set(method, stats);
    return stats;
  }

  /** Only methods that were called. */
  methods(): readonly MethodSummary[] {
    return [...this.#methods]
      .map(([method, stats]) => stats.summary(method))
      .filter(({ active, durations }) => active > 0 || durations.count > 0);
  }

  read(): readonly CallReading[] {
    const readings = [...this.#methods].flatMap(([method, stats]) => stats.readings(method));
    for (const [reason, value] of this.#reasons) {
      readings.push({ name: "proglog_rpc_errors_total", value, labels: { reason } });
    }
    readings.push({ name: "proglog_rpc_forwarded_total", value: this.forwardedCount });
    return readings;
  }
}
