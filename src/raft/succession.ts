import { CoreMessageType, type CoreStatus } from "./core.ts";
import type { RaftNode } from "./raft-node.ts";

/**
 * Chooses the follower to which a leader transfers its leadership.
 *
 * The core's `isActive` cannot decide which followers answer: each check of the quorum clears it for all of them.
 */
export class Succession {
  readonly #node: RaftNode;
  readonly #partitionId: number;
  /** The partition's ticks since the last response, of the followers that have answered within an election time-out. */
  readonly #silentTicks = new Map<number, number>();

  constructor(node: RaftNode, partitionId: number) {
    this.#node = node;
    this.#partitionId = partitionId;
  }

  /** Call it for each message to the leader. Only a response shows that its sender also hears the leader. */
  received(type: number, fromReplica: number): void {
    if (type === CoreMessageType.appendResponse || type === CoreMessageType.heartbeatResponse)
      this.#silentTicks.set(fromReplica, 0);
  }

  tick(): void {
    for (const [replicaId, ticks] of this.#silentTicks) {
      if (ticks + 1 < this.#node.limits.electionTicks) this.#silentTicks.set(replicaId, ticks + 1);
      else this.#silentTicks.delete(replicaId);
    }
  }

  /** Of the voters that answer, the one on the fittest node, then with most of the log, then with the latest response. */
  best({ conf, progress }: CoreStatus): number | undefined {
    const candidates = progress.flatMap(({ replicaId, match }) => {
      const silentTicks = this.#silentTicks.get(replicaId);
      if (silentTicks === undefined || !conf.voters.includes(replicaId)) return [];
      // A quiesced leader has no ticks, so it does not notice that a follower has become silent.
      if (this.#node.isDown(this.#partitionId, replicaId)) return [];
      const fitness = this.#node.fitnessOf(this.#partitionId, replicaId);
      return [{ replicaId, fitness, match, silentTicks }];
    });
    return candidates.sort(
      (left, right) =>
        left.fitness - right.fitness ||
        right.match - left.match ||
        left.silentTicks - right.silentTicks,
    )[0]?.replicaId;
  }
}
