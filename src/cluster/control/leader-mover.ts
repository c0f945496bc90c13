import { forEachOf } from "../../base/for-each.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { ClusterLayout } from "../../metadata/layout.ts";
import { scatter, smallest } from "../../metadata/placement-model.ts";
import { planLeaders } from "../../metadata/rebalance.ts";
import { isMajority } from "../../raft/core.ts";
import type { LocalNode } from "../local-node.ts";
import { hasKeyIndex } from "../maintenance/key-indexer.ts";
import { Fitness } from "../peers/vitals.ts";
import type { CatalogueCheckpointer } from "../replicas/catalogue-replica.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import { TransferBackoff } from "./transfer-backoff.ts";

/** Transfers that are in progress at a time: for balance, and away from a server that should not lead. */
const BALANCED_AT_ONCE = 16;
const EVACUATED_AT_ONCE = 128;

/** A transfer that fails stops a partition's writes for a second, so it is repeated at growing intervals. */
const EVACUATE_AGAIN_MS_MIN = 2_000;
const EVACUATE_AGAIN_MS_MAX = 30_000;

type Partition = CatalogueCheckpointer | PartitionCheckpointer;

/** Transfers this server's leaderships: all of them while it is unfit, and otherwise those that upset the balance. */
export class LeaderMover {
  readonly #node: LocalNode;
  readonly #isStopping: () => boolean;
  readonly #balanced = new TransferBackoff();
  readonly #evacuated = new TransferBackoff(EVACUATE_AGAIN_MS_MIN, EVACUATE_AGAIN_MS_MAX);

  constructor(node: LocalNode, isStopping: () => boolean) {
    this.#node = node;
    this.#isStopping = isStopping;
  }

