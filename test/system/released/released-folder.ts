import assert from "node:assert/strict";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { Reason } from "../../../src/base/reasons.ts";

/** A data directory that a released version made, and all that must be read back from it. */
export interface ReleasedFolder {
  readonly name: string;
  /** Made by `tar -czf FILE data`. */
  readonly file: URL;
  /** The cluster's feature level: see docs/reference/compatibility.md. */
  readonly featureLevel: number;
  readonly topics: readonly ReleasedTopic[];
  readonly deletedTopics: readonly string[];
  /** Their restore was interrupted. */
  readonly restoringTopics?: readonly string[];
  /** Default: nobody was granted anything. */
  readonly access?: ReleasedAccess;
  /** Made one after the other, after everything was read: they show what else is remembered. */
  readonly attempts: readonly Attempt[];
  /** The same for groups. */
  readonly calls?: readonly MemberCall[];
  /** Of the next topic that is made. */
  readonly nextTopicId: bigint;
}

export interface ReleasedTopic {
  readonly name: string;
  readonly id: bigint;
  readonly createTime: string;
  /** Its own, as JSON of `proglog.v1.TopicSettings`. */
  readonly settings: Settings;
  /** First offset that is kept; default 0. */
  readonly firstOffset?: number;
  readonly batches: readonly ReleasedBatch[];
  /** Offsets of the first records appended at or after these times. */
  readonly since?: readonly (readonly [time: string, offset: number])[];
  /** Conditions over keys look back to this offset, after all attempts; default: the first one. */
  readonly windowStart?: number;
  /** Where compaction was: {@link batches} has what it left. */
  readonly compaction?: ReleasedCompaction;
  /** In the order of their names. */
  readonly groups?: readonly ReleasedGroup[];
}

type Settings = Readonly<Record<string, string | number | boolean>>;

/** As in `proglog.v1.CompactionStatus`. */
export interface ReleasedCompaction {
  readonly cleanOffset: number;
  readonly removedRecords: number;
  readonly deletionMarks: number;
  /** Deletion marks below it are gone. Default 0. */
  readonly marksBefore?: number;
  /** It was decided to go on to here. Default: nothing was. */
  readonly decidedTo?: number;
}

/** Who may do what. A grant is written as `produce,consume orders*`. */
export interface ReleasedAccess {
  readonly tokens: readonly {
    readonly name: string;
    readonly secret: string;
    readonly may: readonly string[];
  }[];
  /** Secrets that are refused. */
  readonly revoked: readonly string[];
  /** Grants to names in certificates and JWTs. */
  readonly names: Readonly<Record<string, readonly string[]>>;
}

/** Records in a row with one append time. */
export interface ReleasedBatch {
  readonly at: string;
  /** Offset of the first one. Default: that after the batch before. */
  readonly from?: number;
  readonly records: readonly ReleasedRecord[];
}

/** Texts are UTF-8. Just a text: a record with this value and nothing else. */
export type ReleasedRecord =
  | string
  | {
      readonly key?: string | Uint8Array;
      readonly value: string | Uint8Array;
      readonly headers?: readonly (readonly [name: string, value: string])[];
      readonly clientTimeUnixUs?: bigint;
      readonly deletion?: boolean;
    };

/** A batch with conditions, and what comes of it. */
export interface Attempt {
  readonly topic: string;
  readonly values: readonly string[];
  readonly producer?: readonly [id: string, epoch: bigint, sequence: bigint];
  readonly fencingToken?: bigint;
  readonly fencingScope?: string;
  readonly expectedNextOffset?: bigint;
  /** Keys that have no record since the offset. */
  readonly unchanged?: readonly [since: bigint, ...keys: string[]];
  readonly outcome: Reason | Appended;
}

export interface Appended {
  readonly firstOffset: bigint;
  /** Its append time, when the batch was appended before. */
  readonly duplicateOf?: string;
}

export interface ReleasedGroup {
  readonly name: string;
  readonly createTime: string;
  /** Its own, as JSON of `proglog.v1.GroupSettings`. */
  readonly settings: Settings;
  readonly status: GroupProgress;
  readonly aside?: readonly (readonly [offset: number, attempts: number, reason: string])[];
  /** The highest that a member got. */
  readonly fencingToken?: bigint;
  /**
   * What a new member gets in the end: after all calls, and one more record in the topic. A reason: its call is
   * refused.
   */
  readonly left: readonly Delivered[] | Reason;
}

/** As in `proglog.v1.GroupStatus`. Default: 0, and not set. */
export interface GroupProgress {
  readonly position?: number;
  /** As 0.2.0 defined it: only the records from {@link position} on. */
  readonly lagRecords?: number;
  readonly oldestOpenOffset?: number;
  readonly inFlightRecords?: number;
  readonly waitingRecords?: number;
  readonly asideRecords?: number;
  readonly keysBehind?: number;
  readonly activeMembers?: number;
  readonly overtakenRecords?: number;
  readonly moving?: boolean;
  readonly reachedLimit?: "OPEN_RECORDS" | "ASIDE_RECORDS" | "KEYS_BEHIND";
  readonly blockingOffset?: number;
}

/** An offset; with the number of the attempt, unless it is the first. */
export type Delivered = number | readonly [offset: number, attempt: number];

/** A call of a group's member: a Receive, unless it has records to settle as done. */
export interface MemberCall {
  readonly topic: string;
  readonly group: string;
  readonly member: string;
  readonly sequence: bigint;
  readonly done?: readonly [deliveryId: bigint, ...offsets: bigint[]];
  /** What a Receive brings, or which records a Settle has lost. */
  readonly outcome: Reason | readonly Delivered[];
}

/** Of a time such as `2026-12-18T15:27:14.988532Z`. */
export function microsecondsOf(time: string): number {
  const digits = /\.(\d{6})Z$/.exec(time)?.[1] ?? assert.fail(time);
  return Date.parse(time.replace(/\.\d+Z$/, "Z")) * 1_000 + Number(digits);
}

export function microsecondsOfTimestamp(time: Timestamp | undefined): number {
  assert.ok(time !== undefined);
  return Number(time.seconds) * 1_000_000 + time.nanos / 1_000;
}
