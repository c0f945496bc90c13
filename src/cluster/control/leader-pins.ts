import type { Logger } from "../../base/environment.ts";
import type { ErrorPolicy } from "../error-policy.ts";
import type { LeaderPin, PeerCalls } from "../peers/peers.ts";

const CALL_MS = 1_000;

interface PinningNode {
  readonly server: { readonly nodeId: string };
  readonly peers: Pick<PeerCalls, "pinLeader">;
  readonly errors: ErrorPolicy;
  readonly logger: Logger;
}

/**
 * The leaderships that an operator has given to this server. The balancer leaves them here until the partition's next
 * election, or until the operator asks for a rebalance. A restart ends a leadership, so they need not be stored.
 */
export class LeaderPins {
  readonly #node: PinningNode;
  /** The terms, by partition. */
  readonly #terms = new Map<number, number>();

  constructor(node: PinningNode) {
    this.#node = node;
  }

  has(partitionId: number, term: number): boolean {
    return this.#terms.get(partitionId) === term;
  }

  /** @param pin undefined removes all pins */
  set(pin: LeaderPin | undefined): void {
    if (pin === undefined) this.#terms.clear();
    else this.#terms.set(pin.partitionId, pin.term);
  }

  /** Calls {@link set} on a member. It never rejects, because a pin is only a preference. */
  async setOn(nodeId: string, pin: LeaderPin | undefined): Promise<void> {
    const { server, peers, logger } = this.#node;
    try {
      if (nodeId === server.nodeId) this.set(pin);
      else await peers.pinLeader(nodeId, pin, { timeoutMs: CALL_MS });
    } catch (error) {
      this.#node.errors.reportBug(error, "attempt");
      logger.debug("Failed to change the pinned leaderships of a peer", {
        peer: nodeId,
        why: `${error}`,
      });
    }
  }
}
