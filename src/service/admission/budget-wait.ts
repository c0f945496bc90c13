import type { Abortable } from "../../base/abortable.ts";
import type { Budget, Claim, Owner } from "../../base/budget.ts";
import type { Clock } from "../../base/environment.ts";
import { pause } from "../../base/pause.ts";
import { onDeadline } from "../../base/wait.ts";

export interface WaitingRequest extends Abortable {
  readonly server: { readonly clock: Clock };
}

/** Waits in the budget's queue. @returns false if `waitMs` has passed, or the request was aborted, before the grant */
export async function awaitGrant(
  request: WaitingRequest,
  budget: Budget,
  owner: Owner,
  { waitMs, ...claim }: Claim & { readonly waitMs?: number },
): Promise<boolean> {
  const { clock } = request.server;
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const withdraw = budget.enqueue(owner, {
    ...claim,
    grant() {
      claim.grant();
      resolve(true);
    },
  });
  const giveUp = () => {
    withdraw();
    resolve(false);
  };
  const cancel =
    waitMs === undefined
      ? request.whenAborted(giveUp)
      : onDeadline(clock, waitMs, [request], giveUp);
  const isGranted = await promise;
  cancel();
  // Otherwise a queue of requests would be served in one turn of the event loop, without a garbage collection.
  if (isGranted) await pause(clock, 0);
  return isGranted;
}
