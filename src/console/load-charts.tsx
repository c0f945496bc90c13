import { useMemo } from "preact/hooks";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import type { Server } from "../gen/proglog/v1/cluster_service_pb.ts";
import { Chart, type ChartKind } from "./chart.tsx";
import { type Polled, usePolled } from "./hooks.ts";
import { type Load, loadOf, toLoad } from "./load-samples.ts";
import { cluster, may } from "./session.ts";
import { rate, seconds } from "./text.ts";
import { useSeries } from "./use-series.ts";

const EVERY_MS = 3_000;

export interface Loads extends Pick<Polled<unknown>, "error" | "oldSinceMs"> {
  /** Undefined before the first response, and for a visitor who may not monitor the cluster. */
  readonly servers: readonly Server[] | undefined;
}

/** The servers with their present load. */
export function useLoads(): Loads {
  const { value, error, oldSinceMs } = usePolled(
    async (signal) => {
      if (!may(Action.MONITOR)) return undefined;
      return await cluster.listServers({ isDetailed: true, pageSize: 1_000 }, { signal });
    },
    EVERY_MS,
    "",
  );
  return useMemo(() => {
    // After a failed call the servers are still known, but not their present load.
    const servers = value?.servers.map((server) => {
      return error === undefined ? server : { ...server, load: undefined };
    });
    return { servers, error, oldSinceMs };
  }, [value, error]);
}

const RATES: ChartKind<Load> = {
  title: "Records per second",
  print: rate,
  least: 1,
  lines: [
    { name: "appended", of: ({ appended }) => appended },
    { name: "read", of: ({ read }) => read },
  ],
};

const LATENCIES: ChartKind<Load> = {
  title: "Append latency",
  print: seconds,
  least: 1e-3,
  lines: [
    { name: "p50", of: ({ p50 }) => p50 },
    { name: "p99", of: ({ p99 }) => p99 },
  ],
};

/** What was appended and read in the last minutes, and how fast. @param props.topic empty for all topics */
export function LoadCharts({ topic, loads }: { readonly topic: string; readonly loads: Loads }) {
  const { servers } = loads;
  const latest = useMemo(() => {
    const load = servers && loadOf(servers, topic);
    return load && { value: load.appended === undefined ? undefined : load };
  }, [servers]);
  const points = useSeries(latest, async (signal) => {
    const { interval, samples } = await cluster.getLoadHistory({ topic }, { signal });
    return { interval, samples: samples.map(({ rates }) => rates && toLoad([rates])) };
  });
  return (
    <div class="columns charts">
      <Chart kind={RATES} points={points} />
      <Chart kind={LATENCIES} points={points} />
    </div>
  );
}
