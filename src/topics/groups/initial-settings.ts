/*
 * The defaults that a consumer group stores when it is created. Replicas derive an unset setting from its `fallback`, which
 * therefore cannot change. A stored value gives new groups a better default, and leaves existing and restored ones as they are.
 */
import { attemptsFor, RETRY_FOR_MS } from "../../base/retries.ts";
import { GROUP_SETTINGS, type SettingDefinition } from "../../base/setting-definitions.ts";
import {
  GROUP_SETTING_TABLE,
  type GroupSettingName,
  type GroupSettings,
} from "../definitions/settings.ts";

interface Update {
  readonly changes: GroupSettings;
  readonly cleared: readonly GroupSettingName[];
}

const INITIAL: GroupSettings = Object.fromEntries(
  Object.entries<SettingDefinition>(GROUP_SETTINGS).flatMap(([name, { initial }]) =>
    initial === undefined ? [] : [[name, initial]],
  ),
);

function defaultsFor(settings: GroupSettings): GroupSettings {
  const { retryDelayMs = GROUP_SETTINGS.retryDelayMs.fallback } = settings;
  // Without a delay, no number of attempts lasts a day, and many would only keep the workers busy.
  const attemptsMax =
    attemptsFor(retryDelayMs, RETRY_FOR_MS) ?? GROUP_SETTINGS.attemptsMax.fallback;
  return { ...INITIAL, attemptsMax };
}

/** Returns the settings that a new consumer group stores. @throws SETTING_INVALID */
export function withInitialSettings(given: GroupSettings): GroupSettings {
  return { ...defaultsFor(given), ...GROUP_SETTING_TABLE.check(given) };
}

/** Returns an update in which a cleared setting gets the value of a new consumer group, and not its fallback. */
export function clearingToInitial({ changes, cleared }: Update, present: GroupSettings): Update {
  const defaults = defaultsFor(GROUP_SETTING_TABLE.change(present, changes, cleared));
  const restored = cleared.filter((name) => name in defaults);
  return {
    changes: { ...changes, ...Object.fromEntries(restored.map((name) => [name, defaults[name]])) },
    cleared: cleared.filter((name) => !restored.includes(name)),
  };
}
