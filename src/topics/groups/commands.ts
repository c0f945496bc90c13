// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  type ByteReader,
  type ByteWriter,
  checkFits,
  MalformedBytesError,
  NewerFormatError,
  readU48,
  readVarint,
  VARINT_BYTES_MAX,
  type Varint,
  writeU32,
  writeVarint,
} from "../../base/bytes.ts";
import { type Codec, type Decoded, FLAG, INTEGER, listOf, struct, TEXT } from "../../base/codec.ts";
import {
  GROUP_SETTING_TABLE,
  type GroupSettingName,
  type GroupSettings,
} from "../definitions/settings.ts";
import type { PackedBytes } from "./dead-letters/packed-letters.ts";
import { JOB_OUTCOME, type JobOutcome } from "./handover.ts";
import { JOB_CHANGE, type JobChange } from "./jobs/commands.ts";
import type { Lane } from "./lane.ts";

/** Lanes are spread evenly, so 6 bytes are shorter than a varint. */
const LANE_BYTES = 6;

/** The kind of `create-group` when it has an id base. */
const KIND_CREATE_ABOVE = 10;
const KIND_CHANGE_JOB = 16;
/** The kind of `change-job` with `isMemoryFull`. */
const KIND_CHANGE_JOB_WHEN_FULL = 17;
/** The kind of `change-job` with `includesRunning`. */
const KIND_CANCEL_RUNNING = 18;
const KIND_TAKE_OVER = 19;
const KIND_END_HANDOVER = 20;
/** Precedes a `create-group` or `update-group` that may oversubscribe the topic. */
const KIND_OVERSUBSCRIBE = 32;
/** Precedes a command with `storesFailures`. */
const KIND_STORE_FAILURES = 33;
/** Precedes a command with `hasQueueRules` and `storesFailures`. */
const KIND_QUEUE_RULES = 34;
/** Replaces that kind for a command that also has `renewsBatches`. */
const KIND_RENEW_BATCHES = 35;
/** Precedes a `move-group` or `rewind-group` with `keepsTimes`. */
const KIND_KEEP_TIMES = 36;

const JOB_OUTCOMES = listOf(JOB_OUTCOME);

/** The flags of a delivery. */
const IS_EARLY = 1;
const HAS_MEMBER_FLAGS = 2;
const HAS_SKIPPED = 4;

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };
const scratch = new Uint8Array(2 ** 14);

/** The outcomes of a settlement, with the numbers of `proglog.v1.Outcome`. */
export const OUTCOME_DONE = 1;
export const OUTCOME_RELEASED = 2;
export const OUTCOME_FAILED = 3;
export const OUTCOME_DEAD_LETTER = 4;
export const OUTCOME_RENEWED = 5;
/** Not in the API: the leader logs a release with a long delay like this. See `GroupState.openCount`. */
export const OUTCOME_POSTPONED = 6;
/** Not in the API: the leader logs SET_ASIDE like this, so that it counts as a failed attempt. */
export const OUTCOME_FAILED_PERMANENTLY = 7;

/** A member's report of the outcome of some records of one delivery. The manual calls it an acknowledgement. */
export interface Settlement {
  readonly deliveryId: number;
  readonly offsets: readonly number[];
  readonly outcome: number;
  /** The delay before a redelivery. If it is undefined, the consumer group's settings determine it. */
  readonly delayMs: number | undefined;
  readonly reason: string;
}

/** See `TransactionSettlement` in transaction_service.proto. */
export const TRANSACTION_SETTLEMENT = struct({
  group: TEXT,
  deliveries: listOf(
    struct({ deliveryId: INTEGER, offsets: listOf(INTEGER), earlierOffsets: listOf(INTEGER) }),
  ),
});

export type TransactionSettlement = Decoded<typeof TRANSACTION_SETTLEMENT>;

/** The part of a delivery that concerns one lane. */
export interface LanePick {
  readonly lane: Lane;
  /** The offsets to deliver, rising. If there are none, only `next` changes. */
  readonly run: readonly number[];
  /** The lane's new `LaneState.next`: where its passed records start, or -1 if it has none. */
  readonly next: number;
}

