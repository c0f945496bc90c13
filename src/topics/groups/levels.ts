import { LEVELS } from "../../base/features.ts";
import { OLD_ATTEMPTS_MAX } from "../../base/retries.ts";
import { levelOfGroupSettings, OLD_DEAD_LETTERS_MAX } from "../definitions/settings.ts";
import { WAITING } from "./open-record.ts";
import { levelOfSections } from "./state-sections.ts";
import type { Group, GroupTable } from "./table.ts";

/** The feature level that the state and the settings of a partition's consumer groups need. */
export function levelOfGroups(groups: GroupTable): number {
  return Math.max(
    groups.counters.hasQueueRules ? LEVELS.queues : LEVELS.keys,
    groups.limits.isOversubscribed ? LEVELS.manyGroups : 0,
    [...groups.all()].reduce((level, group) => Math.max(level, levelOfGroup(group)), 0),
  );
}

function levelOfGroup({ settings, state }: Group): number {
  const hasFailure = state
    .openRecords()
    .some(({ status, reason }) => status === WAITING && reason !== "");
  return Math.max(
    hasFailure || state.settings.attemptsMax > OLD_ATTEMPTS_MAX ? LEVELS.jobs : 0,
    levelOfGroupSettings(settings),
    (settings.deadLettersMax ?? 0) > OLD_DEAD_LETTERS_MAX.max ? LEVELS.queues : 0,
    state.hasQueueRules ? levelOfSections(state.save().sections) : 0,
  );
}
