/* A new topic stores the defaults that differ from the fallbacks, so that older and restored topics keep their behavior. */

import { type HasLevel, LEVELS } from "../../base/features.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import type { TopicSettings } from "./settings.ts";

/** What a new topic stores unless it is given another value, and what resetting these settings selects. */
export const INITIAL_TOPIC_SETTINGS: TopicSettings = {
  eraseDeletedKeys: TOPIC_SETTINGS.eraseDeletedKeys.initial,
};

/** Lets `tombstone-retention` apply without compaction, if all servers can do that. */
export function removingTombstones(settings: TopicSettings, hasLevel: HasLevel): TopicSettings {
  return hasLevel(LEVELS.removedTombstones) ? { ...settings, removesTombstones: "" } : settings;
}
