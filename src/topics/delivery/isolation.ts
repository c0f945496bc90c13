/*
 * Decides on the leader which process may get a restricted suspect (`groups/suspects.ts`). It never withholds other records.
 *
 * A member's name identifies its process (`member-names.ts`). All members with other names count as one process. A process
 * also works for other partitions, so a suspect whose lease has expired in isolation is kept apart from their suspects
 * too, as far as this server has replicas of them.
 */
import { processOfMember } from "../../base/member-names.ts";
import type { OpenRecord } from "../groups/open-record.ts";
import { fractionOf } from "../groups/retry-rules.ts";
import type { GroupState } from "../groups/state.ts";
import type { SuspectDelivery, Suspicion } from "../groups/suspects.ts";

/**
 * A running suspect keeps other suspects out of its process for at most one lease. If one more expiry would make it a dead
 * letter, it does so for this many leases, and it starts only in a process that holds no restricted suspect.
 */
const LAST_EXPIRY_LEASES = 20;

/** A withheld suspect is considered again after this time, because no event reports what other partitions do. */
const RECHECK_MS = 250;

/** This server usually learns of another partition's delivery within this time. */
const CONFIRM_MS = 200;

/** A delivery of suspects that a process holds. */
interface Held extends Readonly<SuspectDelivery> {
  readonly isOwnPartition: boolean;
  readonly ageMs: number;
}

/** The suspects of one lane, or a single suspect without a lane. */
export type SuspectRun = readonly Readonly<OpenRecord>[];

/** Selects up to `recordsMax` suspects for a member, and at most `runMax` of each lane. */
export type SuspectSelector = (member: string, recordsMax: number, runMax: number) => SuspectRun[];

export class Isolation {
  /** When to pick again because a suspect was withheld, by the groups' clock. */
  #recheckMs = Number.NEGATIVE_INFINITY;
  readonly #partition: number;
  readonly #otherPartitions: () => readonly GroupState[];
  /** When this leader first saw each delivery of suspects. */
  readonly #seenMs = new WeakMap<SuspectDelivery, number>();
  /** Until when each process gets no suspects. The time varies, so that partitions do not take a free process at once. */
  readonly #yieldsUntilMs = new Map<string, number>();

  /** @param otherPartitions returns the consumer group's states in this server's replicas of the other partitions */
  constructor(partition = 0, otherPartitions: () => readonly GroupState[] = () => []) {
    this.#partition = partition;
    this.#otherPartitions = otherPartitions;
  }

  /** Returns when a withheld suspect must be considered again, if that is after `afterMs`. */
  recheckMs(afterMs: number): number {
    return this.#recheckMs > afterMs ? this.#recheckMs : Number.POSITIVE_INFINITY;
  }

