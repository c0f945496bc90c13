/* The configs of a share group, and what they mean for the consumer groups that are created for it. */

import { shortened } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import { GROUP_SETTINGS } from "../../../base/setting-definitions.ts";
import type { GroupSettingName, GroupSettings } from "../../../topics/definitions/settings.ts";
import type { Start } from "../../log/selection.ts";

/** The configs that were set, by name. */
export type ShareConfigs = ReadonlyMap<string, string>;

interface ConfigRule {
  readonly fallback: string;
  /** The end of the sentence "must be". */
  readonly form: string;
  readonly accepts: (value: string) => boolean;
  /** The setting of the consumer group that the config stands for. */
  readonly setting?: GroupSettingName;
  /** The word for each value of that setting. Without them, the config is a number. */
  readonly words?: readonly string[];
}

const START = "share.auto.offset.reset";
const HEARTBEAT = "share.heartbeat.interval.ms";
const SESSION = "share.session.timeout.ms";

/** A duration in ISO 8601, from days down to seconds. */
const BY_DURATION =
  /^by_duration:P(?!$)(?:(\d{1,5})D)?(?:T(?!$)(?:(\d{1,6})H)?(?:(\d{1,7})M)?(?:(\d{1,9}(?:\.\d{1,9})?)S)?)?$/i;

function range(fallback: number, { min, max }: { min: number; max: number }): ConfigRule {
  const accepts = (value: string) =>
    /^\d{1,10}$/.test(value) && Number(value) >= min && Number(value) <= max;
  return { fallback: `${fallback}`, form: `${min} to ${max}`, accepts };
}

function choice(...words: [string, ...string[]]): ConfigRule {
  return {
    fallback: words[0],
    form: words.join(" or "),
    accepts: (value) => words.includes(value),
  };
}

/** The defaults give Kafka's behavior, except for the order. */
export const SHARE_CONFIGS: ReadonlyMap<string, ConfigRule> = new Map<string, ConfigRule>([
  [
    "proglog.after.dead.letter",
    {
      ...choice("continue", "block"),
      setting: "continuesPastDeadLetters",
      words: ["block", "continue"],
    },
  ],
  [
    "proglog.order",
    { ...choice("key", "none"), setting: "order", words: GROUP_SETTINGS.order.choices },
  ],
  ["proglog.retry.delay.ms", { ...range(0, GROUP_SETTINGS.retryDelayMs), setting: "retryDelayMs" }],
  [
    START,
    {
      fallback: "latest",
      form: "latest, earliest, or a duration such as by_duration:PT1H",
      accepts: (value) => value === "latest" || value === "earliest" || BY_DURATION.test(value),
    },
  ],
  [
    "share.delivery.count.limit",
    { ...range(5, GROUP_SETTINGS.attemptsMax), setting: "attemptsMax" },
  ],
  [HEARTBEAT, range(5_000, { min: 500, max: 15_000 })],
  ["share.isolation.level", choice("read_uncommitted", "read_committed")],
  [
    "share.partition.max.record.locks",
    { ...range(2_000, GROUP_SETTINGS.openMax), setting: "openMax" },
  ],
  [
    "share.record.lock.duration.ms",
    { ...range(30_000, GROUP_SETTINGS.leaseMs), setting: "leaseMs" },
  ],
  ["share.renew.acknowledge.enable", choice("true")],
  [SESSION, range(45_000, { min: 45_000, max: 60_000 })],
]);

/** @param value undefined for a deletion. @throws INVALID_CONFIG */
export function checkShareConfig(name: string, value: string | undefined): void {
  const rule = SHARE_CONFIGS.get(name);
  if (rule !== undefined && (value === undefined || rule.accepts(value))) return;
  const message =
    rule === undefined
      ? `Cannot set ${shortened(name, 100)}: a group has only the configs ${[...SHARE_CONFIGS.keys()].join(", ")}`
      : `Cannot set ${name} to "${shortened(value ?? "", 100)}": must be ${rule.form}`;
  throw new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
}

function valueIn(configs: ShareConfigs, name: string): string {
  return configs.get(name) || (SHARE_CONFIGS.get(name)?.fallback ?? "");
}

export function timesOf(configs: ShareConfigs) {
  return {
    heartbeatMs: Number(valueIn(configs, HEARTBEAT)),
    sessionMs: Number(valueIn(configs, SESSION)),
  };
}

/** The settings that the configs with these names stand for. */
export function settingsOf(configs: ShareConfigs, names: Iterable<string>): GroupSettings {
  const settings: Partial<Record<GroupSettingName, number>> = {};
  for (const name of names) {
    const { setting, words } = SHARE_CONFIGS.get(name) ?? {};
    const value = valueIn(configs, name);
    if (setting !== undefined) settings[setting] = words?.indexOf(value) ?? Number(value);
  }
  return settings;
}

export function settingsOfNewGroup(configs: ShareConfigs): GroupSettings {
  return settingsOf(configs, SHARE_CONFIGS.keys());
}

/**
 * Where a new consumer group begins.
 * @param createdUs when it was created in other partitions, if it exists in some
 */
export function startOf(
  configs: ShareConfigs,
  nowUs: number,
  createdUs?: number,
): Start | undefined {
  const value = valueIn(configs, START);
  if (value === "earliest") return undefined;
  if (value === "latest" && createdUs === undefined) return { at: "last", count: 0 };
  const [, days = 0, hours = 0, minutes = 0, seconds = 0] = BY_DURATION.exec(value) ?? [];
  const ageSeconds =
    ((Number(days) * 24 + Number(hours)) * 60 + Number(minutes)) * 60 + Number(seconds);
  return { at: "time", timeUs: Math.max(0, Math.floor((createdUs ?? nowUs) - ageSeconds * 1e6)) };
}
