// The calls to a consumer group, and their results.

import type { Settlement } from "../groups/commands.ts";
import type { Delivered } from "../groups/state.ts";
import type { RecordRun } from "../records/reads.ts";

/** A call of a member. */
export interface MemberCall {
  readonly group: string;
  readonly member: string;
  /** 0: repetitions are not recognized. */
  readonly sequence: number;
  readonly settlements: readonly Settlement[];
  /** The call only settles, but its sequence number is that of a Receive. */
  readonly isOfReceive?: boolean;
}

export interface ReceiveCall extends MemberCall {
  /** 1 or more. */
  readonly recordsMax: number;
  readonly bytesMax: number;
  readonly waitMs: number;
  /** See `WaitingMember`. */
  readonly takesOnePerLane?: boolean;
  /** The call ends after one round of the dispatcher. Otherwise it outlasts `waitMs` while a backlog may have records for it. */
  readonly triesOnce?: boolean;
  /** If it has no room for the first record, the call ends without records: see `PartitionGroups.neededBytes`. */
  readonly memory?: ResponseMemory | undefined;
}

/** The memory for the records of one response. */
export interface ResponseMemory {
  /** Reserves this many bytes in total, without waiting. @returns false if there is no room */
  reserve(bytes: number): boolean;
  /** Gives back all but `keptBytes`, because the call has to wait for records. */
  release(keptBytes?: number): void;
}

/** What came of settlements. */
export interface SettleResult {
  /** Some of those that came too late, and how many there were. */
  readonly lost: readonly number[];
  readonly lostCount: number;
  /** See `SettleResponse.canceled_offsets`. It is absent if there are none. */
  readonly canceled?: readonly number[];
  /** Because of one of them, a lease continues without being extended. */
  readonly isRenewalRefused?: boolean;
  /** Of leases that were renewed, counted from the call. */
  readonly leaseEndsAfterMs: number | undefined;
}

/** The records of a delivery, without an object for each. */
export interface ReceivedRecords {
  readonly parts: readonly RunPart[];
  /** Of each record of all parts: 1 for the first attempt. */
  readonly attempts: readonly number[];
}

/** Records that follow one another in a run: those from number `first` to below `end`. */
export interface RunPart {
  readonly run: RecordRun;
  readonly first: number;
  readonly end: number;
}

export interface Received {
  readonly records: ReceivedRecords;
  /** Undefined when there are no records. */
  readonly delivered: Delivered | undefined;
  /** Nothing is left to deliver, nor in flight. */
  readonly allSettled: boolean;
}

export interface ReceiveResult {
  readonly settled: SettleResult;
  readonly received: Received;
  /** Of what was received, counted from the call; undefined when there is nothing. */
  readonly leaseEndsAfterMs: number | undefined;
}

/** See `MoveGroupRequest` in group_service.proto. */
export interface MoveOptions {
  readonly skipsUnfinished?: boolean | undefined;
  readonly validateOnly?: boolean | undefined;
  /** The target was given as a time. If that has resolved to the end, the caller did not ask to skip the backlog. */
  readonly isToTime?: boolean;
}

/** See `MoveGroupResponse` in group_service.proto. */
export interface MoveResult {
  readonly inFlightRecords: number;
  readonly skippedRecords: number | undefined;
}
