import { EMPTY_BYTES } from "../../base/bytes.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB } from "../../base/units.ts";
import type { RecordKey } from "../records/key-hash.ts";
import { type ExactRanges, rangesOf } from "../transactions/ranges.ts";
import { seededHash, type VisitKey } from "./entries.ts";
import { ABSENT, LatestOffsets } from "./latest-offsets.ts";
import type { Pass } from "./pass.ts";
import { Partitions, SpillFile } from "./spill-file.ts";

/** There are as many partitions as have a block of this size in memory, within the following limits. */
const BLOCK_BYTES_MIN = 8 * KIB;
const PARTITIONS_MIN = 4;
const PARTITIONS_MAX = 128;

const NO_KEY: RecordKey = { start: 0, end: 0, isDeletion: false };

interface SpillOptions {
  /** Half of it is for the keys of one partition, a quarter each for blocks of keys and of removed offsets. */
  readonly keyBytesMax: number;
  readonly seed: number;
  /** First offset of each segment, ascending. */
  readonly bases: readonly number[];
  /** Tombstones below this offset are removed. */
  readonly tombstonesEnd: number;
  /** Later tombstones stay even if they are superseded. */
  readonly keepsTombstones: boolean;
}

/**
 * Compares the records that `addAll` adds, in a spill file that lasts until the pass ends.
 * @returns undefined when the disk has run out of room; the file is then gone
 */
export async function spillKeys(
  pass: Pass,
  options: Omit<SpillOptions, "keyBytesMax" | "seed">,
  addAll: (keys: SpilledKeys) => Promise<void>,
): Promise<SpilledKeys | undefined> {
  const { host, keyBytesMax } = pass;
  const file = new SpillFile(host.spill, host.pace);
  pass.onEnd.push(() => file.close());
  const keys = new SpilledKeys(file, { ...options, keyBytesMax, seed: host.seed });
  try {
    await addAll(keys);
    await keys.resolve();
    return keys;
  } catch (error) {
    if (!hasReason(error, "DISK_FULL")) throw error;
    await file.close();
    return undefined;
  }
}

/**
 * Finds the records to remove when their keys do not fit into memory, as a database computes a large GROUP BY. Keys are
 * partitioned by hash into a spill file, so all records of a key are in one partition, and each partition is resolved
 * in memory by itself. The keys of a partition that still do not fit are partitioned again with another hash.
 *
 * Call {@link add} for all records in the order of their offsets, then {@link resolve}, then {@link removedIn}.
 */
export class SpilledKeys {
  /** Tombstones that stay; known after {@link resolve}. */
  tombstoneCount = 0;
  readonly #file: SpillFile;
  readonly #options: SpillOptions;
  readonly #partitionCount: number;
  readonly #keys: Partitions;
  /** Offsets of the records to remove, with a partition for each segment. */
  readonly #removed: Partitions;

  constructor(file: SpillFile, options: SpillOptions) {
    this.#file = file;
    this.#options = options;
    const fitting = Math.floor(options.keyBytesMax / 4 / BLOCK_BYTES_MIN);
    this.#partitionCount = Math.max(PARTITIONS_MIN, Math.min(fitting, PARTITIONS_MAX));
    this.#keys = this.#newPartitions(this.#partitionCount);
    this.#removed = this.#newPartitions(options.bases.length);
  }

  /** The copy of a delayed record is added as by {@link addVictim}. */
  readonly add: VisitKey = (bytes, key, offset, isCopy = false) => {
    if (isCopy) this.addVictim(bytes, key, offset);
    else this.#keys.add(this.#partitionOf(bytes, key, 1), bytes, key, offset);
  };

  /**
   * Adds a record that supersedes none, in any order. It is removed if {@link add} has got its key with an offset above `after`.
   * Its entry has a negative offset. If `after` is another offset, an entry with that plus a half precedes it.
   */
  addVictim(bytes: Uint8Array, key: RecordKey, offset: number, after = offset): void {
    const partition = this.#partitionOf(bytes, key, 1);
    if (after !== offset) this.#keys.add(partition, bytes, key, -1 - (after + 0.5));
    this.#keys.add(partition, bytes, key, -1 - offset);
  }

