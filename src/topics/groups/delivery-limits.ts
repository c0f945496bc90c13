/* The check of a delivery against the limits of its consumer group. Every replica makes it when it applies the delivery. */
import type { EffectiveGroupSettings } from "../definitions/settings.ts";
import type { DeliverCommand } from "./commands.ts";
import type { LaneView } from "./lanes.ts";
import type { Members } from "./members.ts";

/** See `GroupState`. */
interface LimitedState {
  readonly settings: EffectiveGroupSettings;
  readonly members: Members;
  readonly lanes: LaneView;
  readonly position: number;
  readonly openCount: number;
  readonly limitedBehind: number;
}

type Recipients = DeliverCommand["recipients"];

/** The offsets of the open records that are not in flight. */
type KeptOffsets = Pick<ReadonlySet<number>, "has">;

/** Whether the delivery stays within all limits, and serves no call twice. */
export function fitsLimits(
  state: LimitedState,
  kept: KeptOffsets,
  recipients: Recipients,
): boolean {
  const { openMax, keysBehindMax } = state.settings;
  let records = 0;
  let lanes = 0;
  for (const { member, sequence, picks, singles } of recipients) {
    const isKnown = sequence !== 0 && sequence <= state.members.receivedSequence(member);
    if (isKnown || !state.members.hasRoomFor(member)) return false;
    const singleCount = singles?.lanes.length ?? 0;
    lanes += picks.length + singleCount;
    records += singleCount;
    for (const { run } of picks) records += run.length;
  }
  // The exact count is rarely needed: usually there is room even if all records are new.
  if (state.openCount + records > openMax) {
    const added = countNew(kept, recipients);
    if (added > 0 && state.openCount + added > openMax) return false;
  }
  if (state.limitedBehind + lanes <= keysBehindMax) return true;
  const newBehind = countNewBehind(state, recipients);
  return newBehind === 0 || state.limitedBehind + newBehind <= keysBehindMax;
}

function countNew(kept: KeptOffsets, recipients: Recipients): number {
  let count = 0;
  for (const { picks, singles } of recipients) {
    for (const offset of singles?.offsets ?? []) if (!kept.has(offset)) count += 1;
    for (const { run } of picks) {
      for (const offset of run) if (!kept.has(offset)) count += 1;
    }
  }
  return count;
}

/** Counts the lanes that would fall behind if none of them turned out to be free. */
function countNewBehind(state: LimitedState, recipients: Recipients): number {
  let count = 0;
  for (const { picks, singles } of recipients) {
    for (const [at, lane] of singles?.lanes.entries() ?? []) {
      const isNew = (singles?.offsets[at] ?? -1) >= state.position;
      if (isNew && !state.lanes.isBehind(lane)) count += 1;
    }
    for (const { lane, run, next } of picks) {
      const isNew = lane > 0 && Math.max(next, run.at(-1) ?? -1) >= state.position;
      if (isNew && !state.lanes.isBehind(lane)) count += 1;
    }
  }
  return count;
}
