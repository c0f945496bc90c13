import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import {
  bytesOf,
  type Decoded,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
} from "../../base/codec.ts";
import { type BatchAnnotations, ID_HASH_BYTES, nameOfHash } from "../records/annotations.ts";
import { TRANSACTION_KEY, type TransactionKey } from "./commands.ts";
import { textOf } from "./table.ts";

const EFFECTS = struct({
  key: TRANSACTION_KEY,
  /** The offsets of both lists rise. They belong to the transaction's only batch in the partition. */
  delays: listOf(struct({ offset: INTEGER, dueUs: INTEGER })),
  ids: listOf(
    struct({ hash: bytesOf(ID_HASH_BYTES), offset: INTEGER, timeUs: INTEGER, owner: INTEGER }),
  ),
  /** The delivered records that the commit settles as done. */
  held: optional(
    struct({
      group: TEXT,
      deliveries: listOf(struct({ deliveryId: INTEGER, offsets: listOf(INTEGER) })),
    }),
  ),
});
const TABLE = listOf(EFFECTS);

export type Effects = Decoded<typeof EFFECTS>;

const NO_EFFECTS = { delays: [], ids: [], held: undefined } as const;

/**
 * What the open native transactions of a partition will change in its delays, record IDs and consumer groups: a part of
 * `PartitionState`. Those tables change only at the commit, so an abort has nothing to undo (ADR 75).
 */
export class StagedEffects {
  readonly #byKey = new Map<string, Effects>();
  readonly #ids = new Set<string>();
  /** The number of transactions that hold a record. Several can name it as an earlier record of their key. */
  readonly #holdCounts = new Map<string, number>();
  #delayCount = 0;

  get isUnused(): boolean {
    return this.#byKey.size === 0;
  }

  get delayCount(): number {
    return this.#delayCount;
  }

  get idCount(): number {
    return this.#ids.size;
  }

  /** Infinity if no open record has a delay. */
  get soonestDueUs(): number {
    let soonestUs = Number.POSITIVE_INFINITY;
    for (const { delays } of this.#byKey.values())
      for (const { dueUs } of delays) soonestUs = Math.min(soonestUs, dueUs);
    return soonestUs;
  }

  hasDelayBefore(endOffset: number): boolean {
    return [...this.#byKey.values()].some(
      ({ delays }) => (delays[0]?.offset ?? endOffset) < endOffset,
    );
  }

  of(key: TransactionKey): Effects | undefined {
    return this.isUnused ? undefined : this.#byKey.get(textOf(key));
  }

  hasAnyId(ids: BatchAnnotations["ids"]): boolean {
    return this.#ids.size > 0 && ids.some(({ hash }) => this.#ids.has(nameOfHash(hash)));
  }

  isHeld(offset: number, deliveryId: number): boolean {
    return this.#holdCounts.size > 0 && this.#holdCounts.has(nameOfRecord(offset, deliveryId));
  }

  /** Sets the given effects of a transaction, and keeps its others. */
  stage(key: TransactionKey, some: Partial<Effects>): void {
    const effects = { key, ...NO_EFFECTS, ...this.take(key), ...some };
    this.#byKey.set(textOf(key), effects);
    this.#index(effects, 1);
  }

  /** Removes and returns the effects of a transaction. */
  take(key: TransactionKey): Effects | undefined {
    const effects = this.of(key);
    if (effects === undefined) return undefined;
    this.#byKey.delete(textOf(key));
    this.#index(effects, -1);
    return effects;
  }

  withoutHolds(): StagedEffects {
    const table = new StagedEffects();
    for (const { key, delays, ids } of this.#byKey.values())
      if (delays.length + ids.length > 0) table.stage(key, { delays, ids });
    return table;
  }

  /** Bytes: see {@link TABLE}. */
  encode(writer: ByteWriter): void {
    TABLE.write(writer, [...this.#byKey.values()]);
  }

  static decode(reader: ByteReader): StagedEffects {
    const table = new StagedEffects();
    for (const effects of TABLE.read(reader)) table.stage(effects.key, effects);
    return table;
  }

  #index({ delays, held, ids }: Effects, change: 1 | -1): void {
    this.#delayCount += change * delays.length;
    for (const { hash } of ids) this.#ids[change > 0 ? "add" : "delete"](nameOfHash(hash));
    for (const { deliveryId, offsets } of held?.deliveries ?? []) {
      for (const offset of offsets) {
        const name = nameOfRecord(offset, deliveryId);
        const count = (this.#holdCounts.get(name) ?? 0) + change;
        if (count === 0) this.#holdCounts.delete(name);
        else this.#holdCounts.set(name, count);
      }
    }
  }
}

/** No two consumer groups of a partition have the same delivery ID. */
function nameOfRecord(offset: number, deliveryId: number): string {
  return `${deliveryId}:${offset}`;
}
