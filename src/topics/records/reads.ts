// What a reader asks of a partition, and what it gets. `topics.ts` states the conventions for numbers and errors.

import type { Abortable } from "../../base/abortable.ts";
import type { Span } from "../../base/environment.ts";
import type { ProglogError } from "../../base/errors.ts";
import type { BatchLimits } from "../../storage/read-types.ts";
import type { BatchFrames } from "../../storage/sparse-reader.ts";
import type { ReadReserver, ReadWaiter } from "./read-waiter.ts";
import type { PartitionUsage } from "./usage.ts";

/** The present state of a partition. */
export interface PartitionStatus {
  /** First offset that is kept. */
  readonly firstOffset: number;
  /** Where the topic ends for readers: the stable offset. It equals `firstOffset` when they have no record. */
  readonly nextOffset: number;
  /** Offset that the next record gets. It exceeds `nextOffset` only while a transaction is open. */
  readonly logEndOffset: number;
  /** Stores and indexes. */
  readonly diskBytes: number;
  /** About the same without compression. Estimates of memory must use this one. */
  readonly decodedBytes: number;
  /** Undefined when nothing was ever appended. */
  readonly lastAppendTimeUs: number | undefined;
}

/** Where a read begins. */
export type StartPlace =
  | { readonly at: "first" }
  | { readonly at: "offset"; readonly offset: number }
  /** So many records before the end, or the first one kept; 0: the end. */
  | { readonly at: "last"; readonly count: number }
  /** The first record appended at or after that time; the end if there is none. */
  | { readonly at: "time"; readonly timeUs: number };

/** How much one read may return. */
export type BatchReadLimits = Pick<BatchLimits, "bytesMax" | "decompresses">;

export interface ReadLimits {
  /** 1 or more. */
  readonly recordsMax: number;
  /** Bytes as stored without compression; one record is returned whatever its size. */
  readonly bytesMax: number;
  /** Return nothing at or beyond this offset. */
  readonly endOffset?: number | undefined;
  /** The reader may call `giveBack` of a run when it has finished with it. */
  readonly givesBack?: boolean | undefined;
  /**
   * Who waits if records must be indexed or repaired first. With "none", the read returns without those
   * records, which suits a reader that holds others already. By default, it waits and keeps its memory.
   */
  readonly waiter?: ReadWaiter | "none" | undefined;
  /**
   * For a read that shares its reservation with others: it fails at a corrupt record without waiting, and passes on the
   * repair that it has started. That resolves with true if the record can be read again.
   */
  readonly onRepair?: ((repair: Promise<boolean>) => void) | undefined;
  /** A read by key stops searching at this monotonic time. The default is a second after it began. */
  readonly dueMs?: number | undefined;
}

/**
 * Records in one buffer, without an object for each: the fast responses are made from it. It does not change after it
 * was returned (except as `isOwn` says). Readers at the same offset near the end of a topic get the same object, so
 * that they can share what is made from it (kept in a WeakMap).
 */
export interface RecordRun {
  /** How many records there are; the arrays below have that many entries or more. */
  readonly count: number;
  /** Holds the bodies; the bytes between them mean nothing to the reader. */
  readonly bytes: Uint8Array;
  /** Record `i` is `bytes.subarray(starts[i], ends[i])`. */
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  /** Offsets rising; gaps are records that were removed. */
  readonly offsets: Float64Array;
  readonly appendTimesUs: Float64Array;
  /** Where to read next; past removed records, so also when there are no records. */
  readonly resumeOffset: number;
  /** True when it was made for this reader alone, which may overwrite `bytes`: records from disk. */
  readonly isOwn?: boolean;
  /** See `FrameRun`. Reading these offsets at once needs no further I/O or decompression. */
  readonly decoded?: { readonly first: number; readonly end: number } | undefined;
  /** Releases the memory of the run, which must not be used afterwards. */
  readonly giveBack?: (() => void) | undefined;
}

/** See `PartitionReader.readScattered`. */
export interface ScatteredLimits extends Pick<ReadLimits, "bytesMax" | "waiter"> {
  /** The read ends with the first batch that it decodes, which `decoded` of its run names. */
  readonly endsAtBatch?: boolean | undefined;
}

/** The records at the first offsets of a list. */
export interface ScatteredRecords {
  /** In the order of the list. Its `resumeOffset` is valid only if the offsets rise. */
  readonly run: RecordRun;
  /** So many offsets are done. Those of them that the run lacks have no record for this reader. */
  readonly doneCount: number;
}

