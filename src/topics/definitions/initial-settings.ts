/* A new topic stores the defaults that differ from the fallbacks, so that older and restored topics keep their behavior. */

import { type HasLevel, LEVELS } from "../../base/features.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import type { TopicSettings } from "./settings.ts";

/** What a new topic stores unless it is given another value, and what resetting these settings selects. */
export function initialTopicSettings(hasLevel: HasLevel): TopicSettings {
  if (!hasLevel(LEVELS.erasingDeletions)) return {};
  return { eraseDeletedKeys: TOPIC_SETTINGS.eraseDeletedKeys.initial };
}
