// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* Applies deliveries to a consumer group, and tells what its members hold. */

import { elementAt } from "../../../base/errors.ts";
import { ORDER_TOTAL } from "../../definitions/settings.ts";
import type { DeliverCommand, LanePick, Recipient, SinglePicks } from "../commands.ts";
import { fitsLimits } from "../delivery-limits.ts";
import type { Lane } from "../lane.ts";
import { ownLane } from "../lanes.ts";
import {
  IN_FLIGHT,
  isRising,
  type LaneState,
  newRecord,
  type OpenRecord,
  WAITING,
} from "../open-record.ts";
import { type GroupData, NO_SINGLES } from "./data.ts";

/** Records of one delivery that are in flight. */
export interface HeldRecords {
  readonly deliveryId: number;
  /** The offsets rise. */
  readonly offsets: readonly number[];
}

/** The records that one member got from a delivery. */
export interface Delivered extends HeldRecords {
  /** The number of each record's attempt, starting at 1. */
  readonly attempts: readonly number[];
  /** When the lease expires, by the groups' clock. */
  readonly leaseEndMs: number;
  /** It is 0 unless the order is total. */
  readonly fencingToken: number;
  /** The number of records that were picked, but are canceled or postponed: see `jobs/changes.ts`. */
  readonly withheldCount?: number;
}

export function deliver(
  data: GroupData,
  { revision, to, skippedCount = 0, recipients }: DeliverCommand,
): Delivered[] | undefined {
  if (
    data.isMoving ||
    revision !== data.revision ||
    data.deadLetterCount >= data.settings.deadLettersMax
  ) {
    return undefined;
  }
  // Only a leader whose replica differs can pick this (ADR 66). Open records would then lie beyond the position.
  if (to < data.position) return undefined;
  if (data.settings.paused === 1 || !fitsLimits(data, data.kept, recipients)) return undefined;
  const result: Delivered[] = [];
  const openBefore = data.inFlight + data.waiting;
  for (const recipient of recipients) {
    const { picks, singles } = recipient;
    const id = data.counters.lastDeliveryId + 1;
    const taken: OpenRecord[] = [];
    let alone = singles === undefined ? NO_SINGLES : takeSingles(data, singles, id, taken);
    for (const pick of picks) {
      if (pick.lane === 0) {
        alone = merged(alone, takeUnordered(data, pick.run, id, taken));
        continue;
      }
      const state = data.laneAt(pick.lane);
      if (pick.run.length > 0 && !isFree(data, pick, state)) pass(data, pick);
      else if (state === undefined) takeNew(data, pick, id, taken);
      else take(data, pick, state, id, taken);
    }
    result.push(beginLease(data, recipient, id, alone, taken));
  }
  const openedCount = data.inFlight + data.waiting - openBefore;
  if (!data.lanes.hasPassed) data.passed.reset();
  else data.passed.add(to - data.position - openedCount - skippedCount);
  data.position = to;
  data.revision += 1;
  return result;
}

export function resume(data: GroupData, { deliveryId, offsets }: HeldRecords): void {
  const endsMs = data.nowMs + data.settings.leaseMs;
  for (const offset of offsets) {
    const record = data.kept.get(offset);
    if (record !== undefined)
      data.leases.resume(hold(data, offset, record.within, deliveryId), endsMs);
  }
}

function beginLease(
  data: GroupData,
  { member: name, sequence, countsExpiry = false }: Recipient,
  id: number,
  singles: SinglePicks,
  taken: OpenRecord[],
): Delivered {
  const counters = data.counters;
  const leaseEndMs = counters.nowMs + data.settings.leaseMs;
  const count = singles.offsets.length + taken.length;
  if (count === 0) {
    return { deliveryId: 0, offsets: [], attempts: [], leaseEndMs, fencingToken: 0 };
  }
  counters.lastDeliveryId = id;
  if (!isRising(taken)) taken.sort((left, right) => left.offset - right.offset);
  const fencingToken = tokenFor(data, name);
  // The member must be known before its lease begins, which counts its records.
  const member = data.members.touch(name);
  data.leases.begin(id, {
    member: name,
    endsMs: leaseEndMs,
    singles,
    records: taken,
    inFlight: count,
    countsExpiry,
  });
  if (member !== undefined && sequence !== 0) {
    member.receivedSequence = sequence;
    member.deliveryId = id;
    member.fencingToken = fencingToken;
  }
  if (taken.length > 0) return deliveredOf(data, id, fencingToken);
  if (data.firstAttempts.length !== count) data.firstAttempts = new Array(count).fill(1);
  const attempts = data.firstAttempts;
  return { deliveryId: id, offsets: singles.offsets, attempts, leaseEndMs, fencingToken };
}

/** Whether the lane is free, and still starts with the picked records. */
function isFree(data: GroupData, { run }: LanePick, state: LaneState | undefined): boolean {
  // A run rises, so its first offset decides.
  if (state === undefined) return elementAt(run, 0) >= data.position;
  if (state.busy > 0) return false;
  const { open, next } = state;
  return run.every((offset, at) => {
    const record = open[at];
    if (record !== undefined) return record.offset === offset && isReady(data, record);
    return offset >= data.position || (next >= 0 && offset >= next);
  });
}

