import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { readOffsets, writeOffsets } from "./commands.ts";
import type { Lane } from "./lane.ts";
import { type Member, NOTHING_SETTLED, type SettledCall } from "./members.ts";
import { DEAD_LETTER, IN_FLIGHT, type LaneState, type OpenRecord, WAITING } from "./open-record.ts";
import type { Sections } from "./state-sections.ts";

/** The fields of a `GroupState` that cannot be derived from others. */
export interface SavedState {
  readonly position: number;
  readonly revision: number;
  readonly overtaken: number;
  readonly firstKept: number;
  readonly tokenHolder: string;
  readonly moveTo: number;
  /** Ordered by their last calls, oldest first. */
  readonly members: readonly SavedMember[];
  readonly deliveries: readonly SavedDelivery[];
  /** The open records, by rising offset. */
  readonly records: readonly SavedRecord[];
  /** The lanes that are behind, by rising lane. */
  readonly behind: readonly Pick<LaneState, "lane" | "next">[];
  /** Only a state with `GroupCounters.hasQueueRules` has any. */
  readonly sections?: Sections;
}

interface SavedMember extends Readonly<Omit<Member, "inFlight">> {
  readonly name: string;
}

interface SavedDelivery {
  readonly id: number;
  readonly member: string;
  readonly endsMs: number;
}

export interface SavedRecord extends Readonly<Omit<OpenRecord, "within" | "isOverdue">> {
  /** Whether its lane lists the record: see `OpenRecord.within`. */
  readonly isOrdered: boolean;
}

/** The bits of an open record's flags, above the two bits of its status. */
const IS_ORDERED = 4;
const HAS_LANE = 8;
/** Since feature level 9. */
const IS_POSTPONED = 16;
/** A waiting record has a reason. Since feature level 14. */
const HAS_REASON = 32;

/**
 * Writes the state of a consumer group, without its settings. The same state has the same bytes on every replica.
 *
 *     [position][revision][overtaken][first kept][token holder: text][move to + 1, or 0]
 *     [count] per member, the one idle for longest first
 *             [name: text][received sequence][delivery][fencing token] [settled call] by Receive, by Settle
 *     [count] per delivery  [id][member: text][lease end]
 *     [count] per open record, by rising offset
 *             [difference][flags u8: 0 to 1 status, 2 ordered, 3 has a lane, 4 postponed, 5 has a reason][lane]?[attempts]
 *             [last delivery - its delivery][ready at]? of one that waits, [reason: text]? of a dead letter or with flag 5
 *     [count] per lane behind, by rising lane  [lane][next offset]
 *
 *     settled call  [sequence][lost count][offsets]
 *
 * Numbers are varints; times are those of the groups' clock, in milliseconds.
 *
 * @param lastDeliveryId see `GroupCounters`
 */
export function writeGroupState(
  writer: ByteWriter,
  state: SavedState,
  lastDeliveryId: number,
): void {
  writer.varint(state.position).varint(state.revision).varint(state.overtaken);
  writer
    .varint(state.firstKept)
    .text(state.tokenHolder)
    .varint(state.moveTo + 1);
  writer.varint(state.members.length);
  for (const member of state.members) {
    writer.text(member.name).varint(member.receivedSequence).varint(member.deliveryId);
    writer.varint(member.fencingToken);
    writeSettled(writer, member.settledByReceive);
    writeSettled(writer, member.settledBySettle);
  }
  writer.varint(state.deliveries.length);
  for (const { id, member, endsMs } of state.deliveries) {
    writer.varint(id).text(member).varint(endsMs);
  }
  writeRecords(writer, state.records, lastDeliveryId);
  writer.varint(state.behind.length);
  for (const { lane, next } of state.behind) writer.u48(lane).varint(next);
}

/** A restored consumer group finds its suspects again. */
export function forBackup(state: SavedState): SavedState {
  return {
    ...state,
    sections: { ...state.sections, suspects: undefined, countedLeases: undefined },
  };
}

function writeRecords(
  writer: ByteWriter,
  records: readonly SavedRecord[],
  lastDeliveryId: number,
): void {
  writer.varint(records.length);
  let last = 0;
  for (const { offset, status, isOrdered, lane, ...record } of records) {
    const flags = status | (isOrdered ? IS_ORDERED : 0) | (lane > 0 ? HAS_LANE : 0);
    const hasReason = status === WAITING && record.reason !== "";
    const waitFlags = (record.isPostponed ? IS_POSTPONED : 0) | (hasReason ? HAS_REASON : 0);
    writer.varint(offset - last).u8(flags | waitFlags);
    last = offset;
    if (lane > 0) writer.u48(lane);
    writer.varint(record.attempts).varint(lastDeliveryId - record.deliveryId);
    if (status === WAITING) writer.varint(record.readyMs);
    if (status === DEAD_LETTER || hasReason) writer.text(record.reason);
  }
}

function writeSettled(writer: ByteWriter, { sequence, lost, lostCount }: SettledCall): void {
  writer.varint(sequence).varint(lostCount);
  writeOffsets(writer, lost);
}

/** Reads what {@link writeGroupState} wrote. */
export function readGroupState(reader: ByteReader, lastDeliveryId: number): SavedState {
  return {
    position: reader.varint(),
    revision: reader.varint(),
    overtaken: reader.varint(),
    firstKept: reader.varint(),
    tokenHolder: reader.text(),
    moveTo: reader.varint() - 1,
    members: readList(reader, readMember),
    deliveries: readList(reader, () => {
      return { id: reader.varint(), member: reader.text(), endsMs: reader.varint() };
    }),
    records: readRecords(reader, lastDeliveryId),
    behind: readList(reader, () => {
      return { lane: reader.u48() as Lane, next: reader.varint() };
    }),
  };
}

function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) items.push(read(reader));
  return items;
}

function readMember(reader: ByteReader): SavedMember {
  return {
    name: reader.text(),
    receivedSequence: reader.varint(),
    deliveryId: reader.varint(),
    fencingToken: reader.varint(),
    settledByReceive: readSettled(reader),
    settledBySettle: readSettled(reader),
  };
}

function readSettled(reader: ByteReader): SettledCall {
  const [sequence, lostCount] = [reader.varint(), reader.varint()];
  const lost = readOffsets(reader);
  return sequence === 0 && lostCount === 0 ? NOTHING_SETTLED : { sequence, lost, lostCount };
}

function readRecords(reader: ByteReader, lastDeliveryId: number): SavedRecord[] {
  let offset = 0;
  return readList(reader, () => {
    offset += reader.varint();
    const flags = reader.u8();
    const status = statusOf(flags & 3);
    const hasReason = status === WAITING && (flags & HAS_REASON) !== 0;
    return {
      offset,
      status,
      isOrdered: (flags & IS_ORDERED) !== 0,
      isPostponed: status === WAITING && (flags & IS_POSTPONED) !== 0,
      lane: flags & HAS_LANE ? reader.u48() : 0,
      attempts: reader.varint(),
      deliveryId: lastDeliveryId - reader.varint(),
      readyMs: status === WAITING ? reader.varint() : 0,
      reason: status === DEAD_LETTER || hasReason ? reader.text() : "",
    };
  });
}

function statusOf(bits: number): SavedRecord["status"] {
  if (bits === IN_FLIGHT || bits === WAITING || bits === DEAD_LETTER) return bits;
  throw new MalformedBytesError(`A pending record has the unknown status ${bits}`);
}
