// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { Log } from "../../storage/log.ts";
import { type CompactedExtent, NOT_COMPACTED } from "../../storage/log-types.ts";
import { wantsCompaction } from "../cleanup/compactor.ts";
import { isKeptCopy } from "../delays/copies.ts";
import { recordsOfKey } from "../keys/key-format.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import { ALWAYS_WAIT } from "../keys/key-query.ts";
import type { RecordKey } from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";
import { findErasable, NOT_ERASABLE } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";

type Records = Pick<RecordRun, "bytes" | "starts" | "ends" | "offsets" | "count">;

/** See {@link SupersededRecords.endOffset}. @param done how far the replica's files are compacted and erased */
export function supersededEndOf(state: PartitionState, done: CompactedExtent = NOT_COMPACTED) {
  const { endOffset } = state.compaction;
  const isPending = done.cleanOffset < endOffset && wantsCompaction(state);
  return isPending && (done.keysErasedOffset ?? 0) === 0 ? endOffset : 0;
}

/**
 * Finds the records whose tombstones a replica may lack.
 *
 * Until a topic erases keys, compaction removes the tombstone of a key that is used again. A copy, a repair or a restore can
 * combine that gap with earlier records that are not compacted yet. Nothing distinguishes those from other superseded records,
 * so a replica's first erasure includes all that its compaction has yet to remove.
 */
export class SupersededRecords {
  readonly #index: KeyIndex;
  readonly #log: Pick<Log, "compacted">;
  readonly #state: PartitionState;

  constructor(index: KeyIndex, log: Pick<Log, "compacted">, state: PartitionState) {
    this.#index = index;
    this.#log = log;
    this.#state = state;
  }

  /** The erasure includes what the records below this offset supersede; 0: nothing. */
  get endOffset(): number {
    return supersededEndOf(this.#state, this.#log.compacted);
  }

  /** The offsets of those that a record below `before` supersedes. Tombstones stay, because an archive may need them. */
  async among({ bytes, starts, ends, offsets, count }: Records, before: number) {
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const keyed: number[] = [];
    const keys = [];
    for (let at = 0; at < count && offsets[at]! < before; at += 1) {
      const offset = offsets[at]!;
      const after = findErasable(bytes, starts[at]!, ends[at]!, offset, key);
      if (after === NOT_ERASABLE || (after === offset && key.isDeletion)) continue;
      // Compaction never removes a kept copy.
      if (isKeptCopy(bytes, starts[at], ends[at])) continue;
      keyed.push(offset);
      keys.push(recordsOfKey(bytes.subarray(key.start, key.end)));
    }
    if (keyed.length === 0) return new Set<number>();
    const lasts = await this.#index.findLast(keys, { from: keyed[0]! + 1, before }, ALWAYS_WAIT);
    return new Set(keyed.filter((offset, at) => (lasts[at] as number) > offset));
  }
}
