/* Checks what is written to a partition against the cluster's feature level. */

import type { ProglogError } from "../../base/errors.ts";
import {
  FEATURE_LEVEL,
  type HasLevel,
  LEVELS,
  levelRefusal,
  needLevel,
} from "../../base/features.ts";
import type { RecordBlock } from "../../storage/record-block.ts";
import { showsAppendTime } from "../definitions/kafka-configs.ts";
import {
  levelOfSetting,
  type StoredSettingName,
  type TopicSettings,
} from "../definitions/settings.ts";
import { hasCancellation, hasDelayed, hasNewTime } from "../delays/copies.ts";
import { storedIdsOf } from "../records/server-headers.ts";
import { levelOfCommand, type ProposedCommand } from "./commands.ts";
import type { PartitionState } from "./partition-state.ts";

/** See `StateMachine.levelRefusal`. */
export function refusalOfCommand(
  hasLevel: HasLevel,
  state: PartitionState,
  command: ProposedCommand,
): ProglogError | undefined {
  if (hasLevel(FEATURE_LEVEL)) return undefined;
  const level = levelOfCommand(command);
  if (hasLevel(level) || level <= provenLevel(state, command)) return undefined;
  const { kind } = "command" in command ? command.command : command;
  return levelRefusal(hasLevel, level, `replicate the command "${kind}"`);
}

/**
 * The highest level that the partition has already used. The catalogue of a new leader may lag behind the partition,
 * and work that has begun must continue meanwhile.
 */
function provenLevel(state: PartitionState, command: ProposedCommand): number {
  return Math.max(
    ...state.usedSections().map(({ level }) => level),
    state.groups.counters.hasQueueRules ? LEVELS.queues : 0,
    command.kind === "open-above" && state.highestEpoch > command.idBase ? LEVELS.idBase : 0,
  );
}

/** Refuses an archived state that an older server could not read. @throws FEATURE_LEVEL_LOW */
export function needLevelOfState(hasLevel: HasLevel, archived: PartitionState): void {
  if (hasLevel(FEATURE_LEVEL)) return;
  needLevelOfSettings(hasLevel, "restore the setting", archived.settings);
  for (const { neededLevel, what } of archived.usedSections())
    needLevel(hasLevel, neededLevel(), `restore a topic with ${what}`);
}

type BlockFeature = readonly [level: number, what: string, isUsed: (block: RecordBlock) => boolean];

const BLOCK_FEATURES: readonly BlockFeature[] = [
  [LEVELS.compression, "a compressed block", (block) => block.isCompressed === true],
  [LEVELS.recordOptions, "delayed records", hasDelayed],
  [LEVELS.recordOptions, "records with IDs", (block) => !storedIdsOf(block).next().done],
  [LEVELS.jobs, "canceled records", hasCancellation],
  [LEVELS.queues, "rescheduled jobs", hasNewTime],
];

/** Refuses archived records that an older server would misread. @throws FEATURE_LEVEL_LOW */
export function needLevelOfBlock(hasLevel: HasLevel, block: RecordBlock): void {
  for (const [level, what, isUsed] of BLOCK_FEATURES)
    if (!hasLevel(level) && isUsed(block)) needLevel(hasLevel, level, `restore ${what}`);
}

/**
 * Refuses topic settings that an older server could not read, or would ignore.
 * @param verb precedes the setting in the message
 * @throws FEATURE_LEVEL_LOW
 */
export function needLevelOfSettings(
  hasLevel: HasLevel,
  verb: string,
  settings: TopicSettings,
  cleared: readonly StoredSettingName[] = [],
): void {
  for (const name of [...(Object.keys(settings) as StoredSettingName[]), ...cleared])
    needLevel(hasLevel, levelOfSetting(name), `${verb} ${name}`);
  if (showsAppendTime(settings))
    needLevel(hasLevel, LEVELS.appendTime, `${verb} message.timestamp.type=LogAppendTime`);
}