/** The compact form of the usual picks: one new record of a lane that is not behind. */
export interface SinglePicks {
  readonly lanes: readonly Lane[];
  /** The offset for each of the lanes. */
  readonly offsets: readonly number[];
}

interface PickedSingles extends SinglePicks {
  readonly lanes: Lane[];
  readonly offsets: number[];
}

/** A member that gets records. */
export interface Recipient {
  readonly member: string;
  /** The sequence number of the member's Receive. With 0, retries are not recognized. */
  readonly sequence: number;
  readonly picks: readonly LanePick[];
  /** Further picks, in compact form. */
  readonly singles?: SinglePicks;
  /** The expiry of this lease is an ordinary failed attempt, as in Kafka, and makes no suspects. */
  readonly countsExpiry?: boolean;
}

export interface SettleCommand {
  readonly kind: "settle";
  readonly group: string;
  readonly member: string;
  /** Whether the call is a Receive or a Settle. Their sequence numbers are independent. */
  readonly isReceive: boolean;
  readonly sequence: number;
  readonly settlements: readonly Settlement[];
}

export interface DeliverCommand {
  readonly kind: "deliver";
  readonly group: string;
  /** The revision of the state from which the leader picked. The delivery is ignored if that has changed. */
  readonly revision: number;
  /** The new position. */
  readonly to: number;
  /**
   * The records were picked from an append that was still in flight. The delivery is ignored unless the topic ends at
   * the new position when it is applied, because the append was refused otherwise.
   */
  readonly isEarly?: boolean;
  /** The number of tombstones that the position moves past, in a consumer group that skips them. */
  readonly skippedCount?: number;
  /** Invariant: no lane is in the picks of two recipients. */
  readonly recipients: readonly Recipient[];
}

export interface CreateGroupCommand {
  readonly kind: "create-group";
  readonly group: string;
  /** The number of topics that the cluster created before this one. */
  readonly topicsBefore: number;
  /** Delivery ids continue above it: see `definitions/id-base.ts`. */
  readonly idBase?: number | undefined;
  /** The initial position. */
  readonly offset: number;
  readonly settings: GroupSettings;
  /** See `SharedLimits`. */
  readonly mayOversubscribe?: boolean;
}

/** A change of a topic's groups. */
export type GroupCommand = GroupChange & {
  /** Failures are stored with their details (`failures.ts`). Any command can end a lease. */
  readonly storesFailures?: boolean | undefined;
  /** See `GroupCounters.hasQueueRules`. It requires `storesFailures`. */
  readonly hasQueueRules?: boolean | undefined;
  /** See `GroupCounters.renewsBatches`. It requires `hasQueueRules`. */
  readonly renewsBatches?: boolean | undefined;
  /** The number of the topic's partitions. It is logged only with `hasQueueRules`. */
  readonly partitionCount?: number | undefined;
};

type GroupChange =
  | CreateGroupCommand
  | {
      readonly kind: "update-group";
      readonly group: string;
      readonly changes: GroupSettings;
      readonly cleared: readonly GroupSettingName[];
      readonly mayOversubscribe?: boolean;
    }
  | { readonly kind: "delete-group"; readonly group: string }
  /** See `GroupState.leaveBehind`. */
  | { readonly kind: "leave-behind"; readonly group: string }
  /** See `delivery/dead-letter-planner.ts`. */
  | ({ readonly kind: "pack-dead-letters"; readonly group: string } & PackedBytes)
  | { readonly kind: "unpack-dead-letters"; readonly group: string; readonly count: number }
  /** See `handover.ts`. */
  | { readonly kind: "take-over"; readonly group: string; readonly outcomes: readonly JobOutcome[] }
  | { readonly kind: "end-handover"; readonly group: string }
  /** Only advances the groups' clock. */
  | { readonly kind: "tick" }
  | SettleCommand
  | DeliverCommand
  /** See `jobs/changes.ts`. */
  | ({ readonly kind: "change-job"; readonly group: string } & JobChange)
  /** A move skips the unfinished records before its target, and a rewind keeps them. */
  | {
      readonly kind: "move-group" | "rewind-group";
      readonly group: string;
      readonly offset: number;
      /** The jobs from the target on that are not due yet keep their times. */
      readonly keepsTimes?: boolean;
    }
  | {
      /** The last two also apply to records that await a retry. */
      readonly kind: "retry-dead-letters" | "skip-dead-letters" | "retry-failed" | "skip-failed";
      readonly group: string;
      readonly offsets: readonly number[];
    };

