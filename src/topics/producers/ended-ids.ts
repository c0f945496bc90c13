import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { bytesOf, type Decoded, INTEGER, listOf, struct } from "../../base/codec.ts";
import { ID_HASH_BYTES, nameOfHash } from "../records/annotations.ts";
import { TRANSACTION_KEY, type TransactionKey } from "../transactions/commands.ts";
import { textOf } from "../transactions/table.ts";

/** The deletions that a table holds, and those that it stages. Outcomes depend on these numbers, so they never change. */
export const DELETIONS_MAX = 25_000;
const DELETIONS_KEPT = 22_500;

const DELETION = struct({ hash: bytesOf(ID_HASH_BYTES), offset: INTEGER });

/** An erasing tombstone, with the hash of its key. */
export type Deletion = Decoded<typeof DELETION>;

const OPEN = struct({
  key: TRANSACTION_KEY,
  deletions: listOf(DELETION),
  /** The transaction may have further deletions below this offset. */
  forgottenEnd: INTEGER,
});

const FORMAT = struct({ forgottenEnd: INTEGER, deletions: listOf(DELETION), open: listOf(OPEN) });

/**
 * The last erasing tombstone of each key, which has ended the earlier record IDs of that key (ADR 54). It is a part of the
 * topic's state, and is empty while the topic has no IDs. `KeyLives` applies it to a batch.
 */
export class EndedIds {
  /** The table may lack tombstones below this offset. The leader looks those up in the key index. */
  forgottenEnd = 0;
  /** By the hash of the key, in the order in which they were noted. */
  readonly #offsets = new Map<string, number>();
  /** By transaction. */
  readonly #open = new Map<string, Decoded<typeof OPEN>>();

  get isUnused(): boolean {
    return this.#offsets.size === 0 && this.#open.size === 0 && this.forgottenEnd === 0;
  }

  /** The offset of the key's last tombstone, or -1 if the table has none. */
  offsetOf(keyName: string): number {
    return this.#offsets.get(keyName) ?? -1;
  }

  add({ hash, offset }: Deletion): void {
    const [offsets, name] = [this.#offsets, nameOfHash(hash)];
    // A transaction may commit after a later tombstone.
    if (offset < this.offsetOf(name)) return;
    offsets.delete(name);
    offsets.set(name, offset);
    if (offsets.size <= DELETIONS_MAX) return;
    for (const [oldest, itsOffset] of offsets) {
      if (offsets.size === DELETIONS_KEPT) break;
      offsets.delete(oldest);
      this.forgottenEnd = Math.max(this.forgottenEnd, itsOffset + 1);
    }
  }

  /** Keeps the deletions of one batch until their transaction ends. @param added in ascending order */
  stage(key: TransactionKey, added: readonly Deletion[]): void {
    const last = added.at(-1);
    if (last === undefined) return;
    const open = this.#open.get(textOf(key)) ?? { key, deletions: [], forgottenEnd: 0 };
    const count = [...this.#open.values()].reduce((sum, one) => sum + one.deletions.length, 0);
    // A hash must not refer to the entry's buffer, which is reused.
    const copied = () => added.map(({ hash, offset }) => ({ hash: Uint8Array.from(hash), offset }));
    this.#open.set(
      textOf(key),
      count + added.length > DELETIONS_MAX
        ? { ...open, forgottenEnd: last.offset + 1 }
        : { ...open, deletions: open.deletions.concat(copied()) },
    );
  }

  endTransaction(key: TransactionKey, isCommitted: boolean): void {
    const open = this.#open.size === 0 ? undefined : this.#open.get(textOf(key));
    if (open === undefined) return;
    this.#open.delete(textOf(key));
    if (!isCommitted) return;
    for (const deletion of open.deletions) this.add(deletion);
    this.forgottenEnd = Math.max(this.forgottenEnd, open.forgottenEnd);
  }

  /** Forgets the records from `endOffset` on. The leader of a restored topic finds the tombstones that the table then lacks. */
  restored(endOffset: number): this {
    this.#open.clear();
    this.forgottenEnd = Math.min(this.forgottenEnd, endOffset);
    for (const [name, offset] of this.#offsets) if (offset >= endOffset) this.#offsets.delete(name);
    return this;
  }

  /** Bytes: see {@link FORMAT}. */
  encode(writer: ByteWriter): void {
    const deletions = Array.from(this.#offsets, ([name, offset]) => ({
      hash: Uint8Array.from(name, (character) => character.charCodeAt(0)),
      offset,
    }));
    const { forgottenEnd } = this;
    FORMAT.write(writer, { forgottenEnd, deletions, open: [...this.#open.values()] });
  }

  /** @throws MalformedBytesError */
  static decode(reader: ByteReader): EndedIds {
    const { forgottenEnd, deletions, open } = FORMAT.read(reader);
    if (deletions.length > DELETIONS_MAX)
      throw new MalformedBytesError(`A topic has ended the IDs of ${deletions.length} keys`);
    const table = new EndedIds();
    table.forgottenEnd = forgottenEnd;
    for (const deletion of deletions) table.add(deletion);
    for (const one of open) table.#open.set(textOf(one.key), one);
    return table;
  }
}
