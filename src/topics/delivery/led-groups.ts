import { type RecordSpans, spansOf } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { type ErrorMetadata, type InvariantError, ProglogError } from "../../base/errors.ts";
import type { HasLevel } from "../../base/features.ts";
import type { Generations } from "../../base/generations.ts";
import { printJobId } from "../../base/job-identity.ts";
import type { Reason } from "../../base/reasons.ts";
import type { Replica } from "../../raft/replica.ts";
import { refusalError, refuse } from "../definitions/errors.ts";
import { GroupReader } from "../delays/views.ts";
import { type DeliverCommand, endsHold, type GroupCommand } from "../groups/commands.ts";
import type { ForeignJob } from "../groups/handover.ts";
import type { PruneCommand } from "../groups/state/pruning.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group, GroupOutcome, GroupTable, LeaderClock } from "../groups/table.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import type { ProposedCommand } from "../state/commands.ts";
import type { CommandOutcome } from "../state/partition-state.ts";
import { originOf } from "../state/splits.ts";
import type { DeadLetterMemory } from "./dead-letter-planner.ts";
import { AppendTally } from "./gathering.ts";

/** The memory that is accounted for a proposal, and for each offset in it. */
const PROPOSAL_BYTES = 512;
const OFFSET_BYTES = 32;

/** A command with no more offsets may use the reserve of the journal. */
const RESERVE_OFFSETS_MAX = 100;

type OutcomeOf<K extends GroupOutcome["kind"]> = Extract<GroupOutcome, { readonly kind: K }>;

/** Is told once that a consumer group has stopped on this leader because an invariant is broken. It must not throw. */
export type GroupBugListener = (group: string, error: InvariantError) => void;

/** Returns the consumer groups in this server's replicas of the topic's other partitions. */
export type OtherPartitions = () => readonly GroupTable[];

/** The place of a partition in its topic. */
export interface Layout {
  readonly index: number;
  readonly partitionCount: number;
  readonly generations: Generations;
}

/** Gives the leader's code access to the consumer groups of one topic: their state, their clock, and Raft. */
export class LedGroups {
  readonly topic: string;
  readonly replica: PartitionMachine;
  /** Consumer groups read only through this, so that they see delayed records when these are due. */
  readonly reader: GroupReader;
  /** As {@link reader}, for the jobs that were running at a split. */
  readonly foreignReader: GroupReader;
  readonly clock: Clock;
  readonly hasLevel: HasLevel;
  readonly deadLetterMemory: DeadLetterMemory;
  readonly layout: () => Layout;
  readonly appends = new AppendTally();
  /** The dispatchers whose members wait for records. Only they are told about an append. */
  readonly awaitingAppend = new Set<{ appending(records: RecordSpans): void }>();
  readonly #raft: Replica<CommandOutcome, ProposedCommand>;
  readonly #otherPartitions: OtherPartitions;
  readonly #onBug: GroupBugListener;
  readonly #deliveryWatchers = new Set<(command: DeliverCommand) => void>();

  constructor(
    topic: string,
    replica: PartitionMachine,
    raft: Replica<CommandOutcome, ProposedCommand>,
    clock: Clock,
    hasLevel: HasLevel,
    onBug: GroupBugListener,
    deadLetterMemory: DeadLetterMemory,
    otherPartitions: OtherPartitions,
    layout: () => Layout,
  ) {
    this.layout = layout;
    this.#otherPartitions = otherPartitions;
    this.topic = topic;
    this.replica = replica;
    this.reader = new GroupReader({ reader: replica.committedJobReader, state: replica.state });
    this.foreignReader = new GroupReader({
      reader: replica.foreignJobReader,
      state: replica.state,
    });
    this.clock = clock;
    this.hasLevel = hasLevel;
    this.deadLetterMemory = deadLetterMemory;
    this.#raft = raft;
    this.#onBug = onBug;
  }

  /** Whether this server leads the topic, and has applied everything that earlier leaders acknowledged. */
  get isLed(): boolean {
    return this.#raft.isLeaderReady;
  }

  /** False from a split until the state lists no foreign records. Deliveries and changes of jobs wait for that. */
  get isPruned(): boolean {
    return this.replica.state.lineage?.isPruned !== false;
  }

  /** @throws NOT_LEADER, after which the service tries again */
  checkPruned(): void {
    if (!this.isPruned) throw this.notLeader();
  }

  /** Trims wait for it, so it is accepted on a full disk. @throws the errors of `Replica.propose` */
  async prune(command: PruneCommand): Promise<void> {
    const count = command.offsets.length + command.lanes.length;
    const bytes = PROPOSAL_BYTES + count * OFFSET_BYTES;
    const options = { bytes, headroomBytes: 0, makesRoom: count <= RESERVE_OFFSETS_MAX };
    const outcome = await this.#raft.propose({ kind: "prune", ...command }, options);
    if (outcome.kind === "refused") throw refusalError(outcome, this.topic);
  }

  /** The ID of the job that was appended at this offset. A split does not change it. */
  jobIdOf(offset: number): string {
    const { lineage } = this.replica.state;
    return printJobId(lineage ? originOf(lineage, offset) : this.layout().index, offset);
  }