/** A reader that waits for records. Exactly one of the two methods is called, once. */
export interface WaitingReader {
  /** The record has been appended. Called for many readers in a row: return soon, and do not throw. */
  wake(): void;
  /** The record will not be appended: the topic was deleted, or the server stops. */
  fail(error: ProglogError): void;
}

export interface Waiting {
  /** When the caller gives up, the write rejects with its reason, and `outcome` in the metadata. */
  readonly caller?: Abortable | undefined;
  /** The step of a trace that it is done for. */
  readonly span?: Span | undefined;
}

export interface Resolving extends Waiting {
  /** It covers the records that are read to count the last ones of a key or prefix. */
  readonly reserver?: ReadReserver;
}

/** Which keys a read wants. */
export interface KeySelector {
  /** An empty one selects all records. */
  readonly key: Uint8Array;
  readonly isPrefix?: boolean | undefined;
  /** Selects only the latest record of each key below this offset, unless it is a tombstone. */
  readonly latestBefore?: number | undefined;
  /** Also selects the records of `stream-records.ts`. A key or prefix that begins with `$stream/` always does. */
  readonly showsStreamRecords?: boolean | undefined;
  /** With `latestBefore`: selects that record even if it is a tombstone. */
  readonly withTombstones?: boolean | undefined;
  /** With an empty prefix: selects the copies of delayed records, which no other selector does. */
  readonly isOfCopies?: boolean | undefined;
}

/** All the ways to read a topic at one isolation level. */
export interface PartitionView extends RecordSource {
  /**
   * Reads the stored batches that begin at `offset`, if there are any, and if a reader may see all of their records. The
   * caller gives them back.
   */
  readBatches(offset: number, limits: BatchReadLimits): Promise<BatchFrames>;
  /** The records with this key; with an empty one, all of them. @throws WRONG_PARTITION */
  ofKey(key: Uint8Array, showsStreamRecords?: boolean): KeyedRecords;
}

/** Records that can be read, and waited for. */
export interface RecordSource {
  /** Counts what is appended; readers count what they give to clients. */
  readonly usage: PartitionUsage;
  status(): PartitionStatus;
  /** True if it is known to have been restored under the name that it had in the backup. */
  readonly hasArchivedName?: boolean;
  /**
   * Resolves when everything that was acknowledged before the call is applied here. An offset that is out of range then is
   * out of range on every replica. Later reads are linearizable if they also wait as in `service/log/stable-offset.ts`.
   * @throws NOT_LEADER, NO_QUORUM, TOPIC_NOT_FOUND, CANCELED, DEADLINE_EXCEEDED
   */
  confirm(options?: Waiting): Promise<void>;
  /** The offset where a read begins. @throws OFFSET_OUT_OF_RANGE for an offset outside [first, log end] */
  resolve(start: StartPlace, options?: Resolving): Promise<number>;
  /**
   * Reads records that are still in memory, at once: for readers at the end of the topic.
   * @returns undefined when the record at `offset` is not in memory (then use {@link readRun}), or
   *   there is none yet; a run of records otherwise, which may be shared with other readers
   */
  readTail(offset: number, limits: ReadLimits): RecordRun | undefined;
  /**
   * Reads records from `offset` on, without waiting for more. They come from one place, such as one file, so there
   * may be more than it returns.
   * @throws OFFSET_OUT_OF_RANGE; STORE_CORRUPT (metadata `topic`, `offset`) when the record at `offset` is damaged:
   *   records before a damaged one are returned first
   */
  readRun(offset: number, limits: ReadLimits): Promise<RecordRun>;
  /** Where a read from `offset` begins, if the reader has waited while only the records of other keys were appended. */
  skipWaited?(offset: number): number;
  /** False when there is no record at or after `offset` yet: then wait. Cheap. */
  mayHaveFrom(offset: number): boolean;
  /**
   * Wakes `reader` once when the record at `offset` can be read: at once if that is so already.
   * @param endOffset where the reader ends, if it does
   * @returns a function that ends the wait; nothing is called afterwards
   */
  whenAppended(offset: number, reader: WaitingReader, endOffset?: number): () => void;
}

/**
 * The records of a topic with one key or prefix. Where the topic was never read by key, its records must be searched once. So a read
 * may return none although there are more: it returns after a second at the latest.
 */
export interface KeyedRecords extends RecordSource {
  /**
   * Reads records below `before`, newest first. Their offsets fall, and `resumeOffset` is the `before` of the next call:
   * 0 when there are no older ones.
   */
  readBack(before: number, limits: ReadLimits): Promise<RecordRun>;
}

/** A record with its place in the topic. */
export interface StoredRecord {
  readonly offset: number;
  readonly appendTimeUs: number;
  readonly bytes: Uint8Array;
}
