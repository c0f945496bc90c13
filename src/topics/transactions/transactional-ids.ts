import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { DAY_MS } from "../../base/units.ts";
import type { Refusal } from "../definitions/errors.ts";
import { type IdLimits, makeRoom } from "./id-limits.ts";
import { IdStore, TRANSACTIONAL_ID, type TransactionalId } from "./id-store.ts";
import { IdUsage } from "./id-usage.ts";

export type { TransactionalId };

export const TRANSACTIONAL_ID_LIFETIME_MS = 7 * DAY_MS;
/** In UTF-16 code units. */
export const TRANSACTIONAL_ID_LENGTH_MAX = 512;
export const TRANSACTION_TIMEOUT_MS_MAX = 3_600_000;

/** Stores the transactional IDs within their limits: a part of `PartitionState`. `kafka-rules.ts` decides how they change. */
export class TransactionalIdTable {
  readonly #all = new IdStore();
  readonly #open = new Map<number, TransactionalId>();
  readonly #usage = new IdUsage();
  #lastNumber = 0;
  #evictedUs = 0;

  get isUnused(): boolean {
    return this.#all.size === 0 && this.#lastNumber === 0 && this.#evictedUs === 0;
  }

  /** The latest use of an ID that was evicted and would not have expired yet; 0 if there is none. */
  get evictedUs(): number {
    return this.#evictedUs;
  }

  get all(): Pick<IdStore, "get" | "size" | "values"> {
    return this.#all;
  }

  /** The IDs that have an open transaction, by its number. */
  get open(): ReadonlyMap<number, TransactionalId> {
    return this.#open;
  }

  /** The part of {@link memoryBytes} that open transactions take. */
  get openBytes(): number {
    return this.#usage.total.openBytes;
  }

  get memoryBytes(): number {
    return this.#usage.total.packedBytes + this.#usage.total.openBytes;
  }

  /** Infinity if every ID has an open transaction, and none was evicted. */
  get oldestIdUs(): number {
    const evictedUs = this.#evictedUs || Number.POSITIVE_INFINITY;
    return Math.min(this.#all.oldestIdle?.usedUs ?? evictedUs, evictedUs);
  }

  /** Numbers follow the clock, so that even a coordinator that has lost its last entries repeats none. */
  takeNumber(clockUs: number): number {
    this.#lastNumber = Math.max(this.#lastNumber + 1, clockUs);
    return this.#lastNumber;
  }

  /** As {@link set}, for an ID that may have grown. It evicts other IDs if necessary, but only those that `mayEvict`. */
  admit(
    id: TransactionalId,
    limits: IdLimits,
    mayEvict: (id: TransactionalId) => boolean,
  ): Refusal | undefined {
    const evict = ({ name, usedUs }: TransactionalId) => {
      this.delete(name);
      if (limits.keepsFences) this.#evictedUs = Math.max(this.#evictedUs, usedUs);
    };
    const room = { store: this.#all, usage: this.#usage, open: this.#open, mayEvict, evict };
    const refusal = makeRoom(room, id, limits);
    if (refusal === undefined) this.set(id);
    return refusal;
  }

  set(id: TransactionalId): void {
    this.delete(id.name);
    this.#add(id);
  }

  delete(name: string): void {
    const id = this.#all.delete(name);
    if (id === undefined) return;
    this.#usage.count(id, -1);
    if (id.open !== undefined) this.#open.delete(id.open.number);
  }

  expire(beforeUs: number): void {
    if (this.#evictedUs < beforeUs) this.#evictedUs = 0;
    for (const { name, open, usedUs } of this.#all.values())
      if (open === undefined && usedUs < beforeUs) this.delete(name);
  }

  /** `[last number varint][count varint]` and the IDs. {@link evictedUs} follows as a varint, unless it is 0. */
  encode(writer: ByteWriter): void {
    this.#all.encode(writer.varint(this.#lastNumber));
    if (this.#evictedUs > 0) writer.varint(this.#evictedUs);
  }

  static decode(reader: ByteReader): TransactionalIdTable {
    const table = new TransactionalIdTable();
    table.#lastNumber = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) table.#add(TRANSACTIONAL_ID.read(reader));
    if (reader.remaining > 0) table.#evictedUs = reader.varint();
    return table;
  }

  #add(id: TransactionalId): void {
    this.#all.add(id);
    this.#usage.count(id, 1);
    if (id.open !== undefined) this.#open.set(id.open.number, id);
  }
}