  /** Finds a job that another partition has inherited while it was running here: see `Handover.findForeign`. */
  findForeign(offset: number): ForeignJob | undefined {
    if (this.replica.state.lineage === undefined) return undefined;
    for (const { state } of this.table.all()) {
      const job = state.handover?.findForeign(offset);
      if (job !== undefined) return job;
    }
    return undefined;
  }

  /** Yields the records of the appends and releases that are proposed and not applied yet. */
  *appendsInFlight(): Generator<RecordSpans, void, void> {
    for (const command of this.#raft.unapplied) {
      if (command.kind === "append") yield command.records;
      else if ("copies" in command) yield spansOf(command.copies);
    }
  }

  /** Reports the deliveries that are not applied yet, and each later one as it is proposed. @returns a function that ends this */
  watchDeliveries(watcher: (command: DeliverCommand) => void): () => void {
    for (const proposed of this.#raft.unapplied)
      if (proposed.kind === "group" && proposed.command.kind === "deliver")
        watcher(proposed.command);
    this.#deliveryWatchers.add(watcher);
    return () => this.#deliveryWatchers.delete(watcher);
  }

  /** Whether a command that is proposed now reaches `state`, and not a later consumer group with the same name. */
  isCurrent(name: string, state: GroupState): boolean {
    for (const proposed of this.#raft.unapplied) {
      const command = proposed.kind === "group" ? proposed.command : undefined;
      if (command?.kind === "delete-group" && command.group === name) return false;
    }
    return this.table.get(name)?.state === state;
  }

  /** Whether a delivery that is proposed now would follow a change of the consumer group's concurrency or rate. */
  isLimitChanging(name: string): boolean {
    for (const proposed of this.#raft.unapplied) {
      const command = proposed.kind === "group" ? proposed.command : undefined;
      if (command?.kind !== "update-group" || command.group !== name) continue;
      const { concurrencyMax, rateMax, ratePeriodMs } = command.changes;
      if (concurrencyMax || rateMax || ratePeriodMs) return true;
    }
    return false;
  }

  /** Returns the states of one consumer group in the {@link OtherPartitions}. */
  otherStates(name: string): GroupState[] {
    return this.#otherPartitions().flatMap((table) => table.get(name)?.state ?? []);
  }

  get table(): GroupTable {
    return this.replica.state.groups;
  }

  /** The current time by the groups' clock. */
  get nowMs(): number {
    return this.table.nowMs(this.leaderClock);
  }

  get leaderClock(): LeaderClock {
    return { term: this.#raft.term, atMs: Math.floor(this.clock.monotonicMs()) };
  }

  /** @throws NOT_LEADER, GROUP_NOT_FOUND */
  group(name: string): Group {
    const group = this.table.get(name);
    if (!this.isLed) throw this.notLeader();
    if (group !== undefined) return group;
    throw this.refusal("GROUP_NOT_FOUND", { group: name });
  }

  refusal(reason: Reason, metadata: ErrorMetadata): ProglogError {
    return refusalError(refuse(reason, metadata), this.topic);
  }

  /** Reports a broken invariant of a consumer group. @returns the error for that group's callers */
  reportBug(name: string, error: InvariantError): ProglogError {
    this.#onBug(name, error);
    return new ProglogError(
      "INTERNAL",
      `Consumer group "${name}" of topic "${this.topic}" has stopped delivering records because of a bug in proglog. The server log has the cause`,
    );
  }

  /** See `Replica.attemptFailed`. */
  attemptFailed(error: unknown): undefined {
    this.#raft.attemptFailed(error);
  }

  notLeader(): ProglogError {
    return new ProglogError(
      "NOT_LEADER",
      `Cannot use the consumer groups of topic "${this.topic}": this replica is not the leader`,
      { metadata: { topic: this.topic, outcome: "none" } },
    );
  }

  /**
   * Replicates a command, which may share its entry with appends.
   * @param offsetCount the number of offsets in the command
   * @throws the reason for which the command was refused, and the errors of `Replica.propose`
   */
  async propose<K extends GroupOutcome["kind"]>(
    change: GroupCommand,
    wanted: K,
    offsetCount = 0,
  ): Promise<OutcomeOf<K>> {
    const command = {
      ...change,
      storesFailures: true,
      hasQueueRules: true,
      renewsBatches: true,
      partitionCount: this.replica.state.settings.partitions,
    };
    if (change.kind === "deliver") for (const watcher of this.#deliveryWatchers) watcher(change);
    const bytes = PROPOSAL_BYTES + offsetCount * OFFSET_BYTES;
    const headroomBytes = change.kind === "create-group" ? undefined : 0;
    const options = { bytes, headroomBytes, makesRoom: endsHold(change) };
    const outcome = await this.#raft.propose({ kind: "group", command }, options);
    if (outcome.kind === wanted) return outcome as OutcomeOf<K>;
    if (outcome.kind === "refused") throw refusalError(outcome, this.topic);
    throw new ProglogError(
      "INTERNAL",
      `A consumer group command on topic "${this.topic}" returned an unexpected outcome`,
    );
  }
}
