import {
  HEARTBEAT,
  JOIN_GROUP,
  type JoinGroupResponse,
  LEAVE_GROUP,
  SYNC_GROUP,
} from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext } from "../actor-context.ts";
import { TIMEOUT_MS } from "../cluster.ts";
import type { Place } from "./client.ts";
import {
  type Assignment,
  decodeAssignment,
  encodeAssignment,
  encodeSubscription,
} from "./consumer-protocol.ts";
import type { GroupClient, Owned } from "./group-client.ts";

const SESSION_TIMEOUT_MS = 6_000;
const REBALANCE_TIMEOUT_MS = 4_000;
const PROTOCOL = { protocolType: "consumer", protocolName: "roundrobin" };

const REJOIN = ["REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID"] as const;

type Partition = Pick<Place, "name" | "index">;

const nameOf = ({ name, index }: Partition) => `${name} ${index}`;

/** The assignment that a leader has made. */
interface Plan {
  readonly generation: number;
  /** The partitions that the leader knew. */
  readonly partitionNames: string;
  readonly owners: Map<string, string>;
}

/**
 * The assignments of a group, numbered in the order in which leaders made them. Checks that a member gets the assignment of
 * its own generation, that this is not outdated, and that a partition has one owner in it.
 */
export class Plans {
  /** The highest number that any member has got. */
  latest = 0;
  readonly #plans: Plan[] = [];

  /** @returns its number */
  add(generation: number, partitionNames: string): number {
    return this.#plans.push({ generation, partitionNames, owners: new Map() });
  }

  get(number: number): Plan | undefined {
    return this.#plans[number - 1];
  }

  /** @returns what is wrong */
  received(owner: string, generation: number, { plan: number, partitions }: Assignment) {
    this.latest = Math.max(this.latest, number);
    const plan = this.get(number);
    if (plan?.generation !== generation)
      return `${owner} got in generation ${generation} the assignment of ${plan?.generation}`;
    for (const name of partitions.map(nameOf)) {
      const first = plan.owners.get(name) ?? owner;
      plan.owners.set(name, owner);
      if (first !== owner)
        return `Both ${first} and ${owner} own ${name} in generation ${generation}`;
    }
    return undefined;
  }
}

/** A consumer in a classic group, with an eager assignor. */
export class ClassicMember {
  /** Another process has taken its instance ID. */
  isFenced = false;
  readonly #group: GroupClient;
  readonly #world: ActorContext;
  readonly #plans: Plans;
  readonly #groupInstanceId: string | null;
  #memberId = "";
  #generation = -1;
  /** Undefined while it must join. */
  #owned: readonly Partition[] | undefined;
  #plan = 0;
  #isLeader = false;

  constructor(group: GroupClient, plans: Plans, instanceId: string | null) {
    this.#group = group;
    this.#world = group.client.world;
    this.#plans = plans;
    this.#groupInstanceId = instanceId;
  }

