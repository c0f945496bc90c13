import type { RecordSpans } from "../../base/bytes.ts";
import {
  type BatchAnnotations,
  type DeletedKeys,
  type DeletionLookup,
  nameOfHash,
} from "../records/annotations.ts";
import type { DuplicateRecord } from "../records/appends.ts";
import { endableKeyOf, hashOfDeletedKey, RELAY_OWNER } from "../records/id-hashes.ts";
import type { EndedIds } from "./ended-ids.ts";

/** The part of an append command that concerns deletions. */
interface DeletingBatch {
  readonly annotations?: BatchAnnotations | undefined;
  readonly deletedKeys?: DeletedKeys | undefined;
  readonly deletionLookup?: DeletionLookup | undefined;
  readonly idRecords?: RecordSpans | undefined;
}

/**
 * Decides for one batch which of the IDs that it repeats have been ended by a deletion (ADR 54). This is deterministic. Only a
 * record that repeats an ID is parsed.
 */
export class KeyLives {
  /** The table has forgotten tombstones that a verdict depends on, and the leader has not looked them up. */
  isUndecided = false;
  readonly #table: EndedIds;
  readonly #batch: DeletingBatch;
  readonly #firstOffset: number;
  readonly #ended: ReadonlySet<number>;
  /** By key, the offset of the last tombstone that the batch has appended so far. */
  readonly #appended = new Map<string, number>();
  /** By key, the last tombstone of the batch that repeats an ID. */
  readonly #repeated = new Map<string, DuplicateRecord>();
  /** The deleted keys and the duplicates of the batch that have been passed. */
  #keyCount = 0;
  #duplicateCount = 0;

  private constructor(table: EndedIds, batch: DeletingBatch, firstOffset: number) {
    this.#table = table;
    this.#batch = batch;
    this.#firstOffset = firstOffset;
    this.#ended = new Set(batch.deletionLookup?.endedOffsets);
  }

  /**
   * Tombstones from `firstOffset` on are ignored, so the verdicts are the same after the batch has been appended there.
   * @returns undefined if no ID can have ended. A relay uses an ID again only to repeat an append, so its IDs never do
   */
  static of(table: EndedIds, batch: DeletingBatch, firstOffset: number): KeyLives | undefined {
    const { annotations, deletedKeys, deletionLookup } = batch;
    if (table.isUnused && deletedKeys === undefined && deletionLookup === undefined)
      return undefined;
    const isRelay = (annotations?.owner ?? 0) >= RELAY_OWNER;
    return isRelay ? undefined : new KeyLives(table, batch, firstOffset);
  }

  /** @param storedOffsetOf returns the stored record that has this ID of the batch, if there is one */
  findRepeatedTombstones(
    storedOffsetOf: (id: BatchAnnotations["ids"][number]) => number | undefined,
  ): void {
    const { annotations, deletedKeys } = this.#batch;
    if (deletedKeys === undefined) return;
    const hashes = new Map(deletedKeys.map(({ index, hash }) => [index, hash]));
    for (const id of annotations?.ids ?? []) {
      const hash = hashes.get(id.index);
      const offset = hash && storedOffsetOf(id);
      if (hash !== undefined && offset !== undefined)
        this.#repeated.set(nameOfHash(hash), { index: id.index, offset });
    }
  }

  /**
   * Whether the record at `index` of the batch is new although the one at `offset` has its ID. The indexes must not fall.
   * @param duplicates those before `index`
   */
  hasEnded(index: number, offset: number, duplicates: readonly DuplicateRecord[]): boolean {
    const { idRecords, deletionLookup } = this.#batch;
    const key = idRecords && endableKeyOf(idRecords, index);
    if (key === undefined) return false;
    const name = nameOfHash(hashOfDeletedKey(key));
    this.#passTombstones(index, duplicates);
    if ((this.#appended.get(name) ?? -1) > offset) return true;
    // The batch repeats both the record and its deletion. Only the record would be appended, and bring the key back.
    const repeated = this.#repeated.get(name);
    if (repeated !== undefined && repeated.index > index && repeated.offset > offset) return false;
    const deleted = this.#table.offsetOf(name);
    if ((deleted > offset && deleted < this.#firstOffset) || this.#ended.has(offset)) return true;
    const { forgottenEnd } = this.#table;
    if (offset < forgottenEnd && (deletionLookup?.endOffset ?? 0) < forgottenEnd)
      this.isUndecided = true;
    return false;
  }

  #passTombstones(end: number, duplicates: readonly DuplicateRecord[]): void {
    for (; ; this.#keyCount += 1) {
      const tombstone = this.#batch.deletedKeys?.[this.#keyCount];
      if (tombstone === undefined || tombstone.index >= end) return;
      const { index, hash } = tombstone;
      while ((duplicates[this.#duplicateCount]?.index ?? index) < index) this.#duplicateCount += 1;
      if (duplicates[this.#duplicateCount]?.index !== index)
        this.#appended.set(nameOfHash(hash), this.#firstOffset + index - this.#duplicateCount);
    }
  }
}
