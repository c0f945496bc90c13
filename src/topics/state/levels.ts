/* Checks what is written to a partition against the cluster's feature level. Whatever is not named here needs only the floor. */

import type { ProglogError } from "../../base/errors.ts";
import { type HasLevel, LEVELS, levelRefusal, needLevel } from "../../base/features.ts";
import type { TopicSettings } from "../definitions/settings.ts";
import type { GroupCommand } from "../groups/commands.ts";
import { concernsDeletions, type ProposedCommand } from "./commands.ts";
import { hasExceptions } from "./erasure-point.ts";
import type { PartitionState } from "./partition-state.ts";

const SKIPPING =
  "make a consumer group skip tombstones, as a new queue does without --skip-tombstones off";

const ERASURE_COMMANDS: ReadonlySet<ProposedCommand["kind"]> = new Set([
  "erase-keys-except",
  "settings-promising",
  "end-promise",
]);

/** See `StateMachine.levelRefusal`. */
export function refusalOfCommand(
  hasLevel: HasLevel,
  command: ProposedCommand,
): ProglogError | undefined {
  if (command.kind === "append" && concernsDeletions(command))
    return levelRefusal(hasLevel, LEVELS.endedIds, "end the record IDs of a deleted key");
  if (command.kind === "walked-deadlines" || (command.kind === "append" && command.hasTtl))
    return levelRefusal(hasLevel, LEVELS.keyExpiry, "give a key a time to live");
  if (
    command.kind === "split" ||
    command.kind === "finish-split" ||
    command.kind === "prune" ||
    (command.kind === "append" && (command.partitionCount ?? command.movedIds) !== undefined)
  )
    return levelRefusal(hasLevel, LEVELS.splits, "split a partition");
  if (command.kind === "cancel-delayed")
    return levelRefusal(hasLevel, LEVELS.hiddenJobs, "hide a canceled job from readers");
  if (command.kind === "note-deletion" || command.kind === "erase-trimmed")
    return levelRefusal(hasLevel, LEVELS.deletionCause, "erase trimmed records by a deadline");
  if (ERASURE_COMMANDS.has(command.kind))
    return levelRefusal(hasLevel, LEVELS.heldErasure, `replicate the command "${command.kind}"`);
  if (command.kind === "append" && command.keptTombstones !== undefined)
    return levelRefusal(
      hasLevel,
      LEVELS.keptTombstones,
      "keep a batch with null values compressed",
    );
  if (command.kind === "note-erased" || command.kind === "remove-tombstones")
    return levelRefusal(hasLevel, LEVELS.removedTombstones, "remove tombstones");
  if (command.kind === "keep-jobs" || command.kind === "trim-keeping")
    return levelRefusal(hasLevel, LEVELS.keptLetters, "let retention pass a dead letter");
  return command.kind === "group" ? refusalOfGroupCommand(hasLevel, command.command) : undefined;
}

function refusalOfGroupCommand(
  hasLevel: HasLevel,
  command: GroupCommand,
): ProglogError | undefined {
  switch (command.kind) {
    case "create-group":
    case "update-group": {
      const isNamed =
        command.kind === "create-group"
          ? command.settings.skipsTombstones !== undefined
          : command.changes.skipsTombstones !== undefined ||
            command.cleared.includes("skipsTombstones");
      return isNamed ? levelRefusal(hasLevel, LEVELS.groupTombstones, SKIPPING) : undefined;
    }
    case "move-group":
    case "rewind-group":
      return command.keepsTimes
        ? levelRefusal(hasLevel, LEVELS.keptTimes, "keep the times of jobs in a move")
        : undefined;
    case "take-over":
    case "end-handover":
      return levelRefusal(hasLevel, LEVELS.splits, "split a partition");
    default:
      return undefined;
  }
}

/** Refuses archived settings that a server of the previous release could not read. @throws FEATURE_LEVEL_LOW */
export function needLevelOfSettings(hasLevel: HasLevel, settings: TopicSettings): void {
  if (settings.removesTombstones !== undefined)
    needLevel(hasLevel, LEVELS.removedTombstones, "restore a topic that removes its tombstones");
}

/**
 * Below its feature level, `key-ttl` cannot be stored. Its default is omitted, so that a client can send back the effective settings.
 * @throws FEATURE_LEVEL_LOW for any other value
 */
export function withStorableKeyTtl(hasLevel: HasLevel, settings: TopicSettings): TopicSettings {
  if (settings.keyTtlMs) needLevel(hasLevel, LEVELS.keyExpiry, "set key-ttl");
  if (hasLevel(LEVELS.keyExpiry)) return settings;
  const { keyTtlMs: _, ...others } = settings;
  return others;
}

/** Refuses an archived state that a server of the previous release could not read. @throws FEATURE_LEVEL_LOW */
export function needLevelOfState(hasLevel: HasLevel, archived: PartitionState): void {
  needLevelOfSettings(hasLevel, archived.settings);
  if (!archived.endedIds.isUnused)
    needLevel(hasLevel, LEVELS.endedIds, "restore a topic in which deletions have ended IDs");
  if (archived.deadlines !== undefined || archived.settings.keyTtlMs !== undefined)
    needLevel(hasLevel, LEVELS.keyExpiry, "restore a topic whose keys expire");
  if (!archived.canceled.isUnused)
    needLevel(hasLevel, LEVELS.hiddenJobs, "restore a topic with these canceled jobs");
  if (hasExceptions(archived.keyErasure))
    needLevel(hasLevel, LEVELS.heldErasure, "restore a topic with a postponed or deferred erasure");
  if (archived.lineage !== undefined)
    needLevel(hasLevel, LEVELS.splits, "restore a topic whose partitions were split");
  if (archived.kept.isUsed)
    needLevel(hasLevel, LEVELS.keptLetters, "restore a topic that has kept dead letters");
  for (const { settings, state } of archived.groups.all()) {
    if (settings.skipsTombstones !== undefined)
      needLevel(hasLevel, LEVELS.groupTombstones, "restore a queue that skips tombstones");
    if (state.isMoving && state.save().sections?.clockStart !== undefined)
      needLevel(hasLevel, LEVELS.keptTimes, "restore a consumer group that is being moved");
  }
}
