/*
 * A condition over keys. An append with `unchanged_keys` succeeds only if none of those keys has a record at or after
 * the offset `unchanged_since`. It adds these steps to an ordinary append:
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `partition-handle.ts` | `produce` hashes the keys. If the leader lacks the keys since that offset, as after a restart, appends wait. |
 * | 2 | this file | `read` reads the records since that offset and keeps the hashes of their keys. Then the batch is proposed. |
 * | 3 | `replica.ts` | Before any replica applies the entry, `isReadyFor` checks that it has those keys. If not, `whenReadyFor` reads them. |
 * | 4 | `state/partition-state.ts` | `conflict` refuses the batch if one of the keys has a later record, or if the offset is outside the window. |
 */

import type { Abortable } from "../../base/abortable.ts";
import { bytesEqual, type RecordSpans } from "../../base/bytes.ts";
import { assert, hasReason, withOutcome } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { findKey, hashOfKey, type KeyHash, type RecordKey } from "../records/key-hash.ts";
import { nameOfDeletionsKey } from "../records/stream-keys.ts";
import type { PartitionCommand } from "../state/commands.ts";
import type { LatestKeys, PartitionState } from "../state/partition-state.ts";
import { splitCountOf } from "../state/splits.ts";
import type { Evictable, KeyMemory } from "./memory.ts";
import { RecentKeys } from "./recent-keys.ts";

const READ_BYTES = MIB;
const READ_RECORDS = 10_000;

/** The offsets that {@link ConflictWindow.findRecord} lists at a time. */
const CANDIDATES_MAX = 64;

/** Records that follow each other in the topic. */
interface AppendedRecords extends RecordSpans<Uint32Array> {
  /** Offset of the first one. */
  readonly firstOffset: number;
}

/**
 * The keys of a topic's last records on this replica, for conditions over keys.
 *
 * How far back it knows them differs between replicas, and is never part of an outcome: an entry is applied when
 * {@link isKnown} says that its conditions look back no further. They come from the records alone.
 *
 * A topic without such conditions has no keys here. They are dropped when no condition came for as many records as one
 * can look back on, or when other topics need the memory.
 */
export class ConflictWindow implements LatestKeys, Evictable {
  readonly #reader: PartitionReader;
  readonly #state: PartitionState;
  readonly #memory: KeyMemory;
  #keys: RecentKeys | undefined;
  /** The topic's next offset when a condition was judged last. */
  #usedAt = 0;
  /** True when a condition was judged since the replica was opened. */
  wasUsed = false;

  constructor(reader: PartitionReader, state: PartitionState, memory: KeyMemory) {
    this.#reader = reader;
    this.#state = state;
    this.#memory = memory;
  }

  /** The oldest offset to which the commands' conditions look back, if {@link read} is needed for it. */
  unknownSince(commands: readonly PartitionCommand[]): number | undefined {
    let oldest: number | undefined;
    for (const command of commands) {
      const since = command.kind === "append" ? command.unchanged?.since : undefined;
      if (since === undefined || this.isKnown(since)) continue;
      oldest = Math.min(since, oldest ?? since);
    }
    return oldest;
  }

  /** False when conditions that look back to `since` need records that have to be read first. */
  isKnown(since: number): boolean {
    const { conflictWindowStart, nextOffset } = this.#state;
    if (since < conflictWindowStart) return true; // refused whatever the records are
    if (this.#keys === undefined && since >= nextOffset) this.#begin(new RecentKeys(nextOffset));
    return this.#keys !== undefined && since >= this.#keys.firstOffset;
  }

  /**
   * Reads the records from `since` on, and as many before them: otherwise conditions that look back a little further
   * each time would read everything again each time.
   *
   * @throws STORE_CORRUPT when one of them is damaged and cannot be repaired
   */
  async read(since: number): Promise<void> {
    const { conflictWindowStart, nextOffset } = this.#state;
    const first = Math.max(2 * since - nextOffset, conflictWindowStart);
    try {
      await this.#readFrom(first);
    } catch (error) {
      // The damaged record may be one of those before `since`.
      if (!hasReason(error, "STORE_CORRUPT") || first === since) throw error;
      await this.#readFrom(since);
    }
  }

  async #readFrom(first: number): Promise<void> {
    const state = this.#state;
    const [keys, splitCount] = [new RecentKeys(first), splitCountOf(state.lineage)];
    // Entries may be applied meanwhile. Between the last look at the end and the end of this there is no pause.
    while (keys.nextOffset < state.nextOffset) {
      const { nextOffset: endOffset } = state;
      const limits = { recordsMax: READ_RECORDS, bytesMax: READ_BYTES, endOffset };
      const run = await this.#reader.readKept(keys.nextOffset, limits);
      if (run === undefined) return; // conditions that look back to there are refused
      keys.addRun(run);
    }
    // Keys that have become foreign meanwhile are unknown to other replicas.
    if (splitCount === splitCountOf(state.lineage)) this.#begin(keys);
    else await this.#readFrom(first);
  }

