/*
 * Keeps the key indexes of topics that are read by key current on every replica (ADR 29).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `topics/keys/key-index.ts` | A replica notes that it has been read by key. |
 * | 2 | this file | `announce` tells the leader, which proposes `index-keys`. The setting `keyIndex` can decide this instead. Snapshots and backups carry that state. |
 * | 3 | this file | On every replica, `catchUp` makes the files that are missing from the log. |
 * | 4 | `topics/keys/key-index.ts` | From then on, the keys of applied records become files without a read of the log. |
 * | 5 | `../control/leader-mover.ts`, `../node-view.ts` | Until step 3 has ended, the replica leaves the leadership and reads by key to others. |
 * | 6 | `../status/problems.ts` | Until then, the other servers must not be restarted. |
 *
 * The index of record IDs takes steps 3 to 6.
 */

import { ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { waitFor, withDeadline } from "../../base/wait.ts";
import type { KeyIndex } from "../../topics/keys/key-index.ts";
import type { KeyIndexBuild } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { callReplicas, type ReplicaHandlers } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { callerOf } from "../waiting.ts";

const ANNOUNCED_AT_ONCE = 16;
const ANNOUNCE_MS = 2_000;

/** Shorter pauses are saved up. The upper limit is for a stalled disk or process. */
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 200;

/** A full disk or a failing read would otherwise cause one scan after the other. */
const RETRY_MS = 10_000;

/** One worker serves all topics, one file at a time and in turns. It pauses for as long as it has worked. */
export class KeyIndexer {
  readonly #node: LocalNode;
  readonly #stopping: AbortSignal;
  readonly #retryAtMs = new WeakMap<LocalReplica, number>();
  #workingSinceMs = 0;

  constructor(node: LocalNode, stopping: AbortSignal) {
    this.#node = node;
    this.#stopping = stopping;
  }

  async announce(): Promise<void> {
    const { errors, replicaIndex } = this.#node;
    const unknown = replicaIndex
      .using("keyIndex")
      .filter(({ machine: { keys } }) => keys.hasUnannouncedRead);
    await forEachOf(unknown, ANNOUNCED_AT_ONCE, async (replica) => {
      if (!this.#stopping.aborted)
        await this.#announce(replica).catch(errors.tolerate(replica.entry.id));
    });
  }

  async #announce({ entry, raft, handle, checkpointer }: LocalReplica): Promise<void> {
    const { clock, directory, peers, server } = this.#node;
    const signal = this.#stopping;
    if (raft.isLeaderReady) {
      const late = () => new ProglogError("NO_QUORUM", "The replicas did not respond in time");
      const deadline = { timeoutMs: ANNOUNCE_MS, late, caller: callerOf(signal) };
      await withDeadline(clock, deadline, (caller) => handle.indexKeys({ caller }));
      return;
    }
    const nodeId = directory.leaderOf(checkpointer)?.nodeId;
    if (nodeId !== undefined && nodeId !== server.nodeId)
      await callReplicas(peers, { nodeId, signal }, "readByKey", entry.id);
  }

  /** Resolves when no index can advance. */
  async catchUp(): Promise<void> {
    const { clock, replicaIndex } = this.#node;
    this.#workingSinceMs = clock.monotonicMs();
    for (let hasAdvanced = true; hasAdvanced;) {
      hasAdvanced = false;
      for (const replica of replicaIndex.using("keyIndex")) {
        if (this.#stopping.aborted) return;
        const isDue = (this.#retryAtMs.get(replica) ?? 0) <= clock.monotonicMs();
        for (const index of isDue ? replica.machine.indexes : [])
          if (index.isWanted && isReadable(replica) && (await this.#step(replica, index)))
            hasAdvanced = true;
      }
    }
  }

  /** @returns whether the index has advanced */
  async #step(replica: LocalReplica, index: KeyIndex): Promise<boolean> {
    const { clock, errors } = this.#node;
    const pace = async () => {
      await this.#pause();
      if (!this.#stopping.aborted && isReadable(replica)) return;
      throw new ProglogError("DRAINING", "Indexing stopped: the replica is closed or being copied");
    };
    const result = await index.catchUp(pace).catch(errors.tolerate(replica.entry.id));
    if (result === "current") return false;
    await this.#pause();
    if (result === "advanced") return true;
    if (isReadable(replica)) this.#retryAtMs.set(replica, clock.monotonicMs() + RETRY_MS);
    return false;
  }

  async #pause(): Promise<void> {
    const { clock } = this.#node;
    const workedMs = clock.monotonicMs() - this.#workingSinceMs;
    if (workedMs < PAUSE_MS_MIN) return;
    await waitFor(clock, Math.min(workedMs, PAUSE_MS_MAX), this.#stopping);
    this.#workingSinceMs = clock.monotonicMs();
  }
}

function isReadable({ machine, checkpointer }: LocalReplica): boolean {
  const isCopying = checkpointer.isInstalling || !machine.canCapture;
  return !checkpointer.isStopped && !isCopying && !machine.state.isRestoring;
}

/** The indexes that this server is building, the largest first. */
export function keyIndexBuildsOf({ replicaIndex }: LocalNode): KeyIndexBuild[] {
  const builds: KeyIndexBuild[] = [];
  for (const { entry, machine } of replicaIndex.using("keyIndex")) {
    const remainingRecords = machine.keys.isBehind && machine.keys.missingCount;
    if (remainingRecords) builds.push({ topic: entry.name, remainingRecords });
  }
  return builds.sort((one, other) => other.remainingRecords - one.remainingRecords);
}

function lacksIndex({ machine }: LocalReplica): boolean {
  return machine.indexes.some(({ isBehind }) => isBehind);
}

/**
 * The voters here that might become leaders before they have their index, if another server stops. This includes those
 * whose files are not checked yet. A replica that is being restored or copied is indexed only afterwards.
 */
export function unindexedVoterCountOf({ replicaIndex }: LocalNode): number {
  return replicaIndex
    .using("keyIndex")
    .filter(({ raft }) => raft.conf.voters.includes(raft.replicaId) && !raft.isOnlyVoter)
    .filter((replica) => isReadable(replica) && lacksIndex(replica)).length;
}

/** Whether that server's replica of a partition can be searched without a scan. False if it does not respond. */
export function hasKeyIndex(
  node: LocalNode,
  partitionId: number,
  nodeId: string,
): Promise<boolean> {
  return callReplicas(node.peers, { nodeId, signal: undefined }, "hasKeyIndex", partitionId)
    .catch(node.errors.tolerate("attempt"))
    .then((hasIndex) => hasIndex === true);
}

export function keyIndexHandlers(
  node: LocalNode,
): Pick<ReplicaHandlers, "readByKey" | "hasKeyIndex"> {
  return {
    // The leader may have the flag already, if the caller has lost it with its checkpoint.
    readByKey: (partitionId) => {
      const { raft, handle } = node.replicas.get(partitionId) ?? {};
      if (raft?.isLeaderReady) void handle?.indexKeys().catch(node.errors.tolerate(partitionId));
      return {};
    },
    hasKeyIndex: (partitionId) => {
      const replica = node.replicas.get(partitionId);
      return replica !== undefined && !lacksIndex(replica);
    },
  };
}
