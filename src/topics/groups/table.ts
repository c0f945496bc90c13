import { type ByteReader, type ByteWriter, NewerFormatError } from "../../base/bytes.ts";
import { assert } from "../../base/errors.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import { IDS_LOST_MAX, idBaseAfter } from "../definitions/id-base.ts";
import {
  effectiveGroupSettings,
  GROUP_SETTING_TABLE,
  type GroupSettings,
  hasQuota,
} from "../definitions/settings.ts";
import type {
  CreateGroupCommand,
  GroupCommand,
  Settlement,
  TransactionSettlement,
} from "./commands.ts";
import { changeJob, deliverJobs, type JobChanged, startLedger } from "./jobs/changes.ts";
import { oldestOpenOf } from "./lag.ts";
import { exceededBy, GROUPS_MAX, RESERVED_MAX, SharedLimits } from "./shared-limits.ts";
import {
  type Delivered,
  type GroupCounters,
  GroupState,
  type Pruning,
  type Settled,
} from "./state.ts";
import { forBackup, readGroupState, writeGroupState } from "./state-format.ts";
import { readSections, writeSections } from "./state-sections.ts";
import { planSettlement } from "./strict-settlement.ts";

/** A topic issues fewer fencing tokens between its last backup and its loss. */
const TOKENS_LOST_MAX = 2 ** 24;

/** Each of the first million topics can issue this many fencing tokens before it reaches those of the next topic. */
const TOKENS_PER_TOPIC = 2 ** 32;
const EARLY_TOPICS = 2 ** 20;

/** A consumer group. */
export interface Group {
  readonly name: string;
  readonly createTimeUs: number;
  readonly settings: GroupSettings;
  readonly state: GroupState;
}

/** When a leader created an entry. Readings of its monotonic clock are comparable only within its term. */
export interface LeaderClock {
  readonly term: number;
  readonly atMs: number;
}

/** For commands that build the first state of a partition, before it has a leader. */
export const NO_CLOCK: LeaderClock = { term: 0, atMs: 0 };

/** The outcome of a {@link GroupCommand}. */
export type GroupOutcome =
  | { readonly kind: "group-changed"; readonly group: Group }
  | { readonly kind: "group-deleted" }
  | { readonly kind: "ticked" }
  | { readonly kind: "settled"; readonly settled: Settled }
  /** `delivered` has what each recipient got. It is undefined if the picks were stale, and nothing has changed. */
  | { readonly kind: "delivered"; readonly delivered: readonly Delivered[] | undefined }
  | { readonly kind: "released"; readonly count: number }
  | JobChanged
  | Refusal;

/**
 * The consumer groups of one topic. The table is a part of `PartitionState`, and is deterministic like it.
 *
 * Leases and delays are measured by *the groups' clock*. Each entry with a command of a consumer group has a reading of
 * the leader's monotonic clock, and the table adds the time since the previous such entry of the same term. The clock
 * therefore never runs ahead of real time: a failover extends a lease, and a jump of the wall clock cannot shorten one.
 */
