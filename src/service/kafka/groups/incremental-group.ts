import { assert, elementAt } from "../../../base/errors.ts";
import { isTopicName } from "../../../base/topic-names.ts";
import {
  ASSIGNORS,
  type AssignedTopic,
  byTopic,
  DEFAULT_ASSIGNOR,
  keysOf,
  type PartitionKey,
  type TopicPartitions,
} from "./assignors.ts";
import { checkName, fenced, invalid } from "./errors.ts";
import { Group, type GroupHost, type MemberClient, type MemberName } from "./group.ts";
import { HEADER_KEY } from "./group-record.ts";
import type { Requester } from "./requester.ts";
import { checkMemberCount, type Size, sizeOfMember, sizeOfPartitions } from "./room.ts";
import { CONSUMER_HEADER, CONSUMER_MEMBER, decoded, encoded } from "./stored-forms.ts";
import { CONSUMER_PROTOCOL_TYPE, isSameList } from "./subscription.ts";
import type { PatternMatch, TopicPatterns } from "./topic-patterns.ts";

export const CONSUMER_SESSION_MS = 45_000;
const HEARTBEAT_MS = 3_000;
/** For a member that waits for partitions. */
const WAITING_HEARTBEAT_MS = 500;

/**
 * A group with this many partitions and members together computes its targets at most once in the interval. Otherwise
 * hundreds of members that join together would each cause a computation, and block the event loop for seconds.
 */
const LARGE_GROUP_SIZE = 256;
const ASSIGNMENT_INTERVAL_MS = 500;
/** After this much work, which takes some milliseconds, balancing continues in the next interval. */
const ASSIGNMENT_STEPS_MAX = 2_000_000;

export const JOIN_EPOCH = 0;
export const LEAVE_EPOCH = -1;
/** A static member leaves for a restart, and keeps its partitions until its session ends. */
export const AWAY_EPOCH = -2;

/** An undefined field is unchanged since the member's last heartbeat. */
export interface ConsumerHeartbeat extends MemberName, MemberClient {
  readonly epoch: number;
  readonly rackId: string | undefined;
  readonly rebalanceTimeoutMs: number | undefined;
  readonly assignor: string | undefined;
  readonly topicNames: readonly string[] | undefined;
  /** A regular expression; empty if the member has none. */
  readonly pattern: string | undefined;
  /** The partitions that the member is using. */
  readonly owned: readonly TopicPartitions[] | undefined;
}

export interface ConsumerBeat {
  readonly memberId: string;
  readonly epoch: number;
  readonly heartbeatIntervalMs: number;
  /** Undefined if the member knows it. */
  readonly assignment: readonly TopicPartitions[] | undefined;
}

/** What a member's heartbeats have said about it. */
interface Profile extends MemberClient {
  readonly rackId: string | undefined;
  readonly rebalanceTimeoutMs: number;
  readonly assignor: string | undefined;
  readonly topicNames: readonly string[];
  readonly pattern: string;
  /** The topics that match the member's pattern and that its caller may consume, sorted. */
  readonly matchedNames: readonly string[];
  /** Not stored: after a fail-over, matching begins again. */
  readonly match?: PatternMatch | undefined;
  /** Both lists of names together. */
  readonly topics: readonly string[];
}

interface Member extends MemberName, Profile {
  readonly owner: string;
  /** Rises when the member gains or has released partitions. */
  epoch: number;
  /** Still accepted in heartbeats, because a response may be lost. */
  previousEpoch: number;
  /** The member has released no partition since this epoch, so commits from then on cannot overwrite another's. */
  commitEpochMin: number;
  isAway: boolean;
  /** What the member has been told to use. */
  assigned: Set<PartitionKey>;
  /** What it has been told to release, and has not reported as released. */
  revoking: Set<PartitionKey>;
  /** What it is to have in the end. This is not stored, because the assignors derive it from `assigned`. */
  target: ReadonlySet<PartitionKey>;
  /** It has reported that it uses exactly `assigned`. */
  isInformed: boolean;
  expireMs: number;
  /** When it is removed unless `revoking` is empty. */
  revokeEndMs: number;
}

