import type { RaftNode } from "./raft-node.ts";

/** Decides from the time between a leader's entries which of its other messages can be shared or omitted (ADR 93). */
export class EntrySpacing {
  readonly #node: RaftNode;
  #entryMs = Number.NEGATIVE_INFINITY;
  #entryTick = Number.NEGATIVE_INFINITY;
  /** No further entry is expected to carry the commit index of the last one. */
  needsNotice = false;
  /** Only the last entry keeps the partition awake, so it may quiesce with the commit notice. */
  mayQuiesce = false;

  constructor(node: RaftNode) {
    this.#node = node;
  }

  /** Call it for each proposal that the core accepts. */
  proposed(wasQuiesced: boolean): void {
    const { tick, limits, options, isLoadScattered } = this.#node;
    const nowMs = options.clock.monotonicMs();
    const isRare = tick - this.#entryTick > limits.crowdedIdleTicks;
    this.needsNotice = nowMs - this.#entryMs > limits.appendHoldMs;
    this.mayQuiesce = wasQuiesced && isRare && isLoadScattered;
    this.#entryMs = nowMs;
    this.#entryTick = tick;
  }

  /** The last entry is so recent that the followers that have it need no heartbeat. */
  get replacesHeartbeat(): boolean {
    const { tick, limits, tickStride } = this.#node;
    // With fewer ticks, heartbeats are already as rare as the election time-out allows.
    return tick - this.#entryTick <= limits.heartbeatTicks && tickStride === 1;
  }
}