  /** Begins the selection for one delivery. @returns undefined if no suspect is due */
  begin(state: GroupState, nowMs: number): SuspectSelector | undefined {
    const { suspects } = state;
    if (suspects.waiting.size === 0) return undefined;
    if (dueSuspects(state, nowMs).next().done) return undefined;
    this.#recheckMs = nowMs + RECHECK_MS;
    for (const [process, untilMs] of this.#yieldsUntilMs) {
      if (untilMs <= nowMs) this.#yieldsUntilMs.delete(process);
    }
    const held = this.#heldByProcess(state, nowMs);
    const taken = new Set<Readonly<OpenRecord>>();
    const loads = new Map<string, ProcessLoad>();
    return (member, recordsMax, runMax) => {
      const process = processOf(member);
      if (this.#yieldsUntilMs.has(process)) return [];
      const load = loads.get(process) ?? new ProcessLoad(state, held.get(process) ?? []);
      loads.set(process, load);
      const runs = load.select(taken, nowMs, recordsMax, runMax);
      if (runs.length === 0 && load.hasYielded) {
        const pauseMs = 4 * RECHECK_MS * fractionOf(this.#partition, nowMs);
        this.#yieldsUntilMs.set(process, nowMs + pauseMs);
        this.#recheckMs = nowMs + Math.ceil(pauseMs) + 1;
      }
      return runs;
    };
  }

  /**
   * Several partitions can pick suspects for one process at the same moment. The response with such a suspect therefore
   * waits, and is not sent if {@link detectConflict} returns true. The wait varies, so that the last
   * partition keeps its delivery.
   * @returns how long to wait, which is 0 if the delivery needs no check
   */
  confirmationMs(state: GroupState, deliveryId: number): number {
    const delivery = state.suspects.deliveries.get(deliveryId);
    if (delivery === undefined || !isExclusive(state, delivery.suspicion)) return 0;
    if (this.#otherPartitions().length === 0) return 0;
    return Math.ceil(CONFIRM_MS * (1 + fractionOf(this.#partition, state.nowMs)));
  }

  /** Whether another partition has recently given a suspect to the member's process. */
  detectConflict(state: GroupState, member: string, nowMs: number): boolean {
    const held = this.#heldByProcess(state, nowMs).get(processOf(member)) ?? [];
    return held.some((one) => !one.isOwnPartition && one.ageMs < state.settings.leaseMs);
  }

  #heldByProcess(own: GroupState, nowMs: number): ReadonlyMap<string, readonly Held[]> {
    const all = [own, ...this.#otherPartitions()].flatMap((state) =>
      Array.from(state.suspects.deliveries, ([deliveryId, delivery]) => {
        const seenMs = this.#seenMs.get(delivery) ?? nowMs;
        this.#seenMs.set(delivery, seenMs);
        const member = state.leaseOf(deliveryId)?.member ?? "";
        return { ...delivery, member, isOwnPartition: state === own, ageMs: nowMs - seenMs };
      }),
    );
    return Map.groupBy(all, ({ member }) => processOf(member));
  }
}

/** The restricted suspects that one process holds, including those of the delivery that is being picked. */
class ProcessLoad {
  /** A suspect was refused because of another partition. */
  hasYielded = false;
  readonly #state: GroupState;
  readonly #held: readonly Held[];
  /** The number of this partition's suspects that keep others out, and the lowest of their limits. */
  #count = 0;
  #limit = Number.POSITIVE_INFINITY;
  /** The deliveries of other partitions that keep others out. */
  readonly #foreign: Held[] = [];

  constructor(state: GroupState, held: readonly Held[]) {
    this.#state = state;
    this.#held = held;
    for (const one of held) {
      const leases = hasOneExpiryLeft(this.#state, one.suspicion) ? LAST_EXPIRY_LEASES : 1;
      if (one.ageMs >= leases * state.settings.leaseMs) continue;
      if (one.isOwnPartition) this.#add(one.suspicion, one.count);
      else this.#foreign.push(one);
    }
    this.hasYielded = this.#foreign.some(({ suspicion }) => isExclusive(this.#state, suspicion));
    if (this.hasYielded) this.#limit = 0;
  }

  /** See {@link SuspectSelector}. @param taken has the first record of each run of this delivery, and is extended */
  select(
    taken: Set<Readonly<OpenRecord>>,
    nowMs: number,
    recordsMax: number,
    runMax: number,
  ): SuspectRun[] {
    const runs: SuspectRun[] = [];
    let room = recordsMax;
    for (const first of dueSuspects(this.#state, nowMs)) {
      if (room <= 0 || this.#count >= this.#limit) return runs;
      const isAlone = this.#state.isLastAttempt(first);
      if (taken.has(first) || (isAlone && runs.length > 0)) continue;
      const run = this.#takeRun(first, nowMs, isAlone ? 1 : Math.min(room, runMax));
      if (run.length === 0) continue;
      taken.add(first);
      runs.push(run);
      room = isAlone ? 0 : room - run.length;
    }
    // The other members of the process would find nothing either.
    if (runs.length === 0) this.#limit = 0;
    return runs;
  }

  #takeRun(first: Readonly<OpenRecord>, nowMs: number, countMax: number): SuspectRun {
    const run: Readonly<OpenRecord>[] = [];
    for (const record of first.within?.open ?? [first]) {
      const suspicion = this.#state.suspects.of(record);
      if (run.length >= countMax || record.readyMs > nowMs) break;
      if (this.#count >= Math.min(this.#limit, suspicion.limit)) break;
      const others = hasOneExpiryLeft(this.#state, suspicion) ? this.#held : this.#foreign;
      if (isExclusive(this.#state, suspicion) && others.length > 0) {
        this.hasYielded ||= others.some(({ isOwnPartition }) => !isOwnPartition);
        break;
      }
      this.#add(suspicion, 1);
      run.push(record);
    }
    return run;
  }

  #add({ limit }: Suspicion, count: number): void {
    this.#count += count;
    this.#limit = Math.min(this.#limit, limit);
  }
}

/** Whether one more expiry makes the suspect a dead letter. */
function hasOneExpiryLeft(
  { settings }: GroupState,
  { limit, isolatedExpiries }: Suspicion,
): boolean {
  return limit === 1 && isolatedExpiries + 1 >= settings.expiriesMax;
}

/** Whether the suspect is also kept apart from those of other partitions. */
function isExclusive(state: GroupState, suspicion: Suspicion): boolean {
  return suspicion.isolatedExpiries > 0 || hasOneExpiryLeft(state, suspicion);
}

/** Yields the restricted suspects that wait neither for a time nor for their lanes. */
function* dueSuspects({ suspects }: GroupState, nowMs: number) {
  for (const record of suspects.waiting) {
    const lane = record.within;
    const isFree = lane === undefined || (lane.busy === 0 && lane.open[0] === record);
    if (isFree && record.readyMs <= nowMs) yield record;
  }
}

function processOf(member: string): string {
  const process = processOfMember(member);
  return process === undefined ? "" : `${process.host}.${process.pid}`;
}
