/* Hides the records that a split has given to other partitions, until the cleaner has removed them (ADR 109). */

import { KIB } from "../../base/units.ts";
import type { Log } from "../../storage/log.ts";
import type { ReadLimits, RecordRun } from "../records/reads.ts";
import { HIDDEN, packed, partOfRun, without } from "../records/runs.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { isForeign, type Lineage, splitCountOf, splitOffsetOf } from "../state/splits.ts";

/** A smaller read that finds only foreign records is repeated with these limits, so that searches do not pass them one at a time. */
const SEARCH_LIMITS = { recordsMax: 256, bytesMax: 32 * KIB };

type Files = Pick<Log, "compacted">;

/** Below this offset, the files have no foreign records, and no other partition shares them. */
export function dividedEndOf({ compacted }: Files, lineage: Lineage | undefined): number {
  const divided = compacted?.divided;
  return divided?.partitionCount === splitCountOf(lineage) ? divided.endOffset : 0;
}

/** The `splitCountOf` of the lineage if the files have no foreign records at all, and otherwise 0. */
export function dividedCountOf(files: Files, lineage: Lineage | undefined): number {
  return dividedEndOf(files, lineage) < splitOffsetOf(lineage) ? 0 : splitCountOf(lineage);
}

export class ForeignFilter {
  readonly #log: Files;
  readonly #state: Pick<PartitionState, "lineage">;

  constructor(log: Files, state: Pick<PartitionState, "lineage">) {
    this.#log = log;
    this.#state = state;
  }

  /** Whether the files may have foreign records from `offset` on. A read asks first, because it may still get replaced files. */
  covers(offset: number): boolean {
    const { lineage } = this.#state;
    if (lineage === undefined) return false;
    return Math.max(offset, dividedEndOf(this.#log, lineage)) < splitOffsetOf(lineage);
  }

  /** Reads the files with `read`, and leaves the foreign records out. */
  async read(
    limits: ReadLimits,
    read: (limits: ReadLimits) => Promise<RecordRun>,
  ): Promise<RecordRun> {
    const all = await read(limits);
    const run = this.apply(all);
    const isSmall = all.count > 0 && all.count < SEARCH_LIMITS.recordsMax;
    const isWorthIt = isSmall && run.resumeOffset < (limits.endOffset ?? Infinity);
    if (run.count > 0 || !isWorthIt) return run;
    const wider = this.apply(await read({ ...limits, ...SEARCH_LIMITS }));
    if (wider.resumeOffset <= run.resumeOffset) return run;
    return packed(partOfRun(wider, 0, Math.min(1, wider.count)));
  }

  /** The result replaces `run`, which may be given back. */
  apply(run: RecordRun): RecordRun {
    const { lineage } = this.#state;
    if (lineage === undefined) return run;
    return without(run, (bytes, start, end, offset) =>
      isForeign(lineage, bytes, start, end, offset) ? HIDDEN : start,
    );
  }
}
