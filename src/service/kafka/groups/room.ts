import { Budget } from "../../../base/budget.ts";
import { assert } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import { MIB, printSize } from "../../../base/units.ts";

export const GROUP_MEMBERS_MAX = 1_000;
/** These two limit {@link Size.storedBytes}. They keep the catalogue within `STORED_GROUP_LIMITS`. */
export const GROUP_BYTES_MAX = 2 * MIB;
export const ALL_GROUPS_BYTES_MAX = 24 * MIB;

/** Counted for each member beside its encoded size. It also bounds the number of groups. */
export const MEMBER_BYTES = 768;
/** Counted for each partition that the coordinator assigns in a group (KIP-848). */
export const PARTITION_BYTES = 32;

/** The memory of each thing on whichever runtime needs more. `test/kafka/groups/memory.test.ts` measures it. */
const MEMORY = {
  /** With its entry in the catalogue. */
  group: 4_096,
  member: 2_560,
  protocol: 384,
  /** A topic name of a member, beside its characters. */
  name: 128,
  /** What a group of KIP-848 has for each name in addition. */
  lookup: 96,
  /** A name that another object holds. */
  reference: 32,
  partition: 576,
  /** The member, the group's record and the catalogue each have the encoded bytes, and names are decoded once more. */
  copies: 4,
} as const;

export interface Size {
  /** What the catalogue may have to store. */
  readonly storedBytes: number;
  /** The memory on the coordinator. Every other server holds only the catalogue's part of it. */
  readonly memoryBytes: number;
}

const NOTHING: Size = { storedBytes: 0, memoryBytes: 0 };

interface MemberParts {
  readonly encodedBytes: number;
  readonly protocols?: number;
  readonly names?: number;
  readonly lookups?: number;
  readonly references?: number;
}

export function sizeOfMember(parts: MemberParts): Size {
  const { encodedBytes, lookups = 0, names = 0, protocols = 0, references = 0 } = parts;
  const listBytes =
    protocols * MEMORY.protocol +
    names * MEMORY.name +
    lookups * MEMORY.lookup +
    references * MEMORY.reference;
  return {
    storedBytes: MEMBER_BYTES + encodedBytes,
    memoryBytes: MEMORY.member + MEMORY.copies * encodedBytes + listBytes,
  };
}

export function sizeOfAssignments(bytes: number): Size {
  return { storedBytes: bytes, memoryBytes: MEMORY.copies * bytes };
}

export function sizeOfPartitions(count: number): Size {
  return { storedBytes: count * PARTITION_BYTES, memoryBytes: count * MEMORY.partition };
}

/** What all groups take, in the catalogue and in memory. */
export class Room {
  readonly #stored = new Budget(ALL_GROUPS_BYTES_MAX);
  readonly #memory: Budget;

  constructor(memory: Budget) {
    this.#memory = memory;
  }

  get memoryBytes(): number {
    return this.#memory.bytes;
  }

  /** @throws GROUP_MAX_SIZE_REACHED */
  check(owner: string, growth: Size, weight: number): void {
    const share = "The caller has used its share of the";
    if (growth.memoryBytes > Math.max(0, this.#memory.shareLeft(owner, weight))) {
      const budget = `${printSize(this.#memory.bytesMax)} of memory for Kafka's groups`;
      throw full(`${share} ${budget}; stop unused consumers, or raise --memory-limit`);
    }
    if (growth.storedBytes > Math.max(0, this.#stored.shareLeft(owner, weight))) {
      const limit = `${printSize(ALL_GROUPS_BYTES_MAX)} for the subscriptions and assignments of all groups`;
      throw full(`${share} ${limit}; stop unused consumers`);
    }
  }

  add(owner: string, size: Size, sign: 1 | -1): void {
    this.#stored.add(owner, sign * size.storedBytes);
    this.#memory.add(owner, sign * size.memoryBytes);
    assert(this.#memory.bytesOf(owner) >= 0, "A caller has released more room than it had");
  }
}

/** A rebalance enlarges subscriptions and assignments, so members may grow after new ones are refused. */
const ADMITTED_WEIGHT = 3;

const GROUP_SIZE: Size = { storedBytes: 0, memoryBytes: MEMORY.group };

/** What one group takes of the {@link Room}, by the IDs of its members. */
export class GroupAccount {
  readonly #room: Room;
  readonly #charges = new Map<string, Size & { readonly owner: string }>();
  #storedBytes = 0;
  /** The caller that the group itself counts against, while it has any charge. */
  #founder: string | undefined;

  constructor(room: Room) {
    this.#room = room;
  }

  /**
   * Checks that the charge with this key may be replaced.
   * @param isAdmitted it is for members that have joined already
   * @throws GROUP_MAX_SIZE_REACHED
   */
  check(key: string, owner: string, size: Size, isAdmitted = this.#charges.has(key)): void {
    const before = this.#charges.get(key);
    const growth = size.storedBytes - (before?.storedBytes ?? 0);
    if (growth > 0 && this.#storedBytes + growth > GROUP_BYTES_MAX)
      throw full(`The group's subscriptions and assignments would exceed ${GROUP_BYTES_MAX} bytes`);
    const own = before?.owner === owner ? before : NOTHING;
    const groupBytes = this.#founder === undefined ? GROUP_SIZE.memoryBytes : 0;
    const added = {
      storedBytes: size.storedBytes - own.storedBytes,
      memoryBytes: size.memoryBytes - own.memoryBytes + groupBytes,
    };
    this.#room.check(owner, added, isAdmitted ? ADMITTED_WEIGHT : 1);
  }

  charge(key: string, owner: string, size: Size): void {
    this.release(key);
    if (size.memoryBytes === 0) return;
    if (this.#founder === undefined) this.#room.add(owner, GROUP_SIZE, 1);
    this.#founder ??= owner;
    this.#charges.set(key, { owner, ...size });
    this.#room.add(owner, size, 1);
    this.#storedBytes += size.storedBytes;
  }

  release(key: string): void {
    const charge = this.#charges.get(key);
    if (charge === undefined) return;
    this.#charges.delete(key);
    this.#room.add(charge.owner, charge, -1);
    this.#storedBytes -= charge.storedBytes;
    if (this.#charges.size > 0 || this.#founder === undefined) return;
    this.#room.add(this.#founder, GROUP_SIZE, -1);
    this.#founder = undefined;
  }

  releaseAll(): void {
    for (const key of this.#charges.keys()) this.release(key);
  }
}

/** @throws GROUP_MAX_SIZE_REACHED if a group of this size cannot take another member */
export function checkMemberCount(count: number): void {
  if (count >= GROUP_MEMBERS_MAX)
    throw full(`The group has reached its limit of ${GROUP_MEMBERS_MAX} members`);
}

function full(message: string): KafkaError {
  return new KafkaError("GROUP_MAX_SIZE_REACHED", "GROUP_LIMIT", message);
}
