/*
 * The dispatcher delivers the records of one consumer group to its waiting members. It runs only on the topic's leader,
 * and proposes nothing while there is nothing to deliver. It is always in one of these phases:
 *
 *                 notify                       the window is open
 *     idle ------------------> delivering --------------------------> gathering
 *          <------------------   |    ^   <--------------------------
 *              no poll waits     |    |      an append after the window, enough
 *                                |    |      records, or the window's deadline
 *             nothing to deliver |    | notify, a timer, or an append
 *                                v    |
 *                                waiting            any phase --> failed
 *
 *   idle        No timer is set. Waiting and gathering also end here when the last poll leaves.
 *   delivering  `#run` picks records, proposes a delivery, responds, and repeats. At most one delivery is in flight, so
 *               each is picked from a state that includes the previous one. New polls wait for the next round.
 *   waiting     Polls wait for an append, for the end of a retry delay, for the quota, or for their own deadlines.
 *   gathering   Records arrive fast, and are batched for some milliseconds (`gathering.ts`). `notify` does not end it.
 *   failed      An invariant is broken (`invariants.ts`). Every Receive fails until the dispatcher is replaced, which
 *               happens when the leader changes, or the consumer group is moved or deleted.
 *
 * A delivery is picked from applied records (`#dispatch`), or from an append that is still in flight (`#deliverEarly`).
 * Both end in `#deliver`.
 */

