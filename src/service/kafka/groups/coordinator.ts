import type { Abortable } from "../../../base/abortable.ts";
import type { Clock, Logger } from "../../../base/environment.ts";
import { hasReason, ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import type { CommittedOffsets } from "../../../cluster/kafka/committed-offsets.ts";
import type { CoordinatorTerm, KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import type { CoordinatorMemory } from "../../../cluster/memory/coordinator-memory.ts";
import { CONFIGS_PREFIX, type GroupParts } from "../../../metadata/kafka-groups.ts";
import {
  ClassicGroup,
  type GenerationRequest,
  type IdRequired,
  type Joined,
  type JoinRequest,
  type Synced,
  type SyncRequest,
} from "./classic-group.ts";
import { groupNotFound, invalid, isFencing, unknownMember } from "./errors.ts";
import type { GroupHost } from "./group.ts";
import { GroupRecord, HEADER_KEY } from "./group-record.ts";
import {
  type ConsumerBeat,
  type ConsumerHeartbeat,
  IncrementalGroup,
  JOIN_EPOCH,
} from "./incremental-group.ts";
import { OffsetKeeper } from "./offset-keeper.ts";
import { loadPatternCompiler } from "./pattern-compiler.ts";
import type { Requester } from "./requester.ts";
import { GroupAccount, Room } from "./room.ts";
import { ShareGroup } from "./share-group.ts";
import { decoded, GROUP_TYPE } from "./stored-forms.ts";
import { TopicPatterns } from "./topic-patterns.ts";

/** How often sessions are checked, and failed writes are repeated. */
const TICK_MS = 250;
const EXPIRY_CHECK_MS = 3_600_000;
/** A coordinator that has been replaced without knowing it answers members for at most this long. */
const CONFIRMED_MS = 1_000;
/** At most one refusal is logged in this time. */
const REFUSAL_LOG_MS = 10_000;

export type AnyGroup = ClassicGroup | IncrementalGroup | ShareGroup;

/** For a client that uses another protocol than the group. */
const PROTOCOL_MESSAGES = {
  classic: "The group's members use the classic protocol",
  consumer: "The group's members use the consumer protocol (KIP-848)",
  share: "The group is a share group",
} as const;

/** Whether the group has members, or is a share group that has topics. */
function isActive(group: AnyGroup): boolean {
  return group.type === "share" ? !group.isVacant : group.hasMembers;
}

export interface CoordinatorOptions {
  readonly term: CoordinatorTerm;
  readonly offsets: CommittedOffsets;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly memory: CoordinatorMemory;
  findTopic(name: string): KafkaTopic | undefined;
  topicNames(): readonly string[];
}

interface Entry {
  readonly host: GroupHost;
  group: AnyGroup;
}

/**
 * Coordinates all of Kafka's groups for one term of the catalogue. A request of a member arrives through an
 * operation in `membership.ts`, and takes these steps:
 *
 * 1. {@link serveMember} checks that the term lasts.
 * 2. The group's state machine (`classic-group.ts`, `incremental-group.ts` for KIP-848, or `share-group.ts`) decides,
 *    synchronously, and changes the group's record. A JoinGroup or a SyncGroup may then wait for the other members.
 * 3. The record is stored in the catalogue, if it has changed.
 * 4. The member gets the response. So the next coordinator knows every assignment that any member knows.
 */
export class Coordinator {
  readonly keeper: OffsetKeeper;
  readonly #options: CoordinatorOptions;
  readonly #entries = new Map<string, Entry>();
  readonly #room: Room;
  readonly #patterns: TopicPatterns;
  #confirmedMs = Number.NEGATIVE_INFINITY;
  #refusalLoggedMs = Number.NEGATIVE_INFINITY;
  #cancelTick: (() => void) | undefined;
  #cancelExpiry = (): void => {};

  constructor(options: CoordinatorOptions) {
    const { clock, offsets, term } = options;
    this.#options = options;
    this.keeper = new OffsetKeeper(offsets, term.term, clock, options.memory.kafka_offset_cache);
    this.#patterns = new TopicPatterns(options.topicNames);
    this.#room = new Room(options.memory.kafka_members);
    for (const [id, parts] of term.groups()) {
      if (id.startsWith(CONFIGS_PREFIX)) continue;
      const header = parts.get(HEADER_KEY);
      this.#open(id, header === undefined ? "classic" : decoded(GROUP_TYPE, header), parts);
    }
    // The first request may come long after the election, and must not renew a session that has ended since.
    this.#cancelTick?.();
    this.#tick();
    this.#expireLater();
    term.ended.whenAborted(() => this.#end());
  }

  /** What the groups count as in memory. */
  get memoryBytes(): number {
    return this.#room.memoryBytes;
  }

  get hasEnded(): boolean {
    return this.#options.term.ended.reason !== undefined;
  }

  /** @throws NOT_LEADER if the term is known to have ended */
  checkTerm(): void {
    const { reason } = this.#options.term.ended;
    if (reason !== undefined) throw reason;
  }

  /** Resolves if this is still the coordinator after the call. @throws NOT_LEADER, NO_QUORUM */
  async confirm(): Promise<void> {
    const askedMs = this.#options.clock.monotonicMs();
    await this.#options.term.confirm();
    this.#confirmedMs = Math.max(this.#confirmedMs, askedMs);
  }

  /**
   * Serves a member's request if the term was confirmed recently. Before it fences the member, it confirms the term again:
   * the member may have joined or advanced under a successor, and would give up its partitions.
   */
  async serveMember<T>(serve: () => T | Promise<T>): Promise<T> {
    if (this.#options.clock.monotonicMs() - this.#confirmedMs > CONFIRMED_MS) await this.confirm();
    try {
      return await serve();
    } catch (thrown) {
      if (isFencing(thrown)) await this.confirm();
      throw thrown;
    }
  }

  /** Undefined unless the group {@link isActive}. @throws NOT_LEADER */
  group(id: string): AnyGroup | undefined {
    this.checkTerm();
    const group = this.#entries.get(id)?.group;
    return group !== undefined && isActive(group) ? group : undefined;
  }

  /** The groups that are active. @throws NOT_LEADER */
  groups(): Map<string, AnyGroup> {
    this.checkTerm();
    const entries = [...this.#entries].filter(([, { group }]) => isActive(group));
    return new Map(entries.map(([id, { group }]) => [id, group]));
  }

  /** Removes the members whose sessions have ended since the last tick, before a change that needs an empty group. */
  expireMembers(id: string): void {
    this.group(id)?.expire();
  }

  /** Resolves when the group's present state is stored. @throws NOT_LEADER, COORDINATOR_NOT_AVAILABLE */
  async stored(id: string): Promise<void> {
    this.checkTerm();
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    try {
      await entry.host.record.flush();
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      // Members repeat their requests safely, so an unknown outcome does not concern them.
      const message = `Cannot store the group. ${thrown.message}`;
      const failure = new KafkaError("COORDINATOR_NOT_AVAILABLE", thrown.reason, message);
      throw this.#options.term.ended.reason ?? failure;
    }
    if (entry.group.isVacant && entry.host.record.isStored && this.#entries.get(id) === entry)
      this.#entries.delete(id);
  }

  async join(
    id: string,
    request: JoinRequest,
    requester: Requester,
    caller: Abortable,
  ): Promise<Joined | IdRequired> {
    return await this.#change<Joined | IdRequired>(id, () => {
      const group = this.#groupToJoin(id, "classic", requester);
      if (group.type === "classic") return group.join(request, requester, caller);
      throw invalid(PROTOCOL_MESSAGES[group.type], "INCONSISTENT_GROUP_PROTOCOL");
    });
  }

  async sync(
    id: string,
    request: SyncRequest,
    requester: Requester,
    caller: Abortable,
  ): Promise<Synced> {
    return await this.#change(id, () => this.#classic(id).sync(request, requester, caller));
  }

  heartbeat(id: string, request: GenerationRequest, requester: Requester): void {
    this.#classic(id).heartbeat(request, requester);
  }

  /** Runs `work`, which removes members, on the group if it exists. */
  async leave<T>(id: string, work: (group: AnyGroup | undefined) => T): Promise<T> {
    return await this.#change(id, () => work(this.#entries.get(id)?.group));
  }

  async consumerHeartbeat(
    id: string,
    request: ConsumerHeartbeat,
    requester: Requester,
  ): Promise<ConsumerBeat> {
    const present = this.group(id);
    if (request.pattern || (present?.type === "consumer" && present.hasPattern(request.memberId)))
      await loadPatternCompiler();
    return await this.#change(id, () => {
      const isJoin = request.epoch === JOIN_EPOCH;
      const group = isJoin ? this.#groupToJoin(id, "consumer", requester) : this.group(id);
      if (group?.type === "consumer") return group.heartbeat(request, requester);
      throw isJoin ? groupNotFound(group && PROTOCOL_MESSAGES[group.type]) : unknownMember();
    });
  }

  /** Runs `work` on a share group, which is created if necessary, and stores the result. */
  async changeShare<T>(
    id: string,
    requester: Requester,
    work: (group: ShareGroup) => T,
  ): Promise<T> {
    return await this.#change(id, () => {
      const group = this.#groupToJoin(id, "share", requester);
      if (group.type !== "share") throw groupNotFound(PROTOCOL_MESSAGES[group.type]);
      return work(group);
    });
  }

  async #change<T>(id: string, decide: () => T | Promise<T>): Promise<T> {
    this.checkTerm();
    let result: T;
    try {
      result = await decide();
    } catch (thrown) {
      if (hasReason(thrown, "GROUP_LIMIT")) this.#logRefusal(id, thrown);
      void this.#storeSoon(id);
      throw thrown;
    }
    await this.stored(id);
    return result;
  }

  /** The responses of the classic protocol have no message that could name the limit. */
  #logRefusal(group: string, { message: why }: ProglogError): void {
    const { clock, logger } = this.#options;
    if (clock.monotonicMs() - this.#refusalLoggedMs < REFUSAL_LOG_MS) return;
    this.#refusalLoggedMs = clock.monotonicMs();
    logger.warn("Refused a member of a Kafka group", { group, why });
  }

  #classic(id: string): ClassicGroup {
    const group = this.group(id);
    if (group?.type !== "classic") throw unknownMember();
    return group;
  }

  /** A group without members takes the protocol of the member that joins. */
  #groupToJoin(id: string, type: AnyGroup["type"], requester: Requester): AnyGroup {
    const entry = this.#entries.get(id) ?? this.#open(id, type, undefined);
    if (entry.group.type === type) return entry.group;
    requester.needGroup(entry.group.topics());
    if (!isActive(entry.group)) {
      entry.host.account.releaseAll();
      entry.group = this.#create(entry.host, type);
    }
    return entry.group;
  }

  #open(id: string, type: AnyGroup["type"], parts: GroupParts | undefined): Entry {
    const { clock, term } = this.#options;
    const record = new GroupRecord((change) => term.save({ group: id, ...change }), parts);
    const account = new GroupAccount(this.#room);
    const host = { id, clock, random: term.random, termStartMs: term.startMs, record, account };
    const entry = { host, group: this.#create(host, type) };
    this.#entries.set(id, entry);
    this.#cancelTick ??= clock.schedule(TICK_MS, () => this.#tick());
    return entry;
  }

  #create(host: GroupHost, type: AnyGroup["type"]): AnyGroup {
    if (type === "classic") return new ClassicGroup(host, this.#options.findTopic);
    if (type === "share") return new ShareGroup(host, this.#options.findTopic);
    return new IncrementalGroup(host, this.#options.findTopic, this.#patterns);
  }

  #tick(): void {
    this.#cancelTick = undefined;
    if (this.hasEnded || this.#entries.size === 0) return;
    this.#cancelTick = this.#options.clock.schedule(TICK_MS, () => this.#tick());
    for (const [id, { group, host }] of this.#entries) {
      if (group.hasMembers) this.keeper.noteUse(id);
      try {
        group.expire();
      } catch (error) {
        this.#options.term.tolerate(error);
      }
      if (group.isVacant || !host.record.isStored) void this.#storeSoon(id);
    }
  }

  /** No request waits for this write. If it fails, the next tick repeats it. */
  async #storeSoon(id: string): Promise<void> {
    await this.stored(id).catch((error: unknown) => this.#options.term.tolerate(error));
  }

  /** A check that fails is made up for by the next. */
  #expireLater(): void {
    this.#cancelExpiry = this.#options.clock.schedule(EXPIRY_CHECK_MS, async () => {
      await this.confirm()
        .then(() => this.keeper.expire((id) => this.group(id) !== undefined))
        .catch((error: unknown) => this.#options.term.tolerate(error));
      if (!this.hasEnded) this.#expireLater();
    });
  }

  #end(): void {
    this.#cancelTick?.();
    this.#cancelExpiry();
    const reason = this.#options.term.ended.reason as ProglogError;
    for (const { group } of this.#entries.values())
      if (group.type === "classic") group.endWaits(reason);
    this.#entries.clear();
  }
}
