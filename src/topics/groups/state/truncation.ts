/* Fits a consumer group to a topic that was restored to an earlier end. */

import { IN_FLIGHT } from "../open-record.ts";
import type { GroupData } from "./data.ts";
import { restore, save } from "./saving.ts";

/** Returns a copy without the records from `end` on. All earlier records keep their states. */
export function truncated(data: GroupData, end: number): GroupData {
  const saved = save(data);
  const records = saved.records.filter(({ offset }) => offset < end);
  const held = records.filter(({ status }) => status === IN_FLIGHT);
  const heldIds = new Set(held.map(({ deliveryId }) => deliveryId));
  const kept = {
    ...saved,
    position: end,
    firstKept: Math.min(saved.firstKept, end),
    moveTo: -1,
    records,
    deliveries: saved.deliveries.filter(({ id }) => heldIds.has(id)),
    behind: saved.behind.filter(({ next }) => next < end),
    sections: { ...saved.sections, suspects: undefined },
  };
  const copy = restore(kept, data.settings, data.counters);
  copy.packed.truncate(end);
  return copy;
}