/**
 * A group of the consumer protocol (KIP-848). The coordinator computes a target for every member, and moves each member
 * towards it in its own heartbeats: the member first releases what it loses, and then gains what is free.
 *
 * Invariant: a partition is in `assigned` or `revoking` of at most one member, and exactly then it is in `#held`.
 */
export class IncrementalGroup extends Group<Member> {
  readonly type = "consumer";
  readonly #findTopic: (name: string) => AssignedTopic | undefined;
  readonly #patterns: TopicPatterns;
  /** For each partition, the lowest epoch with which its holder cannot overwrite a commit of another member. */
  readonly #held = new Map<PartitionKey, number>();
  #epoch = 0;
  /** The topics from which the targets were computed; undefined if the targets are outdated. */
  #topics: Map<string, AssignedTopic | undefined> | undefined;
  /** The targets are not computed again before this time. */
  #nextAssignmentMs = Number.NEGATIVE_INFINITY;
  /** The partitions for which the group has room, and the caller that it counts against. */
  #reserved = { count: 0, owner: "" };

  /** Continues from the host's record. As in Kafka, each session restarts with the coordinator's term. */
  constructor(
    host: GroupHost,
    findTopic: (name: string) => AssignedTopic | undefined,
    patterns: TopicPatterns,
  ) {
    super(host);
    this.#patterns = patterns;
    this.#findTopic = findTopic;
    for (const [memberId, value] of host.record.parts) {
      if (memberId === HEADER_KEY) {
        this.#epoch = decoded(CONSUMER_HEADER, value).epoch;
        continue;
      }
      const fields = decoded(CONSUMER_MEMBER, value);
      // Stored bytes must not be able to break the invariant, so a partition stays with the first member that names it.
      const isFree = (key: PartitionKey) => !this.#held.has(key);
      const assigned = new Set([...keysOf(fields.assigned)].filter(isFree));
      const revoking = new Set([...without(keysOf(fields.revoking), assigned)].filter(isFree));
      const member: Member = {
        ...fields,
        memberId,
        topics: sorted([...fields.topicNames, ...fields.matchedNames]),
        assigned,
        revoking,
        target: new Set(assigned),
        isInformed: false,
        expireMs: host.termStartMs + CONSUMER_SESSION_MS,
        revokeEndMs: this.nowMs + fields.rebalanceTimeoutMs,
      };
      this.add(member);
      host.account.charge(memberId, member.owner, sizeOf(member, value));
      this.#hold([...member.assigned, ...member.revoking], member.commitEpochMin);
      this.#chargePartitions(this.#held.size, member.owner);
    }
  }

