import type { Abortable } from "../../../base/abortable.ts";
import { bytesEqual } from "../../../base/bytes.ts";
import type { ProglogError } from "../../../base/errors.ts";
import type { KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import {
  checkName,
  fenced,
  fencedInstance,
  invalid,
  rebalancing,
  unknownMember,
} from "./errors.ts";
import { Group, type GroupHost, type MemberClient, type MemberName } from "./group.ts";
import { HEADER_KEY } from "./group-record.ts";
import type { Requester } from "./requester.ts";
import { checkMemberCount, type Size, sizeOfAssignments, sizeOfMember } from "./room.ts";
import { SplitWatch } from "./split-watch.ts";
import { CLASSIC_HEADER, CLASSIC_MEMBER, decoded, encoded } from "./stored-forms.ts";
import { isSameList, type Protocol, topicsOf } from "./subscription.ts";

export const SESSION_TIMEOUT_MS = { min: 1_000, max: 1_800_000 } as const;
export const PROTOCOLS_MAX = 16;
/** When a group gets a new topic, the members of other callers have this long to show that they may consume it. */
export const REAUTHORIZATION_MS = 15_000;
const RESERVATION_SIZE = sizeOfMember({ encodedBytes: 0 });
const NO_BYTES: Uint8Array = new Uint8Array(0);

export interface JoinRequest extends MemberName, MemberClient {
  readonly sessionTimeoutMs: number;
  /** Negative if the client has none. */
  readonly rebalanceTimeoutMs: number;
  readonly protocolType: string;
  /** The preferred one first. */
  readonly protocols: readonly Protocol[];
  /** If the group was empty, its rebalance waits this long for another member. */
  readonly initialDelayMs: number;
  /** The client understands MEMBER_ID_REQUIRED (KIP-394). */
  readonly canRetryWithId: boolean;
  /** The client can be the leader without computing an assignment (KIP-814). */
  readonly canSkipAssignment: boolean;
}

export interface Joined {
  readonly memberId: string;
  readonly generation: number;
  readonly protocolType: string;
  readonly protocolName: string;
  readonly leaderId: string;
  readonly skipAssignment: boolean;
  /** Only the leader gets them. */
  readonly members: readonly (MemberName & { readonly metadata: Uint8Array })[];
}

/** The client must repeat its request with this ID. */
export interface IdRequired {
  readonly requiredId: string;
}

export interface GenerationRequest extends MemberName {
  readonly generation: number;
}

export interface SyncRequest extends GenerationRequest {
  readonly protocolType: string | undefined;
  readonly protocolName: string | undefined;
  readonly assignments: readonly { readonly memberId: string; readonly assignment: Uint8Array }[];
}

export interface Synced {
  readonly protocolType: string;
  readonly protocolName: string;
  readonly assignment: Uint8Array;
}

/** What a JoinGroup request says about its member. */
interface Profile extends MemberClient {
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  readonly protocols: readonly Protocol[];
  readonly topics: readonly string[];
}

interface Member extends MemberName, Profile {
  readonly owner: string;
  assignment: Uint8Array;
  expireMs: number;
  /** The member is removed at this time, unless a request has shown that its caller may consume the group's new topics. */
  reauthorizeByMs?: number | undefined;
  /** It has not been in any generation, so it owns nothing. */
  isNew: boolean;
  /** Its requests that wait. It does not expire while there is one. */
  joining?: (PromiseWithResolvers<Joined> & { readonly requester: Requester }) | undefined;
  syncing?: PromiseWithResolvers<Synced> | undefined;
}

/**
 * A group of the classic protocol, in which one member computes the assignment and the coordinator passes it on.
 *
 *     Empty --join--> PreparingRebalance --all have joined, or timeout--> CompletingRebalance --leader syncs--> Stable
 *                            ^--------------- a member joins, changes, leaves or expires ------------------------'
 *
 * A member is stored with its first assignment. A group that was stored during a rebalance begins that again.
 */
export class ClassicGroup extends Group<Member> {
  readonly type = "classic";
  #state: "Empty" | "PreparingRebalance" | "CompletingRebalance" | "Stable" = "Empty";
  #protocolType = "";
  #protocolName = "";
  #generation = 0;
  #leaderId = "";
  /** When the current phase of a rebalance stops waiting for members. */
  #phaseEndMs = 0;
  /** Until when the first rebalance waits for further members. Undefined once it has ended. */
  #delayEndMs: number | undefined;
  /** IDs that were given out with MEMBER_ID_REQUIRED, and not used yet. */
  readonly #reserved = new Map<string, { readonly owner: string; readonly expireMs: number }>();
  readonly #splits: SplitWatch;

  /** Continues from the host's record. As in Kafka, each session restarts with the coordinator's term. */
  constructor(host: GroupHost, findTopic: (name: string) => KafkaTopic | undefined) {
    super(host);
    this.#splits = new SplitWatch(findTopic);
    const stored = host.record.parts.get(HEADER_KEY);
    if (stored === undefined) return;
    const header = decoded(CLASSIC_HEADER, stored);
    this.#protocolType = header.protocolType;
    this.#protocolName = header.protocolName;
    this.#generation = header.generation;
    this.#leaderId = header.leaderId;
    let assignedBytes = 0;
    for (const [memberId, value] of host.record.parts) {
      if (memberId === HEADER_KEY) continue;
      const fields = decoded(CLASSIC_MEMBER, value);
      const topics = topicsOf(host.id, header.protocolType, fields.protocols);
      const expireMs = host.termStartMs + fields.sessionTimeoutMs;
      const member = { ...fields, memberId, topics, expireMs, isNew: false };
      this.add(member);
      host.account.charge(memberId, member.owner, sizeOf(member));
      assignedBytes += member.assignment.length;
    }
    const leader = this.members.get(this.#leaderId) ?? this.members.values().next().value;
    host.account.charge(HEADER_KEY, leader?.owner ?? "", sizeOfAssignments(assignedBytes));
    this.#state = "Stable";
    if (!header.isStable) this.#rebalance();
  }

  get state(): string {
    return this.#state;
  }

  get protocolType(): string {
    return this.#protocolType;
  }

  override get isVacant(): boolean {
    return !this.hasMembers && this.#reserved.size === 0;
  }

  /** Waits until the rebalance has all its members, or `caller` is aborted. */
  join(
    request: JoinRequest,
    requester: Requester,
    caller: Abortable,
  ): Promise<Joined> | IdRequired {
    const profile = this.#profileOf(request);
    const { instanceId, memberId } = request;
    const { owner } = requester;
    const present = this.members.get(memberId);
    // A member may join again in order to give up a topic that it has lost.
    const kept = present?.topics.some((topic) => !requester.mayConsume(topic))
      ? profile.topics
      : [];
    if (present?.owner === owner) this.reauthorize(present, requester, kept);
    else requester.needGroup(this.topics());
    requester.needTopics(profile.topics);
    const reservation = instanceId === undefined ? this.#reserved.get(memberId) : undefined;
    if (reservation !== undefined) requester.needOwner(reservation.owner);
    const isKnown = memberId !== "" && reservation === undefined;
    const before = isKnown ? this.findOwn(request, requester) : this.instance(instanceId);
    this.#checkProtocols(request, before);
    if (before === undefined && reservation === undefined)
      checkMemberCount(this.members.size + this.#reserved.size);
    // The former subscription stays stored until the next assignment.
    const stored = before && this.host.record.parts.get(before.memberId);
    const storedBytes = (stored?.length ?? 0) - (before?.assignment.length ?? 0);
    const size = sizeOf({ ...profile, instanceId, owner }, storedBytes);
    const id = memberId || this.newMemberId(instanceId ?? request.clientId);
    this.host.account.check(before?.memberId ?? id, owner, size);
    if (memberId === "" && instanceId === undefined && request.canRetryWithId) {
      this.#reserved.set(id, { owner, expireMs: this.nowMs + profile.sessionTimeoutMs });
      this.host.account.charge(id, owner, RESERVATION_SIZE);
      return { requiredId: id };
    }

    this.#reserved.delete(id);
    const isSameType = this.#protocolType === request.protocolType;
    this.#protocolType = request.protocolType;
    const member: Member = {
      ...profile,
      memberId: id,
      instanceId: before?.instanceId ?? instanceId,
      owner,
      assignment: before?.assignment ?? NO_BYTES,
      expireMs: this.nowMs + profile.sessionTimeoutMs,
      isNew: before?.isNew ?? true,
    };
    if (!member.topics.every((topic) => this.hasTopic(topic))) this.#doubtOthers(owner);
    const leaderBefore = this.#leaderId;
    if (before === undefined) this.add(member);
    else this.#replace(before, member);
    this.host.account.charge(id, owner, size);
    if (before !== undefined && isSameType && this.#keepsGeneration(before, member)) {
      const joined = this.#joined(member);
      if (isKnown || id !== this.#leaderId) return Promise.resolve(joined);
      // The assignment stands, so a leader that has restarted must not compute another.
      const asFollower = { leaderId: leaderBefore, members: [] };
      const change = request.canSkipAssignment ? { skipAssignment: true } : asFollower;
      return Promise.resolve({ ...joined, ...change });
    }
    const joining = { ...Promise.withResolvers<Joined>(), requester };
    member.joining = joining;
    if (this.#state === "Empty" || (before === undefined && this.#delayEndMs !== undefined))
      this.#delayEndMs = this.nowMs + request.initialDelayMs;
    this.#rebalance();
    return this.#wait(member, joining, caller);
  }

  /** Waits for the leader's assignment. */
  sync(request: SyncRequest, requester: Requester, caller: Abortable): Promise<Synced> {
    const member = this.#current(request, requester);
    const { protocolName = this.#protocolName, protocolType = this.#protocolType } = request;
    if (protocolName !== this.#protocolName || protocolType !== this.#protocolType)
      throw inconsistent("The group has selected another protocol");
    if (this.#state === "PreparingRebalance") throw rebalancing();
    if (this.#state === "CompletingRebalance" && member.memberId === this.#leaderId)
      this.#assign(request, member);
    if (this.#state === "Stable") return Promise.resolve(this.#synced(member));
    member.syncing?.reject(rebalancing());
    member.syncing = Promise.withResolvers<Synced>();
    return this.#wait(member, member.syncing, caller);
  }

  heartbeat(request: GenerationRequest, requester: Requester): void {
    this.#current(request, requester);
    if (this.#state === "Stable" && this.#splits.needsRebalance(this.topics(), this.members))
      this.#rebalance();
    if (this.#state === "PreparingRebalance") throw rebalancing();
  }

  /** Members commit while a rebalance is prepared, before they give up their partitions. */
  checkCommit(name: MemberName, generation: number, requester: Requester): void {
    const member = this.findOwn(name, requester);
    if (generation !== this.#generation || member.isNew) throw illegalGeneration();
    if (this.#state === "CompletingRebalance") throw rebalancing();
    // As in Kafka, a commit counts as a heartbeat. The real ones wait behind it while a partition has no leader.
    if ([...this.topics()].every(requester.mayConsume)) this.#renew(member);
  }

  /** Producers treat REBALANCE_IN_PROGRESS as fatal, and their requests do not show that the member is alive. */
  checkTransactionalCommit(name: MemberName, generation: number, requester: Requester): void {
    const member = this.findOwn(name, requester);
    if (generation !== this.#generation || member.isNew) throw illegalGeneration();
  }

  override leave(name: MemberName, requester: Requester): boolean {
    if (this.#reserved.get(name.memberId)?.owner !== requester.owner)
      return super.leave(name, requester);
    this.#unreserve(name.memberId);
    return false;
  }

  expire(): void {
    const { nowMs } = this;
    for (const [id, { expireMs }] of this.#reserved) if (expireMs <= nowMs) this.#unreserve(id);
    const isLate = this.#state !== "Stable" && this.#phaseEndMs <= nowMs;
    const gone = [...this.members.values()].filter((member) => {
      if (member.joining !== undefined || member.syncing !== undefined) return false;
      // A static member that misses the joining keeps its place until its session ends.
      const mayStay = member.instanceId !== undefined && this.#state === "PreparingRebalance";
      const endMs = Math.min(member.expireMs, member.reauthorizeByMs ?? member.expireMs);
      return endMs <= nowMs || (isLate && !mayStay);
    });
    for (const member of gone) this.forget(member);
    const mayProceed = isLate || this.#delayEndMs !== undefined;
    if (gone.length > 0 || (mayProceed && this.hasMembers)) this.#rebalance();
  }

  /** Subscriptions and assignments are shown only while they belong together. */
  describe() {
    const isStable = this.#state === "Stable";
    const members = Array.from(this.members.values(), (member) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      metadata: isStable ? this.#metadataOf(member) : NO_BYTES,
      assignment: isStable ? member.assignment : NO_BYTES,
    }));
    const { protocolType, state, type } = this;
    const protocolName = isStable ? this.#protocolName : "";
    return { type, state, protocolType, protocolName, members } as const;
  }

  /** Fails all requests that wait. */
  endWaits(error: ProglogError): void {
    for (const member of this.members.values()) endWaitsOf(member, error);
  }

  protected remove(member: Member): void {
    endWaitsOf(member, unknownMember());
    this.forget(member);
    this.#rebalance();
  }

  /** Validates a request, and copies what is kept of it. */
  #profileOf(request: JoinRequest): Profile {
    const { clientHost, clientId, protocolType, sessionTimeoutMs } = request;
    const { min, max } = SESSION_TIMEOUT_MS;
    if (sessionTimeoutMs < min || sessionTimeoutMs > max)
      throw invalid(`The session timeout must be ${min} to ${max} ms`, "INVALID_SESSION_TIMEOUT");
    const { length } = request.protocols;
    if (protocolType === "" || length === 0 || length > PROTOCOLS_MAX)
      throw inconsistent(`A member must have a protocol type and 1 to ${PROTOCOLS_MAX} protocols`);
    checkName("protocol type", protocolType);
    checkName("instance ID", request.instanceId);
    const protocols = request.protocols.map(({ metadata, name }) => {
      checkName("name of a protocol", name);
      return { name, metadata: new Uint8Array(metadata) };
    });
    const rebalanceTimeoutMs =
      request.rebalanceTimeoutMs > 0 ? request.rebalanceTimeoutMs : sessionTimeoutMs;
    const topics = topicsOf(this.host.id, protocolType, protocols);
    return { clientHost, clientId, sessionTimeoutMs, rebalanceTimeoutMs, protocols, topics };
  }

  /** Invariant: all members have a protocol in common. */
  #checkProtocols({ protocols, protocolType }: JoinRequest, before: Member | undefined): void {
    const others = [...this.members.values()].filter((member) => member !== before);
    if (others.length === 0) return;
    const isShared = ({ name }: Protocol) => others.every((other) => supports(other, name));
    if (protocolType !== this.#protocolType || !protocols.some(isShared))
      throw inconsistent("The member has no protocol in common with the other members");
  }

  /** The grants of other callers are known only during their requests, and a rebalance must not wait long for one that lacks them. */
  #doubtOthers(owner: string): void {
    for (const [id, reserved] of this.#reserved) if (reserved.owner !== owner) this.#unreserve(id);
    for (const member of this.members.values())
      if (member.owner !== owner) member.reauthorizeByMs ??= this.nowMs + REAUTHORIZATION_MS;
  }

  /** Removes the waiting members that may not be in the next generation. @returns whether there were any */
  #removeUnauthorized(joined: readonly Member[]): boolean {
    const count = this.members.size;
    /** The callers that may consume all topics, which only become fewer here. */
    const allowed = new Set<string>();
    for (const member of joined) {
      const { joining, owner, topics } = member;
      member.reauthorizeByMs = undefined;
      if (joining === undefined || allowed.has(owner)) continue;
      try {
        if (this.checkAccess(joining.requester, topics)) allowed.add(owner);
      } catch (thrown) {
        endWaitsOf(member, thrown);
        this.forget(member);
      }
    }
    return this.members.size < count;
  }

  /** A member joins again, or a static member has restarted and gets a new ID, which fences its former self. */
  #replace(before: Member, member: Member): void {
    const isRestart = before.memberId !== member.memberId;
    endWaitsOf(before, isRestart ? fencedInstance() : rebalancing());
    const { record } = this.host;
    if (isRestart && record.parts.has(before.memberId))
      record.putMember(member.memberId, encoded(CLASSIC_MEMBER, member));
    if (isRestart) this.forget(before);
    this.add(member);
    if (this.#leaderId === before.memberId) this.#leaderId = member.memberId;
    this.#storeHeader();
  }

  #keepsGeneration(before: Member, member: Member): boolean {
    if (this.#state === "PreparingRebalance") return false;
    if (before.memberId !== member.memberId) {
      const isSame = isSameList(before.topics, member.topics);
      return this.#state === "Stable" && isSame && this.#vote() === this.#protocolName;
    }
    // The leader joins again when it has seen the partitions change.
    if (this.#state === "Stable" && member.memberId === this.#leaderId) return false;
    const isKept = ({ metadata, name }: Protocol, at: number) => {
      const other = before.protocols[at];
      return other?.name === name && bytesEqual(other.metadata, metadata);
    };
    return before.protocols.length === member.protocols.length && member.protocols.every(isKept);
  }

  /** Begins a rebalance unless one is being prepared, and starts the next generation if nobody is missing. */
  #rebalance(): void {
    const members = [...this.members.values()];
    if (members.length === 0) {
      this.#state = "Empty";
      this.host.account.release(HEADER_KEY);
      return;
    }
    if (this.#state !== "PreparingRebalance") {
      for (const member of members) {
        if (member.syncing === undefined) continue;
        member.syncing.reject(rebalancing());
        member.syncing = undefined;
        this.#renew(member);
      }
      this.#beginPhase("PreparingRebalance");
    }
    const joined = members.filter(({ joining }) => joining !== undefined);
    const isLate = this.#phaseEndMs <= this.nowMs;
    if (!isLate && this.#delayEndMs !== undefined && this.nowMs < this.#delayEndMs) return;
    this.#delayEndMs = undefined;
    const isAwaited = ({ instanceId, joining }: Member) =>
      joining === undefined && !(isLate && instanceId !== undefined);
    const [first] = joined;
    if (first === undefined || members.some(isAwaited)) return;
    if (this.#removeUnauthorized(joined)) {
      this.#rebalance();
      return;
    }

    if (!joined.some(({ memberId }) => memberId === this.#leaderId))
      this.#leaderId = first.memberId;
    this.#generation += 1;
    this.#protocolName = this.#vote();
    this.#beginPhase("CompletingRebalance");
    for (const member of joined) {
      member.joining?.resolve(this.#joined(member));
      member.joining = undefined;
      member.isNew = false;
      this.#renew(member);
    }
  }

  #beginPhase(state: "PreparingRebalance" | "CompletingRebalance"): void {
    const timeouts = Array.from(this.members.values(), (member) => member.rebalanceTimeoutMs);
    this.#state = state;
    this.#phaseEndMs = this.nowMs + Math.max(...timeouts);
    this.#storeHeader();
  }

  /** Each member votes for its first protocol that all support. */
  #vote(): string {
    const members = [...this.members.values()];
    const names = members[0]?.protocols.map(({ name }) => name) ?? [];
    const shared = names.filter((name) => members.every((member) => supports(member, name)));
    const choices = members.map(({ protocols }) =>
      protocols.find(({ name }) => shared.includes(name)),
    );
    const votesOf = (name: string) => choices.filter((choice) => choice?.name === name).length;
    return shared.toSorted((left, right) => votesOf(right) - votesOf(left))[0] ?? "";
  }

  /** The assignments count against the leader's caller, which has chosen their size. */
  #assign({ assignments }: SyncRequest, leader: Member): void {
    const { account, record } = this.host;
    const byMember = new Map(assignments.map((one) => [one.memberId, one.assignment]));
    let bytes = 0;
    for (const id of this.members.keys()) bytes += byMember.get(id)?.length ?? 0;
    const size = sizeOfAssignments(bytes);
    try {
      account.check(HEADER_KEY, leader.owner, size, true);
    } catch (error) {
      this.remove(leader);
      throw error;
    }
    account.charge(HEADER_KEY, leader.owner, size);
    this.#state = "Stable";
    for (const member of this.members.values()) {
      member.assignment = new Uint8Array(byMember.get(member.memberId) ?? NO_BYTES);
      record.putMember(member.memberId, encoded(CLASSIC_MEMBER, member));
      account.charge(member.memberId, member.owner, sizeOf(member));
      if (member.syncing === undefined) continue;
      member.syncing.resolve(this.#synced(member));
      member.syncing = undefined;
      this.#renew(member);
    }
    this.#storeHeader();
  }

  /** Finds a member of the current generation, authorizes it, and renews its session. */
  #current(request: GenerationRequest, requester: Requester): Member {
    const member = this.findOwn(request, requester);
    this.reauthorize(member, requester);
    member.reauthorizeByMs = undefined;
    if (request.generation !== this.#generation) throw illegalGeneration();
    this.#renew(member);
    return member;
  }

  #wait<T>(member: Member, waiter: PromiseWithResolvers<T>, caller: Abortable): Promise<T> {
    const leave = caller.whenAborted(() => {
      if ((member.joining ?? member.syncing) !== (waiter as unknown)) return;
      endWaitsOf(member, caller.reason);
      this.#renew(member);
      // The others need not wait for its session to end.
      if (member.isNew) this.remove(member);
    });
    return waiter.promise.finally(leave);
  }

  #renew(member: Member): void {
    member.expireMs = this.nowMs + member.sessionTimeoutMs;
  }

  #unreserve(id: string): void {
    this.#reserved.delete(id);
    this.host.account.release(id);
  }

  #joined({ memberId }: Member): Joined {
    const shown = memberId === this.#leaderId ? [...this.members.values()] : [];
    return {
      memberId,
      generation: this.#generation,
      protocolType: this.#protocolType,
      protocolName: this.#protocolName,
      leaderId: this.#leaderId,
      skipAssignment: false,
      members: shown.map((member) => ({
        memberId: member.memberId,
        instanceId: member.instanceId,
        metadata: this.#metadataOf(member),
      })),
    };
  }

  #synced({ assignment }: Member): Synced {
    return { protocolType: this.#protocolType, protocolName: this.#protocolName, assignment };
  }

  #metadataOf({ protocols }: Member): Uint8Array {
    return protocols.find(({ name }) => name === this.#protocolName)?.metadata ?? NO_BYTES;
  }

  #storeHeader(): void {
    const header = {
      type: this.type,
      protocolType: this.#protocolType,
      protocolName: this.#protocolName,
      generation: this.#generation,
      leaderId: this.#leaderId,
      isStable: this.#state === "Stable",
    } as const;
    this.host.record.putHeader(encoded(CLASSIC_HEADER, header));
  }
}

function sizeOf(member: Profile & Pick<Member, "instanceId" | "owner">, storedBytes = 0): Size {
  const { length } = encoded(CLASSIC_MEMBER, { ...member, assignment: NO_BYTES });
  const encodedBytes = Math.max(length, storedBytes);
  return sizeOfMember({
    encodedBytes,
    protocols: member.protocols.length,
    names: member.topics.length,
  });
}

function supports({ protocols }: Member, protocolName: string): boolean {
  return protocols.some(({ name }) => name === protocolName);
}

function endWaitsOf(member: Member, error: unknown): void {
  member.joining?.reject(error);
  member.syncing?.reject(error);
  member.joining = undefined;
  member.syncing = undefined;
}

function illegalGeneration() {
  return fenced("ILLEGAL_GENERATION", "The group has another generation");
}

function inconsistent(message: string) {
  return invalid(message, "INCONSISTENT_GROUP_PROTOCOL");
}
