import assert from "node:assert/strict";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import {
  effectiveGroupSettings,
  type GroupSettings,
  ORDER_NONE,
  ORDER_PER_KEY,
  ORDER_TOTAL,
} from "../../../src/topics/definitions/settings.ts";
import { assertLanesFree, assertPicks } from "../../../src/topics/delivery/invariants.ts";
import { Isolation } from "../../../src/topics/delivery/isolation.ts";
import { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import { PendingSettlements } from "../../../src/topics/delivery/pending-settlements.ts";
import { type KeyTurn, Picker } from "../../../src/topics/delivery/picker.ts";
import {
  type GroupCommand,
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_POSTPONED,
  OUTCOME_RELEASED,
  OUTCOME_RENEWED,
  readGroupCommand,
  type Settlement,
  writeGroupCommand,
} from "../../../src/topics/groups/commands.ts";
import { listDeadLetters } from "../../../src/topics/groups/dead-letters/listing.ts";
import { checkPackedLetters } from "../../../src/topics/groups/dead-letters/restore-check.ts";
import type { Delivered, GroupState } from "../../../src/topics/groups/state.ts";
import { type GroupOutcome, GroupTable } from "../../../src/topics/groups/table.ts";
import { makeRandom } from "../../support/prng.ts";
import { MemoryLog } from "../delivery/memory-log.ts";

const GROUP = "g";
const IN_FLIGHT = 0;

interface Held {
  readonly deliveryId: number;
  readonly untilMs: number;
}

interface Member {
  readonly name: string;
  readonly takesOnePerLane: boolean;
  receiveSequence: number;
  settleSequence: number;
  readonly held: Map<number, Held>;
  /** Sent, and not known to be answered. */
  unsettled: readonly Settlement[] | undefined;
  isReceiving: boolean;
}

interface Entry {
  readonly bytes: Uint8Array;
  readonly term: number;
  readonly leaderMs: number;
  /** When it is applied. */
  readonly dueMs: number;
  readonly sentMs: number;
  readonly answer: (outcome: GroupOutcome) => void;
}

/** What happened in all worlds: a test that tests nothing shows here. */
export const counts = new Map<string, number>();
const count = (what: string, by = 1) => counts.set(what, (counts.get(what) ?? 0) + by);

/**
 * A group with members that work, fail and crash, leaders that change, answers that are lost and clocks that stand
 * still, all from a seed. Every entry is applied to two replicas, of which one is often made anew from a snapshot. It
 * checks after each entry what a group promises:
 *
 * - no record, and no key, is with two members within a lease
 * - the records of a key are delivered, and count as done, in order
 * - what was settled in vain is said; a repeated call settles once, and gets what is still its own
 * - limits hold, replicas agree, and in the end everything is done
 */
export class GroupWorld {
  readonly #random: () => number;
  readonly #settings: GroupSettings;
  readonly #log = new MemoryLog();
  readonly #table = new GroupTable();
  #replica = new GroupTable();
  #index = new LaneIndex();
  #isolation = new Isolation();
  /** When the cluster is upgraded to feature level 18. */
  readonly #upgradeMs: number;
  readonly #hasKeyTurns: boolean;
  #indexedRevision = 0;
  #nowMs = 1_000;
  #term = 1;
  #leaderMs = 0;
  #members: Member[] = [];
  #memberCount = 0;
  #pending: Entry[] = [];
  #isDelivering = false;
  #settling = new PendingSettlements();
  readonly #finished = new Set<number>();
  /** Who may believe to have a record, and until when. */
  readonly #believed = new Map<number, { readonly member: string; readonly untilMs: number }>();
  /** Answers by call. */
  readonly #answers = new Map<string, string>();
  /** Records that end the member that works on them. */
  readonly #poison = new Set<number>();
  #isQuiet = false;
  #firstKept = 0;
  /** Postponed records may be in flight again, beyond the limit on open records. */
  #postponedMax = 0;
  #isRewind = false;
  #moveTo = -1;
  #hasMoved = false;
  #token = { value: 0, member: "" };

  constructor(seed: number) {
    this.#random = makeRandom(seed * 7_919);
    this.#upgradeMs = [0, 0, 8_000, Number.POSITIVE_INFINITY][seed % 4] ?? 0;
    this.#hasKeyTurns = seed % 3 === 0;
    this.#settings = {
      expiriesMax: 1 + this.#below(3),
      order: [ORDER_PER_KEY, ORDER_PER_KEY, ORDER_TOTAL, ORDER_NONE][this.#below(4)] ?? 0,
      leaseMs: 200 + this.#below(800),
      attemptsMax: 1 + this.#below(5),
      retryDelayMs: this.#chance(0.3) ? 1_000 : this.#below(50),
      openMax: 5 + this.#below(40),
      deadLettersMax: 2 + this.#below(10),
      keysBehindMax: 1 + this.#below(12),
      continuesPastDeadLetters: Number(this.#chance(0.3)),
    };
    const settings = this.#settings;
    const create = {
      kind: "create-group",
      group: GROUP,
      topicsBefore: 0,
      offset: 0,
      settings,
    } as const;
    this.#propose(create);
    this.#applyDue(Number.POSITIVE_INFINITY);
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  #chance(share: number): boolean {
    return this.#random() < share;
  }

  #fail(text: string): never {
    assert.fail(`${text} at ${this.#nowMs} ms; ${JSON.stringify(this.#settings)}`);
  }

  get #hasQueueRules(): boolean {
    return this.#nowMs >= this.#upgradeMs;
  }

  get #state(): GroupState {
    return this.#table.get(GROUP)?.state ?? this.#fail("the group is gone");
  }

  get #dead(): number[] {
    return listDeadLetters(this.#state, 0, Number.POSITIVE_INFINITY).map(({ offset }) => offset);
  }

  #append(): void {
    // Few keys, and fewer lanes than keys: a shared lane must do no harm.
    const key = this.#below(12);
    if (this.#chance(0.02)) this.#poison.add(this.#log.nextOffset);
    const { order } = this.#settings;
    if (order === ORDER_TOTAL) this.#log.append(1, 1);
    else if (order === ORDER_NONE || key === 0) this.#log.append(0, 0);
    else this.#log.append(key, 1 + (key % 9));
  }

  #propose(command: GroupCommand, answer: Entry["answer"] = () => {}): void {
    const writer = new ByteWriter();
    writeGroupCommand(writer, { ...command, hasQueueRules: this.#hasQueueRules });
    const last = this.#pending.at(-1)?.dueMs ?? 0;
    this.#pending.push({
      bytes: writer.finish(),
      term: this.#term,
      leaderMs: Math.floor(this.#leaderMs),
      dueMs: Math.max(last, this.#nowMs + this.#below(15)),
      sentMs: this.#nowMs,
      answer,
    });
  }

  #applyDue(untilMs: number): void {
    while ((this.#pending[0]?.dueMs ?? Number.POSITIVE_INFINITY) <= untilMs) {
      const [entry] = this.#pending.splice(0, 1);
      if (entry === undefined) return;
      entry.answer(this.#apply(entry));
    }
  }

  #apply({ bytes, term, leaderMs: atMs, sentMs }: Entry): GroupOutcome {
    const command = readGroupCommand(new ByteReader(bytes));
    const wasMoving = this.#table.get(GROUP)?.state.isMoving === true;
    const position = this.#table.get(GROUP)?.state.position ?? 0;
    const dead = new Set(this.#table.get(GROUP) === undefined ? [] : this.#dead);
    const outcome = this.#table.apply(command, { term, atMs }, 0);
    const other = this.#replica.apply(readGroupCommand(new ByteReader(bytes)), { term, atMs }, 0);
    assert.equal(JSON.stringify(other.kind), JSON.stringify(outcome.kind));
    const isNewMove = command.kind === "move-group" || command.kind === "rewind-group";
    if (isNewMove) {
      this.#isRewind = command.kind === "rewind-group";
      this.#moveTo = this.#isRewind ? Math.min(command.offset, position) : command.offset;
    }
    const isMove = wasMoving || isNewMove;
    this.#hasMoved = isMove && !this.#state.isMoving;
    this.#check(command, outcome, sentMs, dead);
    if (this.#hasMoved) this.#moved();
    this.#checkLimits();
    if (this.#chance(0.1)) this.#compare();
    return outcome;
  }

  /** The state counts what is below the position, unfinished and not open. A count in the log finds the same. */
  #checkPassed(): void {
    const state = this.#state;
    const range = state.passed.rangeBelow(state.position);
    const run = this.#log.run(0, state.position);
    let expected = 0;
    let counted = 0;
    for (let offset = this.#firstKept; offset < state.position; offset += 1) {
      if (!this.#finished.has(offset) && state.recordAt(offset) === undefined) expected += 1;
      const first = range.firstOffsets.get(this.#log.laneAt(run, offset));
      if (first !== undefined && offset >= first) counted += 1;
    }
    if (state.passed.count === undefined) range.report(counted);
    if (state.passed.count !== expected || counted !== expected) {
      this.#fail(`${expected} records are passed, not ${state.passed.count} or ${counted}`);
    }
  }

  /** Retention removes records: a command of the topic. */
  #trim(before: number): void {
    const wasMoving = this.#state.isMoving;
    this.#table.trim(before);
    this.#replica.trim(before);
    this.#firstKept = Math.max(this.#firstKept, before);
    if (wasMoving && !this.#state.isMoving) this.#moved();
    for (let offset = 0; offset < before; offset += 1) this.#finished.add(offset);
    this.#checkLimits();
  }

  #moved(): void {
    count("moves");
    const to = Math.max(this.#moveTo, this.#firstKept);
    for (let offset = 0; offset < this.#log.nextOffset; offset += 1) {
      if (offset >= to) this.#finished.delete(offset);
      else if (!this.#isRewind && this.#state.recordAt(offset) === undefined)
        this.#finished.add(offset);
    }
  }

  #compare(): void {
    this.#checkPassed();
    checkPackedLetters(this.#state);
    const bytes = encoded(this.#table);
    assert.deepEqual(encoded(this.#replica), bytes, "replicas differ");
    // From now on the follower is one that came from a snapshot.
    this.#replica = GroupTable.decode(new ByteReader(bytes));
    assert.deepEqual(encoded(this.#replica), bytes, "a snapshot is not the state");
    assert.deepEqual(indexesOf(this.#table), indexesOf(this.#replica), "an index is out of date");
  }

  #checkLimits(): void {
    const { inFlight, waiting, deadLetterCount: dead, behind, settings } = this.#state;
    const { openMax, deadLettersMax, keysBehindMax } = settings;
    const postponed = this.#state.openRecords().filter(({ isPostponed }) => isPostponed).length;
    if (this.#state.openCount !== inFlight + waiting - postponed) this.#fail("wrong open count");
    this.#postponedMax = Math.max(this.#postponedMax, postponed);
    const openCount = inFlight + waiting + dead - this.#postponedMax;
    if (openCount > openMax + deadLettersMax - 1) this.#fail("too many open records");
    if (behind > keysBehindMax + this.#postponedMax) this.#fail("too many keys behind");
    if (Math.min(inFlight, waiting, dead, behind) < 0) this.#fail("negative counts");
    if (inFlight > openMax + this.#postponedMax) this.#fail("too many records in flight");
    if (this.#state.suspects.deliveries.size > 0) count("suspects");
    if (this.#state.limitedBehind < behind) count("exempt keys");
  }

  #check(
    command: GroupCommand,
    outcome: GroupOutcome,
    sentMs: number,
    dead: ReadonlySet<number>,
  ): void {
    if (outcome.kind === "refused") this.#fail(`refused: ${outcome.reason}`);
    if (command.kind === "skip-dead-letters") {
      for (const offset of command.offsets) if (dead.has(offset)) this.#finished.add(offset);
    } else if (command.kind === "settle" && outcome.kind === "settled") {
      const { leaseEndMs: _, ...answer } = outcome.settled;
      const id = `${command.member} settles ${command.sequence}`;
      const text = JSON.stringify(answer);
      const before = this.#answers.get(id);
      this.#answers.set(id, text);
      if (before !== undefined) assert.equal(text, before, "a repetition is answered differently");
      else this.#checkSettled(command.member, command.settlements, new Set(answer.lost), sentMs);
    } else if (command.kind === "deliver" && outcome.kind === "delivered") {
      if (outcome.delivered === undefined) count("stale picks");
      const all = new Set((outcome.delivered ?? []).flatMap(({ offsets }) => offsets));
      for (const [at, delivered] of (outcome.delivered ?? []).entries()) {
        const member = command.recipients[at]?.member ?? "";
        if (delivered.offsets.length > 0) this.#checkDelivered(member, delivered, all, sentMs);
      }
    }
  }

  #checkSettled(
    member: string,
    settlements: readonly Settlement[],
    lost: ReadonlySet<number>,
    sentMs: number,
  ): void {
    count("lost", lost.size);
    for (const { offsets, outcome } of settlements) {
      for (const offset of offsets) {
        if (lost.has(offset)) continue;
        if (outcome === OUTCOME_RENEWED) {
          const belief = this.#believed.get(offset);
          if (belief?.member !== member) continue;
          this.#believed.set(offset, { member, untilMs: sentMs + this.#leaseMs });
        } else if (outcome === OUTCOME_DONE) {
          this.#finished.add(offset);
          const earlier = this.#hasMoved ? undefined : this.#unfinishedBefore(offset);
          if (earlier !== undefined) this.#fail(`${offset} counts as done before ${earlier}`);
        }
      }
    }
  }

  get #leaseMs(): number {
    return effectiveGroupSettings(this.#settings).leaseMs;
  }

  #checkDelivered(
    member: string,
    { offsets, attempts, fencingToken }: Delivered,
    all: ReadonlySet<number>,
    sentMs: number,
  ): void {
    count("delivered", offsets.length);
    if (this.#state.settings.paused === 1) this.#fail("a paused group delivers");
    for (const record of offsets.flatMap((offset) => this.#state.recordAt(offset) ?? [])) {
      const { limit } = this.#state.suspects.of(record);
      if (limit > 0 && offsets.length > limit) this.#fail(`${record.offset} is not isolated`);
    }
    if (attempts.some((attempt) => attempt > 1)) count("again");
    if (this.#members.find(({ name }) => name === member)?.takesOnePerLane) {
      const lanes = offsets.flatMap((offset) => this.#state.recordAt(offset)?.lane || []);
      if (new Set(lanes).size < lanes.length) this.#fail(`${member} has two records of a lane`);
      count("one per lane", lanes.length);
    }
    for (const offset of offsets) {
      if (offset < this.#firstKept) this.#fail(`${offset} was removed`);
      if (this.#finished.has(offset)) this.#fail(`${offset} is done and delivered`);
      const belief = this.#believed.get(offset);
      if (belief !== undefined && belief.member !== member && belief.untilMs > sentMs) {
        this.#fail(`${offset} is with ${belief.member} until ${belief.untilMs}, and ${member}`);
      }
      this.#believed.set(offset, { member, untilMs: sentMs + this.#leaseMs });
      const key = this.#log.keys[offset] ?? 0;
      if (key === 0) continue;
      if (this.#settings.continuesPastDeadLetters === 0) this.#checkKey(key, member, sentMs);
      const earlier = this.#unfinishedBefore(offset, all);
      if (earlier !== undefined) this.#fail(`${offset} is delivered before ${earlier} is done`);
    }
    if (this.#settings.order !== ORDER_TOTAL) return;
    const { value, member: holder } = this.#token;
    const isSame = fencingToken === value && member === holder;
    if (!isSame && fencingToken <= value) this.#fail(`${member} has the token of ${holder}`);
    this.#token = { value: fencingToken, member };
  }

  /** An earlier record of the same key that is in the way, if the state is wrong. */
  #unfinishedBefore(offset: number, except: ReadonlySet<number> = new Set()): number | undefined {
    const key = this.#log.keys[offset] ?? 0;
    const isPassed = this.#settings.continuesPastDeadLetters === 1;
    const dead = new Set(isPassed ? this.#dead : []);
    for (let earlier = 0; earlier < offset && key > 0; earlier += 1) {
      if (this.#log.keys[earlier] !== key || except.has(earlier) || this.#finished.has(earlier)) {
        continue;
      }
      // It was dead-lettered and let its key go on, and may have been retried since.
      if (dead.has(earlier) || (isPassed && this.#state.recordAt(earlier)?.lane === 0)) continue;
      return earlier;
    }
    return undefined;
  }

  /** Nobody else works on a record of this key. */
  #checkKey(key: number, member: string, sentMs: number): void {
    for (const [offset, belief] of this.#believed) {
      if (belief.untilMs <= sentMs) this.#believed.delete(offset);
      else if (belief.member !== member && this.#log.keys[offset] === key) {
        this.#fail(`key ${key} is with ${belief.member} and ${member}`);
      }
    }
  }

  /** As `Dispatcher` does it: one delivery at a time, sometimes for several members. */
  #deliver(): void {
    const state = this.#state;
    if (this.#isDelivering || state.halt === "moving" || state.halt === "dead-letters") return;
    const waiting = this.#members.filter(({ isReceiving, name, receiveSequence }) => {
      return isReceiving && state.members.receivedSequence(name) < receiveSequence;
    });
    if (this.#indexedRevision !== state.revision) this.#index.clear();
    this.#indexedRevision = state.revision;
    const wanting = waiting.map(({ name: member, receiveSequence: sequence, takesOnePerLane }) => {
      return { member, sequence, takesOnePerLane, recordsMax: 1 + this.#below(12), bytesMax: 1 };
    });
    const nowMs = this.#table.nowMs({ term: this.#term, atMs: Math.floor(this.#leaderMs) });
    const picker = new Picker(
      state,
      this.#index,
      this.#settling,
      nowMs,
      wanting,
      this.#isolation.begin(state, nowMs),
      this.#chance(0.2) ? 1 + this.#below(3) : undefined,
      (["suspects", "retries", "firstAttempts"] as const)[this.#below(3)],
      this.#hasKeyTurns ? this.#keyTurn() : undefined,
    );
    while (picker.wantsMore && picker.to < this.#log.nextOffset) {
      const end = Math.min(this.#log.nextOffset, picker.to + 1 + this.#below(30));
      picker.scan(this.#log.run(picker.to, end), this.#log.laneAt);
    }
    const picked = picker.finish(GROUP, this.#log.nextOffset);
    if (picked === undefined) {
      this.#log.teach(this.#index, state.position, 1 + this.#below(30));
      return;
    }
    // The leader's assertions must accept every delivery that the picker makes.
    const runs = [this.#log.run(state.position, this.#log.nextOffset)];
    assertPicks(picked.command, state, runs, this.#log.laneAt);
    assertLanesFree(picked.command, state, this.#settling);
    this.#isDelivering = true;
    const [{ term }, sentMs] = [{ term: this.#term }, this.#nowMs];
    this.#propose(picked.command, (outcome) => {
      if (this.#term !== term || outcome.kind !== "delivered") return;
      this.#isDelivering = false;
      const taken = (outcome.delivered ?? []).reduce((sum, one) => sum + one.offsets.length, 0);
      if (taken < picked.recordCount) this.#index.clear();
      if (outcome.delivered !== undefined) this.#indexedRevision = this.#state.revision;
      for (const [at, delivered] of (outcome.delivered ?? []).entries()) {
        const { member, sequence } = picked.recipients[at] ?? { member: "", sequence: 0 };
        if (delivered.offsets.length === 0) continue;
        this.#answers.set(`${member} receives ${sequence}`, JSON.stringify(delivered.offsets));
        // The answer may be lost: then the member calls again with the same number.
        if (this.#isQuiet || !this.#chance(0.1)) this.#receive(member, sequence, delivered, sentMs);
      }
    });
  }

  /** Any turn must keep the promises, not only those that `KeyTurns` would choose. */
  #keyTurn(): KeyTurn {
    count("turns of keys");
    return {
      byAgeMax: this.#below(3),
      isScanFirst: this.#chance(0.5),
      mayWaitForScan: this.#chance(0.5),
      served: { has: () => this.#chance(0.5) },
      yieldingMax: this.#below(6),
    };
  }

  #receive(name: string, sequence: number, delivered: Delivered, sentMs: number): void {
    const member = this.#members.find((one) => one.name === name);
    if (member?.receiveSequence !== sequence) return;
    member.isReceiving = false;
    const held = { deliveryId: delivered.deliveryId, untilMs: sentMs + this.#leaseMs };
    for (const offset of delivered.offsets) member.held.set(offset, held);
  }

  /** The call of a member that has nothing: the first try, or a repetition. */
  #call(member: Member): void {
    if (!member.isReceiving) member.receiveSequence += 1;
    member.isReceiving = true;
    const { name, receiveSequence: sequence } = member;
    if (this.#state.members.receivedSequence(name) !== sequence) {
      this.#deliver();
      return;
    }
    count("repeated");
    const delivered = this.#state.lastDelivery(name) ?? this.#fail("an answer is forgotten");
    const first = JSON.parse(this.#answers.get(`${name} receives ${sequence}`) ?? "[]") as number[];
    const others = first.filter((offset) => !delivered.offsets.includes(offset));
    const isOwn = delivered.offsets.every((offset) => first.includes(offset));
    const isMissing = others.some((offset) => {
      const record = this.#state.recordAt(offset, delivered.deliveryId);
      return record?.status === IN_FLIGHT && record.deliveryId === delivered.deliveryId;
    });
    if (first.length > 0 && (!isOwn || isMissing)) this.#fail("a repeated call gets others");
    // Its lease has begun with the first try.
    this.#receive(name, sequence, delivered, this.#nowMs - this.#leaseMs);
  }

  /** What a member does with what it has, in order; sometimes badly. */
  #work(member: Member): void {
    if (member.unsettled !== undefined) {
      if (this.#chance(0.2) || this.#isQuiet) this.#settle(member, member.unsettled);
      return;
    }
    if (member.held.size === 0) {
      this.#call(member);
      return;
    }
    const offsets = [...member.held.keys()].sort((left, right) => left - right);
    const first = offsets[0] ?? 0;
    if (this.#poison.has(first) && !this.#isQuiet) {
      this.#crash(member);
      return;
    }
    const { deliveryId } = member.held.get(first) ?? { deliveryId: 0 };
    const isDone = this.#isQuiet || this.#chance(0.8);
    const outcome = isDone ? OUTCOME_DONE : 1 + this.#below(6);
    let some = offsets.slice(0, 1 + this.#below(offsets.length));
    if (some.some((offset) => this.#poison.has(offset)) && !this.#isQuiet) some = [first];
    // A member that does not keep the order itself.
    if (!this.#isQuiet && this.#chance(0.03)) some = offsets.slice(-1);
    const endsKey = [
      OUTCOME_RELEASED,
      OUTCOME_POSTPONED,
      OUTCOME_FAILED,
      OUTCOME_DEAD_LETTER,
    ].includes(outcome);
    if (endsKey) some = some.slice(0, 1);
    for (const offset of outcome === OUTCOME_RENEWED ? [] : some) this.#letGo(member, offset);
    const [offset = 0] = some;
    const key = this.#log.keys[offset];
    for (const later of endsKey ? offsets : []) {
      // The contract: those behind it in its key go with it.
      if (later > offset && this.#isSameLane(key, this.#log.keys[later]))
        this.#letGo(member, later);
    }
    const delayMs = this.#chance(0.5) ? this.#below(300) : undefined;
    member.unsettled = [{ deliveryId, offsets: some, outcome, delayMs, reason: "because" }];
    member.settleSequence += 1;
    this.#settle(member, member.unsettled);
  }

  /** Keys above 8 share a lane with others. */
  #isSameLane(key = 0, other = 0): boolean {
    return key > 0 && other > 0 && key % 9 === other % 9;
  }

  #letGo(member: Member, offset: number): void {
    member.held.delete(offset);
    if (this.#believed.get(offset)?.member === member.name) this.#believed.delete(offset);
  }

  #settle(member: Member, settlements: readonly Settlement[]): void {
    const { name, settleSequence: sequence } = member;
    const pending = this.#settling;
    pending.add(settlements);
    const command = { kind: "settle", group: GROUP, member: name, isReceive: false } as const;
    this.#propose({ ...command, sequence, settlements }, (outcome) => {
      pending.delete(settlements);
      if (outcome.kind !== "settled" || (!this.#isQuiet && this.#chance(0.1))) return;
      if (sequence !== member.settleSequence) return;
      member.unsettled = undefined;
      for (const offset of outcome.settled.lost) member.held.delete(offset);
    });
  }

  #crash(member: Member): void {
    count("crashes");
    this.#members = this.#members.filter((other) => other !== member);
  }

  #failOver(): void {
    count("fail-overs");
    // Of what was on its way some was committed, and nobody was told.
    const kept = this.#below(this.#pending.length + 1);
    for (const entry of this.#pending.splice(0).slice(0, kept)) this.#apply(entry);
    this.#term += 1;
    this.#leaderMs = this.#below(1_000_000);
    this.#isDelivering = false;
    this.#settling = new PendingSettlements();
    this.#index = new LaneIndex();
    this.#isolation = new Isolation();
    this.#propose({ kind: "tick" });
  }

  #step(): void {
    const passedMs = 1 + this.#below(20);
    this.#nowMs += passedMs;
    // A monotonic clock may stand still while a machine sleeps; it never runs ahead.
    if (this.#isQuiet || !this.#chance(0.02)) this.#leaderMs += passedMs;
    this.#applyDue(this.#nowMs);
    while (this.#members.length < 4) {
      this.#memberCount += 1;
      this.#members.push({
        name: `m${this.#memberCount}`,
        takesOnePerLane: this.#chance(0.4),
        receiveSequence: 0,
        settleSequence: 0,
        held: new Map(),
        unsettled: undefined,
        isReceiving: false,
      });
    }
    const member = this.#members[this.#below(this.#members.length)];
    if (member !== undefined && (this.#isQuiet || this.#chance(0.7))) this.#work(member);
    if (this.#state.needsClock && this.#chance(0.1)) this.#propose({ kind: "tick" });
    const dead = this.#dead;
    if (dead.length > 0 && this.#chance(0.03)) {
      const kind = this.#chance(0.5) ? "retry-dead-letters" : "skip-dead-letters";
      const offsets = dead.slice(0, 1 + this.#below(dead.length));
      this.#propose({ kind, group: GROUP, offsets });
    }
    if (this.#state.strandedCount > 0 && this.#chance(0.1)) {
      count("left behind");
      this.#propose({ kind: "leave-behind", group: GROUP });
    }
    if (this.#hasQueueRules && this.#chance(0.05)) this.#packOrUnpack();
    const { paused } = this.#state.settings;
    if (paused === 1 ? this.#chance(0.05) : !this.#isQuiet && this.#chance(0.002)) {
      count("pauses");
      this.#propose({
        kind: "update-group",
        group: GROUP,
        changes: { paused: 1 - paused },
        cleared: [],
      });
    }
    if (this.#isQuiet) return;
    if (this.#chance(0.5)) this.#append();
    if (member !== undefined && this.#chance(0.01)) this.#crash(member);
    if (this.#chance(0.01)) this.#failOver();
    if (this.#chance(0.002)) {
      const offset = this.#below(this.#log.nextOffset + 1);
      const kind = this.#hasQueueRules && offset % 3 > 0 ? "rewind-group" : "move-group";
      this.#propose({ kind, group: GROUP, offset });
    }
    if (this.#chance(0.003)) {
      const before = Math.max(0, this.#state.position - 20 + this.#below(30));
      this.#trim(before % (this.#log.nextOffset + 1));
    }
  }

  /** It does so at any time, and far more often than a leader. */
  #packOrUnpack(): void {
    const { packed, unpackedLetters, openCount, behind, halt, settings } = this.#state;
    const hasRoom =
      openCount < settings.openMax && behind < settings.keysBehindMax && halt !== "dead-letters";
    if (packed.pendingCount > 0 && hasRoom && this.#pending.length === 0) {
      count("unpacked");
      this.#propose({ kind: "unpack-dead-letters", group: GROUP, count: 1 });
    } else if (unpackedLetters.size > 0) {
      const limits = { rowBytes: 2 ** 30, failureBytes: this.#below(200) };
      this.#propose({ kind: "pack-dead-letters", group: GROUP, ...limits });
    }
  }

  get #isOver(): boolean {
    const isDone = this.#finished.size === this.#log.nextOffset;
    return isDone && !this.#state.needsClock && this.#state.deadLetterCount === 0;
  }

  run(): void {
    for (let step = 0; step < 1_500; step += 1) this.#step();
    this.#isQuiet = true;
    for (let step = 0; step < 30_000 && !this.#isOver; step += 1) this.#step();
    if (!this.#isOver) {
      const { position, inFlight, waiting, deadLetterCount: dead, behind } = this.#state;
      const left = JSON.stringify({ position, inFlight, waiting, dead, behind });
      this.#fail(`not over: ${this.#finished.size} of ${this.#log.nextOffset}, ${left}`);
    }
    this.#compare();
    count("records", this.#log.nextOffset);
  }
}

/** What a state maintains step by step, and a restored one derives at once. */
function indexesOf(table: GroupTable) {
  const state = table.get(GROUP)?.state ?? assert.fail("the group is gone");
  const { lanes, suspects, timers } = state;
  const sets = [state.readyUnordered, suspects.waiting, timers.due(Number.MAX_SAFE_INTEGER)];
  return [
    [state.limitedBehind, lanes.stalledCount, lanes.hasFree, state.soonestReadyMs(state.nowMs)],
    [lanes.readyOpen, lanes.readyPassed],
    new Map(Array.from(suspects.deliveries, ([id, delivery]) => [id, delivery.count])),
    sets.map((records) => new Set(Array.from(records, ({ offset }) => offset))),
  ];
}

function encoded(table: GroupTable): Uint8Array {
  const writer = new ByteWriter();
  table.encode(writer);
  return writer.finish();
}
