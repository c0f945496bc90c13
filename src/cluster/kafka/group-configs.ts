/* The configs of Kafka's share groups in the catalogue. They can be set before the group exists. */
import { encodeText } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { CONFIGS_PREFIX } from "../../metadata/kafka-groups.ts";
import type { LocalNode } from "../local-node.ts";
import type { RequestOf } from "./peer-messages.ts";

/** The share groups that can have configs. */
export const CONFIGURED_GROUPS_MAX = 1_000;

export function configuredGroups({ state }: LocalNode["catalogue"]): string[] {
  const ids = [...state.kafka.groups.all.keys()].filter((id) => id.startsWith(CONFIGS_PREFIX));
  return ids.map((id) => id.slice(CONFIGS_PREFIX.length));
}

export function readGroupConfigs({ catalogue }: LocalNode, group: string): Map<string, string> {
  const parts = catalogue.state.kafka.groups.all.get(CONFIGS_PREFIX + group) ?? [];
  return new Map(Array.from(parts, ([name, value]) => [name, Buffer.from(value).toString()]));
}

/** @throws NOT_LEADER, GROUP_LIMIT, and the errors of any proposal */
export async function storeGroupConfigs({ catalogue }: LocalNode, request: RequestOf<"configure">) {
  const group = CONFIGS_PREFIX + request.group;
  const { all } = catalogue.state.kafka.groups;
  const isNew = !all.has(group) && request.configs.some(({ value }) => value !== "");
  if (isNew && configuredGroups(catalogue).length >= CONFIGURED_GROUPS_MAX) {
    const message = `Cannot configure more than ${CONFIGURED_GROUPS_MAX} share groups; delete the configs of unused ones`;
    const metadata = { limit: "kafka group configs", limitMax: CONFIGURED_GROUPS_MAX };
    throw new ProglogError("GROUP_LIMIT", message, { metadata });
  }
  const parts = request.configs.map(({ name, value }) => ({ key: name, value: encodeText(value) }));
  await catalogue.propose({ kind: "kafkaGroup", group, replaces: false, parts }, {});
  return {};
}
