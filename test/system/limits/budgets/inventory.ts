import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import type { BudgetUse } from "../../../../src/base/budget-table.ts";
import { REASONS } from "../../../../src/base/reasons.ts";
import { GIB, MIB } from "../../../../src/base/units.ts";
import { budgetMemory } from "../../../../src/server/memory-budgets.ts";

const SOURCES = new URL("../../../../src/cluster/", import.meta.url);

/** Names every share of `--memory-limit`, every budget within those shares, and every reason that reports a limit. */
export function listBudgets(ofRequests: readonly BudgetUse[]): string[] {
  const { limitBytes, ...shares } = budgetMemory(GIB, MIB);
  return [
    ...Object.entries(shares).flatMap(([name, part]) =>
      typeof part === "number" ? [name] : Object.keys(part),
    ),
    ...ofRequests.map(({ name }) => name),
    ...stateBudgets(),
    ...Object.entries(REASONS).flatMap(([name, { code }]) =>
      code === "resource_exhausted" ? [name] : [],
    ),
  ];
}

/** Each instance of `StateBudget`, as its file and its variable. */
function stateBudgets(): string[] {
  const paths = readdirSync(SOURCES, { recursive: true, encoding: "utf8" });
  return paths
    .filter((path) => path.endsWith(".ts"))
    .flatMap((path) =>
      Array.from(
        readFileSync(new URL(path, SOURCES), "utf8").matchAll(/(\w*)\W+new StateBudget\(/g),
        ([, name]) => `${basename(path)} ${name}`,
      ),
    );
}
