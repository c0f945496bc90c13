import type { Abortable } from "../../base/abortable.ts";
import type { Received } from "./calls.ts";
import type { WaitingMember } from "./picker.ts";

/** One Receive request. A retry is another request with the same member and sequence number. */
export interface PollRequest extends WaitingMember {
  /** See `ReceiveCall`. */
  readonly triesOnce?: boolean | undefined;
  readonly caller: Abortable;
  /** Is aborted when the server drains, so that no request may wait any longer. */
  readonly draining: AbortSignal;
  /** Proposes the settlements (acknowledgements) that the request carries. Only the first call has an effect. */
  readonly settle: (() => void) | undefined;
  /** The settlements may be delayed, because the request waits anyway and they release no record to other members. */
  readonly canSettleLater: boolean;
  readonly resolve: (received: Received) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A long poll: a Receive that waits for records, together with its retries. All of its requests get the same response.
 * The network may reorder them, so the leader cannot tell which one the member still waits for.
 */
export class Poll implements WaitingMember {
  readonly member: string;
  readonly sequence: number;
  readonly canSettleLater: boolean;
  readonly takesOnePerLane: boolean | undefined;
  readonly triesOnce: boolean | undefined;
  readonly memory: WaitingMember["memory"];
  recordsMax: number;
  bytesMax: number;
  /** When the poll gets an empty response, by the monotonic clock. */
  untilMs = Number.POSITIVE_INFINITY;
  /** Proposes the poll's settlements. It must be called before the poll ends, and before the next delivery. */
  settle: (() => void) | undefined;
  /** The poll was given up during a delivery to it. If that delivery is empty, it must not wait again. */
  isGivenUp = false;
  #requests: readonly PollRequest[];
  readonly #onEnd: (poll: Poll) => void;

  constructor(first: PollRequest, onEnd: (poll: Poll) => void) {
    this.member = first.member;
    this.sequence = first.sequence;
    this.canSettleLater = first.canSettleLater;
    this.takesOnePerLane = first.takesOnePerLane;
    this.triesOnce = first.triesOnce;
    this.memory = first.memory;
    this.recordsMax = first.recordsMax;
    this.bytesMax = first.bytesMax;
    this.settle = first.settle;
    this.#requests = [first];
    this.#onEnd = onEnd;
  }

  get hasCaller(): boolean {
    return this.#requests.some(({ caller }) => caller.reason === undefined);
  }

  get isDrained(): boolean {
    return this.#requests.some(({ draining }) => draining.aborted);
  }

  /** Adds a retry. The lowest limits of all requests apply. */
  join(retry: PollRequest): void {
    this.#requests = [...this.#requests, retry];
    this.recordsMax = Math.min(this.recordsMax, retry.recordsMax);
    this.bytesMax = Math.min(this.bytesMax, retry.bytesMax);
  }

  /** Makes the poll wait until `untilMs` at the latest. */
  endBy(untilMs: number): void {
    this.untilMs = Math.min(this.untilMs, untilMs);
  }

  /** Rejects the requests whose callers have aborted them. */
  dropAborted(): void {
    const all = this.#requests;
    this.#requests = all.filter(({ caller }) => caller.reason === undefined);
    for (const { caller, reject } of all) if (caller.reason !== undefined) reject(caller.reason);
  }

  resolve(received: Received): void {
    this.#onEnd(this);
    for (const { resolve } of this.#requests) resolve(received);
  }

  reject(error: unknown): void {
    this.#onEnd(this);
    for (const { reject } of this.#requests) reject(error);
  }
}
