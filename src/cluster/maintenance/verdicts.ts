import { waitFor } from "../../base/wait.ts";
import { isMajority, membersOf } from "../../raft/core.ts";
import { type Contradictor, LogContradictedError } from "../../raft/errors.ts";
import type { Disagreement } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** An outvoted replica has this long to save its state and to transfer its leadership. */
const HANDOVER_MS = 3_000;

export const REPLICAS_DIFFER = "The replicas of a topic differ";

export interface OtherReplica {
  readonly nodeId: string;
  readonly replicaId: number;
}

/** Another replica that differs from the one here. */
export interface Difference extends Pick<Contradictor, "differentOffset"> {
  readonly other: OtherReplica;
  /** Completes "the majority". */
  readonly what: string;
  /** See `Outvoted`. */
  readonly agreedOffset?: number | undefined;
  /** Whether that replica agrees with another one that differs, in the point in question. */
  agreesWith(second: OtherReplica): boolean | Promise<boolean>;
}

/** What one comparison has found. Nothing is known about the replicas that it does not name. */
export interface Findings {
  readonly differences: readonly Difference[];
  readonly sameIds: readonly number[];
  /** The replicas that are not in service. */
  readonly absentIds: readonly number[];
}

interface OpenCase {
  readonly replica: LocalReplica;
  readonly others: readonly OtherReplica[];
  readonly hasMajority: boolean;
}

/** The other voters and learners of a partition whose servers are known. */
export function otherReplicasOf({ directory }: LocalNode, { entry, raft }: LocalReplica) {
  return [...membersOf(raft.conf)].flatMap((replicaId): OtherReplica[] => {
    const nodeId = directory.nodeOf(entry.id, replicaId);
    return nodeId === undefined || replicaId === entry.replicaId ? [] : [{ nodeId, replicaId }];
  });
}

/**
 * Decides what follows from a comparison of replicas (ADR 66). A replica stops only itself, and only if a majority of the
 * voters differs from it and agrees with each other. Every other difference is reported until it ends.
 */
export class Verdicts {
  readonly #node: LocalNode;
  /** By partition ID. */
  readonly #cases = new Map<number, OpenCase>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  get disagreements(): Disagreement[] {
    return [...this.#cases.values()].flatMap((one) => {
      const nodeIds = this.#remaining(one).map(({ nodeId }) => nodeId);
      const { replica, hasMajority } = one;
      return nodeIds.length === 0 ? [] : [{ topic: replica.entry.name, nodeIds, hasMajority }];
    });
  }

  /** @returns the replicas that differ from a majority which includes the one here */
  async decide(replica: LocalReplica, findings: Findings): Promise<readonly Difference[]> {
    const { entry, raft } = replica;
    const { differences, sameIds, absentIds } = findings;
    const winner = await majorityAmong(replica, differences);
    if (winner !== undefined) {
      this.#cases.delete(entry.id);
      await this.#giveUp(replica, winner);
      return [];
    }
    const known = this.#cases.get(entry.id);
    const found = differences.map(({ other }) => other);
    const answered = [...sameIds, ...absentIds, ...found.map(({ replicaId }) => replicaId)];
    const silent = (known ? this.#remaining(known) : []).filter(
      ({ replicaId }) => !answered.includes(replicaId),
    );
    const others = [...found, ...silent];
    const hasMajority = isMajority(
      raft.conf,
      (voter) => voter === entry.replicaId || sameIds.includes(voter),
    );
    if (others.length === 0) this.#cases.delete(entry.id);
    else this.#cases.set(entry.id, { replica, others, hasMajority });
    if (known === undefined && others.length > 0) {
      const servers = others.map(({ nodeId }) => nodeId).join(", ");
      const fields = { topic: entry.name, servers, hasMajority };
      this.#node.logger.error(REPLICAS_DIFFER, fields);
    }
    return hasMajority ? differences : [];
  }

  /** Forgets the partitions whose replica here has been closed. */
  prune(): void {
    for (const [partitionId, { replica }] of this.#cases)
      if (replica.checkpointer.isStopped) this.#cases.delete(partitionId);
  }

  #remaining({ replica, others }: OpenCase): readonly OtherReplica[] {
    if (replica.checkpointer.isStopped) return [];
    const members = membersOf(replica.raft.conf);
    return others.filter(({ replicaId }) => members.has(replicaId));
  }

  /** Without a checkpoint, the kept files would show a replay of the journal instead of what the replica has served. */
  async #giveUp({ entry, raft, checkpointer }: LocalReplica, winner: Difference): Promise<void> {
    const { clock, errors } = this.#node;
    const { other, what, differentOffset, agreedOffset } = winner;
    let isSaved = false;
    const saving = checkpointer.checkpoint().then((isWritten) => {
      isSaved = isWritten;
    });
    const transfer = raft.role === "leader" ? raft.transferLeadership(other.replicaId) : undefined;
    const steps = [saving, transfer].map((step) => step?.catch(errors.tolerate(entry.id)));
    await waitFor(clock, HANDOVER_MS, Promise.all(steps));
    const outvoted = { agreedOffset, isSaved };
    const contradictor = { ...other, ...(differentOffset !== undefined && { differentOffset }) };
    raft.fail(new LogContradictedError(`the majority ${what}`, { ...contradictor, outvoted }));
  }
}

/** Returns a voter with which a majority agrees, if these replicas include one. */
async function majorityAmong(
  { raft }: LocalReplica,
  differences: readonly Difference[],
): Promise<Difference | undefined> {
  const isMajorityOf = (some: readonly Difference[]) =>
    isMajority(raft.conf, (voter) => some.some(({ other }) => other.replicaId === voter));
  if (!isMajorityOf(differences)) return undefined;
  for (const first of differences) {
    if (!raft.conf.voters.includes(first.other.replicaId)) continue;
    const agreeing = [];
    for (const second of differences)
      if (second === first || (await first.agreesWith(second.other))) agreeing.push(second);
    if (isMajorityOf(agreeing)) return first;
  }
  return undefined;
}
