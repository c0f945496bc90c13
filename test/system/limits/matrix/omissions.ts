import { ResponseShare } from "../../../../src/service/admission/response-budget.ts";
import { RequestContext } from "../../../../src/service/context.ts";
import type { Manner } from "./row.ts";

/** Makes methods do nothing. @returns a function that restores them */
function disable<T extends object>(target: T, ...names: (keyof T)[]): () => void {
  const originals = Object.fromEntries(names.map((name) => [name, target[name]]));
  for (const name of names) Reflect.set(target, name, () => {});
  return () => Object.assign(target, originals);
}

/** Charges that the probed server can leave out, each with a row that must notice it. */
export const OMISSIONS = {
  "the bytes of a body": {
    row: "proglog.v1.LogService/Produce",
    manner: "slowly",
    fault: /retains/,
    apply: () => disable(RequestContext.prototype, "received", "reserveMessage"),
  },
  "an unread response": {
    row: "log.v1.Log/Consume",
    manner: "unread",
    fault: /retains/,
    apply: () => disable(ResponseShare.prototype, "hold", "pend"),
  },
  "the subscriptions of a stream": {
    row: "proglog.v1.FollowService/Follow",
    manner: "unread",
    fault: /retains/,
    apply: () => disable(RequestContext.prototype, "retain"),
  },
  // This one is last, because the budget stays wrong.
  "the release of a body": {
    row: "proglog.v1.LogService/Produce",
    manner: "slowly",
    fault: /still counts/,
    apply: () => disable(RequestContext.prototype, "releaseBody"),
  },
} satisfies Record<
  string,
  { readonly row: string; readonly manner: Manner; readonly fault: RegExp; apply(): () => void }
>;

export type Omission = keyof typeof OMISSIONS;
