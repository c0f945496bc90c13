/*
 * What the leader of a partition does for its consumer groups after a split (ADR 109): it prunes the state, passes on the outcomes
 * of running jobs (`topics/groups/handover.ts`), and counts the backlog.
 *
 * A replica that has applied the split can answer these calls, because what it has applied stays true.
 */
import { allPartitions, parsePartitionName, partitionName } from "../../base/partitions.ts";
import { countOwnJobs } from "../../topics/delivery/own-job-counter.ts";
import { outcomesOf } from "../../topics/groups/handover.ts";
import type { Group } from "../../topics/groups/table.ts";
import { isHeir, type Lineage, parentOf, splitCountOf } from "../../topics/state/splits.ts";
import type { LocalNode } from "../local-node.ts";
import { holdersOf } from "../partition-leaders.ts";
import type { RequestIn, ResponseIn } from "../peers/protocol.ts";
import { callReplicas, type ReplicaCalls, type ReplicaHandlers } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** The outcomes of one response and one command. Each may have a reason of 1,000 bytes. */
const OUTCOMES_MAX = 256;

type Kind = "jobOutcomes" | "hasFrozenJobs";

export function splitGroupHandlers({ replicas }: LocalNode): Pick<ReplicaHandlers, Kind> {
  const stateOf = ({ partitionId, partitionCount }: RequestIn<ReplicaCalls, Kind>) => {
    const state = replicas.get(partitionId)?.machine.state;
    return splitCountOf(state?.lineage) >= partitionCount && !state?.isRestoring
      ? state
      : undefined;
  };
  return {
    jobOutcomes: (request) => {
      const state = stateOf(request);
      if (state === undefined) return undefined;
      const { groups, transactions } = state;
      return outcomesOf(
        groups.get(request.group)?.state.handover,
        request.offsets,
        groups.counters.nowMs,
        transactions.lastUseUs > 0,
      ).slice(0, OUTCOMES_MAX);
    },
    hasFrozenJobs: (request) => {
      const groups = stateOf(request)?.groups;
      return groups && [...groups.all()].some(({ state }) => state.handover?.isFrozen);
    },
  };
}

/**
 * Asks the replicas of a partition in turn, beginning with the one here, until a response `isFinal`.
 * @returns "absent" if there is no such partition, and undefined if no response was final
 */
async function askReplicas<K extends Kind>(
  node: LocalNode,
  name: string,
  kind: K,
  request: (partitionId: number) => RequestIn<ReplicaCalls, K>,
  isFinal: (response: NonNullable<ResponseIn<ReplicaCalls, K>>) => boolean,
): Promise<NonNullable<ResponseIn<ReplicaCalls, K>> | "absent" | undefined> {
  const { catalogue, directory, errors, peers, server } = node;
  const entry = catalogue.state.get(name);
  if (entry === undefined) return "absent";
  const others = holdersOf(entry).filter(
    (nodeId) => nodeId !== server.nodeId && directory.isUp(nodeId) !== false,
  );
  const local: Pick<ReplicaHandlers, K> = splitGroupHandlers(node);
  for (const nodeId of [undefined, ...others]) {
    const response = await (nodeId === undefined
      ? local[kind](request(entry.id))
      : callReplicas(peers, { nodeId, signal: undefined }, kind, request(entry.id)).catch(
          errors.tolerate(entry.id),
        ));
    if (response !== undefined && response !== null && isFinal(response)) return response;
  }
  return undefined;
}

export class SplitGroups {
  readonly #node: LocalNode;
  /** The partitions for which each kind of work is in progress. A long count must not hold up the jobs. */
  readonly #busy = { jobs: new Set<number>(), counts: new Set<number>() };

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** It does not wait, so that a large partition holds up no other. */
  advance(): void {
    for (const replica of this.#node.replicaIndex.using("lineage")) {
      const { entry, handle, machine, raft } = replica;
      if (!raft.isLeaderReady || machine.state.isRestoring) continue;
      const { led } = handle.groups;
      if (!led.isPruned || led.table.hasHandover)
        this.#begin("jobs", entry.id, () => this.#finish(replica));
      else if (led.table.isEmpty) continue;
      if (led.isPruned) this.#begin("counts", entry.id, () => countOwnJobs(led));
    }
  }

  #begin(kind: "jobs" | "counts", partitionId: number, work: () => Promise<void>): void {
    const busy = this.#busy[kind];
    if (busy.has(partitionId)) return;
    busy.add(partitionId);
    void work()
      .catch(this.#node.errors.tolerate(partitionId))
      .finally(() => busy.delete(partitionId));
  }

  async #finish(replica: LocalReplica): Promise<void> {
    const { handle, machine } = replica;
    if (!handle.groups.led.isPruned) {
      await handle.groups.prune();
      handle.delays.update();
    }
    const { groups, lineage } = machine.state;
    // The catalogue of this server may lack the children.
    if (handle.splitGate.isClosed) return;
    const ended: string[] = [];
    for (const group of [...groups.all()]) {
      const { handover } = group.state;
      if (handover?.isFrozen) await this.#takeOver(replica, group);
      else if (handover?.running.size === 0) ended.push(group.name);
    }
    if (ended.length === 0 || !(await this.#haveOutcomes(replica, lineage))) return;
    for (const group of ended) {
      while (machine.cutHooks.hold !== undefined) await machine.cutHooks.hold;
      await handle.groups.led.propose({ kind: "end-handover", group }, "group-changed");
    }
  }

  async #takeOver({ entry, handle, machine }: LocalReplica, { name, state }: Group): Promise<void> {
    const { lineage } = machine.state;
    const parent = siblingName(entry.name, lineage && parentOf(lineage));
    const partitionCount = splitCountOf(lineage);
    while (state.handover?.isFrozen && handle.groups.led.isCurrent(name, state)) {
      const offsets = [...state.handover.running.keys()];
      const request = (partitionId: number) => ({
        partitionId,
        partitionCount,
        group: name,
        offsets,
      });
      const found = await askReplicas(
        this.#node,
        parent,
        "jobOutcomes",
        request,
        ({ length }) => length > 0,
      );
      if (found === undefined) return;
      while (machine.cutHooks.hold !== undefined) await machine.cutHooks.hold;
      await handle.groups.takeOver(
        name,
        found === "absent" ? outcomesOf(undefined, offsets, 0) : found,
      );
    }
  }

  async #haveOutcomes({ entry }: LocalReplica, lineage: Lineage | undefined): Promise<boolean> {
    const split = lineage?.splits.at(-1);
    if (lineage === undefined || split === undefined) return true;
    for (const child of allPartitions(split.count)) {
      if (child === lineage.partition || !isHeir(child, lineage.partition, split)) continue;
      const isFrozen = await askReplicas(
        this.#node,
        siblingName(entry.name, child),
        "hasFrozenJobs",
        (partitionId) => ({ partitionId, partitionCount: split.count }),
        (hasAny) => !hasAny,
      );
      if (isFrozen === undefined) return false;
    }
    return true;
  }
}

/** The name of another partition of the same topic. It is empty if there can be none. */
function siblingName(name: string, partition: number | undefined): string {
  const topic = parsePartitionName(name)?.topic;
  return topic === undefined || partition === undefined ? "" : partitionName(topic, partition);
}