  /** Joins, or sends a heartbeat. @returns the partitions that it owns */
  async maintain(): Promise<Owned[]> {
    if (this.#owned !== undefined) await this.#heartbeat();
    if (this.#owned === undefined && !this.isFenced) await this.#join();
    const owned = this.#owned?.map(nameOf) ?? [];
    const places = this.#group.places.filter((place) => owned.includes(nameOf(place)));
    return places.map((place) => ({ ...place, tenure: this.#plan }));
  }

  async commit(): Promise<void> {
    await this.#group.commit({ ...this.#member, generation: this.#generation });
  }

  /** A static member does not leave, so that its successor takes over without a rebalance. */
  async leave(): Promise<void> {
    if (this.#groupInstanceId !== null || this.#memberId === "") return;
    const request = { groupId: this.#group.group.id, members: [this.#member] };
    this.#judge("LeaveGroup", await this.#group.call(LEAVE_GROUP, request));
  }

  get #member() {
    return { memberId: this.#memberId, groupInstanceId: this.#groupInstanceId };
  }

  get #identity() {
    return { ...this.#member, groupId: this.#group.group.id, generationId: this.#generation };
  }

  async #heartbeat(): Promise<void> {
    const [{ latest }, sinceUs] = [this.#plans, this.#world.nowUs];
    const code = this.#judge("Heartbeat", await this.#group.call(HEARTBEAT, this.#identity));
    if (code === "NONE") this.#checkCurrent("Heartbeat", this.#plan, latest, sinceUs);
    // The leader joins again when the partitions have changed.
    const isOutdated =
      this.#isLeader && this.#plans.get(this.#plan)?.partitionNames !== this.#partitionNames();
    if ((code === "NONE" && !isOutdated) || code === "retry") return;
    if (code === "REBALANCE_IN_PROGRESS") await this.#group.pauseByChance(0.25);
    if (code === "NONE" || code === "REBALANCE_IN_PROGRESS") await this.commit();
    this.#owned = undefined;
    this.#group.keepOnly(() => false);
  }

  async #join(): Promise<void> {
    const group = this.#group;
    const [{ latest }, sinceUs] = [this.#plans, this.#world.nowUs];
    const request = {
      ...this.#identity,
      ...PROTOCOL,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS,
      protocols: [
        { name: PROTOCOL.protocolName, metadata: encodeSubscription(group.group.topics) },
      ],
    };
    const joined = await group.call(JOIN_GROUP, request, {
      timeoutMs: REBALANCE_TIMEOUT_MS + TIMEOUT_MS,
    });
    const code = this.#judge(`JoinGroup (${joined?.generationId})`, joined);
    if (joined === undefined || (code !== "NONE" && code !== "MEMBER_ID_REQUIRED")) return;
    this.#memberId = joined.memberId;
    if (code === "MEMBER_ID_REQUIRED") return await this.#join();
    this.#generation = joined.generationId;
    const assignments = this.#assign(joined);
    const synced = await group.call(SYNC_GROUP, { ...this.#identity, ...PROTOCOL, assignments });
    if (this.#judge("SyncGroup", synced) !== "NONE" || synced === undefined) return;
    const assignment = decodeAssignment(synced.assignment);
    const { plan, partitions } = assignment;
    const owner = this.#groupInstanceId ?? this.#memberId;
    const problem = this.#plans.received(owner, this.#generation, assignment);
    if (problem !== undefined) this.#world.report(problem);
    this.#checkCurrent("SyncGroup", plan, latest, sinceUs);
    this.#owned = partitions;
    this.#plan = plan;
    this.#world.count("Kafka: classic member assigned");
    if (plan === latest && request.memberId === "" && this.#groupInstanceId !== null)
      this.#world.count("Kafka: static member replaced without a rebalance");
  }

  /** Each assignment begins at a random member, so that partitions move. */
  #assign({ leader, members, skipAssignment }: JoinGroupResponse) {
    this.#isLeader = leader === this.#memberId;
    if (!this.#isLeader || skipAssignment) return [];
    const plan = this.#plans.add(this.#generation, this.#partitionNames());
    const { places } = this.#group;
    const shift = this.#world.integer(0, members.length - 1);
    return members.map(({ memberId }, at) => {
      const partitions = places.filter((_, index) => (index + shift) % members.length === at);
      return { memberId, assignment: encodeAssignment({ plan, partitions }) };
    });
  }

  /** Only a coordinator that has lost its peers may, for a moment, confirm an assignment that was replaced. */
  #checkCurrent(api: string, plan: number, latest: number, sinceUs: number): void {
    const world = this.#world;
    if (plan >= latest || world.cluster.wasIsolated(this.#group.coordinator ?? "", sinceUs)) return;
    world.report(
      `${api} confirms assignment ${plan} to ${this.#memberId} after assignment ${latest}`,
    );
  }

  #partitionNames(): string {
    return this.#group.places.map(nameOf).join();
  }

  #judge(api: string, response: { readonly errorCode: number } | undefined) {
    const code = this.#group.judge(`${api} by ${this.#memberId} (${this.#generation})`, response, [
      ...REJOIN,
      this.#groupInstanceId === null ? "MEMBER_ID_REQUIRED" : "FENCED_INSTANCE_ID",
    ]);
    if (code === "UNKNOWN_MEMBER_ID") this.#memberId = "";
    this.isFenced ||= code === "FENCED_INSTANCE_ID";
    return code;
  }
}
