/* A new topic stores the defaults that differ from the fallbacks, so that older and restored topics keep their behavior. */

import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import type { TopicSettings } from "./settings.ts";

/** What a new topic stores unless it is given another value, and what resetting these settings selects. */
export const INITIAL_TOPIC_SETTINGS: TopicSettings = {
  eraseDeletedKeys: TOPIC_SETTINGS.eraseDeletedKeys.initial,
};
