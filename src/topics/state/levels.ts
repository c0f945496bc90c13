/* Checks what is written to a partition against the cluster's feature level. Whatever is not named here needs only the floor. */

import type { ProglogError } from "../../base/errors.ts";
import { type HasLevel, LEVELS, levelRefusal, needLevel } from "../../base/features.ts";
import { ERASE_AUTO } from "../../base/setting-definitions.ts";
import type { ProposedCommand } from "./commands.ts";
import { hasMarking } from "./erasure-point.ts";
import type { PartitionState } from "./partition-state.ts";

/** See `StateMachine.levelRefusal`. */
export function refusalOfCommand(
  hasLevel: HasLevel,
  command: ProposedCommand,
): ProglogError | undefined {
  if (command.kind !== "group" || command.command.kind !== "rewind-group") return undefined;
  return levelRefusal(hasLevel, LEVELS.keptJobs, `replicate the command "${command.command.kind}"`);
}

/** Refuses an archived state that a server of the previous release could not read. @throws FEATURE_LEVEL_LOW */
export function needLevelOfState(hasLevel: HasLevel, archived: PartitionState): void {
  if (archived.ids.evicted !== undefined)
    needLevel(hasLevel, LEVELS.idLookups, "restore a topic with these record IDs");
  const { settings, deletionsEnd, keyErasure } = archived;
  if (settings.eraseDeletedKeys === ERASE_AUTO || deletionsEnd > 0 || hasMarking(keyErasure))
    needLevel(hasLevel, LEVELS.erasingDeletions, "restore a topic in which deletions erase");
  if (archived.streamRecords.end > 0)
    needLevel(hasLevel, LEVELS.streamRecords, "restore a topic with these HTTP streams");
  if (hasLevel(LEVELS.keptJobs)) return;
  if ([...archived.groups.all()].some(({ state }) => state.save().sections?.rewind !== undefined))
    needLevel(hasLevel, LEVELS.keptJobs, "restore a topic with these consumer groups");
}
