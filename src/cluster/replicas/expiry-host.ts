import { Semaphore } from "../../base/semaphore.ts";
import { clusterAheadUs } from "../../topics/delivery/releaser.ts";
import { type ExpiryHost, PAGE_KEYS } from "../../topics/expiry/host.ts";
import type { NodeContext } from "../context.ts";
import { callReplicas } from "../peers/replica-calls.ts";

/** The keys that the leaders on one server check at the same time. */
const KEYS_AT_ONCE = 8 * PAGE_KEYS;

/** Gives the partitions of one server what the expiry of their keys needs. */
export class ExpiryHosts {
  readonly #context: NodeContext;
  readonly #turns = new Semaphore(KEYS_AT_ONCE);

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** @param leaderOf returns the ID of the server that leads the partition, if it is known */
  of(partitionId: number, leaderOf: () => string | undefined): ExpiryHost {
    const { clockWatch, directory, errors, peers, server } = this.#context;
    return {
      turns: this.#turns,
      doubtOf: () => {
        // As for delayed records, the clocks of a majority must have reached the time.
        const aheadUs = -clusterAheadUs(directory.clockOffsetsUs());
        return (timeUs, lifetimeMs) => Math.max(aheadUs, clockWatch.doubtUs(timeUs, lifetimeMs));
      },
      askLeader: async (touched) => {
        const nodeId = leaderOf();
        if (nodeId === undefined || nodeId === server.nodeId) return undefined;
        const peer = { nodeId, signal: undefined };
        const asking = callReplicas(peers, peer, "expireKeys", { partitionId, touched });
        return await asking.catch(errors.tolerate("attempt"));
      },
    };
  }
}