  get state(): string {
    if (!this.hasMembers) return "Empty";
    this.#computeTargets();
    if (this.#topics === undefined) return "Assigning";
    return [...this.members.values()].every(isReconciled) ? "Stable" : "Reconciling";
  }

  get protocolType(): string {
    return CONSUMER_PROTOCOL_TYPE;
  }

  hasPattern(memberId: string): boolean {
    return Boolean(this.members.get(memberId)?.pattern);
  }

  heartbeat(request: ConsumerHeartbeat, requester: Requester): ConsumerBeat {
    checkHeartbeat(request);
    const { epoch } = request;
    if (epoch === LEAVE_EPOCH || epoch === AWAY_EPOCH) return this.#leave(request, requester);
    const owned = request.owned && keysOf(request.owned);
    const member =
      epoch === JOIN_EPOCH ? this.#join(request, requester) : this.#update(request, requester);
    const isNew = (name: string) => {
      const [known, present] = [this.#topics?.get(name), this.#findTopic(name)];
      return known?.id !== present?.id || known?.partitionCount !== present?.partitionCount;
    };
    if (this.#topics === undefined || member.topics.some(isNew)) {
      this.#reservePartitions(member);
      this.#topics = undefined;
    }
    member.expireMs = this.nowMs + CONSUMER_SESSION_MS;
    this.#computeTargets();
    const isOutdated = this.#topics === undefined;
    if (isOutdated) this.#dropUnsubscribed(member);

    // A member that has missed an epoch gets it again before it gets another, which would fence it if that is lost too.
    const hasMissed = epoch !== JOIN_EPOCH && epoch !== member.epoch;
    const hasChanged = !hasMissed && this.#reconcile(member, owned);
    if (hasChanged) this.#store(member);
    if (owned !== undefined) member.isInformed = isSameSet(owned, member.assigned);
    else if (hasChanged) member.isInformed = false;
    // After an error, a client sends all fields and expects all of the response.
    const isFull = request.rebalanceTimeoutMs !== undefined && owned !== undefined;
    const isSent = isFull || epoch !== member.epoch || !member.isInformed;
    return {
      memberId: member.memberId,
      epoch: member.epoch,
      heartbeatIntervalMs:
        !isOutdated && isReconciled(member) && member.match?.isComplete !== false
          ? HEARTBEAT_MS
          : WAITING_HEARTBEAT_MS,
      assignment: isSent ? byTopic(member.assigned) : undefined,
    };
  }

  /** As in KIP-1251, a commit that crosses a heartbeat is accepted for the partitions that the member has kept. */
  checkCommit(name: MemberName, epoch: number, requester: Requester, keys?: PartitionKey[]): void {
    const member = this.findOwn(name, requester);
    const isKept = (key: PartitionKey) =>
      (member.assigned.has(key) || member.revoking.has(key)) &&
      epoch >= (this.#held.get(key) ?? member.epoch);
    const isRecent = epoch >= member.commitEpochMin || keys?.every(isKept) === true;
    if (member.isAway || !isRecent || epoch > member.epoch)
      throw fenced("STALE_MEMBER_EPOCH", `The member's epoch is ${member.epoch}, not ${epoch}`);
  }

  /**
   * The partitions among `keys` whose offsets the member may have from a deleted topic of the same name. Most clients
   * commit by name, and do so when they release the old partitions. The group would then skip records of the new topic.
   */
  replacedAmong(name: MemberName, keys: readonly PartitionKey[]): Set<PartitionKey> {
    const { assigned, revoking, topics } = this.find(name);
    const others = new Set(keys.filter((key) => !assigned.has(key) && !revoking.has(key)));
    if (others.size === 0) return others;
    const ids = this.#idsOf(topics);
    const holdsFormer = byTopic([...assigned, ...revoking]).some(
      ({ topicId }) => !ids.has(topicId),
    );
    return holdsFormer ? others : new Set();
  }

  expire(): void {
    const { nowMs } = this;
    for (const member of this.members.values()) {
      const isStuck = member.revoking.size > 0 && member.revokeEndMs <= nowMs;
      if (isStuck || member.expireMs <= nowMs) this.remove(member);
    }
  }

  describe() {
    const { state, type } = this;
    const names = new Map(Array.from(this.topics(), (name) => [this.#findTopic(name)?.id, name]));
    const named = (keys: Iterable<PartitionKey>) =>
      byTopic(keys).flatMap((one) => {
        const topic = names.get(one.topicId);
        return topic === undefined ? [] : [{ ...one, topic }];
      });
    const members = Array.from(this.members.values(), (member) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      rackId: member.rackId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      epoch: member.isAway ? AWAY_EPOCH : member.epoch,
      topicNames: member.topicNames,
      pattern: member.pattern,
      assigned: named(member.assigned),
      target: named(member.target),
    }));
    return { type, state, epoch: this.#epoch, assignor: this.#assignor(), members } as const;
  }

  protected remove(member: Member): void {
    this.#free([...member.assigned, ...member.revoking]);
    this.forget(member);
    if (!this.hasMembers) this.#chargePartitions(0, member.owner);
    this.#changed();
  }

  /** A member that joins uses no partitions. It inherits the assignment of its former self, if there is one. */
  #join(request: ConsumerHeartbeat, requester: Requester): Member {
    const { instanceId } = request;
    const memberId = request.memberId || this.newMemberId("");
    const named = profileOf(request, undefined);
    requester.needTopics(named.topicNames);
    requester.needGroup(this.topics());
    const sameId = this.members.get(memberId);
    if (sameId !== undefined) requester.needOwner(sameId.owner);
    if (sameId !== undefined && sameId.instanceId !== instanceId)
      throw invalid("The member has joined with another instance ID");
    const before = sameId ?? this.instance(instanceId);
    if (before === undefined) checkMemberCount(this.members.size);
    else if (before !== sameId && !before.isAway)
      throw fenced("UNRELEASED_INSTANCE_ID", "Another member still uses this group.instance.id");
    const epoch = this.#epoch + 1;
    const member: Member = {
      ...this.#matched(named, before, requester),
      memberId,
      instanceId,
      owner: requester.owner,
      epoch,
      previousEpoch: epoch,
      commitEpochMin: epoch,
      isAway: false,
      assigned: before?.assigned ?? new Set(),
      revoking: new Set(),
      target: before?.target ?? new Set(),
      isInformed: false,
      expireMs: 0,
      revokeEndMs: 0,
    };
    this.#checkRoom(before?.memberId ?? memberId, member);
    if (before !== undefined) {
      this.#release(before);
      this.forget(before);
    }
    this.add(member);
    this.#hold(member.assigned, epoch);
    this.#changed();
    this.#store(member);
    return member;
  }

  #update(request: ConsumerHeartbeat, requester: Requester): Member {
    const member = this.findOwn(request, requester);
    const { epoch, owned = [] } = request;
    const hasMissed =
      epoch === member.previousEpoch && without(keysOf(owned), member.assigned).size === 0;
    if (member.isAway || (epoch !== member.epoch && !hasMissed))
      throw fenced("FENCED_MEMBER_EPOCH", `The member's epoch is not ${epoch}; it must join again`);
    const named = profileOf(request, member);
    // A member may change its subscription in order to give up a topic that it has lost.
    const hasLost = !member.topicNames.every(requester.mayConsume);
    this.reauthorize(member, requester, hasLost ? named.topicNames : []);
    if (named.topicNames !== member.topicNames) requester.needTopics(named.topicNames);
    const profile = this.#matched(named, member, requester);
    const isSame = isSameProfile(profile, member);
    if (isSame && profile.match === member.match) return member;
    const updated = { ...member, ...profile, ...(isSame && clientOf(member)) };
    this.#checkRoom(member.memberId, updated);
    this.add(updated);
    if (!isSame) this.#changed();
    this.#store(updated);
    return updated;
  }

  /** Adds the topics of the pattern. Every heartbeat matches again, so a member follows new topics and changed grants. */
  #matched(profile: Profile, before: Profile | undefined, requester: Requester): Profile {
    const { pattern, topicNames } = profile;
    if (pattern === "") return profile;
    const own = before?.pattern === pattern ? before : undefined;
    const match = this.#patterns.match(
      pattern,
      own?.match?.isComplete ? own.match : this.#furthestMatch(pattern),
    );
    // Until all names have been tested, as after a fail-over, the member keeps the topics that it has.
    const names = match.isComplete ? match.names : [...match.names, ...(own?.matchedNames ?? [])];
    const matchedNames = sorted(names.filter(requester.mayConsume));
    return { ...profile, match, matchedNames, topics: sorted([...topicNames, ...matchedNames]) };
  }

  /** Members with the same pattern continue each other's work. */
  #furthestMatch(pattern: string): PatternMatch | undefined {
    let furthest: PatternMatch | undefined;
    for (const { match } of this.members.values())
      if (match?.pattern === pattern && match.testedTo >= (furthest?.testedTo ?? 0))
        furthest = match;
    return furthest;
  }

