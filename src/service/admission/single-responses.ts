import { Budget } from "../../base/budget.ts";
import type { Clock } from "../../base/environment.ts";
import type { Channel, RequestContext } from "../context.ts";
import type { RequestLimits } from "../limits.ts";
import { ResponseBudget, type ResponseShare } from "./response-budget.ts";

/** A caller that overdraws its own part as far as it can still leaves room in the budget for all. */
const CALLER_PART = 1 / 6;
const ALL_OVERDRAFT = 1.5;

/**
 * The memory for the responses of authenticated callers to requests that are not streams. It is apart from that of
 * streams, because a client may pause its streams and still expects its other calls to be served.
 */
export class SingleResponses {
  readonly #all: ResponseBudget;
  readonly #own = new WeakMap<object, ResponseBudget>();
  readonly #limits: RequestLimits;
  readonly #clock: Clock;

  constructor(budget: Budget, limits: RequestLimits, clock: Clock) {
    this.#all = new ResponseBudget(budget, limits.stuckMs, clock, ALL_OVERDRAFT);
    this.#limits = limits;
    this.#clock = clock;
  }

  /** @param evict see `ResponseBudget.open` */
  open({ access: { caller }, channel, origin }: RequestContext, evict: () => void): ResponseShare {
    // While access is open, and for forwarded calls, only the connection tells callers apart.
    const holder = caller === undefined || caller.kind === "anonymous" ? origin.connection : caller;
    let own = this.#own.get(holder);
    if (own === undefined) {
      const budget = new Budget(CALLER_PART * this.#all.bytesMax);
      own = new ResponseBudget(budget, this.#limits.stuckMs, this.#clock);
      this.#own.set(holder, own);
    }
    const ofAll = this.#all.open(evict);
    const share = own.open(evict, ofAll);
    for (const one of [share, ofAll]) one.isProgressing = progressOf(channel);
    return share;
  }
}

/** The first check has nothing to compare with, so a client that reads nothing is ended at the second one. */
function progressOf(channel: Channel): () => boolean {
  let lastBytes: number | undefined;
  return () => {
    const hasChanged = channel.pendingBytes !== lastBytes;
    lastBytes = channel.pendingBytes;
    return hasChanged;
  };
}
