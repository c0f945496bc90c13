import { filterHash, type KeyRange } from "../../storage/sorted-runs/run-format.ts";
import type { ListedDeadline } from "../keys/deadline-search.ts";
import { INDEXED_KEY_BYTES_MAX, stemOf } from "../keys/key-format.ts";
import { NEVER } from "../records/deadlines.ts";
import { nameOfStateKey } from "../records/stream-keys.ts";
import { type Doubt, isOver } from "./host.ts";

/** The memory of a timer beside its keys. */
const TIMER_BYTES = 400;

/** A key that is checked again at a time. */
export interface Timer extends ListedDeadline {
  /** The deadline. If that is not known, it is {@link listedUs}. */
  readonly dueUs: number;
  /** The append time from which the lifetime counts. */
  readonly timeUs: number;
  /** The key that expires, or its first bytes. For an HTTP stream, it is the name. */
  readonly name: Uint8Array;
}

/** The name for a timer whose record has not been read. */
export function nameOfListed(key: KeyRange): Uint8Array {
  return nameOfStateKey(stemOf(key)) ?? stemOf(key);
}

/** A part that the index has of every key, also of the name in the key of a state. */
const HASHED_BYTES = INDEXED_KEY_BYTES_MAX / 2;

function hashOf(bytes: Uint8Array, start = 0, end = bytes.length): number {
  return filterHash(bytes, start, Math.min(end, start + HASHED_BYTES));
}

/** The keys that the walk has passed, but that could not expire yet. Most are due within two seconds. */
export class Timers {
  bytes = 0;
  /** No timer has an earlier deadline. */
  dueUs = NEVER;
  /** By the offset of the record. */
  readonly #timers = new Map<number, Timer>();
  /** The first time of the timers, by the hash of their names. It may be too early. */
  readonly #dueByHash = new Map<number, number>();

  has(offset: number): boolean {
    return this.#timers.has(offset);
  }

  /** The first second under which one of them is listed. */
  get listedUs(): number {
    return [...this.#timers.values()].reduce(
      (first, { listedUs }) => Math.min(first, listedUs),
      NEVER,
    );
  }

  add(timer: Timer): void {
    this.delete(timer);
    this.#timers.set(timer.offset, timer);
    this.bytes += bytesOf(timer);
    this.#note(timer);
  }

  delete({ offset }: ListedDeadline): void {
    const timer = this.#timers.get(offset);
    if (timer !== undefined) this.bytes -= bytesOf(timer);
    this.#timers.delete(offset);
  }

  clear(): void {
    this.#timers.clear();
    this.bytes = 0;
    this.refresh();
  }

  /** Forgets the times of the deleted timers. */
  refresh(): void {
    this.dueUs = NEVER;
    this.#dueByHash.clear();
    for (const timer of this.#timers.values()) this.#note(timer);
  }

  dueAt(nowUs: number, doubtOf: () => Doubt): Timer[] {
    if (nowUs < this.dueUs) return [];
    const doubt = doubtOf();
    return [...this.#timers.values()].filter((one) => isOver(one.timeUs, one.dueUs, nowUs, doubt));
  }

  /** Hot. False if the key in [start, end) has no timer that is due. */
  mayBeDue(bytes: Uint8Array, start: number, end: number, nowUs: number): boolean {
    return (this.#dueByHash.get(hashOf(bytes, start, end)) ?? NEVER) <= nowUs;
  }

  #note({ name, dueUs }: Timer): void {
    const hash = hashOf(name);
    this.dueUs = Math.min(this.dueUs, dueUs);
    this.#dueByHash.set(hash, Math.min(dueUs, this.#dueByHash.get(hash) ?? NEVER));
  }
}

function bytesOf({ key, name }: Timer): number {
  return TIMER_BYTES + key.bytes.length + name.length;
}
