/* Hides the records that a split has given to other partitions, until the cleaner has removed them (ADR 109). */

import type { Log } from "../../storage/log.ts";
import type { RecordRun } from "../records/reads.ts";
import { HIDDEN, without } from "../records/runs.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { isForeign, type Lineage, splitOffsetOf } from "../state/splits.ts";

type Files = Pick<Log, "compacted">;

/** The number of partitions after the last split; 0 without one. It identifies that split. */
export function splitCountOf(lineage: Lineage | undefined): number {
  return lineage?.splits.at(-1)?.count ?? 0;
}

/** Below this offset, the files have no foreign records, and no other partition shares them. */
export function dividedEndOf({ compacted }: Files, lineage: Lineage | undefined): number {
  const divided = compacted?.divided;
  return divided?.partitionCount === splitCountOf(lineage) ? divided.endOffset : 0;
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

  /** The result replaces `run`, which may be given back. */
  apply(run: RecordRun): RecordRun {
    const { lineage } = this.#state;
    if (lineage === undefined) return run;
    return without(run, (bytes, start, end, offset) =>
      isForeign(lineage, bytes, start, end, offset) ? HIDDEN : start,
    );
  }
}
