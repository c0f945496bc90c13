import type { Decoded } from "../../../base/codec.ts";
import { isTopicName } from "../../../base/topic-names.ts";
import type { KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import type { GroupParts } from "../../../metadata/kafka-groups.ts";
import { checkName, fenced, groupNotFound, invalid } from "./errors.ts";
import { Group, type GroupHost, type MemberClient, type MemberName } from "./group.ts";
import { HEADER_KEY } from "./group-record.ts";
import { CONSUMER_SESSION_MS, JOIN_EPOCH, LEAVE_EPOCH } from "./incremental-group.ts";
import type { Requester } from "./requester.ts";
import { checkMemberCount, type Size, sizeOfMember } from "./room.ts";
import {
  CONSUMER_HEADER,
  decoded,
  encoded,
  GROUP_TYPE,
  SHARE_MEMBER,
  SHARE_TOPICS,
} from "./stored-forms.ts";

/** The key of the stored part with the group's topics. No member ID has a space. */
const TOPICS_KEY = " topics";

/** Clients use a UUID, in one of several notations. */
const MEMBER_ID = /^[\w=+/-]{1,40}$/;

/** An undefined field is unchanged since the member's last heartbeat. */
export interface ShareHeartbeat extends MemberClient {
  readonly memberId: string;
  readonly epoch: number;
  readonly rackId: string | undefined;
  readonly topicNames: readonly string[] | undefined;
}

interface Member extends MemberName, Decoded<typeof SHARE_MEMBER> {
  readonly expireMs: number;
}

/** @throws INVALID_REQUEST */
export function checkShareMemberId(memberId: string): void {
  if (!MEMBER_ID.test(memberId)) throw invalid("The member ID must be a UUID");
}

/** The topics of a stored group; none unless it is a share group. */
export function storedShareTopics(parts: GroupParts | undefined): readonly string[] {
  const [header, topics] = [parts?.get(HEADER_KEY), parts?.get(TOPICS_KEY)];
  if (header === undefined || decoded(GROUP_TYPE, header) !== "share") return [];
  return topics === undefined ? [] : decoded(SHARE_TOPICS, topics).names;
}

/**
 * The membership of a share group (KIP-932). Every member is assigned all partitions of its topics, so members do not
 * affect each other, and each needs grants only on its own topics. Who holds which record is not decided here, but by the
 * consumer group of the same name in each topic (ADR 72).
 */
export class ShareGroup extends Group<Member> {
  readonly type = "share";
  readonly protocolType = "share";
  readonly #findTopic: (name: string) => KafkaTopic | undefined;
  #epoch = 0;
  /** They outlast the members. */
  #used: Decoded<typeof SHARE_TOPICS> = { owner: "", names: [] };

  /** Continues from the host's record. As in Kafka, each session restarts with the coordinator's term. */
  constructor(host: GroupHost, findTopic: (name: string) => KafkaTopic | undefined) {
    super(host);
    this.#findTopic = findTopic;
    const expireMs = host.termStartMs + CONSUMER_SESSION_MS;
    for (const [key, value] of host.record.parts) {
      if (key === HEADER_KEY) this.#epoch = decoded(CONSUMER_HEADER, value).epoch;
      else if (key === TOPICS_KEY) {
        this.#used = decoded(SHARE_TOPICS, value);
        host.account.charge(key, this.#used.owner, sizeOf(value, this.#used.names));
      } else {
        const member = { ...decoded(SHARE_MEMBER, value), memberId: key, instanceId: undefined };
        this.add({ ...member, expireMs });
        host.account.charge(key, member.owner, sizeOf(value, member.topics, member.assigned));
      }
    }
  }

  get state(): string {
    return this.hasMembers ? "Stable" : "Empty";
  }

  override get isVacant(): boolean {
    return !this.hasMembers && this.#used.names.length === 0;
  }

  override topics(): Set<string> {
    return new Set([...super.topics(), ...this.#used.names]);
  }

  /**
   * The first step of a heartbeat: the member joins, stays or leaves.
   * @returns its topics that are not assigned to it yet, or have grown
   */
  heartbeat(request: ShareHeartbeat, requester: Requester, sessionMs: number): KafkaTopic[] {
    const { clientHost, clientId, epoch, memberId, topicNames } = request;
    checkHeartbeat(request);
    const name = { memberId, instanceId: undefined };
    const isNew = epoch === JOIN_EPOCH && !this.members.has(memberId);
    const before = isNew ? undefined : this.findOwn(name, requester);
    if (before !== undefined && epoch === LEAVE_EPOCH) {
      this.remove(before);
      return [];
    }
    if (before === undefined) checkMemberCount(this.members.size);
    else if (epoch > before.epoch)
      throw fenced("FENCED_MEMBER_EPOCH", `The member's epoch is not ${epoch}; it must join again`);
    const topics = [
      ...new Set(topicNames?.filter((one) => isTopicName(one)) ?? before?.topics),
    ].sort();
    const denied = topics.filter((topic) => !requester.mayWork(topic, this.host.id));
    if (before !== undefined && denied.length > 0) this.remove(before);
    requester.needTopics(denied);

    const had = epoch === JOIN_EPOCH ? [] : (before?.assigned ?? []);
    const existing = topics.flatMap((topic) => this.#findTopic(topic) ?? []);
    const ids = new Set(existing.map(({ id }) => id));
    // A deletion of the group's offsets may have overlapped the member's join, so that the consumer group is missing.
    const used = new Set(this.#used.names);
    const assigned = had.filter(({ id, name: topic }) => ids.has(id) && used.has(topic));
    const isSame = before !== undefined && assigned.length === before.assigned.length;
    this.#store({
      ...(before ?? { ...name, clientHost, clientId, owner: requester.owner }),
      rackId: request.rackId ?? before?.rackId,
      topics,
      assigned,
      epoch: isSame ? before.epoch : this.#epoch + 1,
      expireMs: this.nowMs + sessionMs,
    });
    const counts = new Map(assigned.map(({ id, partitionCount }) => [id, partitionCount]));
    return existing.filter(({ id, partitionCount }) => counts.get(id) !== partitionCount);
  }

  /** The second step: assigns topics whose consumer groups exist. @returns the member's epoch and all that it has */
  assign(
    memberId: string,
    topics: readonly KafkaTopic[],
    requester: Requester,
  ): Pick<Member, "assigned" | "epoch"> {
    const member = this.findOwn({ memberId, instanceId: undefined }, requester);
    if (topics.length === 0) return member;
    const names = topics.map(({ name }) => name);
    this.addTopics(names, requester.owner);
    const assigned = [...member.assigned.filter(({ name }) => !names.includes(name)), ...topics];
    return this.#store({ ...member, assigned, epoch: this.#epoch + 1 });
  }

  /** @throws GROUP_MAX_SIZE_REACHED */
  addTopics(added: readonly string[], owner: string): void {
    const names = [...new Set([...this.#used.names, ...added])].sort();
    if (names.length > this.#used.names.length) this.#storeTopics(names, owner);
  }

  removeTopics(isRemoved: (name: string) => boolean): void {
    const names = this.#used.names.filter((name) => !isRemoved(name));
    if (names.length < this.#used.names.length) this.#storeTopics(names, this.#used.owner);
  }

  checkCommit(): never {
    throw groupNotFound("The group is a share group, which has no committed offsets");
  }

  expire(): void {
    const { nowMs } = this;
    for (const member of this.members.values()) if (member.expireMs <= nowMs) this.remove(member);
    this.removeTopics((name) => this.#findTopic(name) === undefined);
  }

  describe() {
    const { state, type } = this;
    return { type, state, epoch: this.#epoch, members: [...this.members.values()] } as const;
  }

  protected remove(member: Member): void {
    this.forget(member);
  }

  #store(member: Member): Member {
    this.#epoch = Math.max(this.#epoch, member.epoch);
    const value = encoded(SHARE_MEMBER, member);
    this.#storePart(
      member.memberId,
      member.owner,
      value,
      sizeOf(value, member.topics, member.assigned),
    );
    this.add(member);
    return member;
  }

  #storeTopics(names: readonly string[], owner: string): void {
    const value = encoded(SHARE_TOPICS, { owner, names });
    if (names.length > 0) this.#storePart(TOPICS_KEY, owner, value, sizeOf(value, names));
    else {
      this.host.account.release(TOPICS_KEY);
      this.host.record.deleteMember(TOPICS_KEY);
    }
    this.#used = { owner, names };
  }

  /** @throws GROUP_MAX_SIZE_REACHED if the part has grown, and there is no room */
  #storePart(key: string, owner: string, value: Uint8Array, size: Size): void {
    const { account, record } = this.host;
    account.check(key, owner, size);
    account.charge(key, owner, size);
    record.putMember(key, value);
    record.putHeader(encoded(CONSUMER_HEADER, { type: this.type, epoch: this.#epoch }));
  }
}

function checkHeartbeat({ epoch, memberId, rackId, topicNames }: ShareHeartbeat): void {
  checkShareMemberId(memberId);
  checkName("rack ID", rackId);
  if (epoch < LEAVE_EPOCH) throw invalid(`The member epoch ${epoch} is not valid`);
  if (epoch === JOIN_EPOCH && !topicNames?.length)
    throw invalid("A member that joins must state its topics");
}

/** The partitions count as four bytes each, which they take in a description of the group. */
function sizeOf(
  value: Uint8Array,
  { length }: readonly string[],
  assigned: readonly KafkaTopic[] = [],
): Size {
  const encodedBytes = assigned.reduce(
    (sum, { partitionCount }) => sum + 4 * partitionCount,
    value.length,
  );
  return sizeOfMember({ encodedBytes, names: length, lookups: length });
}
