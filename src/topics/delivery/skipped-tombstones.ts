/*
 * The tombstones ahead of a consumer group that skips them, on the leader (ADR 70). Only the log knows where they are, so
 * they count as jobs until they have been read. Deliveries pass them by themselves.
 */
import { pause } from "../../base/pause.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { RECORDS_MAX, ScanPacer, scan } from "./job-scan.ts";
import type { LedGroups } from "./led-groups.ts";

const pacers = new WeakMap<GroupState, ScanPacer>();

/** The consumer groups for which {@link passTombstones} is running. */
const passing = new WeakSet<GroupState>();

/**
 * Adds one scan to `GroupState.tombstones`. A longer backlog is read in the background.
 * @param isUrgent reads even if earlier scans have used up their time
 */
export async function findTombstones(
  groups: LedGroups,
  group: Group,
  isUrgent = false,
): Promise<void> {
  const { state } = group;
  const { tombstones } = state;
  if (tombstones === undefined) return;
  const pacer = pacers.get(state) ?? new ScanPacer();
  pacers.set(state, pacer);
  await pacer.run(groups, group, async () => {
    tombstones.follow(state.position);
    const [from, target] = [tombstones.end, groups.replica.state.stableOffset];
    const mustWait = !isUrgent && target - from > RECORDS_MAX && pacer.isPaused(groups);
    if (from >= target || mustWait) return false;
    const note = (offset: number) => {
      tombstones.offsets.add(offset);
      tombstones.end = offset + 1;
    };
    const end = await scan(groups, state, [from, target], () => false, note);
    tombstones.end = Math.min(end, target);
    return end > from && end < target;
  });
}

/** Reads until the tombstones below `endOffset` are known. @returns false at a corrupt record, or once `isOver` */
export async function findTombstonesBelow(
  groups: LedGroups,
  group: Group,
  endOffset: number,
  isOver: () => boolean,
): Promise<boolean> {
  const { state } = group;
  const end = Math.min(endOffset, groups.replica.state.stableOffset);
  for (let last = -1; state.tombstones?.covers(state.position, end) === false;) {
    if (state.tombstones.end === last || isOver()) return false;
    if (last >= 0) await pause(groups.clock, 0);
    last = state.tombstones?.end ?? 0;
    await findTombstones(groups, group, true);
  }
  return true;
}

/** Moves the position past the tombstones at it, so that they hold no retention while no worker runs. */
export async function passTombstones(groups: LedGroups, group: Group): Promise<void> {
  const { name, state } = group;
  if (passing.has(state)) return;
  passing.add(state);
  try {
    await findTombstones(groups, group);
    while (state.halt === undefined && state.tombstones?.offsets.end) {
      const { position, revision } = state;
      if (state.tombstones.offsets.end <= position) return;
      const { stableOffset } = groups.replica.state;
      let skippedCount = 0;
      const count = () => {
        skippedCount += 1;
      };
      const end = await scan(groups, state, [position, stableOffset], () => true, count);
      if (skippedCount === 0 || !groups.isCurrent(name, state)) return;
      const to = Math.min(end, stableOffset);
      const command = { kind: "deliver", group: name, revision, to, skippedCount } as const;
      const { delivered } = await groups.propose({ ...command, recipients: [] }, "delivered");
      if (delivered === undefined) return;
    }
  } finally {
    passing.delete(state);
  }
}