/** @returns the picks that became singles. The others are added to `taken`, or passed. */
function takeSingles(
  data: GroupData,
  picks: SinglePicks,
  id: number,
  taken: OpenRecord[],
): SinglePicks {
  const { lanes, offsets } = picks;
  const others = new Set<number>();
  let last = data.position - 1;
  for (let at = 0; at < lanes.length; at += 1) {
    const lane = lanes[at]!;
    const offset = offsets[at]!;
    const isNew = offset > last && data.lanes.get(lane) === undefined;
    if (isNew && data.lanes.singles.add(lane, id, offset)) {
      last = offset;
      continue;
    }
    others.add(at);
    const state = data.laneAt(lane);
    const pick = { lane, run: [offset], next: -1 };
    if (!isFree(data, pick, state)) pass(data, pick);
    else if (state === undefined) takeNew(data, pick, id, taken);
    else take(data, pick, state, id, taken);
  }
  data.inFlight += lanes.length - others.size;
  if (others.size === 0) return picks;
  const isAlone = (_: number, at: number) => !others.has(at);
  return { lanes: lanes.filter(isAlone), offsets: offsets.filter(isAlone) };
}

/** Takes a pick of a lane that has no state yet. */
function takeNew(
  data: GroupData,
  { lane, run, next }: LanePick,
  id: number,
  taken: OpenRecord[],
): void {
  const state = data.lanes.add(lane);
  for (const offset of run) taken.push(openRecord(data, offset, lane, state, id));
  if (run.length === 0 || next >= 0) data.lanes.setNext(state, next);
}

function take(
  data: GroupData,
  { run, next }: LanePick,
  state: LaneState,
  id: number,
  taken: OpenRecord[],
): void {
  for (const offset of run) taken.push(hold(data, offset, state, id));
  data.lanes.setNext(state, next);
}

/**
 * Takes the records without a lane that are new or still waiting.
 * @returns the new records, which became singles. The others are added to `taken`.
 */
function takeUnordered(
  data: GroupData,
  run: readonly number[],
  id: number,
  taken: OpenRecord[],
): SinglePicks {
  const others = new Set<number>();
  let last = data.position - 1;
  for (const offset of run) {
    const record = data.kept.size === 0 ? undefined : data.kept.get(offset);
    const isNew = record === undefined && offset > last;
    if (isNew && data.lanes.singles.add(ownLane(offset), id, offset)) {
      last = offset;
      continue;
    }
    others.add(offset);
    const isFree = record === undefined ? offset >= data.position : isReady(data, record);
    if (isFree) taken.push(hold(data, offset, undefined, id));
  }
  const offsets = others.size === 0 ? run : run.filter((offset) => !others.has(offset));
  data.inFlight += offsets.length;
  return { lanes: [], offsets };
}

function isReady(data: GroupData, { status, readyMs }: OpenRecord): boolean {
  return status === WAITING && readyMs <= data.counters.nowMs;
}

/** Puts a waiting or new record in flight. @param within is undefined for a record without a lane */
function hold(
  data: GroupData,
  offset: number,
  within: LaneState | undefined,
  deliveryId: number,
): OpenRecord {
  const known = data.kept.get(offset);
  if (known !== undefined) {
    known.deliveryId = deliveryId;
    data.reasons.clear(known);
    data.setStatus(known, IN_FLIGHT);
    return known;
  }
  return openRecord(data, offset, within?.lane ?? 0, within, deliveryId);
}

function openRecord(
  data: GroupData,
  offset: number,
  lane: Lane,
  within: LaneState | undefined,
  deliveryId: number,
): OpenRecord {
  const record = newRecord(offset, lane, within, deliveryId);
  data.inFlight += 1;
  if (within !== undefined) {
    within.open.push(record);
    within.busy += 1;
  }
  return record;
}

/** Passes the new records of a pick whose lane turned out not to be free. */
function pass(data: GroupData, { lane, run, next }: LanePick): void {
  const from = data.position;
  const first = run.find((offset) => offset >= from) ?? next;
  if (first >= from && !data.lanes.isBehind(lane)) data.lanes.setNext(data.laneFor(lane), first);
}

function tokenFor(data: GroupData, name: string): number {
  if (data.settings.order !== ORDER_TOTAL) return 0;
  if (data.tokenHolder !== name) data.counters.lastFencingToken += 1;
  data.tokenHolder = name;
  return data.counters.lastFencingToken;
}

export function deliveredOf(data: GroupData, id: number, fencingToken: number): Delivered {
  const records = data.inFlightOf(id);
  return {
    deliveryId: id,
    offsets: records.map(({ offset }) => offset),
    attempts: records.map(({ attempts }) => attempts + 1),
    leaseEndMs: data.leases.get(id)?.endsMs ?? 0,
    fencingToken,
  };
}

export function heldBy(data: GroupData, name: string): HeldRecords[] {
  const found: HeldRecords[] = [];
  if (!data.members.get(name)?.inFlight) return found;
  for (const [deliveryId, { member, singles, records, inFlight }] of data.leases.all) {
    if (member !== name) continue;
    const isUntouched = records.length === 0 && inFlight === singles.offsets.length;
    const offsets = isUntouched
      ? singles.offsets
      : data.inFlightOf(deliveryId).map(({ offset }) => offset);
    found.push({ deliveryId, offsets });
  }
  return found;
}

/** Merges two lists that are sorted by offset. */
function merged(left: SinglePicks, right: SinglePicks): SinglePicks {
  if (left.offsets.length === 0) return right;
  if (right.offsets.length === 0) return left;
  const lanes: Lane[] = [];
  const offsets: number[] = [];
  let at = 0;
  const take = ({ lanes: own, offsets: from }: SinglePicks, place: number) => {
    const offset = from[place]!;
    lanes.push(own[place] ?? ownLane(offset));
    offsets.push(offset);
  };
  for (const [place, offset] of right.offsets.entries()) {
    for (; (left.offsets[at] ?? offset) < offset; at += 1) take(left, at);
    take(right, place);
  }
  for (; at < left.offsets.length; at += 1) take(left, at);
  return { lanes, offsets };
}