  /** It must be called regularly while records are added. */
  readonly flush = (): Promise<void> => this.#file.flush();

  /** Adds an offset to the result. */
  readonly remove = (offset: number): void => {
    this.#removed.add(this.#segmentOf(offset), EMPTY_BYTES, NO_KEY, offset);
  };

  async resolve(): Promise<void> {
    const { keyBytesMax, seed } = this.#options;
    await this.#resolve(this.#keys, 1, new LatestOffsets(keyBytesMax / 2, seed));
    await this.#removed.finish();
  }

  /** The offsets to remove from `base` to below `end`. */
  async removedIn(base: number, end: number): Promise<ExactRanges> {
    const offsets: number[] = [];
    for (let at = this.#segmentOf(base); at <= this.#segmentOf(end - 1); at += 1) {
      await this.#removed.read(at, (_bytes, _key, offset) => {
        if (offset >= base && offset < end) offsets.push(offset);
      });
    }
    return rangesOf(new Float64Array(offsets).sort());
  }

  /** Ends whatever the hashes are, because each level resolves at least one key of each partition. */
  async #resolve(keys: Partitions, level: number, latest: LatestOffsets): Promise<void> {
    const { keepsTombstones, tombstonesEnd } = this.#options;
    await keys.finish();
    for (let partition = 0; partition < this.#partitionCount; partition += 1) {
      const overflow = this.#newPartitions(this.#partitionCount);
      // A full table stays full, so the records of a key are either all in it or all in the overflow.
      const overflows = (bytes: Uint8Array, key: RecordKey, offset: number) => {
        if (!latest.isFull || latest.get(bytes, key) !== ABSENT) return false;
        overflow.add(this.#partitionOf(bytes, key, level + 1), bytes, key, offset);
        return true;
      };
      let hasVictims = false;
      await keys.read(partition, (bytes, key, offset) => {
        hasVictims ||= offset < 0;
        if (offset < 0 || overflows(bytes, key, offset)) return;
        const isAfterTombstone = keepsTombstones && latest.isDeleted(bytes, key);
        const previous = latest.set(bytes, key, offset);
        if (isAfterTombstone && previous >= tombstonesEnd) this.tombstoneCount += 1;
        else if (previous !== ABSENT) this.remove(previous);
      });
      if (hasVictims) {
        let after: number | undefined;
        await keys.read(partition, (bytes, key, stored) => {
          if (stored >= 0 || overflows(bytes, key, stored)) return;
          const offset = -1 - stored;
          const isRecord = Number.isInteger(offset);
          if (isRecord && latest.get(bytes, key) > (after ?? offset)) this.remove(offset);
          after = isRecord ? undefined : offset;
        });
      }
      latest.forEach((_bytes, { isDeletion }, offset) => {
        if (!isDeletion) return;
        if (offset < tombstonesEnd) this.remove(offset);
        else this.tombstoneCount += 1;
      });
      latest.clear();
      if (!overflow.isEmpty) await this.#resolve(overflow, level + 1, latest);
    }
  }

  #partitionOf(bytes: Uint8Array, key: RecordKey, level: number): number {
    return (seededHash(bytes, key, this.#options.seed + level) >>> 1) % this.#partitionCount;
  }

  #segmentOf(offset: number): number {
    const { bases } = this.#options;
    return firstNotBefore(1, bases.length, (at) => elementAt(bases, at) <= offset) - 1;
  }

  #newPartitions(count: number): Partitions {
    const blockBytes = Math.floor(
      this.#options.keyBytesMax / 4 / Math.max(count, this.#partitionCount),
    );
    return new Partitions(this.#file, count, blockBytes);
  }
}
