/** Derives the published table from the results. */
import {
  type Columns,
  figureColumn,
  figureTable,
  ratioColumn,
  TO_BASELINE,
} from "../compare/figures.ts";
import type { Results } from "../compare/results.ts";
import { WORKLOADS } from "./workloads.ts";

export const RESULTS_PATH = "bench/streams/results.jsonl";

const COLUMNS: Columns = {
  "Calls per second": figureColumn("perSecond"),
  "CPU time, µs": figureColumn("serverUs"),
  "Rate, to Electric's": ratioColumn("perSecond", (workload, system) =>
    system === "electric" ? [] : [[workload, "electric"]],
  ),
  ...TO_BASELINE,
};

export function tableOf(results: Results): string {
  return figureTable(results, "HTTP streams", COLUMNS, (workload, title) => {
    const label = WORKLOADS.find(({ id }) => id === workload)?.label;
    return label && `${title}, ${label}`;
  }).join("");
}
