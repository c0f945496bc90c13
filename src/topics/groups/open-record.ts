/*
 * The life of a record in a consumer group. The replicated state has an entry only for the *open* records, those in the
 * box. All others follow from the position and from the lanes that are behind (`lane.ts`).
 *
 *                  its lane is not free
 *          new ---------------------------> passed <------------------------------+
 *           |                                 |                                   |
 *           | delivered                       | delivered, once its lane is free  | left behind: it waits for a
 *           |     +---------------------------+                                   | dead letter, and room is short
 *     +-----|-----|---------------------------------------------------------------|-----+
 *     |     v     v      released, failed, lease expired, or an earlier           |     |
 *     |    IN_FLIGHT --- record of its lane came back -----------------------> WAITING  |
 *     |     |     |  <-- delivered again, after its delay --------------------    ^     |
 *     |     |     |                                                               |     |
 *     |     |     +-- last attempt failed, or rejected -> DEAD_LETTER -- retried -+     |
 *     +-----|-----------------------------------------------------|---------------------+
 *           | settled as done                                     | skipped
 *           +------------------------> finished <-----------------+
 *
 * A late settlement can still finish or dead-letter a record that has come back, unless it was delivered again or an
 * earlier record of its lane is open. A seek or a trim also finishes records that are not in flight.
 * A record in flight whose cancellation was requested is finished instead of coming back (`cancel-requests.ts`).
 */
import type { Lane } from "./lane.ts";

/** The status of a record. The first three numbers are part of the format of the state. */
export const IN_FLIGHT = 0;
export const WAITING = 1;
export const DEAD_LETTER = 2;
export const DONE = 3;

/** The `deliveryId` of a record that no settlement matches. */
export const NO_DELIVERY = -1;

/** A record that was delivered and is not finished. Invariant: its offset is below the consumer group's position. */
export interface OpenRecord {
  readonly offset: number;
  lane: Lane;
  /** The number of failed attempts. */
  attempts: number;
  /** The last delivery that included the record. */
  deliveryId: number;
  status: typeof IN_FLIGHT | typeof WAITING | typeof DEAD_LETTER | typeof DONE;
  /** When a waiting record may be delivered again, by the groups' clock. */
  readyMs: number;
  /** The record waits because it or an earlier record of its lane has a long delay: see `retry-rules.ts`. */
  isPostponed: boolean;
  /** The lane that lists the record. There is none if it has no lane, or is a dead letter that does not block its lane. */
  within: LaneState | undefined;
  /** Why the record is a dead letter or awaits a retry: see `failures.ts`. */
  reason: string;
  /** The last attempt ended because its lease expired. This is not saved, and only the picker may depend on it. */
  isOverdue: boolean;
}

/** A lane that has open records or is behind. */
export interface LaneState {
  readonly lane: Lane;
  /** Invariant: the offsets rise, and the records in flight belong to one delivery. */
  readonly open: OpenRecord[];
  /** The number of open records that are in flight or dead letters. The lane is free only if it is 0. */
  busy: number;
  /**
   * A lower bound on the offset of the lane's first passed record, or -1 if the lane is not behind.
   * Invariant: it is above all open records of the lane, and below the position.
   */
  next: number;
  /** The one of `Lanes.readyOpen` and `Lanes.readyPassed` that has the lane. */
  readyIn: Set<Lane> | undefined;
}

/** Creates a record that is in flight for the first time. */
export function newRecord(
  offset: number,
  lane: Lane,
  within: LaneState | undefined,
  deliveryId: number,
): OpenRecord {
  return {
    offset,
    lane: Math.max(lane, 0),
    within,
    deliveryId,
    status: IN_FLIGHT,
    attempts: 0,
    readyMs: 0,
    reason: "",
    isPostponed: false,
    isOverdue: false,
  };
}

export function isInFlight({ status, deliveryId }: OpenRecord, id: number): boolean {
  return status === IN_FLIGHT && deliveryId === id;
}

/** Whether an earlier record of its lane is open. */
export function isFollower(record: Readonly<OpenRecord>): boolean {
  return (record.within?.open[0] ?? record) !== record;
}

/** Whether the record waits because it has failed or was postponed, and not only for a member or for its lane. */
export function awaitsRetry(record: Readonly<OpenRecord>, nowMs: number): boolean {
  const { status, within, attempts, readyMs } = record;
  if (status !== WAITING || (within !== undefined && within.open[0] !== record)) return false;
  return attempts > 0 || readyMs > nowMs;
}

/** Returns the index of the first record at or after `offset`. */
export function indexOfOffset(records: readonly OpenRecord[], offset: number): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((records[middle]?.offset ?? 0) < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function isRising(records: readonly OpenRecord[]): boolean {
  let last = -1;
  for (const { offset } of records) {
    if (offset < last) return false;
    last = offset;
  }
  return true;
}
