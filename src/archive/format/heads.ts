import { createHash } from "node:crypto";
import { ByteReader, ByteWriter, concat, MalformedBytesError } from "../../base/bytes.ts";
import { elementAt, hasReason, madeByNewer } from "../../base/errors.ts";
import type { Generations } from "../../base/generations.ts";
import { HOUR_MS, MIB } from "../../base/units.ts";
import type { CapturedTransactions } from "../../storage/record-block.ts";
import { hashInSteps } from "../stores/hashing.ts";
import { type ArchiveStore, hasObject, type StoredObject } from "../stores/store.ts";
import type { CompactedRange } from "./compacted-ranges.ts";
import { damagedObject, readObject, UNREADABLE, unlessCorrupt } from "./damaged-objects.ts";
import type { Division } from "./divisions.ts";
import type { StateLayout } from "./state-layout.ts";

/**
 * A part of an archived topic: `["PLGA"][version u8 = 1]`, then `[length varint][block]` for each block of records
 * (`storage/record-block.ts`). They follow each other without gaps.
 */
const HEAD = Uint8Array.of(0x50, 0x4c, 0x47, 0x41, 1);

/** A part is closed when its blocks have so many bytes. */
export const PART_BYTES = 32 * MIB;

/** The pieces of a part: joined they would be copied once more. */
export function encodePart(blocks: readonly Uint8Array[]): readonly Uint8Array[] {
  const pieces: Uint8Array[] = [HEAD];
  for (const block of blocks) pieces.push(new ByteWriter(8).varint(block.length).finish(), block);
  return pieces;
}

/** @throws MalformedBytesError */
export function decodePart(bytes: Uint8Array): readonly Uint8Array[] {
  const reader = new ByteReader(bytes);
  for (const byte of HEAD) {
    if (reader.u8() !== byte)
      throw new MalformedBytesError("The object is not part of an archived topic");
  }
  const blocks: Uint8Array[] = [];
  while (reader.remaining > 0) blocks.push(reader.sized());
  return blocks;
}

/** SHA-256 in hex: what names the objects of an archive. Large ones need {@link hashInSteps}. */
export function hashOf(pieces: readonly Uint8Array[]): string {
  const hash = createHash("sha256");
  for (const piece of pieces) hash.update(piece);
  return hash.digest("hex");
}

/** Some of the records of a topic, as one object. */
export interface ArchivedPart {
  readonly first: number;
  readonly end: number;
  readonly bytes: number;
  readonly sha256: string;
}

/** The state of a topic, without its records, at one moment. */
export interface ArchivedState {
  /** By the clock of the topic's leader. */
  readonly timeUs: number;
  readonly startOffset: number;
  /** The records before it belong to this state. */
  readonly nextOffset: number;
  readonly topicsMade: number;
  /** Whether the cluster had ever had a token or a grant. Absent if a version before 0.12.0 took part. */
  readonly guarded?: boolean | undefined;
  /** The backup was not meant to save the cluster's list: it named its topics, or lacked the admin permission. */
  readonly withoutList?: boolean;
  /** As `PartitionState.encode` gives it. With {@link large} it is only `PartitionState.outline`. */
  readonly bytes: Uint8Array;
  /** Where the complete state is. `StateObjects.load` reads it. */
  readonly large?: LargeState | undefined;
  /** Absent if no transaction had used the topic, or if a version before 0.11.0 wrote the head. */
  readonly transactions?: CapturedTransactions | undefined;
  /** `CapturedPartition.sizes` in base64. Absent if a version before 0.12.0 captured the topic or wrote the head. */
  readonly sizes?: string;
}

/** A state whose bytes are mostly in objects that several heads share. */
export interface LargeState extends StateLayout {
  /** The bytes that no object holds, in base64. */
  readonly inHead: string;
  /** Of the complete state. */
  readonly sha256: string;
}

