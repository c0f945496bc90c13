/* Keeps a partition from taking entries for which its replicas lack the disk space (ADR 101). */

import type { ProglogError } from "../base/errors.ts";
import { type ConfState, isMajority } from "./core.ts";
import { diskFull } from "./errors.ts";
import type { RaftNode } from "./raft-node.ts";

/** What is known of the free space on the nodes' disks. *Room* is the size of the entries that may still be proposed. */
export interface NodeSpace {
  /** This node was found to have no room. */
  readonly isFull: boolean;
  readonly roomBytes: number;
  /** The smallest room of all nodes. */
  readonly leastRoomBytes: number;
  roomBytesOf(nodeId: string): number;
  /** The room for commands that may use the headroom. It is at least 1 as long as the journal can be written. */
  readonly spareBytes: number;
  spareBytesOf(nodeId: string): number;
  /** Whether this node can store a leader's entries, and still has the space to take part in its cluster. */
  canStore(bytes: number): boolean;
}

interface GuardedReplica {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly conf: ConfState;
}

export class SpaceGuard {
  readonly #node: RaftNode;
  readonly #space: NodeSpace;
  readonly #replica: GuardedReplica;

  constructor(node: RaftNode, space: NodeSpace, replica: GuardedReplica) {
    this.#node = node;
    this.#space = space;
    this.#replica = replica;
  }

  get isFull(): boolean {
    return this.#space.isFull;
  }

  /** The room that accepted commands will take. The other voters are assumed to have as much in flight as this node. */
  get promisedBytes(): number {
    const { inFlightBytes, waitingBytes } = this.#node.options.flowControl;
    return this.#replica.conf.voters.length * inFlightBytes + waitingBytes;
  }

  /** DISK_FULL unless this node and a majority of the voters have more room than `bytes`. */
  refusal(bytes: number): ProglogError | undefined {
    if (this.#space.leastRoomBytes > bytes) return undefined;
    if (this.#space.roomBytes <= bytes) return diskFull("the server's disk is full or nearly full");
    const { conf } = this.#replica;
    // A majority that is only down is reported as NO_QUORUM.
    if (conf.voters.every((voter) => this.#roomOf(voter) > bytes)) return undefined;
    if (isMajority(conf, (voter) => this.#canTake(voter, bytes))) return undefined;
    return diskFull("too few of the topic's servers have free disk space");
  }

  /** Whether this node and a majority of the voters can take a command with these `ProposeOptions.headroomBytes`. */
  hasHeadroom(bytes: number): boolean {
    const { conf, partitionId } = this.#replica;
    const canTake = (voter: number) =>
      this.#space.spareBytesOf(this.#node.nodeOf(partitionId, voter) ?? "") > bytes &&
      !this.#node.isDown(partitionId, voter);
    return this.#space.spareBytes > bytes && isMajority(conf, canTake);
  }

  /** Whether a follower drops these payloads. It spends its last space only on entries that cannot be committed without it. */
  declines(payloads: readonly Uint8Array[], isCommitted: boolean): boolean {
    let bytes = 0;
    for (const { length } of payloads) bytes += length;
    if (this.#space.canStore(bytes)) return false;
    const { conf, replicaId } = this.#replica;
    return isCommitted || isMajority(conf, (one) => one !== replicaId && this.#canTake(one, 0));
  }

  #canTake(voter: number, bytes: number): boolean {
    return this.#roomOf(voter) > bytes && !this.#node.isDown(this.#replica.partitionId, voter);
  }

  #roomOf(voter: number): number {
    return this.#space.roomBytesOf(this.#node.nodeOf(this.#replica.partitionId, voter) ?? "");
  }
}
