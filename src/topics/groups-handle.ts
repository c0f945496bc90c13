import { type Abortable, onAbort } from "../base/abortable.ts";
import type { RecordSpans } from "../base/bytes.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { hasReason, ProglogError, withOutcome } from "../base/errors.ts";
import { type HasLevel, LEVELS } from "../base/features.ts";
import { countWorkers, stemOfMember } from "../base/member-names.ts";
import { Serial } from "../base/serial.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import type { Replica } from "../raft/replica.ts";
import {
  type EffectiveGroupSettings,
  GROUP_SETTING_TABLE,
  type GroupSettingName,
  type GroupSettings,
  hasQuota,
} from "./definitions/settings.ts";
import type {
  MemberCall,
  MoveOptions,
  MoveResult,
  ReceiveCall,
  Received,
  ReceiveResult,
  SettleResult,
} from "./delivery/calls.ts";
import { CANCELED_LISTED_MAX } from "./delivery/cancel-notices.ts";
import { type DeadLetterMemory, haltOf } from "./delivery/dead-letter-planner.ts";
import { DeadLetterReporter } from "./delivery/dead-letter-reporter.ts";
import { Dispatcher } from "./delivery/dispatcher.ts";
import { identityAt } from "./delivery/job-locator.ts";
import {
  type GroupBugListener,
  type Layout,
  LedGroups,
  type OtherPartitions,
} from "./delivery/led-groups.ts";
import { countSkipped, keepsJobs, readBacklog } from "./delivery/moves.ts";
import { countOwnJobs } from "./delivery/own-job-counter.ts";
import { PassedCounter } from "./delivery/passed-counter.ts";
import { SETTLE_MS_MAX } from "./delivery/poll-queue.ts";
import { pruneState } from "./delivery/pruner.ts";
import { checkDivisible, type QuotaLimit } from "./delivery/quota.ts";
import { NOTHING_RECEIVED, readRecord } from "./delivery/received.ts";
import { findTombstones, passTombstones } from "./delivery/skipped-tombstones.ts";
import { Ticker } from "./delivery/ticker.ts";
import { type GroupActivity, LIVE_MS } from "./groups/activity.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED_PERMANENTLY,
  OUTCOME_POSTPONED,
  OUTCOME_RELEASED,
  OUTCOME_RENEWED,
  type Settlement,
} from "./groups/commands.ts";
import { countBlocking, type DeadLetter, listDeadLetters } from "./groups/dead-letters/listing.ts";
import { parseFailure } from "./groups/failures.ts";
import type { JobOutcome } from "./groups/handover.ts";
import type { JobChange } from "./groups/jobs/commands.ts";
import { blockingOffsetOf, keysBehindOf, lagOf, oldestJobOf } from "./groups/lag.ts";
import { MEMBERS_MAX } from "./groups/members.ts";
import { awaitsRetry, type OpenRecord } from "./groups/open-record.ts";
import { POSTPONED_MS_MIN } from "./groups/retry-rules.ts";
import type { GroupState, Halt, HeldRecords, Settled } from "./groups/state.ts";
import type { Group } from "./groups/table.ts";
import { countBlocked, countJobs } from "./jobs/blocking.ts";
import { rescheduledJobs } from "./jobs/status.ts";
import { waitMsOf } from "./jobs/waiting.ts";
import type { StoredRecord } from "./records/reads.ts";
import type { PartitionMachine } from "./replica/partition-machine.ts";
import { countOverdue } from "./schedules/status.ts";
import type { ProposedCommand } from "./state/commands.ts";
import type { CommandOutcome } from "./state/partition-state.ts";
import type {
  FailedRecord,
  GroupInfo,
  GroupMember,
  GroupProgress,
  PartitionGroups,
  RetryingRecord,
} from "./topics.ts";

type Progress = Omit<GroupProgress, "jobCounts" | "reachedQuota">;

const NOTHING_LOST: SettleResult = { lost: [], lostCount: 0, leaseEndsAfterMs: undefined };

/** The dead letters of one command, when all are retried. */
const RETRIED_AT_ONCE = 10_000;

/** The commands for single jobs that one call proposes together. */
const CHANGED_AT_ONCE = 100;

function toLogged(settlement: Settlement): Settlement {
  const { outcome, delayMs = 0 } = settlement;
  if (outcome === OUTCOME_DEAD_LETTER)
    return { ...settlement, outcome: OUTCOME_FAILED_PERMANENTLY };
  const isPostponed = outcome === OUTCOME_RELEASED && delayMs >= POSTPONED_MS_MIN;
  return isPostponed ? { ...settlement, outcome: OUTCOME_POSTPONED } : settlement;
}

