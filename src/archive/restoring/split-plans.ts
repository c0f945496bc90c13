/* Fits the plan of a partition to the number of partitions that its topic is restored with (ADR 109). */

import { elementAt, ProglogError } from "../../base/errors.ts";
import { decodePartitionData, encodePartitionData } from "../../topics/state/partition-data.ts";
import { childOf, split } from "../../topics/state/split-commands.ts";
import { isForeign, type Lineage, splitCountOf, splitOffsetOf } from "../../topics/state/splits.ts";
import type { ArchivedState, ArchiveHead } from "../format/heads.ts";
import { type SlicedBlock, withoutRecords } from "../format/slices.ts";
import { MISFIT, type RestorePlan } from "./restore-plan.ts";
import { lineageOf, type SplitFamily } from "./split-family.ts";

/**
 * Applies the splits that followed the state of a plan, as its replicas did.
 * @param head the newest one of the archive that has the plan's records
 * @throws ARCHIVE_INEXACT if the state is from after a split that the restored topic lacks
 */
export function withSplits(
  plan: RestorePlan,
  family: SplitFamily | undefined,
  head: ArchiveHead | undefined,
): RestorePlan {
  if (family === undefined) return plan;
  if (!family.fits(plan.state)) {
    const topic = head?.name;
    const message = `Cannot restore topic "${topic}": ${MISFIT}`;
    throw new ProglogError("ARCHIVE_INEXACT", message, { metadata: { topic } });
  }
  const first = elementAt(family.generations, 0).partitionCount;
  let countBefore = Math.max(first, splitCountOf(lineageOf(plan.state)));
  if (countBefore === family.partitionCount) return plan;
  const known = lineageOf(head?.state)?.splits ?? [];
  let data = decodePartitionData(plan.state.bytes);
  for (const { partitionCount: count } of family.generations) {
    if (count <= countBefore || count > family.partitionCount) continue;
    const [parent, heir] = [family.partition % countBefore, family.partition % count];
    const { nextOffset } = data;
    data.settings = { ...data.settings, partitions: countBefore };
    // If the archive does not know the split, all of its records precede it.
    data.nextOffset = known.find((one) => one.count === count)?.offset ?? plan.endOffset;
    split(data, { kind: "split", partition: parent, count, clockUs: 0 }, 0, 0);
    data = { ...(heir === parent ? data : childOf(data, heir)), nextOffset };
    countBefore = count;
  }
  return { ...plan, state: { ...plan.state, bytes: encodePartitionData(data, "backup") } };
}

/** The state of a partition that the archive lacks. The partitions of a topic finish a split together, so all need its lineage. */
export function withLineageOf(
  empty: ArchivedState,
  sibling: ArchivedState | undefined,
  partition: number,
): ArchivedState {
  const data = decodePartitionData(empty.bytes);
  const lineage = lineageOf(sibling);
  if (lineage === undefined || splitCountOf(lineage) !== data.settings.partitions) return empty;
  data.lineage = { ...lineage, partition };
  return { ...empty, bytes: encodePartitionData(data, "backup") };
}

/** Leaves gaps in place of the records that belong to other partitions. Parts that were read before a split have them. */
export function withoutForeign(sliced: SlicedBlock, lineage: Lineage | undefined): SlicedBlock {
  if (lineage === undefined || sliced.first >= splitOffsetOf(lineage)) return sliced;
  const { bytes, starts, ends, offsets } = sliced.block;
  const foreign = new Set(
    offsets.filter((offset, at) =>
      isForeign(lineage, bytes, elementAt(starts, at), elementAt(ends, at), offset),
    ),
  );
  return foreign.size === 0 ? sliced : withoutRecords(sliced, (offset) => foreign.has(offset));
}
