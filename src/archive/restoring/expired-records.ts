/* Predicts what retention would remove from a restored partition at once, by the rules of `cluster/maintenance/trimmer.ts`. */

import { trimBySize } from "../../topics/cleanup/retention.ts";
import { runnableFrom } from "../../topics/groups/dead-letters/retention.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { decodeSizes, sizesWithin } from "../../topics/state/record-sizes.ts";
import { RecordTimes } from "./record-times.ts";
import type { PlannedRestore } from "./record-transfer.ts";

/** 0 means no limit, and undefined an unknown one. */
interface Limits {
  readonly retentionAgeMs: number | undefined;
  readonly retentionBytes: number | undefined;
}

/**
 * An upper bound, because retention removes whole segments and some offsets may have no record.
 * @param state the decoded state of the plan
 * @param defaults those of the target cluster
 * @returns undefined if the count depends on an unknown default
 */
export async function countExpired(
  { archive, plan }: Pick<PlannedRestore, "archive" | "plan">,
  state: PartitionState,
  defaults: Limits,
  nowUs: number,
): Promise<number | undefined> {
  const { slices, startOffset, endOffset } = plan;
  const { oldestOffset: waitingFrom } = state.delays.waiting;
  const heldFrom = state.groups.heldFrom(runnableFrom);
  const limit = heldFrom === undefined ? endOffset : Math.min(endOffset, heldFrom, waitingFrom);
  if (limit <= startOffset) return 0;
  const ageMs = state.settings.retentionAgeMs ?? defaults.retentionAgeMs;
  const bytes = state.settings.retentionBytes ?? defaults.retentionBytes;
  if (ageMs === undefined || bytes === undefined) return undefined;
  let expiredEnd = startOffset;
  if (ageMs > 0) {
    const times = new RecordTimes(archive);
    const old = await times.findEnd(slices, startOffset, limit, nowUs - ageMs * 1_000);
    expiredEnd = Math.max(expiredEnd, Math.min(old.endOffset, waitingFrom));
  }
  if (bytes > 0) {
    const sizes = decodeSizes(Buffer.from(plan.state.sizes ?? "", "base64"));
    expiredEnd = Math.max(
      expiredEnd,
      trimBySize(sizesWithin(sizes, startOffset, endOffset), bytes),
    );
  }
  return Math.min(expiredEnd, limit) - startOffset;
}
