/** Draws the comparisons with both configurations of Kafka in one image. */
import { barsOf, drawChart } from "../compare/chart.ts";
import type { Results } from "../compare/results.ts";
import { SERVER_COUNTS, workloadOf } from "./defaults.ts";
import { HEADLINE_CODECS, serversLabel } from "./tables.ts";

const ACTIONS = ["produce", "consume"];
const LABEL_WIDTH = 110;

export function chartOf(defaults: Results, synced: Results): string {
  const bars = (results: Results, workload: string, figure: string, label: string) =>
    barsOf(results, workload, figure).map(({ title, value }) => ({
      title: `${title}, ${label}`,
      value,
    }));
  const defaultsPanels = SERVER_COUNTS.flatMap((count) =>
    ACTIONS.map((action) => ({
      title: `${serversLabel(count)}, ${action}, by codec`,
      bars: HEADLINE_CODECS.flatMap((codec) =>
        bars(defaults, workloadOf(count, codec), `${action}.recordsPerSecond`, codec),
      ),
    })),
  );
  const syncedPanels = ACTIONS.map((action) => ({
    title: `One server, ${action}, by client`,
    bars: ["Java", "Go"].flatMap((client) =>
      bars(synced, `${client.toLowerCase()}-${action}-1024`, "recordsPerSecond", client),
    ),
  }));
  return drawChart(
    [
      {
        heading: "Kafka with its defaults: records per second (860 B of JSON, 12 partitions)",
        note: "proglog responds after a majority has synced to disk. Kafka does not sync, so a power failure can lose records.",
        panels: defaultsPanels,
      },
      {
        heading: "Kafka configured to sync: records per second (1 KiB, one partition)",
        note: "Both sync to disk before they respond, so acknowledged records survive a power failure.",
        panels: syncedPanels,
      },
    ],
    LABEL_WIDTH,
  );
}