/** Whether the command lets retention remove what a consumer group has held, so that it is needed on a full disk. */
export function endsHold(command: GroupCommand): boolean {
  if (command.kind !== "update-group") return command.kind === "delete-group";
  return command.changes.holdsRetention === 0 || Boolean(command.changes.deadLetterHoldMs);
}

/** The index is the kind's number in the format. Numbers are never changed or reused. */
const KINDS = [
  "tick",
  "create-group",
  "update-group",
  "delete-group",
  "settle",
  "deliver",
  "move-group",
  "retry-dead-letters",
  "skip-dead-letters",
  "leave-behind",
  "create-group",
  "retry-failed",
  "skip-failed",
  "pack-dead-letters",
  "unpack-dead-letters",
  "rewind-group",
] as const satisfies readonly GroupCommand["kind"][];

/**
 * Writes a command:
 *
 *     [kind u8]
 *     0 tick
 *     1 create  [group][topics before][offset][settings: see GROUP_SETTING_TABLE.write]
 *     2 update  [group][changes: as settings][cleared: see GROUP_SETTING_TABLE.writeNames]
 *     3 delete  [group]
 *     4 settle  [group][member][by Receive u8][sequence]
 *               [count] per settlement  [delivery id][outcome u8][delay ms + 1, or 0][reason][offsets]
 *     5 deliver [group][revision][new position][flags u8: 0 early, 1 members have a flag. Since feature level 18]
 *               [skipped tombstones, if flag 2 is set. Since feature level 26]
 *               [count] per member  [counts expiry u8]?[member][sequence]
 *                                   [count] per lane  [lane u48][new position - next offset, or 0]
 *                                                     [count][new position - first offset][differences]
 *     6 move    [group][offset]
 *     7 retry   [group][offsets]
 *     8 skip    [group][offsets]
 *     9 leave   [group]. Since feature level 7
 *     10 create [id base], then the fields of kind 1. Since feature level 8
 *     11, 12    as 7 and 8, also for records that await a retry. Since feature level 14
 *     13 pack   [group][limit on bytes of rows][limit on bytes of failures]. Since feature level 18
 *     14 unpack [group][count]. Since feature level 18
 *     15 rewind [group][offset]. Since feature level 25
 *     16 job    [group][see JOB_CHANGE]. Since feature level 18
 *     17        as 16, without increasing the number of deferred changes. Since feature level 19
 *     18 cancel [as 17 u8], then as 16. It also cancels a running job. Since feature level 21
 *     19 take   [group][count] per running job of a split  [see JOB_OUTCOME]. Since feature level 26
 *     20 end    [group]. It forgets those outcomes. Since feature level 26
 *     32        a command of kind 10 or 2, which may oversubscribe the topic. Since feature level 9
 *     33        a command of another kind, which stores the details of failures. Since feature level 14
 *     34        [partitions], then as 33. The rules of feature level 18 apply from this command on
 *     35        as 34. A request to cancel a job does not affect the lease of other jobs. Since feature level 22
 *     36        a command of kind 6 or 15, which keeps the times of jobs. Since feature level 26
 *
 *     offsets   [count][first one][differences]
 *
 * Texts have their length before them; numbers are varints.
 */
