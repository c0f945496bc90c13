/*
 * Applies the deletions that followed the time or the cut of a restore (ADR 63). The records of their keys are left out, so
 * no reader or worker can get them, and they never reach the target's disks.
 */

import { MalformedBytesError } from "../../base/bytes.ts";
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { LatestOffsets } from "../../topics/cleanup/latest-offsets.ts";
import type { RecordIdTable } from "../../topics/producers/record-ids.ts";
import type { RecordKey } from "../../topics/records/key-hash.ts";
import { namesStates } from "../../topics/records/stream-records.ts";
import { findErasable, NOT_ERASABLE } from "../../topics/state/erasure-point.ts";
import { decodePartitionData, encodePartitionData } from "../../topics/state/partition-data.ts";
import type { ArchivedState } from "../format/heads.ts";
import { type SlicedBlock, withoutRecords } from "../format/slices.ts";
import { withLaterErasure } from "./later-erasure.ts";
import { laterTombstones } from "./later-tombstones.ts";
import type { TombstoneSearch } from "./tombstone-search.ts";

export interface DeletionLimits {
  /** The memory for deleted keys. If they need more, the archive is read once for each part of them. */
  readonly keyBytes: number;
  /** The offsets whose fate such a round of reads determines. Each takes one bit. */
  readonly windowOffsets: number;
}

const LIMITS: DeletionLimits = { keyBytes: 32 * MIB, windowOffsets: 2 ** 26 };

type ReadRestored = (from: number, to: number) => AsyncIterable<SlicedBlock>;

/** Whether each offset from `first` to before `end` is left out. */
interface Window {
  readonly first: number;
  readonly end: number;
  readonly bits: Uint8Array;
}

export class LaterDeletions {
  /** The keys that have lost records. If there are several windows, a key counts in each of them. */
  keyCount = 0;
  recordCount = 0;
  readonly #search: TombstoneSearch;
  readonly #read: ReadRestored;
  readonly #limits: DeletionLimits;
  /** Undefined if there is no later deletion. A key loses the flag of a tombstone here when it is counted. */
  #keys: LatestOffsets | "too many" | undefined;
  #window: Window | undefined;
  /** Blocks are read more than once. The records below this offset have been counted. */
  #countedEnd = 0;
  /** Those of the archived state, without the IDs of the records that were left out. */
  #ids: RecordIdTable | undefined;

  /** @param read returns the records of the plan */
  constructor(search: TombstoneSearch, read: ReadRestored, limits = LIMITS) {
    this.#search = search;
    this.#read = read;
    this.#limits = limits;
  }

  /** Must precede the other methods. @throws ARCHIVE_DAMAGED, and what the store throws */
  async load(): Promise<void> {
    for await (const keys of this.#parts()) {
      this.#keys = keys.isFull ? "too many" : keys;
      this.#ids = decodeIfKnown(this.#search.plan.state)?.ids;
      break;
    }
  }

