/** Time until a leadership that came back is transferred to the same server again. It doubles each time. */
const AGAIN_MS_MIN = 60_000;
const AGAIN_MS_MAX = 15 * 60_000;

/**
 * The back-off for leadership transfers. A server that does not keep a leadership, because its disk is full or hangs
 * or it restarts often, does not get it again and again: each transfer delays writers for a moment.
 */
export class TransferBackoff {
  readonly #transfers = new Map<number, { nodeId: string; atMs: number; againMs: number }>();
  readonly #againMsMin: number;
  readonly #againMsMax: number;

  constructor(againMsMin = AGAIN_MS_MIN, againMsMax = AGAIN_MS_MAX) {
    this.#againMsMin = againMsMin;
    this.#againMsMax = againMsMax;
  }

  forget(partitionId: number): void {
    this.#transfers.delete(partitionId);
  }

  forgetDeleted(exists: (partitionId: number) => boolean): void {
    for (const partitionId of this.#transfers.keys())
      if (!exists(partitionId)) this.forget(partitionId);
  }

  /** Whether a leadership may be transferred now. If so, this counts as the transfer. */
  mayTransfer(partitionId: number, nodeId: string, nowMs: number): boolean {
    const last = this.#transfers.get(partitionId);
    let againMs = this.#againMsMin;
    if (last?.nodeId === nodeId) {
      if (nowMs < last.atMs + last.againMs) return false;
      againMs = Math.min(2 * last.againMs, this.#againMsMax);
    }
    this.#transfers.set(partitionId, { nodeId, atMs: nowMs, againMs });
    return true;
  }
}