/** A consistent set of a topic's records. */
export interface ArchivedRecords {
  /** In order, without gaps, unless records between them were removed before they were archived. */
  readonly parts: readonly ArchivedPart[];
  /**
   * Tombstones below it were gone before the first part was read, with all that they delete. Later ones must not
   * have gone before they were read: older records of their keys would come back.
   */
  readonly marksBefore: number;
  /** How often the topic had lost archived records at its end, and got others in their place. */
  readonly life: number;
  /** In order. They decide up to which offsets the records can be restored exactly. */
  readonly compacted: readonly CompactedRange[];
  /** Absent unless a split has left gaps in the parts. */
  readonly divisions?: readonly Division[] | undefined;
  /** Missing when release 0.2.0 wrote the head. */
  readonly read?: RecordsRead | undefined;
}

/** Decides when records are read again, so that those which the topic has compacted or erased since can expire. */
export interface RecordsRead {
  /** When the upload of the first part was captured. */
  readonly timeUs: number;
  /** No part has a record that one below this offset supersedes. */
  readonly cleanOffset: number;
  /** The last erasure of copies of delayed records before that capture; absent if there was none. */
  readonly erasureId?: number | undefined;
  /** No part has a record of an erasure with this `coveredCountOf`. Absent if the topic had erased no key. */
  readonly keysErasedOffset?: number;
  /** See `RecordOrder.erasedEnd` and `unmarkedEndOf`. They are also absent if a version before 0.23.0 began to read. */
  readonly erasedEnd?: number;
  readonly unmarkedEnd?: number;
  /** The replica may still have had removed tombstones from this offset on. Absent if the topic had removed none, or is compacted. */
  readonly tombstonesMark?: number;
  /** No part has a record that the splits into this number of partitions have made foreign. Absent if there was none. */
  readonly splitCount?: number;
}

/** The complete description of a topic's archive. */
export interface ArchiveHead extends ArchivedRecords {
  readonly clusterId: string;
  readonly topicId: number;
  readonly name: string;
  /** Missing when release 0.2.0 wrote the head or captured the topic. */
  readonly createTimeUs?: number | undefined;
  /** Set for a partition, whose name and ID the head has. */
  readonly partitionCount?: number | undefined;
  /** Set if partitions have been added to the topic. */
  readonly generations?: Generations;
  /** The last one; the parts may go further. Undefined: the first backup has not ended. */
  readonly state: ArchivedState | undefined;
  /** Of the first complete backup, whose own head may be deleted. Missing in archives that release 0.2.0 began. */
  readonly origin?: Pick<ArchivedState, "timeUs" | "startOffset"> | undefined;
  /** A new upload of all records, which replaces the others when it is complete. */
  readonly renewal: ArchivedRecords | undefined;
  /** Records that renewals have replaced, oldest first: for restores of an earlier time. */
  readonly earlier: readonly EarlierRecords[];
  /** Start offsets of the topic with their times: removed records stay in the archive for a while. Offsets rise. */
  readonly trims: readonly { readonly offset: number; readonly timeUs: number }[];
  readonly orphans?: Orphans | undefined;
}

/**
 * The offsets of parts that only a lost head has listed, and that could not be listed again. No restore can use them, but
 * they are kept and reported for the archive retention: the topic lacks their records, and the head may be put back.
 */
export interface Orphans {
  readonly first: number;
  readonly end: number;
  readonly foundUs: number;
  /** The sequences of the damaged heads. They are kept too, because an unreadable one may become readable again. */
  readonly heads?: readonly number[];
}

/** In JSON a part is a list, since names would make up a third of a long one. */
export type StoredPart = readonly [first: number, end: number, bytes: number, sha256: string];

