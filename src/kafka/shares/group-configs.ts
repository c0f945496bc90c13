/* The items of DescribeConfigs and IncrementalAlterConfigs that name a group. */
import { KafkaError } from "../../base/kafka-errors.ts";
import { checkShareConfig, SHARE_CONFIGS, settingsOf } from "../../service/kafka/shares/configs.ts";
import {
  checkShareGroupId,
  GET_SHARE_CONFIGS,
  SET_SHARE_CONFIGS,
} from "../../service/kafka/shares/coordination.ts";
import { PREPARE_TOPIC } from "../../service/kafka/topics.ts";
import type { RemoteGroups } from "../../service/remote-groups.ts";
import {
  type EffectiveGroupSettings,
  effectiveGroupSettings,
} from "../../topics/definitions/settings.ts";
import type { ConfigEntry } from "../admin/config-changes.ts";
import { type ConfigDescription, SOURCES, TYPES } from "../admin/config-descriptions.ts";
import type { KafkaCall } from "../call.ts";
import { isDenial } from "../errors.ts";
import { BackingGroups } from "./backing-groups.ts";

/** The operations of IncrementalAlterConfigs that apply to single values. */
const SET = 0;
const DELETE = 1;

/** Undefined if the topic does not have the consumer group. */
async function settingsIn(
  groups: BackingGroups,
  topic: string,
): Promise<EffectiveGroupSettings | undefined> {
  const outcomes = await groups.summarize(topic);
  for (const outcome of outcomes)
    if (!outcome.error) return effectiveGroupSettings(outcome.value.settings);
  const failed = outcomes.find(({ error }) => error?.reason !== "GROUP_NOT_FOUND");
  if (failed !== undefined) throw failed.error;
  return undefined;
}

/** Our own API can change a consumer group too, so the one in the group's first topic overrides what is stored. */
export async function describeGroupConfigs(
  group: string,
  call: KafkaCall,
  remote: RemoteGroups,
): Promise<ConfigDescription[]> {
  checkShareGroupId(group);
  const { configs, topics } = await call.run(GET_SHARE_CONFIGS, { group });
  const [topic] = topics;
  const settings =
    topic === undefined
      ? undefined
      : await settingsIn(new BackingGroups(call, remote, group), topic).catch((thrown: unknown) =>
          hideTopic(call, thrown),
        );
  return Array.from(SHARE_CONFIGS, ([name, { fallback, setting, words }]) => {
    let value = configs.get(name) ?? fallback;
    if (settings !== undefined && setting !== undefined)
      value = words?.[settings[setting]] ?? `${settings[setting]}`;
    const source = configs.has(name) || value !== fallback ? SOURCES.group : SOURCES.default;
    const configType = /^\d+$/.test(fallback) ? TYPES.int : TYPES.string;
    return {
      name,
      value,
      readOnly: false,
      configSource: source,
      configType,
      synonyms: [{ name, value, source }],
    };
  });
}

interface GroupChange {
  readonly group: string;
  readonly configs: readonly ConfigEntry[];
  /** The configs that are not given return to their defaults. */
  readonly isComplete: boolean;
  readonly validateOnly: boolean;
}

/** Changes the consumer groups that exist, and stores the configs for later ones. After a failure, some may have changed. */
export async function alterGroupConfigs(
  { configs, group, isComplete, validateOnly }: GroupChange,
  call: KafkaCall,
  remote: RemoteGroups,
): Promise<void> {
  checkShareGroupId(group);
  const stored = await call.run(GET_SHARE_CONFIGS, { group });
  const changes = new Map(
    isComplete ? Array.from(stored.configs.keys(), (name) => [name, ""]) : [],
  );
  for (const { configOperation = SET, name, value } of configs) {
    const given = configOperation === DELETE ? undefined : (value ?? "").trim();
    checkShareConfig(name, given);
    if (configOperation !== SET && configOperation !== DELETE)
      throw refusal(`Cannot change ${name} in this way: it is not a list`);
    changes.set(name, given ?? "");
  }
  const groups = new BackingGroups(call, remote, group);
  const { order, ...settings } = settingsOf(changes, changes.keys());
  for (const topic of stored.topics) {
    await call.run(PREPARE_TOPIC, { topic }).catch((thrown: unknown) => hideTopic(call, thrown));
    if (order !== undefined && order !== ((await settingsIn(groups, topic))?.order ?? order))
      throw refusal(
        `Cannot change proglog.order: the group has begun to read topic "${topic}". Delete the group first, or use a new one`,
      );
  }
  if (validateOnly) return;
  if (Object.keys(settings).length > 0)
    for (const topic of stored.topics) await groups.update(topic, settings);
  await call.run(SET_SHARE_CONFIGS, { group, changes });
}

/** A denial must not name a topic that the caller may not know of. */
function hideTopic(call: KafkaCall, thrown: unknown): never {
  const error = call.toError(thrown);
  if (!isDenial(error)) throw error;
  throw new KafkaError(
    "GROUP_AUTHORIZATION_FAILED",
    error.reason,
    "The caller lacks the permission for one of the group's topics",
  );
}

function refusal(message: string): KafkaError {
  return new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
}
