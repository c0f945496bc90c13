import type { Code } from "@connectrpc/connect";
import type { Reason } from "../base/reasons.ts";
import type { CallFailure } from "./servers.ts";

/** A failed call, in the terms of the server's own table of reasons. */
export interface Failure extends CallFailure {
  readonly code: Code;
  /** Undefined when the error did not come from a proglog server: a lost connection, a proxy. */
  readonly reason: Reason | undefined;
  readonly metadata: Readonly<Record<string, string>>;
  /** By `outcome` in the metadata, or what its absence means. */
  readonly mayBeDone: boolean;
}
