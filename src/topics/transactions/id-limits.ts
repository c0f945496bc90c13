/* Which transactional IDs are admitted, and which are evicted for them (ADR 95). A change needs a feature level. */
import { NODE_BUDGETS } from "../../base/budget-table.ts";
import type { Refusal } from "../definitions/errors.ts";
import { exceeded } from "./errors.ts";
import { applicationSlotOf, type IdStore, type TransactionalId } from "./id-store.ts";
import { type IdUsage, objectBytesOf, packedBytesOf } from "./id-usage.ts";

/** An ID is not evicted sooner after its last use, so that its producer can learn the outcome of its commit. */
export const EVICTION_IDLE_MS = 15 * 60_000;

/** The coordinator's state must fit into a snapshot. */
const PACKED_BYTES_MAX = NODE_BUDGETS.kafka_transactional_ids.bytesMax;
/** An application and a caller may use these multiples of the free memory: for a new ID, and to begin a transaction. */
const NEW_WEIGHTS = { application: 1, owner: 1.5 };
const BEGIN_WEIGHTS = { application: 2, owner: 3 };
/** The same for the open transactions of a caller, when one of them grows. For a new one, the multiple is 1. */
const GROWTH_WEIGHT = 7;
/** The IDs of applications that have these parts of the table are evicted first, in this order. */
const DOMINANT_PART = 1 / 2;
const LARGE_PART = 1 / 32;
/** This bounds the time of one command. Its retry evicts more. */
const EVICTIONS_MAX = 64;

/** Below feature level 19: the number of IDs, and the multiple of the free room up to which a caller gets new ones. */
const FORMER_IDS_MAX = 100_000;
const FORMER_OWNER_WEIGHT = 7;

const OPEN_LIMIT = "bytes of one caller's open transactions";
const IDS_LIMIT = "bytes of transactional IDs";

export interface IdLimits {
  /** With `packsIds`, the budget for open transactions, and half of that for all IDs. Otherwise one budget for both. */
  readonly bytesMax: number;
  /** Without it, any idle ID is evicted without a trace, as at feature level 15. */
  readonly keepsFences?: boolean;
  readonly packsIds?: boolean;
}

/** The table in which an ID needs room. */
interface Room {
  readonly store: Pick<IdStore, "get" | "idleOf" | "size">;
  readonly usage: Omit<IdUsage, "count">;
  readonly open: ReadonlyMap<number, TransactionalId>;
  mayEvict(id: TransactionalId): boolean;
  evict(id: TransactionalId): void;
}

/** Makes room for an ID that is new, begins a transaction or adds to one. @returns why there is none */
export function makeRoom(room: Room, id: TransactionalId, limits: IdLimits): Refusal | undefined {
  if (!limits.packsIds) return makeRoomAsObject(room, id, limits);
  const packedMax = Math.min(2 * limits.bytesMax, PACKED_BYTES_MAX);
  if (id.open === undefined) return evictFor(room, id, packedMax);
  const { number } = id.open;
  const before = room.open.get(number);
  const growth = objectBytesOf(id) - (before === undefined ? 0 : objectBytesOf(before));
  const ownBytes = room.usage.ofOwner(id.owner).openBytes + growth;
  const freeBytes = limits.bytesMax - room.usage.total.openBytes - growth;
  const refusal = () => exceeded(OPEN_LIMIT, Math.floor(limits.bytesMax / 2));
  if (before === undefined) return ownBytes > freeBytes ? refusal() : evictFor(room, id, packedMax);
  if (growth === 0 || ownBytes <= GROWTH_WEIGHT * freeBytes) return undefined;
  // The oldest transaction can always grow, so open transactions never wait for each other in a cycle.
  for (const other of room.open.keys()) if (other < number) return refusal();
  return undefined;
}

