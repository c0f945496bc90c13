import type { LagHistory } from "../gen/proglog/v1/group_service_pb.ts";
import { Chart, type ChartKind } from "./chart.tsx";
import { count } from "./text.ts";
import { useSeries } from "./use-series.ts";

const LAG: ChartKind<number> = {
  title: "Lag",
  print: count,
  least: 4,
  isWhole: true,
  lines: [{ name: "records", of: (lag) => lag }],
};

/** @param props.latest a new object for each sample */
export function LagChart(props: {
  readonly latest: { readonly value: number | undefined };
  readonly readHistory: (
    signal: AbortSignal,
  ) => Promise<{ readonly lagHistory?: LagHistory | undefined }>;
}) {
  const points = useSeries(props.latest, async (signal) => {
    const { interval, samples = [] } = (await props.readHistory(signal)).lagHistory ?? {};
    const lags = samples.map(({ lagRecords }) => lagRecords);
    return { interval, samples: lags.map((lag) => (lag === undefined ? lag : Number(lag))) };
  });
  return <Chart kind={LAG} points={points} />;
}