  /** Frees the memory of the keys. {@link filter} then needs another {@link load}. */
  release(): void {
    [this.#keys, this.#window] = [undefined, undefined];
  }

  /** Leaves gaps in place of the deleted records. */
  async filter(sliced: SlicedBlock): Promise<SlicedBlock> {
    const keys = this.#keys;
    if (keys === undefined) return sliced;
    const deleted = new Set<number>();
    if (keys !== "too many") this.#findDeleted(sliced, keys, (offset) => !!deleted.add(offset));
    else
      for (const offset of sliced.block.offsets) {
        if (offset < sliced.first || offset >= sliced.end) continue;
        if (!covers(this.#window, offset)) this.#window = await this.#windowFrom(offset);
        const at = offset - this.#window.first;
        if (elementAt(this.#window.bits, at >>> 3) & (1 << (at & 7))) deleted.add(offset);
      }
    if (deleted.size === 0) return sliced;
    for (const offset of deleted) {
      if (offset < this.#countedEnd) continue;
      this.#countedEnd = offset + 1;
      this.recordCount += 1;
      this.#ids?.forgetUnhidden(offset);
    }
    return { ...withoutRecords(sliced, (offset) => deleted.has(offset)), deleted };
  }

  /** Returns the state that fits the filtered records. It also has the later erasures of the restored tombstones. */
  stateAfter(archived: ArchivedState): ArchivedState {
    const { archive, plan } = this.#search;
    const { state: newest, life } = archive.head ?? {};
    const state =
      newest !== undefined && life === plan.life
        ? withLaterErasure(archived, newest, plan.endOffset)
        : archived;
    const data = this.recordCount > 0 ? decodeIfKnown(state) : undefined;
    if (data === undefined) return state;
    // With a point of erasure, the leader cancels the dead letters whose records are gone. A tombstone at offset 0 erases nothing.
    const keyErasure = {
      ...data.keyErasure,
      endOffset: Math.max(data.keyErasure.endOffset, 1),
      recordsEnd: Math.max(data.keyErasure.recordsEnd, this.#countedEnd),
    };
    const ids = this.#ids ?? data.ids;
    return { ...state, bytes: encodePartitionData({ ...data, keyErasure, ids }, "backup") };
  }

  /** Yields the same table for each part of the deleted keys. */
  async *#parts(): AsyncGenerator<LatestOffsets> {
    const keys = new LatestOffsets(this.#limits.keyBytes, 0);
    let isEmpty = true;
    try {
      for await (const tombstones of laterTombstones(this.#search))
        for (const { bytes, key, endOffset } of tombstones) {
          if (keys.get(bytes, key) < endOffset) keys.set(bytes, key, endOffset);
          isEmpty = keys.isFull;
          if (!isEmpty) continue;
          yield keys;
          keys.clear();
        }
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      const message = `${error.message}. It is after the restored time, but may have deletions of the restored keys`;
      throw new ProglogError(error.reason, message, { metadata: error.metadata, cause: error });
    }
    if (!isEmpty) yield keys;
  }

  async #windowFrom(first: number): Promise<Window> {
    const end = Math.min(first + this.#limits.windowOffsets, this.#search.plan.endOffset);
    const bits = new Uint8Array(Math.ceil((end - first) / 8));
    const mark = (offset: number) => {
      const [at, bit] = [(offset - first) >>> 3, 1 << ((offset - first) & 7)];
      const byte = elementAt(bits, at);
      bits[at] = byte | bit;
      return (byte & bit) === 0;
    };
    for await (const keys of this.#parts())
      for await (const sliced of this.#read(first, end)) this.#findDeleted(sliced, keys, mark);
    return { first, end, bits };
  }

  /** @param mark returns false if the offset was already marked, for an earlier tombstone of its key */
  #findDeleted(
    { block, first, end }: SlicedBlock,
    keys: LatestOffsets,
    mark: (offset: number) => boolean,
  ): void {
    const { bytes, starts, ends, offsets, count } = block;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (let at = 0; at < count; at += 1) {
      const offset = elementAt(offsets, at);
      if (offset < first || offset >= end) continue;
      const after = findErasable(bytes, elementAt(starts, at), elementAt(ends, at), offset, key);
      if (after === NOT_ERASABLE) continue;
      const endOffset = keys.get(bytes, key);
      if (endOffset <= after || !mark(offset) || offset < this.#countedEnd) continue;
      if (key.isDeletion || !keys.isDeleted(bytes, key)) continue;
      keys.set(bytes, key, endOffset);
      if (!namesStates(bytes.subarray(key.start, key.end))) this.keyCount += 1;
    }
  }
}

function covers(window: Window | undefined, offset: number): window is Window {
  return window !== undefined && offset >= window.first && offset < window.end;
}

/** Undefined for a state of a newer version. */
function decodeIfKnown({ bytes }: ArchivedState) {
  try {
    return decodePartitionData(bytes);
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}