import { rethrowBug } from "../../base/bugs.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { InvariantError, type ProglogError } from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { hasQuota, isSerial, ORDER_PER_KEY } from "../definitions/settings.ts";
import { RecentCallers } from "../groups/activity.ts";
import type { GroupCommand } from "../groups/commands.ts";
import { blockingOffsetOf } from "../groups/lag.ts";
import type { Delivered, GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import type { RecordRun, WaitingReader } from "../records/reads.ts";
import { findStreamRecords } from "../records/stream-records.ts";
import type { Received } from "./calls.ts";
import { CancelNotices } from "./cancel-notices.ts";
import { planPacking } from "./dead-letter-planner.ts";
import type { DeadLetterReporter } from "./dead-letter-reporter.ts";
import { Gathering } from "./gathering.ts";
import { assertLanesFree, assertPassedLanes, assertPicks } from "./invariants.ts";
import { Isolation } from "./isolation.ts";
import { KeyTurns } from "./key-turns.ts";
import { LaneIndex } from "./lane-index.ts";
import { jobLanes, laneReader } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";
import { PendingSettlements } from "./pending-settlements.ts";
import { type KeyTurn, type PickedDelivery, Picker, type WaitingMember } from "./picker.ts";
import type { Poll } from "./poll.ts";
import { PollQueue } from "./poll-queue.ts";
import { Quota } from "./quota.ts";
import { ReadAhead } from "./read-ahead.ts";
import { Readiness } from "./readiness.ts";
import { NOTHING_RECEIVED } from "./received.ts";
import { Responder } from "./responder.ts";
import { keepPicked, Scanner } from "./scanner.ts";
import { Turns } from "./turns.ts";

/** Records that wait behind dead letters or retries are left behind at this part of the limit on open records. */
const STRANDED_PART_MAX = 1 / 4;

/** The index is pruned when it has about this many lanes that are no longer behind. */
const INDEX_SLACK = 1_024;

/** After an optional delivery was refused, for example on a full disk, none is proposed for this long. */
const OPTIONAL_PAUSE_MS = 1_000;

/** The limit on the duration of the phase "waiting". */
const WAIT_MS_MAX = 60_000;

type Phase =
  | { readonly name: "idle" | "delivering" }
  | { readonly name: "waiting" | "gathering"; readonly cancel: () => void }
  | { readonly name: "failed"; readonly error: ProglogError };

const IDLE: Phase = { name: "idle" };
const DELIVERING: Phase = { name: "delivering" };

export class Dispatcher implements WaitingReader {
  readonly polls: PollQueue;
  readonly callers: RecentCallers;
  readonly settling = new PendingSettlements();
  readonly notices = new CancelNotices();
  readonly responder: Responder;
  readonly readiness: Readiness;
  readonly quota: Quota;
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #gathering: Gathering;
  readonly #isolation: Isolation;
  readonly #scanner: Scanner;
  readonly #ahead: ReadAhead;
  readonly #reporter: DeadLetterReporter;
  readonly #index = new LaneIndex();
  readonly #turns = new Turns();
  readonly #keyTurns = new KeyTurns();
  /** The state and revision that the index describes. */
  #indexed: { readonly state: GroupState; readonly revision: number } | undefined;
  /** The value of `Cleaner.removalCount` in the last round. */
  #removalCount = 0;
  /** Only {@link #enter} changes it. */
  #phase = IDLE;
  /** Something has changed since the last round began, so another round is needed. */
  #isDirty = false;
  /** When the last round began, by the groups' clock. */
  #roundMs = 0;
  /** The quota had no room in the last round. */
  #isOverQuota = false;
  /** When optional deliveries may resume, by the monotonic clock. */
  #optionalFromMs = 0;

  constructor(groups: LedGroups, name: string, reporter: DeadLetterReporter, ledSinceMs: number) {
    this.#reporter = reporter;
    this.#groups = groups;
    this.#name = name;
    this.polls = new PollQueue(groups, name);
    this.callers = new RecentCallers(groups.clock);
    this.#ahead = new ReadAhead(groups, name, this.#index);
    this.responder = new Responder(groups, name, this.#ahead, () => this.changed());
    this.#isolation = new Isolation(parsePartitionName(groups.topic)?.partition, () =>
      groups.otherStates(name),
    );
    this.quota = new Quota(groups, name, ledSinceMs);
    this.readiness = new Readiness(groups, name, this.#isolation, this.quota);
    this.#gathering = new Gathering(groups.clock, groups.appends);
    this.#scanner = new Scanner(groups, this.#ahead, this.polls);
  }

  get isFailed(): boolean {
    return this.#phase.name === "failed";
  }

  /** Reports that the consumer group's state has changed other than by a delivery. */
  changed(): void {
    this.readiness.changed();
    this.notify();
  }

  /** Reports that the groups' clock has advanced, which may have ended leases. */
  ticked(): void {
    this.readiness.ticked();
    this.notify();
  }

  /** Reports a change that may allow a delivery or end a poll. */
  notify(): void {
    this.#isDirty = true;
    const { name } = this.#phase;
    if (name === "idle" || name === "waiting") void this.#run();
  }

  /** Reports that an append was applied. The topic may call it from within {@link #wait}. */
  wake(): void {
    queueMicrotask(() => this.notify());
  }

  /** Reports that an append was just proposed. A delivery that is proposed during this call can share its entry. */
  appending(records: RecordSpans): void {
    const gathering = this.#gathering;
    const { name } = this.#phase;
    if (name === "delivering" || name === "failed" || this.polls.size === 0) return;
    const state = this.#groups.table.get(this.#name)?.state;
    if (state === undefined || !this.#groups.isLed) return;
    if (name === "gathering" && !gathering.isOver) {
      const { nextOffset, stableOffset } = this.#groups.replica.state;
      const isEnough =
        (state.position === nextOffset && gathering.isAppendEnough(this.polls)) ||
        gathering.isEnough(state, this.polls, stableOffset);
      if (!isEnough) return;
    }
    this.#deliverEarly(records, state);
    if (this.#phase.name === "gathering") this.#endGathering();
  }

  /** Reports that the caller of one of the poll's requests has aborted it. */
  abort(poll: Poll, reason: unknown): void {
    if (poll.hasCaller) poll.dropAborted();
    else if (this.#withdraw(poll)) poll.reject(reason);
  }

  /** Sends the poll an empty response, unless a delivery in flight has records for it. */
  giveUp(poll: Poll): void {
    if (this.#withdraw(poll)) poll.resolve(NOTHING_RECEIVED);
    else poll.isGivenUp = true;
  }

  /** Gives up the waiting polls of a server that drains. */
  drain(): void {
    for (const poll of this.polls) if (poll.isDrained) this.giveUp(poll);
  }

  /** Rejects all waiting polls. */
  fail(error: unknown): void {
    this.polls.rejectAll(error);
    this.#ahead.clear();
    this.readiness.wakeAll();
    this.#idleIfEmpty();
  }

  /** See `Responder.readAgain`. */
  readAgain(call: WaitingMember, state: GroupState): Promise<Received> {
    return this.quota.pace(state, this.responder.readAgain(call, state), true);
  }

  /** @throws INTERNAL in the phase "failed" */
  throwIfFailed(): void {
    if (this.#phase.name === "failed") throw this.#phase.error;
  }

  /** @returns false if the poll has ended, or a delivery to it is in flight */
  #withdraw(poll: Poll): boolean {
    const wasWaiting = this.polls.remove(poll);
    this.#idleIfEmpty();
    return wasWaiting;
  }

  #idleIfEmpty(): void {
    if (this.polls.size === 0 && this.#phase.name !== "delivering") this.#enter(IDLE);
  }

  /** Leaves the current phase and cancels its timer. The phase "failed" is never left. */
  #enter(phase: Phase): void {
    const left = this.#phase;
    if (left.name === "failed") return;
    this.#phase = phase;
    if (phase.name === "idle" || phase.name === "failed") this.#groups.awaitingAppend.delete(this);
    else this.#groups.awaitingAppend.add(this);
    if ("cancel" in left) left.cancel();
  }

  /**
   * Is the phase "delivering": runs rounds until there is a reason to enter another phase. It never rejects.
   * @param firstRound replaces {@link #dispatch} in the first round
   */
  async #run(firstRound?: () => Promise<void>): Promise<void> {
    this.#enter(DELIVERING);
    try {
      if (firstRound !== undefined) {
        await firstRound();
        this.#isDirty = true;
      }
      for (;;) {
        this.throwIfFailed();
        if (this.polls.size === 0) return this.#enter(IDLE);
        if (this.#shouldGather()) return this.#gather();
        if (!this.#isDirty) return this.#wait();
        this.#isDirty = false;
        if (await this.#dispatch()) this.#isDirty = true;
      }
    } catch (error) {
      this.#enter(IDLE);
      this.fail(this.#contain(error));
    }
  }

  /** Enters the phase "failed" if `error` is a broken invariant. @returns the error for callers */
  #contain(error: unknown): unknown {
    if (!(error instanceof InvariantError)) return error;
    if (this.#phase.name === "failed") return this.#phase.error;
    const failure = this.#groups.reportBug(this.#name, error);
    this.#enter({ name: "failed", error: failure });
    this.fail(failure);
    return failure;
  }

  #shouldGather(): boolean {
    const { clock, replica } = this.#groups;
    if (clock.monotonicMs() >= this.#gathering.deadlineMs) return false;
    const { state } = this.#groups.group(this.#name);
    return !this.#gathering.isEnough(state, this.polls, replica.state.stableOffset);
  }

  #gather(): void {
    const leftMs = this.#gathering.deadlineMs - this.#groups.clock.monotonicMs();
    this.#enter({ name: "gathering", cancel: this.#after(leftMs, () => this.#endGathering()) });
  }

  #endGathering(): void {
    this.#gathering.end();
    this.#isDirty = true;
    void this.#run();
  }

  /** Waits for an append or a deadline. Every other change of the consumer group calls {@link notify}. */
  #wait(): void {
    const { clock, nowMs, replica } = this.#groups;
    const { state } = this.#groups.group(this.#name);
    for (const poll of this.polls) poll.memory?.release();
    // A record that was ready in the last round, and was not delivered, waits for its lane and not for a time.
    const readyInMs = this.#isOverQuota
      ? this.quota.waitMs(state)
      : this.readiness.nextRoundMs(state, this.#roundMs) - nowMs;
    const delayMs = Math.min(readyInMs, this.polls.dueMs - clock.monotonicMs(), WAIT_MS_MAX);
    const cancelTimer = this.#after(delayMs, () => this.notify());
    let unsubscribe = () => {};
    const cancel = () => {
      cancelTimer();
      unsubscribe();
    };
    // The phase comes first, because a closed topic calls `fail` from within `whenAppended`.
    this.#enter({ name: "waiting", cancel });
    if (state.halt !== undefined || !this.#groups.isCurrent(this.#name, state)) return;
    if (this.#isOverQuota || !this.#groups.isPruned) return;
    unsubscribe = replica.reader.waiting.whenAppended(this.#scanner.seenOffset, this);
  }

  #after(delayMs: number, callback: () => void): () => void {
    return this.#groups.clock.schedule(Math.max(1, Math.ceil(delayMs)), callback);
  }

  /**
   * Early delivery: picks from an append that is not applied yet, so that one entry appends and delivers the records,
   * and the members do not wait for a second sync. The picks predict the records' offsets. They are proposed only if:
   *
   * 1. No other delivery is in flight. The caller has checked this.
   * 2. The consumer group has passed all applied records, and none is open. Otherwise the delivery would overtake some.
   * 3. The consumer group is not halted, and no deletion of it is in flight.
   * 4. This append is in flight, and no other. Otherwise other records, with other keys, could get the offsets.
   * 5. The picks cover the whole append, so that the new position is the topic's new end.
   *
   * The append can still be refused. By 4 and 5 the topic then does not end at the new position, which makes every
   * replica ignore the delivery (`DeliverCommand.isEarly`), and {@link #deliver} clear the index.
   */
  #deliverEarly(records: RecordSpans, state: GroupState): void {
    const { nextOffset: from, stableOffset } = this.#groups.replica.state;
    if (state.position !== from || stableOffset !== from || !this.#groups.isPruned) return;
    if (state.halt !== undefined || !this.#groups.isCurrent(this.#name, state)) return;
    if (planPacking(this.#groups, this.#groups.group(this.#name)) !== undefined) return;
    const [next, another] = this.#groups.appendsInFlight();
    if (next !== records || another !== undefined) return;
    if (findStreamRecords(records) !== undefined) return;

    this.#respondToRetries(state);
    const picker = this.#newPicker(state, this.#groups.nowMs);
    // The index must not learn predicted offsets from picks that are dropped.
    this.#index.stage();
    picker.scan(toRun(records, from), jobLanes(state.settings));
    const picked = picker.finish(this.#name);
    const isWhole = picked !== undefined && picker.to === from + records.count;
    this.#index.endStage(isWhole);
    if (!isWhole) return;

    const command = { ...picked.command, isEarly: true };
    void this.#run(() => {
      assertLanesFree(command, state, this.settling);
      // The picks are checked against the append that Raft applies next, whatever they were picked from.
      return this.#deliver({ ...picked, command }, state, [toRun(next, from)]);
    });
  }

  /** Runs one round: delivers applied records, or else ends the polls that are due. @returns true if more may be left */
  async #dispatch(): Promise<boolean> {
    const group = this.#groups.group(this.#name);
    const { state } = group;
    const { halt } = state;
    this.#roundMs = this.#groups.nowMs;
    this.#respondToRetries(state);
    if (!this.#groups.isPruned) return this.#deliverNothing(false);
    if (halt !== undefined && !state.hasQueueRules) {
      // The limit may not apply under the new rules, which any command brings into force.
      await this.#groups.propose({ kind: "tick" }, "ticked");
      return true;
    }
    const mayPack = halt !== "paused" && this.#groups.isCurrent(this.#name, state);
    const packing = mayPack ? planPacking(this.#groups, group) : undefined;
    if (packing === "full") this.#reporter.full(group);
    else if (packing !== undefined) {
      await this.#pack(packing, group);
      return true;
    }
    if (halt === "dead-letters" || packing === "full") {
      const metadata = {
        asideCount: `${state.deadLetterCount}`,
        offset: `${blockingOffsetOf(state, "dead-letters")}`,
        limit: halt === "dead-letters" ? "max_aside_records" : "--memory-limit",
      };
      throw this.#groups.refusal("GROUP_ASIDE_FULL", { group: this.#name, ...metadata });
    }
    this.#isOverQuota = this.quota.room(state) === 0;
    const isWithheld = halt === "paused" || (halt !== "moving" && this.#isOverQuota);
    if (halt === "moving" || isWithheld || !this.#groups.isCurrent(this.#name, state))
      return this.#deliverNothing(isWithheld && this.isSettled(state));
    if (this.#shouldLeaveBehind(state)) {
      this.polls.settleAll();
      await this.#groups.propose({ kind: "leave-behind", group: this.#name }, "group-changed");
      return true;
    }
    this.#refuseExcessMembers(state);
    if (this.polls.size === 0) return false;

    const keyTurn = takesKeysInTurn(state)
      ? this.#keyTurns.next(state, this.settling, Math.min(this.polls.size, this.quota.room(state)))
      : undefined;
    const picker = this.#newPicker(state, this.#roundMs, keyTurn);
    const runs: RecordRun[] = [];
    const laneAt = jobLanes(state.settings);
    const hasWork = state.inFlight > 0 || state.lanes.hasFree;
    const mayDefer = hasWork && picker.waiting.every(({ triesOnce }) => triesOnce);
    // Records in memory are scanned without a wait, so that the delivery can still share the entry of an append.
    const reading = this.#scanner.scan({ picker, laneAt, runs, mayDefer });
    let failure: { readonly error: unknown } | undefined;
    if (reading !== undefined) {
      const { settings } = state;
      try {
        await reading;
      } catch (error) {
        // Such a scan runs ahead of jobs that could start. The members get its error when none of those is left.
        if (keyTurn === undefined) throw error;
        rethrowBug(error);
        failure = { error };
      }
      if (settings !== state.settings || this.#isStale(picker, state)) {
        this.#index.clear();
        return true;
      }
    }
    const picked = picker.finish(this.#name, this.#groups.replica.state.stableOffset);
    if (failure && picked?.isOptional !== false && this.#index.wantedFrom === undefined)
      throw failure.error;
    if (picker.lacking.size > 0) this.responder.neededBytes = Math.max(...picker.lacking.values());
    // The members that get no first attempt may get retries in the next round.
    const skipsRetries = picker.turn === "firstAttempts";
    for (const poll of skipsRetries && !picker.hasPassedEnough ? [] : picker.waiting)
      if ((poll.triesOnce || picker.lacking.has(poll)) && !picked?.recipients.includes(poll))
        this.giveUp(poll);
    const isPaused = picked?.isOptional && this.#groups.clock.monotonicMs() < this.#optionalFromMs;
    if (skipsRetries && (picked === undefined || isPaused || picker.wantsMore))
      this.#turns.cancelDebt();
    if (picked !== undefined && !isPaused) {
      // During a read, a lease may end or a settlement fail. Applying the delivery then passes that lane.
      if (reading === undefined) assertLanesFree(picked.command, state, this.settling);
      await this.#deliver(picked, state, runs);
      return true;
    }
    if (skipsRetries) return true;

    runs.length = 0;
    this.polls.settleSoon(this.#groups.appends.lastMs);
    if (this.#scanner.canSearch(this.#index, state)) {
      // Only the search can tell whether there is nothing to deliver, so no poll may expire yet.
      await this.#scanner.search(this.#index, state);
      // Reads from memory do not yield, so this lets other work run before the next one.
      await pause(this.#groups.clock, 0);
      return true;
    }
    // If the dispatcher is dirty, a lane may have become free while the scan passed its records.
    if (!this.#isDirty && picker.lacking.size === 0)
      this.readiness.foundNothing(state, this.#scanner, this.#roundMs);
    const isAtEnd = picker.to >= this.#scanner.seenOffset && !this.#isHeldBack(picker.to);
    this.polls.expire(state.isQuiet && !this.#isDirty && isAtEnd);
    return false;
  }

  #deliverNothing(isSettled: boolean): false {
    this.polls.settleAll();
    for (const poll of this.polls) if (poll.triesOnce) this.giveUp(poll);
    this.polls.expire(isSettled);
    return false;
  }

  /** Packs or unpacks dead letters, which leaves the index of all other lanes valid. */
  async #pack(command: GroupCommand, group: Group): Promise<void> {
    const { state } = group;
    this.#reporter.changed(group);
    this.#pruneIndex(state);
    this.polls.settleAll();
    await this.#groups.propose(command, "group-changed");
    this.#pruneIndex(state);
    if (this.#indexed?.state === state)
      this.#indexed = { state, revision: this.#indexed.revision + 1 };
    this.readiness.changed();
    if (command.kind === "unpack-dead-letters") this.#wantLanesBehind(state);
  }

  /** Lets one search of the log serve all the lanes that are behind. */
  #wantLanesBehind({ behind, lanes, position }: GroupState): void {
    if (behind > 0)
      for (const { lane, next } of lanes.behind()) this.#index.next(lane, next, position);
  }

  #pruneIndex({ lanes, packed }: GroupState): void {
    this.#index.prune((lane) => lanes.isBehind(lane) && packed.lanes.get(lane) === undefined);
  }

  /** Whether the consumer group has passed all records, and none of them is in flight or left to deliver. */
  isSettled({ isQuiet, position }: GroupState): boolean {
    if (!isQuiet || this.#groups.replica.state.countDeliverable(position) > 0) return false;
    return !this.#isHeldBack(position);
  }

  /** Whether committed records from `offset` on wait behind an open transaction, or a native one is about to end. */
  #isHeldBack(offset: number): boolean {
    const { state } = this.#groups.replica;
    if (state.stableOffset === state.nextOffset) return false;
    return (
      state.countDeliverable(offset) > 0 ||
      state.transactions.countOpenNative(offset, state.nextOffset) > 0
    );
  }

  #newPicker(state: GroupState, nowMs: number, keyTurn?: KeyTurn): Picker<Poll> {
    // The index is valid only as long as nothing but this dispatcher's deliveries has changed the revision.
    const indexed = this.#indexed;
    if (indexed?.state !== state || indexed.revision !== state.revision) this.#index.clear();
    // Under a quota, each offset that compaction has removed would cost a call, and a start of the rate.
    const { removalCount } = this.#groups.replica.cleaner;
    if (removalCount !== this.#removalCount && hasQuota(state.settings)) this.#index.clear();
    this.#removalCount = removalCount;
    if (this.#index.size > 2 * state.behind + INDEX_SLACK) this.#pruneIndex(state);
    this.#indexed = { state, revision: state.revision };
    // Each of the lanes would otherwise need a search of its own when its turn comes.
    if (hasQuota(state.settings) && this.#index.size === 0) this.#wantLanesBehind(state);
    // A further record would wait in its worker, where it would occupy a slot and start at an unknown time.
    if (hasQuota(state.settings)) for (const poll of this.polls) poll.recordsMax = 1;
    return new Picker(
      state,
      this.#index,
      this.settling,
      nowMs,
      state.members.withRoom(this.polls),
      this.#isolation.begin(state, nowMs),
      this.quota.room(state),
      this.#turns.next,
      keyTurn,
    );
  }

  /**
   * Whether the consumer group was moved, trimmed, limited or deleted during a read, or a poll has left. Records for a poll
   * that has left would stay in flight until their lease ends.
   */
  #isStale(picker: Picker<Poll>, state: GroupState): boolean {
    if (picker.isStale || !this.#groups.isCurrent(this.#name, state)) return true;
    if (this.#groups.isLimitChanging(this.#name)) return true;
    return picker.waiting.some((poll) => !this.polls.has(poll));
  }

  /** Whether the records that wait behind dead letters or retries take so much room that other lanes would lack it. */
  #shouldLeaveBehind(state: GroupState): boolean {
    const countMin = state.settings.openMax * STRANDED_PART_MAX;
    if (Math.min(state.lanes.stalledCount, state.openCount - state.inFlight) < countMin)
      return false;
    return state.strandedCount >= countMin;
  }

  #refuseExcessMembers(state: GroupState): void {
    for (const poll of this.polls) {
      if (state.members.hasRoomFor(poll.member)) continue;
      this.polls.remove(poll);
      poll.reject(this.#groups.refusal("GROUP_MEMBERS_FULL", { group: this.#name }));
    }
  }

  /** A delivery with an unknown outcome may be applied after its poll was retried. The retry gets it, and no other. */
  #respondToRetries(state: GroupState): void {
    for (const poll of this.polls) {
      const received = state.members.receivedSequence(poll.member);
      if (poll.sequence === 0 || poll.sequence > received) continue;
      if (poll.sequence < received) this.polls.supersede(poll);
      else {
        this.polls.remove(poll);
        void this.#respond(poll, this.readAgain(poll, state));
      }
    }
  }

  /**
   * Checks a delivery, proposes it after the pending settlements, and responds to its recipients.
   * @param runs the records from the position to the new position
   */
  async #deliver(
    picked: PickedDelivery<Poll>,
    state: GroupState,
    runs: RecordRun[],
  ): Promise<void> {
    const { command, recipients, recordCount } = picked;
    const { order } = state.settings;
    const passedLanes = assertPicks(command, state, runs, jobLanes(state.settings));
    keepPicked(runs, command);
    this.polls.settleAll();
    // The recipients leave the queue, so that they get their records even if they expire meanwhile.
    for (const poll of recipients) this.polls.remove(poll);
    if (this.#index.wantedFrom === undefined && picked.turn !== "firstAttempts") {
      const leftCount = Math.max(0, this.#groups.replica.state.stableOffset - command.to);
      const isAtEnd = leftCount === 0 && !this.#isHeldBack(command.to);
      this.polls.expire(state.isQuiet && recipients.length === 0 && isAtEnd, leftCount);
    }

    this.#gathering.delivering(picked.hasHotKey);
    this.#turns.count(picked);
    if (takesKeysInTurn(state))
      this.#keyTurns.count(picked, state, this.#groups.replica.state.stableOffset);
    this.quota.count(state, recordCount);
    const delivered = await this.#propose(picked);
    this.#gathering.delivered();
    if (delivered !== undefined) this.#indexed = { state, revision: state.revision };

    // The run of an early delivery has no append times, so its records are read from the topic.
    const stored = command.isEarly ? [] : runs;
    const laneAt = laneReader(order, 1);
    const check = ({ records }: Received) => assertPassedLanes(records.parts, passedLanes, laneAt);
    let deliveredCount = 0;
    const unserved: Poll[] = [];
    for (const [at, poll] of recipients.entries()) {
      const own = delivered?.[at];
      deliveredCount += (own?.offsets.length ?? 0) + (own?.withheldCount ?? 0);
      if (own === undefined || own.offsets.length === 0) unserved.push(poll);
      else
        void this.#respond(
          poll,
          this.quota.pace(state, this.#read(poll, state, own, stored)),
          check,
        );
    }
    this.polls.putBack(unserved);
    this.quota.count(state, recipients.length - unserved.length - recordCount);
    // The picks were stale, or a lane was not free after all. The index has assumed otherwise.
    if (delivered === undefined || deliveredCount < recordCount) this.#index.clear();

    if (this.#index.wantedFrom === undefined) return;
    // Lanes that are behind must not wait until no other lane has records. If the search fails, the other lanes
    // continue, and the members get the error when nothing else is left to deliver.
    this.#gathering.end();
    await this.#scanner.search(this.#index, state).catch(rethrowBug);
  }

  /** @returns what each recipient got, or undefined if the delivery had no effect */
  async #propose(picked: PickedDelivery<Poll>): Promise<readonly Delivered[] | undefined> {
    const { command, recipients, recordCount, isOptional } = picked;
    try {
      return (await this.#groups.propose(command, "delivered", recordCount)).delivered;
    } catch (error) {
      if (isOptional) {
        this.#optionalFromMs = this.#groups.clock.monotonicMs() + OPTIONAL_PAUSE_MS;
        return undefined;
      }
      this.#index.clear();
      this.responder.missedResponse();
      for (const poll of recipients) poll.reject(error);
      throw error;
    }
  }

  /** Builds the response to a delivery. See `Isolation.confirmationMs` for the wait. */
  #read(
    poll: Poll,
    state: GroupState,
    own: Delivered,
    runs: readonly RecordRun[],
  ): Promise<Received> {
    const waitMs = this.#isolation.confirmationMs(state, own.deliveryId);
    if (waitMs === 0) return this.responder.read(poll, own, runs);
    const { term } = this.#groups.leaderClock;
    return pause(this.#groups.clock, waitMs).then(() => {
      const { isLed, leaderClock, nowMs } = this.#groups;
      // Another leader may have sent the records to a retry of the call, so they must not be released.
      return isLed &&
        leaderClock.term === term &&
        this.#isolation.detectConflict(state, poll.member, nowMs)
        ? this.responder.release(poll, own)
        : this.responder.read(poll, own, []);
    });
  }

  /** Ends a poll with the records that are being read for it. It never rejects. */
  async #respond(
    poll: Poll,
    reading: Promise<Received>,
    check?: (received: Received) => void,
  ): Promise<void> {
    try {
      const received = await reading;
      check?.(received);
      poll.resolve(received);
    } catch (error) {
      this.responder.missedResponse();
      poll.reject(this.#contain(error));
    }
  }
}

function takesKeysInTurn({ settings }: GroupState): boolean {
  return hasQuota(settings) && !isSerial(settings) && settings.order === ORDER_PER_KEY;
}

/** Presents the records of an append as a reader would find them from offset `from`, but without append times. */
function toRun({ bytes, starts, ends, count }: RecordSpans, from: number): RecordRun {
  const offsets = new Float64Array(count);
  for (let at = 0; at < count; at += 1) offsets[at] = from + at;
  return {
    bytes,
    count,
    offsets,
    resumeOffset: from + count,
    starts: starts instanceof Uint32Array ? starts : Uint32Array.from(starts),
    ends: ends instanceof Uint32Array ? ends : Uint32Array.from(ends),
    appendTimesUs: new Float64Array(count),
  };
}
