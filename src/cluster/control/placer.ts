import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import { planRepairs } from "../../metadata/misplacement.ts";
import { type PlaceProposal, planChange } from "../../metadata/placement.ts";
import { PlacementModel } from "../../metadata/placement-model.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { ServerReport } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { NodeView } from "../node-view.ts";
import { PartitionLeaders } from "../partition-leaders.ts";

/** Placements that are changed in one round: moving their replicas takes longer than a round. */
const CHANGES_PER_ROUND = 8;

/** A server that has been down or stalled for this long loses its votes in the system partitions. A restart takes less. */
export const DEAD_AFTER_MS = 30_000;

/** Repairs wait until no server has joined, failed, returned or changed its zone for this long. */
const STABLE_MS = 10_000;

/** A repair copies nothing to a disk of which less than this part is free. */
const FREE_SPACE_MIN = 0.1;

/** Plans the placement of replicas, and proposes it, while this node leads the catalogue. */
export class Placer {
  readonly #node: LocalNode;
  readonly #view: NodeView;
  readonly #leaders: PartitionLeaders;
  /** The partitions whose placement must be checked. */
  readonly #unplaced = new Set<number>();
  #downSinceMs = new Map<string, number>();
  #dead: ReadonlySet<string> = new Set();
  /** Describes the members and their health, and says since when that has been so. */
  #members = { text: "", sinceMs: 0 };
  #term = 0;
  #mayNeedRepair = true;

  constructor(node: LocalNode, view: NodeView) {
    this.#node = node;
    this.#view = view;
    this.#leaders = new PartitionLeaders(node);
  }

  changed(partitionId: number): void {
    // Only a leader empties the set, so deleted partitions must not stay in it. They can affect the system partitions.
    const isDeleted = this.#node.catalogue.state.partition(partitionId) === undefined;
    if (isDeleted) this.#unplaced.delete(partitionId);
    this.#unplaced.add(isDeleted ? CATALOGUE_PARTITION_ID : partitionId);
    this.#mayNeedRepair = true;
  }

  /** Proposes a few of the changes that replication factors and drains require. */
  async place(): Promise<void> {
    for (let changeCount = 0; changeCount < CHANGES_PER_ROUND; changeCount += 1) {
      this.#observeMembers();
      const planned = this.#nextChange();
      if (planned === undefined) return;
      const change = this.#isShrinking(planned) ? await this.#keepingLeader(planned) : planned;
      if (change !== undefined) await this.#node.catalogue.propose({ kind: "place", ...change });
      // It moves to the end of the line, so that it holds up no other partition.
      else if (this.#unplaced.delete(planned.partitionId)) this.#unplaced.add(planned.partitionId);
    }
  }

  /** Whether a change drops a topic's replica on an active server, as a lower replication factor does. */
  #isShrinking({ partitionId, places }: PlaceProposal): boolean {
    const { state } = this.#node.catalogue;
    const entry = state.byId(partitionId);
    if (entry === undefined || entry.name === TRANSACTIONS_TOPIC_NAME) return false;
    return entry.replicas.some(
      ({ nodeId }) =>
        state.member(nodeId)?.state === "active" && !places.some((one) => one.nodeId === nodeId),
    );
  }

  /**
   * Plans again with the partition's leader, which this node does not know unless it has a replica. Operators choose
   * between replicas that differ by making one of them the leader.
   * @returns undefined while no leader is up, because it would have to carry out the change
   */
  async #keepingLeader({ partitionId }: PlaceProposal): Promise<PlaceProposal | undefined> {
    const entry = this.#node.catalogue.state.byId(partitionId);
    if (entry === undefined) return undefined;
    await this.#leaders.refresh([entry]);
    const leader = this.#leaders.of(entry);
    // The followers of a leader that has died name it until they hold an election.
    if (leader === undefined || !this.#isUp(leader)) return undefined;
    const layout = this.#view.layout({ isUp: this.#isUp, leaderOf: () => leader });
    const partition = layout.partition(partitionId);
    return partition && planChange(layout, partition);
  }

  /** Begins to move apart a few of the replicas that share a zone or a machine. */
  async repair(): Promise<void> {
    const { catalogue, clock, logger } = this.#node;
    if (!catalogue.isLedHere) return;
    this.#observeMembers();
    if (!this.#mayNeedRepair || clock.monotonicMs() - this.#members.sinceMs < STABLE_MS) return;
    this.#mayNeedRepair = planRepairs(this.#view.layout(), () => true).length > 0;
    if (!this.#mayNeedRepair) return;
    const { reports } = await this.#view.survey();
    const repairs = planRepairs(this.#view.layout(), (nodeId) => hasRoom(reports.get(nodeId)));
    for (const change of repairs) {
      await catalogue.propose({ kind: "place", ...change });
      logger.info("Moving apart replicas that share a zone or a machine", {
        topicId: change.partitionId,
        servers: change.places.map(({ nodeId }) => nodeId).join(", "),
      });
    }
  }

  /** A server whose disk has stalled responds, but its vote would never count. */
  readonly #isUp = (nodeId: string): boolean =>
    !this.#view.isDown(nodeId) && !this.#node.fitness.isStalled(nodeId);

  #observeMembers(): void {
    const { catalogue, clock } = this.#node;
    const nowMs = clock.monotonicMs();
    const { term } = catalogue.replica.raft;
    // A server may have been up while this node did not lead.
    if (term !== this.#term) this.#downSinceMs.clear();
    this.#term = term;
    const members = this.#view.members();
    const down = members
      .filter(({ nodeId }) => !this.#isUp(nodeId))
      .map(({ nodeId }) => [nodeId, this.#downSinceMs.get(nodeId) ?? nowMs] as const);
    const dead = down.filter(([, sinceMs]) => nowMs - sinceMs >= DEAD_AFTER_MS).map(([id]) => id);
    this.#downSinceMs = new Map(down);
    this.#dead = new Set(dead);
    const text = JSON.stringify([term, members, down, dead]);
    if (text === this.#members.text) return;
    this.#members = { text, sinceMs: nowMs };
    this.changed(CATALOGUE_PARTITION_ID);
    for (const { id } of catalogue.state.entries()) this.changed(id);
  }

  /** Checks partitions until one has to be placed again. That one is checked again by the next call. */
  #nextChange(): PlaceProposal | undefined {
    if (this.#unplaced.size === 0) return undefined;
    const layout = this.#view.layout({ dead: this.#dead, isUp: this.#isUp });
    const model = new PlacementModel(layout);
    const changeOf = (partitionId: number | undefined) => {
      const partition = partitionId === undefined ? undefined : layout.partition(partitionId);
      return partition && planChange(layout, partition, model);
    };
    // The system partitions come first. The replication factor of any topic can affect them.
    const coordinatorId = this.#node.catalogue.state.get(TRANSACTIONS_TOPIC_NAME)?.id;
    const urgent = changeOf(CATALOGUE_PARTITION_ID) ?? changeOf(coordinatorId);
    if (urgent !== undefined) return urgent;
    for (const partitionId of this.#unplaced) {
      const change = changeOf(partitionId);
      if (change !== undefined) return change;
      this.#unplaced.delete(partitionId);
    }
    return undefined;
  }
}

function hasRoom(report: ServerReport | undefined): boolean {
  if (report === undefined || !report.isReady) return false;
  const { disk } = report;
  return disk === undefined || (!disk.isFull && disk.freeBytes >= FREE_SPACE_MIN * disk.totalBytes);
}