export function writeGroupCommand(writer: ByteWriter, command: GroupCommand): void {
  if (command.hasQueueRules === true) {
    writer.u8(command.renewsBatches === true ? KIND_RENEW_BATCHES : KIND_QUEUE_RULES);
    writer.varint(command.partitionCount ?? 1);
  } else if (command.storesFailures === true) writer.u8(KIND_STORE_FAILURES);
  if (command.kind === "change-job") {
    const { includesRunning, isMemoryFull = false } = command;
    if (includesRunning) FLAG.write(writer.u8(KIND_CANCEL_RUNNING), isMemoryFull);
    else writer.u8(isMemoryFull ? KIND_CHANGE_JOB_WHEN_FULL : KIND_CHANGE_JOB);
    JOB_CHANGE.write(writer.text(command.group), command);
    return;
  }
  if (command.kind === "take-over") {
    JOB_OUTCOMES.write(writer.u8(KIND_TAKE_OVER).text(command.group), command.outcomes);
    return;
  }
  if (command.kind === "end-handover") {
    writer.u8(KIND_END_HANDOVER).text(command.group);
    return;
  }
  const isSetting = command.kind === "create-group" || command.kind === "update-group";
  if (isSetting && command.mayOversubscribe === true) writer.u8(KIND_OVERSUBSCRIBE);
  const isMove = command.kind === "move-group" || command.kind === "rewind-group";
  if (isMove && command.keepsTimes === true) writer.u8(KIND_KEEP_TIMES);
  if (command.kind === "create-group" && command.idBase !== undefined) {
    writer.u8(KIND_CREATE_ABOVE).varint(command.idBase);
  } else writer.u8(KINDS.indexOf(command.kind));
  if (command.kind === "tick") return;
  writer.text(command.group);
  switch (command.kind) {
    case "create-group":
      writer.varint(command.topicsBefore).varint(command.offset);
      GROUP_SETTING_TABLE.write(writer, command.settings);
      break;
    case "update-group":
      GROUP_SETTING_TABLE.write(writer, command.changes);
      GROUP_SETTING_TABLE.writeNames(writer, command.cleared);
      break;
    case "delete-group":
    case "leave-behind":
      break;
    case "settle":
      writer.text(command.member).u8(Number(command.isReceive)).varint(command.sequence);
      writer.varint(command.settlements.length);
      for (const { deliveryId, offsets, outcome, delayMs, reason } of command.settlements) {
        writer.varint(deliveryId).u8(outcome);
        writer.varint(delayMs === undefined ? 0 : delayMs + 1).text(reason);
        writeOffsets(writer, offsets);
      }
      break;
    case "deliver":
      writeDelivery(writer, command);
      break;
    case "pack-dead-letters":
      writer.varint(command.rowBytes).varint(command.failureBytes);
      break;
    case "unpack-dead-letters":
      writer.varint(command.count);
      break;
    case "move-group":
    case "rewind-group":
      writer.varint(command.offset);
      break;
    default:
      writeOffsets(writer, command.offsets);
  }
}

function readCreateAbove(reader: ByteReader): CreateGroupCommand {
  const idBase = reader.varint();
  return { ...readCreate(reader, reader.text()), idBase };
}

function readCreate(reader: ByteReader, group: string): CreateGroupCommand {
  const [topicsBefore, offset] = [reader.varint(), reader.varint()];
  const settings = GROUP_SETTING_TABLE.read(reader);
  return { kind: "create-group", group, topicsBefore, offset, settings };
}

/** Reads what {@link writeGroupCommand} wrote. @throws NewerFormatError for an unknown kind or setting */
export function readGroupCommand(reader: ByteReader): GroupCommand {
  const number = reader.u8();
  if (number === KIND_QUEUE_RULES || number === KIND_RENEW_BATCHES) {
    const rules = { storesFailures: true, hasQueueRules: true, partitionCount: reader.varint() };
    const command: GroupCommand = { ...readChange(reader, reader.u8()), ...rules };
    return number === KIND_QUEUE_RULES ? command : { ...command, renewsBatches: true };
  }
  if (number !== KIND_STORE_FAILURES) return readChange(reader, number);
  return { ...readChange(reader, reader.u8()), storesFailures: true };
}

function readChange(reader: ByteReader, number: number): GroupChange {
  if (number === KIND_KEEP_TIMES) return readKeepingTimes(reader);
  if (number !== KIND_OVERSUBSCRIBE) return readOfKind(reader, number);
  const command = readOfKind(reader, reader.u8());
  if (command.kind === "create-group" || command.kind === "update-group") {
    return { ...command, mayOversubscribe: true };
  }
  throw new MalformedBytesError(`The command ${command.kind} cannot oversubscribe a topic`);
}

function readKeepingTimes(reader: ByteReader): GroupChange {
  const command = readOfKind(reader, reader.u8());
  if (command.kind === "move-group" || command.kind === "rewind-group")
    return { ...command, keepsTimes: true };
  throw new MalformedBytesError(`The command ${command.kind} cannot keep the times of jobs`);
}

