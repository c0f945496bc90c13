import type { StoredFrames } from "../../storage/frame-run.ts";
import { offsetsIn, type Pass, type VisitRecord } from "../cleanup/pass.ts";
import { noteProgress } from "../cleanup/progress.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import type { Tombstones } from "../keys/tombstones.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { isOfKind, isPostponed, type TombstoneRange } from "../state/erasure-point.ts";
import type { ExactRanges } from "../transactions/ranges.ts";

const LISTED_MAX = 4_096;

/** Tombstones that are at most so far apart are read together. */
const GAP_MAX = 16;

/** The entries that the key index has for a tombstone, beside that of any record. */
const FURTHER_ENTRIES = 4;

interface Sources {
  readonly keys: KeyIndex;
  readonly tombstones: Tombstones;
}

/** The rule that removes the tombstones which have erased their keys: see `state/tombstone-removal.ts`. */
export class TombstoneRule implements Rule {
  readonly canWait = true;
  readonly #topic: StoredPartition;
  readonly #sources: Sources;

  constructor(topic: StoredPartition, sources: Sources) {
    this.#topic = topic;
    this.#sources = sources;
  }

  /** An erasure that this replica has to repeat needs the tombstones first. */
  get isDue(): boolean {
    const { keysErasedOffset = 0, tombstonesMark = 0 } = this.#topic.log.compacted ?? {};
    const { before, mark } = this.#topic.state.tombstoneRemoval.removed;
    return tombstonesMark < mark && keysErasedOffset >= before;
  }

  async begin(pass: Pass): Promise<Sweep> {
    const { log, state } = this.#topic;
    const { removed } = state.tombstoneRemoval;
    const from = log.compacted?.tombstonesMark === removed.previousMark ? removed.from : 0;
    // Entries that are applied again after a crash must find the tombstones that their conditions found.
    await pass.host.save();
    return {
      end: removed.before,
      find: ({ first, end }) => {
        const before = Math.min(end, removed.before);
        return this.#find({ ...removed, from: Math.max(first, from), before }, pass);
      },
      removed: (offsets) => this.#sources.keys.dead.add(offsets, FURTHER_ENTRIES),
      finish: () => {
        // A repair may have brought tombstones back.
        if (log.repairedFrom !== Number.POSITIVE_INFINITY) return;
        noteProgress(log, { tombstonesMark: removed.mark });
      },
    };
  }

  /** The key index also lists removed and corrupt records, so the records decide. */
  async #find(range: TombstoneRange, pass: Pass): Promise<ExactRanges> {
    const candidates: [first: number, end: number][] = [];
    for (let { from } = range; from < range.before;) {
      const listed = await this.#sources.tombstones.list(
        { ...range, from },
        LISTED_MAX,
        ALWAYS_WAIT,
      );
      if (listed === UNKNOWN || listed.length === 0) break;
      for (const offset of listed) {
        const last = candidates.at(-1);
        from = offset + 1;
        if (last !== undefined && offset - last[1] < GAP_MAX) last[1] = from;
        else candidates.push([offset, from]);
      }
    }
    return await pass.select(candidates, tombstoneTestOf(range));
  }
}

/** The offsets of the tombstones of `range` in a peer's frames, among which is no batch frame. */
export function tombstonesIn(piece: StoredFrames, range: TombstoneRange): Iterable<number> {
  return offsetsIn(piece, tombstoneTestOf(range));
}

function tombstoneTestOf(range: TombstoneRange): VisitRecord<boolean> {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  return (bytes, start, end, offset) => {
    if (offset < range.from || offset >= range.before || isPostponed(range, offset)) return false;
    if (!findKey(bytes, start, end, key) || !key.isDeletion) return false;
    return isOfKind(range, offset, bytes, start, end);
  };
}
