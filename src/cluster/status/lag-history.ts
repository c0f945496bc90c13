import { lagOf } from "../../topics/groups/lag.ts";
import type { GroupState } from "../../topics/groups/state.ts";
import type { History } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { intervalAt, Recent } from "./recent.ts";

/** Each takes about 1 KB, and one sample in each interval. Further groups have no history. */
const GROUPS_MAX = 2_000;

/** Samples the lag of the consumer groups of the topics that this server leads. */
export class LagHistory {
  readonly #node: LocalNode;
  /** By state, so that a group does not inherit the history of a deleted one with the same name. */
  #groups = new Map<GroupState, Recent<number>>();
  #sampled = Number.NEGATIVE_INFINITY;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** To be called often: takes one sample in each interval. */
  sample(): void {
    const interval = intervalAt(this.#node.clock.monotonicMs());
    if (interval === this.#sampled) return;
    this.#sampled = interval;
    const before = this.#groups;
    this.#groups = new Map();
    for (const { machine, raft } of this.#node.replicaIndex.using("groups")) {
      if (!raft.isLeaderReady) continue;
      const { groups } = machine.state;
      for (const { state } of groups.all()) {
        if (this.#groups.size === GROUPS_MAX) return;
        const recent = before.get(state) ?? new Recent<number>();
        const { lagRecords, blockedRecords } = lagOf(state, machine.state);
        const isLowerBound = blockedRecords === undefined && state.lanes.hasPassed;
        // A child's first sample could be added to one that its parent has taken before the split.
        const mayOverlap = machine.state.lineage !== undefined && !before.has(state);
        const isExact = !isLowerBound && !mayOverlap && machine.state.isCountedFrom(state.position);
        recent.add(interval, isExact ? lagRecords : undefined);
        this.#groups.set(state, recent);
      }
    }
  }

  of(topicId: number, group: string): History<number> {
    const { clock, replicas } = this.#node;
    const replica = replicas.list().find(({ entry }) => entry.id === topicId);
    const state = replica?.machine.state.groups.get(group)?.state;
    return (state && this.#groups.get(state)?.upTo(intervalAt(clock.monotonicMs()))) ?? [];
  }
}