  latest(hash: KeyHash, since: number, isTombstone = false): number | undefined {
    const keys = this.#keys;
    assert(keys !== undefined && since >= keys.firstOffset, `Keys since ${since} are not known`);
    this.#usedAt = this.#state.nextOffset;
    return isTombstone ? keys.latestTombstone(hash, since) : keys.latest(hash, since);
  }

  /**
   * The offset of the latest record with exactly this key from `since` to below `before`. It compares the keys of the
   * records that have its hash. Open and aborted records count. For a key of `deletionsKeyOf`, it finds a tombstone.
   *
   * @returns "unknown" if there may be one that is outside the window by now, or is gone
   * @throws STORE_CORRUPT
   */
  async findRecord(
    wanted: Uint8Array,
    { since, before }: { readonly since: number; readonly before: number },
    caller?: Abortable,
  ): Promise<number | "none" | "unknown"> {
    const deleted = nameOfDeletionsKey(wanted);
    const key = deleted ?? wanted;
    const hash = hashOfKey(key);
    const found: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (let end = before; ;) {
      if (!this.isKnown(since)) await this.read(since);
      const keys = this.#keys;
      if (keys === undefined) return "unknown";
      const offsets = keys.newestFirst(hash, since, end, CANDIDATES_MAX);
      if (offsets.length === 0) return since >= keys.firstOffset ? "none" : "unknown";
      for (const offset of offsets) {
        if (caller?.reason !== undefined) throw withOutcome(caller.reason, "none");
        const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1 };
        const run = await this.#reader.readKept(offset, limits);
        if (run === undefined || run.count === 0) return "unknown";
        if (!findKey(run.bytes, run.starts[0] ?? 0, run.ends[0] ?? 0, found)) return "unknown";
        const hasKey = bytesEqual(run.bytes.subarray(found.start, found.end), key);
        if (hasKey && (deleted === undefined || found.isDeletion)) return offset;
        end = offset;
      }
    }
  }

  /**
   * Adds the records of an entry that were appended so far: before each condition of the entry, which may be about
   * them, and at its end.
   */
  add(records: AppendedRecords): void {
    const keys = this.#keys;
    if (keys === undefined || records.count === 0) return;
    const { bytes, starts, ends, count, firstOffset } = records;
    const known = keys.nextOffset - firstOffset;
    if (known === 0) keys.add({ bytes, starts, ends, count });
    else if (known < count) {
      const rest = { starts: starts.subarray(known), ends: ends.subarray(known) };
      keys.add({ bytes, ...rest, count: count - known });
    }
  }

  /** Drops what no later entry needs. */
  dropOld(): void {
    const keys = this.#keys;
    if (keys === undefined) return;
    const { conflictWindowStart } = this.#state;
    if (this.#usedAt < conflictWindowStart) {
      this.evict();
      return;
    }
    keys.dropBefore(conflictWindowStart);
    this.#memory.used(this, keys.bytes);
  }

  /** The keys are read again when they are needed. Not to be called while an entry is applied. */
  evict(): void {
    this.#keys = undefined;
    this.#memory.forget(this);
  }

  #begin(keys: RecentKeys): void {
    this.#keys = keys;
    this.#usedAt = this.#state.nextOffset;
    this.wasUsed = true;
    this.#memory.used(this, keys.bytes);
  }
}