export interface StoredRecords {
  /** All of them, or the last ones. */
  readonly parts: readonly StoredPart[];
  /** Objects with the parts before these, see {@link PartLists} in `partition-archive.ts`. */
  readonly lists?: readonly (readonly StoredPart[])[];
  readonly marksBefore: number;
  readonly life?: number;
  /** Missing in heads of release 0.2.0. */
  readonly compacted?: readonly CompactedRange[];
  readonly divisions?: readonly Division[] | undefined;
  readonly read?: RecordsRead | undefined;
}

interface EarlierRecords extends StoredRecords {
  /** End offset of the last state with these records. */
  readonly nextOffset: number;
  readonly timeUs: number;
  /** Time of the first state with the records that replaced these. Missing in heads of release 0.2.0. */
  readonly replacedUs?: number;
}

/** A head in JSON; bytes are base64. */
export interface StoredHead
  extends StoredRecords,
    Pick<
      ArchiveHead,
      | "clusterId"
      | "topicId"
      | "name"
      | "createTimeUs"
      | "partitionCount"
      | "generations"
      | "trims"
      | "origin"
      | "orphans"
    > {
  readonly state?: Omit<ArchivedState, "bytes"> & { readonly bytes: string };
  readonly renewal?: StoredRecords;
  readonly earlier?: readonly EarlierRecords[];
  /** See `PartitionArchive.hasCompressedBlocks`. */
  readonly compressed?: true;
}

export function stateOf({ state }: Pick<StoredHead, "state">): ArchivedState | undefined {
  return state && { ...state, bytes: new Uint8Array(Buffer.from(state.bytes, "base64")) };
}

/** Offset after the last archived record; undefined when there is none. */
export function endOf({ parts }: ArchivedRecords): number | undefined {
  return parts.at(-1)?.end;
}

/** The format of a partition's head. Each earlier format is a subset of it. Other heads have format 1. */
export const PARTITION_FORMAT = 7;

/** That of a topic that has split, and the highest one. An earlier version would take the split for an addition of empty partitions. */
export const SPLIT_FORMAT = 8;

/** An object's time that is further from the time in its head may be that of a copy. */
const CREDIBLE_MS = 600_000;

/** Heads that are always kept: writers that are slow must not find a sequence free again. */
const KEPT_MIN = 32;

/** Digits of numbers in keys, so that keys are in their order. */
const DIGITS = 16;

function hourOf(timeMs: number): number {
  return Math.floor(timeMs / HOUR_MS);
}

function sequenceOf({ key }: StoredObject): number {
  return Number(key.slice(-DIGITS));
}

/**
 * The prefix of the keys of a topic's objects. It ends with "/".
 * @param topicId undefined: the cluster's lists of topics
 */
export function directoryOf(clusterId: string, topicId: number | undefined): string {
  return topicId === undefined ? `${clusterId}/cluster/` : `${clusterId}/topics/${topicId}/`;
}

export function padded(number: number): string {
  return `${number}`.padStart(DIGITS, "0");
}

/**
 * The versions of a description in an archive, such as that of a topic. The one with the highest sequence is valid.
 * Heads are never overwritten, and there can be only one for each sequence: so two writers at once, as after a
 * fail-over, cannot damage an archive.
 *
 * A head is text: the format with the hash of the rest in the first line, then JSON.
 */
export class Heads<T extends object> {
  /** The newest one that is known here. */
  newest: T | undefined;
  readonly #store: ArchiveStore;
  readonly #directory: string;
  /** When the newest head was written that was seen here, by the store's clock, in milliseconds since 1970. */
  storeMs = 0;
  #sequence = 0;

  /** @param directory ends with "/" */
  constructor(store: ArchiveStore, directory: string) {
    this.#store = store;
    this.#directory = directory;
  }

  /** That of {@link newest}. */
  get sequence(): number {
    return this.#sequence;
  }

