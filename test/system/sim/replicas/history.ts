import { bytesEqual, type RecordSpans } from "../../../../src/base/bytes.ts";
import { convertStored } from "../../../../src/storage/batches/batch-frame.ts";
import {
  type FoundCopy,
  findAnyCopy,
  findCopy,
  isCopy,
  notBeforeOf,
} from "../../../../src/topics/delays/copies.ts";
import { CAUSE_DELETE_KEYS, causeOf } from "../../../../src/topics/records/deletion-cause.ts";
import { isMarkedTombstone, withoutErasing } from "../../../../src/topics/records/erasing-mark.ts";
import { findKey } from "../../../../src/topics/records/key-hash.ts";
import type { DecodedEntry } from "../../../../src/topics/state/commands.ts";
import { erasesKeys, NO_KEY_ERASURE } from "../../../../src/topics/state/erasure-point.ts";
import { NOT_COMPACTED } from "../../../../src/topics/state/partition-data.ts";
import type {
  CommandOutcome,
  PartitionState,
} from "../../../../src/topics/state/partition-state.ts";
import { isForeign, type Lineage } from "../../../../src/topics/state/splits.ts";
import { NO_TOMBSTONE_REMOVAL } from "../../../../src/topics/state/tombstone-removal.ts";
import type { TransactionKey } from "../../../../src/topics/transactions/commands.ts";

export interface KnownRecord {
  readonly offset: number;
  readonly timeUs: number;
  readonly body: Uint8Array;
  readonly key: string | undefined;
  readonly isTombstone: boolean;
  /** It is a tombstone with the field `erases`. */
  readonly isMarked: boolean;
  /** It is marked, and comes from `DeleteKeys`. */
  readonly isRequested: boolean;
  /** It is the copy of a delayed record, or changes one. */
  readonly isCopy: boolean;
  fate: "open" | "committed" | "aborted";
}

const UTF8 = new TextDecoder();

/** All records that a topic has ever had. They come from its entries and their outcomes, never from a replica's files. */
export class History {
  #compaction = NOT_COMPACTED;
  #abortedErasedEnd = 0;
  #hasErasedKeys = false;
  #lineage: Lineage | undefined;
  #keyErasure = NO_KEY_ERASURE;
  #left = NO_TOMBSTONE_REMOVAL.removed;
  /** The last erasure of copies, and the compaction that had been decided before it. */
  #erasure = { id: 0, compaction: NOT_COMPACTED };
  readonly #records = new Map<number, KnownRecord>();
  /** The offsets of the delayed records that have a cancellation. */
  readonly #canceled = new Set<number>();
  readonly #byKey = new Map<string, KnownRecord[]>();
  #open: { readonly record: KnownRecord; readonly key: TransactionKey }[] = [];

  at(offset: number): KnownRecord | undefined {
    return this.#records.get(offset);
  }