function evictFor(room: Room, id: TransactionalId, bytesMax: number): Refusal | undefined {
  const { usage } = room;
  const isNew = id.open === undefined;
  const weights = isNew ? NEW_WEIGHTS : BEGIN_WEIGHTS;
  const [bytes, slot] = [packedBytesOf(id), applicationSlotOf(id)];
  const formerBytes = usage.total.packedBytes;
  const fits = () => {
    const usedBytes = usage.total.packedBytes + bytes;
    // A leader with a lower limit than its predecessor stops the growth, and does not evict the difference.
    if (isNew && usedBytes <= formerBytes) return true;
    return (
      usage.bytesOfApplication(slot) + bytes <= weights.application * (bytesMax - usedBytes) &&
      usage.ofOwner(id.owner).packedBytes + bytes <= weights.owner * (bytesMax - usedBytes)
    );
  };
  for (let count = 0; !fits(); count += 1) {
    const victim = count < EVICTIONS_MAX ? victimFor(room, id) : undefined;
    if (victim === undefined) return exceeded(IDS_LIMIT, bytesMax);
    room.evict(victim);
  }
  return undefined;
}

/** An ID of the caller that uses the most memory, or else of the one that needs the room. */
function victimFor(room: Room, id: TransactionalId): TransactionalId | undefined {
  const { usage } = room;
  const { applicationBytesMax, total } = usage;
  const dominantBytes = DOMINANT_PART * total.packedBytes;
  const sizes = [dominantBytes, LARGE_PART * total.packedBytes];
  // The application that fills the table never evicts the IDs of small ones.
  if (usage.bytesOfApplication(applicationSlotOf(id)) < dominantBytes) sizes.push(0);
  for (const owner of new Set([usage.largestOwner("packedBytes"), id.owner])) {
    for (const bytesMin of sizes.filter((bytes) => bytes <= applicationBytesMax)) {
      const idle = room.store.idleOf(owner, (slot) => usage.bytesOfApplication(slot) >= bytesMin);
      const victim = firstEvictable(room, idle, id, EVICTION_IDLE_MS);
      if (victim !== undefined) return victim;
    }
  }
  return undefined;
}

function firstEvictable(
  room: Room,
  idle: Iterable<TransactionalId>,
  admitted: TransactionalId,
  idleMsMin: number,
): TransactionalId | undefined {
  for (const id of idle) {
    if (id.usedUs > admitted.usedUs - idleMsMin * 1_000) break;
    if (id.name !== admitted.name && room.mayEvict(id)) return id;
  }
  return undefined;
}

/** The rules of feature levels 15 to 18, which count every ID as an object. */
function makeRoomAsObject(room: Room, id: TransactionalId, { bytesMax, keepsFences }: IdLimits) {
  const { store, usage } = room;
  const { total } = usage;
  const before = store.get(id.name);
  const bytes = objectBytesOf(id);
  const openBytes = usage.ofOwner(id.owner).openBytes - (before?.open ? objectBytesOf(before) : 0);
  if (id.open !== undefined && openBytes + bytes > bytesMax / 2)
    return exceeded(OPEN_LIMIT, Math.floor(bytesMax / 2));
  const growth = bytes - (before === undefined ? 0 : objectBytesOf(before));
  const countMax = FORMER_IDS_MAX - Number(before === undefined);
  const formerBytes = total.objectBytes;
  const keptMax = Math.max(bytesMax, formerBytes);
  const exceedsShare = () => {
    if (!keepsFences || before !== undefined || total.objectBytes + growth <= formerBytes)
      return false;
    const { idleCount, objectBytes } = usage.ofOwner(id.owner);
    return (
      objectBytes + bytes > FORMER_OWNER_WEIGHT * (bytesMax - total.objectBytes - bytes) ||
      idleCount >= FORMER_OWNER_WEIGHT * (FORMER_IDS_MAX - store.size)
    );
  };
  const victimOf = (owner: string) => {
    const idle = store.idleOf(owner, () => true);
    return firstEvictable(room, idle, id, keepsFences ? EVICTION_IDLE_MS : -Infinity);
  };
  while (total.objectBytes + growth > keptMax || store.size > countMax || exceedsShare()) {
    const victim = victimOf(usage.largestOwner("objectBytes")) ?? victimOf(id.owner);
    if (victim === undefined) return exceeded(IDS_LIMIT, bytesMax);
    room.evict(victim);
  }
  return undefined;
}
