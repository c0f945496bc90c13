/* Asks before a restore whose records retention would remove at once. */

import { decodeIfKnown, type RestoreOptions } from "../../archive/restore.ts";
import { countExpired } from "../../archive/restoring/expired-records.ts";
import { printRecordCount, sumOf } from "../../client-core/removals.ts";
import type { CommandContext } from "../context.ts";
import type { TargetCluster } from "./target-cluster.ts";

export function confirmExpiry(
  name: string,
  target: TargetCluster,
  context: CommandContext,
): RestoreOptions["confirm"] {
  return async (partitions) => {
    const defaults = await target.defaults();
    const counts: (bigint | undefined)[] = [];
    for (const planned of partitions) {
      const state = decodeIfKnown(planned.plan.state);
      const count = state && (await countExpired(planned, state, defaults, Date.now() * 1_000));
      counts.push(count === undefined ? undefined : BigInt(count));
    }
    const count = sumOf(counts);
    if (count === 0n) return;
    const present = await target.find(name);
    // The command changes nothing in a topic that it has restored before.
    if (present?.source !== undefined && !present.isRestoring) return;
    const records = printRecordCount({ count, isUpperBound: true });
    const limit = count === undefined ? "the server's default retention may" : "its retention will";
    await context.confirm(
      `Restore topic ${name}, although ${limit} remove ${records} at once (--keep-records turns retention off)`,
      false,
    );
  };
}
