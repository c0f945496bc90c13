import { KafkaError } from "../../../base/kafka-errors.ts";
import { MIB } from "../../../base/units.ts";

export const GROUP_MEMBERS_MAX = 1_000;
export const GROUP_BYTES_MAX = 2 * MIB;
export const ALL_GROUPS_BYTES_MAX = 24 * MIB;

/** Counted for each member beside its encoded size. It also bounds the number of groups. */
export const MEMBER_BYTES = 768;
/** Counted for each partition that the coordinator assigns in a group (KIP-848). */
export const PARTITION_BYTES = 32;

/** The memory of all groups. A caller may use at most as much as it leaves free, so none can take it all. */
export class Room {
  readonly #byOwner = new Map<string, number>();
  #bytes = 0;

  hasRoom(owner: string, bytes: number): boolean {
    return (this.#byOwner.get(owner) ?? 0) + bytes <= ALL_GROUPS_BYTES_MAX - this.#bytes - bytes;
  }

  add(owner: string, bytes: number): void {
    const total = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (total === 0) this.#byOwner.delete(owner);
    else this.#byOwner.set(owner, total);
    this.#bytes += bytes;
  }
}

/** What one group takes of the {@link Room}, by the IDs of its members. */
export class GroupAccount {
  readonly #room: Room;
  readonly #charges = new Map<string, { readonly owner: string; readonly bytes: number }>();
  #bytes = 0;

  constructor(room: Room) {
    this.#room = room;
  }

  /** Checks that the charge with this key may be replaced. @throws GROUP_MAX_SIZE_REACHED */
  check(key: string, owner: string, bytes: number): void {
    const before = this.#charges.get(key);
    const growth = bytes - (before?.bytes ?? 0);
    if (growth > 0 && this.#bytes + growth > GROUP_BYTES_MAX)
      throw full(`The group's subscriptions and assignments would exceed ${GROUP_BYTES_MAX} bytes`);
    const ownGrowth = before?.owner === owner ? growth : bytes;
    if (ownGrowth > 0 && !this.#room.hasRoom(owner, ownGrowth))
      throw full("The caller has used its share of the memory for Kafka's groups");
  }

  charge(key: string, owner: string, bytes: number): void {
    this.release(key);
    this.#charges.set(key, { owner, bytes });
    this.#room.add(owner, bytes);
    this.#bytes += bytes;
  }

  release(key: string): void {
    const charge = this.#charges.get(key);
    if (charge === undefined) return;
    this.#charges.delete(key);
    this.#room.add(charge.owner, -charge.bytes);
    this.#bytes -= charge.bytes;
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
