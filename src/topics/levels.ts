/* Checks what is written to a partition against the cluster's feature level. */

import { type HasLevel, LEVELS, needLevel } from "../base/features.ts";
import { showsAppendTime } from "./kafka-configs.ts";
import { levelOfSetting, type StoredSettingName, type TopicSettings } from "./settings.ts";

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
