import { BYTES, type Decoded, FLAG, INTEGER, listOf, struct } from "../../base/codec.ts";
import type { Clock } from "../../base/environment.ts";
import type { HasLevel } from "../../base/features.ts";
import type { Semaphore } from "../../base/semaphore.ts";
import type { Replica } from "../../raft/replica.ts";
import type { UnchangedKeys } from "../records/appends.ts";
import type { RecordFields } from "../records/record.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import type { ProposedCommand } from "../state/commands.ts";
import type { CommandOutcome } from "../state/partition-state.ts";

/** The keys that are checked and expired together. */
export const PAGE_KEYS = 1_000;

/** The keys that a call reads or depends on. */
export const TOUCHED_KEYS = struct({ keys: listOf(BYTES), isPrefix: FLAG });
export type TouchedKeys = Decoded<typeof TOUCHED_KEYS>;

/** The leader's log, once the touched keys that were overdue have expired. */
export const PASSED_LOG = struct({
  endOffset: INTEGER,
  /** No key and no stream has a deadline, as of that offset. */
  isUntimed: FLAG,
});
export type PassedLog = Decoded<typeof PASSED_LOG>;

/** By how many microseconds the wall clock may be ahead, for a lifetime that began at this append time. */
export type Doubt = (appendTimeUs: number, lifetimeMs: number) => number;

/** Whether a lifetime has ended by every clock that may be right. */
export function isOver(startUs: number, deadlineUs: number, nowUs: number, doubt: Doubt): boolean {
  return (
    deadlineUs <= nowUs && deadlineUs + doubt(startUs, (deadlineUs - startUs) / 1_000) <= nowUs
  );
}

/** What the expiry of a partition's keys needs of its server. */
export interface ExpiryHost {
  /** The result is valid only now. */
  readonly doubtOf: () => Doubt;
  /**
   * Asks the leader to expire those of the keys that are overdue.
   * @returns undefined if it has not finished or was not reached
   */
  askLeader(touched: TouchedKeys): Promise<PassedLog | undefined>;
  /** Limits the keys on which the walks of all partitions work together. */
  readonly turns: Semaphore;
}

export interface ExpiringPartition {
  /** Its own ID, and those of the partitions from which it was split. */
  readonly partitionIds: readonly number[];
  readonly replica: PartitionMachine;
  readonly raft: Replica<CommandOutcome, ProposedCommand>;
  readonly clock: Clock;
  readonly hasLevel: HasLevel;
  readonly host: ExpiryHost;
  /**
   * Appends records of the server, ahead of the appends that wait for them.
   * @returns false if the condition may not hold
   */
  append(records: readonly RecordFields[], unchanged: UnchangedKeys): Promise<boolean>;
  /** Counts the keys that have got their tombstones. */
  expired(keyCount: number): void;
}
