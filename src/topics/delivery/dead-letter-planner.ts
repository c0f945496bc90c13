/* The leader's decisions when to pack and unpack dead letters. They depend on its memory, so the commands record them. */
import { KIB, MIB } from "../../base/units.ts";
import type { GroupCommand } from "../groups/commands.ts";
import type { PackedBytes } from "../groups/dead-letters/packed-letters.ts";
import { isPackable } from "../groups/dead-letters/packing.ts";
import type { GroupState, Halt } from "../groups/state.ts";
import type { Group, GroupTable } from "../groups/table.ts";

/** A consumer group packs its dead letters when it has this many, or the second number if its topic is oversubscribed. */
const PACKED_FROM = 128;
const PACKED_EARLY_FROM = 32;

/** What the consumer groups of a partition may use together, so that its snapshot can be sent. */
export const PARTITION_BYTES_MAX: PackedBytes = { rowBytes: 40 * MIB, failureBytes: 8 * MIB };
/** What they may use of each kind even if others have taken the server's memory. */
const PARTITION_BYTES_MIN = 32 * KIB;

/** Unpacking fills at most this part of a limit, and leaves the rest to new records. */
const UNPACKED_PART = 3 / 4;
const UNPACKED_MAX = 10_000;

/** The memory for dead letters on the leader of a partition. */
export interface DeadLetterMemory {
  /** By how much the partition may grow. */
  free(): PackedBytes;
}

export function packedBytesOf(table: GroupTable): PackedBytes {
  const sum = { rowBytes: 0, failureBytes: 0 };
  for (const { state } of table.all()) {
    const { rowBytes, failureBytes } = state.packed.bytes;
    sum.rowBytes += rowBytes;
    sum.failureBytes += failureBytes;
  }
  return sum;
}

interface Leader {
  readonly table: GroupTable;
  readonly deadLetterMemory: DeadLetterMemory;
}

/**
 * Returns the command that must precede the next delivery, if there is one. With "full", the consumer group must stop: its
 * dead letters do not fit into memory.
 */
export function planPacking(
  leader: Leader,
  { name: group, state }: Group,
): GroupCommand | "full" | undefined {
  if (!state.hasQueueRules || state.isMoving) return undefined;
  const count = countToUnpack(state);
  if (count > 0) return { kind: "unpack-dead-letters", group, count };
  if (state.deadLetterCount === 0) return undefined;

  const { unpackedLetters, packed } = state;
  const { continuesPastDeadLetters, keysBehindMax } = state.settings;
  const countMin = leader.table.limits.isOversubscribed ? PACKED_EARLY_FROM : PACKED_FROM;
  const isCrowded = 2 * state.limitedBehind >= keysBehindMax;
  if (unpackedLetters.size < countMin && !isCrowded && continuesPastDeadLetters === 0)
    return undefined;
  const letters = [...unpackedLetters];
  const blocks = packed.blockingCount > 0 || letters.some(({ within }) => within !== undefined);
  const freesLanes = blocks && continuesPastDeadLetters === 1;
  const packable = letters.filter(isPackable);
  const makesRoom =
    isCrowded &&
    packable.some(({ within }) => within && (within.next >= 0 || within.open.length > 1));
  if (packable.length < countMin && !freesLanes && !makesRoom) return undefined;

  const limits = limitsOf(leader, state);
  if (!freesLanes && packed.bytes.rowBytes >= limits.rowBytes) {
    return packable.length < countMin ? undefined : "full";
  }
  // With a lower `rowBytes`, which leaders before 0.22.0 proposed, the command discards the oldest dead letters.
  return { kind: "pack-dead-letters", group, ...limits, rowBytes: Number.MAX_SAFE_INTEGER };
}

/** As `GroupState.halt`, but it includes a lack of memory, which only the leader knows. */
export function haltOf(leader: Leader, group: Group): Halt | undefined {
  const { halt } = group.state;
  return halt !== "paused" && planPacking(leader, group) === "full" ? "dead-letters" : halt;
}

/** They are never below the present size, so that a new leader with less memory does not drop many reasons at once. */
function limitsOf({ table, deadLetterMemory }: Leader, { packed }: GroupState): PackedBytes {
  const [free, used] = [deadLetterMemory.free(), packedBytesOf(table)];
  const bytesMin = PARTITION_BYTES_MIN / [...table.all()].length;
  const limitOf = (kind: keyof PackedBytes) => {
    const growth = Math.max(0, Math.min(free[kind], PARTITION_BYTES_MAX[kind] - used[kind]));
    return Math.ceil(Math.max(packed.bytes[kind] + growth, bytesMin));
  };
  return { rowBytes: limitOf("rowBytes"), failureBytes: limitOf("failureBytes") };
}

function countToUnpack(state: GroupState): number {
  const { packed, settings } = state;
  const { pendingCount, retriedCount } = packed;
  if (pendingCount === 0 || state.openCount > settings.openMax) return 0;
  const laneCount = Math.min(pendingCount, packed.lanes.totals.behindCount);
  // Records in flight do not count, so that busy members cannot keep the retried ones waiting.
  const records = roomFor(retriedCount, state.openCount - state.inFlight, settings.openMax);
  return Math.min(
    pendingCount,
    records,
    roomFor(laneCount, state.limitedBehind, settings.keysBehindMax),
  );
}

/** Unless all that is wanted fits, it waits for much room, because each step may cost a search of the log. */
function roomFor(wanted: number, used: number, max: number): number {
  if (wanted === 0 || used + wanted <= max) return UNPACKED_MAX;
  const room = Math.ceil(max * UNPACKED_PART) - used;
  return 4 * room >= max ? Math.min(room, UNPACKED_MAX) : 0;
}
