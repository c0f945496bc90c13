import type { SegmentInfo } from "../../storage/log-types.ts";
import type { ExactRanges } from "../transactions/ranges.ts";
import type { Pass, VisitRecord } from "./pass.ts";

/** A reason to remove records. A rule changes no file: it tells the cleaner which offsets must go. */
export interface Rule {
  /** Whether the files may have records that the rule removes. */
  readonly isDue: boolean;
  /** It sits out while the disk has no room for a compaction, so that the other rules can finish. */
  readonly canWait?: boolean;
  /** It takes part in a pass that `Pass.isQuick`. */
  readonly canBeQuick?: boolean;
  /** @returns undefined if the rule sits this pass out */
  begin(pass: Pass): Promise<Sweep | undefined>;
}

/** The work of one rule in one pass. The members are used in this order, and a failure skips the rest. */
export interface Sweep {
  /** It removes no record from this offset on. */
  readonly end: number;
  /** It is no reason for a pass, and only joins the rewrites of other rules. */
  readonly isIncidental?: boolean;
  /** The offsets that must go. Each segment that begins below {@link end} is visited once, oldest first. */
  find(visit: Visit): Promise<ExactRanges>;
  /** The files of a visit lack the records that {@link find} has returned. */
  removed?(offsets: ExactRanges): Promise<void> | void;
  /** All segments were visited. It notes the progress that the next checkpoint is to have. */
  finish?(): void;
  /** That checkpoint is durable. */
  saved?(): void;
}

/** Adjacent segments that the cleaner changes in one step. There are several only if compaction joins them. */
export interface Visit {
  readonly segments: readonly SegmentInfo[];
  readonly first: number;
  readonly end: number;
  /** What the earlier rules remove. */
  readonly removed: ExactRanges;
  /** A rule sets this to have the segments rewritten, so that their space is freed and counts as compacted. */
  compacts: boolean;
  /**
   * A rule sets this to have the segments rewritten, because other partitions may share their files. The rewrite also omits the
   * records that it selects, which saves a read to find them.
   */
  isForeign?: VisitRecord<boolean>;
}
