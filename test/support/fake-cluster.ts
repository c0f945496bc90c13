import {
  type AccessCommand,
  type AccessOutcome,
  AccessState,
} from "../../src/access/access-state.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { FreshnessState } from "../../src/base/freshness.ts";
import type {
  ClusterStatus,
  ClusterSurvey,
  ClusterView,
  LeaderPlace,
  MemberInfo,
  PartitionAddress,
  PartitionRoute,
  Problem,
  RebalancePlan,
  ReplicaFilter,
  ReplicaInfo,
  ReplicaMove,
  ServerReport,
  TopicNeed,
} from "../../src/cluster/cluster-view.ts";
import type { MemberState } from "../../src/metadata/members.ts";
import { refusalError } from "../../src/topics/definitions/errors.ts";
import type { Waiting } from "../../src/topics/records/reads.ts";

const HERE: PartitionRoute = { kind: "here", term: 1 };

/** What a server knows of its cluster, as a test says it. Topics that it says nothing of are here. */
export class FakeCluster implements ClusterView {
  readonly freshness = new FreshnessState();
  readonly nodeId: string;
  clusterId = "cluster-1";
  /** How often somebody asked for the newest catalogue. */
  confirmCount = 0;
  /** What happens before the catalogue is the newest. */
  onConfirm: ((waiting: Waiting) => void | Promise<void>) | undefined;
  memberList: MemberInfo[] = [];
  replicaList: ReplicaInfo[] = [];
  problems: Problem[] = [];
  readonly reports = new Map<string, ServerReport>();
  plan: RebalancePlan = { moves: [], transfers: [] };
  /** Changes that were asked for, as text. */
  readonly asked: string[] = [];
  /** When set, the next change is refused with it. */
  refuseNext: ProglogError | undefined;
  readonly access = { state: new AccessState(), featureLevel: 9, isCurrent: true };
  openTransactionsOf(): undefined {}

  async keyErasureOf(): Promise<undefined> {}

  async eraseDeletedKeys(): Promise<void> {}

  get transactions(): never {
    throw new Error("A fake cluster has no transactions");
  }
  get kafka(): never {
    throw new Error("A fake cluster does not serve Kafka's protocol");
  }
  readonly #leaders = new Map<string, PartitionRoute>();
  readonly #replicas = new Map<string, PartitionRoute>();
  readonly #waiters = new Set<() => void>();

  constructor(nodeId: string) {
    this.nodeId = nodeId;
  }

  isDown(nodeId: string): boolean {
    return this.memberList.some((member) => member.nodeId === nodeId && member.isUp === false);
  }

  async splitStatusOf(): Promise<undefined> {}

  splitGateOf(): undefined {
    return undefined;
  }

  ancestryOf(partitionId: number) {
    return { ids: [partitionId], createTimeUs: 0 };
  }

  async hasLimitedGroup(): Promise<boolean> {
    return false;
  }

  partitioned(): undefined {
    return undefined;
  }

  /** Who wait for a change. */
  get waiterCount(): number {
    return this.#waiters.size;
  }

  async announceTicketKey(key: Uint8Array): Promise<void> {
    await this.changeAccess({ kind: "ticketKey", nodeId: this.nodeId, key });
  }

  async changeAccess(command: AccessCommand): Promise<AccessOutcome> {
    const outcome = this.access.state.apply(command, 1_767_225_600_000_000);
    if (outcome.kind === "refused") throw refusalError(outcome, "_cluster");
    return outcome;
  }

  /** The topic's leader is there; replicas too, unless {@link keepReplica} said otherwise. */
  lead(topic: string, route: PartitionRoute): void {
    this.#leaders.set(topic, route);
    this.tell();
  }

  /** Reads of what is committed go there. */
  keepReplica(topic: string, route: PartitionRoute = HERE): void {
    this.#replicas.set(topic, route);
  }

