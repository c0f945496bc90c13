import type { Clock, Random } from "../../../base/environment.ts";
import { assert } from "../../../base/errors.ts";
import type { PartitionKey } from "./assignors.ts";
import { fencedInstance, unknownMember } from "./errors.ts";
import type { GroupRecord } from "./group-record.ts";
import type { Requester } from "./requester.ts";
import type { GroupAccount } from "./room.ts";

/** How a request names a member. A static member also has the ID of its instance. */
export interface MemberName {
  readonly memberId: string;
  readonly instanceId: string | undefined;
}

/** What describes the client of a member. */
export interface MemberClient {
  readonly clientId: string;
  readonly clientHost: string;
}

export interface BaseMember extends MemberName {
  readonly owner: string;
  /** The topics on which it needs `consume`. */
  readonly topics: readonly string[];
}

export interface GroupHost {
  readonly id: string;
  /** See `CoordinatorTerm.startMs`. */
  readonly termStartMs: number;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly random: Random;
  readonly record: GroupRecord;
  readonly account: GroupAccount;
}

/**
 * What the state machines of all protocols share. They do no I/O: they change their {@link GroupRecord}, and the
 * coordinator stores it before it sends a response that depends on it.
 *
 * A member's caller must be allowed to consume the topics of all members. That can stop being true when another member
 * joins or a grant is revoked, so every request of a member checks it again: see {@link reauthorize}.
 */
export abstract class Group<Member extends BaseMember = BaseMember> {
  abstract readonly type: "classic" | "consumer" | "share";
  protected readonly host: GroupHost;
  /** In the order in which they joined. */
  protected readonly members = new Map<string, Member>();
  readonly #instances = new Map<string, Member>();
  /** The number of members that have each topic. */
  readonly #topicCounts = new Map<string, number>();

  constructor(host: GroupHost) {
    this.host = host;
  }

  /** Kafka's name of the group's state. */
  abstract get state(): string;

  abstract get protocolType(): string;

  /** Removes the members whose time is over. The coordinator calls it periodically. */
  abstract expire(): void;

  /** @throws unless the member may commit offsets with this generation or epoch: those of `keys`, or else any */
  abstract checkCommit(
    name: MemberName,
    generation: number,
    requester: Requester,
    keys?: PartitionKey[],
  ): void;

  /** Removes a member, and has its partitions assigned to the others. */
  protected abstract remove(member: Member): void;

  get hasMembers(): boolean {
    return this.members.size > 0;
  }

  /** Nothing is lost if the group is forgotten. */
  get isVacant(): boolean {
    return !this.hasMembers;
  }

  /** The topics of all members. */
  topics(): Set<string> {
    return new Set(this.#topicCounts.keys());
  }

  /**
   * Removes a member at its own request or that of an administrator, who may omit the member ID of a static member.
   * @returns whether it was an administrator
   */
  leave(name: MemberName, requester: Requester): boolean {
    const member = name.memberId === "" ? this.instance(name.instanceId) : this.find(name);
    if (member === undefined) throw unknownMember();
    const isOther = name.memberId === "" || member.owner !== requester.owner;
    if (isOther) requester.needGroup(this.#topicCounts.keys());
    this.remove(member);
    return isOther;
  }

  protected get nowMs(): number {
    return this.host.clock.monotonicMs();
  }

  protected instance(instanceId: string | undefined): Member | undefined {
    return instanceId === undefined ? undefined : this.#instances.get(instanceId);
  }

  /** @throws UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID */
  protected find({ instanceId, memberId }: MemberName): Member {
    const member =
      instanceId === undefined ? this.members.get(memberId) : this.instance(instanceId);
    if (member === undefined) throw unknownMember();
    if (member.memberId !== memberId) throw fencedInstance();
    return member;
  }

  /** As {@link find}, for a request that only the member itself may make. */
  protected findOwn(name: MemberName, requester: Requester): Member {
    const member = this.find(name);
    requester.needOwner(member.owner);
    return member;
  }

  /**
   * Removes a member whose caller may not consume its own topics, or those of another caller's members. The caller's other
   * members are left out: they lose a revoked topic at their own next requests.
   * @param own the topics that the member must be allowed itself
   * @throws ACCESS_DENIED, CREDENTIALS_MISSING after it has removed the member
   */
  protected reauthorize(member: Member, requester: Requester, own = member.topics): void {
    try {
      this.checkAccess(requester, own);
    } catch (thrown) {
      this.remove(member);
      throw thrown;
    }
  }

  /** The checks of {@link reauthorize}. @returns whether the caller may consume every topic of the group */
  protected checkAccess(requester: Requester, own: readonly string[]): boolean {
    const denied = new Set<string>();
    for (const topic of this.#topicCounts.keys())
      if (!requester.mayConsume(topic)) denied.add(topic);
    if (denied.size === 0) return true;
    requester.needTopics(own);
    for (const { owner, topics } of this.members.values())
      if (owner !== requester.owner)
        requester.needGroup(topics.filter((topic) => denied.has(topic)));
    return false;
  }

  /** Whether a member has this topic. */
  protected hasTopic(topic: string): boolean {
    return this.#topicCounts.has(topic);
  }

  /** Replaces the member with the same ID, if there is one. */
  protected add(member: Member): void {
    this.#countTopics(this.members.get(member.memberId), -1);
    this.#countTopics(member, 1);
    this.members.set(member.memberId, member);
    if (member.instanceId !== undefined) this.#instances.set(member.instanceId, member);
  }

  protected forget({ instanceId, memberId }: Member): void {
    this.#countTopics(this.members.get(memberId), -1);
    this.members.delete(memberId);
    if (instanceId !== undefined) this.#instances.delete(instanceId);
    this.host.account.release(memberId);
    this.host.record.deleteMember(memberId);
  }

  /** A random UUID, after a prefix if there is one. Assignors sort members by their IDs, and so by that prefix. */
  protected newMemberId(prefix: string): string {
    const hex = Buffer.from(this.host.random.bytes(16)).toString("hex");
    const uuid = hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
    return prefix === "" ? uuid : `${prefix.slice(0, 64).toWellFormed()}-${uuid}`;
  }

  #countTopics(member: Member | undefined, change: number): void {
    for (const topic of member?.topics ?? []) {
      const count = (this.#topicCounts.get(topic) ?? 0) + change;
      assert(count >= 0, "More members have left a topic than had it");
      if (count === 0) this.#topicCounts.delete(topic);
      else this.#topicCounts.set(topic, count);
    }
  }
}
