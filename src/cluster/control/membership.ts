import { hasReason } from "../../base/errors.ts";
import type { PartitionPlacement, ReplicaPlace } from "../../metadata/members.ts";
import type { ConfChange, ConfState, CoreStatus } from "../../raft/core.ts";
import type { LocalNode } from "../local-node.ts";
import type { CatalogueCheckpointer } from "../replicas/catalogue-replica.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import { hasNewbornChild } from "../splits/progress.ts";
import type { StrandedChanges } from "./stranded-changes.ts";

/** Entries that a replica may lack and still count as caught up: they take less than a moment. */
const CAUGHT_UP_ENTRIES = 256;

/**
 * Changes the membership of the partitions that this node leads to what the catalogue wants, one step at a time, and
 * tells the catalogue which replicas have left. Every step may fail and is repeated.
 */
export class MembershipController {
  readonly #node: LocalNode;
  readonly #stranded: StrandedChanges;
  readonly #busy = new Set<number>();

  constructor(node: LocalNode, stranded: StrandedChanges) {
    this.#node = node;
    this.#stranded = stranded;
  }

  /**
   * Runs the next step of the partition, unless one is in progress.
   * @returns true when there is nothing to do until something changes
   */
  async reconcile(partition: CatalogueCheckpointer | PartitionCheckpointer): Promise<boolean> {
    const { partitionId, raft } = partition;
    const placement = this.#node.catalogue.state.partition(partitionId);
    if (placement === undefined) return true;
    if (!raft.isLeaderReady || this.#busy.has(partitionId)) return false;
    // The children's replicas begin on the servers that have the parent at its split.
    if (this.#node.replicas.get(partitionId)?.handle.splitGate.isClosed) return false;
    this.#busy.add(partitionId);
    try {
      return await this.#step(partition, placement);
    } catch (error) {
      if (!this.#node.errors.reportBug(error, partitionId) && !hasReason(error, "DRAINING")) {
        const fields = { topicId: partitionId, why: `${error}` };
        this.#node.logger.debug("A step of a Raft membership change failed", fields);
      }
      return false;
    } finally {
      this.#busy.delete(partitionId);
    }
  }

  async #step(
    partition: CatalogueCheckpointer | PartitionCheckpointer,
    placement: PartitionPlacement,
  ): Promise<boolean> {
    const { partitionId, replicaId, raft } = partition;
    if (this.#stranded.isStranded(partition, placement)) {
      await this.#stranded.withdrawIfDue(partition, placement);
      return false;
    }
    const places = [...placement.replicas, ...placement.leaving];
    const nameOf = (id: number) => places.find((place) => place.replicaId === id)?.nodeId ?? id;
    let status: CoreStatus | undefined;
    const step = nextMembershipStep({
      self: replicaId,
      conf: raft.conf,
      wanted: placement.replicas,
      isCaughtUp: (id) => {
        if (id === replicaId) return true;
        status ??= raft.status();
        return status !== undefined && isCaughtUp(status, id);
      },
    });
    switch (step.kind) {
      case "change":
        if (this.#mustWaitForChildren(partitionId, step.changes)) return false;
        this.#node.logger.info("Changing the replicas of a topic", {
          topicId: partitionId,
          changes: step.changes
            .map(({ type, replicaId }) => `${type} ${nameOf(replicaId)}`)
            .join(", "),
        });
        await raft.changeConf(step.changes);
        return false;
      case "transfer":
        await this.#node.shareDeliveries.pauseFor(partitionId, () =>
          raft.transferLeadership(step.toReplica),
        );
        return false;
      case "done":
        return await this.#tellLeft(partition, placement);
      case "wait":
        // Messages that were sent to a replica before it was created are lost, and only a leader that is awake
        // repeats them.
        raft.wake();
        return false;
    }
  }

  /** A replica that is removed may have the split in its log, and be one of the majority that must give the children their records. */
  #mustWaitForChildren(partitionId: number, changes: readonly ConfChange[]): boolean {
    const replica = this.#node.replicas.get(partitionId);
    const removes = changes.some(({ type }) => type === "remove");
    return removes && replica !== undefined && hasNewbornChild(this.#node, replica);
  }

  /** @returns true when no replica was leaving */
  async #tellLeft(
    partition: CatalogueCheckpointer | PartitionCheckpointer,
    { leaving, placementVersion }: PartitionPlacement,
  ): Promise<boolean> {
    const { raft, partitionId } = partition;
    const members = new Set([...raft.conf.voters, ...raft.conf.learners]);
    const gone = leaving.filter(({ replicaId }) => !members.has(replicaId));
    // The catalogue's change lets their nodes delete them.
    if (gone.length > 0) await raft.secureConf();
    for (const { replicaId } of gone) {
      await this.#node.catalogue.submit({ kind: "left", partitionId, placementVersion, replicaId });
    }
    return leaving.length === 0;
  }
}