export class GroupTable {
  readonly #counters: GroupCounters = {
    nowMs: 0,
    lastDeliveryId: 0,
    lastFencingToken: 0,
    countDeferred: () => this.deferredCount,
  };
  #clock: LeaderClock = { term: 0, atMs: 0 };
  /** Invariant: the map is sorted by name. */
  #groups = new Map<string, Group>();
  /** The consumer groups in which a lease or a retry delay may be running. A command costs nothing in the others. */
  #timed = new Set<Group>();
  #hasQuota = false;
  readonly limits = new SharedLimits();

  /** Whether a consumer group has a concurrency or rate limit. Every append to a partitioned topic asks. */
  get hasQuota(): boolean {
    return this.#hasQuota;
  }

  get isEmpty(): boolean {
    return this.#groups.size === 0;
  }

  /** The number of deferred changes of jobs in all consumer groups. A request to cancel a running job may become one. */
  get deferredCount(): number {
    let count = 0;
    for (const { state } of this.#groups.values())
      count += state.jobs.deferred.size + state.cancelRequests.size;
    return count;
  }

  /** Whether no command of a consumer group was ever applied. An unused table is not stored. */
  get isUnused(): boolean {
    // A restore resets the clock, and keeps the counters of groups that were deleted.
    return this.isEmpty && this.#clock.term === 0 && this.#counters.lastDeliveryId === 0;
  }

  get counters(): Readonly<GroupCounters> {
    return this.#counters;
  }

  get(name: string): Group | undefined {
    return this.#groups.get(name);
  }

  /** Returns the consumer groups, sorted by name. */
  all(): IterableIterator<Group> {
    return this.#groups.values();
  }

  /** Returns the time that the groups' clock would show after an entry with this reading. */
  nowMs({ term, atMs }: LeaderClock): number {
    const { nowMs } = this.#counters;
    return term === this.#clock.term ? nowMs + Math.max(0, atMs - this.#clock.atMs) : nowMs;
  }

  /** Returns the time since the leader of that term last advanced the clock, or undefined if it never has. */
  sinceMoved({ term, atMs }: LeaderClock): number | undefined {
    return term === this.#clock.term ? atMs - this.#clock.atMs : undefined;
  }

  /** Whether a lease or a retry delay may be running. */
  get needsClock(): boolean {
    return this.#timed.size > 0;
  }

  /** Returns a time before which no lease expires. Without leases, it is the first end of a retry delay after `nowMs`. */
  soonestEndMs(nowMs: number): number {
    let leaseEndMs = Number.POSITIVE_INFINITY;
    for (const { state } of this.#timed) {
      leaseEndMs = Math.min(leaseEndMs, state.soonestLeaseEndMs);
    }
    if (leaseEndMs < Number.POSITIVE_INFINITY) return leaseEndMs;
    let readyMs = Number.POSITIVE_INFINITY;
    for (const { state } of this.#timed) {
      readyMs = Math.min(readyMs, state.soonestReadyMs(nowMs));
    }
    return readyMs;
  }

  /** The lowest offset that `offsetOf` returns for a consumer group that holds retention, if there is one. */
  heldFrom(offsetOf: (state: GroupState) => number): number | undefined {
    return this.#finishedBy((state) =>
      state.settings.holdsRetention === 1 ? offsetOf(state) : undefined,
    );
  }

  /** The names of the consumer groups that hold retention, and for which `heldFrom` is below an offset. */
  holdersBelow(offset: number, heldFrom: (state: GroupState) => number): string[] {
    return [...this.#groups].flatMap(([name, { state }]) =>
      state.settings.holdsRetention === 1 && heldFrom(state) < offset ? name : [],
    );
  }

  /** The offset below which all consumer groups have finished, or undefined if there is no consumer group. */
  get finishedTo(): number | undefined {
    return this.#finishedBy(oldestOpenOf);
  }

  #finishedBy(oldestOf: (state: GroupState) => number | undefined): number | undefined {
    let to: number | undefined;
    for (const { state } of this.#groups.values()) {
      const oldest = oldestOf(state);
      if (oldest !== undefined) to = Math.min(to ?? oldest, oldest);
    }
    return to;
  }

  apply(
    command: GroupCommand,
    clock: LeaderClock,
    clockUs: number,
    holds?: GroupCounters["holds"],
    ids?: GroupCounters["ids"],
  ): GroupOutcome {
    this.#counters.holds = holds;
    this.#counters.ids = ids;
    this.#counters.nowMs = this.nowMs(clock);
    this.#clock = clock;
    if (command.hasQueueRules && !this.#counters.hasQueueRules) {
      this.#counters.hasQueueRules = true;
      this.#reset();
    }
    this.#counters.failures = command.storesFailures
      ? { timeUs: clockUs, groupCount: this.#groups.size }
      : undefined;
    this.#counters.renewsBatches = command.renewsBatches === true;
    this.#counters.sharerCount = Math.max(1, this.#groups.size * (command.partitionCount ?? 1));
    for (const group of this.#timed) {
      group.state.noteTime(clockUs);
      group.state.endDelays();
      if (group.state.soonestLeaseEndMs > this.#counters.nowMs) continue;
      group.state.endLeases();
      this.#changed(group);
    }
    const outcome = this.#apply(command, clockUs);
    if (command.kind !== "tick") this.#groups.get(command.group)?.state.noteTime(clockUs);
    this.limits.update(this.#groups);
    return outcome;
  }

  /** Settles all records of a transaction as done, or none. The groups' clock does not advance. */
  finish(settlement: TransactionSettlement): Refusal | undefined {
    const { group } = settlement;
    const state = this.#groups.get(group)?.state;
    if (state === undefined) return refuse("GROUP_NOT_FOUND", { group });
    const settlements = planSettlement(state, settlement);
    if (!Array.isArray(settlements)) return refuse("LEASE_LOST", { group, ...settlements });
    const call = { group, member: "", isReceive: false, sequence: 0, settlements };
    const outcome = this.#apply({ kind: "settle", ...call }, 0);
    const isWhole = outcome.kind === "settled" && outcome.settled.lostCount === 0;
    assert(isWhole, "A transaction has settled only some of its records");
    this.limits.update(this.#groups);
    return undefined;
  }

  /** See `GroupState.resume`. The groups' clock does not advance. */
  resume(group: Group, deliveries: readonly Settlement[]): void {
    for (const records of deliveries) group.state.resume(records);
    this.#changed(group);
    this.limits.update(this.#groups);
  }

  #apply(command: GroupCommand, clockUs: number): GroupOutcome {
    if (command.kind === "tick") return { kind: "ticked" };
    if (command.kind === "create-group") return this.#create(command, clockUs);
    const group = this.#groups.get(command.group);
    if (group === undefined) return refuse("GROUP_NOT_FOUND", { group: command.group });
    if (group.state.hasQueueRules && !group.state.jobs.isStarted) startLedger(group.state);
    const outcome = this.#change(group, command, clockUs);
    group.state.jobs.limit(this.#groups.size);
    group.state.moveIfIdle();
    if (this.#groups.get(group.name) === group) this.#changed(group);
    else this.#reset();
    return outcome;
  }

  #change(
    group: Group,
    command: Exclude<GroupCommand, CreateGroupCommand | { readonly kind: "tick" }>,
    clockUs: number,
  ): GroupOutcome {
    const { state } = group;
    switch (command.kind) {
      case "settle": {
        const settled = state.settle(command);
        if (settled !== undefined) return { kind: "settled", settled };
        const { member, sequence } = command;
        const metadata = { group: group.name, member, sequence: `${sequence}` };
        return refuse("CALL_SUPERSEDED", metadata);
      }
      case "deliver":
        return { kind: "delivered", delivered: deliverJobs(state, command, clockUs) };
      case "change-job":
        return changeJob(state, command, clockUs, this);
      case "update-group": {
        const settings = GROUP_SETTING_TABLE.change(
          group.settings,
          command.changes,
          command.cleared,
        );
        const refusal = this.#refusalOf(group.name, settings, command.mayOversubscribe);
        if (refusal !== undefined) return refusal;
        const changed = { ...group, settings };
        this.#groups.set(group.name, changed);
        return { kind: "group-changed", group: changed };
      }
      case "delete-group":
        this.#groups.delete(group.name);
        return { kind: "group-deleted" };
      case "take-over":
        state.takeOver(command.outcomes);
        return { kind: "group-changed", group };
      case "end-handover":
        state.endHandover();
        return { kind: "group-changed", group };
      case "leave-behind":
        state.leaveBehind();
        return { kind: "group-changed", group };
      case "pack-dead-letters":
        state.pack(command);
        return { kind: "group-changed", group };
      case "unpack-dead-letters":
        state.unpack(command.count);
        return { kind: "group-changed", group };
      case "move-group":
      case "rewind-group":
        state.move(
          command.offset,
          command.kind === "rewind-group",
          command.keepsTimes ? clockUs : undefined,
        );
        return { kind: "group-changed", group };
      default: {
        const { kind, offsets } = command;
        const isAgain = kind === "retry-dead-letters" || kind === "retry-failed";
        const includesRetrying = kind === "retry-failed" || kind === "skip-failed";
        return { kind: "released", count: state.release(offsets, isAgain, includesRetrying) };
      }
    }
  }

  #create(command: CreateGroupCommand, clockUs: number) {
    const { group: name, topicsBefore, offset, settings, idBase = 0 } = command;
    if (this.#groups.has(name)) return refuse("GROUP_EXISTS", { group: name });
    const refusal = this.#refusalOf(name, settings, command.mayOversubscribe);
    if (refusal !== undefined) return refusal;
    const counters = this.#counters;
    counters.lastFencingToken = Math.max(counters.lastFencingToken, tokensBefore(topicsBefore));
    counters.lastDeliveryId = Math.max(counters.lastDeliveryId, idBase);
    const state = GroupState.create(effectiveGroupSettings(settings), offset, counters);
    const group: Group = { name, createTimeUs: clockUs, settings, state };
    const all = [...this.#groups.values(), group];
    if (state.hasQueueRules) state.jobs.start(offset, "before-start");
    for (const one of all) one.state.jobs.limit(all.length);
    all.sort((left, right) => (left.name < right.name ? -1 : 1));
    this.#groups = new Map(all.map((one) => [one.name, one]));
    this.#reset();
    return { kind: "group-changed", group } as const;
  }

  /** Returns a refusal if a consumer group with these settings would exceed the topic's limits. */
  #refusalOf(name: string, settings: GroupSettings, mayOversubscribe = false): Refusal | undefined {
    const others = [...this.#groups.values()].filter((group) => group.name !== name);
    if (others.length >= GROUPS_MAX) return refuseLimit("groups", GROUPS_MAX);
    if (mayOversubscribe) return undefined;
    const all = [settings, ...others.map((group) => group.settings)];
    const limit = exceededBy(all.map(effectiveGroupSettings));
    return limit && refuseLimit(limit, RESERVED_MAX[limit]);
  }

  /** Notes that a consumer group has changed. */
  #changed(group: Group): void {
    if (group.state.needsClock) this.#timed.add(group);
    else this.#timed.delete(group);
    this.limits.count(group);
  }

  /** Derives everything again, after the set of consumer groups or their settings have changed. */
  #reset(): void {
    this.#timed = new Set([...this.#groups.values()].filter(({ state }) => state.needsClock));
    this.#hasQuota = [...this.#groups.values()].some(({ settings }) => hasQuota(settings));
    this.limits.reset(this.#groups);
  }

  /**
   * Notes that a command of the topic has removed the records below `before`.
   * @param totals by name: see `GroupState.trim`
   * @param keptFrom by name: the offset from which a group's unfinished jobs have kept copies
   */
  trim(
    before: number,
    totals?: ReadonlyMap<string, number>,
    keptFrom?: ReadonlyMap<string, number>,
  ): void {
    for (const group of this.#groups.values()) {
      const from = keptFrom?.get(group.name);
      if (from === undefined) group.state.trim(before, totals?.get(group.name));
      else group.state.trim(Math.min(from, before));
      group.state.moveIfIdle();
      this.#changed(group);
    }
    this.limits.update(this.#groups);
  }

  /** Whether jobs were running at the last split, and not all children have their outcomes. */
  get hasHandover(): boolean {
    return [...this.#groups.values()].some(({ state }) => state.handover !== undefined);
  }

  /** See `Handover.needsRecords`. */
  get needsForeignRecords(): boolean {
    const { nowMs } = this.#counters;
    return [...this.#groups.values()].some(({ state }) => state.handover?.needsRecords(nowMs));
  }

  /** Notes that the partition has been split: see `handover.ts`. */
  split(): void {
    if (this.isEmpty) return;
    // Only then are the sections of a state saved.
    this.#counters.hasQueueRules = true;
    for (const { state } of this.#groups.values()) state.split();
    this.#reset();
  }

  /** Turns a copy of a parent's table at its split into that of a child. */
  becomeChild(): void {
    for (const { state } of this.#groups.values()) state.becomeChild();
    // The child's terms are not those of its parent.
    if (!this.isUnused) this.#clock = NO_CLOCK;
    this.#reset();
  }

  prune(pruningOf: (name: string) => Pruning): void {
    for (const group of this.#groups.values()) {
      group.state.prune(pruningOf(group.name));
      this.#changed(group);
    }
    this.limits.update(this.#groups);
  }

  /**
   * Continues the consumer groups of an archived state in a restored topic. Their delivery IDs and fencing tokens continue
   * above all that the lost topic may have issued. Running leases continue, and expire by the new leader's clock.
   *
   * @param topicsBefore see `CreateGroupCommand`
   * @param nextOffset the topic's end. A consumer group beyond it continues there. In a state of version 1, which has no
   * canceled jobs, it restarts at its oldest unfinished record instead.
   * @param idBase see `definitions/id-base.ts`; undefined below feature level 8
   * @param clockUs the time of the restore, until which the lost topic may have run jobs
   */
  restored(topicsBefore: number, nextOffset: number, idBase?: number, clockUs = 0): void {
    if (this.isUnused) return;
    const counters = this.#counters;
    if (idBase === undefined) counters.lastDeliveryId += IDS_LOST_MAX;
    else counters.lastDeliveryId = idBaseAfter(counters.lastDeliveryId, idBase);
    const lastToken = counters.lastFencingToken + TOKENS_LOST_MAX;
    counters.lastFencingToken = Math.max(lastToken, tokensBefore(topicsBefore));
    // Readings of another cluster's clocks mean nothing here.
    this.#clock = { term: 0, atMs: 0 };
    for (const [name, group] of this.#groups) {
      const { settings, position } = group.state;
      if (position <= nextOffset) continue;
      const state = counters.hasQueueRules
        ? group.state.truncated(nextOffset)
        : GroupState.create(settings, Math.min(oldestOpenOf(group.state), nextOffset), counters);
      this.#groups.set(name, { ...group, state });
    }
    for (const { state } of this.#groups.values()) {
      state.jobs.restored(nextOffset);
      state.noteTime(clockUs, true);
    }
    this.#reset();
  }

  /**
   * Bytes: `[version u8][now ms][term][leader's clock, ms][last delivery id][last fencing token][count]`, then per
   * group, by name, `[name: text][create time us][settings: see GROUP_SETTING_TABLE.write][state: see writeGroupState]`.
   *
   * Version 2 stands for `GroupCounters.hasQueueRules`, and each state is followed by its sections (`state-sections.ts`).
   */
  encode(writer: ByteWriter, isBackup = false): void {
    const { nowMs, lastDeliveryId, lastFencingToken } = this.#counters;
    const saved = Array.from(this.#groups.values(), ({ state, ...group }) => {
      return { ...group, state: isBackup ? forBackup(state.save()) : state.save() };
    });
    const hasSections = this.#counters.hasQueueRules;
    writer
      .u8(hasSections ? 2 : 1)
      .varint(nowMs)
      .varint(this.#clock.term)
      .varint(this.#clock.atMs);
    writer.varint(lastDeliveryId).varint(lastFencingToken).varint(this.#groups.size);
    for (const { name, createTimeUs, settings, state } of saved) {
      writer.text(name).varint(createTimeUs);
      GROUP_SETTING_TABLE.write(writer, settings);
      writeGroupState(writer, state, lastDeliveryId);
      if (hasSections) writeSections(writer, state.sections);
    }
  }

  static decode(reader: ByteReader): GroupTable {
    const table = new GroupTable();
    const counters = table.#counters;
    const version = reader.u8();
    if (version === 2) counters.hasQueueRules = true;
    else if (version !== 1)
      throw new NewerFormatError(`The consumer group state has the unknown version ${version}`);
    counters.nowMs = reader.varint();
    table.#clock = { term: reader.varint(), atMs: reader.varint() };
    counters.lastDeliveryId = reader.varint();
    counters.lastFencingToken = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const [name, createTimeUs] = [reader.text(), reader.varint()];
      const settings = GROUP_SETTING_TABLE.read(reader);
      const saved = {
        ...readGroupState(reader, counters.lastDeliveryId),
        sections: version === 2 ? readSections(reader) : {},
      };
      const state = GroupState.restore(saved, effectiveGroupSettings(settings), counters);
      table.#groups.set(name, { name, createTimeUs, settings, state });
    }
    table.#reset();
    return table;
  }
}

/**
 * Returns a bound on the fencing tokens of earlier topics, so that a writer's tokens keep rising when its input topic is
 * recreated. They stay below 2^53 for the first 4 billion topics of a cluster.
 */
function tokensBefore(topics: number): number {
  const early = Math.min(topics, EARLY_TOPICS) * TOKENS_PER_TOPIC;
  return early + Math.max(0, topics - EARLY_TOPICS) * (TOKENS_PER_TOPIC / 2 ** 12);
}

function refuseLimit(limit: string, max: number): Refusal {
  return refuse("GROUP_LIMIT", { limit, limitMax: `${max}` });
}