  /** A copy that continues on its own. @param partition the child of the last split whose history it is */
  fork(partition?: number): History {
    const copy = new History();
    copy.#compaction = this.#compaction;
    copy.#abortedErasedEnd = this.#abortedErasedEnd;
    copy.#hasErasedKeys = this.#hasErasedKeys;
    copy.#keyErasure = this.#keyErasure;
    copy.#left = this.#left;
    copy.#erasure = this.#erasure;
    copy.#lineage = this.#lineage && {
      ...this.#lineage,
      partition: partition ?? this.#lineage.partition,
    };
    const open = new Map(this.#open.map(({ record, key }) => [record, key]));
    for (const record of this.#records.values()) copy.#list({ ...record }, open.get(record));
    return copy;
  }

  /** Whether a split has given the record to another partition. */
  isForeign({ body, offset }: KnownRecord, lineage = this.#lineage): boolean {
    return lineage !== undefined && isForeign(lineage, body, 0, body.length, offset);
  }

  /** @param state as it is after the entry */
  add(entry: DecodedEntry, outcomes: readonly CommandOutcome[], state: PartitionState): void {
    let position = 0;
    for (const [at, command] of entry.commands.entries()) {
      const outcome = outcomes[at];
      if (command.kind === "append") {
        const { stored, keptTombstones = [], recordCount, transaction } = command;
        const bodies = stored
          ? bodiesOf(withoutErasing(convertStored(stored), keptTombstones), 0, recordCount)
          : bodiesOf(entry.records, position, recordCount);
        if (!stored) position += recordCount;
        if (outcome?.kind !== "appended" || outcome.duplicate) continue;
        const repeated = new Set(outcome.duplicates?.map(({ index }) => index));
        for (const [number, body] of bodies.filter((_, index) => !repeated.has(index)).entries())
          this.#add(outcome.firstOffset + number, outcome.appendTimeUs, body, transaction?.key);
      } else if (outcome?.kind === "due") {
        for (const [number, body] of outcome.copies.entries())
          this.#add(outcome.firstOffset + number, outcome.appendTimeUs, body);
      } else if (outcome?.kind === "restored" && outcome.block !== undefined) {
        const { offsets, appendTimesUs, count } = outcome.block;
        for (const [number, body] of bodiesOf(outcome.block, 0, count).entries())
          this.#add(offsets[number] ?? -1, appendTimesUs[number] ?? -1, body);
      }
    }
    this.#follow(state);
  }

  /**
   * Whether a committed tombstone of the record's key lies between the record and `before`. From `markedFrom` on, it must be
   * marked, and from `deferredFrom` on, requested.
   */
  isDeleted(
    { offset, key }: Pick<KnownRecord, "offset" | "key">,
    before: number,
    markedFrom = before,
    postponed: readonly number[] = [],
    deferredFrom = before,
  ): boolean {
    const deletes = (later: KnownRecord) =>
      later.isTombstone &&
      !postponed.includes(later.offset) &&
      (later.isMarked || later.offset < markedFrom) &&
      (later.isRequested || later.offset < deferredFrom) &&
      later.fate === "committed" &&
      later.offset > offset &&
      later.offset < before;
    return key !== undefined && (this.#byKey.get(key) ?? []).some(deletes);
  }

  /** Whether the record is delayed, and has a cancellation or a later tombstone of its key. */
  isCanceled(record: KnownRecord): boolean {
    const { body, offset } = record;
    if (notBeforeOf(body, 0, body.length) === undefined) return false;
    return this.#canceled.has(offset) || this.isDeleted(record, Number.POSITIVE_INFINITY);
  }

  /** Whether an erasure of deleted keys removes the record, or the delayed record whose copy it is. */
  isErased(record: KnownRecord, point = this.#keyErasure): boolean {
    const { endOffset, markedFrom, postponed, deferredFrom } = point;
    return this.isDeleted(originalOf(record), endOffset, markedFrom, postponed, deferredFrom);
  }

  /** Whether it is a tombstone that is removed because it has erased its key. */
  hasLeft({ isTombstone, isMarked, fate, offset }: KnownRecord): boolean {
    const { before, markedFrom, postponed } = this.#left;
    if (!isTombstone || fate !== "committed" || postponed.includes(offset)) return false;
    return offset < (isMarked ? before : markedFrom);
  }

  /** Whether a compaction or an erasure that has been decided removes the record. */
  isRemoved(record: KnownRecord, { endOffset, removedTombstonesEnd } = this.#compaction): boolean {
    const { offset, key, isTombstone, fate } = record;
    if (this.isErased(record) || this.hasLeft(record) || this.isForeign(record)) return true;
    if (fate === "aborted") return offset < Math.max(endOffset, this.#abortedErasedEnd);
    if (key === undefined) return false;
    const supersedes = (later: KnownRecord) =>
      later.offset > offset && later.offset < endOffset && later.fate === "committed";
    return (
      (isTombstone && offset < removedTombstonesEnd) ||
      (this.#byKey.get(key) ?? []).some(supersedes)
    );
  }

  /** Whether a replica keeps this superseded tombstone if the topic erased keys when the replica compacted it. */
  mayKeepTombstone(offset: number): boolean {
    const record = this.at(offset);
    if (!this.#hasErasedKeys || record?.isTombstone !== true || record.fate !== "committed")
      return false;
    return (
      offset >= this.#compaction.removedTombstonesEnd &&
      !this.isErased(record) &&
      !this.hasLeft(record) &&
      !this.isForeign(record)
    );
  }

  /**
   * Whether a replica with that state may lack the record. A repair can bring it the gaps of a later compaction, but only
   * where its own state allows gaps. The rules for copies of delayed records are not modelled: replicas must agree on those.
   */
  mayLack(record: KnownRecord, state: Pick<PartitionState, "startOffset" | "gapEnd">): boolean {
    if (record.offset < state.startOffset) return true;
    return record.offset < state.gapEnd && (record.isCopy || this.isRemoved(record));
  }

  /**
   * Whether a replica has erased the record only if it came to that before its original was trimmed (`OrphanFinder`). A
   * cancellation or a new time then stays, and no reader or group gets it. Another copy stays until the next erasure.
   * Conversely, a replica that is late also erases a cancellation or a new time whose original a later compaction has removed.
   */
  isLeftover(
    offset: number,
    state: Pick<PartitionState, "startOffset" | "orphanErasure">,
  ): boolean {
    const body = this.at(offset)?.body;
    const copy = { originalOffset: 0, start: 0 };
    if (body === undefined || !findCopy(body, 0, body.length, copy)) return false;
    const isChange = copy.start === body.length;
    if (copy.originalOffset < state.startOffset)
      return isChange || copy.originalOffset >= state.orphanErasure.startOffset;
    const original = this.at(copy.originalOffset);
    if (!isChange || original === undefined || offset >= state.orphanErasure.endOffset)
      return false;
    return this.isRemoved(original) && !this.isRemoved(original, this.#erasure.compaction);
  }

  /** The offsets of the tombstones that follow the record or its original, for a report. */
  describeDeletion(record: KnownRecord): string {
    const { offset, key = "" } = originalOf(record);
    const later = this.#byKey.get(key)?.filter((one) => one.isTombstone && one.offset > offset);
    const copy = offset === record.offset ? "" : `a copy of ${offset}, `;
    return `${copy}${record.fate}, tombstones: ${later?.map((one) => one.offset).join() || "none"}`;
  }

  has(offset: number, timeUs: number, body: Uint8Array): boolean {
    const known = this.at(offset);
    return known?.timeUs === timeUs && bytesEqual(known.body, body);
  }

  #add(offset: number, timeUs: number, body: Uint8Array, transaction?: TransactionKey): void {
    const found = { start: 0, end: 0, isDeletion: false };
    const hasKey = findKey(body, 0, body.length, found);
    const key = hasKey ? UTF8.decode(body.subarray(found.start, found.end)) : undefined;
    const record: KnownRecord = {
      offset,
      timeUs,
      body,
      key,
      isTombstone: hasKey && found.isDeletion,
      isMarked: isMarkedTombstone(body),
      isRequested: isMarkedTombstone(body) && causeOf(body) === CAUSE_DELETE_KEYS,
      isCopy: isCopy(body),
      fate: transaction ? "open" : "committed",
    };
    this.#list(record, transaction);
  }

  #list(record: KnownRecord, transaction: TransactionKey | undefined): void {
    const { offset, body, key } = record;
    this.#records.set(offset, record);
    const copy: FoundCopy = { originalOffset: 0, start: 0 };
    if (findCopy(body, 0, body.length, copy) && copy.start === body.length && !copy.dueMs)
      this.#canceled.add(copy.originalOffset);
    if (key !== undefined) this.#byKey.set(key, [...(this.#byKey.get(key) ?? []), record]);
    if (transaction) this.#open.push({ record, key: transaction });
  }

  #follow({
    compaction,
    orphanErasure: { id },
    keyErasure,
    deletionsEnd,
    lineage,
    settings,
    tombstoneRemoval,
    transactions,
  }: PartitionState): void {
    this.#hasErasedKeys ||= erasesKeys({ settings, deletionsEnd }) || keyErasure.endOffset > 0;
    this.#lineage = lineage;
    this.#compaction = compaction;
    if (id !== this.#erasure.id) this.#erasure = { id, compaction };
    this.#abortedErasedEnd = transactions.abortedErasedEnd;
    this.#keyErasure = keyErasure;
    this.#left = tombstoneRemoval.removed;
    for (const { record, key } of this.#open) {
      if (transactions.aborted.has(record.offset)) record.fate = "aborted";
      else if (!transactions.isOpen(key)) record.fate = "committed";
    }
    this.#open = this.#open.filter(({ record }) => record.fate === "open");
  }
}

function bodiesOf({ bytes, starts, ends }: RecordSpans, first: number, count: number) {
  return Array.from({ length: count }, (_, at) =>
    Uint8Array.from(bytes.subarray(starts[first + at], ends[first + at])),
  );
}

/** The offset and the key of a record, or of the job whose copy it is. */
function originalOf({ body, key, offset }: KnownRecord): Pick<KnownRecord, "offset" | "key"> {
  const copy = { originalOffset: 0, start: 0 };
  if (!findAnyCopy(body, 0, body.length, copy)) return { offset, key };
  const found = { start: 0, end: 0, isDeletion: false };
  const hasKey = findKey(body, copy.start, body.length, found);
  const ownKey = hasKey ? UTF8.decode(body.subarray(found.start, found.end)) : undefined;
  return { offset: copy.originalOffset, key: ownKey };
}