  /**
   * Reads the newest one.
   * @param known there is one with this sequence, whatever the store's list says, which may be older
   * @throws ARCHIVE_DAMAGED, and what the store throws, as all methods
   */
  async refresh(known = 0): Promise<void> {
    const sequence = Math.max(await this.lastFrom(this.#sequence), known);
    if (sequence <= this.#sequence) return;
    this.newest = await this.at(sequence);
    this.#sequence = sequence;
  }

  /**
   * Reads the newest undamaged one; {@link commit} then writes a newer one than those that are damaged.
   * @param known see {@link sequences}
   * @returns what is damaged, if anything is
   */
  async refreshWhole(known = 0): Promise<string | undefined> {
    const sequences = await this.sequences(known);
    this.#sequence = sequences.at(-1) ?? 0;
    let damage: string | undefined;
    for (const sequence of sequences.toReversed()) {
      try {
        this.newest = await this.at(sequence);
        break;
      } catch (error) {
        if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
        damage ??= error.message;
      }
    }
    return damage;
  }

  /** True if the store has neither {@link newest} nor a later head. That takes one small read unless the head is gone. */
  async isNewestLost(): Promise<boolean> {
    const sequence = this.#sequence;
    if (sequence === 0) return false;
    if (await hasObject(this.#store, this.#keyOf(sequence))) return false;
    return (await this.lastFrom(sequence)) < sequence;
  }

  /**
   * The highest listed sequence if it is at least `sequence`, and otherwise any lower number. The listing skips the older
   * heads, and so the delete markers that they leave in a versioned bucket.
   */
  async lastFrom(sequence: number): Promise<number> {
    const last = (await this.#objects(sequence > 1 ? this.#keyOf(sequence - 1) : undefined)).at(-1);
    return last === undefined ? 0 : sequenceOf(last);
  }

  /**
   * Sequences of all heads in the archive, rising.
   * @param known that of a head that was written. It is included if no later one is listed, even if the head is missing
   */
  async sequences(known = 0): Promise<readonly number[]> {
    const listed = (await this.#objects()).map(sequenceOf);
    return known > (listed.at(-1) ?? 0) ? [...listed, known] : listed;
  }

  /** By rising sequence, whatever the order of the store's listing. */
  async #objects(after?: string): Promise<readonly StoredObject[]> {
    const found: StoredObject[] = [];
    for await (const object of this.#store.list(this.#directory, { after })) {
      // Others may have put something there, such as a copy with another name.
      if (!/^\d{16}$/.test(object.key.slice(this.#directory.length))) continue;
      found.push(object);
      this.storeMs = Math.max(this.storeMs, object.modifiedMs);
    }
    return found.sort((left, right) => sequenceOf(left) - sequenceOf(right));
  }

  /**
   * Deletes heads, but for the newest ones, and the last one of each hour if it was still valid `keepMs` ago. A copy of an
   * archive resets the times of its objects, so a head is deleted only if the times in the heads agree.
   *
   * @param nowMs by the clock here, which may be wrong
   * @param timeUsOf when a head was captured; undefined: it describes no point in time
   * @param spared sequences of heads that stay in any case
   */
  async thin(
    nowMs: number,
    keepMs: number,
    timeUsOf: (head: T) => number | undefined,
    spared: readonly number[] = [],
  ): Promise<void> {
    const found = await this.#objects();
    const storeMs = Math.min(nowMs, this.storeMs);
    const kept = new Set(spared);
    const timeOf = this.#captureTimes(timeUsOf);
    /** The hour of the objects whose first one has a credible time. The others of that hour need not be read. */
    let credibleHour: number | undefined;
    for (const [at, object] of found.slice(0, -KEPT_MIN).entries()) {
      const next = elementAt(found, at + 1);
      if (kept.has(sequenceOf(object))) continue;
      const hour = hourOf(object.modifiedMs);
      if (next.modifiedMs < storeMs - keepMs) {
        const replacedMs = (await timeOf(next)) ?? 0;
        if (replacedMs === UNREADABLE) continue;
        // A time in the future comes from a wrong clock, and must not keep a head forever.
        if (replacedMs < storeMs - keepMs || replacedMs > storeMs + CREDIBLE_MS) {
          await this.#store.delete(object.key);
          continue;
        }
      }
      if (hour !== hourOf(next.modifiedMs)) continue;
      if (hour !== credibleHour) {
        const timeMs = await timeOf(object);
        if (timeMs === UNREADABLE) continue;
        const isCredible = Math.abs((timeMs ?? Number.NaN) - object.modifiedMs) <= CREDIBLE_MS;
        if (isCredible) credibleHour = hour;
        else if (timeMs !== undefined) {
          const nextMs = (await timeOf(next)) ?? 0;
          if (nextMs === UNREADABLE || hourOf(timeMs) !== hourOf(nextMs)) continue;
        }
      }
      await this.#store.delete(object.key);
    }
  }

  /** Reads the time in a head, in milliseconds. It is undefined if the head has none, is corrupt or is gone. */
  #captureTimes(timeUsOf: (head: T) => number | undefined) {
    let last: { key: string; timeMs: number | undefined } | undefined;
    return async (object: StoredObject): Promise<number | undefined | typeof UNREADABLE> => {
      if (last?.key !== object.key) {
        const head = await unlessCorrupt(this.find(sequenceOf(object)));
        if (head === UNREADABLE) return UNREADABLE;
        const timeUs = head && timeUsOf(head);
        last = { key: object.key, timeMs: timeUs === undefined ? undefined : timeUs / 1_000 };
      }
      return last.timeMs;
    };
  }

  /** Sequences of the heads that were the newest one at some time since then, by the store's clock. */
  async validSince(timeMs: number): Promise<readonly number[]> {
    const found = await this.#objects();
    return found.filter((_, at) => (found[at + 1]?.modifiedMs ?? timeMs) >= timeMs).map(sequenceOf);
  }

  async at(sequence: number): Promise<T> {
    const found = await this.find(sequence);
    if (found === undefined) throw damagedObject(this.#store, this.#keyOf(sequence));
    return found;
  }

  /** @returns undefined when it is not there, as others delete old ones */
  async find(sequence: number): Promise<T | undefined> {
    const key = this.#keyOf(sequence);
    const bytes = await readObject(this.#store, key);
    if (bytes === undefined) return undefined;
    const lineEnd = bytes.indexOf(0x0a);
    const line = new TextDecoder().decode(bytes.subarray(0, Math.max(0, lineEnd)));
    const body = bytes.subarray(lineEnd + 1);
    const [, format, hash] = /^proglog-archive (\d+) .*?([^ ]+)$/.exec(line) ?? [];
    if (hash !== (await hashInSteps([body]))) {
      throw damagedObject(this.#store, key, "checksum mismatch");
    }
    if (Number(format) > SPLIT_FORMAT) throw madeByNewer(`"${key}" in ${this.#store.name}`);
    return JSON.parse(new TextDecoder().decode(body));
  }

  /**
   * Makes `head` the newest one.
   * @param format see {@link PARTITION_FORMAT}
   * @returns false when another writer was faster: {@link newest} is now what that one has written
   */
  async commit(head: T, format = 1): Promise<boolean> {
    const sequence = this.#sequence + 1;
    const encoder = new TextEncoder();
    const body = encoder.encode(`${JSON.stringify(head)}\n`);
    const bytes = encoder.encode(`proglog-archive ${format} ${await hashInSteps([body])}\n`);
    const key = this.#keyOf(sequence);
    const isFirst = await this.#store.putIfAbsent(key, concat([bytes, body]));
    // An old sequence may be free again: then newer heads count.
    const newest = isFirst ? await this.lastFrom(sequence) : sequence;
    if (!isFirst || newest > sequence) {
      await this.refresh(newest);
      return false;
    }
    this.#sequence = sequence;
    this.newest = head;
    return true;
  }

  #keyOf(sequence: number): string {
    return `${this.#directory}${padded(sequence)}`;
  }
}