  #leave(request: ConsumerHeartbeat, requester: Requester): ConsumerBeat {
    const member = this.findOwn(request, requester);
    if (request.epoch === AWAY_EPOCH && member.instanceId !== undefined) {
      member.isAway = true;
      member.expireMs = this.nowMs + CONSUMER_SESSION_MS;
      this.#release(member);
      this.#store(member);
    } else {
      this.remove(member);
    }
    const { epoch, memberId } = request;
    return { memberId, epoch, heartbeatIntervalMs: 0, assignment: undefined };
  }

  /** Moves a member towards its target. @returns whether it has changed */
  #reconcile(member: Member, owned: ReadonlySet<PartitionKey> | undefined): boolean {
    const lost = member.revoking.size > 0 ? undefined : without(member.assigned, member.target);
    const hasLost = lost !== undefined && lost.size > 0;
    if (hasLost) {
      member.assigned = without(member.assigned, lost);
      member.revoking = lost;
      member.revokeEndMs = this.nowMs + member.rebalanceTimeoutMs;
    }
    const isRevoking = member.revoking.size > 0;
    // The member keeps its epoch meanwhile, so that it can commit the offsets of what it releases.
    if ([...member.revoking].some((key) => owned?.has(key) !== false)) return hasLost;
    this.#release(member);
    const gained = [...member.target].filter((key) => !this.#held.has(key));
    if (!isRevoking && gained.length === 0) return false;
    for (const key of gained) member.assigned.add(key);
    this.#epoch = Math.max(this.#epoch, member.epoch + 1);
    member.previousEpoch = member.epoch;
    member.epoch = this.#epoch;
    if (isRevoking) member.commitEpochMin = member.epoch;
    this.#hold(gained, member.epoch);
    return true;
  }

  #hold(keys: Iterable<PartitionKey>, epoch: number): void {
    for (const key of keys) this.#held.set(key, epoch);
  }

  #release(member: Member): void {
    this.#free(member.revoking);
    member.revoking = new Set();
  }

  #free(keys: Iterable<PartitionKey>): void {
    for (const key of keys) assert(this.#held.delete(key), "Partition %s was not held", key);
  }

  /** The members or their subscriptions have changed. */
  #changed(): void {
    this.#epoch += 1;
    this.#topics = undefined;
    this.#storeHeader();
  }

  #computeTargets(): void {
    if (this.#topics !== undefined || this.nowMs < this.#nextAssignmentMs) return;
    const count = this.#partitionCountOf(this.topics());
    // A topic has been created, or has grown. The next heartbeat reserves room for it.
    if (count > this.#reserved.count) return;
    this.#chargePartitions(Math.max(count, this.#held.size), this.#reserved.owner);
    const topics = new Map(Array.from(this.topics(), (name) => [name, this.#findTopic(name)]));
    const members = [...this.members.values()];
    const heldCount = members.reduce((sum, one) => sum + one.assigned.size + one.revoking.size, 0);
    assert(heldCount === this.#held.size, "A partition is held by two members, or by a former one");
    const subscribers = members.map((member) => ({
      name: member.instanceId ?? member.memberId,
      topics: member.topics.flatMap((name) => topics.get(name) ?? []),
      previous: member.target,
    }));
    const work = { stepsLeft: ASSIGNMENT_STEPS_MAX };
    const targets = ASSIGNORS.get(this.#assignor())?.(subscribers, work) ?? [];
    for (const [at, member] of members.entries()) member.target = elementAt(targets, at);
    const isFinished = work.stepsLeft > 0;
    if (isFinished) this.#topics = topics;
    if (!isFinished || count + members.length >= LARGE_GROUP_SIZE)
      this.#nextAssignmentMs = this.nowMs + ASSIGNMENT_INTERVAL_MS;
  }

  /** An outdated target may have topics that the member no longer subscribes to. */
  #dropUnsubscribed(member: Member): void {
    const ids = this.#idsOf(member.topics);
    member.target = keysOf(byTopic(member.target).filter(({ topicId }) => ids.has(topicId)));
  }

  #idsOf(names: readonly string[]): Set<number> {
    return new Set(names.flatMap((name) => this.#findTopic(name)?.id ?? []));
  }

  /** The one that most members ask for. */
  #assignor(): string {
    const members = [...this.members.values()];
    const votesOf = (name: string) => members.filter(({ assignor }) => assignor === name).length;
    const names = [...ASSIGNORS.keys()];
    return names.sort((left, right) => votesOf(right) - votesOf(left))[0] ?? DEFAULT_ASSIGNOR;
  }

  #checkRoom(key: string, member: Member): void {
    this.host.account.check(key, member.owner, sizeOf(member, encodeMember(member)));
    this.#reservePartitions(member);
  }

  /** Makes room for the partitions of the group and of this member. @throws GROUP_MAX_SIZE_REACHED */
  #reservePartitions({ owner, topics }: Member): void {
    const count = this.#partitionCountOf(new Set([...this.topics(), ...topics]));
    if (count <= this.#reserved.count) return;
    this.host.account.check(HEADER_KEY, owner, sizeOfPartitions(count));
    this.#chargePartitions(count, owner);
  }

  #chargePartitions(count: number, owner: string): void {
    this.#reserved = { count, owner };
    this.host.account.charge(HEADER_KEY, owner, sizeOfPartitions(count));
  }

  #partitionCountOf(names: ReadonlySet<string>): number {
    let count = 0;
    for (const name of names) count += this.#findTopic(name)?.partitionCount ?? 0;
    return count;
  }

  #store(member: Member): void {
    const value = encodeMember(member);
    this.host.account.charge(member.memberId, member.owner, sizeOf(member, value));
    this.host.record.putMember(member.memberId, value);
    this.#storeHeader();
  }

  #storeHeader(): void {
    this.host.record.putHeader(encoded(CONSUMER_HEADER, { type: this.type, epoch: this.#epoch }));
  }
}

function checkHeartbeat(request: ConsumerHeartbeat): void {
  const { assignor, epoch, instanceId } = request;
  checkName("member ID", request.memberId);
  checkName("instance ID", instanceId);
  checkName("rack ID", request.rackId);
  if (instanceId === "") throw invalid("The instance ID must not be empty");
  if (epoch < AWAY_EPOCH) throw invalid(`The member epoch ${epoch} is not valid`);
  if (assignor !== undefined && !ASSIGNORS.has(assignor)) {
    const message = `The assignor must be one of ${[...ASSIGNORS.keys()].join(", ")}`;
    throw invalid(message, "UNSUPPORTED_ASSIGNOR");
  }
  if (epoch !== JOIN_EPOCH) return;
  if (request.rebalanceTimeoutMs === undefined)
    throw invalid("A member that joins must state its rebalance timeout");
  if (request.topicNames === undefined && request.pattern === undefined)
    throw invalid("A member that joins must state its topics or a regular expression");
  if (request.owned?.some(({ partitions }) => partitions.length > 0))
    throw invalid("A member that joins must not own partitions");
}

/** Without the topics of the pattern. A name that no topic can have is dropped, since it would never be assigned. */
function profileOf(request: ConsumerHeartbeat, before: Profile | undefined): Profile {
  const names = request.topicNames?.filter((name) => isTopicName(name));
  const topicNames = names === undefined ? (before?.topicNames ?? []) : sorted(names);
  const pattern = request.pattern ?? before?.pattern ?? "";
  return {
    clientId: request.clientId,
    clientHost: request.clientHost,
    rackId: request.rackId ?? before?.rackId,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? before?.rebalanceTimeoutMs ?? 0,
    assignor: request.assignor ?? before?.assignor,
    topicNames,
    pattern,
    matchedNames: [],
    match: undefined,
    topics: topicNames,
  };
}

function clientOf({ clientHost, clientId }: MemberClient): MemberClient {
  return { clientHost, clientId };
}

function sizeOf({ match, topics }: Member, { length: encodedBytes }: Uint8Array): Size {
  return sizeOfMember({
    encodedBytes,
    names: topics.length,
    lookups: topics.length,
    references: match?.names.length ?? 0,
  });
}

/** The client's address is left out, so that a new connection causes no write. */
function isSameProfile(left: Profile, right: Profile): boolean {
  const fields = ["rackId", "rebalanceTimeoutMs", "assignor", "pattern"] as const;
  return (
    fields.every((field) => left[field] === right[field]) &&
    isSameList(left.topicNames, right.topicNames) &&
    isSameList(left.matchedNames, right.matchedNames)
  );
}

function encodeMember(member: Member): Uint8Array {
  const partitions = { assigned: byTopic(member.assigned), revoking: byTopic(member.revoking) };
  return encoded(CONSUMER_MEMBER, { ...member, ...partitions });
}

function isReconciled({ assigned, revoking, target }: Member): boolean {
  return revoking.size === 0 && isSameSet(assigned, target);
}

function isSameSet(left: ReadonlySet<string>, right: ReadonlySet<string>): boolean {
  return left.size === right.size && without(left, right).size === 0;
}

function without(keys: ReadonlySet<string>, others: ReadonlySet<string>): Set<string> {
  return new Set([...keys].filter((key) => !others.has(key)));
}

function sorted(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}
