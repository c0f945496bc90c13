import { NODE_BUDGETS, REQUEST_BUDGETS } from "../../../../src/base/budget-table.ts";
import { REASONS } from "../../../../src/base/reasons.ts";
import { GIB, MIB } from "../../../../src/base/units.ts";
import { budgetMemory } from "../../../../src/server/memory-budgets.ts";

export const BUDGET_NAMES = Object.keys({ ...REQUEST_BUDGETS, ...NODE_BUDGETS });

/** Names every share of `--memory-limit`, every budget within those shares, and every reason that reports a limit. */
export function listBudgets(): string[] {
  const { limitBytes, ...shares } = budgetMemory(GIB, MIB);
  return [
    ...Object.entries(shares).flatMap(([name, part]) =>
      typeof part === "number" ? [name] : Object.keys(part),
    ),
    ...BUDGET_NAMES,
    ...Object.entries(REASONS).flatMap(([name, { code }]) =>
      code === "resource_exhausted" ? [name] : [],
    ),
  ];
}
