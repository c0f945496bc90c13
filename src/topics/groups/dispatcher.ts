import type { RecordSpans } from "../../base/bytes.ts";
import { pause } from "../../base/pause.ts";
import type { Received, RecordRun, WaitingReader } from "../topics.ts";
import { encodeGroupCommand } from "./commands.ts";
import { Gathering } from "./gathering.ts";
import { LaneIndex, laneReader } from "./lane-index.ts";
import type { LedGroups } from "./led-groups.ts";
import { PendingSettlements, type PickedDelivery, Picker, type WaitingMember } from "./picker.ts";
import { Poll, type Try } from "./poll.ts";
import {
  NO_RECORDS,
  NOTHING_RECEIVED,
  type ReadRecords,
  readDelivered,
  readDeliveredAgain,
} from "./received.ts";
import { SCAN_BYTES_MAX, type Scan, Scanner } from "./scanner.ts";
import { Slices } from "./slices.ts";
import type { Delivered, GroupState } from "./state.ts";

/** Records that are read at once to find where lanes go on. */
const SEARCH_RECORDS_MAX = 10_000;

/**
 * While records are appended, what was settled waits for so long to share the entry of an append: an entry costs every
 * replica a write.
 */
export const SETTLE_MS_MAX = 8;

/**
 * Of the records that may be open, this part may wait behind those that are set aside. Then they are left behind, and
 * have to be found in the log again.
 */
const STRANDED_PART_MAX = 1 / 4;

/** The index may have this many lanes that are not behind any more, before they are dropped. */
const INDEX_SLACK = 1_024;

/** After an optional delivery was refused, as on a full disk, there is none for so long. */
const OPTIONAL_PAUSE_MS = 1_000;

/** Longest time between two looks while members wait. */
const LOOK_MS_MAX = 60_000;

/**
 * Delivers the records of one group to the members that wait, on the topic's leader. One delivery is on its way at a
 * time; calls that come meanwhile wait for the next one. While there is nothing to deliver, nothing is replicated.
 */
export class Dispatcher implements WaitingReader {
  readonly settling = new PendingSettlements();
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #gathering: Gathering;
  readonly #scanner: Scanner;
  readonly #index = new LaneIndex();
  /** The state for which the index holds. */
  #indexed: { readonly state: GroupState; readonly revision: number } | undefined;
  /** In the order in which they came. */
  #polls = new Set<Poll>();
  /** The call with the highest sequence of each member, while it waits or is being served. */
  readonly #latest = new Map<string, Poll>();
  #isRunning = false;
  #isPoked = false;
  /** Until then settlements wait for an append; undefined when none does. */
  #settleByMs: number | undefined;
  /** Members wait while records are gathered. */
  #isGathering = false;
  /** Of the last look for records, by the groups' clock. */
  #lookedMs = 0;
  /** By the monotonic clock: see {@link OPTIONAL_PAUSE_MS}. */
  #optionalFromMs = 0;
  /** The deliveries from this id on were answered here, and what was too much for an answer was given back. */
  #answeredFromId = Number.POSITIVE_INFINITY;
  #stopWaiting = () => {};
  #cancelTimer = () => {};

  constructor(groups: LedGroups, name: string) {
    this.#groups = groups;
    this.#name = name;
    this.#gathering = new Gathering(groups.clock);
    this.#scanner = new Scanner(groups.replica);
  }

