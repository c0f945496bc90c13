import type { RequestContext } from "./context.ts";
import type { RemoteLog } from "./log/remote-log.ts";
import type { NodeSource } from "./node-source.ts";
import type { Attempt } from "./operation.ts";

/** An operation of which one request can cover any number of records. */
export interface SteppedOperation<Request, Result> {
  /**
   * Takes the place of forwarding if the caller has limits, which the other server would not apply.
   * @returns undefined if the request can be forwarded as it is
   */
  readonly serveInSteps: (
    node: NodeSource,
    request: Request,
    context: RequestContext,
    runStep: RunStep<Request, Result>,
  ) => Promise<Result> | undefined;
}

/** Serves a part of a request for the same partition, here or at the server that can. It is not authorized or metered again. */
export type RunStep<Request, Result> = (
  request: Request,
  forward: (remote: RemoteLog, attempt: Attempt) => Promise<Result>,
) => Promise<Result>;
