import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { PartitionPlacement, WantedPlace } from "../../metadata/members.ts";
import type { LocalNode } from "../local-node.ts";
import type { Verdicts } from "../maintenance/verdicts.ts";
import type { CatalogueCheckpointer } from "../replicas/catalogue-replica.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import { callerOf } from "../waiting.ts";
import { DEAD_AFTER_MS } from "./placer.ts";

type Partition = CatalogueCheckpointer | PartitionCheckpointer;

interface Stranding {
  readonly term: number;
  readonly placementVersion: number;
  readonly sinceMs: number;
}

/**
 * A change is stranded if it would remove voters while most of those that it wants are down. Carrying it out would stop the
 * partition, so its leader waits, and then gives the placement back to the present voters. The placer plans again from there.
 *
 * Only the leader can decide this. Without one, the change may have taken effect, and the servers that are down may have
 * the only copies of the last records.
 */
export class StrandedChanges {
  readonly #node: LocalNode;
  readonly #verdicts: Pick<Verdicts, "disputed">;
  readonly #stopping: AbortSignal;
  readonly #strandings = new WeakMap<Partition, Stranding>();

  constructor(node: LocalNode, verdicts: Pick<Verdicts, "disputed">, stopping: AbortSignal) {
    this.#node = node;
    this.#verdicts = verdicts;
    this.#stopping = stopping;
  }

  /** Call it on the leader, before each step of a change. */
  isStranded(partition: Partition, { replicas }: PartitionPlacement): boolean {
    const { voters, votersOutgoing } = partition.raft.conf;
    const wanted = replicas.filter(({ role }) => role === "voter");
    const isWanted = (voter: number) => wanted.some(({ replicaId }) => replicaId === voter);
    const isUp = ({ nodeId }: WantedPlace) => this.#node.directory.isUp(nodeId) !== false;
    const isStranded =
      votersOutgoing.length === 0 &&
      !voters.every(isWanted) &&
      wanted.filter(isUp).length <= wanted.length / 2;
    if (!isStranded) this.#strandings.delete(partition);
    return isStranded;
  }

  /** Withdraws a change that has been stranded for longer than a restart takes. */
  async withdrawIfDue(partition: Partition, placement: PartitionPlacement): Promise<void> {
    const { catalogue, clock, logger } = this.#node;
    const { partitionId, raft } = partition;
    const { placementVersion } = placement;
    const { term } = raft;
    const nowMs = clock.monotonicMs();
    const known = this.#strandings.get(partition);
    if (known?.term !== term || known.placementVersion !== placementVersion) {
      this.#strandings.set(partition, { term, placementVersion, sinceMs: nowMs });
      return;
    }
    if (nowMs - known.sinceMs < DEAD_AFTER_MS) return;
    // An operator chooses between replicas that differ by keeping one. Another choice would delete the right records.
    if (this.#verdicts.disputed.some(({ entry }) => entry.id === partitionId)) return;
    // A deposed leader does not know the present voters.
    await raft.readIndex(callerOf(this.#stopping));
    if (!raft.isLeaderReady || raft.term !== term || !this.isStranded(partition, placement)) return;
    this.#strandings.delete(partition);
    const places = this.#presentPlaces(partition, placement);
    await catalogue.submit({ kind: "place", partitionId, placementVersion, places });
    logger.info("Withdrew a change of replicas, because most of its voters are down", {
      topicId: partitionId,
    });
  }

  /** The voters, and the replicas that stay without a vote. Every member holds the catalogue. */
  #presentPlaces(
    { partitionId, raft }: Partition,
    { replicas }: PartitionPlacement,
  ): WantedPlace[] {
    const { catalogue, directory } = this.#node;
    const voters = new Set(raft.conf.voters.map((id) => directory.nodeOf(partitionId, id)));
    const staying = replicas.filter(
      ({ role }) => role === "learner" || partitionId === CATALOGUE_PARTITION_ID,
    );
    return catalogue.state.members().flatMap(({ nodeId }): WantedPlace[] => {
      if (voters.has(nodeId)) return [{ nodeId, role: "voter" }];
      return staying.some((place) => place.nodeId === nodeId) ? [{ nodeId, role: "learner" }] : [];
    });
  }
}
