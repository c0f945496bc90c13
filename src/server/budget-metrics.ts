import type { BudgetUse } from "../base/budget-table.ts";
import type { MetricSource, MetricTable } from "../base/environment.ts";

export const BUDGET_METRICS = {
  proglog_memory_budget_used_bytes: {
    kind: "gauge",
    help: "Bytes in use in a memory budget. docs/reference/memory-budgets.md describes each budget.",
    labels: ["budget"],
  },
  proglog_memory_budget_limit_bytes: {
    kind: "gauge",
    help: "Size of a memory budget, which follows from `--memory-limit`.",
    labels: ["budget"],
  },
} as const satisfies MetricTable;

export function budgetMetrics(budgets: () => readonly BudgetUse[]): MetricSource {
  return {
    table: BUDGET_METRICS,
    read: () =>
      budgets().flatMap(({ name: budget, bytes, bytesMax }) => [
        { name: "proglog_memory_budget_used_bytes", value: bytes, labels: { budget } },
        { name: "proglog_memory_budget_limit_bytes", value: bytesMax, labels: { budget } },
      ]),
  };
}
