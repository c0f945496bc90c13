/* Reads the backlog from before a split on the leader, so that the lag does not include the jobs of other partitions. */
import { elementAt } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { MIB } from "../../base/units.ts";
import { BLOCK_OFFSETS } from "../groups/own-jobs.ts";
import type { LedGroups } from "./led-groups.ts";

/** Reads until the jobs from the lowest position on are known, or `isOver`. It stops at an open transaction. */
export async function countOwnJobs(groups: LedGroups, isOver = () => false): Promise<void> {
  const { clock, reader, replica } = groups;
  const { state } = replica;
  for (let own = state.ownJobs; own !== undefined && groups.isLed; own = state.ownJobs) {
    const from = Math.min(...Array.from(state.groups.all(), (group) => group.state.position));
    own.forgetBefore(from);
    const start = own.firstUnread(from);
    if (start === undefined) return;
    const endOffset = Math.min(start + BLOCK_OFFSETS, own.end);
    if (endOffset > state.stableOffset) return;
    const offsets: number[] = [];
    for (let next = Math.max(start, state.startOffset); next < endOffset;) {
      const limits = { recordsMax: endOffset - next, bytesMax: MIB, endOffset };
      const run = await replica.backlogMemory.inTurn(() => reader.readRun(next, limits));
      if (run.resumeOffset <= next) return;
      for (let at = 0; at < run.count; at += 1) offsets.push(elementAt(run.offsets, at));
      next = run.resumeOffset;
    }
    own.add(start, offsets);
    if (isOver()) return;
    if (endOffset < own.end) await pause(clock, 0);
  }
}
