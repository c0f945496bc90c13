/* Makes room by turning the open records behind a dead letter or a postponed record into passed records. */

import { DEAD_LETTER, type LaneState, type OpenRecord, WAITING } from "../open-record.ts";
import type { GroupData } from "./data.ts";

export function leaveBehind(data: GroupData): void {
  for (const { lane, records } of strandedRuns(data)) {
    data.lanes.setNext(lane, records[0]?.offset ?? lane.next);
    for (const record of records) data.finish(record);
    data.passed.add(records.length);
  }
  data.revision += 1;
}

/** Selects the records to leave behind, oldest dead letter first, without reaching the limit on lanes behind. */
export function strandedRuns(
  data: GroupData,
): { readonly lane: LaneState; readonly records: OpenRecord[] }[] {
  const runs = [];
  let keysRoom = data.settings.keysBehindMax - data.limitedBehind - 1;
  for (const lane of data.lanes.stalled()) {
    const isDead = lane.open[0]?.status === DEAD_LETTER;
    if (!isDead && !data.hasQueueRules) continue;
    // Failed attempts must not be forgotten, nor delays and suspicions.
    const mustStay = (one: OpenRecord, at: number) =>
      at === 0 || one.status !== WAITING || one.attempts > 0 || (!isDead && data.isParked(one));
    const kept = lane.open.findLastIndex(mustStay);
    const takesRoom = isDead && lane.next < 0;
    if (kept === lane.open.length - 1 || (takesRoom && keysRoom <= 0)) continue;
    if (takesRoom) keysRoom -= 1;
    runs.push({ lane, records: lane.open.slice(kept + 1) });
  }
  return runs;
}
