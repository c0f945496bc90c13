import { Budget } from "../../base/budget.ts";
import {
  ANONYMOUS_BYTES_PART,
  REQUEST_BUDGETS,
  type RequestBudgetName,
  sizeOf,
} from "../../base/budget-table.ts";
import { bodyBytesMin, type RequestLimits } from "../limits.ts";

/** A server's budgets for requests and responses. */
export type RequestMemory = Readonly<Record<RequestBudgetName, Budget>>;

export function createRequestMemory(limits: RequestLimits): RequestMemory {
  const sizes = { ...limits, anonymousBodyBytesMax: anonymousBodyBytesMax(limits) };
  const budgets = Object.entries(REQUEST_BUDGETS).map(([name, row]) => [
    name,
    new Budget(sizeOf(row, sizes)),
  ]);
  return Object.fromEntries(budgets);
}

/** An anonymous caller can send a request of the largest size too. */
function anonymousBodyBytesMax(limits: RequestLimits): number {
  const { bodyBytesMax } = limits;
  return Math.min(
    bodyBytesMax,
    Math.max(ANONYMOUS_BYTES_PART * bodyBytesMax, bodyBytesMin(limits)),
  );
}