function readJobChange(reader: ByteReader, isMemoryFull: boolean) {
  const change = { kind: "change-job", group: reader.text(), ...JOB_CHANGE.read(reader) } as const;
  return isMemoryFull ? { ...change, isMemoryFull } : change;
}

function readOfKind(reader: ByteReader, number: number): GroupCommand {
  if (number === KIND_CREATE_ABOVE) return readCreateAbove(reader);
  if (number === KIND_CHANGE_JOB) return readJobChange(reader, false);
  if (number === KIND_CHANGE_JOB_WHEN_FULL) return readJobChange(reader, true);
  if (number === KIND_CANCEL_RUNNING)
    return { ...readJobChange(reader, FLAG.read(reader)), includesRunning: true };
  if (number === KIND_TAKE_OVER)
    return { kind: "take-over", group: reader.text(), outcomes: JOB_OUTCOMES.read(reader) };
  if (number === KIND_END_HANDOVER) return { kind: "end-handover", group: reader.text() };
  const kind = KINDS[number];
  if (kind === undefined) {
    throw new NewerFormatError(`A consumer group command has the unknown kind ${number}`);
  }
  if (kind === "tick") return { kind };
  const group = reader.text();
  switch (kind) {
    case "create-group":
      return readCreate(reader, group);
    case "update-group": {
      const changes = GROUP_SETTING_TABLE.read(reader);
      return { kind, group, changes, cleared: GROUP_SETTING_TABLE.readNames(reader) };
    }
    case "delete-group":
    case "leave-behind":
      return { kind, group };
    case "settle": {
      const member = reader.text();
      const isReceive = reader.u8() === 1;
      const sequence = reader.varint();
      return { kind, group, member, isReceive, sequence, settlements: readSettlements(reader) };
    }
    case "deliver":
      return readDelivery(reader, group);
    case "pack-dead-letters":
      return { kind, group, rowBytes: reader.varint(), failureBytes: reader.varint() };
    case "unpack-dead-letters":
      return { kind, group, count: reader.varint() };
    case "move-group":
    case "rewind-group":
      return { kind, group, offset: reader.varint() };
    default:
      return { kind, group, offsets: readOffsets(reader) };
  }
}

function readSettlements(reader: ByteReader): Settlement[] {
  const settlements: Settlement[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const deliveryId = reader.varint();
    const outcome = reader.u8();
    if (outcome < OUTCOME_DONE || outcome > OUTCOME_FAILED_PERMANENTLY) {
      throw new MalformedBytesError(`An acknowledgement has the unknown outcome ${outcome}`);
    }
    const delay = reader.varint();
    const reason = reader.text();
    const offsets = readOffsets(reader);
    const delayMs = delay === 0 ? undefined : delay - 1;
    settlements.push({ deliveryId, outcome, delayMs, reason, offsets });
  }
  return settlements;
}

function writeDelivery(writer: ByteWriter, command: DeliverCommand): void {
  const { revision, to, isEarly = false, skippedCount = 0, recipients } = command;
  const hasMemberFlags = recipients.some(({ countsExpiry }) => countsExpiry);
  const flags = (isEarly ? IS_EARLY : 0) | (hasMemberFlags ? HAS_MEMBER_FLAGS : 0);
  writer.varint(revision).varint(to);
  if (skippedCount === 0) writer.u8(flags);
  else writer.u8(flags | HAS_SKIPPED).varint(skippedCount);
  writer.varint(recipients.length);
  for (const { member, sequence, picks, singles, countsExpiry = false } of recipients) {
    if (hasMemberFlags) writer.u8(Number(countsExpiry));
    const singleCount = singles?.lanes.length ?? 0;
    writer
      .text(member)
      .varint(sequence)
      .varint(picks.length + singleCount);
    if (singles !== undefined && singleCount > 0) writer.raw(encodeSingles(singles, to));
    for (const { lane, run, next } of picks) {
      writer
        .u48(lane)
        .varint(next < 0 ? 0 : to - next)
        .varint(run.length);
      let last = -1;
      for (const offset of run) {
        writer.varint(last < 0 ? to - offset : offset - last);
        last = offset;
      }
    }
  }
}