function isCaughtUp({ progress, hardState }: CoreStatus, replicaId: number): boolean {
  const found = progress.find((replica) => replica.replicaId === replicaId);
  // A new replica may lack only few entries, and still lack all records: it gets a snapshot first.
  if (found === undefined || !found.isActive || found.match === 0) return false;
  if (found.state !== "replicate") return false;
  return found.match + CAUGHT_UP_ENTRIES >= hardState.commit;
}

/** A replica that the catalogue wants in a partition, with its role. */
export type WantedReplica = Pick<ReplicaPlace, "replicaId" | "role">;

interface MembershipInput {
  /** The leader's own replica. */
  readonly self: number;
  /** Membership as applied on the leader. */
  readonly conf: ConfState;
  readonly wanted: readonly WantedReplica[];
  /** True for an active replica that has nearly all committed entries. */
  readonly isCaughtUp: (replicaId: number) => boolean;
}

export type MembershipStep =
  | { readonly kind: "change"; readonly changes: readonly ConfChange[] }
  /** The leader has to leave: its successor makes the next change. */
  | { readonly kind: "transfer"; readonly toReplica: number }
  /** A joint change is in progress, or replicas are not caught up yet. */
  | { readonly kind: "wait" }
  | { readonly kind: "done" };

/**
 * The next step from the present membership of a partition to the one that the catalogue wants. New replicas begin as
 * learners, which do not count for the quorum. When all of them have caught up, the future voters become voters in
 * one joint change, together with the removal of those that leave. So there are never fewer voters than before or
 * after, never two of three in one zone more than wanted, and no voter leaves before its successor counts.
 */
export function nextMembershipStep(input: MembershipInput): MembershipStep {
  const { conf, wanted, isCaughtUp, self } = input;
  if (conf.votersOutgoing.length > 0 || conf.learnersNext.length > 0) return { kind: "wait" };
  const members = [...conf.voters, ...conf.learners];
  const wantedIds = wanted.map(({ replicaId }) => replicaId);
  const missing = wantedIds.filter((id) => !members.includes(id));
  if (missing.length > 0) return change(missing, "add-learner");
  const wantedVoters = wantedIds.filter((_, at) => wanted[at]?.role === "voter");
  // The partition would have no voter: such a catalogue is not followed.
  if (wantedVoters.length === 0) return { kind: "wait" };
  const newVoters = wantedVoters.filter((id) => !conf.voters.includes(id));
  if (!newVoters.every(isCaughtUp)) return { kind: "wait" };
  const surplusVoters = conf.voters.filter((id) => !wantedVoters.includes(id));
  if (surplusVoters.includes(self)) {
    // The leader leaves, or loses its vote: another voter must take over first.
    const successor = wantedVoters.find((id) => conf.voters.includes(id) && isCaughtUp(id));
    if (successor !== undefined) return { kind: "transfer", toReplica: successor };
    // No remaining replica is a voter yet.
    return newVoters.length === 0 ? { kind: "wait" } : change(newVoters, "add-voter");
  }
  const changes: ConfChange[] = newVoters.map((replicaId) => ({ type: "add-voter", replicaId }));
  for (const replicaId of surplusVoters) {
    changes.push({ type: wantedIds.includes(replicaId) ? "add-learner" : "remove", replicaId });
  }
  for (const replicaId of conf.learners) {
    if (!wantedIds.includes(replicaId)) changes.push({ type: "remove", replicaId });
  }
  return changes.length === 0 ? { kind: "done" } : { kind: "change", changes };
}

function change(replicaIds: readonly number[], type: ConfChange["type"]): MembershipStep {
  return { kind: "change", changes: replicaIds.map((replicaId) => ({ type, replicaId })) };
}