  /** A member waits for records. An earlier call of it, if it has a sequence, ends. @returns the call of this try */
  add(next: Try): Poll {
    const { member, sequence } = next;
    const latest = sequence === 0 ? undefined : this.#latest.get(member);
    if (latest?.sequence === sequence) {
      latest.join(next);
      this.settleAll();
      next.settle?.();
      return latest;
    }
    const poll = new Poll(next, this.#forget);
    if (latest !== undefined && latest.sequence > sequence) {
      this.#supersede(poll); // it took longer to come here
      return poll;
    }
    if (latest !== undefined && this.#polls.has(latest)) this.#supersede(latest);
    if (sequence !== 0) this.#latest.set(member, poll);
    this.#polls.add(poll);
    return poll;
  }

  /** An earlier try of this call has no answer yet. */
  isUnderWay({ member, sequence }: WaitingMember): boolean {
    return this.#latest.get(member)?.sequence === sequence;
  }

  readonly #forget = (poll: Poll): void => {
    if (this.#latest.get(poll.member) === poll) this.#latest.delete(poll.member);
  };

  #supersede(poll: Poll): void {
    this.#settle(poll);
    this.#polls.delete(poll);
    const { member, sequence } = poll;
    poll.reject(this.#refusal("CALL_SUPERSEDED", { member, sequence: `${sequence}` }));
  }

  #refusal(reason: "CALL_SUPERSEDED" | "GROUP_ASIDE_FULL" | "GROUP_MEMBERS_FULL", metadata = {}) {
    return this.#groups.refusal(reason, { group: this.#name, ...metadata });
  }

  /** The caller of a try does not wait any more. */
  abort(poll: Poll, reason: unknown): void {
    if (poll.hasCaller) poll.dropAborted();
    else if (this.#withdraw(poll)) poll.reject(reason);
  }

  /** It gets an empty answer, unless it is being served and gets records. */
  giveUp(poll: Poll): void {
    if (this.#withdraw(poll)) poll.resolve(NOTHING_RECEIVED);
    else poll.isGivenUp = true;
  }

  /** @returns false when it is being served */
  #withdraw(poll: Poll): boolean {
    this.#settle(poll);
    const isWaiting = this.#polls.delete(poll);
    if (this.#polls.size === 0) this.#endWait();
    return isWaiting;
  }

  /** Gives up the calls that may not wait any more. Those that are being served find out themselves. */
  drain(): void {
    for (const poll of this.#polls) if (poll.isDrained) this.giveUp(poll);
  }

  /** There may be something to deliver, or a call has waited long enough. */
  poke(): void {
    this.#isPoked = true;
    if (this.#isRunning || this.#isGathering || this.#polls.size === 0) return;
    void this.#run();
  }

  /**
   * Records are being appended: the append was proposed just now. If members wait, and have seen everything before, the
   * entry that appends the records delivers them, too. Else they would wait for one more write. Otherwise this entry
   * delivers what was gathered, or a later one if appends follow closely. Records are not gathered when these are as
   * many as the next member wants.
   */
  appending(records: RecordSpans): void {
    const { replica, table } = this.#groups;
    const gathering = this.#gathering;
    gathering.appending(records.count);
    if (this.#isRunning || this.#polls.size === 0) return;
    const from = replica.state.nextOffset;
    const state = table.get(this.#name)?.state;
    if (state === undefined || !this.#groups.isLed) return;
    const isEnough = state.position === from && gathering.isAppendEnough(this.#polls);
    if (this.#isGathering && !isEnough && from <= gathering.enoughOffset(state, this.#polls)) {
      if (!gathering.isOver) return;
      if (gathering.isDense) {
        void this.#run(this.#dispatchBesideAppends());
        return;
      }
    }
    const canShare = state.position === from && state.halt === undefined;
    if (
      !canShare ||
      !this.#groups.isOnlyAppend(records) ||
      !this.#groups.willReach(this.#name, state)
    ) {
      if (this.#isGathering) this.#endGathering();
      return;
    }
    this.#answerRepeated(state);
    this.#checkIndex(state);
    const { nowMs } = this.#groups;
    const picker = new Picker(
      state,
      this.#index,
      this.settling,
      nowMs,
      state.withRoom(this.#polls),
    );
    this.#index.suppose();
    picker.scan(toRun(records, from), laneReader(state.settings.order));
    const picked = picker.finish(this.#name);
    const isWorthWhile = picked !== undefined && picker.to === from + records.count;
    this.#index.decide(isWorthWhile);
    if (!isWorthWhile) return;
    const command = { ...picked.command, isEarly: true };
    void this.#run(this.#deliver({ ...picked, command }, [], state));
  }

  /** Called by the topic when a record was appended, maybe within {@link #wait}, as is {@link fail}. */
  wake(): void {
    queueMicrotask(() => this.poke());
  }

  #endGathering(): void {
    this.#gathering.end();
    this.#isGathering = false;
    this.poke();
  }

  /** Ends all calls that wait. */
  fail(error: unknown): void {
    const polls = this.#polls;
    this.#polls = new Set();
    for (const poll of polls) {
      poll.settle?.();
      poll.reject(error);
    }
    this.#endWait();
  }

  /**
   * Proposes what the calls that wait settle, in the order in which they came. To be called before anything else is
   * settled: a record is lost to its member when it is done before an earlier one of its key.
   */
  settleAll(): void {
    this.#settleByMs = undefined;
    for (const poll of this.#polls) {
      poll.settle?.();
      poll.settle = undefined;
    }
  }

  /** Proposes what this call settles. One that came too late to wait counts as earlier than those that do. */
  #settle(poll: Poll): void {
    if (poll.settle === undefined) return;
    if (this.#polls.has(poll)) this.settleAll();
    else poll.settle();
  }

  /** While records are appended, what calls settle waits for the next append. Otherwise it is proposed now. */
  #settleSoon(): void {
    const settling = [...this.#polls].filter(({ settle }) => settle !== undefined);
    const nowMs = this.#groups.clock.monotonicMs();
    const byMs = this.#settleByMs ?? nowMs + SETTLE_MS_MAX;
    const isAppending = nowMs < this.#gathering.appendedMs + SETTLE_MS_MAX;
    const canWait = settling.length > 0 && settling.every(({ canSettleLater }) => canSettleLater);
    if (canWait && isAppending && nowMs < byMs) this.#settleByMs = byMs;
    else this.settleAll();
  }

  /** @param begun a delivery that is on its way */
  async #run(begun?: Promise<void>): Promise<void> {
    this.#isRunning = true;
    this.#endWait();
    try {
      if (begun !== undefined) {
        await begun;
        this.#isPoked = true;
      }
      while (this.#isPoked && this.#polls.size > 0 && !this.#shouldGather) {
        this.#isPoked = false;
        if (await this.#dispatch()) this.#isPoked = true;
      }
      this.#isRunning = false;
      if (this.#polls.size > 0) this.#wait();
    } catch (error) {
      this.#isRunning = false;
      this.fail(error);
    }
  }

  /** A delivery was made lately, more records come soon, and there are fewer than the members want. */
  get #shouldGather(): boolean {
    const { clock, replica } = this.#groups;
    if (clock.monotonicMs() >= this.#gathering.latestMs) return false;
    const { state } = this.#groups.group(this.#name);
    return replica.state.nextOffset <= this.#gathering.enoughOffset(state, this.#polls);
  }

  /** Delivers what was gathered so that appends hardly wait for it. */
  async #dispatchBesideAppends(): Promise<void> {
    const slices = new Slices(this.#groups.clock);
    this.#gathering.end();
    await slices.next();
    await this.#dispatch(slices);
  }

  /** @returns true when there may be more to deliver */
  async #dispatch(slices?: Slices): Promise<boolean> {
    const { state } = this.#groups.group(this.#name);
    const { halt } = state;
    this.#lookedMs = this.#groups.nowMs;
    this.#answerRepeated(state);
    if (halt === "aside") throw this.#refusal("GROUP_ASIDE_FULL", this.#asideLimit(state));
    if (halt === "moving" || !this.#groups.willReach(this.#name, state)) {
      this.settleAll();
      this.#answerLate(false);
      return false;
    }
    if (this.#shouldLeaveBehind(state)) {
      this.settleAll();
      await this.#groups.propose({ kind: "leave-behind", group: this.#name }, "group-changed");
      return true;
    }
    this.#refuseMembers(state);
    if (this.#polls.size === 0) return false;
    this.#checkIndex(state);
    const newCount = this.#groups.replica.state.nextOffset - state.position;
    const served = this.#gathering.served(state.withRoom(this.#polls), newCount);
    const picker = new Picker(state, this.#index, this.settling, this.#lookedMs, served);
    const scan: Scan = { picker, laneAt: laneReader(state.settings.order), runs: [], slices };
    // If the records are in memory, and there are no slices, the delivery can still share the entry of the last append.
    const reading = this.#scanner.scan(scan);
    if (reading !== undefined) {
      await reading;
      if (this.#dropIfStale(picker, state, served)) return true;
    }
    const picked = picker.finish(this.#name);
    const isPaused = picked?.isOptional && this.#groups.clock.monotonicMs() < this.#optionalFromMs;
    if (picked !== undefined && !isPaused) {
      if (slices === undefined) await this.#deliver(picked, scan.runs, state);
      else await this.#deliverWithNextAppend(picked, scan, state);
      return true;
    }
    this.#settleSoon();
    if (this.#index.wantedFrom !== undefined) {
      // Whether there is nothing to deliver is known when it has ended: an answer that says so must wait.
      await this.#search(state);
      // Reads from memory do not yield, so this lets other work run before the next one.
      await pause(this.#groups.clock, 0);
      return true;
    }
    // A key may have been opened while its records were passed.
    this.#answerLate(state.isQuiet && !this.#isPoked && picker.to >= this.#scanner.seenOffset);
    return false;
  }

  /** Records that wait behind those that are set aside take so much room that other keys would lack it. */
  #shouldLeaveBehind(state: GroupState): boolean {
    const countMin = state.settings.openMax * STRANDED_PART_MAX;
    if (state.aside === 0 || state.waiting < countMin) return false;
    return this.#groups.levels.mayLeaveBehind() && state.strandedCount >= countMin;
  }

  /**
   * After a wait: the group may have been moved or deleted, or a caller may have gone, whose records would wait for the
   * end of a lease.
   * @returns true when the records are to be picked anew
   */
  #dropIfStale(picker: Picker, state: GroupState, served: readonly WaitingMember[]): boolean {
    const isStale =
      picker.isStale ||
      !this.#groups.willReach(this.#name, state) ||
      served.some((poll) => !this.#polls.has(poll as Poll));
    if (isStale) this.#index.clear();
    return isStale;
  }

  #asideLimit(state: GroupState) {
    const { aside, blockingOffset } = state;
    return { asideCount: `${aside}`, offset: `${blockingOffset}` };
  }

  #refuseMembers(state: GroupState): void {
    for (const poll of this.#polls) {
      if (state.hasRoomFor(poll.member)) continue;
      this.#settle(poll);
      this.#polls.delete(poll);
      poll.reject(this.#refusal("GROUP_MEMBERS_FULL"));
    }
  }

  /** A delivery whose outcome was unknown may have been applied since its calls were repeated. They get no more. */
  #answerRepeated(state: GroupState): void {
    for (const poll of this.#polls) {
      const { member, sequence } = poll;
      const received = state.receivedSequence(member);
      if (sequence === 0 || sequence > received) continue;
      if (sequence < received) {
        this.#supersede(poll);
        continue;
      }
      this.#settle(poll);
      this.#polls.delete(poll);
      void this.#answer(poll, this.readAgain(poll, state));
    }
  }

  /**
   * What is left of the last delivery to a member. It may have the first answer, so records are given back only when
   * nobody is known to have done that for this call.
   */
  async readAgain({ member, bytesMax }: WaitingMember, state: GroupState): Promise<Received> {
    const delivered = state.lastDelivery(member);
    if (delivered === undefined || delivered.offsets.length === 0) return NOTHING_RECEIVED;
    const isAnswered = delivered.deliveryId >= this.#answeredFromId;
    const read = await readDeliveredAgain(this.#groups.replica.reader, delivered, bytesMax);
    return await this.#settleLeft(member, delivered, isAnswered ? { ...read, left: [] } : read);
  }

  /** The index holds as long as only deliveries of this dispatcher have moved the group. */
  #checkIndex(state: GroupState): void {
    const { state: known, revision } = this.#indexed ?? {};
    if (known !== state || revision !== state.revision) this.#index.clear();
    if (this.#index.size > 2 * state.behind + INDEX_SLACK) {
      this.#index.prune((lane) => state.isBehind(lane));
    }
    this.#indexed = { state, revision: state.revision };
  }

  /** Looks in the log where lanes go on that were passed by other leaders, or long ago. */
  async #search(state: GroupState): Promise<void> {
    const { reader, state: topic } = this.#groups.replica;
    const { position: endOffset } = state;
    const from = Math.max(this.#index.wantedFrom ?? 0, topic.startOffset);
    const limits = { recordsMax: SEARCH_RECORDS_MAX, bytesMax: SCAN_BYTES_MAX, endOffset };
    const run = from < endOffset ? await reader.readRun(from, limits) : undefined;
    this.#index.learn(run, endOffset, laneReader(state.settings.order));
  }

  /** The command is encoded before the append comes, so that it does not wait for that. */
  #deliverWithNextAppend(picked: PickedDelivery, scan: Scan, state: GroupState): Promise<void> {
    const encoded = encodeGroupCommand(picked.command);
    return this.#gathering.withNextAppend(async () => {
      if (this.#dropIfStale(scan.picker, state, picked.recipients)) return;
      await this.#deliver(picked, scan.runs, state, { encoded });
    });
  }

  /** @param beside of a delivery that is made beside appends: its members are answered in slices */
  async #deliver(
    { command, recipients, recordCount, isCrowded, isOptional }: PickedDelivery,
    runs: readonly RecordRun[],
    state: GroupState,
    beside?: { readonly encoded: Uint8Array },
  ): Promise<void> {
    const served = recipients as readonly Poll[];
    this.settleAll();
    // They get their records even if their time is over meanwhile.
    for (const poll of served) this.#polls.delete(poll);
    if (this.#index.wantedFrom === undefined) {
      const leftCount = this.#groups.replica.state.nextOffset - command.to;
      this.#answerLate(state.isQuiet && served.length === 0 && leftCount === 0, leftCount);
    }
    this.#gathering.delivering(state, isCrowded);
    let delivered: readonly Delivered[] | undefined;
    try {
      ({ delivered } = await this.#groups.propose(
        command,
        "delivered",
        recordCount,
        beside?.encoded,
      ));
    } catch (error) {
      if (!isOptional) {
        this.#index.clear();
        this.#answeredFromId = Number.POSITIVE_INFINITY;
        for (const poll of served) poll.reject(error);
        throw error;
      }
      this.#optionalFromMs = this.#groups.clock.monotonicMs() + OPTIONAL_PAUSE_MS;
    }
    if (delivered !== undefined) this.#indexed = { state, revision: state.revision };
    this.#gathering.delivered();
    let takenCount = 0;
    const unserved: Poll[] = [];
    const answered: (readonly [Poll, Delivered])[] = [];
    for (const [at, poll] of served.entries()) {
      const own = delivered?.[at];
      takenCount += own?.offsets.length ?? 0;
      if (own !== undefined && own.offsets.length > 0) answered.push([poll, own]);
      else if (poll.isGivenUp || poll.isDrained || !poll.hasCaller) poll.resolve(NOTHING_RECEIVED);
      else if (poll.sequence !== 0 && this.#latest.get(poll.member) !== poll) this.#supersede(poll);
      else unserved.push(poll);
    }
    if (unserved.length > 0) this.#polls = new Set([...unserved, ...this.#polls]);
    // Other records were appended first, or a lane was not free after all, and is behind now.
    if (delivered === undefined || takenCount < recordCount) this.#index.clear();
    const slices = beside && new Slices(this.#groups.clock);
    for (const [poll, own] of answered) {
      const turn = slices?.next();
      if (turn !== undefined) await turn;
      void this.#answer(poll, this.#read(poll, own, runs));
    }
    if (this.#index.wantedFrom === undefined) return;
    // Lanes that are behind must not wait until no other one has records.
    this.#gathering.end();
    // If it fails, the other lanes go on. Members are told when there is nothing else to deliver.
    await this.#search(state).catch(() => {});
  }

  async #answer(poll: Poll, reading: Promise<Received>): Promise<void> {
    try {
      poll.resolve(await reading);
    } catch (error) {
      this.#answeredFromId = Number.POSITIVE_INFINITY;
      poll.reject(error);
    }
  }

  /** Reads the records of a delivery. */
  async #read(
    { member, bytesMax }: WaitingMember,
    delivered: Delivered,
    runs: readonly RecordRun[],
  ): Promise<Received> {
    const { reader } = this.#groups.replica;
    this.#answeredFromId = Math.min(this.#answeredFromId, delivered.deliveryId);
    const read = await readDelivered(reader, delivered, runs, bytesMax);
    return await this.#settleLeft(member, delivered, read);
  }

  /** Settles for the member what its answer lacks. @returns the answer */
  async #settleLeft(
    member: string,
    delivered: Delivered,
    { records, left }: ReadRecords,
  ): Promise<Received> {
    if (left.length > 0) {
      const command = { kind: "settle", group: this.#name, member, settlements: left } as const;
      await this.#groups.propose({ ...command, isReceive: false, sequence: 0 }, "settled");
      this.poke();
    }
    return records.parts.length > 0 ? { records, delivered, allSettled: false } : NOTHING_RECEIVED;
  }

  /**
   * Answers the calls that have waited long enough.
   * @param leftCount new records that are not delivered yet: the calls whose turn it is with them go on waiting
   */
  #answerLate(allSettled: boolean, leftCount = 0): void {
    const nowMs = this.#groups.clock.monotonicMs();
    let left = leftCount;
    for (const poll of this.#polls) {
      if (left > 0) left -= poll.recordsMax;
      else if (poll.untilMs <= nowMs) {
        this.#polls.delete(poll);
        poll.resolve({ records: NO_RECORDS, delivered: undefined, allSettled });
      }
    }
  }

  /** Until a record is appended or ready, or the time of a call is over. Whatever else changes the group pokes. */
  #wait(): void {
    const { clock, nowMs, replica } = this.#groups;
    // The time of gathering may have ended just now: what is there is delivered at once.
    if (this.#isPoked || this.#shouldGather) {
      const leftMs = this.#gathering.latestMs - clock.monotonicMs();
      const endGathering = () => this.#endGathering();
      this.#cancelTimer = clock.schedule(Math.max(1, Math.ceil(leftMs)), endGathering);
      this.#isGathering = true;
      return;
    }
    const { state } = this.#groups.group(this.#name);
    const startMs = clock.monotonicMs();
    // What was ready at the last look, and was not delivered, waits for others of its key.
    let delayMs = Math.min(state.soonestReadyMs(this.#lookedMs) - nowMs, LOOK_MS_MAX);
    if (this.#settleByMs !== undefined) delayMs = Math.min(delayMs, this.#settleByMs - startMs);
    for (const { untilMs } of this.#polls) delayMs = Math.min(delayMs, untilMs - startMs);
    this.#cancelTimer = clock.schedule(Math.max(1, Math.ceil(delayMs)), () => this.poke());
    if (state.halt !== undefined || !this.#groups.willReach(this.#name, state)) return;
    this.#stopWaiting = replica.waitingReaders.whenAppended(this.#scanner.seenOffset, this);
  }

  #endWait(): void {
    this.#isGathering = false;
    this.#stopWaiting();
    this.#cancelTimer();
    this.#stopWaiting = () => {};
    this.#cancelTimer = () => {};
  }
}

/** Records as a reader would find them from offset `from` on. Their append time is not known yet. */
function toRun({ bytes, starts, ends, count }: RecordSpans, from: number): RecordRun {
  const offsets = new Float64Array(count);
  for (let at = 0; at < count; at += 1) offsets[at] = from + at;
  return {
    ...{ bytes, count, offsets, resumeOffset: from + count },
    starts: starts instanceof Uint32Array ? starts : Uint32Array.from(starts),
    ends: ends instanceof Uint32Array ? ends : Uint32Array.from(ends),
    appendTimesUs: new Float64Array(count),
  };
}
