// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { spread } from "../records/hash-slots.ts";
import type { Lane } from "./lane.ts";

/** The initial number of slots. The number is always a power of 2. */
const SLOTS_MIN = 64;

/** Marks an unused slot. */
const FREE: Lane = 0;

/**
 * Maps a lane to two numbers, a *holder* and a *place*, whose meaning the caller defines. Nearly every delivered record
 * passes through such a table, so it allocates nothing per entry.
 *
 * It is a hash table with linear probing. Most lookups miss, so the lanes are stored apart from the values.
 */
export class LaneTable {
  #lanes = new Float64Array(SLOTS_MIN);
  /** The holder and the place of each slot. */
  #values = new Float64Array(2 * SLOTS_MIN);
  /** The number of lanes. Invariant: at most half of the slots are used. */
  #count = 0;

  /** Returns the lane's slot, or -1 if it is absent. A slot is valid until the table changes. */
  find(lane: Lane): number {
    const lanes = this.#lanes;
    const last = lanes.length - 1;
    for (let slot = firstSlotOf(lane) & last; ; slot = (slot + 1) & last) {
      const found = lanes[slot];
      if (found === lane) return slot;
      if (found === FREE) return -1;
    }
  }

  laneAt(slot: number): Lane {
    return this.#lanes[slot] ?? FREE;
  }

  holderAt(slot: number): number {
    return this.#values[2 * slot]!;
  }

  placeAt(slot: number): number {
    return this.#values[2 * slot + 1]!;
  }

  /** @returns false if the lane is present already, in which case nothing changes */
  add(lane: Lane, holder: number, place: number): boolean {
    if (2 * this.#count >= this.#lanes.length) this.#grow();
    const lanes = this.#lanes;
    const last = lanes.length - 1;
    let slot = firstSlotOf(lane) & last;
    for (; lanes[slot] !== FREE; slot = (slot + 1) & last) if (lanes[slot] === lane) return false;
    lanes[slot] = lane;
    this.#values[2 * slot] = holder;
    this.#values[2 * slot + 1] = place;
    this.#count += 1;
    return true;
  }

  #grow(): void {
    const [lanes, values] = [this.#lanes, this.#values];
    this.#lanes = new Float64Array(2 * lanes.length);
    this.#values = new Float64Array(2 * values.length);
    this.#count = 0;
    for (let slot = 0; slot < lanes.length; slot += 1) {
      const lane = lanes[slot] ?? FREE;
      if (lane !== FREE) this.add(lane, values[2 * slot]!, values[2 * slot + 1]!);
    }
  }

  /** Removes a lane, and moves the following ones up so that probing still finds them. */
  removeAt(slot: number): void {
    const [lanes, values] = [this.#lanes, this.#values];
    const last = lanes.length - 1;
    let free = slot;
    for (let next = (slot + 1) & last; lanes[next] !== FREE; next = (next + 1) & last) {
      const lane = lanes[next] ?? FREE;
      // A lane must not move before its first slot.
      if (((next - firstSlotOf(lane)) & last) < ((next - free) & last)) continue;
      lanes[free] = lane;
      values[2 * free] = values[2 * next]!;
      values[2 * free + 1] = values[2 * next + 1]!;
      free = next;
    }
    lanes[free] = FREE;
    this.#count -= 1;
  }

  /** Removes all lanes, and keeps the memory. */
  clear(): void {
    if (this.#count > 0) this.#lanes.fill(FREE);
    this.#count = 0;
  }
}

/** Returns a hash whose low bits select the lane's first slot. */
function firstSlotOf(lane: Lane): number {
  return spread(Math.floor(lane / 2 ** 32), lane | 0);
}
