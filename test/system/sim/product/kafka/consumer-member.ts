import { CONSUMER_GROUP_HEARTBEAT } from "../../../../../src/kafka/gen/messages.ts";
import type { ActorContext } from "../actor-context.ts";
import { type GroupClient, keyOf, type Owned } from "./group-client.ts";

/** Much less than the coordinator's session timeout. */
const REBALANCE_TIMEOUT_MS = 6_000;

/** A member keeps its partitions this long after a heartbeat that revokes none. That may reach a former coordinator. */
const LEASE_MS = REBALANCE_TIMEOUT_MS - 1_000;

const LEAVE_EPOCH = -1;
const STATIC_LEAVE_EPOCH = -2;

type Assignment = readonly { readonly topicId: string; readonly partitions: readonly number[] }[];

/** A consumer in a group of KIP-848. It checks that it gets no partition that another member still owns. */
export class ConsumerMember {
  /** Another process has taken its instance ID. */
  isFenced = false;
  readonly #group: GroupClient;
  readonly #world: ActorContext;
  readonly #others: Set<ConsumerMember>;
  readonly #memberId: string;
  readonly #instanceId: string | null;
  #epoch = 0;
  #owned: Assignment = [];
  /** When it got each partition that it owns. */
  #tenures = new Map<string, number>();
  /** A request to join is unanswered. Whenever that arrives, it ends the member's epoch. */
  #mayJoinLate = false;
  /** Until then, the coordinator may not give its partitions to another member. */
  #ownedUntilUs = 0;
  /** The coordinator has the member's subscription and knows what it owns, so a heartbeat omits them. */
  #isKnown = false;

  /** @param members all that the group has had. This one is added */
  constructor(group: GroupClient, members: Set<ConsumerMember>, instanceId: string | null) {
    this.#group = group;
    this.#world = group.client.world;
    this.#others = members.add(this);
    this.#memberId = `member-${members.size}`;
    this.#instanceId = instanceId;
  }

  /** Sends a heartbeat, and adopts the assignment in its response. @returns the partitions that it owns */
  async maintain(): Promise<Owned[]> {
    const sentUs = this.#world.nowUs;
    const { response, code } = await this.#heartbeat(this.#epoch);
    this.#isKnown = code === "NONE";
    this.#mayJoinLate ||= this.#epoch === 0 && response === undefined;
    if (code === "FENCED_MEMBER_EPOCH" || code === "UNKNOWN_MEMBER_ID") {
      if (this.#keys.length > 0 && this.#world.nowUs < this.#ownedUntilUs)
        this.#world.report(`${this.#memberId} got ${code} before its timeout`);
      this.#own([]);
      this.#epoch = 0;
    } else if (code === "NONE" && response !== undefined) {
      if (response.memberEpoch < this.#epoch)
        this.#world.report(`The epoch of ${this.#memberId} went back to ${response.memberEpoch}`);
      this.#epoch = response.memberEpoch;
      const assignment = response.assignment?.topicPartitions;
      const kept = keysOf(assignment ?? this.#owned);
      if (this.#keys.some((key) => !kept.includes(key))) {
        await this.#group.pauseByChance(0.3);
        await this.commit();
        this.#world.count("Kafka: KIP-848 member gave up a partition");
      } else this.#ownedUntilUs = this.#mayJoinLate ? 0 : sentUs + LEASE_MS * 1_000;
      if (assignment !== undefined) this.#adopt(assignment);
    }
    return this.#group.places.flatMap((place) => {
      const tenure = this.#tenures.get(keyOf(place));
      return tenure === undefined ? [] : [{ ...place, tenure }];
    });
  }

  async commit(): Promise<void> {
    const member = { memberId: this.#memberId, groupInstanceId: this.#instanceId };
    await this.#group.commit({ ...member, generation: this.#epoch });
  }

  /** It insists, because its partitions would otherwise wait for the long session timeout. */
  async leave(): Promise<void> {
    this.#ownedUntilUs = 0;
    await this.#world.insist(`leave the group as ${this.#memberId}`, async () => {
      const epoch = this.#instanceId === null ? LEAVE_EPOCH : STATIC_LEAVE_EPOCH;
      return (await this.#heartbeat(epoch)).code === "retry" ? "no coordinator" : undefined;
    });
  }

  get #keys(): string[] {
    return keysOf(this.#owned);
  }

  async #heartbeat(memberEpoch: number) {
    const { id: groupId, topics } = this.#group.group;
    const state = {
      rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS,
      subscribedTopicNames: topics,
      topicPartitions: this.#owned,
    };
    const response = await this.#group.call(CONSUMER_GROUP_HEARTBEAT, {
      groupId,
      memberId: this.#memberId,
      memberEpoch,
      instanceId: this.#instanceId,
      ...(!this.#isKnown && memberEpoch >= 0 && state),
    });
    const assigned = response?.assignment && keysOf(response.assignment.topicPartitions);
    const what = `Heartbeat by ${this.#memberId} (${memberEpoch} to ${response?.memberEpoch}, ${assigned})`;
    const code = this.#group.judge(what, response, [
      ...(["FENCED_MEMBER_EPOCH", "UNKNOWN_MEMBER_ID"] as const),
      ...(this.#instanceId === null
        ? []
        : (["UNRELEASED_INSTANCE_ID", "FENCED_INSTANCE_ID"] as const)),
    ]);
    this.isFenced ||= code === "FENCED_INSTANCE_ID";
    return { response, code };
  }

  #adopt(assignment: Assignment): void {
    const world = this.#world;
    const after = keysOf(assignment);
    this.#own(assignment);
    // After the lease, a response says nothing about the present.
    if (world.nowUs >= this.#ownedUntilUs) return;
    if (after.length > 0) world.count("Kafka: KIP-848 member assigned");
    for (const other of this.#others) {
      const shared = other.#keys.find((key) => after.includes(key));
      if (other !== this && shared !== undefined && world.nowUs < other.#ownedUntilUs)
        world.report(`Both ${this.#memberId} and ${other.#memberId} own partition ${shared}`);
    }
  }

  #own(assignment: Assignment): void {
    this.#owned = assignment;
    this.#isKnown = false;
    const keys = this.#keys;
    this.#tenures = new Map(keys.map((key) => [key, this.#tenures.get(key) ?? this.#world.nowUs]));
    this.#group.keepOnly((place) => keys.includes(keyOf(place)));
  }
}

function keysOf(assignment: Assignment): string[] {
  return assignment.flatMap(({ topicId, partitions }) =>
    partitions.map((index) => keyOf({ topicId, index })),
  );
}
