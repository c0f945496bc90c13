import { isBehind, wantsCompaction } from "../cleanup/compactor.ts";
import type { Pass, VisitRecord } from "../cleanup/pass.ts";
import { noteProgress } from "../cleanup/progress.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
import { type FoundCopy, findCopy, notBeforeOf } from "../delays/copies.ts";
import { Schedule } from "../delays/schedule.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { PartitionState } from "../state/partition-state.ts";

/** The rule that erases the copies of delayed records whose originals are gone: see `../delays/erasure.ts`. */
export class OrphanEraser implements Rule {
  readonly canWait = true;
  readonly #topic: StoredPartition;

  constructor(topic: StoredPartition) {
    this.#topic = topic;
  }

  get isDue(): boolean {
    const { log, state } = this.#topic;
    const { id } = state.orphanErasure;
    return id > 0 && id !== log.compacted?.orphanErasureId && wantsCompaction(state);
  }

  async begin(pass: Pass): Promise<Sweep | undefined> {
    const { log, state } = this.#topic;
    // A superseded original that is still there would keep its copy.
    if (isBehind(pass.compacted, state)) return undefined;
    const { id: orphanErasureId, endOffset: end } = state.orphanErasure;
    const isOrphan = orphanTestOf(state);
    return {
      end,
      find: ({ first, end: visitEnd, removed }) =>
        pass.select(
          [[first, Math.min(visitEnd, end)]],
          (bytes, start, recordEnd, offset) =>
            !removed.has(offset) && isOrphan(bytes, start, recordEnd, offset),
        ),
      finish() {
        // A repair may have brought back a copy.
        if (log.repairedFrom >= end) noteProgress(log, { orphanErasureId });
      },
    };
  }
}

/** The result must be given every record that compaction leaves, once and in order. Records without a key are left alone. */
function orphanTestOf(state: PartitionState): VisitRecord<boolean> {
  const { startOffset } = state.orphanErasure;
  const kept = new Set(state.orphanErasure.kept);
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  // The originals whose copies have not been read yet. They all waited at the same time, which bounds their number.
  const originals = new Schedule();
  return (bytes, start, end, offset) => {
    if (!findCopy(bytes, start, end, copy)) {
      if (notBeforeOf(bytes, start, end) === undefined) return false;
      // A trimmed original goes before its copy. After the loss of a checkpoint it would seem to wait again.
      if (offset < startOffset) return findKey(bytes, start, end, key);
      originals.add(offset, 0);
      return false;
    }
    const { originalOffset } = copy;
    // The leader has not yet checked that no group needs such a copy. Its next erasure does.
    const isTrimmedSince = originalOffset >= startOffset && originalOffset < state.startOffset;
    const isOrphan = !originals.has(originalOffset) && !isTrimmedSince;
    if (copy.dueMs === undefined) originals.remove(originalOffset);
    // A cancellation does not tell whether its original has a key. One without a key may outlast its trim in the files.
    const isErasable =
      copy.start === end ? originalOffset >= startOffset : findKey(bytes, copy.start, end, key);
    return isOrphan && isErasable && !kept.has(offset);
  };
}