/** Adds the records that the response reports as canceled. */
function withCanceled(result: SettleResult, offsets: readonly number[]): SettleResult {
  if (offsets.length === 0) return result;
  const all = [...new Set([...(result.canceled ?? []), ...offsets])].slice(0, CANCELED_LISTED_MAX);
  return { ...result, canceled: all.sort((left, right) => left - right) };
}

function toFailed(record: Pick<OpenRecord, "offset" | "attempts" | "reason">): FailedRecord {
  const { offset, attempts, reason } = record;
  return { offset, attempts, ...parseFailure(reason) };
}

interface LaterSettling {
  /** Proposes the settlements. Only the first call has an effect. */
  readonly begin: () => void;
  readonly result: Promise<SettleResult>;
}

interface GroupsHandleOptions {
  readonly topic: string;
  readonly replica: PartitionMachine;
  readonly raft: Replica<CommandOutcome, ProposedCommand>;
  readonly clock: Clock;
  readonly hasLevel: HasLevel;
  /** The number of topics that the cluster created before this one. */
  readonly topicsBefore: number;
  /** See `definitions/id-base.ts`. */
  readonly idBase: number;
  readonly onBug: GroupBugListener;
  readonly otherPartitions: OtherPartitions;
  readonly layout: () => Layout;
  readonly logger: Logger;
  readonly deadLetterMemory: DeadLetterMemory;
}

/** The API of one topic's consumer groups. It turns calls into commands, and their outcomes into responses. */
export class GroupsHandle implements PartitionGroups {
  readonly #led: LedGroups;
  readonly #replica: PartitionMachine;
  /**
   * A dispatcher is created on first use, and dropped when its consumer group is deleted or the leadership is lost. A
   * failed one is also dropped by a move.
   */
  readonly #dispatchers = new Map<string, Dispatcher>();
  readonly #counters = new WeakMap<GroupState, PassedCounter>();
  readonly #ticker: Ticker;
  /** Calls that retry all dead letters take turns, so that they do not list the same ones. */
  readonly #retries = new Serial();
  readonly #reporter: DeadLetterReporter;
  readonly #topicsBefore: number;
  readonly #idBase: number;
  #limitsRevision = 0;
  /** When this server last became the leader, and the consumer groups that it found then. */
  #leadership = { term: -1, atMs: 0, timeUs: 0, inherited: new WeakSet<GroupState>() };
  /** The signals that end waiting polls, each with the function that removes its listener. */
  readonly #watched = new Map<AbortSignal, () => void>();

  constructor(options: GroupsHandleOptions) {
    const { topic, replica, raft, clock, hasLevel, topicsBefore, idBase, onBug } = options;
    this.#replica = replica;
    this.#idBase = idBase;
    this.#topicsBefore = topicsBefore;
    this.#led = new LedGroups(
      topic,
      replica,
      raft,
      clock,
      hasLevel,
      onBug,
      options.deadLetterMemory,
      options.otherPartitions,
      options.layout,
    );
    this.#reporter = new DeadLetterReporter(this.#led, options.logger);
    this.#ticker = new Ticker(this.#led, () => {
      for (const dispatcher of this.#dispatchers.values()) dispatcher.ticked();
      for (const group of this.#led.table.all()) this.#reporter.changed(group);
    });
    // A trim may remove the record that blocks a lane. No delivery may be picked while an entry is being applied.
    replica.onTrimmed = () => {
      this.#reporter.trimmed();
      queueMicrotask(() => this.#notifyAll());
    };
    this.#noteLeadership();
  }

  attemptFailed(error: unknown): void {
    this.#led.attemptFailed(error);
  }

  get led(): LedGroups {
    return this.#led;
  }

  get hasKafkaGroups(): boolean {
    return this.#replica.state.kafkaOffsets.count > 0;
  }

  async create(group: string, offset: number, given: GroupSettings): Promise<GroupInfo> {
    const command = {
      kind: "create-group",
      group,
      topicsBefore: this.#topicsBefore,
      idBase: this.#idBase,
      offset,
      settings: this.#checked(given),
      mayOversubscribe: true,
    } as const;
    const outcome = await this.#led.propose(command, "group-changed");
    return await this.#describe(outcome.group);
  }

  /** @throws SETTING_INVALID */
  #checked(settings: GroupSettings): GroupSettings {
    const isUnknown = settings.skipsTombstones === 0 && !this.#isKnown("skipsTombstones");
    const known = GROUP_SETTING_TABLE.change(settings, {}, isUnknown ? ["skipsTombstones"] : []);
    const checked = GROUP_SETTING_TABLE.check(known);
    checkDivisible(checked, this.#led.layout().partitionCount);
    return checked;
  }

