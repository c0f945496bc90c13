import type { Clock } from "../../base/environment.ts";
import type { Channel, RequestContext } from "../context.ts";
import type { RequestLimits } from "../limits.ts";
import { LayeredShare } from "./layered-share.ts";
import { ResponseBudget, type ResponseShare } from "./response-budget.ts";

/*
 * The sizes, in multiples of the budget for streams. A caller that overdraws its own budget as far as it can still leaves
 * room in the budget for all.
 */
const CALLER_PART = 0.5;
const ALL_PART = 3;
const ALL_OVERDRAFT = 1.5;

/**
 * The memory for the responses of authenticated callers to requests that are not streams. It is apart from that of
 * streams, because a client may pause its streams and still expects its other calls to be served.
 */
export class SingleResponses {
  readonly all: ResponseBudget;
  readonly #own = new WeakMap<object, ResponseBudget>();
  readonly #limits: RequestLimits;
  readonly #clock: Clock;

  constructor(limits: RequestLimits, clock: Clock) {
    const { answerBytesMax, stuckMs } = limits;
    this.all = new ResponseBudget(ALL_PART * answerBytesMax, stuckMs, clock, ALL_OVERDRAFT);
    this.#limits = limits;
    this.#clock = clock;
  }

  /** @param evict see `ResponseBudget.open` */
  open({ access: { caller }, channel, origin }: RequestContext, evict: () => void): ResponseShare {
    // While access is open, and for forwarded calls, only the connection tells callers apart.
    const holder = caller === undefined || caller.kind === "anonymous" ? origin.connection : caller;
    const { answerBytesMax, stuckMs } = this.#limits;
    const own =
      this.#own.get(holder) ??
      new ResponseBudget(CALLER_PART * answerBytesMax, stuckMs, this.#clock);
    this.#own.set(holder, own);
    const ofAll = this.all.open(evict);
    const share = new LayeredShare(own, ofAll, evict);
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