  /** Something has changed. */
  tell(): void {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const wake of waiters) wake();
  }

  contain(): boolean {
    return false;
  }

  routePartition({ topic: name }: PartitionAddress, need: TopicNeed): PartitionRoute {
    const leader = this.#leaders.get(name) ?? HERE;
    return need === "leader" ? leader : (this.#replicas.get(name) ?? leader);
  }

  changed({ caller }: Waiting): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = caller?.whenAborted(() => {
        this.#waiters.delete(wake);
        reject(caller.reason);
      });
      const wake = () => {
        leave?.();
        resolve();
      };
      if (caller?.reason === undefined) this.#waiters.add(wake);
    });
  }

  async confirmCatalogue(waiting: Waiting): Promise<void> {
    this.confirmCount += 1;
    await this.onConfirm?.(waiting);
  }

  status(): ClusterStatus {
    const leader = this.routePartition({ topic: "_cluster" }, "leader");
    return {
      clusterId: this.clusterId,
      nodeId: this.nodeId,
      leader: leader.kind === "there" ? leader.leader : undefined,
      featureLevel: 1,
      members: this.memberList.length,
      membersDown: this.memberList.filter(({ isUp }) => isUp === false).length,
      topics: 1,
      topicsLeaderless: 0,
      partitions: 1,
      partitionsLeaderless: 0,
      partitionsUnderReplicated: 0,
      topicsUnderReplicated: 0,
      topicsWantingServers: 0,
    };
  }

  readonly largestHold = () => undefined;
  readonly histories: ClusterView["histories"] = { load: async () => [], lag: () => [] };
  externalAddressOf: ClusterView["externalAddressOf"] = () => "";
  archiveStatusOf: ClusterView["archiveStatusOf"] = () => undefined;

  async survey(): Promise<ClusterSurvey> {
    return { status: this.status(), problems: this.problems, reports: this.reports };
  }

  leaderlessCount(): number {
    return this.status().topicsLeaderless;
  }

  members(): readonly MemberInfo[] {
    return this.memberList;
  }

  replicas({ topic, nodeId, after, limit }: ReplicaFilter): readonly ReplicaInfo[] {
    const isAfter = (replica: ReplicaInfo) =>
      after === undefined ||
      replica.topic > after.topic ||
      (replica.topic === after.topic && replica.nodeId > after.nodeId);
    const found = this.replicaList.filter(
      (replica) =>
        (topic === undefined || replica.topic === topic) &&
        (nodeId === undefined || replica.nodeId === nodeId) &&
        isAfter(replica),
    );
    return found.slice(0, limit);
  }

  async addServer(address: string, _waiting: Waiting): Promise<MemberInfo> {
    this.#ask(`add ${address}`);
    const member = memberAt("added", address);
    this.memberList.push(member);
    return member;
  }

  async updateServer(
    nodeId: string,
    change: { readonly state?: MemberState; readonly zone?: string },
  ): Promise<MemberInfo> {
    this.#ask(`update ${nodeId} ${JSON.stringify(change)}`);
    const found = this.memberList.find((member) => member.nodeId === nodeId);
    if (found === undefined) throw serverNotFound(nodeId);
    const changed = { ...found, ...change };
    this.memberList = this.memberList.map((member) => (member === found ? changed : member));
    return changed;
  }

  async removeServer(nodeId: string, force: boolean): Promise<void> {
    this.#ask(`remove ${nodeId}${force ? " by force" : ""}`);
    if (!this.memberList.some((member) => member.nodeId === nodeId)) throw serverNotFound(nodeId);
    this.memberList = this.memberList.filter((member) => member.nodeId !== nodeId);
  }

  async moveReplica({ topic, sourceNodeId, targetNodeId }: ReplicaMove): Promise<void> {
    this.#ask(`move ${topic} from ${sourceNodeId} to ${targetNodeId}`);
  }

  async rebalance(validateOnly: boolean): Promise<RebalancePlan> {
    this.#ask(validateOnly ? "plan" : "rebalance");
    return this.plan;
  }

  async raiseFeatureLevel(featureLevel: number): Promise<number> {
    this.#ask(`raise to ${featureLevel}`);
    return featureLevel;
  }

  async transferLeadership(topic: string, targetNodeId: string): Promise<LeaderPlace> {
    this.#ask(`transfer ${topic} to ${targetNodeId === "" ? "anyone" : targetNodeId}`);
    return { nodeId: targetNodeId, address: `${targetNodeId}:8400`, term: 2 };
  }

  #ask(what: string): void {
    const refusal = this.refuseNext;
    this.refuseNext = undefined;
    if (refusal !== undefined) throw refusal;
    this.asked.push(what);
  }
}

/** A member that is up and does nothing special. */
export function memberAt(nodeId: string, address = `${nodeId}:8400`): MemberInfo {
  return {
    nodeId,
    address,
    zone: "",
    state: "active",
    isUp: true,
    version: "1.0.0",
    featureLevel: 1,
  };
}

function serverNotFound(nodeId: string): ProglogError {
  return new ProglogError("SERVER_NOT_FOUND", `There is no server "${nodeId}"`, {
    metadata: { serverId: nodeId },
  });
}
