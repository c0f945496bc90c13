import type { ProglogError } from "../../base/errors.ts";
import type { RecordKey } from "../../topics/records/key-hash.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import type { RestorePlan } from "./restore-plan.ts";
import type { SplitFamily } from "./split-family.ts";

export interface LaterTombstone {
  readonly bytes: Uint8Array;
  readonly key: RecordKey;
  /** It erases the records of its key below this offset. */
  readonly endOffset: number;
}

export interface TombstoneSearch {
  readonly archive: PartitionArchive;
  /** The deletions in the heirs of a later split count too. */
  readonly family?: SplitFamily | undefined;
  readonly plan: RestorePlan;
  readonly untilUs: number | undefined;
  /** Opens the archives of the later topics that were restored under the same name. Their deletions count too. */
  readonly openSuccessors?: (() => Promise<readonly PartitionArchive[]>) | undefined;
  /** If it is given, it is told of damage, and the search continues behind that. */
  readonly onDamage: ((damage: ProglogError) => void) | undefined;
  /** Is told if compaction may have removed erasing tombstones that no backup has read. */
  readonly onMissed: () => void;
}
