import type { MetricSource, MetricTable } from "../../base/environment.ts";

/** How much of one memory budget is in use. docs/operations/memory.md describes each budget. */
export interface BudgetUse {
  /** The value of the label `budget`. */
  readonly name: string;
  readonly bytes: number;
  readonly bytesMax: number;
}

export function useOf(name: string, { bytes, bytesMax }: Omit<BudgetUse, "name">): BudgetUse {
  return { name, bytes, bytesMax };
}

export const BUDGET_METRICS = {
  proglog_memory_budget_used_bytes: {
    kind: "gauge",
    help: "Bytes that requests and responses hold in a memory budget. docs/operations/memory.md describes each budget.",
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
