import { RequestContext } from "../../../src/service/context.ts";

/** Replaces a method. @returns a function that restores it */
function replace<T, Name extends keyof T>(target: T, name: Name, method: T[Name]): () => void {
  const original = target[name];
  target[name] = method;
  return () => {
    target[name] = original;
  };
}

/** Charges that the probed server can leave out, each with a row that must notice it. */
export const OMISSIONS = {
  "the bytes of a body": {
    row: "proglog.v1.LogService/Produce",
    apply: () => replace(RequestContext.prototype, "received", () => undefined),
  },
  "the release of a body": {
    row: "proglog.v1.LogService/Produce",
    apply: () => replace(RequestContext.prototype, "releaseBody", () => {}),
  },
} satisfies Record<string, { readonly row: string; apply(): () => void }>;

export type Omission = keyof typeof OMISSIONS;
