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
  /** Either kind of comparison may find replicas the same that differ in the other. */
  readonly subject: "records" | "outcomes";
  readonly differences: readonly Difference[];
  /** The replicas that agree with the one here in all points in which others differ. */
  readonly sameIds: readonly number[];
  /** The replicas that are not in service. */
  readonly absentIds: readonly number[];
}

interface OpenCase {
  readonly subject: Findings["subject"];
  readonly others: readonly OtherReplica[];
  readonly hasMajority: boolean;
  /** The members when the difference was found. A later one is a copy, and so no independent witness. */
  readonly witnessIds: ReadonlySet<number>;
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
  /** At most one of each subject. */
  readonly #cases = new Map<LocalReplica, readonly OpenCase[]>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** One for each replica here that differs from another one which is still in service. */
  get disagreements(): Disagreement[] {
    return [...this.#cases.keys()].flatMap((replica) => {
      const [first] = this.#casesOf(replica);
      if (first === undefined) return [];
      const nodeIds = first.others.map(({ nodeId }) => nodeId);
      return { topic: replica.entry.name, nodeIds, hasMajority: first.hasMajority };
    });
  }

  /** Whether the replica differs from another one, and no majority is known to agree with it. */
  isInDoubt(replica: LocalReplica): boolean {
    return this.#casesOf(replica).some(({ hasMajority }) => !hasMajority);
  }

  /** @returns the replicas that differ from a majority which includes the one here */
  async decide(replica: LocalReplica, findings: Findings): Promise<readonly Difference[]> {
    const { entry, raft } = replica;
    const { subject, differences, sameIds, absentIds } = findings;
    const witnessIds = this.#casesOf(replica)[0]?.witnessIds ?? membersOf(raft.conf);
    const opponents = differences.filter(({ other }) => witnessIds.has(other.replicaId));
    const winner = await majorityAmong(replica, opponents);
    if (winner !== undefined) {
      await this.#giveUp(replica, winner);
      return [];
    }
    const known = this.#casesOf(replica);
    const differing = differences.map(({ other }) => other);
    const answered = [...sameIds, ...absentIds, ...differing.map(({ replicaId }) => replicaId)];
    const earlier = known.find((one) => one.subject === subject)?.others ?? [];
    const others = [...differing, ...earlier.filter((one) => !answered.includes(one.replicaId))];
    const hasMajority = isMajority(
      raft.conf,
      (voter) => voter === entry.replicaId || sameIds.includes(voter),
    );
    const cases = known.filter((one) => one.subject !== subject);
    if (others.length > 0) cases.push({ subject, others, hasMajority, witnessIds });
    if (cases.length === 0) this.#cases.delete(replica);
    else this.#cases.set(replica, cases);
    if (known.length === 0 && others.length > 0) {
      const servers = others.map(({ nodeId }) => nodeId).join(", ");
      this.#node.logger.error(REPLICAS_DIFFER, { topic: entry.name, servers, hasMajority });
    }
    return hasMajority ? differences : [];
  }

  /** Forgets the replicas that have been closed, and the differences from those that have left. */
  prune(): void {
    for (const replica of this.#cases.keys())
      if (this.#casesOf(replica).length === 0) this.#cases.delete(replica);
  }

  #casesOf(replica: LocalReplica): OpenCase[] {
    const cases = this.#cases.get(replica);
    if (cases === undefined || replica.checkpointer.isStopped) return [];
    const members = membersOf(replica.raft.conf);
    return cases.flatMap((one) => {
      const others = one.others.filter(({ replicaId }) => members.has(replicaId));
      return others.length === 0 ? [] : { ...one, others };
    });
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
