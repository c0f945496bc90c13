import {
  AggregationTemporality,
  type DataPoint,
  DataPointType,
  type Histogram,
  type MetricData,
  type ResourceMetrics,
} from "@opentelemetry/sdk-metrics";

/** A topic that becomes one of the busiest again must not be counted twice, so series are remembered while absent. */
const ABSENT_SERIES_MAX = 10_000;

/** Turns the totals of counters and histograms into their changes since the previous export. */
export class MetricDeltas {
  /** The last total of each series. The longest absent comes first. */
  readonly #last = new Map<string, DataPoint<unknown>>();
  #lastEndTime: DataPoint<unknown>["endTime"] | undefined;

  next({ resource, scopeMetrics }: ResourceMetrics): ResourceMetrics {
    const changes = scopeMetrics.map(({ scope, metrics }) => {
      return { scope, metrics: metrics.map((metric) => this.#toDeltas(metric)) };
    });
    const all = scopeMetrics.flatMap(({ metrics }) => metrics);
    this.#lastEndTime = all[0]?.dataPoints[0]?.endTime ?? this.#lastEndTime;
    const pointCount = all.reduce((count, { dataPoints }) => count + dataPoints.length, 0);
    for (const series of this.#last.keys()) {
      if (this.#last.size <= pointCount + ABSENT_SERIES_MAX) break;
      this.#last.delete(series);
    }
    return { resource, scopeMetrics: changes };
  }

  #toDeltas(metric: MetricData): MetricData {
    const { name } = metric.descriptor;
    const aggregationTemporality = AggregationTemporality.DELTA;
    if (metric.dataPointType === DataPointType.SUM) {
      const dataPoints = metric.dataPoints.map((point) => this.#change(name, point, counterChange));
      return { ...metric, aggregationTemporality, dataPoints };
    }
    if (metric.dataPointType !== DataPointType.HISTOGRAM) return metric;
    const dataPoints = metric.dataPoints.map((point) => this.#change(name, point, histogramChange));
    return { ...metric, aggregationTemporality, dataPoints };
  }

  #change<Value>(
    name: string,
    point: DataPoint<Value>,
    subtract: (total: Value, before: Value) => Value,
  ): DataPoint<Value> {
    const series = JSON.stringify([name, point.attributes]);
    const last = this.#last.get(series) as DataPoint<Value> | undefined;
    this.#last.delete(series);
    this.#last.set(series, point);
    if (last === undefined) return { ...point, startTime: this.#lastEndTime ?? point.startTime };
    return { ...point, startTime: last.endTime, value: subtract(point.value, last.value) };
  }
}

/** A total that has fallen has started again at 0. */
function counterChange(total: number, before: number): number {
  return total < before ? total : total - before;
}

function histogramChange(total: Histogram, before: Histogram): Histogram {
  const counts = total.buckets.counts.map((count, at) => count - (before.buckets.counts[at] ?? 0));
  if (counts.some((count) => count < 0)) return total;
  return {
    count: total.count - before.count,
    sum: (total.sum ?? 0) - (before.sum ?? 0),
    buckets: { ...total.buckets, counts },
  };
}
