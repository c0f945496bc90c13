/** Reads the delay of proglog's event loop from its metrics. A server takes one sample every 100 ms. */
import type { Sample } from "../compare/results.ts";

const BUCKET = /^proglog_event_loop_delay_seconds_bucket\{.*?le="([^"]+)".*\} (\S+)$/gm;

/** For each upper bound in milliseconds, in rising order, the number of samples up to it. */
export type DelayCounts = ReadonlyMap<number, number>;

/** Adds up the histograms of several servers. @param pages their metrics in Prometheus's text format */
export function parseDelays(pages: readonly string[]): DelayCounts {
  const counts = new Map<number, number>();
  for (const [, bound, count] of pages.flatMap((page) => [...page.matchAll(BUCKET)])) {
    const boundMs = bound === "+Inf" ? Number.POSITIVE_INFINITY : Number(bound) * 1_000;
    counts.set(boundMs, (counts.get(boundMs) ?? 0) + Number(count));
  }
  return counts;
}

export async function readDelays(addresses: readonly string[]): Promise<DelayCounts> {
  const read = async (address: string) => (await fetch(`http://${address}/metrics`)).text();
  return parseDelays(await Promise.all(addresses.map(read)));
}

/**
 * The upper bounds of the buckets with the 99th percentile and the maximum of the samples between two readings.
 *
 * @throws if there is no sample, or if one is above all bounds
 */
export function delaysBetween(before: DelayCounts, after: DelayCounts): Sample {
  const buckets = [...after].map(([boundMs, count]) => ({
    boundMs,
    count: count - (before.get(boundMs) ?? 0),
  }));
  const total = buckets.at(-1)?.count ?? 0;
  if (total === 0) throw new Error("The metrics have no sample of the event loop's delay");
  const boundOf = (part: number) =>
    buckets.find(({ count }) => count >= part * total)?.boundMs ?? NaN;
  if (!Number.isFinite(boundOf(1)))
    throw new Error("The event loop stalled for longer than its metric can measure");
  return { loopP99Ms: boundOf(0.99), loopMaxMs: boundOf(1) };
}
