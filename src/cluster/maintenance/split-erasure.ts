/*
 * After a split, the records of a key are also in the files of its partition's relatives, in seeds and in the journal (ADR 109). An erasure
 * has therefore finished only when every server has removed the foreign records of those partitions, and has purged its journal.
 */

import { placeOn } from "../../metadata/members.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import type { LocalNode } from "../local-node.ts";
import type { RequestIn } from "../peers/protocol.ts";
import { callReplicas, type ReplicaCalls } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { familyOf } from "./relatives.ts";

type Request = RequestIn<ReplicaCalls, "finishSplit">;

/** The result of the last question about a split. */
interface Asked {
  readonly count: number;
  readonly unfinishedNodeIds: readonly string[];
}

/** The part of the leader whose keys are erased. */
export class SplitErasure {
  readonly #node: LocalNode;
  readonly #asked = new WeakMap<LocalReplica, Asked>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** The servers that are not known to have finished. */
  unfinishedNodeIds(replica: LocalReplica): readonly string[] {
    const asked = this.#asked.get(replica);
    const isCurrent = asked?.count === splitCountOf(replica.machine.state.lineage);
    return isCurrent ? asked.unfinishedNodeIds : this.#nodeIdsOf(requestOf(replica, false));
  }

  /**
   * Asks all servers again unless all have finished, because one of them may have copied a replica from another meanwhile.
   * @param isHurried the remaining work begins now
   * @returns whether all have finished
   */
  async ask(replica: LocalReplica, isHurried: boolean, signal?: AbortSignal): Promise<boolean> {
    const request = requestOf(replica, isHurried);
    if (request === undefined || this.unfinishedNodeIds(replica).length === 0) return true;
    const { directory, errors, peers, server } = this.#node;
    const askOne = async (nodeId: string) => {
      if (nodeId === server.nodeId) return await finishSplit(this.#node, request);
      if (directory.isUp(nodeId) === false) return false;
      const asking = callReplicas(peers, { nodeId, signal }, "finishSplit", request);
      return await asking.catch(errors.tolerate("attempt"));
    };
    const nodeIds = this.#nodeIdsOf(request);
    const results = await Promise.all(nodeIds.map(askOne));
    const finished = nodeIds.filter((_, at) => results[at] === true);
    const unfinishedNodeIds = this.#nodeIdsOf(request).filter((id) => !finished.includes(id));
    this.#asked.set(replica, { count: request.count, unfinishedNodeIds });
    return unfinishedNodeIds.length === 0;
  }

  #nodeIdsOf(request: Request | undefined): string[] {
    if (request === undefined) return [];
    const places = (familyOf(this.#node, request) ?? []).flatMap(({ replicas, leaving }) => [
      ...replicas,
      ...leaving,
    ]);
    return [...new Set([this.#node.server.nodeId, ...places.map(({ nodeId }) => nodeId)])];
  }
}

/** It covers the relatives of all splits, because the journals may not have been purged since the earlier ones. */
function requestOf({ entry, machine }: LocalReplica, isHurried: boolean): Request | undefined {
  const { lineage } = machine.state;
  const countBefore = lineage?.splits[0]?.countBefore;
  if (countBefore === undefined) return undefined;
  return { partitionId: entry.id, countBefore, count: splitCountOf(lineage), isHurried };
}

/** Whether no file of this server has foreign records of that family. */
export async function finishSplit(node: LocalNode, request: Request): Promise<boolean> {
  const { purge, replicas, server } = node;
  const family = familyOf(node, request);
  if (family?.[0] === undefined) return false;
  const results = family
    .filter((entry) => placeOn(entry, server.nodeId) !== undefined)
    .map((entry) => {
      const replica = replicas.get(entry.id);
      return replica !== undefined && purge.finishSplit(replica, request);
    });
  return !results.includes(false) && !(await replicas.seeds.hasAnyOf(family[0]));
}