  /** Whether all replicas know the setting. The others behave as if it were off. */
  #isKnown(name: GroupSettingName): boolean {
    return name !== "skipsTombstones" || this.#led.hasLevel(LEVELS.groupTombstones);
  }

  /** Reports that an append of these records was just proposed. */
  appending(records: RecordSpans): void {
    if (this.#dispatchers.size === 0) return;
    const { appends, awaitingAppend, clock } = this.#led;
    appends.add(records.count, clock.monotonicMs());
    for (const dispatcher of awaitingAppend) dispatcher.appending(records);
  }

  async get(name: string): Promise<GroupInfo> {
    return await this.#describe(this.#led.group(name));
  }

  /** Leaves out the figures for which the backlog must be read: the counts of jobs, and the limit that holds them back. */
  async progressOf(name: string): Promise<Progress> {
    const group = this.#led.group(name);
    await this.#refreshCounts(group);
    return await this.#progress(group);
  }

  async #refreshCounts(group: Group): Promise<void> {
    if (!this.#replica.state.isCountedFrom(group.state.position))
      await countOwnJobs(this.#led, () => true).catch((error) => this.attemptFailed(error));
    await this.#counterOf(group.name, group.state).refresh();
    if (group.state.tombstones !== undefined) await findTombstones(this.#led, group);
  }

  /** Begins to move the consumer groups without a waiting member past the tombstones that they skip. */
  passTombstones(): void {
    if (!this.#led.isLed || !this.#led.isPruned) return;
    for (const group of this.#led.table.all()) {
      const { name, state } = group;
      if (state.tombstones === undefined || this.#dispatchers.get(name)?.polls.size) continue;
      if (state.position >= this.#led.replica.state.stableOffset) continue;
      passTombstones(this.#led, group).catch((error) => this.attemptFailed(error));
    }
  }

  /** See `delivery/pruner.ts`. */
  async prune(): Promise<void> {
    await pruneState(this.#led);
    for (const { name } of this.#led.table.all()) this.#changed(name);
  }

  /** Ends the frozen records of a child: see `groups/handover.ts`. */
  async takeOver(group: string, outcomes: readonly JobOutcome[]): Promise<void> {
    await this.#led.propose(
      { kind: "take-over", group, outcomes },
      "group-changed",
      outcomes.length,
    );
    this.#changed(group);
  }

  /** Whether this leader has stopped delivering to the consumer group because an invariant is broken. */
  isFailed(group: string): boolean {
    return this.#dispatchers.get(group)?.isFailed ?? false;
  }

  /** Why this leader delivers no new records to the consumer group. */
  haltOf(group: Group): Halt | undefined {
    return haltOf(this.#led, group);
  }

  list(after: string | undefined, limit: number): readonly string[] {
    if (!this.#led.isLed) throw this.#led.notLeader();
    const names = Array.from(this.#led.table.all(), ({ name }) => name);
    return names.filter((name) => after === undefined || name > after).slice(0, limit);
  }

  async update(
    group: string,
    given: GroupSettings,
    reset: readonly GroupSettingName[],
  ): Promise<GroupInfo> {
    if (given.order !== undefined || reset.includes("order"))
      refuseOtherOrder(this.#led.group(group), reset.includes("order") ? undefined : given.order);
    const changes = this.#checked(GROUP_SETTING_TABLE.change(given, {}, ["order"]));
    const cleared = reset.filter((name) => name !== "order" && this.#isKnown(name));
    const command = {
      kind: "update-group",
      group,
      changes,
      cleared,
      mayOversubscribe: true,
    } as const;
    const outcome = await this.#led.propose(command, "group-changed");
    this.#changed(group);
    return await this.#describe(outcome.group);
  }

  async delete(group: string): Promise<void> {
    try {
      await this.#led.propose({ kind: "delete-group", group }, "group-deleted");
    } catch (error) {
      // The dispatcher has paused while the deletion was in flight.
      this.#changed(group);
      throw error;
    }
    this.#dispatchers.get(group)?.fail(this.#led.refusal("GROUP_NOT_FOUND", { group }));
    this.#dispatchers.delete(group);
    this.#changed(group);
  }

  async receive(
    call: ReceiveCall,
    caller: Abortable,
    draining: AbortSignal,
  ): Promise<ReceiveResult> {
    const startMs = this.#led.clock.monotonicMs();
    const { group, settlements } = call;
    this.#dispatchers.get(group)?.throwIfFailed();
    // A request whose response is being built may still release records, so its retry must join it.
    const isRepeated = this.#isRepeated(call) && !this.#dispatcherOf(group).polls.isPending(call);
    const settling = settlements.length === 0 ? undefined : this.#settleLater(call, startMs);
    if (isRepeated) {
      this.#dispatcherOf(group).polls.settleAll();
      settling?.begin();
      const settled = (await settling?.result) ?? NOTHING_LOST;
      // The retry gets the records of the first response that the member still holds.
      const { state } = this.#led.group(group);
      const received = this.#isRepeated(call)
        ? await this.#dispatcherOf(group).readAgain(call, state)
        : NOTHING_RECEIVED;
      return this.#toResult(call, settled, received, startMs);
    }
    const polling = this.#poll(call, startMs, settling, caller, draining);
    if (settling === undefined) return this.#toResult(call, NOTHING_LOST, await polling, startMs);
    const [settled, polled] = await Promise.allSettled([settling.result, polling]);
    if (settled.status === "rejected") throw settled.reason;
    if (polled.status === "rejected") {
      // If the leader has changed, the settlements still count. The member gets their result, and calls again.
      if (!hasReason(polled.reason, "NOT_LEADER")) throw polled.reason;
      return this.#toResult(call, settled.value, NOTHING_RECEIVED, startMs);
    }
    return this.#toResult(call, settled.value, polled.value, startMs);
  }

  /** Whether the call retries one that got records. @throws CALL_SUPERSEDED if a later call of the member got records */
  #isRepeated({ group, member, sequence }: ReceiveCall): boolean {
    if (sequence === 0) return false;
    const last = this.#led.group(group).state.members.receivedSequence(member);
    if (sequence >= last) return sequence === last;
    throw this.#led.refusal("CALL_SUPERSEDED", { group, member, sequence: `${sequence}` });
  }

  /** Prepares settlements that the dispatcher proposes with the next delivery, so that both share an entry. */
  #settleLater(call: ReceiveCall, startMs: number): LaterSettling {
    const { promise: result, resolve, reject } = Promise.withResolvers<SettleResult>();
    this.#dispatcherOf(call.group).settling.add(call.settlements);
    let isBegun = false;
    const begin = () => {
      if (isBegun) return;
      isBegun = true;
      this.#settle(call, true, startMs).then(resolve, reject);
    };
    return { begin, result };
  }

  #toResult(
    { group, member }: MemberCall,
    settled: SettleResult,
    received: Received,
    startMs: number,
  ): ReceiveResult {
    const { delivered } = received;
    const endsAfterMs = delivered && this.#endsAfterMs(delivered.leaseEndMs, startMs);
    const state = this.#led.table.get(group)?.state;
    const noticed = (state && this.#dispatchers.get(group)?.notices.take(state, member)) ?? [];
    return { settled: withCanceled(settled, noticed), received, leaseEndsAfterMs: endsAfterMs };
  }

  /** Returns the time from `startMs`, by the monotonic clock, to `leaseEndMs`, by the groups' clock. */
  #endsAfterMs(leaseEndMs: number, startMs: number): number {
    const { clock, nowMs } = this.#led;
    return Math.max(0, Math.floor(leaseEndMs - nowMs + clock.monotonicMs() - startMs));
  }

  #poll(
    {
      group,
      member,
      sequence,
      settlements,
      recordsMax,
      bytesMax,
      waitMs,
      takesOnePerLane,
      triesOnce,
      memory,
    }: ReceiveCall,
    startMs: number,
    settling: LaterSettling | undefined,
    caller: Abortable,
    draining: AbortSignal,
  ): Promise<Received> {
    if (caller.reason !== undefined || draining.aborted) {
      settling?.begin();
      return caller.reason === undefined
        ? Promise.resolve(NOTHING_RECEIVED)
        : Promise.reject(caller.reason);
    }
    const dispatcher = this.#dispatcherOf(group);
    dispatcher.callers.add(member);
    this.#watch(draining);
    return new Promise<Received>((resolve, reject) => {
      const leave = caller.whenAborted(() => dispatcher.abort(poll, caller.reason));
      const poll = dispatcher.polls.add({
        member,
        sequence,
        recordsMax,
        bytesMax,
        takesOnePerLane,
        triesOnce,
        memory,
        caller,
        draining,
        settle: settling?.begin,
        canSettleLater:
          waitMs >= SETTLE_MS_MAX && settlements.every(({ outcome }) => outcome === OUTCOME_DONE),
        resolve: (received) => {
          leave();
          dispatcher.callers.add(member);
          // A lease has started.
          if (received.delivered !== undefined) this.#ticker.update();
          resolve(received);
        },
        reject: (error) => {
          leave();
          // Records that were delivered but could not be read come back when their lease expires.
          this.#ticker.update();
          reject(error);
        },
      });
      const wait = () => {
        poll.endBy(this.hasCancellationFor(group, member) ? startMs : startMs + waitMs);
        dispatcher.notify();
      };
      if (settling === undefined) wait();
      else {
        dispatcher.notify();
        // The poll must not expire before its settlements are applied: they may free lanes, or finish the last record.
        settling.result.then(wait, () => dispatcher.giveUp(poll));
      }
    });
  }

  /** Ends the waiting polls when the server drains. All polls with the same signal share one listener. */
  #watch(draining: AbortSignal): void {
    if (this.#watched.has(draining)) return;
    const drain = () => {
      for (const dispatcher of this.#dispatchers.values()) dispatcher.drain();
    };
    this.#watched.set(draining, onAbort(draining, drain));
  }

  /** Answers the waiting calls of {@link receive} without records. */
  endPolls(): void {
    for (const dispatcher of this.#dispatchers.values()) {
      for (const poll of dispatcher.polls) dispatcher.giveUp(poll);
    }
  }

  /** Tells the worker that holds a record of the request to cancel it, if that worker waits for more records. */
  tellOfCancellation(group: string, offset: number): void {
    const { state } = this.#led.group(group);
    const dispatcher = this.#dispatcherOf(group);
    const stem = dispatcher.notices.add(state, offset);
    for (const poll of dispatcher.polls)
      if (stemOfMember(poll.member) === stem) dispatcher.giveUp(poll);
    dispatcher.readiness.wakeAll();
  }

  hasCancellationFor(group: string, member: string): boolean {
    const state = this.#led.table.get(group)?.state;
    return (
      state !== undefined && this.#dispatchers.get(group)?.notices.hasFor(state, member) === true
    );
  }

  hasNothingFor(call: ReceiveCall): boolean {
    return !this.isReady(call.group) && !this.#isRepeated(call);
  }

  hasDelivered({ group, member, sequence }: ReceiveCall): boolean {
    const last = this.#led.table.get(group)?.state.members.receivedSequence(member);
    return sequence !== 0 && sequence === last;
  }

  hasSeen(group: string, member: string, sequence: number): boolean {
    const last = this.#led.group(group).state.members.receivedSequence(member);
    return sequence <= last || this.#dispatcherOf(group).polls.isPending({ member, sequence });
  }

  isSettled(group: string): boolean {
    const { state } = this.#led.group(group);
    return state.halt !== "moving" && this.#dispatcherOf(group).isSettled(state);
  }

  get lastDeliveryId(): number {
    return this.#replica.state.groups.counters.lastDeliveryId;
  }

  neededBytes(group: string): number {
    return this.#dispatchers.get(group)?.responder.neededBytes ?? 0;
  }

  holdsAny(group: string, member: string): boolean {
    return (this.#led.group(group).state.members.get(member)?.inFlight ?? 0) > 0;
  }

  heldBy(group: string, member: string, only?: "shareable"): readonly HeldRecords[] {
    const { state } = this.#led.group(group);
    const held = state.heldBy(member);
    if (only === undefined) return held;
    if (state.settings.concurrencyMax > 0) return [];
    return held.flatMap(({ deliveryId, offsets: all }) => {
      const offsets = all.filter((offset) => state.recordAt(offset, deliveryId)?.lane === 0);
      return offsets.length > 0 ? { deliveryId, offsets } : [];
    });
  }

  isReady(group: string): boolean {
    const dispatcher = this.#dispatcherOf(group);
    return dispatcher.readiness.isReady || dispatcher.isFailed;
  }

  whenReady(group: string, listener: () => void): () => void {
    return this.#dispatcherOf(group).readiness.whenReady(listener);
  }

  async settle(call: MemberCall): Promise<SettleResult> {
    const dispatcher = this.#dispatcherOf(call.group);
    dispatcher.polls.settleAll();
    dispatcher.settling.add(call.settlements);
    return await this.#settle(call, call.isOfReceive === true, this.#led.clock.monotonicMs());
  }

  /** Proposes settlements that the caller has added to `Dispatcher.settling`, and removes them from it afterwards. */
  async #settle(
    { group, member, sequence, settlements }: MemberCall,
    isReceive: boolean,
    startMs: number,
  ): Promise<SettleResult> {
    const { settling } = this.#dispatcherOf(group);
    let settled: Settled;
    try {
      const command = { kind: "settle", group, member, isReceive, sequence } as const;
      const count = settlements.reduce((sum, { offsets }) => sum + offsets.length, 0);
      ({ settled } = await this.#led.propose(
        { ...command, settlements: settlements.map(toLogged) },
        "settled",
        count,
      ));
    } finally {
      settling.delete(settlements);
    }
    this.#changed(group);
    const { lost, lostCount, leaseEndMs } = settled;
    const endsAfterMs =
      leaseEndMs === undefined ? undefined : this.#endsAfterMs(leaseEndMs, startMs);
    const result = { lost, lostCount, leaseEndsAfterMs: endsAfterMs };
    const state = this.#led.table.get(group)?.state;
    if (!state?.cancelRequests.size) return result;
    const renewals = settlements.filter(({ outcome }) => outcome === OUTCOME_RENEWED);
    const isRenewalRefused = renewals.some(({ deliveryId }) => !state.isRenewable(deliveryId));
    return withCanceled({ ...result, isRenewalRefused }, state.cancelRequests.offsetsIn(renewals));
  }

  /** Runs `commit`, which proposes a transaction that settles records of the consumer group, after all earlier settlements. */
  async settleBy<T>(group: string, commit: () => Promise<T>): Promise<T> {
    this.#dispatchers.get(group)?.polls.settleAll();
    return await commit().finally(() => this.#changed(group));
  }

  async move(group: string, offset: number, options: MoveOptions = {}): Promise<MoveResult> {
    const led = this.#led;
    const found = led.group(group);
    const { lineage } = led.replica.state;
    const isPlain = found.state.tombstones === undefined && lineage === undefined;
    const isCounted = isPlain || (await readBacklog(led, found, offset));
    // A move of the whole topic must reach the new partitions.
    if (lineage?.raftIndex !== led.replica.state.lineage?.raftIndex) throw led.notLeader();
    const { state } = led.group(group);
    const keeps = keepsJobs(led, state, offset, options);
    const counting = keeps ? 0 : isCounted ? countSkipped(led, state, offset) : undefined;
    if (!options.validateOnly) {
      const kind = keeps ? "rewind-group" : "move-group";
      const keepsTimes = led.hasLevel(LEVELS.keptTimes);
      await led.propose({ kind, group, offset, keepsTimes }, "group-changed");
      if (this.isFailed(group)) this.#dispatchers.delete(group);
      this.#changed(group);
    }
    return { inFlightRecords: state.running, skippedRecords: await counting };
  }

  listDeadLetters(group: string, from: number, limit: number): readonly DeadLetter[] {
    return listDeadLetters(this.#led.group(group).state, from, limit);
  }

  listRetrying(group: string, from: number, limit: number): readonly RetryingRecord[] {
    const { nowMs, clock } = this.#led;
    const { state } = this.#led.group(group);
    const failed = this.#retrying(state).map((record) => {
      const dueTimeUs = clock.wallUs() + Math.max(0, record.readyMs - nowMs) * 1_000;
      return { offset: record.offset, record, dueTimeUs };
    });
    return [...failed, ...rescheduledJobs(this.#led, state)]
      .filter(({ offset }) => offset >= from)
      .sort((left, right) => left.offset - right.offset)
      .slice(0, limit)
      .map(({ offset, record, dueTimeUs }) => ({
        ...toFailed(record ?? { offset, attempts: 0, reason: "" }),
        dueTimeUs,
      }));
  }

  #retrying(state: GroupState): Readonly<OpenRecord>[] {
    const { nowMs } = this.#led;
    return [...state.keptRecords()].filter((record) => awaitsRetry(record, nowMs));
  }

  settingsOf(group: string): EffectiveGroupSettings | undefined {
    return this.#led.table.get(group)?.state.settings;
  }

  readRecord(offset: number): Promise<StoredRecord | undefined> {
    return readRecord(this.#led.reader, offset);
  }

  noteCaller(group: string, member: string): void {
    this.#dispatcherOf(group).callers.add(member);
  }

  members(group: string): readonly GroupMember[] {
    const { members } = this.#led.group(group).state;
    const { callers, polls = [] } = this.#dispatchers.get(group) ?? {};
    const names = new Set(callers?.names());
    for (const { member } of polls) names.add(member);
    for (const [name, { inFlight }] of members) if (inFlight > 0) names.add(name);
    return Array.from(names, (name) => ({
      name,
      inFlightRecords: members.get(name)?.inFlight ?? 0,
    }))
      .sort((left, right) => right.inFlightRecords - left.inFlightRecords)
      .slice(0, MEMBERS_MAX);
  }

  /** See `GroupActivity.workers` in group_service.proto. */
  workerCount({ name, state }: Group): number | undefined {
    const count = countWorkers(this.members(name));
    if (count > 0) return count;
    const dispatcher = this.#dispatchers.get(name);
    if (dispatcher?.callers.hasAny || dispatcher?.readiness.isAwaited) return 1;
    const { atMs, inherited } = this.#leadership;
    return inherited.has(state) && this.#led.clock.monotonicMs() < atMs + LIVE_MS ? undefined : 0;
  }

  async activity(name: string): Promise<GroupActivity> {
    const group = this.#led.group(name);
    const { clock, replica } = this.#led;
    return {
      startTimeUs: Math.max(group.createTimeUs, this.#leadership.timeUs),
      outcomes: group.state.outcomes,
      workerCount: this.workerCount(group),
      overdueScheduleCount: countOverdue(replica.state.schedules, clock.wallUs()),
      waitMs: await this.waitMs(group),
    };
  }

  /** See `GroupActivity.wait_ms` in group_service.proto. */
  async waitMs(group: Group): Promise<number | undefined> {
    const halt = this.haltOf(group);
    const isStopped = halt === "paused" || halt === "dead-letters" || halt === "moving";
    return isStopped ? 0 : await waitMsOf(this.#led, group);
  }

  /** The jobs that wait for a dead letter or a retrying job, or undefined while they are being counted. */
  blockedCount(group: Group): Promise<number | undefined> {
    return countBlocked(this.#led, group);
  }

  async retryDeadLetters(group: string, offsets: readonly number[], includesRetrying = false) {
    const kind = includesRetrying ? "retry-failed" : "retry-dead-letters";
    if (offsets.length > 0) return await this.#release(kind, group, offsets);
    return await this.#retries.run(() => this.#retryAll(kind, group));
  }

  async #retryAll(kind: "retry-dead-letters" | "retry-failed", group: string): Promise<number> {
    const { position } = this.#led.group(group).state;
    let retrying =
      kind === "retry-failed"
        ? this.listRetrying(group, 0, Infinity).map(({ offset }) => offset)
        : [];
    let count = 0;
    // The offsets only rise, so a record that fails again meanwhile is not retried twice.
    for (let from = 0; ; retrying = []) {
      const dead = this.listDeadLetters(group, from, RETRIED_AT_ONCE)
        .map(({ offset }) => offset)
        .filter((offset) => offset < position);
      count += await this.#release(
        kind,
        group,
        [...dead, ...retrying].sort((left, right) => left - right),
      );
      if (dead.length < RETRIED_AT_ONCE) return count;
      from = (dead.at(-1) ?? from) + 1;
    }
  }

  async skipDeadLetters(group: string, offsets: readonly number[], includesRetrying = false) {
    return await this.#release(
      includesRetrying ? "skip-failed" : "skip-dead-letters",
      group,
      offsets,
    );
  }

  async #release(
    kind: "retry-dead-letters" | "skip-dead-letters" | "retry-failed" | "skip-failed",
    group: string,
    offsets: readonly number[],
  ): Promise<number> {
    const led = this.#led;
    const includesRetrying = kind === "retry-failed" || kind === "skip-failed";
    // The command affects only the first open record of a lane, so each other retrying job is changed on its own.
    const others = new Set(offsets);
    const rescheduled = includesRetrying
      ? rescheduledJobs(led, led.group(group).state).filter(({ offset }) => others.delete(offset))
      : [];
    const command = { kind, group, offsets: [...others] };
    let { count } = await led.propose(command, "released", others.size);
    this.#changed(group);
    const dueMs = kind === "retry-failed" ? 0 : undefined;
    const effects = { forgetsIdAt: undefined, requestHash: undefined };
    for (let at = 0; at < rescheduled.length; at += CHANGED_AT_ONCE) {
      const changing = rescheduled
        .slice(at, at + CHANGED_AT_ONCE)
        .map(({ offset, lane }) => this.changeJob(group, { offset, lane, dueMs, effects }));
      const changed = await Promise.all(changing).catch((error: unknown) => {
        // Other jobs have changed, so the call must not claim that it had no effect.
        throw error instanceof ProglogError ? withOutcome(error, "unknown") : error;
      });
      count += changed.filter(Boolean).length;
    }
    return count;
  }

  /** See `groups/jobs/changes.ts`. @returns false if the job was not waiting */
  async changeJob(group: string, change: JobChange): Promise<boolean> {
    const command = { kind: "change-job", group, ...change } as const;
    const { isChanged } = await this.#led.propose(command, "job-changed");
    this.#changed(group);
    return isChanged;
  }

  #counterOf(name: string, state: GroupState): PassedCounter {
    const counter = this.#counters.get(state) ?? new PassedCounter(this.#led, name, state);
    this.#counters.set(state, counter);
    return counter;
  }

  #dispatcherOf(group: string): Dispatcher {
    const known = this.#dispatchers.get(group);
    if (known !== undefined) return known;
    this.#led.group(group);
    this.#noteLeadership();
    const made = new Dispatcher(this.#led, group, this.#reporter, this.#leadership.atMs);
    this.#dispatchers.set(group, made);
    return made;
  }

  #changed(group: string): void {
    const changed = this.#led.table.get(group);
    if (changed !== undefined) this.#reporter.changed(changed);
    const { revision } = this.#led.table.limits;
    // One consumer group may have released what all of them share.
    if (revision !== this.#limitsRevision) this.#notifyAll();
    else this.#dispatchers.get(group)?.changed();
    this.#limitsRevision = revision;
    this.#ticker.update();
  }

  #notifyAll(): void {
    for (const dispatcher of this.#dispatchers.values()) dispatcher.changed();
  }

  /** Reports that this server may have gained or lost the topic's leadership. */
  leaderChanged(): void {
    this.#noteLeadership();
    if (this.#led.isLed) this.#ticker.update();
    else if (this.#dispatchers.size > 0) this.#endCalls(this.#led.notLeader());
  }

  /** The outcomes that this replica has applied as a follower, or replayed, were reported by earlier leaders. */
  #noteLeadership(): void {
    const { isLed, leaderClock, clock } = this.#led;
    if (!isLed || leaderClock.term === this.#leadership.term) return;
    const states = Array.from(this.#led.table.all(), ({ state }) => state);
    for (const { outcomes } of states) outcomes.reset();
    this.#leadership = { ...leaderClock, timeUs: clock.wallUs(), inherited: new WeakSet(states) };
  }

  /** Fails all calls, because the topic was deleted or the server stops. */
  end(reason: ProglogError): void {
    this.#ticker.close();
    this.#endCalls(reason);
    // The server's signals last longer than the topic, and would keep it in memory.
    for (const unwatch of this.#watched.values()) unwatch();
    this.#watched.clear();
  }

  #endCalls(reason: ProglogError): void {
    for (const dispatcher of this.#dispatchers.values()) dispatcher.fail(reason);
    this.#dispatchers.clear();
  }

  async #describe(group: Group): Promise<GroupInfo> {
    const { name, createTimeUs, settings, state } = group;
    await this.#refreshCounts(group);
    const jobCounts = await countJobs(this.#led, group);
    const [progress, reachedQuota] = await Promise.all([
      this.#progress(group),
      this.#reachedQuota(group),
    ]);
    const status = { ...progress, jobCounts, reachedQuota };
    return { name, createTimeUs, settings, effectiveSettings: state.settings, status };
  }

  /** Returns the limit that holds back jobs which could otherwise start. */
  async #reachedQuota(group: Group): Promise<QuotaLimit | undefined> {
    const { name, settings, state } = group;
    if (!hasQuota(settings) || !this.#led.isLed || !this.#led.isCurrent(name, state))
      return undefined;
    const limit = this.#dispatcherOf(name).quota.reachedLimit(state);
    return limit === undefined || (await waitMsOf(this.#led, group)) === 0 ? undefined : limit;
  }

  async #progress(group: Group): Promise<Progress> {
    const { name, state } = group;
    const topic = this.#led.replica.state;
    const oldest = oldestJobOf(state, topic);
    const halt = this.haltOf(group);
    const progress = {
      position: state.position,
      ...lagOf(state, topic),
      delayedRecords: topic.delays.waiting.count,
      oldestOpenOffset: oldest,
      inFlightRecords: state.running,
      waitingRecords: state.waiting + state.packed.retriedCount,
      deadLetters: state.deadLetterCount,
      blockingDeadLetters: countBlocking(state),
      discardedDeadLetters: state.packed.discardedCount,
      keysBehind: keysBehindOf(state),
      activeMembers: state.members.activeCount,
      overtakenRecords: state.overtaken,
      heldBackRecords: this.#led.replica.state.heldBackRecords,
      ...(!topic.isCountedFrom(state.position) && { isDividing: true as const }),
      isFailed: this.isFailed(name),
      halt,
      blockingOffset: blockingOffsetOf(state, halt),
    };
    const hasOpen = oldest < topic.stableOffset || topic.countDeliverable(oldest) > 0;
    const oldestOpenTimeUs = hasOpen ? await this.#timeAt(oldest) : undefined;
    const { blockingOffset } = progress;
    const blockingJob =
      blockingOffset === undefined ? undefined : await identityAt(this.#led, blockingOffset);
    return { ...progress, oldestOpenTimeUs, ...(blockingJob && { blockingJob }) };
  }

  /** Returns undefined for a corrupt record, so that the status can still show that it blocks the consumer group. */
  async #timeAt(offset: number): Promise<number | undefined> {
    try {
      return await this.#led.replica.committedJobReader.appendTimeAt(offset);
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return undefined;
      throw error;
    }
  }
}

/** An update may repeat the order, as one does that sends back what it has read. @throws SETTING_INVALID */
function refuseOtherOrder({ state }: Group, order: number = GROUP_SETTINGS.order.fallback): void {
  if (order === state.settings.order) return;
  throw new ProglogError(
    "SETTING_INVALID",
    "Cannot change settings.order: the order of a consumer group is fixed when it is created; create a new consumer group instead",
    { metadata: { field: "settings.order" } },
  );
}