  /** Gives partitions to their preferred leaders. @returns true if all have theirs, as far as those are up and fit */
  async balance(layout: ClusterLayout): Promise<boolean> {
    const { catalogue, clock, directory, fitness, pins, replicas, server } = this.#node;
    const isActive = catalogue.state.member(server.nodeId)?.state === "active";
    const exists = (partitionId: number) => catalogue.state.partition(partitionId) !== undefined;
    for (const backoff of [this.#balanced, this.#evacuated]) backoff.forgetDeleted(exists);
    const transfers = planLeaders(layout, (nodeId) => fitness.isEligible(nodeId));
    await forEachOf(transfers, BALANCED_AT_ONCE, async ({ partitionId, targetNodeId }) => {
      const partition = replicas.checkpointer(partitionId);
      if (partition === undefined || !partition.raft.isLeaderReady || this.#isStopping()) return;
      if (isActive && pins.has(partitionId, partition.raft.term)) {
        // The operator has moved it, so its preferred leader did not fail to keep it.
        this.#balanced.forget(partitionId);
        return;
      }
      const isTarget = (replicaId: number) =>
        directory.nodeOf(partitionId, replicaId) === targetNodeId;
      const target = partition.raft.conf.voters.find(isTarget);
      if (target === undefined || directory.isUp(targetNodeId) === false) return;
      // A server that is starting is up before it has opened its replicas, and a failed transfer is not repeated soon.
      const status = this.#node.errors.isolate(partitionId, () => partition.raft.status());
      const progress = status?.progress.find((one) => one.replicaId === target);
      if (progress?.state !== "replicate") return;
      const { state, idIndex } = replicas.get(partitionId)?.machine ?? {};
      const needsIndex = state?.isReadByKey || idIndex?.index.isKept;
      if (needsIndex && !(await hasKeyIndex(this.#node, partitionId, targetNodeId))) return;
      if (!this.#balanced.mayTransfer(partitionId, targetNodeId, clock.monotonicMs())) return;
      await this.#node.shareDeliveries.pauseFor(partitionId, () =>
        this.transfer(partition, target),
      );
    });
    return transfers.length === 0;
  }

  /** While this server is unfit, gives its partitions to fitter ones: first the catalogue, and last those that are quiesced. */
  async evacuate(): Promise<void> {
    if (!this.#mustEvacuate) return;
    const { clock, raft: node, replicas } = this.#node;
    const urgencyOf = ({ partitionId, raft }: Partition) =>
      partitionId === CATALOGUE_PARTITION_ID ? 2 : Number(node.isAwake(raft));
    const led = replicas
      .checkpointers()
      .filter(({ raft }) => raft.role === "leader" && !raft.isOnlyVoter);
    led.sort((left, right) => urgencyOf(right) - urgencyOf(left));
    await forEachOf(led, EVACUATED_AT_ONCE, async (partition) => {
      const target = this.#mustEvacuate ? this.#fitterVoter(partition) : undefined;
      if (target === undefined) return;
      const { partitionId, raft } = partition;
      if (!this.#evacuated.mayTransfer(partitionId, target.nodeId, clock.monotonicMs())) return;
      await this.transfer(partition, target.replicaId);
      if (raft.leaderReplicaId === target.replicaId) this.#evacuated.forget(partitionId);
    });
  }

  /** An election may choose a replica that is still building its key index. It then gives way to one that has the index. */
  async leaveUnindexed(): Promise<void> {
    const { clock, errors, pins, replicaIndex, shareDeliveries } = this.#node;
    for (const { entry, machine, raft, checkpointer } of replicaIndex.using("keyIndex")) {
      if (!raft.isLeaderReady || !machine.indexes.some((one) => one.isKept && one.isFarBehind))
        continue;
      if (this.#isStopping() || pins.has(entry.id, raft.term)) continue;
      const target = await this.#indexedVoter(checkpointer).catch(errors.tolerate(entry.id));
      if (target === undefined) continue;
      if (!this.#evacuated.mayTransfer(entry.id, target.nodeId, clock.monotonicMs())) continue;
      await shareDeliveries.pauseFor(entry.id, () => this.transfer(checkpointer, target.replicaId));
    }
  }

  async #indexedVoter({ partitionId, replicaId: own, raft }: Partition) {
    const { catalogue, directory, fitness } = this.#node;
    for (const { replicaId, state } of raft.status()?.progress ?? []) {
      if (replicaId === own || state !== "replicate") continue;
      const nodeId = directory.nodeOf(partitionId, replicaId) ?? "";
      const isFit =
        raft.conf.voters.includes(replicaId) &&
        directory.isUp(nodeId) === true &&
        fitness.isEligible(nodeId) &&
        catalogue.state.member(nodeId)?.state === "active";
      if (isFit && (await hasKeyIndex(this.#node, partitionId, nodeId)))
        return { replicaId, nodeId };
    }
    return undefined;
  }

  /** Never rejects: the caller repeats a transfer that fails. @param toReplica default: the best follower */
  async transfer({ partitionId, raft }: Partition, toReplica?: number): Promise<void> {
    try {
      await raft.transferLeadership(toReplica);
    } catch (error) {
      this.#node.errors.reportBug(error, partitionId);
      const fields = { topicId: partitionId, why: `${error}` };
      this.#node.logger.debug("Failed to transfer leadership", fields);
    }
  }

  get #mustEvacuate(): boolean {
    return this.#node.fitness.own > Fitness.recovering && !this.#isStopping();
  }

  #fitterVoter({ partitionId, replicaId: own, raft }: Partition) {
    const { catalogue, directory, fitness } = this.#node;
    const nodeOf = (replicaId: number) => directory.nodeOf(partitionId, replicaId) ?? "";
    const isOtherUp = (voter: number) => voter !== own && directory.isUp(nodeOf(voter)) === true;
    // If every majority needs this disk, another leader would be no faster, and its election might time out.
    if (fitness.own !== Fitness.separated && !isMajority(raft.conf, isOtherUp)) return undefined;
    const isFitter = (voter: number) =>
      isOtherUp(voter) &&
      !fitness.isFull(nodeOf(voter)) &&
      fitness.of(nodeOf(voter)) < fitness.own &&
      catalogue.state.member(nodeOf(voter))?.state === "active";
    const voters = raft.conf.voters.filter(isFitter);
    if (voters.length === 0) return undefined;
    const { commit } = raft.hardState;
    const progress = this.#node.errors.isolate(partitionId, () => raft.status())?.progress ?? [];
    // A link that still carries a snapshot is congested by it, and the next leader's link would be too.
    const isCongested = progress.some(
      ({ state, replicaId }) => state === "snapshot" && fitness.isSeparatedFrom(nodeOf(replicaId)),
    );
    if (isCongested && fitness.own === Fitness.separated) return undefined;
    const candidates = progress
      .filter(({ replicaId }) => voters.includes(replicaId))
      .filter(({ state, match }) => state === "replicate" || match >= commit)
      .map(({ replicaId, match }) => ({ replicaId, match, nodeId: nodeOf(replicaId) }));
    return smallest(candidates, ({ nodeId, match }) => [
      fitness.of(nodeId),
      // Only a leader uploads to the archive.
      Number(!catalogue.state.archive.isUsedBy(nodeId)),
      Number(match < commit),
      scatter(partitionId, nodeId),
    ]);
  }
}
