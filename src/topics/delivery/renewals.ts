/*
 * A renewal shortens a lease if the consumer group's setting was lowered since the delivery. Versions before 0.20.0 may
 * let such a lease expire later than newer ones. An entry does not tell at which feature level it was proposed, so the
 * replicas cannot choose a rule. The leader instead keeps these renewals out of the log while older replicas may exist.
 */

import { LEVELS } from "../../base/features.ts";
import { GROUP_SETTINGS } from "../../base/setting-definitions.ts";
import { OUTCOME_RENEWED, type Settlement } from "../groups/commands.ts";
import type { GroupState } from "../groups/state.ts";
import type { LedGroups } from "./led-groups.ts";

/** No delivery has this ID, so a renewal with it changes no lease, and reports its offsets as lost. */
const NO_DELIVERY = 0;

interface SortedSettlements {
  readonly logged: readonly Settlement[];
  /** The deliveries that keep their longer lease. */
  readonly keptIds: readonly number[];
}

/** Replaces the renewals that may shorten a lease, below the feature level for that. `logged` must be proposed at once. */
export function withoutShortening(
  groups: LedGroups,
  group: string,
  settlements: readonly Settlement[],
): SortedSettlements {
  const state = groups.table.get(group)?.state;
  if (state === undefined || groups.hasLevel(LEVELS.shortenedLeases))
    return { logged: settlements, keptIds: [] };
  const keptIds: number[] = [];
  const logged = settlements.flatMap((settlement) => {
    const { outcome, deliveryId, offsets } = settlement;
    if (outcome !== OUTCOME_RENEWED || !mayShorten(groups, group, state, deliveryId))
      return settlement;
    keptIds.push(deliveryId);
    const lost = offsets.filter((offset) => !state.canRenew(offset, deliveryId));
    return lost.length === 0 ? [] : { ...settlement, deliveryId: NO_DELIVERY, offsets: lost };
  });
  return { logged, keptIds };
}

/**
 * Returns the first end of the leases that a call has renewed or kept. A kept one counts as renewed, so that its member
 * renews it as often as the setting asks.
 */
export function firstLeaseEnd(
  groups: LedGroups,
  group: string,
  keptIds: readonly number[],
  renewedEndMs: number | undefined,
): number | undefined {
  const state = groups.table.get(group)?.state;
  if (state === undefined || keptIds.length === 0) return renewedEndMs;
  const endsMs = keptIds.flatMap((id) => state.leaseOf(id)?.endsMs ?? []);
  if (endsMs.length === 0) return renewedEndMs;
  const usualEndMs = groups.nowMs + state.settings.leaseMs;
  return endsMs.reduce((first, one) => Math.min(first, one), renewedEndMs ?? usualEndMs);
}

/** Also considers the commands that are proposed and not applied yet, because they precede the renewal. */
function mayShorten(groups: LedGroups, group: string, state: GroupState, id: number): boolean {
  const lease = state.leaseOf(id);
  if (lease === undefined) return false;
  const lengthsMs = new Set([state.settings.leaseMs]);
  let isBeingRenewed = false;
  for (const command of groups.commandsInFlight(group)) {
    if (command.kind === "settle") {
      isBeingRenewed ||= command.settlements.some(
        ({ outcome, deliveryId }) => outcome === OUTCOME_RENEWED && deliveryId === id,
      );
    } else if (command.kind === "update-group") {
      if (command.cleared.includes("leaseMs")) lengthsMs.add(GROUP_SETTINGS.leaseMs.fallback);
      else if (command.changes.leaseMs !== undefined) lengthsMs.add(command.changes.leaseMs);
    }
  }
  if (isBeingRenewed && lengthsMs.size > 1) return true;
  return lease.endsMs > groups.nowMs + Math.min(...lengthsMs);
}