/** Encodes single picks like all others. The result is valid until the next call. This is a hot path. */
function encodeSingles({ lanes, offsets }: SinglePicks, to: number): Uint8Array {
  const room = lanes.length * (LANE_BYTES + 2 + VARINT_BYTES_MAX);
  const bytes = room <= scratch.length ? scratch : new Uint8Array(room);
  let at = 0;
  for (let place = 0; place < lanes.length; place += 1) {
    const lane = lanes[place]!;
    const low = lane | 0;
    const high = Math.floor(lane / 2 ** 32) | 0;
    writeU32(bytes, at, low);
    bytes[at + 4] = high;
    bytes[at + 5] = high >>> 8;
    bytes[at + 6] = 0;
    bytes[at + 7] = 1;
    at = writeVarint(bytes, at + 8, to - offsets[place]!);
  }
  return bytes.subarray(0, at);
}

/**
 * Reads up to `max` consecutive single picks. This is a hot path.
 * @returns the number of picks that it has read
 */
function readSingles(reader: ByteReader, max: number, to: number, singles: PickedSingles): number {
  const { bytes, at: start } = reader;
  let at = start;
  let count = 0;
  for (; count < max && bytes[at + 6] === 0 && bytes[at + 7] === 1; count += 1) {
    const lane = readU48(bytes, at);
    readVarint(bytes, at + 8, varint);
    if (lane === 0 || varint.next < 0) break;
    singles.lanes.push(lane);
    singles.offsets.push(to - varint.value);
    at = varint.next;
  }
  reader.skip(at - start);
  return count;
}

function readDelivery(reader: ByteReader, group: string): DeliverCommand {
  const [revision, to, flags] = [reader.varint(), reader.varint(), reader.u8()];
  const isEarly = (flags & IS_EARLY) !== 0;
  const skippedCount = (flags & HAS_SKIPPED) === 0 ? 0 : reader.varint();
  const recipients: Recipient[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const countsExpiry = (flags & HAS_MEMBER_FLAGS) !== 0 && reader.u8() === 1;
    const [member, sequence] = [reader.text(), reader.varint()];
    const picks: LanePick[] = [];
    const singles: PickedSingles = { lanes: [], offsets: [] };
    for (let left = reader.varint(); left > 0; left -= 1) {
      left -= readSingles(reader, left, to, singles);
      if (left === 0) break;
      const lane = reader.u48();
      const behind = reader.varint();
      const run = readRun(reader, to, reader.varint());
      picks.push({ lane, run, next: behind === 0 ? -1 : to - behind });
    }
    recipients.push({ member, sequence, picks, singles, ...(countsExpiry && { countsExpiry }) });
  }
  return {
    kind: "deliver",
    group,
    revision,
    to,
    ...(isEarly && { isEarly }),
    ...(skippedCount > 0 && { skippedCount }),
    recipients,
  };
}

function readRun(reader: ByteReader, to: number, count: number): readonly number[] {
  if (count === 0) return [];
  return readRises(reader, to - reader.varint(), count);
}

/** Reads rising numbers that are stored as differences. */
function readRises(reader: ByteReader, first: number, count: number): number[] {
  const numbers = [first];
  let last = first;
  for (let left = count - 1; left > 0; left -= 1) {
    last += reader.varint();
    numbers.push(last);
  }
  return numbers;
}

/** @param offsets rising */
export function writeOffsets(writer: ByteWriter, offsets: readonly number[]): void {
  writer.varint(offsets.length);
  let last = 0;
  for (const offset of offsets) {
    writer.varint(offset - last);
    last = offset;
  }
  checkFits(last, Number.MAX_SAFE_INTEGER);
}

export function readOffsets(reader: ByteReader): number[] {
  const count = reader.varint();
  return count === 0 ? [] : readRises(reader, reader.varint(), count);
}

/** Rising offsets. */
export const OFFSETS: Codec<readonly number[]> = { write: writeOffsets, read: readOffsets };

/** Returns the index of the first of these rising offsets that is at least `offset`. */
export function firstFrom(offsets: readonly number[], offset: number): number {
  let low = 0;
  let high = offsets.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (offsets[middle]! < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}
