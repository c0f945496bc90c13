/* Begins the erasure of the keys that `DeleteKeys` has deleted. It needs only the log, so a new leader continues it. */

import { LEVELS } from "../../base/features.ts";
import { waitFor } from "../../base/wait.ts";
import { UNKNOWN } from "../../topics/keys/key-query.ts";
import { erasesKeys } from "../../topics/state/erasure-point.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { KeyErasurePlanner } from "./key-erasure.ts";
import { ReplicaReports } from "./replica-reports.ts";

/** The calls of this period share one erasure. */
export const REQUESTED_ERASURE_MS = 1_000;

const PARTITIONS_AT_ONCE = 32;

/** After an attempt, a partition rests for a multiple of its duration, because the search for jobs can be long. */
const REST_FACTOR = 4;
const REST_MS_MAX = 10_000;

interface Progress {
  /** No requested tombstone below this offset waits, unless it is postponed. */
  checkedEnd: number;
  /** In monotonic time. It is infinite during an attempt. */
  restUntilMs: number;
}

export class RequestedErasures {
  readonly #node: LocalNode;
  readonly #planner: KeyErasurePlanner;
  readonly #stopping: AbortSignal;
  readonly #progress = new WeakMap<LocalReplica, Progress>();

  constructor(node: LocalNode, planner: KeyErasurePlanner, stopping: AbortSignal) {
    this.#node = node;
    this.#planner = planner;
    this.#stopping = stopping;
  }

  async beginAll(): Promise<void> {
    const { clock, errors, replicaIndex } = this.#node;
    if (!this.#node.hasLevel(LEVELS.deletionCause)) return;
    const reports = new ReplicaReports(this.#node, this.#stopping);
    const replicas = replicaIndex.using("compaction").values();
    const work = async () => {
      for (const replica of replicas) {
        if (this.#stopping.aborted) return;
        const { id } = replica.entry;
        if (!errors.isolate(id, () => this.#isDue(replica))) continue;
        // A slow partition continues by itself.
        const attempt = this.#attempt(replica, reports).catch(errors.tolerate(id));
        await waitFor(clock, REQUESTED_ERASURE_MS, attempt, this.#stopping);
      }
    };
    await Promise.all(Array.from({ length: PARTITIONS_AT_ONCE }, work));
  }

  #isDue(replica: LocalReplica): boolean {
    const { state } = replica.machine;
    if (!replica.raft.isLeaderReady || state.isRestoring || !erasesKeys(state)) return false;
    const { checkedEnd = 0, restUntilMs = 0 } = this.#progress.get(replica) ?? {};
    if (this.#node.clock.monotonicMs() < restUntilMs) return false;
    const { endOffset, postponed = [] } = state.keyErasure;
    if (Math.max(checkedEnd, endOffset) < state.deletionsEnd) return true;
    return postponed.some((offset) => this.#planner.holderOf(replica, offset) === undefined);
  }

  async #attempt(replica: LocalReplica, reports: ReplicaReports): Promise<void> {
    const { clock } = this.#node;
    const { checkedEnd = 0 } = this.#progress.get(replica) ?? {};
    const progress = { checkedEnd, restUntilMs: Number.POSITIVE_INFINITY };
    this.#progress.set(replica, progress);
    const startMs = clock.monotonicMs();
    const before = replica.machine.state.deletionsEnd;
    try {
      if (await this.#erase(replica, reports)) progress.checkedEnd = before;
    } finally {
      const nowMs = clock.monotonicMs();
      progress.restUntilMs = nowMs + Math.min(REST_MS_MAX, REST_FACTOR * (nowMs - startMs));
    }
  }

  /** @returns false if a tombstone still waits, and is not postponed */
  async #erase(replica: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const planner = this.#planner;
    const { nextOffset } = replica.machine.state;
    const waiting = await planner.findWaiting(replica, "requested");
    if (waiting === UNKNOWN) return false;
    if (waiting.length === 0) return true;
    if (!(await planner.deleteRemnants(replica))) return false;
    return (await planner.eraseBelow(replica, reports, nextOffset, "requested")) === undefined;
  }
}
