import { type Caller, writerOf } from "../../access/caller.ts";
import { Budget } from "../../base/budget.ts";
import {
  ANONYMOUS_BYTES_PART,
  type BudgetRow,
  REQUEST_BUDGETS,
  type RequestBudgetName,
  sizeOf,
} from "../../base/budget-table.ts";
import { bodyBytesMin, type RequestLimits } from "../limits.ts";

export const END_USERS = "end users";

/** The advice in a refusal for which `shared` is the cause. */
export const SHARED_FULL_ADVICE =
  "the server is short of memory, so retry after a delay, or give it more memory";

export interface CallerOfRequest {
  readonly caller: Caller | undefined;
  readonly endUser: string | undefined;
}

/** A server's budgets for requests and responses. */
export type RequestMemory = Readonly<Record<RequestBudgetName, Budget>>;

export function createRequestMemory(limits: RequestLimits): RequestMemory {
  const sizes = { ...limits, anonymousBodyBytesMax: anonymousBodyBytesMax(limits) };
  const { shared: ceiling, ...rows } = REQUEST_BUDGETS;
  const shared = new Budget(sizeOf(ceiling, sizes));
  const budgets = Object.entries<BudgetRow<keyof typeof sizes>>(rows).map(([name, row]) => {
    const bytesMax = sizeOf(row, sizes);
    const reserveBytes = Math.floor((row.reserve ?? 0) * bytesMax);
    const borrows = row.reserve !== undefined && row.reserve < 1;
    shared.resize(shared.bytesMax - reserveBytes);
    const backing = { parent: shared, reserveBytes, borrower: row.borrower };
    return [name, new Budget(bytesMax, borrows ? backing : undefined)];
  });
  return { shared, ...Object.fromEntries(budgets) };
}

/** Who a call counts for in a reserve. Anybody can become an end user, so all of them are one owner. */
export function ownerOf({ caller, endUser }: CallerOfRequest): string {
  if (endUser !== undefined) return END_USERS;
  return caller === undefined ? "" : writerOf(caller);
}

/** An anonymous caller can send a request of the largest size too. */
function anonymousBodyBytesMax(limits: RequestLimits): number {
  const { bodyBytesMax } = limits;
  return Math.min(
    bodyBytesMax,
    Math.max(ANONYMOUS_BYTES_PART * bodyBytesMax, bodyBytesMin(limits)),
  );
}
