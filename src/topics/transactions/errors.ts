import { type Refusal, refuse } from "../definitions/errors.ts";

/** The request can succeed when it is repeated. @param why a clause */
export function pending(why: string): Refusal {
  return refuse("TRANSACTION_PENDING", { why });
}

/** @param limit what is counted, in the plural */
export function exceeded(limit: string, limitMax: number): Refusal {
  return refuse("TRANSACTION_LIMIT", { limit, limitMax });
}
